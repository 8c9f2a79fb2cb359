// Package interference describes what may have disturbed a generator: a busy machine, CPU time that the hypervisor took,
// and pauses of the garbage collector. It is plain data, which package sysmon measures and the judge reads.
package interference

import "time"

// Totals add up the measured intervals of a run.
type Totals struct {
	CPU  CPUUsage // zero if it was not measured
	GC   GCPauses
	Span time.Duration // total length of the intervals
}

// saturationThreshold is the CPU utilization above which threads mostly have to wait. The value is below 1 because
// the kernel counts in ticks.
const saturationThreshold = 0.95

// CPUTimes are CPU seconds of the machine, summed over all cores.
type CPUTimes struct {
	Idle, Steal, Total float64
}

// StealShare returns the share of the time that the hypervisor took.
func (t CPUTimes) StealShare() float64 { return share(t.Steal, t.Total) }

// CPUUsage adds up the measured intervals.
type CPUUsage struct {
	Times     CPUTimes
	Intervals int64
	Saturated int64   // intervals
	MaxSteal  float64 // highest share of steal in an interval
}

// Add counts an interval, unless it is too short for the kernel's ticks.
func (u *CPUUsage) Add(t CPUTimes) {
	if t.Total <= 0 {
		return
	}

	u.Times.Idle += t.Idle
	u.Times.Steal += t.Steal
	u.Times.Total += t.Total
	u.Intervals++
	if 1-share(t.Idle, t.Total) >= saturationThreshold {
		u.Saturated++
	}

	u.MaxSteal = max(u.MaxSteal, t.StealShare())
}

// BusyShare returns the share of CPU time that was in use or stolen.
func (u *CPUUsage) BusyShare() float64 {
	if u.Times.Total <= 0 {
		return 0
	}
	return 1 - share(u.Times.Idle, u.Times.Total)
}

// StealShare returns the share of CPU time that the hypervisor took.
func (u *CPUUsage) StealShare() float64 { return u.Times.StealShare() }

// share returns part/whole, limited to 0…1, because counters in /proc/stat can go back a little.
func share(part, whole float64) float64 {
	if whole <= 0 {
		return 0
	}
	return min(1, max(0, part/whole))
}

// GCPauses sums up garbage collection pauses.
type GCPauses struct {
	Cycles          int64
	Paused, Longest time.Duration
}

// Add counts the pause of one cycle.
func (p *GCPauses) Add(d time.Duration) {
	p.Cycles++
	p.Paused += d
	p.Longest = max(p.Longest, d)
}
