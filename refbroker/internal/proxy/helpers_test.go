package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// testTimeout is how long a test waits for something that must happen.
const testTimeout = 2 * time.Minute

// startProxy starts a proxy for the brokers of a name server.
func startProxy(t testing.TB, names string, change func(*Config), more ...func(*Proxy)) *Proxy {
	t.Helper()

	cfg := DefaultConfig()
	cfg.NamesrvAddr = names
	cfg.BindAddress = "127.0.0.1"
	cfg.GrpcServerPort = 0
	cfg.ProxyName = "proxy-1"
	cfg.ConsumerMinPolling = shortPoll
	cfg.RemotingListenPort = 0
	cfg.RequestTimeout = testTimeout
	if change != nil {
		change(&cfg)
	}

	p, err := New(cfg, "", slog.New(slog.NewTextHandler(newTestLog(t), &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})

	for _, change := range more {
		change(p)
	}

	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	return p
}

// shortPoll is the shortest time to wait for messages, ms.
const shortPoll = 300

// testLog writes to the log of a test until that ends. The eviction of a connection may be logged after Close.
type testLog struct {
	mu sync.Mutex
	t  testing.TB // nil after its end
}

func newTestLog(t testing.TB) *testLog {
	l := &testLog{t: t}
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.t = nil
	})
	return l
}

func (l *testLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.t != nil {
		l.t.Logf("%s", b)
	}
	return len(b), nil
}

// testClient is a gRPC client like the official ones.
type testClient struct {
	v2.MessagingServiceClient
	t    testing.TB
	conn *grpc.ClientConn
}

func dial(t testing.TB, addr, id string, more ...grpc.DialOption) *testClient {
	t.Helper()
	client, conn := proxytest.Dial(t, addr, id, more...)
	return &testClient{client, t, conn}
}

func named(name string) *v2.Resource { return &v2.Resource{Name: name} }

// message returns a message as the official clients send it.
func message(topic, body string, change func(*v2.SystemProperties)) *v2.Message {
	system := &v2.SystemProperties{
		MessageId: protocol.NewUniqKey(), MessageType: v2.MessageType_NORMAL, BodyEncoding: v2.Encoding_IDENTITY,
		BornTimestamp: timestamppb.New(time.UnixMilli(1_700_000_000_000)), BornHost: "client.example",
	}
	if change != nil {
		change(system)
	}

	return &v2.Message{
		Topic: named(topic), Body: []byte(body), UserProperties: map[string]string{"colour": "blue"}, SystemProperties: system,
	}
}

func send(m ...*v2.Message) *v2.SendMessageRequest { return &v2.SendMessageRequest{Messages: m} }

// sendSettings sends settings and returns the response, with the stream that stays open.
func (c *testClient) sendSettings(s *v2.Settings) (*v2.Settings, v2.MessagingService_TelemetryClient) {
	c.t.Helper()
	stream, err := c.Telemetry(context.Background())
	if err != nil {
		c.t.Fatal(err)
	}
	if err := stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: s}}); err != nil {
		c.t.Fatal(err)
	}

	response, err := stream.Recv()
	if err != nil {
		c.t.Fatal(err)
	}
	return response.GetSettings(), stream
}

func producer(topics ...string) *v2.Settings {
	kind := v2.ClientType_PRODUCER
	publishing := &v2.Publishing{}
	for _, topic := range topics {
		publishing.Topics = append(publishing.Topics, named(topic))
	}
	return &v2.Settings{
		ClientType: &kind, RequestTimeout: durationpb.New(3 * time.Second), PubSub: &v2.Settings_Publishing{Publishing: publishing},
	}
}

func consumer(kind v2.ClientType, group, topic, expression string) *v2.Settings {
	return &v2.Settings{ClientType: &kind, RequestTimeout: durationpb.New(3 * time.Second),
		PubSub: &v2.Settings_Subscription{Subscription: &v2.Subscription{
			Group: named(group), Subscriptions: []*v2.SubscriptionEntry{{Topic: named(topic), Expression: tags(expression)}},
		}}}
}

func tags(expression string) *v2.FilterExpression {
	return &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: expression}
}

// receive calls ReceiveMessage and returns the whole response.
func (c *testClient) receive(r *v2.ReceiveMessageRequest) (*v2.Status, []*v2.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	stream, err := c.ReceiveMessage(ctx, r)
	if err != nil {
		return nil, nil, err
	}

	var status *v2.Status
	var messages []*v2.Message
	for timed := false; ; {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			if !timed {
				c.t.Error("the response to ReceiveMessage does not end with a timestamp")
			}
			return status, messages, nil
		}

		if err != nil {
			return status, messages, err
		}

		timed = false
		switch {
		case response.GetStatus() != nil:
			status = response.GetStatus()
		case response.GetMessage() != nil:
			messages = append(messages, response.GetMessage())
		default:
			timed = response.GetDeliveryTimestamp().IsValid()
		}
	}
}

// receiving is a request of a simple consumer.
func receiving(topic, group string) *v2.ReceiveMessageRequest {
	return &v2.ReceiveMessageRequest{
		Group: named(group), MessageQueue: &v2.MessageQueue{Topic: named(topic)}, FilterExpression: tags("*"), BatchSize: 32,
		InvisibleDuration: durationpb.New(20 * time.Second), LongPollingTimeout: durationpb.New(shortPoll * time.Millisecond),
	}
}

// mustInvoke sends a request to a broker, which must succeed.
func mustInvoke(t testing.TB, addr string, code protocol.RequestCode, kv ...string) *protocol.Command {
	t.Helper()
	return mustInvokeBody(t, addr, code, nil, kv...)
}

func mustInvokeBody(t testing.TB, addr string, code protocol.RequestCode, body []byte, kv ...string) *protocol.Command {
	t.Helper()

	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	defer client.Close()

	cmd := &protocol.Command{Code: code, Body: body}
	for i := 0; i < len(kv); i += 2 {
		cmd.Fields.Set(kv[i], kv[i+1])
	}

	resp, err := client.Invoke(context.Background(), addr, cmd)
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatalf("request %d: %+v, %v", code, resp, err)
	}
	return resp
}

// makeTopic makes a topic with two queues that takes messages of a type.
func makeTopic(t testing.TB, broker, topic, kind string) {
	t.Helper()
	mustInvoke(t, broker, protocol.CodeUpdateAndCreateTopic, "topic", topic, "defaultTopic", "TBW102", "readQueueNums",
		"2", "writeQueueNums", "2",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", "+message.type="+kind)
}
