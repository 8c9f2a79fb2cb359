package ledger

import "rmqbench/results"

// Pending counts what a run is still waiting for.
type Pending struct {
	Sends      int64 // sends without a result
	Deliveries int64 // expected deliveries of acknowledged messages, unless a rewind is known to have skipped them
	Retries    int64 // failed in a handler and neither retried nor dead, plus unclassified repeats
}

// Counts returns the running totals. Lost includes all deliveries that are still pending.
func (l *Ledger) Counts() (results.Ledger, Pending) {
	totals, pending := l.Progress()

	l.callMu.Lock()
	defer l.callMu.Unlock()

	for group := range l.byGroup {
		l.forEachQueue(group, func(_ *subscriber, queue *queueState) {
			totals.Replayed += queue.replayed
			totals.Redelivered += queue.redelivered
			totals.Duplicated += queue.duplicated
		})
	}

	return totals, pending
}

// Progress is Counts without the repeated deliveries that are counted by queue. Its cost does not depend on the number
// of queues, unless the run has no producers.
func (l *Ledger) Progress() (results.Ledger, Pending) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	totals := results.Ledger{Foreign: l.foreign, Corrupt: l.corrupt, Misrouted: l.misrouted, ConsumesOnly: l.consumesOnly()}
	pending := Pending{Retries: int64(l.countHeld())}

	for _, account := range l.accounts {
		account.addOutcomesTo(&totals)
		pending.Sends += account.countInFlight()
		pending.Retries += account.pendingRetries

		for i := range account.subscriptions {
			subscription := &account.subscriptions[i]
			copies := subscription.copies.countCommon(account.resent)

			totals.Received += subscription.received
			totals.Copies += copies
			totals.Duplicated += subscription.duplicated - copies
			totals.OutOfOrder += subscription.outOfOrder
			totals.Retried += subscription.retried
			totals.Dead += subscription.dead.Len()
			pending.Deliveries += subscription.countAwaited()
		}
	}

	if l.consumesOnly() {
		for _, subscriber := range l.subscribers {
			totals.Received += subscriber.consumption.received
			totals.Duplicated += subscriber.consumption.duplicated
			pending.Deliveries += subscriber.countUnread()
		}
	}

	totals.Lost = pending.Deliveries
	return totals, pending
}

// countAwaited returns how many acknowledged messages the subscriber is still to receive.
func (s *subscription) countAwaited() int64 { return s.outstanding - s.excused.Len() }
