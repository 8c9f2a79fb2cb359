package ledger

import (
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// oneLedger is the ledger of run 1 with one producer, and a group for each
// subscription: g, h, i …
func oneLedger(subscriptions ...string) *direct {
	c := Config{Run: 1, Producers: []Producer{{Topic: "t"}}}
	for i, tags := range subscriptions {
		c.Groups = append(c.Groups, Group{Name: string(rune('g' + i)), Topic: "t", Tags: tags})
	}
	return newDirect(c)
}

// TestLedgerMemory: 200,000 messages, received out of order and up to ten thousand
// late, with one in 40,000 lost, leave next to nothing in memory.
func TestLedgerMemory(t *testing.T) {
	skipMemoryTest(t)
	const n, window = 200_000, 10_000
	l := oneLedger("*")
	body := make([]byte, payload.IdentitySize)
	receive := func(seq int64) {
		if seq%40_000 == 77 {
			return
		}
		payload.Stamp(body, payload.Identity{Run: 1, Sequence: seq})
		l.Journal.RecordDelivery(0, &driver.Received{Body: body, Broker: "b", Offset: seq}, 0)
	}

	rnd := rand.New(rand.NewPCG(1, 2))
	m := &driver.Message{}
	var late []int64
	for seq := range int64(n) {
		m.Sequence = seq
		l.Journal.RecordSend(m)
		l.Journal.RecordResult(m, &driver.Result{Broker: "b", Offset: seq}, 0)

		late = append(late, seq)
		if len(late) == window {
			rnd.Shuffle(window, func(i, j int) { late[i], late[j] = late[j], late[i] })
			for _, s := range late {
				receive(s)
			}
			late = late[:0]
			l.sync(nil)
		}
	}

	if n := l.accounts[0].locations.Len(); n != 5 {
		t.Errorf("%d places for 5 lost messages", n)
	}

	got := l.finishBySubscriber(func(int) bool { return true })
	if got.Lost != 5 || got.Received != n-5 || got.Violations[2].Sequence != 80_077 || got.Violations[2].Offset != 80_077 {
		t.Errorf("lost %d, received %d, violations %+v", got.Lost, got.Received, got.Violations)
	}
}

// If nothing is received, the ledger forgets locations but not messages.
func TestLocationsAreBounded(t *testing.T) {
	t.Parallel()

	l := oneLedger("*")
	l.accounts[0].locations = newLocationTable(64, 36)

	for seq := range int64(1000) {
		m := &driver.Message{Sequence: seq}
		l.RecordSend(m)
		l.RecordResult(m, &driver.Result{Broker: "b", Offset: seq})
	}

	got := l.finishBySubscriber(func(int) bool { return true })
	if got.Lost != 1000 || len(got.Violations) != results.MaxViolations || l.accounts[0].locations.Len() != 100 {
		t.Errorf("lost %d, %d named, %d places", got.Lost, len(got.Violations), l.accounts[0].locations.Len())
	}
}

// TestLostOrNotReached: a message that a group never got is lost when the
// group has consumed everything, or is well past it; else it may still come, as
// may one without an offset. The retry of one that failed may come in any case.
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

		l.RecordHandlerFailure(0, payload.Identity{Run: 1, Sequence: 300})
		got := l.finishBySubscriber(func(int) bool { return all })
		if want := map[bool]int64{false: 2, true: 504}[all]; got.Lost != want || got.Left != 505-want ||
			got.Violations[0].Sequence != 100 {
			t.Errorf("consumed all %v: lost %d, left %d, first %+v", all, got.Lost, got.Left, got.Violations[0])
		}
	}
}

// TestPoppedIsNotPassed: what a member popped and did not acknowledge before it left comes again when
// others are far ahead.
func TestPoppedIsNotPassed(t *testing.T) {
	t.Parallel()

	l := newDirect(Config{
		Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t", InvisibleTime: time.Minute}},
	})
	for seq := range int64(5000) {
		put(l, &driver.Message{Sequence: seq}, driver.Result{Broker: "b", Offset: seq})
		if seq != 100 {
			take(l, 0, seq, "")
		}
	}

	if got := l.finishBySubscriber(consumedAll); got.Lost != 0 || got.Left != 1 {
		t.Errorf("lost %d, left %d, want 0 and 1", got.Lost, got.Left)
	}
}

// A delivery often precedes the acknowledgement.
func TestReceivedBeforeAcknowledged(t *testing.T) {
	t.Parallel()

	l := oneLedger("*", "a || b")
	body := make([]byte, payload.IdentitySize)
	payload.Stamp(body, payload.Identity{Run: 1})
	m := &driver.Message{Tag: "b"}
	l.RecordSend(m)
	l.RecordDelivery(0, &driver.Received{Body: body, Tag: "b"})
	if expected := l.RecordResult(m, &driver.Result{}); expected != 2 {
		t.Errorf("expected by %d groups, want 2", expected)
	}
	if _, st := l.Counts(); st != (Pending{Sends: 0, Deliveries: 1}) {
		t.Errorf("state %+v", st)
	}

	l.RecordDelivery(1, &driver.Received{Body: body, Tag: "b"})
	if _, st := l.Counts(); st != (Pending{}) || l.accounts[0].locations.Len() != 0 {
		t.Errorf("state %+v, places %v", st, l.accounts[0].locations.Len())
	}
}

func consumedAll(int) bool { return true }

// put sends a message that is stored at an offset, if the outcome says so.
func put(l *direct, m *driver.Message, r driver.Result) int {
	l.Journal.RecordSend(m)
	return l.RecordResult(m, &r)
}

func take(l *direct, sub int, seq int64, tag string) delivery {
	return l.recordOwn(sub, &driver.Received{Topic: "t", Tag: tag, Broker: "b", Offset: seq},
		payload.Identity{Run: l.Ledger.config.Run, Sequence: seq})
}

// TestLedgerOfBatches: a batch stands for as many messages, each with a tag and a place of its own.
func TestLedgerOfBatches(t *testing.T) {
	t.Parallel()

	l := oneLedger("*", "a")
	batch := []driver.Item{{Tag: "a"}, {Tag: "b"}, {Tag: "a"}, {Tag: "b"}}
	if n := put(l, &driver.Message{Sequence: 10, Batch: batch}, driver.Result{Broker: "b", Queue: 2, Offset: 100}); n != 6 {
		t.Errorf("expected %d times, want 6", n)
	}

	put(l, &driver.Message{Sequence: 14, Batch: batch}, driver.Result{Outcome: driver.Rejected, Offset: -1})
	put(l, &driver.Message{Sequence: 18, Batch: batch[:2]}, driver.Result{Outcome: driver.Timeout, Offset: -1})
	put(l, &driver.Message{Sequence: 20, Batch: batch[:2]}, driver.Result{Broker: "b", Offset: -1})

	for _, seq := range []int64{10, 11, 13, 19, 20, 21} {
		take(l, 0, seq, "")
	}

	take(l, 1, 10, "a")
	take(l, 1, 20, "a")
	got := l.finishBySubscriber(consumedAll)
	got = withoutConsistency(got)

	want := results.Ledger{Sent: 12, Acked: 6, Failed: 4, Unknown: 2, UnknownReceived: 1, Received: 8, Lost: 2,
		Violations: []results.Violation{
			{Kind: results.KindLost, Group: "g", Sequence: 12, Broker: "b", Queue: 2, Offset: 102},
			{Kind: results.KindLost, Group: "h", Sequence: 12, Broker: "b", Queue: 2, Offset: 102},
		}, Groups: []results.GroupLedger{
			{Name: "g", Expected: 6, Unacknowledged: 1, Received: 6, Lost: 1}, {Name: "h", Expected: 3, Received: 2, Lost: 1},
		}}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// The delivery of an unacknowledged message is not a violation unless it was rolled back, whether it comes
// before or after the result.
func TestOutcomesAreKeptApart(t *testing.T) {
	t.Parallel()

	for _, early := range []bool{false, true} {
		l := oneLedger("*", "*")
		var promised int64
		l.Ledger.config.OnExpected = func(int, int, bool) { promised++ }
		l.Journal.config = l.Ledger.config
		messages := []*driver.Message{{Sequence: 0}, {Sequence: 1}, {Sequence: 2, Transaction: driver.TxRollback},
			{Sequence: 3, Transaction: driver.TxCommit},
			{Sequence: 4, Transaction: driver.TxUnknown, Check: driver.TxCommit}, {Sequence: 5, Transaction: driver.TxUnknown,
				Check: driver.TxRollback}}
		outcomes := []driver.Outcome{driver.FlushDiskTimeout, driver.NoReply, driver.Acked, driver.Acked, driver.Acked, driver.Acked}

		receive := func() {
			for seq := range int64(5) {
				take(l, 0, seq, "")
				take(l, 1, seq, "")
			}
		}

		for _, m := range messages {
			l.RecordSend(m)
		}

		if early {
			receive()
		}

		for i, m := range messages {
			l.RecordResult(m, &driver.Result{Outcome: outcomes[i], Broker: "b", Offset: int64(i)})
		}

		if !early {
			receive()
		}

		got := l.finishBySubscriber(consumedAll)
		for _, v := range got.Violations {
			if v.Kind != results.KindVisible || v.Sequence != 2 {
				t.Errorf("early %v: violation %+v", early, v)
			}
		}

		if len(got.Violations) == 0 || promised != got.Received {
			t.Errorf("early %v: %d are named; %d were to be received, and %d were", early, len(got.Violations), promised, got.Received)
		}

		got.Violations = nil
		got.Groups = nil
		got.Consistency = results.Consistency{}
		want := results.Ledger{
			Sent: 6, Acked: 2, Failed: 1, Unknown: 1, RolledBack: 2, FailedReceived: 1, UnknownReceived: 1, Visible: 1, Received: 10,
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("early %v: (-want +got):\n%s", early, d)
		}
	}
}

// TestExpressions: without Match it is not known which messages a group should receive.
// With it, missing messages are lost, and messages that should not have come are
// foreign.
func TestExpressions(t *testing.T) {
	t.Parallel()

	match := func(_ string, p []driver.Property) bool { return p[0].Value == "eu" }
	l := newDirect(Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{
		{Name: "open", Topic: "t", SQL: "region = 'eu'"}, {Name: "known", Topic: "t", SQL: "region = 'eu'", Match: match},
	}})
	for seq, region := range []string{"eu", "us", "eu", "us"} {
		m := &driver.Message{Sequence: int64(seq), Properties: []driver.Property{{Name: "region", Value: region}}}
		if n := put(l, m, driver.Result{Broker: "b", Offset: int64(seq)}); n != map[string]int{"eu": 1}[region] {
			t.Errorf("message %d is expected %d times", seq, n)
		}
	}

	for i, c := range []struct {
		view int
		seq  int64
		want delivery
	}{{0, 0, First}, {0, 0, Duplicated}, {1, 0, First}, {1, 1, Foreign}} {
		if d := take(l, c.view, c.seq, ""); d != c.want {
			t.Errorf("%d: is %d, want %d", i, d, c.want)
		}
	}

	if _, st := l.Counts(); st.Deliveries != 1 {
		t.Errorf("%d are outstanding", st.Deliveries)
	}

	got := l.finishBySubscriber(consumedAll)
	want := []results.GroupLedger{
		{Name: "open", Expected: -1, Received: 1, Duplicated: 1}, {Name: "known", Expected: 2, Received: 1, Lost: 1},
	}
	if d := cmp.Diff(want, got.Groups); d != "" || got.Misrouted != 1 {
		t.Errorf("%d misrouted, (-want +got):\n%s", got.Misrouted, d)
	}
}

// TestBroadcast: every member is to receive every message.
func TestBroadcast(t *testing.T) {
	t.Parallel()

	l := newDirect(Config{
		Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "one", Topic: "t"}, {Name: "fan", Topic: "t", Members: 3}},
	})
	for seq := range int64(4) {
		if n := put(l, &driver.Message{Sequence: seq}, driver.Result{Broker: "b", Offset: seq}); n != 4 {
			t.Errorf("expected %d times, want 4", n)
		}

		take(l, l.SubscriberOf(0, 7), seq, "")

		for member := range 3 {
			if seq != 2 || member != 1 {
				take(l, l.SubscriberOf(1, member), seq, "")
			}
		}
	}

	take(l, l.SubscriberOf(1, 2), 3, "")
	got := l.finishBySubscriber(consumedAll)
	got = withoutConsistency(got)
	want := []results.GroupLedger{
		{Name: "one", Expected: 4, Received: 4}, {Name: "fan", Expected: 12, Received: 11, Lost: 1, Duplicated: 1},
	}
	if d := cmp.Diff(want, got.Groups); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if len(got.Violations) != 2 || got.Violations[0].Group != "fan/2" || got.Violations[1].Group != "fan/1" ||
		l.Ledger.subscribers[l.SubscriberOf(1, 2)].group != 1 {
		t.Errorf("named are %+v", got.Violations)
	}
}

// TestEarly: only a first delivery beyond the tolerance is early.
func TestEarly(t *testing.T) {
	t.Parallel()

	l := oneLedger("*")
	l.Ledger.config.EarlyTolerance = time.Millisecond

	for seq := range int64(2) {
		put(l, &driver.Message{Sequence: seq}, driver.Result{Broker: "b", Offset: -1})
		id := payload.Identity{Run: 1, Sequence: seq, Due: seq + 1}
		l.recordOwn(0, &driver.Received{Broker: "b", Queue: 3, Offset: seq}, id)
		l.RecordHandlerFailure(0, id)
		l.recordOwn(0, &driver.Received{Broker: "b", Retry: true, Offset: seq}, id)
	}

	got := l.finishBySubscriber(consumedAll)
	if got.Early != 1 || len(got.Violations) != 1 || got.Violations[0].Kind != results.KindEarly || got.Violations[0].Queue != 3 {
		t.Errorf("%d early, %+v", got.Early, got.Violations)
	}
}

// Producers, consumers, ticks, events, saves and counts run concurrently, and nothing is missed.
func TestLedgerFromManyGoroutines(t *testing.T) {
	t.Parallel()

	const producers, each = 4, 3000
	c := Config{Run: 1, Groups: []Group{{Name: "g", Topic: "t"}, {Name: "h", Topic: "t"}}, Ordered: true}
	for range producers {
		c.Producers = append(c.Producers, Producer{Topic: "t"})
	}

	l := newDirect(c)
	path := filepath.Join(t.TempDir(), results.LedgerFile)

	var working, watching sync.WaitGroup
	progress := make(chan struct{}, 1) // a watcher that never paused would hold the ledger's locks most of the time
	for p := range producers {
		sent := make(chan int64, each)
		working.Go(func() {
			defer close(sent)
			for seq := range int64(each) {
				put(l, &driver.Message{Producer: p, Sequence: seq},
					driver.Result{Broker: "b", Queue: int32(seq % 4), Offset: seq/4*producers + int64(p)})
				sent <- seq
			}
		})

		working.Go(func() {
			for seq := range sent {
				id := payload.Identity{Run: 1, Producer: p, Sequence: seq}
				for sub := range 2 {
					r := &driver.Received{Broker: "b", Queue: int32(seq % 4), Offset: seq/4*producers + int64(p)}
					l.recordOwn(sub, r, id)
					if seq%100 == 7 {
						driver.Notify(progress)
						l.RecordHandlerFailure(sub, id)
						l.recordOwn(sub, &driver.Received{Broker: "b", Retry: true, Offset: int64(p)<<20 + seq}, id)
					}
				}
			}
		})
	}

	over := make(chan struct{})
	watching.Go(func() {
		for now := time.Unix(1_000_000, 0); ; now = now.Add(time.Second) {
			select {
			case <-over:
				return
			case <-progress:
			}

			l.Tick(now)
			l.ExpectRedelivery(0, now)
			l.BeginRewind(1, now)
			l.EndRewind(1, nil, nil)
			l.Counts()
			l.ReplayProgress(1)
			if err := l.Save(path, now); err != nil {
				t.Error(err)
			}
		}
	})

	working.Wait()
	close(over)
	watching.Wait()
	got := l.finishBySubscriber(consumedAll)
	want := results.Ledger{
		Sent: producers * each, Acked: producers * each, Received: 2 * producers * each, Retried: 2 * producers * each / 100,
		Violations: []results.Violation{},
	}
	want.OffsetMismatches = results.Counted(0)
	want.OffsetConflicts = results.Counted(0)
	want.SkippedOffsets = results.Counted(0)
	want.OffsetsCompared = want.Received
	got.Groups = nil
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}

	saved(t, l, path)
	s, err := readState(path)
	if err != nil {
		t.Fatal(err)
	}

	again := s.summarize()
	again.Groups = nil
	if d := cmp.Diff(want, again); d != "" || !s.savedAt.Equal(time.Unix(1_800_000_000, 0)) {
		t.Errorf("as of %v (-want +read back):\n%s", s.savedAt, d)
	}
}

func TestFindsPlantedAnomalies(t *testing.T) {
	t.Parallel()

	l := newDirect(Config{
		Run: 9, Ordered: true, Groups: []Group{{Name: "reader", Topic: "orders"}}, Producers: []Producer{
			{Topic: "orders"}, {Topic: "orders"},
		},
	})

	body := func(seq int64) []byte {
		b := make([]byte, 100)
		payload.Stamp(b, payload.Identity{Run: 9, Producer: 1, Sequence: seq})
		return b
	}

	outcomes := []driver.Outcome{
		driver.Acked, driver.Acked, driver.Acked, driver.Acked, driver.Rejected, driver.Broken, driver.Timeout,
	}
	for seq, o := range outcomes {
		m := &driver.Message{Topic: "orders", Producer: 1, Sequence: int64(seq), Body: body(int64(seq))}
		l.RecordSend(m)
		l.RecordResult(m, &driver.Result{Outcome: o, Broker: "b", Offset: int64(seq)})
	}

	spoilt := body(3)
	spoilt[80] ^= 1

	for i, b := range [][]byte{body(2), body(1), body(1), body(5), spoilt, make([]byte, 100)} { // 0 is lost, 6 did not arrive
		id, d := l.RecordDelivery(0, &driver.Received{Topic: "orders", Broker: "b", Offset: int64(i), Body: b})
		if first, want := d == First, i != 2 && i != 5; first != want || (first && id.Producer != 1) {
			t.Errorf("reading %d: first %v of %+v", i, first, id)
		}
	}

	got := withoutConsistency(l.Finish([]bool{true}))
	if len(got.Violations) != 5 {
		t.Errorf("named are %+v", got.Violations)
	}

	got.Violations = nil
	got.Groups = nil
	want := results.Ledger{
		Sent: 7, Acked: 4, Failed: 1, Unknown: 2, Received: 4, Lost: 1, Duplicated: 1, OutOfOrder: 1, Corrupt: 1, Foreign: 1,
		UnknownReceived: 1,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ledger (-want +got):\n%s", diff)
	}
}

func (p *locationTable) Len() (n int) {
	for range p.All() {
		n++
	}
	return n
}

func skipMemoryTest(t *testing.T) {
	if testing.Short() {
		t.Skip("it measures memory in one goroutine, from which the race detector learns nothing")
	}
}
