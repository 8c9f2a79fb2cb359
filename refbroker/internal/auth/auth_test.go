package auth

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
)

// entry is "Allow Pub,Sub Topic:a* 10.0.0.0/8", the last part if need be.
func entry(text string) protocol.PolicyEntryInfo {
	parts := strings.Fields(text)
	e := protocol.PolicyEntryInfo{Decision: parts[0], Actions: strings.Split(parts[1], ","), Resource: parts[2]}
	if len(parts) > 3 {
		e.SourceIPs = strings.Split(parts[3], ",")
	}
	return e
}

// policies returns the entries before "default" as the first policy, and those after it
// as the other.
func policies(entries ...string) []protocol.PolicyInfo {
	all := []protocol.PolicyInfo{{}, {PolicyType: "default"}}
	at := 0
	for _, text := range entries {
		if text == "default" {
			at = 1
			continue
		}
		all[at].Entries = append(all[at].Entries, entry(text))
	}

	return all
}

func openUsers(t *testing.T) *Users {
	t.Helper()
	u := new(Users)
	if err := u.Load(filepath.Join(t.TempDir(), "users.json")); err != nil {
		t.Fatal(err)
	}
	return u
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// signedBy returns a command as a node gets it from a client with a password like its name.
func signedBy(name string, c protocol.Command) *protocol.Command {
	if name == "" {
		return &c
	}
	c = (&protocol.Credentials{AccessKey: name, SecretKey: name + "-secret"}).Sign(c)
	return &c
}

func gateOf(t *testing.T, u *Users, s Settings) *Gate {
	t.Helper()
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	return NewGate(&s, "C", func(_ context.Context, name string) (*User, error) { return u.Find(name), nil },
		slog.New(slog.DiscardHandler))
}

var here = netip.MustParseAddr("10.1.2.3")

func fields(kv ...string) protocol.Fields {
	var f protocol.Fields
	for pair := range slices.Chunk(kv, 2) {
		f = append(f, protocol.Field{Key: pair[0], Value: pair[1]})
	}
	return f
}

// TestPrecedence: which entry counts does not depend on the order in which they were made.
func TestPrecedence(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		entries []string
		allowed string // topics
		denied  string
	}{
		{[]string{"Allow Pub *", "Deny Pub Topic:*", "Allow Pub Topic:test*", "Deny Pub Topic:test-1"}, "test-2 test", "test-1 other"},
		{[]string{"Deny Pub *", "Allow Pub Topic:a"}, "a", "b"},
		{[]string{"Deny Pub Topic:a", "Allow All Topic:a*"}, "ab", "a b"},
		{[]string{"Allow Pub Topic:order*", "Deny Pub Topic:order-secret*"}, "order order-1", "order-secret order-secret-1 other"},
		{[]string{"Deny Pub Topic:order*", "Allow Pub Topic:order-open*"}, "order-open", "order"},
		{[]string{"Allow Sub Topic:a", "Allow Pub Topic:b", "Allow Get,Pub Topic:c"}, "b c", "a"},
		{[]string{"Allow Pub Topic:a", "default", "Deny Pub Topic:a", "Allow Pub Topic:*"}, "a b", ""},
		{[]string{"Deny Pub Topic:*", "default", "Allow Pub Topic:a"}, "", "a"},
		{[]string{"Allow Pub Topic:a 10.0.0.0/8", "Allow Pub Topic:b 10.1.2.4,192.168.0.0/16", "Allow Pub Topic:c 10.1.2.3"},
			"a c", "b"},
		{[]string{"Deny Pub Topic:a 10.0.0.0/8", "Allow Pub Topic:*"}, "b", "a"},
		{[]string{"Allow Pub Group:a", "Allow Pub Cluster:*"}, "", "a"},
		{nil, "", "a"},
	} {
		for range 2 {
			u := openUsers(t)
			must(t, u.Create(protocol.UserInfo{Username: "alice", Password: "alice-secret"}))

			at := slices.Index(tt.entries, "default")
			for i, text := range tt.entries { // one by one, as with mqadmin
				if all := policies(text); i > at && at >= 0 {
					must(t, u.Grant("User:alice", policies("default", text)))
				} else if text != "default" {
					must(t, u.Grant("User:alice", all))
				}
			}

			for _, topic := range strings.Fields(tt.allowed) {
				if err := u.Find("alice").authorize("alice", []Permission{Publish(topic)}, here); err != nil {
					t.Errorf("%q: %v", tt.entries, err)
				}
			}

			for _, topic := range strings.Fields(tt.denied) {
				if u.Find("alice").authorize("alice", []Permission{Publish(topic)}, here) == nil {
					t.Errorf("%q: %s is allowed", tt.entries, topic)
				}
			}

			if at < 0 {
				slices.Reverse(tt.entries)
			}
		}
	}
}

// TestActions: each of them has its own entry, and a request may need any of several.
func TestActions(t *testing.T) {
	t.Parallel()

	u := openUsers(t)
	must(t, u.Create(protocol.UserInfo{Username: "alice", Password: "1"}),
		u.Grant("User:alice",
			policies("Allow Sub,Get Topic:a*", "Deny Pub,Update Topic:a-read", "Deny All Topic:a-none", "Deny Sub,Get Topic:a-1")))

	for topic, want := range map[string]string{
		"a": "Sub|Get Pub|Sub|Get Sub|Update", "a-read": "Sub|Get Pub|Sub|Get Sub|Update", "a-none": "", "a-1": "",
	} {
		var got []string
		for text, acts := range map[string]action{
			"Pub": actPub, "Sub|Get": actSub | actGet, "Pub|Sub|Get": actPub | actSub | actGet, "Sub|Update": actSub | actUpdate,
		} {
			if u.Find("alice").authorize("alice", []Permission{{topicKind, topic, acts}}, here) == nil {
				got = append(got, text)
			}
		}

		all := strings.Fields(want)
		slices.Sort(got)
		if !slices.Equal(got, slices.Sorted(slices.Values(all))) {
			t.Errorf("%s: %q, want %q", topic, got, want)
		}
	}
}

// TestReadMessage: to get a message, a user needs the right to read the topic that it is in, or
// the one that it is for.
func TestReadMessage(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ topic, real, group, want string }{
		{"T", "", "", "Topic:T"}, {"T", "other", "g", "Topic:T"}, {"%DLQ%g", "", "g", "Topic:%DLQ%g"}, {"%RETRY%h", "", "g", "Group:h"},
		{"%RETRY%g_T", "", "g", "Topic:T"}, {"%RETRY%h_T", "", "h", "Group:h_T"}, {protocol.TopicSchedule, "T", "",
			"Topic:T"}, {protocol.TopicSchedule, "%RETRY%g", "", "Group:g"},
		{protocol.TopicHalf, "T", "", "Topic:T"}, {"rmq_sys_wheel_timer", "T", "", "Topic:T"}, {"rmq_sys_wheel_timer", "", "",
			"Topic:rmq_sys_wheel_timer"},
	} {
		m := protocol.Message{Topic: tt.topic}
		if tt.real != "" {
			m.Properties = protocol.SetProperty("", protocol.PropRealTopic, tt.real)
		}
		if tt.group == "g" {
			m.Properties = protocol.SetProperty(m.Properties, protocol.PropFirstPopTime, "1")
		}
		if n := ReadMessage(&m, tt.group); n.resource() != tt.want {
			t.Errorf("%+v: %s", tt, n.resource())
		}
	}
}

// TestReadMessageInSharedRetryTopic: a message of group a_b and topic c does not pass for one of group a and topic b_c.
func TestReadMessageInSharedRetryTopic(t *testing.T) {
	t.Parallel()
	m := protocol.Message{Topic: "%RETRY%a_b_c", Properties: "1ST_POP_TIME\x011\x02ORIGIN_GROUP\x01a_b"}
	for group, want := range map[string]string{"a_b": "Topic:c", "a": "Group:a_b_c"} {
		if n := ReadMessage(&m, group); n.resource() != want {
			t.Errorf("group %s needs %s, want %s", group, n.resource(), want)
		}
	}
}

// Each rejection is logged once a minute, with the number of those that were suppressed.
func TestRejectionLog(t *testing.T) {
	t.Parallel()

	var out bytes.Buffer
	l := rejectionLog{log: slog.New(slog.NewTextHandler(&out, nil)), entries: map[rejectionKey]rejectionEntry{}}
	now := time.Unix(0, 0)
	for range 3 {
		l.add(now, "alice", here, "a")
		l.add(now, "alice", here, "b")
		l.add(now, "alice", here.Next(), "a")
	}

	if got := strings.Count(out.String(), "\n"); got != 3 {
		t.Errorf("%d lines:\n%s", got, out.String())
	}

	out.Reset()
	l.add(now.Add(rejectionLogInterval), "alice", here, "a")
	if want := "user=alice from=10.1.2.3 reason=a suppressed=2\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("%s, want %s", out.String(), want)
	}

	for i := range 2 * maxRejections {
		l.add(now.Add(rejectionLogInterval), fmt.Sprint(i, strings.Repeat("x", 1000)), here, "a")
	}

	if len(l.entries) != maxRejections || strings.Contains(out.String(), strings.Repeat("x", maxLoggedBytes)) {
		t.Errorf("%d are remembered", len(l.entries))
	}
}

// Requests are allowed, or rejected in the words of Java's broker.
func TestGate(t *testing.T) {
	t.Parallel()

	u := openUsers(t)
	for _, name := range []string{"alice", "off", "root"} {
		must(t, u.Create(protocol.UserInfo{Username: name, Password: name + "-secret"}))
	}

	must(t, u.Update(protocol.UserInfo{Username: "off", UserStatus: "DISABLE"}),
		u.Update(protocol.UserInfo{Username: "root", UserType: "super"}),
		u.Grant("user:alice", policies("Allow Pub Topic:T", "Deny Pub Topic:D", "Allow Sub Group:g", "Allow All Topic:rmq_sys*")))
	proven := Settings{Authentication: true, AuthenticationWhitelist: "26, 105"}
	asked := Settings{Authorization: true, AuthorizationWhitelist: "10"}
	both := Settings{Authentication: true, Authorization: true}

	send := func(topic string) protocol.Command {
		return protocol.Command{Code: protocol.CodeSendMessageV2, Version: protocol.Version, Fields: fields("b", topic)}
	}

	stolen := signedBy("alice", send("T"))
	stolen.Body = []byte("other")

	for _, tt := range []struct {
		settings Settings
		cmd      *protocol.Command
		want     string
	}{
		{proven, signedBy("alice", send("other")), ""},
		{proven, signedBy("", send("T")), "username cannot be null."},
		{proven, signedBy("nobody", send("T")), "User:nobody is not found."},
		{proven, signedBy("off", send("T")), "User:off is disabled."},
		{proven, stolen, "check signature failed."},
		{proven, &protocol.Command{Code: protocol.CodeGetBrokerConfig}, ""},
		{both, signedBy("alice", send("T")), ""},
		{both, signedBy("root", send("other")), ""},
		{both, signedBy("alice", send("other")),
			"User:alice has no permission to access Topic:other from 10.1.2.3, no matched policies."},
		{both, signedBy("alice", send("D")), "User:alice has no permission to access Topic:D from 10.1.2.3, the decision is deny."},
		{both, signedBy("alice", send("rmq_sys_TRACE_DATA_cn")), ""},
		{both, signedBy("root", send("rmq_sys_wheel_timer")), ""},
		{both, signedBy("alice", send("rmq_sys_wheel_timer")),
			"User:alice has no permission to access Topic:rmq_sys_wheel_timer from 10.1.2.3, only super users send there."},
		{both, signedBy("alice", protocol.Command{Code: protocol.CodeGetBrokerConfig}), ""},
		{both, signedBy("alice", protocol.Command{Code: protocol.CodeHeartBeat, Body: []byte("{")}),
			"parse authorization context error."},
		{asked, signedBy("", send("T")), "Authorization failed. Please verify your access rights and try again."},
		{asked, &protocol.Command{Code: protocol.CodeSendMessageV2, Fields: fields("b", "T", "AccessKey", "alice")}, ""},
		{asked, &protocol.Command{Code: protocol.CodeSendMessage, Fields: fields("topic", "other")}, ""},
	} {
		got := ""
		if err := gateOf(t, u, tt.settings).Check(t.Context(), tt.cmd, here); err != nil {
			got = err.Error()
		}
		if got != tt.want {
			t.Errorf("%s %v: %q, want %q", tt.cmd.Code.Name(), tt.cmd.Fields, got, tt.want)
		}
	}

	if NewGate(&Settings{}, "C", nil, nil) != nil {
		t.Error("there is a gate though nobody wants one")
	}
}

// TestPermissions has a request for each way of naming resources.
func TestPermissions(t *testing.T) {
	t.Parallel()

	body := func(v any) []byte { return protocol.Marshal(v) }
	for _, tt := range []struct {
		code   protocol.RequestCode
		fields protocol.Fields
		body   []byte
		want   string
	}{
		{protocol.CodeSendMessage, fields("topic", "T"), nil, "Pub Topic:T"},
		{protocol.CodeSendBatchMessage, fields("a", "p", "b", "%RETRY%g"), nil, "Sub Group:g"},
		{protocol.CodeSendReplyMessage, fields("topic", "T", "b", "C_REPLY_TOPIC"), nil, "Pub Topic:T"},
		{protocol.CodeSendReplyMessageV2, fields("b", "C_REPLY_TOPIC"), nil, ""},
		{protocol.CodeSendReplyMessageV2, fields("topic", "C_REPLY_TOPIC"), nil, "Pub Topic:"},
		{protocol.CodeSendReplyMessageV2, fields("b", "tenant_REPLY_TOPIC"), nil, "Pub Topic:tenant_REPLY_TOPIC"},
		{protocol.CodeSendMessageV2, fields("b", "T", "i", "INNER_MULTI_DISPATCH\x01%LMQ%a,%LMQ%b"), nil,
			"Pub Topic:T; Pub Topic:%LMQ%a; Pub Topic:%LMQ%b"},
		{protocol.CodeSendMessage, fields("topic", "%RETRY%g", "properties", "INNER_MULTI_DISPATCH\x01%LMQ%a"), nil, "Sub Group:g"},
		{protocol.CodeEndTransaction, nil, nil, ""},
		{protocol.CodePullMessage, fields("consumerGroup", "g", "topic", "%RETRY%g_h"), nil, "Sub Group:g; Sub Group:g_h"},
		{protocol.CodePopMessage, fields("consumerGroup", "g", "topic", "%RETRY%h+T"), nil, "Sub Group:g; Sub Group:h"},
		{protocol.CodeGetRouteInfoByTopic, fields("topic", "C_REPLY_TOPIC"), nil, ""},
		{protocol.CodeGetRouteInfoByTopic, fields("topic", protocol.TopicAutoCreate), nil, ""},
		{protocol.CodeQueryAssignment, nil, body(&protocol.QueryAssignmentBody{ConsumerGroup: "g", Topic: "T"}),
			"Sub Group:g; Sub Topic:T"},
		{protocol.CodePullMessage, fields("consumerGroup", "g", "topic", "T"), nil, "Sub Group:g; Sub Topic:T"},
		{protocol.CodeLitePullMessage, fields("consumerGroup", "g", "topic", "%RETRY%other"), nil, "Sub Group:g; Sub Group:other"},
		{protocol.CodeAckMessage, fields("consumerGroup", "g", "topic", "%RETRY%g_T"), nil, "Sub Group:g; Sub Topic:T"},
		{protocol.CodeAckMessage, fields("consumerGroup", "g", "topic", "%RETRY%g+T"), nil, "Sub Group:g; Sub Topic:T"},
		{protocol.CodeGetRouteInfoByTopic, fields("topic", "%RETRY%g"), nil, "Sub,Get Group:g"},
		{protocol.CodeGetRouteInfoByTopic, fields("topic", "T"), nil, "Pub,Sub,Get Topic:T"},
		{protocol.CodeQueryConsumerOffset, fields("consumerGroup", "g"), nil, "Sub,Get Group:g; Sub,Get Topic:"},
		{protocol.CodeGetConsumeStats, fields("consumerGroup", "g", "topicList", "A;B;"), nil, "Get Group:g; Get Topic:A; Get Topic:B"},
		{protocol.CodeQueryCorrectionOffset, fields("filterGroups", "a,b", "compareGroup", "c", "topic", "T"), nil,
			"Get Group:a; Get Group:b; Get Group:c; Get Topic:T"},
		{protocol.CodeUnregisterClient, fields("producerGroup", "p"), nil, ""},
		{protocol.CodeAuthListUser, nil, nil, "Get Cluster:C"},
		{protocol.CodeUpdateBrokerConfig, nil, nil, "Update Cluster:C"},
		{protocol.CodeGetBrokerRuntimeInfo, nil, nil, ""},
		{protocol.CodeHeartBeat, nil, body(&protocol.HeartbeatData{ConsumerDataSet: []protocol.ConsumerData{
			{GroupName: "g", SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "T"}, {Topic: "%RETRY%g"}}},
		}}), "Sub Group:g; Sub Topic:T; Sub Group:g"},
		{protocol.CodeUnlockBatchMQ, nil,
			body(&protocol.LockBatchBody{ConsumerGroup: "g", MQSet: []protocol.MessageQueue{{Topic: "T"}}}), "Sub Group:g; Sub Topic:T"},
		{protocol.CodeBatchAckMessage, nil,
			body(&protocol.BatchAckBody{Acks: []protocol.BatchAck{{ConsumerGroup: "g", Topic: "T"}}}), "Sub Group:g; Sub Topic:T"},
		{protocol.CodeUpdateAndCreateTopicList, nil,
			body(&protocol.TopicConfigList{TopicConfigList: []protocol.TopicConfig{{TopicName: "T"}}}), "Create Topic:T"},
		{protocol.CodeUpdateAndCreateSubscriptionGroup, nil, body(&protocol.SubscriptionGroupConfig{GroupName: "g"}), "Create Group:g"},
		{protocol.CodeUpdateAndCreateSubscriptionGroupList, nil,
			body(&protocol.SubscriptionGroupList{GroupConfigList: []protocol.SubscriptionGroupConfig{{GroupName: "g"}}}),
			"Create Group:g"},
	} {
		required, err := appendPermissions(nil, &protocol.Command{Code: tt.code, Fields: tt.fields, Body: tt.body}, "C")
		var got []string
		for i := range required {
			var names []string
			for bit, name := range actions {
				if required[i].actions&(1<<bit) != 0 {
					names = append(names, name)
				}
			}
			got = append(got, strings.Join(names, ",")+" "+required[i].resource())
		}

		if all := strings.Join(got, "; "); all != tt.want || err != nil {
			t.Errorf("%s %v needs %q, want %q, %v", tt.code.Name(), tt.fields, all, tt.want, err)
		}
	}
}

// TestChanges makes the changes that administrators can make, and reads them from the file again.
func TestChanges(t *testing.T) {
	t.Parallel()

	u := openUsers(t)
	must(t, u.Create(protocol.UserInfo{Username: "a", Password: "1", UserType: "normal"}),
		u.Create(protocol.UserInfo{Username: "b", Password: "1", UserType: "SUPER"}),
		u.Update(protocol.UserInfo{Username: "a", Password: "2"}),
		u.Grant("User:a", policies("allow sub,PUB topic:T", "Allow Sub Group:g* 10.0.0.1")), u.Grant("User:a",
			policies("Deny All Topic:T", "default", "Allow Get *")),
		u.Grant("User:b", policies("Allow Pub Topic:*")), u.Revoke("User:b", "", ""), u.Revoke("User:a", "Custom", "Group:g*"))

	want := []Account{
		{protocol.UserInfo{Username: "a", Password: "2", UserType: "Normal", UserStatus: "enable"}, []protocol.PolicyInfo{
			{PolicyType: "Custom", Entries: []protocol.PolicyEntryInfo{entry("Deny All Topic:T")}}, {PolicyType: "Default",
				Entries: []protocol.PolicyEntryInfo{entry("Allow Get *")}},
		}},
		{protocol.UserInfo{Username: "b", Password: "1", UserType: "Super", UserStatus: "enable"}, nil},
	}

	again := new(Users)
	must(t, again.Load(u.path))

	for _, users := range []*Users{u, again} {
		var got []Account
		for _, user := range users.List("") {
			got = append(got, user.Account)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	}

	if info, err := os.Stat(u.path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others may read the passwords: %v, %v", info.Mode(), err)
	}
	if others, err := os.ReadDir(filepath.Dir(u.path)); err != nil || len(others) != 2 {
		t.Errorf("files left over: %v, %v", others, err)
	}
	if lists := u.ACLs("r:a", "Topic"); len(lists) != 1 || len(lists[0].Policies) != 1 || len(u.ACLs("", "Group")) != 0 ||
		len(u.ACLs("b", "")) != 0 || len(u.ACLs("", "User")) != 0 {
		t.Errorf("lists %+v", lists)
	}

	for want, err := range map[string]error{
		"The user is existed":                 u.Create(protocol.UserInfo{Username: "a", Password: "1"}),
		"password can not be blank":           u.Create(protocol.UserInfo{Username: "c"}),
		"The user is not exist":               u.Update(protocol.UserInfo{Username: "c"}),
		"root is not Super or Normal":         u.Create(protocol.UserInfo{Username: "c", Password: "1", UserType: "root"}),
		"disabled is not enable or disable":   u.Update(protocol.UserInfo{Username: "a", UserStatus: "disabled"}),
		"The subject of User:c is not exist.": u.Grant("User:c", policies("Allow Pub Topic:*")),
		"The subject is null.":                u.Grant("Role:c", policies("Allow Pub Topic:*")),
		"The policies is empty.":              u.Grant("User:a", nil),
		"The resource is null.":               u.Grant("User:a", policies("Allow Pub T")),
		"The actions is empty.":               u.Grant("User:a", policies("Allow Send Topic:T")),
		"Pub,Send has an unknown action.":     u.Grant("User:a", policies("Deny Pub,Send Topic:T")),
		"The actions can not be Any.":         u.Grant("User:a", policies("Allow Any Topic:T")),
		"The source ip is invalid.":           u.Grant("User:a", policies("Allow Pub Topic:T 10.0.0")),
		"The decision is null or illegal.":    u.Grant("User:a", policies("Perhaps Pub Topic:T")),
		"The acl is not exist.":               u.Revoke("User:b", "", ""),
		"T is not a resource such as Topic:a": u.Revoke("User:a", "", "T"),
		"The subject is not exist.":           u.Revoke("User:c", "", ""),
		"username can not be blank":           u.Delete(" "),
	} {
		if err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}

	must(t, u.Delete("a"))
	if u.Find("a") != nil {
		t.Error("a is still there")
	}
	if user, err := NewUser(Account{UserInfo: protocol.UserInfo{Username: "a"}}); err == nil {
		t.Errorf("anybody may sign as %+v", user)
	}
	if err := os.WriteFile(u.path, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}

	must(t, new(Users).Load(u.path)) // from the .bak

	for _, path := range []string{u.path, u.path + ".bak"} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, info, err)
		}
		must(t, os.WriteFile(path, []byte("{"), 0o600))
	}

	if err := new(Users).Load(u.path); err == nil || !strings.Contains(err.Error(), "repair one of them") {
		t.Errorf("a file that cannot be read: %v", err)
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()

	const java = "org.apache.rocketmq.auth.authentication."
	for want, s := range map[string]Settings{
		"": {AuthenticationProvider: java + "provider.DefaultAuthenticationProvider",
			AuthenticationMetadata: java + "provider.LocalAuthenticationMetadataProvider",
			AuthenticationStrategy: java + "strategy.StatefulAuthenticationStrategy",
			AuthorizationMetadata:  "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider"},
		"authenticationStrategy is com.example.Own":  {AuthenticationStrategy: "com.example.Own"},
		"initAuthenticationUser cannot be used":      {InitUser: `{"username":"u"}`},
		"innerClientAuthenticationCredentials canno": {NodeSettings: NodeSettings{InnerClient: `accessKey`}},
	} {
		if err := s.Check(); (err == nil) != (want == "") || (err != nil && !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestCreateInitial makes the users of the settings and of ACL 1.0, once.
func TestCreateInitial(t *testing.T) {
	t.Parallel()

	u := openUsers(t)
	home := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(home, "conf", "acl"), 0o755),
		os.WriteFile(filepath.Join(home, "conf", "plain_acl.yml"), []byte(`
globalWhiteRemoteAddresses: [10.0.0.1]
accounts:
  - {accessKey: old, secretKey: "12345678", whiteRemoteAddress: "", admin: false,
     defaultTopicPerm: DENY, defaultGroupPerm: SUB, topicPerms: [a=DENY, b=PUB|SUB], groupPerms: [g=SUB]}
`), 0o644), os.WriteFile(filepath.Join(home, "conf", "acl", "more.yml"),
			[]byte("accounts:\n- {accessKey: chief, secretKey: abc, admin: true}\n- {accessKey: root, secretKey: other}\n"+
				"- {accessKey: 0042, secretKey: 01234567}\n"), 0o644))

	// These values are written as loosely as Java reads them.
	s := &Settings{
		InitUser:     `{'username':'root',"password":1234}`,
		NodeSettings: NodeSettings{InnerClient: `{accessKey:"inner","secretKey":"hush"}`}, Migrate: true,
	}
	for range 2 {
		must(t, u.CreateInitial(s, home))
	}

	var got []string
	for _, user := range u.List("") {
		got = append(got, user.Username+" "+user.Password+" "+user.UserType)
	}

	if want := []string{"0042 01234567 Normal", "chief abc Super", "inner hush Super", "old 12345678 Normal",
		"root 1234 Super"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}

	want := []protocol.PolicyInfo{
		{PolicyType: "Custom",
			Entries: []protocol.PolicyEntryInfo{entry("Deny All Topic:a"), entry("Allow Pub,Sub Topic:b"), entry("Allow Sub Group:g")}},
		{PolicyType: "Default", Entries: []protocol.PolicyEntryInfo{entry("Deny All Topic:*"), entry("Allow Sub Group:*")}},
	}
	if diff := cmp.Diff(want, u.Find("old").Policies); diff != "" {
		t.Error(diff)
	}
}
