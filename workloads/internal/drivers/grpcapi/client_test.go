package grpcapi

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/workloads/driver"
)

func TestClientSkipsUnreachableProxy(t *testing.T) {
	t.Parallel()

	proxies, err := New(driver.Options{Addresses: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer proxies.Close()

	advertised := &v2.Endpoints{Addresses: []*v2.Address{{Host: "127.0.0.1", Port: 1}, {Host: "::1", Port: 2}}}
	queue := &v2.MessageQueue{Broker: &v2.Broker{Endpoints: advertised}}
	client := proxies.Producer("orders")
	if _, err := client.Open(t.Context(), client.Address(queue), nil); err == nil {
		t.Fatal("a proxy listens at port 1")
	}

	if next := client.Address(queue); next != "[::1]:2" {
		t.Errorf("the client goes on with %s", next)
	}
}
