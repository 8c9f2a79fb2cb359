package broker

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// sendCall is the state of one send request until its answer. It is recycled with its
// Request, so that a send allocates nothing. Nothing may refer to it after the answer.
type sendCall struct {
	oneSend

	// The rest is written anew before it is read. Buffers keep their memory.
	h     protocol.SendMessageRequestHeader
	props sendProps
	text  []byte // properties as stored
	m     protocol.Message
	batch []protocol.Message
	ends  []int // where the properties of each message in batch end in text
	res   store.PutResult
	out   protocol.SendMessageResponseHeader
}

// oneSend is the part of a sendCall that begins anew with each request.
type oneSend struct {
	b       *Broker
	r       *remoting.Request
	topic   *topic
	created bool // this message has created the topic
	half    bool // the message waits for the end of its transaction
	acks    int  // how many replicas must have it before the answer; 0 and 1: only this broker

	mapping *mapping // of a static topic; nil for others, and if the message is for a physical queue
	counted *mapping // the mapping that counts the message as on its way, nil if none does
	part    *statictopic.Part
	logical int32 // queue
}

// scratch is what a recycled Request keeps for its handlers.
type scratch struct {
	send *sendCall
	pull *pullCall
	pop  *popCall
	ack  *ackCall
}

func scratchOf(r *remoting.Request) *scratch {
	s, ok := r.Scratch.(*scratch)
	if !ok {
		s = &scratch{}
		r.Scratch = s
	}
	return s
}

// send handles SEND_MESSAGE, SEND_MESSAGE_V2 and SEND_BATCH_MESSAGE. It runs in the reader
// of the connection, so requests that were read together are written to the log together.
func (b *Broker) send(r *remoting.Request) {
	s := scratchOf(r)
	if s.send == nil {
		s.send = &sendCall{}
	}
	c := s.send
	c.oneSend = oneSend{b: b, r: r}
	err := c.h.DecodeOf(r.Code, r.Fields)
	remark := b.flowControl(r)
	code := protocol.RespSystemError
	fence := b.fence()
	switch {
	case fence != "":
		code, remark = protocol.RespServiceNotAvailable, fence
	case remark != "":
		code = protocol.RespSystemBusy
	case err != nil:
		remark = err.Error()
	case len(r.Body) == 0:
		remark = "the message has no body"
	default:
		code, remark = c.resolve()
	}
	if code != protocol.RespSuccess {
		c.refuse(code, remark)
		return
	}
	if c.h.Batch {
		code, remark = c.putBatch()
	} else {
		code, remark = c.putOne()
	}
	if code != protocol.RespSuccess {
		c.refuse(code, remark)
		return
	}
	r.Conn.AfterBatch(c)
}

// resolve finds the topic, or creates it, and the part of a static topic. It refuses what
// Java refuses, in Java's order.
func (c *sendCall) resolve() (protocol.ResponseCode, string) {
	c.topic = c.b.topics.get(c.h.Topic)
	if code, remark := c.check(); code != protocol.RespSuccess {
		return code, remark
	}
	if c.topic == nil {
		if code, remark := c.createTopic(); code != protocol.RespSuccess {
			return code, remark
		}
	}
	if c.topic.mapping != nil {
		if code, remark := c.toPart(); code != protocol.RespSuccess {
			return code, remark
		}
	}
	return c.checkQueue()
}

// check makes the checks that come before a missing topic is created. Until then c.topic is nil.
func (c *sendCall) check() (protocol.ResponseCode, string) {
	cfg := c.b.config()
	if at := cfg.StartAcceptSendRequest; at > 0 && time.Now().UnixMilli() < at {
		return protocol.RespSystemError, "broker unable to service, until " + time.UnixMilli(at).Format("2006-01-02 15:04:05,000")
	}
	if cfg.BrokerPermission&protocol.PermWrite == 0 && c.topic != nil && c.topic.Order {
		return protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] sending message is forbidden"
	}
	if remark := c.badTopic(); remark != "" {
		return protocol.RespInvalidParameter, remark
	}
	if sendForbidden(c.h.Topic) {
		return protocol.RespNoPermission, "Sending message to topic[" + c.h.Topic + "] is forbidden."
	}
	return protocol.RespSuccess, ""
}

// checkQueue refuses a queue that the topic does not have.
func (c *sendCall) checkQueue() (protocol.ResponseCode, string) {
	if limit := max(c.topic.WriteQueueNums, c.topic.ReadQueueNums); c.h.QueueID >= limit {
		return protocol.RespInvalidParameter, fmt.Sprintf("request queueId[%d] is illegal, %s Producer: %s",
			c.h.QueueID, describeTopic(&c.topic.TopicConfig), c.r.Conn.Remote())
	}
	if c.h.QueueID < 0 && c.topic.WriteQueueNums <= 0 {
		return protocol.RespSystemError, "the topic[" + c.h.Topic + "] has no queue to write to"
	}
	return protocol.RespSuccess, ""
}

// badTopic is badTopicName, but accepts existing retry topics: those of POP have a "+"
// in their name.
func (c *sendCall) badTopic() string {
	if c.topic != nil && isRetryTopic(c.h.Topic) && store.IsValidDirName(c.h.Topic) {
		return ""
	}
	return badTopicName(c.h.Topic)
}

// createTopic creates a missing topic from its template.
func (c *sendCall) createTopic() (protocol.ResponseCode, string) {
	flag := int32(0)
	retry := isRetryTopic(c.h.Topic)
	if c.b.topics.count() >= maxAutoTopics && (!retry || c.b.groups.get(strings.TrimPrefix(c.h.Topic, protocol.PrefixRetry)) == nil) {
		return protocol.RespTopicNotExist, "topic " + c.h.Topic + ": " + errTopicLimit.Error()
	}
	if c.h.UnitMode {
		flag = unitFlag(!retry, retry)
	}
	c.topic, c.created = c.b.topics.createFromTemplate(c.h.Topic, c.h.DefaultTopic, c.h.DefaultTopicQueueNums, flag)
	if c.topic == nil && retry {
		c.topic, c.created = c.b.topics.ensure(c.h.Topic, 1, protocol.PermRead|protocol.PermWrite, false, flag)
	}
	if c.topic == nil {
		return protocol.RespTopicNotExist, "topic[" + c.h.Topic + "] not exist, apply first please!" + seeFAQ
	}
	return protocol.RespSuccess, ""
}

// queue returns the queue that the message goes to.
func (c *sendCall) queue() int32 {
	if c.h.QueueID >= 0 {
		return c.h.QueueID
	}
	return randomQueue(c.topic.WriteQueueNums)
}

func randomQueue(queues int32) int32 {
	if queues <= 0 {
		return 0
	}
	return rand.Int32N(queues)
}

// putOne appends the message of a request without batch.
func (c *sendCall) putOne() (protocol.ResponseCode, string) {
	cfg := c.b.config()
	m := &c.m
	c.fill(m)
	c.out = protocol.SendMessageResponseHeader{QueueID: m.QueueID}
	c.props.read(c.h.Properties)
	if !c.setAcks() {
		return c.b.refusal(store.InSyncReplicasNotEnough)
	}
	if code, remark := c.retryOrDLQ(m); code != protocol.RespSuccess {
		return code, remark
	}
	if c.topic.compacted && c.props.keys == "" {
		return protocol.RespMessageIllegal, "Required message key is missing"
	}
	c.half = c.props.transaction() && !(m.ReconsumeTimes > 0 && c.props.delay > 0)
	if c.half && cfg.RejectTransactionMessage {
		return protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] sending transaction message is forbidden"
	}
	if c.props.badDelay && !c.half {
		return protocol.RespSystemError, "the property DELAY is no number, want the level of a delay"
	}
	c.props.capDelay(c.b.schedule.maxLevel())
	c.text = c.props.appendStored(c.text[:0], cfg)
	if c.props.uniqKey == "" {
		from := len(c.text) - 1 - protocol.UniqKeyLen
		c.props.uniqKey = alias(c.text[from : len(c.text)-1])
	}
	if err := c.admitQueue(m.Topic, m.QueueID, c.h.Properties); err != nil {
		return protocol.RespSystemError, err.Error()
	}
	if c.half || c.props.delay > 0 || c.props.timer { // its later delivery cannot be rejected
		c.b.store.ReserveQueue(m.Topic, m.QueueID)
	}
	if code, remark := c.divert(m); code != protocol.RespSuccess {
		return code, remark
	}
	m.Properties = alias(c.text)
	c.out.TransactionID = c.props.uniqKey
	c.res = c.b.store.BeginAppend(m)
	return c.outcome()
}

// divert changes the topic of a message that consumers must not see yet to the one where it waits.
func (c *sendCall) divert(m *protocol.Message) (protocol.ResponseCode, string) {
	if c.half {
		c.text = divertHalf(m, c.text, c.props.uniqKey)
		return protocol.RespSuccess, ""
	}
	if c.props.delay > 0 {
		c.text = c.b.schedule.divert(m, c.text, c.props.delay)
		return protocol.RespSuccess, ""
	}
	if !c.props.timer {
		return protocol.RespSuccess, ""
	}
	topic := m.Topic
	text, out, status := c.b.divertTimer(&c.props.when, m, c.text)
	if status != store.PutOK {
		return c.b.refusal(status)
	}
	c.text = text
	if out > 0 {
		c.out.RecallHandle = c.b.recallHandleOf(topic, c.props.uniqKey, out)
	}
	return protocol.RespSuccess, ""
}

// fill makes the message from the request, without its properties.
func (c *sendCall) fill(m *protocol.Message) {
	*m = protocol.Message{
		Topic: c.topic.TopicName, QueueID: c.queue(), Flag: c.h.Flag, SysFlag: c.h.SysFlag,
		BornTimestamp: c.h.BornTimestamp, BornHost: c.r.Conn.Peer(), ReconsumeTimes: c.h.ReconsumeTimes,
		Body: c.r.Body,
	}
	if c.topic.TopicFilterType == protocol.MultiTag {
		m.SysFlag |= protocol.SysFlagMultiTags
	}
}

// retryOrDLQ is for messages to retry topics. If a message was tried too often, or comes
// from a group that consumes in order, retryOrDLQ changes its topic to the group's dead
// letter queue.
func (c *sendCall) retryOrDLQ(m *protocol.Message) (protocol.ResponseCode, string) {
	if !isRetryTopic(m.Topic) {
		return protocol.RespSuccess, ""
	}
	group, _, _ := strings.Cut(strings.TrimPrefix(m.Topic, protocol.PrefixRetry), "+")
	g := c.b.groups.find(group)
	if g == nil {
		return protocol.RespSubscriptionGroupNotExist, c.b.groups.whyMissing(group, "subscription group not exist, "+group+" "+seeFAQ)
	}
	limit := g.RetryMaxTimes
	if c.r.Version >= versionMaxReconsume && c.h.HasMaxReconsumeTimes {
		limit = c.h.MaxReconsumeTimes
	}
	if c.h.ReconsumeTimes <= limit && !c.b.locks.held(group) {
		return protocol.RespSuccess, ""
	}
	dead, created := c.b.topics.ensure(dlqTopic(group), 1, protocol.PermRead|protocol.PermWrite, false, 0)
	c.created = c.created || created
	m.Topic, m.QueueID = dead.TopicName, 0
	c.props.deadLetter = true
	c.props.delay = -1
	return protocol.RespSuccess, ""
}

// versionMaxReconsume is V3_4_9. From this version on, clients send their own maximum of attempts.
const versionMaxReconsume = 121

// outcome converts the store's status to a response code. RespSuccess means that the
// messages are in the log.
func (c *sendCall) outcome() (protocol.ResponseCode, string) {
	if _, ok := storedCode(c.res.Status); ok {
		return protocol.RespSuccess, ""
	}
	return c.b.refusal(c.res.Status)
}

// storedCode returns the response code for a status. ok is false if the message is not in the log.
func storedCode(s store.Status) (protocol.ResponseCode, bool) {
	switch s {
	case store.PutOK:
		return protocol.RespSuccess, true
	case store.FlushDiskTimeout:
		return protocol.RespFlushDiskTimeout, true
	case store.FlushSlaveTimeout:
		return protocol.RespFlushSlaveTimeout, true
	case store.SlaveNotAvailable:
		return protocol.RespSlaveNotAvailable, true
	}
	return 0, false
}

// refusal returns the code and the remark for a status with which nothing was written.
func (c *core) refusal(s store.Status) (protocol.ResponseCode, string) {
	switch s {
	case store.ServiceNotAvailable:
		return protocol.RespServiceNotAvailable, "service not available now. It may be caused by one of the following reasons: " +
			"the broker's disk is full [" + c.diskUse() + "], messages are put to the slave, message store has been shut down, etc."
	case store.CreateMappedFileFailed:
		return protocol.RespSystemError, "create mapped file failed, server is busy or broken."
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return protocol.RespMessageIllegal, illegalMessage(c.config())
	case store.PageCacheBusy:
		return protocol.RespSystemBusy, "[PC_SYNCHRONIZED]broker busy, start flow control for a while"
	case store.InSyncReplicasNotEnough:
		return protocol.RespSystemError, "in-sync replicas not enough"
	}
	return timerRefusal(c.config(), s)
}

// timerRefusal returns the code and the remark for a message that the timer does not accept.
func timerRefusal(cfg *Config, s store.Status) (protocol.ResponseCode, string) {
	switch s {
	case store.WheelTimerMsgIllegal:
		return protocol.RespMessageIllegal, fmt.Sprintf("timer message illegal, the delay time should not be bigger than the max delay %dms; "+
			"or if set del msg, the delay time should be bigger than the current time", cfg.TimerMaxDelaySec*1000)
	case store.WheelTimerFlowControl:
		n := cfg.TimerCongestNumEachSlot
		return protocol.RespSystemError, fmt.Sprintf("timer message is under flow control, max num limit is %d or the current value is greater than %d "+
			"and less than %d, trigger random flow control", 2*n, n, 2*n)
	case store.WheelTimerNotEnable:
		return protocol.RespSystemError, fmt.Sprintf("accurate timer message is not enabled, timerWheelEnable is %t", cfg.TimerWheelEnable)
	}
	return protocol.RespSystemError, s.String()
}

func illegalMessage(cfg *Config) string {
	return fmt.Sprintf("the message is illegal, maybe msg body or properties length not matched. "+
		"msg body length limit %dB, msg properties length limit 32KB.", cfg.MaxMessageSize)
}

func (c *core) diskUse() string {
	u := c.store.DiskUsage()
	return fmt.Sprintf("CL: %5.2f CQ: %5.2f INDEX: %5.2f", u.CommitLog, u.ConsumeQueue, u.Index)
}

// count adds the messages to the statistics, under the name of the topic that holds them.
func (c *sendCall) count() {
	t := c.topic
	if c.half {
		c.b.transactions.metrics.Add(t.TopicName, 1, c.b.now().UnixMilli())
	}
	if c.props.deadLetter {
		c.b.metrics.deadLetter(offsetKey{t.TopicName, groupOfRetry(t.TopicName)})
	}
	if c.m.Topic != "" && !c.h.Batch && c.m.Topic != t.TopicName {
		if stored := c.b.topics.get(c.m.Topic); stored != nil {
			t = stored
		}
	}
	c.b.stats.putMessages(t, int64(c.res.Count), int64(c.res.Size))
	if !ofGroup(t.TopicName) { // as in Java
		c.b.metrics.put(t.TopicName, c.props.kind(), &c.res)
	}
}

func (c *sendCall) batchIDs() string {
	ids := make([]byte, 0, 33*len(c.res.Offsets))
	for i, at := range c.res.Offsets {
		if i > 0 {
			ids = append(ids, ',')
		}
		ids = protocol.AppendOffsetMsgID(ids, c.b.storeHost, at)
	}
	return alias(ids)
}

// refuse answers with an error. The header still has the fields that clients read before
// they look at the code.
func (c *sendCall) refuse(code protocol.ResponseCode, remark string) {
	c.leave()
	cfg := c.b.config()
	resp := c.r.Response()
	resp.Status, resp.Remark = code, remark
	resp.Fields = protocol.Fields{
		{Key: protocol.PropMsgRegion, Value: cfg.RegionID},
		{Key: protocol.PropTraceOn, Value: strconv.FormatBool(cfg.TraceOn)},
	}
	c.r.Reply(resp)
}

// alias views bytes as a string; they must not change while it is used.
func alias(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
