package load

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/collect"
)

// The timeline has each event in the interval in which it happened, and the nodes when they have changed. It does
// not wait for a poll that hangs.
func TestLiveTimeline(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(10, 20*time.Second)
	out := &memorySink{}
	plan.Phases[0].Events = []workloads.Event{
		{At: 1500 * ms, Pause: &workloads.Pause{Group: "billing", For: time.Second}},
		{At: 3700 * ms, Fault: &faults.Fault{Action: faults.Kill, Target: "any master"}},
	}
	cfg := configOf(tg, plan)
	polls := 0
	cfg.Out = out

	cfg.NodeStates = func(ctx context.Context) []results.NodeState {
		polls++
		if polls > 3 {
			<-ctx.Done()
		}
		return []results.NodeState{{Name: "a", Up: new(polls < 3)}}
	}

	run(t, cfg, tg, func(r *results.Run) {
		var got []string
		for _, p := range out.points {
			for _, e := range p.Events {
				got = append(got, fmt.Sprint(p.EndMillis, e.AtMillis, " ", e.Kind, " ", e.Subject, ": ", e.Message))
			}
			for _, n := range p.Cluster {
				got = append(got, fmt.Sprint(p.EndMillis, " ", n.Name, " ", *n.Up))
			}
		}

		want := []string{
			"1000 a true", "2000 1500 action billing: pause billing: consumes nothing for 1s",
			"4000 3200 failed any master: kill any master failed: the run did not start this cluster, so no fault was injected",
			"10000 9950 route a: node a is down",
			"10000 a false",
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		if l := out.points[len(out.points)-1].Ledger; l["acked"] != r.Ledger.Acked || l["received"] != r.Ledger.Received ||
			l["acked"] == 0 {
			t.Errorf("the last interval has %v of %+v", l, r.Ledger)
		}
	})
}

func TestLiveFault(t *testing.T) {
	t.Parallel()

	co := idleCoordinator(t, configOf(newTarget(), simplePlan(1, time.Second)))
	must(t, co.prepareGenerators(t.Context()))
	l := co.live
	want := func(kinds string, nodes ...results.NodeState) {
		t.Helper()

		events, changed := l.Take()
		got := ""
		for _, ev := range events {
			got += ev.Kind
		}

		if got != kinds || !cmp.Equal(changed, nodes) {
			t.Errorf("events %q and nodes %+v, want %q and %+v", got, changed, kinds, nodes)
		}
	}

	l.SetNodes([]results.NodeState{{Name: "a"}})
	f := &collect.LiveFault{Action: "freeze", Node: "a"}
	l.BeginFault(f, "", 0)
	want(results.LiveFault, results.NodeState{Name: "a", Fault: "freeze"})
	want("")
	l.UndoFault(f, time.Second)
	want(results.LiveUndone, results.NodeState{Name: "a"})
	l.EndFault(f)
	co.abortOnNodeExit(profiles.Exit{Node: profiles.Node{Name: "a"}})
	want("", results.NodeState{Name: "a", Up: new(false)})
}
