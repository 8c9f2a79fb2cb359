package pop

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Raft leaves some requests of the controllers without a response, as in package controller.
func TestMain(m *testing.M) {
	leaktest.RaiseParallelism()
	leaktest.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// Broker is what the tests use of broker.Broker.
type Broker interface {
	Addr() string
	Name() string
	Close() error
	Kill() error
}

// StartBroker starts a whole broker, and returns its Processor. broker_test.go sets it.
var StartBroker func(config.Config, *slog.Logger) (Broker, *Processor, error)

// testBroker is a started broker and the parts that the tests inspect.
type testBroker struct {
	Broker
	pop       *Processor
	cfg       *conf.Live[config.Config]
	store     *store.Store
	role      *role.State
	tables    meta.Tables
	storeHost netip.AddrPort
}

func startBroker(t testing.TB, cfg config.Config, log *slog.Logger) *testBroker {
	t.Helper()
	b, p, err := StartBroker(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() }) //nolint:errcheck // peer.close checks it
	return &testBroker{b, p, p.Config, p.Store, p.Role, meta.Tables{Topics: p.Topics, Groups: p.Groups, Offsets: p.Offsets}, p.StoreHost}
}

// testConfig is a broker on free ports of 127.0.0.1 with small files in dir.
func testConfig(dir string) config.Config {
	c := config.Default()
	c.BrokerName, c.BrokerIP1, c.BrokerIP2, c.BindAddress, c.ListenPort = "broker-t", "127.0.0.1", "127.0.0.1", "127.0.0.1", 0
	c.NamesrvAddr, c.StorePathRootDir = "", dir
	c.MappedFileSizeCommitLog, c.MappedFileSizeConsumeQueue = 8<<20, 20*1000
	c.MaxHashSlotNum, c.MaxIndexNum = 100, 400
	c.SyncFlushTimeout, c.SlaveTimeout, c.OSPageCacheBusyTimeOutMills = 120_000, 120_000, 120_000 // a busy machine is no failure
	c.BrokerFastFailureEnable = false
	return c
}

// peer is a broker and a client that is connected to it.
type peer struct {
	T    *testing.T
	b    *testBroker
	Conn *remoting.Client
}

// startPeer starts a broker; change may adjust its settings.
func startPeer(t *testing.T, change ...func(*config.Config)) *peer {
	t.Helper()
	cfg := testConfig(storetest.TempDir(t))
	for _, f := range change {
		f(&cfg)
	}
	return startWith(t, cfg)
}

func startWith(t *testing.T, cfg config.Config) *peer {
	t.Helper()
	return newPeer(t, startBroker(t, cfg, testLog(t)))
}

// newPeer connects a client to a started broker, and closes both at the end of the test.
func newPeer(t *testing.T, b *testBroker) *peer {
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

func testLog(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
}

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

// eventually waits for a condition.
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

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

func (b *testBroker) awaitDispatch() { b.pop.awaitDispatch(nil) }

// member is a client in a group, which is notified of changes.
type member struct {
	c       *remoting.Client
	changed chan string
}

func (p *peer) member() *member {
	m := &member{c: remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute}), changed: make(chan string, 100)}
	m.c.Handle(protocol.CodeNotifyConsumerIDsChanged, func(r *remoting.Request) {
		group, _ := r.Fields.Get("consumerGroup")
		m.changed <- strings.Clone(group)
	})
	p.T.Cleanup(m.c.Close)
	return m
}

// WithFastRevive makes unacknowledged messages visible again soon.
func WithFastRevive(c *config.Config) {
	c.TimerPrecisionMs, c.ReviveInterval = 100, 20
}

// PopFields returns the fields of a pop from any queue, from the first message on. more has
// keys and values that replace them.
func PopFields(group, topic string, more ...string) protocol.Fields {
	f := fields("consumerGroup", group, "topic", topic, "queueId", "-1", "maxMsgNums", "32", "invisibleTime", "60000",
		"pollTime", "0", "bornTime", "0", "initMode", "0")
	for i := 0; i < len(more); i += 2 {
		f = slices.DeleteFunc(f, func(one protocol.Field) bool { return one.Key == more[i] })
		f = append(f, protocol.Field{Key: more[i], Value: more[i+1]})
	}
	return f
}

// PopResult is the response to a pop.
type PopResult struct {
	Code     protocol.ResponseCode
	Remark   string
	Header   protocol.PopMessageResponseHeader
	Messages []protocol.Message
	Info     []protocol.PopInfo
}

func (m *PopResult) Bodies() []string {
	all := make([]string, len(m.Messages))
	for i := range m.Messages {
		all[i] = string(m.Messages[i].Body)
	}
	slices.Sort(all)
	return all
}

func (p *peer) Pop(group, topic string, more ...string) *PopResult {
	p.T.Helper()
	return p.DecodePop(p.Call(protocol.CodePopMessage, PopFields(group, topic, more...), nil))
}

func (p *peer) DecodePop(resp *protocol.Command) *PopResult {
	p.T.Helper()
	got := &PopResult{Code: resp.Status, Remark: resp.Remark}
	if err := got.Header.Decode(resp.Fields); err != nil {
		p.T.Fatal(err)
	}
	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		info, err := got.Header.Info(m, p.b.Name())
		got.Messages, got.Info = append(got.Messages, *m), append(got.Info, info)
		return err
	})
	if err != nil {
		p.T.Fatal(err)
	}
	return got
}

// AckFields name a popped message.
func AckFields(group, topic string, info *protocol.PopInfo, more ...string) protocol.Fields {
	return append(fields("consumerGroup", group, "topic", info.Topic(topic, group), "queueId", number(info.QueueID),
		"offset", number(info.QueueOffset), "extraInfo", info.String()), fields(more...)...)
}

// PopAll pops until it has as many messages as n, and gives each to f.
func (p *peer) PopAll(group, topic string, n int, f func(m *protocol.Message, info *protocol.PopInfo), more ...string) {
	p.T.Helper()
	more = append([]string{"pollTime", "60000"}, more...)
	for n > 0 {
		got := p.Pop(group, topic, more...)
		if got.Code != 0 || len(got.Messages) > n {
			p.T.Fatalf("code %d %s, %q; want %d messages more", got.Code, got.Remark, got.Bodies(), n)
		}
		for i := range got.Messages {
			f(&got.Messages[i], &got.Info[i])
		}
		n -= len(got.Messages)
	}
}

// SendAll sends messages to the queues of a topic in turns, and waits until they can be read.
func (p *peer) SendAll(topic string, bodies ...string) {
	p.T.Helper()
	sent := map[int32]int64{}
	for i, body := range bodies {
		h := p.Send(topic, int32(i%4), body, props("TAGS", body[:1], "size", strconv.Itoa(len(body))))
		sent[h.QueueID] = h.QueueOffset + 1
	}
	eventually(p.T, "messages in their queues", func() bool {
		for queue, end := range sent {
			if p.b.store.MaxOffset(topic, queue) < end {
				return false
			}
		}
		return true
	})
}

// GoPop starts a pop and returns where its response goes.
func (p *peer) GoPop(f protocol.Fields) <-chan *PopResult {
	p.T.Helper()
	response := make(chan *PopResult, 1)
	err := p.Conn.GoTimeout(p.b.Addr(), &protocol.Command{Code: protocol.CodePopMessage, Fields: f}, 2*time.Minute, func(resp *protocol.Command, err error) {
		if err != nil {
			p.T.Error(err)
			close(response)
			return
		}
		response <- p.DecodePop(CloneResponse(resp))
	})
	if err != nil {
		p.T.Fatal(err)
	}
	return response
}

func (p *peer) awaitHeldPops(n int64) {
	p.T.Helper()
	eventually(p.T, "pops that wait", func() bool { return p.b.pop.HeldCount() == n })
}

// withManualRevive configures one revive queue, which only the test processes.
func withManualRevive(c *config.Config) {
	c.ReviveInterval, c.ReviveQueueNum = time.Hour.Milliseconds(), 1
}

// reviveUntil runs the reviver until a retry topic has n messages. Messages that were acknowledged before are
// not among them, however long that took.
func (p *peer) reviveUntil(topic string, n int64) {
	p.T.Helper()
	eventually(p.T, fmt.Sprint(n, " messages that come again"), func() bool {
		if err := p.b.pop.ReviveNow(0); err != nil {
			p.T.Error(err)
		}
		p.b.awaitDispatch()
		return p.b.store.MaxOffset(topic, 0) >= n
	})
}

// CloneResponse copies a response: its memory is the connection's again when a callback returns.
func CloneResponse(resp *protocol.Command) *protocol.Command {
	own := *resp
	own.Remark, own.Body, own.Fields = strings.Clone(resp.Remark), bytes.Clone(resp.Body), slices.Clone(resp.Fields)
	for i, f := range own.Fields {
		own.Fields[i] = protocol.Field{Key: strings.Clone(f.Key), Value: strings.Clone(f.Value)}
	}
	return &own
}
