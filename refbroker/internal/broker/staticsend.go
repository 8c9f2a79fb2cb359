package broker

import (
	"context"
	"fmt"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// toPart directs a message for a logical queue to its last part. If the producer leaves the
// choice to the broker, it is a queue that the broker leads.
func (c *sendCall) toPart() (protocol.ResponseCode, string) {
	if physicalOnly(c.r.Fields) {
		return protocol.RespSuccess, ""
	}
	if c.enter(); c.mapping == nil { // it was deleted meanwhile
		return protocol.RespTopicNotExist, noTopic(c.h.Topic)
	}
	c.logical = c.h.QueueID
	history := statictopic.Led(&c.mapping.Mapping, c.logical)
	if c.logical < 0 {
		for id := range c.mapping.HostedQueues {
			if history = statictopic.Led(&c.mapping.Mapping, id); history != nil {
				c.logical = id
				break
			}
		}
	}
	if history == nil {
		return notLeader(c.mapping, c.logical)
	}
	c.part = &history[len(history)-1]
	c.h.QueueID = c.part.QueueID
	return protocol.RespSuccess, ""
}

// enter counts the message as sent by the current mapping, until leave. Whoever replaces the
// mapping first does that and then reads the count; enter counts first and then looks whether
// the mapping is still there. So none is missed.
func (c *sendCall) enter() {
	for c.topic != nil && c.topic.mapping != nil {
		m := c.topic.mapping
		m.sends.Add(1)
		if c.topic = c.b.topics.get(c.h.Topic); c.topic != nil && c.topic.mapping == m {
			c.mapping, c.counted = m, m
			return
		}
		m.sends.Add(-1)
	}
}

// leave is called when the message is in the log, or will not be.
func (c *sendCall) leave() {
	if c.counted != nil {
		c.counted.sends.Add(-1)
		c.counted = nil
	}
}

// sentOn is for a message that was sent some time ago, and was delayed or part of a transaction
// since then. If its queue has moved meanwhile, consumers may be past the part on this broker, so
// sentOn sends the message to the new leader. It returns false if the message has to be stored
// here, also because the leader cannot be reached: others must not wait for that.
func (b *Broker) sentOn(m *protocol.Message) bool {
	t := b.topics.get(m.Topic)
	if t == nil || t.mapping == nil {
		return false
	}
	queue, last := t.mapping.queueWith(m.QueueID)
	if last {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	own := *m
	own.Properties = protocol.RemoveProperty(m.Properties, protocol.PropTransactionPrepared) // its transaction has ended
	addr, err := b.leaderOf(ctx, m.Topic, queue)
	if err == nil {
		err = b.sendTo(ctx, addr, queue, &own)
	}
	if err != nil {
		b.log.Warn("the queue of a delayed message has moved, and the new leader does not take it: consumers may miss it", "topic", m.Topic, "queue", queue, "err", err)
	}
	return err == nil
}

// queueWith returns the logical queue with a physical queue of this broker, and whether that is
// its last part. If the part was forgotten, the queue is -1.
func (m *mapping) queueWith(physical int32) (queue int32, last bool) {
	for id, parts := range m.HostedQueues {
		for i := range parts {
			if parts[i].BrokerName == m.BrokerName && parts[i].QueueID == physical {
				return id, i == len(parts)-1
			}
		}
	}
	return -1, false
}

// leaderOf returns the address of the master that leads a queue of a static topic, or with -1
// any queue.
func (b *Broker) leaderOf(ctx context.Context, topic string, queue int32) (string, error) {
	route, err := b.routes.fetch(ctx, topic)
	if err != nil {
		return "", err
	}
	if route != nil {
		for id, name := range statictopic.Leaders(route) {
			if addr := masterIn(route, name); addr != "" && (id == queue || queue < 0) {
				return addr, nil
			}
		}
	}
	return "", fmt.Errorf("no name server knows a master that leads queue %d of static topic %s", queue, topic)
}
