package refbroker_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func newClient(t *testing.T, network remoting.Network) *remoting.Client {
	client := remoting.NewClient(remoting.ClientOptions{Network: network, Timeout: time.Minute, DialTimeout: time.Minute})
	t.Cleanup(client.Close)
	return client
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Every kind of node comes back at its address after a stop or a kill, and no message is lost.
func TestRestartEveryNode(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(*refbroker.Cluster, string) error{
		"stop": (*refbroker.Cluster).StopNode,
		"kill": (*refbroker.Cluster).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := startCluster(t, refbroker.Config{Slaves: 1, Controllers: 1, Proxy: true})
			must(t, c.CreateTopic(t.Context(), "Popped", 1))

			brokers := c.Brokers()
			left := map[string]bool{}
			for _, addr := range []string{c.NameServer(), c.Controllers()[0], brokers[0].Addr, brokers[1].Addr, c.Proxy()} {
				sendTo(t, c, "Popped", addr)
				left[addr] = true
				must(t, errors.Join(end(c, addr), end(c, addr))) // the second call does nothing
				must(t, c.Restart(t.Context(), addr))
				conn, err := net.Dial("tcp", addr)
				must(t, err)
				must(t, conn.Close())
			}

			grpcClient, _ := proxytest.Dial(t, c.Proxy(), "client")
			proxytest.SendUntilStored(t, grpcClient, "Popped")

			popUntil(t, c, func(m *protocol.Message) (ack, done bool) {
				delete(left, string(m.Body))
				return true, len(left) == 0
			})
		})
	}
}

func TestRestartErrors(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{})
	if err := c.Restart(t.Context(), "127.0.0.1:1"); !errors.Is(err, refbroker.ErrNoBroker) {
		t.Errorf("unknown address: %v", err)
	}

	addr := c.Brokers()[0].Addr
	must(t, c.Restart(t.Context(), addr)) // while it runs
	must(t, c.StopNode(addr))
	if c.Brokers()[0].Master {
		t.Error("a stopped broker is listed as master")
	}

	must(t, c.Stop())
	if err := c.Restart(t.Context(), addr); err == nil {
		t.Error("a node of a stopped cluster has restarted")
	}
}

func TestCreateTopicAndGroup(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{Brokers: 2, Broker: map[string]string{
		"authenticationEnabled": "true", "innerClientAuthenticationCredentials": `{"accessKey":"node","secretKey":"secret"}`,
	}})
	group := protocol.NewSubscriptionGroupConfig("G")
	group.RetryMaxTimes = 3
	must(t, errors.Join(c.CreateTopic(t.Context(), "T", 5, "message.type=FIFO"), c.CreateGroup(t.Context(), group)))
	client := remoting.NewClient(remoting.ClientOptions{
		Timeout: time.Minute, Credentials: &protocol.Credentials{AccessKey: "node", SecretKey: "secret"},
	})
	defer client.Close()

	for _, b := range c.Brokers() {
		topic, topicErr := admin.At(client, b.Addr).TopicConfig(t.Context(), "T")
		group, groupErr := admin.At(client, b.Addr).GroupConfig(t.Context(), "G")
		must(t, errors.Join(topicErr, groupErr))
		if topic.ReadQueueNums != 5 || topic.Attributes["message.type"] != "FIFO" || group.RetryMaxTimes != 3 {
			t.Errorf("%s has %+v and %+v", b.Name, topic, group)
		}
	}

	if err := c.CreateTopic(t.Context(), "bad name", 1); err == nil {
		t.Error("an illegal name is accepted")
	}
}

func TestInterceptDelaysAndDrops(t *testing.T) {
	t.Parallel()
	c := startCluster(t, refbroker.Config{})
	addr := c.Brokers()[0].Addr
	client := newClient(t, nil)
	const code = protocol.CodeGetBrokerRuntimeInfo
	request := func() <-chan error {
		done := make(chan error, 1)
		must(t, client.GoTimeout(addr, &protocol.Command{Code: code}, 0, func(_ *protocol.Command, err error) { done <- err }))
		return done
	}

	seen := make(chan string, 1)
	proceed := make(chan struct{})
	remove := c.Intercept(code, func(r *remoting.Request) bool {
		seen <- r.Conn.Local().String()
		<-proceed
		return false
	})
	delayed := request()
	if at := <-seen; at != addr {
		t.Errorf("intercepted at %s, want %s", at, addr)
	}
	mustInvoke(t, addr, protocol.CodeGetAllTopicConfig) // other connections are served
	if len(delayed) > 0 {
		t.Error("the response came before the interceptor returned")
	}
	close(proceed)
	must(t, <-delayed)
	remove()

	remove = c.Intercept(code, func(r *remoting.Request) bool {
		r.Ignore()
		seen <- ""
		return true
	})
	dropped := request()
	<-seen
	remove()
	must(t, <-request())
	must(t, c.StopNode(addr))
	if err := <-dropped; !errors.Is(err, remoting.ErrClosed) {
		t.Errorf("a dropped request ended with %v", err)
	}
}

// shiftedNetwork is TCP on which every connection begins with an extra byte. A node that bypasses it for a
// listen or a dial cannot talk to the others.
type shiftedNetwork struct {
	mu        sync.Mutex
	listeners []string
}

func (n *shiftedNetwork) Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners = append(n.listeners, l.Addr().String())
	return shiftedListener{l}, nil
}

func (n *shiftedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	_, _ = conn.Write([]byte{0xFF}) // after a failure the next write fails too
	return struct{ net.Conn }{conn}, nil
}

type shiftedListener struct{ net.Listener }

func (l shiftedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		_, _ = conn.Read(make([]byte, 1)) // after a failure the next read fails too
	}
	return struct{ net.Conn }{conn}, err
}

// Start returns only after registration, a Raft election and replication have worked.
func TestNodesUseTheGivenNetwork(t *testing.T) {
	t.Parallel()

	network := &shiftedNetwork{}
	c := startCluster(t, refbroker.Config{Slaves: 1, Controllers: 2, Proxy: true, Network: network})
	must(t, c.CreateTopic(t.Context(), "T", 1))
	_, err := admin.At(newClient(t, network), c.RemotingProxy()).Route(t.Context(), "broker-a")
	must(t, err)

	network.mu.Lock()
	defer network.mu.Unlock()

	if !slices.Contains(network.listeners, c.Proxy()) {
		t.Errorf("the gRPC port %s is not among %v", c.Proxy(), network.listeners)
	}
}
