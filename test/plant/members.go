package main

import (
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func (t *target) heartbeat(r *remoting.Request) {
	var d protocol.HeartbeatData
	if err := protocol.Unmarshal(r.Body, &d); err != nil {
		replyError(r, err)
		return
	}
	replyOK(r)
	for _, c := range d.ConsumerDataSet {
		t.join(c.GroupName, d.ClientID, r.Conn)
	}
}

// join adds a client to a group and notifies the members.
func (t *target) join(group, client string, conn *remoting.Conn) {
	if t.members[group] == nil {
		t.members[group] = map[string]*remoting.Conn{}
	}
	if retry := protocol.PrefixRetry + group; t.topics[retry] == nil {
		t.topics[retry] = newQueues(retry, 1)
	}
	if t.members[group][client] == nil {
		t.members[group][client] = conn
		t.notify(group)
	}
}

func (t *target) notify(group string) {
	for _, conn := range t.members[group] {
		header := &protocol.NotifyConsumerIDsChangedRequestHeader{ConsumerGroup: group}
		_ = conn.Oneway(protocol.NewRequest(protocol.CodeNotifyConsumerIDsChanged, header)) // the member may be gone
	}
}

func (t *target) unregister(r *remoting.Request, h *protocol.UnregisterClientRequestHeader) {
	group, client := h.ConsumerGroup, h.ClientID
	replyOK(r)
	if t.members[group][client] != nil {
		delete(t.members[group], client)
		t.notify(group)
	}
}

func (t *target) consumerList(r *remoting.Request, h *protocol.GetConsumerListByGroupRequestHeader) {
	ids := slices.Collect(maps.Keys(t.members[h.ConsumerGroup]))
	if len(ids) == 0 {
		r.Error(protocol.RespSystemError, "no consumer for this group")
		return
	}
	replyJSON(r, &protocol.ConsumerList{ConsumerIDList: ids})
}

func offsetKey(group, topic string, queue int32) string {
	return fmt.Sprintf("%s|%s|%d", group, topic, queue)
}

func (t *target) queryOffset(r *remoting.Request, h *protocol.QueryConsumerOffsetRequestHeader) {
	offset, found := t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)]
	if !found {
		r.Error(protocol.RespQueryNotFound, "no offset")
		return
	}
	replyOffset(r, offset)
}

func replyOffset(r *remoting.Request, offset int64) {
	r.Reply(protocol.NewResponse(&protocol.OffsetResponseHeader{Offset: offset}))
}

func (t *target) updateOffset(r *remoting.Request, h *protocol.UpdateConsumerOffsetRequestHeader) {
	t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)] = h.CommitOffset
	replyOK(r)
}

func (t *target) minOffset(r *remoting.Request) { replyOffset(r, 0) }

func (t *target) maxOffset(r *remoting.Request, h *protocol.TopicQueueRequestHeader) {
	q := t.queue(h.Topic, h.QueueID)
	if q == nil {
		r.Error(protocol.RespTopicNotExist, "no such queue")
		return
	}
	replyOffset(r, int64(len(q.slots)))
}

func (t *target) consumeStats(r *remoting.Request, h *protocol.GetConsumeStatsRequestHeader) {
	table := map[protocol.MessageQueue]protocol.OffsetWrapper{}
	for _, q := range t.topics[h.Topic] {
		committed := t.offsets[offsetKey(h.ConsumerGroup, h.Topic, q.number)]
		table[q.id()] = protocol.OffsetWrapper{BrokerOffset: int64(len(q.slots)), ConsumerOffset: committed}
	}
	replyJSON(r, &protocol.ConsumeStats{OffsetTable: table})
}

func (q *queue) id() protocol.MessageQueue {
	return protocol.MessageQueue{Topic: q.topic, BrokerName: brokerName, QueueID: q.number}
}
