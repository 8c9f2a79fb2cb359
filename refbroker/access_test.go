package refbroker_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// In a cluster whose nodes all authenticate, a stranger cannot delete a route. A user whom only the brokers know
// can, because each broker removes its own part when it deletes the topic.
func TestDeleteTopicWithCredentials(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker.Config{Brokers: 2, Slaves: 1, Controllers: 3, Broker: map[string]string{
		"authenticationEnabled": "true", "initAuthenticationUser": `{"username":"root","password":"root-secret"}`,
		"innerClientAuthenticationCredentials": `{"accessKey":"node","secretKey":"node-secret"}`,
	}})
	client := remoting.NewClient(remoting.ClientOptions{
		Timeout: time.Minute, Credentials: &protocol.Credentials{AccessKey: "root", SecretKey: "root-secret"},
	})
	defer client.Close()

	ctx := t.Context()
	names := admin.At(client, c.NameServer())
	if resp, err := client.Invoke(ctx, c.Controllers()[0], &protocol.Command{Code: protocol.CodeCleanBrokerData}); err != nil ||
		resp.Status != protocol.RespNoPermission {
		t.Errorf("a change at a controller: %v, %v", resp, err)
	}

	must(t, c.CreateTopic(ctx, "T", 1))
	routed := func() (brokers []string) {
		resp, err := names.Do(ctx,
			protocol.NewRequest(protocol.CodeGetRouteInfoByTopic, &protocol.GetRouteInfoRequestHeader{Topic: "T"}))
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			return nil
		}

		must(t, err)
		var route protocol.TopicRouteData
		must(t, protocol.Unmarshal(resp.Body, &route))

		for _, q := range route.QueueDatas {
			brokers = append(brokers, q.BrokerName)
		}

		return slices.Sorted(slices.Values(brokers))
	}

	eventually.True(t, "the route has both brokers", func() bool { return len(routed()) == 2 })

	for left := routed(); len(left) > 0; left = left[1:] {
		for _, scope := range []string{"", "DefaultCluster", protocol.PrefixOneBroker + left[0]} {
			if err := names.DeleteRoute(ctx, "T", scope); !protocol.IsResponseError(err, protocol.RespNoPermission) ||
				!strings.Contains(err.Error(), "still has a route") {
				t.Errorf("deleting the route in %q: %v", scope, err)
			}
		}

		master, err := c.Master(ctx, left[0])
		must(t, err)
		must(t, admin.At(client, master.Addr).DeleteTopic(ctx, "T"))
		if got := routed(); !slices.Equal(got, left[1:]) {
			t.Errorf("after the deletion on %s the route has %v", left[0], got)
		}
	}

	must(t, names.DeleteRoute(ctx, "T", ""))
}
