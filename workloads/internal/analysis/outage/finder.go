// Package outage finds the gaps and the outages in a history, by definitions 1 to 3 of
// docs/concepts/definitions.md. It has no rule that is not on that page.
//
// A Finder keeps the spans that can matter (this file). gaps.go turns them into gaps, outages.go joins
// those into outages, and faults.go divides an outage among the steps of a failover.
package outage

import (
	"maps"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	// reorderWindow is how long after its end a span is kept although it does not count, because an
	// event that explains it may be noticed late. It exceeds the interval and the timeout of any poll.
	reorderWindow = 30 * time.Second
	// maxKept bounds the memory of a Finder to about 300 MB. Beyond it, the outages are unknown.
	maxKept = 1_000_000
)

// Finder reads a history as a stream. Its memory grows with the paths and the gaps, and not with time.
type Finder struct {
	setup    *history.Setup
	now      time.Duration
	isCapped bool

	events   history.Events
	probes   []*history.Probes
	served   map[history.Path]period
	handlers handlers
	// rejecting has, by broker, the series of intervals in which all sends failed. The last may go on.
	rejecting map[string][]failureSeries

	// recent has the Waiting and Failing spans of the reordering window, and settled the older ones
	// that have a gap. A span is in only one of them.
	recent, settled map[spanKey]*history.Span
	nextSettling    time.Duration
}

type spanKey struct {
	history.Path
	lastProgress time.Duration
}

type failureSeries struct {
	period
	failed   int64
	hasEnded bool
}

// NewFinder returns a finder for the history that begins with a setup.
func NewFinder(setup *history.Setup) *Finder {
	return &Finder{
		setup:     setup,
		served:    map[history.Path]period{},
		handlers:  newHandlers(len(setup.Subscribers)),
		rejecting: map[string][]failureSeries{},
		recent:    map[spanKey]*history.Span{},
		settled:   map[spanKey]*history.Span{},
	}
}

// Add reads the next entry.
func (f *Finder) Add(entry *history.Entry) {
	if entry.Probes != nil {
		f.probes = append(f.probes, entry.Probes)
	}

	f.isCapped = f.isCapped || entry.IsCapped || len(f.recent)+len(f.settled)+f.handlers.size() > maxKept
	if f.isCapped {
		return
	}

	f.now = max(f.now, entry.At)
	if entry.Event != nil {
		f.events.Add(*entry.Event)
	}
	if entry.Sends != nil {
		f.addSends(entry.Sends)
	}

	for _, span := range entry.Spans {
		switch span.State {
		case history.Served:
			f.served[span.Path] = period{span.From, span.To}
		case history.Waiting, history.Failing:
			key := spanKey{span.Path, span.LastProgress}
			delete(f.settled, key)
			f.recent[key] = &span
		default:
			f.handlers.add(&span)
		}
	}

	if f.now >= f.nextSettling {
		f.settle()
		f.nextSettling = f.now + reorderWindow
	}
}

// settle empties the reordering window. A span that it drops is not lost if it grows later, because
// each report of a span is complete.
func (f *Finder) settle() {
	maps.DeleteFunc(f.recent, func(key spanKey, span *history.Span) bool {
		isOld := span.To < f.now-reorderWindow
		if isOld && len(f.appendGaps(nil, span)) > 0 {
			f.settled[key] = span
		}
		return isOld
	})
}

// addSends continues the series of failures of each broker, and of all brokers together ("").
func (f *Finder) addSends(interval *history.Interval) {
	byBroker := map[string]history.SendCount{}
	for _, sends := range interval.Sends {
		for _, broker := range []string{sends.Broker, ""} {
			sum := byBroker[broker]
			sum.Add(sends.SendCount)
			byBroker[broker] = sum
		}
	}
	delete(byBroker, results.Unattributed)

	for broker, sends := range byBroker {
		all := f.rejecting[broker]
		last := len(all) - 1
		goesOn := last >= 0 && !all[last].hasEnded
		hasAck := sends.Successes() > sends.OneWay

		switch {
		case hasAck && goesOn && all[last].failed < minBrokerFailures:
			f.rejecting[broker] = all[:last]
		case hasAck && goesOn:
			all[last].hasEnded = true
		case hasAck || sends.Failed == 0:
		case goesOn:
			all[last].to = interval.To
			all[last].failed += sends.Failed
		default:
			f.rejecting[broker] = append(all, failureSeries{period: period{interval.From, interval.To}, failed: sends.Failed})
		}
	}
}
