package load

import (
	"cmp"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/accounting"
	"rmqbench/workloads/load/internal/clock"
)

const (
	ledgerSaveInterval = 5 * time.Second // minimum
	ledgerSaveFactor   = 20              // saving takes at most 1/20 of the time
)

// output writes the results of a run as they come. The first error ends the run. An output is not safe for
// concurrent use.
type output struct {
	sink       Sink // sink, progress and ledgerPath are optional; see Config
	progress   func(results.Snapshot)
	ledgerPath string

	clock          *clock.Run
	end            *ending
	nextLedgerSave time.Time
	err            error
}

func (o *output) writeInterval(s results.Snapshot, from, to time.Duration, l *ledger.Ledger) {
	if o.sink != nil && o.err == nil {
		o.err = o.sink.Point(s.Point)
		for name, h := range s.Latencies {
			if o.err == nil {
				o.err = o.sink.Interval(name, o.clock.Start.Add(from), o.clock.Start.Add(to), h)
			}
		}
	}
	if !o.clock.Now().Before(o.nextLedgerSave) {
		o.saveLedger(l)
	}
	if o.err != nil {
		o.end.abort(i18n.Coded("results.writeFailed",
			"results could not be written %s into the run (%v): free disk space or choose another --out; what was "+
				"written until then is kept",
			i18n.Tenths(to), o.err))
	}
	if o.progress != nil {
		o.progress(s)
	}
}

func (o *output) saveLedger(l *ledger.Ledger) {
	if now := o.clock.Now(); o.ledgerPath != "" {
		o.err = cmp.Or(o.err, l.Save(o.ledgerPath, now))
		o.nextLedgerSave = now.Add(ledgerSaveDelay(o.clock.Since(now)))
	}
}

// ledgerSaveDelay returns the pause after a save that took a given time. A save blocks the accounting briefly, and
// takes longer as the ledger grows.
func ledgerSaveDelay(took time.Duration) time.Duration {
	return max(ledgerSaveInterval, ledgerSaveFactor*took)
}

// finish writes the final ledger and the histograms of whole phases. It returns the first error of the run.
func (o *output) finish(a *accounting.Aggregator) error {
	if o.saveLedger(a.Ledger); o.sink == nil || o.err != nil {
		return o.err
	}
	return a.WritePhaseHistograms(o.sink.Interval)
}
