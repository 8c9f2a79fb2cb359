package broker

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestRejectedSettings: settings with which a broker could not start are also rejected at run
// time, and not written to its file.
func TestRejectedSettings(t *testing.T) {
	t.Parallel()
	path := filepath.Join(storetest.TempDir(t), "broker.conf")
	p := startPeer(t, func(c *Config) { c.BrokerConfigPath = path })
	for _, tc := range []struct{ setting, remark string }{
		{"flushDiskType=SYNC", `flushDiskType is "SYNC", want ASYNC_FLUSH or SYNC_FLUSH`},
		{"messageDelayLevel=1s soon", `messageDelayLevel has "soon"`},
		{"deleteWhen=noon", "deleteWhen"},
		{"fileReservedTime=72h", `fileReservedTime: "72h" is not a whole number`},
		{"namesrvAddr=here", `namesrvAddr has "here", want host:port`},
		{"enableDLegerCommitLog=true", "enableControllerMode=true and controllerAddr"},
		{"aclEnable=true", "set authenticationEnabled and authorizationEnabled"},
		{"messageStorePlugIn=org.apache.rocketmq.tieredstore.TieredMessageStore", "messages that only tiered storage has"},
		{"storeType=defaultRocksDB", "consume queues are in RocksDB"},
		{"configManagerVersion=v2", "offsets are in RocksDB"},
		{"popConsumerKVServiceEnable=true", "nobody has acknowledged are in RocksDB"},
		{"slaveSyncInterval=0", "slaveSyncInterval is 0, want at least 1"},
		{"timerFlushIntervalMs=0", "timerFlushIntervalMs is 0, want at least 1"},
	} {
		resp := p.Call(protocol.CodeUpdateBrokerConfig, nil, []byte("traceOn=false\n"+tc.setting+"\n"))
		if resp.Status != protocol.RespInvalidParameter || !strings.Contains(resp.Remark, tc.remark) {
			t.Errorf("%s: code %d %s", tc.setting, resp.Status, resp.Remark)
		}
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) || !p.b.cfg.Get().TraceOn {
		t.Errorf("a refused change is kept: %v", err)
	}
}

// TestTimerPrecisionAtRunTime: the setting applies from the next start on.
func TestTimerPrecisionAtRunTime(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("timerPrecisionMs=0\n"))
	at := time.Now().UnixMilli()/1000*1000 + 60_900
	p.Send("T", 0, "m", props(protocol.PropTimerDeliverMs, strconv.FormatInt(at, 10)))
	m := p.PullAll(meta.TopicTimer, 0, 1)[0]
	if out, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs); out != strconv.FormatInt(at-900, 10) {
		t.Errorf("message for %d has the slot %s", at, out)
	}
}
