// Package ledger accounts for every message of a run: whether it was acknowledged, and how often and in which
// order each consumer group received it. It makes the checks of Jepsen's queue checker (jepsen.tests.kafka);
// RocketMQ has no counterpart.
//
// A message is identified by its producer and sequence number (payload.Identity). Each producer has an account,
// and each account has one subscription for each subscriber of its topic. A subscriber is a consumer group, or
// one member of a broadcast group. Index k always refers to account.subs.
//
// Invariants:
//   - Memory depends on what is in flight or missing, not on what was sent (SequenceSet).
//   - Recording a message does not allocate in the steady state.
//   - A message is lost only if that is proven; otherwise it is counted as not reached.
//   - In a distributed run the generators only keep a journal (export.go), from which the coordinator's ledger gets
//     the counts that a single generator would have had (import.go).
//
// A Ledger is safe for concurrent use. Lock order: Ledger.eventMu or importer, subscriber, queueState, account, topicRings, state.
package ledger

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

const (
	// maxLocations bounds the acknowledged, undelivered messages whose location is remembered. Further lost
	// messages are still reported, but without a location.
	maxLocations = 1 << 18
	// recentLocations is the total size of the tables that hold the latest locations.
	recentLocations = 1 << 16
	// maxBrokers bounds the memory that a broker's responses can claim.
	maxBrokers = 1 << 10
)

// Config describes the producers and consumer groups of a run.
type Config struct {
	Run       uint64
	Producers []Producer // indexed by producer number, including those of other generators
	Groups    []Group
	Ordered   bool // check per-key order
	Queues    int  // number of queues on one broker, over all topics; sizes the offset rings

	// SharedTopics means that others send to the topics too. Their messages are counted, but are no violations.
	SharedTopics bool

	// Generators is the number of generators of a distributed run, or else 0. The ledger is then the coordinator's,
	// unless Journal is set.
	Generators int
	// Journal makes it the ledger of a generator, which needs Now: the time by the coordinator's clock.
	Journal bool
	Now     func() time.Time

	// OnReplay, if not nil, is called by a coordinator's ledger for each replayed message, with the time at which a
	// generator received it (Unix nanoseconds). The calls are not in order of time.
	OnReplay func(group int, at int64)

	// OnExpected, if not nil, is called for each delivery that a group should get, once the message is
	// acknowledged or was received without an acknowledgement. intended is in Unix nanoseconds. It is called
	// with locks held, and must not call the ledger. In a distributed run the sending generator calls it for
	// acknowledged messages, and the coordinator for the others.
	OnExpected func(group int, intended int64, delayed bool)
}

// Producer describes one producer instance.
type Producer struct {
	Topic string
	// Unordered exempts its messages from the order check.
	Unordered bool
	// MessagesPerKey is the number of messages after which a key can be forgotten, or 0 if unknown. With 1
	// there is no order to check.
	MessagesPerKey int
	// Steps are the tags of a key's messages in order, if each message is tagged with its step. A group that
	// subscribes to only some of them receives fewer messages per key.
	Steps []string
}

// Group describes one consumer group.
type Group struct {
	Name  string
	Topic string
	Tags  string // subscription expression
	// SQL is a filter on properties, used instead of Tags and evaluated with Match. Without Match the ledger cannot
	// know which messages the group should receive and reports none as lost, but still checks the deliveries.
	SQL   string
	Match func(tag string, properties []driver.Property) bool
	// Members is the size of a broadcast group, each member of which should receive every message; 0 for other groups.
	Members int
	// InvisibleTime is set for a POP group: how long the broker waits for an ack before it redelivers a message.
	InvisibleTime time.Duration
	// MaySkip means that the group may legitimately skip offsets although it neither filters nor pops.
	MaySkip bool
}

// Ledger is the live ledger of a run. For each send, call RecordSend and then RecordResult. Deliveries
// may be recorded at any time after RecordSend.
type Ledger struct {
	state

	exporter *exporter // only in a generator of a distributed run
	importer *importer // only in its coordinator

	sharedTopics bool
	groups       []Group
	byGroup      [][]int // indices of each group's subscribers

	topics    map[string]*topicRings
	ringShift int

	brokerNames atomic.Pointer[[]string] // lock-free copy of state.brokers
	now         atomic.Int64             // Unix nanoseconds of the last tick
	eventMu     sync.Mutex               // serializes events
}

// New returns an empty ledger.
func New(c Config) *Ledger {
	l := &Ledger{sharedTopics: c.SharedTopics, groups: c.Groups, state: state{run: c.Run}}
	switch {
	case c.Journal:
		l.exporter = &exporter{now: c.Now, generators: max(1, c.Generators)}
	case c.Generators > 0:
		l.importer = &importer{reportedUntil: make([]int64, c.Generators), onReplay: c.OnReplay}
	}
	l.brokerNames.Store(new([]string))
	l.topics, l.ringShift = map[string]*topicRings{}, ringShift(c.Queues)
	for i := range c.Groups {
		l.addSubscribers(&c.Groups[i], c.OnExpected)
	}
	for n := range c.Producers {
		l.addAccount(n, &c.Producers[n], c)
	}
	return l
}

func (l *Ledger) addSubscribers(g *Group, onExpected func(int, int64, bool)) {
	var subscribers []int
	for m := range max(1, g.Members) {
		v := &subscriber{
			groupName: g.Name, topic: g.Topic, member: -1, filterUnknown: g.SQL != "" && g.Match == nil,
			index: len(l.subscribers), group: len(l.byGroup), onExpected: onExpected, match: g.Match,
			invisibleTime: g.InvisibleTime,
		}
		if g.Members > 0 {
			v.member = int64(m)
		} else if g.InvisibleTime > 0 {
			v.member = popMember
		}
		if g.SQL == "" {
			v.filter = workloads.SelectedTags(g.Tags)
		}
		v.contiguous = g.SQL == "" && v.filter == nil && g.InvisibleTime == 0 && !g.MaySkip
		v.name = v.displayName()
		subscribers = append(subscribers, v.index)
		l.subscribers = append(l.subscribers, v)
	}
	l.byGroup = append(l.byGroup, subscribers)
}

func (l *Ledger) addAccount(number int, p *Producer, c Config) {
	n := len(c.Producers)
	a := &account{
		producer: int64(number), sendsKnown: c.Generators == 0, topic: l.ringsOf(p.Topic),
		locations: newLocationTable(max(64, recentLocations/n), max(1024, maxLocations/n)),
	}
	early := newLocationTable(max(4, earlyLocations/n), maxLocations)
	if l.importer != nil { // half of all deliveries are imported before their results
		early = a.locations
	}
	for g, subscribers := range l.byGroup {
		for _, i := range subscribers {
			v := l.subscribers[i]
			if c.Groups[g].Topic != p.Topic {
				a.subIndex = append(a.subIndex, -1)
				continue
			}
			a.subIndex = append(a.subIndex, len(a.subs))
			a.subs = append(a.subs, subscription{
				subscriberIndex: int64(i), subscriber: v, filterUnknown: v.filterUnknown, highest: -1,
				early: early,
			})
			a.filtered = a.filtered || v.filter != nil || v.match != nil
			if perKey := v.messagesPerKey(p); c.Ordered && !p.Unordered && perKey != 1 {
				a.subs[len(a.subs)-1].order = newKeyOrder(perKey)
			}
		}
	}
	l.accounts = append(l.accounts, a)
}

// MarkShared records that a group, which does not broadcast, had members outside the run. They may have received any
// message, so none counts as lost or skipped. Call it after the last delivery.
func (l *Ledger) MarkShared(group int) {
	v := l.subscribers[l.byGroup[group][0]]
	v.Lock()
	defer v.Unlock()
	v.member, v.contiguous = popMember, false
}

func (v *subscriber) wants(tag string, properties []driver.Property) bool {
	if v.match != nil {
		return v.match(tag, properties)
	}
	return v.filter.matches(tag)
}

// messagesPerKey returns how many messages of a key the subscriber receives, or 0 if unknown.
func (v *subscriber) messagesPerKey(p *Producer) int {
	switch {
	case p.MessagesPerKey == 1:
		return 1
	case v.filterUnknown || v.match != nil:
		return 0
	case v.filter == nil:
		return p.MessagesPerKey
	}
	n := 0
	for _, tag := range p.Steps {
		if v.filter.matches(tag) {
			n++
		}
	}
	return n
}

// RecordSend records that a message or batch is about to be passed to the driver.
func (l *Ledger) RecordSend(m *driver.Message) {
	a := l.accounts[m.Producer]
	n := int64(m.Messages())
	a.recordSend(m.Sequence, n)
	if a.filtered {
		l.applyFilters(a, m, n)
	}
}

// applyFilters records which subscribers should not receive the messages of m.
func (l *Ledger) applyFilters(a *account, m *driver.Message, n int64) {
	a.Lock()
	defer a.Unlock()
	for k := range a.subs {
		for i := range n {
			switch {
			case a.wants(k, m, i):
			case l.exporter != nil:
				a.subs[k].journalFiltered(m.Sequence + i)
			default:
				a.filterOut(k, m.Sequence+i)
			}
		}
	}
}

// expects reports whether subscription k should receive message i of m, using what applyFilters recorded. It
// must not read the properties, whose memory may have been reused.
func (a *account) expects(k int, m *driver.Message, i int64) bool {
	if a.subs[k].subscriber.match != nil {
		return !a.subs[k].filtered.Has(m.Sequence + i)
	}
	return a.wants(k, m, i)
}

func (a *account) wants(k int, m *driver.Message, i int64) bool {
	if len(m.Batch) > 0 {
		return a.subs[k].subscriber.wants(m.Batch[i].Tag, m.Batch[i].Properties)
	}
	return a.subs[k].subscriber.wants(m.Tag, m.Properties)
}

// filterOut records that subscription k should not receive a message. SQL exclusions go into a set of their
// own, because the tag does not show them later.
func (a *account) filterOut(k int, seq int64) {
	v := &a.subs[k]
	v.seen.Add(seq)
	a.subs[k].highest = max(a.subs[k].highest, seq)
	if a.subs[k].subscriber.match != nil {
		v.filtered.Add(seq)
	}
}

// outcome is what became of a send.
type outcome uint8

const (
	outcomeAcked outcome = iota
	outcomeRolledBack
	outcomeUnknown
	outcomeFailed
)

// sendResult is the result of sending one message.
type sendResult struct {
	sequence int64
	intended int64 // Unix nanoseconds
	at       location
	outcome  outcome
	delayed  bool
}

// RecordResult records the result of sending a message or a batch. It returns how many
// deliveries are expected: one for each group, and for each member of a broadcast group.
func (l *Ledger) RecordResult(m *driver.Message, r *driver.Result) (expected int) {
	s := sendResult{sequence: m.Sequence, intended: m.Intended.UnixNano(), at: noLocation, delayed: m.IsDelayed()}
	switch broker := l.brokerIndex(r.Broker); {
	case r.Outcome == driver.Acked && m.RollsBack():
		s.outcome = outcomeRolledBack
	case r.Outcome == driver.Acked:
		s.at = location{Offset: r.Offset, Broker: broker, Queue: r.Queue}
	case r.Outcome.Unknown():
		s.outcome = outcomeUnknown
	default:
		s.outcome = outcomeFailed
	}
	a := l.accounts[m.Producer]
	a.Lock()
	for i := range int64(m.Messages()) {
		expects := func(k int) bool { return !a.filtered || a.expects(k, m, i) }
		if a.messagesWith(s.outcome).Add(s.sequence) {
			if l.exporter != nil {
				a.results = append(a.results, s)
			} else {
				l.applyResult(a, &s, expects)
			}
			for k := range a.subs {
				if v := &a.subs[k]; s.outcome == outcomeAcked && !v.filterUnknown && expects(k) {
					expected++
					v.notifyExpected(s.intended, s.delayed)
				}
			}
		}
		s.sequence++
		s.at.Offset += boolToInt(s.at.Offset >= 0)
	}
	a.Unlock()
	return expected
}

func (a *account) messagesWith(o outcome) *SequenceSet {
	switch o {
	case outcomeAcked:
		return &a.acked
	case outcomeRolledBack:
		return &a.rolledBack
	case outcomeUnknown:
		return &a.unknown
	}
	return &a.failed
}

// applyResult compares a new result with the deliveries so far. expects reports whether subscription k should
// receive the message. The caller holds a's lock.
func (l *Ledger) applyResult(a *account, s *sendResult, expects func(k int) bool) {
	switch s.outcome {
	case outcomeAcked:
		if s.at.Offset >= 0 {
			l.checkConflict(a, s.sequence, s.at, "", false)
		}
		a.recordAck(s, expects)
	case outcomeRolledBack:
		if k := a.recordUnexpected(s, expects, &a.visible); k >= 0 {
			l.addViolation(a.subs[k].subscriber.messageViolation(results.KindVisible, int(a.producer), s.sequence))
		}
	case outcomeUnknown:
		a.recordUnexpected(s, expects, &a.unknownReceived)
	case outcomeFailed:
		a.recordUnexpected(s, expects, &a.failedReceived)
	}
	if s.sequence < a.earlyUntil && a.tracksLocation(s.sequence) {
		l.compareEarlyDeliveries(a, s.sequence, s.at)
	}
}

func (a *account) recordAck(s *sendResult, expects func(k int) bool) {
	missing, subscribed := false, false
	for k := range a.subs {
		if a.filtered && !expects(k) {
			continue
		}
		if subscribed = true; a.subs[k].filterUnknown {
			continue
		}
		a.subs[k].expected++
		if a.isMissing(k, s.sequence) {
			a.outstanding++
			missing = true
		}
	}
	a.unchecked += boolToInt(!subscribed)
	if missing && a.tracksLocation(s.sequence) {
		a.locations.Put(s.sequence, s.at)
	}
}

func (v *subscription) notifyExpected(intended int64, delayed bool) {
	if v.subscriber.onExpected != nil && !v.filterUnknown {
		v.subscriber.onExpected(v.subscriber.group, intended, delayed)
	}
}

func (a *account) isMissing(k int, seq int64) bool {
	return seq > a.subs[k].highest || !a.subs[k].seen.Has(seq)
}

// recordUnexpected accounts for a failed, unknown or rolled back message. If a subscriber has already received
// it, it increments received and returns the index of that subscription; otherwise it returns -1.
func (a *account) recordUnexpected(s *sendResult, expects func(k int) bool, received *int64) int {
	first := -1
	for k := range a.subs {
		if !a.subs[k].seen.Has(s.sequence) || !expects(k) { // seen includes filtered messages
			continue
		}
		a.subs[k].notifyExpected(s.intended, s.delayed)
		if a.stored.Add(s.sequence) {
			*received++
			first = k
		}
	}
	return first
}

func (l *Ledger) brokerIndex(name string) int32 {
	if all := *l.brokerNames.Load(); len(all) > 0 && all[0] == name {
		return 0
	}
	return l.addBroker(name)
}

func (l *Ledger) addBroker(name string) int32 {
	if i := slices.Index(*l.brokerNames.Load(), name); i >= 0 {
		return int32(i)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.brokers
	if i := slices.Index(all, name); i >= 0 {
		return int32(i)
	}
	if len(all) >= maxBrokers {
		return int32(len(all) - 1)
	}
	all = append(all[:len(all):len(all)], strings.Clone(name))
	l.brokers = all
	l.brokerNames.Store(&all)
	return int32(len(all) - 1)
}

// tagFilter is a TAG subscription expression; nil matches everything.
type tagFilter []string

func (f tagFilter) matches(tag string) bool {
	return f == nil || slices.Contains(f, tag)
}

// SubscriberOf returns the subscriber index of a group member, for RecordDelivery. All members share one,
// unless the group broadcasts.
func (l *Ledger) SubscriberOf(group, member int) int {
	subscribers := l.byGroup[group]
	return subscribers[member%len(subscribers)]
}
