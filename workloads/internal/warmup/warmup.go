// Package warmup tells when Java nodes are fit to be measured: when their JIT compilers are idle under load, and when
// they have finished the work that the load has left behind. It only watches the processes; the caller sends the load.
//
// The package has no state.
package warmup

import (
	"context"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
)

// Java nodes are slow until the JIT has compiled their hot code. Four brokers on two cores took 90 s, in which their
// median latency fell from 300 ms to 0.5 ms. The time depends on the machine and the workload, so the warm-up runs the
// workload until their compiler threads are idle.
const (
	MeasuresJIT       = runtime.GOOS == "linux" // the CPU time of threads is read from /proc
	FixedDuration     = 90 * time.Second        // used if JIT activity cannot be measured
	MaxDuration       = 5 * time.Minute
	jitSampleInterval = 5 * time.Second
	jitIdleShare      = 0.1 // share of one core that idle compilers may use
	jitIdleSamples    = 2   // consecutive samples that must find the compilers idle
	// jitWaitWeight is the weight of the time for which a compiler waits for a CPU. Among many busy threads, a compiler
	// with a long queue gets less than jitIdleShare, and must not look idle. It may wait for half of the time.
	jitWaitWeight = 0.2
)

// A warm-up at full speed leaves work behind: Java's broker then dispatched the warm-up's messages for another 12 s, and
// delivered none of the run's own meanwhile. The run therefore begins when every Java node is at rest.
const (
	restSampleInterval = time.Second
	restShare          = 0.25 // share of one core that a node at rest may use; an idle Java broker uses about 0.1
	maxRestWait        = time.Minute
)

// AwaitWarm returns true once the JIT compilers of a cluster's Java nodes are idle, or false when ctx ends. The caller
// must keep the nodes under load meanwhile. Without Linux it waits for a fixed time.
func AwaitWarm(ctx context.Context, cluster profiles.Cluster) bool {
	spent := func() time.Duration { return compileTime(cluster.Nodes()) }
	if began := time.Now(); !MeasuresJIT {
		spent = func() time.Duration { return min(time.Since(began), FixedDuration) }
	}
	return awaitJITIdle(ctx, spent, jitSampleInterval)
}

// AwaitRest returns when the Java nodes of a cluster are at rest, after maxRestWait, or when ctx ends.
func AwaitRest(ctx context.Context, cluster profiles.Cluster) {
	awaitRest(ctx, func() map[string]time.Duration { return javaCPUTimes(cluster.Nodes()) })
}

// awaitJITIdle returns true once the compilers are idle, or false when ctx ends. spent returns their cumulative
// CPU time.
func awaitJITIdle(ctx context.Context, spent func() time.Duration, every time.Duration) bool {
	for consecutive, before := 0, spent(); consecutive < jitIdleSamples; {
		if !driver.Sleep(ctx, every) {
			return false
		}

		now := spent()
		if now-before <= time.Duration(jitIdleShare*float64(every)) {
			consecutive++
		} else {
			consecutive = 0
		}

		before = now
	}

	return true
}

// compileTime returns the CPU time that the JIT compiler threads of the Java nodes have used, plus jitWaitWeight of the time
// for which they have waited for a CPU. It is 0 without Linux.
func compileTime(nodes []profiles.Node) (total time.Duration) {
	for _, n := range nodes {
		if n.Kind != profiles.Java || n.PID == 0 {
			continue
		}

		threads, err := procfs.AllThreads(n.PID)
		if err != nil { // the process has just exited
			continue
		}

		for _, t := range threads {
			stat, err := t.Stat()
			if err != nil || (!strings.HasPrefix(stat.Comm, "C1 Compiler") && !strings.HasPrefix(stat.Comm, "C2 Compiler")) {
				continue
			}
			total += time.Duration(stat.CPUTime() * float64(time.Second))
			if scheduled, err := t.Schedstat(); err == nil { // some kernels do not record it
				total += time.Duration(jitWaitWeight * float64(scheduled.WaitingNanoseconds))
			}
		}
	}

	return total
}

// awaitRest returns when no node has used more than restShare of a core in the last sample, after maxRestWait, or when ctx ends.
// used returns the cumulative CPU time of each node.
func awaitRest(ctx context.Context, used func() map[string]time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, maxRestWait)
	defer cancel()

	for before, busy := used(), true; busy && driver.Sleep(ctx, restSampleInterval); {
		now := used()
		busy = false
		for node := range now {
			busy = busy || now[node]-before[node] > time.Duration(restShare*float64(restSampleInterval))
		}
		before = now
	}
}

// javaCPUTimes returns the CPU time of each running Java node, by its name. It is empty without Linux.
func javaCPUTimes(nodes []profiles.Node) map[string]time.Duration {
	times := map[string]time.Duration{}
	for _, n := range nodes {
		if n.Kind != profiles.Java || n.PID == 0 {
			continue
		}
		if process, err := procfs.NewProc(n.PID); err == nil { // otherwise it has just exited
			if stat, err := process.Stat(); err == nil {
				times[n.Name] = time.Duration(stat.CPUTime() * float64(time.Second))
			}
		}
	}

	return times
}
