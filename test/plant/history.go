package main

import (
	"cmp"
	"fmt"
	"slices"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/wire"
)

// history is everything that a queue acknowledged, and everything that it served to the consumer group, in order. The
// ledger cannot afford to keep that; the target can, and so finds the anomalies by their definitions.
type history struct{ acked, served []entry }

// entry is a message at an offset.
type entry struct {
	id     message
	offset int64
}

func entryOf(body []byte, offset int64) entry {
	id, _ := messageOf(body) // it is valid even if the content is corrupt
	return entry{id, offset}
}

// position is an offset of a queue.
type position struct {
	Queue  int
	Offset int64
}

func (p position) compare(o position) int {
	return cmp.Or(cmp.Compare(p.Queue, o.Queue), cmp.Compare(p.Offset, o.Offset))
}

// findAnomalies adds the anomalies in the history of q to found, by consistency check.
func (q *queue) findAnomalies(found map[string][]position) {
	add := func(check string, offset int64) {
		if p := (position{int(q.number), offset}); !slices.Contains(found[check], p) {
			found[check] = append(found[check], p)
			slices.SortFunc(found[check], position.compare)
		}
	}
	holder := map[int64]message{}
	for _, e := range slices.Concat(q.history.acked, q.history.served) {
		if other, ok := holder[e.offset]; ok && other != e.id {
			add(results.KindOffsetConflict, e.offset)
		}
		holder[e.offset] = e.id
	}
	servedAt := map[message][]int64{}
	previous, next := int64(-1), int64(0)
	for _, e := range q.history.served {
		servedAt[e.id] = append(servedAt[e.id], e.offset)
		if e.offset <= previous {
			add(results.KindBackwardStep, e.offset)
		}
		for ; next < e.offset; next++ {
			add(results.KindSkippedOffset, next)
		}
		if q.slots[e.offset].lost {
			add(results.KindDisappeared, e.offset)
		}
		previous, next = e.offset, max(next, e.offset+1)
	}
	for _, e := range q.history.acked {
		if at := servedAt[e.id]; len(at) > 0 && !slices.Contains(at, e.offset) {
			add(results.KindOffsetMismatch, at[0])
		}
	}
}

// canCheck reports whether the run must have made a consistency check.
func (s *scenario) canCheck(check string, r *report) bool {
	plan := s.plan()
	consumed, delayed := len(plan.Consumers) > 0, plan.Producers[0].Delay.Share > 0
	switch check {
	case results.KindOffsetConflict:
		return consumed || !delayed
	case results.KindOffsetMismatch:
		return consumed && !delayed
	case results.KindBackwardStep:
		return consumed && r.driver == wire.Name
	case results.KindDisappeared:
		hasThreshold := slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool { return t.Metric == check })
		return consumed && (hasThreshold || len(r.truth.Anomalies[results.KindOffsetConflict]) > 0)
	}
	return consumed
}

// diffConsistency checks the reported anomalies against the history.
func (s *scenario) diffConsistency(r *report) (out []string) {
	for _, check := range results.ConsistencyChecks {
		got, want := r.run.Ledger.Count(check), r.truth.Anomalies[check]
		if check == results.KindSkippedOffset && r.driver != wire.Name { // client-go sees only permanent skips
			want = slices.DeleteFunc(slices.Clone(want), func(p position) bool {
				return slices.Contains(r.truth.Anomalies[results.KindBackwardStep], p)
			})
		}
		switch named := r.named(check); {
		case (got != nil) != s.canCheck(check, r):
			out = append(out, fmt.Sprintf("%s: checked is %t, want the opposite", check, got != nil))
		case got == nil:
		case *got != int64(len(want)):
			out = append(out, fmt.Sprintf("%s: reported %d, planted %d", check, *got, len(want)))
		case len(want) <= results.MaxViolations && !slices.Equal(named, want):
			out = append(out, fmt.Sprintf("%s: named %v, planted %v", check, named, want))
		}
	}
	return out
}

// named returns the sorted positions of the violations of a kind.
func (r *report) named(kind string) (out []position) {
	for _, v := range r.run.Ledger.Violations {
		if v.Kind == kind {
			out = append(out, position{v.Queue, v.Offset})
		}
	}
	slices.SortFunc(out, position.compare)
	return out
}

// consistencyCells returns the cells "planted", "reported" and "named" of the table.
func (s *scenario) consistencyCells(r *report) []string {
	want := r.truth.Anomalies[s.check]
	cells := []string{fmt.Sprint(len(want)), "not checked", none}
	if got := r.run.Ledger.Count(s.check); got != nil {
		cells[1], cells[2] = fmt.Sprint(*got), "wrong"
		if slices.Equal(r.named(s.check), want) {
			cells[2] = "exact"
		}
	}
	return cells
}
