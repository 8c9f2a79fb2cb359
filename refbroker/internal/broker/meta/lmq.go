package meta

import (
	"strings"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// Light message queues (%LMQ%…) are consume queues without a topic of their own. With
// enableLmq, every topic and every group with such a name exists, has one queue, and is in
// no file (Java's LmqTopicConfigManager and LmqSubscriptionGroupManager).
//
// With enableLmq the offsets of consumers are in lmqConsumerOffset.json (Java's LmqConsumerOffsetManager).
// That file has the table of consumerOffset.json, and a second table for groups whose name starts with %LMQ%.
// Such a group has only one queue of each topic, so each entry of the second table is a single offset.
// Commits to the second table do not change the data version.
const (
	offsetFile    = "consumerOffset.json"
	lmqOffsetFile = "lmqConsumerOffset.json"
)

// isLMQ reports whether the offset of k is in the table for light message queues. The caller holds mu.
func (o *Offsets) isLMQ(k protocol.TopicGroup) bool {
	return o.lmq != nil && strings.HasPrefix(k.Group, protocol.PrefixLMQ)
}

// lmqTable returns the table for the file, or nil without enableLmq.
func (o *Offsets) lmqTable() map[string]int64 {
	if o.lmq == nil {
		return nil
	}
	table := map[string]int64{}
	for k, at := range task.RangeLocked(o.mu.RLocker(), o.lmq) {
		table[k.String()] = at
	}
	return table
}

// mergeLMQ adds the offsets from the file. The caller holds mu.
func (o *Offsets) mergeLMQ(table map[string]int64) {
	for name, at := range table {
		if k, ok := protocol.ParseTopicGroup(name); ok && o.lmq != nil {
			o.lmq[k] = at
		}
	}
}

// LMQTopic returns the topic for a light message queue. It returns nil without enableLmq, or if name does not
// start with %LMQ%.
func LMQTopic(name string, cfg *config.Config) *Topic {
	if !cfg.EnableLmq || !strings.HasPrefix(name, protocol.PrefixLMQ) {
		return nil
	}
	c := protocol.NewTopicConfig(name)
	c.ReadQueueNums = 1
	c.WriteQueueNums = 1
	return newTopic(c, nil)
}

// LMQGroup returns the group that is named like a light message queue. It returns nil without enableLmq, or
// if name does not start with %LMQ%.
func LMQGroup(name string, cfg *config.Config) *protocol.SubscriptionGroupConfig {
	if !cfg.EnableLmq || !strings.HasPrefix(name, protocol.PrefixLMQ) {
		return nil
	}
	c := protocol.NewSubscriptionGroupConfig(strings.Clone(name))
	return &c
}
