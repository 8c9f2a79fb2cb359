package ledger

import (
	"errors"
	"io/fs"
	"slices"

	"rmqbench/results"
)

// Recover fills in the ledger of a run whose generator died before writing the summary. It uses the last
// saved ledger file. A missing message may have been in transit, so only evidence makes it lost. An
// unreadable file is reported in rec.Problems. Recover does nothing for a run that has its summary.
func Recover(rec *results.Record) {
	if !rec.Recovered || rec.Run.Ledger.Sent > 0 {
		return
	}

	saved, err := readStateFS(rec.Files(), rec.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		rec.AddProblem("ledger.unreadable", "The ledger could not be read: %v.", err)
		return
	}

	rec.Run.Ledger = saved.summarizeUnfinished()
	rec.Run.Ledger.Partial = true
	rec.LedgerAsOf = saved.savedAt

	// JSON must have an empty list, not null.
	if rec.Run.Ledger.Groups == nil {
		rec.Run.Ledger.Groups = []results.GroupLedger{}
	}

	// The file does not store whether order was checked, but the timeline has an out-of-order count only if
	// order was checked.
	wasOrderChecked := slices.ContainsFunc(rec.Points, func(p results.Point) bool {
		_, ok := p.Ledger[results.KindOutOfOrder]
		return ok
	})

	for i := range rec.Run.Ledger.Groups {
		rec.Run.Ledger.Groups[i].Unordered = !wasOrderChecked
	}
}
