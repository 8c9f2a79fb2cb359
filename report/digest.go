package report

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Summary returns at most 30 lines about a run, for a terminal. Its first word is the results.Result. footer is the
// last lines, such as the path of the page.
func Summary(rec *results.Record, o tty.Options, footer ...string) string {
	l, run := o.Lang, &rec.Run
	digest := newDigest(run, VerdictOf(run, l), present.Conditions(l, run), o)
	_, reasons := present.SplitReasons(run)
	essential, reasons := splitEssential(reasons)
	if run.Verdict.Status != results.Valid {
		digest.Notes(doc.Essential, doc.Detail, mergeReasons(l, reasons)...)
		reasons = nil
	}

	conclusions := Conclusions(rec, l)
	all := conclusions[0].Headlines
	for _, a := range conclusions[1:] {
		if a.Question != QuestionLatency { // the phases have it
			all = append(all, a.Headlines...)
		}
	}

	digest.Headlines(all, len(conclusions[0].Headlines))
	digest.Notes(doc.Essential, doc.Essential, present.OutageClient(l, run))
	thresholds, _, _ := thresholdTable(l, run)
	digest.Thresholds(thresholds)
	essential = slices.Concat(run.ExplainSendErrors(), run.ExplainNegativeTimes(), essential)
	digest.Notes(doc.Essential, doc.Essential, l.Sentences(essential)...)
	addFindings(digest, rec)
	digest.Table(l.Noun("Phase", "Phases"), phaseRows(l, run))
	digest.Table(l.Noun("Step of the chain", "Steps of the chain"), stepRows(l, run).Ranked(doc.Explanation))
	digest.Table(l.Noun("Watched group", "Watched groups"), watchedRows(l, run))
	digest.Table(l.Noun("Outage", "Outages"), outageTable(l, run).Ranked(doc.Explanation))
	digest.Table(l.Noun("Fault", "Faults"), faultRows(l, run))

	for i := range reasons { // those of a valid run need no advice here
		reasons[i] = reasons[i].Problem()
	}

	digest.Notes(doc.Detail, doc.Detail, mergeReasons(l, reasons)...)
	digest.Block(l.Noun("Ledger", "Ledger"), true)
	digest.Lines(doc.Always, ledgerLines(rec, o)...)
	return digest.End(footer...)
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

// splitEssential separates the notes that a summary must show: what the verdict has ignored, what the client has caused,
// which ranges have too few clients, why no result was matched, what offsets cannot show, and what the user has to clean up.
func splitEssential(all []i18n.Message) (essential, others []i18n.Message) {
	codes := []string{"drill.excused", "consumerOnly.untimed", "client.behavior", "range.sparse",
		"match.noMessages", "match.noneEqual", "watch.resolution", "watch.unread"}
	isEssential := func(m i18n.Message) bool { return slices.Contains(codes, m.Code) || isAboutCleanup(m) }

	essential = slices.DeleteFunc(slices.Clone(all), func(m i18n.Message) bool { return !isEssential(m) })
	return essential, slices.DeleteFunc(slices.Clone(all), isEssential)
}

func isAboutCleanup(m i18n.Message) bool {
	return m.Code == "cleanup.failed" || m.Code == "cleanup.heldPulls"
}

// mergeReasons returns a sentence for each kind of reason: the first of that kind, and how many there are.
func mergeReasons(l locale.Language, all []i18n.Message) (merged []string) {
	for _, alike := range present.Group(all, func(m i18n.Message) string { return cmp.Or(reasonKind(m), m.Text) }) {
		text := l.Paragraph(l.Sentences(alike[:1])...)
		if len(alike) > 1 {
			text = l.Sprintf("%d like this: %s", len(alike), text)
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
		case o == nil:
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
			switch last := &table.Rows[len(table.Rows)-1]; {
			case slices.ContainsFunc(run.Diagnosis.Findings, isOfPhase):
				last.Rank = doc.Explanation
			case p.Warmup:
				last.Rank = doc.Minor
			}
		}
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

// faultRows has a row for each fault that labels no outage, unless the headlines say all about the only one.
func faultRows(l locale.Language, run *results.Run) *doc.Table {
	table := &doc.Table{TextColumns: 1, Head: l.Headings("Fault", "At", "Producers", "Consumers", "Missing")}
	for i := range run.Faults {
		f := &run.Faults[i]
		if labelsOutage(run, i, results.Producers) {
			continue
		}
		if bad := f.MissingCount.IsPositive() || len(f.Open) > 0 || f.Action == results.Died; bad || len(run.Faults) > 1 {
			table.AddIf(bad, present.FaultName(l, f), doc.Millis(f.AtMillis), gapCell(f, results.GapClient),
				gapCell(f, results.GapConsume), missingCell(l, f))
		}
	}

	return table
}

// ledgerLines returns the counts of the ledger. It omits only zeros, so that they add up (see docs/reference/results.md).
func ledgerLines(rec *results.Record, o tty.Options) []string {
	l, ledger := o.Lang, &rec.Run.Ledger
	wrapLedger := func(counts string) []string { return tty.Wrap(l.Sprintf("Ledger: %s", counts), o.Columns()) }
	if ledger.ConsumesOnly {
		gaps := ledgerCount(l, results.KindGap, ledgerCell(l, rec, "", results.KindGap).Text)
		return wrapLedger(strings.Join(append(describeCounts(l, rec, "received", "duplicated", "corrupt"), gaps), " · "))
	}

	sends := strings.Join(describeCounts(l, rec, "sent", "acked", "failed", "unknown", "rolledBack"), " · ")
	deliveries := strings.Join(describeDeliveries(l, rec), " · ")
	if deliveries == "" {
		return wrapLedger(sends)
	}

	lines := []string{l.Sprintf("Ledger: %s", strings.Trim(sends+" · "+deliveries, " ·"))}
	switch {
	case len(ledger.Groups) > 1: // each group gets its own copy, so more can be received than was sent
		lines = append(wrapLedger(sends),
			tty.Wrap(l.Sprintf("Deliveries, summed over %d {group|groups}: %s", len(ledger.Groups), deliveries), o.Columns())...)
	case knowsExpected(rec) && ledger.Groups[0].Expected > ledger.Sent: // only a broadcast makes one group expect more
		lines = append(wrapLedger(sends),
			tty.Wrap(l.Sprintf("Deliveries, summed over the group's members: %s", deliveries), o.Columns())...)
	case tty.Width(lines[0]) > o.Columns():
		lines = append(wrapLedger(sends), tty.Wrap(l.Sprintf("Deliveries: %s", deliveries), o.Columns())...)
	}

	if len(rec.Run.Violations()) > 0 {
		return present.Map(lines, func(line string) string { return o.Paint(tty.Bad, line) })
	}
	return lines
}

// describeCounts returns the named counts of the ledger, each with its name. It omits most zeros.
func describeCounts(l locale.Language, rec *results.Record, names ...string) (parts []string) {
	for _, name := range names {
		isOutdated := rec.Run.Ledger.Partial && !rec.Run.Count("", name).IsKnown()
		showsZero := (name == "lost" && canLoseMessages(rec)) || (name == "acked" && !rec.Recovered)
		if n, _ := rec.Run.Ledger.Value("", name); (n > 0 && !isOutdated) || showsZero {
			parts = append(parts, ledgerCount(l, name, ledgerCell(l, rec, "", name).Text))
		}
	}
	return parts
}

// describeDeliveries returns the number of expected deliveries if that differs from the acknowledged messages, and what
// became of them.
func describeDeliveries(l locale.Language, rec *results.Record) (parts []string) {
	ledger := &rec.Run.Ledger
	expected := ledger.Unchecked
	var skipped int64
	for _, group := range ledger.Groups {
		expected += group.Expected + group.Unacknowledged + group.Unretried
		skipped += group.Skipped
	}

	if knowsExpected(rec) && expected != ledger.Acked && ledger.Acked > 0 { // without acknowledgements, nothing is expected
		parts = append(parts, l.Lower(l.Sprintf("Expected"))+" "+locale.Count(expected))
	}

	parts = append(parts, describeCounts(l, rec, "received", "left")...)
	if skipped > 0 {
		parts = append(parts, l.Sprintf("skipped by a rewind %s", locale.Count(skipped)))
	}
	if rec.Run.Count("", "unchecked").IsPositive() && rec.Run.HasConsumers() {
		parts = append(parts, ledgerCount(l, "unchecked", locale.Count(ledger.Unchecked)))
	}

	return append(parts, describeCounts(l, rec, "lost", "duplicated", "misrouted", "foreign")...)
}

// knowsExpected reports whether the run has consumer groups, and knows how many messages each of them should get.
func knowsExpected(rec *results.Record) bool {
	groups := rec.Run.Ledger.Groups
	isUnknown := func(group results.GroupLedger) bool { return group.Expected < 0 }
	return len(groups) > 0 && rec.Run.HasConsumers() && !rec.Recovered && !slices.ContainsFunc(groups, isUnknown)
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

	verdict := seriesVerdict(l, recs, planned)
	conditions := present.Conditions(l, present.RunsOf(recs)...)
	digest := newDigest(&worst.Run, verdict, conditions, o)
	slices.SortStableFunc(conclusions, func(a, b Conclusion) int { return cmp.Compare(a.Value, b.Value) })
	median := conclusions[len(conclusions)/2].Headlines[0]
	median.Note = l.Sprintf("median run; from %s to %s", conclusions[0].Headlines[0].Value,
		conclusions[len(conclusions)-1].Headlines[0].Value)
	digest.Headlines([]Headline{median}, 1)

	digest.Thresholds(seriesThresholds(l, recs, verdict.Result))

	essential, reasons := splitEssential(reasons)
	digest.Notes(doc.Essential, doc.Essential, mergeReasons(l, append(worst.Run.ExplainSendErrors(), essential...))...)
	addFindings(digest, recs...)
	digest.Table(l.Noun("Run", "Runs"), runs)
	digest.Notes(doc.Detail, doc.Detail, mergeReasons(l, reasons)...)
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

// seriesThresholds has a row for each threshold. If the series is invalid or incomplete, it has only those that failed.
func seriesThresholds(l locale.Language, recs []*results.Record, result results.Result) *doc.Table {
	table := doc.NewThresholds(l)
	for _, t := range present.SumThresholds(recs) {
		switch {
		case t.Failures > 0:
			table.AddThreshold(l, t.Threshold, true, l.Sprintf("in %d of %d {run|runs}", t.Failures, len(recs)))
		case result.IsRepeatable():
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
