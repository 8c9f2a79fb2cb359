//go:build soak && java

package e2e

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// TestSoakService runs the trial service on refbroker and on Java, and prints each measured value beside the true one.
// The rates and times need a quiet machine.
func TestSoakService(t *testing.T) {
	for _, profile := range []string{"go-single", "java-single"} {
		t.Run(profile, func(t *testing.T) {
			t.Run("counts", func(t *testing.T) { checkService(t, profile) })
			t.Run("rights", func(t *testing.T) { checkMissingRights(t, profile) })
			t.Run("limit", func(t *testing.T) { checkServiceLimit(t, profile) })
		})
	}
}

// overloadWorkload offers half of what one instance manages, and then 1.6 times as much as it manages. The warm-up is
// for the JVMs, whose cold code adds to the delay.
const overloadWorkload = `
topics: {orders: , confirmations: }
watch: {order-service: {topic: orders}}
consumers: {results: {topic: confirmations, match: key}}
phases:
  warm-up: {duration: 20s, arrivals: 50/s}
  calm: {duration: 15s, arrivals: 50/s}
  rush: {duration: 30s, arrivals: 160/s}
  drain: {duration: 2m}
thresholds:
  - calm.order-service.lag bounded
  - rush.order-service.lag bounded
  - noResult == 0
`

// checkServiceLimit overloads the service, and checks the flow through it. test/service checks the advice.
func checkServiceLimit(t *testing.T, profile string) {
	app := newApplication(t, profile)
	service := app.startService(t)
	app.sendOtherResults(t)

	before := service.counts()
	c := app.command(t, overloadWorkload)
	app.runBeside(t, c, 99, app.members(t))
	record := c.record(t, "run")

	limit := serviceThreads / serviceDelay.Seconds()
	wantWithinTenth(t, record, "rush.flow.rate", limit)
	wantWithinTenth(t, record, "calm.flow.p50", float64(serviceDelay/time.Microsecond))

	acked := record.Run.Ledger.Acked
	if truth := service.awaitOrders(t, before, acked); truth.received != acked {
		t.Errorf("%d orders were acknowledged, but the service has %+v", acked, truth)
	}

	if got := record.Run.Ledger.MatchesOf(""); got.SeveralResults != 0 {
		t.Errorf("the service has received each order once, but the run has %+v", got)
	}

	for _, threshold := range record.Run.Thresholds {
		if isOverload := strings.HasPrefix(threshold.Expression, "rush."); threshold.Passed == isOverload {
			t.Errorf("only the threshold of the rush should fail: %+v", threshold)
		}
	}
}

// wantWithinTenth prints a metric beside its true value, and checks that they differ by at most 10%.
func wantWithinTenth(t *testing.T, record *results.Record, name string, truth float64) {
	t.Helper()

	metrics := record.Metrics()
	i := slices.IndexFunc(metrics, func(m results.Metric) bool { return m.Name == name })
	if i < 0 {
		t.Errorf("the run has not measured %s", name)
		return
	}

	metric := metrics[i]
	difference := metric.Value/truth - 1
	t.Logf("%s: measured %.1f %s, true %.1f %[3]s (%+.1[5]f%%)", name, metric.Value, metric.Unit, truth, 100*difference)
	if math.Abs(difference) > 0.1 {
		t.Errorf("%s is off by more than 10%%", name)
	}
}
