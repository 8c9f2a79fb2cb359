package generator

import (
	"runtime"
	"runtime/debug"
	"testing"
)

// Each pacer adds a P, but the limit that a container or the user set for the rest stays.
func TestGOMAXPROCSIsRespected(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var own runtimeTuning
	own.adjustFor(1, 2)
	during := runtime.GOMAXPROCS(0)
	own.adjustFor(-1, -2)
	if after := runtime.GOMAXPROCS(0); during != 1+2+1 || after != 1 {
		t.Errorf("%d during a run, %d after it", during, after)
	}
}

// A GOGC that the user set is respected.
func TestGOGCIsRespected(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(77))

	for env, want := range map[string]int{"": 400, "77": 77} {
		t.Setenv("GOGC", env)
		var own runtimeTuning
		own.adjustFor(1, 0)
		got := debug.SetGCPercent(77)
		own.adjustFor(-1, 0)
		if got != want {
			t.Errorf("GOGC=%s: collects at %d%%, want %d%%", env, got, want)
		}
	}
}
