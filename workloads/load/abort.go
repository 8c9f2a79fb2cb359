package load

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
)

// abortOnFailure stops the run if a threshold with abortOnFail fails, or if most sends have failed for too long. It is
// called at the end of each interval. It does not cut the drain short, which puts no more load on the target.
func (c *collector) abortOnFailure(now time.Duration) {
	e := c.e
	if now >= e.loadEnd() || isClosed(e.stopLoad) {
		return
	}
	if limit := e.cfg.AbortAfter; limit > 0 && c.sends.endInterval(c.last, now) >= limit {
		t := results.Threshold{Expression: "send.errorRate <= 50% per " + limit.String(), Default: true, Aborted: true,
			Actual: i18n.Percent(c.sends.outage.errorRate())}
		e.abortWith(&t, i18n.Coded("run.outage",
			"the run was stopped after %s because most sends had failed for %s (limits.abortAfter)", roundDuration(now), limit))
	}
	for i, t := range e.plan.Thresholds {
		if !t.AbortOnFail || now < t.DelayAbortEval {
			continue
		}
		var actual i18n.Message
		if w := c.windows[i]; w != nil {
			actual = w.failureSoFar(now, e.maxSendTimeout())
		} else {
			actual = c.ledgerFailureSoFar(t, now)
		}
		if !actual.IsZero() {
			e.abortWith(new(results.Threshold{Expression: t.Text, Aborted: true}.WithActual(actual)), i18n.Coded("run.abortOnFail",
				"the run was stopped after %s because threshold %s failed (abortOnFail)", roundDuration(now), t.Text))
		}
	}
}

// isThresholdAbort reports whether a reason is one of abortOnFailure. The reason is all that a generator learns.
func isThresholdAbort(why i18n.Message) bool {
	return why.Code == "run.outage" || why.Code == "run.abortOnFail"
}

// failureSoFar returns the value with which the target misses the threshold, or the zero message. The last window
// of a phase stays open for late results, so it is judged once its sends must have ended.
func (w *window) failureSoFar(now, sendTimeout time.Duration) i18n.Message {
	if w.targetMissed {
		return w.result().Message()
	}
	if w.Window == 0 && now >= w.from+minRateSpan || !w.isCounted() && now >= w.to+sendTimeout {
		s := w.sum(now)
		if v, ok := s.Value(w.Metric); ok && !w.Holds(v) && w.explainGeneratorLag().IsZero() {
			return s.Format(w.Threshold, v)
		}
	}
	return i18n.Message{}
}

// interimLedger is the latest result of ledger.Ledger.Interim.
type interimLedger struct {
	results.Ledger
	lossConfirmed bool // a message was also lost in the result before, so its delivery was not just being recorded
	at            time.Time
	next          time.Duration
}

// ledgerFailureSoFar is failureSoFar for a count of the ledger. Reading the ledger is throttled like saving it.
func (c *collector) ledgerFailureSoFar(t workloads.Threshold, now time.Duration) i18n.Message {
	e, l := c.e, &c.interim
	if now > l.next && (l.at.IsZero() || e.ledger.RecordedUntil(l.at)) {
		began := e.clock.Now()
		current, err := e.ledger.Interim()
		if err != nil {
			e.abort(i18n.MessageOf(err))
		}
		confirmed := slices.ContainsFunc(current.Violations, func(v results.Violation) bool {
			return slices.ContainsFunc(l.Violations, func(o results.Violation) bool {
				return v.Kind == results.KindLost && o.Kind == v.Kind && o.Producer == v.Producer && o.Sequence == v.Sequence
			})
		})
		*l = interimLedger{current, confirmed, e.clock.Now(), now + ledgerSaveFactor*e.clock.Since(began)}
	}
	if n, ok := l.Value(t.Group, t.Metric); ok && !t.Holds(float64(n)) && (t.Metric != results.KindLost || l.lossConfirmed) {
		return judge.FormatValue(t, float64(n))
	}
	return i18n.Message{}
}
