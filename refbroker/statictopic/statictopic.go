// Package statictopic implements the offset arithmetic and remapping plans of static topics (RocketMQ's RIP-21;
// Java: TopicQueueMappingUtils). It does no I/O and no locking.
//
// The queues of a static topic are logical. Their number stays the same when brokers are added, and each can
// move to another broker. Producers and consumers talk only to the current leader of a queue, in logical
// offsets. When a queue moves, its messages stay where they are. It therefore has a history of parts, each of
// which is a physical queue on some broker:
//
//	logical offsets    0 … 41         10000 … 10006    20000 …
//	part               broker-a, 3    broker-b, 0      broker-a, 5
//	physical offsets   0 … 41         0 … 6            0 …
//
// A part starts at a round offset, far enough after the end of the previous one that late messages cannot
// overlap it. While a queue moves, its new part already accepts messages although its first logical offset is
// not assigned yet. Until it is, consumers do not get those messages.
package statictopic

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// Part is a range of a logical queue that one physical queue holds. Its LogicOffset is -1 until it is assigned.
type Part = protocol.LogicQueueMappingItem

// Logical converts a physical offset in p to a logical one. It returns -1 until p.LogicOffset is assigned.
func Logical(p *Part, physical int64) int64 {
	if p.LogicOffset < 0 {
		return -1
	}
	return p.LogicOffset + max(physical-p.StartOffset, 0)
}

// Physical converts a logical offset to a physical one in p. An offset before p, from a part that was removed,
// maps to the start of p.
func Physical(p *Part, logical int64) int64 { return max(logical-p.LogicOffset, 0) + p.StartOffset }

// History lists the parts of a logical queue, the oldest first.
type History []Part

// Leader returns the name of the broker that leads the queue, "" if there are no parts.
func (h History) Leader() string {
	if len(h) == 0 {
		return ""
	}
	return h[len(h)-1].BrokerName
}

// At returns the part that holds a logical offset. An offset before the first part belongs to that part, and
// one in a gap to the part before the gap. At returns nil if no part has its LogicOffset yet.
func (h History) At(offset int64) *Part {
	var found *Part
	for i := range h {
		if p := &h[i]; p.LogicOffset >= 0 && (found == nil || p.LogicOffset <= offset) {
			found = p
		}
	}
	return found
}

// Next returns the part after p, or nil if there is none or its LogicOffset is not assigned yet.
func (h History) Next(p *Part) *Part {
	for i := range h {
		if h[i].Gen > p.Gen && h[i].LogicOffset >= 0 {
			return &h[i]
		}
	}
	return nil
}

// Pull is the response to a pull from a part: the response code, and offsets that are either all physical or
// all logical.
type Pull struct {
	Code           protocol.ResponseCode
	Next, Min, Max int64
}

// PullResponse converts the response a, to a pull from the physical offset requested of part p, to logical
// offsets. A consumer that has read all of a part is sent on to the next one, so a must come from a broker that
// has all messages of the part.
func (h History) PullResponse(p *Part, requested int64, a Pull) Pull {
	next := h.Next(p)
	switch {
	case a.Code == protocol.RespSuccess:
	case requested < a.Min && p == h.At(0):
		a.Code = protocol.RespPullOffsetMoved
		a.Next = a.Min
	case requested < a.Min:
		a.Code = protocol.RespPullRetryImmediately
		a.Next = a.Min
	case requested >= a.Max && next != nil:
		p = next
		a = Pull{Code: protocol.RespPullRetryImmediately, Next: next.StartOffset, Min: next.StartOffset, Max: next.StartOffset}
	case requested >= a.Max && p.Gen < h[len(h)-1].Gen:
		a.Code = protocol.RespPullNotFound // the next part cannot be read yet
	}

	return h.Translate(p, a)
}

// Translate converts the offsets in a response of part p to logical ones, and changes nothing else.
func (h History) Translate(p *Part, a Pull) Pull {
	end := max(Logical(p, a.Max), h[len(h)-1].LogicOffset)
	return Pull{Code: a.Code, Next: Logical(p, a.Next), Min: Logical(p, a.Min), Max: end}
}

// Check returns an error if the history is inconsistent.
func (h History) Check() error {
	for i := range h {
		p := &h[i]
		switch {
		case p.Gen < 0 || p.QueueID < 0 || p.StartOffset < 0:
			return fmt.Errorf("part %d has a negative number: %+v", i, *p)
		case p.EndOffset != -1 && p.EndOffset < p.StartOffset:
			return fmt.Errorf("part %d ends at %d, before its start at %d", i, p.EndOffset, p.StartOffset)
		case i == 0:
		case h[i-1].LogicOffset < 0:
			return fmt.Errorf("part %d has no logical start offset, although another part follows", i-1)
		case p.Gen <= h[i-1].Gen:
			return fmt.Errorf("part %d is of generation %d, which is not after %d", i, p.Gen, h[i-1].Gen)
		case p.LogicOffset >= 0 && p.LogicOffset <= Logical(&h[i-1], h[i-1].EndOffset):
			return fmt.Errorf("part %d begins at offset %d, within the one before it", i, p.LogicOffset)
		}
	}

	return nil
}

// errRewritten means that a change would give messages other offsets.
var errRewritten = errors.New("the existing parts of a queue cannot be changed")

// checkContinues checks that h may replace an older history. Parts may be appended and the oldest ones removed,
// but those in both must be equal. Within one epoch the leader must not change either.
func (h History) checkContinues(old History, sameEpoch bool) error {
	switch {
	case len(old) == 0:
		return nil
	case len(h) == 0:
		return errRewritten
	}

	byGen := map[int32]*Part{}
	for i := range h {
		byGen[h[i].Gen] = &h[i]
	}

	for i := range old {
		before := &old[i]
		after := byGen[before.Gen]
		if after == nil {
			continue
		}

		hasMoved := after.BrokerName != before.BrokerName || after.QueueID != before.QueueID
		isRenumbered := before.LogicOffset >= 0 && after.LogicOffset != before.LogicOffset
		if hasMoved || after.StartOffset != before.StartOffset || isRenumbered {
			return fmt.Errorf("%w: %+v became %+v", errRewritten, *before, *after)
		}
	}

	if last := old[len(old)-1].Gen; sameEpoch && h[len(h)-1].Gen != last {
		return fmt.Errorf("%w: another broker leads it, and the epoch is the same", errRewritten)
	}
	return nil
}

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
	leaders := map[int32]string{}
	epochs := map[int32]int64{}
	for name, info := range route.TopicQueueMappingByBroker {
		for id := range info.CurrIDMap {
			if info.Epoch >= epochs[id] {
				leaders[id] = name
				epochs[id] = info.Epoch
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
