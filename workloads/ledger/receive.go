package ledger

import (
	"errors"
	"hash/maphash"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// Delivery classifies a received message.
type Delivery uint8

// The kinds of delivery.
const (
	Foreign     Delivery = iota // not of this run, unidentifiable, or not subscribed to
	First                       // the first delivery
	Retried                     // repeated because the handler failed
	Replayed                    // repeated because the group was rewound
	Redelivered                 // repeated because it may have been uncommitted at a rebalance or restart
	Copied                      // repeated because the client sent it again
	Duplicated                  // repeated without a cause
)

// queueOfDelivery returns the state of the queue that r came from, or nil if the queue number is invalid.
func (l *Ledger) queueOfDelivery(v *subscriber, r *driver.Received) *queueState {
	return l.queueOf(v, l.brokerIndex(r.Broker), r.Queue, r.Retry)
}

func (l *Ledger) queueOf(v *subscriber, broker, number int32, retry bool) *queueState {
	if number < 0 {
		return nil
	}
	if q := v.queueTable.get(tableKey(broker, number, retry)); q != nil {
		return q
	}
	return l.addQueue(v, broker, number, retry)
}

// addQueue creates the state of a queue, unless there are too many.
func (l *Ledger) addQueue(v *subscriber, broker, number int32, retry bool) *queueState {
	v.Lock()
	defer v.Unlock()
	return v.queueTable.getOrAdd(tableKey(broker, number, retry), func() *queueState {
		q := &queueState{
			brokerIndex: broker, position: -1,
			broker: (*l.brokerNames.Load())[broker], id: int64(number), retry: retry, highest: -1,
		}
		if v.rebalanceUntil > l.now.Load() {
			q.openWindow(v.event, -1, v.rebalanceUntil)
		}
		if v.pendingRewind > 0 && !retry {
			q.rewinds = []rewind{{event: v.pendingRewind, pending: true}}
		}
		v.queues = append(v.queues, q)
		return q
	})
}

// RecordDelivery records and classifies a message that a subscriber received. id is valid unless d is Foreign.
func (l *Ledger) RecordDelivery(sub int, r *driver.Received) (id payload.Identity, d Delivery) {
	id, err := payload.IdentityOf(r)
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
	l.recordUnwanted(kind, v, named, r)
	return id, Foreign
}

// recordUnwanted is recordForeign for a caller that holds no lock.
func (l *Ledger) recordUnwanted(kind string, v *subscriber, id payload.Identity, r *driver.Received) {
	if l.exporter != nil {
		l.journalForeign(kind, v, id, r)
		return
	}
	q := l.queueOfDelivery(v, r)
	if q != nil {
		q.Lock()
		defer q.Unlock()
	}
	l.recordForeign(kind, v, q, id, r)
}

// recordOwn records the delivery of a message of this run.
func (l *Ledger) recordOwn(sub int, r *driver.Received, id payload.Identity, corrupt bool) Delivery {
	if l.exporter != nil {
		return l.journalDelivery(sub, r, id, corrupt)
	}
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

// recordLocked requires the locks of a and, unless it is nil, of q.
func (l *Ledger) recordLocked(a *account, v *subscriber, q *queueState, id payload.Identity, r *driver.Received, corrupt bool) Delivery {
	k, seq := a.subIndex[v.index], id.Sequence
	switch {
	case k < 0 || seq < 0 || a.sendsKnown && seq >= a.next.Load(): // never sent, or to another topic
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
	before := false // whether this offset was delivered before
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

// recordFirst records a first delivery. occupied means that the subscriber has received another message from
// the same location.
func (l *Ledger) recordFirst(a *account, k int, id *payload.Identity, r *driver.Received, at location, occupied bool) {
	v, seq := &a.subs[k], id.Sequence
	v.received++
	v.highest = max(v.highest, seq)
	if a.filtered && seq < MaxReadBack {
		a.readFiltered.Add(seq)
	}
	acked, located := a.ackedLocation(seq)
	switch {
	case at.Offset < 0 || !occupied && !a.tracksLocation(seq):
	case located && acked == at && !occupied: // the acknowledgement already went through the ring
		a.offsetsCompared++
	default:
		l.checkConflict(a, seq, at, v.subscriber.name, occupied)
		if located {
			l.compareOffsets(a, k, seq, acked, at)
		}
	}
	switch {
	case !located && !a.acked.Has(seq):
		l.recordUnacked(a, k, *id, r, at)
	case !v.filterUnknown:
		a.outstanding--
	}
	if o := v.order; o != nil && l.importer == nil && !o.check(seq, r) { // journals have no keys
		l.recordOutOfOrder(v, a.identity(seq), r)
	}
}

func (l *Ledger) recordOutOfOrder(v *subscription, id payload.Identity, r *driver.Received) {
	v.outOfOrder++
	l.reportViolation(results.KindOutOfOrder, v.subscriber, id, r)
}

func (a *account) identity(seq int64) payload.Identity {
	return payload.Identity{Producer: int(a.producer), Sequence: seq}
}

// recordUnacked records the first delivery of a message that has no acknowledgement so far.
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
		if a.tracksLocation(seq) {
			a.subs[k].early.Put(seq, at)
			a.earlyUntil = max(a.earlyUntil, seq+1)
		}
		return
	}
	a.subs[k].notifyExpected(id.Intended, id.Due != 0)
}

// ackedLocation returns the acknowledged location of a received message, if known. It forgets the location once
// every subscriber has received the message.
func (a *account) ackedLocation(seq int64) (at location, ok bool) {
	if !a.tracksLocation(seq) {
		return at, false
	}
	for k := range a.subs {
		if len(a.subs) > 1 && !a.subs[k].filterUnknown && a.isMissing(k, seq) {
			return a.locations.Get(seq)
		}
	}
	return a.locations.Take(seq)
}

// recordRepeat classifies a repeated delivery. before means that the same offset was delivered before.
func (l *Ledger) recordRepeat(a *account, k int, q *queueState, seq int64, r *driver.Received, before bool) Delivery {
	v := &a.subs[k]
	if v.pendingRetries.Remove(seq) && !v.dead.Has(seq) {
		a.pendingRetries--
	}
	retry := r.Retry || r.Attempt > 0
	if v.retryAllowed.Has(seq) && (!before || retry) {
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
	revived := r.Offset < 0 || retry && v.subscriber.invisibleTime > 0
	if revived && q != nil && v.allowRevive(seq, l.now.Load()) {
		q.redelivered++
		return Redelivered
	}
	v.duplicated++
	if !before && a.recordCopy(k, seq) {
		return Copied
	}
	l.reportViolation(results.KindDuplicated, a.subs[k].subscriber, a.identity(seq), r)
	return Duplicated
}

func recordRetry(v *subscription, seq int64) Delivery {
	v.takeRetry(seq)
	v.retried++
	return Retried
}

// recordForeign counts a message that the subscriber should not have received. q is nil or locked.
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
	if ofOthers := kind == results.KindForeign && id.Producer < 0; !ofOthers || !l.sharedTopics {
		l.reportViolation(kind, v, id, r)
	}
}

func (l *Ledger) reportViolation(kind string, v *subscriber, id payload.Identity, r *driver.Received) {
	l.addViolation(results.Violation{
		Kind: kind, Group: v.name, Producer: id.Producer, Sequence: id.Sequence,
		Broker: strings.Clone(r.Broker), Queue: int(r.Queue), Offset: r.Offset, Retry: r.Retry, // the name may alias a frame
	})
}

// maxKeys is the minimum number of keys remembered per producer when messagesPerKey is unknown. Beyond that,
// the least recently seen keys are forgotten.
const maxKeys = 1 << 18

// keyOrder checks that one subscriber receives a producer's messages in send order: per key or, without keys,
// per queue. Only first deliveries count, so rebalances and missing messages do not affect it. A key is
// forgotten after its last message.
type keyOrder struct {
	messagesPerKey int // 0: unknown
	limit          int
	young, old     map[uint64]lastOfKey
}

type lastOfKey struct {
	sequence int64
	n        int // messages so far
}

func newKeyOrder(perKey int) *keyOrder {
	return &keyOrder{messagesPerKey: perKey, limit: maxKeys, young: map[uint64]lastOfKey{}}
}

var orderSeed = maphash.MakeSeed()

// check reports whether a message comes in order.
func (o *keyOrder) check(seq int64, r *driver.Received) bool {
	key := maphash.String(orderSeed, r.Key)
	if r.Key == "" {
		key = maphash.String(orderSeed, r.Broker) + uint64(r.Queue)
	}
	last, ok := o.young[key]
	if !ok {
		if last, ok = o.old[key]; ok {
			delete(o.old, key)
		} else {
			last.sequence = -1
		}
	}
	inOrder := seq > last.sequence
	last.n++
	last.sequence = max(last.sequence, seq)
	if r.Key != "" && last.n == o.messagesPerKey {
		delete(o.young, key)
	} else {
		o.young[key] = last
		o.rotate()
	}
	return inOrder
}

// rotate drops the older generation of keys when the young one is full.
func (o *keyOrder) rotate() {
	if o.messagesPerKey == 0 && len(o.young) >= o.limit {
		o.old, o.young = o.young, map[uint64]lastOfKey{}
	}
}

// markUnordered marks the groups that had no order check.
func (l *Ledger) markUnordered(groups []results.GroupLedger) {
	checked := map[string]bool{}
	for _, a := range l.accounts {
		for k := range a.subs {
			if v := &a.subs[k]; v.order != nil {
				checked[v.subscriber.groupName] = true
			}
		}
	}
	for i := range groups {
		groups[i].Unordered = !checked[groups[i].Name]
	}
}
