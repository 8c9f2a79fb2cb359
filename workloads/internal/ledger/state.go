package ledger

import (
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// maxOvertaking is how far a consumer may get ahead in a queue while an earlier message is still in progress.
const maxOvertaking = 2000

// state is the part of a ledger that is saved. During an import, mu guards the fields from foreign on.
type state struct {
	interim   bool                                      // a copy that Ledger.Interim has made; not saved
	onSkipped func(group, phase int, mayBeDelayed bool) // see Config

	mu          sync.Mutex
	run         uint64
	savedAt     time.Time // zero if it was never saved
	brokers     []string
	subscribers []*subscriber
	accounts    []*account // by producer number, for all generators

	foreign         int64 // not of this run
	corrupt         int64 // messages with a damaged identity
	misrouted       int64 // deliveries to a group that does not subscribe to the message
	violations      []results.Violation
	violationCounts kindCounts

	offsetsObserved bool              // some acknowledgement or delivery had an offset
	conflicts       []*queueConflicts // of the queues that have any
	readBack        bool              // the topics were read back, so that account.gone and account.unread are known
	readAll         bool              // the read-back has seen every stored message, so that account.disappeared is known
}

// popMember is subscriber.member for a POP group. A message that was popped and not acked is redelivered later, however
// far the group has advanced by then. popMember also marks a group with members outside the run.
const popMember = -2

// displayName returns the group's name, with the member for a broadcast group: "fanout/2".
func (v *subscriber) displayName() string {
	if v.member < 0 {
		return v.groupName
	}
	return fmt.Sprintf("%s/%d", v.groupName, v.member)
}

// redeliveryWindow has the offsets lo < o ≤ hi, which may have been uncommitted at an event, and may therefore be
// delivered once more.
type redeliveryWindow struct {
	event     int64 // see subscriber.event
	lo, hi    int64
	growUntil int64 // Unix nanoseconds until which hi grows; 0 if it is final
	used      SequenceSet
}

// rewind is a reset of one queue. The offsets from ≤ o < to that were delivered before should be delivered again.
type rewind struct {
	event    int64
	from, to int64
	pending  bool // from is not known yet
	// position is the offset that was replayed last, until the next rewind. The highest replayed offset would say too much,
	// because a delivery that was in progress at the rewind, or that comes after the next, looks like a replay.
	position int64
	replayed SequenceSet
	fresh    SequenceSet // first delivered after the rewind, including offsets beyond to
}

func (v *subscription) allowRetry(sequence int64) {
	if !v.retryAllowed.Add(sequence) {
		v.furtherRetries[sequence]++
	}
}

// takeRetry consumes one allowed retry of a message, and reports whether a retry was allowed.
func (v *subscription) takeRetry(sequence int64) bool {
	if v.furtherRetries[sequence] == 0 {
		return v.retryAllowed.Remove(sequence)
	}
	v.furtherRetries[sequence]--
	if v.furtherRetries[sequence] == 0 {
		delete(v.furtherRetries, sequence)
	}
	return true
}

func (a *account) countSent() int64 { return a.nextSequence - a.unsent }

func (s *state) addViolation(v results.Violation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = s.violationCounts.appendTo(s.violations, v)
}

func (s *state) removeViolations(kind string, producer int, sequence int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = slices.DeleteFunc(s.violations, func(v results.Violation) bool {
		return v.Kind == kind && v.Producer == producer && v.Sequence == sequence
	})
	s.violationCounts = nil
}

// kindCounts caches how many violations of each kind a list has; nil: not counted yet.
type kindCounts map[string]int

// appendTo appends v unless the list has MaxViolations of v's kind. The limit is per kind because one failure often
// causes several kinds, and each kind needs examples.
func (c *kindCounts) appendTo(list []results.Violation, v results.Violation) []results.Violation {
	if *c == nil {
		*c = kindCounts{}
		for i := range list {
			(*c)[list[i].Kind]++
		}
	}

	if (*c)[v.Kind] >= results.MaxViolations {
		return list
	}

	(*c)[v.Kind]++
	return append(list, v)
}

// subscriber is a party that should receive each message exactly once: a consumer group, or one member of a broadcast
// group.
type subscriber struct {
	sync.Mutex // held while a queue is added
	groupName  string
	topic      string
	member     int64 // index in a broadcast group; otherwise -1 or popMember
	// filterUnknown means that only the broker can evaluate the filter, so nothing is known to be missing.
	filterUnknown bool
	// contiguous means that every offset of the queues should be received.
	contiguous bool
	// consumedAll means that no lag was left when the run ended.
	consumedAll bool
	// away means that the plan kept the subscriber from consuming when the run ended.
	away        bool
	queues      []*queueState
	consumption consumption // only in a run without producers

	// The fields above are saved in the file. The fields below exist only during a run.

	index      int
	group      int // index of Config.Groups
	name       string
	filter     tagFilter
	match      func(tag string, properties []driver.Property) bool
	queueTable queueTable[queueState]

	invisibleTime time.Duration // see Group
	reviveUntil   int64         // Unix nanoseconds until which messages popped before the last event may be revived

	heldBack heldBack
	waits    waitState
	waitStep int64 // the first due step that Ledger.Waits has not passed

	hasSkipped     bool  // some rewind went forward
	event          int64 // number of the last event
	rebalanceUntil int64 // Unix nanoseconds until which queues may still be reassigned
	pendingRewind  int64 // event of a rewind whose target is not known yet; 0: none
}

// account is the ledger of one producer instance. A sequence number is in at most one of acked, failed, unknown
// and rolledBack.
type account struct {
	producer int64
	// complete means that the ledger has every generator's entries up to the same moment. With several generators,
	// complete is true only after their final entries.
	complete bool
	// nextSequence is one past the last sequence number sent, and gaps counts the unsent numbers below it.
	nextSequence int64
	unsent       int64

	acked, failed, unknown, rolledBack SequenceSet

	receivedUnacked                 SequenceSet // failed, unknown or rolled back messages that some group received
	failedReceived, unknownReceived int64
	visible, corrupt, tooEarly      int64

	// The following sets are subsets of acked.
	unsubscribed SequenceSet // no subscriber is to receive them
	deferred     SequenceSet // delayed and half messages, which reach their topic at a time that the broker chooses
	altered      SequenceSet // counted as corrupt at least once
	gone         SequenceSet // the read-back has proven that they are in no queue
	unread       SequenceSet // the read-back has not found them, but they may still appear

	resent  multiset // once for each time that the client sent a message again
	resends int64

	offsetsCompared         int64
	mismatched, disappeared SequenceSet // see results.Consistency

	locations     locationTable
	subscriptions []subscription // one for each subscriber of the producer's topic

	// The fields above are saved in the file. The fields below exist only during a run.

	subscriptionIndex []int // by subscriber: index of subs, or -1
	hasFilter         bool  // some subscriber has a filter
	pendingRetries    int64 // messages that a handler failed, and that are neither retried nor dead

	transactional bool        // see Producer
	ackedBy       SequenceSet // the indices of the brokers that have acknowledged a message; only for Config.SharedTopics
	// maxSpan bounds the messages in flight: message n+maxSpan was sent after message n had been acknowledged.
	maxSpan int64
	// lastUnsubscribedStep is when the last message without a subscriber is due, as in heldBack, or 0.
	lastUnsubscribedStep int64

	hasDelayed bool            // some message was delayed
	byPhase    []SequenceSet   // the messages that were sent
	generator  *generatorState // nil until a send is reported
	rings      *topicRings
	// receivedByAny has the received messages below maxTracked. The set is maintained only if filtered is set, because
	// seen then includes messages that were not received.
	receivedByAny SequenceSet
}

// subscription is what one subscriber received from one producer.
type subscription struct {
	subscriberIndex int64 // index of state.subscribers
	// seen has the messages that were received or filtered out.
	seen           SequenceSet
	filteredOut    SequenceSet // subset of seen: excluded by the filter
	retryAllowed   SequenceSet // the handler failed, so one retry may arrive
	pendingRetries SequenceSet // the handler failed, and nothing has arrived since
	dead           SequenceSet // found in the dead letter queue
	copies         multiset    // repeats that count as duplicates unless account.resent explains them

	expected, received, unacknowledged, duplicated, outOfOrder, retried int64

	// The fields above are saved in the file. The fields below exist only during a run.

	account       *account
	subscriber    *subscriber
	filterUnknown bool      // copy of subscriber.filterUnknown
	order         *keyOrder // nil: not checked
	highest       int64     // maximum of seen
	marksIndex    int       // index of worker.marks, if that element refers back to this subscription

	outstanding    int64                        // expected deliveries that have not arrived
	awaitingResult map[int64]unresolvedDelivery // by sequence number
	undecided      map[int64]int64              // the due steps of the outstanding half messages, by sequence number
	sentAtRewind   *int64                       // account.next at the last rewind; the rewind cannot have skipped later messages
	excused        SequenceSet                  // outstanding, but skipped by a rewind
	unverified     SequenceSet                  // counted as received, but the checks of a first delivery wait for the watermark

	lastAcked []int64 // by broker: the last message of this round that is to be sampled, or -1; see waits.go

	furtherRetries      map[int64]int // how often the handler failed again before the first retry arrived
	allowedRedeliveries SequenceSet   // POP messages revived after the event that ends at allowedUntil
	allowedUntil        int64
}

// queueState is what a subscriber received from one queue.
type queueState struct {
	sync.Mutex
	broker   string
	id       int64
	isRetry  bool        // a queue of the group's retry topic
	received SequenceSet // offsets
	highest  int64       // maximum of received; -1 if it is empty
	skipped  SequenceSet // offsets skipped by a forward rewind

	uncommittedFrom, storedUntil int64 // offsets from Ledger.SetPositions; not saved

	foreign              SequenceSet // offsets of foreign or unidentifiable messages, which are not in received
	fetchGaps            SequenceSet // offsets that a member passed over while fetching
	minOffset, maxOffset int64       // the broker had minOffset ≤ o < maxOffset at the end; 0: not known
	fetchOrderKnown      bool        // the driver reported the order of fetching
	backwardSteps        int64

	windows []redeliveryWindow
	rewinds []rewind

	replayed, redelivered int64
	duplicated            int64 // repeats during a rewind that turned out to have no cause
	notReplayed           int64 // count for the rewinds that were dropped from the list

	// The fields above are saved in the file. The fields below exist only during a run.

	position        int64 // highest offset received since the last rewind, or -1
	checkpoints     [maxCheckpoints]checkpoint
	checkpointCount int // total taken so far
	growing         int // number of windows that still grow
	// resetBy is the event that last moved position backwards, or 0.
	resetBy int64
}

// messageViolation returns a violation about a message whose location is not known.
func (v *subscriber) messageViolation(kind string, producer int, seq int64) results.Violation {
	return newViolation(kind, v.displayName(), results.Observation{Producer: producer, Sequence: seq, Queue: -1, Offset: -1})
}

// offsetViolation returns a violation about an offset whose message is not known.
func (v *subscriber) offsetViolation(kind string, q *queueState, offset int64) results.Violation {
	out := v.messageViolation(kind, -1, -1)
	out.Broker = q.broker
	out.Queue = int(q.id)
	out.Offset = offset
	out.Retry = q.isRetry
	return out
}

// location is where a message is stored. Broker is an index of state.brokers.
type location struct {
	Offset        int64
	Broker, Queue int32
}

// locationTable maps sequence numbers to locations. The latest entries are in a direct-mapped table. Evicted entries
// move to a bounded map, and are forgotten when the map is full. A locationTable is not safe for concurrent use.
type locationTable struct {
	table       []locationSlot // indexed by rank in the sample, modulo its length; allocated on first use
	slots       int
	sample      sample
	overflow    map[int64]location
	maxOverflow int
}

type locationSlot struct {
	sequence int64 // plus one; 0: empty
	location location
}

func newLocationTable(slots, maxOverflow int) locationTable {
	return locationTable{slots: 1 << bits.Len(uint(max(1, slots)-1)), maxOverflow: maxOverflow}
}

// reserve makes room for the locations of n messages, which are stored until their deliveries arrive in the same round
// or the next. It drops the locations that are no longer in the sample.
func (p *locationTable) reserve(n int64, s sample) {
	slots := int(min(2*n>>s, maxEntryCount))
	if slots <= p.slots && s == p.sample {
		return
	}

	old := *p
	*p = newLocationTable(max(slots, p.slots), p.maxOverflow)
	p.sample = s

	for sequence, at := range old.All() {
		if s.has(sequence) {
			p.Put(sequence, at)
		}
	}
}

func (p *locationTable) Put(sequence int64, at location) {
	if p.table == nil {
		p.table = make([]locationSlot, max(1, p.slots))
	}
	s := &p.table[p.sample.rank(sequence)&(len(p.table)-1)]
	if s.sequence > 0 && s.sequence != sequence+1 {
		p.putOverflow(s.sequence-1, s.location)
	}
	*s = locationSlot{sequence + 1, at}
}

func (p *locationTable) putOverflow(sequence int64, at location) {
	if len(p.overflow) >= p.maxOverflow {
		return
	}
	if p.overflow == nil {
		p.overflow = map[int64]location{}
	}
	p.overflow[sequence] = at
}

// Take is Get, and also removes the entry.
func (p *locationTable) Take(sequence int64) (at location, ok bool) {
	if p.table == nil {
		return at, false
	}
	if s := &p.table[p.sample.rank(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
		s.sequence = 0
		return s.location, true
	}
	if len(p.overflow) == 0 {
		return at, false
	}

	at, ok = p.overflow[sequence]
	delete(p.overflow, sequence)
	return at, ok
}

func (p *locationTable) Get(sequence int64) (at location, ok bool) {
	if len(p.table) > 0 {
		if s := &p.table[p.sample.rank(sequence)&(len(p.table)-1)]; s.sequence == sequence+1 {
			return s.location, true
		}
	}
	at, ok = p.overflow[sequence]
	return at, ok
}

// All yields the entries in no particular order.
func (p *locationTable) All() iter.Seq2[int64, location] {
	return func(yield func(int64, location) bool) {
		for _, s := range p.table {
			if s.sequence > 0 && !yield(s.sequence-1, s.location) {
				return
			}
		}

		for sequence, at := range p.overflow {
			if !yield(sequence, at) {
				return
			}
		}
	}
}
