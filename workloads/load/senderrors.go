package load

import (
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/load/internal/recorder"
)

const (
	// faultRecoveryTime is how long sends may fail after a planned fault is over. The official clients refresh their
	// routes every 30 s, and the node has to register first.
	faultRecoveryTime = 40 * time.Second
	// outageGap is how long most sends must succeed for an outage to be over.
	outageGap = 5 * time.Second
)

// sendCount counts the sends that have ended.
type sendCount struct{ all, failed int64 }

func (c *sendCount) add(o sendCount)    { c.all, c.failed = c.all+o.all, c.failed+o.failed }
func (c *sendCount) errorRate() float64 { return float64(c.failed) / float64(max(1, c.all)) }
func (c *sendCount) mostFailed() bool   { return 2*c.failed > c.all }

// sendErrors counts the sends that ended outside planned faults, for the default check on errors and for
// Config.AbortAfter. An interval that overlaps a fault or its recovery is left out as a whole.
type sendErrors struct {
	mu           sync.Mutex
	faults       int           // in effect
	excusedUntil time.Duration // end of the recovery from the faults that are over

	// The collector owns the remaining fields.

	checked  sendCount // what the default check covers
	excluded int64     // the other sends after the warm-up

	interval, outage     sendCount
	outageFrom, outageTo time.Duration // of the intervals in which most sends failed
}

// excuseSendErrors marks the beginning of a planned fault, and returns a function that marks its end.
func (e *engine) excuseSendErrors() (end func()) {
	s := &e.collector.sends
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults--
		s.excusedUntil = e.elapsed() + faultRecoveryTime + e.maxSendTimeout()
	}
}

func (s *sendErrors) isExcused(since time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults > 0 || since < s.excusedUntil
}

// countSends adds the sends of a producer group that ended in the current interval.
func (c *collector) countSends(phase *workloads.Phase, group, broker string, t *recorder.Tally) {
	s, n := &c.sends, sendCount{countOutcomes(t), t.Errors()}
	s.interval.add(n)
	switch {
	case phase.Warmup:
	case s.isExcused(c.last) || c.e.plan.LimitsErrors(phase.Name, group, broker):
		s.excluded += n.all
	default:
		s.checked.add(n)
	}
}

// endInterval returns for how long most sends have been failing. An interval without results does not end an outage,
// because sends to a frozen broker have none until they time out.
func (s *sendErrors) endInterval(from, to time.Duration) time.Duration {
	n := s.interval
	s.interval = sendCount{}
	if s.outage.all == 0 {
		s.outageFrom = from
	}
	if s.outage.add(n); n.mostFailed() {
		s.outageTo = to
	}
	if s.isExcused(from) || !s.outage.mostFailed() || n.all > 0 && to-s.outageTo >= outageGap {
		s.outage = sendCount{}
		return 0
	}
	return s.outageTo - s.outageFrom
}

// result evaluates the default check on errors.
func (s *sendErrors) result(t workloads.Threshold) results.Threshold {
	if s.checked.all == 0 {
		return judge.NotChecked(t.Text)
	}
	actual := judge.FormatValue(t, s.checked.errorRate())
	if s.excluded > 0 {
		actual = i18n.Coded("actual.ofSends", "%s in %s of %s sends", actual, i18n.Count(s.checked.all), i18n.Count(s.checked.all+s.excluded))
	}
	return results.Threshold{Expression: t.Text, Passed: t.Holds(s.checked.errorRate())}.WithActual(actual)
}
