package runner

import (
	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
)

const (
	maxObserverCalls = 120    // that wait for an observer; a snapshot has histograms, so it is large
	maxLogLines      = 10_000 // that wait for the disk
)

// spooledObserver is the LoadObserver through which a run calls its Observer, so that the run never waits for it.
type spooledObserver struct {
	next  Observer
	calls *spool.Queue
}

func (o spooledObserver) Note(text i18n.Message) {
	o.calls.Offer(func() { o.next.Note(text) }, o.reportSkip)
}

func (o spooledObserver) Progress(s results.Snapshot) {
	o.calls.Offer(func() { o.next.Progress(s) }, o.reportSkip)
}

func (o spooledObserver) LoadStarting(run *results.Run) {
	if next, ok := o.next.(LoadObserver); ok {
		current := *run // the run goes on changing its record
		o.calls.Add(func() { next.LoadStarting(&current) })
	}
}

func (o spooledObserver) reportSkip(n int) { o.next.Note(spool.DescribeSkipped(n)) }
