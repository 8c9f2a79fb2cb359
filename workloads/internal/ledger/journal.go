package ledger

import (
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// Journal collects what one generator sends and receives, until Take hands the entries over to the Ledger. A generator
// sees only a part of each producer's deliveries, so the journal does not classify them. For each send, call RecordSend
// and then RecordResult. A Journal is safe for concurrent use, and recording does not allocate in the steady state.
type Journal struct {
	config      Config
	subscribers []*subscriber
	byGroup     [][]int
	producers   []journalProducer
	stripes     []journalStripe
	recycled    chan []stripe

	mu           sync.Mutex // serializes Take and additions to brokers
	brokers      atomic.Pointer[[]string]
	brokersTaken int
	takenAt      int64 // Unix nanoseconds
}

type journalProducer struct {
	subscribers []*subscriber // the subscribers of the producer's topic
	filtering   []*subscriber // the subset that has a filter
}

type journalStripe struct {
	sync.Mutex
	stripe
	// excluded has the messages in flight that an SQL filter excludes. The filter cannot be evaluated again in
	// RecordResult, because the memory of the properties may have been reused.
	excluded map[exclusion]bool
	_        [40]byte // keeps the locks in separate cache lines
}

type exclusion struct {
	producer, subscriber int
	sequence             int64
}

// NewJournal returns an empty journal. c must describe the same run as the Config of the Ledger.
func NewJournal(c Config) *Journal {
	j := &Journal{config: c, producers: make([]journalProducer, len(c.Producers))}
	j.subscribers, j.byGroup = newSubscribers(c.Groups)
	j.stripes = make([]journalStripe, stripesFor(&c))
	j.recycled = make(chan []stripe, 1)
	j.brokers.Store(new([]string))

	for i := range j.stripes {
		j.stripes[i].excluded = map[exclusion]bool{}
	}

	for i := range j.producers {
		p := &j.producers[i]
		for _, v := range j.subscribers {
			if v.topic != c.Producers[i].Topic {
				continue
			}
			p.subscribers = append(p.subscribers, v)
			if v.hasFilter() {
				p.filtering = append(p.filtering, v)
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

func (j *Journal) lockStripe(producer int) *journalStripe {
	s := &j.stripes[stripeOf(int32(producer))]
	s.Lock()
	return s
}

func newSendEntry(kind sendKind, m *driver.Message) sendEntry {
	return sendEntry{
		kind:     kind,
		producer: int32(m.Producer),
		sequence: m.Sequence,
		count:    int32(m.Messages()),
		phase:    uint8(m.Phase),
		location: noLocation,
	}
}

// RecordSend records that a message or batch is about to be passed to the driver, and which filters exclude it.
func (j *Journal) RecordSend(m *driver.Message) {
	e := newSendEntry(kindSent, m)
	s := j.lockStripe(m.Producer)
	defer s.Unlock()

	s.sends = appendMerged(s.sends, &e)
	for _, v := range j.producers[m.Producer].filtering {
		for i := range m.Messages() {
			if v.selectsMessage(m, i) {
				continue
			}

			e.kind = kindFiltered
			e.subscriber = int32(v.index)
			e.sequence = m.Sequence + int64(i)
			e.count = 1
			s.sends = appendMerged(s.sends, &e)
			if v.match != nil {
				s.excluded[exclusion{m.Producer, v.index, e.sequence}] = true
			}
		}
	}
}

// RecordResend records that the client is about to send m again. Call it between RecordSend and RecordResult.
func (j *Journal) RecordResend(m *driver.Message) {
	s := j.lockStripe(m.Producer)
	defer s.Unlock()
	s.sends = append(s.sends, newSendEntry(kindResent, m))
}

// RecordResult records the result of sending a message or a batch. It returns how many deliveries are expected, one for
// each group and for each member of a broadcast group, and calls Config.OnExpected for each expected delivery.
// heldUntil is the time until which the broker should hold the message back, in Unix milliseconds, or 0.
func (j *Journal) RecordResult(m *driver.Message, r *driver.Result, heldUntil int64) (expected int) {
	e := newSendEntry(kindFailed, m)
	switch {
	case r.Outcome == driver.Acked && m.RollsBack():
		e.kind = kindRolledBack
	case r.Outcome == driver.Acked:
		e.kind, e.location = kindAcked, location{Offset: r.Offset, Broker: j.brokerIndex(r.Broker), Queue: r.Queue}
		e.dueStep, e.delayed = heldUntil/dueStepMillis, m.IsDelayed()
	case r.Outcome.Unknown():
		e.kind = kindUnknown
	}

	s := j.lockStripe(m.Producer)
	defer s.Unlock()

	s.results = append(s.results, e)

	for _, v := range j.producers[m.Producer].subscribers {
		for i := range m.Messages() {
			if (v.hasFilter() && s.takeExclusion(v, m, i)) || e.kind != kindAcked || v.filterUnknown {
				continue
			}
			expected++
			if j.config.OnExpected != nil {
				j.config.OnExpected(v.group, m.Phase, m.IsDelayed())
			}
		}
	}

	return expected
}

// takeExclusion reports whether v's filter excludes message i of m, and deletes the exclusion that RecordSend stored
// for the message.
func (s *journalStripe) takeExclusion(v *subscriber, m *driver.Message, i int) bool {
	if v.match == nil {
		return !v.selectsMessage(m, i)
	}
	before := len(s.excluded)
	delete(s.excluded, exclusion{m.Producer, v.index, m.Sequence + int64(i)})
	return len(s.excluded) < before
}

// RecordDelivery records that a subscriber received a message at a time (Unix nanoseconds). own is false, and id is not
// valid, if the message is unidentifiable, not of this run, or not of the subscriber's topic and tags. The Ledger may
// still find that a message with own set was never sent, or is excluded by an SQL filter. In a run without producers,
// own is always true.
func (j *Journal) RecordDelivery(sub int, r *driver.Received, at int64) (id payload.Identity, own bool) {
	id, err := payload.IdentityOf(r)
	v := j.subscribers[sub]
	named := &id
	flags := flagForeign
	switch {
	case len(j.producers) == 0:
		j.recordDeliveryOfOthers(v, r, &id, err, at)
		return id, true
	case j.isDamaged(r, err):
		named = &noIdentity
		flags = flagForeign | flagCorrupt
	case errors.Is(err, payload.ErrNoIdentity) || id.Run != j.config.Run || id.Producer >= len(j.producers):
		named = &noIdentity
	default:
		flags = j.compareWithSend(v, r, &id, err)
	}

	j.addDelivery(v, r, named, flags, at)
	return id, !flags.has(flagForeign)
}

// isDamaged reports whether a message had an identity that can no longer be read. err is from payload.IdentityOf.
func (j *Journal) isDamaged(r *driver.Received, err error) bool {
	if errors.Is(err, payload.ErrNoIdentity) {
		return payload.HasRemainsOf(j.config.Run, r.Body)
	}
	return errors.Is(err, payload.ErrDamaged)
}

// compareWithSend compares a delivery of this run with what was sent, and with the subscriber's topic and tags. err is
// from payload.IdentityOf.
func (j *Journal) compareWithSend(v *subscriber, r *driver.Received, id *payload.Identity, err error) receiptFlags {
	p := &j.config.Producers[id.Producer]
	if err == nil {
		err = p.Origin.Verify(r, id)
	}

	switch {
	case p.Topic != v.topic || errors.Is(err, payload.ErrWrongTopic):
		return flagForeign | flagMisrouted
	case err != nil: // its tag may not be the one that was sent
		return flagCorrupt
	case !v.filter.matches(r.Tag):
		return flagForeign | flagMisrouted
	}
	return 0
}

var noIdentity = payload.Identity{Producer: -1, Sequence: -1}

func (j *Journal) addDelivery(v *subscriber, r *driver.Received, id *payload.Identity, flags receiptFlags, at int64) {
	flags |= flagFetchKnown.when(r.Fetch.Known) | flagRetryTopic.when(r.Retry) | flagReattempted.when(r.Attempt > 0)
	if f := &r.Fetch; f.Known && ((f.Gap > 0 && v.contiguous) || r.Offset <= f.Previous) {
		flags |= flagFetchIrregular | flagFetchMoved.when(f.Moved)
	}

	due := id.Intended
	key := uint64(0)
	broker := j.brokerIndex(r.Broker)
	if id.Due != 0 {
		due = id.Due * int64(time.Millisecond)
		flags = flags | flagDelayed
	}
	if j.config.Ordered && r.Key != "" {
		key = payload.KeyHash(r.Key)
		flags = flags | flagHasKey
	}

	s := j.lockStripe(id.Producer)
	s.receipts = append(s.receipts, receipt{
		at:            at,
		sequence:      id.Sequence,
		latencyMicros: time.Duration(at - due).Microseconds(),
		location:      location{Offset: r.Offset, Broker: broker, Queue: r.Queue},
		producer:      int32(id.Producer),
		subscriber:    int32(v.index),
		bytes:         int32(len(r.Body)),
		flags:         flags,
		phase:         id.Phase,
		priority:      r.Priority,
		key:           int64(key),
		previous:      r.Fetch.Previous,
		gap:           r.Fetch.Gap,
	})
	s.Unlock()
}

// RecordHandlerFailure records that the handler failed on a delivery for which RecordDelivery returned own. at is in
// Unix nanoseconds, and must not precede the time of the delivery. The message must then be retried or become a dead
// letter.
func (j *Journal) RecordHandlerFailure(sub int, id payload.Identity, at int64) {
	s := j.lockStripe(id.Producer)
	defer s.Unlock()

	s.receipts = append(s.receipts, receipt{
		flags:      flagHandlerFailed,
		at:         at,
		producer:   int32(id.Producer),
		sequence:   id.Sequence,
		subscriber: int32(sub),
	})
}

func (j *Journal) brokerIndex(name string) int32 {
	if i := slices.Index(*j.brokers.Load(), name); i >= 0 {
		return int32(i)
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	all := *j.brokers.Load()
	i := internBroker(&all, name)
	j.brokers.Store(&all)
	return i
}

// Take returns what was recorded since the last call, and empties the journal. now is the current time in Unix
// nanoseconds, and final says that nothing more will be recorded. The Ledger must get all of a journal's Entries, in
// order.
func (j *Journal) Take(now int64, final bool) *Entries {
	j.mu.Lock()
	defer j.mu.Unlock()

	out := &Entries{at: now, final: final, generators: j.config.Generators, span: time.Duration(now - j.takenAt)}
	out.reuseBuffers(j.recycled)
	if out.stripes == nil {
		out.stripes = make([]stripe, len(j.stripes))
	}

	// Lock all stripes together, so that no queue appears to have skipped a message of another stripe.
	for i := range j.stripes {
		j.stripes[i].Lock()
	}

	for i := range j.stripes {
		s := &j.stripes[i]
		s.stripe, out.stripes[i] = out.stripes[i], s.stripe
		s.Unlock()
	}

	out.newBrokers = (*j.brokers.Load())[j.brokersTaken:]
	j.brokersTaken = j.brokersTaken + len(out.newBrokers)
	j.takenAt = now
	return out
}

// maxLocationRate bounds the acknowledged locations per second that several generators together report. Storing and
// comparing locations is the coordinator's most expensive work.
const maxLocationRate = 1 << 18

// sampleLocations drops locations from the results until the rest fit into one generator's share of maxLocationRate.
func (e *Entries) sampleLocations() {
	var n int64
	for i := range e.stripes {
		for _, r := range e.stripes[i].results {
			n += int64(r.count)
		}
	}

	// A short burst must not count as a high rate, and a long span must not need much memory.
	d := min(max(e.span, time.Second/10), time.Second)
	e.sample = sample(bits.Len(uint(results.PerSecond(n*int64(e.generators), d) / maxLocationRate)))
	for i := 0; e.sample > 0 && i < len(e.stripes); i++ {
		merged := e.stripes[i].results[:0]
		for _, r := range e.stripes[i].results {
			if r.count == 1 && !e.sample.has(r.sequence) {
				r.location = noLocation
			}
			merged = appendMerged(merged, &r)
		}
		e.stripes[i].results = merged
	}
}
