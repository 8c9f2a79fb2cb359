package ledger

import (
	"iter"
	"math"
	"slices"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// This file has the consistency checks on offsets; results.Consistency defines what the checks count.
//
//   - Mismatches: the location in an acknowledgement is compared with the location of each subscriber's first delivery.
//     The location that arrives first is stored until the other arrives, in account.locations or
//     subscription.awaitingResult.
//   - Conflicts: every acknowledgement and delivery is looked up in an offsetRing. For offsets that have left the ring,
//     a conflict shows as a new message at an offset that the subscriber has already received, or at the end as a
//     missing message at such an offset.
//   - Skips: holes in the received offsets, and gaps in the fetch order.
//   - Backward steps: detected in the fetch order, which only the driver knows (driver.Fetch). Handlers run
//     concurrently, so the order of deliveries proves nothing.
//   - Disappeared messages: see Ledger.RecordReadBack.

// tracksLocation reports whether a message's location is remembered and compared. All messages are tracked, unless
// several generators together send more than maxLocationRate messages per second.
func (a *account) tracksLocation(seq int64) bool { return a.locations.sample.has(seq) }

// checkFirstLocation checks the location of a first delivery. isOccupied means that the subscriber has received another
// message from the same location.
func (l *Ledger) checkFirstLocation(subscription *subscription, seq int64, receivedAt location, isOccupied bool) {
	// An occupied offset is a conflict for certain, so it is reported even for a message outside the sample.
	account := subscription.account
	if !isOccupied && !account.tracksLocation(seq) {
		return
	}

	ackedAt, isAckKnown := account.takeAckedLocation(seq)
	switch {
	case !receivedAt.hasOffset():
		// There is nothing to compare.
	case isAckKnown && ackedAt == receivedAt && !isOccupied:
		// This is the usual case. The acknowledgement has already been through the ring.
		account.offsetsCompared++
	default:
		l.checkConflict(account, seq, receivedAt, subscription.subscriber.name, isOccupied)
		if isAckKnown {
			l.compareOffsets(subscription, seq, ackedAt, receivedAt)
		}
	}

	if len(subscription.awaitingResult) > 0 {
		subscription.setLocationForAck(seq, receivedAt)
	}
}

// checkRepeatedLocation checks the location of a repeated delivery.
func (l *Ledger) checkRepeatedLocation(subscription *subscription, seq int64, receivedAt location, offsetSeenBefore bool) {
	if !receivedAt.hasOffset() {
		return
	}

	account := subscription.account
	l.checkConflict(account, seq, receivedAt, subscription.subscriber.name, false)
	if offsetSeenBefore {
		return
	}

	// The message was stored twice, and its acknowledgement names only one of the copies. That counts as a duplicate and not
	// as a mismatch, whichever copy arrived first. So a comparison that is still due is canceled, and a past one is undone.
	subscription.setLocationForAck(seq, noLocation)
	if account.mismatched.Remove(seq) {
		l.removeViolation(results.KindOffsetMismatch, int(account.producer), seq)
	}
}

// takeAckedLocation returns the acknowledged location of a received message, if known. It forgets the location once
// every subscriber's delivery has been checked.
func (a *account) takeAckedLocation(seq int64) (ackedAt location, ok bool) {
	if len(a.subscriptions) > 1 && a.awaitsLocationCheck(seq) {
		return a.locations.Get(seq)
	}
	return a.locations.Take(seq)
}

// awaitsLocationCheck reports whether the first delivery of a message has yet to be checked for some subscriber.
func (a *account) awaitsLocationCheck(seq int64) bool {
	for i := range a.subscriptions {
		subscription := &a.subscriptions[i]
		if !subscription.filterUnknown && (subscription.isMissing(seq) || subscription.unverified.Has(seq)) {
			return true
		}
	}
	return false
}

// setLocationForAck sets the location with which the acknowledgement of a message will be compared, if the
// acknowledgement has not arrived yet.
func (s *subscription) setLocationForAck(seq int64, receivedAt location) {
	// This only saves the lookup in the map, which is slower.
	if s.account.acked.Has(seq) {
		return
	}

	if delivery, ok := s.awaitingResult[seq]; ok {
		delivery.location = receivedAt
		s.awaitingResult[seq] = delivery
	}
}

// compareOffsets checks that a subscriber received a message from the location that was acknowledged.
func (l *Ledger) compareOffsets(subscription *subscription, seq int64, ackedAt, receivedAt location) {
	if !ackedAt.hasOffset() || !receivedAt.hasOffset() {
		return
	}

	// After a resend, the acknowledgement names only the copy of the last attempt.
	account := subscription.account
	differs := ackedAt != receivedAt
	if differs && account.wasResent(seq) {
		return
	}

	account.offsetsCompared++

	// A message is reported once, however many subscribers receive it.
	if differs && account.mismatched.Add(seq) {
		received := l.newObservation(account.producer, seq, receivedAt)
		violation := newViolation(results.KindOffsetMismatch, subscription.subscriber.name, received)
		violation.Earlier = l.newObservation(account.producer, seq, ackedAt)
		l.addViolation(violation)
	}
}

// checkConflict checks that no other message was observed at a location. group is empty for an acknowledgement.
// isOccupied means that the caller already knows of another message there.
func (l *Ledger) checkConflict(account *account, seq int64, where location, group string, isOccupied bool) {
	ring := l.ringAt(account.rings, where)
	if ring == nil {
		return
	}

	other := ring.observe(where.Offset, l.messageNumber(account, seq))
	if other != 0 || isOccupied {
		l.reportConflict(ring.topicQueue, l.newObservation(account.producer, seq, where), other, group)
	}
}

// reportConflict reports, once for each offset, that a message was observed where another one had been. other is the number
// of that earlier message, or 0 if the ring no longer has it.
func (s *state) reportConflict(queue topicQueue, message results.Observation, other uint64, group string) {
	isNew := s.addConflict(queue, message.Offset)
	if !isNew {
		return
	}

	s.suspects.addReuse(queueOffset{queue, message.Offset}, other)

	violation := newViolation(results.KindOffsetConflict, group, message)
	if other != 0 {
		id := s.identityOf(other)
		violation.Earlier = message
		violation.Earlier.Producer = id.Producer
		violation.Earlier.Sequence = id.Sequence
	}

	s.addViolation(violation)
}

// topicQueue identifies a queue across topics and brokers.
type topicQueue struct {
	Topic, Broker string
	Queue         int64
}

// queueConflicts has the offsets of one queue at which two messages were observed.
type queueConflicts struct {
	topicQueue
	Offsets SequenceSet
}

// addConflict records that two messages were observed at an offset, and reports whether that is new.
func (s *state) addConflict(queue topicQueue, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	i := slices.IndexFunc(s.conflicts, func(c *queueConflicts) bool { return c.topicQueue == queue })
	if i < 0 {
		i = len(s.conflicts)
		s.conflicts = append(s.conflicts, &queueConflicts{topicQueue: queue})
	}

	return s.conflicts[i].Offsets.Add(offset)
}

// HasConflicts reports whether two messages were observed at some offset.
func (l *Ledger) HasConflicts() bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	return len(l.conflicts) > 0
}

// needsFetchCheck reports whether checkFetch has anything to do for a delivery. A regular fetch matters only once, to show
// that the driver reports the order. A retry has no place in that order.
func (q *queueState) needsFetchCheck(receipt *receipt) bool {
	if !receipt.flags.has(flagFetchKnown) || receipt.isRetry() {
		return false
	}
	return !q.fetchOrderKnown || receipt.flags.has(flagFetchIrregular)
}

// checkFetch checks the order in which a member fetched a message. isDuplicate says that its offset was delivered before, and
// that no event explains the repetition.
func (l *Ledger) checkFetch(queue *queueState, receipt *receipt, isDuplicate bool) {
	queue.fetchOrderKnown = true
	if !receipt.flags.has(flagFetchIrregular) {
		return
	}

	offset := receipt.location.Offset
	if receipt.gap > 0 && l.subscribers[receipt.subscriber].contiguous {
		queue.fetchGaps.AddRange(offset-receipt.gap, offset)
	}

	// Every event of the group opens a window, so a queue with a window has seen an event that may explain a backward step.
	wentBackwards := offset <= receipt.previous
	isExplained := receipt.flags.has(flagFetchMoved) && len(queue.windows) > 0 && !isDuplicate
	if !wentBackwards || isExplained {
		return
	}

	queue.backwardSteps++
	l.noteBackwardStep(receipt)

	violation := l.violationOf(results.KindBackwardStep, receipt)
	violation.Earlier = results.Observation{
		Producer: -1,
		Sequence: -1,
		Broker:   violation.Broker,
		Queue:    violation.Queue,
		Offset:   receipt.previous,
	}
	l.addViolation(violation)
}

// NeedsOffsetRanges reports whether a group may have skipped offsets. In that case only the broker's offset ranges show
// which of these offsets retention had deleted.
func (l *Ledger) NeedsOffsetRanges(group int) (needs bool) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachQueue(group, func(subscriber *subscriber, queue *queueState) {
		if subscriber.contiguous && !queue.isRetry {
			needs = needs || queue.fetchGaps.Len() > 0 || queue.hasHoles()
		}
	})

	return needs
}

// hasHoles reports whether some offset between the lowest and the highest received one was not received.
func (q *queueState) hasHoles() bool {
	if q.received.Len() == 0 {
		return false
	}

	span := q.highest - q.received.lowest() + 1
	return q.received.Len() < span
}

// SetOffsetRanges records the offset range of each of a group's queues at the end of the run.
func (l *Ledger) SetOffsetRanges(group int, ranges map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachQueue(group, func(_ *subscriber, queue *queueState) {
		if position, ok := ranges[queue.name()]; ok && !queue.isRetry {
			queue.minOffset = position.Min
			queue.maxOffset = position.Max
		}
	})
}

// reportReplaced records a conflict for a missing message whose offset the subscriber did receive. This check finds
// conflicts at offsets that have left the ring.
func (s *summarizer) reportReplaced(topic string, violation results.Violation) {
	queue := topicQueue{Topic: topic, Broker: violation.Broker, Queue: int64(violation.Queue)}
	if s.conflicts[queue] == nil {
		s.conflicts[queue] = new(SequenceSet)
	}

	if s.conflicts[queue].Add(violation.Offset) {
		violation.Kind = results.KindOffsetConflict
		s.addViolation(violation)
	}
}

// countConsistency fills in the totals. It runs after accounts and queues have been added.
func (s *summarizer) countConsistency() {
	var conflicts int64
	for _, offsets := range s.conflicts {
		conflicts += offsets.Len()
	}

	totals := &s.result.Consistency
	totals.OffsetConflicts = results.CountedIf(conflicts, s.state.offsetsObserved)
	totals.OffsetMismatches = results.CountedIf(s.mismatches, totals.OffsetsCompared > 0)
	totals.Disappeared = results.CountedIf(s.disappeared, s.state.readAll && s.isComplete)

	for i := range s.result.Groups {
		totals.ConsumerOrder.Add(&s.result.Groups[i].ConsumerOrder)
	}
}

// checkConsumerOrder counts the skips and backward steps of a subscriber in one queue.
func (s *summarizer) checkConsumerOrder(subscriber *subscriber, queue *queueState) *results.ConsumerOrder {
	order := &results.ConsumerOrder{BackwardSteps: results.CountedIf(queue.backwardSteps, queue.fetchOrderKnown)}
	if subscriber.contiguous && !queue.isRetry && queue.highest >= 0 {
		order.SkippedOffsets = results.CountedIf(s.reportSkippedOffsets(subscriber, queue), s.isComplete)
	}
	return order
}

// reportSkippedOffsets lists the first offsets of a queue that a subscriber has passed over, and returns how many there are.
func (s *summarizer) reportSkippedOffsets(subscriber *subscriber, queue *queueState) (count int64) {
	var skipped SequenceSet
	skipped.Union(&queue.fetchGaps)

	// A hole proves nothing if a generator that died may have received its offsets.
	if s.isComplete {
		addRanges(&skipped, queue.findHoles(subscriber.consumedAll))
	}

	// Only the offsets that the broker still has count, because retention may have deleted the others first.
	end := queue.maxOffset
	if end == 0 {
		end = math.MaxInt64
	}

	for from, to := range skipped.RangesFrom(queue.minOffset) {
		// A garbage offset must not count as more messages than were sent.
		length := min(to-from, end-from, s.result.Sent-count)
		if length <= 0 {
			continue
		}

		for i := range min(length, results.MaxViolationsInFile-count) {
			s.addViolation(subscriber.offsetViolation(results.KindSkippedOffset, queue, from+i))
		}
		count += length
	}

	return count
}

// findHoles returns the offsets between the lowest and the highest received offset that were neither delivered nor skipped
// by a rewind.
func (q *queueState) findHoles(consumedAll bool) iter.Seq2[int64, int64] {
	var end int64
	switch {
	case consumedAll:
		end = q.highest
	case len(q.rewinds) > 0:
		// A replay may still fill any hole.
		end = 0
	default:
		// The latest offsets may still be in progress.
		end = q.highest - maxOvertaking
	}

	var passed SequenceSet
	if lowest := q.received.lowest(); lowest >= 0 {
		passed.AddRange(lowest, end)
	}

	var explained SequenceSet
	explained.Union(&q.received)
	explained.Union(&q.foreign)
	explained.Union(&q.skipped)

	return passed.Minus(&explained)
}
