package refbroker_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker"
	"rmqbench/refbroker/internal/proxy"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
)

// A gRPC client sends messages to a Go broker and receives them. It receives those again
// that it does not acknowledge.
func TestClusterProxy(t *testing.T) {
	t.Parallel()
	c := startCluster(t, refbroker.Config{Proxy: true, Broker: map[string]string{"brokerClusterName": "Mine", "timerPrecisionMs": "100", "reviveInterval": "100"}})
	client, _ := proxytest.Dial(t, c.Proxy(), "c")
	group := "messages"
	for kind, change := range map[string]func(*v2.SystemProperties){
		"NORMAL":      nil,
		"FIFO":        func(s *v2.SystemProperties) { s.MessageGroup = &group },
		"DELAY":       func(s *v2.SystemProperties) { s.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Second)) },
		"TRANSACTION": func(s *v2.SystemProperties) { s.MessageType = v2.MessageType_TRANSACTION },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			makeTopic(t, c.Brokers()[0].Addr, kind)
			sent, err := client.SendMessage(t.Context(), proxytest.SendRequest(kind, kind, change))
			if err != nil || sent.GetStatus().GetCode() != v2.Code_OK {
				t.Fatalf("%v, %v", sent, err)
			}
			if kind == "TRANSACTION" {
				ended, err := client.EndTransaction(t.Context(), &v2.EndTransactionRequest{
					Topic: &v2.Resource{Name: kind}, TransactionId: sent.GetEntries()[0].GetTransactionId(), Resolution: v2.TransactionResolution_COMMIT,
				})
				if err != nil || ended.GetStatus().GetCode() != v2.Code_OK {
					t.Fatalf("%v, %v", ended, err)
				}
			}
			receiveTwice(t, client, kind)
		})
	}
}

// makeTopic makes a topic with one queue. It accepts messages of one type, and has the name
// of that type.
func makeTopic(t *testing.T, broker, kind string) {
	t.Helper()
	mustInvoke(t, broker, protocol.CodeUpdateAndCreateTopic, "topic", kind, "defaultTopic", "TBW102", "readQueueNums", "1", "writeQueueNums", "1",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "order", "false", "attributes", "+message.type="+kind)
}

// receiveTwice receives the message of a topic twice, and acknowledges it the second time.
func receiveTwice(t *testing.T, client v2.MessagingServiceClient, topic string) {
	t.Helper()
	where, group := &v2.Resource{Name: topic}, &v2.Resource{Name: "g" + topic}
	for attempt, postponed := range []time.Duration{time.Second, time.Minute} { // the first time it is delivered again, the second time it is acknowledged before that
		m := receiveOne(t, client, where, group)
		if string(m.GetBody()) != topic || m.GetSystemProperties().GetDeliveryAttempt() != int32(attempt)+1 {
			t.Errorf("attempt %d: %v", attempt+1, m)
		}
		again, err := client.ChangeInvisibleDuration(t.Context(), &v2.ChangeInvisibleDurationRequest{
			Topic: where, Group: group, ReceiptHandle: m.GetSystemProperties().GetReceiptHandle(), InvisibleDuration: durationpb.New(postponed),
		})
		if err != nil || again.GetStatus().GetCode() != v2.Code_OK {
			t.Fatalf("postpone: %v, %v", again, err)
		}
		if attempt == 0 {
			continue
		}
		acked, err := client.AckMessage(t.Context(), &v2.AckMessageRequest{Topic: where, Group: group, Entries: []*v2.AckMessageEntry{{ReceiptHandle: again.GetReceiptHandle()}}})
		if code := acked.GetStatus().GetCode(); err != nil || code != v2.Code_OK {
			t.Errorf("acknowledge: %v, %v", acked, err)
		}
	}
}

// receiveOne receives until there is a message.
func receiveOne(t *testing.T, client v2.MessagingServiceClient, topic, group *v2.Resource) *v2.Message {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		stream, err := client.ReceiveMessage(ctx, &v2.ReceiveMessageRequest{
			Group: group, MessageQueue: &v2.MessageQueue{Topic: topic}, BatchSize: 1,
			InvisibleDuration: durationpb.New(time.Minute), LongPollingTimeout: durationpb.New(5 * time.Second),
		})
		for err == nil {
			var resp *v2.ReceiveMessageResponse
			if resp, err = stream.Recv(); resp.GetMessage() != nil {
				return resp.GetMessage()
			}
		}
		if !errors.Is(err, io.EOF) {
			t.Fatalf("receive from %s: %v", topic, err)
		}
	}
}

// After a master has died, the proxy refreshes the route at once. With the settings of this test it would
// otherwise do so only after an hour.
func TestProxyFollowsMaster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, refbroker.Config{Slaves: 1, Controllers: 1})
	cfg := proxy.DefaultConfig()
	cfg.NamesrvAddr, cfg.BindAddress, cfg.GrpcServerPort, cfg.RemotingListenPort = c.NameServer(), "127.0.0.1", 0, -1
	cfg.RouteRefreshSeconds, cfg.RouteExpiredSeconds = 3600, 3600
	p, err := proxy.New(cfg, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	client, _ := proxytest.Dial(t, p.Addr(), "c")
	master, err := c.Master(t.Context(), "broker-a")
	if err != nil {
		t.Fatal(err)
	}
	makeTopic(t, master.Addr, "NORMAL")
	proxytest.SendUntilStored(t, client, "NORMAL")
	if err := c.Kill(master.Addr); err != nil {
		t.Fatal(err)
	}
	proxytest.SendUntilStored(t, client, "NORMAL")
}
