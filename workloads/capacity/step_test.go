package capacity

import (
	"slices"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// The backlog is evaluated in the phase that the threshold names, relative to its arrivals.
func TestLagBounded(t *testing.T) {
	t.Parallel()

	rec := &results.Record{}
	for i := range int64(20) {
		p := results.Point{
			Phase: "rush", EndMillis: 100 * i, SpanMillis: 100, Backlog: 20 * i, Ops: map[string]results.OpPoint{
				results.OpSend: {Count: 200},
			},
		}

		calm := p
		calm.Phase = "calm"
		calm.Backlog = 500
		rec.Points = append(rec.Points, p, calm)
	}

	for phase, want := range map[string]results.Threshold{
		"rush": {Actual: i18n.Plain("+200 messages per second (+10.00% of arrivals)")},
		"calm": {Actual: i18n.Plain("+0 messages per second (+0.00% of arrivals)"), Passed: true},
	} {
		got, short := (&Search{record: &results.Capacity{}}).evaluateLag(rec,
			threshold{lag: true, Threshold: workloads.Threshold{Phase: phase}})
		if got.Actual.Text != want.Actual.Text || got.Passed != want.Passed || short.Text != "" {
			t.Errorf("%s: %+v, %s; want %+v", phase, got, short, want)
		}
	}
}

// The run of a step judges the thresholds of the search, a limit on failed sends, and no threshold on a volume.
func TestStepThresholds(t *testing.T) {
	t.Parallel()
	const text = `producers: {shop: {}, desk: {}}
phases: {rush: {duration: 10s, arrivals: {shop: 100/s, desk: 100/s}, thresholds: [send.rate >= 150/s, send.p99 <= 1s]}}
thresholds: [{threshold: send.errorRate <= 5%, abortOnFail: true, delayAbortEval: 2s}]`
	plan, err := language.Parse("x.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	s := &Search{job: &runner.Job{Plan: plan}}
	for _, own := range plan.Thresholds {
		if !own.Default && !own.Def().Has(results.Volume) {
			s.thresholds = append(s.thresholds, threshold{Threshold: own})
		}
	}
	s.record = &results.Capacity{Phase: "rush"}

	step, err := language.Parse("x.yaml", []byte(text), s.thresholdOverrides(s.stepThresholds()))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, own := range step.Thresholds {
		if !own.Default {
			got = append(got, own.Text)
		}
	}
	want := []string{"send.errorRate <= 5%", "rush.send.p99 <= 1s", "rush.send.errorRate <= 0.1%"}
	if !slices.Equal(got, want) || step.Thresholds[0].DelayAbortEval != 2*time.Second {
		t.Errorf("%q, want %q; the first is %+v", got, want, step.Thresholds[0])
	}

	plan.Thresholds = []workloads.Threshold{{Group: "shop", Op: results.OpSend, Metric: "errorRate", ReplacesDefault: true}}
	if limits := s.errorLimits(); len(limits) != 1 || limits[0].Text != "rush.desk.send.errorRate <= 0.1%" {
		t.Errorf("with a loosened check for one group: %+v", limits)
	}
}

// The outcome of a step is the verdict on its run, also where that rests on a default check.
func TestOutcomeFollowsVerdict(t *testing.T) {
	t.Parallel()

	plan := &workloads.Plan{Thresholds: []workloads.Threshold{{Text: "lost == 0", Metric: results.KindLost, Default: true}}}
	s := &Search{job: &runner.Job{Plan: plan}, record: &results.Capacity{Phase: "rush"}}
	for _, c := range []struct {
		status results.Status
		check  results.Threshold
		want   StepResult
	}{
		{results.Valid, results.Threshold{Passed: true}, Met},
		{results.Valid, results.Threshold{Open: true}, Inconclusive},
		{results.Valid, results.Threshold{}, Missed},
		{results.Invalid, results.Threshold{Open: true}, Invalid},
		{results.Invalid, results.Threshold{Blame: results.PartyGenerator}, Invalid},
		{results.Invalid, results.Threshold{}, Missed},
		{results.Incomplete, results.Threshold{Open: true}, Invalid},
		{results.Incomplete, results.Threshold{}, Missed},
	} {
		c.check.Expression = "lost == 0"
		c.check.Default = true
		rec := &results.Record{Run: results.Run{Verdict: results.Verdict{Status: c.status}, Thresholds: []results.Threshold{c.check}}}

		got, reason := s.stepOutcome(rec, new(results.CapacityStep))
		if got != c.want || reason.IsZero() != (got == Met) || findViolation(plan, rec).IsZero() == (got == Missed) {
			t.Errorf("%s, %+v: %s (%s), want %s", c.status, c.check, got, reason, c.want)
		}
	}
}

// Whichever runs become worse, a search finds no higher rate and no better verdict.
func TestWorseStepsNeverHelp(t *testing.T) {
	t.Parallel()
	ladder := []Result{{Outcome: Met}, {Outcome: Inconclusive}, {Outcome: Missed}, {Outcome: Missed, Violation: true}}
	options := Options{Start: 100, Min: 10, Max: 1600, Grow: 4, Tolerance: 0.05, Hold: 3, MaxSteps: 200}

	// From limits[i] on, a run is at least as bad as ladder[i+1]. A flaky target has a violation only once at each rate.
	search := func(limits [3]float64, isFlaky bool) (float64, results.Result) {
		var done []Result
		var c results.Capacity
		for {
			step, at := Next(options, done)
			if at.End != Running {
				c.Result.End = string(at.End)
				return at.Rate, c.Verdict()
			}

			r := ladder[0]
			isRepeated := slices.ContainsFunc(done, func(r Result) bool { return r.Rate == step.Rate })
			for i, limit := range limits {
				if step.Rate >= limit && !(isFlaky && isRepeated && ladder[i+1].Violation) {
					r = ladder[i+1]
				}
			}
			if r.Violation {
				c.Violation = i18n.Plain("lost")
			}
			r.Step = step
			done = append(done, r)
		}
	}

	rates := []float64{1e9, 700, 90, 0} // from a good target to a bad one
	for n := range 4 * 4 * 4 {
		at := [3]int{n % 4, n / 4 % 4, n / 16}
		limits := [3]float64{rates[at[0]], rates[at[1]], rates[at[2]]}
		rate, verdict := search(limits, false)
		if flakyRate, _ := search(limits, true); flakyRate != rate {
			t.Errorf("%v: repetitions have outvoted a violation: %v, want %v", limits, flakyRate, rate)
		}

		for i := range limits {
			worse := limits
			worse[i] = rates[min(at[i]+1, len(rates)-1)]
			worseRate, worseVerdict := search(worse, false)

			// A search that stays below the rate of a violation cannot see it.
			staysBelow := worseVerdict != results.ResultFail && worseRate < worse[2] && i < 2 && limits[2] > 0 && limits[2] < 1e9
			if worseRate > rate || (verdict.WorseThan(worseVerdict) && !staysBelow) {
				t.Errorf("%v gives %v and %s, but %v gives %v and %s", limits, rate, verdict, worse, worseRate, worseVerdict)
			}
		}
	}
}

// Failed messages count as samples: a longer run would have no p99 either.
func TestFailedAreSamples(t *testing.T) {
	t.Parallel()

	p99 := threshold{Threshold: workloads.Threshold{Text: "send.p99 <= 1ms", Op: results.OpSend, Metric: "p99"}}
	for failed, want := range map[int64]string{60: "", 10: "send.p99 <= 1ms needs 100 samples and had 20"} {
		rec := &results.Record{Dir: t.TempDir(), Run: results.Run{Ledger: results.Ledger{Acked: 1}, Phases: []results.Phase{
			{Name: "calm", Operations: []results.Operation{{Name: results.OpSend, Latency: results.Latency{Failed: failed}}}},
			{Name: "rush", Operations: []results.Operation{{Name: results.OpSend, Latency: results.Latency{Failed: failed}}}},
		}}}
		_, short := (&Search{job: &runner.Job{Plan: &workloads.Plan{}}}).evaluateThreshold(rec, p99)
		if short.Text != want {
			t.Errorf("twice %d failed: %q, want %q", failed, short, want)
		}
	}
}

// At another rate, a phase that ends by count is as long as one with a duration.
func TestStepKeepsTheLengthOfCountedPhases(t *testing.T) {
	t.Parallel()

	const text = `scale: 2
phases: {warm-up: {messages: 100, arrivals: 100/s}, fill: {messages: 50, arrivals: max}, rush: {messages: 500, arrivals: 100/s}}`
	plan, err := language.Parse("x.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}

	s := &Search{job: &runner.Job{Plan: plan}, baseRate: 100, record: &results.Capacity{Phase: "rush", Peak: 1}}
	step, err := language.Parse("x.yaml", []byte(text), s.stepOverrides(Step{Rate: 400, Length: 3}))
	if err != nil {
		t.Fatal(err)
	}
	if warmUp, rush := step.Phases[0], step.Phases[2]; warmUp.Duration != time.Second || rush.Duration != 30*time.Second ||
		rush.Messages != 12000 {
		t.Errorf("warm-up of %s, then %d messages in %s", warmUp.Duration, rush.Messages, rush.Duration)
	}
}
