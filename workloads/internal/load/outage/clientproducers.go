package outage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// maxSeriesGap is the longest time in which a producer may be served within one outage.
	maxSeriesGap = 5 * time.Second
	// maxSeries bounds the series of a producer that late results can still extend.
	maxSeries = 8
	// settleTime is how long after a fault an acknowledgement does not prove a current route, because a former master may
	// still accept sends.
	settleTime = time.Second
)

// failureSeries is a series of sends of one producer that failed or hung. Other sends may succeed in between, as long as some
// broker does not serve the producer: with two masters, every other send may fail for half a minute.
type failureSeries struct {
	ClientMark
	longestGap time.Duration // between two of its sends, if another send was acknowledged in between; otherwise 0
	updatedAt  time.Duration
}

// isContinuedBy reports whether a series that begins no earlier belongs to s.
func (s *failureSeries) isContinuedBy(next *failureSeries) bool {
	return next.AckedByAll <= s.Last && (s.Open || next.From-s.To <= maxSeriesGap)
}

func (s *failureSeries) append(next *failureSeries) {
	if next.Acked > s.Last {
		s.longestGap = max(s.longestGap, next.From-s.Last)
	}
	s.longestGap = max(s.longestGap, next.longestGap)
	s.updatedAt = max(s.updatedAt, next.updatedAt)
	s.extend(next.ClientMark)
}

// applyProducerMark replays a mark of a producer.
func (t *clientTracker) applyProducerMark(m ClientMark) {
	switch {
	case m.Kind == ClientServed:
		for _, f := range t.faultsDuring(span{m.To, m.To}) {
			if _, isKnown := f.producers[m.Client.Number]; !isKnown && m.To > f.at {
				f.producers[m.Client.Number] = clientOutage{}
			}
		}
	case m.Kind == SendsFailed, t.hasHung(m):
		t.addFailures(m)
		t.postponeRecovery(m)
	}
}

// postponeRecovery records failed or hung sends for each fault after which their producer may still have a stale route. The route
// is current once all of the producer's brokers have served it, so that later failures have another cause.
func (t *clientTracker) postponeRecovery(m ClientMark) {
	for _, f := range t.faults {
		over := f.onset.to - RecoveryQuietPeriod
		if m.AckedByAll < over+settleTime {
			f.servedAgain[m.Client.Number] = max(f.servedAgain[m.Client.Number], m.To)
		}
	}
}

// hasHung reports whether acknowledged sends have waited for too long. A wait below minLimit counts only if it began with a
// fault, so that a short freeze is an outage, and a hiccup of the target some seconds later is none.
func (t *clientTracker) hasHung(m ClientMark) bool {
	if len(t.faults) == 0 {
		return false
	}

	last := t.faults[len(t.faults)-1]
	limit := minLimit
	if last.onset.from <= m.From && m.From <= last.at+handoffTime {
		limit = minSendWait
	}
	return t.stalls.readyTime(span{m.From, m.From + m.Wait}) >= max(limit, limitFactor*last.usualWait)
}

// addFailures adds a mark to the series of its producer. Timeouts arrive after the failures of later sends, so a mark may
// belong anywhere, and may connect two series.
func (t *clientTracker) addFailures(m ClientMark) {
	all := append(t.failures[m.Client.Number], failureSeries{ClientMark: m, updatedAt: t.now})
	slices.SortStableFunc(all, func(a, b failureSeries) int { return cmp.Compare(a.From, b.From) })

	joined := all[:1]
	for _, next := range all[1:] {
		if last := &joined[len(joined)-1]; last.isContinuedBy(&next) {
			last.append(&next)
		} else {
			joined = append(joined, next)
		}
	}

	if len(joined) > maxSeries {
		for _, f := range t.faultsDuring(span{joined[0].From, joined[0].To}) {
			t.chargeSeries(f, &joined[0], never)
		}
		joined = slices.Delete(joined, 0, 1)
	}
	t.failures[m.Client.Number] = joined
}

// chargeSeries records what a series means for a fault. lastCall is the last call of the run, or never.
func (t *clientTracker) chargeSeries(f *faultEffects, s *failureSeries, lastCall time.Duration) {
	producer := s.Client.Number
	extent := span{s.From / Tick * Tick, s.To / Tick * Tick}
	extent.to = max(extent.to, extent.from+Tick)

	if !slices.ContainsFunc(t.causesOf(extent), func(cause *faultEffects) bool { return cause.at == f.at }) {
		if extent.from < f.at && f.at < extent.to {
			f.excluded[producer] = true
		}
		return
	}

	// A send that timed out while its generator was stalled says nothing about the target.
	ready := t.stalls.readyTime(extent)
	if ready < extent.length() && ready < minLimit {
		return
	}

	// If the load has ended in what may be another gap, the end of the series was not observed.
	endedWithLoad := s.longestGap > 0 && lastCall-s.Last <= s.longestGap
	o := clientOutage{
		span:       t.stalls.trimHeld(extent, false),
		resumed:    s.Resumed / Tick * Tick,
		resolution: max(Tick, (s.Resumed-s.Last)/Tick*Tick),
		open:       s.Open || endedWithLoad,
		isTotal:    s.longestGap == 0,
	}

	switch worst := f.producers[producer]; {
	case o.isRelapseOf(worst):
		f.producers[producer] = worst.joinRelapse(o)
	case o.isWorse(worst):
		f.producers[producer] = o
	}
}

// isRelapseOf reports whether a producer was served so briefly between an earlier outage and o that it had not recovered. A new
// master may acknowledge a few sends, and then stall under those that have piled up. Scattered errors are too short to count.
func (o clientOutage) isRelapseOf(earlier clientOutage) bool {
	shorter := min(o.length(), earlier.length())
	isLater := o.from > earlier.from && o.to > earlier.to
	return isLater && shorter >= minSendWait && o.from-earlier.to < min(shorter, minLimit)
}

// joinRelapse returns the outage from the start of o to the end of its relapse. The longer part decides whether it is total.
func (o clientOutage) joinRelapse(relapse clientOutage) clientOutage {
	joined := relapse
	joined.from = o.from
	if o.length() > relapse.length() {
		joined.isTotal = o.isTotal
	}
	return joined
}

// producerOutages returns the worst outage of each producer that sent during a fault, as far as it is known.
func (d *Detector) producerOutages(f *faultEffects) map[int]clientOutage {
	// The series that are not retired may still change, so they are charged to a copy.
	known := *f
	known.producers = maps.Clone(f.producers)
	known.excluded = maps.Clone(f.excluded)

	lastCall := never
	if d.clients.now == never {
		lastCall = d.lastCall
	}

	for _, series := range d.clients.failures {
		for i := range series {
			d.clients.chargeSeries(&known, &series[i], lastCall)
		}
	}

	maps.DeleteFunc(known.producers, func(producer int, o clientOutage) bool { return known.excluded[producer] && o.length() == 0 })
	return known.producers
}

// awaitsProducers reports whether a producer is still in a series that a fault has begun.
func (t *clientTracker) awaitsProducers(f *faultEffects) bool {
	for _, series := range t.failures {
		last := &series[len(series)-1]
		maxSilence := 2 * last.longestGap
		if last.Open {
			maxSilence = maxRequestGap
		}

		if t.now-last.updatedAt < maxSilence && slices.Contains(t.causesOf(span{last.From, last.To}), f) {
			return true
		}
	}
	return false
}
