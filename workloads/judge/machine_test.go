package judge

import (
	"testing"
	"time"

	"rmqbench/workloads/load/sysmon"
)

func TestSteppedClock(t *testing.T) {
	t.Parallel()
	check(t, "none", steppedClock(0))
	check(t, "back", steppedClock(-3*time.Second), "stepped by up to -3s")
}

func TestLongPause(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Millisecond
	check(t, "on the limit", gcPauseReason(sysmon.GCPauses{Cycles: 3, Paused: 12 * time.Millisecond, Longest: limit}, time.Second, limit))
	check(t, "beyond", gcPauseReason(sysmon.GCPauses{Cycles: 3, Paused: 15 * time.Millisecond, Longest: 11 * time.Millisecond}, time.Second, limit),
		"up to 11 ms", "limit 10 ms", "3 collections, 1.50% of the time", "GOGC")
	check(t, "no limit", gcPauseReason(sysmon.GCPauses{Longest: time.Second}, time.Second, 0))
}

func TestBusyMachine(t *testing.T) {
	t.Parallel()
	check(t, "no interval", saturationReason(&sysmon.CPUUsage{}))
	check(t, "on the limit", saturationReason(&sysmon.CPUUsage{Intervals: 20, Saturated: 2}))
	check(t, "beyond", saturationReason(&sysmon.CPUUsage{Intervals: 20, Saturated: 3, Times: sysmon.CPUTimes{Idle: 25, Total: 100}}),
		"busy in 3 of 20 intervals (75% busy on average)", "results include waiting for a CPU")
}

func TestStealReason(t *testing.T) {
	t.Parallel()
	use := func(steal, worst float64) *sysmon.CPUUsage {
		return &sysmon.CPUUsage{Times: sysmon.CPUTimes{Steal: steal, Total: 100}, Intervals: 10, MaxSteal: worst}
	}
	check(t, "little", stealReason(use(4.9, 0.24)))
	check(t, "on average", stealReason(use(5, 0.06)), "took 5.0%", "up to 6% in an interval")
	check(t, "in a burst", stealReason(use(1, 0.25)), "took 1.0%", "up to 25%")
	check(t, "nothing known", stealReason(&sysmon.CPUUsage{}))

	r := newJudgedRun()
	r.Generators[0].Interference.CPU = *use(30, 0.4)
	for limit, faults := range map[time.Duration]int{10 * time.Millisecond: 1, 10 * time.Second: 0} {
		r.Plan.Limits.LatenessP99 = limit
		if got, notes := r.judgeMachines(); len(got) != faults || len(notes) != 1-faults {
			t.Errorf("limit %s: faults %q, notes %q", limit, got, notes)
		}
	}
}
