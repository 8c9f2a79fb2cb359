//go:build !race

package refbroker_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/refbroker"
)

// A cluster loses its master. The slave becomes master, and has all acknowledged messages.
func ExampleStart_failover() {
	ctx := context.Background()
	cluster, err := refbroker.Start(ctx, refbroker.Config{Slaves: 1, Controllers: 1})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // an example

	send := func(body string) {
		p, err := producer.NewDefaultProducer(
			producer.WithNameServer([]string{cluster.NameServer()}), producer.WithGroupName("shop"),
			producer.WithInstanceName(body), producer.WithSendMsgTimeout(time.Minute))
		if err != nil {
			log.Fatal(err)
		}
		if err := p.Start(); err != nil {
			log.Fatal(err)
		}
		defer p.Shutdown() //nolint:errcheck // an example

		result, err := p.SendSync(ctx, primitive.NewMessage("Orders", []byte(body)))
		if err != nil {
			log.Fatal(err)
		}

		fmt.Println(body, "stored:", result.Status == primitive.SendOK)
	}

	send("order 1")
	first, err := cluster.Master(ctx, "broker-a")
	if err != nil {
		log.Fatal(err)
	}
	if err := cluster.Kill(first.Addr); err != nil {
		log.Fatal(err)
	}
	second, err := cluster.Master(ctx, "broker-a")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("another master:", second.Addr != first.Addr)
	send("order 2")
	// Output:
	// order 1 stored: true
	// another master: true
	// order 2 stored: true
}
