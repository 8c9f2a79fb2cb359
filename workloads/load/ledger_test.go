package load

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// oneLedger is the ledger of run 1 with one producer, and a group for each
// subscription: g, h, i …
func oneLedger(subscriptions ...string) *ledger {
	c := ledgerConfig{Run: 1, Producers: []ledgerProducer{{Topic: "t"}}}
	for i, tags := range subscriptions {
		c.Groups = append(c.Groups, ledgerGroup{Name: string(rune('g' + i)), Topic: "t", Tags: tags})
	}
	return newLedger(c)
}

// TestLedgerMemory: 200,000 messages, received out of order and up to ten thousand
// late, with one in 40,000 lost, leave next to nothing in memory.
func TestLedgerMemory(t *testing.T) {
	const n, window = 200_000, 10_000
	l := oneLedger("*")
	body := make([]byte, payload.IdentitySize)
	receive := func(seq int64) {
		if seq%40_000 == 77 {
			return
		}
		payload.Stamp(body, payload.Identity{Run: 1, Sequence: seq})
		if _, d := l.receive(0, &driver.Received{Body: body, Broker: "b", Offset: seq}); d != deliveryFirst {
			t.Fatalf("message %d is not new", seq)
		}
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	m := &driver.Message{}
	var late []int64
	for seq := range int64(n) {
		m.Sequence = seq
		l.send(m)
		l.resolve(m, &driver.Result{Broker: "b", Offset: seq})
		if late = append(late, seq); len(late) == window {
			rnd.Shuffle(window, func(i, j int) { late[i], late[j] = late[j], late[i] })
			for _, s := range late {
				receive(s)
			}
			late = late[:0]
		}
	}
	if n := l.accounts[0].Places.Len(); n != 5 {
		t.Errorf("%d places for 5 lost messages", n)
	}
	got, _ := l.close(func(int) bool { return true })
	if got.Lost != 5 || got.Received != n-5 || got.Violations[2].Sequence != 80_077 || got.Violations[2].Offset != 80_077 {
		t.Errorf("lost %d, received %d, violations %+v", got.Lost, got.Received, got.Violations)
	}
}

// TestPlacesAreBounded: with everything acknowledged and nothing received, the
// ledger forgets places, not messages.
func TestPlacesAreBounded(t *testing.T) {
	t.Parallel()
	l := oneLedger("*")
	l.accounts[0].Places = results.NewPlaces(64, 36)
	for seq := range int64(1000) {
		m := &driver.Message{Sequence: seq}
		l.send(m)
		l.resolve(m, &driver.Result{Broker: "b", Offset: seq})
	}
	got, _ := l.close(func(int) bool { return true })
	if got.Lost != 1000 || len(got.Violations) != results.MaxViolations || l.accounts[0].Places.Len() != 100 {
		t.Errorf("lost %d, %d named, %d places", got.Lost, len(got.Violations), l.accounts[0].Places.Len())
	}
}

// TestLostOrNotReached: a message that a group never got is lost when the
// group has consumed everything, or is well past it; else it may still come, as
// may one without an offset, which is delayed, and one that failed.
func TestLostOrNotReached(t *testing.T) {
	t.Parallel()
	const n = 5000
	for _, all := range []bool{false, true} {
		l := oneLedger("*", "other")
		for seq := range int64(n) {
			at := seq
			if seq == 200 {
				at = -1
			}
			put(l, &driver.Message{Sequence: seq, Tag: "other"}, driver.Result{Broker: "b", Offset: at})
			if seq < 4500 && seq != 100 && seq != 200 && seq != 4000 {
				take(l, 0, seq, "other")
			}
			if seq != 300 {
				take(l, 1, seq, "other")
			}
		}
		l.failedAttempt(0, payload.Identity{Run: 1, Sequence: 300})
		got, _ := l.close(func(int) bool { return all })
		if want := map[bool]int64{false: 2, true: 505}[all]; got.Lost != want || got.Left != 505-want || got.Violations[0].Sequence != 100 {
			t.Errorf("consumed all %v: lost %d, left %d, first %+v", all, got.Lost, got.Left, got.Violations[0])
		}
	}
}

// TestPoppedIsNotPassed: what a member popped and did not acknowledge before it left comes again when
// others are far ahead.
func TestPoppedIsNotPassed(t *testing.T) {
	t.Parallel()
	l := newLedger(ledgerConfig{Run: 1, Producers: []ledgerProducer{{Topic: "t"}}, Groups: []ledgerGroup{{Name: "g", Topic: "t", Held: time.Minute}}})
	for seq := range int64(5000) {
		put(l, &driver.Message{Sequence: seq}, driver.Result{Broker: "b", Offset: seq})
		if seq != 100 {
			take(l, 0, seq, "")
		}
	}
	if got, _ := l.close(func(int) bool { return false }); got.Lost != 0 || got.Left != 1 {
		t.Errorf("lost %d, left %d, want 0 and 1", got.Lost, got.Left)
	}
	if got, _ := l.close(consumedAll); got.Lost != 1 || got.Groups[0].Name != "g" {
		t.Errorf("when it had consumed everything: lost %d of %q", got.Lost, got.Groups[0].Name)
	}
}

// TestReceivedBeforeAcknowledged: the consumer is often faster than the answer.
func TestReceivedBeforeAcknowledged(t *testing.T) {
	t.Parallel()
	l := oneLedger("*", "a || b")
	body := make([]byte, payload.IdentitySize)
	payload.Stamp(body, payload.Identity{Run: 1})
	m := &driver.Message{Tag: "b"}
	l.send(m)
	l.receive(0, &driver.Received{Body: body, Tag: "b"})
	if expected := l.resolve(m, &driver.Result{}); expected != 2 {
		t.Errorf("expected by %d groups, want 2", expected)
	}
	if _, st := l.counts(); st != (ledgerState{inFlight: 0, outstanding: 1}) {
		t.Errorf("state %+v", st)
	}
	l.receive(1, &driver.Received{Body: body, Tag: "b"})
	if _, st := l.counts(); st != (ledgerState{}) || l.accounts[0].Places.Len() != 0 {
		t.Errorf("state %+v, places %v", st, l.accounts[0].Places.Len())
	}
}

// TestNoAllocationPerMessage: the generator's own garbage stays out of the latency.
func TestNoAllocationPerMessage(t *testing.T) {
	tg, plan := newTarget(), simplePlan(1, 1)
	plan.Producers[0].Size.A = 1024
	cfg := configOf(tg, plan)
	cfg.Driver = nullDriver{tg}
	e, err := newEngine(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.startProducers(t.Context()); err != nil {
		t.Fatal(err)
	}
	e.start = e.clock.Now()
	p := e.pacers()[0]
	member := newMember(e.groups[0], 0)
	body := make([]byte, 1024)
	var r driver.Received
	seq := int64(0)
	one := func() {
		p.send(arrival.Arrival{Number: seq, Index: seq, Messages: 1}, false)
		payload.Stamp(body, payload.Identity{Run: e.runID, Sequence: seq, Intended: e.start.UnixNano()})
		r = driver.Received{Body: body, Broker: "b"}
		if err := member.handle(&r); err != nil {
			t.Fatal(err)
		}
		seq++
	}
	for range 5000 { // every slot's body and the first pages exist now
		one()
	}
	if n := testing.AllocsPerRun(20_000, one); n > 0 {
		t.Errorf("%.3f allocations a message, want none", n)
	}
	if got, _ := e.ledger.counts(); got.Received != seq || got.Acked != seq {
		t.Errorf("ledger %+v", got)
	}
	runtime.KeepAlive(e)
}
