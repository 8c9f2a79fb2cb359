package send

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
	"unicode/utf8"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// admitQueue returns an error if the message would add a queue, or a light message queue, for
// which there is no room. While there is room, it takes no lock.
func (c *sendCall) admitQueue(topic string, queue int32, properties string) error {
	s := c.p.Store
	fullErr := s.QueueMemory().Admit(store.QueueSize(topic))
	if fullErr == nil {
		return nil
	}

	// There is no room, so only a dead letter may still add a queue.
	if !s.HasQueue(topic, queue) && !strings.HasPrefix(topic, protocol.PrefixDLQ) {
		return fullErr
	}

	if names, ok := protocol.Property(properties, protocol.PropInnerMultiDispatch); ok && c.p.Config.Get().EnableLmq {
		for name := range strings.SplitSeq(names, ",") {
			if !s.HasQueue(name, 0) && !s.HasQueue(name, queue) {
				return fullErr
			}
		}
	}

	return nil
}

// sendCall is the state of one send. It is recycled with its Request, so that a send does not allocate, and
// nothing may refer to it after the response.
type sendCall struct {
	sendState

	// The rest is overwritten before it is read. Buffers keep their capacity.
	header         protocol.SendMessageRequestHeader
	props          put.Properties
	storedProps    []byte // properties as stored
	message        protocol.Message
	batch          []protocol.Message
	ends           []int // where the properties of each message in batch end in storedProps
	result         store.PutResult
	responseHeader protocol.SendMessageResponseHeader
}

// sendState is the part of a sendCall that is reset for each request.
type sendState struct {
	p       *Processor
	r       *remoting.Request
	topic   *meta.Topic
	created bool // this message has created the topic
	half    bool // the message waits for the end of its transaction
	acks    int  // replicas that must have the message before the response; 0 and 1: only this broker

	mapping *meta.Mapping // of a static topic; nil for others, and if the message is for a physical queue
	counted *meta.Mapping // the mapping that counts this send as pending, if any
	part    *statictopic.Part
	logical int32 // the logical queue that part belongs to
}

// send handles SEND_MESSAGE, SEND_MESSAGE_V2 and SEND_BATCH_MESSAGE. It runs in the reader
// of the connection, so requests that were read together are written to the log together.
func (p *Processor) send(r *remoting.Request) {
	c := remoting.Scratch[sendCall](r)
	c.sendState = sendState{p: p, r: r}

	if code, remark := c.admitRequest(); code != protocol.RespSuccess {
		c.reject(code, remark)
		return
	}
	if code, remark := c.stageMessages(); code != protocol.RespSuccess {
		c.reject(code, remark)
		return
	}

	// The messages have their offsets, but are not written yet. Finish runs once the other requests of this read are staged too.
	r.Conn.AfterBatch(c)
}

// admitRequest decodes the header, checks that the broker accepts messages now, and resolves the topic.
func (c *sendCall) admitRequest() (protocol.ResponseCode, string) {
	decodeErr := c.header.DecodeOf(c.r.Code, c.r.Fields)
	busyRemark := c.p.Writer.FlowControl(c.r)
	fenceReason := c.p.Role.FenceReason()

	switch {
	case fenceReason != "":
		return protocol.RespServiceNotAvailable, fenceReason
	case busyRemark != "":
		return protocol.RespSystemBusy, busyRemark
	case decodeErr != nil:
		return protocol.RespSystemError, decodeErr.Error()
	case c.r.Encoding == protocol.JSON && !utf8.ValidString(c.header.Properties): // Java cannot read such a header
		return protocol.RespSystemError, "the properties are not valid UTF-8"
	case len(c.r.Body) == 0:
		return protocol.RespSystemError, "the message has no body"
	}

	return c.resolveTopic()
}

// stageMessages begins the append of the request's message, or of its batch.
func (c *sendCall) stageMessages() (protocol.ResponseCode, string) {
	if c.header.Batch {
		return c.putBatch()
	}
	return c.putOne()
}

// resolveTopic finds the topic, or creates it, and the part of a static topic. It rejects what
// Java rejects, in Java's order.
func (c *sendCall) resolveTopic() (protocol.ResponseCode, string) {
	c.topic = c.p.Topics.Get(c.header.Topic)
	if code, remark := c.validateRequest(); code != protocol.RespSuccess {
		return code, remark
	}

	if c.topic == nil {
		if code, remark := c.createTopic(); code != protocol.RespSuccess {
			return code, remark
		}
	}

	if c.topic.Mapping != nil {
		if code, remark := c.toPart(); code != protocol.RespSuccess {
			return code, remark
		}
	}

	return c.checkQueue()
}

// validateRequest runs the checks that precede the creation of a missing topic, so c.topic may be nil.
func (c *sendCall) validateRequest() (protocol.ResponseCode, string) {
	cfg := c.p.Config.Get()
	if at := cfg.StartAcceptSendRequest; at > 0 && time.Now().UnixMilli() < at {
		return protocol.RespSystemError, "broker unable to service, until " + time.UnixMilli(at).Format("2006-01-02 15:04:05,000")
	}
	if cfg.BrokerPermission&protocol.PermWrite == 0 && c.topic != nil && c.topic.Order {
		return protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] sending message is forbidden"
	}
	if remark := c.topicNameRemark(); remark != "" {
		return protocol.RespInvalidParameter, remark
	}
	if meta.IsSendForbidden(c.header.Topic) {
		return protocol.RespNoPermission, "Sending message to topic[" + c.header.Topic + "] is forbidden."
	}

	return protocol.RespSuccess, ""
}

// checkQueue rejects a queue that the topic does not have.
func (c *sendCall) checkQueue() (protocol.ResponseCode, string) {
	if limit := max(c.topic.WriteQueueNums, c.topic.ReadQueueNums); c.header.QueueID >= limit {
		return protocol.RespInvalidParameter, fmt.Sprintf("request queueId[%d] is illegal, %s Producer: %s",
			c.header.QueueID, meta.DescribeTopic(&c.topic.TopicConfig), c.r.Conn.Remote())
	}
	if c.header.QueueID < 0 && c.topic.WriteQueueNums <= 0 {
		return protocol.RespSystemError, "the topic[" + c.header.Topic + "] has no queue to write to"
	}
	return protocol.RespSuccess, ""
}

// topicNameRemark is meta.TopicNameRemark, but accepts existing retry topics, because those of POP may contain a "+".
func (c *sendCall) topicNameRemark() string {
	if c.topic != nil && meta.IsRetryTopic(c.header.Topic) && store.IsValidDirName(c.header.Topic) {
		return ""
	}
	return meta.TopicNameRemark(c.header.Topic)
}

// createTopic creates a missing topic from its template.
func (c *sendCall) createTopic() (protocol.ResponseCode, string) {
	if err := protocol.CheckTemplate(c.r.Code, c.r.Fields); err != nil {
		return protocol.RespSystemError, err.Error()
	}

	retry := meta.IsRetryTopic(c.header.Topic)
	if err := c.p.Topics.AdmitName(c.header.Topic); err != nil && !c.isRetryOfKnownGroup() {
		return protocol.RespTopicNotExist, "topic " + c.header.Topic + ": " + err.Error()
	}

	var flag int32
	if c.header.UnitMode {
		flag = meta.UnitSysFlag(!retry, retry)
	}

	h := &c.header
	c.topic, c.created = c.p.Topics.CreateFromTemplate(h.Topic, h.DefaultTopic, h.DefaultTopicQueueNums, flag, nil)
	if c.topic == nil && retry {
		c.topic, c.created = c.p.Topics.Ensure(h.Topic, 1, protocol.PermRead|protocol.PermWrite, false, flag)
	}
	if c.topic == nil {
		return protocol.RespTopicNotExist, "topic[" + c.header.Topic + "] not exist, apply first please!" + meta.SeeFAQ
	}

	return protocol.RespSuccess, ""
}

// isRetryOfKnownGroup reports whether the message is for the retry topic of an existing group. Such a topic is created even if
// there is no room for other topics.
func (c *sendCall) isRetryOfKnownGroup() bool {
	return meta.IsRetryTopic(c.header.Topic) && c.p.Groups.Get(strings.TrimPrefix(c.header.Topic, protocol.PrefixRetry)) != nil
}

// chooseQueue returns the queue that the message goes to.
func (c *sendCall) chooseQueue() int32 {
	if c.header.QueueID >= 0 {
		return c.header.QueueID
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
	cfg := c.p.Config.Get()
	m := &c.message
	c.initMessage(m)
	c.props.Parse(c.header.Properties)

	// Each priority has its own queue, whatever the type of the topic. In a static topic, the mapping chooses the queue.
	if priority := c.props.TakePriority(); priority >= 0 && c.mapping == nil {
		m.QueueID = max(0, min(priority, c.topic.WriteQueueNums-1))
	}

	c.responseHeader = protocol.SendMessageResponseHeader{QueueID: m.QueueID}

	// The replicas are counted before the append, so that a message that cannot be acknowledged is not stored either.
	if !c.setAcks() {
		return c.p.Writer.Rejection(store.InSyncReplicasNotEnough)
	}
	if code, remark := c.retryOrDLQ(m); code != protocol.RespSuccess {
		return code, remark
	}
	if c.topic.Compacted && c.props.Keys == "" {
		return protocol.RespMessageIllegal, "Required message key is missing"
	}

	// A consumer's retry of a transactional message keeps the property, but its transaction has ended long ago.
	isRetry := m.ReconsumeTimes > 0 && c.props.DelayLevel > 0
	c.half = c.props.IsTransactional() && !isRetry
	if c.half && cfg.RejectTransactionMessage {
		return protocol.RespNoPermission, "the broker[" + cfg.BrokerIP1 + "] sending transaction message is forbidden"
	}
	if remark := c.typeRemark(); remark != "" {
		return protocol.RespMessageIllegal, remark
	}
	if c.props.InvalidDelay {
		return protocol.RespSystemError, remarkInvalidDelay
	}

	c.props.CapDelay(c.p.Delay.MaxLevel())
	c.storedProps = c.props.AppendStored(c.storedProps[:0], cfg)
	if c.props.UniqKey == "" { // AppendStored has generated one, as the last property
		from := len(c.storedProps) - 1 - protocol.UniqKeyLen
		c.props.UniqKey = protocol.UnsafeString(c.storedProps[from : len(c.storedProps)-1])
	}

	// The queue is admitted before divertMessage replaces it with a system topic's.
	if err := c.admitQueue(m.Topic, m.QueueID, c.header.Properties); err != nil {
		return protocol.RespSystemError, err.Error()
	}

	// A later delivery cannot be rejected any more, so its queue takes its room now.
	if isDeliveredLater := c.half || c.props.DelayLevel > 0 || c.props.HasTimer; isDeliveredLater {
		c.p.Store.ReserveQueue(m.Topic, m.QueueID)
	}
	if code, remark := c.divertMessage(m); code != protocol.RespSuccess {
		return code, remark
	}

	m.Properties = protocol.UnsafeString(c.storedProps)
	c.responseHeader.TransactionID = c.props.UniqKey
	c.result = c.p.Store.BeginAppendInline(m)

	// The reader dispatches the message itself, but only after the responses, so that the producer does not wait for that.
	if c.result.MustDispatch {
		c.r.Conn.AfterResponses(c.p.Deliver)
	}

	return c.storeResult()
}

// typeRemark returns why a message is rejected for its type, or "". Java acknowledges all these messages, but never delivers a
// delayed half message, or a message that is wrongly flagged as prepared or rolled back. A test must not pass with messages that
// production would lose.
func (c *sendCall) typeRemark() string {
	switch kind := c.header.SysFlag & protocol.SysFlagTransaction; {
	case c.half && c.props.IsDelayed():
		return "a transactional message cannot be delayed; send it without a delay level or delivery time"
	case !c.half && (kind == protocol.SysFlagPrepared || kind == protocol.SysFlagRollback):
		return "sysFlag marks the message as prepared or rolled back, but it is not a half message, so it would never be delivered"
	case c.props.Lite:
		return "lite topics are not supported by refbroker; send the message without " + protocol.PropLiteTopic
	}

	return ""
}

// divertMessage redirects a half, delayed or timer message to the system topic where it waits.
func (c *sendCall) divertMessage(m *protocol.Message) (protocol.ResponseCode, string) {
	if c.half {
		c.storedProps = txn.DivertHalf(m, c.storedProps, c.props.UniqKey)
		return protocol.RespSuccess, ""
	}
	if c.props.DelayLevel > 0 {
		c.storedProps = c.p.Delay.Divert(m, c.storedProps, c.props.DelayLevel)
		return protocol.RespSuccess, ""
	}
	if !c.props.HasTimer {
		return protocol.RespSuccess, ""
	}

	topic := m.Topic
	text, out, status := c.props.Timer.Divert(c.p.Timer, c.p.Config.Get(), m, c.storedProps)
	if status != store.PutOK {
		return c.p.Writer.Rejection(status)
	}

	c.storedProps = text
	if out > 0 && c.r.Code != protocol.CodeSendBatchMessage { // as in Java
		c.responseHeader.RecallHandle = c.p.recallHandle(topic, c.props.UniqKey, out)
	}
	return protocol.RespSuccess, ""
}

// initMessage makes the message from the request, without its properties.
func (c *sendCall) initMessage(m *protocol.Message) {
	*m = protocol.Message{
		Topic:          c.topic.TopicName,
		QueueID:        c.chooseQueue(),
		Flag:           c.header.Flag,
		SysFlag:        c.header.SysFlag,
		BornTimestamp:  c.header.BornTimestamp,
		BornHost:       c.r.Conn.Peer(),
		ReconsumeTimes: c.header.ReconsumeTimes,
		Body:           c.r.Body,
	}

	if c.topic.TopicFilterType == protocol.MultiTag {
		m.SysFlag |= protocol.SysFlagMultiTags
	}
}

// retryOrDLQ redirects a message for a retry topic to the group's dead letter queue if the message has had too many attempts, or
// if the group consumes in order.
func (c *sendCall) retryOrDLQ(m *protocol.Message) (protocol.ResponseCode, string) {
	if !meta.IsRetryTopic(m.Topic) {
		return protocol.RespSuccess, ""
	}

	group, _, _ := strings.Cut(strings.TrimPrefix(m.Topic, protocol.PrefixRetry), "+")
	groupConfig := c.p.Groups.GetOrCreate(group)
	if groupConfig == nil {
		return protocol.RespSubscriptionGroupNotExist, c.p.Groups.MissingRemark(group,
			"subscription group not exist, "+group+" "+meta.SeeFAQ)
	}

	limit := groupConfig.RetryMaxTimes
	if c.r.Version >= versionMaxReconsume && c.header.HasMaxReconsumeTimes {
		limit = c.header.MaxReconsumeTimes
	}

	// Only a group that consumes in order locks its queues.
	if c.header.ReconsumeTimes <= limit && !c.p.Locks.HasLocks(group) {
		return protocol.RespSuccess, ""
	}

	dead, created := c.p.Topics.Ensure(meta.DLQTopic(group), 1, protocol.PermRead|protocol.PermWrite, false, 0)
	c.created = c.created || created
	m.Topic = dead.TopicName
	m.QueueID = 0
	c.props.DeadLetter = true
	c.props.DelayLevel = -1
	c.props.InvalidDelay = false
	return protocol.RespSuccess, ""
}

const remarkInvalidDelay = "the property DELAY is no number, want the level of a delay"

// versionMaxReconsume is V3_4_9. From this version on, clients send their own maximum of attempts.
const versionMaxReconsume = 121

// storeResult converts the store's status to a response code. RespSuccess means that the messages are in the log.
func (c *sendCall) storeResult() (protocol.ResponseCode, string) {
	if _, ok := put.StoredCode(c.result.Status); ok {
		return protocol.RespSuccess, ""
	}
	return c.p.Writer.Rejection(c.result.Status)
}

// countMessages adds the messages to the statistics, under the name of the topic that holds them.
func (c *sendCall) countMessages() {
	t := c.topic
	if c.half {
		c.p.Txn.Counts.Add(t.TopicName, 1, time.Now().UnixMilli())
	}
	if c.props.DeadLetter {
		c.p.Metrics.CountDeadLetter(protocol.TopicGroup{Topic: t.TopicName, Group: meta.GroupOfRetryTopic(t.TopicName)})
	}

	if isDiverted := c.message.Topic != "" && !c.header.Batch && c.message.Topic != t.TopicName; isDiverted {
		if stored := c.p.Topics.Get(c.message.Topic); stored != nil {
			t = stored
		}
	}

	c.p.Stats.CountPut(t.TopicName, t.Stats, int64(c.result.Count), int64(c.result.Size))
	if !meta.IsRetryOrDLQTopic(t.TopicName) { // as in Java
		c.p.Metrics.CountPut(t.TopicName, c.props.MessageType(), &c.result)
	}
}

func (c *sendCall) batchIDs() string {
	ids := make([]byte, 0, 33*len(c.result.Offsets))
	for i, at := range c.result.Offsets {
		if i > 0 {
			ids = append(ids, ',')
		}
		ids = protocol.AppendOffsetMsgID(ids, c.p.Store.Host(), at)
	}
	return protocol.UnsafeString(ids)
}

// reject responds with an error. The header still has the fields that clients read before they look at the code.
func (c *sendCall) reject(code protocol.ResponseCode, remark string) {
	c.unpinMapping()
	cfg := c.p.Config.Get()
	resp := c.r.Response()
	resp.Status = code
	resp.Remark = remark
	resp.Header = &protocol.SendMessageErrorResponseHeader{Region: cfg.RegionID, TraceOn: cfg.TraceOn}
	c.r.Reply(resp)
}

// Finish writes the message to the log, together with the messages of all requests that were read together. The response then
// waits for the disk and the replicas, as far as the config requires.
func (c *sendCall) Finish() {
	c.p.Store.FinishAppend(&c.result)
	c.unpinMapping()
	if code, remark := c.storeResult(); code != protocol.RespSuccess {
		c.reject(code, remark)
		return
	}

	disk := (*flushing)(c)
	if c.result.Pending {
		c.p.Store.AwaitFlush(c.result.End, disk)
	} else {
		disk.Stored(c.result.Status)
	}
}

// setAcks determines how many replicas must store the message. If it returns false, too few are in sync, and
// the message must not be stored.
func (c *sendCall) setAcks() (enough bool) {
	if c.props.NoWait {
		return true
	}
	c.acks, enough = c.p.Role.RequiredAcks()
	return enough
}

// A sendCall waits twice, for the disk and for the replicas. These two types are views of a sendCall that implement store.Waiter,
// so that neither wait allocates.
type (
	flushing    sendCall // waits for the disk
	replicating sendCall // waits for the other replicas
)

// Stored is called when the message is on disk, or on timeout.
func (f *flushing) Stored(s store.Status) {
	c := (*sendCall)(f)
	c.result.Status = s
	if acks := c.p.Role.EffectiveAcks(c.acks); acks != 1 {
		c.p.Role.AwaitAcks(c.result.End, acks, (*replicating)(c))
		return
	}
	c.respondAfterRegistration()
}

// Stored is called when the replicas have the message, or on timeout. As in Java, a replication error replaces the disk's status.
func (f *replicating) Stored(s store.Status) {
	c := (*sendCall)(f)
	if s != store.PutOK {
		c.result.Status = s
	} else if c.p.Role.IsUnderReplicated() {
		c.result.Status = store.FlushSlaveTimeout
	}
	c.respondAfterRegistration()
}

// respondAfterRegistration responds. If the send has created the topic, it first waits for the name servers, so
// that the client finds the route.
func (c *sendCall) respondAfterRegistration() {
	if !c.created {
		c.respond()
		return
	}

	// The wait needs a goroutine, because the caller is a connection's reader, the flusher or a link to a slave.
	c.created = false
	go func() {
		c.p.Registrar.Await(peers.RouteWait)
		c.respond()
	}()
}

// respond replies to a send whose messages are in the log.
func (c *sendCall) respond() {
	cfg := c.p.Config.Get()

	// This check comes last, because the broker may have been replaced as master during any of the waits.
	if c.result.Status == store.PutOK && !c.p.Role.MayAck() {
		c.result.Status = store.FlushSlaveTimeout
	}

	c.countMessages()

	out := &c.responseHeader
	out.Region = cfg.RegionID
	out.TraceOn = cfg.TraceOn
	out.QueueOffset = c.result.QueueOffset
	if c.mapping != nil {
		out.QueueID = c.logical
		if !c.half { // the producer ends its transaction with the offset of the half message
			out.QueueOffset = statictopic.Logical(c.part, c.result.QueueOffset)
		}
	}

	out.StoreHost = c.p.Store.Host()
	out.PhysicalOffset = c.result.PhysicalOffset
	if c.header.Batch {
		out.MsgID = c.batchIDs()
	}

	resp := c.r.Response()
	resp.Status, _ = put.StoredCode(c.result.Status)
	resp.Header = out

	// The call is recycled by Reply, and must not keep the request's memory alive.
	c.message.Body = nil
	clear(c.batch)
	c.r.Reply(resp)
}

// toPart directs a message for a logical queue to the queue's last part. If the producer names no queue, toPart chooses a logical
// queue that this broker leads.
func (c *sendCall) toPart() (protocol.ResponseCode, string) {
	if meta.PhysicalOnly(c.r.Fields) {
		return protocol.RespSuccess, ""
	}

	c.pinMapping()
	if c.mapping == nil { // the topic was deleted meanwhile
		return protocol.RespTopicNotExist, meta.NoTopicRemark(c.header.Topic)
	}

	c.logical = c.header.QueueID
	history := statictopic.LedHistory(&c.mapping.Mapping, c.logical)
	if c.logical < 0 {
		for id := range c.mapping.HostedQueues {
			history = statictopic.LedHistory(&c.mapping.Mapping, id)
			if history != nil {
				c.logical = id
				break
			}
		}
	}

	if history == nil {
		return meta.NotLeader(c.mapping, c.logical)
	}

	c.part = &history[len(history)-1]
	c.header.QueueID = c.part.QueueID
	return protocol.RespSuccess, ""
}

// pinMapping counts the send as pending under the current mapping, until unpinMapping. An update replaces the
// mapping and then reads the count; pinMapping counts and then checks that the mapping is still current. So the
// update misses no send.
func (c *sendCall) pinMapping() {
	for c.topic != nil && c.topic.Mapping != nil {
		m := c.topic.Mapping
		m.AddPendingSends(1)

		c.topic = c.p.Topics.Get(c.header.Topic)
		if c.topic != nil && c.topic.Mapping == m {
			c.mapping = m
			c.counted = m
			return
		}

		m.AddPendingSends(-1)
	}
}

// unpinMapping is called once the message is in the log, or has been rejected.
func (c *sendCall) unpinMapping() {
	if c.counted != nil {
		c.counted.AddPendingSends(-1)
		c.counted = nil
	}
}
