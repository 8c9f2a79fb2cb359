package ledger

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

const (
	storyProducers = 3
	simQueues      = 4 // two of each broker
	storyGroups    = 3
	simMaxHold     = 5 // steps of a second that a handler may keep a message
)

// simulation is a minimal cluster whose groups pull, process slowly, commit periodically and are rewound, and
// whose members and brokers come and go. It knows the cause of each delivery, which the ledger has to infer
// from what an engine would tell it.
type simulation struct {
	t      *testing.T
	rnd    *rand.Rand
	l      *direct
	now    time.Time
	step   int
	next   [storyProducers]int64
	log    [simQueues][]stored
	groups [storyGroups]*simGroup
	acked  int64
	gone   int64 // acknowledged, and not stored
}

type stored struct {
	payload.Identity
	twice bool // an earlier one is the same
}

// simGroup is a group, and what became of each message in it.
type simGroup struct {
	index  int
	queues [simQueues]simQueue
	seen   map[payload.Identity]bool
	calm   int // step from which on nothing is delivered again without being planted
	left   map[payload.Identity]bool
	want   results.GroupLedger
	again  int64 // with a cause
	retry  int64 // offset in the retry topic
}

type simQueue struct {
	position  int
	committed [simMaxHold]int // by step, the last ones
	hand      []inProgress
	pulled    int // position at most
	top       int // at the last event no member had worked on offsets after it
}

// inProgress is an offset that a handler has since a step.
type inProgress struct{ offset, since int }

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, rnd: rand.New(rand.NewPCG(seed, 7)), now: time.Unix(1_000_000, 0)}
	c := Config{Run: 1}
	for range storyProducers {
		c.Producers = append(c.Producers, Producer{Topic: "t"})
	}

	for g := range storyGroups {
		c.Groups = append(c.Groups, Group{Name: fmt.Sprint("g", g), Topic: "t"})
		s.groups[g] = &simGroup{index: g, seen: map[payload.Identity]bool{}, left: map[payload.Identity]bool{}}
	}

	s.l = newDirect(c)
	return s
}

func (s *simulation) place(q int) driver.Queue {
	return driver.Queue{Broker: fmt.Sprint("b", q/2), ID: int32(q % 2)}
}

// send has a message acknowledged; one in 200 is not stored, another twice.
func (s *simulation) send() {
	p := s.rnd.IntN(storyProducers)
	q := s.rnd.IntN(simQueues)
	m := stored{Identity: payload.Identity{Run: 1, Producer: p, Sequence: s.next[p]}}
	s.next[p]++
	at := s.place(q)
	put(s.l, &driver.Message{Topic: "t", Producer: p, Sequence: m.Sequence},
		driver.Result{Broker: at.Broker, Queue: at.ID, Offset: int64(len(s.log[q]))})
	s.acked++

	switch s.rnd.IntN(200) {
	case 0:
		s.gone++
		return
	case 1:
		s.log[q] = append(s.log[q], m)
		m.twice = true
	}

	s.log[q] = append(s.log[q], m)
}

// deliver gives a message to a group, and looks whether the ledger knows why.
func (s *simulation) deliver(g *simGroup, q, offset int, planted bool) {
	m := s.log[q][offset]
	at := s.place(q)
	if g.left[m.Identity] {
		return
	}

	r := &driver.Received{Topic: "t", Broker: at.Broker, Queue: at.ID, Offset: int64(offset)}
	d := s.l.recordOwn(g.index, r, m.Identity)
	place := payload.Identity{Run: uint64(q), Sequence: int64(offset), Hidden: true} // apart from those of messages
	switch first := !g.seen[m.Identity]; {
	case first:
		s.expect(g, q, offset, d, First)
		g.want.Received++
	case planted, !g.seen[place]: // of those stored twice the second is one more, from wherever it comes first
		s.expect(g, q, offset, d, Duplicated)
		g.want.Duplicated++
	default:
		s.expect(g, q, offset, d, Replayed, Redelivered)
		g.again++
	}

	g.seen[m.Identity] = true
	g.seen[place] = true
}

func (s *simulation) expect(g *simGroup, q, offset int, got delivery, want ...delivery) {
	s.t.Helper()
	if !slices.Contains(want, got) {
		s.t.Errorf("step %d, group %d, queue %d: message %d (%+v) is %d, want %v", s.step, g.index, q, offset,
			s.log[q][offset], got, want)
	}
}

// second is what happens in one: messages are sent, pulled, worked on and committed.
func (s *simulation) second() {
	for range s.rnd.IntN(60) {
		s.send()
	}
	s.read()
}

// read has all groups go on, and reports whether there is more.
func (s *simulation) read() (more bool) {
	s.step++
	s.now = s.now.Add(time.Second)
	s.l.Tick(s.now)

	for _, g := range s.groups {
		for q := range g.queues {
			s.consume(g, q)
			more = more || g.queues[q].position < len(s.log[q]) || len(g.queues[q].hand) > 0
		}
	}

	return more
}

func (s *simulation) consume(g *simGroup, q int) {
	at := &g.queues[q]
	for n := s.rnd.IntN(60); n > 0 && at.position < len(s.log[q]); n-- {
		at.hand = append(at.hand, inProgress{at.position, s.step})
		at.position++
	}

	at.pulled = max(at.pulled, at.position)
	s.work(g, q, func(h inProgress) bool { return s.step-h.since >= simMaxHold-1 || s.rnd.IntN(3) > 0 })

	committed := at.position
	for _, h := range at.hand {
		committed = min(committed, h.offset)
	}

	at.committed[s.step%simMaxHold] = committed
}

// work completes some of the messages in progress, in any order.
func (s *simulation) work(g *simGroup, q int, done func(inProgress) bool) {
	at := &g.queues[q]
	hand := at.hand
	at.hand = nil
	s.rnd.Shuffle(len(hand), func(i, j int) { hand[i], hand[j] = hand[j], hand[i] })

	for _, h := range hand {
		if !done(h) {
			at.hand = append(at.hand, h)
			continue
		}
		s.plant(g, q, h.offset)
	}
}

// plant delivers a message and, when no event can be the cause, has things go wrong.
func (s *simulation) plant(g *simGroup, q, offset int) {
	id := s.log[q][offset].Identity
	first := !g.seen[id]
	if first && s.rnd.IntN(300) == 0 {
		g.left[id] = true // never comes
	}

	s.deliver(g, q, offset, false)
	if !first || g.left[id] || s.step < g.calm || offset < g.queues[q].top {
		return
	}

	switch s.rnd.IntN(100) {
	case 0:
		s.deliver(g, q, offset, true)
	case 1:
		s.l.RecordHandlerFailure(g.index, id)
		r := &driver.Received{Topic: "t", Broker: "b0", Retry: true, Attempt: 1, Offset: g.retry}
		g.retry++
		s.expect(g, q, offset, s.l.recordOwn(g.index, r, id), Retried)
		g.want.Retried++
	}
}

// handOver reassigns some queues, from their committed offsets. The old owners may still finish their messages
// in progress.
func (s *simulation) handOver(g *simGroup, age int) {
	for q := range g.queues {
		if at := &g.queues[q]; s.rnd.IntN(2) == 0 {
			s.work(g, q, func(inProgress) bool { return s.rnd.IntN(2) == 0 })
			at.position = at.committed[(s.step+simMaxHold-age)%simMaxHold]
			at.hand = nil
		}
	}
}

// expectRedelivery notes that messages may be repeated for a while.
func (g *simGroup) expectRedelivery(step int) {
	g.calm = step + 40
	for q := range g.queues {
		g.queues[q].top = g.queues[q].pulled
	}
}

func (s *simulation) rebalance(g *simGroup) {
	s.l.ExpectRedelivery(g.index, s.now)
	g.expectRedelivery(s.step)
	s.handOver(g, 0)
}

// failover has a broker come back with offsets as it had written them down.
func (s *simulation) failover() {
	for _, g := range s.groups {
		s.l.ExpectRedelivery(g.index, s.now)
		g.expectRedelivery(s.step)
	}

	for range s.rnd.IntN(3) {
		s.second()
	}

	for _, g := range s.groups {
		s.l.ExpectRedelivery(g.index, s.now)
		g.expectRedelivery(s.step)
		s.handOver(g, s.rnd.IntN(simMaxHold))
	}
}

func (s *simulation) rewind(g *simGroup) {
	s.l.BeginRewind(g.index, s.now)
	g.expectRedelivery(s.step)

	set := map[driver.Queue]int64{}
	for q := range g.queues {
		at := &g.queues[q]
		s.work(g, q, func(inProgress) bool { return s.rnd.IntN(2) == 0 }) // what was in progress
		late := at.hand
		at.position = s.rnd.IntN(at.position + 1)
		at.hand = nil
		if s.rnd.IntN(2) == 0 {
			at.position = max(0, at.position-1)
		}

		set[s.place(q)] = int64(at.position)
		at.committed = [simMaxHold]int{}
		for i := range at.committed {
			at.committed[i] = at.position
		}

		if s.rnd.IntN(2) == 0 {
			s.consume(g, q) // the replay begins before the response arrives
		}

		for _, h := range late {
			s.deliver(g, q, h.offset, false)
		}
	}

	s.l.EndRewind(g.index, set, nil)
}

// TestSimulatedRun: whatever happens to the members and brokers of several
// groups, the ledger finds what was planted and nothing else.
func TestSimulatedRun(t *testing.T) {
	t.Parallel()

	seeds := uint64(24)
	if testing.Short() { // as under the race detector, which is slow and learns nothing from one goroutine
		seeds = 1
	}

	for seed := range seeds {
		s := newSimulation(t, seed)
		for range 400 {
			s.second()
			g := s.groups[s.rnd.IntN(storyGroups)]
			switch s.rnd.IntN(100) {
			case 0, 1:
				s.rebalance(g)
			case 2, 3:
				if s.step >= g.calm { // the replay before may be overtaken, but has begun
					s.rewind(g)
				}
			case 4:
				s.failover()
			}
		}

		s.end()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// end lets the groups read everything, and compares all counts.
func (s *simulation) end() {
	for s.read() {
	}

	got := s.l.finishBySubscriber(consumedAll)
	for i, g := range s.groups {
		have, want := got.Groups[i], g.want
		want.Name = have.Name
		want.Expected = s.acked
		want.Lost = s.gone + int64(len(g.left))
		want.Replayed, want.Redelivered = have.Replayed, g.again-have.Replayed

		// Only the messages that never come are passed over, and the rewinds hide none of them.
		if n, ok := have.SkippedOffsets.Get(); !ok || n != s.offsetsOf(g.left) {
			s.t.Errorf("group %d skipped %d offsets, and %d messages were left out", i, n, len(g.left))
		}

		want.SkippedOffsets = have.SkippedOffsets
		if have != want {
			s.t.Errorf("group %d:\nhave %+v\nwant %+v", i, have, want)
		}
	}
}

// offsetsOf returns how many offsets hold one of the messages, between offsets that do not.
func (s *simulation) offsetsOf(messages map[payload.Identity]bool) (n int64) {
	for _, log := range s.log {
		begun, run := false, int64(0)
		for _, m := range log {
			switch {
			case !messages[m.Identity]:
				begun = true
				n += run
				run = 0
			case begun:
				run++
			}
		}
	}

	return n
}

// TestRewindDuringDeliveries: handlers are at work when their group is
// rewound. What they finish meanwhile, and the replay, are no duplicates.
func TestRewindDuringDeliveries(t *testing.T) {
	t.Parallel()

	const n, handlers = 1200, 4
	for range 20 {
		s := newFixture(t, Group{})
		s.send(0, n)
		var next atomic.Int64
		var gone atomic.Bool
		var working sync.WaitGroup

		duplicates := func() int64 {
			l, _ := s.l.Counts()
			return l.Duplicated
		}

		read := func(until func() bool) {
			for !until() {
				if seq := next.Add(1) - 1; seq < n {
					id, r := s.at(seq)
					s.l.recordOwn(0, r, id)
				}
			}
		}

		for range handlers {
			working.Go(func() { read(gone.Load) })
		}

		for next.Load() < n/2 {
			time.Sleep(0)
		}

		s.l.BeginRewind(0, s.now)
		gone.Store(true)
		working.Wait()
		s.l.EndRewind(0, map[driver.Queue]int64{{Broker: "b"}: 0}, nil)
		next.Store(0)

		for range handlers {
			working.Go(func() { read(func() bool { return next.Load() >= n }) })
		}

		working.Wait()
		got := s.l.finishBySubscriber(consumedAll)
		if got.Received != n || got.Lost+got.Duplicated+got.NotReplayed != 0 || duplicates() != 0 {
			t.Fatalf("%+v", got)
		}
	}
}
