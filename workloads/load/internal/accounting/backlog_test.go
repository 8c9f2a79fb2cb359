package accounting

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
)

// At 5,000 messages a second, 1,250 in transit are not a backlog. 6,000 are, until no more than a second's
// worth is left.
func TestCatchUpTracker(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		behind int64
		want   *results.CatchUp
	}{{1250, nil}, {6000, &results.CatchUp{Backlog: 6000, Millis: 200, Received: 2000, Rate: 10_000}}} {
		f := newBacklogTracker(2)
		for i := range int64(200) {
			at := time.Duration(i) * 20 * time.Millisecond
			acked, phase, outstanding := 100*i, 0, min(c.behind, 100*i)
			if at >= 2*time.Second {
				phase = 1
				outstanding = max(1250, c.behind-(i-100)*100) // twice as fast as they come
			}
			f.recordDelivery(at)
			f.observe(backlogSample{phase: phase, at: at, acked: acked, received: acked - outstanding, backlog: outstanding})
		}
		if d := cmp.Diff([]*results.CatchUp{nil, c.want}, []*results.CatchUp{f.phases[0].catchUp, f.phases[1].catchUp}); d != "" {
			t.Errorf("%d behind (-want +got):\n%s", c.behind, d)
		}
	}
}
