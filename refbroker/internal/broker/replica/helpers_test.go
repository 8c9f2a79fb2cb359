package replica

import (
	"flag"
	"fmt"
	"log/slog"
	"strconv"
	"testing"

	"go.uber.org/goleak"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/leaktest"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
)

// Raft leaves some requests of the controllers without a response, as in package controller.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	leaktest.Main(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// StartBroker starts a whole broker, and returns its Service. broker_test.go sets it.
var StartBroker func(config.Config, *slog.Logger) (brokertest.Broker, *Service, error)

// testBroker is a started broker and the parts that the tests inspect.
type testBroker struct {
	brokertest.Broker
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
	t.Cleanup(func() { b.Close() }) //nolint:errcheck // connectedBroker.close checks it
	return &testBroker{
		b, p, p.Config, p.Store, p.Role, meta.Tables{Topics: p.Topics, Groups: p.Groups, Offsets: p.Offsets}, p.ha, p.Registrar,
	}
}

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
	b := startBroker(t, cfg, brokertest.Log(t))
	p := newConnected(t, b)
	if b.role.ControllerMode() { // Start waits for a role only for a limited time
		eventually.True(t, "a role", func() bool { return b.replica.HasRole() && (!b.role.IsMaster() || b.role.Lease().Valid()) })
	}
	return p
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

func (p *connectedBroker) isMaster() bool { return p.b.role.IsMaster() }

// awaitInSync waits until the broker is master and its SyncStateSet has n replicas.
func (p *connectedBroker) awaitInSync(n int) {
	p.T.Helper()
	eventually.True(p.T, fmt.Sprint(n, " replicas in sync"), func() bool {
		set, _ := p.b.ha.SyncStateSet()
		return p.isMaster() && len(set) == n
	})
}

func (p *connectedBroker) kill() {
	p.Conn.Close()
	if err := p.b.Kill(); err != nil {
		p.T.Error(err)
	}
}
