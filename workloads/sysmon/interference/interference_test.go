package interference

import (
	"testing"
)

func TestCPUUsage(t *testing.T) {
	t.Parallel()

	var u CPUUsage
	u.Add(CPUTimes{}) // no tick yet
	u.Add(CPUTimes{Idle: 0.10, Steal: 0.5, Total: 2})
	u.Add(CPUTimes{Idle: 0.11, Total: 2})
	u.Add(CPUTimes{Idle: -0.01, Steal: -0.01, Total: 1}) // the kernel's counters went back
	if u.Intervals != 3 || u.Saturated != 2 || u.MaxSteal != 0.25 {
		t.Errorf("%+v", u)
	}
	if got := u.BusyShare(); got < 0.959 || got > 0.961 {
		t.Errorf("busy %v", got)
	}

	var none CPUUsage
	if none.BusyShare() != 0 || none.StealShare() != 0 {
		t.Error("metrics without an interval")
	}
}
