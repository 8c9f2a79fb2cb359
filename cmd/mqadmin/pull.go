package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// offsetRange returns the offset range of a queue, narrowed by the time flags named since and until if they are
// given.
func (c *invocation) offsetRange(q queue, since, until string) (from, to int64, err error) {
	if c.has(since) {
		from, err = c.offsetAt(q.addr, q.Topic, q.QueueID, c.timestamp(since))
	} else {
		from, err = clampOffset(c.node(q.addr).MinOffset(c.ctx, &protocol.TopicQueueRequestHeader{Topic: q.Topic, QueueID: q.QueueID}))
	}

	end := int64(endOfQueue)
	if c.has(until) {
		end = c.timestamp(until)
	}
	if err == nil {
		to, err = c.offsetAt(q.addr, q.Topic, q.QueueID, end)
	}

	return from, to, err
}

// pullResult is a decoded pull response (Java: PullResult).
type pullResult struct {
	status   string // Java's PullStatus
	next     int64  // offset of the next pull
	messages []message
}

// pullStatuses has the PullStatus for each response code that comes with a next offset.
var pullStatuses = map[protocol.ResponseCode]string{
	protocol.RespSuccess:              "FOUND",
	protocol.RespPullRetryImmediately: "NO_MATCHED_MSG",
	protocol.RespPullNotFound:         "NO_NEW_MSG",
	protocol.RespPullOffsetMoved:      "OFFSET_ILLEGAL",
}

func (p *pullResult) atEnd() bool { return p.status == "NO_NEW_MSG" || p.status == "OFFSET_ILLEGAL" }

// pull fetches messages from an offset on. Brokers filter by the hash of the tag, so it drops hash collisions.
func (c *invocation) pull(q queue, group, tags string, offset, limit int64) (*pullResult, error) {
	const batch = 32
	resp, err := c.invoke(c.ctx, q.addr,
		&protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup:  group,
			Topic:          q.Topic,
			QueueID:        q.QueueID,
			QueueOffset:    offset,
			MaxMsgNums:     int32(min(batch, limit)),
			SysFlag:        protocol.PullSubscription,
			Subscription:   tags,
			ExpressionType: protocol.ExpressionTag,
			BrokerName:     q.BrokerName,
		}}, pullStatuses)
	if err != nil {
		return nil, err
	}

	var head protocol.PullMessageResponseHeader
	if err := head.Decode(resp.Fields); err != nil {
		return nil, fmt.Errorf("pulling from %s: %w", q.addr, err)
	}

	p := &pullResult{status: pullStatuses[resp.Status], next: head.NextBeginOffset}
	if resp.Status != protocol.RespSuccess {
		return p, nil
	}

	all, err := decodeMessages(resp.Body)
	for i := range all {
		m := &all[i]
		m.broker = q.BrokerName
		m.QueueID = q.QueueID
		m.QueueOffset += head.OffsetDelta
		m.Properties = protocol.SetProperty(m.Properties, protocol.PropMinOffset, fmt.Sprint(head.MinOffset))
		m.Properties = protocol.SetProperty(m.Properties, protocol.PropMaxOffset, fmt.Sprint(head.MaxOffset))
	}

	p.messages = slices.DeleteFunc(all, func(m message) bool { return !matchesTags(&m, tags) })
	return p, err
}

// matchesTags reports whether a message has one of the tags: TagA || TagB, or * for any.
func matchesTags(m *message, tags string) bool {
	return tags == "*" || slices.Contains(protocol.SplitTags(tags), m.property(protocol.PropTags))
}

// pullRange pulls the messages between two offsets of a queue, and calls show for each response. It drops
// messages beyond the end, which brokers return when they filter by tag.
func (c *invocation) pullRange(q queue, group, tags string, from, to int64, show func(*pullResult)) error {
	for at := from; at < to; {
		p, err := c.pull(q, group, tags, at, to-at)
		if err != nil {
			return err
		}
		if !strings.HasPrefix(q.Topic, protocol.PrefixLMQ) { // a light queue's messages carry the offsets of their parent queue
			p.messages = slices.DeleteFunc(p.messages, func(m message) bool { return m.QueueOffset >= to })
		}

		show(p)
		if err := c.out.Flush(); err != nil || p.atEnd() {
			return err
		}
		if p.next <= at { // for example from a slave whose master has just died
			return fmt.Errorf("%s makes no progress after offset %d of %s", q.addr, at, q)
		}

		at = p.next
	}

	return nil
}

// printMessages prints a line for each message, without its text if text is nil.
func (c *invocation) printMessages(all []message, text func(body []byte) string) {
	for i := range all {
		body := "NOT PRINT BODY"
		if text != nil {
			body = text(all[i].Body)
		}
		c.printf("MSGID: %s %s BODY: %s\n", all[i].id(), &all[i], body)
	}
}

// bodyDecoder returns the decoder for the character set -c, or nil if -d is false. def is the default of -d.
func (c *invocation) bodyDecoder(def bool) (func(body []byte) string, error) {
	text, err := charsetDecoder(c.valueOr("c", "UTF-8"))
	if !c.bool("d", def) {
		text = nil
	}
	return text, err
}

func printMsg(c *invocation) error {
	text, err := c.bodyDecoder(true)
	if err != nil {
		return err
	}

	queues, err := c.queues(queueFilter{topic: c.options["t"], routeTopic: c.options["l"], perm: protocol.PermRead})
	if err != nil {
		return err
	}

	var failed error
	for _, q := range queues {
		failed = errors.Join(failed, c.printQueue(q, text))
		if c.ctx.Err() != nil || c.out.Flush() != nil {
			break
		}
	}

	return failed
}

func (c *invocation) printQueue(q queue, text func(body []byte) string) error {
	from, to, err := c.offsetRange(q, "b", "e")
	if err != nil {
		return err
	}

	c.printf("minOffset=%d, maxOffset=%d, %s\n", from, to, q)
	err = c.pullRange(q, protocol.ToolsGroup, c.valueOr("s", "*"), from, to, func(p *pullResult) {
		c.printMessages(p.messages, text)
		c.printEnd(q, p)
	})

	c.printf("--------------------------------------------------------\n")
	return err
}

// printEnd prints why a response has no messages.
func (c *invocation) printEnd(q queue, p *pullResult) {
	switch {
	case p.atEnd():
		c.printf("%s print msg finished. status=%s, offset=%d\n", q, p.status, p.next)
	case p.status != "FOUND":
		c.printf("%s no matched msg. status=%s, offset=%d\n", q, p.status, p.next)
	}
}

func printMsgByQueue(c *invocation) error {
	text, err := c.bodyDecoder(false)
	if err != nil {
		return err
	}

	queues, err := c.queues(queueFilter{topic: c.options["t"], broker: c.options["a"], id: c.options["i"], perm: protocol.PermRead})
	if err != nil {
		return err
	}

	from, to, err := c.offsetRange(queues[0], "b", "e")
	if err != nil {
		return err
	}

	counts := map[string]int{}
	err = c.pullRange(queues[0], protocol.ToolsGroup, c.valueOr("s", "*"), from, to, func(p *pullResult) {
		if c.bool("p", false) {
			c.printMessages(p.messages, text)
		}
		for i := range p.messages {
			if tag, ok := protocol.Property(p.messages[i].Properties, protocol.PropTags); ok {
				counts[tag]++
			}
		}
	})

	if c.bool("f", false) {
		for _, tag := range slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
			return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
		}) {
			c.printf("Tag: %-30s Count: %d\n", tag, counts[tag])
		}
	}

	return err
}

func consumeMessage(c *invocation) error {
	left := c.int64("c", 128)
	switch {
	case left <= 0:
		return usagef("-c %d: want a positive number", left)
	case c.has("i") && !c.has("b"):
		return usagef("-i needs -b, the broker that has the queue")
	case c.has("o") && !c.has("i"):
		return usagef("-o needs -i, the queue")
	}

	queues, err := c.queues(queueFilter{topic: c.options["t"], broker: c.options["b"], id: c.options["i"], perm: protocol.PermRead})
	if err != nil {
		return err
	}

	var failed error
	for _, q := range queues {
		if left <= 0 || c.ctx.Err() != nil {
			break
		}
		took, err := c.consumeQueue(q, left)
		left -= took
		failed = errors.Join(failed, err)
	}

	return failed
}

// consumeQueue prints at most left messages of a queue, oldest first, and returns their number.
func (c *invocation) consumeQueue(q queue, left int64) (took int64, err error) {
	from, to, err := c.offsetRange(q, "s", "e")
	if err != nil {
		return 0, err
	}
	if at := c.int64("o", 0); at > to {
		c.printf("%s no matched msg, offset=%d\n", q, at)
		return 0, nil
	}

	from = max(from, c.int64("o", 0))
	took = max(0, min(left, to-from))
	end := from + took
	switch {
	case took < to-from && c.has("i"):
		c.printf("The oldler %d message will be provided\n", left)
	case took < to-from:
		c.printf("The older %d message of the %d queue will be provided\n", left, q.QueueID)
	case !c.has("e"):
		end++ // as in Java, one more pull reports the end
	}

	text, err := charsetDecoder("UTF-8")
	if err != nil {
		return 0, err
	}

	return took, c.pullRange(q, c.valueOr("g", protocol.ToolsGroup), "*", from, end, func(p *pullResult) {
		if p.status == "FOUND" {
			c.printf("Consume ok\n")
		}
		c.printMessages(p.messages, text)
		c.printEnd(q, p)
	})
}
