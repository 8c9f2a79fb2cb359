package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// withACL enables authentication and authorization, with the superuser root.
func withACL(c *Config) {
	c.Access.Authentication = true
	c.Access.Authorization = true
	c.Access.InitUser = `{"username":"root","password":"root-secret"}`
	c.Access.InnerClient = `{"accessKey":"node","secretKey":"node-secret"}`
}

// as returns the broker with a client whose requests are signed by a user.
func (p *connectedBroker) as(name string) *connectedBroker {
	other := *p
	other.Conn = remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute, DialTimeout: 2 * time.Minute,
		Credentials: &protocol.Credentials{AccessKey: name, SecretKey: name + "-secret"}})
	p.T.Cleanup(other.Conn.Close)
	return &other
}

// TestAccess: an administrator creates a user, whose requests are allowed or rejected by its ACL, on both
// ports.
func TestAccess(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	root := p.as("root")
	alice := p.as("alice")

	refused := func(p *connectedBroker, code protocol.ResponseCode, want string) {
		t.Helper()
		got := p.TrySend(brokertest.SendHeader("T", 0, ""), "m")
		if got.Status != code || !strings.Contains(got.Remark, want) {
			t.Errorf("code %d %s, want %d %s", got.Status, got.Remark, code, want)
		}
	}

	refused(p, protocol.RespNoPermission, "username cannot be null.")
	refused(alice, protocol.RespNoPermission, "User:alice is not found.")
	user := &protocol.UserInfo{Password: "alice-secret"}
	root.MustCall(protocol.CodeAuthCreateUser, fields("username", "alice"), user)
	refused(alice, protocol.RespNoPermission, "User:alice has no permission to access Topic:T from 127.0.0.1, no matched policies.")

	list := &protocol.ACLInfo{Subject: "User:alice", Policies: []protocol.PolicyInfo{{Entries: []protocol.PolicyEntryInfo{
		{Resource: "Topic:T", Actions: []string{"Pub", "Get"}, Decision: "Allow"}, {Resource: "Cluster:*",
			Actions: []string{"All"}, Decision: "Allow"},
		{Resource: "Group:g", Actions: []string{"Sub"}, Decision: "Allow"},
	}}}}

	root.MustCall(protocol.CodeAuthCreateACL, fields("subject", "User:alice"), list)
	own := alice.Send("T", 0, "m", "")
	others := root.Send("Other", 0, "m", "")

	rollBack := func(topic string) protocol.Fields {
		h := root.sendHalf(topic, "half")
		return endFields("P", h.QueueOffset, p.physicalOffset(h), protocol.SysFlagRollback, false)
	}

	place := func(id string) string {
		_, at, err := protocol.ParseOffsetMsgID(id)
		if err != nil {
			t.Fatal(err)
		}
		return number(at)
	}

	const withheld = "User:alice has no permission to access Topic:Other from 127.0.0.1, no matched policies."
	vip := fmt.Sprintf("127.0.0.1:%d", p.b.listen.Port()-2)
	if a, err := p.Conn.Invoke(t.Context(), vip, &protocol.Command{Code: protocol.CodeGetBrokerRuntimeInfo}); err != nil ||
		a.Status != protocol.RespNoPermission {
		t.Errorf("the other port: %+v, %v", a, err)
	}

	for _, tt := range []struct {
		by   *connectedBroker
		code protocol.RequestCode
		f    protocol.Fields
		body any
		want protocol.ResponseCode
		said string
	}{
		{alice, protocol.CodeAuthGetUser, fields("username", "alice"), nil, 0,
			`{"userStatus":"enable","userType":"Normal","username":"alice"}`},
		{root, protocol.CodeAuthGetUser, fields("username", "alice"), nil, 0,
			`{"password":"alice-secret","userStatus":"enable","userType":"Normal","username":"alice"}`},
		{alice, protocol.CodeAuthGetUser, fields("username", "nobody"), nil, 0, ""},
		{alice, protocol.CodeAuthGetUser, nil, nil, protocol.RespInvalidParameter, "The username is blank"},
		{alice, protocol.CodeAuthListUser, fields("filter", "o"), nil, 0,
			`[{"userStatus":"enable","userType":"Super","username":"node"},{"userStatus"`},
		{root, protocol.CodeAuthListUser, fields("filter", "node"), nil, 0, `[{"password":"node-secret",`},
		{alice, protocol.CodeAuthListUser, fields("filter", "x"), nil, 0, ""},
		{alice, protocol.CodeAuthGetACL, fields("subject", "User:alice"), nil, 0,
			`{"policies":[{"entries":[{"actions":["Pub","Get"],"decision":"Allow","resource":"Topic:T"},`},
		{alice, protocol.CodeAuthGetACL, fields("subject", "User:root"), nil, 0, ""},
		{alice, protocol.CodeAuthListACL, fields("resourceFilter", "T"), nil, 0, `"subject":"User:alice"}]`},
		{alice, protocol.CodeAuthCreateUser, fields("username", "bob"), &protocol.UserInfo{Password: "b", UserType: "Super"},
			protocol.RespSystemError, "The super user can only be create by super user"},
		{alice, protocol.CodeAuthUpdateUser, fields("username", "root"), user, protocol.RespNoPermission,
			"The super user can only be update by super user"},
		{alice, protocol.CodeAuthDeleteUser, fields("username", "root"), nil, protocol.RespNoPermission,
			"The super user can only be update by super user"},
		{alice, protocol.CodeViewMessageByID, fields("offset", place(own.MsgID)), nil, 0, "m"},
		{alice, protocol.CodeViewMessageByID, fields("offset", place(others.MsgID)), nil, protocol.RespNoPermission, withheld},
		{alice, protocol.CodeConsumerSendMsgBack, fields("group", "g", "offset", place(own.MsgID), "delayLevel", "1"), nil, 0, ""},
		{alice, protocol.CodeConsumerSendMsgBack, fields("group", "g", "offset", place(others.MsgID), "delayLevel", "1"), nil,
			protocol.RespNoPermission, withheld},
		{alice, protocol.CodeConsumeMessageDirectly, fields("consumerGroup", "g", "clientId", "c", "msgId", own.MsgID), nil,
			protocol.RespSystemError, "not online"},
		{alice, protocol.CodeConsumeMessageDirectly, fields("consumerGroup", "g", "clientId", "c", "msgId", others.MsgID),
			nil, protocol.RespNoPermission, withheld},
		{alice, protocol.CodeEndTransaction, rollBack("T"), nil, 0, ""},
		{alice, protocol.CodeEndTransaction, rollBack("Other"), nil, protocol.RespNoPermission, withheld},
		{root, protocol.CodeAuthUpdateACL, fields("subject", "User:alice"), nil, protocol.RespSystemError, "The body of acl is null"},
		{root, protocol.CodeAuthDeleteACL, fields("subject", "User:alice", "resource", "Topic:T"), nil, 0, ""},
		{root, protocol.CodeUpdateBrokerConfig, nil, []byte("authenticationEnabled=false\n"), protocol.RespInvalidParameter,
			"does not change at run time"},
	} {
		got := tt.by.Call(tt.code, tt.f, tt.body)
		if said := got.Remark + string(got.Body); got.Status != tt.want || !strings.Contains(said, tt.said) ||
			(tt.said == "" && said != "") {
			t.Errorf("%s %v: code %d %s, want %d %s", tt.code.Name(), tt.f, got.Status, said, tt.want, tt.said)
		}
	}

	refused(alice, protocol.RespNoPermission, "no matched policies.")
	if shown := string(root.MustCall(protocol.CodeGetBrokerConfig, nil, nil).Body); strings.Contains(shown, "-secret") ||
		!strings.Contains(shown, "authenticationEnabled=true\n") {
		t.Errorf("settings:\n%s", shown)
	}

	root.MustCall(protocol.CodeAuthDeleteUser, fields("username", "alice"), nil)
	refused(alice, protocol.RespNoPermission, "User:alice is not found.")
	checkUnprotectedRequests(t, p.b.server)
}

// TestUsersOfOpenBroker: a broker without authentication gives passwords to a proxy, which authenticates
// clients itself.
func TestUsersOfOpenBroker(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.MustCall(protocol.CodeAuthCreateUser, fields("username", "alice"), &protocol.UserInfo{Password: "alice-secret"})

	for _, by := range []*connectedBroker{p, p.as("node")} {
		for _, code := range []protocol.RequestCode{protocol.CodeAuthGetUser, protocol.CodeAuthListUser} {
			if got := string(by.MustCall(code, fields("username", "alice"), nil).Body); !strings.Contains(got,
				`"password":"alice-secret"`) {
				t.Errorf("%s: %s", code.Name(), got)
			}
		}
	}
}

// checkUnprotectedRequests lists the requests that need no permission. A new request needs a rule, or an entry
// here.
func checkUnprotectedRequests(t *testing.T, s *remoting.Server) {
	t.Helper()

	nobody := func(context.Context, string) (*auth.User, error) { return nil, nil }
	gate := auth.NewGate(&auth.Settings{Authorization: true}, "C", nobody, slog.New(slog.DiscardHandler))
	body := []byte(`{"consumerDataSet":[{"groupName":"g"}],"consumerGroup":"g","acks":[{"c":"g","t":"T"}],
		"topicConfigList":[{"topicName":"T"}],"groupName":"g","groupConfigList":[{"groupName":"g"}]}`)
	all := fields("topic", "T", "b", "T", "group", "g", "consumerGroup", "g")
	var free []string
	for code := range protocol.RequestCode(300_000) {
		if s.Handles(code) && gate.Check(t.Context(), &protocol.Command{Code: code, Fields: all, Body: body}, netip.Addr{}) == nil {
			free = append(free, code.Name())
		}
	}

	want := []string{
		"GET_ALL_TOPIC_CONFIG", "GET_BROKER_CONFIG", "GET_BROKER_RUNTIME_INFO", "GET_ALL_DELAY_OFFSET", "CHECK_CLIENT_CONFIG",
		"GET_TIMER_CHECK_POINT", "GET_ALL_SUBSCRIPTIONGROUP_CONFIG", "GET_SYSTEM_TOPIC_LIST_FROM_BROKER",
		"NOTIFY_MIN_BROKER_ID_CHANGE", "GET_BROKER_HA_STATUS", "GET_BROKER_EPOCH_CACHE", "NOTIFY_BROKER_ROLE_CHANGED",
		"POP_ROLLBACK",
	}
	if diff := cmp.Diff(want, free); diff != "" {
		t.Errorf("requests that need no permission (-want +got); add a new request to requestRules in package auth:\n%s", diff)
	}
}

// TestAccessOfNodes: a slave may copy from its master, and controllers, which sign nothing,
// can still notify it.
func TestAccessOfNodes(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t, func(c *controller.Config) { c.ScanInterval = 100 })
	hour := func(c *Config) { c.SyncBrokerMetadataPeriod = 3_600_000 } // so that only the controller's notification changes the role
	first := startWith(t, g.ReplicaConfig(withACL, hour))
	second := startWith(t, g.ReplicaConfig(withACL, hour))
	first.awaitInSync(2)
	first.as("node").Send("T", 0, "m", "")
	eventually.True(t, "the topic at the slave", func() bool { return second.b.tables.Topics.Get("T") != nil })
	first.kill()
	eventually.True(t, "another master", func() bool { return second.isMaster() })
	second.as("node").WantBodies([]string{"m"})
}

// TestQueryWithHashCollision: the index stores only a hash, which keys of other topics may share. "Aa" and "BB"
// collide.
func TestQueryWithHashCollision(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	root := p.as("root")
	alice := p.as("alice")
	root.MustCall(protocol.CodeAuthCreateUser, fields("username", "alice"), &protocol.UserInfo{Password: "alice-secret"})
	root.MustCall(protocol.CodeAuthCreateACL, fields("subject", "User:alice"), &protocol.ACLInfo{Policies: []protocol.PolicyInfo{{
		Entries: []protocol.PolicyEntryInfo{{Resource: "Topic:Aa", Actions: []string{"Sub"}, Decision: "Allow"}},
	}}})
	root.Send("BB", 0, "m", props(protocol.PropKeys, "k"))

	query := func(by *connectedBroker, topic string) protocol.ResponseCode {
		return by.Call(protocol.CodeQueryMessage,
			fields("topic", topic, "key", "k", "maxNum", "9", "beginTimestamp", "0", "endTimestamp", "9999999999999"), nil).Status
	}

	eventually.True(t, "message in the index", func() bool { return query(root, "BB") == protocol.RespSuccess })
	if code := query(alice, "Aa"); code != protocol.RespQueryNotFound {
		t.Errorf("alice gets a message of BB: code %d", code)
	}
}
