//go:build soak

package main

import "testing"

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
