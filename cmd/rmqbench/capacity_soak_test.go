//go:build soak

package main

import (
	"path/filepath"
	"testing"

	"rmqbench/results"
)

// The search finds a known limit: four threads at 20 ms per message handle 200/s on any machine.
func TestSoakCapacityOfConsumers(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	sale := writeFile(t, dir, "desk.yaml", `
consumers: {desk: {threads: 4, processing: 20ms}}
phases:
  rush: {duration: 3s, arrivals: 60/s}
  drain: {duration: 20s}
limits: {interval: 100ms, lateness: 10s}
`)

	out := filepath.Join(dir, "search")
	stdout, stderr, code := execute(t, "capacity", sale, "--driver", "wire", "--out", out, "--tolerance", "10%",
		"--outage", "0", "--threshold", "lag bounded")
	c, err := results.OpenCapacity(out)
	if err != nil || code != exitOK {
		t.Fatalf("exit code %d, %v\n%s\n%s", code, err, stdout, stderr)
	}

	t.Logf("found %.0f/s in %d runs\n%s", c.Result.Rate, len(c.Steps), stderr)
	if c.Result.Rate < 150 || c.Result.Rate > 215 {
		t.Errorf("found %.0f/s, and the consumers take 200/s\n%s", c.Result.Rate, stderr)
	}
	if len(c.Resources) == 0 || !c.Resources[0].Exhausted || !c.Result.LowerBound {
		t.Errorf("the consumers are the workload's own: %+v, %+v", c.Result, c.Resources)
	}
}
