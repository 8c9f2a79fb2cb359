package broker

import (
	"math"
	"slices"
	"testing"

	"rmqbench/refbroker/protocol"
)

// TestTagsAreTrimmedAsInJava: Java's trim removes control characters and the ASCII space, and no other white space.
func TestTagsAreTrimmedAsInJava(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	tags := []string{"sale", "sale\u3000", "\u00a0", "\u0085sale"}
	for _, tag := range tags {
		p.send("T", 0, tag, props(protocol.PropTags, tag))
	}
	for _, tag := range tags {
		expression := "\x1f " + tag + "\t || other"
		if got := p.pull(pullHeader("g", "T", 0, 0, 0, expression)).bodies(); !slices.Equal(got, []string{tag}) {
			t.Errorf("%q selects %q", expression, got)
		}
	}
}

// TestExtremeTimes: a time from a client does not wrap around before its range is checked.
func TestExtremeTimes(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	const huge = "9223372036854775807"
	for _, tc := range []struct {
		name, value string
		want        protocol.ResponseCode
	}{
		{protocol.PropTimerDelaySec, huge, 13},
		{protocol.PropTimerDelaySec, "18446744073709552", 13}, // 384 ms after a wrap
		{protocol.PropTimerDelayMs, huge, 13},
		{protocol.PropTimerDeliverMs, huge, 13},
		{protocol.PropTimerDelaySec, "-9223372036854776", 0},
	} {
		if resp := p.trySend(sendHeader("Timed", 0, props(tc.name, tc.value)), "m"); resp.Status != tc.want {
			t.Errorf("%s=%s: code %d, want %d", tc.name, tc.value, resp.Status, tc.want)
		}
	}
	p.send("T", 0, "m", "")
	if got := p.pop("g", "T", "invisibleTime", huge); got.code != 13 {
		t.Errorf("pop with the largest invisible time: code %d", got.code)
	}
	got := p.pop("g", "T", "pollTime", huge, "bornTime", "-"+huge)
	if got.code != protocol.RespPollingTimeout && len(got.messages) == 0 {
		t.Errorf("pop with extreme poll times: code %d", got.code)
	}
	info := p.pop("h", "T").info[0]
	if resp := p.call(protocol.CodeChangeMessageInvisibleTime, ackFields("h", "T", &info, "invisibleTime", huge), nil); resp.Status != 13 {
		t.Errorf("change to the largest invisible time: code %d", resp.Status)
	}
	p.pop("ordered", "T", "order", "true", "invisibleTime", huge)
	if got := p.pop("ordered", "T", "order", "true"); len(got.messages) > 0 {
		t.Error("a message that is held for ever is delivered again at once")
	}
}

func TestLargestReconsumeTimes(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	h := sendHeader("T", 0, "")
	h.ReconsumeTimes = math.MaxInt32
	p.trySend(h, "m")
	at := p.pullAll("T", 0, 1)[0].PhysicalOffset
	p.ok(protocol.CodeConsumerSendMsgBack, fields("group", "g", "offset", number(at), "delayLevel", "0"), nil)
	if got := p.pullAll("%DLQ%g", 0, 1)[0].ReconsumeTimes; got != math.MaxInt32 {
		t.Errorf("the dead letter was consumed %d times", got)
	}
}
