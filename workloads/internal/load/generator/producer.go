package generator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/paths"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/random"
)

// producerInstance is one producer of a source, with its own connection.
type producerInstance struct {
	*source
	name       string
	number     int // over all producer groups, and over all shards
	pool       *messagePool
	lane       recorder.Lane
	producer   driver.Producer
	buffered   driver.BufferedProducer // nil if the driver cannot send several messages together
	needsFlush bool                    // the instance is in pacer.unflushed; used only by the pacer
	sequence   int64                   // of the next message; guarded by source.mu
	nextTopic  int                     // index of the topic of the next send; guarded by source.mu

	_        [64]byte        // padding, because results are handled on other CPUs
	resultMu sync.Mutex      // is held while a result is recorded; see reporter.takeCut
	paths    *paths.Producer // guarded by resultMu
}

// startInstance connects instance n of a producer group, counted over all shards. number is as in producerInstance.
func startInstance(ctx context.Context, d driver.Driver, s *source, number, n int) (_ *producerInstance, err error) {
	spec := s.spec
	i := &producerInstance{
		source:    s,
		name:      fmt.Sprintf("%s-%d%s", spec.Name, n, s.layout.RunMark()),
		number:    number,
		paths:     paths.NewProducer(number, spec.Timeout),
		pool:      &messagePool{uncreated: max(1, spec.MaxInFlight)},
		lane:      s.records.recorder.Lane(number, s.group),
		nextTopic: n * s.topics.Count / (max(1, spec.Count) * s.shard.of), // together, the instances cover the topics evenly
	}

	levels := slices.Clone(s.layout.DelayLevels) // drivers convert the levels into times, which must be in the target's clock
	for level := range levels {
		levels[level] += i.timerSkew
	}

	i.producer, err = d.NewProducer(ctx, driver.ProducerConfig{
		Group:        s.layout.ProducerGroup(spec),
		Instance:     i.name,
		Topic:        s.topics.Name,
		TopicCount:   s.topics.Count,
		MaxInFlight:  max(1, spec.MaxInFlight) + maxUsers(s.layout.Plan, spec.Name),
		Timeout:      spec.Timeout,
		Transaction:  spec.Transaction.Enabled(),
		Request:      spec.Request,
		OneWay:       spec.OneWay,
		Done:         i.handleResult,
		Stagger:      random.Stagger(number),
		DelayLevels:  levels,
		Resend:       i.handleResend,
		Checked:      func() { s.records.journal.RecordCheck(number) },
		MaxSend:      spec.LargestSend(),
		Compression:  spec.Compression,
		CompressFrom: spec.CompressFrom,
		Batches:      spec.SendsBatches(),
		LeftOut:      s.layout.Plan.LeftOutBroker(),
	})
	if err != nil {
		return nil, i18n.Errorf("starting producer %s: %w", i.name, s.records.errors.explainStartError(err, s.clock.Now()))
	}

	i.buffered, _ = i.producer.(driver.BufferedProducer)
	return i, nil
}

func (i *producerInstance) send(m *driver.Message) {
	m.Called = i.clock.Timestamp()
	i.producer.Send(m)
}

// handleResend receives the result of an attempt that the client is about to repeat, from any goroutine.
func (i *producerInstance) handleResend(m *driver.Message, r driver.Result) {
	now := i.clock.Timestamp()

	i.resultMu.Lock()
	i.records.journal.RecordResend(m)
	r.Remark = cmp.Or(r.Remark, r.Outcome.String())
	failures := i.records.errors.addSend(driver.OpRetriedSend, r, m.Messages(), now)
	i.resultMu.Unlock()

	i.records.errors.logFirstOfSeries(failures)
}

// handleResult receives the result of a send, from any goroutine.
func (i *producerInstance) handleResult(m *driver.Message, r driver.Result) {
	// A connection that the generator itself has closed is no failure of the target.
	if r.Outcome == driver.Broken && r.Code == 0 && i.isGraceOver() {
		r.Outcome = driver.Abandoned
		r.Remark = ""
	}

	at := i.clock.Elapsed() - r.Age
	now := i.clock.Start.Add(at)
	inLedger := r // the ledger numbers the queues of all topics of a count together
	inLedger.Queue = i.topics.QueueID(int(m.TopicIndex), r.Queue)

	i.resultMu.Lock()
	if i.records.process.isSeparate() {
		i.recordHandover(m, &r)
	}
	i.records.journal.RecordResult(m, &inLedger, i.heldUntil(m, now))
	if i.flows != nil && r.Outcome.IsError() {
		i.flows.RecordUnacked(m)
	}
	i.lane.RecordResult(m, &r, now, i.clock.CompletionPhase(m.Phase, at))
	i.paths.AddResult(m, &r, at-now.Sub(m.Called), at)
	if r.Outcome.IsError() {
		failures := i.records.errors.addSend(driver.OpSend, r, m.Messages(), now)
		i.resultMu.Unlock()
		i.records.errors.logFirstOfSeries(failures) // the log may block, which must not hold up a report
	} else {
		i.resultMu.Unlock()
	}

	if r.Outcome == driver.Broken || r.Outcome == driver.Unsent {
		i.records.lastDisconnect.Store(now.UnixNano())
	}
	if r.Outcome == driver.Acked {
		i.records.locator.RecordAck(m, &r)
	}

	if i.sequencer != nil {
		i.sequencer.release(m)
	}
	if !i.spec.IsStep { // the number of messages of a phase counts only arrivals
		i.quotas[m.Phase].settle(m.Messages())
	}

	// m is handed back last, because its next sender may overwrite it at once.
	switch sender := m.Token.(type) {
	case *user:
		sender.outcome <- r.Outcome // never blocks: a user has one send in flight
	case *publisher:
		sender.outcome <- r.Outcome // likewise
	case *sendWindow:
		sent := m.Intended
		i.pool.put(m)
		sender.release(r.Outcome, sent, now) // this wakes the pacer, which must find m in the pool
	default:
		i.pool.put(m)
	}
}

// recordHandover moves the time that a send took to reach the client of a driver.Subprocess from the send's service time to the
// generator's lateness.
func (i *producerInstance) recordHandover(m *driver.Message, r *driver.Result) {
	m.Called = m.Called.Add(r.Queued)
	lateness := r.Queued
	if isScheduled := m.Token == nil; isScheduled {
		lateness += m.Lateness
		i.lane.RecordLateness(m.Phase, lateness, m.Messages())
	}

	// The client's timeout runs on while its process does not, so such a failure says nothing about the target.
	delay := max(lateness, r.Stalled)
	if r.Outcome.IsError() && 2*delay >= cmp.Or(i.spec.Timeout, driver.DefaultTimeout) {
		i.records.process.fatalDelay.Store(int64(delay))
	}
}

// takeSpans calls paths.Producer.Take.
func (i *producerInstance) takeSpans(out []history.Span, now time.Duration, isLast bool) []history.Span {
	i.resultMu.Lock()
	defer i.resultMu.Unlock()
	return i.paths.Take(out, now, isLast)
}

// heldUntil returns the time until which the broker should hold a message back, in Unix milliseconds, or 0. The broker
// holds a delayed message until the due time, and an undecided half message until the transaction check.
func (i *producerInstance) heldUntil(m *driver.Message, now time.Time) int64 {
	switch due := payload.DueTime(m, i.layout.DelayLevels); {
	case m.DelayLevel > 0:
		return due.UnixMilli()
	case !due.IsZero(): // by the target's clock
		return due.Add(-i.timerSkew).UnixMilli()
	case m.Transaction == driver.TxUnknown:
		return now.Add(i.layout.TransactionCheckDelay()).UnixMilli()
	}

	return 0
}

// messagePool bounds the messages in flight. It is LIFO, so that a reused message is still in the CPU cache and
// only as many bodies exist as were ever needed at once.
type messagePool struct {
	local []*driver.Message // the pacer's own list, refilled in bulk so that the pacer rarely takes mu

	mu        sync.Mutex
	free      []*driver.Message
	uncreated int
}

const refillSize = 32

// get returns a message, or nil if all messages are in flight. Only the pacer calls get.
func (p *messagePool) get() *driver.Message {
	if !p.isStocked() {
		return nil
	}

	m := p.local[len(p.local)-1]
	p.local = p.local[:len(p.local)-1]
	return m
}

func (p *messagePool) isStocked() bool { return len(p.local) > 0 || p.refill() }

// refill moves free messages to local, or else creates a message. It returns false if all messages are in flight.
func (p *messagePool) refill() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if n := len(p.free); n > 0 {
		from := max(0, n-refillSize)
		p.local = append(p.local, p.free[from:]...)
		p.free = p.free[:from]
		return true
	}

	if p.uncreated == 0 {
		return false
	}

	p.uncreated--
	p.local = append(p.local, new(driver.Message))
	return true
}

func (p *messagePool) put(m *driver.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, m)
}
