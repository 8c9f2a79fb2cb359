package report

import (
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func TestPassStatesPriceOfSettings(t *testing.T) {
	t.Parallel()

	// Two groups have lost the same 9 messages, so the ledger's count would contradict the price.
	run := &results.Run{
		Ledger:     results.Ledger{Sent: 100, Acked: 100, Received: 182, Lost: 18, Groups: []results.GroupLedger{{Lost: 9}, {Lost: 9}}},
		Thresholds: []results.Threshold{{Expression: "lost == 0", Passed: true, Default: true}},
		Verdict:    results.Verdict{Status: results.Valid},
	}
	run.Verdict.AddReasons(i18n.Message{Code: results.CodePermittedLoss, Text: "9 messages were lost. ASYNC_FLUSH permits that"})

	verdict := VerdictOf(run, locale.English)
	if verdict.Sentence != "The check passed. 9 messages were lost. ASYNC_FLUSH permits that." || verdict.Mark != "!" {
		t.Errorf("%+v", verdict)
	}
}
