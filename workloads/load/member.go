package load

import (
	"fmt"
	"sync"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/payload"
)

// handle records a delivery and simulates its processing. It returns an error if the plan makes this message fail.
func (m *member) handle(r *driver.Received) error {
	if m.g.e.loading.Load() {
		m.awaitResume()
	}
	foreign, failed := m.recordDelivery(r, m.g.e.clock.Now())
	if foreign { // it is not processed, so that it delays no message of the run
		if r.Stored.Before(m.g.e.setupBegan) {
			m.g.sharing.received.Add(1)
		}
		return nil
	}
	w := <-m.workers
	w.work(m.slowdown, m.leaving)
	m.workers <- w
	if failed {
		return errPlannedFailure
	}
	return nil
}

// recordDelivery tells ledger and recorder about a delivery. failed reports whether the plan
// says that this consumer fails on it.
func (m *member) recordDelivery(r *driver.Received, now time.Time) (foreign, failed bool) {
	e := m.g.e
	id, d := m.g.topics.recordDelivery(e.ledger, m.subscriber, r)
	switch d {
	case ledger.Foreign:
		return true, false
	case ledger.First:
		m.recordLatency(id, r, now)
		e.faultMonitor.RecordDelivery(m.g.index, id.Intended, r, now)
	case ledger.Replayed:
		m.g.firstReplayAt.CompareAndSwap(0, now.UnixNano())
	}
	if m.g.spec.Fail.Share > 0 && payload.ShouldFail(m.g.spec.Fail, e.plan.Seed, m.g.index, id, r.Attempt) {
		e.ledger.RecordHandlerFailure(m.subscriber, id)
		return false, true
	}
	return false, false
}

// recordLatency records the first delivery of a message: the time since it should have been sent
// or, for a delayed message, the difference from when it was due.
func (m *member) recordLatency(id payload.Identity, r *driver.Received, now time.Time) {
	e := m.g.e
	at := time.Duration(id.Intended - e.start.UnixNano())
	phase := min(int(id.Phase), len(e.phases)-1)
	completedIn := e.completionPhase(phase, now)
	if id.Due == 0 {
		m.lane.RecordReceive(phase, completedIn, r, now.Sub(e.start)-at)
		return
	}
	late := now.Sub(e.start) - time.Duration(id.Due*int64(time.Millisecond)-e.start.UnixNano())
	if late < -e.targetClock.tolerance {
		e.ledger.RecordEarly(m.subscriber, id, r)
	}
	m.lane.RecordDelayed(phase, completedIn, r, late)
}

// worker simulates processing by sleeping. Each sleep is shortened by the overshoot of the previous one, which
// keeps the rate right.
type worker struct {
	sampler   *random.Sampler
	timer     *time.Timer
	overslept time.Duration
}

func (w *worker) work(factor float64, leave <-chan struct{}) {
	d := time.Duration(w.sampler.Next() * factor * float64(time.Microsecond))
	if d <= 0 || d <= w.overslept {
		w.overslept -= max(0, d)
		return
	}
	begin := time.Now()
	w.timer.Reset(d - w.overslept)
	select {
	case <-w.timer.C:
	case <-leave:
		w.timer.Stop()
	}
	w.overslept += time.Since(begin) - d
}

// awaitResume waits while the group is paused.
func (m *member) awaitResume() {
	for {
		if d := m.g.remainingPause(m.g.e.clock.Now()); d <= 0 || !sleep(d, m.leaving) {
			return
		}
	}
}

// pauseUntil pauses the group until a time of the run, unless a longer pause is in effect.
func (g *consumerGroup) pauseUntil(at time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pausedUntil.Store(max(g.pausedUntil.Load(), g.e.start.Add(at).UnixNano()))
}

// remainingPause returns how much longer the group is paused, by an event or by its regular pauses.
func (g *consumerGroup) remainingPause(now time.Time) time.Duration {
	d := time.Unix(0, g.pausedUntil.Load()).Sub(now)
	every := g.spec.Pause
	if every.Period <= 0 {
		return d
	}
	at := now.Sub(g.e.start) - g.e.measuredFrom() - g.firstPause
	if at >= 0 && at%every.Period < every.For && now.Sub(g.e.start) < g.e.loadEnd() {
		d = max(d, every.For-at%every.Period)
	}
	return d
}

type member struct {
	g           *consumerGroup
	number      int // in the order in which the group started its members
	subscriber  int // index in the ledger
	name        string
	tags        []string // see consumerGroup.tags
	slowdown    float64  // factor of its processing time
	stagger     float64  // see driver.ConsumerConfig
	together    int      // likewise
	lane        recorder.Lane
	workers     chan *worker
	consumer    driver.Consumer
	leaving     chan struct{} // closed when processing must end at once
	leavingOnce sync.Once
	lingerOnce  sync.Once // see handleGuarded
	replies     *random.Sampler
	replyMu     sync.Mutex
}

func newMember(g *consumerGroup, n int) *member {
	e, c := g.e, g.spec
	threads := max(1, c.Threads)
	m := &member{
		g: g, number: n, subscriber: e.ledger.SubscriberOf(g.index, n),
		name: fmt.Sprintf("%s-%d%s", c.Name, n, e.runMark()), slowdown: 1,
		lane: e.rec.Lane(n/e.shards()+g.index, len(e.plan.Producers)+g.index), workers: make(chan *worker, threads),
		leaving: make(chan struct{}), tags: g.tags(),
		stagger: random.Stagger(g.index*c.Members + n),
	}
	m.lane.ByPriority = e.plan.HasPriorities(c.Topic)
	if c.Reply.Kind != "" {
		seed := random.NewStream(e.plan.Seed, random.PurposeReplies, uint64(g.index), uint64(n))
		m.replies = random.NewSampler(c.Reply, uint64(seed))
	}
	for t := range threads {
		seed := uint64(random.NewStream(e.plan.Seed, random.PurposeProcessing, uint64(g.index), uint64(n), uint64(t)))
		w := &worker{sampler: random.NewSampler(c.Processing, seed), timer: time.NewTimer(time.Hour)}
		w.timer.Stop()
		m.workers <- w
	}
	return m
}

func (m *member) cancelProcessing() { m.leavingOnce.Do(func() { close(m.leaving) }) }

var errPlannedFailure = i18n.Errorf("simulated handler failure")

// reply returns the body of the reply to a request, or nil for the request of somebody else.
func (m *member) reply(r *driver.Received) []byte {
	if _, own := payload.SentBy(m.g.e.runID, r); !own {
		return nil
	}
	m.replyMu.Lock()
	defer m.replyMu.Unlock()
	return make([]byte, int(m.replies.Next()))
}
