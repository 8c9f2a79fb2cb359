package lag

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// minRateSpan is the shortest time over which the rate of a results.WatchPoint is taken.
const minRateSpan = 900 * time.Millisecond

// Offsets is what the brokers knew about a group at a time.
type Offsets struct {
	At        time.Time
	Positions map[driver.Queue]driver.Position
	Members   int             // or history.UnknownMembers
	Attempts  driver.Attempts // of a watched group
}

// Client says how a group consumes. Its fields are those of results.OffsetReads.
type Client struct{ Pops, Filters bool }

// OffsetTracker follows a group through its committed offsets.
type OffsetTracker struct {
	// OnSample, if not nil, gets each state of the group once its commits have shown it.
	OnSample func(history.Sample)

	tracker *Tracker
	poll    time.Duration
	client  Client
	start   time.Time // of the load; zero until Start

	queues  map[driver.Queue]*queue
	pending []*reading // not yet passed to tracker
	latest  *reading
	sample  history.Sample // the last one that was passed to tracker

	phases       []phaseReads
	currentPhase int // of the latest reading; -1 before the load
	// handlerTime is the shortest turnaround before the current phase. Within a phase, a backlog that shrinks would lower it
	// step by step, and so pass for slow handlers.
	handlerTime time.Duration
	// hasListedMembers says that the brokers have listed a member. They do not know the gRPC clients of a separate proxy.
	hasListedMembers bool

	status           driver.ConsumerStatus // with the highest statistics
	minHandlerMillis float64
	attempts         driver.Attempts // of the latest reading
	failuresAtStart  results.Failures

	// These are for TakePoint.
	peakLag    int64 // since the last point; -1 without a reading
	rateFrom   history.Sample
	rate       *float64
	inflow     *float64
	CommitWait time.Duration
}

// phaseReads is what the readings of a phase show without any interpolation.
type phaseReads struct {
	members  *results.MemberRange
	unread   time.Duration
	failures *results.Failures // the cumulative counts of its last reading
	// passed is when the group had committed what it had at the start of the phase, and caughtUp when it also had no overdue
	// queue. They count from that start, and are nil until then.
	passed, caughtUp *time.Duration
}

// NewOffsetTracker returns a tracker for a number of phases, which gets a reading at the interval poll.
// The first reading must precede the load, because nothing is known about the time before it.
func NewOffsetTracker(phases Phases, count int, poll time.Duration, client Client) *OffsetTracker {
	tracker := NewTracker(phases, count)
	tracker.blur = poll

	return &OffsetTracker{
		tracker:      tracker,
		poll:         poll,
		client:       client,
		queues:       map[driver.Queue]*queue{},
		phases:       make([]phaseReads, count),
		currentPhase: -1,
		peakLag:      -1,
	}
}

// Start sets when the load begins. A lag that the group has worked off by then is not part of the run.
func (t *OffsetTracker) Start(at time.Time) {
	t.start = at
	t.peakLag = -1
}

// MaxReadTime returns how long a read may take, and how far apart two may be, if they are to show when an offset moved.
func MaxReadTime(poll time.Duration) time.Duration { return max(time.Second, 3*poll) }

// Add takes the next reading. A read that has failed is simply left out.
func (t *OffsetTracker) Add(offsets Offsets) {
	r := &reading{at: offsets.At, members: offsets.Members}
	isAfterGap := t.latest != nil && r.at.Sub(t.latest.at) > MaxReadTime(t.poll)
	if isAfterGap {
		t.addUnread(t.latest.at, r.at)
	}

	for id, q := range t.queues {
		if position, exists := offsets.Positions[id]; exists {
			q.add(r, position, isAfterGap)
		} else {
			t.removeQueue(id)
		}
	}
	for id, position := range offsets.Positions {
		if t.queues[id] == nil {
			t.queues[id] = newQueue(r, position, t.poll)
		}
	}

	t.addAttempts(r, offsets.Attempts)
	t.latest = r
	t.pending = append(t.pending, r)
	t.peakLag = max(t.peakLag, t.Lag())
	t.hasListedMembers = t.hasListedMembers || r.members > 0
	if t.start.IsZero() {
		t.updateHandlerTime()
		return
	}

	t.recordInPhase(r)
	t.passResolved()
}

func (t *OffsetTracker) updateHandlerTime() {
	shortest := noTurnaround
	for _, q := range t.queues {
		shortest = min(shortest, q.turnaround)
	}
	if shortest <= maxHandlerTime {
		t.handlerTime = shortest
	}
}

// isOverdue reports whether a queue has had a message for longer than the group needs when it keeps up.
func (t *OffsetTracker) isOverdue(q *queue) bool {
	return q.delay > maxTransitTime+t.handlerTime+t.poll
}

// removeQueue forgets a queue that the topic no longer has.
func (t *OffsetTracker) removeQueue(id driver.Queue) {
	q := t.queues[id]
	if last := len(q.history) - 1; last > q.resolved {
		q.resolveUntil(last)
	}
	delete(t.queues, id)
}

// addUnread attributes a time without readings to its phases.
func (t *OffsetTracker) addUnread(from, to time.Time) {
	if t.start.IsZero() {
		return
	}

	phases := t.tracker.phases
	for i := range t.phases {
		t.phases[i].unread += max(0, min(to.Sub(t.start), phases.To(i))-max(from.Sub(t.start), phases.From(i)))
	}
}

// recordInPhase notes the members of a reading, and whether the group has caught up in its phase.
func (t *OffsetTracker) recordInPhase(r *reading) {
	at := r.at.Sub(t.start)
	if at < 0 {
		return
	}

	if phase := t.tracker.phases.PhaseAt(at); phase != t.currentPhase {
		t.currentPhase = phase
		t.updateHandlerTime()
		for _, q := range t.queues {
			q.mark = q.end()
		}
	}

	p := &t.phases[t.currentPhase]
	p.addMembers(r.members)
	p.failures = new(t.failures())

	elapsed := at - t.tracker.phases.From(t.currentPhase)
	awaitsEarlierRetry := t.hasOwnRetrying() && t.attempts.LongestWait >= elapsed
	if awaitsEarlierRetry || t.hasQueue(func(q *queue) bool { return q.highest < q.mark }) {
		return
	}

	if p.passed == nil {
		p.passed = new(elapsed)
	}
	if p.caughtUp == nil && !t.hasQueue(t.isOverdue) {
		p.caughtUp = new(elapsed)
	}
}

func (p *phaseReads) addMembers(members int) {
	switch {
	case members == history.UnknownMembers:
	case p.members == nil:
		p.members = &results.MemberRange{Min: members, Max: members}
	default:
		p.members.Min = min(p.members.Min, members)
		p.members.Max = max(p.members.Max, members)
	}
}

// passResolved turns the readings that all queues have resolved into samples.
func (t *OffsetTracker) passResolved() {
	for len(t.pending) > 0 && t.pending[0].unresolved == 0 {
		r := t.pending[0]
		t.pending = t.pending[1:]

		t.sample = history.Sample{
			At:           r.at.Sub(t.start),
			Arrived:      t.sample.Arrived + r.arrived,
			Consumed:     t.sample.Consumed + r.consumed,
			Backlog:      r.backlog + r.retrying,
			Retrying:     r.retrying,
			InFlight:     r.inFlight,
			LongestWait:  r.wait,
			Members:      r.members,
			QueuesBehind: r.queuesBehind,
		}
		if r.commits > 0 {
			t.sample.CommitWait = r.commitWaits / time.Duration(r.commits)
			t.CommitWait = t.sample.CommitWait
		}

		t.tracker.Add(t.sample)
		if t.OnSample != nil {
			t.OnSample(t.sample)
		}
		if t.sample.At <= 0 {
			t.rateFrom = t.sample
		}
	}
}

func (t *OffsetTracker) hasQueue(is func(*queue) bool) bool {
	for _, q := range t.queues {
		if is(q) {
			return true
		}
	}
	return false
}

// Client returns how the group consumes.
func (t *OffsetTracker) Client() Client { return t.client }

// Lag returns the messages that were uncommitted, or waiting for a retry, in the latest reading.
func (t *OffsetTracker) Lag() (sum int64) {
	for _, q := range t.queues {
		sum += q.lag()
	}
	return sum + t.attempts.Retrying
}

// IsLocated reports whether the true position of the group has been seen in every queue. Until then, the next commit includes
// what was consumed before the first reading, and would make the group look faster than it is. A group that has a lag must also
// have shown a turnaround, which tells slow handlers from a backlog.
func (t *OffsetTracker) IsLocated() bool {
	if t.latest == nil || t.hasQueue(func(q *queue) bool { return !q.isLocated }) {
		return false
	}
	return t.Lag() == 0 || t.hasQueue(func(q *queue) bool { return q.turnaround != noTurnaround })
}

// HasCaughtUp reports whether the group has committed all messages that were stored by a time, and keeps up with later ones.
func (t *OffsetTracker) HasCaughtUp(since time.Time) bool {
	return t.latest != nil && !t.hasQueue(func(q *queue) bool { return q.consumedUntil.Before(since) || t.isOverdue(q) })
}

// hidesMembers reports whether the group consumes although the brokers have never listed a member.
func (t *OffsetTracker) hidesMembers() bool {
	return !t.hasListedMembers && (t.sample.Consumed > 0 || t.attempts.Failed > 0)
}

// TakePoint returns the state of the group at the end of an interval, and its highest lag in the interval, or -1.
func (t *OffsetTracker) TakePoint(now time.Time) (point results.WatchPoint, lag int64) {
	lag = t.peakLag
	t.peakLag = -1

	if t.sample.At-t.rateFrom.At >= minRateSpan {
		inflow, rate := history.Curve{t.rateFrom, t.sample}.Rates()
		t.inflow = &inflow
		t.rate = &rate
		t.rateFrom = t.sample
	}

	point = results.WatchPoint{
		Members:    history.UnknownMembers,
		Consumed:   round(t.sample.Consumed),
		AsOfMillis: t.sample.At.Milliseconds(),
		Failures:   t.failures().Since(t.failuresAtStart),
	}
	if t.latest == nil || now.Sub(t.latest.at) > MaxReadTime(t.poll) {
		return point, lag
	}

	point.Rate = t.rate
	point.Inflow = t.inflow
	point.CommitMillis = t.CommitWait.Milliseconds()
	if !t.hidesMembers() {
		point.Members = t.latest.members
	}
	return point, max(lag, t.Lag())
}

// Finish records that the run has ended. It must precede Describe.
func (t *OffsetTracker) Finish(end time.Time) {
	if t.latest == nil {
		t.addUnread(t.start, end)
	} else if end.Sub(t.latest.at) > MaxReadTime(t.poll) {
		t.addUnread(t.latest.at, end)
	}
}

// Describe fills in what the offsets show of a phase that lasted for length.
func (t *OffsetTracker) Describe(phase int, length time.Duration, out *results.GroupProgress) {
	t.tracker.Describe(phase, out)
	out.Offsets = &results.OffsetReads{
		Queues:       len(t.queues),
		Pops:         t.client.Pops || t.kind().Pops(),
		Filters:      t.client.Filters,
		PollMillis:   t.poll.Milliseconds(),
		UnreadMillis: t.phases[phase].unread.Milliseconds(),
		CommitMillis: t.tracker.series[phase].maxCommitWait.Milliseconds(),
	}

	out.Failures = t.failuresUntil(phase).Since(t.failuresUntil(phase - 1))
	if out.Watched && !t.hidesMembers() {
		out.Members = t.phases[phase].members
	}
	if out.Trend != nil && out.Watched {
		out.Trend.MaxWaitMillis = new(t.tracker.series[phase].maxWait.Milliseconds())
	}
	if out.Trend != nil {
		t.describeCatchUp(phase, length, out)
	}
}

// Curve is like Tracker.Curve.
func (t *OffsetTracker) Curve(phase int) history.GroupCurve {
	curve := t.tracker.Curve(phase)
	if t.hidesMembers() {
		for i := range curve.Samples {
			curve.Samples[i].Members = history.UnknownMembers
		}
	}
	return curve
}

// describeCatchUp fills in what became of the backlog at the start of a phase. Its times are those of the commits that prove it,
// so they are upper bounds.
func (t *OffsetTracker) describeCatchUp(phase int, length time.Duration, out *results.GroupProgress) {
	samples := t.tracker.series[phase].samples
	reads := &t.phases[phase]
	out.Backlog = round(samples[0].Backlog)

	wasInTransit := samples[0].Backlog <= t.inflowAtStart(phase)*(maxTransitTime+t.poll).Seconds()
	switch {
	case out.Backlog == 0:
		return
	case wasInTransit && reads.passed != nil:
		out.TransitMillis = reads.passed.Milliseconds()
		return
	case wasInTransit && length <= MinStall: // the phase may have ended before the next commit
		out.TransitMillis = length.Milliseconds()
		return
	}

	out.CatchUp = &results.CatchUp{Backlog: out.Backlog, Millis: -1}
	if reads.caughtUp != nil {
		out.CatchUp.Millis = reads.caughtUp.Milliseconds()
		samples = samplesUntil(samples, func(s history.Sample) bool { return s.At-samples[0].At >= *reads.caughtUp })
	}

	out.CatchUp.Received = round(samples[len(samples)-1].Consumed - samples[0].Consumed)
	out.CatchUp.Rate = drainRate(samples)
}

// inflowAtStart returns the rate at which messages arrived just before a phase, or else in it.
func (t *OffsetTracker) inflowAtStart(phase int) float64 {
	samples := t.tracker.series[phase].samples

	// A phase that a search has skipped, or that was ended before it began, has a single sample.
	for _, earlier := range slices.Backward(t.tracker.series[:phase]) {
		if n := len(earlier.samples); n >= 2 {
			samples = earlier.samples[n*3/4-1:]
			break
		}
	}

	inflow, _ := samples.Rates()
	return inflow
}

// drainRate returns the rate at which a backlog was consumed while the group had members. It leaves out the last tenth of the
// backlog, because the offsets do not show when the queues ran empty.
func drainRate(samples history.Curve) float64 {
	rest := samples[0].Backlog / 10
	if end := slices.IndexFunc(samples, func(s history.Sample) bool { return s.Backlog < rest }); end >= 0 {
		samples = samples[:max(2, end)]
	}
	if joined := slices.IndexFunc(samples, func(s history.Sample) bool { return s.Members != 0 }); joined > 0 {
		samples = samples[joined-1:]
	}

	_, rate := samples.Rates()
	return rate
}

// samplesUntil returns the samples up to the first one, after the very first, for which isLast is true.
func samplesUntil(samples history.Curve, isLast func(history.Sample) bool) history.Curve {
	if i := slices.IndexFunc(samples[1:], isLast); i >= 0 {
		return samples[:i+2]
	}
	return samples
}
