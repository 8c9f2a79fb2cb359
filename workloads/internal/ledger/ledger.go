// Package ledger accounts for every message of a run: whether the message was acknowledged, and how often and in which
// order each consumer group received it. The package makes the checks of Jepsen's queue checker (jepsen.tests.kafka);
// RocketMQ has no counterpart.
//
// A message is identified by its producer and sequence number (payload.Identity). Each producer has an account, and each
// account has one subscription for each subscriber of its topic. A subscriber is a consumer group, or one member of a
// broadcast group.
//
// Each generator, including the single generator of a local run, records into a Journal. The coordinator takes the
// Entries of all journals in rounds and imports them into the Ledger. Only the Ledger classifies messages.
//
// Invariants:
//   - Memory depends on what is in flight or missing, not on what was sent (SequenceSet). The exception is one bit for each
//     message of a producer that mixes delayed and other messages, or whose messages are only partly subscribed to.
//   - Recording a message does not allocate in the steady state.
//   - A message counts as lost only on evidence, and never because time has passed; see summarizer.isLost.
//   - A first delivery is reported once (Config.OnFirst), and is never retracted.
//   - The counts do not depend on the number of generators, except that several generators compare only a sample of the
//     locations at high rates (maxLocationRate).
package ledger

import (
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

const (
	// maxLocations bounds the acknowledged, undelivered messages whose location is remembered. Further lost
	// messages are still reported, but without a location.
	maxLocations = 1 << 18
	// recentLocations is the total size of the tables that hold the latest locations.
	recentLocations = 1 << 16
	// maxBrokers bounds the number of broker names, so that faulty responses cannot exhaust memory.
	maxBrokers = 1 << 10
)

// Config describes the producers and consumer groups of a run.
type Config struct {
	Run       uint64
	Producers []Producer // by producer number, for all generators; if empty, see consumeonly.go
	Groups    []Group
	Ordered   bool // check per-key order
	Queues    int  // number of queues on one broker, over all topics; sizes the offset rings

	// SharedTopics means that other applications send to the topics too. Their messages are counted, but are not
	// violations.
	SharedTopics bool

	// Generators is the number of journals, at least 1.
	Generators int
	// ClockUncertainty is the maximum difference between the clocks of two generators. Two deliveries to different
	// generators within this time of each other never count as out of order.
	ClockUncertainty time.Duration
	// EarlyTolerance is how long before its due time a delayed message may be delivered without counting as early.
	EarlyTolerance time.Duration

	// The callbacks may be nil. They are called concurrently, in no particular time order, and with locks held, so they
	// must not call the journal or the ledger. The ledger invokes the callbacks from Import, Abandon, BeginRewind and
	// Finish.

	// OnFirst is called exactly once for each delivery that counts as received. d is valid only during the call.
	OnFirst func(d *FirstDelivery)
	// OnReplay is called for each replayed message, with the time at which the message was received (Unix nanoseconds).
	OnReplay func(group int, at int64)
	// OnExpected is called for each delivery that a group should get. The sender's Journal calls OnExpected for
	// acknowledged messages. The Ledger calls OnExpected for received messages whose send was not acknowledged, or will
	// never have a result.
	OnExpected func(group, phase int, delayed bool)
	// OnSkipped is called by Finish for each message that counts as skipped.
	OnSkipped func(group, phase int, mayBeDelayed bool)
}

// FirstDelivery is the first delivery of a message to a subscriber. It is the earliest delivery in the first round that
// contains a delivery of the message.
type FirstDelivery struct {
	Group, Phase int
	Worker       int // in [0, GOMAXPROCS); concurrent calls of Config.OnFirst have different values
	Broker       string
	At           int64 // Unix nanoseconds
	// Latency is At minus the intended time or, if Delayed, minus the due time. Latency is truncated to microseconds,
	// and may be negative.
	Latency  time.Duration
	Delayed  bool
	Untimed  bool // the message has no identity, so Latency is unknown; only in a run without producers
	Bytes    int  // of the body
	Priority uint8
}

// Producer describes one producer instance.
type Producer struct {
	Topic string
	// Transactional means that the producer sends half messages.
	Transactional bool
	// Origin is what deliveries are compared with, beyond their own checksums.
	Origin payload.Origin
	// Unordered exempts the producer's messages from the order check.
	Unordered bool
	// MessagesPerKey is the number of messages after which a key can be forgotten, or 0 if unknown. With 1
	// there is no order to check.
	MessagesPerKey int
	// Steps are the tags of a key's messages in order, if each message is tagged with its step. A group that subscribes
	// to only some of the tags receives fewer messages per key.
	Steps []string
}

// Group describes one consumer group.
type Group struct {
	Name  string
	Topic string
	Tags  string // subscription expression
	// SQL is a filter on properties, used instead of Tags and evaluated with Match. Without Match the ledger cannot know
	// which messages the group should receive and reports no message as lost, but still checks the deliveries.
	SQL   string
	Match func(tag string, properties []driver.Property) bool
	// Members is the size of a broadcast group, each member of which should receive every message; 0 for other groups.
	Members int
	// InvisibleTime is set for a POP group: how long the broker waits for an ack before it redelivers a message.
	InvisibleTime time.Duration
	// MaySkip means that the group may legitimately skip offsets although it neither filters nor pops.
	MaySkip bool
}

// Ledger is the live ledger of a run. It is safe for concurrent use.
type Ledger struct {
	// callMu serializes the exported methods. All other locks only synchronize the workers of one Import, and are taken
	// in this order: subscriber or queueState, topicRings, state.
	callMu sync.Mutex
	state
	importer

	config  Config
	byGroup [][]int // indices of each group's subscribers

	topics    map[string]*topicRings
	ringShift int

	now int64 // Unix nanoseconds of the last tick or event

	waitsKnownUntil time.Time // see Waits
}

// New returns an empty ledger.
func New(c Config) *Ledger {
	l := &Ledger{
		config:    c,
		state:     state{run: c.Run, onSkipped: c.OnSkipped},
		topics:    map[string]*topicRings{},
		ringShift: ringShift(c.Queues),
	}

	l.generators = make([]generatorState, c.Generators)
	l.round = make([]*Entries, c.Generators)
	l.held = make([][]receipt, stripesFor(&c))

	l.workers = make([]worker, stripesFor(&c))
	for i := range l.workers {
		l.workers[i].Ledger = l
		l.workers[i].first.Worker = i
	}

	l.subscribers, l.byGroup = newSubscribers(c.Groups)
	for i := 0; len(c.Producers) == 0 && i < len(l.subscribers); i++ {
		l.subscribers[i].contiguous = false
		l.subscribers[i].consumption = consumption{gaps: -1, senders: map[int64]*sender{}}
	}

	for i := range c.Producers {
		l.addAccount(&c.Producers[i])
	}

	return l
}

func newSubscribers(groups []Group) (all []*subscriber, byGroup [][]int) {
	byGroup = make([][]int, len(groups))
	for i, g := range groups {
		for m := range max(1, g.Members) {
			v := &subscriber{
				groupName:     g.Name,
				topic:         g.Topic,
				member:        -1,
				filterUnknown: g.SQL != "" && g.Match == nil,
				index:         len(all),
				group:         i,
				match:         g.Match,
				invisibleTime: g.InvisibleTime,
				heldBack:      heldBack{byStep: map[int64]int64{}},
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
			all = append(all, v)
			byGroup[i] = append(byGroup[i], v.index)
		}
	}

	return all, byGroup
}

func (l *Ledger) addAccount(p *Producer) {
	n := len(l.config.Producers)
	a := &account{
		producer:      int64(len(l.accounts)),
		complete:      len(l.generators) == 1,
		rings:         l.ringsOf(p.Topic),
		locations:     newLocationTable(max(64, recentLocations/n), max(1024, maxLocations/n)),
		transactional: p.Transactional,
	}

	for i, v := range l.subscribers {
		if v.topic != p.Topic {
			a.subscriptionIndex = append(a.subscriptionIndex, -1)
			continue
		}

		a.subscriptionIndex = append(a.subscriptionIndex, len(a.subscriptions))
		a.subscriptions = append(a.subscriptions, subscription{
			subscriberIndex: int64(i),
			account:         a,
			subscriber:      v,
			filterUnknown:   v.filterUnknown,
			highest:         -1,
			awaitingResult:  map[int64]unresolvedDelivery{},
			undecided:       map[int64]int64{},
			furtherRetries:  map[int64]int{},
		})

		a.hasFilter = a.hasFilter || v.hasFilter()
		if perKey := v.messagesPerKey(p); l.config.Ordered && !p.Unordered && perKey != 1 {
			a.subscriptions[len(a.subscriptions)-1].order = newKeyOrder(perKey)
		}
	}

	l.accounts = append(l.accounts, a)
}

// subscriptionOf returns what a subscriber received from a producer, or nil if the producer or the subscriber is
// unknown, or their topics differ.
func (l *Ledger) subscriptionOf(producer, sub int) *subscription {
	if uint(producer) < uint(len(l.accounts)) && uint(sub) < uint(len(l.subscribers)) {
		if a := l.accounts[producer]; a.subscriptionIndex[sub] >= 0 {
			return &a.subscriptions[a.subscriptionIndex[sub]]
		}
	}
	return nil
}

// forEachSubscription calls f for every subscription of a group.
func (l *Ledger) forEachSubscription(group int, f func(v *subscription)) {
	for _, sub := range l.byGroup[group] {
		for producer := range l.accounts {
			if v := l.subscriptionOf(producer, sub); v != nil {
				f(v)
			}
		}
	}
}

// MarkShared records that a non-broadcast group had members outside the run. These members may have received any
// message, so no message counts as lost or skipped for the group. Call MarkShared after the last delivery.
func (l *Ledger) MarkShared(group int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	v := l.subscribers[l.byGroup[group][0]]
	v.member = popMember
	v.contiguous = false
	v.consumption.unproven = true
}

// MarkAway records that the plan kept a group from consuming when the run ended. The messages that the group has not
// received are then left as planned, provided that the read-back has found them.
func (l *Ledger) MarkAway(group int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for _, sub := range l.byGroup[group] {
		l.subscribers[sub].away = true
	}
}

func (v *subscriber) hasFilter() bool { return v.filter != nil || v.match != nil }

// selectsMessage reports whether the subscriber's filter selects message i of m.
func (v *subscriber) selectsMessage(m *driver.Message, i int) bool {
	tag, properties := m.Tag, m.Properties
	if len(m.Batch) > 0 {
		tag = m.Batch[i].Tag
		properties = m.Batch[i].Properties
	}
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

// internBroker returns the index of name in the list, and appends name first if it is new. Once the list has maxBrokers
// names, new names share the last index.
func internBroker(all *[]string, name string) int32 {
	if i := slices.Index(*all, name); i >= 0 {
		return int32(i)
	}
	if len(*all) < maxBrokers {
		*all = append(*all, strings.Clone(name)) // the name may alias a frame
	}
	return int32(len(*all) - 1)
}

// tagFilter is a TAG subscription expression; nil matches everything.
type tagFilter []string

func (f tagFilter) matches(tag string) bool {
	return f == nil || slices.Contains(f, tag)
}
