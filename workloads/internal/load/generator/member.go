package generator

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/paths"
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
	hasCrashed  atomic.Bool // no handler begins or finishes any more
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

	m.deliveries = g.records.deliveries.open(spec.Name, n, paths.NewMember(m.subscriber, n, threads, spec.Mode == workloads.Orderly))

	if spec.Reply.Kind != "" {
		seed := random.NewStream(g.layout.Plan.Seed, random.PurposeReplies, uint64(g.index), uint64(n))
		m.replies = random.NewSequence(spec.Reply, uint64(seed))
	}

	for t := range threads {
		m.workers <- newWorker(random.NewStream(g.layout.Plan.Seed, random.PurposeProcessing, uint64(g.index), uint64(n), uint64(t)))
	}

	return m
}

func (m *member) cancelProcessing() { m.leavingOnce.Do(func() { close(m.leaving) }) }

// delivery is a message of the run in a handler.
type delivery struct {
	*driver.Received
	id payload.Identity
}

// batches has scratch memory for handleBatch.
var batches = sync.Pool{New: func() any { return new([]delivery) }}

// handleDelivery is the handler of a member that takes one message at a time. It returns an error if the plan makes the
// message fail, or if the member must leave the message to others.
func (m *member) handleDelivery(r *driver.Received) error {
	if m.Guarded && m.declineIfForeign(r) {
		return driver.ErrDeclined
	}

	now := m.awaitUnpaused(r.Age)
	if m.hasCrashed.Load() {
		return driver.ErrDeclined
	}

	id, isOwn := m.receiveMessage(r, now)
	if !isOwn {
		return nil
	}
	return m.processBatch([]delivery{{Received: r, id: id}}, now)
}

// handleBatch is handleDelivery for several messages, which succeed or fail together.
func (m *member) handleBatch(messages []*driver.Received) error {
	if m.Guarded && slices.ContainsFunc(messages, m.declineIfForeign) {
		return driver.ErrDeclined
	}

	batch := batches.Get().(*[]delivery)
	defer batches.Put(batch)
	*batch = (*batch)[:0]

	now := m.awaitUnpaused(messages[0].Age)
	if m.hasCrashed.Load() {
		return driver.ErrDeclined
	}

	for _, r := range messages {
		if id, isOwn := m.receiveMessage(r, now); isOwn {
			*batch = append(*batch, delivery{Received: r, id: id})
		}
	}

	if len(*batch) == 0 {
		return nil
	}
	return m.processBatch(*batch, now)
}

// handleResult is the handler of a member that reads the results of a service. The ledger does not see these messages: the
// run has not sent them, even if the service has copied the identity of a request.
func (m *member) handleResult(r *driver.Received) error {
	now := m.awaitUnpaused(r.Age)
	if m.hasCrashed.Load() {
		return driver.ErrDeclined
	}

	if m.isOfOtherTopic(r) {
		m.recordDelivery(r, now) // as misrouted
	} else {
		m.records.flows.RecordResult(m.index, r, now.UnixNano())
	}
	return nil
}

// isOfOtherTopic reports whether a message names another topic of the run than the member's. Its content
// cannot show that, because a service may forward a request unchanged.
func (m *member) isOfOtherTopic(r *driver.Received) bool {
	if r.Topic == m.topics.Name {
		return false
	}

	for _, topics := range m.layout.Topics {
		if topics != m.topics && slices.Contains(topics.Names, r.Topic) {
			return true
		}
	}
	return false
}

// awaitUnpaused returns when a message counts as received, which the client has handed over age ago. A paused group keeps
// its members and queues, and blocks in its handlers.
func (m *member) awaitUnpaused(age time.Duration) time.Time {
	// Another pause may begin during the sleep.
	pause := m.remainingPause()
	for pause > 0 && clock.Sleep(pause, m.leaving) {
		age = 0 // the message is received when the pause ends
		pause = m.remainingPause()
	}
	return m.clock.Timestamp().Add(-age)
}

// receiveMessage records a delivery, and reports whether the handler is to process it. A foreign message is not processed, so
// that it delays no message of the run.
func (m *member) receiveMessage(r *driver.Received, now time.Time) (id payload.Identity, isOwn bool) {
	if m.Guarded && m.isFilteredOut(r) {
		return id, false
	}

	id, isOwn = m.recordDelivery(r, now)
	if !isOwn && r.Stored.Before(m.setupBegan) {
		m.oldReceived.Add(1)
	}
	return id, isOwn
}

// processBatch simulates one call of the application's handler, which began at a time.
func (m *member) processBatch(batch []delivery, began time.Time) (err error) {
	if m.timesProcessing {
		m.records.unprocessed.Add(int64(len(batch)))
		defer m.records.unprocessed.Add(-int64(len(batch)))
	}

	hasFailed := m.mayFail && m.recordFailures(batch, began)
	if hasFailed {
		err = errPlannedFailure
	}

	// A handler that returns at once, and succeeds, keeps no queue waiting.
	if first := batch[0]; m.processes || m.spec.Publish != nil || m.mayFail {
		queue := m.topics.QueueOf(first.Received)
		awaitsRetry := hasFailed && first.Attempt < m.spec.MaxReconsume
		m.deliveries.handlers.BeginWork(first.Broker, queue, m.timeOfRun(began))
		defer func() {
			m.deliveries.handlers.EndWork(first.Broker, queue, m.timeOfRun(m.clock.Timestamp()), awaitsRetry)
		}()
	}

	var took time.Duration
	if m.processes || m.spec.Publish != nil {
		took, err = m.occupyWorker(batch, err)
	}

	if m.hasCrashed.Load() {
		m.recordInterruption(batch)
		return driver.ErrDeclined
	}

	if !m.layout.Plan.ConsumesOnly() {
		for i := range batch {
			m.recordTimes(&batch[i], began, took, len(batch))
		}
	}

	// The end of the run cuts the processing short, so a handler that ends later has no time.
	if err == nil && m.timesProcessing && !m.clock.IsStopped() {
		m.recordProcessed(batch)
	}
	return err
}

// recordFailures reports whether the plan makes the handler fail on any message of a batch. The driver then retries all of them.
func (m *member) recordFailures(batch []delivery, now time.Time) (hasFailed bool) {
	fail, _ := m.fail.at(m.timeOfRun(now))
	shouldFail := func(d delivery) bool { return payload.ShouldFail(fail, m.layout.Plan.Seed, m.index, d.id, d.Attempt) }
	if !slices.ContainsFunc(batch, shouldFail) {
		return false
	}

	m.expectAgain(batch, now)
	return true
}

// expectAgain tells the ledger that the handler has not succeeded on a batch, so that the run waits for its messages again.
func (m *member) expectAgain(batch []delivery, now time.Time) {
	for i := range batch {
		m.records.journal.RecordHandlerFailure(m.subscriber, batch[i].id, now.UnixNano())
	}
}

// recordInterruption tells the ledger that a crash has ended the handler of a batch, which the group must therefore get again.
func (m *member) recordInterruption(batch []delivery) {
	if m.layout.Plan.ConsumesOnly() { // such a run expects no particular message
		return
	}

	now := m.clock.Timestamp().UnixNano()
	for i := range batch {
		inJournal := *batch[i].Received
		if m.topics.Count > 0 { // as in recordDelivery
			inJournal.Queue = m.topics.QueueOf(&inJournal)
		}
		m.records.journal.RecordInterruption(m.subscriber, &inJournal, &batch[i].id, now)
	}
}

// occupyWorker takes the processing time of a batch and then publishes its messages, unless failure is set. It returns how
// long that took, and the result of the handler.
func (m *member) occupyWorker(batch []delivery, failure error) (took time.Duration, err error) {
	w := <-m.workers
	defer func() { m.workers <- w }()

	began := m.clock.Timestamp()

	processing, version := m.processing.at(m.timeOfRun(began))
	took = w.simulateProcessing(&processing, version, m.slowdown, m.leaving)

	err = failure
	if failure == nil && m.spec.Publish != nil && !m.hasCrashed.Load() {
		err = m.publishBatch(w.publisher, batch)
		took = m.clock.Timestamp().Sub(began)
	}

	return took, err
}

// publishBatch sends the step's share of a batch on. If the member leaves first, the group must get the batch again.
func (m *member) publishBatch(p *publisher, batch []delivery) error {
	for i := range batch {
		d := &batch[i]
		key := flow.KeyOf(d.Received, &d.id)
		if !flow.IsPublished(m.layout.Plan, m.index, key) {
			continue
		}

		p.flow = key.Text(m.records.flows.NextBranch(m.index, flow.BranchOf(d.Received)))
		if !p.publish(m.step.Load(), d, m.leaving) {
			if !m.hasCrashed.Load() { // see recordInterruption
				m.expectAgain(batch, m.clock.Timestamp())
			}
			return driver.ErrDeclined
		}
	}
	return nil
}

// recordProcessed records that the handler has just succeeded on a batch.
func (m *member) recordProcessed(batch []delivery) {
	now := m.clock.Timestamp().UnixNano()
	for i := range batch {
		d := &batch[i]
		m.records.journal.RecordProcessed(m.subscriber, &d.id, now, i == 0)
		if m.endsChain {
			m.records.flows.RecordChainEnd(m.index, flow.KeyOf(d.Received, &d.id), flow.BranchOf(d.Received), now)
		}
	}
}

// timeOfRun converts a timestamp. It returns 0 before the load begins.
func (m *member) timeOfRun(at time.Time) time.Duration {
	if !m.clock.HasStart() {
		return 0
	}
	return max(0, time.Duration(at.UnixNano()-m.clock.Start.UnixNano()))
}

// recordDelivery writes a delivery to the journal.
func (m *member) recordDelivery(r *driver.Received, now time.Time) (id payload.Identity, isOwn bool) {
	inJournal := r
	if m.topics.Count > 0 { // the ledger numbers the queues of all topics of a count together
		renumbered := *r
		renumbered.Queue = m.topics.QueueOf(r)
		inJournal = &renumbered
	}

	return m.records.journal.RecordDelivery(m.subscriber, inJournal, now.UnixNano())
}

// declineIfForeign reports whether a member of a guarded group must decline a message. It then returns only when the member
// leaves, because a blocked handler keeps the client from fetching more.
func (m *member) declineIfForeign(r *driver.Received) bool {
	if _, isForeign := m.layout.Classify(r, m.earlierRuns); !isForeign {
		return false
	}

	m.recordDelivery(r, m.clock.Timestamp())
	m.records.declined.CompareAndSwap(nil, &observation.Declined{Group: m.index})
	<-m.leaving
	return true
}

// isFilteredOut applies the tags of a guarded group, whose members subscribe to all. A corrupt message passes, because it may
// have been sent with one of the group's tags.
func (m *member) isFilteredOut(r *driver.Received) bool {
	if m.tags == nil || slices.Contains(m.tags, r.Tag) {
		return false
	}

	_, err := m.layout.Identify(r)
	return err == nil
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
