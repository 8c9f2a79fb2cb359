package broker

import (
	"fmt"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// resetOffset handles INVOKE_BROKER_TO_RESET_OFFSET. The group's next pull starts at the
// new offsets, and waiting pulls are answered at once. With useServerSideResetOffset=false,
// the broker instead tells the new offsets to the consumers that are online.
func (ad *administration) resetOffset(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	q := resetQuery{
		k: offsetKey{f.String("topic"), f.String("group")}, time: f.Int64("timestamp"),
		queue: f.Int32Or("queueId", -1), offset: f.Int64Or("offset", -1),
	}
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	server := ad.config().UseServerSideResetOffset
	if !server {
		q.queue = -1
	}
	table, code, remark := ad.resetTable(&q)
	if code != protocol.RespSuccess {
		r.Error(code, remark)
		return
	}
	if !server && !f.BoolOr("isForce", false) {
		ad.onlyBack(q.k, table)
	}
	body := protocol.ResetOffsetBody{OffsetTable: map[protocol.MessageQueue]int64{}}
	for queue, at := range table {
		body.OffsetTable[protocol.MessageQueue{Topic: q.k.topic, BrokerName: ad.Name(), QueueID: queue}] = at
	}
	if server {
		for queue := range table {
			if err := ad.offsets.admit(q.k, queue); err != nil {
				r.Error(protocol.RespSystemError, err.Error())
				return
			}
		}
		for queue, at := range table {
			ad.offsets.setReset(q.k, queue, at)
			ad.holds.wakeGroup(holdKey{q.k.topic, queue}, q.k.group)
			ad.popping.popWaits.wakeQueue(popKey{q.k, queue})
		}
	} else if !ad.tellReset(&q, &body) {
		r.Error(protocol.RespConsumerNotOnline, "Consumer not online, so can not reset offset, Group: "+
			q.k.group+" Topic: "+q.k.topic+" Timestamp: "+number(q.time))
		return
	}
	ad.log.Info("offsets reset", "group", q.k.group, "topic", q.k.topic, "queues", len(table), "by", r.Conn.Remote())
	replyJSON(r, &body)
}

// resetQuery says which offsets a group is to get.
type resetQuery struct {
	k      offsetKey
	time   int64 // ms since 1970; negative: to the end
	queue  int32 // negative: all
	offset int64 // of that queue; -1: by time
}

// resetTable returns the new offset of each queue.
func (ad *administration) resetTable(q *resetQuery) (map[int32]int64, protocol.ResponseCode, string) {
	t := ad.topics.get(q.k.topic)
	switch {
	case ad.isSlave():
		return nil, protocol.RespSystemError, "Can not reset offset in slave broker"
	case t == nil:
		return nil, protocol.RespTopicNotExist, "Topic " + q.k.topic + " does not exist"
	case ad.groups.get(q.k.group) == nil:
		return nil, protocol.RespSubscriptionGroupNotExist, "Group " + q.k.group + " does not exist"
	}
	table := map[int32]int64{}
	if q.queue >= 0 {
		least, most := ad.store.MinOffset(q.k.topic, q.queue), ad.store.MaxOffset(q.k.topic, q.queue)
		switch {
		case q.queue >= t.ReadQueueNums && most == 0:
			return nil, protocol.RespSystemError, fmt.Sprintf("Topic %s has no queue %d", q.k.topic, q.queue)
		case q.offset == -1:
			table[q.queue] = ad.offsetAt(q.k.topic, q.queue, q.time)
		case q.offset < least || q.offset > most+1:
			return nil, protocol.RespSystemError, fmt.Sprintf("Target offset %d not in consume queue range [%d-%d]", q.offset, least, most)
		default:
			table[q.queue] = q.offset
		}
		return table, protocol.RespSuccess, ""
	}
	for queue := range t.ReadQueueNums {
		table[queue] = ad.offsetAt(q.k.topic, queue, q.time)
	}
	if len(table) == 0 {
		return nil, protocol.RespSystemError, "No queues to reset."
	}
	return table, protocol.RespSuccess, ""
}

// onlyBack leaves a group where it is in queues in which it would skip messages.
func (ad *administration) onlyBack(k offsetKey, table map[int32]int64) {
	for queue, at := range table {
		if now := ad.offsets.query(k, queue); now >= 0 {
			table[queue] = min(at, now)
		}
	}
}

func (ad *administration) offsetAt(topic string, queue int32, ms int64) int64 {
	if ms < 0 {
		return ad.store.MaxOffset(topic, queue)
	}
	return ad.store.OffsetByTime(topic, queue, ms, false)
}

// tellReset tells the consumers of a group their new offsets, and reports
// whether any is online.
func (ad *administration) tellReset(q *resetQuery, body *protocol.ResetOffsetBody) bool {
	members := ad.clients.members(q.k.group)
	for _, c := range members {
		cmd := &protocol.Command{
			Code: protocol.CodeResetConsumerClientOffset,
			Fields: protocol.Fields{
				{Key: "topic", Value: q.k.topic}, {Key: "group", Value: q.k.group}, {Key: "timestamp", Value: number(q.time)},
				{Key: "isForce", Value: "false"}, // has no meaning here, but clients require it
			},
			Body: protocol.Marshal(body),
		}
		if c.language == protocol.LanguageCPP {
			cmd.Body = protocol.Marshal(resetForC(body))
		}
		if err := c.conn.Oneway(cmd); err != nil {
			ad.log.Warn("consumer not told about the reset", "group", q.k.group, "client", c.id, "err", err)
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
func (ad *administration) cloneOffset(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	from, to, only := f.String("srcGroup"), f.String("destGroup"), f.StringOr("topic", "")
	offline := f.BoolOr("offline", false)
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	topics := []string{only}
	if only == "" {
		topics = nil
		for name := range ad.offsets.ofGroup(from) {
			topics = append(topics, name)
		}
	}
	copied := false
	for _, name := range topics {
		if ad.topics.get(name) != nil && (offline || ad.clients.mayConsume(offsetKey{name, from})) {
			for queue := range ad.offsets.committedOf(offsetKey{name, from}) {
				if err := ad.offsets.admit(offsetKey{name, to}, queue); err != nil {
					r.Error(protocol.RespSystemError, err.Error())
					return
				}
			}
			copied = ad.offsets.copyTo(name, from, to) || copied
		}
	}
	if !copied {
		r.Error(protocol.RespQueryNotFound, "Group "+from+" has no offsets to clone")
		return
	}
	r.Reply(r.Response())
}
