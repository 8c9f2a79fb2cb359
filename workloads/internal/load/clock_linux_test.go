//go:build linux && !portable

package load

import (
	"math"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/load/clock"
)

// The bound is far above the clock's real precision, because other processes share the machine.
func TestSleepIsPrecise(t *testing.T) {
	defer clock.Precise{}.Pin()()

	p50 := int64(math.MaxInt64)
	for end := time.Now().Add(time.Minute); p50 > 500 && time.Now().Before(end); {
		late := results.NewHistogram()
		for range 200 {
			at := time.Now().Add(200 * time.Microsecond)
			clock.Precise{}.SleepUntil(at, nil)
			_ = late.RecordValue(time.Since(at).Microseconds())
		}
		p50 = late.ValueAtPercentile(50)
	}

	if p50 > 500 {
		t.Errorf("half of the sleeps end more than %d µs late", p50)
	}
}
