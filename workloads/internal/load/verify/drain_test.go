package verify

import (
	"testing"
	"time"

	"rmqbench/workloads/internal/load/collect"
)

// A stall of the machine does not count against the drain's timeout.
func TestDrainIgnoresStalls(t *testing.T) {
	t.Parallel()

	d := Drain{events: new(collect.EventLog)}
	for _, at := range []time.Duration{
		10 * time.Second, 10*time.Second + collect.ShortRound, 70 * time.Second, 70*time.Second + collect.ShortRound,
	} {
		d.addWaitTime(at)
	}

	if want := 2*collect.ShortRound + maxDrainStep; d.waited != want {
		t.Errorf("the drain waited %s, want %s", d.waited, want)
	}
}
