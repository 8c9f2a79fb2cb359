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
	"rmqbench/workloads/payload"
)

// fleet is the ledgers of a distributed run, on a clock that advances with each reading.
type fleet struct {
	t           testing.TB
	coordinator *Ledger
	generators  []*Ledger
	now         time.Time
}

func newFleet(t testing.TB, c Config, generators int) *fleet {
	f := &fleet{t: t, now: time.Unix(1_000_000, 0)}
	c.Generators = generators
	f.coordinator = New(c)
	c.Journal, c.Now = true, func() time.Time {
		f.now = f.now.Add(time.Microsecond)
		return f.now
	}
	for range generators {
		f.generators = append(f.generators, New(c))
	}
	return f
}

func (f *fleet) sync(generator int, final bool) {
	f.t.Helper()
	if err := f.coordinator.Import(generator, f.generators[generator].Export(final)); err != nil {
		f.t.Fatal(err)
	}
}

// syncAll imports all journals, that of generator 0 last.
func (f *fleet) syncAll(final bool) {
	f.t.Helper()
	for i := range slices.Backward(f.generators) {
		f.sync(i, final)
	}
}

func (f *fleet) finish() results.Ledger {
	f.t.Helper()
	f.syncAll(true)
	got, _ := f.coordinator.finish(consumedAll)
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
	all *Ledger
	// expected counts the calls of OnExpected: in the fleet, and in the one ledger.
	expected, expectedOfAll map[[2]int64]int

	next  [shardedProducers]int64
	ends  [shardedQueues]int64
	log   [shardedQueues][]*driver.Received // what is stored in each queue
	retry int64                             // places used in the retry topic
	moved int                               // by how much the queues moved from member to member
}

func newShardedRun(t *testing.T, seed uint64) *shardedRun {
	f := &shardedRun{rnd: rand.New(rand.NewPCG(seed, 1)), expected: map[[2]int64]int{}, expectedOfAll: map[[2]int64]int{}}
	c := Config{Run: 1, Producers: slices.Repeat([]Producer{{Topic: "t"}}, shardedProducers), Groups: []Group{
		{Name: "g", Topic: "t"}, {Name: "tagged", Topic: "t", Tags: "a"}, {Name: "sql", Topic: "t", SQL: "x > 1"},
		{Name: "fan", Topic: "t", Members: shardCount},
		{Name: "matched", Topic: "t", SQL: "TAGS = 'b'", Match: func(tag string, _ []driver.Property) bool { return tag == "b" }},
	}}
	c.OnExpected = func(group int, intended int64, _ bool) { f.expected[[2]int64{int64(group), intended / phaseLength}]++ }
	f.fleet = newFleet(t, c, shardCount)
	c.OnExpected = func(group int, intended int64, _ bool) {
		f.expectedOfAll[[2]int64{int64(group), intended / phaseLength}]++
	}
	f.all = New(c)
	return f
}

// phaseLength is the length of a phase, in which a message's intended time is its sequence number plus one.
const phaseLength = 100

// each calls do with the ledgers that are told of events.
func (f *shardedRun) each(do func(l *Ledger)) {
	do(f.coordinator)
	do(f.all)
}

// both calls do with a generator's ledger and with the one that sees all. Journals are imported and the coordinator
// ticks at random, and the last generator reports rarely.
func (f *shardedRun) both(shard int, do func(l *Ledger)) {
	do(f.generators[shard%shardCount])
	do(f.all)
	if i := f.rnd.IntN(100); i < shardCount-1 || i == shardCount-1 && f.rnd.IntN(20) == 0 {
		f.sync(i, false)
		f.coordinator.Tick(f.now)
	}
}

// pass lets time pass, after which the running totals must agree.
func (f *shardedRun) pass(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.now = f.now.Add(time.Second)
		f.syncAll(false)
		f.each(func(l *Ledger) { l.Tick(f.now) })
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
	m.Intended, f.next[p] = time.Unix(0, m.Sequence+1), m.Sequence+n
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
	f.both(p, func(l *Ledger) {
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
		f.log[q] = append(f.log[q], &driver.Received{Topic: "t", Tag: tag, Broker: r.Broker, Queue: r.Queue, Offset: f.ends[q], Body: body})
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
	f.both(shard, func(l *Ledger) { l.RecordDelivery(sub, r) })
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
		f.both(f.shardOf(sub, q), func(l *Ledger) { l.RecordHandlerFailure(sub, id) })
		again := *r
		again.Retry, again.Attempt, again.Queue, again.Offset = true, 1, 0, f.retry
		f.retry++
		switch f.rnd.IntN(3) {
		case 0:
			f.get(sub, q+1, &again)
		case 1: // comes, is failed again and is dead; the coordinator reads the dead letters
			f.get(sub, q+2, &again)
			f.both(f.shardOf(sub, q+2), func(l *Ledger) { l.RecordHandlerFailure(sub, id) })
			f.each(func(l *Ledger) { l.RecordDeadLetter(l.subscribers[sub].group, r) })
		}
	case 4: // content is damaged
		bad := *r
		bad.Body = append([]byte{}, r.Body...)
		bad.Body[payload.IdentitySize] ^= 1
		f.get(sub, q, &bad)
	case 5: // so early, and one that is foreign
		f.get(sub, q, r)
		f.both(f.shardOf(sub, q), func(l *Ledger) { l.RecordEarly(sub, id, r) })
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
	f.pass(time.Second)
	f.each(func(l *Ledger) { l.ExpectRedelivery(0, f.now) })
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
	f.each(func(l *Ledger) { l.BeginRewind(group, f.now) })
	inProgress(0)
	f.moved++
	for q := range shardedQueues {
		for i, r := range f.log[q][f.ends[q]-back:] {
			if i == 10 {
				f.each(func(l *Ledger) { l.EndRewind(group, set, nil) })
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
		want, _ := f.all.finish(consumedAll)
		for _, n := range []int64{
			want.Lost, want.Duplicated, want.Corrupt, want.Foreign, want.Failed, want.Retried, want.Replayed, want.Redelivered, want.NotReplayed,
			want.Dead, want.Early, want.RolledBack, want.Visible, want.UnknownReceived, want.FailedReceived,
		} {
			if n == 0 {
				t.Fatalf("not everything went wrong: %+v", want)
			}
		}
		want.Violations, got.Violations = nil, nil
		if extra := got.OffsetsCompared - want.OffsetsCompared; extra > 0 && extra < 10 {
			got.OffsetsCompared -= extra // messages that the broker should have filtered out, and that were imported before that was known
		}
		if d := cmp.Diff(want, got) + cmp.Diff(f.expectedOfAll, f.expected); d != "" {
			t.Errorf("seed %d: (-one +distributed):\n%s", seed, d)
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

// A generator checks order and the order of fetching; a copy that another generator received first is not out of order.
func TestOrderInJournals(t *testing.T) {
	t.Parallel()
	f := twoGenerators(t)
	a, b := offsetHistory{f.generators[0], 0}, offsetHistory{f.generators[1], 0}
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

// After a rewind a queue goes to a generator that has not read it, and that must not measure its latency again.
func TestReplayOnAnotherGenerator(t *testing.T) {
	t.Parallel()
	f := twoGenerators(t)
	var replayedAt int64
	f.coordinator.importer.onReplay = func(_ int, at int64) { replayedAt = at }
	offsetHistory{f.generators[0], 0}.ackAll(2)
	take(f.generators[0], 0, 0, "")
	f.syncAll(false)
	if err := f.generators[1].AddDeliveredOffsets(f.coordinator.DeliveredOffsets(0)); err != nil {
		t.Fatal(err)
	}
	f.coordinator.BeginRewind(0, f.now)
	f.coordinator.EndRewind(0, map[driver.Queue]int64{queueB0: 0}, nil)
	replay, at := take(f.generators[1], 0, 0, ""), f.now
	if first := take(f.generators[1], 0, 1, ""); replay == First || first != First {
		t.Errorf("the replay is %d, and the new message %d", replay, first)
	}
	f.sync(1, false)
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
	c := Config{Run: 1, Producers: slices.Repeat([]Producer{{Topic: "t"}}, generators), Groups: []Group{{Name: "g", Topic: "t"}}, Queues: 32}
	return &busyFleet{fleet: newFleet(t, c, generators), queues: int64(queues), offsets: make([]int64, queues)}
}

// interval has each producer send n messages in a tenth of a second, and returns the journals.
func (f *busyFleet) interval(n int) (journals [][]byte) {
	var brokers []string
	for i := range (f.queues + 31) / 32 {
		brokers = append(brokers, fmt.Sprint("broker-", i))
	}
	m, result, r := new(driver.Message), new(driver.Result), new(driver.Received)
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
				f.generators[q/4].recordOwn(0, r, payload.Identity{Run: 1, Producer: p, Sequence: seq, Intended: 1}, false)
			}
		}
	}
	f.next, f.now = f.next+int64(n), f.now.Add(100*time.Millisecond)
	for _, l := range f.generators {
		journals = append(journals, l.Export(false))
	}
	return journals
}

func (f *busyFleet) importAll(journals [][]byte) {
	for i, journal := range journals {
		if err := f.coordinator.Import(i, journal); err != nil {
			f.t.Fatal(err)
		}
	}
}

// Above maxLocationRate only a sample of the offsets is compared, but losses are still counted one by one. Memory does
// not grow on either side.
func TestHighRate(t *testing.T) {
	const generators, perInterval, intervals = 8, 5000, 12
	f := newBusyFleet(t, generators)
	f.skip = func(p int, seq int64) bool { return p == 3 && seq%1000 == 500 }
	var before int64
	for i := range intervals {
		if f.importAll(f.interval(perInterval)); i == intervals/2 {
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
	if got.Acked != sent || got.Lost != lost || *got.SkippedOffsets != lost || *got.OffsetMismatches+*got.OffsetConflicts != 0 ||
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
	journal := h.l.Export(true)
	for i := range journal {
		if err := twoGenerators(t).coordinator.Import(0, journal[:i]); err == nil {
			t.Errorf("%d of %d bytes were accepted", i, len(journal))
		}
		for _, b := range []byte{0x7e, 0x7f, 0xff} {
			damaged := slices.Clone(journal)
			damaged[i] = b
			_ = twoGenerators(t).coordinator.Import(0, damaged)
		}
	}
}
