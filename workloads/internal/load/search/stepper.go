package search

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

const (
	// maxPollInterval is the resolution of the times at which a queue forms and empties.
	maxPollInterval = 100 * time.Millisecond
	// A step at a low rate is prolonged until it has minMessages, but at most by maxProlongation.
	minMessages     = 20
	maxProlongation = 5
	// minSample is the number of messages from which the throughput of a group is known to a few percent.
	minSample = 2000
	// rejectionWindow is for how long the share of failed sends is measured. Rate limits usually count by the second.
	rejectionWindow = time.Second
)

// stepper carries out the phases of a search, and records its steps.
type stepper struct {
	load     Load
	plan     *workloads.Plan
	monitor  *monitor
	interval time.Duration // between two readings

	steps     []results.SearchStep
	isStopped bool

	// These describe the latest phase with arrivals.
	loadBegan time.Duration
	lastRate  float64
}

func newStepper(plan *workloads.Plan, load Load) *stepper {
	s := &stepper{
		load:     load,
		plan:     plan,
		monitor:  newMonitor(plan.AllowedErrorRate()),
		interval: min(maxPollInterval, plan.Search.Step/4),
	}
	s.readAt(0)
	return s
}

// now returns the time of the latest reading.
func (s *stepper) now() time.Duration { return s.monitor.latest().At }

// read takes the next reading. It returns false if the run has stopped.
func (s *stepper) read() bool { return s.readAt(s.now().Truncate(s.interval) + s.interval) }

func (s *stepper) readAt(at time.Duration) bool {
	reading, ok := s.load.Read(at)
	if !ok || s.isStopped {
		s.isStopped = true
		return false
	}
	s.monitor.add(reading)
	s.stopIfHung()
	return !s.isStopped
}

// beginLoad begins a phase with arrivals, unless the run has stopped.
func (s *stepper) beginLoad(phase string, rate float64) {
	if !s.isStopped {
		s.loadBegan = s.now()
		s.lastRate = rate
		s.load.Begin(phase, rate)
	}
}

// readUntil takes readings until a condition holds, a time has passed, or the run has stopped.
func (s *stepper) readUntil(timeout time.Duration, holds func() bool) {
	deadline := s.now() + timeout
	for s.read() {
		if holds() || s.now() >= deadline {
			return
		}
	}
}

func never() bool { return false }

// warmUp lets the clients connect, or recover from the fault, and learns how long messages wait when nothing is overloaded.
func (s *stepper) warmUp() {
	search := s.plan.Search
	length := 3 * search.Step / 2
	timeout := length
	if search.Killed != "" {
		timeout = search.Time / 3
		s.readUntil(timeout, func() bool { return s.monitor.latest().Faults > 0 })
	}

	began := s.now()
	s.beginLoad(workloads.WarmUpPhase, search.Start)
	s.readUntil(timeout, func() bool {
		return s.now()-began >= length && s.monitor.resultsSince(s.now()-length).Failed == 0
	})

	ended := s.now()
	s.pause(0)
	s.checkAnswers()
	s.monitor.learnCalm(began, ended)
}

// pause stops the arrivals after a step, until nothing waits any more.
func (s *stepper) pause(step int) {
	s.load.Begin(workloads.PausePhase(step), 0)
	s.awaitEmptyQueues(s.plan.Search.Time)
}

// awaitEmptyQueues gives up some time after the end of the search, so that the result of the last step is still known.
func (s *stepper) awaitEmptyQueues(end time.Duration) {
	began := s.now()
	timeout := max(end-began, s.plan.Search.Hold/4)
	s.readUntil(timeout, func() bool { return s.monitor.hasSettled(began) })
	s.monitor.ignoreStuck(began)
}

// try runs a short step, and returns nil if it met the thresholds. A brief stall can make so short a step miss a threshold, so
// such a step is repeated once.
func (s *stepper) try(thresholds []workloads.Threshold, rate float64) *results.Miss {
	length := s.plan.Search.Step
	length = max(length, min(maxProlongation*length, time.Duration(minMessages/rate*float64(time.Second))))
	length += 2 * s.monitor.longestHandlerTime() // to occupy a service's threads, and to finish a message that had to wait
	step := trial{thresholds: thresholds, rate: rate, length: length, firstCheck: length}

	miss := s.runStep(step)
	if (miss != nil && !miss.IsOverload()) || s.mayBeStall(miss) {
		return s.runStep(step)
	}
	return miss
}

// hold runs a long step, and returns nil if it met the thresholds.
func (s *stepper) hold(thresholds []workloads.Threshold, rate float64, length time.Duration) *results.Miss {
	return s.runStep(trial{thresholds: thresholds, rate: rate, length: length, firstCheck: length / 5, isHold: true})
}

// trial describes a step.
type trial struct {
	thresholds []workloads.Threshold
	rate       float64
	length     time.Duration
	firstCheck time.Duration // from when a missed threshold ends the step
	isHold     bool
}

// runStep returns nil if the step met its conditions, or if the run has stopped.
func (s *stepper) runStep(t trial) *results.Miss {
	number := len(s.steps) + 1
	phase := workloads.StepPhase(number)
	began := s.now()

	s.beginLoad(phase, t.rate)
	miss, period := s.watchStep(phase, t)
	ended := s.now()
	if s.isStopped {
		return nil
	}

	// Only a short step that has met its conditions is followed by a higher rate. The
	// backlog of a service would count against that rate.
	if miss != nil || t.isHold || s.monitor.hasService() {
		s.pause(number)
	}

	if miss == nil {
		s.monitor.learnCalm(began, began+t.length)
	} else {
		miss.Rate = t.rate
		miss.Phase = phase
	}
	if period != nil {
		throughput, length := s.monitor.measure(period)
		miss.Throughput = min(t.rate, throughput)
		miss.OverloadMillis = length.Milliseconds()
	}
	if miss != nil && miss.Kind == results.MissPendingSends {
		s.awaitAbandonedSends(began, miss.Throughput)
	}

	step := results.SearchStep{
		Phase:      phase,
		Rate:       t.rate,
		FromMillis: began.Milliseconds(),
		Millis:     (ended - began).Milliseconds(),
		Hold:       t.isHold,
		Miss:       miss,
	}
	s.steps = append(s.steps, step)
	s.load.Announce(step)
	return miss
}

// watchStep returns when a step has missed a condition or has lasted long enough. An overload comes with its busy period.
func (s *stepper) watchStep(phase string, t trial) (*results.Miss, *busyPeriod) {
	began := s.now()
	nextCheck := t.firstCheck

	for s.read() {
		if miss, period := s.findOverload(began); miss != nil {
			return miss, period
		}

		// The offsets of a watched group show its backlog only some seconds later. If they stop doing so, no step can be judged.
		q := s.monitor.leastKnown()
		if s.now()-q.latest().At > maxSilence {
			s.abort(i18n.Coded("search.unread", "the offsets of consumer group %s could not be read for %s", q.group, maxSilence))
			return nil, nil
		}

		known := q.latest().At - began
		if known < nextCheck {
			continue
		}

		// A step in which no send has ended yet has shown nothing.
		isEmpty := s.monitor.resultsSince(began).Ended == 0 && known < maxProlongation*t.length
		isLast := known >= t.length && !isEmpty
		if miss := s.checkThresholds(phase, t, isLast); miss != nil || isLast {
			return s.explainByOverload(miss, began)
		}
		nextCheck = min(t.length, nextCheck+s.plan.Search.Step)
	}
	return nil, nil
}

// findOverload returns nil unless the step that began at a time overloads something.
func (s *stepper) findOverload(began time.Duration) (*results.Miss, *busyPeriod) {
	if miss, period := s.monitor.findGrowingQueue(began); miss != nil {
		if miss.OfService && !s.keepsGrowing(period, began) {
			return nil, nil
		}
		if miss.Kind == results.MissBacklog && !miss.OfService && !s.staysBusy(period.queue) {
			return nil, nil
		}
		return miss, period
	}
	if !s.monitor.areSendsFailing(began) {
		return nil, nil
	}

	// Rejected sends leave no queue whose drain would show the limit, so the overload has to go on for a moment.
	var miss *results.Miss
	var period *busyPeriod
	from := s.now()
	s.readUntil(rejectionWindow-s.interval/2, func() bool {
		miss, period = s.monitor.findGrowingQueue(began)
		return miss != nil
	})
	if miss != nil {
		return miss, period
	}

	sends := s.monitor.resultsSince(max(began, from-rejectionWindow))
	miss = &results.Miss{Kind: results.MissFailedSends, FailedShare: sends.failedShare()}
	return miss, &busyPeriod{from: from, to: s.now()}
}

// staysBusy lets the overload of a group go on until it has had minSample messages, and reports whether it has lasted. Among
// a few messages, one member may get far more than its share by chance, and the group would seem slower than it is.
func (s *stepper) staysBusy(q *queue) bool {
	first, _ := q.findBusyPeriod(q.latest().At, q.latest().At)
	isDecided := func() bool { return q.latest().Arrived-first.Arrived >= minSample || !q.isBusy(q.latest()) }

	if !isDecided() {
		s.readUntil(maxProlongation*s.plan.Search.Step, isDecided)
	}
	return q.isBusy(q.latest())
}

// awaitAbandonedSends waits for as long as the cluster needs for the sends that have failed in an overload. A send that has timed
// out is no longer pending, but may still be in a broker's queue, where it would delay the next step.
func (s *stepper) awaitAbandonedSends(since time.Duration, throughput float64) {
	if failed := s.monitor.resultsSince(since).Failed; failed > 0 {
		seconds := min(float64(failed)/throughput, s.plan.Search.Hold.Seconds()/3)
		s.readUntil(time.Duration(seconds*float64(time.Second)), never)
	}
}

// checkThresholds returns the first threshold that a step has missed so far. Latencies include the lateness of the generator,
// which is therefore blamed if it has used up half of a limit.
func (s *stepper) checkThresholds(phase string, t trial, isLast bool) *results.Miss {
	lateness := s.load.Lateness(phase)
	exceeds := func(micros *int64, limit float64) bool { return micros != nil && limit > 0 && float64(*micros) > limit }

	// A run must be punctual at its 99th percentile. In a short step, that would be decided by one hiccup.
	allowed := float64(s.plan.Limits.LatenessP99.Microseconds())
	if exceeds(lateness.P50, allowed) || (t.isHold && isLast && exceeds(lateness.P99, allowed)) {
		return &results.Miss{Kind: results.MissGenerator}
	}

	for _, threshold := range t.thresholds {
		// A trend needs the whole of a long step.
		if threshold.Metric == results.MetricLagGrowth && !(t.isHold && isLast) {
			continue
		}

		switch result := s.load.Evaluate(phase, threshold); {
		case result.State() != results.Refuted:
		case threshold.Unit == "us" && exceeds(lateness.P99, threshold.Value/2):
			return &results.Miss{Kind: results.MissGenerator}
		default:
			return &results.Miss{Kind: results.MissThreshold, Threshold: &result, OfService: s.plan.IsAboutService(threshold)}
		}
	}
	return nil
}

// hasMet reports whether a step at a rate, or at a higher one, has met some thresholds.
func (s *stepper) hasMet(thresholds []workloads.Threshold, rate float64) bool {
	return slices.ContainsFunc(s.steps, func(step results.SearchStep) bool {
		isUnproven := func(t workloads.Threshold) bool { return !s.load.Evaluate(step.Phase, t).Passed }
		return step.Miss == nil && step.Rate >= rate && !slices.ContainsFunc(thresholds, isUnproven)
	})
}

// drainBacklog builds up a backlog while the consumers are away, and lets them catch up.
func (s *stepper) drainBacklog(rate float64) {
	length := s.plan.Search.Backlog
	s.beginLoad(workloads.BacklogPhase, rate)
	s.readUntil(length, never)

	s.load.Begin(workloads.CatchUpPhase, 0)
	s.awaitEmptyQueues(s.now() + 2*length)
}
