package ledger

import "rmqbench/results"

// A message is retried beyond maxReconsume if a broker stores another retry of it, although it should
// have become a dead letter. Only a retry from a new offset of the retry topic shows that. A rebalance,
// a restart or a crash repeats offsets, and a client that cannot return a message repeats it in place;
// neither counts, however many attempts that adds up to.
//
//   - An orderly group makes its retries in place, and returns a message only for the dead letter queue.
//     A broker that has just started may not know yet that the group is orderly, and store one retry.
//     The second one is beyond the limit, unless an event in between may have repeated the first.
//   - In any other group, the retry is beyond the limit if the broker's own count of attempts is.
//
// A POP group is not checked, because a broker counts each expired invisible time as an attempt, and
// leaves the limit to the client.

// checkRetryLimit checks a delivery from a new offset of the retry topic.
func (l *Ledger) checkRetryLimit(subscription *subscription, receipt *receipt) {
	subscriber := subscription.subscriber
	seq := receipt.sequence

	isBeyond := receipt.flags.has(flagAttemptBeyondLimit)
	if subscriber.isOrderly {
		event, wasRetried := subscription.storedRetries[seq]
		subscription.storedRetries[seq] = subscriber.event
		isBeyond = wasRetried && event == subscriber.event
	}

	if isBeyond && subscription.overRetried.Add(seq) {
		l.reportViolation(results.KindOverRetried, receipt)
	}
}

// countOverRetried returns the count of a subscription. It is checked only if a broker has had to decide
// between a retry and a dead letter.
func (s *summarizer) countOverRetried(subscription *subscription) results.Count {
	subscriber := &s.subscribers[subscription.subscriberIndex]
	hasRetryTopic := len(subscriber.queues) > len(subscriber.topicQueues)
	hasDeadLetters := subscription.dead.Len() > 0 && s.state.offsetsObserved

	isChecked := subscriber.maxReconsume > 0 && (hasRetryTopic || hasDeadLetters)
	return results.CountedIf(subscription.overRetried.Len(), isChecked)
}
