package report

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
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
	Sentence string         // why; it names the ledger's violations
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

	if found := violationCounts(l, run); len(found) > 0 {
		verdict.Sentence = l.Paragraph(verdict.Sentence, l.Sprintf("Violations: %s.", strings.Join(found, ", ")))
		if verdict.Result == results.ResultPass {
			verdict.Style = doc.StatusWarning
			verdict.Mark = "!"
		}
	}

	return verdict
}

// describeFailures names the refuted checks of a run.
func describeFailures(l locale.Language, run *results.Run) string {
	sentences := []string{l.Sprintf("%s failed.", listThresholds(l, present.BySeverity(run.MissedThresholds())))}
	if run.AbortedByThreshold() {
		sentences = append(sentences, l.Sprintf("The run was stopped early: these results cover what was measured until then."))
	}
	return l.Paragraph(sentences...)
}

// describeUnknowns names the checks that a run could not prove, and the step that would settle the first of them.
func describeUnknowns(l locale.Language, run *results.Run) string {
	unknown := run.UnknownThresholds()
	sentences := []string{l.Sprintf("Not proven: %s.", listThresholds(l, unknown))}

	if i := slices.IndexFunc(unknown, func(t results.Threshold) bool { return !t.Advice.IsZero() }); i >= 0 {
		sentences = append(sentences, l.Sentences([]i18n.Message{unknown[i].Advice})...)
	}
	return l.Paragraph(sentences...)
}

func listThresholds(l locale.Language, all []results.Threshold) string {
	return present.AbridgedList(l, present.Map(all, func(t results.Threshold) string { return locale.ThresholdName(l, t) }))
}

// violationCounts returns each of the run's violations with its count: "lost 12".
func violationCounts(l locale.Language, run *results.Run) (all []string) {
	for _, name := range run.Violations() {
		n, _ := run.Ledger.Value("", name)
		all = append(all, ledgerCount(l, name, formatTally(run, n)))
	}
	return all
}

// ledgerCount joins a count of the ledger to its label.
func ledgerCount(l locale.Language, metric, count string) string {
	return l.Lower(ledgerLabel(l, metric)) + " " + count
}
