package warmup

import (
	"context"
	"testing"
	"testing/synctest"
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

// The wait after a warm-up ends with the work of the busiest node, and has a limit.
func TestAwaitRest(t *testing.T) {
	t.Parallel()

	for busyFor, want := range map[time.Duration]time.Duration{
		0: time.Second, 12 * time.Second: 13 * time.Second, time.Hour: maxRestWait,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitRest(t.Context(), func() map[string]time.Duration {
				elapsed := time.Since(began)
				return map[string]time.Duration{"namesrv": elapsed / 5, "broker": elapsed/10 + min(elapsed, busyFor)}
			})
			if took := time.Since(began); took != want {
				t.Errorf("with %s of work left, the wait took %s, want %s", busyFor, took, want)
			}
		})
	}
}
