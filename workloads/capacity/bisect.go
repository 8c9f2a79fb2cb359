package capacity

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
)

// StepResult is the result of a step.
type StepResult string

// Translatable returns the outcome for a message.
func (o StepResult) Translatable() i18n.Message { return i18n.Phrase(string(o)) }

// The outcomes of a step.
const (
	Met     StepResult = "met"     // it met every threshold
	Missed  StepResult = "missed"  // it missed at least one threshold
	Invalid StepResult = "invalid" // not valid as a measurement: it says nothing about the target
	Short   StepResult = "short"   // too few samples to evaluate a threshold

	Inconclusive StepResult = "inconclusive" // a check is not proven, for another reason than too few samples
)

// Step is a run at one rate.
type Step struct {
	Rate   float64 `json:"rate"`   // messages per second
	Length float64 `json:"length"` // relative to the workload as written: 2 is twice as long
	Hold   bool    `json:"hold"`   // a longer run, to confirm the rate
}

// Result is a step with its outcome.
type Result struct {
	Step
	Outcome StepResult
	// Need is the length that a Short step should have had.
	Need float64
	// Violation means that a Missed step lost or damaged messages.
	Violation bool
}

// Options bound a search. Rates are in messages per second.
type Options struct {
	Start     float64 // the first rate
	Max       float64 // the highest rate to try
	Min       float64 // the lowest rate to try
	Grow      float64 // factor from a good rate to the next one, above 1
	Tolerance float64 // relative precision of the result, for example 0.05
	Hold      float64 // length of the hold run, relative to other steps
	MaxSteps  int     // including hold runs and repetitions
	// Length returns the length that a step at a rate needs to have enough samples for its percentiles. nil
	// means 1.
	Length func(rate float64) float64
}

// maxStepLength is the greatest length of a step, relative to the workload as written.
const maxStepLength = 1000

// End says why a search is over.
type End string

// The ends of a search.
const (
	Running        End = ""             // it is not over
	Found          End = "found"        // a hold run confirmed the rate, and the next rate misses the thresholds
	MaxReached     End = "max"          // a hold run confirmed the highest rate allowed
	Unmeasurable   End = "unmeasurable" // a hold run confirmed the rate, and above it nothing can be measured
	None           End = "none"         // the lowest rate misses the thresholds
	NoneMeasurable End = "blind"        // nothing could be measured at any rate
	TooShort       End = "short"        // no step is long enough for a threshold
	OutOfSteps     End = "steps"        // the maximum number of steps was reached

	// Only Search.Run ends in these ways, after which a search can be resumed.
	OutOfTime   End = "time"        // the next step would have ended after Config.MaxTime
	Interrupted End = "interrupted" // the context was canceled
	Failed      End = "failed"      // a run could not be made, for example because the target did not start
)

// State is what a search knows after some steps.
type State struct {
	Rate         float64 // highest rate that met the thresholds; 0: none did
	Held         bool    // a hold run has confirmed Rate
	Missed       float64 // lowest rate above Rate that missed them; 0: none did
	Unmeasurable float64 // lowest rate above Rate that could not be measured; 0: none
	End          End
}

// ceiling returns the lowest rate that is missed or unmeasurable, or 0 if there is none.
func (s State) ceiling() float64 {
	if s.Missed == 0 || s.Unmeasurable == 0 {
		return max(s.Missed, s.Unmeasurable)
	}
	return min(s.Missed, s.Unmeasurable)
}

// Next returns the next step of a search, and its state after the steps in done, which must be in order. If the
// state has an End, there is no next step.
//
// From the first rate the search goes up by the factor Grow until a rate is bad, or down until one is good. It
// then bisects until the distance is within Tolerance, and confirms the highest good rate with a longer hold
// run. If that is bad, the search continues below it.
//
// A rate is good if it has more passes than misses, and bad if it has two more misses than passes. The rate
// that limits the result is tried once more, so that a single disturbance cannot end a search. An invalid step
// does not count against the target. It is repeated, and if it stays invalid, the rate is unmeasurable.
//
// An inconclusive step counts like a miss, so that it cannot help a rate more than a miss would. If no step really
// missed the rate, it is unmeasurable instead of bad. A single violation makes a rate bad.
func Next(o Options, done []Result) (Step, State) {
	s := bisection{Options: o, done: done}
	state := s.summarizeVerdicts()
	step, end := s.chooseStep(state)
	switch {
	case end != Running:
	case len(s.done) >= s.MaxSteps:
		end = OutOfSteps
	case step.Length > maxStepLength:
		end = TooShort
	}

	state.End = end
	if end != Running {
		return Step{}, state
	}
	return step, state
}

type bisection struct {
	Options
	done []Result
}

// chooseStep returns the next step, or the end.
func (s *bisection) chooseStep(state State) (Step, End) {
	// A rate is repeated until it has a verdict, before the search moves on.
	if n := len(s.done); n > 0 {
		if last := s.done[n-1].Step; s.verdictOf(last.Rate, last.Hold) == undecided {
			return s.stepAt(last.Rate, last.Hold), Running
		}
	}

	ceiling := state.ceiling()
	switch {
	case len(s.done) == 0:
		return s.stepAt(min(max(s.Start, s.Min), s.Max), false), Running
	case state.Rate == 0:
		return s.stepDown(ceiling, state)
	case ceiling == 0 && state.Rate < s.Max:
		return s.stepAt(min(s.roundRate(state.Rate*s.Grow), s.Max), false), Running
	case ceiling > state.Rate*(1+s.Tolerance):
		if middle := s.midpoint(state.Rate, ceiling); middle > 0 {
			return s.stepAt(middle, false), Running
		}
	}

	// The interval cannot be narrowed further. What remains is to confirm its two ends.
	switch {
	case !state.Held && ceiling > 0 && s.needsRecheck(ceiling):
		return s.stepAt(ceiling, false), Running
	case !state.Held:
		return s.stepAt(state.Rate, true), Running
	case ceiling == 0:
		return Step{}, MaxReached
	case ceiling == state.Missed:
		return Step{}, Found
	}

	return Step{}, Unmeasurable
}

// stepDown looks for any rate that meets the thresholds, with a growing divisor.
func (s *bisection) stepDown(ceiling float64, state State) (Step, End) {
	if ceiling <= s.Min {
		if state.Missed > 0 {
			return Step{}, None
		}
		return Step{}, NoneMeasurable
	}

	tried := map[float64]bool{}
	for _, r := range s.done {
		tried[r.Rate] = true
	}

	return s.stepAt(max(s.Min, s.roundRate(ceiling/math.Pow(2, float64(len(tried))))), false), Running
}

// midpoint returns the geometric mean of two rates, 0 if they are too close.
func (s *bisection) midpoint(low, high float64) float64 {
	middle := math.Sqrt(low * high)
	if r := s.roundRate(middle); r > low && r < high {
		return r
	}
	if middle > low && middle < high {
		return middle
	}
	return 0
}

// roundRate makes a rate easy to read, and changes it by much less than the tolerance.
func (s *bisection) roundRate(rate float64) float64 {
	digits := math.Ceil(-math.Log10(max(s.Tolerance, 1e-9))) + 1
	unit := math.Pow(10, math.Floor(math.Log10(rate))-digits+1)
	if unit >= 1 {
		return math.Round(rate/unit) * unit
	}
	return math.Round(rate*math.Round(1/unit)) / math.Round(1/unit)
}

// stepAt returns a step at a rate, with the length that earlier steps have shown to be
// needed.
func (s *bisection) stepAt(rate float64, hold bool) Step {
	length := 1.
	if s.Length != nil {
		length = max(length, s.Length(rate))
	}

	for _, r := range s.done {
		if r.Outcome == Short && r.Need > 0 { // a lower rate needs more time
			length = max(length, r.Need*r.Rate/rate)
		}
	}

	if hold {
		length *= max(1, s.Hold)
	}
	return Step{Rate: rate, Length: length, Hold: hold}
}

// verdict is what is known about a rate.
type verdict int

const (
	undecided verdict = iota
	good
	bad
	unmeasurable
)

const (
	missMargin      = 2 // this many more misses than passes make a rate bad
	maxInvalidTries = 2 // invalid tries after which a rate cannot be measured
	maxTries        = 7 // a rate that is still undecided after this many tries is at the limit
)

// verdictOf returns the verdict on a rate, either from its hold runs or from its other steps.
func (s *bisection) verdictOf(rate float64, hold bool) verdict {
	met, missed, invalid := s.countOutcomes(rate, hold)
	isOutvoted := missed-met >= missMargin || met+missed >= maxTries
	hasViolation := slices.ContainsFunc(s.done, func(r Result) bool { return r.Rate == rate && r.Violation })
	hasMiss := slices.ContainsFunc(s.done, func(r Result) bool { return r.Rate == rate && r.Outcome == Missed })

	switch {
	case hasViolation:
		return bad
	case met > missed:
		return good
	case isOutvoted && hasMiss:
		return bad
	case isOutvoted, invalid >= maxInvalidTries:
		return unmeasurable
	}
	return undecided
}

func (s *bisection) countOutcomes(rate float64, hold bool) (met, missed, invalid int) {
	for _, r := range s.done {
		if r.Rate != rate || r.Hold != hold {
			continue
		}

		switch r.Outcome {
		case Met:
			met++
		case Missed, Inconclusive:
			missed++
		case Invalid:
			invalid++
		}
	}

	return met, missed, invalid
}

// needsRecheck reports whether a rate was found bad or unmeasurable with only the minimum number of tries. A
// bad hold run is final.
func (s *bisection) needsRecheck(rate float64) bool {
	if s.verdictOf(rate, true) != undecided {
		return false
	}
	met, missed, invalid := s.countOutcomes(rate, false)
	return missed-met <= missMargin && met+missed < maxTries && invalid <= maxInvalidTries
}

// summarizeVerdicts summarizes the verdicts of all rates. Hold runs take precedence over other steps.
func (s *bisection) summarizeVerdicts() State {
	var state State
	met := map[float64]bool{} // good rates; true if a hold run confirmed it
	for _, r := range s.done {
		v := s.verdictOf(r.Rate, true)
		held := v != undecided
		if !held {
			v = s.verdictOf(r.Rate, false)
		}

		switch {
		case v == good:
			met[r.Rate] = held
		case v == bad && (state.Missed == 0 || r.Rate < state.Missed):
			state.Missed = r.Rate
		case v == unmeasurable && (state.Unmeasurable == 0 || r.Rate < state.Unmeasurable):
			state.Unmeasurable = r.Rate
		}
	}

	// A good rate above a bad one does not count.
	ceiling := state.ceiling()
	for rate, held := range met {
		if rate > state.Rate && (ceiling == 0 || rate < ceiling) {
			state.Rate = rate
			state.Held = held
		}
	}

	return state
}
