package load

import (
	"errors"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// delivery says whether a group received a message for the first time, or why again.
type delivery uint8

const (
	deliveryForeign     delivery = iota // not of this run, or not known which message of it
	deliveryFirst                       // for the first time
	deliveryRetried                     // again: the handler had failed it
	deliveryReplayed                    // again: the group had been rewound
	deliveryRedelivered                 // again: it was perhaps not committed when members or a broker came or went
	deliveryDuplicated                  // again, without a reason
)

// queueLedger is what a view received from one queue.
type queueLedger struct {
	results.LedgerQueue
	broker  int32 // index of LedgerState.Brokers
	reached int64 // highest received, since the group was last set back; -1 none
	marks   [marks]mark
	marked  int // marks made so far
	growing int // windows whose end still grows
	// setBackBy is the event that last set the group back in this queue; 0: none did.
	setBackBy int64
}

// queue returns the accounts of the queue that r came from, or nil if its number cannot be
// right.
func (l *ledger) queue(v *view, r *driver.Received) *queueLedger {
	return l.queueOf(v, l.broker(r.Broker), r.Queue, r.Retry)
}

func (l *ledger) queueOf(v *view, broker, number int32, retry bool) *queueLedger {
	if number < 0 || number >= maxQueue {
		return nil
	}
	at := 2 * int(number)
	if retry {
		at++
	}
	if all := *v.queues.Load(); int(broker) < len(all) && at < len(all[broker]) && all[broker][at] != nil {
		return all[broker][at]
	}
	return l.addQueue(v, broker, number, retry, at)
}

// addQueue makes the accounts of a queue. Readers look at the lists without a
// lock, so they are copied.
func (l *ledger) addQueue(v *view, broker, number int32, retry bool, at int) *queueLedger {
	v.Lock()
	defer v.Unlock()
	all := cloneWithIndex(*v.queues.Load(), int(broker))
	queues := cloneWithIndex(all[broker], at)
	if queues[at] == nil {
		q := &queueLedger{broker: broker, reached: -1, LedgerQueue: results.LedgerQueue{
			Broker: (*l.brokers.Load())[broker], Queue: int64(number), Retry: retry, Highest: -1,
		}}
		if v.changing > l.now.Load() {
			q.open(v.event, -1, v.changing, l.alone)
		}
		if v.rewinding > 0 && !retry {
			q.Rewinds = []results.LedgerRewind{{Event: v.rewinding, Pending: true}}
		}
		queues[at] = q
		v.Queues = append(v.Queues, &q.LedgerQueue)
	}
	all[broker] = queues
	v.queues.Store(&all)
	return queues[at]
}

// receive accounts for a message that a view received. id is valid unless the delivery is
// foreign.
func (l *ledger) receive(view int, r *driver.Received) (id payload.Identity, d delivery) {
	id, err := payload.ReadIdentity(r.Body)
	v := l.views[view]
	kind, named := results.KindForeign, payload.Identity{Producer: -1, Sequence: -1}
	switch {
	case errors.Is(err, payload.ErrDamaged):
		kind = results.KindCorrupt
	case errors.Is(err, payload.ErrNoIdentity) || id.Run != l.run || id.Producer < 0 || id.Producer >= len(l.accounts):
	case !v.filter.matches(r.Tag):
		kind, named = results.KindUnsubscribed, id
	default:
		return id, l.deliver(view, r, id, errors.Is(err, payload.ErrCorrupt))
	}
	q := l.queue(v, r)
	if q != nil {
		q.Lock()
		defer q.Unlock()
	}
	l.stray(kind, v, q, named, r)
	return id, deliveryForeign
}

// deliver is the part of receive for messages of this run.
func (l *ledger) deliver(view int, r *driver.Received, id payload.Identity, corrupt bool) delivery {
	v := l.views[view]
	a := l.accounts[id.Producer]
	q := l.queue(v, r)
	if q != nil {
		q.Lock()
	}
	a.Lock()
	d := l.account(a, v, q, id, r, corrupt)
	a.Unlock()
	if q != nil {
		q.Unlock()
	}
	return d
}

// account is the part of deliver that needs the locks.
func (l *ledger) account(a *account, v *view, q *queueLedger, id payload.Identity, r *driver.Received, corrupt bool) delivery {
	k, seq := a.at[v.index], id.Sequence
	switch {
	case k < 0 || seq < 0 || !a.remote && seq >= a.Next.Load(): // never sent, or to another topic
		l.stray(results.KindForeign, v, q, a.identity(seq), r)
		return deliveryForeign
	case v.match != nil && a.Views[k].Filtered.Has(seq):
		l.stray(results.KindUnsubscribed, v, q, a.identity(seq), r)
		return deliveryForeign
	}
	if corrupt {
		a.Corrupt++
		l.note(results.KindCorrupt, v, a.identity(seq), r)
	}
	before := false // this place was delivered before
	if q != nil && r.Offset >= 0 {
		before = !q.Got.Add(r.Offset)
	}
	first := a.Views[k].Seen.Add(seq)
	if q != nil && (first || !before) {
		q.first(r.Offset)
	}
	d := deliveryFirst
	if first {
		l.first(a, k, &id, r, q.placeOf(r), before)
	} else {
		l.checkRepeat(a, k, seq, q.placeOf(r), before)
		d = l.again(a, k, q, seq, r, before)
	}
	if q != nil && !q.inOrder(r) {
		l.checkFetch(v, q, id, r, before && d == deliveryDuplicated)
	}
	return d
}

// first accounts for a first delivery, from the place at. occupied says that the view has
// received another message from there.
func (l *ledger) first(a *account, k int, id *payload.Identity, r *driver.Received, at results.Place, occupied bool) {
	v, of, seq := &a.Views[k], &a.views[k], id.Sequence
	v.Received++
	of.highest = max(of.highest, seq)
	if !l.alone && (r.Retry || r.Attempt > 0) {
		v.Strays.Add(seq)
	}
	if a.filtered && seq < readBackMost {
		a.read.Add(seq)
	}
	acked, placed := a.ackedPlace(seq)
	switch {
	case at.Offset < 0:
	case placed && acked == at && !occupied: // the ring has seen just this, in the acknowledgement
		a.OffsetsCompared++
	default:
		l.observe(a, seq, at, of.name, occupied)
		if placed {
			l.compareOffsets(a, k, seq, acked, at)
		}
	}
	switch {
	case !placed && !a.Acked.Has(seq):
		l.notAcked(a, k, *id, r, at)
	case !of.open:
		a.outstanding--
	}
	if o := of.order; o != nil && !o.check(seq, r) {
		v.OutOfOrder++
		l.note(results.KindOutOfOrder, of.view, a.identity(seq), r)
	}
}

// identity returns what is known of the identity of a message.
func (a *account) identity(seq int64) payload.Identity {
	return payload.Identity{Producer: int(a.Number), Sequence: seq}
}

// notAcked accounts for a first delivery of a message that is not acknowledged,
// or not yet.
func (l *ledger) notAcked(a *account, k int, id payload.Identity, r *driver.Received, at results.Place) {
	seq := id.Sequence
	switch {
	case a.Failed.Has(seq):
		if a.Stored.Add(seq) {
			a.FailedReceived++
		}
	case a.Unknown.Has(seq):
		if a.Stored.Add(seq) {
			a.UnknownReceived++
		}
	case a.RolledBack.Has(seq):
		if a.Stored.Add(seq) {
			a.Visible++
		}
		l.note(results.KindVisible, a.views[k].view, a.identity(seq), r)
	default: // its outcome is not known yet
		if !a.remote {
			a.views[k].early.Put(seq, at)
			a.earlyUntil = max(a.earlyUntil, seq+1)
		}
		return
	}
	a.views[k].promised(id.Intended, id.Due != 0)
}

// ackedPlace returns the place in the acknowledgement of a received message, if it is known.
// It forgets the place once every view has received the message.
func (a *account) ackedPlace(seq int64) (at results.Place, ok bool) {
	for k := range a.Views {
		if len(a.Views) > 1 && !a.views[k].open && a.misses(k, seq) {
			return a.Places.Get(seq)
		}
	}
	return a.Places.Take(seq)
}

// again accounts for a message that the view had received before. before says that the same
// offset was delivered before.
func (l *ledger) again(a *account, k int, q *queueLedger, seq int64, r *driver.Received, before bool) delivery {
	v := &a.Views[k]
	if v.Owed.Remove(seq) && !v.Dead.Has(seq) {
		a.owed--
	}
	retry := r.Retry || r.Attempt > 0
	switch {
	case !before && !retry && !l.alone && q != nil:
		v.Deferred++
		return deliveryDuplicated
	case v.Again.Has(seq) && (!before || retry):
		return retriedOf(v, seq)
	}
	if before {
		switch q.Cause(r.Offset) {
		case results.Replayed:
			q.Replayed++
			q.reread(r.Offset)
			q.replaying(l.now.Load())
			return deliveryReplayed
		case results.Undecided:
			q.reread(r.Offset)
			return deliveryReplayed
		case results.Redelivered:
			q.Redelivered++
			q.reread(r.Offset)
			return deliveryRedelivered
		}
	}
	if v.Again.Has(seq) {
		return retriedOf(v, seq)
	}
	if r.Retry && q != nil && a.views[k].unacknowledged(seq, l.now.Load()) {
		q.Redelivered++
		return deliveryRedelivered
	}
	v.Duplicated++
	l.note(results.KindDuplicated, a.views[k].view, a.identity(seq), r)
	return deliveryDuplicated
}

// retriedOf records one of the retries that a failed message still had to come.
func retriedOf(v *results.LedgerAccountView, seq int64) delivery {
	v.Retry(seq)
	v.Retried++
	return deliveryRetried
}

// stray counts a message that belongs to no known producer. q is nil or locked.
func (l *ledger) stray(kind string, v *view, q *queueLedger, id payload.Identity, r *driver.Received) {
	if q != nil && v.Contiguous {
		q.Strangers.Add(r.Offset)
	}
	if q != nil && !q.inOrder(r) {
		l.checkFetch(v, q, id, r, false)
	}
	l.state.Lock()
	if kind == results.KindCorrupt {
		l.state.Corrupt++
	} else {
		l.state.Foreign++
	}
	l.state.Unlock()
	l.note(kind, v, id, r)
}

// note adds a violation to the list, if there is room.
func (l *ledger) note(kind string, v *view, id payload.Identity, r *driver.Received) {
	l.state.Note(results.Violation{
		Kind: kind, Group: v.name, Producer: id.Producer, Sequence: id.Sequence,
		Broker: strings.Clone(r.Broker), Queue: int(r.Queue), Offset: r.Offset, Retry: r.Retry, // the name may alias a frame
	})
}
