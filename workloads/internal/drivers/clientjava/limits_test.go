package clientjava

import (
	"testing"

	"rmqbench/workloads"
)

func TestFailuresNeedAListenerWithoutBatches(t *testing.T) {
	plan := &workloads.Plan{Consumers: []workloads.Consumer{{Name: "billing", Mode: workloads.Push}}}
	plan.Consumers[0].Fail.Share = 0.1

	for size, wantRefusal := range map[string]bool{"1": false, "8": true} {
		c := config{library: &remotingLibrary, settings: map[string]string{listenerBatchOption: size}}
		if err := c.checkLimits(plan); (err != nil) != wantRefusal {
			t.Errorf("batches of %s: got the error %v, want a refusal: %v", size, err, wantRefusal)
		}
	}
}
