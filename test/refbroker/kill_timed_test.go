//go:build e2e || java || soak

package refbroker_test

import "testing"

// TestKillWithPendingDeliveries kills a Go broker twice: after it has acknowledged timer messages and
// half messages, and while it delivers them and asks for the end of the transactions.
// Each message has to be there once in the end.
func TestKillWithPendingDeliveries(t *testing.T) {
	t.Parallel()

	f := newStoreDir(t, map[string]string{"transactionCheckInterval": "300", "transactionTimeOut": "1"})
	n := f.start(false)
	n.sendTimerMessages()
	n.sendHalfMessages()
	n.stop(true)
	n = f.start(false)
	n.handleChecks()
	n.awaitQueue(timerTestTopic, timerCount/3)
	n.stop(true)
	n = f.start(false)
	n.handleChecks()
	n.checkTimerDeliveries()
	n.checkTransactions()
	n.stop(false)
}
