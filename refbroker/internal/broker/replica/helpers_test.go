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

// ownAddress gives a broker the usual ports, on an address that no other test has. So they
// are free when it starts again.
func ownAddress(c *config.Config) {
	host := ownHost()
	c.BindAddress, c.BrokerIP1, c.BrokerIP2, c.ListenPort = host, host, host, 10911
}

func ownHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 2+rand.IntN(250))
}

// peer is a broker and a client that is connected to it.
type peer struct {
	t *testing.T
	b *testBroker
	c *remoting.Client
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
	if b.role.ControllerMode() { // the start does not wait for it forever
		eventually(t, "a role", func() bool { return b.replica.HasRole() && (!b.role.IsMaster() || b.role.Lease().Valid()) })
	}
	return p
}

// newPeer connects a client to a started broker, and closes both at the end of the test.
func newPeer(t *testing.T, b *testBroker) *peer {
	p := &peer{t: t, b: b, c: remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute})}
	t.Cleanup(p.close)
	return p
}

func (p *peer) close() {
	p.c.Close()
	if err := p.b.Close(); err != nil {
		p.t.Error(err)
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

// call sends a request on the client's connection and returns the response.
func (p *peer) call(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	p.t.Helper()
	cmd := &protocol.Command{Code: code, Language: protocol.LanguageGo, Version: protocol.Version, Fields: f}
	switch v := body.(type) {
	case nil:
	case []byte:
		cmd.Body = v
	default:
		cmd.Body = protocol.Marshal(v)
	}
	return p.invoke(cmd)
}

func (p *peer) invoke(cmd *protocol.Command) *protocol.Command {
	p.t.Helper()
	resp, err := p.c.Invoke(context.Background(), p.b.Addr(), cmd)
	if err != nil {
		p.t.Fatalf("code %d: %v", cmd.Code, err)
	}
	return resp
}

// ok is call for requests that must succeed.
func (p *peer) ok(code protocol.RequestCode, f protocol.Fields, body any) *protocol.Command {
	p.t.Helper()
	resp := p.call(code, f, body)
	if resp.Status != protocol.RespSuccess {
		p.t.Fatalf("request %d: code %d, %s", code, resp.Status, resp.Remark)
	}
	return resp
}

// sendHeader is a send of body to a queue of a topic.
func sendHeader(topic string, queue int32, props string) *protocol.SendMessageRequestHeader {
	return &protocol.SendMessageRequestHeader{
		ProducerGroup: "P", Topic: topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 4,
		QueueID: queue, BornTimestamp: time.Now().UnixMilli(), Properties: props,
	}
}

func (p *peer) trySend(h *protocol.SendMessageRequestHeader, body string) *protocol.Command {
	p.t.Helper()
	return p.invoke(&protocol.Command{
		Code: protocol.CodeSendMessageV2, Language: protocol.LanguageGo, Version: protocol.Version,
		Header: h, Body: []byte(body),
	})
}

// send returns when consumers see the message, which is a moment after its acknowledgement.
func (p *peer) send(topic string, queue int32, body, props string) protocol.SendMessageResponseHeader {
	p.t.Helper()
	resp := p.trySend(sendHeader(topic, queue, props), body)
	if resp.Status != protocol.RespSuccess {
		p.t.Fatalf("send to %s: code %d, %s", topic, resp.Status, resp.Remark)
	}
	eventually(p.t, "message in its queue", func() bool { return p.b.store.Stats().DispatchBehind == 0 })
	var h protocol.SendMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		p.t.Fatal(err)
	}
	return h
}

// pullHeader pulls all messages with the expression, waiting for wait.
func pullHeader(group, topic string, queue int32, offset int64, wait time.Duration, expression string) *protocol.PullMessageRequestHeader {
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

// pulled is the response to a pull.
type pulled struct {
	code     protocol.ResponseCode
	remark   string
	h        protocol.PullMessageResponseHeader
	messages []protocol.Message
}

func decodePulled(t *testing.T, resp *protocol.Command) *pulled {
	t.Helper()
	p := &pulled{code: resp.Status, remark: resp.Remark}
	p.h.Decode(resp.Fields) //nolint:errcheck // errors have no header
	err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		p.messages = append(p.messages, *m)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *peer) pull(h *protocol.PullMessageRequestHeader) *pulled {
	p.t.Helper()
	return decodePulled(p.t, p.invoke(&protocol.Command{
		Code: protocol.CodePullMessage, Language: protocol.LanguageGo, Version: protocol.Version, Header: h,
	}))
}

// pullAll pulls a queue from offset until it has n messages.
func (p *peer) pullAll(topic string, queue int32, n int) []protocol.Message {
	p.t.Helper()
	var all []protocol.Message
	var at int64
	for len(all) < n {
		got := p.pull(pullHeader("reader", topic, queue, at, time.Minute, "*"))
		if len(got.messages) == 0 {
			p.t.Fatalf("%s-%d has %d messages, want %d: code %d %s", topic, queue, len(all), n, got.code, got.remark)
		}
		all = append(all, got.messages...)
		at = got.h.NextBeginOffset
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

// numberedTopics returns topics T0, T1 and so on, from one number up to another.
func numberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

func startNames(t *testing.T) *namesrv.NameServer {
	t.Helper()
	return startNamesAt(t, "127.0.0.1", 0)
}

// startNamesAt starts a name server on a port, 0 for any.
func startNamesAt(t *testing.T, host string, port int) *namesrv.NameServer {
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

// hangUp listens at an address, and ends each connection at once.
func hangUp(t *testing.T) string {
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

// group is a controller, a name server and replicas of one broker name.
type group struct {
	t          *testing.T
	names      *namesrv.NameServer
	settings   controller.Config
	controller *controller.Controller
}

func startGroup(t *testing.T, change ...func(*controller.Config)) *group {
	t.Helper()
	g := &group{t: t, names: startNames(t), settings: controller.DefaultConfig()}
	cfg := &g.settings
	cfg.BindAddress, cfg.Peers, cfg.SelfID, cfg.StorePath = "127.0.0.1", "n0-127.0.0.1:0", "n0", storetest.TempDir(t)
	for _, f := range change {
		f(cfg)
	}
	g.startController()
	return g
}

func (g *group) startController() {
	g.t.Helper()
	c := controller.New(g.settings, testLog(g.t))
	if err := c.Start(); err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { c.Close() }) //nolint:errcheck // closed twice in some tests
	g.controller = c
}

// join returns the settings of a replica.
func (g *group) join(change ...func(*config.Config)) config.Config {
	cfg := testConfig(storetest.TempDir(g.t))
	cfg.EnableControllerMode, cfg.ControllerAddr, cfg.NamesrvAddr = true, g.controller.Addr().String(), g.names.Addr().String()
	cfg.AllAckInSyncStateSet, cfg.SlaveSyncInterval, cfg.SlaveTimeout = true, 50, 60_000
	for _, f := range change {
		f(&cfg)
	}
	return cfg
}

func (p *peer) leads() bool { return p.b.role.IsMaster() }

// inSync waits until the master's set has n replicas.
func (p *peer) inSync(n int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(n, " replicas in sync"), func() bool {
		set, _ := p.b.ha.SyncStateSet()
		return p.leads() && len(set) == n
	})
}

func numbered(from, to int) (all []string) {
	for i := range to - from {
		all = append(all, fmt.Sprint("m", from+i))
	}
	return all
}

func (p *peer) holds(want []string) {
	p.t.Helper()
	var got []string
	for _, m := range p.pullAll("T", 0, len(want)) {
		got = append(got, string(m.Body))
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("%s has %q, want %q", p.b.Addr(), got, want)
	}
}

func (p *peer) kill() {
	p.c.Close()
	if err := p.b.Kill(); err != nil {
		p.t.Error(err)
	}
}

// of returns settings of a broker that is known to a name server.
func of(names *namesrv.NameServer, change func(*config.Config)) func(*config.Config) {
	return func(c *config.Config) {
		c.NamesrvAddr = names.Addr().String()
		change(c)
	}
}

func slaveOf(c *config.Config) {
	c.BrokerRole, c.BrokerID, c.SlaveReadEnable = config.RoleSlave, 1, true
}
