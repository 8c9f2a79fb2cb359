package ledger

import "rmqbench/results"

// A message is missing for a subscriber if it was acknowledged and never received, or if its handler failed and the message
// was neither retried nor found in the dead letter queue. A missing message counts as the first of these that applies:
//
//   - Skipped: it was never delivered, and a rewind has moved the group past it (takeSkip) or it has become a dead letter.
//   - Lost: there is evidence that it will never be delivered (isLost).
//   - Left: it may still be delivered.

// missingMessage is a message that is missing for one subscriber.
type missingMessage struct {
	account      *account
	subscription *subscription
	subscriber   *subscriberSummary
	sequence     int64

	// These fields come from the acknowledgement, if the ledger still has its location.
	observation results.Observation // its Offset is -1 if that is not known
	queue       *queueState         // nil if the queue is not known, or if the subscriber has no state of it
}

// isOvertakenBy reports whether the subscriber has received an offset more than distance beyond that of the message.
func (m *missingMessage) isOvertakenBy(distance int64) bool {
	offset := m.observation.Offset
	return m.queue != nil && offset >= 0 && m.queue.highest > offset+distance
}

// awaitsRetry reports whether the message was delivered, and is missing only because its handler failed.
func (m *missingMessage) awaitsRetry() bool { return m.subscription.pendingRetries.Has(m.sequence) }

// isGone reports whether the read-back has proven that the message is in no queue.
func (m *missingMessage) isGone() bool { return m.account.gone.Has(m.sequence) }

// isUnread reports whether the read-back has not found the message, but it may still appear.
func (m *missingMessage) isUnread() bool { return m.account.unread.Has(m.sequence) }

// isDeferred reports whether the broker chooses when the message reaches its queue.
func (m *missingMessage) isDeferred() bool { return m.account.deferred.Has(m.sequence) }

func (m *missingMessage) asViolation() results.Violation {
	return newViolation(results.KindLost, m.subscriber.displayName(), m.observation)
}

// addMissingMessages counts the messages that are missing in a subscription.
func (s *summarizer) addMissingMessages(account *account, subscription *subscription) {
	subscriber := &s.subscribers[subscription.subscriberIndex]

	// With an unknown filter, a message that has not arrived may not be meant for the subscriber.
	if !subscriber.filterUnknown {
		for seq := range eachNumber(account.acked.Minus(&subscription.seen)) {
			message := s.describeMissing(account, subscription, seq)
			s.addUndelivered(&message)
		}
	}

	for seq := range eachNumber(subscription.pendingRetries.Minus(&subscription.dead)) {
		message := s.describeMissing(account, subscription, seq)
		s.classifyMissing(&message)
		subscriber.counts.Unretried++
	}
}

func (s *summarizer) describeMissing(account *account, subscription *subscription, seq int64) missingMessage {
	message := missingMessage{
		account:      account,
		subscription: subscription,
		subscriber:   &s.subscribers[subscription.subscriberIndex],
		sequence:     seq,
		observation:  withoutLocation(int(account.producer), seq),
	}

	// The index of the broker may come from a damaged file.
	if ackedAt, ok := account.locations.Get(seq); ok && isIndex(int(ackedAt.Broker), s.state.brokers) {
		message.observation = s.state.newObservation(account.producer, seq, ackedAt)
		message.queue = s.queueAt(message.subscriber, ackedAt)
	}

	return message
}

// queueAt returns a subscriber's state of the queue of a location, or nil.
func (s *summarizer) queueAt(subscriber *subscriberSummary, where location) *queueState {
	if !isIndex(int(where.Broker), s.state.brokers) {
		return nil
	}
	return subscriber.topicQueues[queueKey{broker: s.state.brokers[where.Broker], id: int64(where.Queue)}]
}

// addUndelivered counts an acknowledged message that the subscriber has never received.
func (s *summarizer) addUndelivered(message *missingMessage) {
	isDead := message.subscription.dead.Has(message.sequence)
	if !isDead {
		if wasSkipped := s.classifyMissing(message); !wasSkipped {
			return
		}
	}

	message.subscriber.counts.Skipped++
	s.notifySkipped(message)
}

// notifySkipped calls Config.OnSkipped.
func (s *summarizer) notifySkipped(message *missingMessage) {
	if s.state.onSkipped == nil {
		return
	}

	// A delayed message has no offset in its topic when it is acknowledged.
	mayBeDelayed := message.account.hasDelayed && message.observation.Offset < 0
	for phase := range message.account.byPhase {
		if message.account.byPhase[phase].Has(message.sequence) {
			s.state.onSkipped(message.subscriber.group, phase, mayBeDelayed)
		}
	}
}

// classifyMissing counts a missing message as lost or left, unless a rewind has skipped it.
func (s *summarizer) classifyMissing(message *missingMessage) (wasSkipped bool) {
	if s.wasReplaced(message) {
		s.reportReplaced(message.subscriber.topic, message.asViolation())
	}

	// A rewind explains why a message was not delivered, but not why it is gone.
	if !message.isGone() && s.takeSkip(message) {
		return true
	}

	counts := message.subscriber.counts
	if s.isLost(message) {
		counts.Lost++
		s.noteLost(message)
		s.addViolation(message.asViolation())
		return false
	}

	counts.Left++
	if message.subscriber.away && s.wasFound(message) {
		counts.LeftAsPlanned++
	}
	return false
}

// wasReplaced reports whether the subscriber has received another message from the offset of a missing one.
func (s *summarizer) wasReplaced(message *missingMessage) bool {
	if message.queue == nil || !s.state.offsetsObserved {
		return false
	}
	return message.queue.received.Has(message.observation.Offset) && !message.subscription.seen.Has(message.sequence)
}

// wasFound reports whether the read-back has found a message.
func (s *summarizer) wasFound(message *missingMessage) bool {
	return s.state.readBack && !message.isGone() && !message.isUnread()
}

// isLost reports whether there is evidence that a missing message will never be delivered. The evidence is that the
// read-back has proven the message gone, that the subscriber has moved past a message that was in its queue, or that the
// brokers' own progress has passed it (held.go).
func (s *summarizer) isLost(message *missingMessage) bool {
	subscriber := message.subscriber
	switch {
	case !s.isComplete && !s.state.interim:
		// A generator that died may have received the message.
		return false
	case message.subscription.passed.Has(message.sequence):
		return true
	case message.awaitsRetry():
		// A retry comes through another topic, so neither the read-back nor the group's position decides it.
		return false
	case message.isGone():
		return true
	case subscriber.hasNoPosition:
		return false
	case message.isOvertakenBy(maxOvertaking):
		return true
	case !subscriber.consumedAll:
		// The subscriber may merely be behind.
		return false
	case subscriber.isBroadcast():
		// A member takes each queue in order, so its own position is the evidence, unless a pause has blocked its handlers.
		return message.isOvertakenBy(0) && !message.isDeferred() && !subscriber.away
	case !s.state.readBack:
		// The subscriber has no lag, but a message that the broker holds back is not part of the lag.
		return !message.isDeferred()
	default:
		// The lag also leaves out a message that its broker has not dispatched yet, so it must have been in its queue.
		return s.wasFound(message) || (message.isOvertakenBy(0) && !message.isDeferred())
	}
}

// takeSkip reports whether a rewind has skipped a missing message. A message with a known offset was skipped if that offset
// was. Any other message may claim one of the skipped offsets that belong to no known message.
func (s *summarizer) takeSkip(message *missingMessage) bool {
	// A rewind does not reset the retry topic, so it does not show that a retry is no longer owed.
	if message.awaitsRetry() {
		return false
	}

	if offset := message.observation.Offset; offset >= 0 {
		return message.queue != nil && message.queue.skipped.Has(offset)
	}

	if message.subscriber.unclaimedSkips == 0 || !s.couldBeSkipped(message) {
		return false
	}

	message.subscriber.unclaimedSkips--
	return true
}

// couldBeSkipped reports whether a message may have been waiting in a queue at the last rewind. Otherwise it must not claim a
// skipped offset, which would hide that it is missing.
func (s *summarizer) couldBeSkipped(message *missingMessage) bool {
	sentAtRewind := message.subscription.sentAtRewind
	wasSentLater := sentAtRewind != nil && message.sequence >= *sentAtRewind

	// What even a read of all stored messages has left unread is still held back by the broker, outside any queue.
	isStillHeldBack := s.state.readAll && message.isUnread()

	return !wasSentLater && !isStillHeldBack
}

// countUnclaimedSkips sets subscriberSummary.unclaimedSkips.
func (s *summarizer) countUnclaimedSkips() {
	for i := range s.subscribers {
		subscriber := &s.subscribers[i]
		for _, queue := range subscriber.topicQueues {
			subscriber.unclaimedSkips += countNumbers(queue.skipped.Minus(&queue.received))
		}
	}

	for _, account := range s.state.accounts {
		for i := range account.subscriptions {
			subscriber := &s.subscribers[account.subscriptions[i].subscriberIndex]

			// Most runs have no rewind, and need not go through the locations.
			if subscriber.unclaimedSkips != 0 {
				subscriber.unclaimedSkips -= s.countClaimedSkips(subscriber, account)
			}
		}
	}
}

// countClaimedSkips counts the skipped offsets of a subscriber at which a message of an account is known to be.
func (s *summarizer) countClaimedSkips(subscriber *subscriberSummary, account *account) (count int64) {
	for _, ackedAt := range account.locations.All() {
		queue := s.queueAt(subscriber, ackedAt)
		if queue != nil && queue.skipped.Has(ackedAt.Offset) && !queue.received.Has(ackedAt.Offset) {
			count++
		}
	}
	return count
}
