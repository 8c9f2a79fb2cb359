package ledger

import (
	"time"

	"rmqbench/results"
)

// An application needs the messages of a key in order, whichever queues they pass through. A broker keeps order only within
// a queue, and a key moves to another queue when the route changes, so the check follows each key across queues.
//
// Only an acknowledgement fixes the place of a message. These messages therefore have no place in
// the order, and are neither out of order nor make others so:
//
//   - A message without an acknowledgement, which the broker may have stored after its successors.
//   - A message that the client has sent again, because its first attempt is such a message.
//   - A message whose first delivery is a retry: an earlier delivery did not reach a handler.
//   - A message that a rewind had skipped.
//
// A delivery often arrives before the result of its send. It then waits in keyOrder.waiting, and so do all later
// deliveries, which keeps their order. The wait is limited by the timeout of the send.

// checkOrder checks the order of a first delivery as soon as the result of its send is known. queue may be nil.
func (l *Ledger) checkOrder(subscription *subscription, queue *queueState, receipt *receipt) {
	// This is noted now, because another rewind may change the skipped offsets while the receipt waits.
	if queue != nil && queue.skipped.Has(receipt.location.Offset) {
		receipt.flags |= flagSkipped
	}

	order := subscription.order
	if len(order.waiting) > 0 || !subscription.account.hasResult(receipt.sequence) {
		order.waiting = append(order.waiting, *receipt)
		return
	}

	l.judgeOrder(subscription, receipt)
}

// checkWaitingOrder checks the deliveries whose results have arrived. With flush it does not wait for further results.
func (l *Ledger) checkWaitingOrder(flush bool) {
	if !l.config.Ordered {
		return
	}

	for _, account := range l.accounts {
		hasAllResults := flush || l.generatorOf(account).hasEnded()
		for i := range account.subscriptions {
			if subscription := &account.subscriptions[i]; subscription.order != nil {
				l.judgeWaiting(subscription, hasAllResults)
			}
		}
	}
}

// judgeWaiting checks the waiting deliveries of a subscription, up to the first one whose result may still arrive.
func (l *Ledger) judgeWaiting(subscription *subscription, hasAllResults bool) {
	order := subscription.order

	rest := order.waiting
	for len(rest) > 0 && (hasAllResults || subscription.account.hasResult(rest[0].sequence)) {
		l.judgeOrder(subscription, &rest[0])
		rest = rest[1:]
	}

	// The rest moves to the front, so that the array is reused.
	order.waiting = append(order.waiting[:0], rest...)
}

func (l *Ledger) judgeOrder(subscription *subscription, receipt *receipt) {
	account := subscription.account
	isStoredOnce := account.acked.Has(receipt.sequence) && !account.wasResent(receipt.sequence)
	hasPlace := isStoredOnce && !receipt.isRetry() && !receipt.flags.has(flagSkipped)

	result, last := subscription.order.check(receipt, hasPlace, l.config.ClockUncertainty)
	if result == orderUnknown {
		subscription.orderUnknown++
	}
	if result != overtaken {
		return
	}

	subscription.outOfOrder++
	if last.location.Broker != receipt.location.Broker || last.location.Queue != receipt.location.Queue {
		subscription.outOfOrderAcrossQueues++
	}

	violation := l.violationOf(results.KindOutOfOrder, receipt)
	violation.Earlier = l.newObservation(account.producer, last.sequence, last.location)
	l.addViolation(violation)
}

// maxKeys is the minimum number of keys remembered per producer when messagesPerKey is unknown. Beyond that,
// the least recently seen keys are forgotten.
const maxKeys = 1 << 18

// keyOrder checks that one subscriber receives a producer's messages in send order: per key or, without keys,
// per queue. Only first deliveries count, so rebalances and missing messages do not affect it.
//
// Invariants:
//   - A key is in at most one of young and old, and each delivery moves it to young.
//   - If messagesPerKey is known, a key is forgotten after its last message, and old is empty. Otherwise each of the two
//     generations has at most limit keys.
//   - No key that was dropped with its generation had a sequence number above highestDropped.
type keyOrder struct {
	messagesPerKey int // 0 if unknown
	limit          int
	highestDropped int64
	young, old     map[uint64]lastOfKey
	waiting        []receipt // first deliveries, in order, from the first one whose send has no result yet
}

// lastOfKey is the delivery with the highest sequence number of a key.
type lastOfKey struct {
	sequence  int64
	at        int64 // Unix nanoseconds
	location  location
	generator int32
	count     int32 // of the key's messages so far

	// maybeDropped is keyOrder.highestDropped when this entry was made. The key may have been dropped with such a number before.
	maybeDropped int64
}

func newKeyOrder(messagesPerKey int) *keyOrder {
	return &keyOrder{messagesPerKey: messagesPerKey, limit: maxKeys, young: map[uint64]lastOfKey{}}
}

// orderResult is what the order check says about one delivery.
type orderResult int

const (
	inOrder orderResult = iota
	overtaken
	orderUnknown // a later message of its key may have been forgotten
)

// check judges a delivery, and returns the latest message of its key so far. A message without a place in the order only
// counts towards the messages of its key.
func (o *keyOrder) check(receipt *receipt, hasPlace bool, clockUncertainty time.Duration) (orderResult, lastOfKey) {
	hasKey := receipt.flags.has(flagHasKey)
	key := tableKey(receipt.location.Broker, receipt.location.Queue, false)
	if hasKey {
		key = uint64(receipt.key)
	}

	last, isYoung := o.young[key]
	if !isYoung {
		last = o.takeOld(key)
	}

	followsLast := receipt.sequence > last.sequence

	// The clocks of two generators cannot tell which of two deliveries was first if these are close together.
	isSimultaneous := receipt.generator != last.generator && receipt.at-last.at <= int64(clockUncertainty)

	if hasPlace && followsLast {
		last.sequence = receipt.sequence
		last.at = receipt.at
		last.location = receipt.location
		last.generator = receipt.generator
	}

	last.count++
	if hasKey && int(last.count) == o.messagesPerKey {
		delete(o.young, key)
	} else {
		o.young[key] = last
		o.rotateGenerations()
	}

	switch {
	case hasPlace && !followsLast && !isSimultaneous:
		return overtaken, last
	case hasPlace && receipt.sequence < last.maybeDropped:
		return orderUnknown, last
	}
	return inOrder, last
}

// takeOld removes a key from the old generation, and returns its last delivery. Any message follows that of an unknown key.
func (o *keyOrder) takeOld(key uint64) lastOfKey {
	last, ok := o.old[key]
	if !ok {
		return lastOfKey{sequence: -1, maybeDropped: o.highestDropped}
	}

	delete(o.old, key)
	return last
}

// rotateGenerations drops the old generation of keys when the young generation is full.
func (o *keyOrder) rotateGenerations() {
	if o.messagesPerKey == 0 && len(o.young) >= o.limit {
		for _, last := range o.old {
			o.highestDropped = max(o.highestDropped, last.sequence)
		}

		o.old = o.young
		o.young = map[uint64]lastOfKey{}
	}
}

// markUnordered marks the groups that had no order check.
func (l *Ledger) markUnordered(groups []results.GroupLedger) {
	isChecked := map[string]bool{}
	for _, account := range l.accounts {
		for i := range account.subscriptions {
			if subscription := &account.subscriptions[i]; subscription.order != nil {
				isChecked[subscription.subscriber.groupName] = true
			}
		}
	}

	for i := range groups {
		groups[i].Unordered = !isChecked[groups[i].Name]
	}
}
