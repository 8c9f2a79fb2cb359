package ledger

import "slices"

// Some messages reach a group at a time that the broker chooses: delayed and half messages, retries, and
// whatever a POP group has not acknowledged. Their absence alone proves nothing. One rule decides them:
//
//	Such a message is lost if it has not arrived, and the brokers' own progress has passed it.
//
// The brokers have passed a message unless they still hold it, which driver.HeldReader finds out. That
// read must come after the members have left, and before the read-back, so that a message which moves on
// meanwhile is seen by one of the two. The rule has two cases, by where the message was to arrive:
//
//   - In its topic: a delayed or half message that is neither held nor read back is gone, like any other
//     message that is in no queue (account.recordHeld).
//   - At a group: a retry, or a message for a POP group, that is held neither for the topic nor for the
//     group is passed (subscription.recordPassed).
//
// Without a complete Held, all these messages may still arrive.

// Held has the messages of a run that the brokers still hold. Its slices are indexed by producer number.
type Held struct {
	// ForTopic has the delayed and half messages that the brokers are still to put into their topics.
	ForTopic []SequenceSet
	// ForGroup has, by the index of each group that was looked at, what the group is still to get.
	ForGroup map[int][]SequenceSet
}

// NeedsHeld reports whether only a Held can decide some message that a read-back has not found or that a
// group has not received, and for which groups it is needed.
func (l *Ledger) NeedsHeld(read *ReadBack) (groups []int, isNeeded bool) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for producer, account := range l.accounts {
		for range account.deferred.Minus(&read.Found[producer]) {
			isNeeded = true
			break
		}

		for i := range account.subscriptions {
			if subscription := &account.subscriptions[i]; subscription.awaitsBroker().Len() > 0 {
				groups = append(groups, subscription.subscriber.group)
			}
		}
	}

	slices.Sort(groups)
	return slices.Compact(groups), isNeeded || len(groups) > 0
}

// GroupsWithMissing returns the indices of the groups that miss a message.
func (l *Ledger) GroupsWithMissing() (groups []int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for _, account := range l.accounts {
		for i := range account.subscriptions {
			if subscription := &account.subscriptions[i]; subscription.listMissing().Len() > 0 {
				groups = append(groups, subscription.subscriber.group)
			}
		}
	}

	slices.Sort(groups)
	return slices.Compact(groups)
}

// MayStillArrive reports whether the brokers hold any message that a group misses. If they hold none, waiting is of no
// use. held may have been read while the members were consuming, because the answer proves no loss.
func (l *Ledger) MayStillArrive(held *Held) bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	summarizer := newSummarizer(&l.state)
	for producer, account := range l.accounts {
		for i := range account.subscriptions {
			subscription := &account.subscriptions[i]
			forGroup, wasRead := held.ForGroup[subscription.subscriber.group]

			for seq := range eachNumber(subscription.listMissing().Ranges()) {
				if !wasRead || held.ForTopic[producer].Has(seq) {
					return true
				}
				if !forGroup[producer].Has(seq) {
					continue
				}

				// A broadcast group commits nothing, so the brokers hold its whole topic for it.
				message := summarizer.describeMissing(account, subscription, seq)
				if wasPassed := subscription.subscriber.isBroadcast() && message.isOvertakenBy(0); !wasPassed {
					return true
				}
			}
		}
	}

	return false
}

// listMissing returns the messages that the subscriber is still to receive, for the first time or as a retry.
func (s *subscription) listMissing() *SequenceSet {
	var awaited, missing SequenceSet
	if !s.filterUnknown {
		var undelivered SequenceSet
		addRanges(&undelivered, s.account.acked.Minus(&s.seen))
		addRanges(&awaited, undelivered.Minus(&s.excused))
	}

	awaited.Union(&s.pendingRetries)
	addRanges(&missing, awaited.Minus(&s.dead))
	return &missing
}

// awaitsBroker returns the missing messages that a broker is to hand to the subscriber when it chooses.
func (s *subscription) awaitsBroker() *SequenceSet {
	var awaited SequenceSet

	// The brokers know nothing of a broadcast member's progress. After a rewind forwards, their progress
	// has passed messages on purpose.
	if s.subscriber.isBroadcast() || s.subscriber.hasSkipped {
		return &awaited
	}

	addRanges(&awaited, s.pendingRetries.Minus(&s.dead))
	if s.subscriber.isPOP() && !s.filterUnknown {
		var undelivered SequenceSet
		addRanges(&undelivered, s.account.acked.Minus(&s.seen))
		addRanges(&awaited, undelivered.Minus(&s.dead))
	}
	return &awaited
}

// recordHeld applies the rule to the messages of a producer. It must follow recordAbsent.
func (a *account) recordHeld(held *Held) {
	a.held.Union(&held.ForTopic[a.producer])

	var stillHeld SequenceSet
	addRanges(&stillHeld, a.unread.And(&a.held))
	addRanges(&a.gone, a.unread.Minus(&a.held))
	a.unread = stillHeld

	for i := range a.subscriptions {
		a.subscriptions[i].recordPassed(held)
	}
}

// recordPassed marks the awaited messages that the brokers no longer hold.
func (s *subscription) recordPassed(held *Held) {
	forGroup, wasRead := held.ForGroup[s.subscriber.group]
	if !wasRead {
		return
	}

	for seq := range eachNumber(s.awaitsBroker().Minus(&forGroup[s.account.producer])) {
		switch {
		case s.account.held.Has(seq):
		case s.succeeded.Has(seq), !s.account.acked.Has(seq):
			// The brokers owe no retry of a message that the group has also processed, or that they never
			// promised to keep.
			s.endPendingRetry(seq)
		default:
			s.passed.Add(seq)
		}
	}
}
