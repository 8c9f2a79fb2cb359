package search

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// newPlan returns the search that `rmqbench capacity` makes of the flash sale by default.
func newPlan(conditions ...workloads.Condition) *workloads.Plan {
	return &workloads.Plan{
		Limits: workloads.Limits{LatenessP99: 25 * time.Millisecond},
		Search: &workloads.Search{
			Start: 62.5, Min: 1, Max: 5000, Tolerance: 0.05,
			Step: 2 * time.Second, Hold: 50 * time.Second, Time: 130 * time.Second,
			Conditions: conditions,
		},
	}
}

func unlimited() *limiter { return &limiter{rate: 1e6, burst: 1} }

func newModel(seed uint64) *model {
	return &model{
		random:    rand.New(rand.NewPCG(seed, 0)),
		brokers:   []*limiter{unlimited()},
		roundTrip: 0.001,
		rates:     map[string]float64{},
	}
}

// knownLimits has ways to give a model a limit.
var knownLimits = map[string]struct {
	apply func(m *model, limit float64)
	miss  results.MissKind
}{
	"rate limit": {func(m *model, limit float64) { m.brokers[0].rate = limit }, results.MissPendingSends},
	"distant rate limit": {func(m *model, limit float64) {
		m.brokers[0].rate = limit
		m.roundTrip = 1.5
	}, results.MissPendingSends},
	"rejecting rate limit": {func(m *model, limit float64) {
		m.brokers[0] = &limiter{rate: limit, burst: limit / 2, rejects: true}
	}, results.MissFailedSends},
	"token bucket": {func(m *model, limit float64) {
		m.brokers[0] = &limiter{rate: limit, burst: 60 * limit}
	}, results.MissPendingSends},
	"rejecting token bucket": {func(m *model, limit float64) {
		m.brokers[0] = &limiter{rate: limit, burst: 60 * limit, rejects: true}
	}, results.MissFailedSends},
	"weak broker": {func(m *model, limit float64) {
		m.brokers = append(m.brokers, &limiter{rate: limit / 2, burst: 1})
	}, results.MissPendingSends},
	"weak broker that rejects": {func(m *model, limit float64) {
		m.brokers = append(m.brokers, &limiter{rate: limit / 2, burst: limit / 4, rejects: true})
	}, results.MissFailedSends},
	"slow consumers": {func(m *model, limit float64) { m.consumer = &limiter{rate: limit, burst: 1} }, results.MissBacklog},
	"slow consumers of delayed messages": {func(m *model, limit float64) {
		m.consumer = &limiter{rate: limit, burst: 1}
		m.delay = time.Second
	}, results.MissBacklog},
	"rate limit with timers": {func(m *model, limit float64) {
		m.brokers[0].rate = limit
		m.delay = time.Second
		m.isTimed = true
	}, results.MissPendingSends},
	"rate limit with deliveries in rounds": {func(m *model, limit float64) {
		m.brokers[0].rate = limit
		m.isTimed = true
	}, results.MissPendingSends},
	"token bucket with timeouts": {func(m *model, limit float64) {
		m.brokers[0] = &limiter{rate: limit, burst: 50 * limit}
		m.timeout = 3
	}, results.MissPendingSends},
	"slow group with few messages": {func(m *model, limit float64) {
		m.members = []*limiter{{rate: limit / 10, burst: 1}, {rate: limit / 10, burst: 1}}
		m.share = 0.2
	}, results.MissBacklog},
	"slow watched group": {func(m *model, limit float64) {
		m.consumer = &limiter{rate: limit, burst: 1}
		m.commitInterval = 5 * time.Second
	}, results.MissBacklog},
}

func TestKnownLimits(t *testing.T) {
	t.Parallel()

	const searches = 10
	for name, kind := range knownLimits {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			var ratios []float64
			for seed := range uint64(searches) {
				m := newModel(seed)
				limit := 100 + 500*m.random.Float64()
				kind.apply(m, limit)

				found := Run(newPlan(), m)
				ratios = append(ratios, found.Rate/limit)
				if found.End != results.SearchFound || found.Miss.Kind != kind.miss || found.Rate > 1.1*limit || m.now > 150 {
					t.Errorf("seed %d, limit %.0f/s: %s, %.0f/s after %.0f s; %+v", seed, limit, found.End, found.Rate, m.now, found.Miss)
				}
			}

			slices.Sort(ratios)
			t.Logf("%s: found/true is %.3f to %.3f, median %.3f", name, ratios[0], ratios[searches-1], ratios[searches/2])
			if tenth := ratios[searches/10]; tenth < 0.9 {
				t.Errorf("more than a tenth of the searches found %.0f%% of the limit or less", 100*tenth)
			}
		})
	}
}

func TestOverloadsAreBrief(t *testing.T) {
	t.Parallel()

	m := newModel(1)
	m.brokers[0].rate = 400
	found := Run(newPlan(), m)

	if found.OverloadMillis() > 15_000 || m.longestLag > 1.5 {
		t.Errorf("overloaded for %d ms, with waits of up to %.1f s: %+v", found.OverloadMillis(), m.longestLag, found.Steps)
	}
}

// The margin of the hold must not make a cluster fail a target that it sustains.
func TestTargetIsHeld(t *testing.T) {
	t.Parallel()

	m := newModel(1)
	m.brokers[0] = &limiter{rate: 4080, burst: 1000}
	plan := newPlan()
	plan.Search.Target = 4020

	if found := Run(plan, m); found.Rate != 4020 {
		t.Errorf("%+v", found)
	}
}

func TestStallIsNoLimit(t *testing.T) {
	t.Parallel()

	for from := 4.0; from < 12; from++ {
		m := newModel(1)
		m.brokers[0].rate = 2000
		m.stall = func(at float64) float64 {
			if at >= from && at < from+1.5 {
				return from + 1.5
			}
			return at
		}

		if found := Run(newPlan(), m); math.Abs(found.Rate/2000-1) > 0.1 {
			t.Errorf("with a stall after %.0f s: %+v", from, found)
		}
	}
}

// A bucket that outlasts the rise is found by holding the highest rate.
func TestAllowanceEndsDuringHold(t *testing.T) {
	t.Parallel()

	m := newModel(1)
	m.brokers[0] = &limiter{rate: 500, burst: 30_000}
	plan := newPlan()
	plan.Search.Max = 1000

	if found := Run(plan, m); found.End != results.SearchFound || math.Abs(found.Rate/500-1) > 0.1 {
		t.Errorf("%+v", found)
	}
}

func TestThresholds(t *testing.T) {
	t.Parallel()

	// The latency in ms is a hundredth of the rate.
	condition := func(millis, share float64) workloads.Condition {
		return workloads.Condition{Threshold: workloads.Threshold{Cmp: "<=", Value: 1000 * millis, Unit: "us"}, Share: share}
	}

	for name, tt := range map[string]struct {
		conditions []workloads.Condition
		want       float64
	}{
		"at the peak":          {[]workloads.Condition{condition(7, 1)}, 700},
		"below the first rate": {[]workloads.Condition{condition(0.2, 1)}, 20},
		"a loose quiet phase":  {[]workloads.Condition{condition(7, 1), condition(5, 0.5)}, 700},
		"a tight quiet phase":  {[]workloads.Condition{condition(7, 1), condition(2, 0.5)}, 400},
		"at no rate":           {[]workloads.Condition{condition(0, 1)}, 0},
	} {
		m := newModel(1)
		m.latency = func(rate float64) float64 { return 10 * rate }

		found := Run(newPlan(tt.conditions...), m)
		if found.Rate > tt.want || found.Rate < 0.9*tt.want || found.Miss.Kind != results.MissThreshold {
			t.Errorf("%s: %+v", name, found)
		}
		if (found.End == results.SearchFound) != (tt.want > 0) {
			t.Errorf("%s: the search ended with %s", name, found.End)
		}
	}
}

func TestEnds(t *testing.T) {
	t.Parallel()

	plan := newPlan()
	plan.Search.Max = 300
	plan.Search.Backlog = 5 * time.Second

	m := newModel(1)
	found := Run(plan, m)
	if found.End != results.SearchMaxRate || found.Rate != 300 || found.Miss != nil || found.HeldMillis != 100_000 {
		t.Errorf("without a limit: %+v", found)
	}
	if last := m.phases[len(m.phases)-2:]; !slices.Equal(last, []string{workloads.BacklogPhase, workloads.CatchUpPhase}) {
		t.Errorf("the last phases are %v", last)
	}

	m = newModel(1)
	m.lateFrom = 200
	if found := Run(plan, m); found.Miss.Kind != results.MissGenerator || found.Rate < 180 || found.Rate >= 200 {
		t.Errorf("with a late generator: %+v", found)
	}

	for at := time.Nanosecond; at < 100*time.Second; at += 7 * time.Second {
		m = newModel(1)
		m.stopAt = at
		if found := Run(plan, m); found.End != results.SearchStopped || found.Rate != 0 {
			t.Errorf("stopped after %s: %+v", at, found)
		}
	}
}

func TestSearchStopsWhenApplicationHangs(t *testing.T) {
	t.Parallel()

	for _, filters := range []bool{false, true} {
		m := newModel(1)
		m.commitInterval = 5 * time.Second
		m.filters = filters
		m.hangsAt = 12

		found := Run(newPlan(), m)
		if found.End != results.SearchStopped || m.aborted.IsZero() || m.now > 45 {
			t.Errorf("filters %v: the search ended as %s after %.0f s: %s", filters, found.End, m.now, m.aborted)
		}
	}
}
