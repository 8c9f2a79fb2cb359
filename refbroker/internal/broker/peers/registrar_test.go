package peers

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// newTestRegistrar returns a Registrar that has not registered yet, and its topics.
func newTestRegistrar(t *testing.T, nameServer string) (n *Registrar, all *meta.Topics) {
	t.Helper()

	cfg := brokertest.Config(t.TempDir())
	stop := make(chan struct{})
	cfg.NamesrvAddr = nameServer
	live := conf.NewLive(&cfg, nil)
	client := remoting.NewClient(remoting.ClientOptions{})
	tabs, err := meta.New(vfs.OS, live.Get, brokertest.Log(t), func(names ...string) { n.RegisterTopics(names...) })
	if err != nil || tabs.Load() != nil {
		t.Fatal("no tables: ", err)
	}

	n = NewRegistrar(Deps{
		Config: live, Log: brokertest.Log(t), Client: Client{client}, Topics: tabs.Topics, Role: role.New(live), Stop: stop,
	})
	n.Role.SetTenure(role.NewTenure(true, protocol.MasterID))
	n.Role.SetAddr("127.0.0.1:1")
	n.Role.SetReplication(nil, "127.0.0.1:2")
	t.Cleanup(func() {
		close(stop)
		n.wg.Wait()
		client.Close()
	})
	return n, tabs.Topics
}

// TestRouteCache: a caller gets the current queues of a topic unless they were fetched recently.
// Without a name server the cached ones stay.
func TestRouteCache(t *testing.T) {
	t.Parallel()

	server := brokertest.StartNameServer(t)
	n, all := newTestRegistrar(t, server.Addr().String())
	n.Refresh()
	n.AnnounceRole()
	cache := NewRoutes(n)
	resize := func(queues int32) {
		c := protocol.NewTopicConfig("T")
		c.ReadQueueNums = queues
		c.WriteQueueNums = queues
		all.Update(c)
		eventually.True(t, "the queues at the name server", func() bool {
			route, _ := cache.Fetch(t.Context(), "T")
			return len(readableQueues("T", route)) == int(queues)
		})
	}

	get := func(age time.Duration) (waits bool, queues int) {
		cache.mu.Lock()
		if known := cache.cache["T"]; known != nil {
			known.fetched = time.Now().Add(-age)
		}
		cache.mu.Unlock()

		loading := cache.Refresh("T")
		if loading != nil {
			<-loading
		}
		return loading != nil, len(cache.Queues("T", false))
	}

	resize(4)
	eventually.True(t, "the queues", func() bool {
		_, queues := get(0)
		return queues == 4
	})

	resize(9)
	if waits, queues := get(0); waits || queues != 4 {
		t.Errorf("fetched just now: waits %t, %d queues", waits, queues)
	}

	eventually.True(t, "the current queues after an hour", func() bool {
		waits, queues := get(time.Hour)
		return waits && queues == 9
	})

	if waits, queues := get(40 * time.Second); waits || queues != 9 {
		t.Errorf("fetched 40 s ago: waits %t, %d queues", waits, queues)
	}

	n.setAddresses([]string{"127.0.0.1:1"})
	if _, queues := get(time.Hour); queues != 9 || cache.Refresh("T") != nil {
		t.Errorf("without a name server: %d queues, or each caller waits for it", queues)
	}
}

// TestNameServerClosesConnections: a name server that ends each connection is not called again without a pause.
func TestNameServerClosesConnections(t *testing.T) {
	t.Parallel()

	client := remoting.NewClient(remoting.ClientOptions{})
	n := &Registrar{Deps: Deps{Client: Client{client}}, timeout: time.Minute, request: func([]string) *protocol.Command {
		return &protocol.Command{Code: protocol.CodeRegisterBroker}
	}}

	l := &nameServerLink{registrar: n, addr: brokertest.StartClosingServer(t), wakeup: make(chan struct{}, 1), all: true}
	if err := l.register(t.Context()); err == nil {
		t.Error("it has registered the broker")
	}

	client.Close() // waits until all OnClose callbacks have run
	if len(l.wakeup) > 0 {
		t.Error("the next attempt comes at once")
	}
}

// TestNameServersOfDNS: the broker uses all addresses of a name. If a name is not found,
// its last addresses stay, and those of the others too.
func TestNameServersOfDNS(t *testing.T) {
	t.Parallel()

	find := func(_ context.Context, host string) ([]string, error) {
		if host != "names" {
			return nil, &net.DNSError{Name: host, IsNotFound: true}
		}
		return []string{"10.0.0.1", "fd00::5"}, nil
	}

	n, _ := newTestRegistrar(t, "")
	n.resolve = find
	n.resolved = map[string][]string{"gone:9876": {"10.0.0.2:9876"}, "names:9876": {"10.0.0.3:9876"}}

	for _, tc := range []struct {
		named string
		dns   bool
		want  []string
	}{
		{"names:9876", false, []string{"names:9876"}},
		{"names:9876", true, []string{"10.0.0.1:9876", "[fd00::5]:9876"}},
		{"none:9876;names:9876;gone:9876", true, []string{"10.0.0.1:9876", "[fd00::5]:9876", "10.0.0.2:9876"}},
		{"gone:9876", true, []string{"10.0.0.2:9876"}},
		{"none:9876", true, []string{"10.0.0.2:9876"}}, // the previous addresses
	} {
		c := config.Config{NamesrvAddr: tc.named, LocateSettings: config.LocateSettings{ByDNS: tc.dns}}
		n.Config = conf.NewLive(&c, nil)
		n.Refresh()
		if got := n.Addresses(); !slices.Equal(got, tc.want) {
			t.Errorf("%s: registered with %v, want %v", tc.named, got, tc.want)
		}
	}
}

// TestChangeWhileRegistering: a topic that changes while another one is registered is
// registered with it: their table's new version would hide it from then on.
func TestChangeWhileRegistering(t *testing.T) {
	t.Parallel()

	n := &Registrar{}
	var told []string
	l := &nameServerLink{registrar: n, wakeup: make(chan struct{}, 1)}
	n.links = []*nameServerLink{l}

	n.request = func(names []string) *protocol.Command {
		told = names
		if len(names) == 1 {
			n.RegisterTopics("Y")
		}
		return nil
	}

	if _, change := l.buildCommand([]string{"X"}, 0); change != 1 || !slices.Equal(told, []string{"X", "Y"}) {
		t.Errorf("change %d with %v", change, told)
	}
}
