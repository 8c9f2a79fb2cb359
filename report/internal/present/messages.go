package present

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// tally is a count of the ledger, summed over runs.
type tally struct {
	n                     int64
	wasAttempted, isKnown bool // in any run, and in all runs
	isPartial             bool // a run was killed
}

func sumCounts(name string, runs []*results.Run) tally {
	sum := tally{isKnown: true}
	for _, run := range runs {
		sum.add(run, run.Count("", name))
	}
	return sum
}

func sumTransactionChecks(runs []*results.Run) tally {
	sum := tally{isKnown: true}
	for _, run := range runs {
		sum.add(run, run.Ledger.TransactionChecks)
	}
	return sum
}

// add adds a count of a run.
func (t *tally) add(run *results.Run, count results.Count) {
	n, isKnown := count.Get()

	t.n += n
	t.wasAttempted = t.wasAttempted || count.WasAttempted()
	t.isKnown = t.isKnown && isKnown
	t.isPartial = t.isPartial || run.Ledger.Partial
}

func (t tally) hasNumber() bool { return t.isKnown || t.n > 0 }

func (t tally) format(l locale.Language) string {
	switch {
	case !t.wasAttempted:
		return l.Sprintf("not checked")
	case !t.hasNumber():
		return l.Sprintf("not known")
	case t.isPartial || !t.isKnown:
		return "≥" + locale.Count(t.n)
	}
	return locale.Count(t.n)
}

// Count returns the sum of a count of the ledger over some runs, or says why there is none.
func Count(l locale.Language, name string, runs ...*results.Run) string {
	return sumCounts(name, runs).format(l)
}

// messageCounts says what became of the messages of some runs. Each count is a few words, and most
// zeros are left out.
type messageCounts struct {
	sends, deliveries []string
	repeats           string // a sentence with the causes of the repeated deliveries, or ""
}

// countMessages sums up the ledgers of runs of one workload.
func countMessages(l locale.Language, runs ...*results.Run) (counts messageCounts) {
	counts.sends = listCounts(l, runs, "sent", "acked", "failed", "unknown", "rolledBack")
	counts.deliveries = listCounts(l, runs, slices.Concat(
		[]string{"received", "left", "unchecked", "dead", "foreign"}, results.ViolationCounts, results.ResultCounts)...)

	var dropped, skipped, missing, unacknowledged int64
	for _, run := range runs {
		n, _ := run.CountMissing().Get()
		missing += n
		dropped += run.Generator.Dropped
		for _, group := range run.Ledger.Groups {
			skipped += group.Skipped
			unacknowledged += group.Unacknowledged
		}
	}

	// The errors of a run include the sends that were dropped or got no response, so "0 failed" needs none of those.
	if dropped > 0 {
		counts.sends = append(counts.sends, l.Sprintf("%s dropped before sending", locale.Count(dropped)))
	} else if failed := sumCounts("failed", runs); failed.isKnown && failed.n+sumCounts("unknown", runs).n == 0 {
		counts.sends = append(counts.sends, l.Sprintf("%s failed", failed.format(l)))
	}

	if checks := sumTransactionChecks(runs); checks.hasNumber() {
		counts.sends = append(counts.sends, l.Sprintf("%s transaction {check|checks}", checks.format(l)))
	}

	if unacknowledged > 0 && sumCounts("received", runs).n > 0 {
		counts.deliveries[0] = l.Sprintf("%s (%s of them unacknowledged)", counts.deliveries[0], locale.Count(unacknowledged))
	}
	if skipped > 0 {
		counts.deliveries = append(counts.deliveries, l.Sprintf("%s skipped", locale.Count(skipped)))
	}
	if missing > 0 {
		counts.deliveries = append(counts.deliveries, l.Sprintf("%s missing after faults", locale.Count(missing)))
	}

	repeats, causes := countRepeats(l, runs)
	if repeats.hasNumber() {
		counts.deliveries = append(counts.deliveries, l.Sprintf("%s repeated {delivery|deliveries}", repeats.format(l)))
	}
	if len(causes) > 0 {
		counts.repeats = l.Sprintf("Messages came more than once: %s.", l.List(causes))
	}
	return counts
}

// alwaysShown has the counts whose 0 is a result that readers look for.
var alwaysShown = []string{"sent", "acked", results.KindLost, results.KindOutOfOrder, results.KindGap, results.CountNoResult}

func listCounts(l locale.Language, runs []*results.Run, names ...string) (items []string) {
	for _, name := range names {
		sum := sumCounts(name, runs)
		isShown := sum.n > 0 || (sum.wasAttempted && slices.Contains(alwaysShown, name))
		if !isShown || name == results.KindDuplicated { // that is one of the repeats
			continue
		}

		item := nameCount(l, runs[0], name, sum.format(l))
		if item == "" || !sum.hasNumber() {
			item = l.Sprintf("%s: %s", locale.MetricPhrase(l, name), sum.format(l))
		}
		items = append(items, item)
	}
	return items
}

// nameCount returns a formatted number with what it counts, or "" for a rare count.
func nameCount(l locale.Language, run *results.Run, name, n string) string {
	// Each group gets its own copy, and so does each member of a broadcast, so more can be received than was sent.
	received := l.Sprintf("%s received", n)
	if groups := run.Ledger.Groups; len(groups) > 1 {
		received = l.Sprintf("%s received by %d groups", n, len(groups))
	} else if len(groups) == 1 && groups[0].Expected > run.Ledger.Sent && !run.Ledger.ConsumesOnly {
		received = l.Sprintf("%s received by all members", n)
	}

	return map[string]string{
		"sent":                  l.Sprintf("%s sent", n),
		"acked":                 l.Sprintf("%s acknowledged", n),
		"failed":                l.Sprintf("%s failed", n),
		"unknown":               l.Sprintf("%s without a response", n),
		"rolledBack":            l.Sprintf("%s rolled back", n),
		"received":              received,
		"left":                  l.Sprintf("%s not consumed", n),
		"unchecked":             l.Sprintf("%s not checked", n),
		"dead":                  l.Sprintf("%s dead {letter|letters}", n),
		"foreign":               l.Sprintf("%s from other senders", n),
		results.KindLost:        l.Sprintf("%s lost", n),
		results.KindCorrupt:     l.Sprintf("%s corrupt", n),
		results.KindOutOfOrder:  l.Sprintf("%s out of order", n),
		results.KindOverRetried: l.Sprintf("%s retried beyond the limit", n),
	}[name]
}

// countRepeats sums up the deliveries of messages that had come before, whether or not a check excuses them.
func countRepeats(l locale.Language, runs []*results.Run) (all tally, causes []string) {
	all = sumCounts(results.KindDuplicated, runs)
	all.n = 0

	for _, name := range []string{results.KindDuplicated, "redelivered", "copies", "retried", "replayed"} {
		sum := sumCounts(name, runs)
		if sum.n == 0 {
			continue
		}

		all.n += sum.n
		n := sum.format(l)
		causes = append(causes, map[string]string{
			results.KindDuplicated: l.Sprintf("%s as {a duplicate|duplicates}", n),
			"redelivered":          l.Sprintf("%s after a rebalance or a fault", n),
			"copies":               l.Sprintf("%s because a client repeated a send", n),
			"retried":              l.Sprintf("%s after a handler had failed", n),
			"replayed":             l.Sprintf("%s after a rewind", n),
		}[name])
	}
	return all, causes
}

// WriteMessages writes the counts of some runs, for the section "Messages" of a summary.
func WriteMessages(w *doc.TextWriter, indent string, runs ...*results.Run) {
	if slices.ContainsFunc(runs, func(run *results.Run) bool { return run.Ledger.Sent > 0 || run.Ledger.ConsumesOnly }) {
		writeLedger(w, indent, runs)
	}
	for _, line := range DescribeWatched(w.Options.Lang, runs...) {
		w.Paragraph(line, indent)
	}
}

func writeLedger(w *doc.TextWriter, indent string, runs []*results.Run) {
	style := ""
	if slices.ContainsFunc(runs, func(run *results.Run) bool { return len(run.Violations()) > 0 }) {
		style = tty.Bad
	}

	counts := countMessages(w.Options.Lang, runs...)
	w.Items(counts.sends, indent, "")
	w.Items(counts.deliveries, indent, style)
	if counts.repeats != "" {
		w.Paragraph(counts.repeats, indent)
	}
}
