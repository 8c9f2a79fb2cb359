package load

import (
	"testing"
	"time"
)

// A stall of the machine does not count against the drain's timeout.
func TestDrainIgnoresStalls(t *testing.T) {
	t.Parallel()

	var d drain
	for _, at := range []time.Duration{
		10 * time.Second, 10*time.Second + shortRound, 70 * time.Second, 70*time.Second + shortRound,
	} {
		d.addWaitTime(at)
	}

	if want := 2*shortRound + maxDrainStep; d.waited != want {
		t.Errorf("the drain waited %s, want %s", d.waited, want)
	}
}
