package ledger

import "rmqbench/results"

// unresolvedDelivery is a first delivery whose send has no result yet.
type unresolvedDelivery struct {
	location location
	phase    uint8
	delayed  bool
	notified bool // Config.OnExpected was called
}

func (l *Ledger) applySendEntry(a *account, e *sendEntry) {
	if e.kind == kindSent {
		a.recordSend(e.sequence, int64(e.count))
		for len(a.byPhase) <= int(e.phase) {
			a.byPhase = append(a.byPhase, SequenceSet{})
		}
		a.byPhase[e.phase].AddRange(e.sequence, e.sequence+int64(e.count))
		return
	}

	at := e.location
	for seq := e.sequence; seq < e.sequence+int64(e.count); seq++ {
		switch e.kind {
		case kindAcked:
			l.recordAck(a, e, seq, at)
			at.Offset += boolToInt(at.Offset >= 0)
		case kindResent:
			a.resends++
			a.resent.add(seq)
		case kindFiltered:
			a.subscriptions[a.subscriptionIndex[e.subscriber]].filterOut(seq)
		case kindRolledBack:
			l.recordUnacked(a, seq, &a.rolledBack)
		case kindUnknown:
			l.recordUnacked(a, seq, &a.unknown)
		default:
			l.recordUnacked(a, seq, &a.failed)
		}
	}
}

// recordSend records n messages from sequence on.
func (a *account) recordSend(sequence, n int64) {
	next := max(a.nextSequence, sequence+n)
	a.nextSequence, a.unsent = next, a.unsent+next-a.nextSequence-n
}

// filterOut records that the subscriber should not receive a message. A delivery alone does not always show that: the
// filter may be SQL, or the message may be corrupt.
func (v *subscription) filterOut(seq int64) {
	v.seen.Add(seq)
	v.highest = max(v.highest, seq)
	v.filteredOut.Add(seq)
}

func (v *subscription) isMissing(seq int64) bool { return seq > v.highest || !v.seen.Has(seq) }

func (l *Ledger) recordAck(a *account, e *sendEntry, seq int64, at location) {
	if !a.acked.Add(seq) {
		return
	}
	tracked := a.tracksLocation(seq)
	missing := false
	subscribed := false
	if tracked && at.Offset >= 0 {
		l.checkConflict(a, seq, at, "", false)
	}
	for k := range a.subscriptions {
		v := &a.subscriptions[k]
		if !v.isMissing(seq) {
			d, received := v.awaitingResult[seq]
			if !received { // filtered out
				continue
			}
			delete(v.awaitingResult, seq)
			v.unacknowledged--
			l.compareOffsets(v, seq, at, d.location)
			missing = missing || v.unverified.Has(seq)
		} else if !v.filterUnknown {
			v.outstanding++
			if e.dueStep != 0 {
				v.holdBack(seq, e)
			}
			missing = true
			if v.subscriber.hasSkipped {
				v.excuseIfSkipped(seq, at)
			}
		}

		v.sampleAck(seq, at.Broker, e.dueStep)
		subscribed = true
		v.expected += boolToInt(!v.filterUnknown)
	}

	if !subscribed {
		a.unsubscribed.Add(seq)
		a.lastUnsubscribedStep = max(a.lastUnsubscribedStep, e.dueStep)
	}
	if e.delayed || a.transactional {
		a.deferred.Add(seq)
	}
	if l.config.SharedTopics && at != noLocation {
		a.ackedBy.Add(int64(at.Broker))
	}
	a.maxSpan = max(a.maxSpan, a.nextSequence-seq)
	if missing && tracked && at != noLocation {
		a.locations.Put(seq, at)
	}
}

// recordUnacked adds a message to outcome, which is the set of failed, unknown or rolled back messages, and accounts
// for the message's deliveries so far.
func (l *Ledger) recordUnacked(a *account, seq int64, outcome *SequenceSet) {
	outcome.Add(seq)

	for k := range a.subscriptions {
		v := &a.subscriptions[k]
		if d, received := v.awaitingResult[seq]; received {
			delete(v.awaitingResult, seq)
			l.resolveDelivery(v, seq, d)
			if outcome == &a.rolledBack {
				l.addViolation(v.subscriber.messageViolation(results.KindVisible, int(a.producer), seq))
			}
		}
	}
}

// resolveDelivery accounts for the first delivery of a message without an acknowledgement, or stores the delivery
// until the send has a result.
func (l *Ledger) resolveDelivery(v *subscription, seq int64, d unresolvedDelivery) {
	switch a := v.account; {
	case a.failed.Has(seq):
		a.failedReceived += boolToInt(a.receivedUnacked.Add(seq))
	case a.unknown.Has(seq):
		a.unknownReceived += boolToInt(a.receivedUnacked.Add(seq))
	case a.rolledBack.Has(seq):
		a.visible += boolToInt(a.receivedUnacked.Add(seq))
	default:
		v.awaitingResult[seq] = d
		return
	}

	l.notifyExpected(v, &d)
}

// giveUpResults calls Config.OnExpected for the deliveries that still wait for the result of their send.
func (l *Ledger) giveUpResults(a *account) {
	for k := range a.subscriptions {
		v := &a.subscriptions[k]
		for seq, d := range v.awaitingResult {
			a.unknownReceived += boolToInt(l.abandoned && seq < a.nextSequence && a.receivedUnacked.Add(seq))
			l.notifyExpected(v, &d)
			v.awaitingResult[seq] = d
		}
	}
}

func (l *Ledger) notifyExpected(v *subscription, d *unresolvedDelivery) {
	if l.config.OnExpected != nil && !v.filterUnknown && !d.notified {
		l.config.OnExpected(v.subscriber.group, int(d.phase), d.delayed)
	}
	d.notified = true
}
