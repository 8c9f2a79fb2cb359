package ledger

import (
	"errors"
	"io/fs"
	"slices"

	"rmqbench/results"
)

// Join merges the saved ledgers of a run's shards message by message, which is the only way to know what was
// lost. It implements results.LedgerJoin. A shard without a ledger is omitted and noted. If any ledger is
// missing or outdated, nothing counts as lost, because that shard may have received what the others lack.
func Join(recs []*results.Record) (whole results.Ledger, notes []results.Message, err error) {
	var all []*state
	known := 0 // shards with a final ledger
	for _, r := range recs {
		state, err := readState(r.Dir)
		if err != nil {
			notes = append(notes, results.Msg("shard.noLedger", "shard %d has no ledger, so its messages are not accounted for: %v", r.Run.Shard.Index, err))
			continue
		}
		if r.Recovered {
			state.markOutdated()
		} else {
			known++
		}
		all = append(all, state)
	}
	if len(all) == 0 {
		return whole, notes, nil
	}
	state, err := mergeStates(all...)
	if err != nil {
		return whole, nil, err
	}
	whole, _ = state.summarizeAsSaved()
	for i := range whole.Groups { // the file does not store Unordered
		for _, r := range recs {
			if slices.ContainsFunc(r.Run.Ledger.Groups, func(g results.GroupLedger) bool { return g.Name == whole.Groups[i].Name && g.Unordered }) {
				whole.Groups[i].Unordered = true
			}
		}
	}
	if known < recs[0].Run.Shard.Of {
		markLostAsUnreached(&whole)
	}
	return whole, notes, nil
}

// markOutdated marks the ledger of a generator that was killed after its last save, so that its later messages
// do not count as foreign.
func (s *state) markOutdated() {
	for _, a := range s.accounts {
		a.local = false
	}
}

func markLostAsUnreached(l *results.Ledger) {
	l.Left, l.Lost = l.Left+l.Lost, 0
	for i := range l.Groups {
		g := &l.Groups[i]
		g.Left, g.Lost = g.Left+g.Lost, 0
	}
	l.Violations = slices.DeleteFunc(l.Violations, func(v results.Violation) bool { return v.Kind == results.KindLost })
}

// Recover fills in the ledger of a run whose generator died before it wrote its summary, from the file as
// it was last saved. Nothing counts as lost, because missing messages may have been in transit. A file that
// cannot be read is added to rec.Problems. Recover does not change other runs.
func Recover(rec *results.Record) {
	if !rec.Recovered || rec.Run.Ledger.Sent > 0 {
		return
	}
	s, err := readState(rec.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		rec.AddProblem("ledger.unreadable", "The ledger could not be read: %v.", err)
		return
	}
	rec.Run.Ledger, _ = s.summarize(func(int) bool { return false })
	if rec.Run.Ledger.Groups == nil {
		rec.Run.Ledger.Groups = []results.GroupLedger{} // an empty list in JSON, not null
	}
	rec.LedgerAsOf = s.savedAt
}
