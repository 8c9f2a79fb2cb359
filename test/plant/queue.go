package main

import (
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// queue assigns slots in order of arrival, but a slot may be filled after the next one.
type queue struct {
	topic  string
	number int32
	slots  []slot

	history history
}

type slot struct {
	protocol.Message
	filled bool
	lost   bool // it has its offset and is never delivered
	late   bool // it is delivered after the next one
	once   bool // it is lost once it has been delivered
}

func newQueues(topic string, n int) (all []*queue) {
	for i := range n {
		all = append(all, &queue{topic: topic, number: int32(i)})
	}
	return all
}

// queue returns a queue, or nil if it does not exist.
func (t *target) queue(topic string, number int32) *queue {
	if number < 0 || int(number) >= len(t.topics[topic]) {
		return nil
	}
	return t.topics[topic][number]
}

func (q *queue) reserve() int64 {
	q.slots = append(q.slots, slot{})
	return int64(len(q.slots) - 1)
}

// fill puts a message into a slot.
func (q *queue) fill(offset int64, m protocol.Message, lost bool) {
	m.Topic = q.topic
	m.QueueID = q.number
	m.QueueOffset = offset
	m.PhysicalOffset = offset<<16 | int64(q.number)
	m.BornHost = host
	m.StoreHost = host
	m.StoreTimestamp = time.Now().UnixMilli()
	q.slots[offset] = slot{Message: m, filled: true, lost: lost, late: q.slots[offset].late, once: q.slots[offset].once}
}

func (q *queue) append(m protocol.Message) int64 {
	offset := q.reserve()
	q.fill(offset, m, false)
	return offset
}

func (t *target) pull(r *remoting.Request, h *protocol.PullMessageRequestHeader) {
	if h.SysFlag&protocol.PullCommitOffset != 0 {
		t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)] = h.CommitOffset
	}

	q := t.queue(h.Topic, h.QueueID)
	if q == nil {
		r.Error(protocol.RespTopicNotExist, "no such queue")
		return
	}

	var timeout time.Duration
	if h.SysFlag&protocol.PullSuspend != 0 {
		timeout = time.Duration(h.SuspendTimeoutMillis) * time.Millisecond
	}

	t.longPoll(timeout, func(expired bool) bool { return q.serve(r, h, expired) })
}

// serve responds to a pull, unless that has to wait for a message.
func (q *queue) serve(r *remoting.Request, h *protocol.PullMessageRequestHeader, expired bool) (responded bool) {
	end := int64(len(q.slots))
	header := &protocol.PullMessageResponseHeader{MaxOffset: end, NextBeginOffset: h.QueueOffset}
	resp := &protocol.Command{Header: header, Body: q.read(h, &header.NextBeginOffset)}
	switch {
	case h.QueueOffset < 0 || h.QueueOffset > end:
		resp.Status = protocol.RespPullOffsetMoved
		header.NextBeginOffset = min(max(0, h.QueueOffset), end)
	case len(resp.Body) > 0:
	case h.SysFlag&protocol.PullSuspend == 0 && header.NextBeginOffset > h.QueueOffset:
		resp.Status = protocol.RespPullRetryImmediately
	case expired:
		resp.Status = protocol.RespPullNotFound
		header.NextBeginOffset = h.QueueOffset
	default:
		return false
	}

	r.Reply(resp)
	return true
}

// read returns the records from an offset on and advances next. It skips lost ones and stops at an empty slot.
func (q *queue) read(h *protocol.PullMessageRequestHeader, next *int64) (body []byte) {
	filled := func(offset int64) bool { return offset >= 0 && offset < int64(len(q.slots)) && q.slots[offset].filled }
	consumer := h.ConsumerGroup == groupName // the other reader is the read-back
	serve := func(s *slot) {
		body = protocol.AppendMessage(body, &s.Message)
		if consumer {
			q.history.served = append(q.history.served, entryOf(s.Body, s.QueueOffset))
			s.lost = s.once
		}
	}

	for offset, count := h.QueueOffset, int32(0); filled(offset) && count < h.MaxMsgNums; offset++ {
		switch s := &q.slots[offset]; {
		case s.lost:
		case !s.late:
			serve(s)
			count++
		case !filled(offset + 1):
			return body
		default:
			offset++
			serve(&q.slots[offset])
			serve(s)
			count += 2
		}

		*next = offset + 1
	}

	return body
}

// reordered lists the messages that come after a later one of their producer and key.
func (q *queue) reordered() (out []message) {
	type key struct {
		producer int
		key      string
	}
	last := map[key]int64{}
	seen := map[message]bool{}
	for i := range q.slots {
		s := &q.slots[i]
		id, ok := messageOf(s.Body)
		if !s.filled || s.lost || !ok || seen[id] {
			continue
		}

		seen[id] = true
		name, _ := protocol.Property(s.Properties, protocol.PropKeys)
		k := key{id.Producer, name}
		if before, ok := last[k]; ok && before > id.Sequence {
			out = append(out, id)
			continue
		}

		last[k] = id.Sequence
	}

	return out
}
