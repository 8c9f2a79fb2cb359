package statictopic

import (
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// Mapping is what one broker knows about a static topic: the histories of the queues that it leads, or has led
// before.
type Mapping = protocol.TopicQueueMappingDetail

// LedHistory returns the history of a queue that the broker of m leads, or nil if another one does.
func LedHistory(m *Mapping, queue int32) History {
	if h := History(m.HostedQueues[queue]); len(h) > 0 && h.Leader() == m.BrokerName {
		return h
	}
	return nil
}

// Info returns what the broker registers with name servers: which queues it leads.
func Info(m *Mapping) protocol.TopicQueueMappingInfo {
	info := m.TopicQueueMappingInfo
	info.CurrIDMap = map[int32]int32{}
	for id := range m.HostedQueues {
		if h := LedHistory(m, id); h != nil {
			info.CurrIDMap[id] = h[len(h)-1].QueueID
		}
	}
	return info
}

// Leaders returns the leader of each queue according to a route. It is empty if the topic is not static. While
// a queue moves, the leader with the newer epoch wins.
func Leaders(route *protocol.TopicRouteData) map[int32]string {
	leaders, epochs := map[int32]string{}, map[int32]int64{}
	for name, info := range route.TopicQueueMappingByBroker {
		for id := range info.CurrIDMap {
			if info.Epoch >= epochs[id] {
				leaders[id], epochs[id] = name, info.Epoch
			}
		}
	}
	return leaders
}

// LogicalBroker is the broker name that clients and tools use for logical queues.
const LogicalBroker = "__syslo__global__"

// Queues returns the logical queues of a static topic, sorted, as clients name them. It returns
// nil if the topic is not static. route may be nil.
func Queues(topic string, route *protocol.TopicRouteData) []protocol.MessageQueue {
	if route == nil {
		return nil
	}
	var queues []protocol.MessageQueue
	for _, id := range slices.Sorted(maps.Keys(Leaders(route))) {
		queues = append(queues, protocol.MessageQueue{Topic: topic, BrokerName: LogicalBroker, QueueID: id})
	}
	return queues
}

// maxQueues bounds the queues of a static topic, because each client lists them all.
const maxQueues = 1 << 16

// Update checks that next may replace old, which is nil for a new topic, and copies into next the queues that
// only old has. An older epoch or changed parts are an error, unless force is set.
func Update(old, next *Mapping, force bool) error {
	if next.TotalQueues > maxQueues {
		return fmt.Errorf("static topic %s would have %d queues, want %d at most", next.Topic, next.TotalQueues, maxQueues)
	}
	for id, parts := range next.HostedQueues {
		if err := History(parts).Check(); err != nil {
			return fmt.Errorf("queue %d of static topic %s: %w", id, next.Topic, err)
		}
	}
	if next.HostedQueues == nil {
		next.HostedQueues = map[int32][]Part{}
	}
	switch {
	case old == nil:
		return nil
	case !force && next.Epoch < old.Epoch:
		return fmt.Errorf("static topic %s is in epoch %d already, the request is of epoch %d", next.Topic, old.Epoch, next.Epoch)
	case !force && next.Scope != old.Scope:
		return fmt.Errorf("static topic %s is of scope %s, the request of scope %s", next.Topic, old.Scope, next.Scope)
	}
	for id, before := range old.HostedQueues {
		after, has := next.HostedQueues[id]
		if !force && (has || next.Epoch == old.Epoch) {
			if err := History(after).checkContinues(before, next.Epoch == old.Epoch); err != nil {
				return fmt.Errorf("queue %d of static topic %s: %w", id, next.Topic, err)
			}
		}
		if !has {
			next.HostedQueues[id] = before
		}
	}
	return nil
}
