package report

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// thresholdTable returns the results of the thresholds, and a sentence about all of them.
func thresholdTable(l locale.Language, run *results.Run) (t *doc.Table, sentence string, failed bool) {
	all := present.Thresholds(run)
	if len(all) == 0 {
		return nil, l.Sprintf("The workload sets no thresholds."), false
	}

	t = doc.NewThresholds(l)
	for _, th := range present.BySeverity(all) {
		t.AddThreshold(l, th, run.Verdict.Status == results.Valid, present.Measured(l, th))
	}

	switch run.Result() {
	case results.ResultFail:
		return t, describeFailures(l, run), true
	case results.ResultIncomplete:
		return t, l.Sprintf("A run that did not finish proves none of its checks."), false
	case results.ResultInvalid:
		return t, l.Sprintf("An invalid run proves none of its checks."), false
	case results.ResultInconclusive:
		return t, describeUnknowns(l, run), false
	}
	if len(all) == 1 {
		return t, l.Sprintf("The check passed."), false
	}
	return t, l.Sprintf("All %d {check|checks} passed.", len(all)), false
}

// thresholdsSection lists all thresholds on the HTML page, whose header shows only the failures.
func thresholdsSection(l locale.Language, t *doc.Table) *doc.Section {
	if t == nil {
		return nil
	}
	return &doc.Section{ID: "thresholds", Title: l.Sprintf("Thresholds"), Tables: []doc.Table{*t}}
}

// headFacts say how much load a run made, and when.
func headFacts(l locale.Language, run *results.Run) []doc.Fact {
	took := l.Sprintf("not finished")
	if !run.Finished.IsZero() {
		took = locale.LongDuration(run.Finished.Sub(run.Started))
	}

	var load string
	if run.Workload.ObservesOnly {
		load = l.Sprintf("observed without sending")
	}
	if phase, send := present.BusiestPhase(run); send != nil && run.Ledger.Sent > 0 {
		load = l.Sprintf("%s {message|messages}, %s in the busiest phase", formatTally(run, run.Ledger.Sent),
			locale.Rate(present.OfferedRate(phase, send)))
	}

	return doc.KnownFacts([]doc.Fact{
		{l.Sprintf("Load"), load},
		{l.Sprintf("Started"), run.Started.UTC().Format("2006-01-02 15:04:05 UTC")},
		{l.Sprintf("Duration"), took},
	})
}

// digestFacts are the conditions of a run in a few words, for the title of its summary.
func digestFacts(l locale.Language, run *results.Run) []doc.Fact {
	system := present.WithProxies(l, present.System(run), run)
	if run.Profile.ClientOnly {
		system = l.Sprintf("%s, client-only", system)
	}

	if run.Workload.ObservesOnly {
		return []doc.Fact{{l.Sprintf("Cluster"), system}, {"", l.Sprintf("observed without sending")}}
	}

	facts := []doc.Fact{{l.Sprintf("Cluster"), system}, {l.Sprintf("Driver"), locale.Clean(run.DriverLabel())}}

	// The client decides most of an outage.
	if present.ReportsOutages(run) && run.Driver == "wire" {
		facts[1].Value = l.Sprintf("%s, which does not predict an application", facts[1].Value)
	} else if present.ReportsOutages(run) {
		facts[1] = doc.Fact{"", present.ClientName(l, run)}
	}

	if d := run.Profile.Durability; d != nil {
		facts = append(facts, doc.Fact{l.Sprintf("Durability"), present.DurabilityLevel(l, d)})
	}
	return facts
}

// leadHeadlines returns the conclusion about the run's leading question, and its lost messages.
func leadHeadlines(l locale.Language, rec *results.Record) []doc.Headline {
	all := Conclusions(rec, l)[0].Headlines
	if !canLoseMessages(rec) {
		return all
	}
	return append(all, lostHeadline(l, rec))
}

// canLoseMessages reports whether the check for lost messages, or for gaps, applies to a run.
func canLoseMessages(rec *results.Record) bool {
	return rec.Run.Ledger.ConsumesOnly || rec.Run.Count("", results.KindLost).WasAttempted()
}

// sendHeadlines describes the sends o of a phase, which may be nil.
func sendHeadlines(l locale.Language, p results.Phase, o *results.Operation) (latency, rate doc.Headline) {
	if o == nil {
		nothing := l.Sprintf("no message was sent")
		return doc.Headline{Label: l.Sprintf("p99 send latency"), Value: locale.None, Note: nothing},
			doc.Headline{Label: l.Sprintf("Acknowledged rate"), Value: locale.None, Note: nothing}
	}

	if o.IsOneWay() {
		return doc.Headline{
				Label: l.Sprintf("p99 send latency"),
				Value: locale.None,
				Note:  l.Sprintf("one-way sends are not acknowledged"),
			},
			doc.Headline{
				Label: l.Sprintf("Sent one-way"),
				Value: locale.Rate(results.PerSecond(o.OneWay, p.Length())),
				Bad:   o.Failures() > 0,
				Note:  l.Sprintf("of %s offered in %s", locale.Rate(present.OfferedRate(p, o)), locale.Clean(p.Name)),
			}
	}

	latency = doc.Headline{
		Label: l.Sprintf("p99 send latency"),
		Value: present.Latency(l, o.Name, &o.Latency, "p99").Text,
		Note:  l.Sprintf("99%% were faster in the busiest phase, %s", locale.Clean(p.Name)),
	}

	switch {
	case o.Latency.AmongFailures("p99"):
		share := float64(o.Latency.Failed) / float64(o.Latency.Failed+o.Latency.Count)
		latency.Note = l.Sprintf("busiest phase, %s: %s of the messages had errors", locale.Clean(p.Name), locale.Percent(share))
		latency.Bad = true
	case o.Latency.P99 == nil:
		latency.Note = l.Sprintf("busiest phase, %s: %s, p99 needs 100", locale.Clean(p.Name), l.Plural(o.Latency.Count, "sample"))
	case p.Closed:
		latency.Note = l.Sprintf("busiest phase, %s: closed loop, from the call", locale.Clean(p.Name))
	}

	want := present.OfferedRate(p, o) - results.PerSecond(o.OneWay, p.Length())
	rate = doc.Headline{
		Label: l.Sprintf("Acknowledged rate"),
		Value: locale.Rate(o.Rate),
		Bad:   o.Rate < 0.95*want,
		Note:  l.Sprintf("of %s offered in %s", locale.Rate(want), locale.Clean(p.Name)),
	}

	if p.Closed && !rate.Bad { // a closed loop offers what the target takes
		rate.Note = l.Sprintf("throughput of %s (closed loop)", locale.Clean(p.Name))
	} else if want > 0 {
		rate.Note += l.Sprintf(" (%s)", locale.Percent(o.Rate/want))
	}

	return latency, rate
}

func lostHeadline(l locale.Language, rec *results.Record) doc.Headline {
	sum := rec.Run.Ledger
	label := l.Sprintf("Messages lost")
	unknown := l.Sprintf("not known")
	lost := ledgerCell(l, rec, "", results.KindLost)
	headline := doc.Headline{Label: label, Value: lost.Text, Bad: sum.Lost > 0 || sum.Corrupt > 0}
	switch {
	case sum.ConsumesOnly:
		return gapsHeadline(l, rec)
	case rec.Recovered && sum.Sent == 0:
		return doc.Headline{Label: label, Value: unknown, Note: l.Sprintf("the run ended before it saved its ledger")}
	case rec.Recovered:
		headline.Note = l.Sprintf("the ledger was last saved some time before the run ended")
		return headline
	case len(sum.Groups) > 0 && !slices.ContainsFunc(sum.Groups, func(g results.GroupLedger) bool { return g.Expected >= 0 }):
		return doc.Headline{
			Label: label,
			Value: unknown,
			Note:  l.Sprintf("only the broker can evaluate the SQL filters of the consumer groups"),
		}
	case sum.Left > 0 && sum.Lost == 0:
		headline.Value = unknown
		headline.Note = l.Sprintf("%s had not been consumed when the run ended, ", locale.Count(sum.Left))
		if len(rec.Run.Generators) > 0 && rec.Run.Verdict.Status == results.Incomplete { // a generator that died may have received them
			headline.Note = l.Sprintf("the outcome of %s is not known, ", locale.Count(sum.Left))
		}
	case !rec.Run.Count("", results.KindLost).IsKnown():
		headline.Value = unknown
	}

	headline.Note += l.Sprintf("of %s acknowledged", locale.Count(sum.Acked))
	if sum.Unchecked > 0 {
		headline.Note += l.Sprintf(", %s not checked (no group subscribes to them)", locale.Count(sum.Unchecked))
	}

	// These include the messages that were consumed before they vanished, which are not "lost".
	if missing, ok := rec.Run.CountMissing().Get(); ok && missing > 0 {
		headline.Bad = true
		headline.Note += " · " + l.Sprintf("%s missing after faults", locale.Count(missing))
	}

	for _, name := range []string{"duplicated", "resent", "outOfOrder", "corrupt"} {
		if count, _ := sum.Value("", name); count > 0 {
			headline.Note += " · " + ledgerCount(l, name, locale.Count(count))
		}
	}

	if sum.Unknown > 0 { // "unknown" alone would seem to contradict the number of lost messages
		headline.Note += " · " + l.Sprintf("%s {send|sends} without a response", locale.Count(sum.Unknown))
	}

	return headline
}
