package broker

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/protocol"
)

// TestTagsAreTrimmedAsInJava: Java's trim removes control characters and the ASCII space, and no other white space.
func TestTagsAreTrimmedAsInJava(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	tags := []string{"sale", "sale\u3000", "\u00a0", "\u0085sale"}
	for _, tag := range tags {
		p.Send("T", 0, tag, props(protocol.PropTags, tag))
	}
	for _, tag := range tags {
		expression := "\x1f " + tag + "\t || other"
		if got := p.Pull(brokertest.PullHeader("g", "T", 0, 0, 0, expression)).Bodies(); !slices.Equal(got, []string{tag}) {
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
		if resp := p.TrySend(brokertest.SendHeader("Timed", 0, props(tc.name, tc.value)), "m"); resp.Status != tc.want {
			t.Errorf("%s=%s: code %d, want %d", tc.name, tc.value, resp.Status, tc.want)
		}
	}
	p.Send("T", 0, "m", "")
	if got := p.Pop("g", "T", "invisibleTime", huge); got.Code != 13 {
		t.Errorf("pop with the largest invisible time: code %d", got.Code)
	}
	got := p.Pop("g", "T", "pollTime", huge, "bornTime", "-"+huge)
	if got.Code != protocol.RespPollingTimeout && len(got.Messages) == 0 {
		t.Errorf("pop with extreme poll times: code %d", got.Code)
	}
	info := p.Pop("h", "T").Info[0]
	if resp := p.Call(protocol.CodeChangeMessageInvisibleTime, brokertest.AckFields("h", "T", &info, "invisibleTime", huge), nil); resp.Status != 13 {
		t.Errorf("change to the largest invisible time: code %d", resp.Status)
	}
	p.Pop("ordered", "T", "order", "true", "invisibleTime", huge)
	if got := p.Pop("ordered", "T", "order", "true"); len(got.Messages) > 0 {
		t.Error("a message that is held for ever is delivered again at once")
	}
}

func TestLargestReconsumeTimes(t *testing.T) {
	t.Parallel()
	p := startPeer(t)
	h := brokertest.SendHeader("T", 0, "")
	h.ReconsumeTimes = math.MaxInt32
	p.TrySend(h, "m")
	at := p.PullAll("T", 0, 1)[0].PhysicalOffset
	p.MustCall(protocol.CodeConsumerSendMsgBack, fields("group", "g", "offset", number(at), "delayLevel", "0"), nil)
	if got := p.PullAll("%DLQ%g", 0, 1)[0].ReconsumeTimes; got != math.MaxInt32 {
		t.Errorf("the dead letter was consumed %d times", got)
	}
}

func wantRejection(t *testing.T, what string, resp *protocol.Command, limit error) {
	t.Helper()
	if resp.Status == protocol.RespSuccess || !strings.Contains(resp.Remark, limit.Error()) {
		t.Errorf("%s: code %d, remark %q, want %q", what, resp.Status, resp.Remark, limit)
	}
}

// fillTopics, fillGroups and fillOffsets grow a table as a master's table would, which no limit stops.
func (p *peer) fillTopics(n int) {
	all, version := p.b.tables.Topics.Snapshot()
	for i := 0; len(all) < n; i++ {
		all[strconv.Itoa(i)] = all["T"]
	}
	version.Counter++
	p.b.tables.Topics.SyncFromMaster(&protocol.TopicConfigTable{DataVersion: version, TopicConfigTable: all}, nil)
}

func (p *peer) fillGroups(n int) {
	table := p.b.tables.Groups.Snapshot()
	all := table.SubscriptionGroupTable
	for i := 0; len(all) < n; i++ {
		all[strconv.Itoa(i)] = all["g"]
	}
	table.DataVersion.Counter++
	p.b.tables.Groups.SyncFromMaster(&table)
}

func (p *peer) fillOffsets() (undo func()) {
	master := protocol.ConsumerOffsetTable{OffsetTable: map[string]map[int32]int64{}}
	for i := range config.MaxOffsetPairs + 1 {
		master.OffsetTable["X@"+strconv.Itoa(i)] = map[int32]int64{0: 1}
	}
	p.b.tables.Offsets.Merge(&master)
	return func() { p.b.tables.Offsets.Drop(func(k protocol.TopicGroup) bool { return k.Topic == "X" }) }
}

// skipHugeIfShort is for tests that spend their time filling a table from one goroutine.
func skipHugeIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("huge tables take a minute under the race detector")
	}
}
