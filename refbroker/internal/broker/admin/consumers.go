package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmqbench/refbroker/internal/broker/acl"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// consumerConnections handles GET_CONSUMER_CONNECTION_LIST.
func (p *Processor) consumerConnections(r *remoting.Request, h *protocol.GetConsumerConnectionListRequestHeader) {
	body, ok := p.Clients.ConsumerConnection(h.ConsumerGroup)
	if !ok {
		r.Error(protocol.RespConsumerNotOnline, "the consumer group["+h.ConsumerGroup+"] not online")
		return
	}
	r.ReplyJSON(&body)
}

// producerConnections handles GET_PRODUCER_CONNECTION_LIST.
func (p *Processor) producerConnections(r *remoting.Request, h *protocol.GetProducerConnectionListRequestHeader) {
	members := p.Clients.ProducerConnections(h.ProducerGroup)
	if len(members) == 0 {
		r.Error(protocol.RespSystemError, "the producer group["+h.ProducerGroup+"] not exist")
		return
	}
	r.ReplyJSON(&protocol.ProducerConnection{ConnectionSet: members})
}

// allProducers handles GET_ALL_PRODUCER_INFO.
func (p *Processor) allProducers(r *remoting.Request) {
	r.ReplyJSON(p.Clients.ProducerTable())
}

const (
	relayTimeout        = 10 * time.Second
	statusTimeout       = 5 * time.Second
	versionRelay  int32 = 62 // V3_1_8_SNAPSHOT; older clients do not respond
)

// consumerRunningInfo handles GET_CONSUMER_RUNNING_INFO by relaying it to the consumer.
func (p *Processor) consumerRunningInfo(r *remoting.Request) {
	p.relay(r, r.Fields, nil)
}

// consumeDirectly handles CONSUME_MESSAGE_DIRECTLY: a consumer gets one message, and reports the result.
func (p *Processor) consumeDirectly(r *remoting.Request, h *protocol.ConsumeMessageDirectlyResultRequestHeader) {
	fields := slices.Clone(r.Fields) // the consumer also gets fields that this broker does not know
	fields.Set("brokerName", p.Config.Get().BrokerName)
	if t := p.Topics.Get(h.Topic); t != nil {
		fields.Set("topicSysFlag", number(t.TopicSysFlag))
	}
	if g := p.Groups.GetOrCreate(h.ConsumerGroup); g != nil {
		fields.Set("groupSysFlag", number(g.GroupSysFlag))
	}

	record, _, err := p.ACL.ResolveMsgID(p.Store, r, h.MsgID, acl.ReadBy(h.ConsumerGroup))
	switch {
	case acl.RejectIfDenied(r, err):
	case err != nil:
		r.Error(protocol.RespSystemError, err.Error())
	default:
		p.relay(r, fields, record)
	}
}

// relay forwards a request to a consumer, and returns the consumer's response to the sender.
func (p *Processor) relay(r *remoting.Request, fields protocol.Fields, body []byte) {
	var h protocol.GetConsumerRunningInfoRequestHeader
	_ = h.Decode(fields)

	group, id := h.ConsumerGroup, h.ClientID
	c, ok := p.Clients.FindConsumer(group, id)
	switch {
	case !ok:
		r.Error(protocol.RespSystemError, fmt.Sprintf("The Consumer <%s> <%s> not online", group, id))
		return
	case c.Version < versionRelay:
		r.Error(protocol.RespSystemError, fmt.Sprintf("The Consumer <%s> Version <%d> too low to finish, "+
			"please upgrade it to V3_1_8_SNAPSHOT", id, c.Version))
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()

	reply, err := c.Conn.Invoke(ctx, &protocol.Command{
		Code:   r.Code,
		Fields: fields.Unsigned(),
		Body:   body,
	})
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		r.Error(protocol.RespConsumeMsgTimeout, fmt.Sprintf("consumer <%s> <%s> Timeout: %v", group, id, err))
	case err != nil:
		r.Error(protocol.RespSystemError, fmt.Sprintf("invoke consumer <%s> <%s> Exception: %v", group, id, err))
	default:
		r.Reply(&protocol.Command{Status: reply.Status, Remark: reply.Remark, Fields: reply.Fields, Body: reply.Body})
	}
}

// consumerStatus handles INVOKE_BROKER_TO_GET_CONSUMER_STATUS. It queries the offsets of one or all consumers of a group,
// and omits the consumers that do not respond.
func (p *Processor) consumerStatus(r *remoting.Request, h *protocol.GetConsumerStatusRequestHeader) {
	topic, group := h.Topic, h.Group
	members := p.Clients.Consumers(group)
	if len(members) == 0 {
		r.Error(protocol.RespSystemError, "No Any Consumer online in the consumer group: ["+group+"]")
		return
	}

	body := protocol.ConsumerStatusBody{ConsumerTable: map[string]map[protocol.MessageQueue]int64{}}
	for _, c := range members {
		if h.ClientAddr != "" && h.ClientAddr != c.ID {
			continue
		}

		table, err := fetchConsumerStatus(c.Conn, topic, group)
		if err != nil {
			p.Log.Warn("cannot fetch a consumer's offsets", "group", group, "client", c.ID, "err", err)
			continue
		}

		body.ConsumerTable[c.ID] = table
	}

	r.ReplyJSON(&body)
}

func fetchConsumerStatus(conn *remoting.Conn, topic, group string) (map[protocol.MessageQueue]int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()

	resp, err := conn.Invoke(ctx, protocol.NewRequest(protocol.CodeGetConsumerStatusFromClient,
		&protocol.GetConsumerStatusRequestHeader{Topic: topic, Group: group}))
	if err != nil {
		return nil, err
	}
	if resp.Status != protocol.RespSuccess || len(resp.Body) == 0 {
		return nil, fmt.Errorf("response has code %d and %d bytes: %s", resp.Status, len(resp.Body), resp.Remark)
	}

	var status protocol.ConsumerStatusBody
	err = protocol.UnmarshalRequest(resp.Body, &status)
	return status.MessageQueueTable, err
}

// resetOffset handles INVOKE_BROKER_TO_RESET_OFFSET. The group's next pull starts at the new offsets, and held
// pulls run again at once. With useServerSideResetOffset=false, the broker sends the offsets to the online
// consumers instead.
func (p *Processor) resetOffset(r *remoting.Request, h *protocol.ResetOffsetRequestHeader) {
	q := resetQuery{
		k:      protocol.TopicGroup{Topic: h.Topic, Group: h.Group},
		time:   h.Timestamp,
		queue:  h.QueueID.Or(-1),
		offset: h.Offset.Or(-1),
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
	offset int64 // target offset in queue; -1: search by time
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
		lowest := p.Store.MinOffset(q.k.Topic, q.queue)
		end := p.Store.MaxOffset(q.k.Topic, q.queue)
		switch {
		case q.queue >= t.ReadQueueNums && end == 0:
			return nil, protocol.RespSystemError, fmt.Sprintf("Topic %s has no queue %d", q.k.Topic, q.queue)
		case q.offset == -1:
			table[q.queue] = p.offsetAt(q.k.Topic, q.queue, q.time)
		case q.offset < lowest || q.offset > end+1:
			return nil, protocol.RespSystemError, fmt.Sprintf("Target offset %d not in consume queue range [%d-%d]",
				q.offset, lowest, end)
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
			Topic:      q.Topic,
			BrokerName: q.BrokerName,
			QueueID:    q.QueueID,
			Offset:     at,
		})
	}

	return list
}

// cloneOffset handles CLONE_GROUP_OFFSET. It skips topics that an online group no longer
// subscribes to, unless the administrator says that the group is offline.
func (p *Processor) cloneOffset(r *remoting.Request, h *protocol.CloneGroupOffsetRequestHeader) {
	from := h.SrcGroup
	to := h.DestGroup
	only := h.Topic
	topics := []string{only}
	if only == "" {
		topics = slices.Collect(maps.Keys(p.Offsets.OfGroup(from)))
	}

	copied := false
	for _, name := range topics {
		source := protocol.TopicGroup{Topic: name, Group: from}
		if p.Topics.Get(name) == nil || (!h.Offline && !p.Clients.MayConsume(source)) {
			continue
		}

		for queue := range p.Offsets.Committed(source) {
			if r.FailOn(p.Offsets.Admit(protocol.TopicGroup{Topic: name, Group: to}, queue)) {
				return
			}
		}

		copied = p.Offsets.Clone(name, from, to) || copied
	}

	if !copied {
		r.Error(protocol.RespQueryNotFound, "Group "+from+" has no offsets to clone")
		return
	}

	r.Reply(r.Response())
}
