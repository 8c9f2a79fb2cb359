package pop

import (
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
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
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	leaktest.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// StartBroker starts a whole broker, and returns its Processor. broker_test.go sets it.
var StartBroker func(config.Config, *slog.Logger) (brokertest.Broker, *Processor, error)

// testBroker is a started broker and the parts that the tests inspect.
type testBroker struct {
	brokertest.Broker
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
	t.Cleanup(func() { b.Close() }) //nolint:errcheck // connectedBroker.close checks it
	return &testBroker{
		b, p, p.Config, p.Store, p.Role, meta.Tables{Topics: p.Topics, Groups: p.Groups, Offsets: p.Offsets}, p.Store.Host(),
	}
}

// Short names for the most frequent helpers.
var fields, props = brokertest.Fields, brokertest.Props

// connectedBroker is a broker and a client that is connected to it.
type connectedBroker struct {
	brokertest.Client
	b *testBroker
}

// startConnected starts a broker; change may adjust its settings.
func startConnected(t *testing.T, change ...func(*config.Config)) *connectedBroker {
	t.Helper()
	cfg := brokertest.Config(storetest.TempDir(t))
	for _, f := range change {
		f(&cfg)
	}
	return startWith(t, cfg)
}

func startWith(t *testing.T, cfg config.Config) *connectedBroker {
	t.Helper()
	return newConnected(t, startBroker(t, cfg, brokertest.Log(t)))
}

// newConnected connects a client to a started broker, and closes both at the end of the test.
func newConnected(t *testing.T, b *testBroker) *connectedBroker {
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

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

func (b *testBroker) awaitDispatch() { b.pop.awaitDispatch(nil) }

// member is a client in a group, which is notified of changes.
type member struct {
	c       *remoting.Client
	changed chan string
}

func (p *connectedBroker) member() *member {
	m := &member{
		c:       remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute}),
		changed: make(chan string, 100),
	}
	m.c.Handle(protocol.CodeNotifyConsumerIDsChanged, func(r *remoting.Request) {
		group, _ := r.Fields.Get("consumerGroup")
		m.changed <- strings.Clone(group)
	})

	p.T.Cleanup(m.c.Close)
	return m
}

func (p *connectedBroker) awaitHeldPops(n int64) {
	p.T.Helper()
	eventually.True(p.T, "pops that wait", func() bool { return p.b.pop.HeldCount() == n })
}

// withManualRevive configures one revive queue, which only the test processes.
func withManualRevive(c *config.Config) {
	c.ReviveInterval = time.Hour.Milliseconds()
	c.ReviveQueueNum = 1
}

// reviveUntil runs the reviver until a retry topic has n messages. Messages that were acknowledged before are
// not among them, however long that took.
func (p *connectedBroker) reviveUntil(topic string, n int64) {
	p.T.Helper()
	eventually.True(p.T, fmt.Sprint(n, " messages that come again"), func() bool {
		if err := p.b.pop.ReviveNow(0); err != nil {
			p.T.Error(err)
		}
		p.b.awaitDispatch()
		return p.b.store.MaxOffset(topic, 0) >= n
	})
}
