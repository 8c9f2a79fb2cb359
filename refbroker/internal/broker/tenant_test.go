package broker

import (
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// tenant creates a user and returns a peer that signs as that user. Each entry has the form
// "Allow Pub,Sub Topic:a".
func (p *peer) tenant(name string, entries ...string) *peer {
	p.t.Helper()
	var policy protocol.PolicyInfo
	for _, text := range entries {
		parts := strings.Fields(text)
		policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{Decision: parts[0], Actions: strings.Split(parts[1], ","), Resource: parts[2]})
	}
	root := p.as("root")
	root.ok(protocol.CodeAuthCreateUser, fields("username", name), &protocol.UserInfo{Password: name + "-secret"})
	root.ok(protocol.CodeAuthCreateACL, fields("subject", "User:"+name), &protocol.AclInfo{Policies: []protocol.PolicyInfo{policy}})
	return p.as(name)
}

// joinProducers adds the peer to producer group P. The channel gets the headers of the transaction checks that it receives.
func (p *peer) joinProducers(clientID string) <-chan protocol.Fields {
	p.t.Helper()
	checks := make(chan protocol.Fields, 100)
	p.c.Handle(protocol.CodeCheckTransactionState, func(r *remoting.Request) {
		checks <- r.Fields
		r.Ignore()
	})
	p.ok(protocol.CodeHeartBeat, nil, &protocol.HeartbeatData{ClientID: clientID, ProducerDataSet: []protocol.ProducerData{{GroupName: "P"}}})
	return checks
}

// askAbout sends a transaction check for a half message, as the periodic check does.
func (p *peer) askAbout(h protocol.SendMessageResponse) {
	p.t.Helper()
	var half protocol.Message
	if err := p.b.transactions.lookHalf(p.place(h), &half); err != nil {
		p.t.Fatal(err)
	}
	p.b.askProducer(&half)
}

// TestCheckedTransactionNeedsOnlyPub: Java's producer copies the topic of a check into its
// END_TRANSACTION. That is the real topic here, and the half topic if a Java broker has asked.
func TestCheckedTransactionNeedsOnlyPub(t *testing.T) {
	t.Parallel()
	p := startPeer(t, guarded)
	alice := p.tenant("alice", "Allow Pub Topic:pay")
	checks := alice.joinProducers("alice")
	first, second := alice.half("pay", "first"), alice.half("pay", "second")
	p.askAbout(first)
	topic, _ := (<-checks).Get("topic")
	if topic != "pay" {
		t.Errorf("the check names topic %q, want pay", topic)
	}
	commit := func(h protocol.SendMessageResponse, topic string) {
		f := append(endFields("P", h.QueueOffset, p.place(h), protocol.SysFlagCommit, true), fields("topic", topic)...)
		alice.ok(protocol.CodeEndTransaction, f, nil)
	}
	commit(first, topic)
	commit(second, protocol.TopicHalf)
	p.as("root").until("pay", 2)
}
