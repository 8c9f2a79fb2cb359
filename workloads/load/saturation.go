package load

import (
	"cmp"
	"sync"
	"syscall"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

const (
	// queueingDelay is how much latency a saturating sender adds. It keeps the target's queues filled, and is well below
	// the 200 ms after which brokers reject what waits there (waitTimeMillsInSendQueue).
	queueingDelay = 40 * time.Millisecond
	backOffPeriod = time.Second            // how long the window does not grow after a failure
	maxPass       = 250 * time.Microsecond // how long sends are buffered before a flush
	busyCPUShare  = 0.85                   // of its CPUs, from which the generator counts as the limit
)

// sendWindow is the congestion control of `arrivals: max`. Like TCP Vegas it adjusts the number of sends in flight
// once per round, which is as many results as the window is wide: it grows by a quarter while it is used up and the
// latency is within queueingDelay of the lowest one, and shrinks in proportion above that. A failure takes off a quarter.
type sendWindow struct {
	wake chan struct{} // signals a result

	mu                  sync.Mutex
	size, max, inFlight int
	latency, lowest     time.Duration // mean of the last round, and of the fastest one
	resizedAt, failedAt time.Time     // failedAt: of the last failure that shrank the window

	results int           // in this round
	sum     time.Duration // of their latencies
	filled  bool          // the window was used up in this round

	// Results by what limited their round.
	byTarget, byGenerator, byMax int
	cpu                          float64 // cores that the generator used during the phase
}

// acquire counts a send if there is room for it, both in the window and in its producer instance.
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
		w.size, w.failedAt, w.resizedAt = max(1, w.size*3/4), now, now
	case o == driver.Acked && !sent.Before(w.resizedAt): // earlier sends show the effect of the old size
		w.sum += now.Sub(sent)
		if w.results++; w.results >= w.size {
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
	limitedBy := &w.byTarget
	switch goal := w.lowest + queueingDelay; {
	case w.latency > goal:
		w.size = max(1, w.size/2, int(time.Duration(w.size)*goal/w.latency))
	case !w.filled:
		limitedBy = &w.byGenerator
	case w.size == w.max && w.latency < 2*w.lowest:
		limitedBy = &w.byMax
	case now.Sub(w.failedAt) >= backOffPeriod:
		w.size = min(w.max, w.size+w.size/4+1)
	}
	*limitedBy += w.results
	w.results, w.sum, w.filled = 0, 0, false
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
	e, phase := p.e, &p.e.phases[k]
	if !e.waitUntil(e.from(k)) {
		return
	}
	w := &sendWindow{wake: make(chan struct{}, 1), size: len(p.instances)}
	w.max = w.size * max(1, e.plan.Producers[p.group].MaxInFlight)
	*e.sendWindows.At(k, p.group) = w
	cpu, began := processCPU(), e.elapsed()
	if isReal(e.clock) {
		defer func() { w.cpu = (processCPU() - cpu).Seconds() / max(time.Millisecond, e.elapsed()-began).Seconds() }()
	}
	defer p.flush()
	end := time.NewTimer(e.to(k) - began)
	defer end.Stop()
	for a := p.nextClosed(); !isClosed(phase.over); {
		p.now = e.elapsed()
		latency, failing := w.state(e.start.Add(p.now))
		if p.now+latency >= e.to(k) {
			return
		}
		if failing {
			sleep(unsentPause, phase.over)
			continue
		}
		full := false
		for a.At = p.now; p.sent < maxBuffered && a.At < min(p.now+maxPass, e.to(k)); a.At = e.elapsed() {
			pool := p.poolFor(a)
			if full = !w.acquire(pool.isStocked()); full {
				break
			}
			if a.Phase, a.Messages = k, phase.take(a.Messages); a.Messages == 0 {
				return
			}
			e.planned.At(k, p.group).Add(int64(a.Messages))
			p.transmit(pool.get(), a, w, true)
			a = p.nextClosed()
		}
		p.flush()
		if full {
			select {
			case <-w.wake:
			case <-phase.over:
			case <-end.C:
				return
			}
		}
	}
}

// windowReport has what limitNote needs of a generator's sendWindow.
type windowReport struct {
	Phase, Group, Max, ByTarget, ByGenerator, ByMax int
	CPU                                             float64
}

func (e *engine) reportWindows() (all []windowReport) {
	e.sendWindows.Each(func(phase, group int, cell **sendWindow) {
		if w := *cell; w != nil {
			all = append(all, windowReport{phase, group, w.max, w.byTarget, w.byGenerator, w.byMax, w.cpu})
		}
	})
	return all
}

// addWindows adds the windows of a generator to the coordinator's, which stand for all of them.
func (e *engine) addWindows(all []windowReport) {
	for _, r := range all {
		cell := e.sendWindows.At(r.Phase, r.Group)
		w := cmp.Or(*cell, new(sendWindow))
		w.byTarget, w.byGenerator, w.byMax = w.byTarget+r.ByTarget, w.byGenerator+r.ByGenerator, w.byMax+r.ByMax
		*cell, w.max, w.cpu = w, w.max+r.Max, w.cpu+r.CPU
	}
}

func processCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for an invalid argument
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// limitNote says so if something other than the target limited a group's rate in a phase. cpus are the generator's, and
// crowding is the result of crowdsOutTarget.
func (w *sendWindow) limitNote(phase, group string, cpus int, crowding bool) i18n.Message {
	switch {
	case w.byGenerator > w.byTarget+w.byMax || w.cpu >= busyCPUShare*float64(cpus) || crowding:
		return i18n.Coded("max.generatorLimit",
			"in phase %s the generator (%.1f of %d cores) limited the rate of producer group %s; the target may take more",
			phase, w.cpu, cpus, group).
			Advise("advice.maxGenerator", "use more producer groups, several generators (--generators), or for RocketMQ --driver wire (or grpc)")
	case w.byMax > w.byTarget+w.byGenerator:
		return i18n.Coded("max.inFlightLimit",
			"in phase %s the limit of %d sends in flight limited the rate of producer group %s; the target may take more",
			phase, w.max, group).Advise("advice.maxInFlight", "raise maxInFlight or count")
	}
	return i18n.Message{}
}

// crowdsOutTarget reports whether generator and target competed for this machine's CPUs, and the generator got more.
func (e *engine) crowdsOutTarget(run *results.Run) bool {
	excess := run.Generator.CPUSeconds
	for _, n := range run.Nodes {
		excess -= n.CPUSeconds
	}
	return excess > 0 && e.isLocalTarget() && !saturationReason(&e.end.interference.CPU).IsZero()
}

// saturationNotes describes the groups that saturated the target in phase i.
func (e *engine) saturationNotes(i int, run *results.Run) (out []i18n.Message) {
	for g, w := range e.sendWindows.Phase(i) {
		if w == nil {
			continue
		}
		if len(out) == 0 {
			out = append(out, i18n.Coded("phase.max", "phase %s sent as fast as the target acknowledged, so its result is "+
				"the throughput; its latencies are closed-loop and depend on the number of sends in flight", e.phases[i].Name))
		}
		if note := w.limitNote(e.phases[i].Name, e.plan.Producers[g].Name, e.cpus, e.crowdsOutTarget(run)); !note.IsZero() {
			out = append(out, note)
		}
	}
	return out
}
