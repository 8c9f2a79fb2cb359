package judge_test

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
)

const throughService = `
topics: {orders: , confirmations: }
producers: {shop: {topic: orders, keys: sequential}}
consumers: {billing: {topic: orders}, service: {topic: confirmations, match: key}}
thresholds: [service.noResult == 0]`

func TestVerdictOnService(t *testing.T) {
	t.Parallel()

	dropsOne := results.Matches{Requests: 100, NoResult: 1, Messages: 99}
	for name, c := range map[string]struct {
		matches     results.Matches
		isAnswering bool
		want        results.Result
		says        string
	}{
		"answers all":     {matches: results.Matches{Requests: 100, Messages: 100}, want: results.ResultPass},
		"drops one":       {matches: dropsOne, want: results.ResultFail},
		"is still behind": {matches: dropsOne, isAnswering: true, want: results.ResultInconclusive},
		"is down": {
			matches: results.Matches{Requests: 100, NoResult: 100},
			want:    results.ResultFail,
			says:    "no message arrived in topic confirmations",
		},
		"sends other values": {
			matches: results.Matches{Requests: 100, NoResult: 100, Messages: 100, Ignored: 100},
			want:    results.ResultFail,
			says:    "none had the value of a request",
		},
		"has the value elsewhere": {
			matches: results.Matches{Requests: 100, NoResult: 100, Messages: 100, Ignored: 100, WithoutValue: 100},
			want:    results.ResultIncomplete,
			says:    "has a value at `key`",
		},
	} {
		w := newWorld(t, throughService)
		w.run()

		answered := c.matches.Requests - c.matches.NoResult
		w.group("service").Matches = &c.matches
		for _, group := range []string{"", "service"} {
			flows := results.Operation{Name: results.OpFlow, Group: group, Planned: c.matches.Requests, Count: answered}
			w.Run.Phases[0].Operations = append(w.Run.Phases[0].Operations, flows)
		}
		w.Receiving = true // for other groups, which say nothing about the service
		w.Answering = c.isAnswering
		w.Conclude()

		reasons := strings.Join(results.Texts(w.Run.Verdict.Reasons), "\n")
		if got := w.Run.Result(); got != c.want || !strings.Contains(reasons, c.says) {
			t.Errorf("a service that %s: %s, because %q, with %+v", name, got, reasons, w.Run.Thresholds)
		}
	}
}

func TestLoadStopsIfNoMessageHasAValue(t *testing.T) {
	t.Parallel()

	j := judge.New(&history.Setup{Plan: newWorld(t, throughService).Plan})
	for _, c := range []struct {
		after   time.Duration
		matches results.Matches
		stops   bool
	}{
		{time.Minute, results.Matches{Requests: 1, Messages: 500, WithoutValue: 500}, true},
		{time.Minute, results.Matches{Requests: 1, Messages: 500, WithoutValue: 499}, false},
		{time.Minute, results.Matches{Requests: 1, Messages: 5, WithoutValue: 5}, false},
		{5 * time.Second, results.Matches{Requests: 1, Messages: 500, WithoutValue: 500}, false},
		{time.Minute, results.Matches{Messages: 500, WithoutValue: 500}, false},
		{80 * time.Second, results.Matches{Requests: 1, Messages: 500, WithoutValue: 500}, false},
		{90 * time.Second, results.Matches{Requests: 1, Messages: 500, WithoutValue: 500}, true},
	} {
		if reason := j.CheckMatches(c.after, func(int) results.Matches { return c.matches }); reason.IsZero() == c.stops {
			t.Errorf("%+v after %s: %q", c.matches, c.after, reason.Text)
		}
	}
}

const chain = `
topics: {orders: , payments: }
producers: {shop: {topic: orders}}
consumers: {payment: {topic: orders, publish: payments}, billing: {topic: payments}}`

func TestStepsDoNotDiluteErrors(t *testing.T) {
	t.Parallel()

	w := newWorld(t, chain)
	load := &w.Plan.Phases[0]
	load.Arrivals = append(load.Arrivals, workloads.Arrivals{Producer: "payment"})
	w.reject("", 0, theEnd, 5)
	w.change("", 0, theEnd, func(b *batch) {
		if b.Group == "payment" {
			b.SendCount = history.SendCount{All: 100_000}
		}
	})
	w.run()

	if got := w.Run.Result(); got != results.ResultFail {
		t.Errorf("5%% of the orders have failed, and the result is %s", got)
	}
}
