package broker

import (
	"fmt"
	"strings"

	"rmqbench/refbroker/protocol"
)

// Limits of the tables that clients and administrators add to and that outlive their connections, which
// the memory budget does not cover. They only reject new entries on behalf of requests: existing entries
// stay usable, and files, a master's tables and the broker's own entries are not limited. A request is
// checked before it changes a table, so concurrent requests can exceed a limit by what they carry.
const (
	maxAutoTopics   = 50_000    // a send creates no topic once the broker has this many
	maxTopics       = 100_000   // nor does an admin request; no new group or POP consumer gets a retry topic
	maxAutoGroups   = 20_000    // no group is created automatically once the broker has this many
	maxTableGroups  = 50_000    // nor by an admin request
	maxDetailBytes  = 8 << 20   // estimated memory of the variable-length settings in each table
	maxStoreQueues  = 200_000   // queues that have, or wait for, messages
	maxOffsetPairs  = 100_000   // topic-group pairs with offsets
	maxQueueOffsets = 1_000_000 // offsets of all pairs together
	maxPairName     = 1024      // bytes of a pair's two names; only those of light message queues can be longer
	maxPopQueues    = 200_000   // queues with POP state, counted for each group
	maxAttemptID    = 255       // bytes; the state of a queue keeps the id of its last ordered pop
	maxLockBytes    = 32 << 20  // estimated memory of queue locks
	maxFilterBytes  = 64 << 20  // estimated memory of SQL filters
	maxInlineBytes  = 32 << 20  // estimated memory of cached pull subscriptions; others are parsed for each pull

	entryCost = 64 // estimated bytes of an element of a map or list, without its strings
)

var (
	errTopicLimit = fmt.Errorf("the broker has reached its limit of %d topics for automatic creation; delete unused topics, or create this one with updateTopic",
		maxAutoTopics)
	errGroupLimit = fmt.Errorf("the broker has reached its limit of %d groups for automatic creation; delete unused groups, or create this one with updateSubGroup",
		maxAutoGroups)
	errOffsetLimit = fmt.Errorf("the broker has reached its limit of %d topic-group pairs or %d consumer offsets; delete unused topics, or unused groups with their offsets",
		maxOffsetPairs, maxQueueOffsets)
	errTopicTable = fmt.Errorf("the broker has reached its limit of %d topics, or %d MiB for their attributes and mappings; delete unused topics",
		maxTopics, maxDetailBytes>>20)
	errGroupTable = fmt.Errorf("the broker has reached its limit of %d groups, or %d MiB for their subscriptions, retry policies and forbidden topics; delete unused groups",
		maxTableGroups, maxDetailBytes>>20)
	errQueueLimit  = fmt.Errorf("the broker has reached its limit of %d queues with messages; delete unused topics", maxStoreQueues)
	errPopLimit    = fmt.Errorf("the broker has reached its limit of %d queues that groups pop from; delete unused topics or groups", maxPopQueues)
	errModeLimit   = fmt.Errorf("the broker has reached its limit of %d MiB for request modes", maxDetailBytes>>20)
	errColdLimit   = fmt.Errorf("the broker has reached its limit of %d MiB for cold read thresholds; remove unused ones", maxDetailBytes>>20)
	errPairName    = fmt.Errorf("the names of topic and group are longer than %d bytes together", maxPairName)
	errLockLimit   = fmt.Errorf("the broker has reached its limit of %d MiB for queue locks; retry when unused locks have expired", maxLockBytes>>20)
	errFilterLimit = fmt.Errorf("the broker has reached its limit of %d MiB for SQL filters; those of offline groups expire after filterDataCleanTimeSpan",
		maxFilterBytes>>20)
)

// count returns the number of topics.
func (t *topics) count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.table)
}

// exceeds reports whether growth takes a table beyond its limit. A full table may still change or shrink.
func exceeds(size, growth, limit int) bool { return growth > 0 && size+growth > limit }

// admit returns an error if creating or replacing topics would exceed a limit. next is the new
// mapping of a static topic, or nil. Like the save that follows, it takes time for each topic.
func (t *topics) admit(next *protocol.TopicQueueMappingDetail, all ...protocol.TopicConfig) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	size, added, growth := 0, 0, mappingSize(next)
	for _, old := range t.table {
		size += topicSize(&old.TopicConfig)
		if old.mapping != nil {
			size += mappingSize(&old.mapping.Mapping)
		}
	}
	replaced := map[*topic]bool{} // a list may name a topic twice
	for i := range all {
		growth += topicSize(&all[i])
		if old := t.table[all[i].TopicName]; old == nil {
			added++
		} else if !replaced[old] {
			replaced[old] = true
			growth -= topicSize(&old.TopicConfig)
			if next != nil && old.mapping != nil {
				growth -= mappingSize(&old.mapping.Mapping)
			}
		}
	}
	if exceeds(len(t.table), added, maxTopics) || exceeds(size, growth, maxDetailBytes) {
		return errTopicTable
	}
	return nil
}

// topicSize returns the length of a topic's free-form settings.
func topicSize(c *protocol.TopicConfig) int {
	size := len(c.TopicFilterType)
	for _, value := range c.Attributes {
		size += len(value)
	}
	return size
}

// mappingSize estimates the memory of a static topic's mapping, which may be nil.
func mappingSize(m *protocol.TopicQueueMappingDetail) int {
	if m == nil {
		return 0
	}
	size := len(m.Scope) + entryCost*(len(m.CurrIDMap)+len(m.HostedQueues))
	for _, items := range m.HostedQueues {
		for i := range items {
			size += entryCost + len(items[i].BrokerName)
		}
	}
	return size
}

// admit returns an error if creating or replacing groups, and adding growth bytes of forbidden
// topics, would exceed a limit. Like the save that follows, it takes time for each group.
func (g *groups) admit(growth int, all ...protocol.SubscriptionGroupConfig) error {
	topicsFull := g.topicsFull()
	g.mu.RLock()
	defer g.mu.RUnlock()
	size, added := 0, 0
	for _, old := range g.table {
		size += groupSize(old)
	}
	for group, topics := range g.forbidden {
		for topic := range topics {
			size += pairSize(topic, group)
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
	if exceeds(len(g.table), added, maxTableGroups) || exceeds(size, growth, maxDetailBytes) {
		return errGroupTable
	}
	if added > 0 && topicsFull {
		return errTopicTable
	}
	return nil
}

// groupSize estimates the memory of a group's variable-length settings.
func groupSize(c *protocol.SubscriptionGroupConfig) int {
	size := 0
	if p := c.GroupRetryPolicy.CustomizedRetryPolicy; p != nil {
		size = 8 * len(p.Next)
	}
	for _, s := range c.SubscriptionDataSet {
		size += entryCost + len(s.Topic) + len(s.ExpressionType) + len(s.Expression)
	}
	return size
}

// pairSize estimates the memory of an entry in a map of maps, which may need an inner map of its own.
func pairSize(topic, group string) int { return 4*entryCost + len(topic) + len(group) }

// admitQueue returns an error if the message would add a queue, or a light message queue, to a
// full store. While there is room, it takes no lock.
func (c *sendCall) admitQueue(topic string, queue int32, properties string) error {
	s := c.b.store
	if s.QueueCount() < maxStoreQueues {
		return nil
	}
	if !s.HasQueue(topic, queue) && !strings.HasPrefix(topic, protocol.PrefixDLQ) {
		return errQueueLimit
	}
	if names, ok := protocol.Property(properties, protocol.PropInnerMultiDispatch); ok && c.b.config().EnableLmq {
		for name := range strings.SplitSeq(names, ",") {
			if !s.HasQueue(name, 0) && !s.HasQueue(name, queue) {
				return errQueueLimit
			}
		}
	}
	return nil
}

// admit returns an error if popping from a queue of t, or from all of them if queue is negative,
// would add to a full table of offsets or of POP state.
func (p *popping) admit(t *topic, group string, queue int32) error {
	k, first, last := offsetKey{t.TopicName, group}, queue, queue
	if !p.offsets.full.Load() && !p.pops.full.Load() {
		return p.offsets.admit(k, queue)
	}
	if queue < 0 {
		first, last = 0, t.ReadQueueNums-1
	}
	for id := first; id <= last; id++ {
		if err := p.offsets.admit(k, id); err != nil {
			return err
		}
		if p.pops.full.Load() && p.pops.find(popKey{k, id}) == nil {
			return errPopLimit
		}
	}
	return nil
}

// admitRetryTopic returns an error if a group that has not popped from a queue yet could need a new
// retry topic while the topic table is full. The reviver cannot reject: it would lose messages.
func (p *popping) admitRetryTopic(k offsetKey, queue int32) error {
	if p.topics.count() < maxTopics || isRetryTopic(k.topic) || p.pops.find(popKey{k, max(queue, 0)}) != nil {
		return nil
	}
	for _, version := range p.config().retries() {
		if p.topics.get(protocol.PopTopic(version, k.topic, k.group)) != nil {
			return nil
		}
	}
	return errTopicTable
}

// limitError returns the limit that keeps find from creating a group, or nil if none does.
func (g *groups) limitError(name string) error {
	topicsFull := g.topicsFull()
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case g.table[name] != nil || !g.mayCreate(name):
		return nil
	case len(g.table) >= maxAutoGroups:
		return errGroupLimit
	case topicsFull:
		return errTopicTable
	}
	return nil
}

// whyMissing returns the remark for a group that find has not returned: the limit if that was
// the reason, else the given one.
func (g *groups) whyMissing(name, remark string) string {
	if err := g.limitError(name); err != nil {
		return "group " + name + ": " + err.Error()
	}
	return remark
}

// admit returns an error if a client's request for a queue would add an offset to a full table.
// A negative queue stands for any queue of the pair. While there is room, admit takes no lock.
func (o *offsets) admit(k offsetKey, queue int32) error {
	if len(k.topic)+len(k.group) > maxPairName {
		return errPairName
	}
	if !o.full.Load() {
		return nil
	}
	o.mu.RLock()
	defer o.mu.RUnlock()
	if _, ok := o.light[k]; ok {
		return nil
	}
	for _, queues := range [...]map[int32]int64{o.committed[k], o.pulled[k]} {
		if _, ok := queues[queue]; ok || queue < 0 && queues != nil {
			return nil
		}
	}
	return errOffsetLimit
}

// updateFull is called, with mu held, when the number of offsets has changed.
func (o *offsets) updateFull() {
	o.full.Store(max(len(o.committed)+len(o.light), len(o.pulled)) >= maxOffsetPairs ||
		max(o.committedCount, o.pulledCount) >= maxQueueOffsets)
}

// recount is called, with mu held, after a change of many offsets.
func (o *offsets) recount() {
	o.committedCount, o.pulledCount = 0, 0
	for _, queues := range o.committed {
		o.committedCount += len(queues)
	}
	for _, queues := range o.pulled {
		o.pulledCount += len(queues)
	}
	o.updateFull()
}
