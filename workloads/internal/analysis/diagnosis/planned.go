package diagnosis

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
)

// settleTime is how long a node may be slow after the clients' outages have ended, because it has just started or catches up.
const settleTime = 10 * time.Second

// plannedFault is a time in which a broker was meant to be in trouble. The report describes the fault, so that nothing in this
// time needs a diagnosis.
type plannedFault struct {
	broker               string // empty for a node on which all brokers may depend
	fromMillis, toMillis int64
}

// listPlannedFaults returns the faults that the run has injected, and those that the operator of a drill has caused.
func listPlannedFaults(run *results.Run) (all []plannedFault) {
	for i, fault := range run.Faults {
		if fault.Action == results.Died {
			continue
		}

		fromMillis, toMillis := spanWithOutages(run, i)
		planned := plannedFault{fromMillis: fromMillis, toMillis: math.MaxInt64}
		if fault.Role == results.RoleMaster || fault.Role == results.RoleSlave {
			planned.broker = fault.Broker
		}
		if end, hasEnded := endOfFault(run, &fault); hasEnded {
			planned.toMillis = max(end, toMillis) + settleTime.Milliseconds()
		}
		all = append(all, planned)
	}

	for _, outage := range run.Outages {
		if !run.Workload.Drill {
			continue
		}

		planned := plannedFault{fromMillis: outage.AtMillis, toMillis: outage.AtMillis + outage.Millis + settleTime.Milliseconds()}
		if outage.Broker != results.Unattributed {
			planned.broker = outage.Broker
		}
		all = append(all, planned)
	}

	return all
}

// spanWithOutages returns the period that covers the injection of the fault with an index, and all its outages. An outage begins
// with the last request that was served, which can lie in the interval before the fault.
func spanWithOutages(run *results.Run, fault int) (fromMillis, toMillis int64) {
	fromMillis = run.Faults[fault].AtMillis
	toMillis = fromMillis

	for _, outage := range run.Outages {
		if outage.HasFault(fault) {
			from, to := outage.Extent()
			fromMillis = min(fromMillis, from)
			toMillis = max(toMillis, to)
		}
	}
	return fromMillis, toMillis
}

// endOfFault returns when a fault was undone. One without a length lasts until an event undoes it, unless it is a restart.
func endOfFault(run *results.Run, fault *results.Fault) (millis int64, hasEnded bool) {
	if fault.ForMillis > 0 || fault.Action == "restart" || fault.Action == "corrupt" {
		return fault.AtMillis + fault.ForMillis, true
	}

	for _, event := range run.Events {
		if event.AtMillis > fault.AtMillis && slices.Contains([]string{"start", "thaw", "heal"}, event.What) {
			return event.AtMillis + event.TookMillis, true
		}
	}
	return 0, false
}

// isPlanned reports whether a planned fault affects a broker in an interval.
func (r *runEvidence) isPlanned(broker string, point *results.Point) bool {
	return r.hasPlannedFault(broker, point.EndMillis-point.SpanMillis, point.EndMillis)
}

func (r *runEvidence) hasPlannedFault(broker string, fromMillis, toMillis int64) bool {
	return slices.ContainsFunc(r.planned, func(f plannedFault) bool {
		affectsBroker := f.broker == "" || covers(broker, f.broker)
		return affectsBroker && toMillis >= f.fromMillis && fromMillis <= f.toMillis
	})
}

// markHandicappedGroups marks the groups that the workload pauses, rewinds or resizes.
func (r *runEvidence) markHandicappedGroups() {
	for _, event := range r.Events {
		// An event that adds members may end a backlog which has waited since the start.
		if event.Group != "" {
			r.markSlowGroup(event.Group, 0)
		}
	}
}

// markSlowGroup records that the deliveries to a group may be late through no fault of the brokers, from a time on.
func (r *runEvidence) markSlowGroup(name string, fromMillis int64) {
	if _, isMarked := r.slowGroups[name]; !isMarked {
		r.slowGroups[name] = fromMillis
	}
}

// isPrompt reports whether a group is expected to take its messages at once, in an interval that ends at a time.
func (r *runEvidence) isPrompt(group string, endMillis int64) bool {
	from, isMarked := r.slowGroups[group]
	return !isMarked || endMillis <= from
}

// areAllPrompt reports whether isPrompt is true for every group.
func (r *runEvidence) areAllPrompt(endMillis int64) bool {
	for group := range r.slowGroups {
		if !r.isPrompt(group, endMillis) {
			return false
		}
	}
	return true
}
