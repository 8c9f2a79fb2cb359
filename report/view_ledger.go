package report

import (
	"slices"
	"strconv"

	"rmqbench/results"
)

func ledgerSection(l Language, rec *results.Record) *section {
	sum := rec.Run.Ledger
	s := &section{ID: "ledger", Title: l.say("Ledger"), Brief: true}
	if rec.Recovered && sum.Sent == 0 {
		s.Lead = []string{l.say("The generator was killed, and its ledger with it: what became of the messages is not known.")}
		return s
	}
	if rec.Recovered {
		s.Mind = []string{l.say("The generator was killed. Its ledger was last saved at %s. Messages that had not been received by then may have been on their way, and do not count as lost.",
			rec.LedgerAsOf.UTC().Format("15:04:05 UTC"))}
	}
	if rec.Run.Shard != nil {
		s.Mind = append(s.Mind, l.say("Messages of this generator may have gone to consumers of another one: `rmqbench merge` joins all ledgers."))
	}
	t := table{Caption: l.say("Every message, warm-up included"), Left: 1, Head: l.heads("", "Messages", "Meaning")}
	for _, r := range ledgerRows(l) {
		if n, _ := sum.Figure("", r.metric); r.always || n > 0 {
			t.addIf(r.wrong && n > 0 && coverage(rec, "", r.metric) == results.Checked, r.name, ledgerCell(l, rec, "", r.metric), r.meaning)
		}
	}
	s.Tables = []table{t}
	if g := groupLedgers(l, rec); len(g.Rows) > 1 {
		s.Tables = append(s.Tables, g)
	}
	// A run that has deliveries, but no check for conflicts, was made before there were checks.
	if sum.Sent > 0 && (sum.Received == 0 || sum.OffsetConflicts != nil) {
		s.Tables = append(s.Tables, consistencyChecks(l, &sum))
	}
	if len(sum.Violations) > 0 {
		s.Tables = append(s.Tables, violations(l, sum.Violations))
	}
	return s
}

// coverage is results.Run.Coverage for a record, whose ledger may be older than the end of its run.
func coverage(rec *results.Record, group, metric string) results.Coverage {
	if rec.Recovered && metric == "lost" && rec.Run.HasConsumers() {
		return results.NotKnown
	}
	return rec.Run.Coverage(group, metric)
}

// ledgerCell formats a count of the ledger, or says why there is none.
func ledgerCell(l Language, rec *results.Record, group, metric string) string {
	switch coverage(rec, group, metric) {
	case results.NotChecked:
		return l.say("not checked")
	case results.NotKnown:
		return l.say("not known")
	}
	n, _ := rec.Run.Ledger.Figure(group, metric)
	return Count(n)
}

// ledgerRow is one line of the ledger. Some lines are left out if they are zero.
type ledgerRow struct {
	name    string
	metric  string // in results.Ledger.Figure
	always  bool
	wrong   bool
	meaning string
}

func ledgerRows(l Language) []ledgerRow {
	return []ledgerRow{
		{l.say("Sent"), "sent", true, false, l.say("given to the driver")},
		{l.say("Acknowledged"), "acked", true, false, l.say("stored as asked")},
		{l.say("Failed"), "failed", true, false, l.say("answered with an error, or never left")},
		{l.say("Failed, received"), "failedReceived", false, false, l.say("stored in spite of the error: a group received them")},
		{l.say("Unknown"), "unknown", true, false, l.say("no answer: stored or not, nobody knows")},
		{l.say("Unknown, received"), "unknownReceived", false, false, l.say("stored after all: a group received them")},
		{l.say("Received"), "received", true, false, l.say("by all consumer groups together")},
		{l.say("Retried"), "retried", false, false, l.say("came again: the consumer had failed them")},
		{l.say("Replayed"), "replayed", false, false, l.say("came again: the group had been rewound")},
		{l.say("Redelivered"), "redelivered", false, false, l.say("came again: not yet committed when members or a broker came or went")},
		{l.say("Dead letters"), "dead", false, false, l.say("failed until they were put into the dead letter queue")},
		{l.say("Rolled back"), "rolledBack", false, false, l.say("half messages, which nobody may see; the phases count them as acked")},
		{l.say("Not reached"), "left", false, false, l.say("acknowledged, and not consumed when the run ended: lost or not, nobody knows")},
		{l.say("Lost"), "lost", true, true, l.say("acknowledged, never received by a group")},
		{l.say("Duplicated"), "duplicated", true, true, l.say("received again by the same group, without a cause")},
		{l.say("Out of order"), "outOfOrder", true, true, l.say("per key, where the workload asks for order")},
		{l.say("Not replayed"), "notReplayed", false, true, l.say("did not come again after the group was rewound")},
		{l.say("Early"), "early", false, true, l.say("delivered before they were due")},
		{l.say("Visible"), "visible", false, true, l.say("rolled back, and received nevertheless")},
		{l.say("Corrupt"), "corrupt", true, true, l.say("the body is not what was sent")},
		{l.say("Foreign"), "foreign", true, true, l.say("not of this run")},
	}
}

// consistencyChecks lists the checks of results.Consistency. For one that was not made, it
// says what the check needs.
func consistencyChecks(l Language, sum *results.Ledger) table {
	t := table{Caption: l.say("Consistency checks"), Left: 1, Head: l.heads("", "Count", "Meaning")}
	for _, c := range []struct{ check, name, meaning, needs string }{
		{results.KindOffsetMismatch, l.say("Offset mismatches"),
			l.say("received from another offset than was acknowledged; %s deliveries compared", Count(sum.OffsetsCompared)),
			l.say("needs consumers, and acknowledgements with an offset")},
		{results.KindOffsetConflict, l.say("Offset conflicts"), l.say("offsets that held two different messages"),
			l.say("needs consumers, or acknowledgements with an offset")},
		{results.KindSkippedOffset, l.say("Skipped offsets"), l.say("passed over by a consumer without a cause"),
			l.say("needs a group that reads every offset: no filter, no POP")},
		{results.KindBackwardStep, l.say("Backward steps"), l.say("a consumer went back in a queue without a cause"),
			l.say("needs the wire driver, and a group that does not use POP")},
		{results.KindDisappeared, l.say("Disappeared"), l.say("received, and in no queue after the run"),
			l.say("needs a read-back: after faults, or with a threshold on `disappeared`")},
	} {
		n := sum.Count(c.check)
		if n == nil {
			t.add(c.name, l.say("not checked"), c.needs)
			continue
		}
		if groups := uncheckedGroups(sum.Groups, c.check); len(groups) > 0 {
			c.meaning = l.say("%s; not checked for %s", c.meaning, l.list(groups))
		}
		t.addIf(*n > 0, c.name, Count(*n), c.meaning)
	}
	return t
}

// uncheckedGroups names the groups without a check that other groups had.
func uncheckedGroups(all []results.GroupLedger, check string) (names []string) {
	for i := range all {
		if all[i].Count(check) == nil {
			names = append(names, clean(all[i].Name))
		}
	}
	if len(names) == len(all) { // the check is not made by group
		return nil
	}
	return names
}

// groupLedgers is the ledger by consumer group. Columns in which no group has
// anything are left out.
func groupLedgers(l Language, rec *results.Record) table {
	sum := &rec.Run.Ledger
	t := table{Caption: l.say("By consumer group"), Left: 1, Head: l.heads("Group", "To receive")}
	for _, g := range sum.Groups {
		acked := none // only the broker knows what its expression lets through
		if g.Expected >= 0 {
			acked = Count(g.Expected)
		}
		lost := g.Lost > 0 && coverage(rec, g.Name, "lost") == results.Checked
		t.addIf(lost || g.Duplicated+g.OutOfOrder+g.NotReplayed+orZero(g.SkippedOffsets)+orZero(g.BackwardSteps) > 0, clean(g.Name), acked)
	}
	for _, c := range []struct {
		name, metric string
		always       bool
	}{
		{l.say("Received"), "received", true},
		{l.say("Lost"), "lost", true},
		{l.say("Not reached"), "left", false},
		{l.say("Duplicated"), "duplicated", true},
		{l.say("Out of order"), "outOfOrder", rec.Run.Coverage("", "outOfOrder") == results.Checked},
		{l.say("Retried"), "retried", false},
		{l.say("Replayed"), "replayed", false},
		{l.say("Redelivered"), "redelivered", false},
		{l.say("Not replayed"), "notReplayed", false},
		{l.say("Dead"), "dead", false},
		{l.say("Skipped offsets"), results.KindSkippedOffset, false},
		{l.say("Backward steps"), results.KindBackwardStep, false},
	} {
		if !c.always && !slices.ContainsFunc(sum.Groups, func(g results.GroupLedger) bool { n, _ := sum.Figure(g.Name, c.metric); return n > 0 }) {
			continue
		}
		t.Head = append(t.Head, c.name)
		for i, g := range sum.Groups {
			t.Rows[i].Cells = append(t.Rows[i].Cells, ledgerCell(l, rec, g.Name, c.metric))
		}
	}
	return t
}

// orZero returns a count, or 0 if it was not checked.
func orZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}

// maxViolationRows is how many violations a report lists; run.json has more.
const maxViolationRows = 20

func violations(l Language, all []results.Violation) table {
	caption := l.say("Violations")
	if len(all) > maxViolationRows {
		caption = l.say("The first %d violations; run.json has %d", maxViolationRows, len(all))
		all = firstOfEachKind(all, maxViolationRows)
	}
	t := table{Caption: caption, Left: 3,
		Head: l.heads("Kind", "Group", "Broker", "Queue", "Offset", "Producer", "Sequence")}
	withEarlier := slices.ContainsFunc(all, func(v results.Violation) bool { return v.Earlier != results.Observation{} })
	if withEarlier {
		t.Head = append(t.Head, l.say("Contradicts"))
	}
	for _, v := range all {
		cells := []string{l.stored(clean(v.Kind)), clean(v.Group), clean(v.Broker), queueName(l, v), Count(v.Offset), strconv.Itoa(v.Producer), Count(v.Sequence)}
		if withEarlier {
			cells = append(cells, contradicted(l, v))
		}
		t.add(cells...)
	}
	return t
}

// firstOfEachKind returns n violations: the first of each kind, then the second of each, and
// so on, in their original order.
func firstOfEachKind(all []results.Violation, n int) (out []results.Violation) {
	seen, ranks := map[string]int{}, make([]int, len(all))
	for i := range all {
		ranks[i] = seen[all[i].Kind]*len(all) + i
		seen[all[i].Kind]++
	}
	last := slices.Sorted(slices.Values(ranks))[n-1]
	for i := range all {
		if ranks[i] <= last {
			out = append(out, all[i])
		}
	}
	return out
}

// contradicted describes the earlier observation of a violation.
func contradicted(l Language, v results.Violation) string {
	switch e := v.Earlier; {
	case e == results.Observation{}:
		return none
	case v.Kind == results.KindOffsetMismatch:
		return l.say("acknowledged at %s/%d, offset %s", clean(e.Broker), e.Queue, Count(e.Offset))
	case v.Kind == results.KindOffsetConflict:
		return l.say("producer %d, sequence %s", e.Producer, Count(e.Sequence))
	}
	return l.say("fetched after offset %s", Count(v.Earlier.Offset))
}

// queueName tells a queue of the group's retry topic from one of the topic.
func queueName(l Language, v results.Violation) string {
	if v.Retry {
		return l.say("%d (retry)", v.Queue)
	}
	return strconv.Itoa(v.Queue)
}
