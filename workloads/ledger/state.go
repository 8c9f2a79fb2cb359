package ledger

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// maxOvertaking is how many messages a consumer may be ahead in a queue while it still
// works on an earlier one.
const maxOvertaking = 2000

// state is the full state of a ledger: of a live run, in the file of a run, or merged
// from several generators. Its parts have locks of their own, so that callers can change
// them while others read. Lock queues first, then accounts, then the state itself.
type state struct {
	mu          sync.Mutex
	run         uint64
	savedAt     time.Time // when the file was written; zero for one in memory
	brokers     []string
	subscribers []*subscriber
	accounts    []*account // of every producer of the run, by number

	foreign         int64 // not of this run
	corrupt         int64 // those whose producer nobody can tell
	violations      []results.Violation
	violationCounts kindCounts // of Violations

	offsetsObserved bool              // some acknowledgement or delivery had an offset
	conflicts       []*queueConflicts // of the queues that have any
	readBack        bool              // the topics were searched for every received message
}

// popMember is the Member of a group that pops. What one of its members popped and did not acknowledge
// comes again after a while, however far the others are in the queue by then.
const popMember = -2

// displayName returns the group, and the member of one that broadcasts: "fanout/2".
func (v *subscriber) displayName() string {
	if v.member < 0 {
		return v.groupName
	}
	return fmt.Sprintf("%s/%d", v.groupName, v.member)
}

// redeliveryWindow holds the offsets Lo < o ≤ Hi which may be delivered once more,
// because something happened while they were perhaps not committed.
type redeliveryWindow struct {
	event     int64 // number of the event, of those of the view
	lo, hi    int64
	growUntil int64 // Unix nanoseconds until which Hi grows; 0: it does not
	used      SequenceSet
	// before are the offsets after Lo that had been delivered before the event. They are
	// kept if other generators have consumers too, to tell what those got later.
	before SequenceSet

	blocked SequenceSet // while merging: both had been delivered before the event
}

// rewind is a rewind of one queue to From. Offsets From ≤ o < To that had been
// delivered before are to be delivered again.
type rewind struct {
	event    int64
	from, to int64
	pending  bool        // From is not known yet
	replayed SequenceSet // delivered once more
	fresh    SequenceSet // delivered for the first time since, including those after To

	blocked SequenceSet // while merging: both had been delivered before
}

// allowRetry notes that the handler failed a message, so that it may come again.
func (v *subscription) allowRetry(sequence int64) {
	if !v.retryAllowed.Add(sequence) {
		v.secondRetryAllowed.Add(sequence)
	}
}

// takeRetry reports whether a retry of the message was expected, and marks it as received.
func (v *subscription) takeRetry(sequence int64) bool {
	return v.secondRetryAllowed.Remove(sequence) || v.retryAllowed.Remove(sequence)
}

// recordSend notes that the n messages from sequence on are about to be sent. It
// takes the lock only when they do not follow the one before.
func (a *account) recordSend(sequence, n int64) {
	if a.next.CompareAndSwap(sequence, sequence+n) {
		return
	}
	a.Lock()
	defer a.Unlock()
	for {
		next := a.next.Load()
		if a.next.CompareAndSwap(next, max(next, sequence+n)) {
			a.gaps += max(next, sequence+n) - next - n
			return
		}
	}
}

// sent returns how many messages were sent.
func (a *account) sent() int64 { return a.next.Load() - a.gaps }

// addViolation records a violation, if there is room for one more.
func (s *state) addViolation(v results.Violation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = s.violationCounts.appendTo(s.violations, v)
}

// removeViolations removes the violations of one kind that name a message.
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

// appendTo appends v unless the list has MaxViolations of its kind. The limit is per kind
// because one failure often causes several kinds, and each needs its examples.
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

// subscriber is a consumer group, or one member of a broadcast group: whoever should receive each
// message once.
type subscriber struct {
	sync.Mutex // of the list of queues
	groupName  string
	topic      string
	member     int64 // -1 for a whole group, or Popping
	// filterUnknown says that it is unknown what the view is to receive, because the broker
	// filters by an expression that is not evaluated here.
	filterUnknown bool
	// contiguous says that the view should receive every offset of its queues.
	contiguous bool
	// consumedAll says that the view had consumed all messages when the run ended.
	consumedAll bool
	queues      []*queueState

	replayed, redelivered, duplicated int64 // found by merging
	explained                         int64 // of its accounts' Deferred: what merging found the cause of

	// The fields above are saved in the file; those below exist only during a run.

	index      int
	group      int // index of Config.Groups
	name       string
	filter     tagFilter
	match      func(tag string, properties []driver.Property) bool
	queueTable atomic.Pointer[[][]*queueState] // by broker and twice the queue's number, plus 1 for retry topics

	onExpected func(group int, intended int64, delayed bool) // see Config

	invisibleTime time.Duration // as Group.Held
	reviveUntil   atomic.Int64  // Unix nanoseconds until which messages that were held at the last event may come again

	// written under ledger.events and view's lock
	event          int64 // number of the last event
	rebalanceUntil int64 // Unix nanoseconds until which queues may still change hands
	pendingRewind  int64 // number of a rewind whose target offset is not known yet; 0: none
}

// account is the ledger of one producer instance.
type account struct {
	sync.Mutex
	producer int64
	local    bool // its messages were sent here, so that Next is known
	// next is one past the last sequence number sent. Gaps are the numbers below
	// that were not sent. Next alone is not under the lock.
	next atomic.Int64
	gaps int64

	acked, failed, unknown, rolledBack SequenceSet

	stored                          SequenceSet // of Failed, Unknown and rolledBack: received by some group
	failedReceived, unknownReceived int64
	visible, corrupt, early         int64

	offsetsCompared         int64
	mismatched, disappeared SequenceSet // see Consistency

	locations locationTable
	subs      []subscription // of the views that read the producer's topic

	// The fields above are saved in the file; those below exist only during a run.

	subIndex       []int // by view: index of Views, or -1
	filtered       bool  // some view does not receive everything
	outstanding    int64 // acked and expected, not yet received, summed over views
	pendingRetries int64 // messages that the handler failed, and that have not come again

	topic      *topicRings
	earlyUntil int64 // no view's early has this message or a later one
	// readFiltered has the messages below MaxReadBack that some view received. It is kept only if
	// filtered is set, because Seen then has other messages too.
	readFiltered SequenceSet
}

// subscription is a results.subscription and what the ledger needs to keep it.
type subscription struct {
	subscriberIndex int64 // index of state.Views
	// seen are the messages received, and those not to be received by their tag.
	seen               SequenceSet
	filtered           SequenceSet // of Seen: not to be received, by an expression
	retryAllowed       SequenceSet // the handler failed them, and the retry may come
	secondRetryAllowed SequenceSet // of those: it failed them again before the retry came, which brings another
	pendingRetries     SequenceSet // of those: nothing came since
	firstSeenAsRetry   SequenceSet // came first as a retry: other generators' members had failed them
	dead               SequenceSet // found in the dead letter queue

	expected, received, duplicated, outOfOrder, retried int64
	// deferred are second deliveries from a place that is new here, where other
	// generators have consumers too: only they may know the cause. Without it, they
	// are duplicates.
	deferred int64

	// The fields above are saved in the file; those below exist only during a run.

	subscriber    *subscriber
	filterUnknown bool      // as view.Open
	order         *keyOrder // nil: not checked
	highest       int64     // sequence number in subscription.Seen

	early locationTable // where messages were received whose send has no result yet

	allowedRedeliveries SequenceSet // messages that came again by the retry topic because of the event that ends at excuse
	allowedUntil        int64
}

// queueState is what a view received from one queue.
type queueState struct {
	sync.Mutex
	broker   string
	id       int64
	retry    bool        // a queue of the group's retry topic
	received SequenceSet // offsets that were delivered
	highest  int64       // of them; -1 none
	skipped  SequenceSet // offsets that a rewind forward left out

	foreign              SequenceSet // offsets that were delivered and are not in Got: foreign or unidentifiable messages
	fetchGaps            SequenceSet // offsets that a member passed over while fetching
	minOffset, maxOffset int64       // the broker had minOffset ≤ o < maxOffset at the end; 0: not known
	fetchOrderKnown      bool        // the driver reported the order of fetching
	backwardSteps        int64

	windows []redeliveryWindow
	rewinds []rewind

	replayed, redelivered int64
	duplicated            int64 // second deliveries that turned out to have no cause
	notReplayed           int64 // of rewinds that are no longer listed

	// The fields above are saved in the file; those below exist only during a run.

	brokerIndex     int32 // index of state.Brokers
	position        int64 // highest received, since the group was last set back; -1 none
	checkpoints     [maxCheckpoints]checkpoint
	checkpointCount int // marks made so far
	growing         int // windows whose end still grows
	// resetBy is the event that last set the group back in this queue; 0: none did.
	resetBy int64
}
