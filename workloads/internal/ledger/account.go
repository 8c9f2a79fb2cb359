package ledger

// account is the ledger of one producer instance. Its sets hold sequence numbers.
//
// Invariants:
//   - A message that was sent is below nextSequence.
//   - A message is in at most one of acked, failed, unknown and rolledBack, and never leaves that set. A message that was
//     sent and is in none of them is in flight.
//   - unsubscribed, deferred, gone and unread are subsets of acked, and no message is both gone and unread.
type account struct {
	producer int64
	// complete means that the ledger has every generator's entries up to the same moment. With several generators,
	// complete is true only after their final entries.
	complete bool
	// nextSequence is one past the highest sequence number that was sent, and unsent counts the numbers below it that
	// were not, such as those of dropped messages.
	nextSequence int64
	unsent       int64

	acked, failed, unknown, rolledBack SequenceSet

	// These count the failed, unknown and rolled back messages that some subscriber has received.
	failedReceived, unknownReceived, visible int64

	corrupt  int64 // deliveries and stored messages that were not as they were sent
	tooEarly int64 // deliveries of delayed messages before they were due

	unsubscribed SequenceSet // no subscriber is to receive them
	deferred     SequenceSet // delayed and half messages, which reach their topic at a time that the broker chooses
	gone         SequenceSet // the read-back has proven that they are in no queue
	unread       SequenceSet // the read-back has not found them, but they may still appear

	resent  multiset // has a message once for each time that the client sent it again
	resends int64

	transactional bool  // see Producer
	checks        int64 // of transactions, by brokers

	offsetsCompared         int64
	mismatched, disappeared SequenceSet // see results.Consistency

	locations     locationTable  // of the acknowledged messages that some subscriber still waits for
	subscriptions []subscription // one for each subscriber of the producer's topic

	// The fields above are saved in the file. The fields below exist only during a run.

	subscriptionIndex []int           // by subscriber: index of subscriptions, or -1
	generator         *generatorState // that runs the producer; nil until a send is reported
	rings             *topicRings     // of the producer's topic

	hasFilter  bool // some subscriber has a filter
	hasDelayed bool // some subscriber had to wait for a delayed message

	byPhase         []SequenceSet // the messages that were sent
	receivedUnacked SequenceSet   // the messages that failedReceived, unknownReceived and visible count
	held            SequenceSet   // see Held.ForTopic
	altered         SequenceSet   // the messages that corrupt has counted at least once
	// receivedByAny has the received messages below maxTracked. The set is maintained only if hasFilter is set, because
	// subscription.seen then includes messages that were not received.
	receivedByAny  SequenceSet
	pendingRetries int64 // messages that a handler failed, and that are neither retried nor dead

	dates *dates // nil without Config.TracesLosses

	ackedBy SequenceSet // the indices of the brokers that have acknowledged a message; only for Config.SharedTopics
	// maxSpan bounds the messages in flight: message n+maxSpan was sent after message n had been acknowledged.
	maxSpan int64
	// lastUnsubscribedStep is when the last message without a subscriber is due, as in heldBack, or 0.
	lastUnsubscribedStep int64
	// lastRollbackStep is when the last transaction check that ends in a rollback is due, or 0.
	lastRollbackStep int64
}

func (a *account) countSent() int64 { return a.nextSequence - a.unsent }

func (a *account) countInFlight() int64 {
	return a.countSent() - a.acked.Len() - a.failed.Len() - a.unknown.Len() - a.rolledBack.Len()
}

// hasResult reports whether the send of a message has ended, in whichever way.
func (a *account) hasResult(seq int64) bool {
	return a.acked.Has(seq) || a.unknown.Has(seq) || a.failed.Has(seq) || a.rolledBack.Has(seq)
}

// subscription is what one subscriber received from one producer. Its sets hold sequence numbers.
//
// Invariants:
//   - Each message in seen was either received, or is in filteredOut. A message never leaves seen, so adding it succeeds
//     for exactly one delivery, which is the first one.
//   - An acknowledged message that is not in seen is missing. outstanding counts these, unless the filter is unknown.
//   - awaitingResult has exactly the received messages whose send has no result.
//   - Each repeated delivery is counted once: in retried, in duplicated, or in its queueState.
type subscription struct {
	subscriberIndex int64 // index of state.subscribers

	seen           SequenceSet
	pendingRetries SequenceSet // the handler failed, and nothing has arrived since
	dead           SequenceSet // found in the dead letter queue
	passed         SequenceSet // missing, and the brokers' progress has passed them; see held.go
	overRetried    SequenceSet // see retrylimit.go
	copies         multiset    // repeats that count as duplicates unless account.resent explains them

	expected       int64 // acknowledged messages that the filter selects
	received       int64 // first deliveries
	unacknowledged int64 // first deliveries of messages without an acknowledgement
	duplicated     int64 // includes copies
	outOfOrder     int64
	retried        int64

	outOfOrderAcrossQueues int64 // the part of outOfOrder whose key had changed its queue
	orderUnknown           int64 // first deliveries whose key may have been forgotten

	// The fields above are saved in the file. The fields below exist only during a run.

	account       *account
	subscriber    *subscriber
	filterUnknown bool      // copy of subscriber.filterUnknown
	order         *keyOrder // nil if the order is not checked
	highest       int64     // maximum of seen, or -1
	marksIndex    int       // index of worker.marks, if that element refers back to this subscription

	processed   SequenceSet // a handler has succeeded, or the message is in filteredOut; only with Group.TimesProcessing
	reprocessed int64       // the handlers that have succeeded on a message in processed

	filteredOut    SequenceSet
	outstanding    int64
	awaitingResult map[int64]unresolvedDelivery
	unverified     SequenceSet     // counted as received, but the checks of a first delivery wait for the watermark
	undecided      map[int64]int64 // the due steps of the outstanding half messages

	sentAtRewind *int64      // account.nextSequence at the last rewind, which cannot have skipped later messages
	excused      SequenceSet // outstanding, but skipped by a rewind

	succeeded      SequenceSet   // delivered again, although the handler had not failed on the previous delivery
	retryAllowed   SequenceSet   // the handler failed, so one retry may arrive
	furtherRetries map[int64]int // how often the handler failed again before the first retry arrived
	revived        SequenceSet   // the repeats that the event which ends at revivedUntil has explained
	revivedUntil   int64
	storedRetries  map[int64]int64 // of an orderly group: subscriber.event at each message's last retry from the retry topic
	released       releaseState

	failures map[int64]failureDate // only with Config.TracesLosses
}

func newSubscription(account *account, subscriber *subscriber) subscription {
	return subscription{
		subscriberIndex: int64(subscriber.index),
		account:         account,
		subscriber:      subscriber,
		filterUnknown:   subscriber.filterUnknown,
		highest:         -1,
		awaitingResult:  map[int64]unresolvedDelivery{},
		undecided:       map[int64]int64{},
		furtherRetries:  map[int64]int{},
		storedRetries:   map[int64]int64{},
	}
}

// isMissing reports whether a message was neither received nor filtered out. Most acknowledgements precede their delivery,
// so the comparison with highest usually saves the lookup.
func (s *subscription) isMissing(seq int64) bool { return seq > s.highest || !s.seen.Has(seq) }
