package proxy

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"

	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// startGuarded starts a proxy with access control. It signs its requests to brokers as the user node.
func startGuarded(t *testing.T, f *fake) *Proxy {
	t.Helper()
	return startProxy(t, f.addr, func(c *Config) {
		c.Access.Authentication = true
		c.Access.Authorization = true
		c.Access.InnerClient = `{"accessKey":"node","secretKey":"node-secret"}`
	})
}

// serveUser responds to the proxy's lookup of a user that it has not cached yet.
func (f *fake) serveUser(name string, entries ...protocol.PolicyEntryInfo) {
	r := f.next(protocol.CodeAuthGetUser, "username", name, protocol.FieldAccessKey, "node")
	if !r.SignedWith(protocol.NewSecret("node-secret")) {
		f.t.Error("the proxy does not sign")
	}

	r.Reply(&protocol.Command{
		Body: protocol.Marshal(&protocol.UserInfo{
			Username: name, Password: name + "-secret", UserType: "Normal", UserStatus: "enable",
		}),
	})

	f.next(protocol.CodeAuthGetACL, "subject", "User:"+name).Reply(&protocol.Command{
		Body: protocol.Marshal(&protocol.ACLInfo{
			Subject: "User:" + name, Policies: []protocol.PolicyInfo{{PolicyType: "Custom", Entries: entries}},
		}),
	})
}

// unimplementedMethods are the part of the protocol that the proxy offers to nobody.
var unimplementedMethods = []string{"PullMessage", "UpdateOffset", "GetOffset", "QueryOffset", "SyncLiteSubscription"}

// Calls are rejected if the client does not identify itself, or lacks a permission.
func TestAccess(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startGuarded(t, f)
	nobody := dial(t, p.Addr(), "c")

	rejection := func(method string, call func(path string, response any) error) {
		t.Helper()

		var response v2.HeartbeatResponse // all begin with the status
		err := call("/"+v2.MessagingService_ServiceDesc.ServiceName+"/"+method, &response)
		if slices.Contains(unimplementedMethods, method) {
			if grpcstatus.Code(err) != codes.Unimplemented {
				t.Errorf("%s: %v, want Unimplemented", method, err)
			}
		} else if s := response.GetStatus(); err != nil || s.GetCode() != v2.Code_UNAUTHORIZED ||
			s.GetMessage() != "username cannot be null." {
			t.Errorf("%s: %v, %v", method, s, err)
		}
	}
	for _, m := range v2.MessagingService_ServiceDesc.Methods {
		rejection(m.MethodName, func(path string, response any) error {
			return nobody.conn.Invoke(t.Context(), path, &v2.HeartbeatRequest{}, response)
		})
	}

	for _, d := range v2.MessagingService_ServiceDesc.Streams {
		rejection(d.StreamName, func(path string, response any) error {
			s, err := nobody.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, path)
			if err != nil {
				return err
			}
			return errors.Join(s.SendMsg(&v2.HeartbeatRequest{}), s.CloseSend(), s.RecvMsg(response))
		})
	}

	go f.serveUser("alice", protocol.PolicyEntryInfo{Resource: "Topic:T", Actions: []string{"Pub"}, Decision: "Allow"})
	alice := dial(t, p.Addr(), "c", proxytest.Signed("alice", "alice-secret"))

	status := func(c *testClient, topic string) *v2.Status {
		t.Helper()
		response, err := c.SendMessage(t.Context(), send(message(topic, "m", nil)))
		if err != nil {
			t.Fatal(err)
		}
		return response.GetStatus()
	}
	if s := status(alice, "other"); s.GetCode() != v2.Code_UNAUTHORIZED ||
		s.GetMessage() != "User:alice has no permission to access Topic:other from 127.0.0.1, no matched policies." {
		t.Errorf("a topic of others: %v", s)
	}
	if s := status(dial(t, p.Addr(), "c", proxytest.Signed("alice", "guessed")), "T"); s.GetMessage() != "check signature failed." {
		t.Errorf("with another secret: %v", s)
	}

	go func() {
		f.next(protocol.CodeSendMessageV2, protocol.FieldAccessKey, "node").Error(protocol.RespSystemBusy, "so")
	}()

	if s := status(alice, "T"); s.GetCode() != v2.Code_TOO_MANY_REQUESTS {
		t.Errorf("a topic of hers: %v", s)
	}
}

// serveUsers responds to user lookups: it knows the user known, and fails for the user failing.
func (f *fake) serveUsers(known, failing string) {
	for {
		select {
		case r := <-f.requests:
			name := strings.TrimPrefix(firstOf(r.Fields, "username", "subject"), "User:")
			switch {
			case strings.Contains(failing, name):
				r.Error(protocol.RespSystemError, "no")
			case !strings.Contains(known, name):
				done(r)
			case r.Code == protocol.CodeAuthGetUser:
				r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.UserInfo{Username: name, Password: "secret"})})
			default:
				r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ACLInfo{Policies: []protocol.PolicyInfo{{PolicyType: "Custom"}}})})
			}
		case <-f.t.Context().Done():
			return
		}
	}
}

// A broker that was down or joined later lacks users. The ACL comes from the broker that knows the user.
func TestUserOfBrokers(t *testing.T) {
	t.Parallel()

	first := startFake(t)
	second := startFake(t)
	first.second = second.addr

	p := startProxy(t, first.addr, func(c *Config) {
		c.ClusterName = "wide"
		c.Access.Authentication = true
		c.Access.InnerClient = `{"accessKey":"node","secretKey":"node-secret"}`
	})

	long := strings.Repeat("x", maxUserName+1)
	go first.serveUsers("", "bob trent victor")
	go second.serveUsers("alice bob "+long, "mallory victor")

	for _, tc := range []struct {
		name          string
		exists, fails bool
	}{
		{"alice", true, false},
		{"bob", true, false},
		{"eve", false, false},
		{"mallory", false, false},
		{"trent", false, false},
		{"victor", false, true},
		{long, false, false}, // no broker is queried
	} {
		user, err := p.user(t.Context(), tc.name)
		if (user != nil) != tc.exists || (err != nil) != tc.fails {
			t.Errorf("%.10s: %v, %v", tc.name, user, err)
		}
		if user != nil && len(user.Policies) != 1 {
			t.Errorf("%s has the list %v", tc.name, user.Policies)
		}
	}
}

// TestAccessOfRelay: the proxy signs the allowed requests of remoting clients itself.
func TestAccessOfRelay(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startGuarded(t, f)
	invoke := func(credentials *protocol.Credentials, topic string) *protocol.Command {
		t.Helper()

		client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout, Credentials: credentials})
		defer client.Close()

		a, err := client.Invoke(t.Context(), p.RemotingAddr(),
			&protocol.Command{Code: protocol.CodeGetMaxOffset, Fields: protocol.Fields{{Key: "topic", Value: topic}}})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	if a := invoke(nil, "T"); a.Status != protocol.RespNoPermission || a.Remark != "username cannot be null." {
		t.Errorf("nobody: %+v", a)
	}

	go func() {
		f.serveUser("alice", protocol.PolicyEntryInfo{Resource: "Topic:T", Actions: []string{"Get"}, Decision: "Allow"})
		r := f.next(protocol.CodeGetMaxOffset, protocol.FieldAccessKey, "node")
		if !r.SignedWith(protocol.NewSecret("node-secret")) {
			t.Error("the proxy hands on what it did not sign")
		}
		r.Reply(&protocol.Command{Remark: "of the broker"})
	}()

	alice := &protocol.Credentials{AccessKey: "alice", SecretKey: "alice-secret"}
	if a := invoke(alice, "T"); a.Remark != "of the broker" {
		t.Errorf("alice: %+v", a)
	}
	if a := invoke(alice, "other"); a.Status != protocol.RespNoPermission {
		t.Errorf("alice, about another topic: %+v", a)
	}
}

// TestMessagesOfOthers: a consumer that sends a message back names it by its offset in the log, or
// by its queue. It gets no message that it may not read.
func TestMessagesOfOthers(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startGuarded(t, f)
	go f.serveUser("alice", protocol.PolicyEntryInfo{Resource: "Topic:T", Actions: []string{"Sub"}, Decision: "Allow"},
		protocol.PolicyEntryInfo{Resource: "Group:g", Actions: []string{"Sub"}, Decision: "Allow"})
	if _, err := p.user(t.Context(), "alice"); err != nil {
		t.Fatal(err)
	}

	client := remoting.NewClient(remoting.ClientOptions{
		Timeout: testTimeout, Credentials: &protocol.Credentials{AccessKey: "alice", SecretKey: "alice-secret"},
	})
	t.Cleanup(client.Close)
	alice := dial(t, p.Addr(), "c", proxytest.Signed("alice", "alice-secret"))
	const receipt = "0 0 0 0 0 broker-a 0 0 7"

	sentBack := func() *protocol.Command {
		return &protocol.Command{Code: protocol.CodeConsumerSendMsgBack, Fields: protocol.Fields{
			{Key: "group", Value: "g"}, {Key: "offset", Value: "7"}, {Key: "delayLevel", Value: "0"}, {Key: "bname", Value: "broker-a"},
		}}
	}

	for topic, want := range map[string]string{"T": "of the broker", "other": "User:alice has no permission to access Topic:other"} {
		for name, sendBack := range map[string]func() (string, error){
			"remoting": func() (string, error) {
				a, err := client.Invoke(t.Context(), p.RemotingAddr(), sentBack())
				if err != nil {
					return "", err
				}
				return a.Remark, nil
			},
			"gRPC": func() (string, error) {
				a, err := alice.ForwardMessageToDeadLetterQueue(t.Context(),
					&v2.ForwardMessageToDeadLetterQueueRequest{Topic: named("T"), Group: named("g"), ReceiptHandle: receipt})
				return a.GetStatus().GetMessage(), err
			},
		} {
			go func() {
				f.next(protocol.CodeViewMessageByID, "offset", "7").Reply(&protocol.Command{
					Body: protocol.AppendMessage(nil, &protocol.Message{Topic: topic}),
				})
				if topic == "T" {
					f.next(protocol.CodeConsumerSendMsgBack, "offset", "7").Error(protocol.RespSystemError, "of the broker")
				}
			}()

			if got, err := sendBack(); err != nil || !strings.Contains(got, want) {
				t.Errorf("%s, a message of %s: %q, %v", name, topic, got, err)
			}
		}
	}

	route := func() (fetched time.Time, asking bool) {
		p.routes.mu.Lock()
		defer p.routes.mu.Unlock()
		e := p.routes.entries["broker-a"]
		return e.fetched, e.loading != nil
	}

	before, _ := route()
	go func() {
		f.next(protocol.CodeViewMessageByID, "offset", "7").Error(protocol.RespServiceNotAvailable, "no master any more")
	}()

	back, err := client.Invoke(t.Context(), p.RemotingAddr(), sentBack())
	if after, asking := route(); err != nil || back.Status != protocol.RespSystemError || (!asking && !after.After(before)) {
		t.Errorf("a broker that is no master any more: %+v, %v; the old route stays", back, err)
	}

	a, err := alice.ChangeInvisibleDuration(t.Context(),
		&v2.ChangeInvisibleDurationRequest{Topic: named("other"), Group: named("g"), ReceiptHandle: receipt})
	if err != nil || a.GetStatus().GetCode() != v2.Code_UNAUTHORIZED {
		t.Errorf("a message of another topic is postponed: %v, %v", a, err)
	}
}

// The official Go client for gRPC keeps the headers of a failed attempt, and adds those of its retry after them.
func TestRetryIsSignedByItsLastHeaders(t *testing.T) {
	const header = "MQv2-HMAC-SHA1 Credential=shop//Rocketmq, SignedHeaders=x-mq-date-time, Signature="
	signature, err := signatureFromMetadata(metadata.Pairs(
		"x-mq-date-time", "20250101T000000Z", "authorization", header+"01",
		"x-mq-date-time", "20250101T000003Z", "authorization", header+"02",
	))
	if err != nil {
		t.Fatal(err)
	}

	if signature.User != "shop" || signature.Text != "20250101T000003Z" || !slices.Equal(signature.Sum, []byte{2}) {
		t.Errorf("the signature is %+v", signature)
	}
}
