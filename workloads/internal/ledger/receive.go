package ledger

import (
	"time"

	"rmqbench/results"
)

// queueOf returns a subscriber's state of a queue, or nil if the queue number is invalid.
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
			position: -1,
			broker:   l.brokers[broker],
			id:       int64(number),
			isRetry:  retry,
			highest:  -1,
		}
		if v.rebalanceUntil > l.now {
			q.openWindow(v.event, -1, v.rebalanceUntil)
		}
		if v.pendingRewind > 0 && !retry {
			q.rewinds = []rewind{{event: v.pendingRewind, pending: true}}
		}

		v.queues = append(v.queues, q)
		return q
	})
}

// recordDelivery records the delivery of a message of this run from q, which may be nil. ahead means that earlier
// receipts may still arrive. If recordDelivery returns false, it must be called again for e after these receipts
// have arrived.
func (w *worker) recordDelivery(v *subscription, q *queueState, e *receipt, ahead bool) (done bool) {
	seq := e.sequence
	offset := e.location.Offset
	first := v.seen.Add(seq)
	if first {
		w.countFirst(v, e)
	}

	switch {
	case !ahead:
		first = first || v.unverified.Remove(seq)
	case first && (v.order != nil || e.flags.has(flagsOfRetry)):
		v.unverified.Add(seq)
		return false
	case !first && (e.flags.has(flagsOfRetry) || !q.awaitsReplay(offset) || v.unverified.Has(seq)):
		return false
	}

	if e.flags.has(flagCorrupt) {
		v.account.corrupt++
		v.account.altered.Add(seq)
		w.reportViolation(results.KindCorrupt, e)
	}

	before := q != nil && offset >= 0 && !q.received.Add(offset) // whether this offset was delivered before
	if q != nil && (first || !before) {
		q.recordFirst(offset)
	}

	duplicate := false
	if first {
		w.checkFirst(v, seq, e.topicLocation(), before)
		if v.order != nil {
			w.checkOrder(v, q, e)
		}
	} else {
		w.checkRepeat(v, seq, e.topicLocation(), before)
		duplicate = !w.explainRepeat(v, q, e, before)
	}

	if q != nil && !q.inOrder(e) {
		w.checkFetch(q, e, before && duplicate)
	}
	return true
}

// countFirst counts a first delivery, and reports it to Config.OnFirst.
func (w *worker) countFirst(v *subscription, e *receipt) {
	a := v.account
	seq := e.sequence
	d := &w.first
	d.Group = v.subscriber.group
	d.Phase = int(e.phase)
	d.Broker = w.brokers[e.location.Broker]
	d.At = e.at
	d.Latency = time.Duration(e.latencyMicros) * time.Microsecond
	d.Delayed = e.flags.has(flagDelayed)
	d.Bytes = int(e.bytes)
	d.Priority = e.priority
	v.received++
	v.highest = max(v.highest, seq)
	if a.hasFilter && seq < maxTracked {
		a.receivedByAny.Add(seq)
	}

	switch {
	case !a.acked.Has(seq):
		v.unacknowledged++
		w.resolveDelivery(v, seq, unresolvedDelivery{location: noLocation, phase: e.phase, delayed: d.Delayed})
		if a.rolledBack.Has(seq) {
			w.reportViolation(results.KindVisible, e)
		}
	case !v.filterUnknown:
		v.outstanding--
		if v.subscriber.hasSkipped {
			v.excused.Remove(seq)
		}
		if d.Delayed || len(v.undecided) > 0 {
			v.endHoldBack(e)
		}
	}

	if d.Delayed && d.Latency < -w.config.EarlyTolerance {
		a.tooEarly++
		w.reportViolation(results.KindEarly, e)
	}
	if w.config.OnFirst != nil {
		w.config.OnFirst(d)
	}
}

// explainRepeat counts a repeated delivery by its cause, and reports whether a cause was found. before means that
// the same offset was delivered before.
func (l *Ledger) explainRepeat(v *subscription, q *queueState, e *receipt, before bool) bool {
	seq := e.sequence
	retry := e.flags.has(flagsOfRetry)
	if retry && l.abandoned { // the handler failure may be in entries that never arrived
		v.recordHandlerFailure(seq)
	}

	isCopy := !retry && !before && q != nil && e.location.Offset >= 0 // a copy is not the retry, so a retry is still expected
	if !isCopy && v.pendingRetries.Remove(seq) && !v.dead.Has(seq) {
		v.account.pendingRetries--
	}
	if before && (!retry || !v.retryAllowed.Has(seq)) && l.explainByEvent(q, e) {
		return true
	}
	if !isCopy && v.takeRetry(seq) {
		v.retried++
		return true
	}

	revived := e.location.Offset < 0 || (retry && v.subscriber.invisibleTime > 0)
	if revived && q != nil && v.allowRevive(seq, l.now) {
		q.redelivered++
		return true
	}

	v.duplicated++
	if !before && v.recordCopy(seq) {
		return true
	}

	l.reportViolation(results.KindDuplicated, e)
	return false
}

// explainByEvent reports whether a rewind or another event explains a repeated offset, and if so counts the repeat.
func (l *Ledger) explainByEvent(q *queueState, e *receipt) bool {
	awaited := q.awaitsReplay(e.location.Offset)
	c := q.takeCause(e.location.Offset)
	if c == causeNone {
		return false
	}

	q.recordRepeat(e.location.Offset)
	if c == causeRewind {
		q.beginReplay(l.now)
	}

	// A message that was in progress at the last rewind may be the replay of an earlier rewind.
	if ofLastRewind := awaited && !q.awaitsReplay(e.location.Offset); ofLastRewind && l.config.OnReplay != nil {
		l.config.OnReplay(l.subscribers[e.subscriber].group, e.at)
	}
	return true
}

// recordForeign counts a message that the subscriber should not have received. q may be nil.
func (l *Ledger) recordForeign(q *queueState, e *receipt) {
	if q != nil && l.subscribers[e.subscriber].contiguous {
		q.foreign.Add(e.location.Offset)
	}
	if q != nil && !q.inOrder(e) {
		l.checkFetch(q, e, false)
	}

	kind := results.KindForeign
	count := &l.foreign
	if e.flags.has(flagMisrouted) {
		kind = results.KindMisrouted
		count = &l.misrouted
	} else if e.flags.has(flagCorrupt) {
		kind = results.KindCorrupt
		count = &l.corrupt
	}

	l.mu.Lock()
	*count++
	l.mu.Unlock()

	if ofOthers := kind == results.KindForeign && e.producer < 0; !ofOthers || !l.config.SharedTopics {
		l.reportViolation(kind, e)
	}
}

func (l *Ledger) reportViolation(kind string, e *receipt) { l.addViolation(l.violationOf(kind, e)) }

func (l *Ledger) violationOf(kind string, e *receipt) results.Violation {
	v := newViolation(kind, l.subscribers[e.subscriber].name, l.newObservation(int64(e.producer), e.sequence, e.location))
	v.Retry = e.flags.has(flagRetryTopic)
	return v
}

// maxKeys is the minimum number of keys remembered per producer when messagesPerKey is unknown. Beyond that,
// the least recently seen keys are forgotten.
const maxKeys = 1 << 18

// keyOrder checks that one subscriber receives a producer's messages in send order: per key or, without keys,
// per queue. Only first deliveries count, so rebalances and missing messages do not affect it. A key is
// forgotten after its last message. order.go says which messages have a place in the order.
type keyOrder struct {
	messagesPerKey int // 0: unknown
	limit          int
	young, old     map[uint64]lastOfKey
	waiting        []receipt // first deliveries, in order, from the first one whose send has no result yet
}

// lastOfKey is the delivery with the highest sequence number of a key.
type lastOfKey struct {
	sequence, at int64
	queue        uint64 // see tableKey
	generator    int32
	count        int32 // messages so far
}

func newKeyOrder(perKey int) *keyOrder {
	return &keyOrder{messagesPerKey: perKey, limit: maxKeys, young: map[uint64]lastOfKey{}}
}

// check reports whether a message arrived in order. Deliveries to different generators within uncertainty of each
// other always count as in order, because the clocks may differ by that much. A message without a place in the order
// only counts towards the messages of its key.
func (o *keyOrder) check(e *receipt, hasPlace bool, uncertainty time.Duration) bool {
	queue := tableKey(e.location.Broker, e.location.Queue, false)
	key := uint64(e.key)
	if !e.flags.has(flagHasKey) {
		key = queue
	}
	last, ok := o.young[key]
	if !ok {
		if last, ok = o.old[key]; ok {
			delete(o.old, key)
		} else {
			last.sequence = -1
		}
	}

	// A key moves to another queue when the route changes, and the deliveries of two queues have no order.
	follows := e.sequence > last.sequence || queue != last.queue
	isSimultaneous := e.generator != last.generator && e.at-last.at <= int64(uncertainty)
	if hasPlace && follows {
		last = lastOfKey{sequence: e.sequence, at: e.at, queue: queue, generator: e.generator, count: last.count}
	}

	last.count++
	if e.flags.has(flagHasKey) && int(last.count) == o.messagesPerKey {
		delete(o.young, key)
	} else {
		o.young[key] = last
		o.rotateGenerations()
	}
	return !hasPlace || follows || isSimultaneous
}

// rotateGenerations drops the older generation of keys when the young generation is full.
func (o *keyOrder) rotateGenerations() {
	if o.messagesPerKey == 0 && len(o.young) >= o.limit {
		o.old = o.young
		o.young = map[uint64]lastOfKey{}
	}
}

// markUnordered marks the groups that had no order check.
func (l *Ledger) markUnordered(groups []results.GroupLedger) {
	checked := map[string]bool{}
	for _, a := range l.accounts {
		for k := range a.subscriptions {
			if v := &a.subscriptions[k]; v.order != nil {
				checked[v.subscriber.groupName] = true
			}
		}
	}

	for i := range groups {
		groups[i].Unordered = !checked[groups[i].Name]
	}
}
