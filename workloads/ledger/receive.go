package ledger

import (
	"errors"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// Delivery says whether a group received a message for the first time, or why again.
type Delivery uint8

const (
	Foreign     Delivery = iota // not of this run, or not known which message of it
	First                       // for the first time
	Retried                     // again: the handler had failed it
	Replayed                    // again: the group had been rewound
	Redelivered                 // again: it was perhaps not committed when members or a broker came or went
	Duplicated                  // again, without a reason
)

// queueOfDelivery returns the accounts of the queue that r came from, or nil if its number cannot be
// right.
func (l *Ledger) queueOfDelivery(v *subscriber, r *driver.Received) *queueState {
	return l.queueOf(v, l.brokerIndex(r.Broker), r.Queue, r.Retry)
}

func (l *Ledger) queueOf(v *subscriber, broker, number int32, retry bool) *queueState {
	if number < 0 || number >= maxQueue {
		return nil
	}
	at := 2 * int(number)
	if retry {
		at++
	}
	if all := *v.queueTable.Load(); int(broker) < len(all) && at < len(all[broker]) && all[broker][at] != nil {
		return all[broker][at]
	}
	return l.addQueue(v, broker, number, retry, at)
}

// addQueue makes the accounts of a queue. Readers look at the lists without a
// lock, so they are copied.
func (l *Ledger) addQueue(v *subscriber, broker, number int32, retry bool, at int) *queueState {
	v.Lock()
	defer v.Unlock()
	all := cloneWithIndex(*v.queueTable.Load(), int(broker))
	queues := cloneWithIndex(all[broker], at)
	if queues[at] == nil {
		q := &queueState{brokerIndex: broker, position: -1,
			broker: (*l.brokerNames.Load())[broker], id: int64(number), retry: retry, highest: -1,
		}
		if v.rebalanceUntil > l.now.Load() {
			q.openWindow(v.event, -1, v.rebalanceUntil, l.unsharded)
		}
		if v.pendingRewind > 0 && !retry {
			q.rewinds = []rewind{{event: v.pendingRewind, pending: true}}
		}
		queues[at] = q
		v.queues = append(v.queues, q)
	}
	all[broker] = queues
	v.queueTable.Store(&all)
	return queues[at]
}

// RecordDelivery accounts for a message that a view received. id is valid unless the delivery is
// foreign.
func (l *Ledger) RecordDelivery(sub int, r *driver.Received) (id payload.Identity, d Delivery) {
	id, err := payload.ReadIdentity(r.Body)
	v := l.subscribers[sub]
	kind, named := results.KindForeign, payload.Identity{Producer: -1, Sequence: -1}
	switch {
	case errors.Is(err, payload.ErrDamaged):
		kind = results.KindCorrupt
	case errors.Is(err, payload.ErrNoIdentity) || id.Run != l.run || id.Producer < 0 || id.Producer >= len(l.accounts):
	case !v.filter.matches(r.Tag):
		kind, named = results.KindUnsubscribed, id
	default:
		return id, l.recordOwn(sub, r, id, errors.Is(err, payload.ErrCorrupt))
	}
	q := l.queueOfDelivery(v, r)
	if q != nil {
		q.Lock()
		defer q.Unlock()
	}
	l.recordForeign(kind, v, q, named, r)
	return id, Foreign
}

// recordOwn is the part of receive for messages of this run.
func (l *Ledger) recordOwn(sub int, r *driver.Received, id payload.Identity, corrupt bool) Delivery {
	v := l.subscribers[sub]
	a := l.accounts[id.Producer]
	q := l.queueOfDelivery(v, r)
	if q != nil {
		q.Lock()
	}
	a.Lock()
	d := l.recordLocked(a, v, q, id, r, corrupt)
	a.Unlock()
	if q != nil {
		q.Unlock()
	}
	return d
}

// recordLocked is the part of deliver that needs the locks.
func (l *Ledger) recordLocked(a *account, v *subscriber, q *queueState, id payload.Identity, r *driver.Received, corrupt bool) Delivery {
	k, seq := a.subIndex[v.index], id.Sequence
	switch {
	case k < 0 || seq < 0 || a.local && seq >= a.next.Load(): // never sent, or to another topic
		l.recordForeign(results.KindForeign, v, q, a.identity(seq), r)
		return Foreign
	case v.match != nil && a.subs[k].filtered.Has(seq):
		l.recordForeign(results.KindUnsubscribed, v, q, a.identity(seq), r)
		return Foreign
	}
	if corrupt {
		a.corrupt++
		l.reportViolation(results.KindCorrupt, v, a.identity(seq), r)
	}
	before := false // this place was delivered before
	if q != nil && r.Offset >= 0 {
		before = !q.received.Add(r.Offset)
	}
	first := a.subs[k].seen.Add(seq)
	if q != nil && (first || !before) {
		q.recordFirst(r.Offset)
	}
	d := First
	if first {
		l.recordFirst(a, k, &id, r, q.locationOf(r), before)
	} else {
		l.checkRepeat(a, k, seq, q.locationOf(r), before)
		d = l.recordRepeat(a, k, q, seq, r, before)
	}
	if q != nil && !q.inOrder(r) {
		l.checkFetch(v, q, id, r, before && d == Duplicated)
	}
	return d
}

// recordFirst accounts for a first delivery, from the place at. occupied says that the view has
// received another message from there.
func (l *Ledger) recordFirst(a *account, k int, id *payload.Identity, r *driver.Received, at location, occupied bool) {
	v, seq := &a.subs[k], id.Sequence
	v.received++
	v.highest = max(v.highest, seq)
	if !l.unsharded && (r.Retry || r.Attempt > 0) {
		v.firstSeenAsRetry.Add(seq)
	}
	if a.filtered && seq < MaxReadBack {
		a.readFiltered.Add(seq)
	}
	acked, placed := a.ackedLocation(seq)
	switch {
	case at.Offset < 0:
	case placed && acked == at && !occupied: // the ring has seen just this, in the acknowledgement
		a.offsetsCompared++
	default:
		l.checkConflict(a, seq, at, v.subscriber.name, occupied)
		if placed {
			l.compareOffsets(a, k, seq, acked, at)
		}
	}
	switch {
	case !placed && !a.acked.Has(seq):
		l.recordUnacked(a, k, *id, r, at)
	case !v.filterUnknown:
		a.outstanding--
	}
	if o := v.order; o != nil && !o.check(seq, r) {
		v.outOfOrder++
		l.reportViolation(results.KindOutOfOrder, v.subscriber, a.identity(seq), r)
	}
}

// identity returns what is known of the identity of a message.
func (a *account) identity(seq int64) payload.Identity {
	return payload.Identity{Producer: int(a.producer), Sequence: seq}
}

// recordUnacked accounts for a first delivery of a message that is not acknowledged,
// or not yet.
func (l *Ledger) recordUnacked(a *account, k int, id payload.Identity, r *driver.Received, at location) {
	seq := id.Sequence
	switch {
	case a.failed.Has(seq):
		if a.stored.Add(seq) {
			a.failedReceived++
		}
	case a.unknown.Has(seq):
		if a.stored.Add(seq) {
			a.unknownReceived++
		}
	case a.rolledBack.Has(seq):
		if a.stored.Add(seq) {
			a.visible++
		}
		l.reportViolation(results.KindVisible, a.subs[k].subscriber, a.identity(seq), r)
	default: // its outcome is not known yet
		if a.local {
			a.subs[k].early.Put(seq, at)
			a.earlyUntil = max(a.earlyUntil, seq+1)
		}
		return
	}
	a.subs[k].notifyExpected(id.Intended, id.Due != 0)
}

// ackedLocation returns the place in the acknowledgement of a received message, if it is known.
// It forgets the place once every view has received the message.
func (a *account) ackedLocation(seq int64) (at location, ok bool) {
	for k := range a.subs {
		if len(a.subs) > 1 && !a.subs[k].filterUnknown && a.isMissing(k, seq) {
			return a.locations.Get(seq)
		}
	}
	return a.locations.Take(seq)
}

// recordRepeat accounts for a message that the view had received before. before says that the same
// offset was delivered before.
func (l *Ledger) recordRepeat(a *account, k int, q *queueState, seq int64, r *driver.Received, before bool) Delivery {
	v := &a.subs[k]
	if v.pendingRetries.Remove(seq) && !v.dead.Has(seq) {
		a.pendingRetries--
	}
	retry := r.Retry || r.Attempt > 0
	switch {
	case !before && !retry && !l.unsharded && q != nil:
		v.deferred++
		return Duplicated
	case v.retryAllowed.Has(seq) && (!before || retry):
		return recordRetry(v, seq)
	}
	if before {
		switch q.takeCause(r.Offset) {
		case Replayed:
			q.replayed++
			q.recordRepeat(r.Offset)
			q.beginReplay(l.now.Load())
			return Replayed
		case undecided:
			q.recordRepeat(r.Offset)
			return Replayed
		case Redelivered:
			q.redelivered++
			q.recordRepeat(r.Offset)
			return Redelivered
		}
	}
	if v.retryAllowed.Has(seq) {
		return recordRetry(v, seq)
	}
	if r.Retry && q != nil && a.subs[k].allowRevive(seq, l.now.Load()) {
		q.redelivered++
		return Redelivered
	}
	v.duplicated++
	l.reportViolation(results.KindDuplicated, a.subs[k].subscriber, a.identity(seq), r)
	return Duplicated
}

// recordRetry records one of the retries that a failed message still had to come.
func recordRetry(v *subscription, seq int64) Delivery {
	v.takeRetry(seq)
	v.retried++
	return Retried
}

// recordForeign counts a message that belongs to no known producer. q is nil or locked.
func (l *Ledger) recordForeign(kind string, v *subscriber, q *queueState, id payload.Identity, r *driver.Received) {
	if q != nil && v.contiguous {
		q.foreign.Add(r.Offset)
	}
	if q != nil && !q.inOrder(r) {
		l.checkFetch(v, q, id, r, false)
	}
	l.mu.Lock()
	if kind == results.KindCorrupt {
		l.corrupt++
	} else {
		l.foreign++
	}
	l.mu.Unlock()
	l.reportViolation(kind, v, id, r)
}

// reportViolation adds a violation to the list, if there is room.
func (l *Ledger) reportViolation(kind string, v *subscriber, id payload.Identity, r *driver.Received) {
	l.addViolation(results.Violation{
		Kind: kind, Group: v.name, Producer: id.Producer, Sequence: id.Sequence,
		Broker: strings.Clone(r.Broker), Queue: int(r.Queue), Offset: r.Offset, Retry: r.Retry, // the name may alias a frame
	})
}
