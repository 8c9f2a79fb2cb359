package failover

import (
	"testing"
	"time"

	"rmqbench/results"
)

func TestGapBeginsWithOldestProbe(t *testing.T) {
	o := newObservations(time.Time{}, time.Second)
	o.recordProbe(time.Second, 3*time.Second, "a:1", true, nil)
	o.recordProbe(0, 3*time.Second+time.Millisecond, "a:1", true, nil)

	if gap := attribute(runWithKill(), o.finish(0, 4*time.Second)).Gap[results.GapServer]; gap != 3000 {
		t.Errorf("a freeze of 3 s gives a gap of %d ms", gap)
	}
}

func TestFaultWithoutResultsIsNotProbed(t *testing.T) {
	o := newObservations(time.Time{}, time.Second)
	o.recordProbe(-2*probeInterval, -probeInterval, "a:1", true, nil)

	if probes := o.finish(0, 2*time.Second); probes != nil {
		t.Errorf("got %+v, although no probe had a result after the fault", probes)
	}
}
