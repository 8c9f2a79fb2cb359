package send

import (
	"context"
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// replyTimeout is how long a client may take to accept a reply, as in Java.
const replyTimeout = 10 * time.Second

// sendReply handles SEND_REPLY_MESSAGE and SEND_REPLY_MESSAGE_V2. It pushes the reply to the client that waits for it, and then
// stores the reply, even if the push has failed. The response reports only the result of the push; an error of the store is
// logged. As in Java, the flow control of sends does not apply.
func (p *Processor) sendReply(r *remoting.Request) {
	c := replyCall{sendCall: sendCall{sendState: sendState{p: p, r: r}}}
	defer c.unpinMapping()

	if code, remark := c.prepare(); code != protocol.RespSuccess {
		c.reject(code, remark)
		return
	}
	if c.created {
		p.Registrar.Await(peers.RouteWait)
	}

	failure := c.push()
	stored := p.Config.Get().StoreReplyMessageEnable && c.put()
	c.respond(failure, stored)
}

// replyCall is the state of one reply.
type replyCall struct{ sendCall }

// prepare checks the reply like a send, and makes the message.
func (c *replyCall) prepare() (code protocol.ResponseCode, remark string) {
	if err := c.header.DecodeOf(c.r.Code, c.r.Fields); err != nil {
		return protocol.RespSystemError, err.Error()
	}
	if len(c.r.Body) == 0 {
		return protocol.RespSystemError, "the message has no body"
	}

	code, remark = c.resolveTopic()
	if code != protocol.RespSuccess {
		return code, remark
	}

	c.initMessage(&c.message)
	c.message.SysFlag = 0 // as in Java, although the body, which is stored unchanged, may be compressed
	c.responseHeader.QueueID = c.message.QueueID
	c.props.Parse(c.header.Properties)
	if c.props.InvalidDelay {
		return protocol.RespSystemError, remarkInvalidDelay
	}

	cfg := c.p.Config.Get()
	c.header.Properties = protocol.SetProperty(c.header.Properties, protocol.PropMsgRegion, cfg.RegionID)
	c.header.Properties = protocol.SetProperty(c.header.Properties, protocol.PropTraceOn, strconv.FormatBool(cfg.TraceOn))
	return protocol.RespSuccess, ""
}

// push sends the reply to the client that waits for it, and waits for the client's response.
// It returns an error as Java's text, or "".
func (c *replyCall) push() string {
	id, ok := protocol.Property(c.header.Properties, protocol.PropReplyToClient)
	if !ok {
		return "reply message properties[" + protocol.PropReplyToClient + "] is null"
	}

	conn := c.p.Clients.ReplyConn(id)
	if conn == nil {
		return "push reply message fail, channel of <" + id + "> not found."
	}

	ctx, cancel := context.WithTimeout(context.Background(), replyTimeout)
	defer cancel()

	resp, err := conn.Invoke(ctx, c.pushCommand())
	switch {
	case err != nil:
		c.p.Log.Warn("reply cannot be pushed to the client", "client", id, "err", err)
	case resp.Status != protocol.RespSuccess:
		c.p.Log.Warn("client rejected a reply", "client", id, "code", resp.Status, "remark", resp.Remark)
	default:
		return ""
	}

	return "push reply message to " + id + "fail."
}

// pushCommand returns the request that the client gets.
func (c *replyCall) pushCommand() *protocol.Command {
	now := time.Now().UnixMilli()
	h := &protocol.ReplyMessageRequestHeader{
		SendMessageRequestHeader: c.header,
		BornHost:                 c.r.Conn.Peer().String(),
		StoreHost:                c.p.Store.Host().String(),
		StoreTimestamp:           now,
	}

	h.Properties = protocol.SetProperty(h.Properties, protocol.PropPushReplyTime, strconv.FormatInt(now, 10))
	return &protocol.Command{Code: protocol.CodePushReplyMessageToClient, Header: h, Body: c.r.Body}
}

// put stores the reply, and reports whether it is in the log.
func (c *replyCall) put() bool {
	c.props.CapDelay(c.p.Delay.MaxLevel())
	if c.props.Capped {
		c.header.Properties = protocol.SetProperty(c.header.Properties, protocol.PropDelay, strconv.Itoa(c.props.DelayLevel))
	}

	c.storedProps = append(c.storedProps, c.header.Properties...)
	code, remark := c.divertMessage(&c.message)
	if code == protocol.RespSuccess {
		c.message.Properties = protocol.UnsafeString(c.storedProps)
		c.result = c.p.Store.Append(&c.message)
		code, remark = c.storeResult()
	}

	if code != protocol.RespSuccess {
		c.p.Log.Warn("reply is not stored", "topic", c.header.Topic, "code", code, "remark", remark)
		return false
	}

	c.p.Writer.AwaitDurable(&c.result)
	c.p.Writer.CountPut(c.message.Topic, stats.TypeNormal, &c.result)
	return true
}

// respond responds to the client that replied. If the reply is not stored, the message id is "0", because clients need an id.
func (c *replyCall) respond(failure string, stored bool) {
	cfg := c.p.Config.Get()
	resp := c.r.Response()
	if failure != "" {
		if !stored {
			c.reject(protocol.RespSystemError, failure)
			return
		}
		resp.Status = protocol.RespSystemError
		resp.Remark = failure
	}

	out := &protocol.SendMessageResponseHeader{
		MsgID:   "0",
		QueueID: c.responseHeader.QueueID,
		Region:  cfg.RegionID,
		TraceOn: cfg.TraceOn,
	}
	if stored {
		out.MsgID = protocol.OffsetMsgID(c.p.Store.Host(), c.result.PhysicalOffset)
		out.QueueOffset = c.result.QueueOffset
	}

	resp.Header = out
	c.r.Reply(resp)
}
