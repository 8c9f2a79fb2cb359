package broker

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// POP: a client gets the next messages of a topic from any queue, and acknowledges each one
// by itself (Java's PopMessageProcessor and related classes, without RocksDB).
//
//	popping.go             what the rest of the broker uses
//	pop.go, popqueue.go    POP_MESSAGE
//	popwait.go             pops that wait for messages
//	popack.go              ACK_MESSAGE, BATCH_ACK_MESSAGE, CHANGE_MESSAGE_INVISIBLETIME
//	poplook.go             PEEK_MESSAGE, NOTIFICATION, POLLING_INFO
//	poporder.go            pops in order; consumerOrderInfo.json
//	retryowner.go          retry topics whose name fits several groups
//	revivenote.go          records for the revive topic
//	revive.go, revivefar.go  delivering again what was not acknowledged
//
// A pop moves the group's offset past the messages that it takes, and writes a checkpoint
// that lists them. The timer delivers the checkpoint to the cluster's revive topic, shortly
// before the messages become visible again. Acknowledgements go the same way. The reader of
// that topic (the reviver) puts the messages without an acknowledgement into the group's
// retry topic, from which they are popped again.
//
// No message is lost in a crash. The checkpoint is in the log before the offset moves, and
// consumerOffset.json is written only after that part of the log is on disk. A slave copies
// offsets only after the log before them. So a pop need not wait for the disk or for
// replicas: if they lack the checkpoint, they lack the new offset too, and the messages are
// popped once more.

// PopSettings holds the settings of Java's BrokerConfig about POP.
type PopSettings struct {
	PopPollingSize       int   `conf:"popPollingSize"`    // how many requests of a group may wait for a topic or a queue
	PopPollingMapSize    int   `conf:"popPollingMapSize"` // for how many topics or queues, counted for each group, requests may wait
	MaxPopPollingSize    int64 `conf:"maxPopPollingSize"` // how many requests may wait in total
	PopPollingForce      int64 `conf:"popLongPollingForceNotifyInterval"`
	PopFromRetry         int   `conf:"popFromRetryProbability"` // percent
	RetryTopicV2         bool  `conf:"enableRetryTopicV2"`
	RetrieveV1           bool  `conf:"retrieveMessageFromPopRetryTopicV1"`
	PopInitInMemory      bool  `conf:"initPopOffsetByCheckMsgInMem"`
	PopActualRetryTopic  bool  `conf:"popResponseReturnActualRetryTopic"`
	PopThresholdEnable   bool  `conf:"enablePopMessageThreshold"`
	PopThreshold         int64 `conf:"popInflightMessageThreshold"`
	NotifyAfterPopOrder  bool  `conf:"enableNotifyAfterPopOrderLockRelease"`
	ReviveInterval       int64 `conf:"reviveInterval"`               // ms
	SkipCheckpointAtLast bool  `conf:"skipWhenCKRePutReachMaxTimes"` // see revivefar.go
}

func defaultPopSettings() PopSettings {
	return PopSettings{
		PopPollingSize: 1024, PopPollingMapSize: 100_000, MaxPopPollingSize: 100_000, PopPollingForce: 800,
		PopFromRetry: 20, RetrieveV1: true, PopInitInMemory: true, PopThreshold: 10_000, NotifyAfterPopOrder: true,
		ReviveInterval: 1000,
	}
}

// retries returns the versions of retry topics to pop from. After a change of the setting,
// messages are still in the topic with the other name.
func (s *PopSettings) retries() []int32 {
	if s.RetryTopicV2 && !s.RetrieveV1 {
		return []int32{protocol.PopRetryV2}
	}
	return []int32{protocol.PopRetryV1, protocol.PopRetryV2}
}

// readPop reads the header of POP_MESSAGE, and sets missing fields to their defaults.
func readPop(h *protocol.PopMessageRequestHeader, fields protocol.Fields, now int64) error {
	err := h.Decode(fields)
	h.QueueID = max(h.QueueID, -1)
	h.InvisibleTime, h.PollTime, h.BornTime = protocol.ClampMillis(h.InvisibleTime), protocol.ClampMillis(h.PollTime), protocol.ClampMillis(h.BornTime)
	if h.BornTime == 0 {
		h.BornTime = now
	}
	if h.Expression == "" { // all messages, whatever the type of the expression
		h.ExpressionType = ""
	}
	return err
}

// popCall is the state of one pop, even while it waits for messages. Like a pullCall it is
// recycled with its Request.
type popCall struct {
	onePop

	// The rest is written anew before it is read. Buffers keep their memory.
	h                       protocol.PopMessageRequestHeader
	busy                    []busyQueue
	body                    *popBody
	status                  store.Status // the error if messages were there but could not be popped
	starts, offsets, counts []byte       // the texts in out
	name, props             []byte
	ck                      protocol.PopCheckpoint
	note                    reviveNote
}

// onePop is the part of a popCall that begins anew with each request.
type onePop struct {
	p      *popping
	r      *remoting.Request
	topic  *topic
	group  *protocol.SubscriptionGroupConfig
	chosen store.Filter // nil: all messages
	sql    sqlFilter
	owned  retryFilter
	end    time.Time // until when it may wait
	runs   int       // how often it ran since it last moved an offset
	out    protocol.PopMessageResponseHeader
}

// popBody holds the popped messages until they are written to the connection.
type popBody struct {
	results  []store.GetResult
	used     int
	segments [][]byte
	text     []byte // messages that were changed, and so are not sent from the log
	messages int
	bytes    int
	release  func()
}

// popBytes limits the messages in one answer. The rest of the frame is for the header, and
// for the properties that messages from retry topics get.
const popBytes = protocol.MaxFrame - 1<<20

var popBodies sync.Pool

func newPopBody() *popBody {
	if p, ok := popBodies.Get().(*popBody); ok {
		return p
	}
	p := &popBody{}
	p.release = func() {
		for i := range p.results[:p.used] {
			p.results[i].Release()
		}
		clear(p.segments)
		p.used, p.segments, p.text, p.messages, p.bytes = 0, p.segments[:0], p.text[:0], 0, 0
		popBodies.Put(p)
	}
	return p
}

// reply answers r with the messages.
func (p *popBody) reply(r *remoting.Request, resp *protocol.Command) {
	r.SegmentsOnHeap(3 * len(p.text)) // segments also point into the arrays that text has outgrown
	for i := range p.results[:p.used] {
		r.SegmentsOnHeap(p.results[i].Copied)
	}
	r.ReplySegments(resp, p.segments, p.release)
}

// next returns an empty result.
func (p *popBody) next() *store.GetResult {
	if p.used == len(p.results) {
		p.results = append(p.results, store.GetResult{})
	}
	p.used++
	return &p.results[p.used-1]
}

// back removes the last result, whose messages are not used.
func (p *popBody) back() {
	p.used--
	p.results[p.used].Release()
}

// fits reports whether there is room for the messages of one more queue. A result has at
// least one message, however large it is.
func (p *popBody) fits(res *store.GetResult) bool {
	return p.messages == 0 || p.bytes+res.Bytes <= popBytes
}

// add counts the messages of a result.
func (p *popBody) add(res *store.GetResult) {
	p.messages += res.Messages
	p.bytes += res.Bytes
}

// pop handles POP_MESSAGE.
func (p *popping) pop(r *remoting.Request) {
	s := scratchOf(r)
	if s.pop == nil {
		s.pop = &popCall{}
	}
	c := s.pop
	now := p.now()
	c.onePop = onePop{p: p, r: r}
	if err := readPop(&c.h, r.Fields, now.UnixMilli()); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if code, remark := c.check(now.UnixMilli()); code != protocol.RespSuccess {
		c.reply(code, remark)
		return
	}
	c.end = popEnd(now, c.h.BornTime, c.h.PollTime)
	c.run()
}

// popEarly is how long before its deadline a waiting pop is answered, ms.
const popEarly = 50

// popEnd returns until when a request may wait. born is in ms since 1970, wait in ms.
func popEnd(now time.Time, born, wait int64) time.Time {
	left := min(protocol.ClampMillis(born)+protocol.ClampMillis(wait)-now.UnixMilli(), protocol.ClampMillis(wait), time.Hour.Milliseconds()) - popEarly
	return now.Add(protocol.Millis(left))
}

// resolve finds the topic, the group, and the filter for the messages that are wanted.
func (c *popCall) resolve() (code protocol.ResponseCode, remark string) {
	c.topic, c.group, code, remark = c.p.popTarget(c.r, c.h.Topic, c.h.ConsumerGroup, c.h.QueueID)
	if code != protocol.RespSuccess {
		return code, remark
	}
	if err := c.p.admitRetryTopic(c.key(), c.h.QueueID); err != nil && !c.h.Order {
		return protocol.RespSystemError, err.Error()
	}
	return c.subscribe()
}

// check refuses a request that is late or wrong in itself, or for a broker without a timer.
func (c *popCall) check(now int64) (protocol.ResponseCode, string) {
	cfg, h := c.p.config(), &c.h
	switch {
	case now-h.BornTime-h.PollTime > 500:
		return protocol.RespPollingTimeout, "the broker[" + cfg.BrokerIP1 + "] pop message is timeout too much"
	case h.MaxMsgNums > protocol.MaxPopMessages || h.MaxMsgNums < 1:
		return protocol.RespInvalidParameter, fmt.Sprintf("the broker[%s] pop message's num is %d, want 1 to %d", cfg.BrokerIP1, h.MaxMsgNums, protocol.MaxPopMessages)
	case len(h.AttemptID) > maxAttemptID:
		return protocol.RespInvalidParameter, fmt.Sprintf("the attempt id has %d bytes, want at most %d", len(h.AttemptID), maxAttemptID)
	case c.p.timer == nil || !cfg.TimerWheelEnable:
		return protocol.RespSystemError, "the broker[" + cfg.BrokerIP1 + "] pop message is forbidden because timerWheelEnable is false"
	case len(protocol.PrefixRetry)+len(h.ConsumerGroup)+1+len(h.Topic) > protocol.MaxGroupName:
		return protocol.RespInvalidParameter, fmt.Sprintf("the names of group %s and topic %s are too long for a retry topic", h.ConsumerGroup, h.Topic)
	}
	return protocol.RespSuccess, ""
}

// popTarget finds topic and group of a request of the POP family, or says why it is refused.
func (p *popping) popTarget(r *remoting.Request, name, group string, queue int32) (t *topic, g *protocol.SubscriptionGroupConfig, code protocol.ResponseCode, remark string) {
	cfg := p.config()
	if cfg.BrokerPermission&protocol.PermRead == 0 {
		return nil, nil, protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] pop message is forbidden"
	}
	t = p.topics.get(name)
	switch {
	case t == nil:
		return nil, nil, protocol.RespTopicNotExist, noTopic(name)
	case t.Perm&protocol.PermRead == 0:
		return nil, nil, protocol.RespNoPermission, "the topic[" + name + "] peeking message is forbidden"
	case queue >= t.ReadQueueNums:
		return nil, nil, protocol.RespInvalidParameter, illegalQueue(r, t, queue)
	}
	g = p.groups.find(group)
	switch {
	case g == nil:
		return nil, nil, protocol.RespSubscriptionGroupNotExist, p.groups.whyMissing(group, noGroup(group))
	case !g.ConsumeEnable:
		return nil, nil, protocol.RespNoPermission, "subscription group no permission, " + group
	}
	if err := p.admit(t, group, queue); err != nil {
		return nil, nil, protocol.RespSystemError, err.Error()
	}
	return t, g, protocol.RespSuccess, ""
}

func illegalQueue(r *remoting.Request, t *topic, queue int32) string {
	return fmt.Sprintf("queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d] consumer:[%s]",
		queue, t.TopicName, t.ReadQueueNums, r.Conn.Remote())
}

// subscribe makes a filter of the request's expression.
func (c *popCall) subscribe() (protocol.ResponseCode, string) {
	sub := c.p.clients.inlineSubscription(c.key(), c.h.Expression, c.h.ExpressionType)
	if sub == nil || !isTagType(sub.ExpressionType) && sub.inline == nil {
		return protocol.RespSubscriptionParseFailed, "parse the consumer's subscription failed"
	}
	c.chosen = nil
	if !isTagType(sub.ExpressionType) {
		c.sql = sqlFilter{topic: c.topic.TopicName, data: sub.inline, filters: c.p.filters}
		c.chosen = &c.sql
	} else if !sub.all() {
		c.chosen = sub
	}
	return protocol.RespSuccess, ""
}

// key returns the topic and the group. Its strings stay valid after the request.
func (c *popCall) key() offsetKey { return offsetKey{c.topic.TopicName, c.group.GroupName} }

func (c *popCall) full() bool { return c.body.messages >= int(c.h.MaxMsgNums) }

// run looks for messages, and then answers or waits. When a waiting pop is woken, run is
// called again. Meanwhile the topic may have got more queues, or the group may have been
// forbidden to consume.
func (c *popCall) run() {
	if c.r.Conn.Closed() { // the client would not get the messages, and they would be invisible for a while
		c.r.Ignore()
		return
	}
	if code, remark := c.resolve(); code != protocol.RespSuccess {
		c.reply(code, remark)
		return
	}
	if remark := c.p.mayPop(); remark != "" {
		c.reply(protocol.RespServiceNotAvailable, remark)
		return
	}
	c.runs++
	c.begin()
	c.collect()
	c.fromBusy()
	if c.body.messages > 0 {
		c.found()
		return
	}
	c.body.release()
	if c.status != store.PutOK {
		code, remark := c.p.refusal(c.status)
		c.reply(code, remark)
		return
	}
	look := popLook{p: c.p, k: c.key(), queue: c.h.QueueID, order: c.h.Order, attempt: c.h.AttemptID}
	if code := c.p.popWaits.hold(c, look, c.end, c.runs); code != protocol.RespSuccess {
		c.p.stats.gotMessages(c.key(), 0, 0, false)
		c.reply(code, store.NoMessageInQueue.String())
	}
}

// Wake is called when there may be messages for a waiting pop, or its time is over.
func (c *popCall) Wake() { c.run() }

func (c *popCall) request() *remoting.Request { return c.r }

// filter identifies the filter of the client. The members of a group have the same one.
func (c *popCall) filter() any {
	switch f := c.chosen.(type) {
	case *sqlFilter:
		return f.data
	case *subscription:
		return f
	}
	return nil
}

// wants reports whether the client may want an arrived message.
func (c *popCall) wants(a *store.Arrival) bool {
	switch f := c.chosen.(type) {
	case *sqlFilter:
		return f.wants(a)
	case *subscription:
		return f.MatchUnit(a.TagsCode, a.Ext)
	}
	return true
}

// mayPop returns why messages cannot be popped from this broker, or "". A slave that acts
// as master allows it if other brokers can store its checkpoints.
func (p *popping) mayPop() string {
	switch {
	case !p.isSlave():
		return p.b.fence()
	case !p.b.escapes() || !p.b.acting.acts():
		return "this broker is a slave, which hands out no messages by POP"
	}
	return ""
}

func (c *popCall) begin() {
	revive := popInOrder
	if !c.h.Order {
		revive = int32(c.p.pops.turn.Add(1) % uint32(c.p.reviveQueues()))
	}
	c.body, c.status = newPopBody(), store.PutOK
	c.starts, c.offsets, c.counts = c.starts[:0], c.offsets[:0], c.counts[:0]
	c.out = protocol.PopMessageResponseHeader{PopTime: c.p.now().UnixMilli(), InvisibleTime: c.h.InvisibleTime, ReviveQueueID: revive}
}

// popInOrder is in the place of the revive queue for pops in order, which have no checkpoint.
const popInOrder int32 = 999

// collect pops from the queues. The retry topics normally come last. But in a share of the
// calls (popFromRetryProbability) they come first, so that their messages are not delayed
// for ever.
func (c *popCall) collect() {
	chance := rand.Int32N(100)
	early := int(chance) < c.p.config().PopFromRetry
	if early && !c.h.Order {
		c.fromRetries(chance)
	}
	if c.h.QueueID >= 0 {
		c.fromQueue(c.topic, c.h.QueueID, protocol.PopNormal)
	} else {
		c.fromTopic(c.topic, protocol.PopNormal)
	}
	if !early && !c.h.Order && !c.full() {
		c.fromRetries(chance)
	}
}

// fromRetries pops from one of the group's retry topics for c.topic. It does not mix them,
// because clients cannot tell their messages apart.
func (c *popCall) fromRetries(chance int32) {
	versions, before := c.p.config().retries(), c.body.messages
	for i := range versions {
		version := versions[(int(chance)+i)%len(versions)]
		c.name = protocol.AppendPopRetryTopic(c.name[:0], version, c.topic.TopicName, c.group.GroupName)
		if t := c.p.topics.get(alias(c.name)); t != nil && c.body.messages == before {
			// The broker creates retry topics with one queue. Further ones count against the limits.
			if t.ReadQueueNums <= 1 || c.p.admit(t, c.group.GroupName, -1) == nil {
				c.fromTopic(t, version)
			} else {
				c.fromQueue(t, 0, version)
			}
		}
	}
}

// fromTopic begins with any of the queues: if all have many messages, the answer is full before
// the others have their turn.
func (c *popCall) fromTopic(t *topic, retry int32) {
	from := rand.Int32N(max(1, t.ReadQueueNums))
	for i := range t.ReadQueueNums {
		c.fromQueue(t, (from+i)%t.ReadQueueNums, retry)
	}
}

// found answers with the messages. If more are left, it wakes the next waiting request.
func (c *popCall) found() {
	if c.out.RestNum > 0 {
		c.p.popWaits.wake(popKey{c.key(), c.h.QueueID})
	}
	c.out.StartOffsetInfo, c.out.MsgOffsetInfo, c.out.OrderCountInfo = alias(c.starts), alias(c.offsets), alias(c.counts)
	resp := c.r.Response()
	resp.Remark, resp.Header = store.Found.String(), &c.out
	c.body.reply(c.r, resp)
}

// reply answers without messages, but with the header, which clients need in any case.
func (c *popCall) reply(code protocol.ResponseCode, remark string) {
	resp := c.r.Response()
	resp.Status, resp.Remark, resp.Header = code, remark, &c.out
	c.r.Reply(resp)
}

// appendNumber appends a separator, unless it is the first, and a number.
func appendNumber(dst []byte, separator byte, n int64) []byte {
	if separator != 0 {
		dst = append(dst, separator)
	}
	return strconv.AppendInt(dst, n, 10)
}
