// Package sysmon samples the CPU, memory and disk use of the target's nodes, the generator and the machine, and the
// generator's garbage collection.
//
// Everything except garbage collection needs Linux's /proc. A process that cannot be read is not measured: it has no
// point on the timeline, and its totals have no memory size. A monitor is not safe for concurrent use.
package sysmon

import (
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/sysmon/interference"
)

// Monitor samples the resource use of nodes at the end of each interval. Nodes without a PID are not measured.
type Monitor struct {
	currentNodes func() []profiles.Node
	processes    []*process
}

// process is one monitored node. A dead node keeps its last values, and the CPU time of a restarted node accumulates.
type process struct {
	node       profiles.Node
	pid        int       // of the node's last process
	at         time.Time // of the last sample; zero before the first
	earlierCPU float64   // CPU seconds of earlier processes, since the start of the run
	initialCPU float64   // CPU seconds of this process at the start of the run
	last       processStats
	peakAnon   int64
}

type processStats struct {
	cpu         float64
	rss         int64
	anon, file  int64
	read, write int64
}

// New takes the first sample. nodes is called for every sample, because a restarted node has a new PID.
func New(nodes func() []profiles.Node) *Monitor {
	u := &Monitor{currentNodes: nodes}
	for _, n := range nodes() {
		u.processes = append(u.processes, &process{node: n, pid: n.PID})
	}
	u.Sample()
	return u
}

// Sample returns what each node used since the last sample, by name.
func (u *Monitor) Sample() map[string]results.NodePoint {
	nodes := u.currentNodes()
	out := map[string]results.NodePoint{}
	for i, p := range u.processes {
		if i < len(nodes) {
			p.setNode(nodes[i])
		}
		if point := p.sample(time.Now()); point != nil {
			out[p.node.Name] = *point
		}
	}

	return out
}

// setNode switches to the current process of a node, if the node is running. What the old process used after its last
// sample is not known.
func (p *process) setNode(n profiles.Node) {
	p.node = n
	if n.PID == 0 || n.PID == p.pid {
		return
	}
	p.pid = n.PID
	p.earlierCPU += p.last.cpu - p.initialCPU
	p.initialCPU = 0
	p.last = processStats{}
}

func (p *process) sample(now time.Time) *results.NodePoint {
	s, err := readProcess(p.node.PID)
	if err != nil {
		return nil
	}

	if p.at.IsZero() {
		p.initialCPU = s.cpu
		p.last = s
		p.at = now
	}

	point := results.NodePoint{
		RSSBytes:   s.rss,
		AnonBytes:  s.anon,
		ReadBytes:  s.read - p.last.read,
		WriteBytes: s.write - p.last.write,
	}
	if d := now.Sub(p.at).Seconds(); d > 0 {
		point.CPU = (s.cpu - p.last.cpu) / d
	}

	p.last = s
	p.at = now
	p.peakAnon = max(p.peakAnon, s.anon)
	return &point
}

// cpu returns the CPU seconds since the start of the run.
func (p *process) cpu() float64 { return p.earlierCPU + p.last.cpu - p.initialCPU }

func readProcess(pid int) (processStats, error) {
	if pid <= 0 || !hasProc {
		return processStats{}, os.ErrNotExist
	}

	proc, err := procfs.NewProc(pid)
	if err != nil {
		return processStats{}, err
	}

	stat, err := proc.Stat()
	if err != nil {
		return processStats{}, err
	}

	status, err := proc.NewStatus()
	if err != nil {
		return processStats{}, err
	}

	s := processStats{
		cpu:  stat.CPUTime(),
		rss:  int64(status.VmRSS),
		anon: int64(status.RssAnon),
		file: int64(status.RssFile),
	}

	if stat.State == "Z" {
		return processStats{}, os.ErrProcessDone
	}
	if io, err := proc.IO(); err == nil { // not permitted for processes of other users
		s.read = int64(io.ReadBytes)
		s.write = int64(io.WriteBytes)
	}
	return s, nil
}

// Nodes returns the totals of the target's nodes.
func (u *Monitor) Nodes() []results.Node {
	out := []results.Node{}
	for _, p := range u.processes {
		out = append(out, results.Node{
			Name:          p.node.Name,
			Role:          p.node.Role,
			Address:       p.node.Address,
			Version:       p.node.Version,
			CPUSeconds:    p.cpu(),
			RSSBytes:      p.last.rss,
			AnonBytes:     p.last.anon,
			FileBytes:     p.last.file,
			PeakAnonBytes: p.peakAnon,
			Command:       p.node.Command,
		})
	}

	return out
}

// Child is a child process that does part of this process's work.
type Child struct {
	PID        int
	TakePauses func() []time.Duration // returns its pauses for garbage collection since the last call
}

// CPUTime returns the CPU time that the child has used, or 0 if that cannot be read.
func (c *Child) CPUTime() time.Duration {
	stats, _ := readProcess(c.PID)
	return time.Duration(stats.cpu * float64(time.Second))
}

// SelfMonitor samples this process and its machine. What a Child uses counts as used by this process.
type SelfMonitor struct {
	process process
	child   process
	cpu     cpuMonitor
	gc      gcMonitor
}

// NewSelf takes the first sample. child may be nil.
func NewSelf(child *Child) *SelfMonitor {
	u := &SelfMonitor{process: process{node: profiles.Node{PID: os.Getpid()}}}
	if child != nil {
		u.child.node.PID = child.PID
		u.gc.takeChildPauses = child.TakePauses
		child.TakePauses() // the pauses so far are not part of the run
	}

	u.cpu.begin()
	u.gc.begin()
	u.Sample(false)
	return u
}

// Sample returns what this process used since the last sample, or nil if the process cannot be read. measured says
// whether the interval counts towards Interference.
func (u *SelfMonitor) Sample(measured bool) *results.NodePoint {
	u.cpu.sample(measured)
	u.gc.sample(measured)

	now := time.Now()
	point := u.process.sample(now)
	if child := u.child.sample(now); point != nil && child != nil {
		point.CPU += child.CPU
		point.RSSBytes += child.RSSBytes
		point.AnonBytes += child.AnonBytes
	}
	return point
}

// Generator returns the totals of this process, and the totals of the machine over the measured intervals.
func (u *SelfMonitor) Generator() results.GeneratorStats {
	p := &u.process
	return results.GeneratorStats{
		CPUSeconds:       p.cpu() + u.child.cpu(),
		RSSBytes:         p.last.rss + u.child.last.rss,
		PeakBytes:        p.peakAnon + u.child.peakAnon,
		MaxProcs:         runtime.GOMAXPROCS(0),
		GCCycles:         u.gc.all.Cycles,
		GCPauseMillis:    millis(u.gc.all.Paused),
		GCMaxPauseMillis: millis(u.gc.all.Longest),
		MachineCPU:       u.cpu.measured.BusyShare(),
		StealShare:       u.cpu.measured.StealShare(),
	}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Steal returns the share of the machine's CPU time that the hypervisor took in the last interval.
func (u *SelfMonitor) Steal() float64 { return u.cpu.steal() }

// Interference returns the sums over the intervals that were sampled as measured.
func (u *SelfMonitor) Interference() interference.Totals {
	return interference.Totals{CPU: u.cpu.measured, GC: u.gc.measured, Span: u.gc.span}
}

type cpuMonitor struct {
	fs       procfs.FS
	known    bool // there is a /proc/stat
	before   interference.CPUTimes
	last     interference.CPUTimes // within the last interval
	measured interference.CPUUsage
}

func (m *cpuMonitor) begin() {
	var err error
	if m.fs, err = procfs.NewDefaultFS(); err != nil || !hasProc {
		return
	}
	m.before, m.known = m.read()
}

func (m *cpuMonitor) read() (interference.CPUTimes, bool) {
	stat, err := m.fs.Stat()
	if err != nil {
		return interference.CPUTimes{}, false
	}

	c := stat.CPUTotal
	idle := c.Idle + c.Iowait
	return interference.CPUTimes{
		Idle:  idle,
		Steal: c.Steal,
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

	m.last = interference.CPUTimes{
		Idle:  now.Idle - m.before.Idle,
		Steal: now.Steal - m.before.Steal,
		Total: now.Total - m.before.Total,
	}
	m.before = now
	if measured {
		m.measured.Add(m.last)
	}
}

func (m *cpuMonitor) steal() float64 { return m.last.StealShare() }

// gcMonitor watches the garbage collector of this process. Go reports one pause per cycle. That value is the sum of
// the cycle's two pauses, and so an upper bound for each pause.
type gcMonitor struct {
	stats    debug.GCStats // reused, so that sampling does not allocate
	all      interference.GCPauses
	measured interference.GCPauses
	span     time.Duration
	at       time.Time

	takeChildPauses func() []time.Duration // nil without a Child
}

func (g *gcMonitor) begin() {
	debug.ReadGCStats(&g.stats)
	g.at = time.Now()
}

func (g *gcMonitor) sample(measured bool) {
	before := g.stats.NumGC
	debug.ReadGCStats(&g.stats)
	now := time.Now()
	if measured {
		g.span += now.Sub(g.at)
	}

	g.at = now
	n := g.stats.NumGC - before
	g.addPauses(g.stats.Pause[:min(n, int64(len(g.stats.Pause)))], measured) // newest first; the runtime keeps 256
	if g.takeChildPauses != nil {
		g.addPauses(g.takeChildPauses(), measured)
	}
}

func (g *gcMonitor) addPauses(pauses []time.Duration, measured bool) {
	for _, p := range pauses {
		g.all.Add(p)
		if measured {
			g.measured.Add(p)
		}
	}
}
