package setup

import (
	"testing"
	"time"

	"rmqbench/workloads/driver"
)

// TestClocksOfSeveralMasters: messages do not count as early because the masters'
// clocks differ.
func TestClocksOfSeveralMasters(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond

	for _, c := range []struct {
		ahead      []time.Duration // of each master, ±1 ms
		skew, blur time.Duration
	}{
		{[]time.Duration{0, ms}, 0, 0},
		{[]time.Duration{100 * ms, 102 * ms}, 100 * ms, 4 * ms},
		{[]time.Duration{0, 100 * ms}, 0, 102 * ms},
		{[]time.Duration{100 * ms, -200 * ms}, 0, 202 * ms},
	} {
		var clocks []driver.Clock
		for _, ahead := range c.ahead {
			clocks = append(clocks, driver.Clock{Ahead: ahead, Uncertain: ms})
		}
		if skew, tolerance := timerSkew(clocks); skew != c.skew || tolerance != c.blur {
			t.Errorf("%v ahead: %v more, give or take %v", c.ahead, skew, tolerance)
		}
	}
}
