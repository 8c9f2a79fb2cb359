package pull

import (
	"fmt"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker/clients"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// Values of PullMessageResponseHeader.ForbiddenType.
const (
	forbiddenBroker       int32 = 1
	forbiddenGroup        int32 = 2
	forbiddenTopic        int32 = 3
	forbiddenBroadcast    int32 = 4
	forbiddenSubscription int32 = 5
)

// pullCall is the state of one pull, including while it is held. It is recycled with its Request, so nothing
// may refer to it after the response.
type pullCall struct {
	pullState

	// The rest is overwritten before it is read.
	header         protocol.PullMessageRequestHeader
	responseHeader protocol.PullMessageResponseHeader
}

// pullState is the part of a pullCall that is reset for each request.
type pullState struct {
	p           *Processor
	r           *remoting.Request
	topic       *meta.Topic
	group       *protocol.SubscriptionGroupConfig
	sub         *meta.Subscription
	sql         meta.SQLFilter   // for a subscription by expression
	retryFilter meta.RetryFilter // for a retry topic
	filter      store.Filter     // selects the messages; nil for all
	key         protocol.TopicGroup
	woken       bool // second run: the pull is not held again, and does not commit

	logical int32               // the number of a logical queue
	history statictopic.History // parts of the logical queue; nil for a physical queue
	part    *statictopic.Part   // the part that is read; header has its queue and offsets

	deadline time.Time // set while the pull is held
	due      int       // index in heldPulls.due
	slot     int       // index in the queue's list in heldPulls.queues; -1: paused
}

// pullBody holds the result of a Get until it is written to the connection.
type pullBody struct {
	res     store.GetResult
	release func()
}

var pullBodies sync.Pool

func newPullBody() *pullBody {
	if p, ok := pullBodies.Get().(*pullBody); ok {
		return p
	}

	p := &pullBody{}
	p.release = func() {
		p.res.Release()
		pullBodies.Put(p)
	}
	return p
}

// IsQuick reports whether a pull may run in the reader of its connection. This is true for a consumer that has caught up: its
// pull is held, or gets one message from memory. Pulls from static topics are excluded, because their logical offsets differ from
// the offsets in the store.
//
// IsQuick does not wait, but the pull itself can wait up to 100 ms for a stalled dispatcher.
func (p *Processor) IsQuick(r *remoting.Request) bool {
	h := &remoting.Scratch[pullCall](r).header
	if h.Decode(r.Fields) != nil {
		return false
	}
	t := p.Topics.Get(h.Topic)
	return t != nil && t.Mapping == nil && p.Store.IsAtTail(t.TopicName, h.QueueID, h.QueueOffset)
}

// pull handles PULL_MESSAGE and LITE_PULL_MESSAGE.
func (p *Processor) pull(r *remoting.Request) {
	c := remoting.Scratch[pullCall](r)
	c.pullState = pullState{p: p, r: r}
	if !p.Role.IsMaster() && !p.Config.Get().SlaveReadEnable {
		r.Error(protocol.RespSystemBusy, "[REJECTREQUEST]system busy, start flow control for a while")
		return
	}
	if r.FailOn(c.header.Decode(r.Fields)) {
		return
	}

	c.run()
}

// run reads messages, and then responds or holds the pull. It runs once more when the pull is woken.
func (c *pullCall) run() {
	c.responseHeader = protocol.PullMessageResponseHeader{}

	// A woken pull is resolved again, because its topic, group or subscription may have changed while it was held.
	if code, remark := c.resolveRequest(); code != protocol.RespSuccess {
		resp := c.r.Response()
		resp.Status = code
		resp.Remark = remark
		if c.responseHeader.ForbiddenType != 0 {
			resp.Header = &c.responseHeader
		}
		c.r.Reply(resp)
		return
	}

	if c.isRemotePart() {
		go c.forward() // other pulls must not wait for that broker
		return
	}

	c.filter = c.retryFilter.Restrict(c.p.Groups, c.storeFilter(), c.key.Topic, c.key.Group)
	if c.p.Config.Get().ColdDataFlowControlEnable && c.p.cold.throttle(c) {
		return
	}

	body := newPullBody()
	c.readMessages(&body.res)
	c.respond(body)
}

// Wake is called when there may be messages for a held pull, or on timeout.
func (c *pullCall) Wake() {
	if c.r.Conn.Closed() { // reading might consume an offset reset that nobody would get
		c.r.Ignore()
		return
	}
	c.woken = true
	c.r.Held = true
	c.run()
}

// resolveRequest finds the group, the topic, the part of a static topic, and the subscription. It
// rejects what Java rejects, in Java's order.
func (c *pullCall) resolveRequest() (protocol.ResponseCode, string) {
	h := &c.header
	if code, remark := c.checkBroker(); code != protocol.RespSuccess {
		return code, remark
	}

	c.group = c.p.Groups.GetOrCreate(h.ConsumerGroup)
	c.topic = c.p.Topics.Get(h.Topic)
	if code, remark := c.checkAccess(); code != protocol.RespSuccess {
		return code, remark
	}

	// In the second run, the header already has the queue and the offsets of the part.
	if c.topic.Mapping != nil && !c.woken {
		if code, remark := c.toPart(); code != protocol.RespSuccess {
			return code, remark
		}
	}

	// The queue of a remote part is one of another broker, which checks it itself.
	hasQueue := h.QueueID >= 0 && h.QueueID < c.topic.ReadQueueNums
	if !hasQueue && !c.isRemotePart() {
		return protocol.RespInvalidParameter, meta.IllegalQueueRemark(c.topic, h.QueueID, c.r.Conn.Remote())
	}

	c.key = protocol.TopicGroup{Topic: c.topic.TopicName, Group: c.group.GroupName}
	if err := c.p.Offsets.Admit(c.key, h.QueueID); err != nil {
		return protocol.RespSystemError, err.Error()
	}
	if code, remark := c.resolveSubscription(); code != protocol.RespSuccess {
		return code, remark
	}
	if h.SysFlag&protocol.PullCommitOffset != 0 && c.lacks("commitOffset", h.CommitOffset) {
		return protocol.RespSystemError, "commitOffset is missing"
	}

	return protocol.RespSuccess, ""
}

// checkBroker rejects pulls that the settings forbid.
func (c *pullCall) checkBroker() (protocol.ResponseCode, string) {
	cfg := c.p.Config.Get()
	if cfg.BrokerPermission&protocol.PermRead == 0 {
		return c.forbid(forbiddenBroker, fmt.Sprintf("the broker[%s] pulling message is forbidden", cfg.BrokerIP1))
	}
	if c.r.Code == protocol.CodeLitePullMessage && !cfg.LitePullMessageEnable {
		return c.forbid(forbiddenBroker, "the broker["+cfg.BrokerIP1+"] for lite pull consumer is forbidden")
	}
	return protocol.RespSuccess, ""
}

// checkAccess rejects a group or a topic that is missing, or may not be read.
func (c *pullCall) checkAccess() (protocol.ResponseCode, string) {
	switch h := &c.header; {
	case c.group == nil:
		return protocol.RespSubscriptionGroupNotExist, c.p.Groups.MissingRemark(h.ConsumerGroup, meta.NoGroupRemark(h.ConsumerGroup))
	case !c.group.ConsumeEnable:
		return c.forbid(forbiddenGroup, "subscription group no permission, "+h.ConsumerGroup)
	case c.topic == nil:
		return protocol.RespTopicNotExist, meta.NoTopicRemark(h.Topic)
	case c.topic.Perm&protocol.PermRead == 0:
		return c.forbid(forbiddenTopic, "the topic["+h.Topic+"] pulling message is forbidden")
	}

	return protocol.RespSuccess, ""
}

func (c *pullCall) forbid(kind int32, remark string) (protocol.ResponseCode, string) {
	c.responseHeader.ForbiddenType = kind
	return protocol.RespNoPermission, remark
}

// resolveSubscription finds the subscription, in the request or in the heartbeats.
func (c *pullCall) resolveSubscription() (protocol.ResponseCode, string) {
	h := &c.header
	cfg := c.p.Config.Get()
	c.sql = meta.SQLFilter{Topic: h.Topic, Filters: c.p.Filters, ForRetry: cfg.FilterSupportRetry}
	if h.SysFlag&protocol.PullSubscription != 0 {
		c.sub = c.p.Clients.InlineSubscription(c.key, h.Subscription, h.ExpressionType)
		if c.sub == nil || c.isSubscriptionIncomplete() {
			return protocol.RespSubscriptionParseFailed, "parse the consumer's subscription failed"
		}
		c.sql.Data = c.sub.InlineFilter
	} else if code, remark := c.findRegisteredSubscription(); code != protocol.RespSuccess {
		return code, remark
	}

	if !meta.IsTagType(c.sub.ExpressionType) && !cfg.EnablePropertyFilter {
		return protocol.RespSystemError, meta.NoFilterRemark(c.sub.ExpressionType)
	}
	return protocol.RespSuccess, ""
}

// isSubscriptionIncomplete reports whether Java cannot build the subscription in the request. A filter needs a version, and an
// empty expression stands for all messages only if its type is TAG or absent.
func (c *pullCall) isSubscriptionIncomplete() bool {
	h := &c.header
	if h.Subscription == "" && h.ExpressionType == "" {
		_, hasType := c.r.Fields.Get("expressionType")
		return hasType
	}
	return !meta.IsTagType(h.ExpressionType) && c.lacks("subVersion", h.SubVersion)
}

// findRegisteredSubscription finds the subscription in the heartbeats.
func (c *pullCall) findRegisteredSubscription() (protocol.ResponseCode, string) {
	h := &c.header
	sub, model, online := c.p.Clients.Subscription(h.ConsumerGroup, h.Topic)
	switch {
	case !online:
		return protocol.RespSubscriptionNotExist, "the consumer's group info not exist" + meta.SeeFAQ
	case model == clients.ModelBroadcasting && !c.group.ConsumeBroadcastEnable:
		return c.forbid(forbiddenBroadcast, "the consumer group["+h.ConsumerGroup+"] can not consume by broadcast way")
	case !c.p.Groups.MayRead(h.ConsumerGroup, h.Topic):
		return c.forbid(forbiddenSubscription, "the consumer group["+h.ConsumerGroup+"] is forbidden for topic["+h.Topic+"]")
	case sub == nil:
		return protocol.RespSubscriptionNotExist, "the consumer's subscription not exist" + meta.SeeFAQ
	case c.lacks("subVersion", h.SubVersion):
		return protocol.RespSystemError, "subVersion is missing"
	case sub.SubVersion < h.SubVersion:
		return protocol.RespSubscriptionNotLatest, "the consumer's subscription not latest"
	}

	c.sub = sub
	return c.resolveFilter()
}

// lacks reports whether the request has no such field. value is the field as decoded.
func (c *pullCall) lacks(key string, value int64) bool {
	if value != 0 {
		return false
	}
	_, ok := c.r.Fields.Get(key)
	return !ok
}

// resolveFilter finds the filter for a subscription from the heartbeats.
func (c *pullCall) resolveFilter() (protocol.ResponseCode, string) {
	if meta.IsTagType(c.sub.ExpressionType) {
		return protocol.RespSuccess, ""
	}

	c.sql.Data = c.p.Filters.Get(c.header.Topic, c.header.ConsumerGroup)
	switch {
	case c.sql.Data == nil:
		return protocol.RespFilterDataNotExist, "The broker's consumer filter data is not exist!Your expression may be wrong!"
	case c.sql.Data.ClientVersion < c.header.SubVersion:
		return protocol.RespFilterDataNotLatest, "the consumer's consumer filter data not latest"
	}

	return protocol.RespSuccess, ""
}

// bySQL reports whether the messages are selected by an expression.
func (c *pullCall) bySQL() bool {
	return !meta.IsTagType(c.sub.ExpressionType) && !c.sub.ClassFilterMode
}

// matches reports whether a new message may pass the client's filter.
func (c *pullCall) matches(a *store.Arrival) bool {
	if c.bySQL() {
		return c.sql.MatchArrival(a)
	}
	return c.sub.MatchUnit(a.TagsCode, a.Ext)
}

// storeFilter returns the filter for the store, or nil if the client wants all messages.
func (c *pullCall) storeFilter() store.Filter {
	switch {
	case c.bySQL():
		return &c.sql
	case !c.sub.MatchesAll():
		return c.sub
	}
	return nil
}

// readMessages commits the offset in the request, and reads messages from the store. After an operator has reset the group's
// offset, it does neither, because the offsets in the request are outdated.
func (c *pullCall) readMessages(res *store.GetResult) {
	h := &c.header
	if c.p.Config.Get().UseServerSideResetOffset {
		if at, ok := c.p.Offsets.TakeReset(c.key, h.QueueID); ok {
			res.Status = store.OffsetReset
			res.Next = at
			res.SuggestSlave = false
			res.Min = c.p.Store.MinOffset(c.key.Topic, h.QueueID)
			res.Max = c.p.Store.MaxOffset(c.key.Topic, h.QueueID)
			return
		}
	}

	// The client may commit a later offset while this pull reads or is held, and that offset must not be overwritten. So the
	// commit comes before the read, and is not repeated in the second run.
	if !c.woken && h.SysFlag&protocol.PullCommitOffset != 0 {
		c.p.Offsets.Commit(c.key, h.QueueID, h.CommitOffset)
	}

	q := store.GetQuery{
		Topic:       c.key.Topic,
		Queue:       h.QueueID,
		Offset:      h.QueueOffset,
		MaxMessages: int(h.MaxMsgNums),
		Filter:      c.filter,
	}

	began := time.Now()
	c.p.Store.Get(q, res)
	c.p.Stats.ObserveGetTime(time.Since(began))
}

// pullCode returns the response code for a status. moved means that the request's offset was not 0.
func pullCode(s store.GetStatus, moved bool) protocol.ResponseCode {
	switch s {
	case store.Found:
		return protocol.RespSuccess
	case store.NoMatchedMessage, store.MessageWasRemoving:
		return protocol.RespPullRetryImmediately
	case store.NoMatchedLogicQueue, store.NoMessageInQueue:
		if moved {
			return protocol.RespPullOffsetMoved
		}
		return protocol.RespPullNotFound
	case store.OffsetFoundNull, store.OffsetOverflowOne:
		return protocol.RespPullNotFound
	}

	return protocol.RespPullOffsetMoved
}

// stalledPullPause is how long a pull waits for a message that is being repaired or confirmed.
const stalledPullPause = 100 * time.Millisecond

// respond replies with what was found, or holds the request if there is nothing and the client can wait.
func (c *pullCall) respond(body *pullBody) {
	res := &body.res
	h := &c.header

	code := pullCode(res.Status, h.QueueOffset != 0)
	if !c.p.Role.IsMaster() {
		code = c.slaveResponseCode(res, code)
	}

	c.responseHeader = protocol.PullMessageResponseHeader{
		NextBeginOffset:      res.Next,
		MinOffset:            reportedMinOffset(c.topic, res.Min, res.Max),
		MaxOffset:            res.Max,
		TopicSysFlag:         c.topic.TopicSysFlag,
		GroupSysFlag:         c.group.GroupSysFlag,
		SuggestWhichBrokerID: c.suggestBroker(res.SuggestSlave),
	}

	if c.part != nil {
		code = c.toLogical(code, c.p.Role.IsMaster() && res.Status != store.OffsetReset)
	}

	c.p.Offsets.SetPullOffset(c.key, h.QueueID, res.Next)

	mayHold := !c.woken && h.SysFlag&protocol.PullSuspend != 0
	if code == protocol.RespPullNotFound && mayHold {
		stalled := res.Status == store.OffsetFoundNull // read before res goes back to its pool
		body.release()
		c.hold(stalled)
		return
	}

	c.p.Stats.CountGet(c.key, int64(res.Messages), int64(res.Bytes), code == protocol.RespSuccess)
	resp := c.r.Response()
	resp.Status = code
	resp.Remark = res.Status.String()
	resp.Header = &c.responseHeader

	if code != protocol.RespSuccess {
		body.release()
		c.r.Reply(resp)
		return
	}

	// The messages are sent straight from the mapped log, so the body is released only once they are written.
	c.r.SegmentsOnHeap(res.Copied)
	c.r.ReplySegments(resp, res.Segments, body.release)
}

// hold holds a pull that has found nothing, or rejects it if its connection holds too many. Clients back off
// after SYSTEM_BUSY, whereas after PULL_NOT_FOUND they would retry at once.
func (c *pullCall) hold(stalled bool) {
	if c.lacks("suspendTimeoutMillis", c.header.SuspendTimeoutMillis) {
		c.r.Error(protocol.RespSystemError, "suspendTimeoutMillis is missing")
		return
	}
	if !c.r.MayHold() || c.overcrowdsQueue() {
		c.r.Error(protocol.RespSystemBusy, remarkTooManyPolls)
		return
	}

	// Once it is held, c may be completed and recycled at any moment, so what is needed afterwards is read now.
	p := c.p
	conn := c.r.Conn

	// The message of a stalled pull is already in the queue, so an ordinary hold would end at once.
	if stalled {
		p.holds.pause(c, stalledPullPause)
	} else {
		p.holds.hold(c)
	}

	p.OnHold(conn)
}

// overcrowdsQueue reports whether a connection with many waiting requests would add a pull to a full queue; see FullQueue.
func (c *pullCall) overcrowdsQueue() bool {
	return c.r.Conn.Unanswered() > CrowdedQueue && c.p.holds.countFor(queueKey{c.key.Topic, c.header.QueueID}) >= FullQueue
}

const remarkTooManyPolls = "[TOO_MANY_POLLS]this connection has too many waiting requests, start flow control for a while"

// slaveResponseCode returns the response code on a slave. The master may have messages that the slave lacks, so the slave
// corrects a consumer's offset only with offsetCheckInSlave. A consumer that is ahead of the slave, or before the start of its
// log, is redirected to the master, or held if no master is reachable.
//
// A consumer that has caught up is held here. If such a consumer were redirected to a master that has just returned, it would
// poll this slave in a busy loop until it learns the new route, for up to 30 s.
func (c *pullCall) slaveResponseCode(res *store.GetResult, code protocol.ResponseCode) protocol.ResponseCode {
	if c.p.Config.Get().OffsetCheckInSlave {
		return code
	}

	// The store's correction of the offset is undone, because it rests on this slave's log alone.
	switch res.Status {
	case store.NoMessageInQueue, store.OffsetTooSmall, store.OffsetOverflowBadly, store.OffsetFoundNull:
		res.Next = c.header.QueueOffset
	}

	switch {
	case code != protocol.RespPullOffsetMoved:
		return code
	case c.p.Role.MasterReachable() && !res.SuggestSlave:
		return protocol.RespPullRetryImmediately // the client pulls from the master next
	}

	return protocol.RespPullNotFound
}

// suggestBroker returns the id of the broker that the client should pull from next.
func (c *pullCall) suggestBroker(slow bool) int64 {
	cfg := c.p.Config.Get()
	switch {
	case cfg.SlaveReadEnable && slow:
		return c.group.WhichBrokerWhenConsumeSlowly
	case cfg.SlaveReadEnable && c.p.Role.IsMaster():
		return c.group.BrokerID
	}
	return protocol.MasterID
}
