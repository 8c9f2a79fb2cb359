package histories

import (
	"strconv"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// checkLengthsAgree checks that the totals, the faults and the thresholds have the same lengths as the list of outages.
// It assumes that no outage has ended in a warm-up.
func checkLengthsAgree(t *testing.T, run *results.Run) {
	t.Helper()

	prefixes := map[string]string{results.Producers: "outage.", results.Consumers: "outage.consumers."}
	for clients, prefix := range prefixes {
		totals := checkTotals(t, run, clients)
		checkThreshold(t, run, prefix+"count", strconv.FormatInt(totals.Count, 10))
		checkFaults(t, run, clients)

		if !totals.Open { // a threshold states no length for an outage that did not end
			checkThreshold(t, run, prefix+"max", formatMillis(totals.MaxMillis))
			checkThreshold(t, run, prefix+"total", formatMillis(totals.TotalMillis))
		}
	}
}

// checkTotals returns the totals that follow from the list of outages.
func checkTotals(t *testing.T, run *results.Run, clients string) results.OutageTotals {
	t.Helper()

	got, isMeasured := run.OutageTotals[clients]
	if !isMeasured {
		t.Errorf("the outages for %s were not measured", clients)
	}

	want := results.OutageTotals{LimitMillis: got.LimitMillis}
	for _, o := range outagesOf(run, clients) {
		want.Count++
		want.MaxMillis = max(want.MaxMillis, o.Millis)
		want.TotalMillis += o.Millis
		want.Open = want.Open || o.Open

		if o.Gaps.MaxMillis != o.Millis {
			t.Errorf("an outage for %s has %d ms, but its longest gap has %d ms", clients, o.Millis, o.Gaps.MaxMillis)
		}
	}

	if got != want {
		t.Errorf("totals for %s are %+v, but the outages give %+v", clients, got, want)
	}
	return want
}

func checkFaults(t *testing.T, run *results.Run, clients string) {
	t.Helper()

	gap := results.LongestGapOf(clients)
	longestByAction := map[string]int64{}
	for i, fault := range run.Faults {
		var want int64
		worst := run.WorstOutage(func(o results.Outage) bool { return o.Clients == clients && o.HasFault(i) })
		if worst != nil {
			want = worst.Millis
		}
		longestByAction[fault.Action] = max(longestByAction[fault.Action], want)

		if fault.Gap[gap] != want || fault.Ranges[clients].MaxMillis != want {
			t.Errorf("%s %s has a gap of %d ms and a range up to %d ms for %s, but its outage has %d ms",
				fault.Action, fault.Node, fault.Gap[gap], fault.Ranges[clients].MaxMillis, clients, want)
		}
	}

	for action, millis := range longestByAction {
		checkThreshold(t, run, action+"."+gap, formatMillis(millis))
	}
}

// checkThreshold checks the value of each threshold on a metric.
func checkThreshold(t *testing.T, run *results.Run, metric, want string) {
	t.Helper()

	for _, check := range run.Thresholds {
		got := check.Actual.String()
		if strings.HasPrefix(check.Expression, metric+" ") && got != want {
			t.Errorf("%s has measured %q, but the outages give %s", check.Expression, got, want)
		}
	}
}

func formatMillis(millis int64) string { return i18n.Micros(millis * 1000) }
