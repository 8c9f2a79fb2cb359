// Package arrival computes when each message of a plan is due, which is what makes the load open loop.
//
// A schedule is a pure function of the plan and its seed: nothing that happens during a run changes it, and the
// schedules of all shards add up to that of a single generator. A Schedule is for one goroutine.
//
// A new rate shape needs no change here, because package workloads compiles every shape to rate points. A new
// arrival process goes into phaseCurve.setArrivals and Schedule.nextOfAll.
package arrival

import (
	"math"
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
	phases  []phaseCurve
	phase   int           // current
	segment int           // current, within the phase
	sum     float64       // Λ of the next arrival within the phase
	offset  float64       // Λ of the first constant arrival; keeps the groups of a plan out of step
	gaps    random.Stream // random numbers for the current Poisson phase
	number  int64
	first   int64 // number at the start of the phase
	sent    int64 // messages so far in a phase with an exact number
	last    time.Duration
	batch   int
	shard   int64 // only arrivals with Number mod shards == shard are returned
	shards  int64
}

// phaseCurve is the group's rate curve, or trace, in one phase.
type phaseCurve struct {
	start, length time.Duration
	segments      []segment
	total         float64 // Λ at the end
	messages      int64   // the exact number, or 0
	reserved      int64   // numbers that an open-ended phase uses up, however early it ends; otherwise 0
	poisson       bool
	seed          random.Stream
	trace         []time.Duration // within the phase
}

// segment is a part of a phase in which the rate is linear.
type segment struct {
	start, length float64 // seconds, within the phase
	from, slope   float64 // per second, per second²
	before, area  float64 // Λ at its start, and how much Λ grows in it
}

// roundingSlack absorbs floating-point error: 0.3/s for ten seconds is three arrivals, although 0.3 is not
// exact in binary.
const roundingSlack = 1e-6

// NewSchedule returns the arrivals of producer group g of the plan.
func NewSchedule(plan *workloads.Plan, g int) *Schedule { return NewShardSchedule(plan, g, 0, 1) }

// NewShardSchedule returns what one of several generators sends: every of-th arrival of producer group g, beginning
// with number (shard+g) mod of, so that a generator does not send for all groups at once and then for none. Times and
// indices are those of the whole schedule, which all shards together make up.
func NewShardSchedule(plan *workloads.Plan, g, shard, of int) *Schedule {
	s := &Schedule{batch: BatchSize(plan, g), shard: int64((shard + g) % max(1, of)), shards: int64(max(1, of))}
	s.offset = random.Stagger(g) * float64(s.batch)

	start := time.Duration(0)
	for i := range plan.Phases {
		p := &plan.Phases[i]
		d := phaseCurve{
			start:  start,
			length: p.Duration,
			seed:   random.NewStream(plan.Seed, random.PurposeGaps, uint64(g), uint64(i)),
		}

		start += p.Duration

		if a := InPhase(plan, g, p); a != nil {
			d.setArrivals(a)
			d.messages = a.Messages
			if p.OpenEnded() && a.Process != workloads.Closed {
				d.reserved = p.Messages
			}
		}

		s.phases = append(s.phases, d)
	}

	s.enterPhase(0, s.offset)
	return s
}

// BatchSize returns the number of messages in each send of producer group g.
func BatchSize(plan *workloads.Plan, g int) int { return max(1, plan.Producers[g].Batch) }

// InPhase returns the arrivals that phase p specifies for producer group g, or nil.
func InPhase(plan *workloads.Plan, g int, p *workloads.Phase) *workloads.Arrivals {
	for i := range p.Arrivals {
		if p.Arrivals[i].Producer == plan.Producers[g].Name && !p.Drain {
			return &p.Arrivals[i]
		}
	}
	return nil
}

func (d *phaseCurve) setArrivals(a *workloads.Arrivals) {
	switch a.Process {
	case workloads.Closed:
	case workloads.Trace:
		n := sort.Search(len(a.Times), func(i int) bool { return a.Times[i] >= d.length })
		d.trace = a.Times[:n]
		d.total = float64(n)
	default:
		d.poisson = a.Process == workloads.Poisson
		d.setRate(a.Rate)
	}
}

// poissonSigmas bounds a Poisson count: it exceeds its mean by this many standard deviations once in 10³² runs.
const poissonSigmas = 12

// FirstClosed returns the number of the first closed-loop send of producer group g. It lies just above all
// numbers that the schedule can reach, so that neither numbering depends on the speed of the target. It is a
// multiple of the group's Count, so that producer p still sends the numbers p mod Count.
func FirstClosed(plan *workloads.Plan, g int) int64 {
	batch := float64(BatchSize(plan, g))
	bound := 0.
	for i := range plan.Phases {
		p := &plan.Phases[i]
		a := InPhase(plan, g, p)
		if a == nil || a.Process == workloads.Closed {
			continue
		}

		sends := a.Planned(p.Duration) / batch
		if p.OpenEnded() {
			sends = float64(p.Messages)
		}

		bound += math.Ceil(sends) + 1
		if a.Process == workloads.Poisson {
			bound += poissonSigmas * (math.Sqrt(sends) + poissonSigmas)
		}
	}

	count := int64(max(1, plan.Producers[g].Count))
	return (int64(bound)/count + 1) * count
}

// setRate builds the segments. The first rate also holds before its point, and the last one after it.
func (d *phaseCurve) setRate(points []workloads.RatePoint) {
	for i, p := range points {
		from := p.At
		end := d.length
		rate := p.PerSecond
		if i == 0 {
			d.addSegment(0, min(from, d.length), d.length, rate, rate)
		}
		if i+1 < len(points) {
			end = points[i+1].At
			rate = points[i+1].PerSecond
		}

		d.addSegment(from, end, d.length, p.PerSecond, rate)
	}
}

// addSegment appends the segment from a to b, truncated at limit, in which the rate goes from p to q.
func (d *phaseCurve) addSegment(a, b, limit time.Duration, p, q float64) {
	if a >= b || a >= limit {
		return
	}

	seg := segment{start: a.Seconds(), from: p, slope: (q - p) / (b - a).Seconds(), before: d.total}
	seg.length = (min(b, limit) - a).Seconds()
	end := p + float64(seg.slope*seg.length)
	seg.area = float64((p+end)/2) * seg.length
	d.total += seg.area
	d.segments = append(d.segments, seg)
}

// enterPhase makes phase i the current one. carry is the value of Λ at its first constant arrival.
func (s *Schedule) enterPhase(i int, carry float64) {
	if i > 0 && s.phases[i-1].reserved > 0 { // so that all shards continue with the same number
		s.number = s.first + s.phases[i-1].reserved
		carry = s.offset
	}

	s.phase = i
	s.segment = 0
	s.sum = carry
	s.first = s.number
	s.sent = 0

	switch {
	case i == len(s.phases):
	case s.phases[i].messages > 0:
		s.gaps = s.phases[i].seed
		s.sum = 0
	case s.phases[i].poisson:
		s.gaps = s.phases[i].seed
		s.sum = s.drawGap()
	case len(s.phases[i].trace) > 0: // recorded times have no offset
		s.sum = max(0, carry-s.offset)
	}
}

// drawGap draws by how much Λ grows between two Poisson arrivals.
func (s *Schedule) drawGap() float64 { return float64(s.batch) * s.gaps.Exponential() }

// Next returns the next arrival; ok is false when there are no more.
func (s *Schedule) Next() (a Arrival, ok bool) {
	for {
		if a, ok = s.nextOfAll(); !ok || a.Number%s.shards == s.shard {
			return a, ok
		}
	}
}

// SkipPhase drops the remaining arrivals of the phase to which the last one belongs.
func (s *Schedule) SkipPhase() { s.enterPhase(s.phase+1, s.offset) }

// nextCounted returns the next arrival of a phase with an exact number of messages.
func (s *Schedule) nextCounted(p *phaseCurve) (a Arrival) {
	left := p.messages - s.sent
	batch := int64(s.batch)
	n := min(left, batch)
	if p.poisson { // the lowest of the remaining uniform samples
		s.sum -= float64((p.total - s.sum) * math.Expm1(-s.gaps.Exponential()/float64((left+batch-1)/batch)))
	} else {
		s.sum = (float64(s.sent) + s.offset*float64(n)/float64(batch)) * p.total / float64(p.messages)
	}

	if len(p.trace) > 0 {
		a = s.newArrival(p.start + max(0, p.trace[s.sent]))
	} else {
		a = s.newArrival(s.currentTime(p))
	}

	a.Messages = int(n)
	s.sent += n
	return a
}

// nextOfAll returns the next arrival of any shard.
func (s *Schedule) nextOfAll() (a Arrival, ok bool) {
	for s.phase < len(s.phases) {
		p := &s.phases[s.phase]
		if s.sent < p.messages {
			return s.nextCounted(p), true
		}
		if p.messages > 0 {
			s.SkipPhase()
			continue
		}
		if i := int(s.sum); i < len(p.trace) {
			s.sum += float64(s.batch)
			return s.newArrival(p.start + max(0, p.trace[i])), true
		}

		if s.sum < p.total-roundingSlack || (p.poisson && s.sum < p.total) {
			at := s.currentTime(p)
			if p.poisson {
				s.sum += s.drawGap()
			} else {
				s.sum += float64(s.batch)
			}
			return s.newArrival(at), true
		}

		carry := 0.
		if !p.poisson && s.sum-p.total > roundingSlack {
			carry = s.sum - p.total
		}
		if p.poisson || len(p.trace) > 0 {
			carry = max(carry, s.offset)
		}

		s.enterPhase(s.phase+1, carry)
	}

	return Arrival{}, false
}

// newArrival returns the arrival at a time, with the next number. Despite rounding, times never go back.
func (s *Schedule) newArrival(at time.Duration) Arrival {
	s.last = max(at, s.last)
	a := Arrival{Number: s.number, Index: s.number * int64(s.batch), Messages: s.batch, At: s.last, Phase: s.phase}
	s.number++
	return a
}

// currentTime returns the time at which Λ is s.sum.
func (s *Schedule) currentTime(p *phaseCurve) time.Duration {
	for s.segment+1 < len(p.segments) && s.sum >= p.segments[s.segment+1].before {
		s.segment++
	}
	q := &p.segments[s.segment]
	x := q.start + q.timeOf(s.sum-q.before)
	return p.start + min(time.Duration(x*1e9), p.length-1)
}

// timeOf returns the seconds into the segment at which its Λ reaches a.
func (q *segment) timeOf(a float64) float64 {
	if a <= 0 {
		return 0
	}
	if q.slope == 0 { // the same result to the last bit, without the square root
		return min(a/q.from, q.length)
	}
	root := math.Sqrt(max(0, float64(q.from*q.from)+float64(2*q.slope*a)))
	return min(2*a/(q.from+root), q.length)
}
