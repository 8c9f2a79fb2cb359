package ledger

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// Journal collects what one generator sends and receives, until Take hands the entries over to the Ledger. A generator
// sees only a part of each producer's deliveries, so the journal does not classify them. For each send, call RecordSend
// and then RecordResult. A Journal is safe for concurrent use, and recording does not allocate in the steady state.
//
// Invariants:
//   - Take cuts all stripes at one moment. If a call has returned before another began, the entry of the first is in the
//     same Entries as that of the second, or in an earlier one.
//   - The list of brokers only grows, so an index stays valid and readers need no lock.
//   - mu is taken before the lock of a stripe, never after it.
type Journal struct {
	config      Config
	subscribers []*subscriber
	byGroup     [][]int
	producers   []journalProducer
	stripes     []journalStripe
	recycled    chan []stripe

	mu           sync.Mutex // serializes Take and additions to brokers
	brokers      atomic.Pointer[[]string]
	brokersTaken int   // how many of them earlier Entries have announced
	takenAt      int64 // Unix nanoseconds
}

type journalProducer struct {
	subscribers []*subscriber // the subscribers of the producer's topic
	filtering   []*subscriber // the subset that has a filter
	ids         []idSlot      // nil until an acknowledgement has an ID; guarded by the producer's stripe
}

type journalStripe struct {
	sync.Mutex
	stripe
	// excluded has the messages in flight that an SQL filter excludes. The filter cannot be evaluated again in
	// RecordResult, because the memory of the properties may have been reused.
	excluded map[exclusion]bool
	_        [16]byte // keeps the locks in separate cache lines
}

type exclusion struct {
	producer, subscriber int
	sequence             int64
}

// NewJournal returns an empty journal. config must describe the same run as the Config of the Ledger.
func NewJournal(config Config) *Journal {
	j := &Journal{
		config:    config,
		producers: make([]journalProducer, len(config.Producers)),
		stripes:   make([]journalStripe, countStripes(&config)),
		recycled:  make(chan []stripe, 1),
	}
	j.subscribers, j.byGroup = newSubscribers(config.Groups)
	j.brokers.Store(new([]string))

	for i := range j.stripes {
		j.stripes[i].excluded = map[exclusion]bool{}
	}

	for i := range j.producers {
		producer := &j.producers[i]
		for _, subscriber := range j.subscribers {
			if subscriber.topic != config.Producers[i].Topic {
				continue
			}

			producer.subscribers = append(producer.subscribers, subscriber)
			if subscriber.hasFilter() {
				producer.filtering = append(producer.filtering, subscriber)
			}
		}
	}

	return j
}

// SubscriberOf returns the subscriber index of a group member, for RecordDelivery. All members share the same index,
// unless the group broadcasts.
func (j *Journal) SubscriberOf(group, member int) int {
	subscribers := j.byGroup[group]
	return subscribers[member%len(subscribers)]
}

// lockStripe returns the stripe of a producer, which the caller must unlock.
func (j *Journal) lockStripe(producer int) *journalStripe {
	stripe := &j.stripes[stripeOf(int32(producer))]
	stripe.Lock()
	return stripe
}

func newSendEntry(kind sendKind, message *driver.Message) sendEntry {
	return sendEntry{
		kind:     kind,
		producer: int32(message.Producer),
		sequence: message.Sequence,
		count:    int32(message.Messages()),
		phase:    uint8(message.Phase),
		location: noLocation,
	}
}

// RecordSend records that a message or batch is about to be passed to the driver, and which filters exclude it.
func (j *Journal) RecordSend(message *driver.Message) {
	entry := newSendEntry(kindSent, message)

	stripe := j.lockStripe(message.Producer)
	defer stripe.Unlock()

	stripe.sends = appendMerged(stripe.sends, &entry)
	stripe.notes.addSend(message)
	for _, subscriber := range j.producers[message.Producer].filtering {
		stripe.recordExclusions(subscriber, message)
	}
}

// recordExclusions records the messages of a send that a subscriber's filter does not select.
func (s *journalStripe) recordExclusions(subscriber *subscriber, message *driver.Message) {
	entry := newSendEntry(kindFiltered, message)
	entry.subscriber = int32(subscriber.index)
	entry.count = 1

	for i := range message.Messages() {
		if subscriber.selectsMessage(message, i) {
			continue
		}

		entry.sequence = message.Sequence + int64(i)
		s.sends = appendMerged(s.sends, &entry)
		if subscriber.match != nil {
			s.excluded[exclusion{producer: message.Producer, subscriber: subscriber.index, sequence: entry.sequence}] = true
		}
	}
}

// takeExclusion reports whether a subscriber's filter excludes message i of a send, and deletes the exclusion that
// recordExclusions has stored for the message.
func (s *journalStripe) takeExclusion(subscriber *subscriber, message *driver.Message, i int) bool {
	if subscriber.match == nil {
		return !subscriber.selectsMessage(message, i)
	}

	// The length shows whether the key was there, without a second lookup.
	lengthBefore := len(s.excluded)
	delete(s.excluded, exclusion{producer: message.Producer, subscriber: subscriber.index, sequence: message.Sequence + int64(i)})
	return len(s.excluded) < lengthBefore
}

// RecordResend records that the client is about to send a message again. Call it between RecordSend and RecordResult.
func (j *Journal) RecordResend(message *driver.Message) {
	stripe := j.lockStripe(message.Producer)
	defer stripe.Unlock()

	stripe.sends = append(stripe.sends, newSendEntry(kindResent, message))
}

// RecordCheck records that a broker has asked a producer for the state of a transaction, which any producer of its group
// may have begun.
func (j *Journal) RecordCheck(producer int) {
	stripe := j.lockStripe(producer)
	defer stripe.Unlock()

	stripe.sends = append(stripe.sends, sendEntry{kind: kindChecked, producer: int32(producer), count: 1, location: noLocation})
}

// RecordResult records the result of sending a message or a batch. It returns how many deliveries are expected, one for
// each group and for each member of a broadcast group, and calls Config.OnExpected for each expected delivery.
// heldUntil is the time until which the broker should hold the message back, in Unix milliseconds, or 0.
func (j *Journal) RecordResult(message *driver.Message, result *driver.Result, heldUntil int64) (expected int) {
	entry := newSendEntry(kindFailed, message)
	switch {
	case result.Outcome == driver.Acked && message.RollsBack():
		entry.kind = kindRolledBack
		entry.dueStep = heldUntil / dueStepMillis
	case result.Outcome == driver.Acked:
		entry.kind = kindAcked
		entry.location = location{Offset: result.Offset, Broker: j.brokerIndex(result.Broker), Queue: result.Queue}
		entry.dueStep = heldUntil / dueStepMillis
		entry.delayed = message.IsDelayed()
	case result.Outcome.Unknown():
		entry.kind = kindUnknown
	}

	stripe := j.lockStripe(message.Producer)
	defer stripe.Unlock()

	stripe.results = append(stripe.results, entry)
	stripe.notes.addResult(message, result)
	if entry.kind == kindAcked {
		j.compareAckedIDs(stripe, message, result)
	}

	for _, subscriber := range j.producers[message.Producer].subscribers {
		for i := range message.Messages() {
			// The exclusion is taken whatever the result is, or it would stay in the map for ever.
			isExcluded := subscriber.hasFilter() && stripe.takeExclusion(subscriber, message, i)
			if isExcluded || entry.kind != kindAcked || subscriber.filterUnknown {
				continue
			}

			expected++
			if j.config.OnExpected != nil {
				j.config.OnExpected(subscriber.group, message.Phase, message.IsDelayed())
			}
		}
	}

	return expected
}

// noIdentity stands in a receipt for a message that no producer of this run can be shown to have sent.
var noIdentity = payload.Identity{Producer: -1, Sequence: -1}

// RecordDelivery records that the subscriber with an index received a message at a time (Unix nanoseconds). isOwn is false,
// and id is not valid, if the message is unidentifiable, not of this run, or not of the subscriber's topic and tags. The
// Ledger may still find that a message with isOwn set was never sent, or is excluded by an SQL filter. In a run without
// producers, isOwn is always true.
func (j *Journal) RecordDelivery(index int, message *driver.Received, at int64) (id payload.Identity, isOwn bool) {
	subscriber := j.subscribers[index]
	id, identityErr := payload.IdentityOf(message)

	switch {
	case len(j.producers) == 0:
		j.recordDeliveryOfOthers(subscriber, message, &id, identityErr, at)
		return id, true
	case j.isDamaged(message, identityErr):
		j.noteDelivery(message, -1, true, at)
		j.addDelivery(subscriber, message, &noIdentity, flagForeign|flagCorrupt, at)
		return id, false
	case errors.Is(identityErr, payload.ErrNoIdentity) || id.Run != j.config.Run || id.Producer >= len(j.producers):
		if !slices.Contains(j.config.SharedTopics, subscriber.topic) {
			j.noteDelivery(message, -1, false, at)
		}
		j.addDelivery(subscriber, message, &noIdentity, flagForeign, at)
		return id, false
	}

	flags := j.compareWithSend(subscriber, message, &id, identityErr)
	if flags != 0 {
		j.noteDelivery(message, id.Producer, flags.has(flagCorrupt), at)
	}
	j.addDelivery(subscriber, message, &id, flags, at)
	return id, !flags.has(flagForeign)
}

// isDamaged reports whether a message had an identity that can no longer be read. identityErr is from payload.IdentityOf.
func (j *Journal) isDamaged(message *driver.Received, identityErr error) bool {
	if errors.Is(identityErr, payload.ErrNoIdentity) {
		return payload.HasRemainsOf(j.config.Run, message.Body)
	}
	return errors.Is(identityErr, payload.ErrDamaged)
}

// compareWithSend compares a delivery of this run with what was sent, and with the subscriber's topic and tags. err is
// from payload.IdentityOf.
func (j *Journal) compareWithSend(
	subscriber *subscriber, message *driver.Received, id *payload.Identity, err error,
) receiptFlags {
	producer := &j.config.Producers[id.Producer]
	if err == nil {
		err = producer.Origin.Verify(message, id)
	}

	switch {
	case producer.Topic != subscriber.topic || errors.Is(err, payload.ErrWrongTopic):
		return flagForeign | flagMisrouted
	case err != nil:
		// The tag may not be the one that was sent, so the filter is left to subscription.wasFilteredOut.
		return flagCorrupt
	case !subscriber.filter.matches(message.Tag):
		return flagForeign | flagMisrouted
	}
	return 0
}

// addDelivery appends the receipt of a delivery. flags has what the checks of the content have found.
func (j *Journal) addDelivery(
	subscriber *subscriber, message *driver.Received, id *payload.Identity, flags receiptFlags, at int64,
) {
	flags |= flagRetryTopic.when(message.Retry) | flagReattempted.when(message.Attempt > 0)
	flags |= flagAttemptBeyondLimit.when(subscriber.maxReconsume > 0 && message.Attempt > subscriber.maxReconsume)
	flags |= fetchFlags(subscriber, message)

	due, isDelayed := dueTimeOf(id)
	flags |= flagDelayed.when(isDelayed)

	var key uint64
	if j.config.Ordered && message.Key != "" {
		key = payload.KeyHash(message.Key)
		flags |= flagHasKey
	}

	// brokerIndex may take j.mu, so it must be called before the stripe is locked.
	broker := j.brokerIndex(message.Broker)

	stripe := j.lockStripe(id.Producer)
	stripe.receipts = append(stripe.receipts, receipt{
		at:            at,
		sequence:      id.Sequence,
		latencyMicros: time.Duration(at - due).Microseconds(),
		location:      location{Offset: message.Offset, Broker: broker, Queue: message.Queue},
		producer:      int32(id.Producer),
		subscriber:    int32(subscriber.index),
		bytes:         int32(len(message.Body)),
		flags:         flags,
		phase:         id.Phase,
		priority:      message.Priority,
		key:           int64(key),
		previous:      message.Fetch.Previous,
		gap:           message.Fetch.Gap,
	})
	if !flags.has(flagCorrupt|flagForeign|flagRetryTopic|flagInterrupted) && isIndex(id.Producer, j.producers) {
		j.compareID(stripe, id.Producer, id.Sequence, seenID{id: message.MessageID, offset: message.Offset, source: idOfDelivery})
	}
	stripe.Unlock()
}

// fetchFlags describes how a member has fetched a message.
func fetchFlags(subscriber *subscriber, message *driver.Received) receiptFlags {
	fetch := &message.Fetch
	if !fetch.Known {
		return 0
	}

	// A gap is normal for a subscriber that does not receive every offset, such as one with a filter.
	hasSkipped := fetch.Gap > 0 && subscriber.contiguous
	wentBackwards := message.Offset <= fetch.Previous
	if hasSkipped || wentBackwards {
		return flagFetchKnown | flagFetchIrregular | flagFetchMoved.when(fetch.Moved)
	}
	return flagFetchKnown
}

// dueTimeOf returns the time from which the latency of a message counts, in Unix nanoseconds.
func dueTimeOf(id *payload.Identity) (due int64, isDelayed bool) {
	if id.Due != 0 {
		return id.Due * int64(time.Millisecond), true
	}
	return id.Intended, false
}

// RecordInterruption records that a crash has ended the handler of a delivery for which RecordDelivery returned isOwn. at is
// in Unix nanoseconds. The message must then be delivered again.
func (j *Journal) RecordInterruption(subscriber int, message *driver.Received, id *payload.Identity, at int64) {
	j.addDelivery(j.subscribers[subscriber], message, id, flagInterrupted, at)
}

// RecordHandlerFailure records that the handler failed on a delivery for which RecordDelivery returned isOwn. at is in
// Unix nanoseconds, and must not precede the time of the delivery. The message must then be retried or become a dead
// letter.
func (j *Journal) RecordHandlerFailure(subscriber int, id payload.Identity, at int64) {
	stripe := j.lockStripe(id.Producer)
	defer stripe.Unlock()

	stripe.receipts = append(stripe.receipts, receipt{
		flags:      flagHandlerFailed,
		at:         at,
		producer:   int32(id.Producer),
		sequence:   id.Sequence,
		subscriber: int32(subscriber),
	})
}

// brokerIndex returns the journal's index of a broker, and adds the broker if it is new.
func (j *Journal) brokerIndex(name string) int32 {
	if i := slices.Index(*j.brokers.Load(), name); i >= 0 {
		return int32(i)
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	// Readers keep their own slice header, and never look at the element that is appended.
	brokers := *j.brokers.Load()
	i := internBroker(&brokers, name)
	j.brokers.Store(&brokers)
	return i
}

// Take returns what was recorded since the last call, and empties the journal. now is the current time in Unix
// nanoseconds, and final says that nothing more will be recorded. The Ledger must get all of a journal's Entries, in
// order.
func (j *Journal) Take(now int64, final bool) *Entries {
	j.mu.Lock()
	defer j.mu.Unlock()

	entries := &Entries{at: now, final: final, generators: j.config.Generators, span: time.Duration(now - j.takenAt)}
	j.takenAt = now

	entries.reuseBuffers(j.recycled)
	if entries.stripes == nil {
		entries.stripes = make([]stripe, len(j.stripes))
	}

	// All stripes are locked together, so that no queue appears to have skipped a message of another stripe.
	for i := range j.stripes {
		j.stripes[i].Lock()
	}

	// The journal goes on with the empty buffers.
	for i := range j.stripes {
		j.stripes[i].stripe, entries.stripes[i] = entries.stripes[i], j.stripes[i].stripe
		j.stripes[i].Unlock()
	}

	entries.newBrokers = (*j.brokers.Load())[j.brokersTaken:]
	j.brokersTaken += len(entries.newBrokers)
	return entries
}
