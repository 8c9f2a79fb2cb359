//go:build e2e

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// Every process of a run is profiled, except the one that is killed, and that does not end the run.
func TestPprof(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	workload := filepath.Join(dir, "kill.yaml")
	out := filepath.Join(dir, "run")
	const text = "topics: {orders: {queues: 1}}\nproducers: {shop: {}}\n" +
		"phases: {load: {duration: 3s, arrivals: 50/s, events: [{at: 1s, fault: {kill: broker-a, for: 100ms}}]}}"
	if err := os.WriteFile(workload, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	_, stderr, code := execute(t, "run", workload, "--pprof", "--driver", "wire", "--generators", "2", "--out", out, "--data", dir)
	if code != 0 && code != 98 { // on a busy machine, the run is invalid
		t.Fatalf("exit code %d: %s", code, stderr)
	}

	for _, name := range []string{"namesrv", "coordinator", "generator-0", "generator-1"} {
		for _, kind := range []string{"cpu", "heap"} {
			data, err := os.ReadFile(filepath.Join(out, results.PprofDir, name+"."+kind+".pprof"))
			if !bytes.HasPrefix(data, []byte("\x1f\x8b")) { // gzip
				t.Errorf("%s profile of %s: %.20q, %v", kind, name, data, err)
			}
		}
	}

	// A broker that restarts too slowly is reported as down.
	heaps, _ := filepath.Glob(filepath.Join(out, results.PprofDir, "*.heap.pprof"))
	isBroker := func(path string) bool { return strings.HasPrefix(filepath.Base(path), "broker-a") }
	if !slices.ContainsFunc(heaps, isBroker) && !strings.Contains(stderr, "the node is down") {
		t.Errorf("the restarted broker has no profile: %v", heaps)
	}

	// After a stall, the kill may come before the profiles begin. The second process is then the first to have any.
	noted := strings.Contains(stderr, "Profiles of broker-a are missing")
	if noted == isFile(filepath.Join(out, results.PprofDir, "broker-a.cpu.pprof")) ||
		!strings.Contains(stderr, "go tool pprof -http=: "+out) {
		t.Errorf("notes: %s", stderr)
	}
}
