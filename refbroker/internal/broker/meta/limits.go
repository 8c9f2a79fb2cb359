package meta

import (
	"fmt"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/protocol"
)

// The errors of requests that would add to a full table; package config has the limits.
var (
	ErrTopicLimit = fmt.Errorf("the broker has reached its limit of %d topics for automatic creation; "+
		"delete unused topics, or create this one with updateTopic", config.MaxAutoTopics)
	ErrGroupLimit = fmt.Errorf("the broker has reached its limit of %d groups for automatic creation; "+
		"delete unused groups, or create this one with updateSubGroup", config.MaxAutoGroups)
	ErrOffsetLimit = fmt.Errorf("the broker has reached its limit of %d topic-group pairs or %d consumer offsets; "+
		"delete unused topics, or unused groups with their offsets",
		config.MaxOffsetPairs, config.MaxQueueOffsets)
	ErrTopicTableFull = fmt.Errorf("the broker has reached its limit of %d topics, "+
		"or %d MiB for their attributes and mappings; delete unused topics", config.MaxTopics, config.MaxDetailBytes>>20)
	ErrGroupTableFull = fmt.Errorf("the broker has reached its limit of %d groups, or %d MiB for their subscriptions, "+
		"retry policies and forbidden topics; delete unused groups",
		config.MaxTableGroups, config.MaxDetailBytes>>20)
	ErrModeLimit   = fmt.Errorf("the broker has reached its limit of %d MiB for request modes", config.MaxDetailBytes>>20)
	errPairName    = fmt.Errorf("the names of topic and group are longer than %d bytes together", config.MaxPairName)
	errFilterLimit = fmt.Errorf("the broker has reached its limit of %d MiB for SQL filters; "+
		"those of offline groups expire after filterDataCleanTimeSpan", config.MaxFilterBytes>>20)
)

// Count returns the number of topics.
func (t *Topics) Count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.table)
}

// Admit returns an error if creating or replacing topics would exceed a limit. next is the new
// mapping of a static topic, or nil. Like the save that follows, it takes time for each topic.
func (t *Topics) Admit(next *protocol.TopicQueueMappingDetail, all ...protocol.TopicConfig) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	size, added, growth := 0, 0, mappingSize(next)
	for _, old := range t.table {
		size += topicSize(&old.TopicConfig)
		if old.Mapping != nil {
			size += mappingSize(&old.Mapping.Mapping)
		}
	}
	replaced := map[*Topic]bool{} // a list may name a topic twice
	for i := range all {
		growth += topicSize(&all[i])
		if old := t.table[all[i].TopicName]; old == nil {
			added++
		} else if !replaced[old] {
			replaced[old] = true
			growth -= topicSize(&old.TopicConfig)
			if next != nil && old.Mapping != nil {
				growth -= mappingSize(&old.Mapping.Mapping)
			}
		}
	}
	if config.Exceeds(len(t.table), added, config.MaxTopics) || config.Exceeds(size, growth, config.MaxDetailBytes) {
		return ErrTopicTableFull
	}
	return nil
}

// Admit returns an error if creating or replacing groups, and adding growth bytes of forbidden
// topics, would exceed a limit. Like the save that follows, it takes time for each group.
func (g *Groups) Admit(growth int, all ...protocol.SubscriptionGroupConfig) error {
	topicsFull := g.topicsFull()
	g.mu.RLock()
	defer g.mu.RUnlock()
	size, added := 0, 0
	for _, old := range g.table {
		size += groupSize(old)
	}
	for group, topics := range g.forbidden {
		for topic := range topics {
			size += config.PairSize(topic, group)
		}
	}
	replaced := map[string]bool{} // a list may name a group twice
	for i := range all {
		growth += groupSize(&all[i])
		if old := g.table[all[i].GroupName]; old == nil {
			added++
		} else if !replaced[old.GroupName] {
			replaced[old.GroupName] = true
			growth -= groupSize(old)
		}
	}
	if config.Exceeds(len(g.table), added, config.MaxTableGroups) || config.Exceeds(size, growth, config.MaxDetailBytes) {
		return ErrGroupTableFull
	}
	if added > 0 && topicsFull {
		return ErrTopicTableFull
	}
	return nil
}

// LimitError returns the limit that keeps GetOrCreate from creating a group, or nil if none does.
func (g *Groups) LimitError(name string) error {
	topicsFull := g.topicsFull()
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case g.table[name] != nil || !g.mayCreate(name):
		return nil
	case len(g.table) >= config.MaxAutoGroups:
		return ErrGroupLimit
	case topicsFull:
		return ErrTopicTableFull
	}
	return nil
}

// MissingRemark returns the remark for a group that GetOrCreate did not return: the limit if that was the
// reason, else remark.
func (g *Groups) MissingRemark(name, remark string) string {
	if err := g.LimitError(name); err != nil {
		return "group " + name + ": " + err.Error()
	}
	return remark
}

// Admit returns an error if a client's request for a queue would add an offset to a full table. A negative
// queue means any queue of the pair. It takes no lock while there is room.
func (o *Offsets) Admit(k protocol.TopicGroup, queue int32) error {
	if len(k.Topic)+len(k.Group) > config.MaxPairName {
		return errPairName
	}
	if !o.full.Load() {
		return nil
	}
	o.mu.RLock()
	defer o.mu.RUnlock()
	if _, ok := o.lmq[k]; ok {
		return nil
	}
	for _, queues := range [...]map[int32]int64{o.committed[k], o.pulled[k]} {
		if _, ok := queues[queue]; ok || queue < 0 && queues != nil {
			return nil
		}
	}
	return ErrOffsetLimit
}

// updateFull is called, with mu held, when the number of offsets has changed.
func (o *Offsets) updateFull() {
	o.full.Store(max(len(o.committed)+len(o.lmq), len(o.pulled)) >= config.MaxOffsetPairs ||
		max(o.committedCount, o.pulledCount) >= config.MaxQueueOffsets)
}

// recount is called, with mu held, after a change of many offsets.
func (o *Offsets) recount() {
	o.committedCount, o.pulledCount = 0, 0
	for _, queues := range o.committed {
		o.committedCount += len(queues)
	}
	for _, queues := range o.pulled {
		o.pulledCount += len(queues)
	}
	o.updateFull()
}
