package ledger

import (
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// maxBrokers bounds the number of broker names, so that faulty responses cannot exhaust memory.
const maxBrokers = 1 << 10

// Config describes the producers and consumer groups of a run.
type Config struct {
	Run       uint64
	Producers []Producer // by producer number, for all generators; if empty, see consumeonly.go
	Groups    []Group
	Ordered   bool // check per-key order
	Queues    int  // number of queues on one broker, over all topics; sizes the offset rings

	// TopicNames has, for each topic of Producers and Groups, its names on the target by their index.
	TopicNames map[string][]string
	// SharedTopics has the topics to which other applications send too. Their messages are counted, but are not
	// violations.
	SharedTopics []string

	// TracesLosses enables Ledger.ListLosses.
	TracesLosses bool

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
	// OnProcessed is called exactly once for each message that a subscriber has processed; see Journal.RecordProcessed.
	OnProcessed func(Processed)
	// OnReplay is called for each replayed message, with the time at which the message was received (Unix nanoseconds).
	OnReplay func(group int, at int64)
	// OnExpected is called for each delivery that a group should get. The sender's Journal calls OnExpected for
	// acknowledged messages. The Ledger calls OnExpected for received messages whose send was not acknowledged, or will
	// never have a result.
	OnExpected func(group, phase int, delayed bool)
	// OnSkipped is called by Finish for each message that counts as skipped.
	OnSkipped func(group, phase int, mayBeDelayed bool)
	// IsOpenRequest reports whether a request may yet be listed for its results, so that its notes are needed. hash is the
	// payload.KeyHash of the value in Journal.RecordRequest. Only Import calls it, and only for requests of earlier rounds.
	IsOpenRequest func(group int, hash uint64) bool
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
	// SendsTimers means that the producer's delayed messages are timer messages, and have no delay level.
	SendsTimers bool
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
	// RetryDelay returns how long a broker holds a message back whose handler has failed a number of times. Only
	// Config.TracesLosses needs it.
	RetryDelay func(failures int) time.Duration
	// MaxReconsume is how often a message may be retried before it becomes a dead letter, or 0 if that is not checked.
	MaxReconsume int
	// Orderly means that the members retry a message in place.
	Orderly bool
	// MaySkip means that the group may legitimately skip offsets although it neither filters nor pops.
	MaySkip bool
	// TimesProcessing means that the group's members call Journal.RecordProcessed.
	TimesProcessing bool
}

// Ledger is the live ledger of a run. It is safe for concurrent use.
//
// Only one exported method runs at a time. Import may divide its work among several workers, which share it as follows:
//
//   - An account and its subscriptions belong to one stripe, and a stripe to one worker, so they need no lock.
//   - Subscribers, queues, rings and the totals of the state are shared by all producers, and each has a lock. These locks
//     are taken in this order: subscriber or queueState, topicRings, state.
type Ledger struct {
	callMu sync.Mutex // serializes the exported methods
	state
	importer

	config  Config
	byGroup [][]int // indices of each group's subscribers

	topics    map[string]*topicRings
	ringShift int

	noteStore       noteStore
	finalViolations []results.Violation // of the last Finish

	now int64 // Unix nanoseconds of the last tick or event

	releasesRotatedAt time.Time // see rotateReleases
	faults            int       // planned or suspected, so far
	openFaults        int       // see BeginFault
	openCrashes       int       // among openFaults
	cleanFaultEnd     int64     // Unix nanoseconds at which the last fault ended that was no crash, or 0
}

// New returns an empty ledger.
func New(config Config) *Ledger {
	l := &Ledger{
		config:    config,
		state:     state{run: config.Run, onSkipped: config.OnSkipped},
		topics:    map[string]*topicRings{},
		ringShift: ringShift(config.Queues),
	}

	l.generators = make([]generatorState, config.Generators)
	l.round = make([]*Entries, config.Generators)
	l.held = make([][]receipt, countStripes(&config))

	l.workers = make([]worker, countStripes(&config))
	for i := range l.workers {
		l.workers[i].Ledger = l
		l.workers[i].firstDelivery.Worker = i
	}

	if config.TracesLosses {
		l.suspects = &suspects{reused: map[queueOffset]uint64{}}
	}

	l.subscribers, l.byGroup = newSubscribers(config.Groups)
	for i := range config.Producers {
		l.addAccount(&config.Producers[i])
	}

	if l.consumesOnly() {
		for _, subscriber := range l.subscribers {
			subscriber.contiguous = false
			subscriber.consumption = consumption{gaps: -1, senders: map[int64]*sender{}}
		}
	}

	return l
}

// addAccount adds the account of the next producer, with a subscription for each subscriber of its topic.
func (l *Ledger) addAccount(producer *Producer) {
	producers := len(l.config.Producers)
	account := &account{
		producer:      int64(len(l.accounts)),
		complete:      len(l.generators) == 1,
		rings:         l.ringsOf(producer.Topic),
		locations:     newLocationTable(max(64, recentLocations/producers), max(1024, maxLocations/producers)),
		transactional: producer.Transactional,
	}
	if l.config.TracesLosses {
		account.dates = &dates{byBroker: map[int32]*SequenceSet{}, byDue: map[int64]*SequenceSet{}}
	}

	for _, subscriber := range l.subscribers {
		if subscriber.topic != producer.Topic {
			account.subscriptionIndex = append(account.subscriptionIndex, -1)
			continue
		}

		subscription := newSubscription(account, subscriber)

		// A key with a single message has no order.
		perKey := subscriber.messagesPerKey(producer)
		if l.config.Ordered && !producer.Unordered && perKey != 1 {
			subscription.order = newKeyOrder(perKey)
		}

		account.subscriptionIndex = append(account.subscriptionIndex, len(account.subscriptions))
		account.subscriptions = append(account.subscriptions, subscription)
		account.hasFilter = account.hasFilter || subscriber.hasFilter()
	}

	l.accounts = append(l.accounts, account)
}

// subscriptionOf returns what a subscriber received from a producer, or nil if the producer or the subscriber is
// unknown, or their topics differ.
func (l *Ledger) subscriptionOf(producer, subscriber int) *subscription {
	if !isIndex(producer, l.accounts) || !isIndex(subscriber, l.subscribers) {
		return nil
	}

	account := l.accounts[producer]
	if i := account.subscriptionIndex[subscriber]; i >= 0 {
		return &account.subscriptions[i]
	}
	return nil
}

// isIndex reports whether i is a valid index of list.
func isIndex[T any](i int, list []T) bool { return uint(i) < uint(len(list)) }

// forEachSubscriber calls visit for every subscriber of a group.
func (l *Ledger) forEachSubscriber(group int, visit func(*subscriber)) {
	for _, i := range l.byGroup[group] {
		visit(l.subscribers[i])
	}
}

// forEachSubscription calls visit for every subscription of a group.
func (l *Ledger) forEachSubscription(group int, visit func(*subscription)) {
	for _, subscriber := range l.byGroup[group] {
		for producer := range l.accounts {
			if subscription := l.subscriptionOf(producer, subscriber); subscription != nil {
				visit(subscription)
			}
		}
	}
}

// forEachQueue calls visit for every queue of every subscriber of a group.
func (l *Ledger) forEachQueue(group int, visit func(*subscriber, *queueState)) {
	l.forEachSubscriber(group, func(subscriber *subscriber) {
		for queue := range subscriber.queueTable.all {
			visit(subscriber, queue)
		}
	})
}

// MarkShared records that a non-broadcast group had members outside the run. These members may have received any
// message, so a message counts as lost for the group only if it is gone from its topic, and no offset counts as skipped.
// Call MarkShared after the last delivery.
func (l *Ledger) MarkShared(group int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	subscriber := l.subscribers[l.byGroup[group][0]]
	subscriber.hasNoPosition = true
	subscriber.contiguous = false
	subscriber.consumption.mayHaveGaps = true
	l.forEachSubscription(group, func(subscription *subscription) { subscription.passed = SequenceSet{} })
}

// MarkAway records that the plan kept a group from consuming when the run ended. The messages that the group has not
// received are then left as planned, provided that the read-back has found them.
func (l *Ledger) MarkAway(group int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.forEachSubscriber(group, func(subscriber *subscriber) { subscriber.away = true })
}

// internBroker returns the index of name in names, and appends name first if it is new. Once the list has maxBrokers
// names, new names share the last index.
func internBroker(names *[]string, name string) int32 {
	if i := slices.Index(*names, name); i >= 0 {
		return int32(i)
	}

	if len(*names) < maxBrokers {
		// The name may share its memory with a frame that the driver reuses.
		*names = append(*names, strings.Clone(name))
	}
	return int32(len(*names) - 1)
}
