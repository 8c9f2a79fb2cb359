package ledger

import (
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// A run without producers accounts for messages that other senders produced. The run sees no acknowledgements, so the
// ledger has no accounts, and no message is expected or lost. A message of another rmqbench run is recognized by its
// identity, and any other message by its offset. The backlog is computed from the end offsets of the queues, which the
// coordinator reads from the target.

// maxSenders bounds how many producers of other runs a subscriber distinguishes. Messages of further producers are treated
// like messages of other applications.
const maxSenders = 1 << 16

// consumption is what a subscriber has received in a run without producers.
type consumption struct {
	received   int64 // first deliveries
	identified int64 // the part of received that has a sender
	duplicated int64
	gaps       int64 // -1 unless Finish has counted the gaps

	// The fields above are saved in the file. The fields below exist only during a run.

	senders     map[int64]*sender // by senderKey
	mayHaveGaps bool              // missing messages may have a legitimate cause, so gaps cannot be counted
}

// sender is a producer of another run.
type sender struct {
	seen    SequenceSet
	byQueue map[*queueState]*sequenceRange
}

// sequenceRange has the lowest and the highest sequence number that a queue has delivered.
type sequenceRange struct{ lowest, highest int64 }

// senderKey packs the high 32 bits of the run's hash and the number of the producer into one key.
func senderKey(id *payload.Identity) int64 {
	return int64(id.Run&^math.MaxUint32 | uint64(uint32(id.Producer)))
}

// producerOfKey returns the number of the producer in a senderKey.
func producerOfKey(key int64) int { return int(int32(key)) }

func (s *state) consumesOnly() bool { return len(s.accounts) == 0 && len(s.subscribers) > 0 }

// recordDeliveryOfOthers is RecordDelivery for a run without producers. identityErr is from payload.IdentityOf.
func (j *Journal) recordDeliveryOfOthers(
	subscriber *subscriber, message *driver.Received, id *payload.Identity, identityErr error, at int64,
) {
	// A message of another application has no identity, which is no fault here.
	isCorrupt := identityErr != nil && !errors.Is(identityErr, payload.ErrNoIdentity)
	receipt := receipt{
		at:         at,
		sequence:   -1,
		location:   location{Offset: message.Offset, Broker: j.brokerIndex(message.Broker), Queue: message.Queue},
		producer:   -1,
		subscriber: int32(subscriber.index),
		bytes:      int32(len(message.Body)),
		flags:      flagRetryTopic.when(message.Retry) | flagCorrupt.when(isCorrupt),
	}

	hasIdentity := identityErr == nil || errors.Is(identityErr, payload.ErrCorrupt)
	if hasIdentity {
		due, isDelayed := dueTimeOf(id)
		receipt.sequence = id.Sequence
		receipt.key = senderKey(id)
		receipt.latencyMicros = time.Duration(at - due).Microseconds()
		receipt.flags |= flagHasKey | flagDelayed.when(isDelayed)
	}

	j.noteDelivery(message, -1, isCorrupt, at)

	stripe := j.lockStripe(int(receipt.producer))
	stripe.receipts = append(stripe.receipts, receipt)
	stripe.Unlock()
}

// recordConsumed applies a receipt of a run without producers. queue may be nil. Such a run has a single stripe, so only one
// worker calls recordConsumed.
func (w *worker) recordConsumed(queue *queueState, receipt *receipt) {
	subscriber := w.subscribers[receipt.subscriber]

	offsetSeenBefore := false
	if queue != nil && receipt.location.hasOffset() {
		offsetSeenBefore = !queue.received.Add(receipt.location.Offset)
		if !offsetSeenBefore {
			queue.recordFirstDelivery(receipt.location.Offset)
		}
	}

	// An identity also reveals a message that was stored twice, which its offset does not.
	isFirstDelivery := !offsetSeenBefore
	sender := subscriber.consumption.senderOf(receipt)
	if sender != nil {
		isFirstDelivery = sender.addDelivery(queue, receipt.sequence)
	}

	if receipt.flags.has(flagCorrupt) {
		w.corrupt++
		w.reportViolationOfOthers(results.KindCorrupt, receipt)
	}

	if isFirstDelivery {
		w.countConsumed(subscriber, receipt, sender != nil)
		return
	}

	hasCause := offsetSeenBefore && w.explainByEvent(queue, receipt)
	if !hasCause {
		subscriber.consumption.duplicated++
		w.reportViolationOfOthers(results.KindDuplicated, receipt)
	}
}

// countConsumed is countFirstDelivery for a run without producers.
func (w *worker) countConsumed(subscriber *subscriber, receipt *receipt, isIdentified bool) {
	consumption := &subscriber.consumption
	consumption.received++
	if isIdentified {
		consumption.identified++
	}

	// If a sender delays messages, one that is missing may not be due yet.
	isDelayed := receipt.flags.has(flagDelayed)
	if isDelayed {
		consumption.mayHaveGaps = true
	}

	w.firstDelivery = FirstDelivery{
		Group:   subscriber.group,
		Worker:  w.firstDelivery.Worker,
		Broker:  w.brokers[receipt.location.Broker],
		At:      receipt.at,
		Bytes:   int(receipt.bytes),
		Latency: time.Duration(receipt.latencyMicros) * time.Microsecond,
		Delayed: isDelayed && isIdentified,
		Untimed: !isIdentified,
	}
	if w.config.OnFirst != nil {
		w.config.OnFirst(&w.firstDelivery)
	}
}

func (s *state) reportViolationOfOthers(kind string, receipt *receipt) {
	violation := s.violationOf(kind, receipt)
	if receipt.flags.has(flagHasKey) {
		violation.Producer = producerOfKey(receipt.key)
	}
	s.addViolation(violation)
}

// senderOf returns the producer of a message, or nil if the message has no identity or maxSenders is reached.
func (c *consumption) senderOf(receipt *receipt) *sender {
	if !receipt.flags.has(flagHasKey) || uint64(receipt.sequence) > maxNumber {
		return nil
	}

	known := c.senders[receipt.key]
	if known != nil || len(c.senders) >= maxSenders {
		return known
	}

	added := &sender{byQueue: map[*queueState]*sequenceRange{}}
	c.senders[receipt.key] = added
	return added
}

// addDelivery records a delivery, and reports whether it is the first one of its message. queue may be nil.
func (s *sender) addDelivery(queue *queueState, seq int64) (isFirstDelivery bool) {
	// A retry says nothing about how far the topic has been read.
	if queue != nil && !queue.isRetry {
		delivered := s.byQueue[queue]
		if delivered == nil {
			delivered = &sequenceRange{lowest: seq, highest: seq}
			s.byQueue[queue] = delivered
		}

		delivered.lowest = min(delivered.lowest, seq)
		delivered.highest = max(delivered.highest, seq)
	}

	return s.seen.Add(seq)
}

// findGaps returns the sequence numbers that are missing in the range that all of the sender's queues have covered.
func (s *sender) findGaps(consumedAll bool) iter.Seq2[int64, int64] {
	var begin int64
	end := int64(math.MaxInt64)
	var highest int64
	for queue, delivered := range s.byQueue {
		// Unless a queue was read from its start, the group may have consumed its earlier messages before the run.
		if !queue.received.Has(0) {
			begin = max(begin, delivered.lowest)
		}

		// Later messages may still be waiting in the queue that is furthest behind.
		end = min(end, delivered.highest)
		highest = max(highest, delivered.highest)
	}

	if consumedAll || len(s.byQueue) == 0 {
		end = highest
	}

	var covered SequenceSet
	covered.AddRange(begin, end)
	return covered.Minus(&s.seen)
}

// countGaps returns the gaps of all senders, or -1 if the subscriber is not guaranteed to receive all of a sender's
// messages in queue order.
func (s *subscriber) countGaps() (gaps int64) {
	mayStillFillGaps := s.hasNoPosition && !s.consumedAll
	if s.consumption.mayHaveGaps || s.consumption.identified == 0 || !s.selectsAll() || mayStillFillGaps {
		return -1
	}

	for _, sender := range s.consumption.senders {
		gaps += countNumbers(sender.findGaps(s.consumedAll))
	}
	return gaps
}

// addConsumption adds a subscriber of a run without producers to the result.
func (s *summarizer) addConsumption(subscriber *subscriberSummary) {
	consumption := &subscriber.consumption

	counts := subscriber.counts
	counts.Expected = -1
	counts.Received += consumption.received
	counts.Duplicated += consumption.duplicated
	counts.ConsumerOrder.Add(&results.ConsumerOrder{Gaps: results.CountedIf(max(0, consumption.gaps), consumption.gaps >= 0)})

	s.result.ConsumesOnly = true
	s.result.Identified += consumption.identified
	if consumption.gaps > 0 {
		s.listGaps(subscriber)
	}
}

// listGaps lists the first messages that countGaps has counted.
func (s *summarizer) listGaps(subscriber *subscriberSummary) {
	senders := subscriber.consumption.senders
	for _, key := range slices.Sorted(maps.Keys(senders)) {
		for seq := range eachNumber(senders[key].findGaps(subscriber.consumedAll)) {
			if s.violationCounts[results.KindGap] >= results.MaxViolationsInFile {
				return
			}
			s.addViolation(subscriber.messageViolation(results.KindGap, producerOfKey(key), seq))
		}
	}
}

// SetPositions tells the ledger of a run without producers where a group's queues end, and what the group has committed.
func (l *Ledger) SetPositions(group int, positions map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachSubscriber(group, func(subscriber *subscriber) {
		for name, position := range positions {
			if queue := l.queueByName(subscriber, name); queue != nil {
				queue.uncommittedFrom = max(queue.uncommittedFrom, position.Max-position.Lag())
				queue.storedUntil = position.Max
			}
		}
	})
}

// countUnread returns how many of the messages that SetPositions has reported lie beyond the subscriber's deliveries.
func (s *subscriber) countUnread() (count int64) {
	for _, queue := range s.queues {
		count += queue.countUnread()
	}
	return count
}

func (q *queueState) countUnread() int64 {
	next := max(q.uncommittedFrom, q.highest+1)
	return max(0, q.storedUntil-next)
}
