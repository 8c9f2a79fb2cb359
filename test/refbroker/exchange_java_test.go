//go:build java

package refbroker_test

import (
	"testing"
)

// TestExchangePendingDeliveries sends timer messages and half messages to one broker. The other broker, on the
// same store, must deliver the timer messages when they are due and check the transactions.
func TestExchangePendingDeliveries(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name       string
		java, kill bool // of the first broker
	}{
		{"Go to Java", false, false}, {"Go to Java killed", false, true},
		{"Java to Go", true, false}, {"Java to Go killed", true, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			f := newStoreDir(t,
				map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "1000", "transactionCheckMax": "1000",
					"timerFlushIntervalMs": "1000"}) // a kill repeats the deliveries since the last checkpoint
			first := f.start(row.java)
			waiting := first.sendTimerMessages()
			first.sendHalfMessages()
			first.awaitTimer(uint64(waiting))
			first.stop(row.kill)
			left := len(f.timerRecords())
			second := f.start(!row.java)
			second.handleChecks()
			second.checkTimerDeliveries()
			second.checkTransactions()
			second.stop(true) // the store is not used again
			if left == 0 {
				t.Errorf("the first broker left nothing in its timer log of %d messages", waiting)
			}
		})
	}
}
