package report

import (
	"cmp"
	"path/filepath"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Summary returns the summary of a run for a terminal. Its first word is the results.Result. footer is the
// last lines, such as the path of the page. docs/reference/results.md describes its sections.
func Summary(rec *results.Record, o tty.Options, footer ...string) string {
	l, run := o.Lang, &rec.Run
	verdict := VerdictOf(run, l)
	_, reasons := present.SplitReasons(run)
	isCutShort := run.Verdict.Status == results.Incomplete && !run.AbortedByThreshold()
	if (run.Result().IsRepeatable() || isCutShort) && len(reasons) > 0 { // the first reason is the cause
		verdict.Sentence = l.Paragraph(verdict.Sentence, l.Paragraph(l.Sentences(reasons[:1])...))
		reasons = reasons[1:]
	}

	digest := newDigest(run, verdict, present.Conditions(l, run), o)
	digest.Headlines(keyResults(l, rec))

	checks := doc.NewThresholds(l)
	for _, t := range present.BySeverity(present.Thresholds(run)) {
		checks.AddThreshold(l, t, run.Verdict.Status == results.Valid, l.Message(t.Actual))
	}
	digest.Checks(checks)

	happened := happenedTable(l, run)
	digest.Section(happened.Caption, func(w *doc.TextWriter) { w.Table(happened.Capped(l, maxHappenings)) })
	addFindings(digest, verdict.Result, rec)
	addMessages(digest, rec, run)

	digest.Table("", phaseRows(l, run))
	digest.Table("", stepRows(l, run))
	digest.Table("", watchedRows(l, run))

	addNotes(digest, run, append(reasons, run.ExplainNegativeTimes()...))
	return digest.End(footer...)
}

// keyResults returns the answers to all questions of a run.
func keyResults(l locale.Language, rec *results.Record) (all []Headline) {
	for i, conclusion := range Conclusions(rec, l) {
		if i == 0 || conclusion.Question != QuestionLatency { // the phases have it
			all = append(all, conclusion.Headlines...)
		}
	}
	return all
}

// addMessages adds the counts of some runs, with the errors and violations of the worst one.
func addMessages(d *doc.Digest, worst *results.Record, runs ...*results.Run) {
	l := d.Options.Lang
	title := l.Sprintf("Messages")
	if len(runs) > 1 {
		title = l.Sprintf("Messages of all runs")
	}

	details := l.Sentences(worst.Run.ExplainSendErrors())
	if len(runs) > 1 && len(details) > 0 {
		details[0] = l.Sprintf("Run %s: %s", locale.Clean(filepath.Base(worst.Dir)), details[0])
	}

	d.Section(title, func(w *doc.TextWriter) {
		present.WriteMessages(w, "  ", runs...)
		w.Bullets(details...)
		w.Bullets(present.ViolationExamples(l, worst)...)
	})
}

func newDigest(run *results.Run, v Verdict, conditions doc.Conditions, o tty.Options) *doc.Digest {
	l := o.Lang
	return doc.NewDigest(&doc.Document{
		Lang:       l,
		Title:      present.RunTitle(l, run),
		Facts:      digestFacts(l, run),
		Conditions: conditions,
		Status:     v.Style,
		Verdict:    string(v.Result),
		Sentence:   v.Sentence,
	}, o)
}

// methodCodes are those of the reasons that only say how to read a number, or that repeat a count. They
// are left to the full report. A reason that is not listed is shown, so that none can be forgotten.
var methodCodes = []string{
	"phase.backlog", "phase.sendBacklog", "phase.max", "phase.closedLoop", "phase.fewSamples", "consumerOnly.clocks",
	"watch.resolution", "range.sparse", "probe.someQueues", "ledger.checkFailed", "fault.privateDisks",
	"clientOnly.notMeasured", "clientOnly.groupsUnseen", "clientOnly.membersUnseen",
}

// addNotes adds the sections "Notes" and "Clean-up".
func addNotes(d *doc.Digest, worst *results.Run, reasons []i18n.Message) {
	// The clients' errors are news only if something went wrong, and no outage accounts for them.
	needsClientErrors := worst.Result() != results.ResultPass && len(worst.Outages) == 0

	var notes, cleanup []i18n.Message
	for _, reason := range reasons {
		switch code := reason.Problem().Code; {
		case isAboutCleanup(reason), code == "cluster.leftovers":
			cleanup = append(cleanup, reason)
		case slices.Contains(methodCodes, code):
		case code == "client.errors" && !needsClientErrors:
		default:
			notes = append(notes, reason)
		}
	}

	l := d.Options.Lang
	d.Sentences(l.Sprintf("Notes"), mergeReasons(l, notes)...)
	d.Sentences(l.Sprintf("Clean-up"), slices.Compact(l.Sentences(cleanup))...)
}

func isAboutCleanup(m i18n.Message) bool {
	return m.Code == "cleanup.failed" || m.Code == "cleanup.heldPulls"
}

// mergeReasons returns a sentence for each kind of reason: the first of that kind, and how many there are.
func mergeReasons(l locale.Language, all []i18n.Message) (merged []string) {
	for _, alike := range present.Group(all, func(m i18n.Message) string { return cmp.Or(reasonKind(m), m.Text) }) {
		text := l.Paragraph(l.Sentences(alike[:1])...)
		if len(alike) > 1 {
			text = l.Paragraph(text, l.Sprintf("%d more {note is|notes are} of this kind.", len(alike)-1))
		}
		merged = append(merged, text)
	}
	return merged
}

// reasonKind joins the codes in a message. Reasons of one kind differ only in names and numbers.
func reasonKind(m i18n.Message) string {
	kind := m.Code
	for _, arg := range m.Args {
		kind += reasonKind(arg)
	}
	return kind
}

// phaseRows has a row for each phase in which messages were sent.
func phaseRows(l locale.Language, run *results.Run) *doc.Table {
	if run.Ledger.ConsumesOnly {
		return consumptionRows(l, run)
	}

	table := &doc.Table{TextColumns: 1, Head: l.Headings("Phase", "Acked/s", "MB/s", "Errors", "Send p50", "p95", "p99")}
	arrivals := arrivalOperations(run)
	for _, op := range arrivals {
		table.Head = append(table.Head, map[string]string{
			results.OpReceive: l.Sprintf("E2E p99"), results.OpDelivery: l.Sprintf("Late p99"), results.OpReply: l.Sprintf("Reply p99"),
			results.OpProcessed: l.Sprintf("Done p99"), results.OpFlow: l.Sprintf("Flow p99"),
		}[op])
	}

	latency := func(o *results.Operation, name string) doc.Cell {
		switch {
		case o == nil || o.IsOneWay():
			return doc.NoValue
		case o.Latency.AmongFailures(name) && o.Name == results.OpSend:
			return doc.Plain(l.Sprintf("errors"))
		}
		return present.Latency(l, o.Name, &o.Latency, name)
	}
	for _, p := range run.Phases {
		if o := present.Operation(p, results.OpSend); o != nil {
			row := []any{tty.TruncateMiddle(locale.Clean(p.Name), 14), ratePerSecond(o.Rate).If(!o.IsOneWay()), megabytesCell(o),
				doc.Count(o.Failures()), latency(o, "p50"), latency(o, "p95"), latency(o, "p99")}
			for _, op := range arrivals {
				row = append(row, latency(present.Operation(p, op), "p99"))
			}
			table.AddIf(o.Failures() > 0, row...)

			isOfPhase := func(f results.Finding) bool { return f.Phase == p.Name }
			table.Rows[len(table.Rows)-1].Key = slices.ContainsFunc(run.Diagnosis.Findings, isOfPhase)
		}
	}

	if len(arrivals) > 1 {
		table.DeleteColumns(5, 6) // p95, so that a row fits into 80 columns
	}
	return table
}

// arrivalOperations returns the operations that time the arrival of a run's messages. It returns one or two, because a
// terminal has no room for more columns.
func arrivalOperations(run *results.Run) []string {
	if _, flows := slowestFlow(run); flows != nil { // the other operations would mix the steps
		return []string{results.OpFlow}
	}

	all := slices.DeleteFunc([]string{results.OpReceive, results.OpDelivery, results.OpReply, results.OpProcessed},
		func(op string) bool { return !hasSamples(run, op) })
	if len(all) == 0 {
		return []string{results.OpReceive}
	}
	return all[:min(len(all), 2)]
}

// SeriesSummary is Summary for the repeated runs of one workload: at least one, of the planned number. Its verdict
// is that of the worst run, but at best INCOMPLETE if runs are missing. Its conclusion is that of the median run.
func SeriesSummary(recs []*results.Record, planned int, o tty.Options, footer ...string) string {
	l := o.Lang
	worst := WorstRun(recs)
	lead := Conclusions(worst, l)[0]
	runs := &doc.Table{TextColumns: 2, Head: append(l.Headings("Run", "Verdict"), lead.Headlines[0].Label, l.Sprintf("Lost"))}
	var conclusions []Conclusion
	var reasons []i18n.Message
	for _, rec := range recs {
		value := locale.None
		all := Conclusions(rec, l)
		if i := slices.IndexFunc(all, func(a Conclusion) bool { return a.Question == lead.Question }); i >= 0 {
			value = all[i].Headlines[0].Value
			conclusions = append(conclusions, all[i])
		}

		_, own := present.SplitReasons(&rec.Run)
		reasons = append(reasons, own...)
		runs.AddIf(VerdictOf(&rec.Run, l).Style != results.Valid, locale.Clean(filepath.Base(rec.Dir)), rec.Run.Result(),
			value, ledgerCell(l, rec, "", "lost"))
	}

	if worst.Run.Workload.ObservesOnly {
		runs.DeleteColumns(3, 4) // Lost
	}

	verdict := seriesVerdict(l, recs, planned)
	conditions := present.Conditions(l, present.RunsOf(recs)...)
	digest := newDigest(&worst.Run, verdict, conditions, o)
	slices.SortStableFunc(conclusions, func(a, b Conclusion) int { return cmp.Compare(a.Value, b.Value) })
	median := conclusions[len(conclusions)/2].Headlines[0]
	median.Note = l.Sprintf("median run; from %s to %s", conclusions[0].Headlines[0].Value,
		conclusions[len(conclusions)-1].Headlines[0].Value)
	digest.Headlines([]Headline{median})
	digest.Checks(seriesThresholds(l, recs, verdict.Result))

	happened := happenedTable(l, &worst.Run).Capped(l, maxHappenings)
	title := l.Sprintf("What happened in run %s", locale.Clean(filepath.Base(worst.Dir)))
	digest.Section(title, func(w *doc.TextWriter) { w.Table(happened) })

	addFindings(digest, verdict.Result, recs...)
	addMessages(digest, worst, present.RunsOf(recs)...)
	digest.Table("", runs)
	addNotes(digest, &worst.Run, reasons)
	return digest.End(footer...)
}

func seriesVerdict(l locale.Language, recs []*results.Record, planned int) Verdict {
	passed := 0
	for _, rec := range recs {
		if rec.Run.Result() == results.ResultPass {
			passed++
		}
	}

	worst := WorstRun(recs)
	verdict := VerdictOf(&worst.Run, l)
	count := l.Sprintf("%d of %d {run|runs} passed.", passed, planned)
	switch {
	case verdict.Style != results.Valid:
		verdict.Sentence = l.Sprintf("%s Run %s: %s", count, locale.Clean(filepath.Base(worst.Dir)), verdict.Sentence)
	case verdict.Result == results.ResultPass && worst.Run.Verdict.SendsOnly && len(recs) == planned:
		verdict.Sentence = l.Paragraph(present.SendsOnly(l), count)
	default:
		verdict.Sentence = count
	}

	if len(recs) < planned && results.ResultIncomplete.WorseThan(verdict.Result) {
		verdict.Result = results.ResultIncomplete
		verdict.Style = doc.StatusWarning
	}
	return verdict
}

// seriesThresholds has a row for each threshold. If the series is invalid or incomplete, it has none that passed.
func seriesThresholds(l locale.Language, recs []*results.Record, result results.Result) *doc.Table {
	table := doc.NewThresholds(l)
	for _, t := range present.SumThresholds(recs) {
		switch {
		case t.Failures > 0:
			where := l.Sprintf("in %d of %d {run|runs}", t.Failures, len(recs))
			table.AddThreshold(l, t.Threshold, true, l.Sprintf("%s (%s)", where, l.Message(t.Actual)))
		case result.IsRepeatable() && t.Passed:
		case !t.Passed:
			isValid := t.Result() == results.ResultInconclusive
			table.AddThreshold(l, t.Threshold, isValid, l.Sprintf("in %d of %d {run|runs}", t.Runs-t.Passes, len(recs)))
		default:
			table.AddThreshold(l, t.Threshold, true, "")
		}
	}

	return table
}

// WorstRun returns the first of the runs with the worst result, or else with the most kinds of violations.
func WorstRun(recs []*results.Record) *results.Record {
	return slices.MaxFunc(recs, func(a, b *results.Record) int {
		switch {
		case a.Run.Result().WorseThan(b.Run.Result()):
			return 1
		case b.Run.Result().WorseThan(a.Run.Result()):
			return -1
		}
		return len(a.Run.Violations()) - len(b.Run.Violations())
	})
}
