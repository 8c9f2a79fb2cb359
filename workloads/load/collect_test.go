package load

import (
	"testing"
	"time"
)

// TestLongWritesAreRare: a ledger that takes long to write is written less often.
func TestLongWritesAreRare(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]time.Duration{0: ledgerEvery, 100 * ms: ledgerEvery, time.Second: 20 * time.Second} {
		if got := ledgerPause(took); got != want {
			t.Errorf("after %s comes the next one %s later, want %s", took, got, want)
		}
	}
}

const ms = time.Millisecond
