package broker

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// capture returns a request of the broker to another node, as an impostor at that address receives it.
func (p *connectedBroker) capture(cmd *protocol.Command) *protocol.Command {
	p.T.Helper()
	impostor := remoting.NewServer(remoting.ServerOptions{})
	got := make(chan *protocol.Command, 1)
	defer impostor.Close()

	impostor.HandleDefault(func(r *remoting.Request) {
		got <- &protocol.Command{Code: r.Code, Fields: r.Fields, Body: r.Body}
		r.Reply(r.Response())
	})

	addr, err := impostor.Listen("127.0.0.1:0")
	if err == nil {
		_, err = p.b.client.Invoke(p.T.Context(), addr.String(), cmd)
	}
	if err != nil {
		p.T.Fatal(err)
	}

	return <-got
}

// TestReplayedNodeRequest: what a node sends to a false master is good for no other request, and
// yields no password even if it asks for one.
func TestReplayedNodeRequest(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	captured := p.capture(&protocol.Command{Code: protocol.CodeGetAllTopicConfig})
	if got := p.Invoke(captured); got.Status != protocol.RespSuccess {
		t.Fatalf("the request itself: code %d %s", got.Status, got.Remark)
	}

	renamed := slices.Clone(captured.Fields) // keys are not signed
	for i := range renamed {
		if renamed[i].Key < protocol.FieldAccessKey {
			renamed[i].Key = "A"
		}
	}

	for _, f := range []protocol.Fields{captured.Fields, renamed} {
		if got := p.Call(protocol.CodeAuthListUser, f, nil); got.Status != protocol.RespNoPermission {
			t.Errorf("replayed as listUser with %q: code %d %s", f, got.Status, got.Body)
		}
	}

	got := p.Invoke(p.capture(&protocol.Command{Code: protocol.CodeAuthGetUser, Fields: fields("username", "root")}))
	if strings.Contains(string(got.Body), "root-secret") {
		t.Errorf("a replayed getUser shows the password: %s", got.Body)
	}

	node, _ := p.b.cfg.Get().Access.Credentials()
	if err := node.Unseal(got); err != nil || !strings.Contains(string(got.Body), "root-secret") {
		t.Errorf("the node cannot read the password: %q, %v", got.Body, err)
	}
}

// TestPasswordsNeedAuthentication: a whitelisted request is not authenticated, so it never counts as a
// superuser's.
func TestPasswordsNeedAuthentication(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL, func(c *Config) {
		c.Access.Authorization = false
		c.Access.AuthenticationWhitelist = number(int32(protocol.CodeAuthListUser)) + "," + number(int32(protocol.CodeAuthCreateUser))
	})

	for _, f := range []protocol.Fields{nil, fields(protocol.FieldAccessKey, "root")} {
		if got := string(p.MustCall(protocol.CodeAuthListUser, f, nil).Body); strings.Contains(got, "-secret") {
			t.Errorf("listUser with %v: %s", f, got)
		}
		if p.Call(protocol.CodeAuthCreateUser, append(f, fields("username", "eve")...),
			&protocol.UserInfo{Password: "x", UserType: "Super"}).Status == protocol.RespSuccess {
			t.Errorf("createUser with %v creates a superuser", f)
		}
	}
}

// TestSignatureIsNotRelayed: a consumer does not get the signature of the administrator who asks about it.
func TestSignatureIsNotRelayed(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	eve := p.tenant("eve", "Allow Sub Group:g")
	seen := make(chan protocol.Fields, 1)
	eve.Conn.Handle(protocol.CodeGetConsumerRunningInfo, func(r *remoting.Request) {
		seen <- r.Fields
		r.Reply(r.Response())
	})

	eve.MustCall(protocol.CodeHeartBeat, nil,
		&protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: "g"}}})
	p.as("root").MustCall(protocol.CodeGetConsumerRunningInfo, fields("consumerGroup", "g", "clientId", "c"), nil)
	if got := p.Call(protocol.CodeAuthListUser, <-seen, nil); got.Status != protocol.RespNoPermission {
		t.Errorf("replayed as listUser: code %d %s", got.Status, got.Body)
	}
}

// TestRequireBinding: with the setting, a superuser's plain signature, which Java's nodes send, is rejected.
func TestRequireBinding(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL, func(c *Config) { c.Access.RequireBinding = true })
	if got := p.as("node").Call(protocol.CodeAuthListUser, nil, nil); got.Status != protocol.RespNoPermission {
		t.Errorf("a plain signature: code %d %s", got.Status, got.Body)
	}

	create := &protocol.Command{
		Code: protocol.CodeAuthCreateUser, Fields: fields("username", "alice", "empty", ""),
		Body: []byte(`{"password":"alice-secret"}`),
	}
	if got := p.Invoke(p.capture(create)); got.Status != protocol.RespSuccess {
		t.Errorf("a bound signature: code %d %s", got.Status, got.Remark)
	}

	p.as("alice").MustCall(protocol.CodeGetBrokerRuntimeInfo, nil, nil)
}
