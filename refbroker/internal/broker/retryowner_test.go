package broker

import (
	"slices"
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestSharedRetryTopic: three groups have the retry topic %RETRY%bill_eu_pay. Each gets only its own messages.
func TestSharedRetryTopic(t *testing.T) {
	t.Parallel()
	const shared = "%RETRY%bill_eu_pay"
	p := startPeer(t, quickTimer, byHand, func(c *Config) { c.MessageDelayLevel = "0s" })
	for group, topic := range map[string]string{"bill": "eu_pay", "bill_eu": "pay"} {
		p.send(topic, 0, "of "+group, "")
		p.pop(group, topic, "invisibleTime", "1")
	}
	p.revived(shared, 2)
	p.send("other", 0, "of bill_eu_pay", props("ORIGIN_GROUP", "bill"))
	at := p.pullAll("other", 0, 1)[0].PhysicalOffset
	p.ok(protocol.CodeConsumerSendMsgBack, fields("group", "bill_eu_pay", "offset", number(at), "delayLevel", "1"), nil)
	eventually(t, "the message that was sent back", func() bool { return p.b.store.MaxOffset(shared, 0) == 3 })

	if got := p.pull(pullHeader("bill_eu_pay", shared, 0, 0, 0, "*")).bodies(); !slices.Equal(got, []string{"of bill_eu_pay"}) {
		t.Errorf("bill_eu_pay pulls %q", got)
	}
	if got := p.pull(pullHeader("TOOLS_CONSUMER", shared, 0, 0, 0, "*")).bodies(); len(got) != 3 {
		t.Errorf("mqadmin sees %q", got)
	}
	peeked := decodePulled(t, p.call(protocol.CodePeekMessage, popFields("bill", "eu_pay"), nil))
	if got := peeked.bodies(); !slices.Equal(got, []string{"of bill"}) {
		t.Errorf("bill peeks %q", got)
	}
	if got := p.pop("bill_eu", "pay").bodies(); !slices.Equal(got, []string{"of bill_eu"}) {
		t.Errorf("bill_eu pops %q", got)
	}
	p.ok(protocol.CodeDeleteTopicInBroker, fields("topic", "pay"), nil)
	got := p.pop("bill", "eu_pay")
	if !slices.Equal(got.bodies(), []string{"of bill"}) {
		t.Fatalf("after the other topic was deleted, bill pops %q", got.bodies())
	}
	if _, has := protocol.Property(got.messages[0].Properties, "ORIGIN_GROUP"); has {
		t.Error("the consumer sees the broker's property")
	}
}

// TestGroupNameWithAt: the offset of such a group in its retry topic survives the key topic@group.
func TestGroupNameWithAt(t *testing.T) {
	t.Parallel()
	for _, want := range []offsetKey{{"%RETRY%a@b", "a@b"}, {"%RETRY%a@b_T", "a@b"}, {"%DLQ%a@b", "a@b"}, {"%RETRY%a", "b@c"}, {"T", "a@b"}} {
		if topic, group, _ := protocol.CutOffsetKey(want.String()); (offsetKey{topic, group}) != want {
			t.Errorf("%s is read as topic %s and group %s", want, topic, group)
		}
	}
}
