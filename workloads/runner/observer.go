package runner

import (
	"rmqbench/internal/spool"
	"rmqbench/results"
	"rmqbench/workloads/internal/session"
)

// Observer follows a run. Its methods are called one at a time. A run waits for them only when its results are saved. An
// Observer that falls far behind misses calls, and gets a note with their number.
type Observer interface {
	// Note receives a sentence for the user, such as which target is being started.
	Note(Message)
	// Progress receives the state of the load once per interval.
	Progress(results.Snapshot)
}

// LoadObserver is an Observer that also receives the run's identity right before the load begins.
type LoadObserver interface {
	Observer
	LoadStarting(*results.Run)
}

// DirObserver is an Observer that also learns the run's directory, once that holds its first run.json.
type DirObserver interface {
	Observer
	DirCreated(dir string)
}

// BrokerObserver is an Observer that also receives the state of the brokers, right before and after the load.
type BrokerObserver interface {
	Observer
	BrokersQueried(BrokerState)
}

// BrokerState is what the name servers and the masters report at one moment: the number of Masters, the Replicas of the
// largest broker group, and LogBytes, the sum of the masters' commit log offsets, which is -1 if it is not known.
type BrokerState = session.BrokerState

// nopObserver is the default Observer and SeriesObserver.
type nopObserver struct{}

func (nopObserver) Note(Message)              {}
func (nopObserver) Progress(results.Snapshot) {}
func (nopObserver) RunStarting(*Job) Observer { return nil }
func (nopObserver) RunEnded(Result)           {}

// maxObserverCalls is how many calls may wait for an observer. A snapshot has histograms, so it is large.
const maxObserverCalls = 120

// spooledObserver passes the calls of a run to its Observer, so that the run never waits for it. It has the methods of
// every kind of observer, and drops the calls that the Observer does not take.
type spooledObserver struct {
	next         Observer
	calls        *spool.Queue
	wantsBrokers bool
}

func newSpooledObserver(next Observer) *spooledObserver {
	if next == nil {
		next = nopObserver{}
	}

	_, wantsBrokers := next.(BrokerObserver)
	return &spooledObserver{next: next, calls: spool.New(maxObserverCalls), wantsBrokers: wantsBrokers}
}

func (o *spooledObserver) Note(text Message) {
	o.calls.Offer(func() { o.next.Note(text) }, o.reportSkip)
}

func (o *spooledObserver) Progress(s results.Snapshot) {
	o.calls.Offer(func() { o.next.Progress(s) }, o.reportSkip)
}

func (o *spooledObserver) LoadStarting(run *results.Run) {
	if next, ok := o.next.(LoadObserver); ok {
		current := *run // the run goes on changing its record
		o.calls.Add(func() { next.LoadStarting(&current) })
	}
}

func (o *spooledObserver) reportSkip(n int) { o.next.Note(spool.DescribeSkipped(n)) }
func (o *spooledObserver) DirCreated(dir string) {
	if next, ok := o.next.(DirObserver); ok {
		o.calls.Add(func() { next.DirCreated(dir) })
	}
}

func (o *spooledObserver) BrokersQueried(state BrokerState) {
	if next, ok := o.next.(BrokerObserver); ok {
		o.calls.Add(func() { next.BrokersQueried(state) })
	}
}

// flush returns when the Observer has received all calls so far.
func (o *spooledObserver) flush() { o.calls.Flush() }
