package cli

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

var proxyAddr = regexp.MustCompile(`^\w+ \w+ \d\d [0-9:]+ \S+ \d+ rocketmq-proxy startup successfully, address (\S+)$`)

// A proxy for a Go broker, and one in the broker's process, with the flags of mqproxy and
// mqbroker. All connections use TLS.
func TestProxyNodes(t *testing.T) {
	t.Parallel()

	const encrypted = "tls.server.mode=enforcing"
	ns := startNode(t, "namesrv", "-c", namesrvConf(t, encrypted))

	conf := write(t, "rmq-proxy.json",
		`{"grpcServerPort": 0, /* any */ remotingListenPort: 0, "bindAddress": "127.0.0.1", "grpcThreadPoolNums": 8, `+
			`"tls.server.mode": "enforcing"}`)
	local := startNodeUntil(t, "rocketmq-proxy startup", "broker", "--enable-proxy", "-n", ns.addr(), "-c",
		brokerConf(t, encrypted), "-pc", conf)
	cluster := startNodeUntil(t, "rocketmq-proxy startup", "proxy", "-n", ns.addr(), "-pc="+conf, "-pm", "cluster")
	for _, n := range []*node{local, cluster} {
		m := proxyAddr.FindStringSubmatch(n.ready)
		if m == nil {
			t.Fatalf("the proxy says %q", n.ready)
		}
		if !strings.Contains(n.stderr.String(), "keys=grpcThreadPoolNums") {
			t.Errorf("no word of a setting that is not honoured: %s", n.stderr)
		}

		topic := &v2.Resource{Name: "broker-a"} // which every broker has
		client, _ := proxytest.Dial(t, m[1], "c")
		proxytest.SendUntilStored(t, client, "broker-a")
		route, err := client.QueryRoute(t.Context(), &v2.QueryRouteRequest{Topic: topic})
		if err != nil || len(route.GetMessageQueues()) == 0 {
			t.Fatalf("route: %v, %v", route, err)
		}

		to := route.GetMessageQueues()[0].GetBroker().GetEndpoints().GetAddresses()
		if n == local && (len(to) != 1 || m[1] != fmt.Sprintf("%s:%d", to[0].GetHost(), to[0].GetPort())) {
			t.Errorf("clients of the broker's own proxy, %s, are sent to %v", m[1], to)
		}
	}

	for _, n := range []*node{cluster, local, ns} {
		if code := n.stop(); code != 0 {
			t.Errorf("exit code %d: %s", code, n.stderr)
		}
	}
}

// If a broker has access control, the proxy in its process has it too.
func TestGuardedProxy(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t))
	conf := write(t, "rmq-proxy.json", `{"grpcServerPort": 0, "remotingListenPort": 0, "bindAddress": "127.0.0.1"}`)
	settings := []string{
		"authenticationEnabled=true", "authorizationEnabled=true",
		`initAuthenticationUser={"username":"root","password":"root-secret"}`,
	}
	var stderr log

	args := func() []string {
		return []string{"broker", "--enable-proxy", "-n", ns.addr(), "-c", brokerConf(t, settings...), "-pc", conf}
	}
	if code := Run(t.Context(), args(), io.Discard, &stderr); code != exitUsage ||
		!strings.Contains(stderr.String(), "set innerClientAuthenticationCredentials there") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}

	settings = append(settings, `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"node-secret"}`)
	n := startNodeUntil(t, "rocketmq-proxy startup", args()...)
	addr := proxyAddr.FindStringSubmatch(n.ready)[1]
	nobody, _ := proxytest.Dial(t, addr, "c")
	if a, err := nobody.SendMessage(t.Context(), proxytest.SendRequest("broker-a", "x", nil)); err != nil ||
		a.GetStatus().GetCode() != v2.Code_UNAUTHORIZED {
		t.Errorf("nobody: %v, %v", a, err)
	}

	root, _ := proxytest.Dial(t, addr, "c", proxytest.Signed("root", "root-secret"))
	proxytest.SendUntilStored(t, root, "broker-a")
	if n.stop() != 0 || ns.stop() != 0 {
		t.Errorf("not stopped in order: %s", n.stderr)
	}
}

// A broker and its proxy work behind a port mapping, although nothing inside can reach the advertised address.
func TestLocalProxyBehindPortMapping(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t))
	conf := write(t, "rmq-proxy.json",
		`{"grpcServerPort": 0, "remotingListenPort": 0, "bindAddress": "127.0.0.1", "useEndpointPortFromRequest": true}`)
	n := startNodeUntil(t, "rocketmq-proxy startup", "broker", "--enable-proxy", "-n", ns.addr(), "-c",
		brokerConf(t, "advertisedPort=1"), "-pc", conf)
	mapped := proxytest.NewForwarder(t)
	mapped.ForwardTo(proxyAddr.FindStringSubmatch(n.ready)[1])
	client, _ := proxytest.Dial(t, mapped.Addr(), "c")
	topic := &v2.Resource{Name: "broker-a"}
	outer := proxytest.Endpoints(mapped.Addr())
	route, err := client.QueryRoute(t.Context(), &v2.QueryRouteRequest{Topic: topic, Endpoints: outer})
	if err != nil || len(route.GetMessageQueues()) == 0 ||
		!proto.Equal(route.GetMessageQueues()[0].GetBroker().GetEndpoints(), outer) {
		t.Fatalf("route: %v, %v; want %v", route, err, outer)
	}

	assigned, err := client.QueryAssignment(t.Context(),
		&v2.QueryAssignmentRequest{Topic: topic, Group: &v2.Resource{Name: "g"}, Endpoints: outer})
	if err != nil || len(assigned.GetAssignments()) == 0 ||
		!proto.Equal(assigned.GetAssignments()[0].GetMessageQueue().GetBroker().GetEndpoints(), outer) {
		t.Fatalf("assignment: %v, %v; want %v", assigned, err, outer)
	}

	proxytest.SendUntilStored(t, client, "broker-a")
	if n.stop() != 0 || ns.stop() != 0 {
		t.Errorf("not stopped in order: %s", n.stderr)
	}
}

// The polls of a consumer end with its connection, also at the broker in the proxy's process.
func TestLocalProxyEndsPolls(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t))
	conf := write(t, "rmq-proxy.json", `{"grpcServerPort": 0, "remotingListenPort": 0, "bindAddress": "127.0.0.1",
		"grpcClientConsumerMaxLongPollingTimeoutMillis": 3600000}`)
	n := startNodeUntil(t, "rocketmq-proxy startup", "broker", "--enable-proxy", "-n", ns.addr(), "-c", brokerConf(t), "-pc", conf)
	broker := regexp.MustCompile(`msg=serving .*address=(\S+)`).FindStringSubmatch(n.stderr.String())[1]
	admin := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer admin.Close()

	awaitHeld := func(want string) {
		t.Helper()

		request := protocol.NewRequest(protocol.CodePollingInfo,
			&protocol.PollingInfoRequestHeader{Topic: "broker-a", ConsumerGroup: "g", QueueID: -1})
		eventually.True(t, want+" pops are held", func() bool {
			resp, err := admin.Invoke(t.Context(), broker, request)
			if err != nil {
				t.Fatal(err)
			}
			held, _ := resp.Fields.Get("pollingNum")
			return held == want
		})
	}

	client, conn := proxytest.Dial(t, proxyAddr.FindStringSubmatch(n.ready)[1], "c")
	if _, err := client.ReceiveMessage(t.Context(), &v2.ReceiveMessageRequest{
		Group: &v2.Resource{Name: "g"}, MessageQueue: &v2.MessageQueue{Topic: &v2.Resource{Name: "broker-a"}},
		InvisibleDuration: durationpb.New(time.Hour), LongPollingTimeout: durationpb.New(time.Hour),
	}); err != nil {
		t.Fatal(err)
	}

	awaitHeld("1")
	conn.Close()
	awaitHeld("0")
	if n.stop() != 0 || ns.stop() != 0 {
		t.Errorf("not stopped in order: %s", n.stderr)
	}
}
