package store

import (
	"context"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
)

// Deferred dispatch. Waking the dispatcher for one record costs several times as much as dispatching the record, so a record is
// dispatched at once only if its queue is watched. Other records are deferred: they wait for maxDeferral, or for a later record
// that is due, since dispatch follows the log's order.
//
// Deferral hides no message from readers. Every read makes its queue watched and waits for the queue's confirmed records. A
// queue stays watched for watchRounds rounds that add units to the queue, and then for as long as Options.IsAwaited reports a
// held request. A new queue is watched for one round, because a request may have been held before the queue existed. A slave
// defers nothing.
//
// Inline dispatch. At everyday rates the dispatcher sleeps between any two records of a watched queue. So an appender may offer
// to dispatch its record itself, after it has responded to its client. The record is deferred until then, and if the appender
// is delayed, the end of the deferral wakes the dispatcher as usual. The offer is accepted only if no other watched record
// waits: requests that arrive together show that the appender is busy, and more work would delay those requests.
const (
	maxDeferral = 10 * time.Millisecond
	watchRounds = 128

	// maxInlineBytes bounds the work of an inline round, for which the appender's next request has to wait.
	maxInlineBytes = 32 << 10

	// maxCatchUpWait limits a reader's wait. The dispatcher may be blocked in disk I/O, or in a callback that needs a lock that
	// the reader holds.
	maxCatchUpWait = 100 * time.Millisecond
)

// dispatchSchedule is the state that decides when the dispatcher runs. Its offsets may lie past the end of the log,
// after a failed write or a truncation; that only causes rounds which could have been deferred.
type dispatchSchedule struct {
	running     context.Context // the context of run; set before the first append
	wakeup      task.Signal
	dueOffset   atomic.Int64 // the log before it is dispatched without delay
	deferredEnd atomic.Int64 // end of the last deferred record
	inlineEnd   int64        // end of the last record that was left to its appender; guarded by the append lock
	timer       *time.Timer  // ends a deferral; guarded by the append lock
	timerSet    atomic.Bool

	// keepsUp is set whenever run has dispatched everything that is due, and cleared when a reader's wait has timed out.
	// Readers wait only while keepsUp is set, so a stalled or overloaded dispatcher delays readers only until the first
	// timeout.
	keepsUp  atomic.Bool
	roundEnd atomic.Pointer[chan struct{}] // closed at the end of the next round; nil if no reader waits
}

func (d *dispatcher) run(ctx context.Context) {
	defer d.keepsUp.Store(false)
	for d.wakeup.Wait(d.checkDue, ctx.Done(), nil) {
		for d.isDue() && ctx.Err() == nil {
			d.runRound(ctx)
		}
	}
}

// checkDue is the isDue that run calls before it sleeps. It also sets keepsUp if nothing is due.
func (d *dispatcher) checkDue() bool {
	due := d.isDue()
	if !due && !d.keepsUp.Load() {
		d.keepsUp.Store(true)
	}
	return due
}

func (d *dispatcher) isDue() bool {
	return d.offset.Load() < d.dueOffset.Load() && d.isBehind()
}

// wakeIfDue must be called after the limit has advanced.
func (d *dispatcher) wakeIfDue() {
	if d.isDue() {
		d.wakeup.Notify()
	}
}

// makeDue requests that the log before end be dispatched as soon as the limit allows.
func (d *dispatcher) makeDue(end int64) {
	for due := d.dueOffset.Load(); due < end && !d.dueOffset.CompareAndSwap(due, end); {
		due = d.dueOffset.Load()
	}
	d.wakeIfDue()
}

// schedule makes q's records before end due, or defers them. The caller holds the append lock, and has not written the records
// yet. q is nil if the records go to several queues. offered means that the appender can dispatch the records itself, and the
// result reports whether the appender must do so.
func (d *dispatcher) schedule(q *queue, end int64, offered bool) (inline bool) {
	if q != nil {
		q.stagedEnd.Store(end)
		if q.watched.Load() == 0 { // a later call of watch returns end
			d.deferUntilTimer(end)
			return false
		}
	}

	if done := d.offset.Load(); offered && max(d.inlineEnd, d.dueOffset.Load()) <= done && end-done <= maxInlineBytes {
		d.inlineEnd = end
		d.deferUntilTimer(end)
		return true
	}

	if d.dueOffset.Load() < end {
		d.dueOffset.Store(end) // a concurrent makeDue stores only the offsets of earlier records
	}
	return false
}

// Dispatch makes the messages from BeginAppendInline readable, once FinishAppend has returned for them. If there are only a few
// and the dispatcher is idle, it does the work on the calling goroutine, including the calls of Options.OnArrival. Otherwise it
// wakes the dispatcher. It never waits for a disk that is full or has failed.
func (s *Store) Dispatch() {
	d := s.dispatcher
	end := d.deferredEnd.Load()

	if d.keepsUp.Load() && d.mu.tryLock() {
		if !s.closed.Load() && d.isBehind() && d.limit()-d.offset.Load() <= maxInlineBytes {
			d.runInlineRound()
		} else {
			d.mu.Unlock()
		}
	}

	d.makeDue(end)
}

// runInlineRound runs a round and unlocks mu. If a step fails, a new goroutine takes over the round with its lock, and retries.
func (d *dispatcher) runInlineRound() {
	seg := d.beginRound()
	d.inline = true
	err := d.continueRound(d.running)
	d.inline = false
	if err == nil {
		d.endRound(seg)
		return
	}

	go func() {
		defer d.endRound(seg)
		_ = d.continueRound(d.running) // as in runRound
	}()
}

func (d *dispatcher) deferUntilTimer(end int64) {
	d.deferredEnd.Store(end)

	switch {
	case d.timerSet.Load() || d.timerSet.Swap(true):
	case d.timer == nil:
		d.timer = time.AfterFunc(maxDeferral, func() {
			d.timerSet.Store(false)
			d.makeDue(d.deferredEnd.Load())
		})
	default:
		d.timer.Reset(maxDeferral)
	}
}

// watch makes q watched, and returns the end of its last record, which the caller must make due.
func (q *queue) watch() int64 {
	if q.watched.Load() != watchRounds {
		q.watched.Store(watchRounds)
	}
	return q.stagedEnd.Load()
}

// countWatchedRound counts a round that has added to q.
func (d *dispatcher) countWatchedRound(q *queue) {
	if d.recovering || q.watched.Load() == 0 || q.watched.Add(-1) > 0 {
		return
	}
	if d.isAwaited != nil && d.isAwaited(q.topic, q.id) {
		d.makeDue(q.watch())
	}
}

// findForRead returns a queue, or nil. It first waits until the queue has all its confirmed records, which include every
// acknowledged message. The wait is limited to maxCatchUpWait, and is skipped if the dispatcher does not keep up.
func (s *Store) findForRead(topic string, id int32) *queue {
	q := s.queues.find(topic, id)
	if q != nil {
		s.dispatcher.catchUp(q.watch())
	}
	return q
}

// catchUp makes the log before end due, and waits for the part that can be dispatched now.
func (d *dispatcher) catchUp(end int64) {
	if d.offset.Load() >= end {
		return
	}

	d.makeDue(end)
	end = min(end, d.limit())
	mustWait := func() bool { return d.offset.Load() < end && d.isBehind() && d.keepsUp.Load() }
	if !mustWait() {
		return
	}

	timeout := time.NewTimer(maxCatchUpWait)
	defer timeout.Stop()

	for ended := d.nextRoundEnd(); mustWait(); ended = d.nextRoundEnd() {
		select {
		case <-ended:
		case <-timeout.C:
			d.keepsUp.Store(false)
			d.wakeup.Notify() // if the dispatcher has just gone to sleep, it wakes and sets keepsUp again
			return
		}
	}
}

func (d *dispatcher) nextRoundEnd() <-chan struct{} {
	for {
		if ended := d.roundEnd.Load(); ended != nil {
			return *ended
		}
		d.roundEnd.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// releaseReaders makes the readers in catchUp check their condition again.
func (d *dispatcher) releaseReaders() {
	if d.roundEnd.Load() != nil {
		close(*d.roundEnd.Swap(nil)) // only the holder of mu removes the channel
	}
}
