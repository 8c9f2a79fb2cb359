package broker

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// topic is the configuration of a topic. It never changes, but is replaced by a new one.
type topic struct {
	protocol.TopicConfig
	compacted bool     // messages need keys
	batchCQ   bool     // its queues count the messages inside batches
	mapping   *mapping // nil: it is not static
	stat      *topicStat
}

// topics is the table of topics and its file topics.json.
//
// When a call that changes the table returns, the change is in memory and in the file, and
// changed was called to register it with the name servers. Reading never waits for the file.
type topics struct {
	fs      vfs.FS
	path    string
	cfg     func() *Config
	changed func(names ...string)
	failed  func(what string, err error)

	changing task.Batcher[func() (names []string, changed bool)] // held during a change, until the file is written

	mu      sync.RWMutex
	table   map[string]*topic
	version protocol.DataVersion
	system  map[string]bool
	missed  []string // see miss
	compact bool     // there was a topic with cleanup.policy=COMPACTION

	lost atomic.Bool // there was no file at the start, and no other broker's table since; see restore

	mappings mappings // of static topics
}

func newTopics(fs vfs.FS, cfg func() *Config) *topics {
	t := &topics{
		fs: fs, path: filepath.Join(cfg().configDir(), "topics.json"), cfg: cfg,
		changed: func(...string) {}, failed: func(string, error) {},
		table: map[string]*topic{}, system: map[string]bool{},
		version: protocol.DataVersion{Timestamp: time.Now().UnixMilli()}, mappings: newMappings(cfg()),
	}
	t.addSystemTopics()
	return t
}

func newTopic(c protocol.TopicConfig, stat *topicStat) *topic {
	c.TopicName = strings.Clone(c.TopicName)
	if c.Attributes == nil {
		c.Attributes = map[string]string{}
	}
	if stat == nil {
		stat = &topicStat{}
	}
	return &topic{
		TopicConfig: c, stat: stat,
		compacted: c.Attributes["cleanup.policy"] == policyCompaction, batchCQ: c.Attributes["queue.type"] == "BatchCQ",
	}
}

// addSystemTopics adds the topics that all brokers have. Their settings in the file, which
// is read later, override these.
func (t *topics) addSystemTopics() {
	cfg := t.cfg()
	const rw = protocol.PermRead | protocol.PermWrite
	add := func(name string, queues, perm int32) {
		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums, c.WriteQueueNums, c.Perm = queues, queues, perm
		t.table[name] = newTopic(c, nil)
		t.system[name] = true
	}
	inherit := func(enabled bool) int32 {
		if enabled {
			return rw | protocol.PermInherit
		}
		return protocol.PermInherit
	}
	add(protocol.TopicSelfTest, 1, rw)
	if cfg.AutoCreateTopicEnable {
		add(protocol.TopicAutoCreate, cfg.DefaultTopicQueueNums, inherit(true))
	}
	add(protocol.TopicBenchmark, 1024, rw)
	add(cfg.BrokerClusterName, 16, inherit(cfg.ClusterTopicEnable))
	add(cfg.BrokerName, 1, inherit(cfg.BrokerTopicEnable))
	add(protocol.TopicOffsetMoved, 1, rw)
	add(protocol.TopicSchedule, 18, rw)
	if cfg.TraceTopicEnable {
		add(cfg.MsgTraceTopicName, 1, rw)
	}
	add(cfg.BrokerClusterName+protocol.SuffixReplyTopic, 1, rw)
	add(prefixReviveLog+cfg.BrokerClusterName, cfg.ReviveQueueNum, rw)
	add(protocol.PrefixMembers+cfg.BrokerName, 1, protocol.PermInherit)
	add(protocol.TopicHalf, 1, rw)
	add(protocol.TopicOpHalf, 1, rw)
	if cfg.TimerWheelEnable {
		add(topicTimer, 1, rw)
	}
	for _, name := range []string{protocol.TopicAutoCreate, protocol.TopicTrace, protocol.TopicMaxChecks, protocol.TopicCheckpoint} {
		t.system[name] = true
	}
}

// isSystem reports whether a topic is the broker's own.
func (t *topics) isSystem(name string) bool {
	return t.system[name] || strings.HasPrefix(name, protocol.PrefixSystemTopic)
}

// systemTopics lists the names that are reserved.
func (t *topics) systemTopics() []string { return slices.Sorted(maps.Keys(t.system)) }

// get returns a topic, nil if there is none.
func (t *topics) get(name string) *topic {
	t.mu.RLock()
	found := t.table[name]
	t.mu.RUnlock()
	if found == nil {
		return lightTopic(name, t.cfg())
	}
	return found
}

// hasBatchQueues reports whether a topic has batch consume queues.
func (t *topics) hasBatchQueues(name string) bool {
	topic := t.get(name)
	return topic != nil && topic.batchCQ
}

// change calls f, which changes the table, and returns the names of the topics to register.
// If f reports a change, the table gets a new version and is saved.
func (t *topics) change(f func() (names []string, changed bool)) {
	all := t.changing.Join(f)
	defer t.changing.Unlock()
	var names []string
	changed := false
	t.mu.Lock()
	for _, f := range all {
		more, did := f()
		names, changed = append(names, more...), changed || did
	}
	if changed {
		t.version.Next(t.version.StateVersion, time.Now().UnixMilli())
	}
	t.mu.Unlock()
	if !changed {
		return
	}
	t.save()
	if len(names) > 0 {
		t.changed(names...)
	}
}

// createFromTemplate creates a topic to which a client sends. The client names another
// topic as template. isNew is false if the topic already exists. made is nil if the
// template does not exist or does not allow it.
func (t *topics) createFromTemplate(name, template string, queues, sysFlag int32) (made *topic, isNew bool) {
	t.change(func() ([]string, bool) {
		if made = t.table[name]; made != nil {
			return nil, false
		}
		parent := t.table[template]
		if parent == nil || parent.Perm&protocol.PermInherit == 0 {
			return nil, false
		}
		if template == protocol.TopicAutoCreate && !t.cfg().AutoCreateTopicEnable {
			return nil, false
		}
		c := protocol.NewTopicConfig(name)
		c.WriteQueueNums = max(0, min(queues, parent.WriteQueueNums))
		c.ReadQueueNums = c.WriteQueueNums
		c.Perm = parent.Perm &^ protocol.PermInherit
		c.TopicSysFlag, c.TopicFilterType = sysFlag, parent.TopicFilterType
		made, isNew = t.place(c), true
		return []string{made.TopicName}, true
	})
	return made, isNew
}

// ensure returns a topic. If it does not exist, ensure creates it with the given number of
// queues, and isNew is true. An existing topic only gets the given order.
func (t *topics) ensure(name string, queues, perm int32, order bool, sysFlag int32) (made *topic, isNew bool) {
	if old := t.get(name); old != nil && old.Order == order {
		return old, false
	}
	t.change(func() ([]string, bool) {
		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums, c.WriteQueueNums, c.Perm, c.TopicSysFlag = queues, queues, perm, sysFlag
		old := t.table[name]
		if old != nil {
			c = old.TopicConfig
		}
		isNew = old == nil
		c.Order = order
		made = t.place(c)
		return []string{made.TopicName}, true
	})
	return made, isNew
}

// retry returns the retry topic of a group, with the number of queues in the group's
// configuration. isNew says whether it was created.
func (t *topics) retry(g *protocol.SubscriptionGroupConfig, order bool, sysFlag int32) (made *topic, isNew bool) {
	made, isNew = t.ensure(retryTopic(g.GroupName), g.RetryQueueNums, protocol.PermRead|protocol.PermWrite, order, sysFlag)
	if made.ReadQueueNums >= g.RetryQueueNums {
		return made, isNew
	}
	t.change(func() ([]string, bool) {
		old := t.table[made.TopicName]
		if old == nil || old.ReadQueueNums >= g.RetryQueueNums {
			return nil, false
		}
		c := old.TopicConfig
		c.ReadQueueNums, c.WriteQueueNums = g.RetryQueueNums, max(c.WriteQueueNums, g.RetryQueueNums)
		made = t.place(c)
		return []string{made.TopicName}, true
	})
	return made, isNew
}

// readable returns the queue for a message that was sent some time ago. If the topic now
// has fewer queues, and nobody would read the original one, it returns another.
func (t *topics) readable(name string, queue int32) int32 {
	if queue == 0 || t.isSystem(name) {
		return queue
	}
	if now := t.get(name); now != nil && now.ReadQueueNums > 0 {
		return queue % now.ReadQueueNums
	}
	return queue
}

// update creates or replaces topics.
func (t *topics) update(all ...protocol.TopicConfig) {
	t.change(func() (names []string, changed bool) {
		for _, c := range all {
			if lightTopic(c.TopicName, t.cfg()) == nil {
				names = append(names, t.place(c).TopicName)
			}
		}
		return names, len(names) > 0
	})
}

// place puts a topic into the table. The caller holds mu.
func (t *topics) place(c protocol.TopicConfig) *topic {
	old := t.table[c.TopicName]
	if old == nil {
		old = &topic{}
	}
	n := newTopic(c, old.stat)
	n.mapping = old.mapping
	t.compact = t.compact || n.compacted
	t.table[n.TopicName] = n
	return n
}

// remove deletes a topic and reports whether it was there.
func (t *topics) remove(name string) (removed bool) {
	t.change(func() ([]string, bool) {
		old := t.table[name]
		if removed = old != nil; removed && old.mapping != nil {
			t.mappings.changed()
		}
		delete(t.table, name)
		return nil, removed
	})
	return removed
}

// setOrder makes the topics ordered that a name server lists. As in Java, the others
// stay as they are.
func (t *topics) setOrder(ordered map[string]string) {
	if len(ordered) == 0 {
		return
	}
	t.change(func() (names []string, changed bool) {
		for name := range ordered {
			if old := t.table[name]; old != nil && !old.Order {
				c := old.TopicConfig
				c.Order = true
				names = append(names, t.place(c).TopicName)
			}
		}
		return names, len(names) > 0
	})
}

// snapshot returns all topics and the version of the table.
func (t *topics) snapshot() (map[string]protocol.TopicConfig, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(map[string]protocol.TopicConfig, len(t.table))
	for name, n := range t.table {
		all[name] = n.TopicConfig
	}
	return all, t.version
}

// some returns the named topics, as far as they exist, and the version of the table.
func (t *topics) some(names []string) (map[string]protocol.TopicConfig, protocol.DataVersion) {
	t.changing.Lock() // so that changed has been called for all changes up to this version
	defer t.changing.Unlock()
	t.mu.RLock()
	defer t.mu.RUnlock()
	found := map[string]protocol.TopicConfig{}
	for _, name := range names {
		if n := t.table[name]; n != nil {
			found[name] = n.TopicConfig
		}
	}
	return found, t.version
}

// each calls f with every topic.
func (t *topics) each(f func(*topic)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, n := range t.table {
		f(n)
	}
}

// bump gives the table a new version, for changes outside it.
func (t *topics) bump() {
	t.change(func() ([]string, bool) { return nil, true })
}

// save writes the files.
func (t *topics) save() {
	t.saveMappings()
	all, version := t.snapshot()
	file := protocol.TopicConfigTable{DataVersion: version, TopicConfigTable: all}
	if err := jsonfile.Save(t.fs, t.path, &file); err != nil {
		t.failed("topics", err)
	}
}

// load reads the files.
func (t *topics) load() error {
	t.lost.Store(true)
	err := jsonfile.Load(t.fs, t.path, func(file *protocol.TopicConfigTable) {
		t.lost.Store(false)
		t.mu.Lock()
		defer t.mu.Unlock()
		for name, c := range file.TopicConfigTable {
			c.TopicName = name
			t.place(c)
		}
		t.version = file.DataVersion
	})
	return errors.Join(err, t.loadMappings())
}

// compacted returns the topics with cleanup.policy=COMPACTION, sorted. The store asks once a
// second: brokers without such topics do not go through the table.
func (t *topics) compacted() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.compact {
		return nil
	}
	var names []string
	for name, topic := range t.table {
		if topic.compacted {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// describeTopic writes a topic like Java's TopicConfig.toString, for remarks.
func describeTopic(c *protocol.TopicConfig) string {
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, topicFilterType=%s, topicSysFlag=%d, order=%t, attributes=%s]",
		c.TopicName, c.ReadQueueNums, c.WriteQueueNums, describePerm(c.Perm), c.TopicFilterType, c.TopicSysFlag, c.Order, describeMap(c.Attributes))
}

func describePerm(perm int32) string {
	s := []byte("---")
	for i, bit := range []int32{protocol.PermRead, protocol.PermWrite, protocol.PermInherit} {
		if perm&bit != 0 {
			s[i] = "RWX"[i]
		}
	}
	return string(s)
}

// describeMap writes a map like Java's AbstractMap.toString, but sorted.
func describeMap(m map[string]string) string {
	var s strings.Builder
	s.WriteByte('{')
	for i, k := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			s.WriteString(", ")
		}
		s.WriteString(k + "=" + m[k])
	}
	s.WriteByte('}')
	return s.String()
}

// Bits of a topic's system flag.
const (
	flagUnit    int32 = 1
	flagUnitSub int32 = 2
)

func unitFlag(unit, unitSub bool) int32 {
	flag := int32(0)
	if unit {
		flag |= flagUnit
	}
	if unitSub {
		flag |= flagUnitSub
	}
	return flag
}
