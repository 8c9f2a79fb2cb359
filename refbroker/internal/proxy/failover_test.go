package proxy

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// deadAddr is an address on which nothing listens.
const deadAddr = "127.0.0.1:1"

// startAfterFailover returns a proxy whose cached routes have the addresses stale for broker-a, while
// the name server has a new master that accepts everything. No route expires during the test.
func startAfterFailover(t *testing.T, stale map[int64]string) *Proxy {
	t.Helper()

	successor := startFake(t)
	respondAll(successor, protocol.RespSuccess)

	p := startProxy(t, successor.addr, func(c *Config) {
		c.RouteRefreshSeconds = 3600
		c.RouteExpiredSeconds = 3600
	})

	for _, topic := range []string{"T", "broker-a", p.config.ClusterName} {
		current, err := p.routes.get(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}

		data := current.data
		data.BrokerDatas = []protocol.BrokerData{{BrokerName: "broker-a", BrokerAddrs: stale}}

		p.routes.mu.Lock()
		p.routes.entries[topic].value = newRoute(topic, &data, "")
		p.routes.mu.Unlock()
	}

	return p
}

// respondAll responds with code to all requests that the fake leaves to the test.
func respondAll(f *fake, code protocol.ResponseCode) {
	go func() {
		for {
			select {
			case r := <-f.requests:
				r.Reply(&protocol.Command{
					Status: code, Header: &protocol.SendMessageResponseHeader{MsgID: "7F00000100002A9F0000000000000000"},
				})
			case <-f.t.Context().Done():
				return
			}
		}
	}()
}

// Users, topic types and groups are looked up on the new master at the first attempt.
func TestLookupsAfterFailover(t *testing.T) {
	t.Parallel()

	dead := map[int64]string{0: deadAddr}
	if user, err := startAfterFailover(t, dead).user(t.Context(), "alice"); user != nil || err != nil {
		t.Errorf("user: %v, %v; want the new master's response that there is none", user, err)
	}
	if kind, err := startAfterFailover(t, dead).types.get(t.Context(), "T"); kind != typeMixed {
		t.Errorf("topic type: %q, %v", kind, err)
	}
	if _, err := startAfterFailover(t, dead).group(t.Context(), "g"); err != nil {
		t.Errorf("group: %v", err)
	}
}

// Whatever a client keeps trying, the proxy finds the new master without waiting for its cache to expire.
func TestRequestsAfterFailover(t *testing.T) {
	t.Parallel()

	slave := startFake(t)
	emptySlave := startFake(t)
	respondAll(emptySlave, protocol.RespPullNotFound)
	respondAll(slave, protocol.RespSystemBusy) // as brokers reject sends while they are slaves

	relayed := func(code protocol.RequestCode, kv ...string) func(*testing.T, *Proxy) func() bool {
		return func(t *testing.T, p *Proxy) func() bool {
			client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
			t.Cleanup(client.Close)

			return func() bool {
				resp := relayInvoker(t, client, p)(code, kv...)
				var route protocol.TopicRouteData
				if code == protocol.CodeGetRouteInfoByTopic && protocol.Unmarshal(resp.Body, &route) == nil {
					return route.BrokerDatas[0].BrokerAddrs[0] != ""
				}
				return resp.Status == protocol.RespSuccess
			}
		}
	}

	for _, tc := range []struct {
		name    string
		stale   map[int64]string
		attempt func(*testing.T, *Proxy) (succeeds func() bool)
	}{
		{"heartbeat to a dead master", map[int64]string{0: deadAddr}, relayed(protocol.CodeHeartBeat)},
		{"send to a demoted master", map[int64]string{0: slave.addr}, relayed(protocol.CodeSendMessageV2, "b", "T", "n", "broker-a")},
		{"pull by a route without a master", map[int64]string{1: emptySlave.addr},
			relayed(protocol.CodePullMessage, "bname", "broker-a")},
		{"route without a master", map[int64]string{1: slave.addr}, relayed(protocol.CodeGetRouteInfoByTopic, "topic", "T")},
		{"gRPC send to a demoted master", map[int64]string{0: slave.addr}, func(t *testing.T, p *Proxy) func() bool {
			client := dial(t, p.Addr(), "c")
			return func() bool {
				resp, err := client.SendMessage(t.Context(), send(message("T", "m", nil)))
				return err == nil && resp.GetStatus().GetCode() == v2.Code_OK
			}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			succeeds := tc.attempt(t, startAfterFailover(t, tc.stale))
			eventually.True(t, "the proxy gives up the stale route", succeeds)
		})
	}
}
