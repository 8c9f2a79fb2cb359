package outage

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"rmqbench/workloads/internal/history"
)

// period is the time between two moments of a run.
type period struct{ from, to time.Duration }

func (p period) length() time.Duration      { return max(0, p.to-p.from) }
func (p period) overlaps(other period) bool { return p.from <= other.to && other.from <= p.to }
func (p period) within(other period) period {
	return period{max(p.from, other.from), min(p.to, other.to)}
}
func (p period) join(other period) period {
	return period{min(p.from, other.from), max(p.to, other.to)}
}

// periods are in order, and do not overlap.
type periods []period

// with adds a period, which may begin before the latest ones.
func (all periods) with(added period) periods {
	if last := len(all) - 1; last >= 0 && all[last].to == history.Never { // this is the end of that period
		all[last].to = added.to
	}

	first := sort.Search(len(all), func(i int) bool { return all[i].to >= added.from })
	end := first
	for ; end < len(all) && all[end].from <= added.to; end++ {
		added = added.join(all[end])
	}
	return slices.Replace(all, first, end, added)
}

func (all periods) overlapping(during period) periods {
	first := sort.Search(len(all), func(i int) bool { return all[i].to > during.from })
	end := sort.Search(len(all), func(i int) bool { return all[i].from >= during.to })
	return all[first:max(first, end)]
}

// handlers knows when the clients could not have been served, whatever the brokers did.
type handlers struct {
	stalls      periods
	subscribers []subscriber
	reports     int
}

type subscriber struct {
	away      periods
	saturated map[int]periods // by member
	// blocked has an entry for each member to which a queue was ever assigned.
	blocked map[history.Path]map[int]periods
}

func newHandlers(subscribers int) (h handlers) {
	for range subscribers {
		h.subscribers = append(h.subscribers, subscriber{saturated: map[int]periods{}, blocked: map[history.Path]map[int]periods{}})
	}
	return h
}

// size returns a bound of the memory, in spans. A period takes a sixteenth of the memory of a span.
func (h *handlers) size() int { return h.reports / 16 }

func (h *handlers) add(span *history.Span) {
	h.reports++
	during := period{span.From, span.To}
	if !span.Consumes {
		h.stalls = h.stalls.with(during)
		return
	}

	s := &h.subscribers[span.Client]
	switch span.State {
	case history.Away:
		s.away = s.away.with(during)
	case history.Saturated:
		s.saturated[span.Member] = s.saturated[span.Member].with(during)
	case history.Assigned, history.Blocked: // the period of an assignment is empty
		if s.blocked[span.Path] == nil {
			s.blocked[span.Path] = map[int]periods{}
		}
		s.blocked[span.Path][span.Member] = s.blocked[span.Path][span.Member].with(during)
	}
}

// unready returns the periods around a time in which the client of a path could take no result or message.
func (h *handlers) unready(path history.Path, during period) (union periods) {
	found := slices.Clone(h.stalls.overlapping(during))
	if path.Consumes {
		found = h.subscribers[path.Client].appendUnready(found, path, during)
	}

	slices.SortFunc(found, func(a, b period) int { return cmp.Compare(a.from, b.from) })
	for _, p := range found {
		if last := len(union) - 1; last >= 0 && union[last].overlaps(p) {
			union[last] = union[last].join(p)
		} else {
			union = append(union, p)
		}
	}
	return union
}

// isStall reports whether a result of unready is only a stall of the generators.
func (h *handlers) isStall(absence period) bool {
	return slices.Contains(h.stalls.overlapping(absence), absence)
}

// appendUnready asks only the members that have had the queue. If none is known, it may be with any.
func (s *subscriber) appendUnready(out periods, path history.Path, during period) periods {
	out = append(out, s.away.overlapping(during)...)

	owners := s.blocked[path]
	for member, blocked := range owners {
		out = append(out, blocked.overlapping(during)...)
		out = append(out, s.saturated[member].overlapping(during)...)
	}
	if len(owners) > 0 {
		return out
	}

	for _, saturated := range s.saturated {
		out = append(out, saturated.overlapping(during)...)
	}
	for queue, owners := range s.blocked {
		if path.MayBe(queue) {
			for _, blocked := range owners {
				out = append(out, blocked.overlapping(during)...)
			}
		}
	}
	return out
}
