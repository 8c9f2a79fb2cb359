package sysmon

import (
	"runtime/debug"
	"time"

	"github.com/prometheus/procfs"
)

// saturationThreshold is the share of the machine's processor time above which threads mostly
// have to wait for a processor. It is not 1, because the kernel counts in ticks of some
// milliseconds.
const saturationThreshold = 0.95

// CPUTimes are seconds of processor time of the machine, all cores together.
type CPUTimes struct {
	Idle, Steal, Total float64
}

// cpuMonitor watches the processors of the machine.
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
	MaxSteal  float64 // greatest share of an interval that was stolen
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

// sample closes an interval.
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

// steal returns the share of the last interval that the hypervisor gave to others.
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

// BusyShare returns the share of the processor time that was not available: in use, or
// stolen by the hypervisor.
func (u *CPUUsage) BusyShare() float64 {
	if u.Times.Total <= 0 {
		return 0
	}
	return 1 - share(u.Times.Idle, u.Times.Total)
}

func (u *CPUUsage) StealShare() float64 { return share(u.Times.Steal, u.Times.Total) }

// share returns part/whole, limited to 0…1, because counters in /proc/stat can go back a
// little.
func share(part, whole float64) float64 {
	if whole <= 0 {
		return 0
	}
	return min(1, max(0, part/whole))
}

// gcMonitor watches the garbage collector of this process. Go reports one pause per
// cycle. That is the sum of two pauses, and so an upper bound for each.
type gcMonitor struct {
	stats    debug.GCStats // kept, so that reading it makes no garbage of its own
	cycles   int64         // seen
	all      GCPauses
	measured GCPauses // within measured time
	span     time.Duration
	at       time.Time
}

type GCPauses struct {
	Cycles          int64
	Paused, Longest time.Duration
}

func (g *gcMonitor) begin() {
	debug.ReadGCStats(&g.stats)
	g.cycles, g.at = g.stats.NumGC, time.Now()
}

// sample closes an interval.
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
