package meta

import (
	"fmt"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

var errPairName = fmt.Errorf("the names of topic and group are longer than %d bytes together", config.MaxPairName)

// Estimated bytes of an entry and its copies during a save, without its strings.
const (
	topicCost  = 1024
	groupCost  = 3072 // with its retry topic, whose creation cannot be rejected
	offsetCost = 80
)

// Count returns the number of topics.
func (t *Topics) Count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.table)
}

// AdmitName returns an error if there is no room for a new topic without attributes.
func (t *Topics) AdmitName(name string) error {
	return t.Memory.Admit(topicSize(&protocol.TopicConfig{TopicName: name}))
}

// measure updates Memory. It visits every topic, like the save that follows.
func (t *Topics) measure() {
	size := 0
	t.Each(func(topic *Topic) {
		size += topicSize(&topic.TopicConfig)
		if topic.Mapping != nil {
			size += mappingSize(&topic.Mapping.Mapping)
		}
	})
	t.Memory.Set(size)
}

// Admit returns an error if creating or replacing topics needs more room than there is. next is the new
// mapping of a static topic, or nil.
func (t *Topics) Admit(next *protocol.TopicQueueMappingDetail, all ...protocol.TopicConfig) error {
	t.mu.RLock()
	defer t.mu.RUnlock()

	growth := mappingSize(next)
	replaced := map[*Topic]bool{} // a list may name a topic twice
	for i := range all {
		growth += topicSize(&all[i])
		if old := t.table[all[i].TopicName]; old != nil && !replaced[old] {
			replaced[old] = true
			growth -= topicSize(&old.TopicConfig)
			if next != nil && old.Mapping != nil {
				growth -= mappingSize(&old.Mapping.Mapping)
			}
		}
	}

	return t.Memory.Admit(growth)
}

// measure updates Memory. It visits every group, like the save that follows.
func (g *Groups) measure() {
	g.mu.RLock()
	defer g.mu.RUnlock()

	size := 0
	for _, c := range g.table {
		size += groupSize(c)
	}

	for group, topics := range g.forbidden {
		for topic := range topics {
			size += SavedPairSize(topic, group)
		}
	}

	g.Memory.Set(size)
}

// SavedPairSize estimates the memory of a forbidden topic or a request mode.
func SavedPairSize(topic, group string) int { return config.SavedCost * config.PairSize(topic, group) }

// Admit returns an error if creating or replacing groups, and adding growth bytes of forbidden
// topics, needs more room than there is.
func (g *Groups) Admit(growth int, all ...protocol.SubscriptionGroupConfig) error {
	g.mu.RLock()
	defer g.mu.RUnlock()

	replaced := map[string]bool{} // a list may name a group twice
	for i := range all {
		growth += groupSize(&all[i])
		if old := g.table[all[i].GroupName]; old != nil && !replaced[old.GroupName] {
			replaced[old.GroupName] = true
			growth -= groupSize(old)
		}
	}

	return g.Memory.Admit(growth)
}

// LimitError returns an error if GetOrCreate would create a group, but has no room for it.
func (g *Groups) LimitError(name string) error {
	if !g.mayCreate(name) {
		return nil
	}
	return g.Admit(0, protocol.SubscriptionGroupConfig{GroupName: name})
}

// MissingRemark returns the remark for a group that GetOrCreate did not return. If a limit prevented the group's
// creation, the result describes the limit; otherwise it is remark.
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
	if o.Memory.Admit(offsetCost) == nil {
		return nil
	}

	o.mu.RLock()
	defer o.mu.RUnlock()

	if _, ok := o.lmq[k]; ok {
		return nil
	}

	for _, queues := range [...]map[int32]int64{o.committed[k], o.pulled[k]} {
		if _, ok := queues[queue]; ok || (queue < 0 && queues != nil) {
			return nil
		}
	}

	return budget.ErrTablesFull
}

// pairSize estimates the memory of a pair's entry in one of the maps of Offsets, without its offsets. Only one of the
// maps is saved, so the names count less than config.SavedCost.
func pairSize(k protocol.TopicGroup) int { return 384 + 3*(len(k.Topic)+len(k.Group)) }

// measure updates Memory after a change of many offsets. The caller holds mu.
func (o *Offsets) measure() {
	size := 0
	for _, table := range []map[protocol.TopicGroup]map[int32]int64{o.committed, o.pulled, o.reset} {
		for k, queues := range table {
			size += pairSize(k) + offsetCost*len(queues)
		}
	}

	for k := range o.lmq {
		size += pairSize(k)
	}

	o.Memory.Set(size)
}
