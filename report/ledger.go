package report

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func ledgerSection(l locale.Language, rec *results.Record) *doc.Section {
	sum := rec.Run.Ledger
	section := &doc.Section{ID: "ledger", Title: l.Sprintf("Ledger"), Brief: true, Charts: []string{"order"}}
	if rec.Recovered && sum.Sent == 0 && !sum.ConsumesOnly {
		section.Lead = []string{
			l.Sprintf("The run ended before it saved its ledger, so the outcome of the messages is not known."),
		}
		return section
	}

	if rec.Recovered {
		section.Caveats = []string{l.Sprintf("The run did not finish. Its ledger was last saved at %s. Messages that had not "+
			"been received by then may have been in flight, and do not count as lost.",
			rec.LedgerAsOf.UTC().Format("15:04:05 UTC"))}
	}

	table := doc.Table{
		Caption:     l.Sprintf("Every message, warm-up included"),
		TextColumns: 1,
		Head:        l.Headings("", "Messages", "Meaning"),
	}

	for _, r := range ledgerRows(l) {
		if r.metric == "foreign" && rec.Run.SharesTopics() {
			r.violation = false
		}

		n, _ := sum.Value("", r.metric)
		shown := r.always || rec.Run.NeedsAdmin(r.metric)
		if sum.ConsumesOnly {
			shown = slices.Contains(results.ConsumerOnlyCounts, r.metric)
		}
		if shown || n > 0 {
			table.AddIf(r.violation && hasViolations(rec, "", r.metric), r.name,
				ledgerCell(l, rec, "", r.metric), doc.Prose(r.meaning))
		}
	}

	section.Tables = []doc.Table{table}
	if g := groupLedgerTable(l, rec); len(g.Rows) > 1 {
		section.Tables = append(section.Tables, g)
	}

	// If the deliveries came without offsets, no consistency check was made.
	if sum.Sent > 0 && (sum.Received == 0 || sum.OffsetConflicts.IsKnown()) {
		section.Tables = append(section.Tables, consistencyTable(l, rec))
	}
	if len(sum.Violations) > 0 {
		section.Tables = slices.Insert(section.Tables, 0, violationTable(l, sum.Violations))
	}
	if present.HasViolationsFile(rec) {
		section.Caveats = append(section.Caveats,
			l.Sprintf("The file %s in the run's directory lists up to %s violations of each kind.",
				results.ViolationsFile, locale.Count(results.MaxViolationsInFile)))
	}
	return section
}

// hasViolations reports whether a count of the ledger is known to be above 0.
func hasViolations(rec *results.Record, group, metric string) bool {
	return rec.Run.Count(group, metric).IsPositive()
}

// ledgerCell formats a count of the ledger, or says why there is none.
func ledgerCell(l locale.Language, rec *results.Record, group, metric string) doc.Cell {
	count := rec.Run.Count(group, metric)
	switch {
	case rec.Run.NeedsAdmin(metric):
		return doc.Plain(l.Sprintf("not measured"))
	case count.WasAttempted() && !count.IsKnown():
		return doc.Plain(l.Sprintf("not known"))
	case !count.IsKnown():
		return doc.Plain(l.Sprintf("not checked"))
	}

	n, _ := count.Get()
	return doc.Count(n).WithText(formatTally(&rec.Run, n))
}

// formatTally formats a number of the ledger, which is only a lower bound if the run was killed.
func formatTally(run *results.Run, n int64) string {
	if run.Ledger.Partial {
		return "≥" + locale.Count(n)
	}
	return locale.Count(n)
}

// ledgerRow defines a row of the ledger table. Unless always is set, it is omitted when zero.
type ledgerRow struct {
	name      string
	metric    string // name of the ledger's count
	always    bool
	violation bool
	meaning   string
}

func ledgerRows(l locale.Language) []ledgerRow {
	return []ledgerRow{
		{l.Sprintf("Sent"), "sent", true, false, l.Sprintf("passed to the driver")},
		{l.Sprintf("Resent"), "resent", false, false,
			l.Sprintf("further attempts that the client made on its own; latencies include them")},
		{l.Sprintf("Acknowledged"), "acked", true, false, l.Sprintf("stored as requested")},
		{l.Sprintf("Failed"), "failed", true, false, l.Sprintf("error response, or could not be sent")},
		{l.Sprintf("Failed, received"), "failedReceived", false, false,
			l.Sprintf("stored in spite of the error: a group received them")},
		{l.Sprintf("Unknown"), "unknown", true, false, l.Sprintf("no response, or sent one-way: may or may not be stored")},
		{l.Sprintf("Unknown, received"), "unknownReceived", false, false, l.Sprintf("stored after all: a group received them")},
		{l.Sprintf("Received"), "received", true, false, l.Sprintf("by all consumer groups together")},
		{l.Sprintf("Retried"), "retried", false, false, l.Sprintf("delivered again after the consumer failed them")},
		{l.Sprintf("Replayed"), "replayed", false, false, l.Sprintf("delivered again after the group was rewound")},
		{l.Sprintf("Redelivered"), "redelivered", false, false,
			l.Sprintf("delivered again after a rebalance or a fault")},
		{l.Sprintf("Copies"), "copies", false, false, l.Sprintf("received again because the client had sent them again")},
		{l.Sprintf("Dead letters"), "dead", false, false, l.Sprintf("moved to the dead letter queue after their last retry")},
		{l.Sprintf("Rolled back"), "rolledBack", false, false,
			l.Sprintf("half messages that must not be delivered; phases count them as acked")},
		{l.Sprintf("Not consumed"), "left", false, false,
			l.Sprintf("acknowledged, but not consumed when the run ended; may or may not be lost")},
		{l.Sprintf("Not checked"), "unchecked", false, false, l.Sprintf("acknowledged, but no consumer group subscribes to them")},
		{l.Sprintf("Lost"), "lost", true, true, l.Sprintf("acknowledged, never received by a group")},
		{l.Sprintf("Gaps"), results.KindGap, false, true,
			l.Sprintf("missing among the messages of another run: lost, or their send failed")},
		{l.Sprintf("Duplicated"), "duplicated", true, true, l.Sprintf("received again by the same group, without a cause")},
		{l.Sprintf("Out of order"), "outOfOrder", true, true, l.Sprintf("per key, if the workload requires order")},
		{l.Sprintf("Not replayed"), "notReplayed", false, true, l.Sprintf("not delivered again after the group was rewound")},
		{l.Sprintf("Retried too often"), results.KindOverRetried, false, true,
			l.Sprintf("retried beyond maxReconsume, instead of becoming dead letters")},
		{l.Sprintf("Early"), "early", false, true, l.Sprintf("delivered before they were due")},
		{l.Sprintf("Visible"), "visible", false, true, l.Sprintf("rolled back, but received or found in a topic")},
		{l.Sprintf("Corrupt"), "corrupt", true, true, l.Sprintf("not as they were sent")},
		{l.Sprintf("Misrouted"), results.KindMisrouted, false, true,
			l.Sprintf("delivered to a group that does not subscribe to them")},
		{l.Sprintf("Foreign"), "foreign", true, true, l.Sprintf("not sent by this run")},
	}
}

// ledgerLabel returns the display name of a count of the ledger.
func ledgerLabel(l locale.Language, metric string) string {
	for _, r := range ledgerRows(l) {
		if r.metric == metric {
			return r.name
		}
	}
	return locale.Capitalize(locale.MetricPhrase(l, metric))
}

// LedgerSoFar returns the counts of a run in progress (results.Point.Ledger) as a table, without violations that
// have not happened. groups is the number of consumer groups.
func LedgerSoFar(l locale.Language, counts map[string]int64, groups int) doc.Table {
	t := doc.Table{Caption: l.Sprintf("Ledger"), TextColumns: 1, Head: l.Headings("", "Messages")}
	for _, r := range append(ledgerRows(l), ledgerRow{name: l.Sprintf("Not received yet"), metric: "outstanding"}) {
		if n, ok := counts[r.metric]; ok && (n > 0 || !r.violation) {
			if r.metric == "received" && groups > 1 {
				r.name = l.Sprintf("Received by %d {group|groups}", groups)
			}
			t.AddIf(r.violation, r.name, doc.Count(n))
		}
	}

	return t
}

// consistencyTable lists the consistency checks. For one that was not made, it gives the prerequisites.
func consistencyTable(l locale.Language, rec *results.Record) doc.Table {
	run := &rec.Run
	sum := &run.Ledger
	table := doc.Table{Caption: l.Sprintf("Consistency checks"), TextColumns: 1, Head: l.Headings("", "Count", "Meaning")}
	for _, c := range []struct{ check, name, meaning, needs string }{
		{results.KindOffsetMismatch, l.Sprintf("Offset mismatches"),
			l.Sprintf("received at a different offset than was acknowledged; %s {delivery|deliveries} compared",
				locale.Count(sum.OffsetsCompared)),
			l.Sprintf("needs consumers, and acknowledgements with an offset")},
		{results.KindOffsetConflict, l.Sprintf("Offset conflicts"), l.Sprintf("offsets that held two different messages"),
			l.Sprintf("needs consumers, or acknowledgements with an offset")},
		{results.KindSkippedOffset, l.Sprintf("Skipped offsets"), l.Sprintf("skipped by a consumer without a cause"),
			l.Sprintf("needs a group that reads every offset: no filter, no POP")},
		{results.KindBackwardStep, l.Sprintf("Backward steps"), l.Sprintf("a consumer went back in a queue without a cause"),
			l.Sprintf("needs the wire driver, and a group that does not use POP")},
		{results.KindDisappeared, l.Sprintf("Disappeared"), l.Sprintf("received, and in no queue after the run"),
			l.Sprintf("needs a read-back: after faults, or with a threshold on `disappeared`")},
	} {
		count := run.Count("", c.check)
		if run.NeedsAdmin(c.check) {
			table.Add(c.name, l.Sprintf("not measured"), doc.Prose(l.Sprintf("needs admin rights")))
			continue
		}
		if !count.WasAttempted() {
			table.Add(c.name, l.Sprintf("not checked"), doc.Prose(c.needs))
			continue
		}
		if groups := uncheckedGroups(sum.Groups, c.check); len(groups) > 0 {
			c.meaning = l.Sprintf("%s; not checked for %s", c.meaning, l.List(groups))
		}

		table.AddIf(count.IsPositive(), c.name, ledgerCell(l, rec, "", c.check), doc.Prose(c.meaning))
	}

	return table
}

// uncheckedGroups names the groups without a check that other groups had.
func uncheckedGroups(all []results.GroupLedger, check string) (names []string) {
	for i := range all {
		if !all[i].Count(check).IsKnown() {
			names = append(names, locale.Clean(all[i].Name))
		}
	}

	if len(names) == len(all) { // the check is not made by group
		return nil
	}
	return names
}

// groupCounts are the counts that the ledger has for each consumer group.
var groupCounts = []string{"received", "lost", "left", "duplicated", "outOfOrder", "retried", "replayed", "redelivered", "copies",
	"notReplayed", "dead", results.KindOverRetried, results.KindGap, results.KindSkippedOffset, results.KindBackwardStep}

// groupLedgerTable shows the ledger by consumer group, omitting optional columns that are all zero.
func groupLedgerTable(l locale.Language, rec *results.Record) doc.Table {
	sum := &rec.Run.Ledger
	table := doc.Table{Caption: l.Sprintf("By consumer group"), TextColumns: 1, Head: l.Headings("Group", "Expected")}
	groups := slices.DeleteFunc(slices.Clone(sum.Groups), func(g results.GroupLedger) bool { return g.Matches != nil })
	for _, g := range groups {
		acked := doc.Count(g.Expected).If(g.Expected >= 0 && !sum.Partial)
		hasWrongOffsets := g.SkippedOffsets.IsPositive() || g.BackwardSteps.IsPositive()
		table.AddIf(hasViolations(rec, g.Name, results.KindLost) || hasWrongOffsets || g.Duplicated+g.OutOfOrder+g.NotReplayed > 0,
			locale.Clean(g.Name), acked)
	}

	for _, metric := range groupCounts {
		always := metric == "received" || metric == "lost" || metric == "duplicated" ||
			(metric == "outOfOrder" && rec.Run.Count("", metric).WasAttempted())
		if !always &&
			!slices.ContainsFunc(sum.Groups, func(g results.GroupLedger) bool {
				n, _ := sum.Value(g.Name, metric)
				return n > 0
			}) {
			continue
		}

		table.Head = append(table.Head, ledgerLabel(l, metric))

		for i, g := range groups {
			table.Rows[i].Cells = append(table.Rows[i].Cells, ledgerCell(l, rec, g.Name, metric))
		}
	}

	return table
}
