package accounting

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
)

func TestCatchUpTracker(t *testing.T) {
	t.Parallel()

	const round = 20 * time.Millisecond
	for name, c := range map[string]struct {
		backlog           int64 // at the start of the second phase, after 100 rounds
		arrivals, drained int64 // per round; the group is that fast only in the second phase
		wasAway           bool
		want              results.Phase
	}{
		"in transit": {1200, 100, 100, false, results.Phase{TransitMillis: 240}},
		"behind": {15_000, 200, 250, false,
			results.Phase{CatchUp: &results.CatchUp{Millis: 2000, Received: 25_000, Rate: 12_500}}},
		"never":        {15_000, 200, 200, false, results.Phase{CatchUp: &results.CatchUp{Millis: -1, Received: 39_800, Rate: 10_000}}},
		"few and old":  {3, 0, 1, false, results.Phase{CatchUp: &results.CatchUp{Millis: 60, Received: 3, Rate: 50}}},
		"new but away": {3, 1, 1, true, results.Phase{CatchUp: &results.CatchUp{Millis: 60, Received: 3, Rate: 50}}},
	} {
		tracker := newBacklogTracker(2, 1)
		var received int64
		for i := range int64(300) {
			at := time.Duration(i) * round
			due := max(c.backlog*min(i, 1), i*c.arrivals)
			if i <= 100 {
				received = max(0, due-c.backlog)
			} else {
				received = min(due, received+c.drained)
			}

			g := groupSample{backlog: due - received, received: received, ableFrom: at - round, ableUntil: at}
			if c.wasAway && i <= 100 {
				g.ableFrom = at
			}
			tracker.recordDelivery(0, at)
			tracker.addSample(backlogSample{phase: int(min(1, i/100)), at: at, groups: []groupSample{g}})
		}

		c.want.Backlog = c.backlog
		if c.want.CatchUp != nil {
			c.want.CatchUp.Backlog = c.backlog
		}

		var got results.Phase
		tracker.phases[1].describe(&got)
		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", name, d)
		}
	}
}
