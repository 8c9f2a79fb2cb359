package results

import (
	"fmt"
	"slices"
)

// ledgerJoin is joinLedgers, or what a test puts in its place. The notes are sentences on what
// could not be joined, in which case the accounts are not complete.
type ledgerJoin func([]*Record) (whole Ledger, notes []string, err error)

// joinLedgers joins the shards' ledgers message by message, which is the only way to know
// what is lost. A shard without a ledger is left out and noted. If the ledger of a shard is missing,
// or older than its end, its consumers may have received what the others lack: then nothing counts
// as lost.
func joinLedgers(recs []*Record) (whole Ledger, notes []string, err error) {
	var all []*LedgerState
	known := 0 // shards of which all is known
	for _, r := range recs {
		state, err := ReadLedger(r.Dir)
		if err != nil {
			notes = append(notes, fmt.Sprintf("shard %d has no ledger, so its messages are not accounted for: %v", r.Run.Shard.Index, err))
			continue
		}
		if r.Recovered {
			state.outdated()
		} else {
			known++
		}
		all = append(all, state)
	}
	if len(all) == 0 {
		return whole, notes, nil
	}
	state, err := MergeLedgers(all...)
	if err != nil {
		return whole, nil, fmt.Errorf("%w: %w", ErrNotTogether, err)
	}
	whole, _ = state.Settled()
	for i := range whole.Groups { // the ledger's file does not have this
		for _, r := range recs {
			if slices.ContainsFunc(r.Run.Ledger.Groups, func(g GroupLedger) bool { return g.Name == whole.Groups[i].Name && g.Unordered }) {
				whole.Groups[i].Unordered = true
			}
		}
	}
	if known < recs[0].Run.Shard.Of {
		whole.doubt()
	}
	return whole, notes, nil
}

// outdated is for the ledger of a generator that was killed after its last save. Messages that it
// sent later are not foreign to the others.
func (s *LedgerState) outdated() {
	for _, a := range s.Accounts {
		a.Own = false
	}
}

// doubt makes messages that seem to be lost ones that were not reached.
func (l *Ledger) doubt() {
	l.Left, l.Lost = l.Left+l.Lost, 0
	for i := range l.Groups {
		g := &l.Groups[i]
		g.Left, g.Lost = g.Left+g.Lost, 0
	}
	l.Violations = slices.DeleteFunc(l.Violations, func(v Violation) bool { return v.Kind == KindLost })
}
