package judge

import (
	"testing"
	"time"

	"rmqbench/workloads"
)

// A soak test lasts for days, so the judge must not keep each interval.
func TestHealthyIntervalsTakeNoMemory(t *testing.T) {
	j := New(new(workloads.Plan), 0)
	sends := []Sends{{Phase: new(workloads.Phase), Broker: "broker-a", SendCount: SendCount{All: 100}}}
	for second := range time.Duration(100) {
		j.AddInterval(Interval{From: second * time.Second, To: (second + 1) * time.Second, Sends: sends})
	}

	if n := len(j.sends["broker-a"].intervals); n != 1 {
		t.Errorf("the judge keeps %d intervals", n)
	}
}
