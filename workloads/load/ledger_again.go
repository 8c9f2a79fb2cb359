package load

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
//   - Retried: the handler failed on the message (failedAttempt), and no retry has come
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
//     received settleBack before the event, or −1 if the queue had not been read for that
//     long; after a rewind it is the highest offset replayed by then. Hi is the highest
//     offset received at the event or, while queues change hands, within settleAhead after it.
//     A rewind is such an event too, for the messages that members are working on: those of
//     the last results.Overtaking offsets that had not been received, and those that are
//     received until the replay begins or rewindAhead is over.
//     A group that pops acknowledges each message. If an acknowledgement gets lost, the
//     broker delivers the message again by the retry topic after a while. Each event allows
//     for one such delivery of a message.
//   - Duplicated: none of the above. A message that was stored twice, at two offsets, always
//     counts as duplicated.
//
// The ledger keeps the windows of the last maxWindows events. It lists the last maxRewinds
// rewinds, and keeps only the figures of older ones.
const (
	settleBack  = 20 * time.Second
	settleAhead = 5 * time.Second
	rewindAhead = 30 * time.Second
	reviveLate  = 10 * time.Second // how late a broker may notice that an acknowledgement is missing
	replayGrace = 2 * time.Second  // how long after the first replayed message others may come that members were working on
	maxWindows  = 16
	maxRewinds  = 8
	// marks are made once a second. There are enough that the oldest is settleBack old.
	marks        = 24
	markInterval = time.Second
)

// mark is how far a queue had been received at a time.
type mark struct{ at, reached int64 }

// first records the first delivery of a message, or of an offset.
func (q *queueLedger) first(offset int64) {
	if offset < 0 {
		return
	}
	for i := range q.Rewinds {
		if r := &q.Rewinds[i]; r.From <= offset && (offset < r.To || i == len(q.Rewinds)-1) {
			r.Fresh.Add(offset)
		}
	}
	q.Highest = max(q.Highest, offset)
	if q.growing == 0 || !q.grow(offset) {
		q.reached = max(q.reached, offset)
	}
}

// reread records that an offset was delivered again for a good reason.
func (q *queueLedger) reread(offset int64) {
	q.reached = max(q.reached, offset)
	q.grow(offset)
}

// grow extends the growing windows to the offset. inHand reports whether a rewind has just
// set the queue back. Members were then still working on messages that come for the first
// time now, so these do not show how far the group has read.
func (q *queueLedger) grow(offset int64) (inHand bool) {
	for i := range q.Windows {
		if w := &q.Windows[i]; w.Until > 0 {
			w.Hi = max(w.Hi, offset)
			inHand = inHand || w.Event == q.setBackBy
		}
	}
	return inHand
}

// open begins a window of the offsets after lo, which grows until a time (Unix
// nanoseconds). It reports false if the queue has the window already, because it was
// first read during the event.
func (q *queueLedger) open(event, lo, until int64, alone bool) bool {
	n := len(q.Windows)
	if n > 0 && q.Windows[n-1].Event == event {
		return false
	}
	if n == maxWindows {
		q.Windows = append(q.Windows[:0], q.Windows[1:]...)
	}
	w := results.LedgerWindow{Event: event, Lo: lo, Hi: q.reached, Until: until}
	if !alone {
		w.Hi = q.Highest
		for from, to := range q.Got.RangesFrom(lo + 1) {
			w.Before.AddRange(from, to)
		}
	}
	q.Windows = append(q.Windows, w)
	q.count()
	return true
}

// count counts the windows that grow.
func (q *queueLedger) count() {
	q.growing = 0
	for i := range q.Windows {
		if q.Windows[i].Until > 0 {
			q.growing++
		}
	}
}

// tick makes a mark, once a second, and ends windows whose time is over.
func (q *queueLedger) tick(now int64) {
	if q.growing > 0 {
		for i := range q.Windows {
			if q.Windows[i].Until < now {
				q.Windows[i].Until = 0
			}
		}
		q.count()
	}
	if q.marked > 0 && now-q.marks[(q.marked-1)%marks].at < int64(markInterval) {
		return
	}
	q.marks[q.marked%marks] = mark{now, q.reached}
	q.marked++
}

// perhapsCommitted returns the offset up to which everything is certainly committed: what
// comes after it perhaps is not.
func (q *queueLedger) perhapsCommitted(now int64) int64 {
	lo := int64(-1)
	for i := max(0, q.marked-marks); i < q.marked; i++ {
		if m := q.marks[i%marks]; m.at <= now-int64(settleBack) {
			lo = max(lo, m.reached)
		}
	}
	return lo
}

// replaying records that the replay of a rewind has begun, so that messages that members
// were working on before have all come.
func (q *queueLedger) replaying(now int64) {
	if q.growing == 0 {
		return
	}
	event := q.Rewinds[len(q.Rewinds)-1].Event
	for i := range q.Windows {
		if w := &q.Windows[i]; w.Event == event && w.Until > 0 {
			w.Until = min(w.Until, now+int64(replayGrace))
		}
	}
}

// each calls f for every queue of the group, locked.
func (l *ledger) each(group int, f func(v *view, q *queueLedger)) {
	for _, i := range l.byGroup[group] {
		v := l.views[i]
		for _, queues := range *v.queues.Load() {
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

// tick tells the ledger the time, about once a second.
func (l *ledger) tick(now time.Time) {
	l.now.Store(now.UnixNano())
	for g := range l.groups {
		l.each(g, func(_ *view, q *queueLedger) { q.tick(now.UnixNano()) })
	}
}

// expectRedelivery says that members came or went, or that a consumer or a broker was
// restarted. Messages that the group received just before, and may not have committed, can
// then be delivered again.
func (l *ledger) expectRedelivery(group int, now time.Time) {
	l.events.Lock()
	defer l.events.Unlock()
	l.event(group, now, now.Add(settleAhead).UnixNano(), false)
	l.each(group, func(v *view, q *queueLedger) {
		q.open(v.event, q.perhapsCommitted(now.UnixNano()), now.Add(settleAhead).UnixNano(), l.alone)
	})
}

// unacknowledged reports whether a message may come by the retry topic because its
// acknowledgement got lost at the last event. It allows that once per message.
func (v *accountView) unacknowledged(sequence, now int64) bool {
	until := v.until.Load()
	if now >= until {
		return false
	}
	if v.excuse != until {
		v.excuse, v.excused = until, results.SequenceSet{}
	}
	return v.excused.Add(sequence)
}

// event records a new event. Queues that are read for the first time before until get its
// window as well.
func (l *ledger) event(group int, now time.Time, until int64, rewinding bool) {
	l.now.Store(max(l.now.Load(), now.UnixNano()))
	for _, i := range l.byGroup[group] {
		v := l.views[i]
		v.Lock()
		v.event++
		v.changing = until
		if v.held > 0 {
			v.until.Store(now.Add(v.held + reviveLate).UnixNano())
		}
		if rewinding {
			v.rewinding = v.event
		}
		v.Unlock()
	}
}

// failedAttempt records that the handler failed on the message that it was just given. The
// message should come again, or become a dead letter.
func (l *ledger) failedAttempt(view int, id payload.Identity) {
	a, k := l.accountOf(view, id)
	if a == nil {
		return
	}
	a.Lock()
	defer a.Unlock()
	v := &a.Views[k]
	v.Fail(id.Sequence)
	if v.Owed.Add(id.Sequence) && !v.Dead.Has(id.Sequence) {
		a.owed++
	}
}

// accountOf returns the account of a message, or nil, and the index of the view in it.
func (l *ledger) accountOf(view int, id payload.Identity) (*account, int) {
	if id.Producer < 0 || id.Producer >= len(l.accounts) || id.Sequence < 0 {
		return nil, 0
	}
	a := l.accounts[id.Producer]
	if k := a.at[view]; k >= 0 {
		return a, k
	}
	return nil, 0
}

// dead accounts for a message in the group's dead letter queue: it is not lost. It reports
// whether the message belongs to this run.
func (l *ledger) dead(group int, r *driver.Received) bool {
	id, err := payload.ReadIdentity(r.Body)
	if (err != nil && !errors.Is(err, payload.ErrCorrupt)) || id.Run != l.run {
		return false
	}
	ours := false
	for _, view := range l.byGroup[group] {
		a, k := l.accountOf(view, id)
		if a == nil {
			continue
		}
		ours = true
		a.Lock()
		v := &a.Views[k]
		if v.Dead.Add(id.Sequence) && v.Owed.Has(id.Sequence) {
			a.owed--
		}
		a.Unlock()
	}
	return ours
}

// early records that a message came before it was due.
func (l *ledger) early(view int, id payload.Identity, r *driver.Received) {
	a, _ := l.accountOf(view, id)
	if a == nil {
		return
	}
	a.Lock()
	a.Early++
	a.Unlock()
	l.note(results.KindEarly, l.views[view], id, r)
}
