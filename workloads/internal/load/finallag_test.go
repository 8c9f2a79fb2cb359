package load

import "testing"

func TestFailureOfFinalLagQuery(t *testing.T) {
	t.Parallel()

	const (
		sending   = "consumers: {c: }\nphases: {a: {duration: 1s, arrivals: 5/s}}"
		consuming = "producers: {}\nconsumers: {c: }\nphases: {a: {duration: 1s}}"
		fails     = -1 // as the lag of the fake target
	)

	for name, test := range map[string]struct {
		workload        string
		earlierLags     []int64
		wantUnreachable bool
	}{
		"the broker stops responding after the load":  {sending, []int64{0, 0}, true},
		"the broker stops responding during the load": {sending, []int64{0, fails}, true},
		"there was no earlier query":                  {sending, nil, true},
		"the query has never worked":                  {sending, []int64{fails, fails}, false},
		"no send can show that the broker serves":     {consuming, []int64{fails, fails}, true},
	} {
		t.Run(name, func(t *testing.T) {
			fake := newTarget()
			check := idleCoordinator(t, configOf(fake, parsePlan(t, test.workload))).newFinalLagCheck()
			for _, lag := range test.earlierLags {
				fake.lagging = lag
				check.Poller.PollGroups(t.Context())
			}

			fake.lagging = fails
			if _, unreachable := check.Run(); unreachable != test.wantUnreachable {
				t.Errorf("unreachable is %v, want %v", unreachable, test.wantUnreachable)
			}
		})
	}
}
