package pull

import (
	"strings"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// updateConsumerOffset handles UPDATE_CONSUMER_OFFSET.
func (p *Processor) updateConsumerOffset(r *remoting.Request) {
	var h protocol.UpdateConsumerOffsetRequestHeader
	err := h.Decode(r.Fields)
	k := protocol.TopicGroup{Topic: h.Topic, Group: h.ConsumerGroup}
	queue := h.QueueID
	offset := h.CommitOffset
	history, ok := p.resolveHistory(r, k.Topic, queue)
	if !ok {
		return
	}

	if history != nil && err == nil {
		part := history.At(offset)
		if part.BrokerName != p.Config.Get().BrokerName {
			go p.commitRemote(r, k, part, statictopic.Physical(part, offset)) // the reader must not wait for that broker
			return
		}
		queue = part.QueueID
		offset = statictopic.Physical(part, offset)
	}

	t := p.Topics.Get(k.Topic)
	_, hasTopic := r.Fields.Get("topic")
	switch {
	case !hasTopic:
		r.FailOn(err)
	case p.Groups.Get(k.Group) == nil:
		r.Error(protocol.RespSubscriptionGroupNotExist, "Group "+k.Group+" not exist!")
	case t == nil:
		r.Error(protocol.RespTopicNotExist, "Topic "+k.Topic+" not exist!")
	case err != nil:
		r.Error(protocol.RespInvalidParameter, err.Error()+", topic is "+k.Topic)
	case !p.hasOrHadQueue(t, k, queue):
		r.Error(protocol.RespInvalidParameter, meta.IllegalQueueRemark(t, queue, r.Conn.Remote()))
	case p.Config.Get().UseServerSideResetOffset && p.Offsets.HasReset(k, queue):
		r.Reply(&protocol.Command{Remark: "Offset has been previously reset"})
	case !r.FailOn(p.Offsets.Admit(k, queue)):
		p.Offsets.Commit(k, queue, offset)
		r.Reply(r.Response())
	}
}

// hasOrHadQueue reports whether the topic has a queue, or once had it, as an offset of the group or a message shows.
func (p *Processor) hasOrHadQueue(t *meta.Topic, k protocol.TopicGroup, queue int32) bool {
	if queue < 0 {
		return false
	}
	if queue < max(t.ReadQueueNums, t.WriteQueueNums) {
		return true
	}

	return p.Offsets.Query(k, queue) >= 0 || p.Store.MaxOffset(k.Topic, queue) > 0
}

// queryConsumerOffset handles QUERY_CONSUMER_OFFSET. For a group without an offset it returns 0 if meta.CanStartAtZero.
func (p *Processor) queryConsumerOffset(r *remoting.Request) {
	var h protocol.QueryConsumerOffsetRequestHeader
	if r.FailOn(h.Decode(r.Fields)) {
		return
	}

	k := protocol.TopicGroup{Topic: h.Topic, Group: h.ConsumerGroup}
	queue := h.QueueID
	history, ok := p.resolveHistory(r, k.Topic, queue)
	switch {
	case !ok:
		return
	case len(history) == 1 && history[0].LogicOffset == 0: // logical and physical offsets are equal
		queue = history[0].QueueID
	case history != nil:
		go p.replyLogicalCommitted(r, k, history) // other requests must not wait for the brokers that have the parts
		return
	}

	at := p.Offsets.Query(k, queue)
	if at < 0 {
		switch {
		case !h.SetZeroIfNotFound:
			r.Error(protocol.RespQueryNotFound, "Not found, do not set to zero, maybe this group boot first")
			return
		case !meta.CanStartAtZero(p.Store, k.Topic, queue):
			r.Error(protocol.RespQueryNotFound, "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first")
			return
		}

		at = 0
	}

	replyOffset(r, at)
}

func replyOffset(r *remoting.Request, offset int64) {
	r.Reply(protocol.NewResponse(&protocol.OffsetResponseHeader{Offset: offset}))
}

// offsetQuery is a query for a queue's first offset, end, earliest store time, or offset at a time.
type offsetQuery struct {
	code  protocol.RequestCode // of the request
	ms    int64                // SEARCH_OFFSET_BY_TIMESTAMP: the time
	upper bool                 // SEARCH_OFFSET_BY_TIMESTAMP: find the upper boundary
}

// reply responds with the result of the query.
func (q *offsetQuery) reply(r *remoting.Request, result int64) {
	if q.code == protocol.CodeGetEarliestMsgStoreTime {
		r.Reply(protocol.NewResponse(&protocol.GetEarliestMsgStoretimeResponseHeader{Timestamp: result}))
		return
	}
	replyOffset(r, result)
}

// reportedMinOffset returns the first offset of a queue as clients see it. Java reports -1 for a batch queue that has never had a
// message. t may be nil.
func reportedMinOffset(t *meta.Topic, first, end int64) int64 {
	if end == 0 && t != nil && t.BatchCQ && t.Mapping == nil {
		return -1
	}
	return first
}

// queryLocal runs a query on a local physical queue.
func (p *Processor) queryLocal(query *offsetQuery, topic string, queue int32) int64 {
	switch query.code {
	case protocol.CodeGetMaxOffset:
		return p.Store.MaxOffset(topic, queue)
	case protocol.CodeGetMinOffset:
		return reportedMinOffset(p.Topics.Get(topic), p.Store.MinOffset(topic, queue), p.Store.MaxOffset(topic, queue))
	case protocol.CodeGetEarliestMsgStoreTime:
		return p.Store.EarliestTime(topic, queue)
	}

	return p.Store.OffsetByTime(topic, queue, query.ms, query.upper)
}

// queryQueueOffset handles GET_MAX_OFFSET, GET_MIN_OFFSET, GET_EARLIEST_MSG_STORETIME and SEARCH_OFFSET_BY_TIMESTAMP.
func (p *Processor) queryQueueOffset(r *remoting.Request) {
	var h protocol.SearchOffsetRequestHeader // the other requests have the same fields, without the time
	err := h.Decode(r.Fields)
	if r.Code != protocol.CodeSearchOffsetByTimestamp {
		err = new(protocol.TopicQueueRequestHeader).Decode(r.Fields)
	}
	if r.FailOn(err) {
		return
	}

	topic, queue := h.Topic, h.QueueID
	q := offsetQuery{r.Code, h.Timestamp, strings.EqualFold(h.BoundaryType, "UPPER")}
	history, ok := p.resolveHistory(r, topic, queue)
	switch {
	case !ok:
	case history != nil:
		go p.queryLogicalQueue(r, q, topic, history) // see queryConsumerOffset
	default:
		q.reply(r, p.queryLocal(&q, topic, queue))
	}
}
