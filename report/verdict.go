package report

import (
	"slices"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Verdict is the result of a run as every format shows it.
type Verdict struct {
	Result   results.Result
	Style    results.Status // colour, and class in a page: green only for a PASS without violations
	Mark     string         // a symbol, so that colour is not the only cue
	Sentence string         // why, in whole sentences
}

// VerdictOf returns the verdict on a run.
func VerdictOf(run *results.Run, l locale.Language) Verdict {
	verdict := Verdict{Result: run.Result(), Style: doc.StatusWarning, Mark: "…"}
	_, verdict.Sentence, _ = thresholdTable(l, run)
	switch verdict.Result {
	case results.ResultPass:
		verdict.Style = results.Valid
		verdict.Mark = "✓"
		if run.HasConsumers() && !run.Count("", results.KindLost).IsKnown() {
			verdict.Style = doc.StatusWarning
			verdict.Mark = "!"
			verdict.Sentence = l.Paragraph(verdict.Sentence, l.Sprintf("It is not known whether messages were lost."))
		}

		if run.Count("", results.KindOutOfOrder) == results.Counted(0) {
			verdict.Sentence = l.Paragraph(verdict.Sentence, l.Sprintf("The messages of each key arrived in order."))
		}
		if excused := run.Ledger.Redelivered + run.Ledger.Copies; excused > 0 && run.Ledger.Duplicated == 0 {
			verdict.Sentence = l.Paragraph(verdict.Sentence,
				l.Sprintf("%s {delivery was a repeat|deliveries were repeats} that the checks allow.", locale.Count(excused)))
		}
		if run.Verdict.SendsOnly {
			verdict.Sentence = l.Paragraph(present.SendsOnly(l), verdict.Sentence)
		}
	case results.ResultFail:
		verdict.Style = results.Invalid
		verdict.Mark = "✗"
	case results.ResultInconclusive:
		verdict.Mark = "?"
	case results.ResultInvalid:
		verdict.Mark, verdict.Sentence = "!", l.Sprintf("The measurement itself failed: do not rely on these results.")
	default:
		verdict.Sentence = l.Sprintf("The run did not finish: these results cover what was measured until it stopped.")
	}

	violations := run.Violations()
	if prices := describePrices(l, run); len(prices) > 0 && verdict.Result == results.ResultPass {
		violations = slices.DeleteFunc(violations, func(name string) bool { return slices.Contains(lossCounts, name) })
		verdict.Sentence = l.Paragraph(verdict.Sentence, l.Paragraph(prices...))
		verdict.Style = doc.StatusWarning
		verdict.Mark = "!"
	}

	if found := describeViolations(l, run, violations); len(found) > 0 {
		verdict.Sentence = l.Paragraph(verdict.Sentence, l.Paragraph(found...))
		if verdict.Result == results.ResultPass {
			verdict.Sentence = l.Paragraph(verdict.Sentence, l.Sprintf("The workload's checks allow that."))
			verdict.Style = doc.StatusWarning
			verdict.Mark = "!"
		}
	}

	return verdict
}

// lossCounts are the counts that a loss which the settings permit may raise.
var lossCounts = []string{results.KindLost, results.KindDisappeared, results.KindOffsetConflict, results.KindBackwardStep}

// describePrices says which losses the brokers' settings have permitted.
func describePrices(l locale.Language, run *results.Run) (all []string) {
	for _, reason := range run.Verdict.Reasons {
		if reason.Code == results.CodePermittedLoss {
			all = append(all, l.Sprintf("%s.", l.Message(reason)))
		}
	}
	return all
}

// describeFailures describes the gravest of the refuted checks of a run, and counts the others.
func describeFailures(l locale.Language, run *results.Run) string {
	failed := present.BySeverity(run.MissedThresholds())
	sentences := []string{locale.DescribeFailure(l, failed[0])}
	if isSumOfGroups(run, failed[0]) {
		sentences = append(sentences, l.Sprintf("A message counts once for each group."))
	}
	if others := len(failed) - 1; others > 0 {
		sentences = append(sentences, l.Sprintf("%d more {check|checks} failed.", others))
	}

	if run.AbortedByThreshold() {
		sentences = append(sentences, l.Sprintf("The run was stopped early: these results cover what was measured until then."))
	}
	return l.Paragraph(sentences...)
}

// isSumOfGroups reports whether several consumer groups have added to the count that a threshold limits.
func isSumOfGroups(run *results.Run, t results.Threshold) bool {
	metric := locale.ThresholdMetric(t)
	name := metric.Names()[0]
	if !metric.Has(results.ByGroup) || !strings.HasPrefix(t.Expression, name) {
		return false
	}

	hasNone := func(g results.GroupLedger) bool { return !run.Count(g.Name, name).IsPositive() }
	return len(slices.DeleteFunc(slices.Clone(run.Ledger.Groups), hasNone)) > 1
}

// describeUnknowns describes the first check that a run could not prove and has advice for, and counts the others.
func describeUnknowns(l locale.Language, run *results.Run) string {
	unknown := run.UnknownThresholds()
	first := max(0, slices.IndexFunc(unknown, func(t results.Threshold) bool { return !t.Advice.IsZero() }))

	doubt := present.Doubt(l, unknown[first])
	if others := len(unknown) - 1; others > 0 {
		return l.Paragraph(doubt, l.Sprintf("%d more {check is|checks are} not proven.", others))
	}
	return doubt
}

// describeViolations returns a sentence for each kind of violation that a run has, and that no failed check counts.
func describeViolations(l locale.Language, run *results.Run, violations []string) (all []string) {
	for _, name := range violations {
		isOnCount := func(t results.Threshold) bool { return slices.Contains(locale.ThresholdMetric(t).Names(), name) }
		if !slices.ContainsFunc(run.MissedThresholds(), isOnCount) {
			all = append(all, locale.DescribeCount(l, name, present.Count(l, name, run)))
		}
	}
	return all
}

// ledgerCount joins a count of the ledger to its label.
func ledgerCount(l locale.Language, metric, count string) string {
	return l.Lower(ledgerLabel(l, metric)) + " " + count
}
