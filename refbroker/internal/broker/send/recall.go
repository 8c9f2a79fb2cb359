package send

import (
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// recallTag is the tag of a message that recalls another message from the timer.
const recallTag = "_RECALL_TAG_"

// recallHandle returns the handle of a message that was given to the timer.
func (p *Processor) recallHandle(topic, uniqKey string, out int64) string {
	if meta.IsRetryTopic(topic) {
		return ""
	}

	h := protocol.RecallHandle{
		Topic:      topic,
		BrokerName: p.Config.Get().BrokerName,
		Time:       strconv.FormatInt(out+1, 10),
		MessageID:  uniqKey,
	}
	return h.String()
}

// recall handles RECALL_MESSAGE. It puts a marker into the timer slot of the message to be recalled, and the
// timer drops both when they are due.
func (p *Processor) recall(r *remoting.Request, h *protocol.RecallMessageRequestHeader) {
	c := recallCall{p: p, r: r, topic: h.Topic, group: h.ProducerGroup, rawHandle: h.RecallHandle}
	if code, remark := c.validate(); code != protocol.RespSuccess {
		c.respond(code, remark)
		return
	}

	res, ok := c.put()
	if !ok {
		c.fail()
		return
	}

	p.Writer.WhenDurable(&res, &c)
}

// Stored responds. A replication timeout counts as success, unless a replica that lacks the marker may become master.
func (c *recallCall) Stored(s store.Status) {
	if !c.p.Role.CanAck(s) {
		c.fail()
		return
	}
	c.respond(protocol.RespSuccess, "")
}

func (c *recallCall) fail() { c.respond(protocol.RespSystemError, "recall failed, execute error") }

// respond includes the region, without which clients write no trace of the recall.
func (c *recallCall) respond(code protocol.ResponseCode, remark string) {
	h := &protocol.RecallMessageResponseHeader{Region: c.p.Config.Get().RegionID}
	if code == protocol.RespSuccess {
		h.MsgID = c.handle.MessageID
	}
	c.r.Reply(&protocol.Command{Status: code, Remark: remark, Header: h})
}

type recallCall struct {
	p                       *Processor
	r                       *remoting.Request
	topic, group, rawHandle string
	handle                  protocol.RecallHandle
}

// validate runs Java's checks in Java's order.
func (c *recallCall) validate() (code protocol.ResponseCode, remark string) {
	cfg := c.p.Config.Get()
	now := time.Now().UnixMilli()
	fence := c.p.Role.FenceReason()
	switch {
	case !cfg.RecallMessageEnable:
		return protocol.RespNoPermission, "recall failed, operation is forbidden"
	case !c.p.Role.IsMaster():
		return protocol.RespSlaveNotAvailable, "recall failed, broker service not available"
	case fence != "":
		return protocol.RespServiceNotAvailable, fence
	case now < cfg.StartAcceptSendRequest, cfg.BrokerPermission&protocol.PermWrite == 0 && !cfg.AllowRecallWhenBrokerNotWriteable:
		return protocol.RespServiceNotAvailable, "recall failed, broker service not available"
	case c.p.Topics.Get(c.topic) == nil:
		return protocol.RespTopicNotExist, "recall failed, the topic[" + c.topic + "] not exist"
	}

	var err error
	if c.handle, err = protocol.ParseRecallHandle(c.rawHandle); err != nil {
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
	now := time.Now().UnixMilli()
	m := &protocol.Message{Topic: c.handle.Topic, BornTimestamp: now, BornHost: c.r.Conn.Peer(), Body: []byte("0")}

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

	when := put.TimerAt(c.handle.Time, true)
	text, _, status := when.Divert(c.p.Timer, c.p.Config.Get(), m, text)
	if status != store.PutOK {
		return res, false
	}

	m.Properties = string(text)
	if _, enough := c.p.Role.RequiredAcks(); !enough {
		return res, false
	}

	res = c.p.Store.Append(m)
	if _, ok = put.StoredCode(res.Status); ok {
		c.p.Writer.CountPut(m.Topic, stats.TypeDelay, &res)
	}
	return res, ok
}
