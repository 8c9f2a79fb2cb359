package generator

import (
	"sync"
	"syscall"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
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
func (w *sendWindow) release(o driver.Outcome, sent, now time.Time) {
	w.mu.Lock()
	w.inFlight--

	switch size := w.size; {
	case o != driver.Acked && sent.After(w.failedAt):
		w.size = max(1, w.size*3/4)
		w.failedAt = now
		w.resizedAt = now
	case o == driver.Acked && !sent.Before(w.resizedAt): // earlier sends show the effect of the old size
		w.sum += now.Sub(sent)
		w.results++
		if w.results >= w.size {
			w.endRound(now)
		}
		if w.size != size {
			w.resizedAt = now
		}
	}
	w.mu.Unlock()

	driver.Notify(w.wake)
}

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
func (w *sendWindow) state(now time.Time) (latency time.Duration, failing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latency, w.size == 1 && now.Sub(w.failedAt) < unsentPause
}

// saturate sends throughout phase k as fast as the target acknowledges. It stops one latency before the end, so that
// the next phase does not inherit a queue.
func (p *pacer) saturate(k int) {
	ended := p.clock.PhaseEnded(k)
	if !p.clock.SleepUntil(p.clock.From(k), ended) {
		return
	}

	w := &sendWindow{wake: make(chan struct{}, 1), size: len(p.instances)}
	w.Max = w.size * max(1, p.spec.MaxInFlight)
	w.Phase, w.Group, p.windows = p.clock.Phases[k].Name, p.spec.Name, append(p.windows, w)

	cpu := processCPU()
	began := p.clock.Elapsed()
	if p.clock.IsReal() {
		defer func() {
			w.CPU = (processCPU() - cpu).Seconds() / max(time.Millisecond, p.clock.Elapsed()-began).Seconds()
		}()
	}

	defer p.flush()

	end := time.NewTimer(p.clock.To(k) - began)
	defer end.Stop()

	for a := p.nextClosed(); !clock.IsClosed(ended); {
		p.now = p.clock.Elapsed()
		latency, failing := w.state(p.clock.Start.Add(p.now))
		if p.now+latency >= p.clock.To(k) {
			return
		}
		if failing {
			clock.Sleep(unsentPause, ended)
			continue
		}

		full := false
		for a.At = p.now; p.sent < maxBuffered && a.At < min(p.now+maxPass, p.clock.To(k)); a.At = p.clock.Elapsed() {
			pool := p.poolFor(a)
			full = !w.acquire(pool.isStocked())
			if full {
				break
			}

			a.Phase, a.Messages = k, p.quotas[k].take(a.Messages)
			if a.Messages == 0 {
				return
			}

			p.transmit(pool.get(), a, w, true)
			a = p.nextClosed()
		}

		p.flush()

		if full {
			select {
			case <-w.wake:
			case <-ended:
			case <-end.C:
				return
			}
		}
	}
}

func processCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for an invalid argument
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
