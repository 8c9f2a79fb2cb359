package ha

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	m.Run()
}

const testFileSize = 64 << 10

func testStoreConfig(dir string) store.Config {
	cfg := store.DefaultConfig()
	cfg.StorePathRootDir = dir
	cfg.MappedFileSizeCommitLog = testFileSize
	cfg.MappedFileSizeConsumeQueue = 20_000
	cfg.MaxHashSlotNum = 1000
	cfg.MaxIndexNum = 20_000
	return cfg
}

// replica is a store and its node.
type replica struct {
	*Node
	st      *store.Store
	dir     string
	t       testing.TB
	addr    string
	stopped bool
}

// replicaOptions are the settings of a test.
type replicaOptions struct {
	dir    string // default a new one
	id     int64  // of auto-switch; 0 is classic
	cfg    func(*Config)
	store  func(*store.Config)
	change func(want []int64) error
	gate   *auth.NodeGate
}

// start makes a replica without a role.
func start(t testing.TB, s replicaOptions) *replica {
	t.Helper()

	if s.dir == "" {
		s.dir = storetest.TempDir(t)
	}

	log := slog.New(slog.NewTextHandler(testWriter{t, s.id}, nil))
	storeCfg := testStoreConfig(s.dir)
	if s.store != nil {
		s.store(&storeCfg)
	}

	st, err := store.Open(storeCfg,
		store.Options{Log: log, Host: netip.MustParseAddrPort("127.0.0.1:10911"), FirstCleanDelay: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if err := st.Start(); err != nil {
		t.Fatal(err)
	}

	cfg := DefaultConfig()
	cfg.HaTransferBatchSize = 5000
	if s.cfg != nil {
		s.cfg(&cfg)
	}

	n, err := New(cfg, st,
		Options{Log: log, Gate: s.gate, AutoSwitch: s.id != 0, ID: func() int64 { return s.id }, AlterSyncStateSet: s.change})
	if err != nil {
		t.Fatal(err)
	}

	addr, err := n.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	r := &replica{Node: n, st: st, dir: s.dir, t: t, addr: addr.String()}
	t.Cleanup(r.stop)
	return r
}

func (r *replica) stop() {
	if r.stopped {
		return
	}

	r.stopped = true
	if err := r.Close(); err != nil {
		r.t.Errorf("close node: %v", err)
	}
	if err := r.st.Close(); err != nil {
		r.t.Errorf("close store: %v", err)
	}
}

type testWriter struct {
	t  testing.TB
	id int64
}

func (w testWriter) Write(b []byte) (int, error) {
	if testing.Verbose() {
		fmt.Printf("%s %d %s", w.t.Name(), w.id, b)
	}
	return len(b), nil
}

func (r *replica) lead(epoch int32) {
	r.t.Helper()
	if err := r.BecomeMaster(epoch); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) follow(epoch int32, master *replica) {
	r.t.Helper()
	if err := r.BecomeSlave(epoch, master.addr); err != nil {
		r.t.Fatal(err)
	}
}

func message(topic string, queue int32, body string) *protocol.Message {
	return &protocol.Message{
		Topic: topic, QueueID: queue, Body: []byte(body), Properties: "KEYS\x01" + body[:min(len(body), 10)] + "\x02",
		BornTimestamp: 1_700_000_000_000, BornHost: netip.MustParseAddrPort("10.1.2.3:4567"),
	}
}

// put stores messages "name 0", "name 1" … in two queues.
func (r *replica) put(name string, n int) int64 {
	r.t.Helper()
	var end int64
	for i := range n {
		body := fmt.Sprint(name, " ", i, " ", string(bytes.Repeat([]byte("x"), i%300)))
		res := r.st.Append(message("T", int32(i%2), body))
		if res.Status != store.PutOK {
			r.t.Fatalf("append: %v", res.Status)
		}
		end = res.End
	}

	// with a pool they come later
	eventually.True(r.t, "the messages are in the log", func() bool { return r.st.MaxPhysical() >= end })
	return end
}

// sameAs waits until a replica has all that its master has, and compares it.
func (r *replica) sameAs(master *replica) {
	r.t.Helper()
	eventually.True(r.t, "the slave has the master's log", func() bool {
		end := master.st.MaxPhysical()
		return r.st.MaxPhysical() == end && r.st.Stats().Dispatched == end && master.st.Stats().Dispatched == end
	})

	for at := r.st.MinPhysical(); at < r.st.MaxPhysical(); {
		a := r.st.View(at, 1<<20)
		b := master.st.View(at, 1<<20)
		if len(a.Bytes) == 0 || !bytes.Equal(a.Bytes, b.Bytes) {
			r.t.Fatalf("the logs differ after %d", at)
		}
		at += int64(len(a.Bytes))
		a.Release()
		b.Release()
	}

	for queue := range int32(2) {
		if got, want := r.bodies(queue), master.bodies(queue); len(got) > len(want) ||
			fmt.Sprint(got) != fmt.Sprint(want[len(want)-len(got):]) || len(got) == 0 {
			r.t.Fatalf("queue %d has %d messages and the master's %d, or others", queue, len(got), len(want))
		}
	}
}

// bodies returns the messages of a queue.
func (r *replica) bodies(queue int32) (all []string) {
	var res store.GetResult
	defer res.Release()

	for next := r.st.MinOffset("T", queue); ; next = res.Next {
		r.st.Get(store.GetQuery{Topic: "T", Queue: queue, Offset: next, MaxMessages: 32}, &res)
		if res.Status != store.Found {
			return all
		}

		for _, b := range res.Segments {
			err := protocol.DecodeMessages(b, func(m *protocol.Message) error {
				all = append(all, string(m.Body))
				return nil
			})
			if err != nil {
				r.t.Fatal(err)
			}
		}
	}
}

// dial connects to a node.
func dial(t testing.TB, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// waiter receives the outcome of AwaitAcks.
type waiter chan store.Status

func (w waiter) Stored(s store.Status) { w <- s }
