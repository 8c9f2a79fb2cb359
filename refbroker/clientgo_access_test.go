//go:build !race

package refbroker_test

import (
	"context"
	"strings"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Brokers with access control serve clients with credentials and ordinary permissions, and reject others.
func TestClientGoAccess(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{Broker: map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true",
		"initAuthenticationUser": `{"username":"root","password":"root-secret"}`,
	}})
	if _, err := newProducer(t, c).SendSync(context.Background(), text("Access", "m")); err == nil ||
		!strings.Contains(err.Error(), "username cannot be null") {
		t.Errorf("without credentials: %v", err)
	}

	root := remoting.NewClient(remoting.ClientOptions{
		Credentials: &protocol.Credentials{AccessKey: "root", SecretKey: "root-secret"},
	})
	defer root.Close()

	for _, cmd := range []protocol.Command{
		{Code: protocol.CodeAuthCreateUser, Fields: protocol.Fields{{Key: "username", Value: "alice"}},
			Body: []byte(`{"password":"alice-secret"}`)},
		{Code: protocol.CodeAuthCreateACL, Fields: protocol.Fields{{Key: "subject", Value: "User:alice"}},
			Body: []byte(`{"policies":[{"entries":[
			{"resource":"Topic:Access","actions":["Pub","Sub","Get"],"decision":"Allow"},
			{"resource":"Group:g","actions":["Sub"],"decision":"Allow"}]}]}`)},
	} {
		if resp, err := root.Invoke(t.Context(), c.Brokers()[0].Addr, &cmd); err != nil || resp.Status != protocol.RespSuccess {
			t.Fatalf("%+v, %v", resp, err)
		}
	}

	alice := primitive.Credentials{AccessKey: "alice", SecretKey: "alice-secret"}
	send(t, newProducer(t, c, producer.WithCredentials(alice)), text("Access", "m"))
	got := newInbox()
	newConsumer(t, c, "g", "Access", "*", got.take, consumer.WithCredentials(alice))
	got.wait(t, 1)
}
