package collect

import (
	"testing"
	"time"
)

// TestLedgerSaveDelay: a ledger that takes long to write is written less often.
func TestLedgerSaveDelay(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]time.Duration{
		0: ledgerSaveInterval, 100 * time.Millisecond: ledgerSaveInterval, time.Second: 20 * time.Second,
	} {
		if got := ledgerSaveDelay(took); got != want {
			t.Errorf("after %s comes the next one %s later, want %s", took, got, want)
		}
	}
}
