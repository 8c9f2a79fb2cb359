package flow

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rmqbench/results"
)

// IsOpenRequest reports whether the request whose value has a hash still waits for its result, or is
// listed for having got several.
func (t *Tracker) IsOpenRequest(group int, hash uint64) bool {
	_, isAwaited := t.groups[group].awaited[Key(hash)]
	_, isRepeated := t.groups[group].repeated[Key(hash)]
	return isAwaited || isRepeated
}

// Violations returns the first requests without a result, and those with several, of each group with
// a Match. The ledger has their keys and locations.
func (t *Tracker) Violations() (all []results.Violation) {
	for i := range t.groups {
		if t.groups[i].match == nil {
			continue
		}

		name := t.config.Plan.Consumers[i].Name
		if t.Matches(i).IsMeasured() {
			all = append(all, listRequests(results.CountNoResult, name, t.groups[i].awaited)...)
			all = append(all, listRequests(results.CountSeveralResults, name, t.groups[i].repeated)...)
		}
	}
	return all
}

func listRequests(kind, group string, flows map[Key]state) (all []results.Violation) {
	sorted := slices.SortedFunc(maps.Values(flows), func(a, b state) int {
		return cmp.Or(cmp.Compare(a.intended, b.intended), cmp.Compare(a.request, b.request))
	})

	for _, flow := range sorted[:min(len(sorted), results.MaxViolationsInFile)] {
		v := results.Violation{
			Kind:     kind,
			Group:    group,
			Producer: int(flow.request >> sequenceBits),
			Sequence: int64(flow.request & (1<<sequenceBits - 1)),
			Queue:    -1,
			Offset:   -1,
		}

		v.SentAt = time.Unix(0, flow.intended).UTC()
		if flow.ends > 1 {
			v.ReceivedAt = time.Unix(0, flow.latestEnd).UTC()
		}
		all = append(all, v)
	}
	return all
}
