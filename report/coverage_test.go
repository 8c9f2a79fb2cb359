package report

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// sendOnlyRun has no consumers, and errors of every outcome in its warm-up and after it.
func sendOnlyRun() *results.Record {
	send := func() []results.Operation {
		return []results.Operation{
			{Name: results.OpSend, Planned: 100, Count: 90, Errors: map[string]int64{"SYSTEM_BUSY": 2, "timeout": 3, "dropped": 5}},
		}
	}

	return &results.Record{Run: results.Run{
		Verdict: results.Verdict{Status: results.Valid},
		Phases:  []results.Phase{{Name: "warm-up", Warmup: true, Operations: send()}, {Name: "steady", Operations: send()}},
		Ledger:  results.Ledger{Sent: 190, Acked: 180, Failed: 4, Unknown: 6, Unchecked: 180},
	}}
}

func TestLedgerWithoutConsumersIsNotChecked(t *testing.T) {
	t.Parallel()

	rec := sendOnlyRun()
	rec.Run.Verdict.SendsOnly = true

	text := Markdown(rec, locale.English)
	for _, name := range []string{"Received", "Lost", "Duplicated", "Out of order", "Corrupt", "Foreign"} {
		if want := "| " + name + " | not checked |"; !strings.Contains(text, want) {
			t.Errorf("%q is missing", want)
		}
	}

	for _, m := range rec.Metrics() {
		if slices.Contains([]string{"lost", "duplicated", "outOfOrder", "corrupt"}, m.Name) {
			t.Errorf("exports, comparisons and baselines get %s = %v", m.Name, m.Value)
		}
	}

	if body, err := results.Encode(&rec.Run); err != nil || !strings.Contains(string(body), `"notChecked"`) {
		t.Errorf("run.json does not list what was not checked: %v", err)
	}
}

func TestUnreachedMessagesAreNotZeroLost(t *testing.T) {
	t.Parallel()

	rec := sendOnlyRun()
	l := &rec.Run.Ledger
	l.Received = 350
	l.Left = 10
	l.Unchecked = 0
	l.Groups = []results.GroupLedger{
		{Name: "fast", Expected: 180, Received: 180}, {Name: "slow", Expected: 180, Received: 170, Left: 10},
	}

	text := Markdown(rec, locale.English)
	for _, want := range []string{"| Lost | not known |", "| fast | 180 | 180 | 0 |", "| slow | 180 | 170 | not known |"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing", want)
		}
	}
}

// TestFailedHasOneDefinition: "failed" is the ledger's count, in tables and as a metric.
func TestFailedHasOneDefinition(t *testing.T) {
	t.Parallel()

	rec := sendOnlyRun()
	for _, table := range phasesSection(locale.English, rec).Tables {
		if slices.Contains(table.Head, "Failed") {
			t.Errorf("table %q has a column Failed", table.Caption)
		}
	}

	text := Markdown(rec, locale.English)
	for _, want := range []string{
		"| Failed | 4 |", "| steady | Failed | SYSTEM\\_BUSY | 2 |", "| steady | Unknown | timeout | 3 |",
		"| steady | Dropped | dropped | 5 |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing", want)
		}
	}

	if n, _ := rec.Run.Ledger.Value("", "failed"); n != 4 {
		t.Errorf("the metric failed is %d, the ledger has 4", n)
	}
}
