// Package search finds, within one run, the highest rate that a cluster and its consumers sustain.
//
// It relies on one fact about queues: while messages wait, whatever they wait for works at its limit. A short overload
// therefore measures that limit directly, whether it is a rate limit, a link, a single broker or a consumer group. The search
// goes through these stages:
//
//  1. The rate doubles from step to step, until a condition is missed. An overload ends its step as soon as it is certain
//     (queue.go), and is followed by a pause in which the queues empty.
//  2. The rate rises again from that estimate, in small strides that grow. This is repeated until two estimates agree, so that
//     a single stall does not pass for the limit.
//  3. A rate just below the estimate is held. It follows an overload at once, so any burst allowance is still used up. If it
//     is not sustained, a lower rate is held.
//  4. The thresholds of quieter phases are tried at their own shares of that rate, unless a step has already met them.
//
// The service of an application is a queue too; service.go has the rules in which it differs.
//
// The package reads no clock and does no I/O: it steers and observes the run through Load, from one goroutine.
package search

import (
	"math"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// Load is the run that a search steers. Phases are those of workloads.Plan.Searching, and times count from the start of the load.
type Load interface {
	// Begin ends the current phase, and begins a later one at a rate in messages per second.
	Begin(phase string, rate float64)
	// Read waits until a time, and returns the state of the run. ok is false if the run has stopped.
	Read(at time.Duration) (r Reading, ok bool)
	// Evaluate returns the result of a threshold for the messages of a phase that have been completed so far.
	Evaluate(phase string, t workloads.Threshold) results.Threshold
	// Lateness returns how late the generators have been in a phase.
	Lateness(phase string) results.Latency
	// Announce is called for each step that has ended.
	Announce(results.SearchStep)
	// Abort stops the run.
	Abort(cause i18n.Message)
}

const (
	maxRises = 6
	// holdMargin is how far below the estimate the first hold is, as a share of the tolerance. With random arrivals, a queue
	// that is served at exactly their rate grows without bound.
	holdMargin = 0.6
	// retreatGrowth is how much further each failed hold lowers the rate than the one before.
	retreatGrowth = 1.5
	// The rate at most doubles from one step to the next, and falls at most to a quarter.
	maxStrideUp, maxStrideDown = 1, 3
)

// searcher is one search.
type searcher struct {
	*workloads.Search
	*stepper
}

// goal is what one part of a search looks for: the highest rate up to max that meets some thresholds.
type goal struct {
	thresholds []workloads.Threshold
	max        float64
	reserved   time.Duration // of the search's time, for the hold that follows
}

// estimate is a rate that is thought to meet a goal, or 0 if none does. miss is nil if no higher rate was seen to miss it.
type estimate struct {
	rate float64
	miss *results.Miss
}

// Run carries out the search of a plan, and returns when its last phase before the drain may end.
func Run(plan *workloads.Plan, load Load) *results.Search {
	s := &searcher{Search: plan.Search, stepper: newStepper(plan, load)}
	s.warmUp()

	sustained := s.goalAt(1, s.Max)
	sustained.reserved = s.Hold / 2
	found, held := s.holdHighest(sustained, s.locate(sustained, s.rise(sustained, s.Start, maxStrideUp)))
	if held > 0 {
		found = s.meetQuieterPhases(s.preferOverload(found))
	}

	result := &results.Search{End: s.describeEnd(found, held), Miss: found.miss, Steps: s.steps, LastRate: s.lastRate}
	if held > 0 && found.rate > 0 {
		result.Rate = found.rate
		result.HeldMillis = held.Milliseconds()
	}

	// Consumers that are the limit have already shown how fast they are.
	areConsumersLimit := found.miss != nil && found.miss.Kind == results.MissBacklog
	if result.Rate > 0 && s.Backlog > 0 && !areConsumersLimit {
		s.drainBacklog(result.Rate)
	}
	return result
}

func (s *searcher) describeEnd(found estimate, held time.Duration) results.SearchEnd {
	switch {
	case s.isStopped:
		return results.SearchStopped
	case found.rate == 0:
		return results.SearchNone
	case held > 0 && found.miss != nil:
		return results.SearchFound
	case held > 0 && found.rate == s.Max:
		return results.SearchMaxRate
	}
	return results.SearchOutOfTime
}

// goalAt returns the goal of the conditions with a share.
func (s *searcher) goalAt(share, maxRate float64) goal {
	g := goal{max: maxRate}
	for _, c := range s.Conditions {
		if c.Share == share {
			g.thresholds = append(g.thresholds, c.Threshold)
		}
	}
	return g
}

// hasTimeFor reports whether another step can begin, and leave some time after it.
func (s *searcher) hasTimeFor(later time.Duration) bool {
	// A step may be repeated, and the last one is needed for a hold.
	return !s.isStopped && len(s.steps)+2 < workloads.MaxSteps && s.now()+later < s.Time
}

// rise raises the rate until a step misses the goal. Each stride is twice as long as the one before.
func (s *searcher) rise(g goal, from, stride float64) estimate {
	met := 0.0
	for rate := min(roundRate(from), g.max); ; {
		miss := s.try(g.thresholds, rate)
		switch {
		case miss != nil && miss.IsOverload():
			return s.estimateFrom(miss)
		case miss != nil && met > 0:
			return estimate{rate: met, miss: miss}
		case miss != nil:
			return s.descend(g, miss, stride)
		case rate == g.max || !s.hasTimeFor(g.reserved):
			return estimate{rate: rate}
		}

		met = rate
		rate = min(roundRate(rate*(1+stride)), g.max)
		stride = min(2*stride, maxStrideUp)
	}
}

// descend lowers the rate of a miss until a step meets the goal.
func (s *searcher) descend(g goal, miss *results.Miss, stride float64) estimate {
	for miss.Rate > s.Min {
		rate := max(roundRate(miss.Rate/(1+stride)), s.Min)
		if !s.hasTimeFor(0) {
			return estimate{rate: rate, miss: miss}
		}

		next := s.try(g.thresholds, rate)
		switch {
		case next == nil:
			return estimate{rate: rate, miss: miss}
		case next.IsOverload():
			return s.estimateFrom(next)
		}

		miss = next
		stride = min(2*stride, maxStrideDown)
	}
	return estimate{miss: miss}
}

// estimateFrom returns the estimate that an overload gives. One that was worse than a rate can explain only lowers the rate by
// a bounded factor, because its cause may have passed.
func (s *searcher) estimateFrom(overload *results.Miss) estimate {
	const maxFall = 16
	if overload.Rate <= s.Min*(1+s.Tolerance) {
		return estimate{miss: overload}
	}
	return estimate{rate: max(overload.Throughput, overload.Rate/maxFall, s.Min), miss: overload}
}

// locate rises from an estimate again and again, until the next one agrees with it.
func (s *searcher) locate(g goal, last estimate) estimate {
	for range maxRises {
		if last.miss == nil || last.rate == 0 || !s.hasTimeFor(2*g.reserved) {
			break
		}

		// A short step does not show a slight overload of a service.
		stride := s.Tolerance
		isOfService := last.miss.OfService && last.miss.IsOverload()
		if isOfService {
			stride = serviceStride
		}

		next := s.rise(g, last.rate*(1+stride), stride)
		isTooClose := isOfService && g.max < last.rate*(1+stride)
		isCutShort := next.miss == nil && (next.rate < g.max || isTooClose)
		if isCutShort {
			break
		}

		// One stride up from the last estimate is no agreement, however it was rounded.
		if math.Abs(next.rate/last.rate-1) < 0.8*s.Tolerance {
			next.rate = min(next.rate, last.rate)
			return next
		}
		last = next
	}
	return last
}

// holdHighest holds rates from an estimate downwards, until one is sustained. It returns that rate, and for how long it was
// held. That time is 0 if the search has run out of time or rates.
func (s *searcher) holdHighest(g goal, next estimate) (_ estimate, held time.Duration) {
	next = s.addMargin(next)

	for retreat := s.Tolerance; next.rate > 0 && !s.isStopped; retreat = min(retreatGrowth*retreat, 0.5) {
		if next.miss != nil && next.rate < s.Target && s.Target < next.miss.UpperBound() {
			next.rate = s.Target // a lower rate would leave the question open
		}

		length := s.holdLength(next)
		miss := s.hold(g.thresholds, next.rate, length)
		if (s.mayBeHiccup(miss, length) || s.mayBeStall(miss)) && s.hasTimeFor(length/2) {
			length = s.holdLength(next)
			miss = s.hold(g.thresholds, next.rate, length)
		}

		if miss == nil && !s.isStopped {
			return next, length
		}
		if miss == nil || !s.hasTimeFor(0) {
			return estimate{rate: next.rate, miss: miss}, 0
		}

		next = s.retreatFrom(g, miss, retreat)
	}
	return next, 0
}

// holdLength returns for how long an estimate is held, if the hold begins now.
func (s *searcher) holdLength(e estimate) time.Duration {
	length := s.Hold
	if e.miss == nil { // no overload has used up a burst allowance, so only time can
		length *= 2
	}
	return max(s.Hold/4, min(length, s.Time-s.now()))
}

// mayBeHiccup reports whether the latest hold has missed a threshold so early that one brief stall can explain it. The whole
// hold might have absorbed that stall.
func (s *searcher) mayBeHiccup(miss *results.Miss, planned time.Duration) bool {
	return miss != nil && !miss.IsOverload() && s.steps[len(s.steps)-1].Millis < planned.Milliseconds()/2
}

// retreatFrom returns the rate to hold after a hold has failed.
func (s *searcher) retreatFrom(g goal, miss *results.Miss, retreat float64) estimate {
	lower := estimate{rate: max(roundRate(miss.Rate*(1-retreat)), s.Min), miss: miss}
	switch {
	case miss.Rate <= s.Min:
		return estimate{miss: miss}
	case !miss.IsOverload() || miss.Throughput >= lower.rate:
		return lower
	}

	// The limit has fallen, as it does when a burst allowance or the page cache is used up.
	g.max = lower.rate
	fallen := s.locate(g, s.estimateFrom(miss))
	if fallen.miss == nil {
		return lower
	}
	return s.addMargin(fallen)
}

func (s *searcher) addMargin(e estimate) estimate {
	if e.miss != nil && e.rate > 0 {
		e.rate = max(roundRate(e.rate*(1-holdMargin*s.Tolerance)), s.Min)
	}
	return e
}

// preferOverload keeps a hiccup of the generator from passing for the limit, if an overload has shown the limit to be close.
func (s *searcher) preferOverload(found estimate) estimate {
	if found.miss == nil || found.miss.Kind != results.MissGenerator {
		return found
	}

	for _, step := range slices.Backward(s.steps) {
		if miss := step.Miss; miss != nil && miss.IsOverload() && miss.Throughput <= found.rate*(1+4*s.Tolerance) {
			return estimate{rate: found.rate, miss: miss}
		}
	}
	return found
}

// meetQuieterPhases lowers a sustained rate until the thresholds of the quieter phases hold at their shares of it.
func (s *searcher) meetQuieterPhases(found estimate) estimate {
	var shares []float64
	for _, c := range s.Conditions {
		if c.Share < 1 && !slices.Contains(shares, c.Share) {
			shares = append(shares, c.Share)
		}
	}

	for _, share := range shares {
		if found.rate == 0 || !s.hasTimeFor(0) { // the run that confirms the result has these thresholds too
			break
		}

		g := s.goalAt(share, max(roundRate(found.rate*share), s.Min))
		if s.hasMet(g.thresholds, g.max) {
			continue
		}

		if quiet := s.locate(g, s.rise(g, g.max, s.Tolerance)); quiet.miss != nil {
			quiet = s.addMargin(quiet)
			found = estimate{rate: min(found.rate, roundRate(quiet.rate/share)), miss: quiet.miss}
		}
	}
	return found
}

// roundRate keeps the digits that reports show.
func roundRate(rate float64) float64 { return i18n.Round3(rate) }
