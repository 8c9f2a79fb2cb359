//go:build soak

package main

import (
	"slices"
	"testing"
	"time"
)

// TestSoakPlantAndFind runs the scenarios of the table, with the counts and the periodic stall ten times as
// long. It allows for no stall, so it needs a quiet machine.
func TestSoakPlantAndFind(t *testing.T) {
	for _, s := range latencyScenarios(false) {
		if s.name == "periodic stall" { // it has whole periods at any length
			s.length *= 10
		}
		t.Run(s.name, func(t *testing.T) {
			eachDriver(t, func(t *testing.T, name string) { s.checkLatencies(t, name, 0) })
		})
	}

	for _, s := range countScenarios() {
		s.length *= 10
		if s.fault.anomaly != reject {
			s.fault.last *= 10
			s.fault.every *= 10 // as many as are named
		}
		t.Run(s.name, func(t *testing.T) { eachDriver(t, s.testCounts) })
	}
}

// TestSoakPlantAndFindOverGRPC runs the scenarios of the table with the gRPC drivers.
func TestSoakPlantAndFindOverGRPC(t *testing.T) {
	for _, s := range slices.Concat(latencyScenarios(false), delayScenarios(), countScenarios(), consistencyScenarios()) {
		t.Run(s.name, func(t *testing.T) {
			eachOf(t, grpcDrivers, func(t *testing.T, name string) {
				expectExact(t, timedAttempts, func() ([]string, time.Duration) {
					r, err := s.run(t.Context(), name)
					if err != nil {
						t.Fatal(err)
					}
					if s.op == "" {
						return s.diffCounts(r), r.stall
					}
					return append(s.diffCounts(r), s.diffLatencies(r, hops*r.stall)...), r.stall
				})
			})
		})
	}
}
