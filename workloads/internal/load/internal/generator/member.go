package generator

import (
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/observation"
	"rmqbench/workloads/internal/load/internal/outage"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/random"
)

var errPlannedFailure = i18n.Errorf("simulated handler failure")

// member is one consumer of a group.
type member struct {
	*group
	subscriber  int // index in the journal
	name        string
	slowdown    float64 // factor for the member's processing time
	workers     chan *worker
	consumer    driver.Consumer
	leaving     chan struct{} // closed when processing must end at once
	leavingOnce sync.Once
	deliveries  *deliveryLog
	replies     *random.Sequence
	replyMu     sync.Mutex
}

func newMember(g *group, request Member) *member {
	spec := g.spec
	n := request.Number
	threads := max(1, g.spec.Threads)
	m := &member{
		group:      g,
		subscriber: g.records.journal.SubscriberOf(g.index, n),
		name:       g.layout.MemberName(spec, n),
		slowdown:   request.Slowdown,
		workers:    make(chan *worker, threads),
		leaving:    make(chan struct{}),
	}

	activity := outage.NewActivity(m.subscriber, threads)
	if g.records.followsClients {
		activity.FollowMember(n)
	}
	m.deliveries = g.records.deliveries.open(spec.Name, n, activity)

	if spec.Reply.Kind != "" {
		seed := random.NewStream(g.layout.Plan.Seed, random.PurposeReplies, uint64(g.index), uint64(n))
		m.replies = random.NewSequence(spec.Reply, uint64(seed))
	}

	for t := range threads {
		seed := uint64(random.NewStream(g.layout.Plan.Seed, random.PurposeProcessing, uint64(g.index), uint64(n), uint64(t)))
		w := &worker{sampler: random.NewSequence(spec.Processing, seed), timer: time.NewTimer(time.Hour)}
		w.timer.Stop()
		m.workers <- w
	}

	return m
}

func (m *member) cancelProcessing() { m.leavingOnce.Do(func() { close(m.leaving) }) }

// handleDelivery records a delivery and simulates its processing. It returns an error if the plan makes this message fail.
func (m *member) handleDelivery(r *driver.Received) error {
	// A paused group keeps its members and queues, and blocks in its handlers. Another pause may began during the sleep.
	age := r.Age
	pause := m.remainingPause()
	for pause > 0 && clock.Sleep(pause, m.leaving) {
		age = 0 // the message is received when the pause ends
		pause = m.remainingPause()
	}

	now := m.clock.Timestamp().Add(-age)
	id, isOwn, shouldFail := m.recordDelivery(r, now)
	m.recordActivity(r, &id, isOwn, now)
	if !isOwn { // a foreign message is not processed, so that it delays no message of the run
		if r.Stored.Before(m.setupBegan) {
			m.oldReceived.Add(1)
		}
		return nil
	}

	var processing time.Duration
	if m.processes {
		processing = m.simulateProcessing(r.Broker)
	}
	if !m.layout.Plan.ConsumesOnly() {
		m.recordTimes(r, &id, now, processing)
	}
	if !shouldFail {
		return nil
	}

	// An orderly consumer gets nothing else from the queue until the retry, and that silence is not the broker's.
	if m.spec.Mode == workloads.Orderly && r.Attempt < m.spec.MaxReconsume {
		m.deliveries.activity.AddRetry(r.Broker, r.Queue, m.timeOfRun(now))
	}
	return errPlannedFailure
}

// recordActivity records a delivery for the outage detector.
func (m *member) recordActivity(r *driver.Received, id *payload.Identity, isOwn bool, now time.Time) {
	at := m.timeOfRun(now)
	due := at

	switch {
	case !m.records.followsClients, r.Retry, r.Attempt > 0: // a retry is late on purpose
	case m.layout.Plan.ConsumesOnly() && !r.Stored.IsZero():
		due = m.timeOfRun(r.Stored)
	case isOwn:
		due = m.timeOfRun(time.Unix(0, max(id.Intended, id.Due*int64(time.Millisecond))))
	}

	m.deliveries.activity.AddDelivery(r.Broker, r.Queue, at, due)
}

// simulateProcessing occupies one of the member's workers with a message of a broker, and returns for how long.
func (m *member) simulateProcessing(broker string) time.Duration {
	w := <-m.workers
	began := m.timeOfRun(m.clock.Timestamp())
	m.deliveries.activity.AddWork(broker, 1, began)
	took := w.processMessage(m.slowdown, m.leaving)
	m.deliveries.activity.AddWork(broker, -1, began+took)
	m.workers <- w
	return took
}

// timeOfRun converts a timestamp. It returns 0 before the load begins.
func (m *member) timeOfRun(at time.Time) time.Duration {
	if !m.clock.HasStart() {
		return 0
	}
	return max(0, time.Duration(at.UnixNano()-m.clock.Start.UnixNano()))
}

// recordDelivery writes a delivery to the journal. shouldFail reports whether the plan says that the handler fails on
// this message.
func (m *member) recordDelivery(r *driver.Received, now time.Time) (id payload.Identity, isOwn, shouldFail bool) {
	inJournal := r
	if m.topics.Count > 0 { // the ledger numbers the queues of all topics of a count together
		renumbered := *r
		renumbered.Queue = m.topics.QueueOf(r)
		inJournal = &renumbered
	}

	id, isOwn = m.records.journal.RecordDelivery(m.subscriber, inJournal, now.UnixNano())
	if !isOwn {
		return id, false, false
	}

	shouldFail = m.spec.Fail.Share > 0 && payload.ShouldFail(m.spec.Fail, m.layout.Plan.Seed, m.index, id, r.Attempt)
	if shouldFail {
		m.records.journal.RecordHandlerFailure(m.subscriber, id, now.UnixNano())
	}
	return id, true, shouldFail
}

// handleGuarded is the handler of the members of a guarded group. It declines foreign messages, applies the group's
// tags, and passes the remaining messages to handleDelivery.
func (m *member) handleGuarded(r *driver.Received) error {
	switch isOwn, isForeign := m.layout.Classify(r, m.earlierRuns); {
	case isForeign:
		m.recordDelivery(r, m.clock.Timestamp())
		m.records.declined.CompareAndSwap(nil, &observation.Declined{Group: m.index})
		<-m.leaving // a blocked handler keeps the client from fetching more
		return driver.ErrDeclined
	case isOwn && m.tags != nil && !slices.Contains(m.tags, r.Tag):
		if _, err := m.layout.Identify(r); err == nil { // otherwise it may have been sent with one of the group's tags
			return nil
		}
	}

	return m.handleDelivery(r)
}

// makeReply returns the body of the reply to a request, or nil for a request that this run did not send.
func (m *member) makeReply(r *driver.Received) []byte {
	if _, isOwn := payload.SentBy(m.layout.Run, r); !isOwn {
		return nil
	}

	m.replyMu.Lock()
	defer m.replyMu.Unlock()
	return make([]byte, int(m.replies.Next()))
}

// worker simulates processing by sleeping. Each sleep is shortened by the overshoot of the previous sleep, which
// keeps the mean processing time correct.
type worker struct {
	sampler   *random.Sequence
	timer     *time.Timer
	overslept time.Duration
}

// processMessage sleeps for one processing time, and returns how long it slept.
func (w *worker) processMessage(factor float64, leave <-chan struct{}) time.Duration {
	d := time.Duration(w.sampler.Next() * factor * float64(time.Microsecond))
	if d <= 0 || d <= w.overslept { // earlier sleeps have covered this time
		w.overslept -= max(0, d)
		return 0
	}

	began := time.Now()
	w.timer.Reset(d - w.overslept)
	select {
	case <-w.timer.C:
	case <-leave:
		w.timer.Stop()
	}

	slept := time.Since(began)
	w.overslept += slept - d
	return slept
}
