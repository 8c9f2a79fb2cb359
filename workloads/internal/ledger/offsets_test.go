package ledger

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// offsetHistory tells a ledger about messages of one producer in queue 0 of broker "b".
type offsetHistory struct {
	l        *direct
	producer int
}

func (h offsetHistory) send(seq int64) {
	h.l.RecordSend(&driver.Message{Producer: h.producer, Sequence: seq})
}

func (h offsetHistory) resolve(seq, offset int64, outcome driver.Outcome) {
	h.l.RecordResult(&driver.Message{Producer: h.producer, Sequence: seq},
		&driver.Result{Outcome: outcome, Broker: "b", Offset: offset})
}

func (h offsetHistory) ack(seq, offset int64) {
	h.send(seq)
	h.resolve(seq, offset, driver.Acked)
}

// ackAll acknowledges the first n messages at the offsets of their numbers.
func (h offsetHistory) ackAll(n int64) {
	for seq := range n {
		h.ack(seq, seq)
	}
}

func (h offsetHistory) receive(seq int64, r driver.Received) {
	r.Broker = "b"
	r.Body = make([]byte, payload.IdentitySize)
	payload.Stamp(r.Body, payload.Identity{Run: 1, Producer: h.producer, Sequence: seq})
	h.l.RecordDelivery(0, &r)
}

func (h offsetHistory) receiveAt(seq, offset int64) { h.receive(seq, driver.Received{Offset: offset}) }

// receiveAll receives messages at the offsets of their numbers, without an order of fetching.
func (h offsetHistory) receiveAll(offsets ...int64) {
	for _, o := range offsets {
		h.receiveAt(o, o)
	}
}

func (h offsetHistory) fetch(offset int64, f driver.Fetch) {
	f.Known = true
	h.receive(offset, driver.Received{Offset: offset, Fetch: f})
}

// consistencyOf lists the counts in the order of results.ConsistencyChecks, with "-" for
// "not checked", and then the offsets of their violations.
func consistencyOf(l *results.Ledger) string {
	var out []string
	for _, check := range results.ConsistencyChecks {
		if n, ok := l.Value("", check); ok {
			out = append(out, fmt.Sprint(n))
		} else {
			out = append(out, "-")
		}
	}

	for _, v := range l.Violations {
		if slices.Contains(results.ConsistencyChecks, v.Kind) {
			out = append(out, fmt.Sprintf("%s@%d", v.Kind, v.Offset))
		}
	}

	return strings.Join(out, " ")
}

// withoutConsistency removes the results of the consistency checks, for tests whose offsets
// are arbitrary.
func withoutConsistency(l results.Ledger) results.Ledger {
	l.Consistency = results.Consistency{}
	l.Groups = slices.Clone(l.Groups)
	for i := range l.Groups {
		l.Groups[i].ConsumerOrder = results.ConsumerOrder{}
	}

	l.Violations = slices.DeleteFunc(slices.Clone(l.Violations), func(v results.Violation) bool {
		return slices.Contains(results.ConsistencyChecks, v.Kind)
	})
	return l
}

// reloaded returns the state of a closed ledger as it is read from its file.
func reloaded(t *testing.T, l *direct) *state {
	t.Helper()

	path := filepath.Join(t.TempDir(), results.LedgerFile)
	if err := l.Save(path, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}

	state, err := readState(path)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

var queueB0 = driver.Queue{Broker: "b"}

func (h offsetHistory) rewind(from, to int64) {
	h.l.BeginRewind(0, time.Unix(100, 0))
	h.l.EndRewind(0, map[driver.Queue]int64{queueB0: to}, map[driver.Queue]driver.Position{queueB0: {Committed: from}})
}

// offsetCase is a history, and what consistencyOf says after it: mismatches, conflicts,
// skipped offsets, backward steps and disappeared messages.
type offsetCase struct {
	name, want string
	group      Group
	unfinished bool
	history    func(offsetHistory)
}

func checkOffsetCases(t *testing.T, cases []offsetCase) {
	t.Helper()

	for _, c := range cases {
		c.group.Name = "g"
		c.group.Topic = "t"
		l := newDirect(Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{c.group}, Queues: ringBudget})
		c.history(offsetHistory{l: l})
		live := l.finishBySubscriber(func(int) bool { return !c.unfinished })
		saved := reloaded(t, l).summarize()
		if got, again := consistencyOf(&live), consistencyOf(&saved); got != c.want || again != c.want ||
			!slices.Equal(live.Violations, saved.Violations) {
			t.Errorf("%s: %q, from the file %q, want %q", c.name, got, again, c.want)
		}
	}
}

func TestOffsetMismatchesAndConflicts(t *testing.T) {
	t.Parallel()

	checkOffsetCases(t, []offsetCase{
		{name: "nothing", want: "- - - - -", history: func(offsetHistory) {}},
		{name: "nothing received", want: "- 0 - - -", history: func(h offsetHistory) { h.ackAll(3) }},
		{name: "no offset in the acknowledgement", want: "- 0 0 - -", history: func(h offsetHistory) {
			h.ack(0, -1)
			h.receiveAt(0, 7)
		}},
		{name: "other offset", want: "1 0 0 - - offsetMismatches@7", history: func(h offsetHistory) {
			h.ack(0, 5)
			h.receiveAt(0, 7)
		}},
		{name: "other queue", want: "1 0 0 - - offsetMismatches@5", history: func(h offsetHistory) {
			h.ack(0, 5)
			h.receive(0, driver.Received{Queue: 1, Offset: 5})
		}},
		{name: "received before the acknowledgement", want: "1 0 0 - - offsetMismatches@7", history: func(h offsetHistory) {
			h.send(0)
			h.receiveAt(0, 7)
			h.resolve(0, 5, driver.Acked)
		}},
		{name: "first received as a retry", want: "- 0 - - -", history: func(h offsetHistory) {
			h.ack(0, 5)
			h.receive(0, driver.Received{Offset: 0, Retry: true})
		}},
		{name: "second copy handled first", want: "0 0 0 - -", history: func(h offsetHistory) {
			h.ack(0, 5)
			h.receiveAt(0, 6)
			h.receiveAt(0, 5)
		}},
		{name: "two acknowledgements", want: "- 1 - - - offsetConflicts@5", history: func(h offsetHistory) {
			h.ack(0, 5)
			h.ack(1, 5)
			h.ack(2, 5)
		}},
		{name: "the offset of a failed send is reused", want: "- 0 - - -", history: func(h offsetHistory) {
			h.send(0)
			h.resolve(0, 5, driver.FlushSlaveTimeout)
			h.ack(1, 5)
		}},
		{name: "the ring wraps", want: "0 0 0 - -", history: func(h offsetHistory) {
			h.ackAll(5 * minRing)
			h.receiveAll(0, 1, 2)
		}},
		{name: "two deliveries beyond the ring", want: "0 1 0 - - offsetConflicts@0", history: func(h offsetHistory) {
			h.ackAll(5 * minRing)
			h.receiveAll(0)
			h.send(5 * minRing)
			h.receiveAt(5*minRing, 0)
		}},
		{name: "replaced beyond the ring", want: "- 1 0 - - offsetConflicts@0", history: func(h offsetHistory) {
			h.ackAll(5 * minRing)
			h.send(5 * minRing)
			h.receiveAt(5*minRing, 0)
		}},
	})
}

func TestSkipsAndBackwardSteps(t *testing.T) {
	t.Parallel()

	hole := func(h offsetHistory) {
		h.ackAll(5)
		h.receiveAll(4, 0, 3)
	}

	back := func(moved bool, event func(offsetHistory)) func(offsetHistory) {
		return func(h offsetHistory) {
			h.ackAll(2)
			h.fetch(0, driver.Fetch{Previous: -1})
			h.fetch(1, driver.Fetch{Previous: 0})
			event(h)
			h.fetch(0, driver.Fetch{Previous: 1, Moved: moved})
			h.fetch(1, driver.Fetch{Previous: 0})
		}
	}

	fault := func(h offsetHistory) { h.l.ExpectRedelivery(0, time.Unix(100, 0)) }
	checkOffsetCases(t, []offsetCase{
		{name: "hole", want: "0 0 2 - - skippedOffsets@1 skippedOffsets@2", history: hole},
		{name: "garbage offset", want: "- 0 2 - - skippedOffsets@1 skippedOffsets@2", history: func(h offsetHistory) {
			h.ack(0, -1)
			h.ack(1, -1)
			h.receiveAt(0, 0)
			h.receiveAt(1, 1<<60)
		}},
		{name: "in progress", want: "0 0 0 - -", unfinished: true, history: hole},
		{name: "SQL filter", want: "- 0 - - -", group: Group{SQL: "a = 1"}, history: hole},
		{name: "POP", want: "0 0 - - -", group: Group{InvisibleTime: time.Second}, history: hole},
		{name: "retention", want: "0 0 1 - - skippedOffsets@2", history: func(h offsetHistory) {
			hole(h)
			h.l.SetOffsetRanges(0, map[driver.Queue]driver.Position{queueB0: {Min: 2, Max: 5}})
		}},
		{name: "rewind forward", want: "0 0 0 - -", history: func(h offsetHistory) {
			hole(h)
			h.rewind(1, 3)
		}},
		{name: "foreign message", want: "0 0 1 - - skippedOffsets@2", history: func(h offsetHistory) {
			hole(h)
			h.l.RecordDelivery(0, &driver.Received{Broker: "b", Offset: 1, Body: []byte("of another application")})
		}},
		{name: "back without a cause", want: "0 0 0 1 - backwardSteps@0", history: back(true, func(offsetHistory) {})},
		{name: "back after a fault", want: "0 0 0 0 -", history: back(true, fault)},
		{name: "back within a response after a fault", want: "0 0 0 1 - backwardSteps@0", history: back(false, fault)},
		{name: "back after a rewind", want: "0 0 0 0 -", history: back(true, func(h offsetHistory) { h.rewind(2, 0) })},
		{name: "further back than the rewind", want: "0 0 0 1 - backwardSteps@0",
			history: back(true, func(h offsetHistory) { h.rewind(2, 1) })},
	})
}

// TestRewindForwardOverMessagesWithoutOffset: delayed and transactional messages are
// acknowledged without an offset. Those that a rewind left out are not lost, but the rewind
// explains only as many messages as it left out.
func TestRewindForwardOverMessagesWithoutOffset(t *testing.T) {
	t.Parallel()

	h := offsetHistory{l: oneLedger("*")}
	for seq, offset := range []int64{0, -1, -1, -1, 3, 4} {
		h.ack(int64(seq), offset)
	}

	h.receiveAt(0, 0)
	h.rewind(1, 4)
	h.receiveAt(5, 4)
	if got := h.l.finishBySubscriber(consumedAll); got.Lost != 1 || got.Groups[0].Skipped != 3 {
		t.Errorf("%d lost and %d left out, want 1 and 3", got.Lost, got.Groups[0].Skipped)
	}
}

// Two generators have one producer each. The coordinator finds what only both together show.
func TestConsistencyAcrossGenerators(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	a := offsetHistory{f.generators[0], 0}
	b := offsetHistory{f.generators[1], 1}
	a.ackAll(6)
	a.receiveAll(0, 4)
	offsetHistory{b.l, 0}.receiveAll(1, 5) // 2 is skipped
	b.ack(0, 3)                            // and 3 is replaced
	b.receiveAt(0, 3)
	b.ack(1, 7)
	offsetHistory{a.l, 1}.receiveAt(1, 6) // not where it was acknowledged
	f.syncAll(true)
	var stored [2]SequenceSet
	stored[0].AddRange(0, 5) // 5 has disappeared
	stored[1].AddRange(0, 2)
	f.coordinator.RecordReadBack(&ReadBack{Found: stored[:], Complete: true})
	got := f.coordinator.finishBySubscriber(consumedAll)
	if want := "1 1 1 - 1 offsetConflicts@3 offsetMismatches@6 disappeared@5 skippedOffsets@2"; consistencyOf(&got) != want {
		t.Errorf("%q, want %q", consistencyOf(&got), want)
	}
}

// TestFilteredMessagesDoNotDisappear: a message that a tag filter left out was never received.
func TestFilteredMessagesDoNotDisappear(t *testing.T) {
	t.Parallel()

	l := oneLedger("a")
	for seq, tag := range []string{"a", "b"} {
		put(l, &driver.Message{Sequence: int64(seq), Tag: tag}, driver.Result{Broker: "b", Offset: int64(seq)})
	}

	take(l, 0, 0, "a")
	l.RecordReadBack(&ReadBack{Found: make([]SequenceSet, 1), Complete: true})
	if got := l.finishBySubscriber(consumedAll); consistencyOf(&got) != "0 0 - - 1 disappeared@0" {
		t.Errorf("%q, want only the first message to have disappeared", consistencyOf(&got))
	}
}

// TestOffsetChecksDoNotAllocate also covers messages that are received before their
// acknowledgement.
func TestOffsetChecksDoNotAllocate(t *testing.T) {
	skipMemoryTest(t)
	l := oneLedger("*")
	var m driver.Message
	r := driver.Received{Broker: "b", Body: make([]byte, payload.IdentitySize)}
	result := driver.Result{Broker: "b"}
	hundred := func() {
		for range 100 {
			r.Fetch = driver.Fetch{Known: true, Previous: m.Sequence - 1}
			r.Offset = m.Sequence
			result.Offset = m.Sequence
			l.Journal.RecordSend(&m)
			payload.Stamp(r.Body, payload.Identity{Run: 1, Sequence: m.Sequence})
			l.Journal.RecordDelivery(0, &r, m.Sequence^1)
			if m.Sequence%100 == 50 {
				l.sync(nil)
			}

			l.Journal.RecordResult(&m, &result, 0)
			m.Sequence++
		}

		l.sync(nil)
	}
	if n := testing.AllocsPerRun(1000, hundred); n > 2 { // the Entries of each round
		t.Errorf("%v allocations for 100 messages", n)
	}
	if a := l.accounts[0]; a.offsetsCompared != m.Sequence || len(a.subscriptions[0].awaitingResult) != 0 {
		t.Errorf("%d of %d compared, %d places kept", a.offsetsCompared, m.Sequence, len(a.subscriptions[0].awaitingResult))
	}
}
