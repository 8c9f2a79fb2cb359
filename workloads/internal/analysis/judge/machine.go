package judge

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/sysmon/interference"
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

// judgeMachines returns the disturbances of the generators' machines: those that invalidate the run, and notes.
func (r *review) judgeMachines() (invalidating, notes []i18n.Message) {
	if r.Plan.ObservesOnly() { // it keeps no schedule, and times no message
		return nil, nil
	}

	invalidating = r.generatorReasons(func(g *history.GeneratorHealth) []i18n.Message { return r.findDisturbances(g).invalidating })
	notes = r.generatorReasons(func(g *history.GeneratorHealth) []i18n.Message { return r.findDisturbances(g).notes })
	return invalidating, notes
}

// disturbances are those of one generator's machine. A zero message stands for one that did not occur.
type disturbances struct {
	invalidating, notes []i18n.Message
}

func (d *disturbances) add(reason i18n.Message, invalidates bool) {
	if invalidates {
		d.invalidating = append(d.invalidating, reason)
	} else {
		d.notes = append(d.notes, reason)
	}
}

func (r *review) findDisturbances(generator *history.GeneratorHealth) (found disturbances) {
	latenessLimit := r.Plan.Limits.LatenessP99
	disturbance := &generator.Interference

	found.invalidating = append(found.invalidating, clockStepReason(generator.ClockStep))

	// With `arrivals: max`, pauses are to be expected. In the other phases they show as lateness.
	expectsPauses := slices.ContainsFunc(r.Plan.Phases, saturatesTarget)
	found.add(gcPauseReason(disturbance.GC, disturbance.Span, latenessLimit), !expectsPauses)

	found.notes = append(found.notes, saturationReason(&disturbance.CPU))

	stealSpoilsLatency := disturbance.CPU.StealShare() >= stealInvalidShare && latenessLimit < untimedLateness
	found.add(stealReason(&disturbance.CPU), stealSpoilsLatency)
	return found
}

// generatorReasons returns the reasons that pick finds. Each kind appears once, with the values of the first generator
// that has it, and names the generators of a distributed run.
func (r *review) generatorReasons(pick func(*history.GeneratorHealth) []i18n.Message) (reasons []i18n.Message) {
	var names [][]string // parallel to reasons
	for _, generator := range r.Generators {
		for _, reason := range slices.DeleteFunc(pick(&generator), i18n.Message.IsZero) {
			isSameKind := func(other i18n.Message) bool { return other.Problem().Code == reason.Problem().Code }
			i := slices.IndexFunc(reasons, isSameKind)
			if i < 0 {
				i = len(reasons)
				reasons = append(reasons, reason)
				names = append(names, nil)
			}
			names[i] = append(names[i], fmt.Sprintf("%d (%s)", generator.Index, generator.Host))
		}
	}

	if isDistributed := len(r.Run.Generators) > 0; !isDistributed {
		return reasons
	}

	for i, reason := range reasons {
		named := i18n.Coded("generator.named", "%s, on generator %s", reason.Problem(), results.ListNames(names[i]))
		reasons[i] = reason.WithProblem(named)
	}
	return reasons
}

func clockStepReason(largest time.Duration) i18n.Message {
	if largest == 0 {
		return i18n.Message{}
	}
	return i18n.Coded("clock.stepped", "the system clock was stepped by up to %s", largest.Round(time.Millisecond)).
		Advise("advice.clock", "keep time synchronisation from stepping it, and run again")
}

// gcPauseReason reports a GC pause beyond the lateness limit, which inflates the latency of responses that
// arrived during it.
func gcPauseReason(pauses interference.GCPauses, span, limit time.Duration) i18n.Message {
	if limit <= 0 || pauses.Longest <= limit {
		return i18n.Message{}
	}
	return i18n.Coded("generator.gcPause",
		"garbage collection paused the generator for up to %s (limit %s; %d {collection|collections}, %.2f%% of the time)",
		formatTime(pauses.Longest), formatTime(limit), pauses.Cycles, 100*min(1, pauses.Paused.Seconds()/span.Seconds())).
		Advise("advice.gc", "give it more memory (GOGC), or lower the rate")
}

func saturationReason(cpu *interference.CPUUsage) i18n.Message {
	if cpu.Intervals == 0 || float64(cpu.Saturated)/float64(cpu.Intervals) <= saturatedShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.saturated",
		"the results include waiting for a CPU: all CPUs were busy in %d of %d {interval|intervals} (%.0f%% busy on average)",
		cpu.Saturated, cpu.Intervals, 100*cpu.BusyShare()).
		Advise("advice.machines", "lower the rate, or run generator and cluster on separate machines")
}

func stealReason(cpu *interference.CPUUsage) i18n.Message {
	if cpu.StealShare() < stealNoteShare && cpu.MaxSteal < stealBurstShare {
		return i18n.Message{}
	}
	return i18n.Coded("machine.steal",
		"the hypervisor took %.1f%% of the CPU time, up to %.0f%% in an interval",
		100*cpu.StealShare(), 100*cpu.MaxSteal).
		Advise("advice.dedicated", "use a machine with dedicated CPUs")
}
