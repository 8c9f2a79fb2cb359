package ledger

import (
	"slices"
	"time"
)

// The ledger knows which deliveries are outstanding, but not since when, nor at which broker. It therefore follows a
// sample: in each round, the last message that each broker acknowledged for each subscriber.
//
// A sampled message that has not arrived may be lost, and a subscriber does not wait for a lost message. So a message
// shows a wait only once it has arrived, or while it belongs to a series of the newest samples of which none has arrived.

const (
	// minWaitingSeries is the shortest series of outstanding messages that is not taken for scattered losses.
	minWaitingSeries = 5
	// maxFollowed bounds the sampled messages of a subscriber and a broker.
	maxFollowed = 64
)

// Wait is a time in which a broker had an acknowledged, due message that a subscriber had not received.
type Wait struct {
	Subscriber int
	Broker     string
	From, To   time.Time
	Ongoing    bool // otherwise the message has just arrived
}

// followedMessage is a sampled message.
type followedMessage struct {
	subscription *subscription
	sequence     int64
	broker       int32
	number       int64     // counts the samples of its subscriber and broker, from 1
	since        time.Time // the first round in which it was acknowledged and due
}

// brokerWaits has the sampled messages that a subscriber has not received from one broker, the oldest first.
type brokerWaits struct {
	followed      []followedMessage
	sampled       int64 // the number of the newest sample
	newestArrived int64 // the highest number of a sample that has arrived
	next          followedMessage
}

// waitState is what Ledger.Waits remembers of a subscriber.
type waitState struct {
	brokers []brokerWaits
	notDue  map[int64][]followedMessage // by due step, one for each broker; guarded by heldBack.mu
	unread  map[*queueState]unreadQueue // only in a run without producers
}

// unreadQueue is the state of a queue when it was first seen to have messages beyond the subscriber's last delivery.
type unreadQueue struct {
	since                time.Time
	highest, storedUntil int64
}

// sampleAck offers an acknowledged message to the sample.
func (v *subscription) sampleAck(seq int64, broker int32, dueStep int64) {
	if broker < 0 {
		return
	}

	if dueStep != 0 {
		v.subscriber.sampleHeldBack(followedMessage{subscription: v, sequence: seq, broker: broker}, dueStep)
		return
	}

	for len(v.lastAcked) <= int(broker) {
		v.lastAcked = append(v.lastAcked, -1)
	}
	v.lastAcked[broker] = seq
}

func (v *subscriber) sampleHeldBack(m followedMessage, dueStep int64) {
	v.heldBack.mu.Lock()
	defer v.heldBack.mu.Unlock()

	if v.waits.notDue == nil {
		v.waits.notDue = map[int64][]followedMessage{}
	}

	step := max(dueStep, v.waitStep)
	if !slices.ContainsFunc(v.waits.notDue[step], func(other followedMessage) bool { return other.broker == m.broker }) {
		v.waits.notDue[step] = append(v.waits.notDue[step], m)
	}
}

// Subscribers returns the indices of a group's subscribers, as in Wait and Journal.SubscriberOf.
func (l *Ledger) Subscribers(group int) []int { return l.byGroup[group] }

// Waits reports the waits of all subscribers. It must be called after each round, with the time of the round. Unless
// dueTimesKnown is set, delayed messages and undecided transactions are left out. report must not call the ledger.
func (l *Ledger) Waits(now time.Time, dueTimesKnown bool, report func(Wait)) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	previous := l.waitsKnownUntil
	known := now
	if l.watermark < now.UnixNano() { // a generator that is behind may have received any message
		known = time.Unix(0, l.watermark)
	}
	l.waitsKnownUntil = known

	for _, v := range l.subscribers {
		if l.consumesOnly() {
			v.reportUnread(previous, known, report)
			continue
		}

		l.takeSamples(v, now, dueTimesKnown)
		for broker := range v.waits.brokers {
			waits := &v.waits.brokers[broker]
			waits.followNext(now)
			if since := waits.removeArrived(previous); !since.IsZero() {
				report(Wait{Subscriber: v.index, Broker: l.brokers[broker], From: since, To: previous})
			}

			// With an unknown filter, the messages of the series may not be meant for the subscriber.
			if since := waits.seriesSince(); !since.IsZero() && !v.filterUnknown {
				report(Wait{Subscriber: v.index, Broker: l.brokers[broker], From: since, To: known, Ongoing: true})
			}
		}
	}
}

// takeSamples chooses the next sample of each broker among the messages that were acknowledged or came due.
func (l *Ledger) takeSamples(v *subscriber, now time.Time, dueTimesKnown bool) {
	for len(v.waits.brokers) < len(l.brokers) {
		v.waits.brokers = append(v.waits.brokers, brokerWaits{})
	}

	step := now.UnixMilli() / dueStepMillis
	if v.waitStep == 0 {
		v.waitStep = step
	}
	for ; v.waitStep < step; v.waitStep++ {
		for _, m := range v.waits.notDue[v.waitStep] {
			if dueTimesKnown {
				v.waits.brokers[m.broker].next = m
			}
		}
		delete(v.waits.notDue, v.waitStep)
	}

	for producer := range l.accounts {
		subscription := l.subscriptionOf(producer, v.index)
		if subscription == nil {
			continue
		}

		for broker, seq := range subscription.lastAcked {
			if seq >= 0 {
				v.waits.brokers[broker].next = followedMessage{subscription: subscription, sequence: seq}
				subscription.lastAcked[broker] = -1
			}
		}
	}
}

// followNext begins to follow the sample of this round, if there is one.
func (w *brokerWaits) followNext(now time.Time) {
	if w.next.subscription == nil {
		return
	}

	if len(w.followed) == maxFollowed {
		// Taking turns thins out the older samples, and keeps the oldest one and the newest series.
		i := 1 + int(w.sampled%(maxFollowed-minWaitingSeries-1))
		w.followed = slices.Delete(w.followed, i, i+1)
	}

	w.sampled++
	w.next.number = w.sampled
	w.next.since = now
	w.followed = append(w.followed, w.next)
	w.next = followedMessage{}
}

// removeArrived stops following the messages that have arrived, or that a rewind has skipped. It returns since when the
// oldest of the arrived messages was outstanding, or the zero time unless that was before a time.
func (w *brokerWaits) removeArrived(before time.Time) (since time.Time) {
	w.followed = slices.DeleteFunc(w.followed, func(m followedMessage) bool {
		if m.subscription.isMissing(m.sequence) {
			return m.subscription.excused.Has(m.sequence)
		}

		w.newestArrived = max(w.newestArrived, m.number)
		if since.IsZero() && m.since.Before(before) {
			since = m.since
		}
		return true
	})
	return since
}

// seriesSince returns when the series of the newest outstanding samples began, or the zero time if it is too short.
func (w *brokerWaits) seriesSince() time.Time {
	first := slices.IndexFunc(w.followed, func(m followedMessage) bool { return m.number > w.newestArrived })
	if first < 0 || len(w.followed)-first < minWaitingSeries {
		return time.Time{}
	}
	return w.followed[first].since
}

// reportUnread is Ledger.Waits for a run without producers, in which only the ends of the queues show what is outstanding.
func (v *subscriber) reportUnread(previous, now time.Time, report func(Wait)) {
	if v.waits.unread == nil {
		v.waits.unread = map[*queueState]unreadQueue{}
	}

	// The messages at the end of a queue may all be excluded by a filter.
	wantsAll := !v.hasFilter() && !v.filterUnknown
	for _, q := range v.queues {
		old, wasUnread := v.waits.unread[q]
		if wasUnread && q.highest > old.highest && (wantsAll || q.highest < old.storedUntil) {
			report(Wait{Subscriber: v.index, Broker: q.broker, From: old.since, To: previous})
		}

		count := q.storedUntil - max(q.uncommittedFrom, q.highest+1)
		switch {
		case count <= 0:
			delete(v.waits.unread, q)
		case !wasUnread || q.highest > old.highest:
			v.waits.unread[q] = unreadQueue{since: now, highest: q.highest, storedUntil: q.storedUntil}
		case wantsAll && count >= minWaitingSeries:
			report(Wait{Subscriber: v.index, Broker: q.broker, From: old.since, To: now, Ongoing: true})
		}
	}
}
