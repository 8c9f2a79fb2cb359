package accounting

import (
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// ClientErrors converts the kinds of request by their names.
func TestHistoryHasTheDriversNamesOfRequests(t *testing.T) {
	t.Parallel()

	for op, saved := range map[driver.Op]history.Op{
		driver.OpMembership:     history.OpMembership,
		driver.OpAck:            history.OpAck,
		driver.OpReply:          history.OpReply,
		driver.OpEndTransaction: history.OpEndTransaction,
		driver.OpSend:           history.OpSend,
		driver.OpRetriedSend:    history.OpRetriedSend,
		driver.OpQueryLag:       history.OpQueryLag,
		driver.OpDeadLetters:    history.OpDeadLetters,
	} {
		if history.Op(op) != saved {
			t.Errorf("drivers report %q, but the analysis looks for %q", op, saved)
		}
	}
}

func TestOneGeneratorSeesTheCauseAndAnotherTheEffect(t *testing.T) {
	t.Parallel()

	sums := sumBehaviors([]driver.Behavior{{Group: "g", Causes: 1}, {Group: "g", Wait: 5, IsWaiting: true}})
	if len(sums) != 1 || sums[0].Causes != 1 || sums[0].Wait != 5 || !sums[0].IsWaiting {
		t.Errorf("got %+v, want one behavior with its cause and its effect", sums)
	}
}
