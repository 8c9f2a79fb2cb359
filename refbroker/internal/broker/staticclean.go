package broker

import (
	"context"
	"maps"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// cleanMappings forgets what is no longer needed of the history of static topics (Java's
// TopicQueueMappingCleanService): the first part of a queue when its messages have expired, and
// queues that have moved on from the broker that took them over from this one.
func (b *Broker) cleanMappings() {
	all, _ := b.topics.details()
	for name := range all {
		t := b.topics.get(name)
		if t == nil || t.mapping == nil || b.isSlave() {
			continue
		}
		next := t.mapping.Mapping
		next.HostedQueues = b.neededQueues(t)
		if !maps.EqualFunc(next.HostedQueues, t.mapping.HostedQueues, func(x, y []statictopic.Part) bool { return len(x) == len(y) }) {
			b.topics.swapMapping(name, t.mapping, next)
			b.log.Info("old parts of a static topic forgotten", "topic", name)
		}
	}
}

// neededQueues returns the histories of a static topic without what is no longer needed.
func (b *Broker) neededQueues(t *topic) map[int32][]statictopic.Part {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	route, err := b.routes.fetch(ctx, t.TopicName)
	if err != nil || route == nil {
		return t.mapping.HostedQueues
	}
	leaders, needed := statictopic.Leaders(route), map[int32][]statictopic.Part{}
	for id, parts := range t.mapping.HostedQueues {
		h := statictopic.History(parts)
		switch {
		case h.Leader() == b.Name() && b.expiredPart(t.TopicName, h) && b.moveOffsets(t.TopicName, h) == nil:
			needed[id] = h[1:]
		case h.Leader() == b.Name() || leaders[id] == "" || leaders[id] == h.Leader():
			needed[id] = h
		}
	}
	return needed
}

// expiredPart reports whether the first of several parts has no messages any more.
func (b *Broker) expiredPart(topic string, h statictopic.History) bool {
	if len(h) < 2 || h[1].LogicOffset < 0 {
		return false
	}
	begin, err := b.partFigure(&figure{code: protocol.CodeGetMinOffset}, topic, &h[0])
	if err != nil {
		return false
	}
	end, err := b.partFigure(&figure{code: protocol.CodeGetMaxOffset}, topic, &h[0])
	return err == nil && end <= begin
}

// moveOffsets lets the groups whose offset is in the first part of a queue continue with the
// second one. Otherwise they would count as new ones when the first part is forgotten, and those
// may begin at the end of the queue.
func (b *Broker) moveOffsets(topic string, h statictopic.History) error {
	groups, err := b.groupsIn(topic, &h[0])
	for _, group := range groups {
		k := offsetKey{topic, group}
		var part *statictopic.Part
		if part, _, err = b.committed(k, h); err == nil && part == &h[0] {
			err = b.commitIn(k, &h[1], h[1].StartOffset)
		}
		if err != nil && !protocol.IsResponseError(err) { // a refusal means that the group was deleted
			return err
		}
		err = nil
	}
	return err
}

// groupsIn returns the groups that may have committed offsets in a part.
func (b *Broker) groupsIn(topic string, part *statictopic.Part) ([]string, error) {
	if part.BrokerName == b.Name() {
		return b.offsets.groupsOf(topic), nil
	}
	resp, err := b.askPart(topic, part, &protocol.Command{Code: protocol.CodeQueryTopicConsumeByWho, Fields: protocol.Fields{{Key: "topic", Value: topic}}})
	var list protocol.GroupList
	if err == nil {
		err = protocol.Unmarshal(resp.Body, &list)
	}
	return list.GroupList, err
}

// swapMapping replaces the mapping of a topic, unless it is no longer the old one.
func (t *topics) swapMapping(name string, old *mapping, next statictopic.Mapping) {
	t.change(func() ([]string, bool) {
		topic := t.table[name]
		if topic == nil || topic.mapping != old {
			return nil, false
		}
		changed := *topic
		changed.mapping = &mapping{Mapping: next}
		t.table[name] = &changed
		t.mappings.changed()
		return nil, true
	})
}
