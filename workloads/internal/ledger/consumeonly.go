package ledger

import (
	"errors"
	"math"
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
	received, identified, duplicated int64
	gaps                             int64 // -1 unless Finish has counted the gaps

	senders  map[int64]*sender // by senderKey; not saved
	unproven bool              // missing messages may have a legitimate cause, so gaps cannot be counted; not saved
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
	return int64(id.Run>>32<<32 | uint64(uint32(id.Producer)))
}

func (s *state) consumesOnly() bool { return len(s.accounts) == 0 && len(s.subscribers) > 0 }

// recordDeliveryOfOthers is RecordDelivery for a run without producers. err is the error from payload.IdentityOf.
func (j *Journal) recordDeliveryOfOthers(v *subscriber, r *driver.Received, id *payload.Identity, err error, at int64) {
	e := receipt{
		at:         at,
		sequence:   -1,
		location:   location{Offset: r.Offset, Broker: j.brokerIndex(r.Broker), Queue: r.Queue},
		producer:   -1,
		subscriber: int32(v.index),
		bytes:      int32(len(r.Body)),
		flags:      flagRetryTopic.when(r.Retry) | flagCorrupt.when(err != nil && !errors.Is(err, payload.ErrNoIdentity)),
	}
	if err == nil || errors.Is(err, payload.ErrCorrupt) {
		due := id.Intended
		if id.Due != 0 {
			due = id.Due * int64(time.Millisecond)
			e.flags = e.flags | flagDelayed
		}

		e.sequence = id.Sequence
		e.key = senderKey(id)
		e.latencyMicros = time.Duration(at - due).Microseconds()
		e.flags = e.flags | flagHasKey
	}

	s := j.lockStripe(int(e.producer))
	s.receipts = append(s.receipts, e)
	s.Unlock()
}

// recordConsumed applies a receipt of a run without producers. q may be nil. Such a run has a single stripe, so only one
// worker calls recordConsumed.
func (w *worker) recordConsumed(q *queueState, e *receipt) {
	v := w.subscribers[e.subscriber]
	offset := e.location.Offset
	before := q != nil && offset >= 0 && !q.received.Add(offset)
	if q != nil && !before {
		q.recordFirst(offset)
	}

	from := v.consumption.senderOf(e)
	first := !before
	if from != nil {
		first = from.add(q, e.sequence)
	}
	if e.flags.has(flagCorrupt) {
		w.corrupt++
		w.reportViolationOfOthers(results.KindCorrupt, e)
	}

	switch c := &v.consumption; {
	case first:
		c.received = c.received + 1
		c.identified = c.identified + boolToInt(from != nil)
		c.unproven = c.unproven || e.flags.has(flagDelayed)

		w.first = FirstDelivery{
			Group:   v.group,
			Worker:  w.first.Worker,
			Broker:  w.brokers[e.location.Broker],
			At:      e.at,
			Bytes:   int(e.bytes),
			Latency: time.Duration(e.latencyMicros) * time.Microsecond,
			Delayed: e.flags.has(flagDelayed) && from != nil,
			Untimed: from == nil,
		}
		if w.config.OnFirst != nil {
			w.config.OnFirst(&w.first)
		}
	case !before || !w.explainByEvent(q, e):
		c.duplicated++
		w.reportViolationOfOthers(results.KindDuplicated, e)
	}
}

func (l *Ledger) reportViolationOfOthers(kind string, e *receipt) {
	v := l.violationOf(kind, e)
	if e.flags.has(flagHasKey) {
		v.Producer = int(int32(e.key))
	}
	l.addViolation(v)
}

// senderOf returns the producer of a message, or nil if the message has no identity or maxSenders is reached.
func (c *consumption) senderOf(e *receipt) *sender {
	if !e.flags.has(flagHasKey) || uint64(e.sequence) > maxNumber {
		return nil
	}

	s := c.senders[e.key]
	if s == nil && len(c.senders) < maxSenders {
		s = &sender{byQueue: map[*queueState]*sequenceRange{}}
		c.senders[e.key] = s
	}
	return s
}

// add records a delivery from q, which may be nil, and reports whether this is the first delivery of the message.
func (s *sender) add(q *queueState, sequence int64) (first bool) {
	if q != nil && !q.isRetry {
		r := s.byQueue[q]
		if r == nil {
			r = &sequenceRange{sequence, sequence}
			s.byQueue[q] = r
		}
		r.lowest = min(r.lowest, sequence)
		r.highest = max(r.highest, sequence)
	}

	return s.seen.Add(sequence)
}

// countGaps returns how many sequence numbers are missing in the range that all of the sender's queues have covered. Below
// that range the group may have consumed messages before the run. Above the range, messages may still be waiting.
func (s *sender) countGaps(consumedAll bool) (missing int64) {
	from := int64(0)
	to := int64(math.MaxInt64)
	highest := int64(0)
	for q, r := range s.byQueue {
		if !q.received.Has(0) {
			from = max(from, r.lowest)
		}
		to = min(to, r.highest)
		highest = max(highest, r.highest)
	}

	if consumedAll || len(s.byQueue) == 0 {
		to = highest
	}

	missing = max(0, to-from)
	for a, b := range s.seen.RangesFrom(from) {
		missing -= max(0, min(b, to)-a)
	}

	return missing
}

// countGaps sets v.consumption.gaps. The result is -1 if the subscriber is not guaranteed to receive all of a sender's
// messages in queue order.
func (v *subscriber) countGaps() {
	c := &v.consumption
	c.gaps = -1
	if c.unproven || c.identified == 0 || v.hasFilter() || v.filterUnknown || (v.member == popMember && !v.consumedAll) {
		return
	}

	c.gaps = 0
	for _, s := range c.senders {
		c.gaps += s.countGaps(v.consumedAll)
	}
}

// addConsumption adds a subscriber of a run without producers to the result.
func (f *summarizer) addConsumption(sub int, c *consumption) {
	g := &f.out.Groups[f.group[sub]]
	g.Expected = -1
	g.Received = g.Received + c.received
	g.Duplicated = g.Duplicated + c.duplicated
	g.ConsumerOrder.Add(&results.ConsumerOrder{Gaps: ifChecked(max(0, c.gaps), c.gaps >= 0)})
	f.out.ConsumesOnly = true
	f.out.Identified = f.out.Identified + c.identified
}

// SetPositions tells the ledger of a run without producers where a group's queues end, and what the group has committed.
func (l *Ledger) SetPositions(group int, positions map[driver.Queue]driver.Position) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for _, sub := range l.byGroup[group] {
		for id, p := range positions {
			if q := l.queueOf(l.subscribers[sub], internBroker(&l.brokers, id.Broker), id.ID, false); q != nil {
				q.uncommittedFrom = max(q.uncommittedFrom, p.Max-p.Lag())
				q.storedUntil = p.Max
			}
		}
	}
}

// countUnread returns how many of the messages that SetPositions has reported lie beyond the subscriber's deliveries.
func (v *subscriber) countUnread() (n int64) {
	for _, q := range v.queues {
		n += max(0, q.storedUntil-max(q.uncommittedFrom, q.highest+1))
	}
	return n
}
