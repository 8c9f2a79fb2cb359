package clientgo

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

// The behaviors of the client that would otherwise look like faults of the target.
var (
	keepsLocks = driver.Behavior{
		What: i18n.Coded("clientGo.keepsLocks", "client-go does not unlock a queue that a rebalance takes from a member, "+
			"so the next owner waits for the lock to expire"),
		Advice: i18n.Coded("advice.keepsLocks", "use --driver wire to measure the cluster, and Java's client in an application"),
	}
	pausesNewQueues = driver.Behavior{
		What:   i18n.Coded("clientGo.pausesNewQueues", "an orderly consumer of client-go pauses each queue that it has just locked"),
		Advice: adviseWire,
	}
	dropsMovedQueues = driver.Behavior{
		What: i18n.Coded("clientGo.dropsMovedQueues",
			"client-go drops a queue whose offset the broker has moved, sleeps for 10 s, and then waits for the next rebalance"),
		Advice: adviseWire,
	}
	forgetsOffsets = driver.Behavior{
		What: i18n.Coded("clientGo.forgetsOffsets",
			"a member of client-go forgets its uncommitted offsets when a rebalance takes a queue from it"),
		Advice: adviseWire,
	}

	adviseWire = i18n.Coded("advice.wire", "use --driver wire to measure the cluster")
)

// The client logs these messages at the steps of its behaviors, which it shows nowhere else.
const (
	queueAdded      = "updateProcessQueueTable do defaultConsumer, add a new mq"
	queueRemoved    = "remove unnecessary mq when updateProcessQueueTable"
	queueNotLocked  = "do defaultConsumer, add a new mq failed, because lock failed"
	lockRequested   = "lock MessageQueue"
	lockFailed      = "lock MessageQueue to broker invoke error"
	offsetCommitted = "update offset to broker success"
	pullMoved       = "the pull request offset illegal"
	pullerMoved     = "defaultPullConsumer the pull request offset illegal"
)

const (
	// rebalanceLimit is the longest time until a member tries again to take a queue: _RebalanceInterval, and some slack.
	rebalanceLimit = 22 * time.Second
	movedSleep     = 10 * time.Second // after PullOffsetIllegal
	notLockedPause = 3 * time.Second  // _PullDelayTimeWhenError
	// sameStepLimit is the longest time between two lines that the client logs for one step.
	sameStepLimit = time.Second
)

// groupQueue is a queue as one group consumes it.
type groupQueue struct {
	group string
	primitive.MessageQueue
}

// wait is a time in which a queue is not consumed. It counts from the start of the watch.
type wait struct {
	behavior *driver.Behavior
	from     time.Duration
	// limit is when the wait has ended at the latest, unless the client logs more about it. The end is not logged here if a
	// member in another process takes the queue.
	limit time.Duration
}

// behaviorWatch derives the behaviors of all consumers of the process from the client's log. It is safe for concurrent use.
type behaviorWatch struct {
	began time.Time

	mu           sync.Mutex
	observed     []driver.Behavior // sums, without the open waits
	waits        map[groupQueue]wait
	refused      map[groupQueue]bool // a broker has responded to the last lock request, and has not granted it
	lockedAt     map[groupQueue]time.Time
	lockFailedAt time.Time // when a lock request last got no response
	committed    map[groupQueue]int64
}

// watches has the current behaviorWatches as its keys.
var watches sync.Map

func forEachWatch(f func(*behaviorWatch)) {
	for w := range watches.Range {
		f(w.(*behaviorWatch))
	}
}

// WatchBehaviors implements driver.BehaviorWatcher. The client has one log for the whole process, so the result also has
// the groups of other drivers.
func (*Driver) WatchBehaviors() (stop func() []driver.Behavior) {
	w := newBehaviorWatch()
	watches.Store(w, nil)

	return func() []driver.Behavior {
		watches.Delete(w)
		return w.finish()
	}
}

func newBehaviorWatch() *behaviorWatch {
	return &behaviorWatch{
		began:     time.Now(),
		waits:     map[groupQueue]wait{},
		refused:   map[groupQueue]bool{},
		lockedAt:  map[groupQueue]time.Time{},
		committed: map[groupQueue]int64{},
	}
}

// observeLine passes a line of the client's log to the watches, if it is of any use to them.
func observeLine(msg string, fields map[string]any) {
	switch msg {
	case queueAdded, queueRemoved, queueNotLocked, lockRequested, lockFailed, offsetCommitted, pullMoved, pullerMoved, pullNotLocked:
		forEachWatch(func(w *behaviorWatch) { w.observe(msg, fields) })
	}
}

func (w *behaviorWatch) observe(msg string, fields map[string]any) {
	queue := queueInLine(fields)

	w.mu.Lock()
	defer w.mu.Unlock()

	switch msg {
	case lockFailed:
		w.lockFailedAt = time.Now()
	case lockRequested:
		w.recordLock(queue, fields["lockOK"] == true)
	case queueNotLocked: // the client also logs this if the broker is down
		if w.refused[queue] {
			w.extendWait(queue, &keepsLocks, rebalanceLimit)
		}
		delete(w.refused, queue)
	case queueRemoved:
		w.add(keepsLocks, driver.Behavior{Group: queue.group, Causes: 1})
	case queueAdded:
		w.endWait(queue)
	case pullNotLocked: // at other times, the member has really lost the lock
		if time.Since(w.lockedAt[queue]) < sameStepLimit {
			w.add(pausesNewQueues, driver.Behavior{Group: queue.group, Causes: 1})
			w.extendWait(queue, &pausesNewQueues, notLockedPause)
		}
	case pullMoved, pullerMoved:
		w.add(dropsMovedQueues, driver.Behavior{Group: queue.group, Causes: 1})
		w.extendWait(queue, &dropsMovedQueues, movedSleep+rebalanceLimit)
	case offsetCommitted:
		w.committed[queue], _ = fields["offset"].(int64)
	}
}

func (w *behaviorWatch) recordLock(queue groupQueue, isGranted bool) {
	w.refused[queue] = !isGranted && time.Since(w.lockFailedAt) > sameStepLimit
	if isGranted {
		w.lockedAt[queue] = time.Now()
	}
}

// extendWait records that a queue will not be consumed for up to d.
func (w *behaviorWatch) extendWait(queue groupQueue, behavior *driver.Behavior, d time.Duration) {
	now := time.Since(w.began)
	current, isWaiting := w.waits[queue]
	if !isWaiting || current.behavior != behavior || current.limit < now {
		w.endWait(queue)
		current = wait{behavior: behavior, from: now}
	}

	current.limit = now + d
	w.waits[queue] = current
}

func (w *behaviorWatch) endWait(queue groupQueue) {
	if current, isWaiting := w.waits[queue]; isWaiting {
		w.add(*current.behavior, current.until(time.Since(w.began), queue.group))
		delete(w.waits, queue)
	}
}

// until returns the effect that the wait has had until now.
func (c wait) until(now time.Duration, group string) driver.Behavior {
	to := min(now, c.limit)
	return driver.Behavior{Group: group, Wait: to - c.from, From: c.from, To: to}
}

// recordLoss records that a rebalance takes a queue from a member, which has handled these offsets of its queues.
func (w *behaviorWatch) recordLoss(group string, handled map[primitive.MessageQueue]offsetRange) {
	w.mu.Lock()
	defer w.mu.Unlock()

	var uncommitted int64
	for queue, offsets := range handled {
		committed := max(offsets.lowest, w.committed[groupQueue{group, queue}])
		uncommitted += max(0, offsets.highest+1-committed)
	}
	w.add(forgetsOffsets, driver.Behavior{Group: group, Causes: 1, Repeats: uncommitted})
}

// add adds an observation of a kind of behavior.
func (w *behaviorWatch) add(kind, observation driver.Behavior) {
	observation.What = kind.What
	observation.Advice = kind.Advice
	w.observed = driver.SumBehaviors(append(w.observed, observation))
}

func (w *behaviorWatch) finish() []driver.Behavior {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Since(w.began)
	for queue, current := range w.waits {
		effect := current.until(now, queue.group)
		effect.IsWaiting = now < current.limit
		w.add(*current.behavior, effect)
	}
	return slices.Clone(w.observed)
}

// The client logs a queue either with its group in another field, or as a part of a pull request.
var (
	loggedQueue       = regexp.MustCompile(`topic=(.*), brokerName=(.*), queueId=(\d{1,9})`)
	loggedPullRequest = regexp.MustCompile(`ConsumerGroup: (.*), Topic: (.*), MessageQueue: brokerName=(.*), queueId=(\d{1,9})`)
)

// queueInLine returns the queue that a line of the log is about, or the zero value.
func queueInLine(fields map[string]any) groupQueue {
	group, _ := fields[rlog.LogKeyConsumerGroup].(string)
	if m := loggedQueue.FindStringSubmatch(fmt.Sprint(fields[rlog.LogKeyMessageQueue])); m != nil {
		return newGroupQueue(group, m[1], m[2], m[3])
	}
	if m := loggedPullRequest.FindStringSubmatch(fmt.Sprint(fields[rlog.LogKeyPullRequest])); m != nil {
		return newGroupQueue(m[1], m[2], m[3], m[4])
	}
	return groupQueue{}
}

func newGroupQueue(group, topic, broker, digits string) groupQueue {
	id, _ := strconv.Atoi(digits) // cannot fail: at most nine digits
	return groupQueue{group, primitive.MessageQueue{Topic: topic, BrokerName: broker, QueueId: id}}
}
