package capacity

import (
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads"
)

// limitedBy returns a search of two brokers that has found 1,000/s, with a miss and the findings of its overloads.
func limitedBy(miss *results.Miss, findings ...results.Finding) *results.Capacity {
	c := &results.Capacity{
		Brokers:       2,
		Replicas:      2,
		MeanShare:     0.4,
		Inputs:        results.CapacityInputs{Target: 5000, Headroom: 0.5, Retention: 3600, Outage: 600},
		Limit:         &results.CapacityLimit{Search: results.Search{Rate: 1000, Miss: miss}, Findings: findings},
		Confirmations: []results.Confirmation{{Rate: 1000}},
		Basis: results.PlanBasis{
			StoredBytes: 1500,
			DrainRate:   3000,
			Groups:      map[string]results.GroupSize{"billing": {Members: 2, Threads: 20}},
		},
	}

	c.Result = resultOf(c)
	return c
}

func TestBottleneck(t *testing.T) {
	t.Parallel()

	sends := &results.Miss{Kind: results.MissPendingSends}
	backlog := &results.Miss{Kind: results.MissBacklog, Group: "billing"}
	slowSends := func(where string, cause results.Cause, stages ...results.Stage) results.Finding {
		return results.Finding{Symptom: results.SymptomSlowSends, Where: where, Cause: cause, Stages: stages}
	}
	slowGroup := func(name string) results.Finding {
		return results.Finding{Symptom: results.SymptomSlowDelivery, Where: name, Cause: results.CauseConsumerThreads}
	}
	const all, unexplained = results.WholeCluster, results.CauseUnexplained

	for name, tt := range map[string]struct {
		search *results.Capacity
		want   results.Bottleneck
	}{
		"no limit":   {limitedBy(nil, slowSends(all, results.CauseDisk)), ""},
		"no finding": {limitedBy(sends), results.BottleneckUnknown},
		"all disks":  {limitedBy(sends, slowSends(all, results.CauseDisk)), results.BottleneckBrokers},
		"one disk":   {limitedBy(sends, slowSends("broker-b", results.CauseDisk)), results.BottleneckOther},
		"a link":     {limitedBy(sends, slowSends(all, results.CauseBandwidth)), results.BottleneckOther},
		"inside the brokers": {limitedBy(sends, slowSends(all, unexplained, results.StageQueue, results.StageStore)),
			results.BottleneckBrokers},
		"inside or on the way": {limitedBy(sends, slowSends(all, unexplained, results.StageNetwork, results.StageQueue)),
			results.BottleneckUnknown},
		"a busy machine": {limitedBy(sends, slowSends("generator", results.CauseGenerator)), results.BottleneckGenerator},
		"a late generator": {limitedBy(&results.Miss{Kind: results.MissGenerator}, slowSends(all, results.CauseDisk)),
			results.BottleneckGenerator},
		"consumers":        {limitedBy(backlog, slowSends(all, results.CauseDisk), slowGroup("billing")), results.BottleneckConsumers},
		"another group":    {limitedBy(backlog, slowGroup("audit")), results.BottleneckUnknown},
		"consumers, sends": {limitedBy(sends, slowGroup("billing")), results.BottleneckUnknown},
		"a harmless oddity": {limitedBy(sends, results.Finding{Where: all, Cause: results.CauseUnevenRoute}),
			results.BottleneckUnknown},
	} {
		plan := planFor(tt.search)
		if got := tt.search.Result.Bottleneck; got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
		if (plan.NeededBrokers > 0) != (tt.want == results.BottleneckBrokers) ||
			(plan.Group != nil) != (tt.want == results.BottleneckConsumers) {
			t.Errorf("%s: the plan is %+v", name, plan)
		}
	}
}

func TestConfirmationsDecide(t *testing.T) {
	t.Parallel()

	overload := &results.Miss{Kind: results.MissPendingSends}
	missed := &results.Miss{Kind: results.MissThreshold, Rate: 1000, Threshold: new(results.Threshold)}
	passes := func(rate float64) results.Confirmation { return results.Confirmation{Rate: rate} }
	misses := func(rate float64, expression string) results.Confirmation {
		return results.Confirmation{Rate: rate, Miss: missed, Thresholds: []results.Threshold{{Expression: expression}}}
	}

	slowed := &results.Miss{Kind: results.MissThreshold, Rate: 1000, Throughput: 250}

	for name, tt := range map[string]struct {
		runs       []results.Confirmation
		rate, next float64
		confirmed  bool
		miss       *results.Miss
	}{
		"one miss":            {[]results.Confirmation{misses(1000, "a")}, 1000, 1000, false, overload},
		"slow consumers":      {[]results.Confirmation{{Rate: 1000, Miss: slowed}}, 0, 500, false, slowed},
		"then too low a rate": {[]results.Confirmation{{Rate: 1000, Miss: slowed}, passes(500)}, 500, 707, true, slowed},
		"a hiccup":            {[]results.Confirmation{misses(1000, "a"), passes(1000)}, 1000, 0, true, overload},
		"two hiccups":         {[]results.Confirmation{misses(1000, "a"), misses(1000, "b")}, 1000, 0, false, overload},
		"a repeated miss":     {[]results.Confirmation{misses(1000, "a"), misses(1000, "a")}, 0, 900, false, missed},
		"then a lower rate":   {[]results.Confirmation{misses(1000, "a"), misses(1000, "a"), passes(900)}, 900, 0, true, missed},
	} {
		s, err := prepare(t, "flashsale", time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		s.record = limitedBy(overload)
		s.record.Confirmations = tt.runs

		got := resultOf(s.record)
		isInDoubt := got.Rate > 0 && !got.Confirmed
		if got.Rate != tt.rate || got.Confirmed != tt.confirmed || got.Miss != tt.miss || got.Doubt.IsZero() == isInDoubt {
			t.Errorf("%s: %+v", name, got)
		}
		if next := s.nextConfirmationRate(); next != tt.next {
			t.Errorf("%s: the next run is at %v/s, want %v/s", name, next, tt.next)
		}
	}
}

func TestPlan(t *testing.T) {
	t.Parallel()

	disk := results.Finding{Symptom: results.SymptomSlowSends, Where: results.WholeCluster, Cause: results.CauseDisk}
	c := limitedBy(&results.Miss{Kind: results.MissPendingSends}, disk)

	// Each broker may carry 250/s. On average 2,000/s arrive, of which each gets 100/s, and the consumers have 1,000/s to spare.
	want := &results.CapacityPlan{
		Target: 5000, Average: 2000, NeededBrokers: 20, Masters: 21,
		DiskBytes: 100 * 1500 * 3600 / 0.75, CacheBytes: 250 * 1500 * 60, OutageBusy: 1200,
	}
	if diff := cmp.Diff(want, planFor(c)); diff != "" {
		t.Error(diff)
	}

	c.Inputs.Average = 20
	if plan := planFor(c); math.Abs(plan.DiskBytes/want.DiskBytes-0.01) > 1e-9 || plan.Masters != 21 {
		t.Errorf("with a hundredth of the average: %+v", plan)
	}

	c.Inputs.Average = 3000
	if plan := planFor(c); plan.OutageBusy != -1 {
		t.Errorf("consumers that are only as fast as the arrivals catch up after %v s", plan.OutageBusy)
	}
}

func TestSizeGroup(t *testing.T) {
	t.Parallel()

	type size = results.GroupSize
	for name, tt := range map[string]struct {
		had    size
		factor float64
		want   size
	}{
		"enough":         {size{Members: 3, Queues: 8}, 1, size{Members: 3, Queues: 8}},
		"any queue":      {size{Members: 2}, 2.2, size{Members: 5}},
		"even shares":    {size{Members: 2, Queues: 8}, 2, size{Members: 4, Queues: 8}},
		"uneven shares":  {size{Members: 2, Queues: 8}, 2.5, size{Members: 8, Queues: 8}},
		"too few queues": {size{Members: 2, Queues: 8}, 6, size{Members: 12, Queues: 12}},
		"idle members":   {size{Members: 6, Queues: 4}, 2, size{Members: 8, Queues: 8}},
		"a thread by queue": {size{Members: 1, Threads: 20, Queues: 8, Serial: true}, 3, size{Members: 2, Threads: 20,
			Queues: 24, Serial: true}},
		"broadcast": {size{Members: 2, Threads: 4, Broadcast: true}, 3, size{Members: 2, Threads: 12, Broadcast: true}},
	} {
		if got := sizeGroup(tt.had, tt.factor); *got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, *got, tt.want)
		}
	}
}

// In a chain, the first step has the backlog. A later one that happens to have one message must not decide the drain rate.
func TestDrainRateOfChain(t *testing.T) {
	t.Parallel()

	steady := &results.Trend{Inflow: 600}
	run := &results.Run{
		Search: &results.Search{Steps: []results.SearchStep{{Phase: "hold", Hold: true}}},
		Phases: []results.Phase{
			{
				Name:       "hold",
				Operations: []results.Operation{{Name: results.OpSend, OfferedRate: 600}},
				Groups:     []results.GroupProgress{{Name: "payment", Trend: steady}, {Name: "warehouse", Trend: steady}},
			},
			{Name: workloads.BacklogPhase, EndMillis: 1600},
			{Name: workloads.CatchUpPhase, Groups: []results.GroupProgress{
				{Name: "payment", CatchUp: &results.CatchUp{Backlog: 959, Rate: 1900}},
				{Name: "warehouse", CatchUp: &results.CatchUp{Backlog: 1, Rate: 143}, Trend: &results.Trend{Rate: 900, MaxBacklog: 9}},
			}},
		},
	}
	if rate := findDrainRate(new(workloads.Plan), run); rate != 1900 {
		t.Errorf("the drain rate is %v/s, want that of the first step", rate)
	}

	run.Phases[2].Groups[1].Trend.MaxBacklog = 500
	if rate := findDrainRate(new(workloads.Plan), run); rate != 900 {
		t.Errorf("the drain rate is %v/s, want that of the slower step", rate)
	}
}
