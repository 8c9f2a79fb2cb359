package wire

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

const (
	// directInvisibleTime is the longest invisible time, in milliseconds, whose checkpoint goes to the revive
	// topic without passing the timer (Java: PopAckConstants.ackTimeInterval).
	directInvisibleTime = 1000
	// maxReviveDelay is how long after its invisible time a popped message may still appear in the retry
	// topic. An idle Java broker can take over 30 s. A message that never appears was acknowledged in its
	// last second, and such an acknowledgement bypasses the timer.
	maxReviveDelay = 5 * time.Minute
)

// attemptTable follows the messages that an application's group has taken and not yet processed.
//
// A committed offset does not show that a message was processed. A push consumer commits past a message
// that it has sent back, and POP commits as soon as a message is fetched. But brokers store a record
// for each step that follows, and the table replays these records:
//
//	push  topic ─fails→ schedule topic ─due→ retry topic ─fails→ … → dead letter queue
//	POP   topic ─pop→ checkpoint ─no ack→ retry topic ─pop→ checkpoint … → dead letter queue
//
// A message is processed when the group's offset has passed its latest copy, and no checkpoint of that
// copy is open. Until then it is in popped, or in retrying, or in both. Only a message that has first failed
// since the start is counted as failed, so the remains of earlier trouble say nothing against the group.
//
// The table does no I/O, and is not safe for concurrent use.
type attemptTable struct {
	group  string
	topics map[string]bool // that are watched
	start  time.Time       // zero while the records from before the start are replayed
	// maxRetries is the attempt after which the client drops a message, or nil if it does not.
	maxRetries *int
	// prolongsEarly says that the consumer has acknowledged a message that it seemed to have rejected.
	prolongsEarly bool

	popped   map[slot]*poppedMessage
	fetched  map[protocol.MessageQueue]int64 // the offset after the last popped message
	retrying map[string]*retryingMessage     // by message ID
	byTime   map[popTime][]slot              // an index of popped; nil until it is needed, and after each change

	failed, retries             int64
	deadLetters, ownDeadLetters int64
	dropped, ownDropped         int64
	discarded                   int64         // of failed, those that are dead letters or dropped
	longestWait                 time.Duration // in the latest round
}

// slot is the place of a message.
type slot struct {
	protocol.MessageQueue
	offset int64
}

// popTime identifies the pops of a broker in one millisecond.
type popTime struct {
	broker string
	millis int64
}

// ownership says whether the run has sent a message.
type ownership int

const (
	ownerUnknown ownership = iota
	ownedByRun
	ownedByOthers
)

// poppedMessage has at least one checkpoint without an acknowledgement.
type poppedMessage struct {
	open      []int64   // the pop times of those checkpoints
	since     time.Time // the end of the round in which it was first seen
	halfway   int64     // the middle of its latest invisible time, by the broker's clock
	deadline  time.Time // see maxReviveDelay
	hasFailed bool      // the consumer has rejected it
	owner     ownership
}

// retryingMessage has failed, and was seen in the schedule topic or in a retry topic.
type retryingMessage struct {
	attempt  int32     // the reconsumeTimes of its latest copy
	at       slot      // of that copy; zero while it is in the schedule topic
	since    time.Time // as in poppedMessage
	isNew    bool      // it has first failed since the start
	isOwn    bool
	isPassed bool // it seemed processed in the previous round
	// isUncounted says that POP has revived it once more. That is a retry only if a handler gets it: after the
	// last retry, the proxy or the client discards the next copy.
	isUncounted bool
}

func newAttemptTable(group string, topics []string) *attemptTable {
	t := &attemptTable{
		group:    group,
		topics:   map[string]bool{},
		popped:   map[slot]*poppedMessage{},
		fetched:  map[protocol.MessageQueue]int64{},
		retrying: map[string]*retryingMessage{},
	}
	for _, topic := range topics {
		t.topics[topic] = true
	}
	return t
}

// begin ends the replay of earlier records, and keeps only the messages that are still in the handlers.
func (t *attemptTable) begin(now time.Time) {
	for at, p := range t.popped {
		invisibleUntil := 2*p.halfway - slices.Max(p.open)
		if p.hasFailed || invisibleUntil < now.UnixMilli() {
			delete(t.popped, at)
		}
	}

	t.failed = 0
	t.retries = 0
	t.start = now
}

// addCheckpoint takes the record of a pop, or of a change of the invisible time.
func (t *attemptTable) addCheckpoint(broker string, ck *protocol.PopCheckpoint, now time.Time) {
	isRewritten := ck.Attempts != "" // because the broker could not revive it
	if ck.Group != t.group || !t.topics[originalTopic(ck.Topic, t.group)] || isRewritten {
		return
	}

	queue := protocol.MessageQueue{Topic: ck.Topic, BrokerName: broker, QueueID: ck.QueueID}
	t.byTime = nil
	for i := range int(ck.Num) {
		at := slot{queue, ck.Offset(i)}
		t.fetched[queue] = max(t.fetched[queue], at.offset+1)
		p := t.popped[at]
		if p == nil {
			p = new(poppedMessage)
			t.popped[at] = p
		}

		// A consumer rejects a message by changing its invisible time. A proxy prolongs that time with the
		// same request, but only shortly before the time runs out.
		isRejection := (ck.PopTime < p.halfway && !t.prolongsEarly) || ck.InvisibleTime <= directInvisibleTime
		if isRejection && !p.hasFailed {
			p.hasFailed = true
			if t.topics[ck.Topic] {
				t.retries++
				t.failed++
			}
		}

		p.open = append(p.open, ck.PopTime)
		p.halfway = ck.PopTime + ck.InvisibleTime/2
		p.deadline = now.Add(time.Duration(ck.InvisibleTime)*time.Millisecond + maxReviveDelay)
	}
}

// addAck closes a checkpoint of some messages. The broker also writes an acknowledgement for a checkpoint
// that it has replaced, so the message is processed only if that was its last.
func (t *attemptTable) addAck(broker string, ack *protocol.PopAck) {
	if ack.Group != t.group {
		return
	}

	offsets := ack.AckOffsets
	if len(offsets) == 0 {
		offsets = []int64{ack.AckOffset}
	}

	for _, offset := range offsets {
		at := slot{protocol.MessageQueue{Topic: ack.Topic, BrokerName: broker, QueueID: ack.QueueID}, offset}
		p := t.popped[at]
		if p == nil {
			continue
		}

		if i := slices.Index(p.open, ack.PopTime); i >= 0 {
			p.open = slices.Delete(p.open, i, i+1)
		}
		if len(p.open) == 0 && p.hasFailed && !t.prolongsEarly {
			t.withdrawRejections()
		}
		if len(p.open) == 0 {
			delete(t.popped, at)
		}
	}
}

// withdrawRejections is for an application that prolongs the invisible time when it begins its work.
// From now on, only a revived copy shows a failure.
func (t *attemptTable) withdrawRejections() {
	t.prolongsEarly = true
	for at, p := range t.popped {
		if p.hasFailed && t.topics[at.Topic] {
			t.failed--
			t.retries--
		}
		p.hasFailed = false
	}
}

// failedCopy is a copy of a message that a broker has stored because a delivery failed.
type failedCopy struct {
	id           string
	topic        string // to which the message was sent
	attempt      int32
	at           slot // zero in the schedule topic
	born         time.Time
	firstPopTime int64 // of the checkpoint that ran out first; 0 without POP
	isOwn        bool
}

// describeCopy does not set isOwn. The result does not refer to the memory of m.
func (t *attemptTable) describeCopy(m *protocol.Message, at slot) failedCopy {
	id, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
	originID, _ := protocol.Property(m.Properties, protocol.PropOriginMessageID)
	topic, _ := protocol.Property(m.Properties, protocol.PropRetryTopic)
	firstPop, _ := protocol.Property(m.Properties, protocol.PropFirstPopTime)
	firstPopTime, _ := strconv.ParseInt(firstPop, 10, 64) // 0 if the property is absent

	// An orderly consumer names the topic without its namespace.
	if namespace, _, ok := strings.Cut(t.group, "%"); ok && t.topics[namespace+"%"+topic] {
		topic = namespace + "%" + topic
	}

	return failedCopy{
		id:           strings.Clone(cmp.Or(id, originID, strconv.FormatInt(m.PhysicalOffset, 10))),
		topic:        strings.Clone(originalTopic(cmp.Or(topic, m.Topic), t.group)),
		attempt:      m.ReconsumeTimes,
		at:           at,
		born:         time.UnixMilli(m.BornTimestamp),
		firstPopTime: firstPopTime,
	}
}

// addRetry takes a copy in the schedule topic or in a retry topic. isFresh says that this topic is the
// first in which the failure can be seen. Otherwise an unknown message has failed before the start.
func (t *attemptTable) addRetry(c failedCopy, isFresh bool) {
	if !t.topics[c.topic] {
		return
	}

	// A copy that POP has revived replaces one whose checkpoint is still open.
	r := t.retrying[c.id]
	switch {
	case r == nil:
		r = t.addFirstRetry(c, isFresh)
	case c.attempt > r.attempt && c.firstPopTime != 0:
		delete(t.popped, r.at)
		t.countDelivered(r)
		r.isUncounted = true
	case c.attempt > r.attempt:
		t.retries++
	case c.attempt < r.attempt || c.at == slot{}:
		return // the topics were read in another order than they were written
	}

	r.attempt = c.attempt
	r.at = c.at
	r.isPassed = false
}

// addFirstRetry is addRetry for a message that is not in retrying yet.
func (t *attemptTable) addFirstRetry(c failedCopy, isFresh bool) *retryingMessage {
	original := t.takeFirstPop(c)
	r := &retryingMessage{isOwn: c.isOwn, isNew: c.isOwn || original != nil || (isFresh && c.attempt == 1)}
	t.retrying[c.id] = r
	if original != nil {
		r.since = original.since
	}

	switch {
	case original.wasRejected(): // addCheckpoint has counted it
	case r.isNew:
		t.failed++
		t.retries++
	case isFresh:
		t.retries++
	}
	return r
}

// countDelivered records that the latest copy of a message has reached a handler.
func (t *attemptTable) countDelivered(r *retryingMessage) {
	if r.isUncounted {
		t.retries++
	}
	r.isUncounted = false
}

// wasRejected accepts nil.
func (p *poppedMessage) wasRejected() bool { return p != nil && p.hasFailed }

// takeFirstPop removes and returns the original of a revived copy, or returns nil. The copy names only the
// time of the checkpoint, but messages that share that time are revived together.
func (t *attemptTable) takeFirstPop(c failedCopy) *poppedMessage {
	if c.firstPopTime == 0 || c.attempt != 1 {
		return nil
	}

	if t.byTime == nil {
		t.byTime = map[popTime][]slot{}
		for at, p := range t.popped {
			key := popTime{at.BrokerName, slices.Max(p.open)}
			t.byTime[key] = append(t.byTime[key], at)
		}
	}

	for _, at := range t.byTime[popTime{c.at.BrokerName, c.firstPopTime}] {
		if p := t.popped[at]; p != nil && at.Topic == c.topic {
			delete(t.popped, at)
			return p
		}
	}
	return nil
}

// addDeadLetter takes a copy in the dead letter queue.
func (t *attemptTable) addDeadLetter(c failedCopy) {
	t.deadLetters++
	if c.isOwn {
		t.ownDeadLetters++
	}

	r := t.retrying[c.id]
	delete(t.retrying, c.id)
	switch {
	case r != nil && r.isNew:
		t.discarded++
	case r == nil && t.topics[c.topic] && (c.isOwn || c.attempt <= 1 || c.born.After(t.start)):
		// The message had no retries, or an orderly consumer has made them by itself.
		t.failed++
		t.discarded++
	}
}

// endRound removes the messages that the group is done with. committed has the group's offsets in its retry
// topics, from before the records of this round were read.
func (t *attemptTable) endRound(committed map[protocol.MessageQueue]int64, now time.Time) {
	t.longestWait = 0
	for at, p := range t.popped {
		p.since = cmp.Or(p.since, now)
		if now.After(p.deadline) {
			delete(t.popped, at)
		} else if t.topics[at.Topic] {
			t.longestWait = max(t.longestWait, now.Sub(p.since))
		}
	}

	for id, r := range t.retrying {
		r.since = cmp.Or(r.since, now)
		if r.isNew {
			t.longestWait = max(t.longestWait, now.Sub(r.since))
		}
		if t.popped[r.at].wasRejected() {
			t.countDelivered(r)
		}

		// The record of another failure can become readable just after the offset has moved, so it takes two rounds.
		isPassed := r.at.offset < committed[r.at.MessageQueue] && t.popped[r.at] == nil
		if isPassed && r.isPassed {
			t.finish(id, r)
		}
		r.isPassed = isPassed
	}
}

// finish removes a message whose latest copy was committed or acknowledged.
func (t *attemptTable) finish(id string, r *retryingMessage) {
	delete(t.retrying, id)
	if t.maxRetries == nil || int(r.attempt) <= *t.maxRetries {
		t.countDelivered(r)
		return
	}

	t.dropped++
	if r.isOwn {
		t.ownDropped++
	}
	if r.isNew {
		t.discarded++
	}
}

// countPending returns the popped messages that are in their first attempt, by queue. It also counts the
// messages that have failed since the start and still wait, and those of them that may be the run's own.
func (t *attemptTable) countPending() (inFlight map[protocol.MessageQueue]int64, retrying, own int64) {
	inFlight = map[protocol.MessageQueue]int64{}
	for at, p := range t.popped {
		switch {
		case !t.topics[at.Topic]: // a copy in a retry topic is counted below
		case !p.hasFailed:
			inFlight[at.MessageQueue]++
		case p.owner == ownedByOthers:
			retrying++
		default:
			retrying++
			own++
		}
	}

	for _, r := range t.retrying {
		if r.isNew {
			retrying++
		}
		if r.isOwn {
			own++
		}
	}
	return inFlight, retrying, own
}
