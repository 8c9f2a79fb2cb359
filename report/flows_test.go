package report

import (
	"strings"
	"testing"

	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// timed returns an operation in which each message that completed took a number of milliseconds.
func timed(name, group string, planned, count, millis int64) results.Operation {
	latency := results.LatencyOfBuckets([]results.Bucket{{Micros: millis * 1000, Count: count}}, planned-count)
	return results.Operation{
		Name: name, Group: group, Planned: planned, Count: count, Completed: count, Calls: count, Latency: latency,
	}
}

func recordOf(groups []results.GroupLedger, operations ...results.Operation) *results.Record {
	phase := results.Phase{Name: "sale", EndMillis: 10_000, Operations: operations}
	phase.SetRates()

	run := results.Run{Verdict: results.Verdict{Status: results.Valid}, Phases: []results.Phase{phase}}
	run.Ledger = results.Ledger{Sent: 1000, Acked: 1000, Groups: groups}
	return &results.Record{Run: run}
}

func checkContains(t *testing.T, text string, wanted ...string) {
	t.Helper()
	oneLine := strings.Join(strings.Fields(text), " ")
	for _, want := range wanted {
		if !strings.Contains(oneLine, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

func TestChainShowsWhichStepDroppedAndDoubled(t *testing.T) {
	t.Parallel()

	rec := recordOf(
		[]results.GroupLedger{
			{Name: "payment", Publishes: "payments", Expected: 1000, Received: 1000, Dead: 5, Reprocessed: 2},
			{Name: "warehouse", Expected: 997, Received: 997},
		},
		timed(results.OpSend, "", 1997, 1997, 1),
		timed(results.OpSend, "payment", 997, 997, 1),
		timed(results.OpProcessed, "payment", 1000, 995, 20),
		timed(results.OpProcessed, "warehouse", 997, 997, 50),
		timed(results.OpFlow, "", 1000, 995, 70),
		timed(results.OpFlow, "warehouse", 1000, 995, 70),
	)

	checkContains(t, Summary(rec, tty.Options{}),
		"Flow p99 70.0 ms through all steps, in sale",
		"Flows completed 99.5/s of 100/s offered",
		"payment 99.5 20.0 ms 20.0 ms 5 2 warehouse 99.7 50.0 ms 50.0 ms 0 0")
	checkContains(t, Markdown(rec, locale.English),
		"payment | payments | 1,000 | 0 | 5 | 5 | 2 | 997 | 0 |",
		"warehouse | – | 997 | 0 | 0 | 0 | 0 | – | – |")
}

func TestServiceShowsItsMissingResults(t *testing.T) {
	t.Parallel()

	matches := &results.Matches{Requests: 1000, NoResult: 20, SeveralResults: 3, Messages: 1100, Ignored: 117}
	rec := recordOf([]results.GroupLedger{{Name: "results", Matches: matches}},
		timed(results.OpSend, "", 1000, 1000, 1), timed(results.OpFlow, "", 1000, 980, 70))

	summary := Summary(rec, tty.Options{})
	checkContains(t, summary, "Flow p99 not completed through all steps, in sale; p50 70.0 ms",
		"Requests without a result 20 of 1,000; 3 had several")
	checkContains(t, Markdown(rec, locale.English), "results | 1,000 | 20 | 3 | 117 |")
	if strings.Contains(summary, "expected 0") {
		t.Errorf("the group counts as one that received none of the run's messages:\n%s", summary)
	}
}

// A later phase completes the flows that were left over, and so more than it offers.
func TestFlowHeadlinesDescribeOnePhase(t *testing.T) {
	t.Parallel()

	rec := recordOf([]results.GroupLedger{{Name: "a"}, {Name: "b"}}, timed(results.OpFlow, "", 2000, 2000, 900),
		timed(results.OpFlow, "a", 1000, 1000, 900), timed(results.OpFlow, "b", 1000, 1000, 9))

	recovery := recordOf(nil, timed(results.OpFlow, "", 3000, 3000, 70)).Run.Phases[0]
	recovery.Name = "recovery"
	rec.Run.Phases = append(rec.Run.Phases, recovery)

	checkContains(t, Summary(rec, tty.Options{}), "Flows completed 200/s of 200/s offered, in sale; summed over 2 groups")
}
