package results

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// MaxViolations is how many violations of each kind a ledger names. It counts all of them.
const MaxViolations = 100

// Kinds of violations.
const (
	KindLost         = "lost"
	KindDuplicated   = "duplicated"
	KindOutOfOrder   = "outOfOrder"
	KindCorrupt      = "corrupt"
	KindForeign      = "foreign"
	KindUnsubscribed = "unsubscribed" // ours, but the group did not subscribe to it; counted as foreign
	KindVisible      = "visible"      // rolled back, and received nevertheless
	KindEarly        = "early"        // received before it was due
	KindNotReplayed  = "notReplayed"  // after the offset of a rewind, and not delivered again
)

// Overtaking is how many messages a consumer may be ahead in a queue while it still
// works on an earlier one.
const Overtaking = 2000

// LedgerState is the full state of a ledger: of a live run, in the file of a run, or merged
// from several generators. Its parts have locks of their own, so that callers can change
// them while others read. Lock queues first, then accounts, then the state itself.
type LedgerState struct {
	sync.Mutex
	Run      uint64
	Saved    time.Time // when the file was written; zero for one in memory
	Brokers  []string
	Views    []*LedgerView
	Accounts []*LedgerAccount // of every producer of the run, by number

	Foreign    int64 // not of this run
	Corrupt    int64 // those whose producer nobody can tell
	Violations []Violation
	named      kindCounts // of Violations

	OffsetsObserved bool              // some acknowledgement or delivery had an offset
	Conflicts       []*QueueConflicts // of the queues that have any
	ReadBack        bool              // the topics were searched for every received message
}

// Popping is the Member of a group that pops. What one of its members popped and did not acknowledge
// comes again after a while, however far the others are in the queue by then.
const Popping = -2

// LedgerView is the receiving side of a ledger: one consumer group, or one member of a
// broadcasting group.
type LedgerView struct {
	sync.Mutex // of the list of queues
	Group      string
	Topic      string
	Member     int64 // -1 for a whole group, or Popping
	// Open says that it is unknown what the view is to receive, because the broker
	// filters by an expression that is not evaluated here.
	Open bool
	// Contiguous says that the view should receive every offset of its queues.
	Contiguous bool
	// Consumed says that the view had consumed all messages when the run ended.
	Consumed bool
	Queues   []*LedgerQueue

	Replayed, Redelivered, Duplicated int64 // found by merging
	Explained                         int64 // of its accounts' Deferred: what merging found the cause of
}

// Name returns the group, and the member of one that broadcasts: "fanout/2".
func (v *LedgerView) Name() string {
	if v.Member < 0 {
		return v.Group
	}
	return fmt.Sprintf("%s/%d", v.Group, v.Member)
}

// LedgerQueue is what a view received from one queue.
type LedgerQueue struct {
	sync.Mutex
	Broker  string
	Queue   int64
	Retry   bool        // a queue of the group's retry topic
	Got     SequenceSet // offsets that were delivered
	Highest int64       // of them; -1 none
	Skipped SequenceSet // offsets that a rewind forward left out

	Strangers            SequenceSet // offsets that were delivered and are not in Got: foreign or unidentifiable messages
	Jumped               SequenceSet // offsets that a member passed over while fetching
	MinOffset, MaxOffset int64       // the broker had MinOffset ≤ o < MaxOffset at the end; 0: not known
	FetchOrderKnown      bool        // the driver reported the order of fetching
	BackwardSteps        int64

	Windows []LedgerWindow
	Rewinds []LedgerRewind

	Replayed, Redelivered int64
	Duplicated            int64 // second deliveries that turned out to have no cause
	NotReplayed           int64 // of rewinds that are no longer listed
}

// LedgerWindow holds the offsets Lo < o ≤ Hi which may be delivered once more,
// because something happened while they were perhaps not committed.
type LedgerWindow struct {
	Event  int64 // number of the event, of those of the view
	Lo, Hi int64
	Until  int64 // Unix nanoseconds until which Hi grows; 0: it does not
	Came   SequenceSet
	// Before are the offsets after Lo that had been delivered before the event. They are
	// kept if other generators have consumers too, to tell what those got later.
	Before SequenceSet

	blocked SequenceSet // while merging: both had been delivered before the event
}

// LedgerRewind is a rewind of one queue to From. Offsets From ≤ o < To that had been
// delivered before are to be delivered again.
type LedgerRewind struct {
	Event    int64
	From, To int64
	Pending  bool        // From is not known yet
	Again    SequenceSet // delivered once more
	Fresh    SequenceSet // delivered for the first time since, including those after To

	blocked SequenceSet // while merging: both had been delivered before
}

// LedgerAccount is the ledger of one producer instance. A number is in at most
// one of Acked, Failed, Unknown and RolledBack.
type LedgerAccount struct {
	sync.Mutex
	Number int64
	Own    bool // its messages were sent here, so that Next is known
	// Next is one past the last sequence number sent. Gaps are the numbers below
	// that were not sent. Next alone is not under the lock.
	Next atomic.Int64
	Gaps int64

	Acked, Failed, Unknown, RolledBack SequenceSet

	Stored                          SequenceSet // of Failed, Unknown and RolledBack: received by some group
	FailedReceived, UnknownReceived int64
	Visible, Corrupt, Early         int64

	OffsetsCompared         int64
	Mismatched, Disappeared SequenceSet // see Consistency

	Places Places
	Views  []LedgerAccountView // of the views that read the producer's topic
}

// LedgerAccountView is what one view received of one producer.
type LedgerAccountView struct {
	View int64 // index of LedgerState.Views
	// Seen are the messages received, and those not to be received by their tag.
	Seen     SequenceSet
	Filtered SequenceSet // of Seen: not to be received, by an expression
	Again    SequenceSet // the handler failed them, and the retry may come
	Twice    SequenceSet // of those: it failed them again before the retry came, which brings another
	Owed     SequenceSet // of those: nothing came since
	Strays   SequenceSet // came first as a retry: other generators' members had failed them
	Dead     SequenceSet // found in the dead letter queue

	Expected, Received, Duplicated, OutOfOrder, Retried int64
	// Deferred are second deliveries from a place that is new here, where other
	// generators have consumers too: only they may know the cause. Without it, they
	// are duplicates.
	Deferred int64
}

// Fail notes that the handler failed a message, so that it may come again.
func (v *LedgerAccountView) Fail(sequence int64) {
	if !v.Again.Add(sequence) {
		v.Twice.Add(sequence)
	}
}

// Retry reports whether a retry of the message was expected, and marks it as received.
func (v *LedgerAccountView) Retry(sequence int64) bool {
	return v.Twice.Remove(sequence) || v.Again.Remove(sequence)
}

// Send notes that the n messages from sequence on are about to be sent. It
// takes the lock only when they do not follow the one before.
func (a *LedgerAccount) Send(sequence, n int64) {
	if a.Next.CompareAndSwap(sequence, sequence+n) {
		return
	}
	a.Lock()
	defer a.Unlock()
	for {
		next := a.Next.Load()
		if a.Next.CompareAndSwap(next, max(next, sequence+n)) {
			a.Gaps += max(next, sequence+n) - next - n
			return
		}
	}
}

// Sent returns how many messages were sent.
func (a *LedgerAccount) Sent() int64 { return a.Next.Load() - a.Gaps }

// Note records a violation, if there is room for one more.
func (s *LedgerState) Note(v Violation) {
	s.Lock()
	defer s.Unlock()
	s.Violations = s.named.appendTo(s.Violations, v)
}

// Withdraw removes the violations of one kind that name a message.
func (s *LedgerState) Withdraw(kind string, producer int, sequence int64) {
	s.Lock()
	defer s.Unlock()
	s.Violations = slices.DeleteFunc(s.Violations, func(v Violation) bool {
		return v.Kind == kind && v.Producer == producer && v.Sequence == sequence
	})
	s.named = nil
}

// kindCounts caches how many violations of each kind a list has; nil: not counted yet.
type kindCounts map[string]int

// appendTo appends v unless the list has MaxViolations of its kind. The limit is per kind
// because one failure often causes several kinds, and each needs its examples.
func (c *kindCounts) appendTo(list []Violation, v Violation) []Violation {
	if *c == nil {
		*c = kindCounts{}
		for i := range list {
			(*c)[list[i].Kind]++
		}
	}
	if (*c)[v.Kind] >= MaxViolations {
		return list
	}
	(*c)[v.Kind]++
	return append(list, v)
}
