package results

import (
	"strings"
	"testing"
)

func TestFailedSendsThatWereReceivedAreExplained(t *testing.T) {
	t.Parallel()

	sends := Operation{Name: OpSend, Errors: map[string]int64{"SYSTEM_ERROR": 9}}
	run := Run{Phases: []Phase{{Operations: []Operation{sends}}}}
	if text := run.ExplainSendErrors()[0].Text; strings.Contains(text, "received") {
		t.Errorf("without a delivery: %s", text)
	}

	run.Ledger.FailedReceived = 7
	if text := run.ExplainSendErrors()[0].Text; !strings.Contains(text, "received 7 of the failed messages") {
		t.Errorf("with deliveries: %s", text)
	}
}
