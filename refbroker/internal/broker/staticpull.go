package broker

import (
	"fmt"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// toPart directs a pull from a logical queue to the part that has its offset.
func (c *pullCall) toPart() (protocol.ResponseCode, string) {
	h, m := &c.h, c.topic.mapping
	if physicalOnly(c.r.Fields) {
		return protocol.RespSuccess, ""
	}
	c.logical, c.history = h.QueueID, statictopic.Led(&m.Mapping, h.QueueID)
	if c.part = c.history.At(h.QueueOffset); c.part == nil {
		return notLeader(m, h.QueueID)
	}
	if c.history.At(h.CommitOffset) == c.part {
		h.CommitOffset = statictopic.Physical(c.part, h.CommitOffset)
	} else {
		h.SysFlag &^= protocol.PullCommitOffset // the offset also comes in a request of its own
	}
	h.QueueID, h.QueueOffset = c.part.QueueID, statictopic.Physical(c.part, h.QueueOffset)
	return protocol.RespSuccess, ""
}

// elsewhere reports whether another broker has the part.
func (c *pullCall) elsewhere() bool { return c.part != nil && c.part.BrokerName != c.b.Name() }

// forward answers the pull with what the broker has that has the part. That one does not hold the
// pull: there are no new messages in an old part.
func (c *pullCall) forward() {
	h := c.h
	h.SysFlag = h.SysFlag&^(protocol.PullSuspend|protocol.PullCommitOffset) | protocol.PullSubscription
	h.Subscription, h.ExpressionType = c.sub.SubString, c.sub.ExpressionType // the consumer may not have told that broker
	h.BrokerName = ""                                                        // askPart names it
	resp, err := c.b.askPart(c.key.topic, c.part, &protocol.Command{Code: protocol.CodePullMessage, Header: &h})
	if resp == nil || c.out.Decode(resp.Fields) != nil { // refusals have other fields
		c.r.Error(protocol.RespSystemError, fmt.Sprintf("pull from %s, which has these messages: %v", c.part.BrokerName, err))
		return
	}
	code := c.toLogical(resp.Status, true)
	if code == protocol.RespPullNotFound && c.later() {
		return
	}
	answer := c.r.Response()
	answer.Status, answer.Remark = code, resp.Remark
	c.out.SuggestWhichBrokerID = c.suggest(false)
	answer.Header, answer.Body = &c.out, resp.Body
	c.r.Reply(answer)
}

// undecidedPause is how long a consumer waits before the broker looks again whether it is decided
// where the next part begins.
const undecidedPause = 100 * time.Millisecond

// later runs the pull again after a pause. It returns false if the consumer does not want to wait.
func (c *pullCall) later() bool {
	h := &c.h
	if h.SysFlag&protocol.PullSuspend == 0 || h.SuspendTimeoutMillis <= 0 {
		return false
	}
	select {
	case <-c.b.stop:
		return false
	case <-c.r.Conn.Done():
		return false
	case <-time.After(undecidedPause):
	}
	h.SuspendTimeoutMillis -= undecidedPause.Milliseconds()
	h.SysFlag &^= protocol.PullCommitOffset // toPart has translated that offset
	h.QueueID, h.QueueOffset = c.logical, statictopic.Logical(c.part, h.QueueOffset)
	c.history, c.part = nil, nil
	c.run()
	return true
}

// toLogical changes the answer of the part to one of the logical queue, and returns its code.
// whole says that the broker has all messages of the part. If not, the consumer is not sent on
// to the next one.
func (c *pullCall) toLogical(code protocol.ResponseCode, whole bool) protocol.ResponseCode {
	a := statictopic.Pull{Code: code, Next: c.out.NextBeginOffset, Min: c.out.MinOffset, Max: c.out.MaxOffset}
	if whole {
		a = c.history.Answer(c.part, c.h.QueueOffset, a)
	} else {
		a = c.history.Translate(c.part, a)
	}
	c.out.NextBeginOffset, c.out.MinOffset, c.out.MaxOffset = a.Next, a.Min, a.Max
	c.out.OffsetDelta = statictopic.Logical(c.part, 0) // of the offsets in the messages
	return a.Code
}
