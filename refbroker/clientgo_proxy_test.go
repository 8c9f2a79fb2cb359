//go:build !race

package refbroker_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/internal/proxy"
	"rmqbench/refbroker/protocol"
)

// Remoting clients use the proxy as their name server. The broker knows each of them, so
// they share its queues, and it notices at once when one is gone.
func TestClientGoBehindProxy(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{})
	createTopic(t, c, "T", 4)
	cfg := proxy.DefaultConfig()
	cfg.NamesrvAddr = c.NameServer()
	cfg.BindAddress = "127.0.0.1"
	cfg.GrpcServerPort = 0
	cfg.RemotingListenPort = 0
	cfg.RequestTimeout = time.Minute
	cfg.RemotingAccessAddr = "localhost" // clients must see it as another server than 127.0.0.1, which gives them routes
	front, err := proxy.New(cfg, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := front.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := front.Start(); err != nil {
		t.Fatal(err)
	}

	names := []string{front.RemotingAddr()}
	p := newProducer(t, c, producer.WithNameServer(names))
	one := newInbox()
	two := newInbox()
	newConsumer(t, c, "g", "T", "*", one.take, consumer.WithNameServer(names))
	leaving := newConsumer(t, c, "g", "T", "*", two.take, consumer.WithNameServer(names))

	members := func() int {
		resp := mustInvoke(t, c.Brokers()[0].Addr, protocol.CodeGetConsumerListByGroup, "consumerGroup", "g")
		return strings.Count(string(resp.Body), "@")
	}

	eventually.True(t, "the broker knows both consumers", func() bool { return members() == 2 })
	const n = 64
	for i := range n {
		send(t, p, text("T", fmt.Sprint("m", i)))
	}

	eventually.True(t, "the group has everything", func() bool { return one.count()+two.count() >= n })
	eventually.True(t, "both have a part", func() bool {
		send(t, p, text("T", "more"))
		return one.count() > 0 && two.count() > 0
	})

	if err := leaving.Shutdown(); err != nil {
		t.Error(err)
	}

	eventually.True(t, "the broker knows one consumer", func() bool { return members() == 1 })
}
