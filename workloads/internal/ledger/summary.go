package ledger

import (
	"slices"

	"rmqbench/results"
)

// summarize computes the result. A message is missing if it was acknowledged and never received, or if its handler
// failed and the message was neither retried nor found in the dead letter queue. A missing message is lost if there is
// evidence for that (see isLost), and is otherwise left.
func (s *state) summarize() results.Ledger {
	f := newSummarizer(s)
	f.countUnclaimed()

	for _, a := range s.accounts {
		f.addAccount(a)
	}

	for i, v := range s.subscribers {
		f.addQueues(i, v)
		if s.consumesOnly() {
			f.addConsumption(i, &v.consumption)
		}
	}

	f.finish()
	return f.out
}

// summarizeUnfinished is summarize for a saved copy of a run that has not ended, so no subscriber has consumed everything.
func (s *state) summarizeUnfinished() results.Ledger {
	for _, v := range s.subscribers {
		v.consumedAll = false
	}
	return s.summarize()
}

type summarizer struct {
	s       *state
	group   []int // by subscriber: index of out.Groups
	queueOf []map[queueKey]*queueState
	// unclaimed counts, by subscriber, the offsets skipped by a rewind whose messages are unknown. Each such offset
	// explains one missing message without a known offset.
	unclaimed []int64

	out             results.Ledger
	violationCounts kindCounts

	conflicts               map[topicQueue]*SequenceSet
	mismatches, disappeared int64
	complete                bool // no part of a journal is missing
}

type queueKey struct {
	broker string
	queue  int64
	retry  bool
}

func newSummarizer(s *state) *summarizer {
	f := &summarizer{s: s, conflicts: map[topicQueue]*SequenceSet{}}
	f.complete = !slices.ContainsFunc(s.accounts, func(a *account) bool { return !a.complete })
	f.out.Foreign = s.foreign
	f.out.Corrupt = s.corrupt
	f.out.Misrouted = s.misrouted
	f.out.Violations = append([]results.Violation{}, s.violations...)

	for _, c := range s.conflicts {
		f.conflicts[c.topicQueue] = new(SequenceSet)
		f.conflicts[c.topicQueue].Union(&c.Offsets)
	}

	for i, v := range s.subscribers {
		f.group = append(f.group, f.groupOf(v))
		f.queueOf = append(f.queueOf, map[queueKey]*queueState{})
		for _, q := range v.queues {
			f.queueOf[i][queueKey{q.broker, q.id, q.isRetry}] = q
		}
	}

	return f
}

func (f *summarizer) groupOf(v *subscriber) int {
	for i := range f.out.Groups {
		if f.out.Groups[i].Name == v.groupName {
			return i
		}
	}

	g := results.GroupLedger{Name: v.groupName}
	if v.filterUnknown {
		g.Expected = -1
	}

	f.out.Groups = append(f.out.Groups, g)
	return len(f.out.Groups) - 1
}

func (f *summarizer) countUnclaimed() {
	f.unclaimed = make([]int64, len(f.s.subscribers))
	for sub, queues := range f.queueOf {
		for _, q := range queues {
			for from, to := range q.skipped.Minus(&q.received) {
				f.unclaimed[sub] += to - from
			}
		}
	}

	for _, a := range f.s.accounts {
		for k := range a.subscriptions {
			sub := a.subscriptions[k].subscriberIndex
			if f.unclaimed[sub] == 0 {
				continue
			}

			for _, p := range a.locations.All() {
				if q := f.queueAt(sub, p); q != nil && q.skipped.Has(p.Offset) && !q.received.Has(p.Offset) {
					f.unclaimed[sub]--
				}
			}
		}
	}
}

// queueAt returns a subscriber's state of the queue of a location, or nil.
func (f *summarizer) queueAt(sub int64, p location) *queueState {
	if int(p.Broker) >= len(f.s.brokers) {
		return nil
	}
	return f.queueOf[sub][queueKey{broker: f.s.brokers[p.Broker], queue: int64(p.Queue)}]
}

func (f *summarizer) addAccount(a *account) {
	a.addOutcomes(&f.out)
	f.out.OffsetsCompared += a.offsetsCompared
	f.mismatches += a.mismatched.Len()
	f.disappeared += a.disappeared.Len()
	f.addUnsubscribed(a)
	if !f.s.interim {
		f.out.Unknown += max(0, a.countInFlight()) // more results than sends must remain visible as an imbalance
	}

	for k := range a.subscriptions {
		f.addSubscription(a, &a.subscriptions[k])
	}
}

func (a *account) addOutcomes(out *results.Ledger) {
	out.Sent += a.countSent()
	out.Acked += a.acked.Len()
	out.Failed += a.failed.Len()
	out.Unknown += a.unknown.Len()
	out.RolledBack += a.rolledBack.Len()
	out.FailedReceived += a.failedReceived
	out.UnknownReceived += a.unknownReceived
	out.Visible += a.visible
	out.Corrupt += a.corrupt
	out.Early += a.tooEarly
	out.Resent += a.resends
}

// addUnsubscribed counts the messages that no subscriber is to receive. Only the read-back can check them.
func (f *summarizer) addUnsubscribed(a *account) {
	if !f.s.readBack {
		f.out.Unchecked += a.unsubscribed.Len()
		return
	}

	for from, to := range a.unread.And(&a.unsubscribed) {
		f.out.Unchecked += to - from
	}
	for seq := range eachNumber(a.gone.And(&a.unsubscribed)) {
		f.out.LostUnsubscribed++
		f.addViolation(storedViolation(results.KindLost, int(a.producer), seq))
	}
}

func (a *account) countInFlight() int64 {
	return a.countSent() - a.acked.Len() - a.failed.Len() - a.unknown.Len() - a.rolledBack.Len()
}

func (f *summarizer) addSubscription(a *account, v *subscription) {
	g := &f.out.Groups[f.group[v.subscriberIndex]]
	if g.Expected >= 0 {
		g.Expected += v.expected
	}

	g.Received += v.received
	g.Duplicated += v.duplicated
	g.Copies += v.countCopies(a)
	g.OutOfOrder += v.outOfOrder
	g.Retried += v.retried
	g.Dead += v.dead.Len()
	g.Unacknowledged += v.unacknowledged

	if !f.s.subscribers[v.subscriberIndex].filterUnknown {
		for seq := range eachNumber(a.acked.Minus(&v.seen)) {
			if v.dead.Has(seq) || !f.classify(a, v, g, seq) {
				g.Skipped++
				f.reportSkipped(a, v, seq)
			}
		}
	}

	for seq := range eachNumber(v.pendingRetries.Minus(&v.dead)) {
		g.Unretried += boolToInt(f.classify(a, v, g, seq))
	}
}

func (f *summarizer) reportSkipped(a *account, v *subscription, seq int64) {
	for phase := range a.byPhase {
		if f.s.onSkipped != nil && a.byPhase[phase].Has(seq) {
			at, known := a.locations.Get(seq)
			f.s.onSkipped(v.subscriber.group, phase, a.hasDelayed && (!known || at.Offset < 0))
		}
	}
}

// classify counts a missing message as lost or left. It returns false instead if a rewind skipped the message.
func (f *summarizer) classify(a *account, v *subscription, g *results.GroupLedger, sequence int64) bool {
	sub := f.s.subscribers[v.subscriberIndex]
	missing := sub.messageViolation(results.KindLost, int(a.producer), sequence)

	var q *queueState
	if p, ok := a.locations.Get(sequence); ok && int(p.Broker) < len(f.s.brokers) {
		missing.Broker = f.s.brokers[p.Broker]
		missing.Queue = int(p.Queue)
		missing.Offset = p.Offset
		q = f.queueAt(v.subscriberIndex, p)
	}
	if q != nil && f.s.offsetsObserved && q.received.Has(missing.Offset) && !v.seen.Has(sequence) {
		f.reportReplaced(sub, missing)
	}

	// A rewind explains why a message was not delivered, but not why it is gone.
	if !a.gone.Has(sequence) && f.takeSkip(v, q, sequence, missing.Offset) {
		return false
	}
	if f.isLost(a, v, q, sequence, missing.Offset) {
		g.Lost++
		f.addViolation(missing)
		return true
	}

	g.Left++
	if sub.away && f.wasFound(a, sequence) {
		g.LeftAsPlanned++
	}
	return true
}

// takeSkip reports whether a rewind has skipped a missing message. q is nil and offset is -1 if they are not known. Such a
// message uses up one of the skipped offsets that belong to no known message.
func (f *summarizer) takeSkip(v *subscription, q *queueState, sequence, offset int64) bool {
	if q != nil && q.skipped.Has(offset) {
		return true
	}

	wasSent := v.sentAtRewind == nil || sequence < *v.sentAtRewind
	isInNoQueue := f.s.readAll && v.account.unread.Has(sequence)
	if offset >= 0 || !wasSent || isInNoQueue || f.unclaimed[v.subscriberIndex] == 0 || v.pendingRetries.Has(sequence) {
		return false
	}
	f.unclaimed[v.subscriberIndex]--
	return true
}

// isLost reports whether there is evidence that a missing message will never be delivered. The evidence is that the
// read-back has proven the message gone, or that the subscriber has moved past a message that was in its queue.
func (f *summarizer) isLost(a *account, v *subscription, q *queueState, sequence, offset int64) bool {
	sub := f.s.subscribers[v.subscriberIndex]
	switch {
	case !f.complete && !f.s.interim: // a generator that died may have received the message
		return false
	case v.pendingRetries.Has(sequence): // a retry comes through another topic, at a time that the broker chooses
		return false
	case a.gone.Has(sequence):
		return true
	case sub.member == popMember: // the group may still get a message that it has moved past
		return false
	case q != nil && offset >= 0 && q.highest > offset+maxOvertaking:
		return true
	case f.s.readBack: // the lag leaves out a message that its broker has not dispatched to the queue yet
		isOvertaken := q != nil && offset >= 0 && q.highest > offset && !a.deferred.Has(sequence)
		return sub.consumedAll && (isOvertaken || f.wasFound(a, sequence))
	}

	return sub.consumedAll && !a.deferred.Has(sequence)
}

// wasFound reports whether the read-back has found an acknowledged message.
func (f *summarizer) wasFound(a *account, sequence int64) bool {
	return f.s.readBack && !a.gone.Has(sequence) && !a.unread.Has(sequence)
}

func (f *summarizer) addViolation(v results.Violation) {
	f.out.Violations = f.violationCounts.appendTo(f.out.Violations, v)
}

func (f *summarizer) addQueues(sub int, v *subscriber) {
	g := &f.out.Groups[f.group[sub]]
	for _, q := range v.queues {
		g.Replayed += q.replayed
		g.Redelivered += q.redelivered
		g.Duplicated += q.duplicated
		g.NotReplayed += q.notReplayed
		g.ConsumerOrder.Add(new(f.consumerOrder(v, q)))

		for i := range q.rewinds {
			var missed int64
			if f.complete {
				missed = q.countNotReplayed(i, v.consumedAll, func(offset int64) {
					f.addViolation(v.offsetViolation(results.KindNotReplayed, q, offset))
				})
			}

			g.NotReplayed += missed
			if i == len(q.rewinds)-1 { // a later rewind has replaced what the others still owed
				g.NotReached += q.countNotReplayed(i, true, nil) - missed
			}
		}
	}
}

// countNotReplayed counts the offsets that rewind i should have replayed but did not, and calls f for each offset unless
// f is nil. isOver says that the subscriber has consumed everything. Otherwise, and if a later rewind exists, only offsets
// that the replay has passed count.
func (q *queueState) countNotReplayed(i int, isOver bool, f func(offset int64)) (n int64) {
	r := &q.rewinds[i]
	if r.pending {
		return 0
	}

	begin, end := r.from, r.to
	isLast := i == len(q.rewinds)-1
	if !isLast || !isOver {
		passed := r.position - maxOvertaking
		if !isLast && !q.rewinds[i+1].pending { // no delivery below the next target can be in progress any more
			passed = max(passed, min(r.position, q.rewinds[i+1].from))
		}
		begin = r.replayStart()
		end = min(end, passed)
	}

	for from, to := range q.received.RangesFrom(begin) {
		for o := from; o < min(to, end); o++ {
			if !r.replayed.Has(o) && !r.fresh.Has(o) {
				n++
				if f != nil {
					f(o)
				}
			}
		}

		if to >= end {
			break
		}
	}
	return n
}

// replayStart returns the offset from which the replay has certainly proceeded. Until it begins, only the few deliveries
// that were in progress at the rewind count as replayed, and those may be far ahead.
func (r *rewind) replayStart() int64 {
	for lowest := range r.replayed.Ranges() {
		if lowest-r.from < r.replayed.Len() {
			return r.from
		}
		return lowest
	}
	return r.to
}

func (f *summarizer) finish() {
	f.countConsistency()
	splitQueueIDs(f.out.Violations)

	f.out.Lost = f.out.LostUnsubscribed
	for i := range f.out.Groups {
		g := &f.out.Groups[i]
		g.Duplicated -= g.Copies
		f.out.Copies += g.Copies
		f.out.Received += g.Received
		f.out.Lost += g.Lost
		f.out.Duplicated += g.Duplicated
		f.out.OutOfOrder += g.OutOfOrder
		f.out.Retried += g.Retried
		f.out.Replayed += g.Replayed
		f.out.Redelivered += g.Redelivered
		f.out.NotReplayed += g.NotReplayed
		f.out.Dead += g.Dead
		f.out.Left += g.Left
		f.out.LeftAsPlanned += g.LeftAsPlanned
		f.out.NotReached += g.NotReached
	}

	if f.out.Duplicated == 0 { // a copy is listed as a duplicate if it is imported before its resend
		f.out.Violations = slices.DeleteFunc(f.out.Violations, func(v results.Violation) bool {
			return v.Kind == results.KindDuplicated
		})
	}
}

// Pending counts what a run is still waiting for.
type Pending struct {
	Sends      int64 // sends without a result
	Deliveries int64 // expected deliveries of acknowledged messages, unless a rewind is known to have skipped them
	Retries    int64 // failed in a handler and neither retried nor dead, plus unclassified repeats
}

// Counts returns the running totals. Lost includes all deliveries that are still pending.
func (l *Ledger) Counts() (results.Ledger, Pending) {
	out, st := l.Progress()

	l.callMu.Lock()
	defer l.callMu.Unlock()

	for g := range l.byGroup {
		l.forEachQueue(g, func(_ *subscriber, q *queueState) {
			out.Replayed += q.replayed
			out.Redelivered += q.redelivered
			out.Duplicated += q.duplicated
		})
	}

	return out, st
}

// Progress is Counts without the repeated deliveries that are counted by queue. Its cost does not depend on the number
// of queues, unless the run has no producers.
func (l *Ledger) Progress() (results.Ledger, Pending) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	var out results.Ledger
	st := Pending{Retries: int64(l.heldCount())}
	for _, a := range l.accounts {
		a.addOutcomes(&out)

		for k := range a.subscriptions {
			v := &a.subscriptions[k]
			out.Received += v.received
			copies := v.copies.countCommon(a.resent)
			out.Copies += copies
			out.Duplicated += v.duplicated - copies
			out.OutOfOrder += v.outOfOrder
			out.Retried += v.retried
			out.Dead += v.dead.Len()
			st.Deliveries += v.outstanding - v.excused.Len()
		}

		st.Retries += a.pendingRetries
		st.Sends += a.countInFlight()
	}

	for i := 0; l.consumesOnly() && i < len(l.subscribers); i++ {
		v := l.subscribers[i]
		out.ConsumesOnly = true
		out.Received = out.Received + v.consumption.received
		out.Duplicated = out.Duplicated + v.consumption.duplicated
		st.Deliveries += v.countUnread()
	}

	out.Lost = st.Deliveries
	out.Foreign += l.foreign
	out.Corrupt += l.corrupt
	out.Misrouted += l.misrouted
	return out, st
}

// Interim returns the result of a run in progress, and costs as much as a Save. A message counts as lost if its group is
// well past it in the queue. The delivery of such a message may not have been imported yet, so the caller must confirm a
// loss with a later call.
func (l *Ledger) Interim() (results.Ledger, error) {
	l.callMu.Lock()
	b := l.encode()
	l.callMu.Unlock()

	s, err := decodeState(b)
	if err != nil {
		return results.Ledger{}, err
	}

	s.interim = true
	return s.summarizeUnfinished(), nil
}

// Finish returns the final result; see state.summarize for what counts as lost. consumedAll says for each group whether
// the target reported that it has nothing more for the group, after the read-back if there was one. More entries may be
// imported afterwards.
func (l *Ledger) Finish(consumedAll []bool) results.Ledger {
	out := l.finishBySubscriber(func(sub int) bool { return consumedAll[l.subscribers[sub].group] })
	l.markUnordered(out.Groups)
	return out
}

// finishBySubscriber is Finish with consumedAll given by subscriber.
func (l *Ledger) finishBySubscriber(consumedAll func(sub int) bool) results.Ledger {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.applyRound(true)

	for _, a := range l.accounts {
		l.giveUpResults(a)
	}

	for i, v := range l.subscribers {
		v.consumedAll = consumedAll(i)
		if l.consumesOnly() {
			v.consumption.unproven = v.consumption.unproven || l.abandoned
			v.countGaps()
		}
	}

	return l.summarize()
}
