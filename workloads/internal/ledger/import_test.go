package ledger

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// fleet is the ledgers of a distributed run, on a clock that advances with each reading.
type fleet struct {
	t           testing.TB
	coordinator *direct
	generators  []*direct
	now         time.Time
}

func newFleet(t testing.TB, c Config, generators int) *fleet {
	f := &fleet{t: t, now: time.Unix(1_000_000, 0)}
	c.Generators = generators
	f.coordinator = &direct{Ledger: New(c)}

	clock := func() int64 {
		f.now = f.now.Add(time.Microsecond)
		return f.now.UnixNano()
	}

	for range generators {
		f.generators = append(f.generators, &direct{Ledger: f.coordinator.Ledger, Journal: NewJournal(c), clock: clock})
	}

	return f
}

func (f *fleet) export(generator int, final bool) []byte {
	b, _ := f.generators[generator].Take(f.now.UnixNano(), final).MarshalBinary()
	return b
}

func (f *fleet) tryImport(journals ...[]byte) error {
	round := make([]*Entries, len(journals))
	for i, b := range journals {
		if b != nil {
			round[i] = new(Entries)
			if err := round[i].UnmarshalBinary(b); err != nil {
				return err
			}
		}
	}

	return f.coordinator.Import(round)
}

func (f *fleet) importAll(journals [][]byte) {
	if err := f.tryImport(journals...); err != nil {
		f.t.Fatal(err)
	}
}

// sync imports a round in which only one generator responds.
func (f *fleet) sync(generator int, final bool) {
	f.importAll(append(make([][]byte, generator), f.export(generator, final)))
}

func (f *fleet) exportAll(final bool) (journals [][]byte) {
	for i := range f.generators {
		journals = append(journals, f.export(i, final))
	}
	return journals
}

func (f *fleet) syncAll(final bool) { f.importAll(f.exportAll(final)) }

// checkBalance checks the conservation laws that concern the ledger alone.
func checkBalance(t testing.TB, l results.Ledger) {
	t.Helper()
	for _, m := range (&results.Run{Ledger: l}).Imbalances() {
		if m.Code != "imbalance.received" && m.Code != "imbalance.outcomes" {
			t.Error(m.Text)
		}
	}
}

func (f *fleet) finish() results.Ledger {
	f.t.Helper()
	f.syncAll(true)
	got := f.coordinator.finishBySubscriber(consumedAll)
	checkBalance(f.t, got)
	return got
}

const (
	shardCount       = 4
	shardedProducers = 8 // two of each generator
	shardedQueues    = 8
)

// shardedRun is one run made by several generators, and beside them one ledger that sees it all.
type shardedRun struct {
	*fleet
	rnd *rand.Rand
	all *direct
	// expected counts the calls of OnExpected and OnFirst: in the fleet, and in the one ledger.
	expected, expectedOfAll map[call]int

	next  [shardedProducers]int64
	ends  [shardedQueues]int64
	log   [shardedQueues][]*driver.Received // what is stored in each queue
	retry int64                             // places used in the retry topic
	moved int                               // by how much the queues moved from member to member
}

type call struct {
	group, phase int
	first        bool
}

func newShardedRun(t *testing.T, seed uint64) *shardedRun {
	f := &shardedRun{rnd: rand.New(rand.NewPCG(seed, 1)), expected: map[call]int{}, expectedOfAll: map[call]int{}}
	c := Config{Run: 1, Producers: slices.Repeat([]Producer{{Topic: "t"}}, shardedProducers), Groups: []Group{
		{Name: "g", Topic: "t"}, {Name: "tagged", Topic: "t", Tags: "a"}, {Name: "sql", Topic: "t", SQL: "x > 1"},
		{Name: "fan", Topic: "t", Members: shardCount},
		{Name: "matched", Topic: "t", SQL: "TAGS = 'b'", Match: func(tag string, _ []driver.Property) bool { return tag == "b" }},
	}}

	countIn := func(calls map[call]int) {
		c.OnExpected = func(group, phase int, _ bool) { calls[call{group, phase, false}]++ }
		c.OnFirst = func(d *FirstDelivery) { calls[call{d.Group, d.Phase, true}]++ }
	}

	c.Ordered = seed%2 == 1
	countIn(f.expected)
	f.fleet = newFleet(t, c, shardCount)
	countIn(f.expectedOfAll)
	f.all = newDirect(c)
	return f
}

// phaseLength is the length of a phase, in sequence numbers.
const phaseLength = 100

// each calls do with the ledgers that are told of events.
func (f *shardedRun) each(do func(l *direct)) {
	do(f.coordinator)
	do(f.all)
}

// both calls do with a generator's ledger and with the one that sees all. Journals are imported and the coordinator
// ticks at random, and the last generator reports rarely.
func (f *shardedRun) both(shard int, do func(l *direct)) {
	do(f.generators[shard%shardCount])
	do(f.all)
	if i := f.rnd.IntN(100); i < shardCount-1 || (i == shardCount-1 && f.rnd.IntN(20) == 0) {
		f.sync(i, false)
		f.coordinator.Tick(f.now)
	}
}

// pass lets time pass, after which the running totals must agree.
func (f *shardedRun) pass(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.now = f.now.Add(time.Second)
		f.syncAll(false)
		f.each(func(l *direct) { l.Tick(f.now) })
	}

	_, want := f.all.Counts()
	if _, got := f.coordinator.Counts(); got != want {
		f.t.Errorf("pending: %+v, want %+v", got, want)
	}
}

// send sends a message, or a batch, with any outcome, and stores it.
func (f *shardedRun) send() {
	p := f.rnd.IntN(shardedProducers)
	q := f.rnd.IntN(shardedQueues)
	m := &driver.Message{Topic: "t", Producer: p, Sequence: f.next[p], Tag: string(rune('a' + f.rnd.IntN(2)))}
	r := driver.Result{Broker: fmt.Sprintf("b%d", q/4), Queue: int32(q % 4), Offset: f.ends[q]}
	if f.rnd.IntN(10) == 0 {
		m.Batch = []driver.Item{{Tag: "a"}, {Tag: "b"}, {Tag: "a"}}
	}

	n := int64(m.Messages())
	if m.Sequence%phaseLength > phaseLength-5 { // keeps a batch within one phase
		m.Sequence += 5
	}

	m.Phase = int(m.Sequence / phaseLength)
	f.next[p] = m.Sequence + n
	stored := f.rnd.IntN(2) == 0
	switch f.rnd.IntN(20) {
	case 0:
		r.Outcome = driver.Rejected
	case 1:
		r.Outcome = driver.Timeout
	case 2:
		m.Transaction, stored = driver.TxRollback, f.rnd.IntN(4) == 0 && len(m.Batch) == 0
	case 3:
		f.next[p]++ // dropped before it was sent
		stored = true
	default:
		stored = true
	}

	f.both(p, func(l *direct) {
		l.RecordSend(m)
		l.RecordResult(m, &r)
	})

	for i := int64(0); stored && i < n; i++ {
		tag := m.Tag
		if len(m.Batch) > 0 {
			tag = m.Batch[i].Tag
		}

		body := make([]byte, payload.IdentitySize+1)
		payload.Stamp(body, payload.Identity{
			Run: 1, Producer: p, Sequence: m.Sequence + i, Intended: m.Sequence + 1, Phase: uint8(m.Sequence / phaseLength),
		})
		f.log[q] = append(f.log[q],
			&driver.Received{Topic: "t", Tag: tag, Broker: r.Broker, Queue: r.Queue, Offset: f.ends[q], Body: body})
		f.ends[q]++
	}
}

// shardedSubscribers are the subscribers of the groups in newShardedRun: 0, 1, 2, then four of "fan", then 7.
var shardedSubscribers = []struct {
	view int
	tag  string // "" for all
}{{0, ""}, {1, "a"}, {2, "b"}, {3, ""}, {4, ""}, {5, ""}, {6, ""}, {7, "b"}}

// get delivers a message to the subscriber's member that owns the queue.
func (f *shardedRun) get(sub, q int, r *driver.Received) {
	shard := q + f.moved
	if sub >= 3 && sub <= 6 {
		shard = sub - 3
	}
	f.both(shard, func(l *direct) { l.RecordDelivery(sub, r) })
}

// consume delivers each queue from an offset on to every subscriber, with some anomalies.
func (f *shardedRun) consume(from [shardedQueues]int64) {
	for q := range shardedQueues {
		for _, r := range f.log[q][from[q]:] {
			for _, v := range shardedSubscribers {
				if v.tag == "" || v.tag == r.Tag {
					f.deliver(v.view, q, r)
				} else if f.rnd.IntN(100) == 0 { // the broker ignores the filter
					f.get(v.view, q, r)
				}
			}
		}
	}
}

func (f *shardedRun) deliver(sub, q int, r *driver.Received) {
	id, _ := payload.ReadIdentity(r.Body)
	switch f.rnd.IntN(40) {
	case 0: // lost
	case 1: // twice, to one member
		f.get(sub, q, r)
		f.get(sub, q, r)
	case 2: // twice, to two members
		f.get(sub, q, r)
		f.get(sub, q+f.rnd.IntN(3), r)
	case 3: // failed, and tried again, elsewhere
		f.get(sub, q, r)
		f.both(f.shardOf(sub, q), func(l *direct) { l.RecordHandlerFailure(sub, id) })
		again := *r
		again.Retry = true
		again.Attempt = 1
		again.Queue = 0
		again.Offset = f.retry
		f.retry++

		switch f.rnd.IntN(3) {
		case 0:
			f.get(sub, q+1, &again)
		case 1: // comes, is failed again and is dead; the coordinator reads the dead letters
			f.get(sub, q+2, &again)
			f.both(f.shardOf(sub, q+2), func(l *direct) { l.RecordHandlerFailure(sub, id) })
			f.each(func(l *direct) { l.RecordDeadLetter(l.Ledger.subscribers[sub].group, r) })
		}
	case 4: // content is damaged
		bad := *r
		bad.Body = append([]byte{}, r.Body...)
		bad.Body[payload.IdentitySize] ^= 1
		f.get(sub, q, &bad)
	case 5: // so early, and one that is foreign
		early := *r
		early.Body, id.Due = slices.Clone(r.Body), f.now.Add(time.Hour).UnixMilli()
		payload.Stamp(early.Body, id)
		f.get(sub, q, &early)
		f.get(sub, q, &driver.Received{Topic: "t", Tag: "a", Body: []byte("what")})
	case 6: // one that was never sent
		body := make([]byte, payload.IdentitySize)
		payload.Stamp(body, payload.Identity{Run: 1, Producer: id.Producer, Sequence: 1<<30 + f.rnd.Int64N(1<<30), Phase: 255})
		f.get(sub, q, &driver.Received{Topic: "t", Tag: r.Tag, Broker: "b9", Queue: 0, Offset: -1, Body: body})
		f.get(sub, q, r)
	default:
		f.get(sub, q, r)
	}
}

func (f *shardedRun) shardOf(sub, q int) int {
	if sub >= 3 && sub <= 6 {
		return sub - 3
	}
	return q + f.moved
}

// run plays the scenario: load, a rebalance with redeliveries, and a rewind with replays.
func (f *shardedRun) run() {
	for range 2000 {
		f.send()
	}

	f.consume([shardedQueues]int64{})
	f.pass(40 * time.Second)
	from := f.ends

	for range 500 {
		f.send()
	}

	f.consume(from)
	f.pass(2 * clockDrift)
	f.each(func(l *direct) { l.ExpectRedelivery(0, f.now) })
	f.moved++

	for q := range shardedQueues { // the new member gets the last ones again
		for _, r := range f.log[q][f.ends[q]-20:] {
			f.get(0, q, r)
		}
	}

	f.pass(40 * time.Second)
	f.rewind(0, 60)
}

func (f *shardedRun) rewind(group int, back int64) {
	from := f.ends

	for range 200 {
		f.send()
	}

	inProgress := func(odd int) { // every other message is still in progress
		for q := range shardedQueues {
			for i, r := range f.log[q][from[q]:] {
				if i%2 == odd {
					f.get(group, q, r)
				}
			}
		}
	}

	inProgress(1)
	set := map[driver.Queue]int64{}
	for q := range shardedQueues {
		set[driver.Queue{Broker: fmt.Sprintf("b%d", q/4), ID: int32(q % 4)}] = f.ends[q] - back
	}

	f.pass(time.Second)
	f.each(func(l *direct) { l.BeginRewind(group, f.now) })
	inProgress(0)
	f.moved++

	for q := range shardedQueues {
		for i, r := range f.log[q][f.ends[q]-back:] {
			if i == 10 {
				f.each(func(l *direct) { l.EndRewind(group, set, nil) })
			}
			if i != 5 || q%2 == 0 { // what had been lost comes now; every other queue misses one
				f.get(group, q, r)
			}
		}
	}
}

// The coordinator of four generators has the same counts as one ledger of the whole load, in whichever order it gets
// their journals.
func TestImportedJournalsAreOneLedger(t *testing.T) {
	t.Parallel()

	for seed := range uint64(4) {
		f := newShardedRun(t, seed)
		f.run()
		got := f.finish()

		want := f.all.finishBySubscriber(consumedAll)
		for _, n := range []int64{
			want.Lost, want.Duplicated, want.Corrupt, want.Foreign, want.Failed, want.Retried, want.Replayed, want.Redelivered,
			want.NotReplayed,
			want.Dead, want.Early, want.RolledBack, want.Visible, want.UnknownReceived, want.FailedReceived,
		} {
			if n == 0 {
				t.Fatalf("not everything went wrong: %+v", want)
			}
		}

		want.Violations = nil
		got.Violations = nil
		if d := cmp.Diff(want, got) + cmp.Diff(f.expectedOfAll, f.expected); d != "" {
			t.Errorf("seed %d: (-one +distributed):\n%s", seed, d)
		}
		if testing.Short() {
			break
		}
	}
}

// twoGenerators has one producer in each generator, and one group.
func twoGenerators(t testing.TB) *fleet {
	return newFleet(t, Config{
		Run: 1, Producers: []Producer{{Topic: "t"}, {Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}, Ordered: true,
	}, 2)
}

// A generator that died may have received any message, and may have failed on it.
func TestAbandonedGeneratorLosesNothing(t *testing.T) {
	t.Parallel()

	const n = 2 * maxOvertaking
	for _, died := range []bool{false, true} {
		f := twoGenerators(t)
		h := offsetHistory{f.generators[0], 0}
		h.ackAll(n)
		h.receiveAll(0, n-1)
		h.receive(0, driver.Received{Retry: true, Attempt: 1})
		offsetHistory{h.l, 1}.receiveAt(0, n) // whose send was not reported
		f.sync(0, true)

		want := [...]int64{n - 2, 0, 1, 1}
		if died {
			want = [...]int64{0, n - 2, 0, 0}
		} else {
			f.sync(1, true)
		}

		f.coordinator.Abandon(1)
		l := f.coordinator.Finish([]bool{true})
		if got := [...]int64{l.Lost, l.Left, l.Duplicated, l.Foreign}; got != want || died != (len(l.Violations) == 0) {
			t.Errorf("died %v: lost, left, duplicated and foreign are %v, want %v; %d violations", died, got, want, len(l.Violations))
		}
	}
}

// Order and the order of fetching are checked; a copy that another generator received first is not out of order.
func TestOrderInJournals(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	a := offsetHistory{f.generators[0], 0}
	b := offsetHistory{f.generators[1], 0}
	a.ackAll(6)
	b.receiveAll(0)
	a.fetch(1, driver.Fetch{Previous: -1})
	a.fetch(3, driver.Fetch{Previous: 1})
	a.fetch(2, driver.Fetch{Previous: 3})
	a.fetch(5, driver.Fetch{Previous: 3, Gap: 1})
	a.receiveAll(0)
	if got := f.finish(); got.OutOfOrder != 1 || consistencyOf(&got) != "0 0 1 1 - backwardSteps@2 skippedOffsets@4" {
		t.Errorf("%d out of order, %q", got.OutOfOrder, consistencyOf(&got))
	}
}

// After a rewind a queue goes to a generator that has not read it, and the replay is no first delivery.
func TestReplayOnAnotherGenerator(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	var replayedAt int64
	f.coordinator.Ledger.config.OnReplay = func(_ int, at int64) { replayedAt = at }
	offsetHistory{f.generators[0], 0}.ackAll(2)
	take(f.generators[0], 0, 0, "")
	f.syncAll(false)
	f.coordinator.BeginRewind(0, f.now)
	f.coordinator.EndRewind(0, map[driver.Queue]int64{queueB0: 0}, nil)
	take(f.generators[1], 0, 0, "")
	at := f.now
	take(f.generators[1], 0, 1, "")
	f.sync(1, false)
	if got, _ := f.coordinator.Progress(); got.Received != 2 {
		t.Errorf("%d received", got.Received)
	}
	if expected, replayed := f.coordinator.ReplayProgress(0); expected != 1 || replayed != 1 || replayedAt != at.UnixNano() {
		t.Errorf("%d of %d replayed, at %d instead of %d", replayed, expected, replayedAt, at.UnixNano())
	}
}

// A redelivery that a stalled generator reports late still lies in the window of its event.
func TestWindowWaitsForStalledGenerator(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	h := offsetHistory{f.generators[1], 1}
	f.coordinator.ExpectRedelivery(0, f.now)
	h.ackAll(2)
	h.receiveAll(0)
	f.sync(1, false)
	h.receiveAll(1, 1)
	f.now = f.now.Add(2 * RebalanceWindow)
	f.sync(0, false)
	f.coordinator.Tick(f.now)
	if f.coordinator.RecordedUntil(f.now) {
		t.Error("the ledger does not know that it lags")
	}
	if got := f.finish(); got.Redelivered != 1 || got.Duplicated != 0 {
		t.Errorf("%+v", got)
	}
}

// The earliest delivery of a round is the first. If its generator is behind, the retry is reported at once instead, and
// the counts are the same.
func TestFirstDeliveryAcrossGenerators(t *testing.T) {
	t.Parallel()

	for _, behind := range []bool{false, true} {
		var got []FirstDelivery
		f := newFleet(t, Config{
			Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}},
			OnFirst: func(d *FirstDelivery) { got = append(got, *d) },
		}, 2)
		offsetHistory{f.generators[0], 0}.ackAll(1)
		id := payload.Identity{Run: 1, Phase: 2, Intended: f.now.UnixNano()}
		f.generators[1].recordOwn(0, &driver.Received{Broker: "b", Attempt: 1, Priority: 3, Body: []byte("12345")}, id)
		want := FirstDelivery{Phase: 2, Broker: "b", At: f.now.UnixNano(), Latency: time.Microsecond, Bytes: 5, Priority: 3}
		f.generators[1].RecordHandlerFailure(0, id)
		f.generators[0].recordOwn(0, &driver.Received{Broker: "c", Retry: true, Attempt: 2}, id)
		if behind {
			f.sync(0, false)
			want = FirstDelivery{Phase: 2, Broker: "c", At: f.now.UnixNano(), Latency: 3 * time.Microsecond}
		}

		f.syncAll(false)
		if l, pending := f.coordinator.Counts(); len(got) != 1 || got[0] != want || l.Retried != 1 || l.Duplicated != 0 ||
			pending != (Pending{}) {
			t.Errorf("behind %v: first %+v, pending %+v, %+v", behind, got, pending, l)
		}
	}
}

func TestKeyOrderAcrossGenerators(t *testing.T) {
	t.Parallel()

	for apart, want := range map[time.Duration]int64{time.Millisecond / 2: 0, 2 * time.Millisecond: 1} {
		f := twoGenerators(t)
		f.coordinator.Ledger.config.ClockUncertainty = time.Millisecond
		a := offsetHistory{f.generators[0], 0}
		b := offsetHistory{f.generators[1], 0}
		a.ackAll(3)
		b.receive(2, driver.Received{Key: "k", Offset: 2})
		f.now = f.now.Add(apart)
		a.receive(0, driver.Received{Key: "k"})
		a.receive(1, driver.Received{Key: "other", Offset: 1})
		f.sync(0, false)
		if got := f.finish().OutOfOrder; got != want {
			t.Errorf("%v apart: %d out of order, want %d", apart, got, want)
		}
	}
}

// Received messages of a dead generator are expected once, whether or not it had reported their sends.
func TestDeliveriesFromDeadSender(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	expected := 0
	f.coordinator.Ledger.config.OnExpected = func(int, int, bool) { expected++ }
	offsetHistory{f.generators[1], 1}.send(0)
	offsetHistory{f.generators[0], 1}.receiveAll(0, 1)
	f.syncAll(false)
	f.coordinator.Abandon(1)
	atDeath := expected
	if g := f.finish().Groups[0]; atDeath != 2 || expected != 2 || g.Received != 2 || g.Unacknowledged != 2 {
		t.Errorf("expected %d and then %d: %+v", atDeath, expected, g)
	}
}

func TestSkippedMessagesAreNotOutstanding(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	check := func(want int64) {
		t.Helper()
		due, _ := s.l.Backlog(0, time.Now())
		if _, pending := s.l.Progress(); pending.Deliveries != want || due != want {
			t.Errorf("%d pending and %d outstanding, want %d", pending.Deliveries, due, want)
		}
	}

	s.send(0, 5)
	s.rewind(7)
	s.send(5, 10)
	s.get(0, 1, First) // it was in progress
	check(3)
	s.rewind(4)
	check(6)
}

// busyFleet spreads each producer's messages over the queues of all generators.
type busyFleet struct {
	*fleet
	queues  int64
	next    int64 // sequence number of every producer
	offsets []int64
	skip    func(producer int, seq int64) bool // whether a message is not delivered
}

func newBusyFleet(t testing.TB, generators int) *busyFleet {
	queues := 4 * generators
	c := Config{
		Run: 1, Producers: slices.Repeat([]Producer{{Topic: "t"}}, generators), Groups: []Group{{Name: "g", Topic: "t"}}, Queues: 32,
	}
	return &busyFleet{fleet: newFleet(t, c, generators), queues: int64(queues), offsets: make([]int64, queues)}
}

// interval has each producer send n messages in a tenth of a second, and returns the journals.
func (f *busyFleet) interval(n int) (journals [][]byte) {
	var brokers []string
	for i := range (f.queues + 31) / 32 {
		brokers = append(brokers, fmt.Sprint("broker-", i))
	}

	m := new(driver.Message)
	result := new(driver.Result)
	r := new(driver.Received)
	for p, l := range f.generators {
		for seq := f.next; seq < f.next+int64(n); seq++ {
			q := (seq + int64(p)*7) % f.queues
			*m = driver.Message{Producer: p, Sequence: seq}
			*result = driver.Result{Broker: brokers[q/32], Queue: int32(q % 32), Offset: f.offsets[q]}
			f.offsets[q]++
			l.RecordSend(m)
			l.RecordResult(m, result)

			if f.skip == nil || !f.skip(p, seq) {
				*r = driver.Received{Broker: result.Broker, Queue: result.Queue, Offset: result.Offset}
				r.Fetch = driver.Fetch{Known: true, Previous: r.Offset - 1}
				j := f.generators[q/4].Journal
				sent := f.now.UnixNano() + (seq-f.next)*9e7/int64(n)
				j.addDelivery(j.subscribers[0], r, &payload.Identity{Run: 1, Producer: p, Sequence: seq, Intended: sent}, 0,
					sent+seq*7919_000%5e6)
			}
		}
	}

	f.next, f.now = f.next+int64(n), f.now.Add(100*time.Millisecond)
	return f.exportAll(false)
}

// Above maxLocationRate only a sample of the offsets is compared, but losses are still counted one by one. Memory does
// not grow on either side.
func TestHighRate(t *testing.T) {
	const generators, perInterval, intervals = 8, 5000, 12
	f := newBusyFleet(t, generators)
	f.skip = func(p int, seq int64) bool { return p == 3 && seq%1000 == 500 }

	var before int64
	for i := range intervals {
		f.importAll(f.interval(perInterval))
		if i == intervals/2 {
			before = heapInUse()
		}
	}

	if grown := heapInUse() - before; grown > 1<<20 {
		t.Errorf("the heap grew by %d bytes", grown)
	}

	const sent, lost = generators * perInterval * intervals, perInterval * intervals / 1000
	if _, pending := f.coordinator.Progress(); pending != (Pending{Deliveries: lost}) {
		t.Errorf("pending: %+v", pending)
	}

	got := f.finish()
	if got.Acked != sent || got.Lost != lost || got.SkippedOffsets != results.Counted(lost) ||
		got.OffsetMismatches.Plus(got.OffsetConflicts) != results.Counted(0) ||
		got.OffsetsCompared < sent/4 || got.OffsetsCompared > sent*3/4 {
		t.Errorf("%d acknowledged, %d lost, %d compared: %q", got.Acked, got.Lost, got.OffsetsCompared, consistencyOf(&got))
	}
}

// A journal that is cut short is an error, and no damage makes Import panic.
func TestDamagedJournal(t *testing.T) {
	t.Parallel()

	f := twoGenerators(t)
	h := offsetHistory{f.generators[0], 0}
	h.ackAll(2)
	h.receiveAll(0, 0)
	h.l.RecordDelivery(0, &driver.Received{Broker: "b"})

	journal := f.export(0, true)
	for i := range journal {
		if err := twoGenerators(t).tryImport(journal[:i]); err == nil {
			t.Errorf("%d of %d bytes were accepted", i, len(journal))
		}
		for _, b := range []byte{0x7e, 0x7f, 0xff} {
			damaged := slices.Clone(journal)
			damaged[i] = b
			_ = twoGenerators(t).tryImport(damaged)
		}
	}
}
