package clientgo

import (
	"slices"
	"sync"
	"time"

	client "github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// allocate wraps the client's queue allocation, which is the only place where a member can learn that it gets no queue.
//
// A member with several topics waits for the others as well, because each topic that it gives up costs a heartbeat.
// An orderly member takes no queue until all members that start together have joined. Otherwise it would lock
// all queues, and because this client does not unlock reassigned queues, the others would wait a minute for the
// locks to expire.
func (c *consumer) allocate(group, me string, queues []*primitive.MessageQueue, members []string) []*primitive.MessageQueue {
	topics := max(1, c.cfg.TopicCount)
	waitsForOthers := c.cfg.Mode == driver.Orderly || topics > 1
	joinTimeout := c.cfg.OthersWithin + groupJoinTimeout + time.Duration(topics)*joinTimePerTopic
	if waitsForOthers && len(members) < c.cfg.Together && time.Since(c.began) < joinTimeout {
		return nil
	}

	index := -1
	if len(queues) > 0 && slices.Contains(members, me) {
		index = workloads.TopicIndex(c.cfg.Topic, topics, queues[0].Topic)
	}
	if topics > maxReassignedTopics && c.assignment.isSettled(len(members), index < 0) {
		driver.Sleep(c.ctx, settledTopicPause)
	}
	if topics > 1 && index >= 0 && c.ctx.Err() != nil { // the others are leaving too: do not take over their topics
		return c.assignment.of(index)
	}
	if index < 0 { // the retry topic
		return client.AllocateByAveragely(group, me, queues, members)
	}

	mine := client.AllocateByAveragely(group, me, queues, rocketmq.RotateMembers(members, index))
	c.reportLoss(c.assignment.of(index), mine)
	return c.assignment.update(index, topics, mine)
}

// reportLoss tells the behavior watches if a rebalance takes a queue from the member.
func (c *consumer) reportLoss(before, after []*primitive.MessageQueue) {
	kept := map[primitive.MessageQueue]bool{}
	for _, queue := range after {
		kept[*queue] = true
	}
	if !slices.ContainsFunc(before, func(queue *primitive.MessageQueue) bool { return !kept[*queue] }) {
		return
	}

	handled := map[primitive.MessageQueue]offsetRange{}
	c.mu.Lock()
	for _, queue := range before {
		if offsets, ok := c.begun[*queue]; ok {
			handled[*queue] = offsets
		}
	}
	c.mu.Unlock()

	forEachWatch(func(w *behaviorWatch) { w.recordLoss(c.cfg.Group, handled) })
}

// assignment has the queues of a member in each of its topics.
//
// The client rebalances topic by topic, and after each topic that changed it sends a heartbeat with the subscriptions
// of all topics: 17 GB for 10,000 topics. It also starts queues of other topics than the one that it asked about. So it
// gets no queue until it has asked about all topics, and then all of them at once.
type assignment struct {
	mu      sync.Mutex
	byTopic map[int][]*primitive.MessageQueue
	started bool // the client has got its queues

	members  int  // at that time
	hasRetry bool // the retry topic has been allocated
}

// settledTopicPause slows down the periodic rebalance of thousands of topics while it can change nothing. For each
// topic the client goes through all of its queues, which would take a fifth of a CPU with 10,000 topics.
const settledTopicPause = 10 * time.Millisecond

// isSettled reports whether the client has its queues, and the group still has the size that it had then.
func (a *assignment) isSettled(members int, isRetry bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.started {
		a.members = members
	}
	a.hasRetry = a.hasRetry || isRetry
	return a.started && a.hasRetry && a.members == members
}

// of returns the queues that the client has in the topic with this index.
func (a *assignment) of(index int) []*primitive.MessageQueue {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.started {
		return nil
	}
	return a.byTopic[index]
}

// update records the queues of the topic with this index, and returns those to give to the client.
func (a *assignment) update(index, topics int, mine []*primitive.MessageQueue) []*primitive.MessageQueue {
	a.mu.Lock()
	if a.byTopic == nil {
		a.byTopic = map[int][]*primitive.MessageQueue{}
	}
	a.byTopic[index] = mine
	started := a.started
	a.started = len(a.byTopic) == topics
	a.mu.Unlock()

	if !started {
		mine, _ = a.all()
	}
	return mine
}

// all returns the queues of all topics. ok is false if some topics have not been allocated yet.
func (a *assignment) all() (queues []*primitive.MessageQueue, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if !a.started {
		return nil, false
	}

	for _, mine := range a.byTopic {
		queues = append(queues, mine...)
	}

	return queues, true
}
