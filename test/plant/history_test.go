//go:build e2e || java || soak

package main

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// TestFindsInconsistentOffsets: each planted anomaly is counted and named exactly, is a reason
// of the verdict, and fails its threshold. A check that the driver cannot make leaves its
// threshold open.
func TestFindsInconsistentOffsets(t *testing.T) {
	var runs sync.WaitGroup // all at once: they mostly wait, and no time is measured
	for _, s := range consistencyScenarios() {
		for _, name := range remotingDrivers {
			if harness.Race() && name != wire.Name {
				continue // the official client has data races of its own
			}
			runs.Go(func() { t.Run(s.name+"/"+name, func(t *testing.T) { s.testConsistency(t, name) }) })
		}
	}

	runs.Wait()
}

func (s *scenario) testConsistency(t *testing.T, name string) {
	var r *report
	expectExact(t, 1, func() ([]string, time.Duration) {
		var err error
		if r, err = s.run(t.Context(), name); err != nil {
			t.Fatal(err)
		}

		diffs := s.diffCounts(r)
		if n := len(r.truth.Anomalies[s.check]); n < 10 {
			diffs = append(diffs, fmt.Sprintf("%d anomalies in the history, of %d planted", n, len(r.truth.Planted)))
		}
		return diffs, r.stall
	})

	planted := len(r.truth.Anomalies[s.check])
	want := results.Threshold{Expression: s.check + " == 0", Actual: i18n.Plain(fmt.Sprint(planted))}
	if !s.canCheck(s.check, r) {
		want.Actual = i18n.Plain("not measured")
		want.Open = true
	}

	isWanted := func(got results.Threshold) bool {
		return got.Expression == want.Expression && got.Actual.Text == want.Actual.Text && got.State() == want.State()
	}
	if !slices.ContainsFunc(r.run.Thresholds, isWanted) {
		t.Errorf("thresholds %+v, want %+v", r.run.Thresholds, want)
	}

	reason := fmt.Sprintf("%s is %d;", s.check, planted)
	if got := strings.Contains(strings.Join(results.Texts(r.run.Verdict.Reasons), "\n"), reason); got == want.Open {
		t.Errorf("the verdict has %q: %t; %q", reason, got, r.run.Verdict.Reasons)
	}
}
