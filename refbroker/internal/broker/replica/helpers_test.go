package replica

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/internal/namesrv"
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

// StartBroker starts a whole broker, and returns its Service. broker_test.go sets it.
var StartBroker func(config.Config, *slog.Logger) (Broker, *Service, error)

// testBroker is a started broker and the parts that the tests inspect.
type testBroker struct {
	Broker
	replica   *Service
	cfg       *conf.Live[config.Config]
	store     *store.Store
	role      *role.State
	tables    meta.Tables
	ha        *ha.Node
	registrar *peers.Registrar
}

func startBroker(t testing.TB, cfg config.Config, log *slog.Logger) *testBroker {
	t.Helper()
	b, p, err := StartBroker(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() }) //nolint:errcheck // peer.close checks it
	return &testBroker{b, p, p.Config, p.Store, p.Role, meta.Tables{Topics: p.Topics, Groups: p.Groups, Offsets: p.Offsets}, p.ha, p.Registrar}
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

// OwnAddress gives a broker the usual ports, on an address that no other test has. So they
// are free when it starts again.
func OwnAddress(c *config.Config) {
	host := OwnHost()
	c.BindAddress, c.BrokerIP1, c.BrokerIP2, c.ListenPort = host, host, host, 10911
}

func OwnHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 2+rand.IntN(250))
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
	b := startBroker(t, cfg, testLog(t))
	p := newPeer(t, b)
	if b.role.ControllerMode() { // Start waits for a role only for a limited time
		eventually(t, "a role", func() bool { return b.replica.HasRole() && (!b.role.IsMaster() || b.role.Lease().Valid()) })
	}
	return p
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

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

// NumberedTopics returns topics T0, T1 and so on, from one number up to another.
func NumberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

func StartNameServer(t *testing.T) *namesrv.NameServer {
	t.Helper()
	return StartNameServerAt(t, "127.0.0.1", 0)
}

// StartNameServerAt starts a name server on a port, 0 for any.
func StartNameServerAt(t *testing.T, host string, port int) *namesrv.NameServer {
	t.Helper()
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress, cfg.ListenPort = host, port
	dir := storetest.TempDir(t)
	cfg.KVConfigPath, cfg.ConfigStorePath = dir+"/kvConfig.json", dir+"/namesrv.properties"
	n := namesrv.New(cfg, testLog(t))
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() }) //nolint:errcheck // closed twice in some tests
	return n
}

// StartClosingServer listens at an address, and ends each connection at once.
func StartClosingServer(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() }) //nolint:errcheck // of no use
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			conn.Close() //nolint:errcheck // of no use
		}
	}()
	return listener.Addr().String()
}

// Group is a controller, a name server and replicas of one broker name.
type Group struct {
	T          *testing.T
	NameServer *namesrv.NameServer
	Settings   controller.Config
	Controller *controller.Controller
}

func StartGroup(t *testing.T, change ...func(*controller.Config)) *Group {
	t.Helper()
	g := &Group{T: t, NameServer: StartNameServer(t), Settings: controller.DefaultConfig()}
	cfg := &g.Settings
	cfg.BindAddress, cfg.Peers, cfg.SelfID, cfg.StorePath = "127.0.0.1", "n0-127.0.0.1:0", "n0", storetest.TempDir(t)
	for _, f := range change {
		f(cfg)
	}
	g.StartController()
	return g
}

func (g *Group) StartController() {
	g.T.Helper()
	c := controller.New(g.Settings, testLog(g.T))
	if err := c.Start(); err != nil {
		g.T.Fatal(err)
	}
	g.T.Cleanup(func() { c.Close() }) //nolint:errcheck // closed twice in some tests
	g.Controller = c
}

// ReplicaConfig returns the settings of a replica.
func (g *Group) ReplicaConfig(change ...func(*config.Config)) config.Config {
	cfg := testConfig(storetest.TempDir(g.T))
	cfg.EnableControllerMode, cfg.ControllerAddr, cfg.NamesrvAddr = true, g.Controller.Addr().String(), g.NameServer.Addr().String()
	cfg.AllAckInSyncStateSet, cfg.SlaveSyncInterval, cfg.SlaveTimeout = true, 50, 60_000
	for _, f := range change {
		f(&cfg)
	}
	return cfg
}

func (p *peer) isMaster() bool { return p.b.role.IsMaster() }

// awaitInSync waits until the broker is master and its SyncStateSet has n replicas.
func (p *peer) awaitInSync(n int) {
	p.T.Helper()
	eventually(p.T, fmt.Sprint(n, " replicas in sync"), func() bool {
		set, _ := p.b.ha.SyncStateSet()
		return p.isMaster() && len(set) == n
	})
}

func NumberedBodies(from, to int) (all []string) {
	for i := range to - from {
		all = append(all, fmt.Sprint("m", from+i))
	}
	return all
}

func (p *peer) WantBodies(want []string) {
	p.T.Helper()
	var got []string
	for _, m := range p.PullAll("T", 0, len(want)) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		p.T.Errorf("%s has %q, want %q", p.b.Addr(), got, want)
	}
}

func (p *peer) kill() {
	p.Conn.Close()
	if err := p.b.Kill(); err != nil {
		p.T.Error(err)
	}
}

// WithNameServer returns settings of a broker that is known to a name server.
func WithNameServer(names *namesrv.NameServer, change func(*config.Config)) func(*config.Config) {
	return func(c *config.Config) {
		c.NamesrvAddr = names.Addr().String()
		change(c)
	}
}

func AsSlave(c *config.Config) {
	c.BrokerRole, c.BrokerID, c.SlaveReadEnable = config.RoleSlave, 1, true
}
