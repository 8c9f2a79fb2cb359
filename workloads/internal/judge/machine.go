package judge

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/sysmon"
	"rmqbench/results"
)

// Limits on how much the machine may disturb a measurement before the verdict mentions it.
const (
	// saturatedShare is the share of intervals that may have no idle CPU. A start or a garbage collection
	// saturates one occasionally under any load.
	saturatedShare = 0.10
	// stealNoteShare is the overall CPU steal that is noted. At 5 %, the hypervisor may determine p95 and above.
	stealNoteShare = 0.05
	// stealBurstShare is the CPU steal in one interval that is noted: one core out of four.
	stealBurstShare = 0.25
	// stealInvalidShare is the overall CPU steal that makes the run invalid.
	stealInvalidShare = 0.25
	// untimedLateness is a lateness limit so high that the run cannot be meant to measure latency.
	untimedLateness = time.Second
)

// GeneratorHealth says how a generator and its machine fared after the warm-up.
type GeneratorHealth struct {
	Index        int
	Host         string // empty unless the run is distributed
	Lateness     results.Latency
	Interference sysmon.Interference
	ClockStep    time.Duration // the largest step of its wall clock; 0 if there was none
}

// judgeMachines returns the disturbances of the generators' machines: those that invalidate the run, and notes.
func (r *review) judgeMachines() (invalidating, notes []i18n.Message) {
	invalidating = r.generatorReasons(func(g *GeneratorHealth) []i18n.Message { return r.disturbances(g, true) })
	notes = r.generatorReasons(func(g *GeneratorHealth) []i18n.Message { return r.disturbances(g, false) })
	return invalidating, notes
}

// disturbances returns those of a generator that invalidate the run, or the others.
func (r *review) disturbances(g *GeneratorHealth, invalidating bool) (out []i18n.Message) {
	add := func(reason i18n.Message, invalidates bool) {
		if invalidates == invalidating {
			out = append(out, reason)
		}
	}

	limit := r.Plan.Limits.LatenessP99
	cpu := &g.Interference.CPU
	add(steppedClock(g.ClockStep), true)

	// With `arrivals: max`, pauses are to be expected. In the other phases they show as lateness.
	add(gcPauseReason(g.Interference.GC, g.Interference.Span, limit), !slices.ContainsFunc(r.Plan.Phases, saturatesTarget))
	add(saturationReason(cpu), false)
	add(stealReason(cpu), cpu.StealShare() >= stealInvalidShare && limit < untimedLateness)
	return out
}

// generatorReasons returns the reasons that pick finds. Each kind appears once, with the values of the first generator
// that has it, and names the generators of a distributed run.
func (r *review) generatorReasons(pick func(*GeneratorHealth) []i18n.Message) (reasons []i18n.Message) {
	var names [][]string
	for _, g := range r.Generators {
		for _, m := range slices.DeleteFunc(pick(&g), i18n.Message.IsZero) {
			i := slices.IndexFunc(reasons, func(other i18n.Message) bool { return other.Problem().Code == m.Problem().Code })
			if i < 0 {
				i = len(reasons)
				reasons = append(reasons, m)
				names = append(names, nil)
			}
			names[i] = append(names[i], fmt.Sprintf("%d (%s)", g.Index, g.Host))
		}
	}

	for i, m := range reasons {
		if len(r.Run.Generators) > 0 {
			reasons[i] = m.WithProblem(i18n.Coded("generator.named", "%s, on generator %s", m.Problem(), results.ListNames(names[i])))
		}
	}

	return reasons
}

func steppedClock(largest time.Duration) i18n.Message {
	if largest == 0 {
		return i18n.Message{}
	}
	return i18n.Coded("clock.stepped", "the system clock was stepped by up to %s", largest.Round(time.Millisecond)).
		Advise("advice.clock", "keep time synchronisation from stepping it, and run again")
}

// gcPauseReason reports a GC pause beyond the lateness limit, which inflates the latency of responses that
// arrived during it.
func gcPauseReason(p sysmon.GCPauses, span, limit time.Duration) i18n.Message {
	if limit <= 0 || p.Longest <= limit {
		return i18n.Message{}
	}
	return i18n.Coded("generator.gcPause",
		"garbage collection paused the generator for up to %s (limit %s; %d collections, %.2f%% of the time)",
		formatTime(p.Longest), formatTime(limit), p.Cycles, 100*min(1, p.Paused.Seconds()/span.Seconds())).
		Advise("advice.gc", "give it more memory (GOGC), or lower the rate")
}

func saturationReason(u *sysmon.CPUUsage) i18n.Message {
	if u.Intervals == 0 || float64(u.Saturated)/float64(u.Intervals) <= saturatedShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.saturated",
		"the results include waiting for a CPU: all CPUs were busy in %d of %d intervals (%.0f%% busy on average)",
		u.Saturated, u.Intervals, 100*u.BusyShare()).
		Advise("advice.machines", "lower the rate, or run generator and target on separate machines")
}

func stealReason(u *sysmon.CPUUsage) i18n.Message {
	if u.StealShare() < stealNoteShare && u.MaxSteal < stealBurstShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.steal",
		"the hypervisor took %.1f%% of the CPU time, up to %.0f%% in an interval",
		100*u.StealShare(), 100*u.MaxSteal).
		Advise("advice.dedicated", "use a machine with dedicated CPUs")
}
