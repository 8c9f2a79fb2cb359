package judge

import (
	"testing"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// A soak test lasts for days, so the judge must not keep each interval.
func TestHealthyIntervalsTakeNoMemory(t *testing.T) {
	j := New(&history.Setup{Plan: new(workloads.Plan)})
	sends := []history.Sends{{Broker: "broker-a", SendCount: history.SendCount{All: 100}}}
	for second := range time.Duration(100) {
		j.addInterval(&history.Interval{From: second * time.Second, To: (second + 1) * time.Second, Sends: sends})
	}

	if n := len(j.sends["broker-a"].latest) + len(j.checked[ofArrivals].errors); n != 1 {
		t.Errorf("the judge keeps %d intervals", n)
	}
}
