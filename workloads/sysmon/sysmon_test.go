package sysmon

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
)

// A node that was started again goes on where its first process ended.
func TestUsageFollowsRestarts(t *testing.T) {
	t.Parallel()

	if !hasProc {
		t.Skip("there is no /proc")
	}

	node := profiles.Node{Name: "broker-a", PID: os.Getpid()}
	u := New(func() []profiles.Node { return []profiles.Node{node} })
	p := u.processes[0]
	for p.last.cpu-p.initialCPU < 0.02 { // until the kernel has counted two ticks
		u.Sample()
	}

	before := p.cpu()
	node.PID = 0 // down
	if points := u.Sample(); points["broker-a"].RSSBytes != 0 || p.cpu() != before {
		t.Errorf("a node that is down: %+v, %v CPU seconds after %v", points["broker-a"], p.cpu(), before)
	}
	if n := u.Nodes()[0]; n.RSSBytes == 0 || n.CPUSeconds != before {
		t.Errorf("the metrics of a node that is down: %+v", n)
	}

	node.PID = os.Getppid()
	points := u.Sample()
	if points["broker-a"].RSSBytes == 0 || p.earlierCPU != before || p.initialCPU != 0 || p.cpu() != before+p.last.cpu {
		t.Errorf("process %+v, point %+v", p, points["broker-a"])
	}
}

func TestGeneratorUsage(t *testing.T) {
	t.Parallel()

	u := NewSelf(nil)

	for range 3 {
		runtime.GC()
	}

	if point := u.Sample(true); hasProc && point.RSSBytes == 0 {
		t.Errorf("no metrics of the generator: %v", point)
	}

	g := u.Generator()
	if g.GCCycles < 3 || g.GCPauseMillis <= 0 || g.GCMaxPauseMillis <= 0 || g.GCMaxPauseMillis > g.GCPauseMillis {
		t.Errorf("%d collections of %v ms, the longest %v", g.GCCycles, g.GCPauseMillis, g.GCMaxPauseMillis)
	}
	if u.gc.measured.Cycles < 3 || u.gc.span <= 0 {
		t.Errorf("judged %+v over %s", u.gc.measured, u.gc.span)
	}
	if hasProc != (g.PeakBytes > 0) {
		t.Errorf("peak %d", g.PeakBytes)
	}
}

// Only what was measured counts for the verdict; every interval has its steal.
func TestCPUMonitor(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	stat := func(line string) {
		if err := os.WriteFile(filepath.Join(dir, "stat"), []byte(line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	fs, err := procfs.NewFS(dir)
	if err != nil {
		t.Fatal(err)
	}

	m := cpuMonitor{fs: fs}
	if _, ok := m.read(); ok {
		t.Error("times without a stat file")
	}

	stat("cpu  100 0 100 1000 0 0 0 0 0 0")
	m.before, m.known = m.read()
	stat("cpu  300 0 100 1000 0 0 0 200 0 0") // 4 s, of which 2 s were stolen
	m.sample(false)
	if got := m.steal(); got != 0.5 || m.measured.Intervals != 0 {
		t.Errorf("steal %v, judged %+v", got, m.measured)
	}

	stat("cpu  300 0 200 1200 100 0 0 200 50 0") // 4 s, 3 s of them idle or waiting for a disk
	m.sample(true)
	if got := m.measured.BusyShare(); got != 0.25 || m.measured.Intervals != 1 || m.steal() != 0 {
		t.Errorf("busy %v, judged %+v", got, m.measured)
	}
}

func TestGCMonitorDoesNotAllocate(t *testing.T) {
	var g gcMonitor
	g.begin()
	if n := testing.AllocsPerRun(10, func() { g.sample(true) }); n > 1 { // a collection may come in between
		t.Errorf("%v allocations", n)
	}
	if g.span <= 0 || time.Since(g.at) > time.Minute {
		t.Errorf("%+v", g)
	}
}

func TestChildCountsAsGenerator(t *testing.T) {
	t.Parallel()
	if !hasProc {
		t.Skip("processes are measured only on Linux")
	}

	// The parent process stands in for a child, because it runs for as long as this test.
	u := NewSelf(&Child{PID: os.Getppid(), TakePauses: func() []time.Duration { return []time.Duration{time.Hour} }})
	point := u.Sample(true)

	if own := u.process.last.rss; point.RSSBytes <= own || u.Generator().RSSBytes != point.RSSBytes {
		t.Errorf("%d bytes in all, %d of them in this process", point.RSSBytes, own)
	}
	if longest := u.Interference().GC.Longest; longest != time.Hour {
		t.Errorf("the longest pause is %s", longest)
	}
}
