package broker

import (
	"strings"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// Light message queues (%LMQ%…) are consume queues without a topic of their own. With
// enableLmq, every topic and every group with such a name exists, has one queue, and is in
// no file (Java's LmqTopicConfigManager and LmqSubscriptionGroupManager).
//
// With enableLmq the offsets of consumers are in lmqConsumerOffset.json (Java's
// LmqConsumerOffsetManager). It has the table of consumerOffset.json, and another one for
// groups with such a name. These have only one queue of each topic, so their entries are
// numbers. Their commits do not change the version.
const (
	offsetFile    = "consumerOffset.json"
	lmqOffsetFile = "lmqConsumerOffset.json"
)

// isLight reports whether the offset of k is in the table for light message queues. The
// caller holds mu.
func (o *offsets) isLight(k offsetKey) bool {
	return o.light != nil && strings.HasPrefix(k.group, protocol.PrefixLMQ)
}

// lightTable returns the table for the file, or nil without enableLmq.
func (o *offsets) lightTable() map[string]int64 {
	if o.light == nil {
		return nil
	}
	table := map[string]int64{}
	for k, at := range task.RangeLocked(o.mu.RLocker(), o.light) {
		table[k.String()] = at
	}
	return table
}

// takeLight adds the offsets from the file. The caller holds mu.
func (o *offsets) takeLight(table map[string]int64) {
	for name, at := range table {
		if k, ok := parseOffsetKey(name); ok && o.light != nil {
			o.light[k] = at
		}
	}
}

// lightTopic returns the topic for a light message queue, or nil if the name is not that of one.
func lightTopic(name string, cfg *Config) *topic {
	if !cfg.EnableLmq || !strings.HasPrefix(name, protocol.PrefixLMQ) {
		return nil
	}
	c := protocol.NewTopicConfig(name)
	c.ReadQueueNums, c.WriteQueueNums = 1, 1
	return newTopic(c, nil)
}

// lightGroup returns the group with the name of a light message queue, or nil if the name
// is not that of one.
func lightGroup(name string, cfg *Config) *protocol.SubscriptionGroupConfig {
	if !cfg.EnableLmq || !strings.HasPrefix(name, protocol.PrefixLMQ) {
		return nil
	}
	c := protocol.NewSubscriptionGroupConfig(strings.Clone(name))
	return &c
}

// statKey returns the key under which statistics count k. As in Java, all light message queues have
// one: there may be very many, and they come and go.
func statKey(k offsetKey) offsetKey {
	if strings.HasPrefix(k.topic, protocol.PrefixLMQ) {
		k.topic = protocol.PrefixLMQ
	}
	if strings.HasPrefix(k.group, protocol.PrefixLMQ) {
		k.group = protocol.PrefixLMQ
	}
	return k
}
