package broker

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Raft leaves some requests of the controllers without a response, as in package controller.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	leaktest.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// Short names for the most frequent helpers.
var fields, props = brokertest.Fields, brokertest.Props

// connectedBroker is a broker and a client that is connected to it.
type connectedBroker struct {
	brokertest.Client
	b *Broker
}

// startConnected starts a broker; change may adjust its settings.
func startConnected(t *testing.T, change ...func(*Config)) *connectedBroker {
	t.Helper()
	cfg := brokertest.Config(storetest.TempDir(t))
	for _, f := range change {
		f(&cfg)
	}
	return startWith(t, cfg)
}

func startWith(t *testing.T, cfg Config) *connectedBroker {
	t.Helper()

	b, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	p := newConnected(t, b)
	if b.role.ControllerMode() { // Start waits for a role only for a limited time
		eventually.True(t, "a role", func() bool { return b.replica.HasRole() && (!b.role.IsMaster() || b.role.Lease().Valid()) })
	}
	return p
}

// newConnected connects a client to a started broker, and closes both at the end of the test.
func newConnected(t *testing.T, b *Broker) *connectedBroker {
	p := &connectedBroker{brokertest.NewClient(t, b, b.store), b}
	t.Cleanup(p.close)
	return p
}

func (p *connectedBroker) close() {
	p.Conn.Close()
	if err := p.b.Close(); err != nil {
		p.T.Error(err)
	}
}

func TestSendAndPull(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	first := p.Send("T", 1, "one", props("TAGS", "A", "KEYS", "k1"))
	second := p.Send("T", 1, "two", "")
	if first.QueueID != 1 || first.QueueOffset != 0 || second.QueueOffset != 1 {
		t.Errorf("queue offsets %d, %d of queue %d; want 0, 1 of 1", first.QueueOffset, second.QueueOffset, first.QueueID)
	}
	if first.Region != "DefaultRegion" || !first.TraceOn || len(first.TransactionID) != protocol.UniqKeyLen {
		t.Errorf("response %+v", first)
	}

	host, at, err := protocol.ParseOffsetMsgID(first.MsgID)
	if err != nil || host.String() != p.b.Addr() {
		t.Errorf("message id %s: host %s, %v; want %s", first.MsgID, host, err, p.b.Addr())
	}

	all := p.PullAll("T", 1, 2)
	m := &all[0]
	if string(m.Body) != "one" || m.PhysicalOffset != at || m.Topic != "T" {
		t.Errorf("first message %+v", m)
	}

	for name, want := range map[string]string{
		"TAGS": "A", "KEYS": "k1", "MSG_REGION": "DefaultRegion", "TRACE_ON": "true", "CLUSTER": "DefaultCluster",
		"UNIQ_KEY": first.TransactionID,
	} {
		if got, _ := protocol.Property(m.Properties, name); got != want {
			t.Errorf("property %s is %q, want %q", name, got, want)
		}
	}
}

// TestRestart stops a broker cleanly. After the next start everything is still there.
func TestRestart(t *testing.T) {
	t.Parallel()
	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	for i := range 5 {
		p.Send("T", 0, fmt.Sprint("m", i), "")
	}
	p.PullAll("T", 0, 5)
	p.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "reader", "topic", "T", "queueId", "0", "commitOffset", "3"), nil)
	p.close()

	p = startWith(t, cfg)
	if c := p.b.tables.Topics.Get("T"); c == nil || c.WriteQueueNums != 4 {
		t.Fatalf("topic after restart: %+v", c)
	}
	resp := p.MustCall(protocol.CodeQueryConsumerOffset, fields("consumerGroup", "reader", "topic", "T", "queueId", "0"), nil)
	if at, _ := resp.Fields.Get("offset"); at != "3" {
		t.Errorf("offset after restart %s, want 3", at)
	}
	for i, m := range p.PullAll("T", 0, 5) {
		if want := fmt.Sprint("m", i); string(m.Body) != want {
			t.Errorf("message %d is %s, want %s", i, m.Body, want)
		}
	}
	if next := p.Send("T", 0, "m5", ""); next.QueueOffset != 5 {
		t.Errorf("next offset %d, want 5", next.QueueOffset)
	}
}

// TestTopicsBackup: without topics.json the broker uses the backup. Without that, it recreates the topics that
// have messages.
func TestTopicsBackup(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	p.Send("T", 0, "m", "")
	p.Send("%RETRY%G_T", 0, "m", "")
	p.close()
	path := filepath.Join(cfg.ConfigDir(), "topics.json")
	if err := p.b.fs.Remove(path); err != nil {
		t.Fatal(err)
	}

	p = startWith(t, cfg)
	if p.b.tables.Topics.Get("T") == nil {
		t.Error("topic T is not in the backup")
	}
	if p.b.tables.Topics.Get("%RETRY%G_T") == nil {
		t.Error("the retry topic, which is newer than the backup, was not recreated")
	}

	p.close()
	if err := vfs.RemoveAll(p.b.fs, cfg.ConfigDir()); err != nil {
		t.Fatal(err)
	}

	p = startWith(t, cfg)
	if made := p.b.tables.Topics.Get("T"); made == nil || made.ReadQueueNums != cfg.DefaultTopicQueueNums {
		t.Errorf("without any file, topic T is %+v", made)
	}
}

func TestBusyPort(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.ListenPort = int(p.b.listen.Port())
	b, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err == nil {
		t.Error("started on a busy port")
	}
}

// startingFS calls a function while a broker starts.
type startingFS struct {
	vfs.FS
	once sync.Once
	call func()
}

func (s *startingFS) MkdirAll(path string) error {
	s.once.Do(s.call)
	return s.FS.MkdirAll(path)
}

// TestRejectsConnectionsDuringStart: clients do not wait for a broker's recovery.
func TestRejectsConnectionsDuringStart(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.OwnAddress(t)(&cfg)
	b, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	dial := func(port int) error {
		conn, err := net.Dial("tcp", net.JoinHostPort(cfg.BindAddress, strconv.Itoa(port)))
		if err == nil {
			conn.Close() //nolint:errcheck // only whether it was accepted counts
		}
		return err
	}

	b.fs = &startingFS{FS: b.fs, call: func() {
		for _, port := range []int{cfg.ListenPort, cfg.ListenPort - 2} {
			if err := dial(port); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("port %d of a broker that recovers: %v, want a refused connection", port, err)
			}
		}
	}}

	if err := errors.Join(b.Start(), dial(cfg.ListenPort), dial(cfg.ListenPort-2), b.Close()); err != nil {
		t.Error(err)
	}
}

// TestClosesWhileClientsWait: clients that connected before the broker was ready do not
// keep it from closing its ports.
func TestClosesWhileClientsWait(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	b, err := New(cfg, brokertest.Log(t))
	if err == nil {
		err = b.bind(&cfg)
	}
	if err != nil {
		t.Fatal(err)
	}

	const clients = 10
	for range clients {
		conn, err := net.Dial("tcp", b.LocalAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close() //nolint:errcheck // of no use
		if _, err := conn.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
	}

	eventually.True(t, "clients wait", func() bool { return len(b.server.Conns()) == clients })
	if err := b.Kill(); err != nil {
		t.Error(err)
	}
}

func TestPorts(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")

	vip := "127.0.0.1:" + strconv.Itoa(int(p.b.listen.Port())-2)
	for _, tc := range []struct {
		code protocol.RequestCode
		want protocol.ResponseCode
	}{
		{protocol.CodeGetMaxOffset, protocol.RespSuccess},
		{protocol.CodePullMessage, protocol.RespRequestCodeNotSupported},
		{31999, protocol.RespRequestCodeNotSupported},
	} {
		resp, err := p.Conn.Invoke(context.Background(), vip, &protocol.Command{
			Code: tc.code, Fields: fields("topic", "T", "queueId", "0"),
		})
		if err != nil {
			t.Fatal(err)
		}
		if resp.Status != tc.want {
			t.Errorf("code %d on the VIP port: %d %s, want %d", tc.code, resp.Status, resp.Remark, tc.want)
		}
	}
}

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

// awaitDispatch waits until all messages in the log are in their queues.
func (b *Broker) awaitDispatch() {
	for end := b.store.MaxPhysical(); b.store.Stats().Dispatched < end; {
		time.Sleep(time.Millisecond)
	}
}
