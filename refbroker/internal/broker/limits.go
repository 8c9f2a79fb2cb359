package broker

import "fmt"

// Limits of the tables that clients add to and that outlive their connections, which the memory
// budget does not cover. They only refuse new entries on behalf of clients: existing entries stay
// usable, and files, a master's tables, admin requests and the broker's own entries are not limited.
const (
	maxAutoTopics   = 50_000    // a send creates no topic once the broker has this many
	maxAutoGroups   = 20_000    // likewise for groups; it also bounds their retry and dead letter topics
	maxOffsetPairs  = 100_000   // topic-group pairs with offsets
	maxQueueOffsets = 1_000_000 // offsets of all pairs together
	maxPairName     = 1024      // bytes of a pair's two names; only those of light message queues can be longer
	maxLockBytes    = 32 << 20  // estimated memory of queue locks
	maxFilterBytes  = 64 << 20  // estimated memory of SQL filters
)

var (
	errTopicLimit = fmt.Errorf("the broker has reached its limit of %d topics for automatic creation; delete unused topics, or create this one with updateTopic",
		maxAutoTopics)
	errGroupLimit = fmt.Errorf("the broker has reached its limit of %d groups for automatic creation; delete unused groups, or create this one with updateSubGroup",
		maxAutoGroups)
	errOffsetLimit = fmt.Errorf("the broker has reached its limit of %d topic-group pairs or %d consumer offsets; delete unused topics, or unused groups with their offsets",
		maxOffsetPairs, maxQueueOffsets)
	errPairName    = fmt.Errorf("the names of topic and group are longer than %d bytes together", maxPairName)
	errLockLimit   = fmt.Errorf("the broker has reached its limit of %d MiB for queue locks; retry when unused locks have expired", maxLockBytes>>20)
	errFilterLimit = fmt.Errorf("the broker has reached its limit of %d MiB for SQL filters; those of offline groups expire after filterDataCleanTimeSpan",
		maxFilterBytes>>20)
)

// atLimit reports whether sends may create no more topics. Concurrent sends can exceed the limit
// by one topic each.
func (t *topics) atLimit() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.table) >= maxAutoTopics
}

// atLimit reports whether find refuses to create a group because of maxAutoGroups.
func (g *groups) atLimit(name string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return len(g.table) >= maxAutoGroups && g.table[name] == nil && g.mayCreate(name)
}

// whyMissing returns the remark for a group that find has not returned: the limit if that was
// the reason, else the given one.
func (g *groups) whyMissing(name, remark string) string {
	if g.atLimit(name) {
		return "group " + name + ": " + errGroupLimit.Error()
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
