package load

import (
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

// A stripe takes the measurements of a few goroutines. The collector replaces its tallies by
// clean ones, so that these goroutines never wait for a merge.
type stripe struct {
	mu    sync.Mutex
	now   grid[*tally] // of streams; nil until first used
	spare grid[*tally]
	_     [64]byte // stripes do not share a cache line
}

func newStripe(phases, streams int) *stripe {
	return &stripe{now: newGrid[*tally](phases, streams), spare: newGrid[*tally](phases, streams)}
}

func (s *stripe) tally(phase, stream int) *tally {
	at := s.now.at(phase, stream)
	if *at == nil {
		*at = new(tally)
	}
	return *at
}

// complete counts operations for the throughput of the phase in which they completed.
func (s *stripe) complete(phase, stream int, c completions) {
	if phase == afterRun {
		return
	}
	t := s.tally(phase, stream)
	t.used = true
	t.completed.add(c)
}

// take returns what was measured since the last take. The collector calls it, and returns
// the tallies clean before it calls take again.
func (s *stripe) take() *grid[*tally] {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now, s.spare = s.spare, s.now
	return &s.spare
}

// recorder holds the stripes. The measurements of a producer instance always go to the same
// stripe, and so do those of a consumer. Each pacer has a stripe of its own, which it shares
// only with the collector.
type recorder struct {
	stripes []*stripe
	pacers  []*stripe
}

// newRecorder makes a recorder for so many phases and streams. Each producer group is a
// stream, and then each consumer group.
func newRecorder(stripes, phases, producers, streams int) *recorder {
	r := &recorder{}
	for range stripes {
		r.stripes = append(r.stripes, newStripe(phases, streams))
	}
	for range producers {
		r.pacers = append(r.pacers, newStripe(phases, streams))
	}
	return r
}

// lane is a stream in a stripe: where a producer instance, a pacer or a member records.
type lane struct {
	stripe *stripe
	stream int
}

func (r *recorder) lane(n, stream int) lane { return lane{r.stripes[n%len(r.stripes)], stream} }

// pacer returns the lane of the pacer of producer group g.
func (r *recorder) pacer(g int) lane { return lane{r.pacers[g], g} }

// late records the lateness of a call for n messages.
func (l lane) late(phase int, d time.Duration, n int) {
	l.stripe.mu.Lock()
	l.stripe.tally(phase, l.stream).record(lateness, d, int64(n))
	l.stripe.mu.Unlock()
}

// left records the lateness of sends that left together, at now into the run.
func (l lane) left(now time.Duration, sends []held) {
	l.stripe.mu.Lock()
	for _, s := range sends {
		l.stripe.tally(s.phase, l.stream).record(lateness, now-s.at, int64(s.messages))
	}
	l.stripe.mu.Unlock()
}

// drop counts n messages that were not sent.
func (l lane) drop(phase, n int) {
	l.stripe.mu.Lock()
	t := l.stripe.tally(phase, l.stream)
	t.used = true
	t.outcomes[driver.Dropped] += int64(n)
	l.stripe.mu.Unlock()
}

// done records the outcome of a send, which became known at now, in phase completedIn. It
// counts for each message of a batch.
func (l lane) done(m *driver.Message, r *driver.Result, now time.Time, completedIn int) {
	latency, service, n := now.Sub(m.Intended), now.Sub(m.Called), int64(m.Messages())
	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()
	t := l.stripe.tally(m.Phase, l.stream)
	t.outcomes[r.Outcome] += n
	if r.Outcome != driver.Acked {
		t.record(sendError, latency, n)
		if r.Outcome == driver.Rejected {
			t.reject(r.Code, n)
		}
		return
	}
	bytes := m.BodyBytes()
	t.ackedBytes += bytes
	t.sends++
	l.stripe.complete(completedIn, l.stream, completions{acked: n, sends: 1, bytes: bytes})
	if m.Request {
		t.record(replyLatency, latency, n)
		t.record(replyService, service, n)
		return
	}
	t.record(sendLatency, latency, n)
	t.record(sendService, service, n)
}

// receive records a first delivery in phase completedIn, d after the intended time.
func (l lane) receive(phase, completedIn, bodyBytes int, d time.Duration) {
	l.arrived(phase, completedIn, bodyBytes, receiveLatency, d)
}

// deliver records the first delivery of a delayed message, d after it was due. With a
// negative d the message came too early, which is recorded separately.
func (l lane) deliver(phase, completedIn, bodyBytes int, d time.Duration) {
	l.arrived(phase, completedIn, bodyBytes, deliveryError, d)
}

func (l lane) arrived(phase, completedIn, bodyBytes int, m measure, d time.Duration) {
	one := completions{received: 1}
	if m == deliveryError {
		one.delayed = 1
	}
	l.stripe.mu.Lock()
	l.stripe.complete(completedIn, l.stream, one)
	t := l.stripe.tally(phase, l.stream)
	t.received++
	t.receivedBytes += int64(bodyBytes)
	t.record(m, d, 1)
	if m == deliveryError && d < 0 {
		t.record(deliveryEarly, -d, 1)
	}
	l.stripe.mu.Unlock()
}

// collect passes everything that was measured since the last collect to f. A tally is valid
// only during the call.
func (r *recorder) collect(f func(phase, stream int, t *tally)) {
	for _, stripes := range [][]*stripe{r.stripes, r.pacers} {
		for _, s := range stripes {
			s.collect(f)
		}
	}
}

func (s *stripe) collect(f func(phase, stream int, t *tally)) {
	s.take().each(func(phase, stream int, at **tally) {
		switch t := *at; {
		case t == nil:
		case t.used:
			f(phase, stream, t)
			t.reset()
		default: // the phase is over: free its memory
			*at = nil
		}
	})
}

// afterRun stands for the phase of an operation that completed when all phases were over.
const afterRun = -1

// held is a send that waits for a release. Its lateness is measured when it leaves.
type held struct {
	phase, messages int
	at              time.Duration // intended
}
