package sysmon

import (
	"runtime/debug"
	"time"

	"github.com/prometheus/procfs"
)

// saturationThreshold is the CPU utilization above which threads mostly have to wait. It is below 1 because the
// kernel counts in ticks.
const saturationThreshold = 0.95

// CPUTimes are CPU seconds of the machine, summed over all cores.
type CPUTimes struct {
	Idle, Steal, Total float64
}

type cpuMonitor struct {
	fs       procfs.FS
	known    bool // there is a /proc/stat
	before   CPUTimes
	last     CPUTimes // within the last interval
	measured CPUUsage
}

// CPUUsage adds up the measured intervals.
type CPUUsage struct {
	Times     CPUTimes
	Intervals int64
	Saturated int64   // intervals
	MaxSteal  float64 // highest share of steal in an interval
}

func (m *cpuMonitor) begin() {
	var err error
	if m.fs, err = procfs.NewDefaultFS(); err != nil || !hasProc {
		return
	}
	m.before, m.known = m.read()
}

func (m *cpuMonitor) read() (CPUTimes, bool) {
	stat, err := m.fs.Stat()
	if err != nil {
		return CPUTimes{}, false
	}
	c := stat.CPUTotal
	idle := c.Idle + c.Iowait
	return CPUTimes{
		Idle: idle, Steal: c.Steal,
		Total: idle + c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal, // guests are part of User
	}, true
}

func (m *cpuMonitor) sample(measured bool) {
	if !m.known {
		return
	}
	now, ok := m.read()
	if !ok {
		return
	}
	m.last = CPUTimes{Idle: now.Idle - m.before.Idle, Steal: now.Steal - m.before.Steal, Total: now.Total - m.before.Total}
	m.before = now
	if measured {
		m.measured.add(m.last)
	}
}

func (m *cpuMonitor) steal() float64 { return share(m.last.Steal, m.last.Total) }

// add counts an interval, unless it is too short for the kernel's ticks.
func (u *CPUUsage) add(t CPUTimes) {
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
	u.MaxSteal = max(u.MaxSteal, share(t.Steal, t.Total))
}

// BusyShare returns the share of CPU time that was in use or stolen.
func (u *CPUUsage) BusyShare() float64 {
	if u.Times.Total <= 0 {
		return 0
	}
	return 1 - share(u.Times.Idle, u.Times.Total)
}

// StealShare returns the share of CPU time that the hypervisor took.
func (u *CPUUsage) StealShare() float64 { return share(u.Times.Steal, u.Times.Total) }

// share returns part/whole, limited to 0…1, because counters in /proc/stat can go back a little.
func share(part, whole float64) float64 {
	if whole <= 0 {
		return 0
	}
	return min(1, max(0, part/whole))
}

// gcMonitor watches the garbage collector of this process. Go reports one pause per
// cycle. That is the sum of two pauses, and so an upper bound for each.
type gcMonitor struct {
	stats    debug.GCStats // reused, so that sampling does not allocate
	cycles   int64
	all      GCPauses
	measured GCPauses
	span     time.Duration
	at       time.Time
}

// GCPauses sums up garbage collection pauses.
type GCPauses struct {
	Cycles          int64
	Paused, Longest time.Duration
}

func (g *gcMonitor) begin() {
	debug.ReadGCStats(&g.stats)
	g.cycles, g.at = g.stats.NumGC, time.Now()
}

func (g *gcMonitor) sample(measured bool) {
	debug.ReadGCStats(&g.stats)
	now := time.Now()
	if measured {
		g.span += now.Sub(g.at)
	}
	g.at = now
	n := g.stats.NumGC - g.cycles
	g.cycles = g.stats.NumGC
	for _, p := range g.stats.Pause[:min(n, int64(len(g.stats.Pause)))] { // newest first; the runtime keeps 256
		g.all.add(p)
		if measured {
			g.measured.add(p)
		}
	}
}

func (p *GCPauses) add(d time.Duration) {
	p.Cycles++
	p.Paused += d
	p.Longest = max(p.Longest, d)
}
