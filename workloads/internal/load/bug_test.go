package load

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/bug"
	"rmqbench/results"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/collect"
)

func TestRunCleansUpAfterPanic(t *testing.T) {
	t.Parallel()

	// Each defect is planted after the first interval.
	for name, plant := range map[string]func(*coordinator){
		"summary": func(co *coordinator) {
			co.collector.View(func(*accounting.Aggregator) { co.cfg.Record = nil })
		},
		"judge during the load": func(co *coordinator) {
			co.collector.View(func(*accounting.Aggregator) { co.collector.History.Judge = nil })
		},
		"round": func(co *coordinator) {
			co.collector.View(func(a *accounting.Aggregator) { a.Ledger = nil })
		},
		"disk":    func(co *coordinator) { co.out.Disk.Add(func() { panic("planted") }) },
		"display": func(*coordinator) { panic("planted") },
	} {
		synctest.Test(t, func(t *testing.T) {
			tg := newTarget()
			sink := new(memorySink)
			cfg := configOf(tg, simplePlan(10, 3*time.Second))
			cfg.Out = sink
			cfg.Isolate = true

			var co *coordinator
			var once sync.Once
			cfg.Progress = func(results.Snapshot) { once.Do(func() { plant(co) }) }

			l, err := cfg.complete()
			if err != nil {
				t.Fatal(err)
			}
			local := cfg.newGenerator(l)
			defer local.Close()
			co = newCoordinator(cfg, l, collect.Fleet{{Control: local}})

			if m, err := co.run(t.Context()); m != nil || !errors.Is(err, bug.Err) {
				t.Errorf("%s: got %v", name, err)
			}
			calls := strings.Join(tg.calls, ", ")
			isClean := strings.Contains(calls, "delete topic") && strings.Contains(calls, "delete group")
			if !isClean || tg.open != 0 || len(sink.points) == 0 {
				t.Errorf("%s: %d open clients, %d intervals, after %s", name, tg.open, len(sink.points), calls)
			}
		})
	}
}
