package budget

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"time"
	"weak"
)

// process lists the budgets of this process, which may run several nodes.
var process struct {
	mu      sync.Mutex
	budgets []weak.Pointer[Budget]
}

func register(b *Budget) {
	process.mu.Lock()
	defer process.mu.Unlock()
	process.budgets = slices.DeleteFunc(process.budgets, func(p weak.Pointer[Budget]) bool { return p.Value() == nil })
	process.budgets = append(process.budgets, weak.Make(b))
}

const (
	heapPeriod = 200 * time.Millisecond
	// idlePeriods is for how many heapPeriods usage must stay low before memory is returned.
	idlePeriods = 10
)

// ManageHeap makes the resident memory of the process follow its budgets, until ctx ends.
// It changes a setting of the Go runtime, so only a program that runs nodes should call it.
//
// By default the collector lets the heap grow to twice the live memory. ManageHeap sets the runtime's soft limit to
// one and a half times the budgets instead, unless GOMEMLIMIT is set. The limit rises with the live heap, so that a
// node with large tables does not collect all the time; see softLimit. After a burst, ManageHeap returns the freed
// memory to the operating system, which an idle process would do only after minutes.
func ManageHeap(ctx context.Context) {
	setLimit := debug.SetMemoryLimit(-1) == math.MaxInt64
	if setLimit {
		defer debug.SetMemoryLimit(math.MaxInt64)
	}

	ticker := time.NewTicker(heapPeriod)
	defer ticker.Stop()

	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	var burst int64 // the highest usage since memory was last returned
	for calm := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		limit, peak := sampleBudgets()
		if setLimit && limit > 0 {
			metrics.Read(heap)
			live := int64(heap[0].Value.Uint64() + heap[1].Value.Uint64())
			debug.SetMemoryLimit(softLimit(max(limit, minHeap), live))
		}

		burst = max(burst, peak)
		if burst < minBurst || peak > burst/4 {
			calm = 0
		} else {
			calm++
			if calm == idlePeriods {
				runtime.GC() // a sync.Pool keeps its contents for one collection
				debug.FreeOSMemory()
				burst, calm = 0, 0
			}
		}
	}
}

// softLimit returns the runtime's memory limit for a live heap. It leaves a third of the heap for garbage, but only up
// to seven quarters of the budgets, which keeps the process below twice the budgets. A heap that does not fit even so,
// because large files were loaded, gets a tenth.
func softLimit(budgets, live int64) int64 {
	return max(budgets/2*3, min(live/3*4, budgets/4*7), live/10*11)
}

const (
	minHeap  = 64 << 20 // leaves room for the runtime and the node's tables if the budget is tiny
	minBurst = 32 << 20 // less is not worth a collection
)

// sampleBudgets returns the sum of the limits, and of the highest usage since its last call.
func sampleBudgets() (limit, peak int64) {
	process.mu.Lock()
	defer process.mu.Unlock()

	for _, p := range process.budgets {
		if b := p.Value(); b != nil {
			limit += min(b.limit, 1<<50) // the sum must not overflow
			peak += b.peak.Swap(b.used.Load())
		}
	}

	return limit, peak
}
