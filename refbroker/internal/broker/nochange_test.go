package broker

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestNoOpRequestsFail: requests that cannot have their effect do not report success.
func TestNoOpRequestsFail(t *testing.T) {
	t.Parallel()
	p := startPeer(t, func(c *Config) { c.EnableLmq = true })
	p.Send("T", 0, "m", "")
	p.MustCall(protocol.CodeAuthCreateUser, fields("username", "ann"), &protocol.UserInfo{Password: "1"})
	acl := func(policy string, resources ...string) *protocol.ACLInfo {
		list := &protocol.ACLInfo{Subject: "User:ann", Policies: []protocol.PolicyInfo{{PolicyType: policy}}}
		for _, r := range resources {
			list.Policies[0].Entries = append(list.Policies[0].Entries, protocol.PolicyEntryInfo{Resource: r, Actions: []string{"Pub"}, Decision: "Deny"})
		}
		return list
	}
	p.MustCall(protocol.CodeAuthCreateACL, nil, acl("Default", "Topic:a", "Topic:b"))
	p.MustCall(protocol.CodeAuthDeleteACL, fields("subject", "User:ann", "resource", "Topic:a"), nil) // as Java's mqadmin sends it
	ann, _ := p.b.User(t.Context(), "ann")
	if left := ann.Policies[0].Entries; len(left) != 1 {
		t.Errorf("entries of the default policy after one of two was deleted: %v", left)
	}
	light := protocol.NewSubscriptionGroupConfig("%LMQ%g")
	for _, tt := range []struct {
		code protocol.RequestCode
		f    protocol.Fields
		body any
	}{
		{protocol.CodeAuthDeleteACL, fields("subject", "User:ann", "resource", "Topic:c"), nil},
		{protocol.CodeAuthDeleteACL, fields("subject", "User:ann", "resource", "Topic:b", "policyType", "Custom"), nil},
		{protocol.CodeAuthDeleteUser, fields("username", "anne"), nil},
		{protocol.CodeAuthCreateACL, nil, acl("Fallback", "Topic:a")},
		{protocol.CodeAuthCreateACL, nil, acl("", "Topic:*-secret")},
		{protocol.CodeAuthCreateACL, nil, acl("", "Topic:app-*-public*")},
		{protocol.CodeAuthCreateACL, nil, acl("", "Topic:")},
		{protocol.CodeUpdateBrokerConfig, nil, []byte("fileReservedTimes=1\n")},
		{protocol.CodeCloneGroupOffset, fields("srcGroup", "typo", "destGroup", "g", "topic", "T"), nil},
		{protocol.CodeInvokeBrokerToResetOffset, fields("topic", "T", "group", "TOOLS_CONSUMER", "timestamp", "0", "queueId", "99", "offset", "0"), nil},
		{protocol.CodeResetMasterFlushOffset, fields("masterFlushOffset", "5"), nil},
		{protocol.CodeUpdateColdDataFlowCtrConfig, nil, []byte("g=many\n")},
		{protocol.CodeRemoveColdDataFlowCtrConfig, nil, []byte("typo")},
		{protocol.CodeSetMessageRequestMode, nil, &protocol.MessageRequestMode{Topic: "typo", ConsumerGroup: "g", Mode: "POP"}},
		{protocol.CodeSetMessageRequestMode, nil, &protocol.MessageRequestMode{Topic: "T", ConsumerGroup: "no group", Mode: "POP"}},
		{protocol.CodeSetMessageRequestMode, nil, &protocol.MessageRequestMode{Topic: "T", ConsumerGroup: "g", Mode: "PUSH"}},
		{protocol.CodeUpdateAndCreateTopic, fields("topic", "%LMQ%t", "readQueueNums", "4", "writeQueueNums", "4", "perm", "6"), nil},
		{protocol.CodeUpdateAndCreateSubscriptionGroup, nil, &light},
	} {
		if got := p.Call(tt.code, tt.f, tt.body); got.Status == protocol.RespSuccess || got.Remark == "" {
			t.Errorf("%s %v %+v: code %d %q", tt.code.Name(), tt.f, tt.body, got.Status, got.Remark)
		}
	}
}
