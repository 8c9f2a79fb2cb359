package outage

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// addProbes gives a fault the gaps of new clients and the steps of the cluster, if it was probed.
func (f *Finder) addProbes(run *results.Run, index int) {
	fault := &run.Faults[index]
	i := slices.IndexFunc(f.probes, func(p *history.Probes) bool {
		return p.Fault.Action == fault.Action && p.Fault.Subject == fault.Node && p.Fault.From.Milliseconds() == fault.AtMillis
	})
	if i < 0 {
		return
	}

	probes := f.probes[i]
	fault.Steps = slices.Clone(probes.Steps)
	newStep := func(name, source string, at, called time.Duration) results.FaultStep {
		return results.FaultStep{
			Name:            name,
			AfterMicros:     (at - probes.InjectedAt).Microseconds(),
			UncertainMicros: (at - called + probes.Interval).Microseconds(),
			Source:          source,
		}
	}

	// The failover is over when a master is published, or else with the next fault.
	failover := period{probes.InjectedAt, history.Never}
	if published := fault.Step(results.StepPublished); published != nil {
		failover.to = failover.from + time.Duration(published.AfterMicros)*time.Microsecond
	} else if index+1 < len(run.Faults) {
		failover.to = failover.from + fromMillis(run.Faults[index+1].AtMillis-fault.AtMillis)
	}

	sends := f.findProbeGap(probes.Producer, failover)
	fault.Gap[results.GapServer] = wholeMillis(sends.length())
	if sends.span != nil {
		fault.Steps = slices.Insert(fault.Steps, 0, newStep(results.StepSilent, "new client", sends.from, sends.from))
	}
	if sends.isOpen {
		fault.Open = append(fault.Open, results.GapServer)
		fault.AddNotes(i18n.Coded("fault.notRecovered", "a new client was still not served when observation of the fault ended"))
	} else if sends.span != nil {
		fault.Steps = append(fault.Steps, newStep(results.StepServed, "new client", sends.to, min(sends.to, sends.span.Resumed)))
	}

	if !probes.HasRead {
		return
	}

	reads := f.findProbeGap(probes.Consumer, failover)
	fault.Gap[results.GapRead] = wholeMillis(reads.length())
	if reads.isOpen {
		fault.Open = append(fault.Open, results.GapRead)
	} else if reads.span != nil {
		fault.Steps = append(fault.Steps, newStep(results.StepReadable, "new consumer", reads.to, reads.to))
	}
}

// findProbeGap returns the longest gap of a probe during a failover, or else after it. Without any, it
// returns the zero gap.
func (f *Finder) findProbeGap(spans []history.Span, failover period) (longest gap) {
	for i := range spans {
		g := f.gapOf(&spans[i])
		if g.from > failover.to && longest.span != nil && longest.from <= failover.to {
			break
		}
		if g.to > failover.from && g.length() > longest.length() {
			longest = g
		}
	}
	return longest
}
