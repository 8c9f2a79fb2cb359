// Package recorder counts outcomes and latencies by phase, stream and broker, where a stream is a producer group or a
// consumer group. A sample is recorded once, under its broker; totals are added up by the collector.
//
// Any goroutine may record through a Lane, without allocation in the steady state. Lanes are spread over stripes to limit
// contention, and one collector goroutine drains the stripes with Recorder.Collect. No sample is dropped or clamped to
// zero: negative times are counted separately.
package recorder

import (
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
)

// A stripe holds the measurements of a few goroutines. A stripe is double-buffered, so that the goroutines never wait for
// a merge.
type stripe struct {
	mu       sync.Mutex
	current  Grid[[]*Tally] // by broker; nil until first used
	spare    Grid[[]*Tally]
	afterRun Completions // never read
	start    time.Time   // of the run
	brokers  *brokerTable
	recent   [64]broker // a cache of brokers, indexed by the last byte of the name, in which names usually differ
	_        [64]byte   // stripes do not share a cache line
}

func newStripe(phases, streams int, brokers *brokerTable) *stripe {
	return &stripe{current: NewGrid[[]*Tally](phases, streams), spare: NewGrid[[]*Tally](phases, streams), brokers: brokers}
}

// indexOf returns the index of a broker; "" is unattributed.
func (s *stripe) indexOf(name string) int {
	if name == "" {
		return unattributed
	}
	b := &s.recent[int(name[len(name)-1])%len(s.recent)]
	if b.name != name { // a miss of the cache
		*b = s.brokers.find(name)
	}
	return b.index
}

// tally returns the tally of a broker, and creates the tally at first use.
func (s *stripe) tally(phase, stream, broker int) *Tally {
	cell := s.current.At(phase, stream)
	for len(*cell) <= broker {
		*cell = append(*cell, nil)
	}
	if (*cell)[broker] == nil {
		(*cell)[broker] = new(Tally)
	}
	return (*cell)[broker]
}

// completions returns where an operation counts for throughput: in the phase in which it completed. due is the tally of
// the phase in which the operation was due, which is usually the same phase.
func (l Lane) completions(due *Tally, phase, completedIn, broker int) *Completions {
	if completedIn == phase {
		return &due.Completed
	}
	return l.laterCompletions(completedIn, broker)
}

// laterCompletions is the rare case of completions.
func (l Lane) laterCompletions(phase, broker int) *Completions {
	if phase == layout.AfterRun {
		return &l.stripe.afterRun
	}
	t := l.stripe.tally(phase, l.stream, broker)
	t.Used = true
	return &t.Completed
}

// swap sets the current tallies aside. The caller must drain them before the next swap.
func (s *stripe) swap() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current, s.spare = s.spare, s.current
}

// Recorder holds the stripes. Each pacer has its own stripe.
type Recorder struct {
	stripes []*stripe
	pacers  []*stripe
	all     []*stripe // stripes and pacers together
	staged  *stripe   // where Export adds up all stripes

	expected Grid[expectedCount] // by phase and consumer group
}

type expectedCount struct {
	prompt, delayed       atomic.Int64
	cutPrompt, cutDelayed int64 // see Cut
}

// New returns a recorder. The first streams are the producer groups, and the rest are the consumer groups.
func New(stripes, phases, producers, streams int) *Recorder {
	brokers := newBrokerTable()
	r := &Recorder{staged: newStripe(phases, streams, brokers), expected: NewGrid[expectedCount](phases, streams-producers)}
	for range stripes + producers {
		r.all = append(r.all, newStripe(phases, streams, brokers))
	}
	r.stripes = r.all[:stripes]
	r.pacers = r.all[stripes:]
	return r
}

// Lane is a stream in a stripe: where a producer instance, a pacer or a member records.
type Lane struct {
	stripe *stripe
	stream int
	// ByPriority makes RecordDelivery record each latency under its priority as well.
	ByPriority bool
	// DueUnknown makes RecordDelivery and RecordProcessed count delayed messages without their lateness.
	DueUnknown bool
}

// Lane returns the lane for the n-th client of a stream.
func (r *Recorder) Lane(n, stream int) Lane {
	return Lane{stripe: r.stripes[n%len(r.stripes)], stream: stream}
}

// PacerLane returns the lane of the pacer of producer group g.
func (r *Recorder) PacerLane(g int) Lane { return Lane{stripe: r.pacers[g], stream: g} }

// RecordLateness records the lateness of a call for n messages.
func (l Lane) RecordLateness(phase int, d time.Duration, n int) {
	l.stripe.mu.Lock()
	l.stripe.tally(phase, l.stream, unattributed).Record(Lateness, d, int64(n))
	l.stripe.mu.Unlock()
}

// RecordFlush records the lateness of sends that were flushed together at the time now of the run.
func (l Lane) RecordFlush(now time.Duration, sends []BufferedSend) {
	l.stripe.mu.Lock()
	for _, s := range sends {
		l.stripe.tally(s.Phase, l.stream, unattributed).Record(Lateness, now-s.At, int64(s.Messages))
	}
	l.stripe.mu.Unlock()
}

// RecordDrop counts n messages that were due at a time of the run, and were not sent. late says that the generator was
// behind its schedule, so that its own burst may have used up the slots.
func (l Lane) RecordDrop(phase, n int, due time.Duration, late bool) {
	l.stripe.mu.Lock()
	t := l.stripe.tally(phase, l.stream, unattributed)
	t.Used = true
	t.Outcomes[driver.Dropped] += int64(n)
	t.LastError = max(t.LastError, due)
	t.LastErrorEnd = max(t.LastErrorEnd, due)
	if late {
		t.LateDrops += int64(n)
	}
	l.stripe.mu.Unlock()
}

// RecordResult records the outcome of a send, which became known at now, in phase completedIn. The outcome counts for each
// message of a batch.
func (l Lane) RecordResult(m *driver.Message, r *driver.Result, now time.Time, completedIn int) {
	latency := now.Sub(m.Intended)
	service := now.Sub(m.Called)
	n := int64(m.Messages())

	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()

	broker := l.stripe.indexOf(r.Broker)
	t := l.stripe.tally(m.Phase, l.stream, broker)
	t.Outcomes[r.Outcome] += n

	at := now.Sub(l.stripe.start)
	calledAt := at - service
	if r.Outcome.IsError() {
		t.LastError = max(t.LastError, calledAt)
		t.LastErrorEnd = max(t.LastErrorEnd, t.LastError)
		if !r.Outcome.Unknown() { // the time of a timeout says nothing about the broker
			t.LastErrorEnd = max(t.LastErrorEnd, at)
		}
	}

	if r.Outcome == driver.Acked {
		t.LastAck = max(t.LastAck, calledAt)
	}

	// Only an acknowledged send has a latency, and counts for throughput.
	if r.Outcome == driver.OneWay {
		t.Used = true
		return
	}
	if r.Outcome != driver.Acked {
		t.recordEach(SendError, latency, m)
		if r.Outcome == driver.Rejected {
			t.AddRejections(r.Code, n)
		}
		return
	}

	bytes := m.BodyBytes()
	t.AckedBytes += bytes
	t.Sends++
	completed := l.completions(t, m.Phase, completedIn, broker)
	completed.Acked += n
	completed.Bytes += bytes

	if m.Request {
		t.Record(ReplyLatency, latency, n)
		t.Record(ReplyService, service, n)
		return
	}

	t.recordEach(SendLatency, latency, m)
	t.Record(SendService, service, n)
}

// recordEach records a time for each message of a send, plus the time that the message has waited for its batch.
func (t *Tally) recordEach(measure Measure, d time.Duration, m *driver.Message) {
	if len(m.Batch) == 0 || m.Batch[0].Waited == 0 { // the first message has waited longest
		t.Record(measure, d, int64(m.Messages()))
		return
	}
	for i := range m.Batch {
		t.Record(measure, d+m.Batch[i].Waited, 1)
	}
}

// RecordDelivery records a first delivery in phase completedIn. A delayed message with a negative latency came too
// early, which is recorded separately.
func (l Lane) RecordDelivery(phase, completedIn int, delivery *ledger.FirstDelivery) {
	measure := ReceiveLatency
	latency := delivery.Latency
	if delivery.Delayed {
		measure = DeliveryError
		if l.DueUnknown {
			latency = -1 // counted, but in no histogram
		}
	}

	l.stripe.mu.Lock()
	broker := l.stripe.indexOf(delivery.Broker)
	bytes := int64(delivery.Bytes)
	t := l.stripe.tally(phase, l.stream, broker)
	completed := l.completions(t, phase, completedIn, broker)

	t.Received++
	t.ReceivedBytes += bytes
	completed.Received++
	completed.ReceivedBytes += bytes

	if delivery.Untimed {
		t.Used = true
		t.Untimed++
	} else {
		t.Record(measure, latency, 1)
	}

	if !delivery.Untimed && !delivery.Delayed { // only the clocks can make such a latency negative
		t.ClockSkew = max(t.ClockSkew, -latency)
	}
	if l.ByPriority {
		t.Record(PriorityLatency+Measure(min(delivery.Priority, workloads.MaxPriority)), latency, 1)
	}

	if measure == DeliveryError {
		completed.Delayed++
		if latency < 0 && !l.DueUnknown {
			t.Record(deliveryEarly, -latency, 1)
		}
	}
	l.stripe.mu.Unlock()
}

// RecordProcessed records the first handler that has succeeded on a message. It ended in phase completedIn.
func (l Lane) RecordProcessed(phase, completedIn int, p *ledger.Processed) {
	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()

	t := l.stripe.tally(phase, l.stream, unattributed)
	if p.Delayed && (p.Latency < 0 || l.DueUnknown) { // it has no latency, and no clock is to blame for that
		t.Used = true
		t.UntimedProcessed++
	} else {
		t.Record(ProcessedLatency, p.Latency, 1)
	}

	if p.BeginsCall {
		t.Calls++
	}
	l.completions(t, phase, completedIn, unattributed).Processed++
}

// RecordFlow records a flow that began in a phase, and ended in phase completedIn.
func (l Lane) RecordFlow(phase, completedIn int, latency time.Duration) {
	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()

	t := l.stripe.tally(phase, l.stream, unattributed)
	t.Record(FlowLatency, latency, 1)
	l.completions(t, phase, completedIn, unattributed).Flows++
}

// RecordExpected implements ledger.Config.OnExpected.
func (r *Recorder) RecordExpected(group, phase int, delayed bool) {
	if n := r.expected.At(phase, group); delayed {
		n.delayed.Add(1)
	} else {
		n.prompt.Add(1)
	}
}

// SetStart sets the time from which the times of a tally count. It must precede the first result.
func (r *Recorder) SetStart(at time.Time) {
	for _, s := range r.stripes {
		s.start = at
	}
}

// Collect passes everything recorded since the last call to f. A tally is valid only during the call. Only one
// goroutine may call Collect. Lateness, drops and expected deliveries come under results.Unattributed.
func (r *Recorder) Collect(f func(phase, stream int, broker string, t *Tally)) {
	r.Cut()
	r.drain(f)
}

// Cut quickly sets aside everything recorded so far. The same goroutine must call Export next.
func (r *Recorder) Cut() {
	r.expected.Each(func(_, _ int, n *expectedCount) {
		n.cutPrompt = n.prompt.Swap(0)
		n.cutDelayed = n.delayed.Swap(0)
	})

	for _, s := range r.all {
		s.swap()
	}
}

// drain passes what Cut has set aside to f, and clears it.
func (r *Recorder) drain(f func(phase, stream int, broker string, t *Tally)) {
	for _, s := range r.all {
		s.drain(f)
	}

	r.expected.Each(func(phase, group int, n *expectedCount) {
		if all := n.cutPrompt + n.cutDelayed; all > 0 {
			f(phase, len(r.pacers)+group, results.Unattributed, &Tally{Expected: all, Delayed: n.cutDelayed, Used: true})
		}
	})
}

func (s *stripe) drain(f func(phase, stream int, broker string, t *Tally)) {
	s.spare.Each(func(phase, stream int, cell *[]*Tally) {
		for i, t := range *cell {
			switch {
			case t == nil:
			case t.Used:
				f(phase, stream, s.brokers.nameOf(i), t)
				t.Reset()
			default: // the phase is over: free its memory
				(*cell)[i] = nil
			}
		}
	})
}

// BufferedSend is a send that waits for a flush. Its lateness is measured when the send is written.
type BufferedSend struct {
	Phase, Messages int
	At              time.Duration // intended
}
