package broker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// tenant creates a user and returns a client that signs as that user. Each entry has the form
// "Allow Pub,Sub Topic:a".
func (p *connectedBroker) tenant(name string, entries ...string) *connectedBroker {
	p.T.Helper()
	var policy protocol.PolicyInfo
	for _, text := range entries {
		parts := strings.Fields(text)
		policy.Entries = append(policy.Entries,
			protocol.PolicyEntryInfo{Decision: parts[0], Actions: strings.Split(parts[1], ","), Resource: parts[2]})
	}

	root := p.as("root")
	root.MustCall(protocol.CodeAuthCreateUser, fields("username", name), &protocol.UserInfo{Password: name + "-secret"})
	root.MustCall(protocol.CodeAuthCreateACL, fields("subject", "User:"+name),
		&protocol.ACLInfo{Policies: []protocol.PolicyInfo{policy}})
	return p.as(name)
}

// joinProducers adds the client to producer group P. The channel gets the headers of the transaction checks that it receives.
func (p *connectedBroker) joinProducers(clientID string) <-chan protocol.Fields {
	p.T.Helper()
	checks := make(chan protocol.Fields, 100)
	p.Conn.Handle(protocol.CodeCheckTransactionState, func(r *remoting.Request) {
		checks <- r.Fields
		r.Ignore()
	})

	p.MustCall(protocol.CodeHeartBeat, nil,
		&protocol.HeartbeatData{ClientID: clientID, ProducerDataSet: []protocol.ProducerData{{GroupName: "P"}}})
	return checks
}

// sendCheck sends a transaction check for a half message, as the periodic check does.
func (p *connectedBroker) sendCheck(h protocol.SendMessageResponseHeader) {
	p.T.Helper()
	var half protocol.Message
	err := p.b.store.Lookup(p.physicalOffset(h), func(record []byte) error {
		_, err := protocol.DecodeMessage(slices.Clone(record), &half)
		return err
	})
	if err != nil {
		p.T.Fatal(err)
	}

	p.b.txn.CheckProducer(&half)
}

// TestCheckedTransactionNeedsOnlyPub: Java's producer copies the topic of a check into its
// END_TRANSACTION. That is the real topic here, and the half topic if a Java broker has asked.
func TestCheckedTransactionNeedsOnlyPub(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	alice := p.tenant("alice", "Allow Pub Topic:pay")
	checks := alice.joinProducers("alice")
	first := alice.sendHalf("pay", "first")
	second := alice.sendHalf("pay", "second")
	p.sendCheck(first)
	topic, _ := (<-checks).Get("topic")
	if topic != "pay" {
		t.Errorf("the check names topic %q, want pay", topic)
	}

	commit := func(h protocol.SendMessageResponseHeader, topic string) {
		f := append(endFields("P", h.QueueOffset, p.physicalOffset(h), protocol.SysFlagCommit, true), fields("topic", topic)...)
		alice.MustCall(protocol.CodeEndTransaction, f, nil)
	}

	commit(first, topic)
	commit(second, protocol.TopicHalf)
	p.as("root").awaitMessages("pay", 2)
}

// forge sends a message to the client's own topic whose body is the given record, with the physical
// offset at which that body is stored. extra enlarges the record's body beyond the carrier's, over what follows in the log.
func (p *connectedBroker) forge(topic string, m *protocol.Message, extra int) (phys int64) {
	p.T.Helper()
	m.Body = make([]byte, 1+extra)
	record := protocol.AppendMessage(nil, m)
	const bodyAt = 88 // in a record with IPv4 hosts
	phys = p.b.store.MaxPhysical() + bodyAt
	protocol.PatchMessage(record, m.QueueOffset, phys, m.BornTimestamp)
	if extra == 0 {
		p.Send(topic, 0, string(record), "")
		return phys
	}

	p.Send(topic, 0, string(record[:bodyAt+1]), "")
	p.as("root").Send("secret", 0, "confidential", "")
	gap := phys + bodyAt + int64(len(m.Body)) - (p.b.store.MaxPhysical() + bodyAt)
	p.Send(topic, 0, string(make([]byte, gap))+string(record[bodyAt+len(m.Body):]), "")
	return phys
}

// byOffset returns the requests that name a message by its physical offset, by code.
func (p *connectedBroker) byOffset(queueOffset, phys int64) map[protocol.RequestCode]protocol.Fields {
	id := protocol.OffsetMsgID(p.b.store.Host(), phys)
	return map[protocol.RequestCode]protocol.Fields{
		protocol.CodeEndTransaction:         endFields("P", queueOffset, phys, protocol.SysFlagRollback, false),
		protocol.CodeViewMessageByID:        fields("offset", number(phys)),
		protocol.CodeConsumerSendMsgBack:    fields("group", "g", "offset", number(phys), "delayLevel", "1"),
		protocol.CodeConsumeMessageDirectly: fields("consumerGroup", "g", "clientId", "c", "msgId", id),
		protocol.CodeResumeCheckHalfMessage: fields("msgId", id),
	}
}

// TestForgedRecord: a body that is laid out as a record is no record, whatever it claims to be.
func TestForgedRecord(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	eve := p.tenant("eve", "Allow All Topic:own", "Allow Sub Group:g")
	bob := p.tenant("bob", "Allow Pub Topic:pay")
	pending := bob.sendHalf("pay", "payment")
	for name, extra := range map[string]int{"within its carrier": 0, "over later messages": 1000} {
		for _, topic := range []string{protocol.TopicHalf, "own"} {
			phys := eve.forge("own", &protocol.Message{
				Topic: topic, QueueOffset: pending.QueueOffset, BornHost: p.b.store.Host(), StoreHost: p.b.store.Host(),
				Properties: props(protocol.PropRealTopic, "own", protocol.PropRealQueueID, "0", protocol.PropProducerGroup, "P"),
			}, extra)
			view := p.b.store.View(phys, 1<<20)
			_, err := protocol.DecodeMessage(view.Bytes, new(protocol.Message))
			view.Release()
			if err != nil {
				t.Fatalf("%s: the forgery does not look like a record: %v", name, err)
			}

			// A forger cannot know the checksum of other tenants' messages.
			if err := p.b.store.Lookup(phys, func([]byte) error { return nil }); (err == nil) != (extra == 0) {
				t.Fatalf("%s: the lookup of the forgery returns %v", name, err)
			}

			for code, f := range p.byOffset(pending.QueueOffset, phys) {
				if got := eve.Call(code, f, nil); got.Status != protocol.RespSystemError || strings.Contains(got.Remark, "not online") {
					t.Errorf("%s of a forged record of %s %s: code %d %s", code.Name(), topic, name, got.Status, got.Remark)
				}
			}
		}
	}

	bob.endTransaction(pending, protocol.SysFlagCommit)
	bob.Send("pay", 0, "next", "")
	if got := string(p.as("root").awaitMessages("pay", 1)[0].Body); got != "payment" {
		t.Errorf("the first message is %q: the transaction was not committed", got)
	}
}

// TestRecordOfOtherTenant: a real record is authorized on its real topic, also while it waits in an internal one.
func TestRecordOfOtherTenant(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	eve := p.tenant("eve", "Allow All Topic:*", "Deny All Topic:pay", "Allow All Group:*")
	root := p.as("root")
	half := root.sendHalf("pay", "m")
	for code, f := range p.byOffset(half.QueueOffset, p.physicalOffset(half)) {
		if got := eve.Call(code, f, nil); got.Status != protocol.RespNoPermission {
			t.Errorf("%s: code %d %s", code.Name(), got.Status, got.Remark)
		}
	}

	for _, topic := range []string{protocol.TopicHalf, protocol.TopicSchedule, protocol.TopicMaxChecks, meta.TopicTimer} {
		pull := &protocol.Command{Code: protocol.CodePullMessage, Header: brokertest.PullHeader("g", topic, 0, 0, 0, "*")}
		if got := eve.Invoke(pull); got.Status != protocol.RespNoPermission {
			t.Errorf("pull from %s: code %d %s", topic, got.Status, got.Remark)
		}
	}

	skip := fields("topic", protocol.TopicHalf, "consumerGroup", txn.SystemGroup, "queueId", "0", "commitOffset", "1")
	if got := eve.Call(protocol.CodeUpdateConsumerOffset, skip, nil); got.Status != protocol.RespNoPermission {
		t.Errorf("moving the offset of the transaction check: code %d %s", got.Status, got.Remark)
	}
}

// TestProducerGroupOfOtherTenant: a client that joins another tenant's producer group under its client id gets
// neither its transaction checks nor its replies.
func TestProducerGroupOfOtherTenant(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withACL)
	bob := p.tenant("bob", "Allow Pub Topic:pay")
	eve := p.tenant("eve", "Allow Pub Topic:own")
	own := bob.joinProducers("bob")
	conn := p.b.clients.Registry.ReplyConn("bob")
	stolen := eve.joinProducers("bob")
	if p.b.clients.Registry.ReplyConn("bob") != conn {
		t.Error("replies go to the other tenant")
	}

	half := bob.sendHalf("pay", "m")
	for range 30 { // the producer is chosen at random
		p.sendCheck(half)
		select {
		case <-own:
		case <-stolen:
			t.Fatal("the other tenant is asked")
		}
	}
}

// TestPropertiesThatNameOtherMessages: a producer cannot refer to another tenant's message in the properties of its own.
func TestPropertiesThatNameOtherMessages(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withFineTimer)
	p.sendHalf("own", "m", protocol.PropPreparedQueueOffset, "7")
	if origin, ok := protocol.Property(p.awaitMessages(protocol.TopicHalf, 1)[0].Properties, protocol.PropPreparedQueueOffset); ok {
		t.Errorf("the half message passes for a copy of the one at offset %s", origin)
	}

	for {
		at := time.Now().Add(300 * time.Millisecond).UnixMilli()
		due := func(kv ...string) string { return props(append(kv, protocol.PropTimerDeliverMs, number(at))...) }
		topic := "pay" + number(at)
		p.Send(topic, 0, "payment", due(protocol.PropUniqKey, "id"))
		if p.TrySend(brokertest.SendHeader("own", 0, due(protocol.PropTimerDelUniqKey, topic+"+id")),
			"m").Status != protocol.RespSuccess {
			continue // the time has passed on a busy machine
		}

		p.Send(topic, 0, "next", props(protocol.PropTimerDeliverMs, number(at+200)))
		if got := string(p.awaitMessages(topic, 1)[0].Body); got != "payment" {
			p.awaitMessages(topic, 2) // on a busy machine the second message may have skipped the timer
		}
		return
	}
}
