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
		t.addIf(lost || g.Duplicated+g.OutOfOrder+g.NotReplayed > 0, clean(g.Name), acked)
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

// maxViolationRows is how many violations a report lists; run.json has more.
const maxViolationRows = 20

func violations(l Language, all []results.Violation) table {
	caption := l.say("Violations")
	if len(all) > maxViolationRows {
		caption = l.say("The first %d violations; run.json has %d", maxViolationRows, len(all))
		all = all[:maxViolationRows]
	}
	t := table{Caption: caption, Left: 3,
		Head: l.heads("Kind", "Group", "Broker", "Queue", "Offset", "Producer", "Sequence")}
	for _, v := range all {
		t.add(l.stored(clean(v.Kind)), clean(v.Group), clean(v.Broker), queueName(l, v), Count(v.Offset), strconv.Itoa(v.Producer), Count(v.Sequence))
	}
	return t
}

// queueName tells a queue of the group's retry topic from one of the topic.
func queueName(l Language, v results.Violation) string {
	if v.Retry {
		return l.say("%d (retry)", v.Queue)
	}
	return strconv.Itoa(v.Queue)
}
