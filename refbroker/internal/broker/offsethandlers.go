package broker

import (
	"strings"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// updateConsumerOffset handles UPDATE_CONSUMER_OFFSET.
func (b *Broker) updateConsumerOffset(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	k := offsetKey{f.String("topic"), f.String("consumerGroup")}
	queue, offset := f.Int32("queueId"), f.Int64("commitOffset")
	history, ok := b.historyOf(r, k.topic, queue)
	if !ok {
		return
	}
	if history != nil && f.Err() == nil {
		part := history.At(offset)
		if part.BrokerName != b.Name() {
			go b.commitElsewhere(r, k, part, statictopic.Physical(part, offset)) // the reader of the connection must not wait for it
			return
		}
		queue, offset = part.QueueID, statictopic.Physical(part, offset)
	}
	t := b.topics.get(k.topic)
	switch {
	case b.groups.get(k.group) == nil:
		r.Error(protocol.RespSubscriptionGroupNotExist, "Group "+k.group+" not exist!")
	case t == nil:
		r.Error(protocol.RespTopicNotExist, "Topic "+k.topic+" not exist!")
	case f.Err() != nil:
		r.Error(protocol.RespInvalidParameter, f.Err().Error()+", topic is "+k.topic)
	case queue < 0 || queue >= max(t.ReadQueueNums, t.WriteQueueNums) && b.offsets.query(k, queue) < 0 && b.store.MaxOffset(k.topic, queue) <= 0:
		r.Error(protocol.RespInvalidParameter, illegalQueue(r, t, queue)) // a queue that the topic once had is accepted
	case b.config().UseServerSideResetOffset && b.offsets.hasReset(k, queue):
		resp := r.Response()
		resp.Remark = "Offset has been previously reset"
		r.Reply(resp)
	default:
		if err := b.offsets.admit(k, queue); err != nil {
			r.Error(protocol.RespSystemError, err.Error())
			return
		}
		b.offsets.commit(k, queue, offset)
		r.Reply(r.Response())
	}
}

// queryConsumerOffset handles QUERY_CONSUMER_OFFSET. A group without an offset starts at 0
// if the first message of the queue is still there, see fromTheStart.
func (b *Broker) queryConsumerOffset(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	k := offsetKey{f.String("topic"), f.String("consumerGroup")}
	queue := f.Int32("queueId")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	history, ok := b.historyOf(r, k.topic, queue)
	switch {
	case !ok:
		return
	case len(history) == 1 && history[0].LogicOffset == 0: // its offsets are the physical ones
		queue = history[0].QueueID
	case history != nil:
		go b.queryLogical(r, k, history) // others must not wait for the brokers that have the parts
		return
	}
	at := b.offsets.query(k, queue)
	if at < 0 {
		switch {
		case !f.BoolOr("setZeroIfNotFound", true):
			r.Error(protocol.RespQueryNotFound, "Not found, do not set to zero, maybe this group boot first")
			return
		case !b.fromTheStart(k.topic, queue):
			r.Error(protocol.RespQueryNotFound, "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first")
			return
		}
		at = 0
	}
	replyOffset(r, at)
}

// fromTheStart reports whether a new group may start at offset 0 of a queue. It may if the
// first message is still there, and recent enough to be in memory.
func (b *Broker) fromTheStart(topic string, queue int32) bool {
	if b.store.MinOffset(topic, queue) > 0 {
		return false
	}
	phys, _, _, ok := b.store.ConsumeQueueUnit(topic, queue, 0)
	return !ok || b.store.InMemory(phys)
}

// offsetHeader is the header of answers with one offset.
type offsetHeader struct {
	key   string
	value int64
}

func (h *offsetHeader) AppendTo(e *protocol.FieldEncoder) { e.Int(h.key, h.value) }

func replyOffset(r *remoting.Request, offset int64) { replyNumber(r, "offset", offset) }

func replyNumber(r *remoting.Request, key string, n int64) {
	resp := r.Response()
	resp.Header = &offsetHeader{key, n}
	r.Reply(resp)
}

// figure is a number about a queue that clients ask for.
type figure struct {
	code  protocol.RequestCode // of the request
	ms    int64                // SEARCH_OFFSET_BY_TIMESTAMP: the time
	upper bool                 // … and whether it is the upper boundary
}

// key returns the name of the field with the answer.
func (f *figure) key() string {
	if f.code == protocol.CodeGetEarliestMsgStoreTime {
		return "timestamp"
	}
	return "offset"
}

// figure returns a figure of a queue on this broker.
func (b *Broker) figure(f *figure, topic string, queue int32) int64 {
	switch f.code {
	case protocol.CodeGetMaxOffset:
		return b.store.MaxOffset(topic, queue)
	case protocol.CodeGetMinOffset:
		return b.store.MinOffset(topic, queue)
	case protocol.CodeGetEarliestMsgStoreTime:
		return b.store.EarliestTime(topic, queue)
	}
	return b.store.OffsetByTime(topic, queue, f.ms, f.upper)
}

// queueFigure handles GET_MAX_OFFSET, GET_MIN_OFFSET, GET_EARLIEST_MSG_STORETIME and
// SEARCH_OFFSET_BY_TIMESTAMP.
func (b *Broker) queueFigure(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	topic, queue := f.String("topic"), f.Int32("queueId")
	asked := figure{code: r.Code}
	if r.Code == protocol.CodeSearchOffsetByTimestamp {
		asked.ms, asked.upper = f.Int64("timestamp"), strings.EqualFold(f.StringOr("boundaryType", "LOWER"), "UPPER")
	}
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	history, ok := b.historyOf(r, topic, queue)
	switch {
	case !ok:
	case history != nil:
		go b.logicalFigure(r, asked, topic, history) // see queryConsumerOffset
	default:
		replyNumber(r, asked.key(), b.figure(&asked, topic, queue))
	}
}
