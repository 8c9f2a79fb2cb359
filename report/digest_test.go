package report

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// sale returns a valid run whose phases send 1,000 messages each, all of which are received.
func sale(phases int) *results.Record {
	run := results.Run{Workload: results.Workload{Name: "sale"}, Profile: results.Profile{Name: "go-single", Kind: "go"},
		Driver:  "wire",
		Verdict: results.Verdict{Status: results.Valid},
		Ledger: results.Ledger{
			Sent: 1000, Acked: 1000, Received: 1000, Groups: []results.GroupLedger{{Expected: 1000, Received: 1000, Unordered: true}},
		}}

	for i := range int64(phases) {
		op := results.Operation{Planned: 1000, Count: 1000, Completed: 1000, CompletedBytes: 2e6, Rate: 1000,
			Latency: results.Latency{Count: 1000, P50: new(int64(500)), P95: new(int64(950)), P99: new(int64(990))}}
		send, receive := op, op
		send.Name = results.OpSend
		receive.Name = results.OpReceive
		run.Phases = append(run.Phases, results.Phase{Name: fmt.Sprint("step-", i), StartMillis: 1000 * i, EndMillis: 1000 * (i + 1),
			Operations: []results.Operation{send, receive}})
	}

	return &results.Record{Dir: "1", Run: run}
}

func addThresholds(run *results.Run, n int, passed func(int) bool) {
	for i := range n {
		run.Thresholds = append(run.Thresholds,
			results.Threshold{Expression: fmt.Sprintf("step-%d.send.p99 <= 1ms", i), Actual: i18n.Plain("2ms"), Passed: passed(i)})
	}
}

func kill(producers, consumers int64) results.Fault {
	return results.Fault{Action: "kill", Target: "broker-a", Steps: []results.FaultStep{{Name: results.StepServed}},
		Gap: map[string]int64{
			results.GapClient: producers, results.GapDetect: 100, results.GapElect: 20, results.GapLearn: producers - 120,
			results.GapConsume: consumers, results.GapRead: 200, results.GapServer: 120}}
}

func wantAll(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestSummaryOfAPass(t *testing.T) {
	t.Parallel()

	rec := sale(2)
	addThresholds(&rec.Run, 1, func(int) bool { return true })

	want := `PASS  The check passed.
sale against go-single · cluster refbroker · driver wire

p99 send latency   990 µs   99% were faster in the busiest phase, step-0
Acknowledged rate  1,000/s  of 1,000/s offered in step-0 (100%)

Checks
  ✓  step-0.send.p99 <= 1ms  2ms

Messages
  1,000 sent · 1,000 acknowledged · 0 failed
  1,000 received · 0 lost · 0 repeated deliveries

  Phase   Acked/s  MB/s  Errors  Send p50     p95     p99  E2E p99
  step-0    1,000     2       0    500 µs  950 µs  990 µs   990 µs
  step-1    1,000     2       0    500 µs  950 µs  990 µs   990 µs

Report: x
`
	if got := Summary(rec, tty.Options{}, "Report: x"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// crowded has far more of everything than a summary lists.
func crowded(status results.Status, thresholds int, passed func(int) bool) *results.Record {
	rec := sale(50)
	run := &rec.Run
	run.Verdict.Status = status
	run.Workload.Name = strings.Repeat("很长的名字", 20)
	addThresholds(run, thresholds, passed)
	run.Phases[47].Operations[0].Errors = map[string]int64{"timeout": 77}

	for i := range 30 {
		run.Faults = append(run.Faults, kill(300, 400))
		run.Verdict.AddReasons(i18n.Coded("phase.fewSamples",
			"phase %s has only %d acknowledged messages, too few for p99 and above", fmt.Sprint(i), i))
	}

	run.Verdict.AddReasons(i18n.Message{Text: strings.Repeat("a long reason ", 200)})
	run.Faults[28].MissingCount = results.Counted(4321)
	return rec
}

func TestSummaryKeepsFailures(t *testing.T) {
	t.Parallel()

	text := Summary(crowded(results.Valid, 40, func(i int) bool { return i < 37 }), tty.Options{})
	wantAll(t, text, "FAIL The p99 send latency in step-37 was 2ms. The limit is 1 ms. 2 more checks failed.",
		"✗ step-37.", "✗ step-39.", "✓ 28 others", "step-47 1,000 2 77", "4,321 missing", "… and 38 more", "… and 10 more")
	if strings.Contains(text, "too few for p99") {
		t.Errorf("the summary has a note on the method:\n%s", text)
	}

	text = Summary(crowded(results.Valid, 200, func(int) bool { return false }), tty.Options{})
	if n := strings.Count(text, "✗  step-"); n != 200 {
		t.Errorf("%d of 200 failed thresholds are named:\n%s", n, text)
	}
}

func TestSummaryCountsEveryRepeatedDelivery(t *testing.T) {
	t.Parallel()

	rec := sale(1)
	rec.Run.Thresholds = []results.Threshold{{Expression: "duplicated == 0", Actual: i18n.Plain("0"), Passed: true}}
	rec.Run.Ledger.Redelivered = 801
	rec.Run.Ledger.Copies = 20
	rec.Run.Ledger.Retried = 3

	wantAll(t, Summary(rec, tty.Options{}), "824 repeated deliveries", "801 after a rebalance or a fault", "✓ 1 passed")
	wantAll(t, SeriesSummary([]*results.Record{rec, rec}, 2, tty.Options{}), "1,648 repeated deliveries")
}

func TestWhatHappenedInARollingRestart(t *testing.T) {
	t.Parallel()

	rec := sale(1)
	rec.Run.Events = []results.Event{
		{AtMillis: 10_000, What: "route", Target: "broker-a", Result: i18n.Message{Code: "route.left"}},
		{AtMillis: 45_000, What: "down", Target: "broker-a"},
		{AtMillis: 66_000, What: "up", Target: "broker-a"},
		{AtMillis: 67_000, What: "route", Target: "broker-a", Result: i18n.Message{Code: "route.joined"}},
		{AtMillis: 3_700_000, What: "route", Target: "broker-b", Result: i18n.Message{Code: "route.left"}},
		{AtMillis: 3_700_300, What: "down", Target: "broker-b"},
	}
	rec.Run.Outages = []results.Outage{{
		Clients: results.Consumers, Group: "fulfilment", Broker: "broker-a", AtMillis: 46_000, Millis: 20_600,
		Gaps: results.OutageRange{Paths: 7}, PathsInUse: 30,
	}}

	wantAll(t, Summary(rec, tty.Options{}), "What happened "+
		"0:10 broker-a was out of the producers' route for 57 s "+
		"0:45 broker-a was down for 21 s "+
		"0:46 group fulfilment received nothing from 7 queues of broker-a for up to 20.6 s "+
		"1:01:40 broker-b went down, and did not return Messages")
}

func TestSummaryKeepsThePhaseOfAFinding(t *testing.T) {
	t.Parallel()

	rec := sale(40)
	rec.Run.Diagnosis.Findings = []results.Finding{{Where: "payment", Phase: "step-38", Cause: results.CauseFallsBehind}}
	wantAll(t, Summary(rec, tty.Options{}), "step-38 1,000", "… and 28 more")
}

func TestVerdict(t *testing.T) {
	t.Parallel()

	lost := results.Threshold{Expression: "lost == 0", Actual: i18n.Plain("12")}
	slow := results.Threshold{Expression: "send.p99 <= 1ms"}
	for _, c := range []struct {
		status results.Status
		missed []results.Threshold
		want   results.Result
	}{
		{results.Valid, nil, "PASS"}, {results.Valid, []results.Threshold{slow}, "FAIL"},
		{results.Invalid, nil, "INVALID"}, {results.Invalid, []results.Threshold{lost}, "FAIL"},
		{results.Incomplete, nil, "INCOMPLETE"}, {results.Incomplete, []results.Threshold{lost}, "FAIL"},
	} {
		rec := sale(1)
		rec.Run.Verdict.Status = c.status
		rec.Run.Thresholds = c.missed
		rec.Run.Ledger.Lost = 12
		v := VerdictOf(&rec.Run, locale.English)
		if v.Result != c.want || v.Style == results.Valid || !strings.Contains(v.Sentence, "12 acknowledged messages were lost.") {
			t.Errorf("%s with %v: %+v", c.status, c.missed, v)
		}
	}
}

// inject gives a run faults, each with the outages that its gaps describe.
func inject(r *results.Run, faults ...results.Fault) {
	r.Faults = faults
	r.OutageTotals = map[string]results.OutageTotals{results.Producers: {}, results.Consumers: {}}
	for i, f := range faults {
		r.Faults[i].Broker = "broker-a"
		for _, clients := range []string{results.Producers, results.Consumers} {
			gap := results.LongestGapOf(clients)
			r.Outages = append(r.Outages, reporttest.Outage(clients, 0, f.Gap[gap], i))
		}
	}
}

func TestLeadingQuestion(t *testing.T) {
	t.Parallel()

	restart := kill(300, 400)
	restart.Action = "restart"

	backlog := func(r *results.Run, n, received int64) {
		r.Phases[0].Operations[1].Completed = received
		r.Phases[1].CatchUp = &results.CatchUp{Backlog: n, Millis: 2500, Rate: 4000}
	}

	ordered := func(r *results.Run) {
		r.Ledger.Groups[0].Unordered = false
		r.Ledger.OutOfOrder = 3
	}

	for _, c := range []struct {
		change func(*results.Run)
		want   Question
		text   string
	}{
		{func(r *results.Run) { backlog(r, 300, 700) }, QuestionLatency, "p99 send latency 990 µs"},
		{func(r *results.Run) {
			inject(r, kill(150, 900), kill(500, 300))
			backlog(r, 1000, 0)
			ordered(r)
		}, QuestionOutage,
			"consumers 900 ms cluster 200 ms + client 700 ms; longest of 2 outages: kill broker-a Outage for producers 500 ms"},
		{func(r *results.Run) {
			inject(r, restart)
			ordered(r)
		}, QuestionOutage, "consumers 400 ms"},
		{func(r *results.Run) {
			inject(r, restart)
			r.Outages = nil
		}, QuestionOutage, "producers none"},
		{func(r *results.Run) {
			inject(r, restart)
			r.Outages = nil
			ordered(r)
		}, QuestionOrder, "Order violations 3"},
		{func(r *results.Run) {
			r.Phases[0].Closed = true
			backlog(r, 1000, 0)
		}, QuestionBacklog, "Time to catch up 2.50 s"},
		{func(r *results.Run) {
			r.Phases[0].Closed = true
			backlog(r, 600, 400)
		}, QuestionThroughput, "Throughput 1,000/s"},
		{func(r *results.Run) {
			r.Events = []results.Event{{TookMillis: 70, Rewind: &results.Rewind{Queues: 8, Exact: 7, Expected: 9, Replayed: 5}}}
		}, QuestionRewind, "exactly 7 of 8 5 of 9 messages replayed Time to rewind 70"},
	} {
		rec := sale(2)
		c.change(&rec.Run)
		if got := Conclusions(rec, locale.English)[0].Question; got != c.want {
			t.Errorf("%s leads instead of %s", got, c.want)
		}
		wantAll(t, Summary(rec, tty.Options{}), c.text)
	}
}

func TestSeriesSummary(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i, p99 := range []int64{3000, 1000, 2000} {
		rec := sale(1)
		rec.Dir = strconv.Itoa(i + 1)
		rec.Run.Phases[0].Operations[0].Latency.P99 = &p99
		addThresholds(&rec.Run, 1, func(int) bool { return i != 1 })
		recs = append(recs, rec)
	}

	wantAll(t, SeriesSummary(recs, 3, tty.Options{}), "FAIL 2 of 3 runs passed. Run 2:",
		"2 ms median run; from 1 ms to 3 ms", "in 1 of 3 runs", "2 FAIL 1 ms 0")
	wantAll(t, SeriesSummary(recs[:1], 3, tty.Options{}), "INCOMPLETE 1 of 3 runs passed.")
}

func TestCatchUpInALaterPhase(t *testing.T) {
	t.Parallel()

	for want, later := range map[string][]*results.CatchUp{
		"22.5 s from a backlog of 6,000": {{Backlog: 3000, Millis: 2500}},
		"2.50 s from a backlog of 9,000": {{Backlog: 9000, Millis: 2500}},
		"22.5 s from a backlog of 9,000": {{Backlog: 9000, Millis: -1}, {Backlog: 2000, Millis: 2500}},
		"≈ 20 s from a backlog of 6,000": {nil},
		"> 40 s from a backlog of 6,000": {{Backlog: 3000, Millis: -1}},
		"> 40 s from a backlog of 9,000": {{Backlog: 9000, Millis: -1}, {Backlog: 1200, Millis: -1, Received: 300}, nil},
	} {
		var run results.Run
		for i, c := range append([]*results.CatchUp{{Backlog: 6000, Millis: -1, Received: 7000}}, later...) {
			run.Phases = append(run.Phases, results.Phase{StartMillis: int64(i) * 20_000, EndMillis: int64(i+1) * 20_000, CatchUp: c,
				Operations: []results.Operation{{Name: results.OpSend, Completed: 100_000}}})
		}

		h := backlogConclusion(locale.English, &run).Headlines[1]
		if got := h.Value + " " + h.Note; got != want || h.Bad != strings.HasPrefix(want, ">") {
			t.Errorf("got %+v, want %s", h, want)
		}
	}
}

func TestSeriesDoesNotPassWhatOneRunDidNotCheck(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for _, checked := range []bool{true, false} {
		recs = append(recs, &results.Record{Run: results.Run{Verdict: results.Verdict{Status: results.Valid},
			Thresholds: []results.Threshold{{Expression: "lost == 0", Default: true, Passed: checked, Open: !checked}}}})
	}

	if text := SeriesSummary(recs, 2, tty.Options{}); strings.Contains(text, "✓") ||
		!strings.Contains(text, "?  no messages lost") {
		t.Error(text)
	}
}

func TestOutageWithoutFault(t *testing.T) {
	t.Parallel()

	rec := sale(2)
	rec.Run.Workload.Drill = true
	rec.Run.OutageTotals = map[string]results.OutageTotals{results.Producers: {LimitMillis: 4000}}
	wantAll(t, Summary(rec, tty.Options{}), "Outage for producers none a stall counts from 4 s",
		"Outage for consumers not measured the run could not see")
	rec.Run.Workload.Drill = false
	rec.Run.Outages = []results.Outage{
		{Clients: results.Producers, Broker: "broker-b", AtMillis: 300, Millis: 5010, Open: true},
	}
	wantAll(t, Summary(rec, tty.Options{}), "≥ 5.01 s broker-b, from 300 ms on",
		"0:00 sends to broker-b waited for ≥ 5.01 s, which lasted until the end")
}

func TestCrowdedSummaryKeepsLedgerAndEssentialNotes(t *testing.T) {
	t.Parallel()

	for _, status := range []results.Status{results.Valid, results.Incomplete} {
		rec := crowded(status, 200, func(int) bool { return false })
		rec.Run.Verdict.AddReasons(i18n.Coded("drill.excused", "errors were left out"),
			i18n.Coded("cleanup.failed", "use rmqbench cleanup"))
		rec.Run.Ledger = results.Ledger{Sent: 1000, Acked: 900, Failed: 50, Unknown: 30, RolledBack: 20, Received: 800,
			Left: 100, Lost: 3,
			Groups: []results.GroupLedger{{Expected: 900, Unacknowledged: 10, Received: 800, Left: 100, Lost: 3, Skipped: 7}}}
		wantAll(t, Summary(rec, tty.Options{}), "were left out", "rmqbench cleanup",
			"1,000 sent · 900 acknowledged · 50 failed · 30 without a response", "20 rolled back",
			"800 received (10 of them unacknowledged) · 100 not consumed · 3 lost", "7 skipped")
	}
}

func TestMissingValuesHaveTheirOwnReason(t *testing.T) {
	t.Parallel()
	rec := sale(1)
	rec.Run.Phases[0].Operations[1].Latency.Failed = 500
	rec.Run.Thresholds = []results.Threshold{{Expression: "outage.max <= 1s", Actual: i18n.Plain("an outage that did not end")}}
	wantAll(t, Summary(rec, tty.Options{}), "<= 1s an outage that did not end")
	wantAll(t, fmt.Sprint(endToEndSection(locale.English, rec).Tables[1].Rows), "not received")
}

func TestSummaryExplainsCopiesOfMessages(t *testing.T) {
	t.Parallel()

	rec := sale(1)
	sum := &rec.Run.Ledger
	sum.Received = 1200
	sum.Groups = append(sum.Groups, results.GroupLedger{Expected: 200, Received: 200, Unordered: true})
	wantAll(t, Summary(rec, tty.Options{Width: 200}), "1,200 received by 2 groups")
	sum.Received = 3000
	sum.Groups = []results.GroupLedger{{Expected: 3000, Received: 3000, Unordered: true}}
	wantAll(t, Summary(rec, tty.Options{}), "3,000 received by all members")
}

func TestSummaryShowsLatenessAndReplies(t *testing.T) {
	t.Parallel()

	late := results.Operation{Name: results.OpDelivery, Count: 1000,
		Latency: results.Latency{Count: 1000, P50: new(int64(400_000)), P99: new(int64(980_000)), Max: 990_000}}
	rec := sale(1)
	phase := &rec.Run.Phases[0]
	phase.Operations = append(phase.Operations, late)
	wantAll(t, Summary(rec, tty.Options{}), "p99 send latency 990 µs", "p99 delivery lateness 980 ms", "E2E p99 Late p99")
	phase.Operations = []results.Operation{phase.Operations[0], late}
	wantAll(t, Summary(rec, tty.Options{}), "p99 delivery lateness 980 ms", "p50 400 ms, max 990 ms", "Acknowledged rate",
		"p99 Late p99")
	phase.Operations[1].Name = results.OpReply
	wantAll(t, Summary(rec, tty.Options{}), "p99 Reply p99", "990 µs 980 ms")
}

func TestVerdictIsShownInFull(t *testing.T) {
	t.Parallel()

	long := strings.Repeat("a long sentence ", 24) + "ends here"
	v := &doc.Document{Verdict: "Too few runs", Sentence: long, Reasons: []string{"one", "two", "three"}}
	d := doc.NewDigest(v, tty.Options{})
	d.Sentences("", long+" too")
	wantAll(t, d.End(), long+" ·", "ends here too")
	if open := v.OpenReasons(); len(open) != 3 {
		t.Errorf("a page folds a single reason: %q", open)
	}
}

func TestLineHasTheSendErrorAndTheCleanup(t *testing.T) {
	t.Parallel()

	rec := sale(1)
	addThresholds(&rec.Run, 1, func(int) bool { return false })
	rec.Run.Phases[0].Operations[0].Errors = map[string]int64{"SYSTEM_ERROR": 9}
	rec.Run.Verdict.Reasons = []i18n.Message{i18n.Coded("cleanup.heldPulls", "run cleanup")}
	wantAll(t, Line(rec, tty.Options{}), "SYSTEM_ERROR", "run cleanup")
}
