package report

import (
	"slices"

	"rmqbench/results"
)

// What went wrong in single runs of a comparison. Medians would hide it: one run of five that
// has lost messages leaves the median at 0, and a side may be faster just because it is careless.

// harm returns a sentence each if any run has lost messages, damaged some, or failed a
// consistency check. Runs that are not valid or not complete count too.
func (c *Comparison) harm() (out []string) {
	if where := c.sums(lostOf); where != "" {
		out = append(out, c.l.say("Acknowledged messages were lost: %s.", where))
	}
	if where := c.sums(func(l *results.Ledger) int64 { return l.Corrupt }); where != "" {
		out = append(out, c.l.say("Messages arrived damaged: %s.", where))
	}
	if where := c.sums(anomaliesOf); where != "" {
		out = append(out, c.l.say("Consistency checks failed: %s.", where))
	}
	return out
}

func lostOf(l *results.Ledger) int64 { return l.Lost }

func anomaliesOf(l *results.Ledger) (n int64) {
	for _, check := range results.ConsistencyChecks {
		n += orZero(l.Count(check))
	}
	return n
}

// sums lists a count of the ledger for the sides that have any: "526 in 1 of 4 runs of a".
func (c *Comparison) sums(count func(*results.Ledger) int64) string {
	var parts []string
	for _, s := range c.sides {
		sum, runs := int64(0), 0
		for _, g := range s.runs {
			if n := count(&g.rec.Run.Ledger); n > 0 && !g.rec.Run.Shared() { // else another generator may have received them
				sum, runs = sum+n, runs+1
			}
		}
		if runs > 0 {
			parts = append(parts, c.l.say("%[1]s in %[2]s", Count(sum), c.runsOf(s, runs)))
		}
	}
	return c.l.list(parts)
}

// missed says of each threshold that has failed in which runs, "" if none has.
func (c *Comparison) missed() string {
	var known, out []string
	for _, s := range c.sides {
		for _, g := range s.runs {
			for _, text := range failedIn(&g.rec.Run) {
				if !slices.Contains(known, text) {
					where := c.where(func(r *results.Run) bool { return slices.Contains(failedIn(r), text) })
					known, out = append(known, text), append(out, c.l.say("The threshold %s failed in %s.", clean(text), where))
				}
			}
		}
	}
	return c.l.paragraph(out...)
}

// failedIn returns the thresholds that a run has failed. Those of a shard are for the whole load.
func failedIn(r *results.Run) (all []string) {
	for _, t := range r.Thresholds {
		if !t.Passed && r.Judges(t) && r.Shard == nil {
			all = append(all, t.Expression)
		}
	}
	return all
}

// where lists the runs of which something is true, "" if there are none: "1 of 4 runs of a and
// 4 of 4 runs of b". If that would name many sides, it only counts the runs.
func (c *Comparison) where(is func(*results.Run) bool) string {
	var parts []string
	found, all := 0, 0
	for _, s := range c.sides {
		n := s.count(is)
		if found, all = found+n, all+len(s.runs); n > 0 {
			parts = append(parts, c.runsOf(s, n))
		}
	}
	if len(parts) >= manySides {
		return c.l.say("%d of %d runs", found, all)
	}
	return c.l.list(parts)
}

func (c *Comparison) runsOf(s *side, n int) string {
	return c.l.say("%d of %d runs of %s", n, len(s.runs), s.label)
}

// count returns of how many runs something is true.
func (s *side) count(is func(*results.Run) bool) (n int) {
	for _, g := range s.runs {
		if is(&g.rec.Run) {
			n++
		}
	}
	return n
}
