package ledger

import (
	"sync"

	"rmqbench/workloads/driver"
)

// maxOvertaking is how far a consumer may get ahead in a queue while an earlier message is still in progress.
const maxOvertaking = 2000

// queueState is what a subscriber received from one queue. Its sets hold offsets.
//
// Invariants:
//   - An offset never leaves received, so highest only grows. position goes back when the group is rewound.
//   - windows and rewinds are in the order of their events, and have at most MaxEvents and maxRewinds elements. A queue of
//     the retry topic has no rewinds.
//   - Each window and each rewind explains at most one repeat of an offset.
//   - All producers of a topic share its queues, so concurrent workers hold the lock while they apply a receipt.
type queueState struct {
	sync.Mutex

	broker  string
	id      int64
	isRetry bool // a queue of the group's retry topic

	received SequenceSet
	highest  int64       // maximum of received; -1 if it is empty
	skipped  SequenceSet // skipped by a forward rewind
	foreign  SequenceSet // of foreign or unidentifiable messages, which are not in received

	fetchGaps            SequenceSet // passed over by a member while it fetched
	fetchOrderKnown      bool        // the driver reported the order of fetching
	backwardSteps        int64
	minOffset, maxOffset int64 // the broker had minOffset ≤ offset < maxOffset at the end; 0 if that is not known

	rewinds               []rewind
	replayed, redelivered int64
	duplicated            int64 // repeats during a rewind that turned out to have no cause
	notReplayed           int64 // count for the rewinds that were dropped from the list

	// The fields above are saved in the file. The fields below exist only during a run.

	windows        []redeliveryWindow
	growingWindows int

	position        int64 // highest offset received since the last rewind, or -1
	resetBy         int64 // the event that last moved position backwards, or 0
	checkpoints     [maxCheckpoints]checkpoint
	checkpointCount int // total taken so far

	uncommittedFrom, storedUntil int64 // offsets from Ledger.SetPositions
}

// queueOf returns a subscriber's state of a queue, or nil if the queue ID is invalid or there are too many queues.
func (l *Ledger) queueOf(subscriber *subscriber, broker, id int32, isRetry bool) *queueState {
	if id < 0 {
		return nil
	}

	if queue := subscriber.queueTable.get(tableKey(broker, id, isRetry)); queue != nil {
		return queue
	}
	return l.addQueue(subscriber, broker, id, isRetry)
}

// queueByName is queueOf for a queue of the subscriber's own topic, as a driver names it.
func (l *Ledger) queueByName(subscriber *subscriber, name driver.Queue) *queueState {
	return l.queueOf(subscriber, internBroker(&l.brokers, name.Broker), name.ID, false)
}

// name is the inverse of Ledger.queueByName.
func (q *queueState) name() driver.Queue { return driver.Queue{Broker: q.broker, ID: int32(q.id)} }

// addQueue is the slow path of queueOf. Another worker may have added the queue in the meantime.
func (l *Ledger) addQueue(subscriber *subscriber, broker, id int32, isRetry bool) *queueState {
	subscriber.Lock()
	defer subscriber.Unlock()

	return subscriber.queueTable.getOrAdd(tableKey(broker, id, isRetry), func() *queueState {
		queue := &queueState{broker: l.brokers[broker], id: int64(id), isRetry: isRetry, highest: -1, position: -1}

		// An event that is still in progress also affects the queues that the subscriber had not read when it began.
		if subscriber.rebalanceUntil > l.now {
			queue.openWindow(subscriber.event, -1, subscriber.rebalanceUntil)
		}
		if subscriber.pendingRewind > 0 && !isRetry {
			queue.rewinds = []rewind{{event: subscriber.pendingRewind, pending: true}}
		}

		subscriber.queues = append(subscriber.queues, queue)
		return queue
	})
}
