//go:build java

package test

import (
	"testing"
)

// TestExchangePendingDeliveries lets one broker take timer messages and half messages of
// transactions. On the same folder, the other broker has to deliver the messages when
// they are due, and to ask how the transactions end.
func TestExchangePendingDeliveries(t *testing.T) {
	t.Parallel()
	peer := RequireJava(t)
	for _, row := range []struct {
		name       string
		java, kill bool // of the first broker
	}{
		{"Go to Java", false, false}, {"Go to Java killed", false, true},
		{"Java to Go", true, false}, {"Java to Go killed", true, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			f := newStoreDir(t, peer, map[string]string{"transactionCheckInterval": "1000", "transactionTimeOut": "1000", "transactionCheckMax": "1000",
				"timerFlushIntervalMs": "1000"}) // what is delivered before the checkpoint says so is delivered again after a kill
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
			second.stop(true) // nobody reads the folder any more
			if left == 0 {
				t.Errorf("the first broker left nothing in its timer log of %d messages", waiting)
			}
		})
	}
}
