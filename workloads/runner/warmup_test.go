package runner

import (
	"context"
	"testing"
	"time"
)

// Nodes are warm once their compilers were idle in two consecutive samples.
func TestAwaitJITIdle(t *testing.T) {
	t.Parallel()
	const every = time.Millisecond
	busy, calm := every, every/20
	looks := []time.Duration{busy, busy, calm, busy, calm, calm, busy}
	at, total := -1, time.Duration(0)
	spent := func() time.Duration {
		if at >= 0 {
			total += looks[at]
		}
		at++
		return total
	}
	if !awaitJITIdle(t.Context(), spent, every) || at != 6 {
		t.Errorf("at rest after %d looks, want 6", at)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if awaitJITIdle(ended, func() time.Duration { return 0 }, time.Hour) {
		t.Error("a run that was broken off counts as warm")
	}
}
