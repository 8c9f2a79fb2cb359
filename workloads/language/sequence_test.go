package language

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const rolling = `
skipUnsupported: true
phases:
  a: {arrivals: 5/s, sequence: [{rollingRestart: {version: 5.5.1, broker: {traceOn: false}}}, {rollingRestart: {rollback: true}}]}
`

func TestSequence(t *testing.T) {
	t.Parallel()

	orderOf := func(seed int, order string) (targets []string) {
		p := parse(t, fmt.Sprintf(`
seed: %d
consumers: {c: {}}
phases:
  faults:
    arrivals: 10/s
    members: {c: 2}
    order: %s
    sequence:
      - {after: 1s, times: 3, fault: {kill: a, for: 2s}}
      - {times: 3, fault: {kill: b}}
      - {after: 0s, fault: {kill: c}}
`, seed, order))

		phase := p.Phases[0]
		if want := 3*3*time.Second + 3*defaultWait + time.Millisecond; !phase.Sequential || phase.KnownDuration() != want {
			t.Errorf("the phase takes at least %s, want %s", phase.KnownDuration(), want)
		}
		if first := phase.Events[0]; first.Members["c"] != 2 || first.At != 0 {
			t.Errorf("the phase begins with %+v", first)
		}

		for _, f := range p.Faults() {
			targets = append(targets, f.Target)
		}
		return targets
	}

	written := orderOf(1, "sequential")
	drawn := orderOf(1, "random")
	switch {
	case !slices.Equal(written, []string{"a", "a", "a", "b", "b", "b", "c"}):
		t.Errorf("the written order is %v", written)
	case !slices.Equal(slices.Sorted(slices.Values(drawn)), written) || slices.Equal(drawn, written):
		t.Errorf("the random order is %v", drawn)
	case !slices.Equal(drawn, orderOf(1, "random")) || slices.Equal(drawn, orderOf(2, "random")):
		t.Error("the seed does not decide the order")
	}
}
