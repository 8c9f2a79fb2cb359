package broker

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestRejectedSettings: settings with which a broker could not start are also rejected at run
// time, and not written to its file.
func TestRejectedSettings(t *testing.T) {
	t.Parallel()

	path := filepath.Join(storetest.TempDir(t), "broker.conf")
	p := startConnected(t, func(c *Config) { c.BrokerConfigPath = path })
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
		t.Errorf("a rejected change is kept: %v", err)
	}
}

// Some changes of dynamic settings would have no effect in a broker, because of its other settings.
func TestUpdatesWithoutEffect(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) {
		c.AutoCreateTopicEnable = false
		c.TimerWheelEnable = false
		c.AdvertisedPort = 7
	})

	for setting, remark := range map[string]string{
		"autoCreateTopicEnable=true": "false at the start", "timerWheelEnable=true": "false at the start",
		"listenPort=8": "change advertisedPort",
	} {
		if err := p.b.cfg.Update(mustParse(t, setting)); err == nil || !strings.Contains(err.Error(), remark) {
			t.Errorf("%s: %v", setting, err)
		}
	}

	if err := p.b.cfg.Update(mustParse(t, "listenPort=8\nadvertisedPort=0")); err != nil {
		t.Error(err)
	}
}

func mustParse(t *testing.T, text string) *conf.Properties {
	t.Helper()
	p, err := conf.Parse("test", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestJavaSettings: a broker starts with the settings of a Java broker.
func TestJavaSettings(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.BrokerName = "mq1.example.com"
	cfg.BrokerClusterName = "all.of.us"
	cfg.BrokerIP1 = "[fd00::5]"
	cfg.BrokerIP2 = "[fd00::6]"
	cfg.ServerChannelMaxIdleSeconds = 0
	cfg.MaxMessageSize = 20 << 20
	var said bytes.Buffer
	b, err := New(cfg, slog.New(slog.NewTextHandler(&said, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(b.Addr(), "[fd00::5]:") || !strings.HasPrefix(b.role.HAAddr(), "[fd00::6]:") ||
		b.store.Host().Addr() != netip.MustParseAddr("fd00::5") {
		t.Errorf("addresses %s, %s and %s", b.Addr(), b.role.HAAddr(), b.store.Host())
	}
	if b.transport.Idle >= 0 {
		t.Errorf("idle connections are closed after %s", b.transport.Idle)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(said.String(), "maxMessageSize=20971520") {
		t.Errorf("no word about messages longer than a frame: %s", said.String())
	}
	if strings.Contains(said.String(), "set brokerIP1") {
		t.Errorf("a broker with an address is told to get one: %s", said.String())
	}
}

// TestLoopbackAddressWarning: a broker that advertises a loopback address to other hosts logs a warning.
func TestLoopbackAddressWarning(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	for bind, want := range map[string]bool{"127.0.0.1": false, "0.0.0.0": true} {
		cfg.BindAddress = bind
		var said bytes.Buffer
		b, err := New(cfg, slog.New(slog.NewTextHandler(&said, nil)))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if strings.Contains(said.String(), "set brokerIP1") != want {
			t.Errorf("a broker on 127.0.0.1 that listens at %s said: %s", bind, said.String())
		}
	}
}

// TestTLSSettings: the keys tls.server.* reach the listener.
func TestTLSSettings(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		mode       string
		encrypted  bool
		wantServed bool
	}{
		{"permissive", true, true},
		{"enforcing", true, true},
		{"disabled", true, false},
	} {
		t.Run(c.mode, func(t *testing.T) {
			t.Parallel()

			p := startConnected(t, func(cfg *Config) { cfg.Mode = c.mode })
			unverified := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // a self-signed certificate is what is tested
			conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", p.b.Addr(), unverified)
			if err == nil {
				conn.Close() //nolint:errcheck // only the handshake counts
			}
			if served := err == nil; served != c.wantServed {
				t.Errorf("TLS handshake in mode %s: %v, want served %v", c.mode, err, c.wantServed)
			}
		})
	}
}

func TestTLSSettingsThatNameNoCertificate(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.SelfSigned = false
	cfg.CertPath = "no-such-file.pem"
	if _, err := New(cfg, nil); err == nil || !strings.Contains(err.Error(), "tls.server.certPath") {
		t.Errorf("New: %v, want an error that names tls.server.certPath", err)
	}
}
