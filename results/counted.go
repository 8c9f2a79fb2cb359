package results

import "slices"

// The figures of a target do not include the warm-up: the functions of this file leave
// it out.

// MissingShare returns the share of the expected deliveries that a group did not get;
// the group "" stands for all groups. The operation is OpReceive, or OpDelivery for
// delayed messages. The phase "" stands for all phases but warm-ups. ok is false if the
// share is unknown.
func (r *Run) MissingShare(op, phase, group string) (share float64, ok bool) {
	var missing, expected int64
	for i := range r.Phases {
		if p := &r.Phases[i]; p.Name == phase || phase == "" && !p.Warmup {
			m, e := p.Missing(op, group)
			missing, expected = missing+m, expected+e
		}
	}
	return float64(missing) / float64(max(1, expected)), expected > 0
}

// Missing returns how many deliveries a group lacks, and how many it was to get; the group
// "" stands for all groups. Each group is counted by itself: if only the broker knows what
// a group was to get, its deliveries do not make up for those that another group lacks.
func (p *Phase) Missing(op, group string) (missing, expected int64) {
	each := group == "" && slices.ContainsFunc(p.Operations, func(o Operation) bool { return o.Name == op && o.Group != "" })
	for _, o := range p.Operations {
		if o.Name == op && o.Planned > 0 && (each && o.Group != "" || !each && o.Group == group) {
			missing, expected = missing+max(0, o.Planned-o.Count), expected+o.Planned
		}
	}
	return missing, expected
}

// Shared reports whether other generators may have received messages of this run: it is one
// shard of a load, or was merged without all of them.
func (r *Run) Shared() bool {
	return r.Shard != nil || len(r.Merged) > 0 && len(r.Merged) < r.Merged[0].Of
}

// counted returns the points outside warm-ups.
func (r *Record) counted(yield func(*Point) bool) {
	counts := map[string]bool{}
	for _, p := range r.Run.Phases {
		counts[p.Name] = !p.Warmup
	}
	for i := range r.Points {
		if counts[r.Points[i].Phase] && !yield(&r.Points[i]) {
			return
		}
	}
}

// CPUPerMessage returns the processor time of a node for each acknowledged message, in
// microseconds and without warm-ups. ok is false if it is unknown.
func (r *Record) CPUPerMessage(node string) (micros float64, ok bool) {
	seconds, last := 0.0, int64(0) // last: the end of the last point that has the node
	var acked int64                // in the same intervals as the CPU time, so including late answers to the warm-up
	for p := range r.counted {
		acked += p.Ops[OpSend].Count
		use, seen := p.Nodes[node]
		if !seen {
			continue
		}
		span := p.SpanMillis
		if last > 0 && p.EndMillis > last { // it was away: its share is of all the time since then
			span = max(span, p.EndMillis-last)
		}
		seconds, last = seconds+max(0, use.CPU)*float64(span)/1000, p.EndMillis
	}
	return seconds * 1e6 / float64(max(1, acked)), seconds > 0 && acked > 0
}

// highestLag of any group outside warm-ups, -1 when it was never known.
func (r *Record) highestLag() int64 {
	top := int64(-1)
	for p := range r.counted {
		for _, n := range p.Lag {
			top = max(top, n)
		}
	}
	return top
}
