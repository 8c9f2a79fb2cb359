package statictopic

import (
	"fmt"
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"rmqbench/refbroker/protocol"
)

// moved is a queue that has moved twice. Its last part has no logical offset yet.
var moved = History{
	{Gen: 0, QueueID: 3, BrokerName: "a", LogicOffset: 0, EndOffset: -1},
	{Gen: 1, QueueID: 0, BrokerName: "b", LogicOffset: 10_000, EndOffset: -1},
	{Gen: 2, QueueID: 5, BrokerName: "a", LogicOffset: -1, EndOffset: -1},
}

func TestAt(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		h        History
		offset   int64
		gen      int32
		physical int64
	}{
		{moved, 0, 0, 0}, {moved, 41, 0, 41}, {moved, 9_999, 0, 9_999}, {moved, 10_000, 1, 0}, {moved, math.MaxInt64, 1,
			math.MaxInt64 - 10_000},
	} {
		p := c.h.At(c.offset)
		if p.Gen != c.gen || Physical(p, c.offset) != c.physical {
			t.Errorf("offset %d is %d of part %d, want %d of part %d", c.offset, Physical(p, c.offset), p.Gen, c.physical, c.gen)
		}
		if Logical(p, c.physical) != c.offset {
			t.Errorf("offset %d comes back as %d", c.offset, Logical(p, c.physical))
		}
	}

	if p := moved[1:].At(7); p != &moved[1] || Physical(p, 7) != 0 {
		t.Error("an offset in a forgotten part does not count as the first one that is left")
	}
	if moved[2:].At(5) != nil || Logical(&moved[2], 5) != -1 {
		t.Error("a part without a beginning has offsets")
	}
}

func TestAnswer(t *testing.T) {
	t.Parallel()

	const (
		found = protocol.RespSuccess
		none  = protocol.RespPullNotFound
		again = protocol.RespPullRetryImmediately
		gone  = protocol.RespPullOffsetMoved
	)
	whole := History{moved[0], moved[1], moved[2]}
	whole[2].LogicOffset = 20_000

	for _, c := range []struct {
		name  string
		h     History
		part  int
		asked int64
		a     Pull
		want  Pull
	}{
		{"messages of an old part", whole, 1, 3, Pull{found, 7, 0, 7}, Pull{found, 10_007, 10_000, 20_000}},
		{"the end of an old part", whole, 1, 7, Pull{none, 7, 0, 7}, Pull{again, 20_000, 20_000, 20_000}},
		{"an old part without messages", whole, 0, 0, Pull{none, 0, 0, 0}, Pull{again, 10_000, 10_000, 20_000}},
		{"an old part whose queue was deleted", whole, 0, 5, Pull{gone, 0, 0, 0}, Pull{again, 10_000, 10_000, 20_000}},
		{"the end before an undecided part", moved, 1, 7, Pull{gone, 7, 0, 7}, Pull{none, 10_007, 10_000, 10_007}},
		{"the end of the queue", whole, 2, 4, Pull{none, 4, 0, 4}, Pull{none, 20_004, 20_000, 20_004}},
		{"after the end of the queue", whole, 2, 9, Pull{gone, 4, 0, 4}, Pull{gone, 20_004, 20_000, 20_004}},
		{"expired messages of the first part", whole, 0, 2, Pull{gone, 5, 5, 9}, Pull{gone, 5, 5, 20_000}},
		{"expired messages of a later part", whole, 1, 2, Pull{gone, 5, 5, 9}, Pull{again, 10_005, 10_005, 20_000}},
		{"messages that a filter does not want", whole, 1, 2, Pull{again, 6, 0, 9}, Pull{again, 10_006, 10_000, 20_000}},
	} {
		if got := c.h.PullResponse(&c.h[c.part], c.asked, c.a); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()

	part := func(gen int32, logic, end int64) Part {
		return Part{Gen: gen, BrokerName: "a", LogicOffset: logic, EndOffset: end}
	}

	for name, c := range map[string]struct {
		h  History
		ok bool
	}{
		"moved":                        {moved, true},
		"none":                         {nil, true},
		"negative generation":          {History{part(-1, 0, -1)}, false},
		"end before start":             {History{{StartOffset: 2, EndOffset: 1}}, false},
		"generation twice":             {History{part(1, 0, -1), part(1, 10_000, -1)}, false},
		"undecided in the middle":      {History{part(0, -1, -1), part(1, 10_000, -1)}, false},
		"begins before the last":       {History{part(0, 10_000, -1), part(1, 10_000, -1)}, false},
		"begins within the last":       {History{part(0, 0, 10_001), part(1, 10_000, -1)}, false},
		"begins at the end of the one": {History{part(0, 0, 10_000), part(1, 10_001, -1)}, true},
	} {
		if err := c.h.Check(); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUpdate(t *testing.T) {
	t.Parallel()

	mapping := func(epoch int64, queues map[int32][]Part) *Mapping {
		m := &Mapping{HostedQueues: queues}
		m.Topic = "T"
		m.Scope = Scope
		m.BrokerName = "a"
		m.Epoch = epoch
		return m
	}

	queue := func(h History) map[int32][]Part { return map[int32][]Part{0: h} }
	placed := History{moved[0], moved[1], moved[2]}
	placed[2].LogicOffset = 20_000
	huge := mapping(5, nil)
	huge.TotalQueues = math.MaxInt32
	elsewhere := History{moved[0], moved[1]}
	elsewhere[1].BrokerName = "c"

	for _, c := range []struct {
		name      string
		old, next *Mapping
		force     bool
		ok        bool
	}{
		{"new", nil, mapping(5, queue(moved)), false, true},
		{"impossible", nil, mapping(5, queue(History{moved[1], moved[0]})), true, false},
		{"more queues than clients can list", nil, huge, true, false},
		{"one more part", mapping(5, queue(moved[:2])), mapping(6, queue(moved)), false, true},
		{"one more part in the same epoch", mapping(5, queue(moved[:2])), mapping(5, queue(moved)), false, false},
		{"its beginning", mapping(5, queue(moved)), mapping(5, queue(placed)), false, true},
		{"the oldest part is gone", mapping(5, queue(moved)), mapping(6, queue(moved[1:])), false, true},
		{"an older epoch", mapping(5, queue(moved)), mapping(4, queue(moved)), false, false},
		{"an older epoch by force", mapping(5, queue(moved)), mapping(4, queue(moved)), true, true},
		{"another past", mapping(5, queue(moved[:2])), mapping(6, queue(elsewhere)), false, false},
		{"another past by force", mapping(5, queue(moved[:2])), mapping(6, queue(elsewhere)), true, true},
		{"without a queue", mapping(5, queue(moved)), mapping(6, nil), false, true},
		{"without a queue in the same epoch", mapping(5, queue(moved)), mapping(5, nil), false, false},
	} {
		err := Update(c.old, c.next, c.force)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
		if err == nil && len(c.next.HostedQueues) != 1 {
			t.Errorf("%s: the queue is lost", c.name)
		}
	}
}

// world is a static topic with its messages, and a consumer of each queue.
type world struct {
	brokers Brokers
	queues  []History
	names   []string                        // of brokers
	stored  map[protocol.MessageQueue][]int // physical queues
	sent    [][]int                         // by logical queue
	at      []int64                         // where the consumers are
	got     [][]int
	now     int64
}

// look notes the histories of all queues.
func (w *world) look(t *rapid.T) {
	var err error
	if w.queues, err = w.brokers.Queues("T"); err != nil {
		t.Fatal(err)
	}
}

func place(p *Part) protocol.MessageQueue {
	return protocol.MessageQueue{BrokerName: p.BrokerName, QueueID: p.QueueID}
}

// change carries a plan out, with some messages before the new parts have logical offsets.
func (w *world) change(t *rapid.T, p *Plan, err error) {
	if err != nil {
		t.Fatal(err)
	}

	w.look(t)

	for range len(w.queues) - len(w.sent) {
		w.sent = append(w.sent, nil)
		w.got = append(w.got, nil)
		w.at = append(w.at, 0)
	}

	w.send(t)

	for id := range w.sent {
		w.pull(t, id)
	}

	if err := p.AssignOffsets(func(p *Part) (int64, error) { return int64(len(w.stored[place(p)])), nil }); err != nil {
		t.Fatal(err)
	}

	w.look(t)
}

// send sends a message to each queue.
func (w *world) send(*rapid.T) {
	for id, h := range w.queues {
		n := len(w.sent[id])
		to := place(&h[len(h)-1])
		w.stored[to] = append(w.stored[to], n)
		w.sent[id] = append(w.sent[id], n)
	}
}

// pull has the consumer of a queue pull once, and responds as a broker does. It returns
// whether the consumer should pull again.
func (w *world) pull(t *rapid.T, id int) bool {
	h := w.queues[id]
	p := h.At(w.at[id])
	all := w.stored[place(p)]
	requested := Physical(p, w.at[id])
	end := int64(len(all))
	a := Pull{Code: protocol.RespPullNotFound, Next: end, Max: end}
	if requested < end {
		most := min(end, requested+3)
		w.got[id] = append(w.got[id], all[requested:most]...)
		a.Code = protocol.RespSuccess
		a.Next = most
	}

	a = h.PullResponse(p, requested, a)
	if a.Next < w.at[id] || a.Next > a.Max {
		t.Fatalf("a consumer at %d is sent to %d of %d", w.at[id], a.Next, a.Max)
	}

	w.at[id] = a.Next
	return a.Code != protocol.RespPullNotFound
}

// TestConsumersMissNothing: whatever becomes of a topic, the consumers of its queues get all
// messages, each once and in order.
func TestConsumersMissNothing(t *testing.T) {
	t.Parallel()

	rapid.Check(t, func(t *rapid.T) {
		w := &world{brokers: Brokers{}, stored: map[protocol.MessageQueue][]int{}, names: []string{"a", "b", "c", "d"}}
		targets := rapid.SliceOfNDistinct(rapid.SampledFrom(w.names), 1, 3, rapid.ID[string])
		p, err := w.brokers.Grow("T", rapid.Int32Range(1, 5).Draw(t, "queues"), targets.Draw(t, "first"), w.now)
		w.change(t, p, err)

		t.Repeat(map[string]func(*rapid.T){
			"send": w.send,
			"pull": func(t *rapid.T) { w.pull(t, rapid.IntRange(0, len(w.sent)-1).Draw(t, "queue")) },
			"grow": func(t *rapid.T) {
				p, err := w.brokers.Grow("T", int32(len(w.sent))+1, targets.Draw(t, "targets"), w.now)
				w.change(t, p, err)
			},
			"move": func(t *rapid.T) {
				p, err := w.brokers.Move("T", targets.Draw(t, "targets"), w.now)
				w.change(t, p, err)
			},
		})

		for id := range w.sent {
			for w.pull(t, id) {
			}
			if diff := cmp.Diff(w.sent[id], w.got[id]); diff != "" {
				t.Errorf("queue %d (-sent +got):\n%s", id, diff)
			}
		}
	})
}

// TestMove moves as few queues as possible, and lets all targets lead about as many.
func TestMove(t *testing.T) {
	t.Parallel()

	b := Brokers{}
	if _, err := b.Grow("T", 5, []string{"a", "b"}, 1); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		targets []string
		want    string // leaders after the move
		in, out string
	}{
		{[]string{"a", "b"}, "a b a b a", "[]", "[]"},
		{[]string{"a", "b", "c"}, "a b a b c", "[c]", "[a]"},
		{[]string{"c"}, "c c c c c", "[c]", "[a b]"},
	} {
		p, err := b.Move("T", c.targets, 1)
		if err != nil {
			t.Fatal(err)
		}

		queues, err := b.Queues("T")
		if err != nil {
			t.Fatal(err)
		}

		leaders := ""
		for _, h := range queues {
			leaders += " " + h.Leader()
		}

		if leaders != " "+c.want || fmt.Sprint(p.In) != c.in || fmt.Sprint(p.Out) != c.out {
			t.Errorf("to %v: leaders%s, in %v, out %v", c.targets, leaders, p.In, p.Out)
		}
		if err := p.AssignOffsets(func(*Part) (int64, error) { return 0, nil }); err != nil {
			t.Fatal(err)
		}
	}
}

// TestNextPartOffset has the values of Java's test: a gap of half a block is too small.
func TestNextPartOffset(t *testing.T) {
	t.Parallel()
	for end, want := range map[int64]int64{0: 10_000, 4_999: 10_000, 5_000: 20_000, 10_000: 20_000, 14_999: 20_000, 15_000: 30_000} {
		if got := nextPartOffset(end); got != want {
			t.Errorf("after %d: %d, want %d", end, got, want)
		}
	}
}

// TestContradictions: nobody changes a topic about which its brokers disagree.
func TestContradictions(t *testing.T) {
	t.Parallel()

	for name, spoil := range map[string]func(Brokers){
		"not static":         func(b Brokers) { b["a"].MappingDetail = nil },
		"no settings":        func(b Brokers) { b["a"] = nil },
		"no beginning":       func(b Brokers) { b["a"].MappingDetail.HostedQueues[0][0].LogicOffset = -1 },
		"dirty":              func(b Brokers) { b["a"].MappingDetail.Dirty = true },
		"another broker's":   func(b Brokers) { b["a"].MappingDetail.BrokerName = "b" },
		"epochs":             func(b Brokers) { b["a"].MappingDetail.Epoch++ },
		"number of queues":   func(b Brokers) { b["a"].MappingDetail.TotalQueues++ },
		"two leaders":        func(b Brokers) { b["a"].MappingDetail.HostedQueues[1] = []Part{{BrokerName: "a"}} },
		"no leader":          func(b Brokers) { delete(b["a"].MappingDetail.HostedQueues, 0) },
		"no such queue":      func(b Brokers) { b["a"].WriteQueueNums = 0 },
		"one queue for both": func(b Brokers) { b["a"].MappingDetail.HostedQueues[0][0].BrokerName = "b" },
	} {
		b := Brokers{}
		if _, err := b.Grow("T", 2, []string{"a", "b"}, 1); err != nil {
			t.Fatal(err)
		}
		spoil(b)
		if _, err := b.Queues("T"); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
