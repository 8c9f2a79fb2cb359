package report

import (
	"strings"
	"testing"

	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestSummaryNamesClockSkew(t *testing.T) {
	t.Parallel()
	receive := results.Operation{Name: results.OpReceive, Count: 300, NegativeTime: 190, ClockSkew: 2_500_000}
	rec := &results.Record{Run: results.Run{
		Ledger: results.Ledger{ConsumesOnly: true}, Verdict: results.Verdict{Status: results.Valid},
		Phases: []results.Phase{{Name: "drain", EndMillis: 1000, Operations: []results.Operation{receive}}},
	}}

	summary := strings.Join(strings.Fields(Summary(rec, tty.Options{Width: 80})), " ")
	if !strings.Contains(summary, "190 of 300 received messages have no") || !strings.Contains(summary, "at least 2.5") {
		t.Error(summary)
	}
}
