package generator

import (
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/load/clock"
)

const (
	// queueingDelay is how much latency a saturating sender adds. This delay keeps the target's request queues filled,
	// and is well below the 200 ms after which brokers reject queued requests (waitTimeMillsInSendQueue).
	queueingDelay = 40 * time.Millisecond
	backOffPeriod = time.Second            // how long the window does not grow after a failure
	maxPass       = 250 * time.Microsecond // how long sends are buffered before a flush
)

// sendWindow is the congestion control of `arrivals: max`. Like TCP Vegas, it adjusts the number of sends in flight once
// per round. A round is as many results as the size of the window. The window grows by a quarter while it is full and the
// latency is within queueingDelay of the lowest latency seen. At a higher latency, the window shrinks in proportion. A
// failure shrinks the window by a quarter.
type sendWindow struct {
	wake chan struct{} // signals a result

	mu                  sync.Mutex
	size, inFlight      int
	latency, lowest     time.Duration // mean latency of the last round, and of the fastest round
	resizedAt, failedAt time.Time     // failedAt: of the last failure that shrank the window

	results int           // in this round
	sum     time.Duration // of the latencies in this round
	filled  bool          // the window was used up in this round

	results.SendWindow
}

// acquire counts a send if there is room for the send, both in the window and in its producer instance.
func (w *sendWindow) acquire(instanceHasRoom bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.inFlight >= w.size || !instanceHasRoom {
		w.filled = true
		return false
	}

	w.inFlight++
	return true
}

// release records the result of a send that began at sent.
func (w *sendWindow) release(outcome driver.Outcome, sent, now time.Time) {
	w.mu.Lock()
	w.inFlight--

	switch sizeBefore := w.size; {
	case outcome != driver.Acked && sent.After(w.failedAt): // sends that fail together shrink the window once
		w.size = max(1, w.size*3/4)
		w.failedAt = now
		w.resizedAt = now
	case outcome == driver.Acked && !sent.Before(w.resizedAt): // earlier sends show the effect of the old size
		w.sum += now.Sub(sent)
		w.results++
		if w.results >= w.size {
			w.endRound(now)
		}
		if w.size != sizeBefore {
			w.resizedAt = now
		}
	}
	w.mu.Unlock()

	driver.Notify(w.wake)
}

// endRound resizes the window, and counts the results of the round under what has limited them.
func (w *sendWindow) endRound(now time.Time) {
	w.latency = w.sum / time.Duration(w.results)
	if w.lowest == 0 || w.latency < w.lowest || w.size == 1 { // a single send does not queue
		w.lowest = w.latency
	}

	limitedBy := &w.ByTarget
	switch goal := w.lowest + queueingDelay; {
	case w.latency > goal:
		w.size = max(1, w.size/2, int(time.Duration(w.size)*goal/w.latency))
	case !w.filled:
		limitedBy = &w.ByGenerator
	case w.size == w.Max && w.latency < 2*w.lowest:
		limitedBy = &w.ByMax
	case now.Sub(w.failedAt) >= backOffPeriod:
		w.size = min(w.Max, w.size+w.size/4+1)
	}

	*limitedBy += w.results

	w.results = 0
	w.sum = 0
	w.filled = false
}

// state returns the current latency, and whether even single sends fail.
func (w *sendWindow) state(now time.Time) (latency time.Duration, isFailing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latency, w.size == 1 && now.Sub(w.failedAt) < unsentPause
}

// saturatePhase sends throughout a phase as fast as the target acknowledges.
func (p *pacer) saturatePhase(phase int) {
	ended := p.clock.PhaseEnded(phase)
	if !p.clock.SleepUntil(p.clock.From(phase), ended) {
		return
	}

	w := p.addSendWindow(phase)
	cpuBefore := p.records.process.cpuTime()
	began := p.clock.Elapsed()
	if p.clock.IsReal() {
		defer func() {
			used := p.records.process.cpuTime() - cpuBefore
			w.CPU = used.Seconds() / max(time.Millisecond, p.clock.Elapsed()-began).Seconds()
		}()
	}

	defer p.flush()
	timeUp := time.NewTimer(p.clock.To(phase) - began)
	defer timeUp.Stop()

	next := p.nextClosed()
	for !clock.IsClosed(ended) {
		p.now = p.clock.Elapsed()
		latency, isFailing := w.state(p.clock.Start.Add(p.now))

		// Sending stops one latency before the end, so that the next phase does not inherit a queue.
		if p.now+latency >= p.clock.To(phase) {
			return
		}
		if isFailing {
			clock.Sleep(unsentPause, ended)
			continue
		}

		isFull, isQuotaSpent := p.fillWindow(w, phase, &next)
		if isQuotaSpent {
			return
		}
		p.flush()
		if !isFull {
			continue
		}

		select {
		case <-w.wake:
		case <-ended:
		case <-timeUp.C:
			return
		}
	}
}

// addSendWindow returns the window of a phase, which begins with one send for each instance.
func (p *pacer) addSendWindow(phase int) *sendWindow {
	w := &sendWindow{wake: make(chan struct{}, 1), size: len(p.instances)}
	w.Max = w.size * max(1, p.spec.MaxInFlight)
	w.Phase = p.clock.Phases[phase].Name
	w.Group = p.spec.Name
	p.windows = append(p.windows, w)
	return w
}

// fillWindow buffers sends until the window is full, the quota of the phase is spent, or it is time to flush. next is the
// first arrival to send, and afterwards the first that was not sent.
func (p *pacer) fillWindow(w *sendWindow, phase int, next *arrival.Arrival) (isFull, isQuotaSpent bool) {
	next.At = p.now
	for p.sent < maxBuffered && next.At < min(p.now+maxPass, p.clock.To(phase)) {
		pool := p.poolFor(*next)
		if !w.acquire(pool.isStocked()) {
			return true, false
		}

		next.Phase = phase
		next.Messages = p.quotas[phase].take(next.Messages)
		if next.Messages == 0 {
			return false, true
		}
		p.sendMessage(pool.get(), *next, w, true)

		*next = p.nextClosed()
		next.At = p.clock.Elapsed()
	}

	return false, false
}
