package refbroker_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// A killed broker comes back at the same address, with its data.
func ExampleCluster_Restart() {
	ctx := context.Background()
	cluster, err := refbroker.Start(ctx, refbroker.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // an example
	if err := cluster.CreateTopic(ctx, "Orders", 3); err != nil {
		log.Fatal(err)
	}

	addr := cluster.Brokers()[0].Addr
	if err := cluster.Kill(addr); err != nil {
		log.Fatal(err)
	}
	if err := cluster.Restart(ctx, addr); err != nil {
		log.Fatal(err)
	}

	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	topic, err := admin.At(client, addr).TopicConfig(ctx, "Orders")
	fmt.Println(topic.WriteQueueNums, err)
	// Output: 3 <nil>
}

// The broker rejects the first send as busy, so a test can see how its producer reacts.
func ExampleCluster_Intercept() {
	ctx := context.Background()
	cluster, err := refbroker.Start(ctx, refbroker.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // an example

	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	send := func() {
		cmd := protocol.NewRequest(protocol.CodeSendMessageV2, &protocol.SendMessageRequestHeader{
			ProducerGroup: "shop", Topic: "Orders", DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
		})
		cmd.Body = []byte("order 1")
		resp, err := client.Invoke(ctx, cluster.Brokers()[0].Addr, cmd)
		if err != nil {
			log.Fatal(err)
		}

		fmt.Println(resp.Status)
	}

	remove := cluster.Intercept(protocol.CodeSendMessageV2, func(r *remoting.Request) bool {
		r.Error(protocol.RespSystemBusy, "try again")
		return true
	})
	send()
	remove()
	send()
	// Output:
	// SYSTEM_BUSY
	// SUCCESS
}
