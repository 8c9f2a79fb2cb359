package report

import (
	"strings"

	"rmqbench/report/internal/doc"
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
	v := Verdict{Result: run.Result(), Style: doc.StatusWarning, Mark: "…"}
	_, v.Sentence, _ = thresholdTable(l, run)
	switch v.Result {
	case results.ResultPass:
		v.Style, v.Mark = results.Valid, "✓"
		if run.HasConsumers() && run.Coverage("", results.KindLost) != results.Checked {
			v.Style, v.Mark = doc.StatusWarning, "!"
			v.Sentence = l.Paragraph(v.Sentence, l.Sprintf("It is not known whether messages were lost."))
		}
	case results.ResultFail:
		v.Style, v.Mark = results.Invalid, "✗"
	case results.ResultInvalid:
		v.Mark, v.Sentence = "!", l.Sprintf("The measurement itself failed: do not rely on these results.")
	default:
		v.Sentence = l.Sprintf("The run did not finish: these results cover what was measured until it stopped.")
	}
	if found := violationCounts(l, run); len(found) > 0 {
		v.Sentence = l.Paragraph(v.Sentence, l.Sprintf("Violations: %s.", strings.Join(found, ", ")))
		if v.Result == results.ResultPass {
			v.Style, v.Mark = doc.StatusWarning, "!"
		}
	}
	return v
}

// violationCounts returns each of the run's violations with its count: "lost 12".
func violationCounts(l locale.Language, run *results.Run) (all []string) {
	for _, name := range run.Violations() {
		n, _ := run.Ledger.Value("", name)
		all = append(all, ledgerCount(l, name, locale.Count(n)))
	}
	return all
}

// ledgerCount joins a count of the ledger to its label.
func ledgerCount(l locale.Language, metric, count string) string {
	return l.Lower(ledgerLabel(l, metric)) + " " + count
}
