package broker

import (
	"math/rand/v2"
	"strconv"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// lookTarget finds the topic and the group of a request. If that fails, or f lacks a field,
// it answers with an error.
func (p *popping) lookTarget(r *remoting.Request, f *protocol.FieldReader) (t *topic, g *protocol.SubscriptionGroupConfig, queue int32, ok bool) {
	topic, group := f.String("topic"), f.String("consumerGroup")
	queue = f.Int32("queueId")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return nil, nil, 0, false
	}
	t, g, code, remark := p.popTarget(r, topic, group, queue)
	if code != protocol.RespSuccess {
		r.Error(code, remark)
	}
	return t, g, queue, code == protocol.RespSuccess
}

// peek handles PEEK_MESSAGE: it answers with the messages that a pop would return, without
// popping them.
func (p *popping) peek(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	most := f.Int32("maxMsgNums")
	t, g, queue, ok := p.lookTarget(r, &f)
	if !ok {
		return
	}
	c := peekCall{p: p, group: g.GroupName, most: min(int(most), protocol.MaxPopMessages), body: newPopBody()}
	if queue >= 0 {
		c.queue(t, queue)
	} else {
		c.topic(t)
	}
	for _, version := range p.config().retries() {
		if retry := p.topics.get(protocol.PopTopic(version, t.TopicName, g.GroupName)); retry != nil {
			c.topic(retry)
		}
	}
	resp := r.Response()
	resp.Header = &protocol.PopMessageResponseHeader{RestNum: c.rest}
	if resp.Remark = store.Found.String(); c.body.messages == 0 {
		c.body.release()
		resp.Status, resp.Remark = protocol.RespPullNotFound, store.NoMessageInQueue.String()
		r.Reply(resp)
		return
	}
	c.body.reply(r, resp)
}

// peekCall collects the messages for a peek.
type peekCall struct {
	p     *popping
	group string
	most  int
	rest  int64
	body  *popBody
}

func (c *peekCall) topic(t *topic) {
	from := rand.Int32N(max(1, t.ReadQueueNums))
	for i := range t.ReadQueueNums {
		c.queue(t, (from+i)%t.ReadQueueNums)
	}
}

func (c *peekCall) queue(t *topic, id int32) {
	k := offsetKey{t.TopicName, c.group}
	at := max(c.p.offsets.query(k, id), c.p.store.MinOffset(k.topic, id), 0)
	c.rest += max(0, c.p.store.MaxOffset(k.topic, id)-at)
	if c.body.messages >= c.most {
		return
	}
	res := c.body.next()
	c.p.store.Get(store.GetQuery{
		Group: k.group, Topic: k.topic, Queue: id, Offset: at, MaxMessages: c.most - c.body.messages, MaxBytes: popBytes,
		Filter: new(retryFilter).restrict(c.p.core, nil, k.topic, k.group),
	}, res)
	if res.Status != store.Found || !c.body.fits(res) {
		c.body.back()
		return
	}
	c.p.stats.gotMessages(k, int64(res.Messages), int64(res.Bytes), true)
	c.body.add(res)
	c.body.segments = append(c.body.segments, res.Segments...)
}

// noticeCall is a request that waits until there is something to pop for a group.
type noticeCall struct {
	r    *remoting.Request
	look popLook
	end  time.Time
	runs int
}

// notification handles NOTIFICATION.
func (p *popping) notification(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	now, wait, born := p.now(), f.Int64("pollTime"), f.Int64Or("bornTime", 0)
	t, g, queue, ok := p.lookTarget(r, &f)
	if !ok {
		return
	}
	if born == 0 {
		born = now.UnixMilli()
	}
	c := &noticeCall{r: r, end: popEnd(now, born, wait), look: popLook{
		p: p, k: offsetKey{t.TopicName, g.GroupName}, queue: max(queue, -1), order: f.BoolOr("order", false), attempt: f.StringOr("attemptId", ""),
	}}
	c.Wake()
}

// Wake answers, or continues to wait.
func (c *noticeCall) Wake() {
	c.runs++
	has := c.look.any()
	full := false
	if !has {
		code := c.look.p.popNotices.hold(c, c.look, c.end, c.runs)
		if code == protocol.RespSuccess {
			return
		}
		full = code == protocol.RespPollingFull
	}
	resp := c.r.Response()
	resp.Fields = protocol.Fields{{Key: "hasMsg", Value: strconv.FormatBool(has)}, {Key: "pollingFull", Value: strconv.FormatBool(full)}}
	c.r.Reply(resp)
}

func (c *noticeCall) filter() any { return nil }

func (c *noticeCall) request() *remoting.Request { return c.r }

// wants is true for every message: the request names no filter.
func (c *noticeCall) wants(*store.Arrival) bool { return true }

// pollingInfo handles POLLING_INFO: how many pops of a group wait for a queue.
func (p *popping) pollingInfo(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	t, g, queue, ok := p.lookTarget(r, &f)
	if !ok {
		return
	}
	resp := r.Response()
	resp.Fields = protocol.Fields{{Key: "pollingNum", Value: number(p.popWaits.waiting(popKey{offsetKey{t.TopicName, g.GroupName}, max(queue, -1)}))}}
	r.Reply(resp)
}
