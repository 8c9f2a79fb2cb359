//go:build e2e

package load

import (
	"runtime"
	"testing"
	"time"

	"rmqbench/results"
)

// TestMemoryStaysFlat: an hour of load leaves no more in memory than ten minutes.
func TestMemoryStaysFlat(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	tg := newTarget()
	cfg := configOf(tg, simplePlan(50, time.Hour))
	var early, late uint64
	cfg.Progress = func(s results.Snapshot) {
		for at, heap := range map[time.Duration]*uint64{10 * time.Minute: &early, 59 * time.Minute: &late} {
			if s.Elapsed >= at && *heap == 0 {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				*heap = m.HeapAlloc
			}
		}
	}
	run(t, cfg, tg, func(r *results.Run) {
		if n := operation(t, r, "rush", results.OpSend).Count; n != 180_000 {
			t.Errorf("%d messages", n)
		}
		if early == 0 || late > early+256<<10 {
			t.Errorf("%d KiB after ten minutes, %d KiB after an hour", early>>10, late>>10)
		}
	})
}

// A journal that is written faster than it is fetched must not grow until the generator runs out of memory.
func TestRunStopsWhenReportsFallBehind(t *testing.T) {
	t.Parallel()
	r := slowFleet(10, 50*ms).run(t, configOf(newTarget(), simplePlan(30, 3*time.Minute)), nil)
	if r.Verdict.Status != results.Incomplete || r.Verdict.Cause().Code != "reports.behind" || r.Ledger.Lost != 0 {
		t.Errorf("%+v", r.Verdict)
	}
}
