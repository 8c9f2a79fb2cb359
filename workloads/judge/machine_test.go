package judge

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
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

func TestAtLimits(t *testing.T) {
	t.Parallel()
	c := &results.Calibration{LoopbackPerSec: 1000, AppendBytesSec: 2e6}
	join := func(c *results.Calibration, sends, bytes float64) string {
		return strings.Join(results.Texts(atLimits(c, peakRate{"rush", sends}, peakRate{"calm", bytes})), "\n")
	}
	check(t, "below", join(c, 899, 1.79e6))
	check(t, "network", join(c, 900, 0), "phase rush made 900 sends per second, 90% of this machine's loopback limit (1000)")
	check(t, "disk", join(c, 0, 1.8e6), "phase calm stored 1.8 MB per second, 90% of this machine's disk limit (2.0)")
	check(t, "not measured", join(&results.Calibration{}, 1e9, 1e12))
}
