package report

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// sendOnlyRun has no consumers, and errors of every outcome in its warm-up and after it.
func sendOnlyRun() *results.Record {
	send := func() []results.Operation {
		return []results.Operation{{Name: results.OpSend, Planned: 100, Count: 90, Errors: map[string]int64{"SYSTEM_BUSY": 2, "timeout": 3, "dropped": 5}}}
	}
	return &results.Record{Run: results.Run{
		Verdict: results.Verdict{Status: results.Valid},
		Phases:  []results.Phase{{Name: "warm-up", Warmup: true, Operations: send()}, {Name: "steady", Operations: send()}},
		Ledger:  results.Ledger{Sent: 190, Acked: 180, Failed: 4, Unknown: 6},
	}}
}

func TestLedgerWithoutConsumersIsNotChecked(t *testing.T) {
	t.Parallel()
	rec := sendOnlyRun()
	text := Markdown(rec, English)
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
	if line := plainLine(results.Snapshot{}); strings.Contains(line, "lag 0") || strings.Contains(line, "received 0") {
		t.Errorf("live view without consumers: %s", line)
	}
}

func TestUnreachedMessagesAreNotZeroLost(t *testing.T) {
	t.Parallel()
	rec := sendOnlyRun()
	l := &rec.Run.Ledger
	l.Received, l.Left = 350, 10
	l.Groups = []results.GroupLedger{{Name: "fast", Expected: 180, Received: 180}, {Name: "slow", Expected: 180, Received: 170, Left: 10}}
	text := Markdown(rec, English)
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
	for _, table := range phasesSection(English, rec).Tables {
		if slices.Contains(table.Head, "Failed") {
			t.Errorf("table %q has a column Failed", table.Caption)
		}
	}
	text := Markdown(rec, English)
	for _, want := range []string{"| Failed | 4 |", "| steady | Failed | SYSTEM\\_BUSY | 2 |", "| steady | Unknown | timeout | 3 |", "| steady | Dropped | dropped | 5 |"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing", want)
		}
	}
	if n, _ := rec.Run.Ledger.Figure("", "failed"); n != 4 {
		t.Errorf("the metric failed is %d, the ledger has 4", n)
	}
}

// TestLiveLatencyWithoutSamples: requests are counted as sends, but have no send latency.
func TestLiveLatencyWithoutSamples(t *testing.T) {
	t.Parallel()
	s := results.Snapshot{Point: results.Point{Ops: map[string]results.OpPoint{results.OpSend: {Count: 5000}}}}
	if text := plainLine(s) + sendLine(s, Options{}); strings.Contains(text, "0 µs") {
		t.Error(text)
	}
}

// TestUnobservedGapIsNotZero: a fault without a consumers' gap has no value in a comparison.
func TestUnobservedGapIsNotZero(t *testing.T) {
	t.Parallel()
	rec := &results.Record{Run: results.Run{Faults: []results.Fault{{Action: "kill", Steps: make([]results.FaultStep, 1), Gap: map[string]int64{results.GapClient: 5}}}}}
	s := &side{runs: []*gathered{{rec: rec}}}
	if whole, part := s.gaps("", results.GapConsume), s.gaps("", results.GapElect); len(whole) != 0 || len(part) != 1 {
		t.Errorf("consumers waited %v, the election took %v", whole, part)
	}
}
