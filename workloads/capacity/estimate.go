package capacity

import (
	"cmp"
	"slices"
	"time"
)

// Estimate describes a search before it runs.
type Estimate struct {
	Objectives        []string
	Phase             string  // the reference phase, to which all rates refer
	FirstRate         float64 // messages per second
	Runs              int     // of the longest search
	Shortest, Longest time.Duration
}

// Estimate simulates the search against steady targets whose capacity lies between the workload's rate
// and a hundred times that rate.
func (h *Search) Estimate() Estimate {
	var all []rehearsal
	for limit := h.options.Start; len(all) == 0 || limit < min(h.options.Max, 100*h.options.Start); limit *= 3 {
		all = append(all, h.rehearse(limit))
	}
	slices.SortStableFunc(all, func(a, b rehearsal) int { return cmp.Compare(b.took, a.took) })
	first, _ := Next(h.options, nil)
	return Estimate{h.record.Objectives, h.record.Phase, first.Rate, all[0].runs, all[len(all)-1].took, all[0].took}
}

// rehearsal is a search that is only thought through.
type rehearsal struct {
	runs int
	took time.Duration // at most
}

// rehearse goes through the search for a target that meets the objectives up to a rate.
func (h *Search) rehearse(limit float64) rehearsal {
	var (
		done []Result
		took time.Duration
	)
	for {
		step, at := Next(h.options, done)
		if at.End != Open {
			break
		}
		outcome := Met
		if step.Rate > limit {
			outcome = Missed
		}
		done = append(done, Result{Step: step, Outcome: outcome})
		took += h.estimate(step)
	}
	if !h.drains() {
		return rehearsal{len(done), took}
	}
	return rehearsal{len(done) + 1, took + h.estimate(Step{Rate: limit, Length: 1})}
}
