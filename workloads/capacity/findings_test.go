package capacity

import (
	"testing"

	"rmqbench/results"
)

func TestLimitFromFindings(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		cause      results.Cause
		where      string
		brokers    int
		machineCPU float64
		want       results.MoreBrokers
		lowerBound bool
	}{
		{results.CauseDisk, "broker-a", 1, 0, "yes", false},
		{results.CauseBrokerCPU, "cluster", 3, 0, "yes", false},
		{results.CauseReplication, "broker-a", 3, 0, "fixFirst", false},
		{results.CausePauses, "broker-a", 3, 0, "fixFirst", false},
		{results.CauseNetworkDelay, "broker-a", 3, 0, "no", false},
		{results.CauseUnexplained, "broker-a", 3, 0, "unknown", false},
		{results.CauseHotQueue, "orders", 3, 0, "no", true},
		{results.CauseConsumerThreads, "desk", 1, 1, "no", true},
		{results.CauseDisk, "broker-a", 1, 1, "unknown", true},
	} {
		c := edge(Missed, results.StepUse{MachineCPU: tt.machineCPU})
		c.NodeCores = 0
		c.Brokers = tt.brokers
		c.Steps[1].Findings = []results.Finding{{Cause: tt.cause, Where: tt.where}, {Cause: results.CauseGenerator}}
		c.Steps[2].Findings = []results.Finding{{Cause: results.CauseProxy}}
		setResult(c, State{Rate: 1000, Missed: 1100, End: Found})
		if c.Result.MoreBrokers != tt.want || c.Result.LowerBound != tt.lowerBound || len(c.Findings) != 2 {
			t.Errorf("%+v: got %+v", tt, c.Result)
		}

		setResult(c, State{Rate: 1000, End: MaxReached})
		if c.Findings != nil || c.Result.MoreBrokers != "" {
			t.Errorf("without a limit: %+v, %+v", c.Result, c.Findings)
		}
	}
}
