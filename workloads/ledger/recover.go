package ledger

import (
	"errors"
	"io/fs"
	"slices"

	"rmqbench/results"
)

// Recover fills in the ledger of a run whose generator died before it wrote its summary, from the file as
// it was last saved. Nothing counts as lost, because missing messages may have been in transit. A file that
// cannot be read is added to rec.Problems. Recover does not change other runs.
func Recover(rec *results.Record) {
	if !rec.Recovered || rec.Run.Ledger.Sent > 0 {
		return
	}
	s, err := readStateFS(rec.Files(), rec.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		rec.AddProblem("ledger.unreadable", "The ledger could not be read: %v.", err)
		return
	}
	rec.Run.Ledger = s.summarize(func(int) bool { return false })
	if rec.Run.Ledger.Groups == nil {
		rec.Run.Ledger.Groups = []results.GroupLedger{} // an empty list in JSON, not null
	}
	// The file does not store whether order was checked, but the timeline counts only what is.
	ordered := slices.ContainsFunc(rec.Points, func(p results.Point) bool { _, ok := p.Ledger[results.KindOutOfOrder]; return ok })
	for i := range rec.Run.Ledger.Groups {
		rec.Run.Ledger.Groups[i].Unordered = !ordered
	}
	rec.LedgerAsOf = s.savedAt
}
