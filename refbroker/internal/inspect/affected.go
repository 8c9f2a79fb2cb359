package inspect

import (
	"cmp"
	"slices"
	"sort"

	"rmqbench/refbroker/protocol"
)

// MessageRange is consecutive messages of one queue.
type MessageRange struct {
	Topic string `json:"topic"`
	Queue int32  `json:"queueId"`
	First int64  `json:"firstOffset"`
	Last  int64  `json:"lastOffset"`
}

// MessageRanges is a set of messages.
type MessageRanges []MessageRange

// Count returns the number of messages.
func (all MessageRanges) Count() (n int64) {
	for _, r := range all {
		n += r.Last - r.First + 1
	}
	return n
}

func (all MessageRanges) appendMerged(r MessageRange) MessageRanges {
	if n := len(all) - 1; n >= 0 && all[n].Topic == r.Topic && all[n].Queue == r.Queue && all[n].Last+1 == r.First {
		all[n].Last = r.Last
		return all
	}
	return append(all, r)
}

// sorted returns the ranges in order, with adjacent ones merged.
func (all MessageRanges) sorted() MessageRanges {
	slices.SortFunc(all, func(a, b MessageRange) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.First, b.First))
	})
	merged := MessageRanges{}
	for _, r := range all {
		merged = merged.appendMerged(r)
	}
	return merged
}

// isFiller reports whether a broker wrote the record in the place of lost ones.
func (r *Record) isFiller() bool {
	return r.PreparedTransactionOffset == -1 && r.SysFlag&protocol.SysFlagTransaction == protocol.SysFlagRollback
}

// isTombstone reports whether u keeps the place of a lost message.
func (u Unit) isTombstone() bool { return u.Size == 1 }

// hole is a part of the log that has no message. Index entries may point into it without being wrong themselves.
type hole struct {
	from, to int64
	kind     holeKind
}

type holeKind int

const (
	paddingHole holeKind = iota // after an end marker, which a broker also puts in the place of a file's lost last records
	fillerHole
	damagedHole
)

// addHole records the part of the log from the end of the scan to an offset as a hole.
func (v *verifier) addHole(to int64, kind holeKind) {
	if to > v.scanned {
		v.holes = append(v.holes, hole{v.scanned, to, kind})
		v.scanned = to
	}
}

// holeAt returns the hole that contains a physical offset, among those that the scan has passed.
func (v *verifier) holeAt(at int64) (hole, bool) {
	i := sort.Search(len(v.holes), func(i int) bool { return at < v.holes[i].to })
	if i == len(v.holes) || at < v.holes[i].from {
		return hole{}, false
	}
	return v.holes[i], true
}

func (v *verifier) isInHole(at int64) bool {
	_, ok := v.holeAt(at)
	return ok
}

func (v *verifier) logIsDamaged() bool {
	return slices.ContainsFunc(v.holes, func(h hole) bool { return h.kind == damagedHole })
}

// addAffected adds count messages of a queue to the damaged ones, or else to the lost ones.
func (v *verifier) addAffected(q *queueCheck, first, count int64, damaged bool) {
	all := &v.report.Lost
	if damaged {
		all = &v.report.Damaged
	}
	*all = all.appendMerged(MessageRange{q.topic, q.id, first, first + count - 1})
}

// finishAffected sorts the sets of messages, and reports the lost ones.
func (v *verifier) finishAffected() error {
	r := v.report
	r.Damaged, r.Lost = r.Damaged.sorted(), r.Lost.sorted()
	if len(r.Lost) > 0 {
		v.addFinding(Warning, v.f.path("cut"), -1, "%d messages were lost earlier, because no replica had an intact copy: "+
			"consumers skip them, and nothing is left to repair; their damaged bytes are kept here for a while", r.Lost.Count())
	}
	return nil
}
