package broker

import (
	"strconv"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// recallTag is the tag of a message that recalls another one from the timer.
const recallTag = "_RECALL_TAG_"

// recallHandleOf returns the handle of a message that was given to the timer.
func (b *Broker) recallHandleOf(topic, uniqKey string, out int64) string {
	if isRetryTopic(topic) {
		return ""
	}
	h := protocol.RecallHandle{
		Topic: topic, BrokerName: b.config().BrokerName, Time: strconv.FormatInt(out+1, 10), MessageID: uniqKey,
	}
	return h.String()
}

// recall handles RECALL_MESSAGE. It puts another message into the slot of the timer that
// holds the message to be recalled. When their time comes, the timer removes both.
func (b *Broker) recall(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	group, _ := f.Fields.Get("producerGroup")
	c := recallCall{b: b, r: r, topic: f.String("topic"), group: group, text: f.String("recallHandle")}
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if code, remark := c.check(); code != protocol.RespSuccess {
		c.answer(code, remark)
		return
	}
	res, ok := c.put()
	if !ok {
		c.refuse()
		return
	}
	b.whenKept(&res, &c)
}

// Stored answers. A message that the replicas get too late counts as stored, as long as no
// broker that lacks it may become master.
func (c *recallCall) Stored(s store.Status) {
	if !c.b.kept(s) {
		c.refuse()
		return
	}
	c.answer(protocol.RespSuccess, "", protocol.Field{Key: "msgId", Value: c.handle.MessageID})
}

func (c *recallCall) refuse() { c.answer(protocol.RespSystemError, "recall failed, execute error") }

// answer names the region too: without it, clients write no trace of the recall.
func (c *recallCall) answer(code protocol.ResponseCode, remark string, more ...protocol.Field) {
	resp := c.r.Response()
	resp.Status, resp.Remark = code, remark
	resp.Fields = append(more, protocol.Field{Key: protocol.PropMsgRegion, Value: c.b.config().RegionID})
	c.r.Reply(resp)
}

type recallCall struct {
	b                  *Broker
	r                  *remoting.Request
	topic, group, text string
	handle             protocol.RecallHandle
}

// check makes Java's checks in Java's order.
func (c *recallCall) check() (code protocol.ResponseCode, remark string) {
	cfg, now, fence := c.b.config(), c.b.now().UnixMilli(), c.b.fence()
	switch {
	case !cfg.RecallMessageEnable:
		return protocol.RespNoPermission, "recall failed, operation is forbidden"
	case c.b.isSlave():
		return protocol.RespSlaveNotAvailable, "recall failed, broker service not available"
	case fence != "":
		return protocol.RespServiceNotAvailable, fence
	case now < cfg.StartAcceptSendRequest, cfg.BrokerPermission&protocol.PermWrite == 0 && !cfg.AllowRecallWhenBrokerNotWriteable:
		return protocol.RespServiceNotAvailable, "recall failed, broker service not available"
	case c.b.topics.get(c.topic) == nil:
		return protocol.RespTopicNotExist, "recall failed, the topic[" + c.topic + "] not exist"
	}
	var err error
	if c.handle, err = protocol.ParseRecallHandle(c.text); err != nil {
		return protocol.RespIllegalOperation, err.Error()
	}
	at, err := strconv.ParseInt(c.handle.Time, 10, 64)
	switch left := protocol.ClampMillis(at) - now; {
	case c.handle.Topic != c.topic:
		return protocol.RespIllegalOperation, "recall failed, topic not match"
	case c.handle.BrokerName != cfg.BrokerName:
		return protocol.RespIllegalOperation, "recall failed, broker service not available"
	case err != nil || left <= 0 || left >= protocol.SecondsToMillis(cfg.TimerMaxDelaySec):
		return protocol.RespIllegalOperation, "recall failed, timestamp invalid"
	}
	return protocol.RespSuccess, ""
}

// put stores the recalling message, and reports whether it is in the log.
func (c *recallCall) put() (res store.PutResult, ok bool) {
	now := c.b.now().UnixMilli()
	m := &protocol.Message{
		Topic: c.handle.Topic, BornTimestamp: now, BornHost: c.r.Conn.Peer(), Body: []byte("0"),
	}
	var text []byte
	for _, p := range [][2]string{
		{protocol.PropTags, recallTag},
		{protocol.PropTimerDelUniqKey, c.handle.Topic + "+" + c.handle.MessageID},
		{protocol.PropUniqKey, c.handle.MessageID},
		{protocol.PropTimerDeliverMs, c.handle.Time},
		{protocol.PropBornTimestamp, strconv.FormatInt(now, 10)},
		{protocol.PropTraceContext, ""},
		{protocol.PropProducerGroup, c.group},
	} {
		text = protocol.AppendProperty(text, p[0], p[1])
	}
	text, _, status := c.b.divertTimer(&timerCall{at: c.handle.Time, deletes: true}, m, text)
	if status != store.PutOK {
		return res, false
	}
	m.Properties = string(text)
	if _, enough := c.b.need(); !enough {
		return res, false
	}
	res = c.b.store.Append(m)
	if _, ok = storedCode(res.Status); ok {
		c.b.countPut(m.Topic, delayMessage, &res)
	}
	return res, ok
}
