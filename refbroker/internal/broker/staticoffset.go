package broker

import (
	"math"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// The offset that a group has committed is at the broker with the part that the offset is in.
// So it stays right when the queue moves, and old messages are still to be consumed.

// historyOf returns the history of the logical queue that a request names, with at least one
// part that has a beginning. It is nil if the queue is a physical one. If another broker leads
// the queue, historyOf answers with an error, and ok is false.
func (b *Broker) historyOf(r *remoting.Request, topic string, queue int32) (h statictopic.History, ok bool) {
	t := b.topics.get(topic)
	if t == nil || t.mapping == nil || physicalOnly(r.Fields) {
		return nil, true
	}
	if h = statictopic.Led(&t.mapping.Mapping, queue); h.At(0) == nil {
		r.Error(notLeader(t.mapping, queue))
		return nil, false
	}
	return h, true
}

// logicalFigure answers a request for a figure of a logical queue.
func (b *Broker) logicalFigure(r *remoting.Request, f figure, topic string, h statictopic.History) {
	part := h.At(0)
	var n int64
	var err error
	switch f.code {
	case protocol.CodeGetMaxOffset:
		part = h.At(math.MaxInt64)
	case protocol.CodeSearchOffsetByTimestamp:
		part, err = b.partAt(topic, h, f.ms)
	}
	if err == nil {
		n, err = b.partFigure(&f, topic, part)
	}
	if err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if f.code != protocol.CodeGetEarliestMsgStoreTime {
		n = statictopic.Logical(part, n)
	}
	replyNumber(r, f.key(), n)
}

// partAt returns the part in which a message of a time would be: the last one with a message
// that is not newer, or the first.
func (b *Broker) partAt(topic string, h statictopic.History, ms int64) (*statictopic.Part, error) {
	found := h.At(0)
	for part := h.Next(found); part != nil; part = h.Next(part) {
		began, err := b.partFigure(&figure{code: protocol.CodeGetEarliestMsgStoreTime}, topic, part)
		if err != nil {
			return nil, err
		}
		if began >= 0 && began <= ms {
			found = part
		}
	}
	return found, nil
}

// partFigure returns a figure of a part, in the part's offsets.
func (b *Broker) partFigure(f *figure, topic string, part *statictopic.Part) (int64, error) {
	if part.BrokerName == b.Name() {
		return b.figure(f, topic, part.QueueID), nil
	}
	cmd := &protocol.Command{Code: f.code, Fields: protocol.Fields{{Key: "topic", Value: topic}, {Key: "queueId", Value: number(part.QueueID)}}}
	if f.code == protocol.CodeSearchOffsetByTimestamp {
		boundary := "LOWER"
		if f.upper {
			boundary = "UPPER"
		}
		cmd.Fields = append(cmd.Fields, protocol.Field{Key: "timestamp", Value: number(f.ms)}, protocol.Field{Key: "boundaryType", Value: boundary})
	}
	resp, err := b.askPart(topic, part, cmd)
	if err != nil {
		return 0, err
	}
	answer := protocol.FieldReader{Fields: resp.Fields}
	n := answer.Int64(f.key())
	return n, answer.Err()
}

// commitElsewhere answers a commit in a part that another broker has.
func (b *Broker) commitElsewhere(r *remoting.Request, k offsetKey, part *statictopic.Part, offset int64) {
	if err := b.commitIn(k, part, offset); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	r.Reply(r.Response())
}

// commitIn commits an offset of a group in a part, in the part's offsets.
func (b *Broker) commitIn(k offsetKey, part *statictopic.Part, offset int64) error {
	if part.BrokerName == b.Name() {
		b.offsets.commit(k, part.QueueID, offset)
		return nil
	}
	_, err := b.askPart(k.topic, part, &protocol.Command{Code: protocol.CodeUpdateConsumerOffset, Fields: protocol.Fields{
		{Key: "consumerGroup", Value: k.group}, {Key: "topic", Value: k.topic}, {Key: "queueId", Value: number(part.QueueID)},
		{Key: "commitOffset", Value: number(offset)},
	}})
	return err
}

// queryLogical answers with the offset that a group has committed in a logical queue.
func (b *Broker) queryLogical(r *remoting.Request, k offsetKey, h statictopic.History) {
	switch part, at, err := b.committed(k, h); {
	case err != nil:
		r.Error(protocol.RespSystemError, err.Error())
	case part == nil:
		r.Error(protocol.RespQueryNotFound, "Not found, maybe this group boot first")
	default:
		replyOffset(r, statictopic.Logical(part, at))
	}
}

// committed returns the latest part in which a group has committed an offset, and that offset in
// the part's offsets. The part is nil if there is none.
func (b *Broker) committed(k offsetKey, h statictopic.History) (part *statictopic.Part, at int64, err error) {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].LogicOffset < 0 { // nobody can have read it
			continue
		}
		if at, err = b.committedIn(k, &h[i]); err != nil || at >= 0 {
			return &h[i], at, err
		}
	}
	return nil, -1, nil
}

// committedIn returns the offset that a group has committed in a part, or -1.
func (b *Broker) committedIn(k offsetKey, part *statictopic.Part) (int64, error) {
	if part.BrokerName == b.Name() {
		return b.offsets.query(k, part.QueueID), nil
	}
	resp, err := b.askPart(k.topic, part, &protocol.Command{Code: protocol.CodeQueryConsumerOffset, Fields: protocol.Fields{
		{Key: "consumerGroup", Value: k.group}, {Key: "topic", Value: k.topic}, {Key: "queueId", Value: number(part.QueueID)},
		{Key: "setZeroIfNotFound", Value: "false"},
	}})
	if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return -1, nil
	}
	if err != nil {
		return 0, err
	}
	answer := protocol.FieldReader{Fields: resp.Fields}
	at := answer.Int64("offset")
	return at, answer.Err()
}
