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
	sampled       int64           // the number of the newest sample
	newestArrived int64           // the highest number of a sample that has arrived
	next          followedMessage // the sample of this round; its subscription is nil if there is none
}

// waitState is what Ledger.Waits remembers of a subscriber.
type waitState struct {
	brokers []brokerWaits               // by index of state.brokers
	notDue  map[int64][]followedMessage // by due step, one for each broker; guarded by heldBack.mu
	unread  map[*queueState]unreadQueue // only in a run without producers
}

// unreadQueue is the state of a queue when it was first seen to have messages beyond the subscriber's last delivery.
type unreadQueue struct {
	since                time.Time
	highest, storedUntil int64
}

// sampleAck offers an acknowledged message to the sample.
func (s *subscription) sampleAck(seq int64, broker int32, dueStep int64) {
	// The acknowledgement has lost its location to Entries.sampleLocations.
	if broker < 0 {
		return
	}

	if dueStep != 0 {
		s.subscriber.sampleHeldBack(followedMessage{subscription: s, sequence: seq, broker: broker}, dueStep)
		return
	}

	for len(s.lastAcked) <= int(broker) {
		s.lastAcked = append(s.lastAcked, -1)
	}
	s.lastAcked[broker] = seq
}

// sampleHeldBack keeps a message until it is due, unless its broker already has a sample for that time.
func (s *subscriber) sampleHeldBack(message followedMessage, dueStep int64) {
	s.heldBack.mu.Lock()
	defer s.heldBack.mu.Unlock()

	if s.waits.notDue == nil {
		s.waits.notDue = map[int64][]followedMessage{}
	}

	// A step that Ledger.Waits has passed is never looked at again.
	step := max(dueStep, s.waitStep)

	hasSameBroker := func(other followedMessage) bool { return other.broker == message.broker }
	if !slices.ContainsFunc(s.waits.notDue[step], hasSameBroker) {
		s.waits.notDue[step] = append(s.waits.notDue[step], message)
	}
}

// Subscribers returns the indices of a group's subscribers, as in Wait and Journal.SubscriberOf.
func (l *Ledger) Subscribers(group int) []int { return l.byGroup[group] }

// Waits reports the waits of all subscribers. It must be called after each round, with the time of the round. Unless
// dueTimesKnown is set, delayed messages and undecided transactions are left out. report must not call the ledger.
func (l *Ledger) Waits(now time.Time, dueTimesKnown bool, report func(Wait)) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	// Nothing is known beyond the watermark, because a generator that is behind may have received any message.
	round := waitRound{previous: l.waitsKnownUntil, knownUntil: now, report: report}
	if l.watermark < now.UnixNano() {
		round.knownUntil = time.Unix(0, l.watermark)
	}
	l.waitsKnownUntil = round.knownUntil

	for _, subscriber := range l.subscribers {
		if l.consumesOnly() {
			subscriber.reportUnread(round)
			continue
		}

		l.takeSamples(subscriber, now, dueTimesKnown)
		l.reportFollowed(subscriber, round)
	}
}

// waitRound is one call of Ledger.Waits. A message that has arrived in the round is known to have been outstanding only
// until previous. One that has not arrived has been so until knownUntil.
type waitRound struct {
	previous, knownUntil time.Time
	report               func(Wait)
}

// takeSamples begins to follow one message of each broker, among those that were acknowledged or came due in this round.
func (l *Ledger) takeSamples(subscriber *subscriber, now time.Time, dueTimesKnown bool) {
	waits := &subscriber.waits
	for len(waits.brokers) < len(l.brokers) {
		waits.brokers = append(waits.brokers, brokerWaits{})
	}

	subscriber.sampleDueMessages(stepOf(now), dueTimesKnown)

	for producer := range l.accounts {
		if subscription := l.subscriptionOf(producer, subscriber.index); subscription != nil {
			subscription.sampleLastAcks()
		}
	}

	for broker := range waits.brokers {
		waits.brokers[broker].followNext(now)
	}
}

// sampleDueMessages offers the held-back messages that were due before a step as the next samples of their brokers.
func (s *subscriber) sampleDueMessages(step int64, dueTimesKnown bool) {
	if s.waitStep == 0 {
		s.waitStep = step
	}

	for ; s.waitStep < step; s.waitStep++ {
		if dueTimesKnown {
			for _, message := range s.waits.notDue[s.waitStep] {
				s.waits.brokers[message.broker].next = message
			}
		}
		delete(s.waits.notDue, s.waitStep)
	}
}

// sampleLastAcks offers the message that each broker has acknowledged last as its next sample.
func (s *subscription) sampleLastAcks() {
	for broker, seq := range s.lastAcked {
		if seq >= 0 {
			s.subscriber.waits.brokers[broker].next = followedMessage{subscription: s, sequence: seq}
			s.lastAcked[broker] = -1
		}
	}
}

// followNext begins to follow the sample of this round, if there is one.
func (w *brokerWaits) followNext(now time.Time) {
	if w.next.subscription == nil {
		return
	}

	// Taking turns thins out the older samples, and keeps the oldest one and the newest series.
	if len(w.followed) == maxFollowed {
		const droppable = maxFollowed - minWaitingSeries - 1
		i := 1 + int(w.sampled%droppable)
		w.followed = slices.Delete(w.followed, i, i+1)
	}

	w.sampled++
	w.next.number = w.sampled
	w.next.since = now

	w.followed = append(w.followed, w.next)
	w.next = followedMessage{}
}

// reportFollowed reports the waits that the samples of a subscriber show.
func (l *Ledger) reportFollowed(subscriber *subscriber, round waitRound) {
	for i := range subscriber.waits.brokers {
		waits := &subscriber.waits.brokers[i]
		broker := l.brokers[i]

		if since := waits.removeArrived(round.previous); !since.IsZero() {
			round.report(Wait{Subscriber: subscriber.index, Broker: broker, From: since, To: round.previous})
		}

		// With an unknown filter, the messages of the series may not be meant for the subscriber.
		if since := waits.seriesSince(); !since.IsZero() && !subscriber.filterUnknown {
			round.report(Wait{Subscriber: subscriber.index, Broker: broker, From: since, To: round.knownUntil, Ongoing: true})
		}
	}
}

// removeArrived stops following the messages that have arrived, or that a rewind has skipped. It returns since when the
// oldest of the arrived messages was outstanding, or the zero time unless that was before previousRound.
func (w *brokerWaits) removeArrived(previousRound time.Time) (since time.Time) {
	remaining := w.followed[:0]
	for _, message := range w.followed {
		switch {
		case !message.subscription.isMissing(message.sequence):
			w.newestArrived = max(w.newestArrived, message.number)
			if since.IsZero() && message.since.Before(previousRound) {
				since = message.since
			}
		case !message.subscription.excused.Has(message.sequence):
			remaining = append(remaining, message)
		}
	}

	w.followed = remaining
	return since
}

// seriesSince returns when the series of the newest outstanding samples began, or the zero time if it is too short.
func (w *brokerWaits) seriesSince() time.Time {
	start := slices.IndexFunc(w.followed, func(m followedMessage) bool { return m.number > w.newestArrived })
	if start < 0 || len(w.followed)-start < minWaitingSeries {
		return time.Time{}
	}
	return w.followed[start].since
}

// reportUnread is Ledger.Waits for a run without producers, in which only the ends of the queues show what is outstanding.
func (s *subscriber) reportUnread(round waitRound) {
	if s.waits.unread == nil {
		s.waits.unread = map[*queueState]unreadQueue{}
	}

	for _, queue := range s.queues {
		earlier, wasUnread := s.waits.unread[queue]
		hasAdvanced := wasUnread && queue.highest > earlier.highest

		// A filter may have excluded all of the unread messages. The subscriber has waited only if it got one of them.
		hasWaited := s.selectsAll() || queue.highest < earlier.storedUntil
		if hasAdvanced && hasWaited {
			round.report(Wait{Subscriber: s.index, Broker: queue.broker, From: earlier.since, To: round.previous})
		}

		unread := queue.countUnread()
		switch {
		case unread == 0:
			delete(s.waits.unread, queue)
		case !wasUnread || hasAdvanced:
			s.waits.unread[queue] = unreadQueue{since: round.knownUntil, highest: queue.highest, storedUntil: queue.storedUntil}
		case s.selectsAll() && unread >= minWaitingSeries:
			round.report(Wait{Subscriber: s.index, Broker: queue.broker, From: earlier.since, To: round.knownUntil, Ongoing: true})
		}
	}
}
