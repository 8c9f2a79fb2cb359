package pop

import (
	"maps"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// queueTable holds the state of the queues that groups pop from, including those of retry topics.
type queueTable struct {
	reviveQueues int32 // reviveQueueNum at the start

	mu     sync.RWMutex
	queues map[QueueKey]*queueState
	memory budget.Table

	nextReviveQueue atomic.Uint32 // counts pops, to use the revive queues round robin
}

// QueueKey is a queue of a topic from which a group pops. Queue -1 means any queue.
type QueueKey struct {
	protocol.TopicGroup
	Queue int32
}

// queueState is a group's state in a queue. mu is held while messages are taken from the queue, so that no two pops get the same
// messages.
type queueState struct {
	mu       task.Mutex   // an acting master holds mu while it stores a checkpoint on another broker
	order    sync.Mutex   // guards the order info together with the offset; never held during disk reads
	inFlight atomic.Int64 // messages that were popped since the start and are not acknowledged
}

// stateSize estimates the memory of a group's state in a queue, with its offsets and a typical ordered pop.
func stateSize(k protocol.TopicGroup) int { return 512 + len(k.Topic) + len(k.Group) }

// Memory returns the memory of the state of the queues that groups pop from.
func (p *Processor) Memory() *budget.Table { return &p.queues.memory }

func newQueueTable(cfg *config.Config) *queueTable {
	return &queueTable{reviveQueues: cfg.ReviveQueueNum, queues: map[QueueKey]*queueState{}}
}

func (t *queueTable) find(k QueueKey) *queueState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.queues[k]
}

func (t *queueTable) queue(k QueueKey) *queueState {
	if q := t.find(k); q != nil {
		return q
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	q := t.queues[k]
	if q == nil {
		q = &queueState{}
		t.queues[QueueKey{k.TopicGroup.Clone(), k.Queue}] = q
		t.memory.Add(stateSize(k.TopicGroup))
	}

	return q
}

func (t *queueTable) consumers() map[protocol.TopicGroup]bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	groups := map[protocol.TopicGroup]bool{}
	for k := range t.queues {
		groups[k.TopicGroup] = true
	}
	return groups
}

func (t *queueTable) inFlight(k QueueKey) int64 {
	if q := t.find(k); q != nil {
		return q.inFlight.Load()
	}
	return 0
}

// overThreshold reports whether a group has to acknowledge messages of a queue before it gets more.
func (t *queueTable) overThreshold(k QueueKey, cfg *config.Config) bool {
	return cfg.PopThresholdEnable && t.inFlight(k) > cfg.PopThreshold
}

// resetInFlight clears the in-flight counts when the broker becomes master again: the counted messages were acknowledged or
// revived elsewhere.
func (t *queueTable) resetInFlight() {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, q := range t.queues {
		q.inFlight.Store(0)
	}
}

// releaseInFlight counts messages as no longer in flight, and wakes requests that may now get more messages.
func (p *Processor) releaseInFlight(k QueueKey, messages int64) {
	q := p.queues.find(k)
	if q == nil {
		return
	}

	left := q.inFlight.Add(-messages)
	if left < 0 {
		q.inFlight.Store(0)
	}
	if cfg := p.Config.Get(); cfg.PopThresholdEnable && left <= cfg.PopThreshold && left+messages > cfg.PopThreshold {
		p.heldPops.wakeQueue(k)
		p.heldNotifications.wakeQueue(k)
	}
}

// drop removes the queues that match, and waits until nobody pops from them any more.
func (t *queueTable) drop(match func(protocol.TopicGroup) bool) {
	t.mu.Lock()
	var removed []*queueState
	maps.DeleteFunc(t.queues, func(k QueueKey, q *queueState) bool {
		if !match(k.TopicGroup) {
			return false
		}
		removed = append(removed, q)
		t.memory.Add(-stateSize(k.TopicGroup))
		return true
	})
	t.mu.Unlock()

	for _, q := range removed {
		q.mu.Lock()
		q.mu.Unlock() //nolint:staticcheck // the last pop, which held it, moves no offset after this
	}
}

// busyQueue is a queue from which another request is popping.
type busyQueue struct {
	topic     *meta.Topic
	id, retry int32
}

// popQueue pops from one queue of the topic or of a retry topic. If the queue is busy, it
// is tried last, because the other request may have to wait for the disk.
func (c *popCall) popQueue(t *meta.Topic, id, retry int32) {
	k := QueueKey{protocol.TopicGroup{Topic: t.TopicName, Group: c.group.GroupName}, id}
	if c.isFull() && c.countRemaining(k) {
		return
	}

	q := c.p.queues.queue(k)
	if !q.mu.TryLock() {
		c.busy = append(c.busy, busyQueue{t, id, retry})
		return
	}

	c.popLockedQueue(k, q, retry)
}

// popBusyQueues pops from the queues that were busy, but only while there are no other messages for the response.
func (c *popCall) popBusyQueues() {
	for _, one := range c.busy {
		k := QueueKey{protocol.TopicGroup{Topic: one.topic.TopicName, Group: c.group.GroupName}, one.id}
		if c.body.messages > 0 && c.countRemaining(k) {
			continue
		}
		q := c.p.queues.queue(k)
		q.mu.Lock()
		c.popLockedQueue(k, q, one.retry)
	}

	clear(c.busy)
	c.busy = c.busy[:0]
}

// countRemaining adds the messages left in a queue to the response's restNum. It returns false if the group has
// no offset there yet.
func (c *popCall) countRemaining(k QueueKey) bool {
	at := c.p.Offsets.Query(k.TopicGroup, k.Queue)
	if at >= 0 && !(c.h.Order && c.p.orders.isBlocked(k, c.h.AttemptID, at)) {
		c.out.RestNum += max(0, c.p.Store.MaxOffset(k.Topic, k.Queue)-at)
	}
	return at >= 0
}

// popLockedQueue pops from a queue and unlocks it.
func (c *popCall) popLockedQueue(k QueueKey, q *queueState, retry int32) {
	defer q.mu.Unlock()

	p := c.p
	cfg := c.p.Config.Get()
	id := k.Queue
	if p.Topics.Get(k.Topic) == nil { // the topic was deleted meanwhile; it may be created again, without offsets
		return
	}

	at := c.startOffset(k, q, retry)
	if c.h.Order && p.orders.isBlocked(k, c.h.AttemptID, at) {
		return // the last ordered pop still holds the queue
	}
	if c.h.Order {
		q.inFlight.Store(0)
	}
	if c.isFull() || p.queues.overThreshold(k, cfg) {
		c.out.RestNum += max(0, p.Store.MaxOffset(k.Topic, id)-at)
		return
	}

	res := c.body.next()
	at = c.read(k, at, res)
	switch {
	case res.Status != store.Found:
		if res.Next > at { // skipped messages, filtered out or expired
			p.Offsets.Commit(k.TopicGroup, id, res.Next)
			c.runs = 0
		}
		defer c.body.dropLast()
	case !c.body.fits(res):
		c.out.RestNum += int64(res.Messages)
		defer c.body.dropLast()
	case c.claim(k, q, at, res):
		q.inFlight.Add(int64(res.Messages))
		c.addToResponse(k, at, retry, res)
	default:
		c.out.RestNum += int64(res.Messages)
	}

	c.out.RestNum += max(0, res.Max-res.Next)
}

// startOffset returns where a pop starts: at a pending reset, else at the committed offset, else at initialOffset.
func (c *popCall) startOffset(k QueueKey, q *queueState, retry int32) int64 {
	if at, reset := c.p.applyReset(k, q); reset {
		return at
	}

	at := c.p.Offsets.Query(k.TopicGroup, k.Queue)
	if at < 0 {
		at = c.initialOffset(k, retry)
		c.p.Offsets.Commit(k.TopicGroup, k.Queue, at)
	}
	return at
}

// applyReset moves a group to the offset that an operator has set, if there is one.
func (p *Processor) applyReset(k QueueKey, q *queueState) (at int64, reset bool) {
	q.order.Lock()
	defer q.order.Unlock()

	at, reset = p.Offsets.TakeReset(k.TopicGroup, k.Queue)
	if reset {
		p.orders.forget(k)
		q.inFlight.Store(0)
		p.Offsets.Commit(k.TopicGroup, k.Queue, at)
	}

	return at, reset
}

// initialOffset returns where a group without an offset begins. As in Java, it begins with the last message, or with the first
// message if all messages are still in memory.
func (c *popCall) initialOffset(k QueueKey, retry int32) int64 {
	s := c.p.Store
	if c.h.InitMode == protocol.PopFromMin || retry != protocol.PopNormal {
		return max(0, s.MinOffset(k.Topic, k.Queue))
	}
	if c.p.Config.Get().PopInitInMemory && meta.CanStartAtZero(s, k.Topic, k.Queue) {
		return 0
	}
	return max(0, s.MaxOffset(k.Topic, k.Queue)-1)
}

// read reads messages from the store, starting at the offset at. If the queue does not have that offset, read commits the nearest
// valid offset and reads from there. It returns the offset at which it has read.
func (c *popCall) read(k QueueKey, at int64, res *store.GetResult) int64 {
	q := store.GetQuery{
		Topic:       k.Topic,
		Queue:       k.Queue,
		Offset:      at,
		MaxMessages: int(c.h.MaxMsgNums) - c.body.messages,
		MaxBytes:    maxResponseBytes,
		Filter:      c.retryFilter.Restrict(c.p.Groups, c.selected, k.Topic, k.Group),
	}

	c.p.Store.Get(q, res)

	switch res.Status {
	case store.OffsetTooSmall, store.OffsetOverflowBadly, store.OffsetFoundNull:
		if res.Next != at {
			at = res.Next
			q.Offset = res.Next
			c.p.Offsets.Commit(k.TopicGroup, k.Queue, at)
			c.p.Store.Get(q, res)
		}
	}

	return at
}

// claim makes the messages invisible to other pops: an ordered pop blocks the queue, and any other pop writes a checkpoint. It
// returns false if that fails.
func (c *popCall) claim(k QueueKey, q *queueState, at int64, res *store.GetResult) bool {
	if c.h.Order {
		return c.claimOrdered(k, q, at, res)
	}
	if status := c.writeCheckpoint(k, at, res.Offsets); status != store.PutOK {
		c.status = status
		return false
	}

	c.p.Offsets.RequireLogFlush()
	c.p.Offsets.Commit(k.TopicGroup, k.Queue, res.Next)
	return true
}

// claimOrdered returns false if the previous client acknowledged some of the messages, or extended their
// invisible time, while they were being read.
func (c *popCall) claimOrdered(k QueueKey, q *queueState, at int64, res *store.GetResult) bool {
	q.order.Lock()
	defer q.order.Unlock()
	if c.p.Offsets.Query(k.TopicGroup, k.Queue) != at || c.p.orders.isBlocked(k, c.h.AttemptID, at) {
		return false
	}
	c.counts = c.p.orders.recordPop(k, &c.h, c.out.PopTime, res.Offsets, c.counts)
	return true
}

// writeCheckpoint writes the checkpoint of a pop.
func (c *popCall) writeCheckpoint(k QueueKey, at int64, offsets []int64) store.Status {
	ck := &c.ck
	*ck = protocol.PopCheckpoint{
		BrokerName:    c.p.Config.Get().BrokerName,
		Group:         k.Group,
		Topic:         k.Topic,
		QueueID:       k.Queue,
		StartOffset:   at,
		Num:           int32(len(offsets)),
		PopTime:       c.out.PopTime,
		InvisibleTime: c.h.InvisibleTime,
		ReviveTime:    c.out.PopTime + c.h.InvisibleTime,
		Diffs:         ck.Diffs[:0],
		LogEnd:        c.p.Store.MaxPhysical(),
	}

	for _, offset := range offsets {
		ck.Diffs = append(ck.Diffs, int32(offset-at))
	}

	c.p.Stats.CountCheckpoint(c.key())
	return c.p.putCheckpoint(&c.record, c.out.ReviveQueueID, ck)
}

func (c *popCall) addToResponse(k QueueKey, at int64, retry int32, res *store.GetResult) {
	c.p.Stats.CountGet(k.TopicGroup, int64(res.Messages), int64(res.Bytes), true)
	c.starts = appendNumber(appendPopQueue(c.starts, retry, k.Queue), ' ', at)

	c.offsets = appendPopQueue(c.offsets, retry, k.Queue)
	separator := byte(' ')
	for _, offset := range res.Offsets {
		c.offsets = appendNumber(c.offsets, separator, offset)
		separator = ','
	}

	c.body.add(res)
	if retry == protocol.PopNormal || c.p.Config.Get().PopActualRetryTopic {
		c.body.segments = append(c.body.segments, res.Segments...)
		return
	}

	info := protocol.PopInfo{
		StartOffset:   at,
		PopTime:       c.out.PopTime,
		InvisibleTime: c.h.InvisibleTime,
		ReviveQueueID: c.out.ReviveQueueID,
		Retry:         retry,
		BrokerName:    c.p.Config.Get().BrokerName,
		QueueID:       k.Queue,
	}

	for _, segment := range res.Segments {
		c.rewriteTopic(segment, &info)
	}
}

// appendPopQueue appends "retry queue" to a list that semicolons separate.
func appendPopQueue(dst []byte, retry, queue int32) []byte {
	if len(dst) > 0 {
		dst = append(dst, ';')
	}
	return appendNumber(appendNumber(dst, 0, int64(retry)), ' ', int64(queue))
}

// rewriteTopic gives messages from a retry topic the topic in the request, and adds POP_CK, which says where the message is
// stored. A message that has no room for POP_CK stays unchanged; clients also know the retry topic's name.
func (c *popCall) rewriteTopic(records []byte, info *protocol.PopInfo) {
	body := c.body
	for len(records) > 0 {
		var m protocol.Message
		n, err := protocol.DecodeMessage(records, &m)
		if err != nil {
			body.segments = append(body.segments, records)
			return
		}

		from := len(body.text)
		c.props = c.props[:0]
		protocol.EachProperty(m.Properties, func(name, value string) bool {
			if name != protocol.PropOriginGroup { // consumers may pass their properties on
				c.props = protocol.AppendProperty(c.props, name, value)
			}
			return true
		})

		if _, has := protocol.Property(m.Properties, protocol.PropPopCK); !has {
			info.QueueOffset = m.QueueOffset
			c.name = info.Append(c.name[:0])
			c.props = protocol.AppendProperty(c.props, protocol.PropPopCK, protocol.UnsafeString(c.name))
		}

		m.Topic = c.topic.TopicName
		m.Version = 0
		m.Properties = protocol.UnsafeString(c.props)

		body.text = protocol.AppendMessage(body.text, &m)
		if len(body.text) > from {
			body.segments = append(body.segments, body.text[from:])
		} else {
			body.segments = append(body.segments, records[:n])
		}

		records = records[n:]
	}
}
