package ledger

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

var savedAt = time.Unix(1_800_000_000, 0)

// TestRecoverLedger reads a run whose generator was killed after its ledger was
// written: what had not come is not lost.
func TestRecoverLedger(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	h := offsetHistory{oneLedger("*"), 0}
	h.ackAll(10)
	h.receiveAll(0, 1, 2)
	if err := h.l.Save(filepath.Join(dir, results.LedgerFile), savedAt); err != nil {
		t.Fatal(err)
	}

	r := &results.Record{Dir: dir, Recovered: true}
	Recover(r)
	if l := r.Run.Ledger; len(r.Problems) > 0 || l.Sent != 10 || l.Received != 3 || l.Lost != 0 || !r.LedgerAsOf.Equal(savedAt) {
		t.Errorf("%+v as of %v: %v", l, r.LedgerAsOf, r.Problems)
	}

	for count, want := range map[string]bool{"sent": false, "outOfOrder": true} {
		r = &results.Record{Dir: dir, Recovered: true, Points: []results.Point{{Ledger: map[string]int64{count: 0}}}}
		Recover(r)
		if r.Run.Count("", "outOfOrder").WasAttempted() != want {
			t.Errorf("with only %s in the timeline, the groups are %+v", count, r.Run.Ledger.Groups)
		}
	}

	if err := os.WriteFile(filepath.Join(dir, results.LedgerFile), []byte(fileMagic+"torn"), 0o600); err != nil {
		t.Fatal(err)
	}

	r = &results.Record{Dir: dir, Recovered: true}
	Recover(r)
	if len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, "ledger could not be read") || r.Run.Ledger.Sent != 0 {
		t.Errorf("%+v: %v", r.Run.Ledger, r.Problems)
	}
}

// A run may be killed between its read-back and its summary.
func TestRecoverLedgerAfterReadBack(t *testing.T) {
	t.Parallel()

	h := offsetHistory{oneLedger("*"), 0}
	h.ackAll(10)
	h.receiveAll(0, 1, 2)
	h.l.RecordReadBack(&ReadBack{Found: h.l.SnapshotAcked(), Complete: true})

	if got := reloaded(t, h.l).summarizeUnfinished(); got.Left != 7 || got.Lost != 0 {
		t.Errorf("%d messages are left and %d lost, want 7 and 0", got.Left, got.Lost)
	}
}
