package broker

import (
	"maps"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// pops are the queues that groups pop from, retry topics included.
type pops struct {
	revive       string // topic of checkpoints and acknowledgements
	reviveQueues int32  // reviveQueueNum at the start

	mu     sync.RWMutex
	queues map[popKey]*popQueue
	full   atomic.Bool // queues has maxPopQueues entries; written under mu

	turn    atomic.Uint32 // counts pops, to use the revive queues in turn
	written atomic.Bool   // offsets have moved past checkpoints that may not be on disk yet
}

// popKey is a queue of a topic from which a group pops. Queue -1 means any queue.
type popKey struct {
	offsetKey
	queue int32
}

// popQueue is the state of a queue. mu is held while messages are taken from it, so that no
// two pops get the same.
type popQueue struct {
	mu       sync.Mutex
	order    sync.Mutex   // guards the last pop in order together with the offset; never held while the disk is read
	inFlight atomic.Int64 // messages that were popped since the start and are not acknowledged
}

func newPops(cfg *Config) *pops {
	return &pops{revive: prefixReviveLog + cfg.BrokerClusterName, reviveQueues: cfg.ReviveQueueNum, queues: map[popKey]*popQueue{}}
}

func (p *pops) find(k popKey) *popQueue {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.queues[k]
}

func (p *pops) queue(k popKey) *popQueue {
	if q := p.find(k); q != nil {
		return q
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queues[k]
	if q == nil {
		q = &popQueue{}
		p.queues[popKey{k.offsetKey.clone(), k.queue}] = q
		p.full.Store(len(p.queues) >= maxPopQueues)
	}
	return q
}

// groups returns the groups that have popped, each with a topic that it popped from, which may be one
// of its retry topics.
func (p *pops) groups() map[offsetKey]bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	groups := map[offsetKey]bool{}
	for k := range p.queues {
		groups[k.offsetKey] = true
	}
	return groups
}

// held returns how many messages of a queue are in flight.
func (p *pops) held(k popKey) int64 {
	if q := p.find(k); q != nil {
		return q.inFlight.Load()
	}
	return 0
}

// crowded reports whether a group has to acknowledge messages of a queue before it gets more.
func (p *pops) crowded(k popKey, cfg *Config) bool {
	return cfg.PopThresholdEnable && p.held(k) > cfg.PopThreshold
}

// begin resets the messages in flight, when the broker becomes master again. They have
// ended at other masters.
func (p *pops) begin() {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, q := range p.queues {
		q.inFlight.Store(0)
	}
}

// endPopped counts messages as no longer in flight, and wakes requests that may now get others.
func (p *popping) endPopped(k popKey, messages int64) {
	q := p.pops.find(k)
	if q == nil {
		return
	}
	left := q.inFlight.Add(-messages)
	if left < 0 {
		q.inFlight.Store(0)
	}
	if cfg := p.config(); cfg.PopThresholdEnable && left <= cfg.PopThreshold && left+messages > cfg.PopThreshold {
		p.popWaits.wakeQueue(k)
		p.popNotices.wakeQueue(k)
	}
}

// drop removes the queues that match, and waits until nobody pops from them any more.
func (p *pops) drop(match func(offsetKey) bool) {
	p.mu.Lock()
	var gone []*popQueue
	maps.DeleteFunc(p.queues, func(k popKey, q *popQueue) bool {
		if !match(k.offsetKey) {
			return false
		}
		gone = append(gone, q)
		return true
	})
	p.full.Store(len(p.queues) >= maxPopQueues)
	p.mu.Unlock()
	for _, q := range gone {
		q.mu.Lock()
		q.mu.Unlock() //nolint:staticcheck // the last pop, which held it, moves no offset after this
	}
}

// busyQueue is a queue from which another request is popping.
type busyQueue struct {
	topic     *topic
	id, retry int32
}

// fromQueue pops from one queue of the topic or of a retry topic. If the queue is busy, it
// is tried last, because the other request may have to wait for the disk.
func (c *popCall) fromQueue(t *topic, id, retry int32) {
	k := popKey{offsetKey{t.TopicName, c.group.GroupName}, id}
	if c.full() && c.countLeft(k) {
		return
	}
	q := c.p.pops.queue(k)
	if !q.mu.TryLock() {
		c.busy = append(c.busy, busyQueue{t, id, retry})
		return
	}
	c.fromLocked(k, q, retry)
}

// fromBusy pops from the queues that were busy, but only while there are no other messages
// for the answer.
func (c *popCall) fromBusy() {
	for _, one := range c.busy {
		k := popKey{offsetKey{one.topic.TopicName, c.group.GroupName}, one.id}
		if c.body.messages > 0 && c.countLeft(k) {
			continue
		}
		q := c.p.pops.queue(k)
		q.mu.Lock()
		c.fromLocked(k, q, one.retry)
	}
	clear(c.busy)
	c.busy = c.busy[:0]
}

// countLeft adds the messages that are left in a queue to the answer. It returns false if
// the group has no offset in the queue yet.
func (c *popCall) countLeft(k popKey) bool {
	at := c.p.offsets.query(k.offsetKey, k.queue)
	if at >= 0 && !(c.h.Order && c.p.orders.blocked(k, c.h.AttemptID, at)) {
		c.out.RestNum += max(0, c.p.store.MaxOffset(k.topic, k.queue)-at)
	}
	return at >= 0
}

// fromLocked pops from a queue and unlocks it.
func (c *popCall) fromLocked(k popKey, q *popQueue, retry int32) {
	defer q.mu.Unlock()
	p, cfg, id := c.p, c.p.config(), k.queue
	if p.topics.get(k.topic) == nil { // deleted meanwhile: it may come back, without offsets
		return
	}
	at := c.start(k, q, retry)
	if c.h.Order && p.orders.blocked(k, c.h.AttemptID, at) {
		return // nobody may have its messages now
	}
	if c.h.Order {
		q.inFlight.Store(0)
	}
	if c.full() || p.pops.crowded(k, cfg) {
		c.out.RestNum += max(0, p.store.MaxOffset(k.topic, id)-at)
		return
	}
	res := c.body.next()
	at = c.read(k, at, res)
	switch {
	case res.Status != store.Found:
		if res.Next > at { // messages that the group does not want, or that have expired
			p.offsets.commit(k.offsetKey, id, res.Next)
			c.runs = 0
		}
		defer c.body.back()
	case !c.body.fits(res):
		c.out.RestNum += int64(res.Messages)
		defer c.body.back()
	case c.take(k, q, at, res):
		q.inFlight.Add(int64(res.Messages))
		c.give(k, at, retry, res)
	default:
		c.out.RestNum += int64(res.Messages)
	}
	c.out.RestNum += max(0, res.Max-res.Next)
}

// start returns the offset where a pop begins: the one to which an operator has reset the
// group, else the one after the group's last message, else the first one for a new group.
func (c *popCall) start(k popKey, q *popQueue, retry int32) int64 {
	if at, reset := c.p.resetPop(k, q); reset {
		return at
	}
	at := c.p.offsets.query(k.offsetKey, k.queue)
	if at < 0 {
		at = c.first(k, retry)
		c.p.offsets.commit(k.offsetKey, k.queue, at)
	}
	return at
}

// resetPop moves a group to the offset that an operator has set, if there is one.
func (p *popping) resetPop(k popKey, q *popQueue) (at int64, reset bool) {
	q.order.Lock()
	defer q.order.Unlock()
	if at, reset = p.offsets.takeReset(k.offsetKey, k.queue); reset {
		p.orders.forget(k)
		q.inFlight.Store(0)
		p.offsets.commit(k.offsetKey, k.queue, at)
	}
	return at, reset
}

// first returns where a group without an offset begins. As in Java, it begins with the last
// message, or with the first one if all messages are still in memory.
func (c *popCall) first(k popKey, retry int32) int64 {
	s := c.p.store
	if c.h.InitMode == protocol.PopFromMin || retry != protocol.PopNormal {
		return max(0, s.MinOffset(k.topic, k.queue))
	}
	if c.p.config().PopInitInMemory && c.p.b.fromTheStart(k.topic, k.queue) {
		return 0
	}
	return max(0, s.MaxOffset(k.topic, k.queue)-1)
}

// read reads messages from the store. If there is nothing at the offset at, it continues at
// the nearest one, and returns that.
func (c *popCall) read(k popKey, at int64, res *store.GetResult) int64 {
	q := store.GetQuery{
		Group: k.group, Topic: k.topic, Queue: k.queue, Offset: at, MaxMessages: int(c.h.MaxMsgNums) - c.body.messages,
		MaxBytes: popBytes, Filter: c.owned.restrict(c.p.core, c.chosen, k.topic, k.group),
	}
	c.p.store.Get(q, res)
	switch res.Status {
	case store.OffsetTooSmall, store.OffsetOverflowBadly, store.OffsetFoundNull:
		if res.Next != at {
			at, q.Offset = res.Next, res.Next
			c.p.offsets.commit(k.offsetKey, k.queue, at)
			c.p.store.Get(q, res)
		}
	}
	return at
}

// take gives the messages to the client. For a pop in order, it blocks the queue until they
// are acknowledged or their time is over. For others, it writes a checkpoint.
func (c *popCall) take(k popKey, q *popQueue, at int64, res *store.GetResult) bool {
	if c.h.Order {
		return c.takeInOrder(k, q, at, res)
	}
	if status := c.checkpoint(k, at, res.Offsets); status != store.PutOK {
		c.status = status
		return false
	}
	c.p.pops.written.Store(true)
	c.p.offsets.commit(k.offsetKey, k.queue, res.Next)
	return true
}

// takeInOrder returns false if the last client has acknowledged some of the messages, or
// asked for more time, while they were being read.
func (c *popCall) takeInOrder(k popKey, q *popQueue, at int64, res *store.GetResult) bool {
	q.order.Lock()
	defer q.order.Unlock()
	if c.p.offsets.query(k.offsetKey, k.queue) != at || c.p.orders.blocked(k, c.h.AttemptID, at) {
		return false
	}
	c.counts = c.p.orders.popped(k, &c.h, c.out.PopTime, res.Offsets, c.counts)
	return true
}

// checkpoint writes the checkpoint of a pop.
func (c *popCall) checkpoint(k popKey, at int64, offsets []int64) store.Status {
	ck := &c.ck
	*ck = protocol.PopCheckpoint{
		BrokerName: c.p.Name(), Group: k.group, Topic: k.topic, QueueID: k.queue, StartOffset: at, Num: int32(len(offsets)),
		PopTime: c.out.PopTime, InvisibleTime: c.h.InvisibleTime, ReviveTime: c.out.PopTime + c.h.InvisibleTime, Diffs: ck.Diffs[:0],
		LogEnd: c.p.store.MaxPhysical(),
	}
	for _, offset := range offsets {
		ck.Diffs = append(ck.Diffs, int32(offset-at))
	}
	c.p.stats.checkpoint(c.key())
	return c.p.putCheckpoint(&c.note, c.out.ReviveQueueID, ck)
}

// give adds the messages to the answer.
func (c *popCall) give(k popKey, at int64, retry int32, res *store.GetResult) {
	c.p.stats.gotMessages(k.offsetKey, int64(res.Messages), int64(res.Bytes), true)
	c.starts = appendNumber(appendPopQueue(c.starts, retry, k.queue), ' ', at)
	c.offsets = appendPopQueue(c.offsets, retry, k.queue)
	separator := byte(' ')
	for _, offset := range res.Offsets {
		c.offsets = appendNumber(c.offsets, separator, offset)
		separator = ','
	}
	c.body.add(res)
	if retry == protocol.PopNormal || c.p.config().PopActualRetryTopic {
		c.body.segments = append(c.body.segments, res.Segments...)
		return
	}
	info := protocol.PopInfo{
		StartOffset: at, PopTime: c.out.PopTime, InvisibleTime: c.h.InvisibleTime, ReviveQueueID: c.out.ReviveQueueID,
		Retry: retry, BrokerName: c.p.Name(), QueueID: k.queue,
	}
	for _, segment := range res.Segments {
		c.rename(segment, &info)
	}
}

// appendPopQueue appends "retry queue" to a list that semicolons separate.
func appendPopQueue(dst []byte, retry, queue int32) []byte {
	if len(dst) > 0 {
		dst = append(dst, ';')
	}
	return appendNumber(appendNumber(dst, 0, int64(retry)), ' ', int64(queue))
}

// rename changes the topic of messages from a retry topic to the one in the request, and
// adds a property that says where they are. If a message has no room for that, it stays as
// it is: clients know the name of the retry topic too.
func (c *popCall) rename(records []byte, info *protocol.PopInfo) {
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
			c.props = protocol.AppendProperty(c.props, protocol.PropPopCK, alias(c.name))
		}
		m.Topic, m.Version, m.Properties = c.topic.TopicName, 0, alias(c.props)
		if body.text = protocol.AppendMessage(body.text, &m); len(body.text) > from {
			body.segments = append(body.segments, body.text[from:])
		} else {
			body.segments = append(body.segments, records[:n])
		}
		records = records[n:]
	}
}
