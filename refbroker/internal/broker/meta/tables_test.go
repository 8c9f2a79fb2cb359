package meta

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// TestTopicsInRocksDB: a directory whose topics Java has kept in RocksDB is not taken for a new one,
// until Java has exported them. A topics.json from before that time does not count.
func TestTopicsInRocksDB(t *testing.T) {
	t.Parallel()

	for _, dbDir := range []string{"topics", "rdb"} {
		dir := storetest.TempDir(t)
		write := func(name string) {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("{}"), 0o644)); err != nil {
				t.Fatal(err)
			}
		}

		if err := checkNoRocksDB(vfs.OS, dir); err != nil {
			t.Errorf("a new directory: %v", err)
		}

		write(filepath.Join(dbDir, "CURRENT"))
		if err := checkNoRocksDB(vfs.OS, dir); !errors.Is(err, vfs.ErrRepairable) || !strings.Contains(err.Error(), "in RocksDB") {
			t.Errorf("%s: %v", dbDir, err)
		}

		write("topics.json")
		if err := checkNoRocksDB(vfs.OS, dir); err != nil {
			t.Errorf("%s, exported: %v", dbDir, err)
		}

		before := time.Now().Add(-time.Hour)
		if err := os.Chtimes(filepath.Join(dir, "topics.json"), before, before); err != nil {
			t.Fatal(err)
		}
		if err := checkNoRocksDB(vfs.OS, dir); !errors.Is(err, vfs.ErrRepairable) {
			t.Errorf("%s, with files from before: %v", dbDir, err)
		}
	}
}

// TestConcurrentOffsetSaves: the transaction check also saves the offsets. In any order of saves, the file ends
// up with the last commit.
func TestConcurrentOffsetSaves(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	if err := vfs.OS.MkdirAll(cfg.ConfigDir()); err != nil {
		t.Fatal(err)
	}

	o := newOffsets(vfs.OS, &cfg)
	k := protocol.TopicGroup{Topic: "T", Group: "g"}
	var savers sync.WaitGroup
	for queue := range int32(4) {
		savers.Go(func() {
			for at := range int64(50) {
				o.Commit(k, queue, at)
				if err := o.Save(nil); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	savers.Wait()
	saved := newOffsets(vfs.OS, &cfg)
	if err := saved.load(slog.Default()); err != nil {
		t.Fatal(err)
	}
	if got, want := saved.Committed(k), o.Committed(k); !maps.Equal(got, want) {
		t.Errorf("the file has %v, want %v", got, want)
	}
}

// TestCommitDuringCopy: a commit waits until one entry of the table is copied, not until all are.
func TestCommitDuringCopy(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(t.TempDir())
	o := newOffsets(vfs.OS, &cfg)
	first := protocol.TopicGroup{Topic: "T", Group: "1"}
	committed := make(chan struct{})
	o.Commit(first, 0, 1)
	o.Commit(protocol.TopicGroup{Topic: "T", Group: "2"}, 0, 1)

	turn := 0
	for range task.RangeLocked(o.mu.RLocker(), o.committed) {
		turn++
		if turn == 2 {
			if got := o.committed[first][0]; got != 2 {
				t.Errorf("the offset is %d when the second entry is copied", got)
			}
			break
		}

		go func() {
			o.Commit(first, 0, 2)
			close(committed)
		}()

		for o.mu.TryRLock() { // until the commit waits for the lock
			o.mu.RUnlock()
			runtime.Gosched()
		}
	}

	<-committed
}

func TestOffsetLimits(t *testing.T) {
	t.Parallel()

	known := protocol.TopicGroup{Topic: "T", Group: "g"}
	unknown := protocol.TopicGroup{Topic: "T", Group: "new"}
	for name, add := range map[string]func(o *Offsets, i int){
		"commits": func(o *Offsets, i int) { o.Commit(known, int32(i), 1) },
		"pulls":   func(o *Offsets, i int) { o.SetPullOffset(known, int32(i), 1) },
		"resets":  func(o *Offsets, i int) { o.SetReset(known, int32(i), 1) },
		"clones":  func(o *Offsets, i int) { o.Clone("T", "g", strconv.Itoa(i)) },
		"light":   func(o *Offsets, i int) { o.Commit(protocol.TopicGroup{Topic: strconv.Itoa(i), Group: "%LMQ%g"}, 0, 1) },
	} {
		cfg := brokertest.Config(t.TempDir())
		cfg.EnableLmq = true
		o := newOffsets(vfs.OS, &cfg)
		o.Commit(known, 0, 1)
		budget.Settings{MaxRequestMemory: budget.MinLimit}.BoundTables(&o.Memory)

		const few, many = 100, budget.MinLimit / offsetCost
		for i := range few {
			add(o, i)
		}

		if err := o.Admit(unknown, 0); err != nil {
			t.Errorf("%s, below the limit: %v", name, err)
		}

		for i := range many {
			add(o, i)
		}

		if !errors.Is(o.Admit(unknown, 0), budget.ErrTablesFull) || !errors.Is(o.Admit(known, many), budget.ErrTablesFull) {
			t.Errorf("%s: a full table admits new offsets", name)
		}
		if err := errors.Join(o.Admit(known, 0), o.Admit(known, -1)); err != nil {
			t.Errorf("%s, existing offset: %v", name, err)
		}

		o.Drop(func(protocol.TopicGroup) bool { return true })
		if err := o.Admit(unknown, 0); err != nil {
			t.Errorf("%s, after deletion: %v", name, err)
		}
		if err := o.Admit(protocol.TopicGroup{Topic: "%LMQ%" + strings.Repeat("x", config.MaxPairName), Group: "g"},
			0); !errors.Is(err, errPairName) {
			t.Errorf("long name: %v", err)
		}
	}
}

// TestPage compares pages of a table of 7 topics with those of Java's broker.
func TestPage(t *testing.T) {
	t.Parallel()

	version := protocol.DataVersion{Timestamp: 5, Counter: 3}
	same := string(protocol.Marshal(&version))
	other := string(protocol.Marshal(&protocol.DataVersion{Counter: 4}))
	for _, tc := range []struct {
		name     string
		request  protocol.Fields
		from, to int
	}{
		{"an old slave", nil, 0, 7},
		{"an old slave that signs", brokertest.Fields("AccessKey", "a"), 0, 7},
		{"the first page", brokertest.Fields("topicSeq", "0", "maxTopicNum", "3", "dataVersion", ""), 0, 3},
		{"the next one", brokertest.Fields("topicSeq", "3", "maxTopicNum", "2", "dataVersion", same), 3, 5},
		{"one topic would be left", brokertest.Fields("topicSeq", "3", "maxTopicNum", "3", "dataVersion", same), 3, 7},
		{"the table has changed", brokertest.Fields("topicSeq", "3", "maxTopicNum", "2", "dataVersion", other), 0, 2},
		{"any number", brokertest.Fields("topicSeq", "0"), 0, 7},
		{"after the end", brokertest.Fields("topicSeq", "9", "maxTopicNum", "3", "dataVersion", same), 7, 7},
		{"nonsense", brokertest.Fields("topicSeq", "-9", "maxTopicNum", "-3", "dataVersion", same), 0, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var h protocol.GetAllTopicConfigRequestHeader
			_ = h.Decode(tc.request)
			if diff := cmp.Diff(brokertest.NumberedTopics(tc.from, tc.to), Page(h, version, brokertest.NumberedTopics(0, 7))); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestKnownTopics: a slave takes the master's topics only if it has another version of them, or of
// the mappings of static topics.
func TestKnownTopics(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(t.TempDir())
	own := newTopics(vfs.OS, func() *config.Config { return &cfg }, slog.Default(), func(...string) {})
	next := own.version
	next.Next(0, next.Timestamp)

	for _, tc := range []struct {
		data    protocol.DataVersion
		mapping *protocol.DataVersion
		known   bool
	}{
		{own.version, &own.mappings.version, true}, {own.version, nil, true}, {next, &own.mappings.version, false},
		{own.version, &next, false},
	} {
		if got := own.HasVersion(Versions{tc.data, tc.mapping}); got != tc.known {
			t.Errorf("%+v: known %v", tc, got)
		}
	}
}

// TestCreateTogether: topics that are created while the file is being written share the next write.
func TestCreateTogether(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(t.TempDir())
	table := newTopics(vfs.OS, func() *config.Config { return &cfg }, slog.Default(), func(...string) {})
	told := [][]string{}
	table.onChange = func(names ...string) { told = append(told, names) }
	var clients sync.WaitGroup

	table.changing.Lock()
	for name, c := range brokertest.NumberedTopics(0, 20) {
		clients.Go(func() {
			table.Update(c)
			if table.Get(name) == nil {
				t.Errorf("%s is not there when update returns", name)
			}
		})
	}

	eventually.True(t, "all clients wait", func() bool {
		return table.changing.Len() == 20
	})
	table.changing.Unlock()

	clients.Wait()
	if len(told) != 1 || len(told[0]) != 20 {
		t.Errorf("registered %v, want all together", told)
	}
}

// BenchmarkCreateTopics has 100 clients create topics at the same time, in a broker with 5,000.
func BenchmarkCreateTopics(b *testing.B) {
	cfg := brokertest.Config(storetest.TempDir(b))
	t := newTopics(vfs.OS, func() *config.Config { return &cfg }, slog.Default(), func(...string) {})
	t.Update(slices.Collect(maps.Values(brokertest.NumberedTopics(0, 5000)))...)
	b.ResetTimer()

	var wg sync.WaitGroup
	for client := range 100 {
		wg.Go(func() {
			for i := client; i < b.N; i += 100 {
				t.Update(protocol.NewTopicConfig(fmt.Sprint("new-", i)))
			}
		})
	}

	wg.Wait()
}

// BenchmarkCommitDuringCopy commits offsets while a table of 50,000 pairs of topic and group is copied for its file.
func BenchmarkCommitDuringCopy(b *testing.B) {
	cfg := brokertest.Config(storetest.TempDir(b))
	o := newOffsets(vfs.OS, &cfg)
	for i := range 50_000 {
		o.Commit(protocol.TopicGroup{Topic: "T", Group: fmt.Sprint("group-", i)}, 0, 1)
	}

	var over atomic.Bool
	var wg sync.WaitGroup
	began := make(chan struct{})
	wg.Go(func() {
		o.Snapshot()
		for close(began); !over.Load(); {
			o.Snapshot()
		}
	})

	<-began

	for b.Loop() {
		o.Commit(protocol.TopicGroup{Topic: "T", Group: "group-1"}, 0, 2)
	}

	over.Store(true)
	wg.Wait()
}
