package broker

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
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
	cfg := testConfig(storetest.TempDir(t))
	if err := os.MkdirAll(cfg.configDir(), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range javaFiles {
		if err := os.WriteFile(filepath.Join(cfg.configDir(), name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, whose := range []string{"Java's", "own"} {
		p := startWith(t, cfg)
		b := p.b
		u, g := b.topics.get("U"), b.groups.get("G")
		mode, _ := b.modes.get("T", "G")
		k := offsetKey{"T", "G"}
		if u == nil || !u.Order || u.TopicFilterType != protocol.MultiTag || u.Attributes == nil || b.topics.get("T").ReadQueueNums != 3 {
			t.Errorf("%s topics: U is %+v", whose, u)
		}
		if g == nil || g.RetryMaxTimes != 5 || b.groups.mayRead("G", "T") || !b.groups.mayRead("G", "U") {
			t.Errorf("%s groups: G is %+v", whose, g)
		}
		if a, c, d := b.offsets.query(k, 0), b.offsets.query(k, 1), b.offsets.query(offsetKey{"T", "G@broadcast"}, 0); a != 5 || c != 7 || d != 2 {
			t.Errorf("%s offsets %d, %d, %d", whose, a, c, d)
		}
		if mode.Mode != modePop || mode.PopShareQueueNum != 2 {
			t.Errorf("%s request modes: %+v", whose, mode)
		}
		// Every file is written anew, in our own form.
		b.offsets.commit(k, 1, 7)
		b.groups.update(*g)
		b.topics.update(u.TopicConfig)
		b.schedule.moved(1)
		if err := b.modes.set(mode); err != nil {
			t.Error(err)
		}
		p.close()
	}
	for name := range javaFiles {
		text, err := os.ReadFile(filepath.Join(cfg.configDir(), name))
		if err != nil || text[0] != '{' || !strings.Contains(string(text), "\n\t\"") {
			t.Errorf("%s: %v\n%s", name, err, text)
		}
		if _, err := os.Stat(filepath.Join(cfg.configDir(), name+".bak")); err != nil {
			t.Error(err)
		}
	}
}

// TestBadConfigFile refuses to start on a file that cannot be read and has no copy.
func TestBadConfigFile(t *testing.T) {
	t.Parallel()
	for name := range javaFiles {
		cfg := testConfig(storetest.TempDir(t))
		if err := os.MkdirAll(cfg.configDir(), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.configDir(), name), []byte(`{"broken":`), 0o644); err != nil {
			t.Fatal(err)
		}
		b, err := New(cfg, testLog(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Start(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: start with a broken file: %v", name, err)
			b.Close() //nolint:errcheck // it should not have started
		}
	}
}

func TestSettingsThatCannotWork(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Config){
		"brokerRole":            func(c *Config) { c.BrokerRole = "KING" },
		"brokerId":              func(c *Config) { c.BrokerRole, c.BrokerID = RoleSlave, 0 },
		"brokerName":            func(c *Config) { c.BrokerName = "a b" },
		"brokerClusterName":     func(c *Config) { c.BrokerClusterName = "../a" },
		"listenPort":            func(c *Config) { c.ListenPort = 65535 },
		"brokerIP1":             func(c *Config) { c.BrokerIP1 = "" },
		"namesrvAddr":           func(c *Config) { c.NamesrvAddr = "127.0.0.1" },
		"messageDelayLevel":     func(c *Config) { c.MessageDelayLevel = "1s 2x" },
		"defaultTopicQueueNums": func(c *Config) { c.DefaultTopicQueueNums = 0 },
	} {
		cfg := testConfig(storetest.TempDir(t))
		change(&cfg)
		b, err := New(cfg, testLog(t))
		if err == nil {
			b.client.Close()
			t.Errorf("%s: accepted", name)
		} else if !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v does not name it", name, err)
		}
	}
}

// TestTopicsInRocksDB: a folder whose topics Java has kept in RocksDB is not taken for a new one,
// until Java has exported them. A topics.json from before that time does not count.
func TestTopicsInRocksDB(t *testing.T) {
	t.Parallel()
	for _, folder := range []string{"topics", "rdb"} {
		dir := storetest.TempDir(t)
		write := func(name string) {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("{}"), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		if err := checkFolder(vfs.OS, dir); err != nil {
			t.Errorf("a new folder: %v", err)
		}
		write(filepath.Join(folder, "CURRENT"))
		if err := checkFolder(vfs.OS, dir); !errors.Is(err, vfs.ErrRepairable) || !strings.Contains(err.Error(), "in RocksDB") {
			t.Errorf("%s: %v", folder, err)
		}
		write("topics.json")
		if err := checkFolder(vfs.OS, dir); err != nil {
			t.Errorf("%s, exported: %v", folder, err)
		}
		before := time.Now().Add(-time.Hour)
		if err := os.Chtimes(filepath.Join(dir, "topics.json"), before, before); err != nil {
			t.Fatal(err)
		}
		if err := checkFolder(vfs.OS, dir); !errors.Is(err, vfs.ErrRepairable) {
			t.Errorf("%s, with files from before: %v", folder, err)
		}
	}
}

// TestOffsetsAreSavedInTurn: the check of transactions saves the offsets, too. Whoever saves last,
// the file has what was committed last.
func TestOffsetsAreSavedInTurn(t *testing.T) {
	t.Parallel()
	cfg := testConfig(storetest.TempDir(t))
	if err := vfs.OS.MkdirAll(cfg.configDir()); err != nil {
		t.Fatal(err)
	}
	o, k := newOffsets(vfs.OS, &cfg), offsetKey{"T", "g"}
	var savers sync.WaitGroup
	for queue := range int32(4) {
		savers.Go(func() {
			for at := range int64(50) {
				o.commit(k, queue, at)
				if err := o.save(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	savers.Wait()
	saved := newOffsets(vfs.OS, &cfg)
	if err := saved.load(); err != nil {
		t.Fatal(err)
	}
	if got, want := saved.committedOf(k), o.committedOf(k); !maps.Equal(got, want) {
		t.Errorf("the file has %v, want %v", got, want)
	}
}

// TestCommitDuringCopy: a commit waits until one entry of the table is copied, not until all are.
func TestCommitDuringCopy(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	o, first, committed := newOffsets(vfs.OS, &cfg), offsetKey{"T", "1"}, make(chan struct{})
	o.commit(first, 0, 1)
	o.commit(offsetKey{"T", "2"}, 0, 1)
	turn := 0
	for range task.RangeLocked(o.mu.RLocker(), o.committed) {
		if turn++; turn == 2 {
			if got := o.committed[first][0]; got != 2 {
				t.Errorf("the offset is %d when the second entry is copied", got)
			}
			break
		}
		go func() {
			o.commit(first, 0, 2)
			close(committed)
		}()
		for o.mu.TryRLock() { // until the commit waits for the lock
			o.mu.RUnlock()
			runtime.Gosched()
		}
	}
	<-committed
}
