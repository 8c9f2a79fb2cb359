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
	pulls  []*heldPull // held pulls

	history history
}

type slot struct {
	protocol.Message
	filled bool
	lost   bool // it has its offset and is never delivered
	late   bool // it is delivered after the next one
	once   bool // it is lost once it has been delivered
}

type heldPull struct {
	r      *remoting.Request
	header protocol.PullMessageRequestHeader
	until  time.Time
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

// fill puts a message into a slot and wakes the pulls that wait.
func (q *queue) fill(offset int64, m protocol.Message, lost bool) {
	m.Topic, m.QueueID, m.QueueOffset = q.topic, q.number, offset
	m.PhysicalOffset = offset<<16 | int64(q.number)
	m.BornHost, m.StoreHost, m.StoreTimestamp = host, host, time.Now().UnixMilli()
	q.slots[offset] = slot{Message: m, filled: true, lost: lost, late: q.slots[offset].late, once: q.slots[offset].once}
	pulls := q.pulls
	q.pulls = nil
	for _, p := range pulls {
		q.serve(p)
	}
}

func (q *queue) append(m protocol.Message) int64 {
	offset := q.reserve()
	q.fill(offset, m, false)
	return offset
}

func (t *target) pull(r *remoting.Request, h *protocol.PullMessageRequestHeader) {
	p := &heldPull{r: r, header: *h}
	if h.SysFlag&protocol.PullCommitOffset != 0 {
		t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)] = h.CommitOffset
	}
	q := t.queue(h.Topic, h.QueueID)
	if q == nil {
		r.Error(protocol.RespTopicNotExist, "no such queue")
		return
	}
	p.until = time.Now()
	if h.SysFlag&protocol.PullSuspend != 0 {
		p.until = p.until.Add(time.Duration(h.SuspendTimeoutMillis) * time.Millisecond)
	}
	q.serve(p)
}

// serve responds to a pull, or holds it if there is no message.
func (q *queue) serve(p *heldPull) {
	h := &p.header
	resp := &protocol.PullMessageResponseHeader{MaxOffset: int64(len(q.slots)), NextBeginOffset: h.QueueOffset}
	if h.QueueOffset < 0 || h.QueueOffset > int64(len(q.slots)) {
		resp.NextBeginOffset = min(max(0, h.QueueOffset), int64(len(q.slots)))
		p.r.Reply(&protocol.Command{Status: protocol.RespPullOffsetMoved, Header: resp})
		return
	}
	body := q.read(h, &resp.NextBeginOffset)
	if len(body) == 0 && h.SysFlag&protocol.PullSuspend == 0 && resp.NextBeginOffset > h.QueueOffset {
		p.r.Reply(&protocol.Command{Status: protocol.RespPullRetryImmediately, Header: resp})
		return
	}
	if len(body) > 0 {
		p.r.Reply(&protocol.Command{Header: resp, Body: body})
		return
	}
	q.pulls = append(q.pulls, p)
	q.expire(time.Now())
}

// read returns the records from an offset on and advances next. It skips lost ones and stops at an empty slot.
func (q *queue) read(h *protocol.PullMessageRequestHeader, next *int64) (body []byte) {
	filled := func(offset int64) bool { return offset < int64(len(q.slots)) && q.slots[offset].filled }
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

// expire responds to the held pulls that have timed out.
func (q *queue) expire(now time.Time) {
	left := q.pulls[:0]
	for _, p := range q.pulls {
		if now.Before(p.until) {
			left = append(left, p)
			continue
		}
		p.r.Reply(&protocol.Command{Status: protocol.RespPullNotFound, Header: &protocol.PullMessageResponseHeader{
			NextBeginOffset: p.header.QueueOffset, MaxOffset: int64(len(q.slots)),
		}})
	}
	q.pulls = left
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
