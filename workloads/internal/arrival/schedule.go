// Package arrival computes when each message of a plan is due, which is what makes the load open loop.
//
// A schedule is a pure function of the plan and its seed: nothing that happens during a run changes it, and the
// schedules of all shards add up to that of a single generator. Only a search for the highest rate scales its phases as it goes.
// A Schedule is for one goroutine.
//
// A new rate shape needs no change here, because package workloads compiles every shape to rate points. A new
// arrival process goes into phaseCurve.setArrivals and Schedule.nextOfAll.
package arrival

import (
	"math"
	"slices"
	"sort"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/random"
)

// Arrival is one planned send of a producer group: a message, or a batch of them.
type Arrival struct {
	Number   int64         // of the send, from 0 over the whole run; producer Number mod Count sends it
	Index    int64         // of its message; for a batch, of the first one
	Messages int           // that it carries
	At       time.Duration // intended time since the start of the run
	Phase    int           // of the plan
	Items    []Item        // set by a Batcher, whose messages differ in time and are not consecutive
}

// Schedule yields the arrivals of one producer group in order, each in constant time and without allocation.
// Times are computed from the start of the phase, never from the previous arrival, so they do not drift.
//
// A phase has a piecewise linear rate r(t), whose integral Λ(t) is the number of messages expected until t.
//
//   - Constant arrivals lie where Λ is c, c+1, c+2 …. The fraction c carries over from the previous constant
//     phase, and is initially the group's offset (random.Stagger).
//   - Poisson arrivals lie where Λ is E₁, E₁+E₂, …, with independent exponential Eᵢ of mean 1 (time
//     rescaling theorem). The process is memoryless, so it restarts in each phase.
//   - In a trace each message has its recorded time, and a batch leaves with its first message.
//   - A closed loop has no arrivals. Its sends are numbered from FirstClosed on.
//
// With an exact number of messages (workloads.Arrivals.Messages), constant arrivals are stretched to fit, a Poisson
// process is conditioned on that number, which makes its arrivals sorted uniform samples, and the last batch is short.
//
// With batches of n messages all steps in Λ are n times as long. If a constant phase sends a few messages too
// many, the next one sends fewer.
//
// On a segment of length L where the rate goes from p to q, with k = (q−p)/L, the time x at which Λ has
// grown by a solves
//
//	p·x + k·x²/2 = a      ⟹      x = 2a / (p + √(p² + 2·k·a)),
//
// the form of the root that neither cancels nor divides by k.
type Schedule struct {
	phases []phaseCurve
	batch  int     // messages in each send
	offset float64 // Λ of the first constant arrival; keeps the groups of a plan out of step
	shard  int64   // only arrivals with Number mod shards == shard are returned
	shards int64

	nextNumber int64
	lastAt     time.Duration // of the previous arrival

	// The following fields describe the current phase.
	phase       int
	segment     int           // that contains the next arrival
	integral    float64       // Λ of the next arrival
	gaps        random.Stream // random numbers for Poisson arrivals
	firstNumber int64
	sent        int64 // messages so far, if the phase has an exact number
}

// phaseCurve is the group's rate curve, or trace, in one phase.
type phaseCurve struct {
	start, length time.Duration
	segments      []segment
	total         float64 // Λ at the end
	messages      int64   // the exact number, or 0
	reserved      int64   // numbers that an open-ended or sequential phase uses up, however early it ends; otherwise 0
	poisson       bool
	seed          random.Stream
	trace         []time.Duration     // within the phase
	steered       *workloads.Arrivals // of a steered phase, which has no curve before its intensity is known
}

// segment is a part of a phase in which the rate is linear.
type segment struct {
	start, length    float64 // seconds, within the phase
	startRate, slope float64 // per second, per second²
	areaBefore, area float64 // Λ at its start, and how much Λ grows in it
}

// roundingSlack absorbs floating-point error: 0.3/s for ten seconds is three arrivals, although 0.3 is not
// exact in binary.
const roundingSlack = 1e-6

// NewSchedule returns the arrivals of a producer group of the plan.
func NewSchedule(plan *workloads.Plan, group int) *Schedule {
	return NewShardSchedule(plan, group, 0, 1)
}

// NewShardSchedule returns what one of several generators sends: every shards-th arrival of a producer group, beginning
// with number (shard+group) mod shards, so that a generator does not send for all groups at once and then for none. Times and
// indices are those of the whole schedule, which all shards together make up.
func NewShardSchedule(plan *workloads.Plan, group, shard, shards int) *Schedule {
	shards = max(1, shards)
	s := &Schedule{batch: BatchSize(plan, group), shard: int64((shard + group) % shards), shards: int64(shards)}
	s.offset = random.Stagger(group) * float64(s.batch)

	var start time.Duration
	for i := range plan.Phases {
		phase := &plan.Phases[i]
		curve := phaseCurve{
			start:  start,
			length: phase.Duration,
			seed:   random.NewStream(plan.Seed, random.PurposeGaps, uint64(group), uint64(i)),
		}

		if arrivals := InPhase(plan, group, phase); phase.Steered {
			curve.steered = arrivals
		} else if arrivals != nil {
			curve.setArrivals(arrivals)
			curve.messages = arrivals.Messages
			if phase.OpenEnded() && arrivals.Process != workloads.Closed {
				curve.reserved = phase.Messages
			}
			if phase.Sequential && arrivals.Process != workloads.Closed {
				curve.reserved = int64(boundSends(arrivals.Planned(phase.Duration)/float64(s.batch), arrivals.Process))
			}
		}

		s.phases = append(s.phases, curve)
		start += phase.Duration
	}

	s.enterPhase(0, s.offset)
	return s
}

// steeredNumbers is how many numbers each steered phase has for its sends. The shards may end such a phase at different
// arrivals, but must begin the next one with the same number.
const steeredNumbers = 1 << 32

// Steered returns the schedule of a single steered phase, whose rates are multiplied by intensity. s itself has no arrivals in
// such a phase.
func (s *Schedule) Steered(phase int, intensity float64) *Schedule {
	curve := s.phases[phase]
	scaled := *curve.steered
	scaled.Rate = slices.Clone(scaled.Rate)
	for i := range scaled.Rate {
		scaled.Rate[i].PerSecond *= intensity
	}
	curve.setArrivals(&scaled)

	step := &Schedule{batch: s.batch, offset: s.offset, shard: s.shard, shards: s.shards}
	step.phases = append(make([]phaseCurve, phase), curve)
	step.nextNumber = int64(phase) * steeredNumbers
	step.enterPhase(phase, s.offset)
	return step
}

// BatchSize returns the number of messages in each send of a producer group.
func BatchSize(plan *workloads.Plan, group int) int { return max(1, plan.Producers[group].Batch) }

// InPhase returns the arrivals that a phase specifies for a producer group, or nil.
func InPhase(plan *workloads.Plan, group int, phase *workloads.Phase) *workloads.Arrivals {
	if phase.Drain {
		return nil
	}

	for i := range phase.Arrivals {
		if phase.Arrivals[i].Producer == plan.Producers[group].Name {
			return &phase.Arrivals[i]
		}
	}
	return nil
}

func (c *phaseCurve) setArrivals(arrivals *workloads.Arrivals) {
	switch arrivals.Process {
	case workloads.Closed:
		// A closed loop has no arrivals.
	case workloads.Trace:
		inPhase := sort.Search(len(arrivals.Times), func(i int) bool { return arrivals.Times[i] >= c.length })
		c.trace = arrivals.Times[:inPhase]
		c.total = float64(inPhase)
	default:
		c.poisson = arrivals.Process == workloads.Poisson
		c.setRate(arrivals.Rate)
	}
}

// poissonSigmas bounds a Poisson count: it exceeds its mean by this many standard deviations once in 10³² runs.
const poissonSigmas = 12

// boundSends returns a number of sends that a process does not reach if it is expected to make a number of them.
func boundSends(expected float64, process workloads.Process) float64 {
	bound := math.Ceil(expected) + 1
	if process == workloads.Poisson {
		bound += poissonSigmas * (math.Sqrt(expected) + poissonSigmas)
	}
	return bound
}

// FirstClosed returns the number of the first closed-loop send of a producer group. It lies just above all
// numbers that the schedule can reach, so that neither numbering depends on the speed of the target. It is a
// multiple of the group's Count, so that producer p still sends the numbers p mod Count.
func FirstClosed(plan *workloads.Plan, group int) int64 {
	batch := float64(BatchSize(plan, group))

	var bound float64
	for i := range plan.Phases {
		phase := &plan.Phases[i]
		arrivals := InPhase(plan, group, phase)
		if arrivals == nil || arrivals.Process == workloads.Closed {
			continue
		}

		// An open-ended phase uses up a number for each message; see phaseCurve.reserved.
		sends := arrivals.Planned(phase.Duration) / batch
		if phase.OpenEnded() {
			sends = float64(phase.Messages)
		}

		bound += boundSends(sends, arrivals.Process)
	}

	producers := int64(max(1, plan.Producers[group].Count))
	return (int64(bound)/producers + 1) * producers
}

// setRate builds the segments. The first rate also holds before its point, and the last one after it.
func (c *phaseCurve) setRate(points []workloads.RatePoint) {
	if len(points) == 0 {
		return
	}

	previous := workloads.RatePoint{At: 0, PerSecond: points[0].PerSecond}
	for _, point := range points {
		c.addSegment(previous, point)
		previous = point
	}
	c.addSegment(previous, workloads.RatePoint{At: c.length, PerSecond: previous.PerSecond})
}

// addSegment appends the segment between two points, truncated at the end of the phase.
func (c *phaseCurve) addSegment(from, to workloads.RatePoint) {
	if from.At >= to.At || from.At >= c.length {
		return
	}

	added := segment{
		start:      from.At.Seconds(),
		length:     (min(to.At, c.length) - from.At).Seconds(),
		startRate:  from.PerSecond,
		slope:      (to.PerSecond - from.PerSecond) / (to.At - from.At).Seconds(),
		areaBefore: c.total,
	}

	// The conversions to float64, here and below, keep the compiler from fusing a product with a sum. Only some CPUs can do
	// that, and it changes the rounding.
	endRate := added.startRate + float64(added.slope*added.length)
	added.area = float64((added.startRate+endRate)/2) * added.length

	c.total += added.area
	c.segments = append(c.segments, added)
}

// enterPhase makes phase i the current one. carry is the value of Λ at its first constant arrival.
func (s *Schedule) enterPhase(i int, carry float64) {
	// The shards may end such a phase at different arrivals, but must continue with the same number and time.
	if i > 0 && s.phases[i-1].reserved > 0 {
		s.nextNumber = s.firstNumber + s.phases[i-1].reserved
		carry = s.offset
	}

	s.phase = i
	s.segment = 0
	s.integral = carry
	s.firstNumber = s.nextNumber
	s.sent = 0
	if i == len(s.phases) {
		return
	}

	switch curve := &s.phases[i]; {
	case curve.messages > 0:
		s.gaps = curve.seed
		s.integral = 0
	case curve.poisson:
		s.gaps = curve.seed
		s.integral = s.drawGap()
	case len(curve.trace) > 0:
		// Recorded times have no offset.
		s.integral = max(0, carry-s.offset)
	}
}

// drawGap draws by how much Λ grows between two Poisson arrivals.
func (s *Schedule) drawGap() float64 { return float64(s.batch) * s.gaps.Exponential() }

// Next returns the next arrival; ok is false when there are no more.
func (s *Schedule) Next() (arrival Arrival, ok bool) {
	for {
		arrival, ok = s.nextOfAll()
		if !ok || arrival.Number%s.shards == s.shard {
			return arrival, ok
		}
	}
}

// SkipPhase drops the remaining arrivals of the phase to which the last one belongs.
func (s *Schedule) SkipPhase() { s.enterPhase(s.phase+1, s.offset) }

// nextOfAll returns the next arrival of any shard.
func (s *Schedule) nextOfAll() (arrival Arrival, ok bool) {
	for s.phase < len(s.phases) {
		switch curve := &s.phases[s.phase]; {
		case s.sent < curve.messages:
			return s.nextCounted(curve), true
		case curve.messages > 0:
			// The phase has sent its exact number, so nothing carries over.
			s.SkipPhase()
		case int(s.integral) < len(curve.trace):
			at := curve.recordedTime(int64(s.integral))
			s.integral += float64(s.batch)
			return s.newArrival(at), true
		case curve.contains(s.integral):
			at := s.currentTime(curve)
			if curve.poisson {
				s.integral += s.drawGap()
			} else {
				s.integral += float64(s.batch)
			}
			return s.newArrival(at), true
		default:
			s.enterPhase(s.phase+1, s.carryFrom(curve))
		}
	}

	return Arrival{}, false
}

// contains reports whether the arrival at a value of Λ lies within the phase. A constant arrival at the very end belongs to
// the next phase, even if rounding has put it just before the end.
func (c *phaseCurve) contains(integral float64) bool {
	if c.poisson {
		return integral < c.total
	}
	return integral < c.total-roundingSlack
}

// recordedTime returns the time of a message of the phase's trace.
func (c *phaseCurve) recordedTime(message int64) time.Duration {
	return c.start + max(0, c.trace[message])
}

// carryFrom returns the value of Λ at the first constant arrival after a phase that has no more arrivals.
func (s *Schedule) carryFrom(curve *phaseCurve) (carry float64) {
	// A Poisson process is memoryless, so the group begins again at its offset.
	if curve.poisson {
		return s.offset
	}

	if excess := s.integral - curve.total; excess > roundingSlack {
		carry = excess
	}

	// The group gets back the offset that enterPhase has removed for a trace.
	if len(curve.trace) > 0 {
		carry = max(carry, s.offset)
	}
	return carry
}

// nextCounted returns the next arrival of a phase with an exact number of messages.
func (s *Schedule) nextCounted(curve *phaseCurve) (arrival Arrival) {
	batch := int64(s.batch)
	messagesLeft := curve.messages - s.sent
	messages := min(messagesLeft, batch)

	if curve.poisson {
		// This draws the lowest of the remaining uniform samples.
		sendsLeft := (messagesLeft + batch - 1) / batch
		s.integral -= float64((curve.total - s.integral) * math.Expm1(-s.gaps.Exponential()/float64(sendsLeft)))
	} else {
		// The offset shrinks with a short last batch, which keeps that batch within the phase.
		position := float64(s.sent) + s.offset*float64(messages)/float64(batch)
		s.integral = position * curve.total / float64(curve.messages)
	}

	if len(curve.trace) > 0 {
		arrival = s.newArrival(curve.recordedTime(s.sent))
	} else {
		arrival = s.newArrival(s.currentTime(curve))
	}

	arrival.Messages = int(messages)
	s.sent += messages
	return arrival
}

// newArrival returns the arrival at a time, with the next number. Despite rounding, times never go back.
func (s *Schedule) newArrival(at time.Duration) Arrival {
	number := s.nextNumber
	s.nextNumber++
	s.lastAt = max(at, s.lastAt)

	return Arrival{Number: number, Index: number * int64(s.batch), Messages: s.batch, At: s.lastAt, Phase: s.phase}
}

// currentTime returns the time at which Λ is s.integral.
func (s *Schedule) currentTime(curve *phaseCurve) time.Duration {
	for s.segment+1 < len(curve.segments) && s.integral >= curve.segments[s.segment+1].areaBefore {
		s.segment++
	}

	segment := &curve.segments[s.segment]
	seconds := segment.start + segment.timeOf(s.integral-segment.areaBefore)

	// Rounding must not move the arrival into the next phase.
	return curve.start + min(time.Duration(seconds*1e9), curve.length-1)
}

// timeOf returns the seconds into the segment at which its Λ has grown by area. Schedule has the formula.
func (s *segment) timeOf(area float64) float64 {
	if area <= 0 {
		return 0
	}

	// This gives the same result to the last bit, without the square root.
	if s.slope == 0 {
		return min(area/s.startRate, s.length)
	}

	root := math.Sqrt(max(0, float64(s.startRate*s.startRate)+float64(2*s.slope*area)))
	return min(2*area/(s.startRate+root), s.length)
}
