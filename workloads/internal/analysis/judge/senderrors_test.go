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

// A new master may accept sends for a moment, and then reject them until its slave is in sync.
func TestBriefServiceIsNoRecovery(t *testing.T) {
	const step = 100 * time.Millisecond
	var h sendHistory
	for i := range time.Duration(50) {
		in := sendInterval{from: i * step, to: (i + 1) * step, firstEnd: (i + 1) * step, all: SendCount{All: 100}}
		if i != 10 && i < 30 {
			in.all.Failed = in.all.All
			in.lastError = in.from
		}
		h.add(in, time.Second)
	}

	if got := h.recoveryFrom(fault{to: time.Second}); got != 4*time.Second {
		t.Errorf("the broker has recovered after %s, want 4s", got)
	}
}
