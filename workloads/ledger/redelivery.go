package ledger

import (
	"errors"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// Second deliveries, and what may cause them.
//
// When a view receives a message again, it is the first of these that applies.
//
//   - Retried: the handler failed on the message (RecordHandlerFailure), and no retry has come
//     since. Each failed attempt allows for one retry. If the message comes from the same
//     offset as before, and the broker does not mark it as a retry, a rewind or an event is
//     considered first: the retry is then still to come. A failed message that never comes
//     again is lost, unless it is in the dead letter queue (dead) or the group had not
//     consumed everything.
//   - Replayed: the queue was rewound to this offset or a lower one after the offset had
//     been delivered. Each rewind allows for one more delivery. An offset that does not come
//     again counts as NotReplayed, unless the next rewind overtook it.
//   - Redelivered: the offset lies in the window of an event (expectRedelivery): members
//     came or went, or a consumer or a broker was restarted. Consumers commit every few
//     seconds, and brokers save these commits every few seconds. So messages that are
//     delivered around an event may come again, to another member. Each event allows for
//     one redelivery of an offset.
//     The window of a queue is Lo < offset ≤ Hi. Lo is the highest offset that had been
//     received commitDelay before the event, or −1 if the queue had not been read for that
//     long; after a rewind it is the highest offset replayed by then. Hi is the highest
//     offset received at the event or, while queues change hands, within RebalanceWindow after it.
//     A rewind is such an event too, for the messages that members are working on: those of
//     the last results.Overtaking offsets that had not been received, and those that are
//     received until the replay begins or rewindWindow is over.
//     A group that pops acknowledges each message. If an acknowledgement gets lost, the
//     broker delivers the message again by the retry topic after a while. Each event allows
//     for one such delivery of a message.
//   - Duplicated: none of the above. A message that was stored twice, at two offsets, always
//     counts as duplicated.
//
// The ledger keeps the windows of the last MaxEvents events. It lists the last maxRewinds
// rewinds, and keeps only the figures of older ones.
const (
	commitDelay     = 20 * time.Second
	RebalanceWindow = 5 * time.Second
	rewindWindow    = 30 * time.Second
	reviveDelay     = 10 * time.Second // how late a broker may notice that an acknowledgement is missing
	replayGrace     = 2 * time.Second  // how long after the first replayed message others may come that members were working on
	MaxEvents       = 16
	maxRewinds      = 8
	// maxCheckpoints are made once a second. There are enough that the oldest is commitDelay old.
	maxCheckpoints     = 24
	checkpointInterval = time.Second
)

// checkpoint is how far a queue had been received at a time.
type checkpoint struct{ at, position int64 }

// recordFirst records the first delivery of a message, or of an offset.
func (q *queueState) recordFirst(offset int64) {
	if offset < 0 {
		return
	}
	for i := range q.rewinds {
		if r := &q.rewinds[i]; r.from <= offset && (offset < r.to || i == len(q.rewinds)-1) {
			r.fresh.Add(offset)
		}
	}
	q.highest = max(q.highest, offset)
	if q.growing == 0 || !q.extendWindows(offset) {
		q.position = max(q.position, offset)
	}
}

// recordRepeat records that an offset was delivered again for a good reason.
func (q *queueState) recordRepeat(offset int64) {
	q.position = max(q.position, offset)
	q.extendWindows(offset)
}

// extendWindows extends the growing windows to the offset. inProgress reports whether a rewind has just
// set the queue back. Members were then still working on messages that come for the first
// time now, so these do not show how far the group has read.
func (q *queueState) extendWindows(offset int64) (inProgress bool) {
	for i := range q.windows {
		if w := &q.windows[i]; w.growUntil > 0 {
			w.hi = max(w.hi, offset)
			inProgress = inProgress || w.event == q.resetBy
		}
	}
	return inProgress
}

// openWindow begins a window of the offsets after lo, which grows until a time (Unix
// nanoseconds). It reports false if the queue has the window already, because it was
// first read during the event.
func (q *queueState) openWindow(event, lo, until int64, unsharded bool) bool {
	n := len(q.windows)
	if n > 0 && q.windows[n-1].event == event {
		return false
	}
	if n == MaxEvents {
		q.windows = append(q.windows[:0], q.windows[1:]...)
	}
	w := redeliveryWindow{event: event, lo: lo, hi: q.position, growUntil: until}
	if !unsharded {
		w.hi = q.highest
		for from, to := range q.received.RangesFrom(lo + 1) {
			w.before.AddRange(from, to)
		}
	}
	q.windows = append(q.windows, w)
	q.countGrowing()
	return true
}

// countGrowing counts the windows that grow.
func (q *queueState) countGrowing() {
	q.growing = 0
	for i := range q.windows {
		if q.windows[i].growUntil > 0 {
			q.growing++
		}
	}
}

// tick makes a mark, once a second, and ends windows whose time is over.
func (q *queueState) tick(now int64) {
	if q.growing > 0 {
		for i := range q.windows {
			if q.windows[i].growUntil < now {
				q.windows[i].growUntil = 0
			}
		}
		q.countGrowing()
	}
	if q.checkpointCount > 0 && now-q.checkpoints[(q.checkpointCount-1)%maxCheckpoints].at < int64(checkpointInterval) {
		return
	}
	q.checkpoints[q.checkpointCount%maxCheckpoints] = checkpoint{now, q.position}
	q.checkpointCount++
}

// committedFloor returns the offset up to which everything is certainly committed: what
// comes after it perhaps is not.
func (q *queueState) committedFloor(now int64) int64 {
	lo := int64(-1)
	for i := max(0, q.checkpointCount-maxCheckpoints); i < q.checkpointCount; i++ {
		if m := q.checkpoints[i%maxCheckpoints]; m.at <= now-int64(commitDelay) {
			lo = max(lo, m.position)
		}
	}
	return lo
}

// beginReplay records that the replay of a rewind has begun, so that messages that members
// were working on before have all come.
func (q *queueState) beginReplay(now int64) {
	if q.growing == 0 {
		return
	}
	event := q.rewinds[len(q.rewinds)-1].event
	for i := range q.windows {
		if w := &q.windows[i]; w.event == event && w.growUntil > 0 {
			w.growUntil = min(w.growUntil, now+int64(replayGrace))
		}
	}
}

// forEachQueue calls f for every queue of the group, locked.
func (l *Ledger) forEachQueue(group int, f func(v *subscriber, q *queueState)) {
	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		for _, queues := range *v.queueTable.Load() {
			for _, q := range queues {
				if q != nil {
					q.Lock()
					f(v, q)
					q.Unlock()
				}
			}
		}
	}
}

// Tick tells the ledger the time, about once a second.
func (l *Ledger) Tick(now time.Time) {
	l.now.Store(now.UnixNano())
	for g := range l.groups {
		l.forEachQueue(g, func(_ *subscriber, q *queueState) { q.tick(now.UnixNano()) })
	}
}

// ExpectRedelivery says that members came or went, or that a consumer or a broker was
// restarted. Messages that the group received just before, and may not have committed, can
// then be delivered again.
func (l *Ledger) ExpectRedelivery(group int, now time.Time) {
	l.eventMu.Lock()
	defer l.eventMu.Unlock()
	l.beginEvent(group, now, now.Add(RebalanceWindow).UnixNano(), false)
	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		q.openWindow(v.event, q.committedFloor(now.UnixNano()), now.Add(RebalanceWindow).UnixNano(), l.unsharded)
	})
}

// allowRevive reports whether a message may come by the retry topic because its
// acknowledgement got lost at the last event. It allows that once per message.
func (v *subscription) allowRevive(sequence, now int64) bool {
	until := v.subscriber.reviveUntil.Load()
	if now >= until {
		return false
	}
	if v.allowedUntil != until {
		v.allowedUntil, v.allowedRedeliveries = until, SequenceSet{}
	}
	return v.allowedRedeliveries.Add(sequence)
}

// beginEvent records a new event. Queues that are read for the first time before until get its
// window as well.
func (l *Ledger) beginEvent(group int, now time.Time, until int64, rewinding bool) {
	l.now.Store(max(l.now.Load(), now.UnixNano()))
	for _, i := range l.byGroup[group] {
		v := l.subscribers[i]
		v.Lock()
		v.event++
		v.rebalanceUntil = until
		if v.invisibleTime > 0 {
			v.reviveUntil.Store(now.Add(v.invisibleTime + reviveDelay).UnixNano())
		}
		if rewinding {
			v.pendingRewind = v.event
		}
		v.Unlock()
	}
}

// RecordHandlerFailure records that the handler failed on the message that it was just given. The
// message should come again, or become a dead letter.
func (l *Ledger) RecordHandlerFailure(sub int, id payload.Identity) {
	a, k := l.accountOf(sub, id)
	if a == nil {
		return
	}
	a.Lock()
	defer a.Unlock()
	v := &a.subs[k]
	v.allowRetry(id.Sequence)
	if v.pendingRetries.Add(id.Sequence) && !v.dead.Has(id.Sequence) {
		a.pendingRetries++
	}
}

// accountOf returns the account of a message, or nil, and the index of the view in it.
func (l *Ledger) accountOf(sub int, id payload.Identity) (*account, int) {
	if id.Producer < 0 || id.Producer >= len(l.accounts) || id.Sequence < 0 {
		return nil, 0
	}
	a := l.accounts[id.Producer]
	if k := a.subIndex[sub]; k >= 0 {
		return a, k
	}
	return nil, 0
}

// RecordDeadLetter accounts for a message in the group's dead letter queue: it is not lost. It reports
// whether the message belongs to this run.
func (l *Ledger) RecordDeadLetter(group int, r *driver.Received) bool {
	id, err := payload.ReadIdentity(r.Body)
	if (err != nil && !errors.Is(err, payload.ErrCorrupt)) || id.Run != l.run {
		return false
	}
	ours := false
	for _, sub := range l.byGroup[group] {
		a, k := l.accountOf(sub, id)
		if a == nil {
			continue
		}
		ours = true
		a.Lock()
		v := &a.subs[k]
		if v.dead.Add(id.Sequence) && v.pendingRetries.Has(id.Sequence) {
			a.pendingRetries--
		}
		a.Unlock()
	}
	return ours
}

// RecordEarly records that a message came before it was due.
func (l *Ledger) RecordEarly(sub int, id payload.Identity, r *driver.Received) {
	a, _ := l.accountOf(sub, id)
	if a == nil {
		return
	}
	a.Lock()
	a.early++
	a.Unlock()
	l.reportViolation(results.KindEarly, l.subscribers[sub], id, r)
}

// undecided is a repeated delivery during a rewind whose target offset is not known yet.
const undecided = Duplicated + 1

// takeCause finds the reason why an offset is delivered again, and uses it up: one rewind,
// or one event, explains only one more delivery. The newest rewind comes first, then the
// oldest event.
func (q *queueState) takeCause(offset int64) Delivery {
	for i := len(q.rewinds) - 1; i >= 0; i-- {
		r := &q.rewinds[i]
		if r.from <= offset && offset < r.to && !r.fresh.Has(offset) && !r.blocked.Has(offset) && r.replayed.Add(offset) {
			if r.pending {
				return undecided
			}
			return Replayed
		}
	}
	for i := range q.windows {
		if w := &q.windows[i]; w.lo < offset && offset <= w.hi && !w.blocked.Has(offset) && w.used.Add(offset) {
			return Redelivered
		}
	}
	return Duplicated
}
