package broker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// javaFiles are config files as a Java broker writes them: numbers as keys
// without quotes, maps in hash order, objects that refer to others.
var javaFiles = map[string]string{
	"topics.json": `{
	"dataVersion":{
		"counter":3,
		"stateVersion":0,
		"timestamp":1700000000000
	},
	"topicConfigTable":{
		"T":{
			"attributes":{},
			"order":false,
			"perm":6,
			"readQueueNums":3,
			"topicFilterType":"SINGLE_TAG",
			"topicName":"T",
			"topicSysFlag":0,
			"writeQueueNums":2
		},
		"U":{
			"attributes":{"$ref":"$.topicConfigTable.T.attributes"},
			"order":true,
			"perm":4,
			"readQueueNums":1,
			"topicFilterType":"MULTI_TAG",
			"topicName":"U",
			"topicSysFlag":1,
			"writeQueueNums":1
		}
	}
}`,
	"subscriptionGroup.json": `{
	"dataVersion":{"counter":2,"stateVersion":0,"timestamp":1700000000000},
	"forbiddenTable":{"G":{"T":1}},
	"subscriptionGroupTable":{
		"G":{"attributes":{},"brokerId":0,"consumeBroadcastEnable":true,"consumeEnable":true,"consumeFromMinEnable":true,
			"consumeMessageOrderly":false,"consumeTimeoutMinute":15,"groupName":"G","groupRetryPolicy":{"type":"CUSTOMIZED"},
			"groupSysFlag":0,"notifyConsumerIdsChangedEnable":true,"retryMaxTimes":5,"retryQueueNums":1,"whichBrokerWhenConsumeSlowly":1}
	}
}`,
	"consumerOffset.json": `{
	"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1700000000000},
	"groupTopicMap":{"G":["T"]},
	"offsetTable":{
		"T@G":{0:5,1:7
		},
		"T@G@broadcast":{0:2
		}
	}
}`,
	"delayOffset.json": `{
	"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1700000000000},
	"offsetTable":{3:0
	}
}`,
	"messageRequestMode.json": `{
	"messageRequestModeMap":{"T":{"G":{"consumerGroup":"G","mode":"POP","popShareQueueNum":2,"topic":"T"}}}
}`,
}

// TestJavaFiles starts on the files of a Java broker and again on its own.
func TestJavaFiles(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	if err := os.MkdirAll(cfg.ConfigDir(), 0o755); err != nil {
		t.Fatal(err)
	}

	for name, text := range javaFiles {
		if err := os.WriteFile(filepath.Join(cfg.ConfigDir(), name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	for _, whose := range []string{"Java's", "own"} {
		p := startWith(t, cfg)
		b := p.b
		u := b.tables.Topics.Get("U")
		g := b.tables.Groups.Get("G")
		mode, _ := b.tables.Modes.Get("T", "G")
		k := protocol.TopicGroup{Topic: "T", Group: "G"}
		if u == nil || !u.Order || u.TopicFilterType != protocol.MultiTag || u.Attributes == nil ||
			b.tables.Topics.Get("T").ReadQueueNums != 3 {
			t.Errorf("%s topics: U is %+v", whose, u)
		}
		if g == nil || g.RetryMaxTimes != 5 || b.tables.Groups.MayRead("G", "T") || !b.tables.Groups.MayRead("G", "U") {
			t.Errorf("%s groups: G is %+v", whose, g)
		}
		if a, c, d := b.tables.Offsets.Query(k, 0), b.tables.Offsets.Query(k, 1),
			b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "G@broadcast"}, 0); a != 5 || c != 7 || d != 2 {
			t.Errorf("%s offsets %d, %d, %d", whose, a, c, d)
		}
		if mode.Mode != meta.ModePop || mode.PopShareQueueNum != 2 {
			t.Errorf("%s request modes: %+v", whose, mode)
		}

		// Every file is written again, in our own form.
		b.tables.Offsets.Commit(k, 1, 7)
		b.tables.Groups.Update(*g)
		b.tables.Topics.Update(u.TopicConfig)
		b.delay.AdvanceTo(&protocol.DelayOffsetTable{OffsetTable: map[int32]int64{18: 1}})
		if err := b.tables.Modes.Set(mode); err != nil {
			t.Error(err)
		}

		p.close()
	}

	for name := range javaFiles {
		text, err := os.ReadFile(filepath.Join(cfg.ConfigDir(), name))
		if err != nil || text[0] != '{' || !strings.Contains(string(text), "\n\t\"") {
			t.Errorf("%s: %v\n%s", name, err, text)
		}
		if _, err := os.Stat(filepath.Join(cfg.ConfigDir(), name+".bak")); err != nil {
			t.Error(err)
		}
	}
}

// TestBadConfigFile: the broker does not start if a file is unreadable and has no backup.
func TestBadConfigFile(t *testing.T) {
	t.Parallel()

	for name := range javaFiles {
		cfg := brokertest.Config(storetest.TempDir(t))
		if err := os.MkdirAll(cfg.ConfigDir(), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.ConfigDir(), name), []byte(`{"broken":`), 0o644); err != nil {
			t.Fatal(err)
		}

		b, err := New(cfg, brokertest.Log(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Start(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: start with a broken file: %v", name, err)
			b.Close() //nolint:errcheck // it should not have started
		}
	}
}

func TestInvalidSettings(t *testing.T) {
	t.Parallel()

	for name, change := range map[string]func(*Config){
		"brokerRole": func(c *Config) { c.BrokerRole = "KING" },
		"brokerId": func(c *Config) {
			c.BrokerRole = RoleSlave
			c.BrokerID = 0
		},
		"brokerName":            func(c *Config) { c.BrokerName = "a b" },
		"brokerClusterName":     func(c *Config) { c.BrokerClusterName = "../a" },
		"listenPort":            func(c *Config) { c.ListenPort = 65535 },
		"brokerIP1":             func(c *Config) { c.BrokerIP1 = "" },
		"namesrvAddr":           func(c *Config) { c.NamesrvAddr = "127.0.0.1" },
		"messageDelayLevel":     func(c *Config) { c.MessageDelayLevel = "1s 2x" },
		"defaultTopicQueueNums": func(c *Config) { c.DefaultTopicQueueNums = 0 },
	} {
		cfg := brokertest.Config(storetest.TempDir(t))
		change(&cfg)

		b, err := New(cfg, brokertest.Log(t))
		if err == nil {
			b.client.Close()
			t.Errorf("%s: accepted", name)
		} else if !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v does not name it", name, err)
		}
	}
}

// TestFilterSettings: invalid bloom filter settings are rejected, as in Java.
func TestFilterSettings(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	if err := cfg.Validate(); err != nil || cfg.BitMapLengthConsumeQueueExt != 112 {
		t.Errorf("%v, bitMapLengthConsumeQueueExt=%d, want 112", err, cfg.BitMapLengthConsumeQueueExt)
	}

	for _, change := range []func(*Config){
		func(c *Config) { c.MaxErrorRateOfBloomFilter = 0 },
		func(c *Config) { c.MaxErrorRateOfBloomFilter = 100 },
		func(c *Config) { c.ExpectConsumerNumUseFilter = 0 },
	} {
		cfg := brokertest.Config(storetest.TempDir(t))
		change(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "maxErrorRateOfBloomFilter") {
			t.Errorf("%v", err)
		}
	}
}

// TestDamagedFileStopsStart: the start ends before the store is opened, which would change its files.
func TestDamagedFileStopsStart(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"topics.json", "delayOffset.json", "consumerOrderInfo.json"} {
		cfg := brokertest.Config(storetest.TempDir(t))
		if err := os.MkdirAll(cfg.ConfigDir(), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.ConfigDir(), name), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}

		b, err := New(cfg, brokertest.Log(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Start(); err == nil || !strings.Contains(err.Error(), name) {
			t.Fatalf("%s: Start returned %v", name, err)
		}
		if entries, err := os.ReadDir(cfg.StorePathRootDir); err != nil || len(entries) != 1 {
			t.Errorf("%s: the store has %v (%v), want only config", name, entries, err)
		}
	}
}

// TestOffsetPastTheEnd: after a crash, a group must not skip the messages that take the offsets of lost messages.
func TestOffsetPastTheEnd(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	k := protocol.TopicGroup{Topic: "T", Group: "G"}
	p := startWith(t, cfg)
	p.Send("T", 0, "kept", "")
	p.b.tables.Offsets.Commit(k, 0, 5)
	p.close()
	p = startWith(t, cfg)
	if at := p.b.tables.Offsets.Query(k, 0); at != 5 {
		t.Errorf("after a clean shutdown the offset is %d, want 5", at)
	}

	p.close()
	if err := os.WriteFile(filepath.Join(cfg.StorePathRootDir, "abort"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if at := startWith(t, cfg).b.tables.Offsets.Query(k, 0); at != 1 {
		t.Errorf("after a crash the offset is %d, want 1", at)
	}
}
