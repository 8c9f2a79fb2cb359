package send

import (
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// toPart directs a message for a logical queue to its last part. If the producer leaves the
// choice to the broker, it is a queue that the broker leads.
func (c *sendCall) toPart() (protocol.ResponseCode, string) {
	if meta.PhysicalOnly(c.r.Fields) {
		return protocol.RespSuccess, ""
	}
	if c.pinMapping(); c.mapping == nil { // it was deleted meanwhile
		return protocol.RespTopicNotExist, meta.NoTopicRemark(c.h.Topic)
	}
	c.logical = c.h.QueueID
	history := statictopic.LedHistory(&c.mapping.Mapping, c.logical)
	if c.logical < 0 {
		for id := range c.mapping.HostedQueues {
			if history = statictopic.LedHistory(&c.mapping.Mapping, id); history != nil {
				c.logical = id
				break
			}
		}
	}
	if history == nil {
		return meta.NotLeader(c.mapping, c.logical)
	}
	c.part = &history[len(history)-1]
	c.h.QueueID = c.part.QueueID
	return protocol.RespSuccess, ""
}

// pinMapping counts the send as pending under the current mapping, until unpinMapping. An update replaces the
// mapping and then reads the count; pinMapping counts and then checks that the mapping is still current. So the
// update misses no send.
func (c *sendCall) pinMapping() {
	for c.topic != nil && c.topic.Mapping != nil {
		m := c.topic.Mapping
		m.AddPendingSends(1)
		if c.topic = c.p.Topics.Get(c.h.Topic); c.topic != nil && c.topic.Mapping == m {
			c.mapping, c.counted = m, m
			return
		}
		m.AddPendingSends(-1)
	}
}

// unpinMapping is called once the message is in the log, or has been rejected.
func (c *sendCall) unpinMapping() {
	if c.counted != nil {
		c.counted.AddPendingSends(-1)
		c.counted = nil
	}
}
