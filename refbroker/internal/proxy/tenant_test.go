package proxy

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// addProducer makes a user with Pub on topic T known to the proxy.
func (f *fake) addProducer(p *Proxy, name string) {
	f.t.Helper()
	go f.serveUser(name, protocol.PolicyEntryInfo{Resource: "Topic:T", Actions: []string{"Pub"}, Decision: "Allow"})
	if _, err := p.user(f.t.Context(), name); err != nil {
		f.t.Fatal(err)
	}
}

// TestRelayedTransactionOfOtherTenant: brokers see the proxy's superuser, so the proxy authorizes
// END_TRANSACTION and transaction checks on the real topic of the half message.
func TestRelayedTransactionOfOtherTenant(t *testing.T) {
	t.Parallel()
	f := startFake(t)
	p := startGuarded(t, f)
	f.addProducer(p, "alice")
	client := remoting.NewClient(remoting.ClientOptions{
		Timeout: testTimeout, Credentials: &protocol.Credentials{AccessKey: "alice", SecretKey: "alice-secret"},
	})
	t.Cleanup(client.Close)
	invoke := relayInvoker(t, client, p)
	for topic, want := range map[string]protocol.ResponseCode{"T": protocol.RespSuccess, "other": protocol.RespNoPermission} {
		go func() {
			r := <-f.requests
			if r.Code == protocol.CodeViewMessageByID {
				half := &protocol.Message{Topic: protocol.TopicHalf, Properties: protocol.SetProperty("", protocol.PropRealTopic, topic)}
				r.Reply(&protocol.Command{Body: protocol.AppendMessage(nil, half)})
				if topic != "T" {
					return
				}
				r = f.next(protocol.CodeEndTransaction)
			}

			done(r)
		}()

		if got := invoke(protocol.CodeEndTransaction, "commitLogOffset", "7", "bname", "broker-a"); got.Status != want {
			t.Errorf("a transaction of %s: code %d %s, want %d", topic, got.Status, got.Remark, want)
		}
	}

	client.Handle(protocol.CodeCheckTransactionState, done)
	conns := make(chan *remoting.Conn, 1)
	go func() {
		r := f.next(protocol.CodeHeartBeat)
		conns <- r.Conn
		done(r)
	}()
	if _, err := client.Invoke(t.Context(), p.RemotingAddr(),
		&protocol.Command{Code: protocol.CodeHeartBeat, Body: []byte("{}")}); err != nil {
		t.Fatal(err)
	}
	upstream := <-conns
	for topic, want := range map[string]protocol.ResponseCode{"T": protocol.RespSuccess, "other": protocol.RespNoPermission} {
		check := &protocol.Command{
			Code: protocol.CodeCheckTransactionState, Body: protocol.AppendMessage(nil, &protocol.Message{Topic: topic}),
		}
		if got, err := upstream.Invoke(t.Context(), check); err != nil || got.Status != want {
			t.Errorf("a check of %s: %+v, %v, want code %d", topic, got, err, want)
		}
	}
}

// TestClientIDOfOtherTenant: a user cannot end another user's client by using its id.
func TestClientIDOfOtherTenant(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startGuarded(t, f)
	f.addProducer(p, "alice")
	f.addProducer(p, "eve")
	alice := dial(t, p.Addr(), "c", proxytest.Signed("alice", "alice-secret"))
	eve := dial(t, p.Addr(), "c", proxytest.Signed("eve", "eve-secret"))
	alice.sendSettings(producer())
	if _, err := eve.NotifyClientTermination(t.Context(), &v2.NotifyClientTerminationRequest{}); err != nil {
		t.Fatal(err)
	}
	if got, err := alice.Heartbeat(t.Context(), &v2.HeartbeatRequest{}); err != nil || got.GetStatus().GetCode() != v2.Code_OK {
		t.Errorf("heartbeat: %v, %v", got, err)
	}
}
