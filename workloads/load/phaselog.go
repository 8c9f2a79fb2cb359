package load

import (
	"time"

	"rmqbench/results"
	"rmqbench/workloads/load/internal/recorder"
)

// keepPhases writes the histograms of whole phases, for all groups together and for each.
// They cannot be computed from the intervals: an interval has the results that came in it,
// which may belong to an earlier phase.
func (e *engine) keepPhases() {
	if e.cfg.Out == nil || e.collector.sinkErr != nil {
		return
	}
	for i := range e.phases {
		e.keepPhase(i, "", recorder.SumTallies(e.totals.Phase(i)))
		for g, p := range e.plan.Producers {
			if len(e.plan.Producers) > 1 {
				e.keepPhase(i, p.Name, e.totals.At(i, g))
			}
		}
		for g, c := range e.plan.Consumers {
			if len(e.plan.Consumers) > 1 {
				e.keepPhase(i, c.Name, e.totals.At(i, len(e.plan.Producers)+g))
			}
		}
	}
}

// keepPhase writes the histograms of one phase and group.
func (e *engine) keepPhase(i int, group string, t *recorder.Tally) {
	from, to := e.bounds(i)
	to = max(to, from+time.Millisecond)
	for m, h := range t.Hist {
		if h.Count() == 0 {
			continue
		}
		whole := h.Export()
		whole.SetTag(results.PhaseTag(recorder.LogNames[m], group, e.phases[i].Name))
		if err := e.cfg.Out.Interval(results.LogPhases, e.start.Add(from), e.start.Add(to), whole); err != nil {
			e.collector.sinkErr = err
			return
		}
	}
}
