//go:build kubernetes && linux

package kubernetes

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// TestMasterDeletedAtPeak is what a team does before a sale: four generators, and the master's pod goes at the peak.
func TestMasterDeletedAtPeak(t *testing.T) {
	const brokers = "app.kubernetes.io/component=broker-a"
	l := newLaptop(t, faultTester)
	before := strings.Fields(podField(t, brokers, ".metadata.uid"))
	l.start("run", "peak.yaml", "--generators", "4", "--allow-pod-faults")
	code := l.wait()
	t.Log(l.read("stdout"))
	if code != 0 && code != exitInvalid { // a busy machine makes generators late
		t.Fatalf("exit code %d", code)
	}

	run := l.run()
	hosts := map[string]bool{}
	for _, g := range run.Generators {
		hosts[g.Host] = true
	}
	if len(hosts) != 4 {
		t.Errorf("want four pods, got %+v", run.Generators)
	}
	if c := run.Ledger; c.Sent != 11000 || c.Acked == 0 || c.Received < c.Acked || c.Lost != 0 {
		t.Errorf("of 11000 messages %d were sent, %d acknowledged, %d received and %d lost", c.Sent, c.Acked, c.Received, c.Lost)
	}
	if replaced := without(before, strings.Fields(podField(t, brokers, ".metadata.uid"))); len(replaced) != 1 {
		t.Errorf("%d pods of the broker were replaced, want 1", len(replaced))
	}
	if len(run.Faults) != 1 {
		t.Fatalf("want one fault, got %+v", run.Faults)
	}
	f := run.Faults[0]
	if f.Role != "master" || f.Step(results.StepElected) == nil || f.MissingCount != results.Counted(0) {
		t.Errorf("want an election after the master's fault, and all messages read back: %+v", f)
	}
	if _, measured := f.Gap[results.GapClient]; !measured || slices.Contains(f.Open, results.GapClient) {
		t.Errorf("the clients' gap has no end: %+v", f)
	}
	t.Logf("gap: %d ms for new clients, %d ms for the generators; %d acknowledged, %d lost",
		f.Gap[results.GapServer], f.Gap[results.GapClient], run.Ledger.Acked, run.Ledger.Lost)
}

// TestCapacity checks that one set of pods serves all runs of a search.
func TestCapacity(t *testing.T) {
	l := newLaptop(t, tester)
	l.start("capacity", "steady.yaml", "--set", "length=3s", "--max-rate", "400/s", "--threshold", "lost==0", "--max-time", "30s")
	code := l.wait()
	search, err := results.OpenCapacity(l.file("out"))
	harness.Must(t, err)
	if code != 0 || len(search.Limit.Steps) < 2 || len(search.Confirmations) == 0 {
		t.Fatalf("exit code %d after %+v", code, search.Limit)
	}

	hosts := map[string]bool{}
	for _, dir := range []string{search.Limit.Dir, search.Confirmations[0].Dir} {
		record, err := results.Open(l.file("out/" + dir))
		harness.Must(t, err)
		if c := record.Run.Ledger; c.Acked == 0 || c.Lost != 0 {
			t.Errorf("run %s: %d acknowledged, %d lost", dir, c.Acked, c.Lost)
		}
		for _, g := range record.Run.Generators {
			hosts[g.Host] = true
		}
	}

	if len(hosts) != 2 {
		t.Errorf("%d steps ran in the pods %v, want two pods", len(search.Limit.Steps), hosts)
	}
}
