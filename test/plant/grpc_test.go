//go:build e2e || java || soak

package main

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
	"rmqbench/workloads/internal/drivers/clientgrpc"
)

// TestFindsWhatWasPlantedOverGRPC runs short versions of the main scenarios; the soak test has them all. The official
// client sends a message three times if it is rejected or gets no response, and the ledger has to count each attempt.
func TestFindsWhatWasPlantedOverGRPC(t *testing.T) {
	var runs sync.WaitGroup // all at once: they mostly wait
	for _, s := range slices.Concat(countScenarios(), latencyScenarios(true)[:1]) {
		switch s.name {
		case "nothing", "corrupt content":
			continue
		case "stall": // 400 ms at 1 s, in 2 s; the gap between two sends must be less than the tolerance of 4 ms
			s.rate = 400
			s.length = 2 * time.Second
			s.percentiles = []expectedPercentile{{"p90", percentile(90, 400*time.Millisecond, 400*time.Millisecond, s.length)}}
		case "rejection burst":
			s.rate = 200
			s.length = time.Second
			s.fault.first = 100
			s.fault.last = 111
		case "duplicate": // the last copy is stored 1.4 s after the start, and the run must not have ended by then
			s.rate = 200
			s.length = 3 * time.Second
			s.fault.first = 0
			s.fault.last = 83
			s.fault.every = 7
		default:
			s.rate = 200
			s.length = time.Second
			s.fault.first = 0
			s.fault.last = 83
			s.fault.every = 7
		}

		for _, name := range grpcDrivers {
			if harness.Race() && name == clientgrpc.Name {
				continue // the official client has data races of its own
			}
			runs.Go(func() { t.Run(s.name+"/"+name, func(t *testing.T) { s.testOverGRPC(t, name) }) })
		}
	}

	runs.Wait()
}

func (s *scenario) testOverGRPC(t *testing.T, name string) {
	expectExact(t, timedAttempts, func() ([]string, time.Duration) {
		stopMeter := startStallMeter()
		r, err := s.run(t.Context(), name)
		if stall := stopMeter(); err != nil { // the official client's first requests time out after 3 s
			return []string{err.Error()}, stall
		}

		diffs := s.diffCounts(r)
		stall := r.stall
		if s.op != "" {
			diffs = append(diffs, s.diffLatencies(r, 2*hops*r.stall+20*time.Millisecond)...)
		} else {
			stall = max(stall, r.slowest())
			if len(r.truth.Planted) < 10 {
				diffs = append(diffs, "too little was planted")
			}
		}

		wantResends := 0
		if name == clientgrpc.Name && (s.fault.anomaly == reject || s.fault.anomaly == loseAck) {
			wantResends = 2 * len(r.truth.Planted)
		}
		if r.truth.Resends != wantResends {
			diffs = append(diffs, fmt.Sprintf("the target got %d resends, want %d", r.truth.Resends, wantResends))
		}

		return diffs, stall
	})
}
