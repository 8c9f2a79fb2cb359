package generator

import (
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/layout"
)

// behaviorWatch has what the client library did of its own accord during the load. It needs no lock, because a generator
// starts, stops and makes its final report in that order.
type behaviorWatch struct {
	finish   func() []driver.Behavior // nil unless the driver is watching
	observed []driver.Behavior
}

func (w *behaviorWatch) start(d driver.Driver) {
	if watcher, ok := d.(driver.BehaviorWatcher); ok {
		w.finish = watcher.WatchBehaviors()
	}
}

// stop keeps the behaviors of the plan's groups, under their names in the plan. It must be called before the members are
// closed, because the rebalances that this causes are no part of the run.
func (w *behaviorWatch) stop(l *layout.Layout) {
	if w.finish == nil {
		return
	}

	names := map[string]string{}
	for _, group := range l.Plan.Consumers {
		names[l.GroupName(group.Name)] = group.Name
	}

	for _, behavior := range w.finish() {
		if name, isOfPlan := names[behavior.Group]; isOfPlan {
			behavior.Group = name
			w.observed = append(w.observed, behavior)
		}
	}
}
