package pop

import (
	"strconv"
	"time"

	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// reviveRecord builds messages for the revive topic, reusing its buffers.
type reviveRecord struct {
	m                protocol.Message
	body, props, due []byte
}

// build encodes what, a checkpoint or an acknowledgement, as a message that the timer delivers to a revive
// queue at due, in ms since the epoch.
func (r *reviveRecord) build(p *Processor, queue int32, due int64, tag string, what any) store.Status {
	r.body = protocol.AppendJSON(r.body[:0], what)
	r.due = strconv.AppendInt(r.due[:0], due, 10)
	props := protocol.AppendProperty(r.props[:0], protocol.PropTags, tag)
	props = append(append(props, protocol.PropUniqKey...), 1)
	props = append(appendReviveKey(props, what), tag...)
	props = protocol.AppendProperty(props, protocol.PropTimerDeliverMs, protocol.UnsafeString(r.due))
	r.m = protocol.Message{
		Topic: p.Topics.ReviveTopic(), QueueID: queue, Body: r.body, BornTimestamp: time.Now().UnixMilli(), BornHost: p.StoreHost,
	}
	if !p.Role.IsMaster() { // another broker stores it, with its own timer
		r.props, r.m.Properties = props, protocol.UnsafeString(props)
		return store.PutOK
	}
	when := put.TimerAt(protocol.UnsafeString(r.due), false)
	props, _, status := when.Divert(p.Timer, p.Config.Get(), &r.m, props)
	r.props, r.m.Properties = props, protocol.UnsafeString(props)
	return status
}

// appendReviveKey appends the unique key without the tag. By this key the timer recognises
// a message that it has already delivered.
func appendReviveKey(dst []byte, what any) []byte {
	var topic, group, broker string
	var queue int32
	var popTime int64
	var one [1]int64
	offsets := one[:]
	switch v := what.(type) {
	case *protocol.PopCheckpoint:
		topic, group, broker, queue, popTime = v.Topic, v.Group, v.BrokerName, v.QueueID, v.PopTime
		one[0] = v.StartOffset
	case *protocol.PopAck:
		topic, group, broker, queue, popTime = v.Topic, v.Group, v.BrokerName, v.QueueID, v.PopTime
		if one[0] = v.AckOffset; len(v.AckOffsets) > 0 {
			offsets = v.AckOffsets
		}
	}
	dst = appendNumber(append(dst, topic...), '@', int64(queue))
	separator := byte('@')
	for _, offset := range offsets {
		dst = appendNumber(dst, separator, offset)
		separator = ','
	}
	dst = append(append(append(dst, '@'), group...), '@')
	dst = append(append(strconv.AppendInt(dst, popTime, 10), '@'), broker...)
	return append(dst, '@')
}

// putCheckpoint stores a checkpoint for a revive queue.
func (p *Processor) putCheckpoint(n *reviveRecord, queue int32, ck *protocol.PopCheckpoint) store.Status {
	status := n.build(p, queue, ck.Due()-checkpointLead, protocol.TagPopCheckpoint, ck)
	if status == store.PutOK {
		status = p.Writer.Bridge().Append(&n.m).Status
	}
	p.Metrics.CountReviveWrite(protocol.TagPopCheckpoint, ck.Group, ck.Topic, status)
	if _, ok := put.StoredCode(status); ok {
		return store.PutOK
	}
	return status
}
