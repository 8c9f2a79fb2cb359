package ledger

import "rmqbench/results"

// A broker promises order only among the acknowledged messages of one queue. These messages therefore have no place in
// the order, and are neither out of order nor make others so:
//
//   - A message without an acknowledgement, which the broker may have stored after its successors.
//   - A message that the client has sent again, because its first attempt is such a message.
//   - A message whose first delivery is a retry: an earlier delivery did not reach a handler.
//   - A message that a rewind had skipped.
//
// A delivery often arrives before the result of its send. It then waits in keyOrder.waiting, and so do all later
// deliveries, which keeps their order. The wait is limited by the timeout of the send.

// checkOrder checks the order of a first delivery from q, which may be nil, as soon as the result of its send is known.
func (l *Ledger) checkOrder(v *subscription, q *queueState, e *receipt) {
	if q != nil && q.skipped.Has(e.location.Offset) {
		e.flags |= flagSkipped
	}

	if len(v.order.waiting) == 0 && v.account.hasResult(e.sequence) {
		l.judgeOrder(v, e)
		return
	}
	v.order.waiting = append(v.order.waiting, *e)
}

// checkWaitingOrder checks the deliveries whose results have arrived. With flush it does not wait for further results.
func (l *Ledger) checkWaitingOrder(flush bool) {
	if !l.config.Ordered {
		return
	}

	for _, a := range l.accounts {
		isFinal := flush || l.generatorOf(a).reportedUntil == never
		for k := range a.subscriptions {
			v := &a.subscriptions[k]
			if v.order == nil {
				continue
			}

			waiting := v.order.waiting
			for len(waiting) > 0 && (isFinal || a.hasResult(waiting[0].sequence)) {
				l.judgeOrder(v, &waiting[0])
				waiting = waiting[1:]
			}
			v.order.waiting = append(v.order.waiting[:0], waiting...)
		}
	}
}

func (l *Ledger) judgeOrder(v *subscription, e *receipt) {
	a := v.account
	hasPlace := a.acked.Has(e.sequence) && !a.wasResent(e.sequence) && !e.flags.has(flagsOfRetry|flagSkipped)
	if !v.order.check(e, hasPlace, l.config.ClockUncertainty) {
		v.outOfOrder++
		l.reportViolation(results.KindOutOfOrder, e)
	}
}

func (a *account) hasResult(seq int64) bool {
	return a.acked.Has(seq) || a.unknown.Has(seq) || a.failed.Has(seq) || a.rolledBack.Has(seq)
}
