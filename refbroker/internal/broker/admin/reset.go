package admin

import (
	"fmt"

	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// resetOffset handles INVOKE_BROKER_TO_RESET_OFFSET. The group's next pull starts at the new offsets, and held
// pulls run again at once. With useServerSideResetOffset=false, the broker sends the offsets to the online
// consumers instead.
func (p *Processor) resetOffset(r *remoting.Request) {
	var h protocol.ResetOffsetRequestHeader
	if r.FailOn(h.Decode(r.Fields)) {
		return
	}
	q := resetQuery{
		k: protocol.TopicGroup{Topic: h.Topic, Group: h.Group}, time: h.Timestamp,
		queue: h.QueueID.Or(-1), offset: h.Offset.Or(-1),
	}
	server := p.Config.Get().UseServerSideResetOffset
	if !server {
		q.queue = -1
	}
	table, code, remark := p.resetOffsets(&q)
	if code != protocol.RespSuccess {
		r.Error(code, remark)
		return
	}
	if !server && !h.IsForce {
		p.limitToRewind(q.k, table)
	}
	body := protocol.ResetOffsetBody{OffsetTable: map[protocol.MessageQueue]int64{}}
	for queue, at := range table {
		body.OffsetTable[protocol.MessageQueue{Topic: q.k.Topic, BrokerName: p.Config.Get().BrokerName, QueueID: queue}] = at
	}
	if server {
		for queue := range table {
			if r.FailOn(p.Offsets.Admit(q.k, queue)) {
				return
			}
		}
		for queue, at := range table {
			p.Offsets.SetReset(q.k, queue, at)
			p.Pull.WakeGroup(q.k, queue)
			p.Pop.WakeQueue(pop.QueueKey{TopicGroup: q.k, Queue: queue})
		}
	} else if !p.notifyReset(&q, &body) {
		r.Error(protocol.RespConsumerNotOnline, "Consumer not online, so can not reset offset, Group: "+
			q.k.Group+" Topic: "+q.k.Topic+" Timestamp: "+number(q.time))
		return
	}
	p.Log.Info("offsets reset", "group", q.k.Group, "topic", q.k.Topic, "queues", len(table), "by", r.Conn.Remote())
	r.ReplyJSON(&body)
}

// resetQuery describes the offsets to reset a group to.
type resetQuery struct {
	k      protocol.TopicGroup
	time   int64 // ms since 1970; negative: to the end
	queue  int32 // negative: all
	offset int64 // of that queue; -1: by time
}

// resetOffsets returns the new offset of each queue.
func (p *Processor) resetOffsets(q *resetQuery) (map[int32]int64, protocol.ResponseCode, string) {
	t := p.Topics.Get(q.k.Topic)
	switch {
	case !p.Role.IsMaster():
		return nil, protocol.RespSystemError, "Can not reset offset in slave broker"
	case t == nil:
		return nil, protocol.RespTopicNotExist, "Topic " + q.k.Topic + " does not exist"
	case p.Groups.Get(q.k.Group) == nil:
		return nil, protocol.RespSubscriptionGroupNotExist, "Group " + q.k.Group + " does not exist"
	}
	table := map[int32]int64{}
	if q.queue >= 0 {
		least, most := p.Store.MinOffset(q.k.Topic, q.queue), p.Store.MaxOffset(q.k.Topic, q.queue)
		switch {
		case q.queue >= t.ReadQueueNums && most == 0:
			return nil, protocol.RespSystemError, fmt.Sprintf("Topic %s has no queue %d", q.k.Topic, q.queue)
		case q.offset == -1:
			table[q.queue] = p.offsetAt(q.k.Topic, q.queue, q.time)
		case q.offset < least || q.offset > most+1:
			return nil, protocol.RespSystemError, fmt.Sprintf("Target offset %d not in consume queue range [%d-%d]", q.offset, least, most)
		default:
			table[q.queue] = q.offset
		}
		return table, protocol.RespSuccess, ""
	}
	for queue := range t.ReadQueueNums {
		table[queue] = p.offsetAt(q.k.Topic, queue, q.time)
	}
	if len(table) == 0 {
		return nil, protocol.RespSystemError, "No queues to reset."
	}
	return table, protocol.RespSuccess, ""
}

// limitToRewind keeps the group's current offset in the queues where the reset would skip messages.
func (p *Processor) limitToRewind(k protocol.TopicGroup, table map[int32]int64) {
	for queue, at := range table {
		if now := p.Offsets.Query(k, queue); now >= 0 {
			table[queue] = min(at, now)
		}
	}
}

func (p *Processor) offsetAt(topic string, queue int32, ms int64) int64 {
	if ms < 0 {
		return p.Store.MaxOffset(topic, queue)
	}
	return p.Store.OffsetByTime(topic, queue, ms, false)
}

// notifyReset sends the new offsets to the consumers of a group, and reports whether any is online.
func (p *Processor) notifyReset(q *resetQuery, body *protocol.ResetOffsetBody) bool {
	members := p.Clients.Consumers(q.k.Group)
	for _, c := range members {
		cmd := protocol.NewRequest(protocol.CodeResetConsumerClientOffset,
			&protocol.ResetOffsetRequestHeader{Topic: q.k.Topic, Group: q.k.Group, Timestamp: q.time}).WithJSON(body)
		if c.Language == protocol.LanguageCPP {
			cmd.Body = protocol.Marshal(resetForC(body))
		}
		if err := c.Conn.Oneway(cmd); err != nil {
			p.Log.Warn("cannot notify a consumer of an offset reset", "group", q.k.Group, "client", c.ID, "err", err)
		}
	}
	return len(members) > 0
}

func resetForC(body *protocol.ResetOffsetBody) *protocol.ResetOffsetBodyForC {
	list := &protocol.ResetOffsetBodyForC{}
	for q, at := range body.OffsetTable {
		list.OffsetTable = append(list.OffsetTable, protocol.MessageQueueForC{
			Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID, Offset: at,
		})
	}
	return list
}

// cloneOffset handles CLONE_GROUP_OFFSET. It skips topics that an online group no longer
// subscribes to, unless the administrator says that the group is offline.
func (p *Processor) cloneOffset(r *remoting.Request) {
	var h protocol.CloneGroupOffsetRequestHeader
	if r.FailOn(h.Decode(r.Fields)) {
		return
	}
	from, to, only := h.SrcGroup, h.DestGroup, h.Topic
	topics := []string{only}
	if only == "" {
		topics = nil
		for name := range p.Offsets.OfGroup(from) {
			topics = append(topics, name)
		}
	}
	copied := false
	for _, name := range topics {
		if p.Topics.Get(name) != nil && (h.Offline || p.Clients.MayConsume(protocol.TopicGroup{Topic: name, Group: from})) {
			for queue := range p.Offsets.Committed(protocol.TopicGroup{Topic: name, Group: from}) {
				if r.FailOn(p.Offsets.Admit(protocol.TopicGroup{Topic: name, Group: to}, queue)) {
					return
				}
			}
			copied = p.Offsets.Clone(name, from, to) || copied
		}
	}
	if !copied {
		r.Error(protocol.RespQueryNotFound, "Group "+from+" has no offsets to clone")
		return
	}
	r.Reply(r.Response())
}
