package compare

import (
	"slices"

	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// describeViolations reports lost messages, corrupt messages and failed consistency checks in any run,
// including invalid and incomplete ones. Medians would hide them: one lossy run in five leaves the median at 0,
// and a variant may be faster only because it loses messages.
func (c *Comparison) describeViolations() (out []string) {
	if where := c.sumByVariant(lostOf); where != "" {
		out = append(out, c.l.Sprintf("Acknowledged messages were lost: %s.", where))
	}
	if where := c.sumByVariant(func(l *results.Ledger) int64 { return l.Corrupt }); where != "" {
		out = append(out, c.l.Sprintf("Messages arrived corrupt: %s.", where))
	}
	if where := c.sumByVariant(anomaliesOf); where != "" {
		out = append(out, c.l.Sprintf("Consistency checks failed: %s.", where))
	}
	return out
}

func lostOf(l *results.Ledger) int64 { return l.Lost }

func anomaliesOf(l *results.Ledger) (n int64) {
	for _, check := range results.ConsistencyChecks {
		n += present.OrZero(l.Count(check))
	}
	return n
}

// sumByVariant lists a ledger count for each variant in which it is not 0: "526 in 1 of 4 runs of a".
func (c *Comparison) sumByVariant(count func(*results.Ledger) int64) string {
	var parts []string
	for _, s := range c.variants {
		sum, runs := int64(0), 0
		for _, g := range s.runs {
			if n := count(&g.Record.Run.Ledger); n > 0 && !g.Record.Run.Shared() { // else another generator may have received them
				sum, runs = sum+n, runs+1
			}
		}
		if runs > 0 {
			parts = append(parts, c.l.Sprintf("%[1]s in %[2]s", locale.Count(sum), c.formatRunCount(s, runs)))
		}
	}
	return c.l.List(parts)
}

// describeFailedThresholds says in which runs each threshold failed. It returns "" if none did.
func (c *Comparison) describeFailedThresholds() string {
	var known, out []string
	for _, g := range c.runs() {
		for _, text := range failedThresholds(&g.Record.Run) {
			if !slices.Contains(known, text) {
				where := c.listRunsWhere(func(r *results.Run) bool { return slices.Contains(failedThresholds(r), text) })
				known, out = append(known, text), append(out, c.l.Sprintf("The threshold %s failed in %s.", locale.Clean(text), where))
			}
		}
	}
	return c.l.Paragraph(out...)
}

// failedThresholds returns the thresholds that a run has failed. Those of a shard are for the whole load.
func failedThresholds(r *results.Run) (all []string) {
	for _, t := range r.Thresholds {
		if !t.Passed && r.IsConclusive(t) && r.Shard == nil {
			all = append(all, t.Expression)
		}
	}
	return all
}

// listRunsWhere lists the runs that satisfy a predicate: "1 of 4 runs of a and 4 of 4 runs of b", or "" if none
// does. With many variants it gives only the total.
func (c *Comparison) listRunsWhere(is func(*results.Run) bool) string {
	var parts []string
	found, all := 0, 0
	for _, s := range c.variants {
		n := s.count(is)
		if found, all = found+n, all+len(s.runs); n > 0 {
			parts = append(parts, c.formatRunCount(s, n))
		}
	}
	if len(parts) >= manyVariants {
		return c.l.Sprintf("%d of %d runs", found, all)
	}
	return c.l.List(parts)
}

func (c *Comparison) formatRunCount(s *variant, n int) string {
	return c.l.Sprintf("%d of %d runs of %s", n, len(s.runs), s.label)
}
