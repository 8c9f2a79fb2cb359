package generator

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"rmqbench/workloads/internal/load/layout"
)

const maxSleepers = 32 // limit on the pacers that get their own P

// tuneRuntime keeps the generator's garbage collection and scheduling out of the measured latency. Each pacer holds a
// P of the Go scheduler while it sleeps, so that the pacer does not queue behind receivers after waking up.
// GOMAXPROCS is therefore raised by the number of pacers plus one.
func tuneRuntime(l *layout.Layout) (undo func()) {
	sleepers := min(len(l.Plan.Producers), maxSleepers)
	tuning.adjustFor(1, sleepers)
	if l.TotalQueues() > layout.OrdinaryQueues && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(manyQueuesGCPercent) // undone together with the other settings
	}
	return func() { tuning.adjustFor(-1, -sleepers) }
}

// gcPercent trades memory for fewer collections during a run.
const gcPercent = 400

// manyQueuesGCPercent applies when the goroutines and buffers of the queues make the live heap large. With a large
// heap, collections are rare even at a low percentage.
const manyQueuesGCPercent = 100

// tuning is shared by all runs in the process, so that the first run to end does not take away the Ps of the other
// runs.
var tuning runtimeTuning

type runtimeTuning struct {
	mu             sync.Mutex
	runs, sleepers int
	gc, procs      int // the values before the first run
}

// adjustFor changes the numbers of runs and of their sleeping pacers, and applies the settings for the new numbers.
func (t *runtimeTuning) adjustFor(runs, sleepers int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.runs == 0 {
		t.gc = debug.SetGCPercent(gcPercent)
		t.procs = runtime.GOMAXPROCS(0)
		if os.Getenv("GOGC") != "" { // respect the user's setting
			debug.SetGCPercent(t.gc)
		}
	}

	t.runs += runs
	t.sleepers += sleepers

	if t.runs == 0 {
		debug.SetGCPercent(t.gc)
		runtime.GOMAXPROCS(t.procs)
		return
	}

	runtime.GOMAXPROCS(t.procs + t.sleepers + 1) // based on procs, because a container may have fewer CPUs than the machine
}
