package load

import (
	"fmt"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/internal/sysmon"
)

// How much the machine may disturb a measurement until the verdict says so.
const (
	// saturatedShare of the intervals may have no processor time left. A start or a garbage
	// collection fills one now and then, under any load.
	saturatedShare = 0.10
	// stealNote is the stolen share of all processor time that is mentioned. With one
	// part in twenty, percentiles from p95 on may be caused by the hypervisor.
	stealNote = 0.05
	// stealBurst is the stolen share of one interval that is mentioned: one core out of
	// four.
	stealBurst = 0.25
	// stealFault is the stolen share of all processor time that makes the run invalid: no
	// figure says anything about the target then.
	stealFault = 0.25
	// untimed is a limit of lateness so high that the run cannot be meant to measure times.
	untimed = time.Second
	// limitReached is the share of a limit of the machine from which on it counts as
	// reached: limits differ by some percent from one measurement to the next.
	limitReached = 0.90
	// leastSpan is how long a phase must last for its rates to be compared with limits.
	leastSpan = time.Second
)

// judgeMachine returns how the machine disturbed the measurement: faults that make it
// invalid, and notes. late is not empty when the generator was late. With a test's own
// clock, the machine has no influence on the run.
func (e *engine) judgeMachine(late string) (faults, notes []string) {
	put := func(reason string, fault bool) {
		switch {
		case reason == "":
		case fault:
			faults = append(faults, reason)
		default:
			notes = append(notes, reason)
		}
	}
	if _, real := e.clock.(preciseClock); real {
		m := &e.end.interference.CPU
		put(longPause(e.end.interference.GC, e.end.interference.Span, e.limits.LatenessP99), true)
		put(busyMachine(m), late != "")
		put(stolen(m), late != "" || m.StealShare() >= stealFault && e.limits.LatenessP99 < untimed)
	}
	for _, reason := range e.limitsReached() {
		put(reason, false)
	}
	return faults, notes
}

// longPause says that the garbage collector stopped the generator for longer than it may be
// late. Answers that came meanwhile look slower by that much.
func longPause(p sysmon.GCPauses, span, limit time.Duration) string {
	if limit <= 0 || p.Longest <= limit {
		return ""
	}
	return fmt.Sprintf("garbage collection stopped the generator for up to %s (limit %s; %d collections, %.2f%% of the time): give it more memory (GOGC), lower the rate, or use --driver wire",
		p.Longest.Round(10*time.Microsecond), limit, p.Cycles, 100*min(1, p.Paused.Seconds()/span.Seconds()))
}

// busyMachine says that the machine had no processor time left.
func busyMachine(u *sysmon.CPUUsage) string {
	if u.Intervals == 0 || float64(u.Saturated)/float64(u.Intervals) <= saturatedShare {
		return ""
	}
	return fmt.Sprintf("figures include waiting for a processor: all of them were busy in %d of %d intervals (%.0f%% busy on average): lower the rate, or give generator and target machines of their own",
		u.Saturated, u.Intervals, 100*u.BusyShare())
}

// stolen says that the hypervisor gave processor time to other machines.
func stolen(u *sysmon.CPUUsage) string {
	if u.StealShare() < stealNote && u.MaxSteal < stealBurst {
		return ""
	}
	return fmt.Sprintf("the hypervisor took %.1f%% of the processor time away, up to %.0f%% in an interval: run on a machine whose processors are not shared",
		100*u.StealShare(), 100*u.MaxSteal)
}

// limitsReached says that the load reached a limit of the machine, if the limits were
// measured. They do not apply to a target on other machines.
func (e *engine) limitsReached() []string {
	if e.cfg.Calibration == nil || !e.local() {
		return nil
	}
	var sends, bytes peakRate
	for i := range e.phases {
		p := &e.phases[i]
		from, to := e.bounds(i)
		if p.Warmup || p.Drain || to-from < leastSpan {
			continue
		}
		t := recorder.SumTallies(e.totals.Phase(i))
		sends.see(p.Name, results.PerSecond(t.Completed.Sends, to-from))
		bytes.see(p.Name, results.PerSecond(t.Completed.Bytes, to-from))
	}
	return atLimits(e.cfg.Calibration, sends, bytes)
}

// peakRate is the highest rate of all phases.
type peakRate struct {
	phase string
	rate  float64
}

func (p *peakRate) see(phase string, rate float64) {
	if rate > p.rate {
		*p = peakRate{phase, rate}
	}
}

// atLimits compares the highest rates with the limits of the machine.
func atLimits(c *results.Calibration, sends, bytes peakRate) []string {
	var out []string
	if s := reached(sends.rate, c.LoopbackPerSec); s > 0 {
		out = append(out, fmt.Sprintf("phase %s made %.0f sends a second, %.0f%% of what this machine's loopback takes (%.0f): the machine was measured, not the broker; lower the rate, or use larger machines",
			sends.phase, sends.rate, 100*s, c.LoopbackPerSec))
	}
	if s := reached(bytes.rate, c.AppendBytesSec); s > 0 {
		out = append(out, fmt.Sprintf("phase %s stored %.1f MB a second, %.0f%% of what this machine's disk takes (%.1f): the disk was measured, not the broker; lower the rate, or use a faster disk",
			bytes.phase, bytes.rate/1e6, 100*s, c.AppendBytesSec/1e6))
	}
	return out
}

// reached returns the share of a limit that a rate is, if the limit counts as reached, and
// else 0.
func reached(rate, limit float64) float64 {
	if limit <= 0 || rate/limit < limitReached {
		return 0
	}
	return rate / limit
}

// local reports whether the target runs on this machine.
func (e *engine) local() bool {
	for _, n := range e.nodes() {
		if n.PID > 0 {
			return true
		}
	}
	return false
}
