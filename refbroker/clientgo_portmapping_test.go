//go:build !race

package refbroker_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// containerNetwork is TCP as a container has it: the ports that the host maps to it are not reachable.
type containerNetwork struct {
	vnet.Network
	outside []string
}

func (n containerNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if slices.Contains(n.outside, addr) {
		return nil, errors.New("no route to " + addr)
	}
	return n.Network.Dial(ctx, addr)
}

// Clients reach a cluster only through other ports, which the cluster itself cannot reach.
func TestPortMapping(t *testing.T) {
	t.Parallel()

	for _, recipe := range []string{"Advertise", "updateBrokerConfig"} {
		t.Run(recipe, func(t *testing.T) {
			t.Parallel()

			names := proxytest.NewForwarder(t)
			broker := proxytest.NewForwarder(t)
			grpc := proxytest.NewForwarder(t)
			cfg := refbroker.Config{
				Proxy: true, Network: containerNetwork{vnet.OrTCP(nil), []string{names.Addr(), broker.Addr(), grpc.Addr()}},
				Broker: map[string]string{
					"transactionTimeOut": "1", "transactionCheckInterval": "100", "timerPrecisionMs": "100", "reviveInterval": "100",
					"brokerIP1": "127.0.0.1",
				},
			}

			if recipe == "Advertise" {
				cfg.Advertise = broker.Addr()
				delete(cfg.Broker, "brokerIP1")
			} else {
				cfg.Broker["brokerIP1"] = "192.0.2.1" // the container's address
			}

			c := startCluster(t, cfg)
			names.ForwardTo(c.NameServer())
			broker.ForwardTo(c.Brokers()[0].Addr)
			grpc.ForwardTo(c.Proxy())
			if err := errors.Join(c.CreateTopic(t.Context(), "T", 1), c.CreateTopic(t.Context(), "NORMAL", 1)); err != nil {
				t.Fatal(err)
			}

			checkGRPCRoute(t, grpc.Addr()) // the proxy caches the route from before the update

			if recipe == "updateBrokerConfig" {
				client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
				defer client.Close()
				host, port, _ := net.SplitHostPort(broker.Addr())
				a := admin.At(client, broker.Addr())
				if err := errors.Join(a.UpdateConfig(t.Context(), admin.Broker, "brokerIP1", host),
					a.UpdateConfig(t.Context(), admin.Broker, "listenPort", port)); err != nil {
					t.Fatal(err)
				}
			}

			checkRemotingClients(t, c, names.Addr(), broker.Addr())
			client, _ := proxytest.Dial(t, grpc.Addr(), "c")
			if sent, err := client.SendMessage(t.Context(), proxytest.SendRequest("NORMAL", "NORMAL", nil)); err != nil ||
				sent.GetStatus().GetCode() != v2.Code_OK {
				t.Fatalf("%v, %v", sent, err)
			}

			receiveTwice(t, client, "NORMAL")
		})
	}
}

func checkGRPCRoute(t *testing.T, addr string) {
	t.Helper()

	client, _ := proxytest.Dial(t, addr, "c")
	route, err := client.QueryRoute(t.Context(),
		&v2.QueryRouteRequest{Topic: &v2.Resource{Name: "NORMAL"}, Endpoints: proxytest.Endpoints(addr)})
	if err != nil || len(route.GetMessageQueues()) != 1 {
		t.Fatalf("%v, %v", route, err)
	}
	if got := route.GetMessageQueues()[0].GetBroker().GetEndpoints(); got.String() != proxytest.Endpoints(addr).String() {
		t.Errorf("the gRPC route has %v, want %s", got, addr)
	}
}

// checkRemotingClients sends a transaction that only the broker's check commits, and consumes it.
func checkRemotingClients(t *testing.T, c *refbroker.Cluster, names, broker string) {
	t.Helper()

	var route protocol.TopicRouteData
	if err := protocol.Unmarshal(mustInvoke(t, names, protocol.CodeGetRouteInfoByTopic, "topic", "T").Body, &route); err != nil {
		t.Fatal(err)
	}
	if got := route.BrokerDatas[0].BrokerAddrs; len(got) != 1 || got[0] != broker {
		t.Fatalf("the route has %v, want %s", got, broker)
	}

	p, err := rocketmq.NewTransactionProducer(&transactionListener{}, producer.WithNameServer([]string{names}),
		producer.WithInstanceName(instance()), producer.WithGroupName("transactions"), producer.WithSendMsgTimeout(time.Minute))
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Shutdown() }) //nolint:errcheck // of the client
	sent, err := p.SendMessageInTransaction(t.Context(), text("T", "commit later"))
	if err != nil || sent.Status != primitive.SendOK {
		t.Fatalf("%v, %v", sent, err)
	}

	in := newInbox()
	newConsumer(t, c, "g", "T", "*", in.take, consumer.WithNameServer([]string{names}))
	in.wait(t, 1)

	in.mu.Lock()
	defer in.mu.Unlock()

	for _, id := range []string{sent.OffsetMsgID, in.got[0].OffsetMsgId} { // tools find a message at the address in its id
		if host, _, err := protocol.ParseOffsetMsgID(id); err != nil || host.String() != broker {
			t.Errorf("the message id %s has the address %s, %v; want %s", id, host, err, broker)
		}
	}
}

func TestAdvertise(t *testing.T) {
	t.Parallel()

	for advertise, want := range map[string]string{
		"192.0.2.1": "192.0.2.1:PORT", "[fd00::1]": "[fd00::1]:PORT", "[fd00::1]:7": "[fd00::1]:7",
		"only..outside:7": "only..outside:7",
	} {
		c := startCluster(t, refbroker.Config{Advertise: advertise})
		_, port, _ := net.SplitHostPort(c.Brokers()[0].Addr)
		info := mustInvoke(t, c.NameServer(), protocol.CodeGetBrokerClusterInfo)
		want = strings.Replace(want, "PORT", port, 1)
		if !strings.Contains(string(info.Body), `"`+want+`"`) {
			t.Errorf("%s: the name server has %s, want %s", advertise, info.Body, want)
		}
	}

	for _, cfg := range []refbroker.Config{
		{Advertise: ":7"}, {Advertise: "h:x"}, {Advertise: "h:65536"}, {Advertise: "h:7/x"}, {Advertise: "fd00::1"},
		{Advertise: "h:7", Slaves: 1},
	} {
		if c, err := refbroker.Start(t.Context(), cfg); err == nil {
			t.Errorf("%s is accepted", cfg.Advertise)
			_ = c.Stop()
		} else if !strings.Contains(err.Error(), "advertised") {
			t.Errorf("%s: %v", cfg.Advertise, err)
		}
	}
}
