package ledger

import "time"

// A broker holds some messages back, and later releases them by storing them in their topic: delayed messages, transactions
// and retries. It saves how far it has come only every few seconds, and its slaves copy that progress just as seldom. After
// a crash or a failover it therefore releases the last of them again, at new offsets.
//
// Such a second copy is a redelivery if the message was sent before the crash, and the subscriber had not received it
// commitDelay before. Any other copy is a duplicate: an old message after a crash, or any message after a clean restart.
// A popped message counts as held back too, because the broker releases it again if it has lost the acknowledgement.
//
// A client can also cause a second copy of a retry. If its request for the retry gets no response, it asks again or retries
// by itself, although the broker may have stored the retry. Any fault, also a clean restart, therefore permits copies of the
// messages that await a retry when it begins, or whose handlers fail before it ends. Without a fault, only a retry in place
// shows that the request has failed (releaseState.recordRetry).
//
// The permission does not expire, because a group may be far behind. It is limited to maxCopiesPerFault copies of a message for
// each fault so far, so that a broker which releases a message without end causes duplicates.

// maxCopiesPerFault is the number of retries that Java's client can store for one failure: one by CONSUMER_SEND_MSG_BACK, and
// three by the attempts of the ordinary send to which it then falls back. A crash causes only one copy.
const maxCopiesPerFault = 4

// releaseState is what a subscription knows of its held-back messages.
type releaseState struct {
	young, old  SequenceSet // delivered since the last rotation, and in the commitDelay before it
	mayRepeat   SequenceSet
	sentAtCrash int64         // account.nextSequence at the last crash
	copies      map[int64]int // that were permitted, by message
}

// BeginFault records a fault. isCrash means that a broker may lose its latest progress through the messages that it holds back.
func (l *Ledger) BeginFault(isCrash bool) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.faults++
	l.openFaults++
	for _, account := range l.accounts {
		for i := range account.subscriptions {
			subscription := &account.subscriptions[i]
			subscription.released.mayRepeat.Union(&subscription.pendingRetries)
		}
	}

	if isCrash {
		l.openCrashes++
		l.allowReleases()
	}
}

// EndFault records the end of a fault, with the same argument as BeginFault. A crashed broker may have saved no progress
// since then.
func (l *Ledger) EndFault(isCrash bool) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.openFaults--
	if isCrash {
		l.openCrashes--
		l.allowReleases()
	} else {
		l.cleanFaultEnd = l.now
	}
}

// SuspectCrash records a sign that a broker may have crashed or been replaced by itself, such as an outage. The sign is
// ignored if a clean restart explains it: one that lasts, or that ended less than recovery ago.
func (l *Ledger) SuspectCrash(recovery time.Duration) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	isRestarting := l.openFaults > l.openCrashes
	hasJustRestarted := l.cleanFaultEnd != 0 && l.now-l.cleanFaultEnd < int64(recovery)
	if isRestarting || hasJustRestarted {
		return
	}

	if l.openCrashes == 0 {
		l.faults++
	}
	l.allowReleases()
}

func (l *Ledger) allowReleases() {
	for _, account := range l.accounts {
		for i := range account.subscriptions {
			released := &account.subscriptions[i].released
			released.mayRepeat.Union(&released.young)
			released.mayRepeat.Union(&released.old)
			released.sentAtCrash = account.nextSequence
		}
	}
}

// rotateReleases forgets the deliveries that are more than commitDelay old, at most once in that time. It forgets
// nothing during a crash.
func (l *Ledger) rotateReleases(now time.Time) {
	if l.openCrashes > 0 || now.Sub(l.releasesRotatedAt) < commitDelay {
		return
	}

	l.releasesRotatedAt = now
	for _, account := range l.accounts {
		for i := range account.subscriptions {
			released := &account.subscriptions[i].released
			released.old = released.young
			released.young = SequenceSet{}
		}
	}
}

// wasHeldBack reports whether a broker has released the message of a delivery.
func (s *subscription) wasHeldBack(receipt *receipt) bool {
	return receipt.flags.has(flagDelayed|flagRetryTopic) || s.account.transactional
}

// record notes a delivery of a held-back message that was no duplicate.
func (r *releaseState) record(seq int64) {
	r.young.Add(seq)
	if seq < r.sentAtCrash {
		r.mayRepeat.Add(seq)
	}
}

// recordRetry notes a retry. A client retries from the same offset if it could not send the message back, and a broker may
// have stored that retry nevertheless.
func (r *releaseState) recordRetry(seq int64, isFromSameOffset bool) {
	if isFromSameOffset {
		r.mayRepeat.Add(seq)
	}
}

// takeCopy reports whether a further copy of a held-back message has a cause, and if so counts it. faults is the number of
// faults so far.
func (r *releaseState) takeCopy(seq int64, faults int) bool {
	// A request for a retry can also fail without a fault.
	limit := maxCopiesPerFault * max(1, faults)
	if !r.mayRepeat.Has(seq) || r.copies[seq] >= limit {
		return false
	}

	if r.copies == nil {
		r.copies = map[int64]int{}
	}
	r.copies[seq]++
	return true
}
