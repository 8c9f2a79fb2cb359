package failover

import (
	"testing"
	"time"

	"rmqbench/results"
)

func TestGapBeginsWithOldestProbe(t *testing.T) {
	tracker := newGapTracker(0)
	tracker.recordServed(time.Second, time.Second, 3*time.Second)
	tracker.recordServed(0, 0, 3*time.Second+time.Millisecond)

	if gap, _ := tracker.mainGap(4*time.Second, never); gap.length() != 3*time.Second {
		t.Errorf("a freeze of 3 s gives a gap of %s", gap.length())
	}
}

func TestFaultWithoutResultsIsNotProbed(t *testing.T) {
	o := newObservations(time.Time{}, time.Second)
	o.recordProbe(-2*probeInterval, -probeInterval, "a:1", true, nil)

	f := results.Fault{Gap: map[string]int64{}}
	o.addProbeResults(&f, 0, 2*time.Second)
	if f.Probed() {
		t.Errorf("the gaps are %v, although no probe had a result after the fault", f.Gap)
	}
}
