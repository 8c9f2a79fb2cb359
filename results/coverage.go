package results

import "slices"

// Coverage says whether a count of the ledger is a measurement. A check that never saw a
// message leaves its count at 0, and that 0 must not be shown, exported or pass a threshold.
type Coverage int

// The coverages.
const (
	Checked    Coverage = iota // the count is a result
	NotChecked                 // the run had no message that the check applies to
	NotKnown                   // there were such messages, but the run cannot tell what became of all of them
)

// Coverage returns the coverage of a count, by its name in Ledger.Figure, for one consumer
// group or for the whole run (""). Any name that is not listed here is a check of deliveries.
func (r *Run) Coverage(group, metric string) Coverage {
	l := &r.Ledger
	count := func(name string) int64 { n, _ := l.Figure(group, name); return n }
	groups := slices.DeleteFunc(slices.Clone(l.Groups), func(g GroupLedger) bool { return group != "" && g.Name != group })
	all := func(f func(GroupLedger) bool) bool {
		return len(groups) > 0 && !slices.ContainsFunc(groups, func(g GroupLedger) bool { return !f(g) })
	}
	switch {
	case slices.Contains([]string{"sent", "acked", "failed", "unknown", "rolledBack"}, metric):
		return Checked
	case slices.Contains(ConsistencyChecks, metric):
		if _, ok := l.Figure(group, metric); !ok {
			return NotChecked
		}
		return Checked
	case metric == "lost" && r.Shared() && r.HasConsumers():
		return NotKnown // the consumers of another generator may have received them
	case count(metric) > 0:
		return Checked
	case !r.HasConsumers():
		return NotChecked
	}
	applied := count("received") > 0
	switch metric {
	case "received", "foreign", "left", "notReached":
		applied = true
	case "lost":
		if count("left") > 0 || all(func(g GroupLedger) bool { return g.Expected < 0 }) {
			return NotKnown
		}
		applied = applied || count("dead") > 0
	case "notReplayed":
		if count("notReached") > 0 {
			return NotKnown
		}
		applied = count("replayed") > 0
	case "outOfOrder":
		// Older runs, which RatesByDueTime marks, do not say whether order was checked.
		applied = !r.RatesByDueTime && slices.ContainsFunc(groups, func(g GroupLedger) bool { return !g.Unordered && g.Received > 0 })
	case "early":
		applied = r.hasOperation(func(o Operation) bool { return o.Name == OpDelivery && o.Count > 0 })
	case "visible":
		applied = l.RolledBack > 0
	}
	if !applied {
		return NotChecked
	}
	return Checked
}

// HasConsumers reports whether the run had a consumer group. Older runs do not list their
// groups in the ledger.
func (r *Run) HasConsumers() bool {
	return len(r.Ledger.Groups) > 0 || r.Ledger.Received > 0 || r.hasOperation(func(o Operation) bool { return o.Name == OpReceive })
}

func (r *Run) hasOperation(f func(Operation) bool) bool {
	return slices.ContainsFunc(r.Phases, func(p Phase) bool { return slices.ContainsFunc(p.Operations, f) })
}

// uncheckedCounts returns the value of Ledger.NotChecked.
func (r *Run) uncheckedCounts() []string {
	return slices.DeleteFunc(append(sortedKeys(r.Ledger.counts()), ConsistencyChecks...), func(name string) bool { return r.Coverage("", name) == Checked })
}

// Outcome classifies a send that was not acknowledged. Reports call the three together
// "errors"; "failed" and "unknown" always mean the counts of the ledger.
type Outcome string

// The outcomes. The first two are Jepsen's :fail and :info.
const (
	OutcomeFailed  Outcome = "failed"  // answered with an error, or could not be sent
	OutcomeUnknown Outcome = "unknown" // no response: it may have been stored
	OutcomeDropped Outcome = "dropped" // never given to the driver, and so not in the ledger
)

// OutcomeOf returns the outcome of a key of Operation.Errors. It returns "" for the errors of
// a recovered run, whose kinds were not recorded.
func OutcomeOf(kind string) Outcome {
	switch kind {
	case "timeout", "connection lost", "no reply":
		return OutcomeUnknown
	case "dropped":
		return OutcomeDropped
	case errorUnnamed:
		return ""
	}
	return OutcomeFailed
}
