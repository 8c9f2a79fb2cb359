package outage

import (
	"slices"
	"time"

	"rmqbench/workloads/internal/history"
)

const (
	// stallLimit separates a stall from latency. A RocketMQ broker draws the same line: it calls
	// itself busy when a write has taken osPageCacheBusyTimeOutMills, which is 1000.
	stallLimit = time.Second
	// timerStallLimit adds two ticks of a broker's timer (timerPrecisionMs is 1000), because the broker
	// rounds the due time to one, and dequeues the message in the next.
	timerStallLimit = stallLimit + 2*time.Second

	// Fewer failures in a row are scattered errors. If a third of all sends fail at random, 10 in a row
	// occur once in 90,000 sends. Those of a broker must also fill whole intervals, so fewer suffice.
	minPathFailures   = 10
	minBrokerFailures = 5
)

// gap is a period in which a path has work and makes no progress.
type gap struct {
	period
	span   *history.Span
	isOpen bool // the client was still not served when it was last observed
}

// gapOf returns the time in which the path of a span had work.
func (f *Finder) gapOf(span *history.Span) gap {
	whole := gap{period: period{span.From, span.To}, span: span}
	switch {
	case span.Consumes:
		whole.isOpen = span.To == history.Never
		if whole.isOpen {
			whole.to = f.now
		}
	case span.NextProgress == history.Never:
		// A producer that has gone on with other brokers no longer uses the path.
		whole.isOpen = span.LastAck-span.To < stallLimit
	case span.Resumed-span.To < stallLimit:
		// The producer has kept trying, so it had work until it was served.
		whole.to = span.NextProgress
	}
	return whole
}

// appendGaps appends the gaps of a span that count to out.
func (f *Finder) appendGaps(out []gap, span *history.Span) []gap {
	whole := f.gapOf(span)
	followsFault, isAtFault := f.relateToFaults(whole)
	limit := f.limitOf(span.Path)
	switch {
	case isAtFault && span.Failed > 0:
		limit = time.Millisecond // the unit of the results
	case isAtFault && limit == stallLimit:
		limit = history.Resolution
	case whole.length() < limit, !followsFault && f.isScattered(span):
		return out
	}

	// A client that is not ready has no work. A long absence ends the gap, and another may follow it. A
	// brief one only does not count towards the limit, or it would cut a real outage into harmless pieces.
	// The same holds for a stall of the generator with a gap on both sides.
	rest := whole
	var unready time.Duration
	for _, absence := range f.handlers.unready(span.Path, whole.period) {
		before := gap{period: period{rest.from, absence.from}, span: span}
		countsSoFar := before.length()-unready >= limit
		goesOn := countsSoFar && f.handlers.isStall(absence) && rest.to-absence.to >= stallLimit
		if absence.length() < stallLimit || goesOn {
			unready += absence.within(rest.period).length()
			continue
		}

		if countsSoFar {
			out = append(out, before)
		}
		rest.from = absence.to
		unready = 0
		limit = f.limitOf(span.Path)
	}

	if rest.length()-unready >= limit {
		out = append(out, rest)
	}
	return out
}

func (f *Finder) limitOf(path history.Path) time.Duration {
	if path.Consumes && f.setup.Subscribers[path.Client].ReadsHeldBack {
		return timerStallLimit
	}
	return stallLimit
}

// relateToFaults reports whether the path of a gap has made no progress since something happened to its
// broker. The gap is at that fault if it also began within the stall limit. A node may take a while to
// stop, so a series of failures is at a fault for as long as that lasts.
func (f *Finder) relateToFaults(g gap) (followsFault, isAtFault bool) {
	// Responses that were on their way may arrive just after a fault.
	silence := period{g.span.LastProgress - history.Resolution, g.to}

	for i := range f.events {
		event := &f.events[i]
		isOfBroker := event.Broker == "" || g.span.Broker == "" || event.Broker == g.span.Broker

		switch {
		case event.Kind == history.GroupStep, event.Kind == history.NewVersion, event.IsOffPath, !isOfBroker:
		case event.Kind == history.Unrouted && g.span.Failed == 0: // a read-only broker makes nobody wait
		case silence.overlaps(period{event.NotBefore, event.From}):
			followsFault = true
			isAtFault = isAtFault || g.from-event.From < stallLimit
		case g.span.Failed >= minPathFailures && g.overlaps(period{event.From, event.To}):
			isAtFault = true
		}
	}
	return followsFault, isAtFault
}

// isScattered reports whether a span is long only because a path that is seldom used has had a few errors.
func (f *Finder) isScattered(span *history.Span) bool {
	if span.Consumes || span.LongestWait >= stallLimit || span.Failed >= minPathFailures {
		return false
	}

	isDuringSpan := func(series failureSeries) bool {
		return series.failed >= minBrokerFailures && series.overlaps(period{span.From, span.To})
	}
	return !slices.ContainsFunc(f.rejecting[span.Broker], isDuringSpan) && !slices.ContainsFunc(f.rejecting[""], isDuringSpan)
}
