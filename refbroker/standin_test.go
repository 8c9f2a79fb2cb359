package refbroker_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func adminAt(t *testing.T, addr string) admin.Client {
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	t.Cleanup(func() { client.Close() })
	return admin.At(client, addr)
}

// gRPC clients send a message only if the route offers its type.
func TestAutoCreateAcceptsEveryType(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{Proxy: true, AutoCreate: true})
	client, _ := proxytest.Dial(t, c.Proxy(), "c")
	for kind, change := range map[v2.MessageType]func(*v2.SystemProperties){
		v2.MessageType_NORMAL:      nil,
		v2.MessageType_FIFO:        func(s *v2.SystemProperties) { s.MessageGroup = new("group") },
		v2.MessageType_DELAY:       func(s *v2.SystemProperties) { s.DeliveryTimestamp = timestamppb.Now() },
		v2.MessageType_TRANSACTION: func(s *v2.SystemProperties) { s.MessageType = v2.MessageType_TRANSACTION },
		v2.MessageType_PRIORITY:    func(s *v2.SystemProperties) { s.Priority = new(int32(3)) },
	} {
		topic := &v2.Resource{Name: kind.String()}
		route, err := client.QueryRoute(t.Context(), &v2.QueryRouteRequest{Topic: topic, Endpoints: proxytest.Endpoints(c.Proxy())})
		if queues := route.GetMessageQueues(); len(queues) != 8 || !slices.Contains(queues[0].GetAcceptMessageTypes(), kind) {
			t.Fatalf("route for %s: %v, %v", kind, route, err)
		}

		sent, err := client.SendMessage(t.Context(), proxytest.SendRequest(topic.GetName(), "body", change))
		if sent.GetStatus().GetCode() != v2.Code_OK {
			t.Fatalf("send of %s: %v, %v", kind, sent, err)
		}

		if kind == v2.MessageType_TRANSACTION {
			_, err := client.EndTransaction(t.Context(), &v2.EndTransactionRequest{
				Topic: topic, TransactionId: sent.GetEntries()[0].GetTransactionId(), Resolution: v2.TransactionResolution_COMMIT,
			})
			must(t, err)
		}

		if m := receiveOne(t, client, topic, &v2.Resource{Name: "new-group"}); string(m.GetBody()) != "body" {
			t.Errorf("%s: received %v", kind, m)
		}
	}
}

func TestAutoCreateLimits(t *testing.T) {
	t.Parallel()
	c := startCluster(t, refbroker.Config{AutoCreate: true})
	names := adminAt(t, c.NameServer())
	broker := adminAt(t, c.Brokers()[0].Addr)
	check := func(topic string, want bool) {
		t.Helper()
		_, err := names.Route(t.Context(), topic)
		if got := err == nil; got != want || (!got && !protocol.IsResponseError(err, protocol.RespTopicNotExist)) {
			t.Errorf("route of %q: %v, want a route: %t", topic, err, want)
		}
	}
	check("namespace%orders", true)
	check("%RETRY%billing", true) // a consumer that finds no route for it gets its first retry only after a rebalance
	check("%DLQ%billing", true)   // a test subscribes to it before there is a dead letter
	for _, topic := range []string{"", "a/b", "%RETRY%", "%DLQ%", "%LMQ%a", protocol.TopicTrace, "rmq_sys_other"} {
		check(topic, false)
	}

	must(t, c.CreateTopic(t.Context(), "declared", 2, "message.type=FIFO"))
	must(t, names.DeleteRoute(t.Context(), "declared", ""))
	_, _ = names.Route(t.Context(), "declared")
	if topic, err := broker.TopicConfig(t.Context(), "declared"); topic.WriteQueueNums != 2 ||
		topic.Attributes["message.type"] != "FIFO" {
		t.Errorf("a lookup has changed a topic without a route: %+v, %v", topic, err)
	}

	must(t, broker.UpdateConfig(t.Context(), admin.Broker, "autoCreateTopicEnable", "false"))
	check("orders", false)
	names = adminAt(t, startCluster(t, refbroker.Config{}).NameServer())
	check("orders", false)
}

func TestMaxDelay(t *testing.T) {
	t.Parallel()
	c := startCluster(t, refbroker.Config{Proxy: true, MaxDelay: 5 * time.Second})
	settings, err := adminAt(t, c.Brokers()[0].Addr).Config(t.Context(), admin.Broker)
	if got := settings["messageDelayLevel"]; got != "1s"+strings.Repeat(" 5s", 17) {
		t.Errorf("messageDelayLevel is %q, %v", got, err)
	}

	exponential := protocol.NewSubscriptionGroupConfig("exponential")
	exponential.GroupRetryPolicy.Type = "EXPONENTIAL"
	must(t, c.CreateGroup(t.Context(), exponential))
	client, _ := proxytest.Dial(t, c.Proxy(), "c")
	policyOf := func(group string) *v2.RetryPolicy {
		stream, err := client.Telemetry(t.Context())
		must(t, err)
		must(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
			ClientType: v2.ClientType_PUSH_CONSUMER.Enum(),
			PubSub:     &v2.Settings_Subscription{Subscription: &v2.Subscription{Group: &v2.Resource{Name: group}}},
		}}}))
		response, err := stream.Recv()
		must(t, err)
		return response.GetSettings().GetBackoffPolicy()
	}
	if next := policyOf("new").GetCustomizedBackoff().GetNext(); len(next) != 18 || next[0].GetSeconds() != 1 ||
		next[17].GetSeconds() != 5 {
		t.Errorf("the default retry intervals are %v", next)
	}
	if backoff := policyOf("exponential").GetExponentialBackoff(); backoff.GetMax().GetSeconds() != 5 {
		t.Errorf("the exponential backoff is %v", backoff)
	}

	must(t, c.CreateTopic(t.Context(), "T", 1))
	proxytest.SendUntilStored(t, client, "T")
	stream, err := client.ReceiveMessage(t.Context(), &v2.ReceiveMessageRequest{
		Group: &v2.Resource{Name: "new"}, MessageQueue: &v2.MessageQueue{Topic: &v2.Resource{Name: "T"}},
		InvisibleDuration: durationpb.New(5 * time.Second),
	})
	must(t, err)
	if response, err := stream.Recv(); response.GetStatus().GetCode() != v2.Code_OK {
		t.Errorf("receive with an invisible time of 5 s: %v, %v", response, err)
	}
}

func TestCheckReady(t *testing.T) {
	t.Parallel()

	update := func(key, value string) func(*testing.T, *refbroker.Cluster) error {
		return func(t *testing.T, c *refbroker.Cluster) error {
			return adminAt(t, c.Brokers()[0].Addr).UpdateConfig(t.Context(), admin.Broker, key, value)
		}
	}
	for name, tt := range map[string]struct {
		fault func(*testing.T, *refbroker.Cluster) error
		want  string
	}{
		"read-only broker": {update("brokerPermission", "4"), "no writable queue"},
		"rejected sends":   {update("startAcceptSendRequestTimeStamp", "9999999999999"), "unable to service"},
		"no name server":   {func(_ *testing.T, c *refbroker.Cluster) error { return c.StopNode(c.NameServer()) }, "no route"},
		"no broker":        {func(_ *testing.T, c *refbroker.Cluster) error { return c.Kill(c.Brokers()[0].Addr) }, "send to broker-a"},
		"no proxy":         {func(_ *testing.T, c *refbroker.Cluster) error { return c.StopNode(c.Proxy()) }, "connect to the proxy"},
		"not registered": {func(t *testing.T, c *refbroker.Cluster) error {
			c.Intercept(protocol.CodeRegisterBroker, func(r *remoting.Request) bool {
				r.Error(protocol.RespSystemError, "no")
				return true
			})
			return c.Restart(t.Context(), c.NameServer())
		}, "TOPIC_NOT_EXIST"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, refbroker.Config{Proxy: true, AutoCreate: true, Advertise: "192.0.2.1:1"}) // unreachable from here
			must(t, c.CheckReady(t.Context()))
			must(t, tt.fault(t, c))
			eventually.True(t, "an error with "+tt.want, func() bool {
				err := c.CheckReady(t.Context())
				return err != nil && strings.Contains(err.Error(), tt.want)
			})
		})
	}
}
