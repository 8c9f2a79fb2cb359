package judge_test

import (
	"fmt"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/language"
)

const withWatchedGroup = `
consumers: {billing: {threads: 2, processing: 10ms}, audit: }
watch: {app: }
phases: {calm: {duration: 10s, arrivals: 100/s}, rush: {duration: 10s, arrivals: 2000/s}}
`

// newLagRun returns a run in which billing falls behind in the rush, audit keeps up, and app commits every 5 s.
func newLagRun() *results.Run {
	run := &results.Run{Ledger: results.Ledger{Received: 1}}
	for i, name := range []string{"calm", "rush", "drain"} {
		inflow := []float64{100, 2000, 0}[i]
		phase := results.Phase{Name: name, Operations: []results.Operation{{Name: results.OpSend, Planned: int64(inflow)}}}
		phase.EndMillis = 30_000
		for _, group := range []string{"billing", "audit", "app"} {
			trend := &results.Trend{Millis: 10_000, Inflow: inflow, Rate: inflow, MaxBacklog: 5, Growth: &results.Growth{}}
			phase.Groups = append(phase.Groups, results.GroupProgress{Name: group, MaxLag: new(int64(inflow)), Trend: trend})
		}

		app := phase.Group("app")
		app.Watched = true
		app.Members = &results.MemberRange{Min: 2, Max: 2 + i}
		app.Offsets = &results.OffsetReads{Queues: 8, PollMillis: 200, CommitMillis: 5000}
		run.Phases = append(run.Phases, phase)
	}

	behind := run.Phases[1].Group("billing")
	behind.MaxLag = new(int64(18_000))
	behind.Trend.MaxBacklog = 18_000
	behind.Trend.Growth = &results.Growth{Rate: 1800, AtLeast: 1700}
	behind.Overload = &results.Overload{Millis: 10_000, Open: true, Rise: 18_000, Members: 1, Inflow: 2000, Rate: 200}
	run.Phases[2].Group("billing").CatchUp = &results.CatchUp{Backlog: 18_000, Millis: -1, Rate: 200}
	run.Phases[2].Group("app").CatchUp = &results.CatchUp{Backlog: 5000, Millis: 8000, Rate: 900}
	return run
}

func TestLagThresholds(t *testing.T) {
	t.Parallel()

	inRush := func(group string, change func(*results.GroupProgress)) func(*results.Run) {
		return func(run *results.Run) { change(run.Phases[1].Group(group)) }
	}
	growsBy := func(rate, atLeast float64) func(*results.GroupProgress) {
		return func(g *results.GroupProgress) { g.Trend.Growth = &results.Growth{Rate: rate, AtLeast: atLeast} }
	}
	fallsBehindLate := func(g *results.GroupProgress) {
		g.Overload = &results.Overload{FromMillis: 8000, Millis: 2000, Open: true, Rise: 3000, Members: 1, Inflow: 2000}
	}

	unreadFor20s := func(g *results.GroupProgress) { g.Offsets.UnreadMillis = 20_000 }
	const unread = "unknown not measured: the offsets of app could not be read for 20 s of phase rush"
	inDrain := func(catchUpMillis, unreadMillis int64, filters bool) func(*results.Run) {
		return func(run *results.Run) {
			app := run.Phases[2].Group("app")
			app.CatchUp.Millis = catchUpMillis
			app.Offsets.UnreadMillis = unreadMillis
			app.Offsets.Filters = filters
		}
	}
	withoutInflow := func(run *results.Run) {
		for i := range run.Phases {
			run.Phases[i].Group("app").Trend.Inflow = 0
		}
	}
	const noInflow = "unknown not measured: no message arrived for app"

	for _, c := range []struct {
		threshold, want string
		change          func(*results.Run)
	}{
		{"calm.billing.lag.max <= 200", "proven 100", nil},
		{"billing.lag.max <= 200", "refuted 18000", nil},
		{"rush.lag.growth <= 10/s", "refuted 1,800/s", nil},
		{"audit.lag.growth <= 0/s", "proven 0/s", nil},
		{"calm.audit.lag bounded", "proven +0 messages per second (+0.00% of arrivals)", nil},
		{"lag bounded", "refuted +1800 messages per second (+90.00% of arrivals) for billing in rush", nil},
		{"rush.audit.lag bounded", "refuted +200 messages per second (+10.00% of arrivals)", inRush("audit", growsBy(200, 190))},
		{"rush.audit.lag bounded", "proven +10 messages per second (+0.50% of arrivals)", inRush("audit", growsBy(10, 9))},
		{"rush.audit.lag bounded", "proven +200 messages per second (+10.00% of arrivals)", inRush("audit", growsBy(200, -1))},
		{"rush.audit.lag bounded", "refuted +1500 messages per second (+75.00% of arrivals)", inRush("audit", fallsBehindLate)},
		{"audit.lag bounded", "unknown not measured: phase rush is too short for group audit",
			inRush("audit", func(g *results.GroupProgress) { g.Trend.Growth = nil })},
		{"drain.billing.catchUp <= 1m", "refuted not within the phase", nil},
		{"drain.billing.drainRate >= 150/s", "proven 200/s", nil},
		{"drain.audit.catchUp <= 1s", "proven 0 µs", nil},

		{"rush.app.lag.max <= 200", "refuted 2000 (commits up to 5 s apart)", nil},
		{"rush.app.lag.max <= 3000", "unknown 2000, but the offsets of app could not be read for 2 s",
			inRush("app", func(g *results.GroupProgress) { g.Offsets.UnreadMillis = 2000 })},
		{"rush.app.lag.growth <= 0/s", "unknown 5/s (commits up to 5 s apart)", inRush("app", growsBy(5, -20))},
		{"drain.app.catchUp <= 9s", "proven 8 s (commits up to 5 s apart)", nil},
		{"drain.app.catchUp <= 4s", "unknown 8 s (commits up to 5 s apart)", nil},
		{"drain.app.catchUp <= 2s", "refuted 8 s (commits up to 5 s apart)", nil},
		{"app.consumeRate >= 1000/s", "proven 1,050/s", nil},
		{"members.min >= 2", "proven 2", nil},
		{"rush.app.members.max <= 2", "refuted 3", nil},
		{"app.members.min >= 2", "unknown not measured: the brokers did not list the members of app",
			inRush("app", func(g *results.GroupProgress) { g.Members = nil })},

		{"app.lag bounded", unread, inRush("app", unreadFor20s)},
		{"app.lag.growth <= 10/s", unread, inRush("app", unreadFor20s)},
		{"app.consumeRate >= 1000/s", unread, inRush("app", unreadFor20s)},
		{"app.consumeRate >= 2000/s", unread, inRush("app", unreadFor20s)},
		{"members.min >= 2", unread, inRush("app", unreadFor20s)},
		{"members.min >= 3", "refuted 2", inRush("app", unreadFor20s)},
		{"rush.lag.growth <= 10/s", "refuted 1,800/s", inRush("app", unreadFor20s)},
		{"drain.app.catchUp <= 9s", "unknown not within the phase, but the offsets of app could not be read for 28 s",
			inDrain(-1, 28_000, false)},
		{"drain.app.catchUp <= 2s", "unknown 8 s, but the offsets of app could not be read for 2 s", inDrain(8000, 2000, false)},
		{"drain.app.catchUp <= 9s", "refuted not within the phase (commits up to 5 s apart)", inDrain(-1, 5000, false)},
		{"drain.app.catchUp <= 9s", "unknown 20 s, but app has a filter, so its offsets may not show when it caught up",
			inDrain(20_000, 0, true)},
		{"app.lag bounded", noInflow, withoutInflow},
		{"drain.app.lag.max <= 10", noInflow, withoutInflow},
		{"rush.app.lag.growth <= 10/s", noInflow, inRush("app", func(g *results.GroupProgress) { g.Trend.Inflow = 0 })},
		{"drain.app.lag.max <= 10", "proven 0 (commits up to 5 s apart)", nil},
	} {
		plan, err := language.Parse("lag.yaml", []byte(withWatchedGroup+"thresholds: ["+c.threshold+"]"), nil)
		if err != nil {
			t.Fatal(err)
		}
		run := newLagRun()
		if c.change != nil {
			c.change(run)
		}

		result := (&judge.Case{Plan: plan, Run: run}).Threshold(plan.Thresholds[0])
		if got := fmt.Sprint(result.State(), " ", result.Actual.Text); got != c.want {
			t.Errorf("%s: %s; want %s", c.threshold, got, c.want)
		}
	}
}
