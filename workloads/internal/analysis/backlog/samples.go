package backlog

import (
	"math"
	"slices"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// Samples joins the single samples in the history of a killed run to curves, by phase.
type Samples map[string][]history.GroupCurve

// Add takes history.Entry.Curves.
func (s Samples) Add(parts []history.GroupCurve) {
	for _, part := range parts {
		curves := s[part.Phase]
		i := slices.IndexFunc(curves, func(c history.GroupCurve) bool { return c.Group == part.Group })
		switch {
		case len(part.Samples) == 0:
		case i < 0:
			s[part.Phase] = append(curves, part)
		case part.Samples[0].At > curves[i].Samples[len(curves[i].Samples)-1].At:
			part.Samples = append(curves[i].Samples, part.Samples...)
			curves[i] = part
		}
	}
}

// Restore gives the phases of a killed run the trends of their groups, and returns the curves.
func (s Samples) Restore(plan *workloads.Plan, run *results.Run) (all []history.GroupCurve) {
	for i := range run.Phases {
		phase := &run.Phases[i]
		phase.Groups = nil

		for _, curve := range s[phase.Name] {
			if len(curve.Samples) < 2 {
				continue
			}

			trend := &results.Trend{Millis: curve.Samples.Length().Milliseconds()}
			trend.Inflow, trend.Rate = curve.Samples.Rates()
			for _, sample := range curve.Samples {
				trend.MaxBacklog = max(trend.MaxBacklog, int64(math.Round(sample.Backlog)))
			}

			isOwn := slices.ContainsFunc(plan.Consumers, func(c workloads.Consumer) bool { return c.Name == curve.Group })
			phase.Groups = append(phase.Groups, results.GroupProgress{
				Name:    curve.Group,
				Watched: !isOwn && curve.Offsets != nil,
				Trend:   trend,
				Offsets: curve.Offsets,
			})
			all = append(all, curve)
		}
	}
	return all
}
