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

// Java's remoting client keeps such a message invisible for hours, and the run would wait for its dead letter.
func TestDeadLettersOfPopAreRefused(t *testing.T) {
	t.Parallel()

	for attempts, wantRefusal := range map[int]bool{2: false, 3: true, -1: true} {
		group := workloads.Consumer{Mode: workloads.Pop, MaxReconsume: 2, Fail: workloads.Fail{Share: 0.1, Attempts: attempts}}
		c := config{library: &remotingLibrary}
		if err := c.checkLimits(&workloads.Plan{Consumers: []workloads.Consumer{group}}); (err != nil) != wantRefusal {
			t.Errorf("%d failing attempts: %v", attempts, err)
		}
	}
}
