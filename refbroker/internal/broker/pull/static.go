package pull

import (
	"context"
	"fmt"
	"maps"
	"math"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// toPart directs a pull from a logical queue to the part that has its offset.
func (c *pullCall) toPart() (protocol.ResponseCode, string) {
	h, m := &c.header, c.topic.Mapping
	if meta.PhysicalOnly(c.r.Fields) {
		return protocol.RespSuccess, ""
	}

	c.logical = h.QueueID
	c.history = statictopic.LedHistory(&m.Mapping, h.QueueID)
	c.part = c.history.At(h.QueueOffset)
	if c.part == nil {
		return meta.NotLeader(m, h.QueueID)
	}

	if c.history.At(h.CommitOffset) == c.part {
		h.CommitOffset = statictopic.Physical(c.part, h.CommitOffset)
	} else {
		h.SysFlag &^= protocol.PullCommitOffset // the client also commits the offset in a separate request
	}

	h.QueueID = c.part.QueueID
	h.QueueOffset = statictopic.Physical(c.part, h.QueueOffset)
	return protocol.RespSuccess, ""
}

// isRemotePart reports whether another broker has the part.
func (c *pullCall) isRemotePart() bool {
	return c.part != nil && c.part.BrokerName != c.p.Config.Get().BrokerName
}

// forward relays the pull to the broker that has the part. That broker does not hold the pull, because an old part gets no new
// messages.
func (c *pullCall) forward() {
	h := c.header
	h.SysFlag = h.SysFlag&^(protocol.PullSuspend|protocol.PullCommitOffset) | protocol.PullSubscription
	h.Subscription, h.ExpressionType = c.sub.SubString, c.sub.ExpressionType // that broker may not have the consumer's heartbeat
	h.BrokerName = ""                                                        // CallPartOwner sets it
	resp, err := c.p.Routes.CallPartOwner(c.key.Topic, c.part, &protocol.Command{Code: protocol.CodePullMessage, Header: &h})
	if resp == nil || c.responseHeader.Decode(resp.Fields) != nil { // errors have no such header
		c.r.Error(protocol.RespSystemError, fmt.Sprintf("pull from %s, which has these messages: %v", c.part.BrokerName, err))
		return
	}

	code := c.toLogical(resp.Status, true)
	if code == protocol.RespPullNotFound && c.retryLater() {
		return
	}

	reply := c.r.Response()
	reply.Status = code
	reply.Remark = resp.Remark
	c.responseHeader.SuggestWhichBrokerID = c.suggestBroker(false)
	reply.Header = &c.responseHeader
	reply.Body = resp.Body
	c.r.Reply(reply)
}

// undecidedRetryDelay is the pause between pulls while the start of the next part is undecided.
const undecidedRetryDelay = 100 * time.Millisecond

// retryLater runs the pull again after a pause. It returns false if the consumer does not want to wait.
func (c *pullCall) retryLater() bool {
	h := &c.header
	if h.SysFlag&protocol.PullSuspend == 0 || h.SuspendTimeoutMillis <= 0 {
		return false
	}

	select {
	case <-c.p.Stop:
		return false
	case <-c.r.Conn.Done():
		return false
	case <-time.After(undecidedRetryDelay):
	}

	h.SuspendTimeoutMillis -= undecidedRetryDelay.Milliseconds()
	h.SysFlag &^= protocol.PullCommitOffset // toPart has translated that offset
	h.QueueID = c.logical
	h.QueueOffset = statictopic.Logical(c.part, h.QueueOffset)
	c.history = nil
	c.part = nil
	c.run()
	return true
}

// toLogical translates the response of a part to that of the logical queue, and returns its code. whole says
// that this broker has all messages of the part; only then does the consumer move on to the next part.
func (c *pullCall) toLogical(code protocol.ResponseCode, whole bool) protocol.ResponseCode {
	a := statictopic.Pull{
		Code: code,
		Next: c.responseHeader.NextBeginOffset,
		Min:  c.responseHeader.MinOffset,
		Max:  c.responseHeader.MaxOffset,
	}
	if whole {
		a = c.history.PullResponse(c.part, c.header.QueueOffset, a)
	} else {
		a = c.history.Translate(c.part, a)
	}

	c.responseHeader.NextBeginOffset = a.Next
	c.responseHeader.MinOffset = a.Min
	c.responseHeader.MaxOffset = a.Max
	c.responseHeader.OffsetDelta = statictopic.Logical(c.part, 0) // to be added to the queue offsets in the messages
	return a.Code
}

// A group's committed offset is stored on the broker that has the part that contains the offset. The offset therefore stays valid
// when the queue moves while old messages are still unconsumed.

// resolveHistory returns the parts of the logical queue that a request names, of which at least one has a start
// offset, or nil for a physical queue. If another broker leads the queue, it responds with an error and ok is false.
func (p *Processor) resolveHistory(r *remoting.Request, topic string, queue int32) (h statictopic.History, ok bool) {
	t := p.Topics.Get(topic)
	if t == nil || t.Mapping == nil || meta.PhysicalOnly(r.Fields) {
		return nil, true
	}

	h = statictopic.LedHistory(&t.Mapping.Mapping, queue)
	if h.At(0) == nil {
		r.Error(meta.NotLeader(t.Mapping, queue))
		return nil, false
	}
	return h, true
}

// queryLogicalQueue runs a query on a logical queue, and responds.
func (p *Processor) queryLogicalQueue(r *remoting.Request, query offsetQuery, topic string, h statictopic.History) {
	part := h.At(0)
	var n int64

	var err error
	switch query.code {
	case protocol.CodeGetMaxOffset:
		part = h.At(math.MaxInt64)
	case protocol.CodeSearchOffsetByTimestamp:
		part, err = p.partAt(topic, h, query.ms)
	}

	if err == nil {
		n, err = p.queryPart(&query, topic, part)
	}
	if r.FailOn(err) {
		return
	}
	if query.code != protocol.CodeGetEarliestMsgStoreTime {
		n = statictopic.Logical(part, n)
	}

	query.reply(r, n)
}

// partAt returns the part in which a message stored at ms would be: the last part whose first message is not newer than ms, or
// else the first part.
func (p *Processor) partAt(topic string, h statictopic.History, ms int64) (*statictopic.Part, error) {
	found := h.At(0)
	for part := h.Next(found); part != nil; part = h.Next(part) {
		began, err := p.queryPart(&offsetQuery{code: protocol.CodeGetEarliestMsgStoreTime}, topic, part)
		if err != nil {
			return nil, err
		}
		if began >= 0 && began <= ms {
			found = part
		}
	}

	return found, nil
}

// queryPart runs a query on a local or remote part. The result is in the part's own offsets.
func (p *Processor) queryPart(query *offsetQuery, topic string, part *statictopic.Part) (int64, error) {
	if part.BrokerName == p.Config.Get().BrokerName {
		return p.queryLocal(query, topic, part.QueueID), nil
	}

	cmd := protocol.NewRequest(query.code, &protocol.TopicQueueRequestHeader{Topic: topic, QueueID: part.QueueID})
	if query.code == protocol.CodeSearchOffsetByTimestamp {
		h := &protocol.SearchOffsetRequestHeader{Topic: topic, QueueID: part.QueueID, Timestamp: query.ms, BoundaryType: "LOWER"}
		cmd.Header = h
		if query.upper {
			h.BoundaryType = "UPPER"
		}
	}

	resp, err := p.Routes.CallPartOwner(topic, part, cmd)
	if err == nil && query.code == protocol.CodeGetEarliestMsgStoreTime {
		var h protocol.GetEarliestMsgStoretimeResponseHeader
		err = h.Decode(resp.Fields)
		return h.Timestamp, err
	}

	return offsetIn(resp, err)
}

// offsetIn returns the offset in a response, unless the request has failed with err.
func offsetIn(resp *protocol.Command, err error) (int64, error) {
	var h protocol.OffsetResponseHeader
	if err == nil {
		err = h.Decode(resp.Fields)
	}
	return h.Offset, err
}

// commitRemote forwards a commit to the broker that has the part, and responds.
func (p *Processor) commitRemote(r *remoting.Request, k protocol.TopicGroup, part *statictopic.Part, offset int64) {
	if !r.FailOn(p.commitIn(k, part, offset)) {
		r.Reply(r.Response())
	}
}

// commitIn commits an offset of a group in a part, in the part's offsets.
func (p *Processor) commitIn(k protocol.TopicGroup, part *statictopic.Part, offset int64) error {
	if part.BrokerName == p.Config.Get().BrokerName {
		p.Offsets.Commit(k, part.QueueID, offset)
		return nil
	}

	_, err := p.Routes.CallPartOwner(k.Topic, part, protocol.NewRequest(protocol.CodeUpdateConsumerOffset,
		&protocol.UpdateConsumerOffsetRequestHeader{
			ConsumerGroup: k.Group,
			Topic:         k.Topic,
			QueueID:       part.QueueID,
			CommitOffset:  offset,
		}))
	return err
}

// replyLogicalCommitted responds with the offset that a group has committed in a logical queue.
func (p *Processor) replyLogicalCommitted(r *remoting.Request, k protocol.TopicGroup, h statictopic.History) {
	switch part, at, err := p.lastCommitted(k, h); {
	case err != nil:
		r.Error(protocol.RespSystemError, err.Error())
	case part == nil:
		r.Error(protocol.RespQueryNotFound, "Not found, maybe this group boot first")
	default:
		replyOffset(r, statictopic.Logical(part, at))
	}
}

// lastCommitted returns the latest part in which a group has committed an offset, and that offset in
// the part's offsets. The part is nil if there is none.
func (p *Processor) lastCommitted(k protocol.TopicGroup, h statictopic.History) (part *statictopic.Part, at int64, err error) {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].LogicOffset < 0 { // the part has no start offset yet, so nobody can have read it
			continue
		}
		if at, err = p.committedIn(k, &h[i]); err != nil || at >= 0 {
			return &h[i], at, err
		}
	}

	return nil, -1, nil
}

// committedIn returns the offset that a group has committed in a part, or -1.
func (p *Processor) committedIn(k protocol.TopicGroup, part *statictopic.Part) (int64, error) {
	if part.BrokerName == p.Config.Get().BrokerName {
		return p.Offsets.Query(k, part.QueueID), nil
	}

	resp, err := p.Routes.CallPartOwner(k.Topic, part, protocol.NewRequest(protocol.CodeQueryConsumerOffset,
		&protocol.QueryConsumerOffsetRequestHeader{ConsumerGroup: k.Group, Topic: k.Topic, QueueID: part.QueueID}))
	if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return -1, nil
	}
	return offsetIn(resp, err)
}

// CleanMappings prunes the mappings of static topics (Java: TopicQueueMappingCleanService). It removes the first part of a queue
// once the part's messages have expired. It also removes a queue that has moved at least twice: from this broker to a second
// broker, and from there to a third.
func (p *Processor) CleanMappings() {
	all, _ := p.Topics.Mappings()
	for name := range all {
		t := p.Topics.Get(name)
		if t == nil || t.Mapping == nil || !p.Role.IsMaster() {
			continue
		}

		next := t.Mapping.Mapping
		next.HostedQueues = p.neededQueues(t)
		if !maps.EqualFunc(next.HostedQueues, t.Mapping.HostedQueues, func(x, y []statictopic.Part) bool { return len(x) == len(y) }) {
			p.Topics.SwapMapping(name, t.Mapping, next)
			p.Log.Info("removed old parts from a static topic's mapping", "topic", name)
		}
	}
}

// neededQueues returns the histories of a static topic's queues, without the parts and queues that CleanMappings removes.
func (p *Processor) neededQueues(t *meta.Topic) map[int32][]statictopic.Part {
	ctx, cancel := context.WithTimeout(context.Background(), peers.Timeout)
	defer cancel()

	route, err := p.Routes.Fetch(ctx, t.TopicName)
	if err != nil || route == nil {
		return t.Mapping.HostedQueues
	}

	leaders := statictopic.Leaders(route)
	needed := map[int32][]statictopic.Part{}
	for id, parts := range t.Mapping.HostedQueues {
		h := statictopic.History(parts)
		switch {
		case h.Leader() == p.Config.Get().BrokerName && p.isFirstPartExpired(t.TopicName, h) && p.moveOffsets(t.TopicName, h) == nil:
			needed[id] = h[1:]
		case h.Leader() == p.Config.Get().BrokerName || leaders[id] == "" || leaders[id] == h.Leader():
			needed[id] = h
		}
	}

	return needed
}

// isFirstPartExpired reports whether the first of several parts has no messages any more.
func (p *Processor) isFirstPartExpired(topic string, h statictopic.History) bool {
	if len(h) < 2 || h[1].LogicOffset < 0 {
		return false
	}

	begin, err := p.queryPart(&offsetQuery{code: protocol.CodeGetMinOffset}, topic, &h[0])
	if err != nil {
		return false
	}

	end, err := p.queryPart(&offsetQuery{code: protocol.CodeGetMaxOffset}, topic, &h[0])
	return err == nil && end <= begin
}

// moveOffsets moves the groups whose offset is in the first part of a queue to the start of the second part. Once the first part
// is removed, these groups would otherwise count as new, and might start at the end of the queue.
func (p *Processor) moveOffsets(topic string, h statictopic.History) error {
	groups, err := p.groupsIn(topic, &h[0])
	for _, group := range groups {
		k := protocol.TopicGroup{Topic: topic, Group: group}
		var part *statictopic.Part
		if part, _, err = p.lastCommitted(k, h); err == nil && part == &h[0] {
			err = p.commitIn(k, &h[1], h[1].StartOffset)
		}
		if err != nil && !protocol.IsResponseError(err) { // an error response means that the group was deleted
			return err
		}

		err = nil
	}

	return err
}

// groupsIn returns the groups that may have committed offsets in a part.
func (p *Processor) groupsIn(topic string, part *statictopic.Part) ([]string, error) {
	if part.BrokerName == p.Config.Get().BrokerName {
		return p.Offsets.GroupsOf(topic), nil
	}

	resp, err := p.Routes.CallPartOwner(topic, part,
		protocol.NewRequest(protocol.CodeQueryTopicConsumeByWho, &protocol.TopicRequestHeader{Topic: topic}))
	var list protocol.GroupList
	if err == nil {
		err = protocol.Unmarshal(resp.Body, &list)
	}

	return list.GroupList, err
}
