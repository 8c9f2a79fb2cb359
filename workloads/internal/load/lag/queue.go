package lag

import (
	"math"
	"slices"
	"time"

	"rmqbench/workloads/driver"
)

const (
	// MinStall is how long an offset may stand still with messages waiting, before that counts as not consuming. Apache's clients
	// commit at least every 5 s. A client that commits less often is allowed more time, up to maxStall.
	MinStall = 6 * time.Second
	maxStall = 75 * time.Second
	// maxTransitTime is how old the oldest uncommitted message may be right after a commit, in a queue that has caught up. The
	// time that the group's handlers take comes on top, up to maxHandlerTime. A longer time is taken for a backlog.
	maxTransitTime = time.Second
	maxHandlerTime = 5 * time.Second
	// noTurnaround is the turnaround of a queue in which no message has been seen both to arrive and to be committed.
	noTurnaround time.Duration = math.MaxInt64
	// rateMemory is the time over which the recent rate of a queue is averaged.
	rateMemory = 2 * time.Second
)

// reading adds up what the queues know about the time of one read. It is complete when all queues have resolved it.
type reading struct {
	at         time.Time
	members    int
	unresolved int // queues

	arrived, consumed float64 // since the previous reading
	backlog           float64
	retrying          float64 // messages that the offsets have passed, and that wait for a retry
	inFlight          int64
	queuesBehind      int
	wait              time.Duration // of the oldest unprocessed message

	commitWaits time.Duration // the sum over the commits that have resolved the reading
	commits     int
}

// queueReading is the end offset of a queue in a reading.
type queueReading struct {
	*reading
	end float64
}

// queue reconstructs how far a group had consumed one queue at each reading.
//
// The committed offset is the true position only at the moment at which it moves, and while it is at the end of the queue. The
// readings since the previous such moment stay pending until then, and are resolved by interpolation.
type queue struct {
	poll time.Duration // between readings

	// history has the readings that are pending, after some that were resolved. history[resolved] is the latest of the latter, and
	// consumed is the position in it.
	history  []queueReading
	resolved int
	consumed float64

	// arrivals says when the messages after consumed came.
	arrivals arrivalLog

	committed int64 // in the latest reading
	// highest is the highest committed offset. It ignores the outdated commit of a member that has lost the queue.
	highest int64

	waitingSince time.Time        // when the offset last moved, or was at the end
	waits        [2]time.Duration // for the last two moves
	isLocated    bool             // the position has been known at some moment
	rate         float64          // recently, in messages per second
	turnaround   time.Duration    // the shortest time from the arrival of a message to its commit, or noTurnaround

	consumedUntil time.Time     // all messages that the queue had at this time are committed
	delay         time.Duration // from consumedUntil to the latest resolved reading
	mark          int64         // the end offset at the start of the current phase
}

// newQueue returns a queue whose first reading is r.
func newQueue(r *reading, position driver.Position, poll time.Duration) *queue {
	// Without an offset, a group most often starts at the end.
	if position.Committed < 0 {
		position.Committed = position.Max
	}

	q := &queue{
		poll:         poll,
		history:      []queueReading{{r, float64(position.Max)}},
		consumed:     float64(position.Committed),
		committed:    position.Committed,
		highest:      position.Committed,
		waitingSince: r.at,
		isLocated:    position.Committed >= position.Max,
		turnaround:   noTurnaround,
	}

	q.arrivals.add(r.at, float64(position.Max))
	q.updateDelay(0)
	r.backlog += float64(q.lag())
	return q
}

func (q *queue) end() int64 { return int64(q.history[len(q.history)-1].end) }

func (q *queue) lag() int64 { return max(0, q.end()-q.committed) }

// isBehind reports whether messages were waiting for the group at the latest resolved reading. A commit is seen up to one
// reading late, and the messages of that time only seem to wait.
func (q *queue) isBehind() bool { return q.delay > q.poll*5/2 }

// add takes the next reading. isAfterGap says that readings are missing before it, so that it does not show when an offset moved.
func (q *queue) add(r *reading, position driver.Position, isAfterGap bool) {
	r.arrived += float64(max(0, position.Max-q.end()))
	r.unresolved++
	q.arrivals.add(r.at, float64(position.Max))
	q.history = append(q.history, queueReading{r, float64(position.Max)})
	latest := len(q.history) - 1

	hasMoved := q.updateOffset(position.Committed)
	isAtEnd := q.highest >= position.Max
	switch {
	case hasMoved && !isAfterGap:
		q.recordCommit(r.at.Sub(q.waitingSince))
		q.recordTurnaround(r.at)
		q.resolveUntil(latest)
	case isAtEnd:
		q.resolveUntil(latest)
	case !hasMoved:
		q.resolveStall(r.at)
	}

	if hasMoved || isAtEnd {
		q.waitingSince = r.at
	}
	q.forgetHistory()
}

// updateOffset takes a committed offset, which is negative if there is none, and reports whether the group has made progress.
func (q *queue) updateOffset(committed int64) (hasMoved bool) {
	if committed < 0 {
		return false
	}

	// An offset that has gone back and advances from there shows that the group consumes those messages again.
	if committed > q.committed && committed < q.highest {
		q.highest = q.committed
		q.consumed = float64(q.committed)
		q.consumedUntil = time.Time{}
	}

	hasMoved = committed > q.highest
	q.committed = committed
	q.highest = max(q.highest, committed)
	return hasMoved
}

// stallTime returns how long the offset may stand still. One long wait is a stall, and two in a row are the client's habit.
func (q *queue) stallTime() time.Duration {
	return min(maxStall, max(MinStall+q.poll, min(q.waits[0], q.waits[1])*5/4))
}

// recordCommit notes in the pending readings how long they have waited for a commit.
func (q *queue) recordCommit(wait time.Duration) {
	if !q.isLocated { // the wait began before the first reading
		return
	}

	q.waits = [2]time.Duration{q.waits[1], wait}
	if wait > q.stallTime() {
		return
	}

	for _, r := range q.history[q.resolved+1:] {
		r.commitWaits += wait
		r.commits++
	}
}

// recordTurnaround notes how long ago the last message of a commit arrived, if the history shows that.
func (q *queue) recordTurnaround(now time.Time) {
	arrival := slices.IndexFunc(q.history, func(r queueReading) bool { return r.end >= float64(q.highest) })
	if arrival > 0 {
		q.turnaround = min(q.turnaround, now.Sub(q.history[arrival].at))
	}
}

// resolveStall resolves the readings that are so old that a commit would have shown any progress in them.
func (q *queue) resolveStall(now time.Time) {
	limit := now.Add(-q.stallTime())
	firstRecent := slices.IndexFunc(q.history, func(r queueReading) bool { return r.at.After(limit) })
	if !q.waitingSince.After(limit) && firstRecent-1 > q.resolved {
		q.resolveUntil(firstRecent - 1)
	}
}

// resolveUntil resolves the pending readings up to the index last, at which the position was the highest committed offset.
func (q *queue) resolveUntil(last int) {
	wasBehind := q.isBehind()
	q.updateDelay(last)

	step := step{readings: q.history[q.resolved : last+1], from: q.consumed, to: float64(q.highest)}
	positionAt := step.saturated
	if !q.isBehind() && wasBehind {
		positionAt = step.finishing(q.rate)
	} else if !q.isBehind() {
		positionAt = step.keepingUp(q.history[:last+1])
	}

	for i := 1; i < len(step.readings); i++ {
		r := step.readings[i]
		position := step.to
		if i < len(step.readings)-1 {
			position = min(step.to, max(q.consumed, positionAt(i, q.consumed)))
		}

		r.consumed += position - q.consumed
		r.backlog += max(0, r.end-position)
		r.wait = max(r.wait, q.arrivals.advance(position, r.at))
		r.unresolved--
		if (wasBehind || q.isBehind()) && position < r.end {
			r.queuesBehind++
		}
		q.consumed = position
	}

	if q.isLocated {
		weight := min(1, step.seconds(0, len(step.readings)-1)/rateMemory.Seconds())
		q.rate += weight * (step.meanRate() - q.rate)
	}
	q.resolved = last
	q.isLocated = true
}

// updateDelay sets consumedUntil and delay, for the reading with an index.
func (q *queue) updateDelay(index int) {
	for _, r := range q.history[:index+1] {
		if r.end <= float64(q.highest) {
			q.consumedUntil = r.at
		}
	}
	q.delay = q.history[index].at.Sub(q.consumedUntil)
}

// forgetHistory keeps only as many resolved readings as OffsetTracker.isOverdue needs.
func (q *queue) forgetHistory() {
	limit := q.history[q.resolved].at.Add(-maxTransitTime - maxHandlerTime - 2*q.poll)
	old := slices.IndexFunc(q.history, func(r queueReading) bool { return r.at.After(limit) })
	q.history = slices.Delete(q.history, 0, old)
	q.resolved -= old
}

// step is the time between two readings in which the position of a group is known. Its methods estimate the position at one of
// the readings in between, given that at the previous reading.
type step struct {
	readings []queueReading
	from, to float64 // the positions in the first and the last reading
}

func (s step) seconds(from, to int) float64 {
	return max(s.readings[to].at.Sub(s.readings[from].at), time.Microsecond).Seconds()
}

func (s step) meanRate() float64 { return (s.to - s.from) / s.seconds(0, len(s.readings)-1) }

// keepingUp is for a group that was behind at neither end. It has followed the arrivals, whatever their rate was, with a delay
// that has changed evenly. history ends with the readings of the step.
func (s step) keepingUp(history []queueReading) func(i int, previous float64) float64 {
	last := len(s.readings) - 1
	firstDelay := delayOf(history[:len(history)-last], s.from)
	lastDelay := delayOf(history, s.to)

	return func(i int, _ float64) float64 {
		share := s.seconds(0, i) / s.seconds(0, last)
		delay := firstDelay + time.Duration(share*float64(lastDelay-firstDelay))
		return endAt(history, s.readings[i].at.Add(-delay))
	}
}

// delayOf returns how long before the last reading the queue ended at a position, as far as the readings go back.
func delayOf(history []queueReading, position float64) time.Duration {
	now := history[len(history)-1].at
	next := slices.IndexFunc(history, func(r queueReading) bool { return r.end > position })
	switch next {
	case -1:
		return 0
	case 0:
		return now.Sub(history[0].at)
	}

	before := history[next-1]
	share := (position - before.end) / (history[next].end - before.end)
	return now.Sub(before.at) - time.Duration(share*float64(history[next].at.Sub(before.at)))
}

// endAt returns the end of the queue at a time, as far as the readings go back.
func endAt(history []queueReading, at time.Time) float64 {
	next := slices.IndexFunc(history, func(r queueReading) bool { return r.at.After(at) })
	switch next {
	case -1:
		return history[len(history)-1].end
	case 0:
		return history[0].end
	}

	before := history[next-1]
	share := float64(at.Sub(before.at)) / float64(history[next].at.Sub(before.at))
	return before.end + share*(history[next].end-before.end)
}

// saturated is for a group that was behind at the end. It has consumed as evenly as the end of the queue allowed.
func (s step) saturated(i int, previous float64) float64 {
	last := len(s.readings) - 1
	rate := (s.to - previous) / s.seconds(i-1, last)
	for k := i; k < last; k++ {
		rate = min(rate, (s.readings[k].end-previous)/s.seconds(i-1, k))
	}
	return previous + rate*s.seconds(i-1, i)
}

// finishing is for a group that has caught up at some time in the step, which the offsets do not show. Until then, the group is
// taken to have kept its recent rate.
func (s step) finishing(recentRate float64) func(i int, previous float64) float64 {
	rate := max(recentRate, s.meanRate())
	return func(i int, previous float64) float64 { return min(s.readings[i].end, previous+rate*s.seconds(i-1, i)) }
}
