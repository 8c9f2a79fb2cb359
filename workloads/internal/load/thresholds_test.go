package load

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// windowed is a threshold on sends that has to hold in each window.
func windowed(phase, metric, cmp string, value float64, unit string, length time.Duration) workloads.Threshold {
	return workloads.Threshold{Phase: phase, Op: results.OpSend, Metric: metric, Cmp: cmp, Value: value, Unit: unit, Window: length}
}

func TestWorse(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		cmp         string
		value, a, b float64 // a is worse than b, not the other way round
	}{
		{"<", 10, 5, 4}, {"<=", 10, 11, 10}, {">", 10, 4, 5}, {">=", 10, 9, 12}, {"==", 10, 7, 12}, {"!=", 10, 10, 11},
	} {
		w := workloads.Threshold{Cmp: c.cmp, Value: c.value}
		if !w.IsWorse(c.a, c.b) || w.IsWorse(c.b, c.a) || w.IsWorse(c.a, c.a) {
			t.Errorf("%s %g: %g is worse than %g", c.cmp, c.value, c.a, c.b)
		}
	}
}
