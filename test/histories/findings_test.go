package histories

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// healthyOrMaintained matches the cases in which every node was healthy, except for those in their steps.
var healthyOrMaintained = regexp.MustCompile(`healthy|maintenance|retired|read-only|rebalance|stays-down|kill-retried`)

// checkBlame checks that no finding is about a node that nobody has touched, or names a cause in all brokers.
func checkBlame(t *testing.T, run *results.Run, recorded recordedCase) {
	t.Helper()

	for _, f := range run.Diagnosis.Findings {
		t.Logf("finding from %d to %d ms: %s", f.FromMillis, f.ToMillis, f.Message().Text)

		wasTouched := slices.ContainsFunc(recorded.Steps, func(step string) bool { return strings.Contains(step, f.Where) })
		isOnlySymptom := f.Where == results.WholeCluster && f.Cause == results.CauseUnexplained
		if healthyOrMaintained.MatchString(t.Name()) && !wasTouched && !isOnlySymptom && !f.Cause.IsInLoad() {
			t.Errorf("a finding blames %s, which was healthy", f.Where)
		}
	}
}
