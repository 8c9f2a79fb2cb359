package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Raft leaves some requests of the controllers without a response, as in package controller.
func TestMain(m *testing.M) {
	leaktest.RaiseParallelism()
	leaktest.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// testConfig is a broker on free ports of 127.0.0.1 with small files in dir.
func testConfig(dir string) Config {
	c := DefaultConfig()
	c.BrokerName, c.BrokerIP1, c.BrokerIP2, c.BindAddress, c.ListenPort = "broker-t", "127.0.0.1", "127.0.0.1", "127.0.0.1", 0
	c.NamesrvAddr, c.StorePathRootDir = "", dir
	c.MappedFileSizeCommitLog, c.MappedFileSizeConsumeQueue = 8<<20, 20*1000
	c.MaxHashSlotNum, c.MaxIndexNum = 100, 400
	c.SyncFlushTimeout, c.SlaveTimeout, c.OSPageCacheBusyTimeOutMills = 120_000, 120_000, 120_000 // a busy machine must not fail a test
	c.BrokerFastFailureEnable = false
	return c
}

// OwnAddress gives a broker the usual ports, on an address that no other test has. So they
// are free when it starts again.
func OwnAddress(c *Config) {
	host := OwnHost()
	c.BindAddress, c.BrokerIP1, c.BrokerIP2, c.ListenPort = host, host, host, 10911
}

func OwnHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 2+rand.IntN(250))
}

// peer is a broker and a client that is connected to it.
type peer struct {
	T    *testing.T
	b    *Broker
	Conn *remoting.Client
}

// startPeer starts a broker; change may adjust its settings.
func startPeer(t *testing.T, change ...func(*Config)) *peer {
	t.Helper()
	cfg := testConfig(storetest.TempDir(t))
	for _, f := range change {
		f(&cfg)
	}
	return startWith(t, cfg)
}

func startWith(t *testing.T, cfg Config) *peer {
	t.Helper()
	b, err := New(cfg, testLog(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	p := newPeer(t, b)
	if b.role.ControllerMode() { // Start waits for a role only for a limited time
		eventually(t, "a role", func() bool { return b.replica.HasRole() && (!b.role.IsMaster() || b.role.Lease().Valid()) })
	}
	return p
}

// newPeer connects a client to a started broker, and closes both at the end of the test.
func newPeer(t *testing.T, b *Broker) *peer {
	p := &peer{T: t, b: b, Conn: remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute})}
	t.Cleanup(p.close)
	return p
}

func (p *peer) close() {
	p.Conn.Close()
	if err := p.b.Close(); err != nil {
		p.T.Error(err)
	}
}

// testLog writes the broker's warnings to the log of its test.
func testLog(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelError}))
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p)
	return len(p), nil
}

var _ io.Writer = testWriter{}

// fields makes fields of keys and values.
func fields(kv ...string) protocol.Fields {
	var f protocol.Fields
	for i := 0; i < len(kv); i += 2 {
		f = append(f, protocol.Field{Key: kv[i], Value: kv[i+1]})
	}
	return f
}

// Call sends a request on the client's connection and returns the response.
func (p *peer) Call(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	p.T.Helper()
	cmd := &protocol.Command{Code: code, Language: protocol.LanguageGo, Version: protocol.Version, Fields: f}
	switch v := body.(type) {
	case nil:
	case []byte:
		cmd.Body = v
	default:
		cmd.Body = protocol.Marshal(v)
	}
	return p.Invoke(cmd)
}

func (p *peer) Invoke(cmd *protocol.Command) *protocol.Command {
	p.T.Helper()
	resp, err := p.Conn.Invoke(context.Background(), p.b.Addr(), cmd)
	if err != nil {
		p.T.Fatalf("code %d: %v", cmd.Code, err)
	}
	return resp
}

// MustCall is call for requests that must succeed.
func (p *peer) MustCall(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	p.T.Helper()
	resp := p.Call(code, f, body)
	if resp.Status != protocol.RespSuccess {
		p.T.Fatalf("request %d: code %d, %s", code, resp.Status, resp.Remark)
	}
	return resp
}

// SendHeader is a send of body to a queue of a topic.
func SendHeader(topic string, queue int32, props string) *protocol.SendMessageRequestHeader {
	return &protocol.SendMessageRequestHeader{
		ProducerGroup: "P", Topic: topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 4,
		QueueID: queue, BornTimestamp: time.Now().UnixMilli(), Properties: props,
	}
}

func (p *peer) TrySend(h *protocol.SendMessageRequestHeader, body string) *protocol.Command {
	p.T.Helper()
	return p.Invoke(&protocol.Command{
		Code: protocol.CodeSendMessageV2, Language: protocol.LanguageGo, Version: protocol.Version,
		Header: h, Body: []byte(body),
	})
}

// Send returns when consumers see the message, which is a moment after its acknowledgement.
func (p *peer) Send(topic string, queue int32, body, props string) protocol.SendMessageResponseHeader {
	p.T.Helper()
	resp := p.TrySend(SendHeader(topic, queue, props), body)
	if resp.Status != protocol.RespSuccess {
		p.T.Fatalf("send to %s: code %d, %s", topic, resp.Status, resp.Remark)
	}
	eventually(p.T, "message in its queue", func() bool { return p.b.store.Stats().DispatchBehind == 0 })
	var h protocol.SendMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		p.T.Fatal(err)
	}
	return h
}

// PullHeader pulls all messages with the expression, waiting for wait.
func PullHeader(group, topic string, queue int32, offset int64, wait time.Duration, expression string) *protocol.PullMessageRequestHeader {
	h := &protocol.PullMessageRequestHeader{
		ConsumerGroup: group, Topic: topic, QueueID: queue, QueueOffset: offset, MaxMsgNums: 32,
		SysFlag: protocol.PullSubscription, Subscription: expression, ExpressionType: protocol.ExpressionTag,
	}
	if wait > 0 {
		h.SysFlag |= protocol.PullSuspend
		h.SuspendTimeoutMillis = wait.Milliseconds()
	}
	return h
}

// PullResult is the response to a pull.
type PullResult struct {
	Code     protocol.ResponseCode
	Remark   string
	Header   protocol.PullMessageResponseHeader
	Messages []protocol.Message
}

func (m *PullResult) Bodies() []string {
	var all []string
	for i := range m.Messages {
		all = append(all, string(m.Messages[i].Body))
	}
	return all
}

func DecodePull(t *testing.T, resp *protocol.Command) *PullResult {
	t.Helper()
	p := &PullResult{Code: resp.Status, Remark: resp.Remark}
	p.Header.Decode(resp.Fields) //nolint:errcheck // errors have no header
	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		p.Messages = append(p.Messages, *m)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *peer) Pull(h *protocol.PullMessageRequestHeader) *PullResult {
	p.T.Helper()
	return DecodePull(p.T, p.Invoke(&protocol.Command{
		Code: protocol.CodePullMessage, Language: protocol.LanguageGo, Version: protocol.Version, Header: h,
	}))
}

// PullAll pulls a queue from offset until it has n messages.
func (p *peer) PullAll(topic string, queue int32, n int) []protocol.Message {
	p.T.Helper()
	var all []protocol.Message
	var at int64
	for len(all) < n {
		got := p.Pull(PullHeader("reader", topic, queue, at, time.Minute, "*"))
		if len(got.Messages) == 0 {
			p.T.Fatalf("%s-%d has %d messages, want %d: code %d %s", topic, queue, len(all), n, got.Code, got.Remark)
		}
		all = append(all, got.Messages...)
		at = got.Header.NextBeginOffset
	}
	return all
}

// eventually polls a condition, and fails the test after a minute.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not in time: %s", what)
}

func props(kv ...string) string {
	var p []byte
	for i := 0; i < len(kv); i += 2 {
		p = protocol.AppendProperty(p, kv[i], kv[i+1])
	}
	return string(p)
}

func TestSendAndPull(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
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
	cfg := testConfig(storetest.TempDir(t))
	p := startWith(t, cfg)
	for i := range 5 {
		p.Send("T", 0, fmt.Sprint("m", i), "")
	}
	p.PullAll("T", 0, 5)
	p.MustCall(protocol.CodeUpdateConsumerOffset, fields("consumerGroup", "reader", "topic", "T", "queueId", "0", "commitOffset", "3"), nil)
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
	cfg := testConfig(storetest.TempDir(t))
	p := startWith(t, cfg)
	p.Send("T", 0, "m", "")
	p.Send("U", 0, "m", "")
	p.close()
	path := filepath.Join(cfg.ConfigDir(), "topics.json")
	if err := p.b.fs.Remove(path); err != nil {
		t.Fatal(err)
	}
	p = startWith(t, cfg)
	if p.b.tables.Topics.Get("T") == nil {
		t.Error("topic T is not in the backup")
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
	p := startPeer(t)
	cfg := testConfig(storetest.TempDir(t))
	cfg.ListenPort = int(p.b.listen.Port())
	b, err := New(cfg, testLog(t))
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
	cfg := testConfig(storetest.TempDir(t))
	OwnAddress(&cfg)
	b, err := New(cfg, testLog(t))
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
				t.Errorf("port %d of a broker that recovers: %v, want a refusal", port, err)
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
	cfg := testConfig(storetest.TempDir(t))
	b, err := New(cfg, testLog(t))
	if err == nil {
		err = b.bind(&cfg)
	}
	if err != nil {
		t.Fatal(err)
	}
	const clients = 10
	for range clients {
		conn, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close() //nolint:errcheck // of no use
		if _, err := conn.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "clients wait", func() bool { return len(b.server.Conns()) == clients })
	if err := b.Kill(); err != nil {
		t.Error(err)
	}
}

func TestPorts(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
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
