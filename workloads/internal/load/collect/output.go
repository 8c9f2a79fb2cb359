package collect

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
)

const (
	ledgerSaveInterval = 5 * time.Second // minimum
	ledgerSaveFactor   = 20              // saving takes at most 1/20 of the time

	// maxSpooled bounds the intervals that wait for the disk, and those that wait for the display.
	maxSpooled = 120
	// maxDisplayDelay is how long the display waits for an interval to be written, so that a run which is killed has normally
	// saved what it has shown.
	maxDisplayDelay = 500 * time.Millisecond
)

// Reporting says where the results of a run go. Every field is optional.
//
// Progress, Notice and ShowErrors are called one at a time, and may block: the measurement goes on, and the run waits for them
// only before it returns. If too many calls are waiting, further calls are skipped, and Notice receives their number.
type Reporting struct {
	// Record has what the caller knows about the run. load.Measure adds what it has measured, when the load is over.
	Record *results.Run
	// Ledger is the path at which the ledger is saved during the run; see ledger.Recover.
	Ledger string
	// Out receives the timeline and the histograms during the run.
	Out Sink
	// History receives the history during the run. The caller appends the evidence, once it has added its own.
	History io.Writer

	Progress   func(results.Snapshot) // is called once an interval
	Notice     func(i18n.Message)     // receives remarks before and after the load
	ShowErrors func(i18n.Message)     // is called once a second for each kind of error that clients had, failed sends included
}

// Sink writes measurements during the run, so that the measurements survive if the generator dies. The coordinator calls a
// Sink from one goroutine, about once an interval. The measurement does not wait for a Sink. An error ends the run as
// incomplete, and so does a Sink that falls far behind.
type Sink interface {
	// Point appends one line to the timeline.
	Point(p results.Point) error
	// Interval appends one histogram, in microseconds, to the interval log of
	// that name (results.LogSend and the like). h is valid only during the call.
	Interval(name string, start, end time.Time, h *hdrhistogram.Histogram) error
}

// Output writes and shows the results of a run as they come. Its callers wait neither for the disk nor for the display,
// and neither of these can stall the other. A display that is too slow misses intervals. The files never do: the run ends
// if the disk is too slow, or at its first error.
type Output struct {
	sink       Sink // sink, progress, ledgerPath and history are optional; see Reporting
	progress   func(results.Snapshot)
	notice     func(i18n.Message)
	ledgerPath string
	history    io.Writer

	clock         *clock.Run
	end           *Ending
	Disk, Display *spool.Queue

	// Only the jobs of disk use these fields, until finish.
	nextLedgerSave time.Time
	err            error
}

// NewOutput returns an output that aborts the run through end if the disk fails.
func NewOutput(cfg Reporting, c *clock.Run, end *Ending) *Output {
	return &Output{
		sink:       cfg.Out,
		progress:   cfg.Progress,
		notice:     cfg.Notice,
		ledgerPath: cfg.Ledger,
		history:    cfg.History,
		clock:      c,
		end:        end,
		Disk:       spool.New(maxSpooled),
		Display:    spool.New(maxSpooled),
	}
}

// Show calls a callback of Reporting, without waiting for it.
func (o *Output) Show(callback func()) {
	o.Display.Offer(callback, func(n int) { o.notice(spool.DescribeSkipped(n)) })
}

// addInterval passes an interval on to the disk and to the display.
func (o *Output) addInterval(s results.Snapshot, entries []history.Entry, from, to time.Duration, l *ledger.Ledger) {
	// writing ends when the interval is on the disk, or when the display has waited long enough.
	writing, written := context.WithTimeout(context.Background(), maxDisplayDelay)
	isFull := o.Disk.Add(func() {
		defer written()
		o.writeHistory(entries)
		o.writeInterval(s, from, to, l)
	})
	if isFull {
		o.end.Abort(i18n.Coded("results.diskTooSlow", "the run was stopped after %s because %d intervals of results are waiting "+
			"for the disk: choose an --out on a faster disk", i18n.Tenths(to), maxSpooled))
	}

	if o.progress != nil {
		o.Show(func() {
			<-writing.Done()
			o.progress(s)
		})
	}
}

func (o *Output) writeInterval(s results.Snapshot, from, to time.Duration, l *ledger.Ledger) {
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
		o.end.Abort(i18n.Coded("results.writeFailed",
			"results could not be written %s into the run (%v): free disk space or choose another --out; what was "+
				"written until then is kept",
			i18n.Tenths(to), o.err))
	}
}

func (o *Output) writeHistory(entries []history.Entry) {
	if o.history != nil && o.err == nil && len(entries) > 0 {
		o.err = history.Write(o.history, entries...)
	}
}

func (o *Output) saveLedger(l *ledger.Ledger) {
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

// finish writes the final ledger and the histograms of whole phases. It returns the first error of the run. The disk's
// queue must have been flushed.
func (o *Output) finish(a *accounting.Aggregator, unsaved []history.Entry) error {
	o.writeHistory(unsaved)
	o.saveLedger(a.Ledger)
	if o.sink == nil || o.err != nil {
		return o.err
	}

	return a.WritePhaseHistograms(o.sink.Interval)
}
