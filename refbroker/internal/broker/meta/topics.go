package meta

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Topic is the config of a topic. A change replaces it.
type Topic struct {
	protocol.TopicConfig
	Compacted bool     // messages need keys
	BatchCQ   bool     // its queues count the messages inside batches
	Priority  bool     // its message.type is PRIORITY
	Mapping   *Mapping // nil: it is not static
	Stats     *stats.Topic
}

// Topics is the table of topics, saved in topics.json.
//
// When a call that changes the table returns, the change is in memory and in the file, and onChange has been called.
type Topics struct {
	Memory budget.Table

	fs       vfs.FS
	path     string
	revive   string
	cfg      func() *config.Config
	onChange func(names ...string)
	log      *slog.Logger

	changing task.Batcher[func() (names []string, changed bool)] // held during a change, until the file is written

	mu           sync.RWMutex
	table        map[string]*Topic
	version      protocol.DataVersion
	unverified   bool // a replica has read the table from its file, whose content may be damaged even if the version is current
	system       map[string]bool
	unresolved   []string // see MarkUnresolved
	anyCompacted bool     // there was a topic with cleanup.policy=COMPACTION

	lost atomic.Bool // see IsLost

	mappings mappingFile // of static topics
}

func newTopics(fs vfs.FS, cfg func() *config.Config, log *slog.Logger, changed func(names ...string)) *Topics {
	t := &Topics{
		fs:       fs,
		path:     filepath.Join(cfg().ConfigDir(), "topics.json"),
		cfg:      cfg,
		onChange: changed,
		revive:   protocol.PrefixReviveLog + cfg().BrokerClusterName,
		log:      log,
		table:    map[string]*Topic{},
		system:   map[string]bool{},
		version:  protocol.DataVersion{Timestamp: time.Now().UnixMilli()},
		mappings: mappingFile{path: filepath.Join(cfg().ConfigDir(), "topicQueueMapping.json")},
	}

	t.addSystemTopics()
	return t
}

func newTopic(c protocol.TopicConfig, stat *stats.Topic) *Topic {
	c.TopicName = strings.Clone(c.TopicName)
	if c.Attributes == nil {
		c.Attributes = map[string]string{}
	}
	if stat == nil {
		stat = &stats.Topic{}
	}

	return &Topic{
		TopicConfig: c,
		Stats:       stat,
		Compacted:   c.Attributes["cleanup.policy"] == PolicyCompaction,
		BatchCQ:     c.Attributes["queue.type"] == "BatchCQ",
		Priority:    c.Attributes["message.type"] == "PRIORITY",
	}
}

// addSystemTopics adds the topics that all brokers have. Their settings in the file, which
// is read later, override these.
func (t *Topics) addSystemTopics() {
	cfg := t.cfg()
	const rw = protocol.PermRead | protocol.PermWrite

	add := func(name string, queues, perm int32) {
		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums = queues
		c.WriteQueueNums = queues
		c.Perm = perm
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
	add(t.revive, cfg.ReviveQueueNum, rw)
	add(protocol.PrefixMembers+cfg.BrokerName, 1, protocol.PermInherit)
	add(protocol.TopicHalf, 1, rw)
	add(protocol.TopicOpHalf, 1, rw)
	if cfg.TimerWheelEnable {
		add(TopicTimer, 1, rw)
	}

	for _, name := range []string{protocol.TopicAutoCreate, protocol.TopicTrace, protocol.TopicMaxChecks, protocol.TopicCheckpoint} {
		t.system[name] = true
	}
}

// IsSystem reports whether a topic is the broker's own.
func (t *Topics) IsSystem(name string) bool {
	return t.system[name] || strings.HasPrefix(name, protocol.PrefixSystemTopic)
}

// SystemTopics lists the names that are reserved.
func (t *Topics) SystemTopics() []string { return slices.Sorted(maps.Keys(t.system)) }

// Get returns a topic, nil if there is none.
func (t *Topics) Get(name string) *Topic {
	t.mu.RLock()
	found := t.table[name]
	t.mu.RUnlock()
	if found == nil {
		return LMQTopic(name, t.cfg())
	}
	return found
}

// HasBatchQueues reports whether a topic has batch consume queues.
func (t *Topics) HasBatchQueues(name string) bool {
	topic := t.Get(name)
	return topic != nil && topic.BatchCQ
}

// change calls f, which changes the table and returns the names of the topics to register. If f reports a change, the table gets
// a new version and is saved.
func (t *Topics) change(f func() (names []string, changed bool)) {
	all := t.changing.Join(f)
	defer t.changing.Unlock()

	var names []string
	changed := false

	t.mu.Lock()
	for _, f := range all {
		more, did := f()
		names = append(names, more...)
		changed = changed || did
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
		t.onChange(names...)
	}
}

// CreateFromTemplate creates a topic for a send, from the template that the client names. isNew is false if the
// topic exists. result is nil if the template does not exist or may not be inherited.
func (t *Topics) CreateFromTemplate(
	name, template string, queues, sysFlag int32, attributes map[string]string,
) (result *Topic, isNew bool) {
	t.change(func() ([]string, bool) {
		result = t.table[name]
		if result != nil {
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
		c.TopicSysFlag = sysFlag
		c.TopicFilterType = parent.TopicFilterType
		maps.Copy(c.Attributes, attributes)
		result = t.place(c)
		isNew = true
		return []string{result.TopicName}, true
	})
	return result, isNew
}

// Ensure returns a topic, and creates it with the given settings if it does not exist. If the topic exists, Ensure changes only
// its order flag.
func (t *Topics) Ensure(name string, queues, perm int32, order bool, sysFlag int32) (result *Topic, isNew bool) {
	if old := t.Get(name); old != nil && old.Order == order {
		return old, false
	}

	t.change(func() ([]string, bool) {
		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums = queues
		c.WriteQueueNums = queues
		c.Perm = perm
		c.TopicSysFlag = sysFlag
		old := t.table[name]
		if old != nil {
			c = old.TopicConfig
		}

		isNew = old == nil
		c.Order = order
		result = t.place(c)
		return []string{result.TopicName}, true
	})
	return result, isNew
}

// EnsureRetryTopic returns the retry topic of a group, with the number of queues in the group's configuration. isNew reports
// whether the topic was created.
func (t *Topics) EnsureRetryTopic(g *protocol.SubscriptionGroupConfig, order bool, sysFlag int32) (result *Topic, isNew bool) {
	result, isNew = t.Ensure(RetryTopic(g.GroupName), g.RetryQueueNums, protocol.PermRead|protocol.PermWrite, order, sysFlag)
	if result.ReadQueueNums >= g.RetryQueueNums {
		return result, isNew
	}

	t.change(func() ([]string, bool) {
		old := t.table[result.TopicName]
		if old == nil || old.ReadQueueNums >= g.RetryQueueNums {
			return nil, false
		}

		c := old.TopicConfig
		c.ReadQueueNums = g.RetryQueueNums
		c.WriteQueueNums = max(c.WriteQueueNums, g.RetryQueueNums)
		result = t.place(c)
		return []string{result.TopicName}, true
	})
	return result, isNew
}

// ReadableQueue returns the queue for a message whose delivery was deferred. If the topic has shrunk since, the result is another
// queue, because nobody would read the original queue.
func (t *Topics) ReadableQueue(name string, queue int32) int32 {
	if queue == 0 || t.IsSystem(name) {
		return queue
	}
	if now := t.Get(name); now != nil && now.ReadQueueNums > 0 {
		return queue % now.ReadQueueNums
	}
	return queue
}

// Update creates or replaces topics.
func (t *Topics) Update(all ...protocol.TopicConfig) {
	t.change(func() (names []string, changed bool) {
		for _, c := range all {
			if LMQTopic(c.TopicName, t.cfg()) == nil {
				names = append(names, t.place(c).TopicName)
			}
		}
		return names, len(names) > 0
	})
}

// place puts a topic into the table. The caller holds mu.
func (t *Topics) place(c protocol.TopicConfig) *Topic {
	old := t.table[c.TopicName]
	if old == nil {
		old = &Topic{}
	}

	n := newTopic(c, old.Stats)
	n.Mapping = old.Mapping
	t.anyCompacted = t.anyCompacted || n.Compacted
	t.table[n.TopicName] = n
	return n
}

// Remove deletes topics, and returns the names of the topics that existed.
func (t *Topics) Remove(names ...string) (removed map[string]bool) {
	removed = map[string]bool{}
	t.change(func() ([]string, bool) {
		for _, name := range names {
			old := t.table[name]
			if old == nil {
				continue
			}
			if old.Mapping != nil {
				t.mappings.changed()
			}

			removed[name] = true
			delete(t.table, name)
		}

		return nil, len(removed) > 0
	})
	return removed
}

// SetOrdered sets the order flag of the topics that a name server lists. As in Java, it never clears the flag.
func (t *Topics) SetOrdered(ordered map[string]string) {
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

// Snapshot returns all topics and the version of the table.
func (t *Topics) Snapshot() (map[string]protocol.TopicConfig, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(map[string]protocol.TopicConfig, len(t.table))
	for name, n := range t.table {
		all[name] = n.TopicConfig
	}
	return all, t.version
}

// Select returns the configs of the named topics, omitting unknown names, and the table's version.
func (t *Topics) Select(names []string) (map[string]protocol.TopicConfig, protocol.DataVersion) {
	t.changing.Lock() // so that onChange has been called for all changes up to this version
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

// Each calls f with every topic. f must not call t.
func (t *Topics) Each(f func(*Topic)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, n := range t.table {
		f(n)
	}
}

// NextVersion gives the table a new version, so that name servers accept a registration after a change of
// brokerPermission.
func (t *Topics) NextVersion() {
	t.change(func() ([]string, bool) { return nil, true })
}

// topicsFile is the content of topics.json.
type topicsFile struct {
	DataVersion protocol.DataVersion            `json:"dataVersion"`
	Lost        bool                            `json:"lost,omitempty"` // see IsLost; Java ignores it
	Topics      map[string]protocol.TopicConfig `json:"topicConfigTable"`
}

func (t *Topics) save() {
	t.measure()
	t.saveMappings()
	all, version := t.Snapshot()
	file := topicsFile{DataVersion: version, Lost: t.IsLost(), Topics: all}
	LogUnsaved(t.log, "topics", jsonfile.Save(t.fs, t.path, &file))
}

func (t *Topics) load() error {
	defer t.measure()

	intact := false // a damaged key is still valid JSON
	err := jsonfile.Load(t.fs, t.log, t.path, func(file *topicsFile) {
		t.mu.Lock()
		defer t.mu.Unlock()

		intact = len(file.Topics) > 0 && !file.Lost
		for name, c := range file.Topics {
			intact = intact && c.TopicName == name
			c.TopicName = name
			t.place(c)
		}

		t.version, t.unverified = file.DataVersion, t.cfg().EnableControllerMode || t.cfg().BrokerRole == config.RoleSlave
	})

	info, absent := t.fs.Stat(t.path) // Load has renamed a damaged file that it could not restore
	t.lost.Store(!intact || absent != nil || info.Size() == 0)
	return errors.Join(err, t.loadMappings())
}

// CompactedTopics returns the topics with cleanup.policy=COMPACTION, sorted. The store calls it every second, so it skips the
// scan if the broker has never had such a topic.
func (t *Topics) CompactedTopics() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if !t.anyCompacted {
		return nil
	}

	var names []string
	for name, topic := range t.table {
		if topic.Compacted {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// DescribeTopic writes a topic like Java's TopicConfig.toString, for remarks.
func DescribeTopic(c *protocol.TopicConfig) string {
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, topicFilterType=%s, "+
		"topicSysFlag=%d, order=%t, attributes=%s]",
		c.TopicName, c.ReadQueueNums, c.WriteQueueNums, describePerm(c.Perm), c.TopicFilterType,
		c.TopicSysFlag, c.Order, describeMap(c.Attributes))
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
	var entries []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		entries = append(entries, k+"="+m[k])
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

// Bits of a topic's system flag.
const (
	flagUnit    int32 = 1
	flagUnitSub int32 = 2
)

// UnitSysFlag returns a topic's system flag for unit mode.
func UnitSysFlag(unit, unitSub bool) int32 {
	var flag int32
	if unit {
		flag |= flagUnit
	}
	if unitSub {
		flag |= flagUnitSub
	}
	return flag
}

// IllegalQueueRemark returns Java's remark for a consumer's request about a queue that t does not have.
func IllegalQueueRemark(t *Topic, queue int32, consumer fmt.Stringer) string {
	return fmt.Sprintf("queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d] consumer:[%s]",
		queue, t.TopicName, t.ReadQueueNums, consumer)
}

// topicSize estimates the memory of a topic without its mapping.
func topicSize(c *protocol.TopicConfig) int {
	size := len(c.TopicName) + len(c.TopicFilterType)
	for _, value := range c.Attributes {
		size += config.EntryCost + len(value)
	}
	return topicCost + config.SavedCost*size
}

// PolicyCompaction is the cleanup.policy of topics that eventually keep only the last message of each key.
const PolicyCompaction = "COMPACTION"

// ReviveTopic returns the name of the topic that holds POP checkpoints and acknowledgements.
func (t *Topics) ReviveTopic() string { return t.revive }

// IsOrphan reports whether consume queues under this name belong to no topic. System topics and
// light message queues are never orphans.
func (t *Topics) IsOrphan(name string) bool {
	return t.Get(name) == nil && !t.IsSystem(name) && !strings.HasPrefix(name, protocol.PrefixLMQ)
}

// IsLost reports whether the topic table may be incomplete. This is the case if topics.json was missing or damaged at this or an
// earlier start, there was no up-to-date .bak, and no complete table has been copied since. A .bak that Java wrote does not
// count, because it lacks the last change.
func (t *Topics) IsLost() bool { return t.lost.Load() }

// ClearLost records that no more topics can be restored, so that the table counts as complete again.
func (t *Topics) ClearLost() {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.lost.Store(false)
	t.save()
}

// Restore adds the topics of another replica, and with overwrite also replaces existing topics. It returns the topics whose queue
// type has changed.
func (t *Topics) Restore(f *protocol.TopicConfigTable, overwrite bool) (retyped []string) {
	t.change(func() (names []string, changed bool) {
		for name, c := range f.TopicConfigTable {
			old := t.table[name]
			if old != nil && !overwrite {
				continue
			}

			c.TopicName = name
			topic := t.place(c)
			if m, static := f.TopicQueueMappingDetailMap[name]; static {
				topic.Mapping = &Mapping{Mapping: m}
				t.mappings.changed()
			}
			if topic.BatchCQ != (old != nil && old.BatchCQ) {
				retyped = append(retyped, name)
			}

			names = append(names, name)
		}

		return names, len(names) > 0
	})
	return retyped
}

// HasVersion reports whether the table, and the mappings if v names their version, are up to date.
func (t *Topics) HasVersion(v Versions) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()

	hasMappings := v.Mapping == nil || *v.Mapping == t.mappings.version
	return !t.unverified && v.Data == t.version && hasMappings
}

// SyncFromMaster replaces the table by the master's. known must have been read before f was requested; deleted are the topics in
// known that the master no longer has. retyped are the topics whose queue type has changed.
func (t *Topics) SyncFromMaster(f *protocol.TopicConfigTable, known map[string]bool) (deleted, retyped []string) {
	t.changing.Lock()
	defer t.changing.Unlock()

	t.mu.Lock()
	if (t.version == f.DataVersion && !t.unverified) || len(f.TopicConfigTable) == 0 {
		t.mu.Unlock()
		return nil, nil
	}

	for name := range t.table {
		if _, has := f.TopicConfigTable[name]; !has && known[name] && !t.system[name] {
			deleted = append(deleted, name)
			delete(t.table, name)
		}
	}

	t.unresolved = slices.DeleteFunc(t.unresolved, func(name string) bool {
		_, has := f.TopicConfigTable[name]
		return has
	})

	for name, c := range f.TopicConfigTable {
		old := t.table[name]
		c.TopicName = name
		if t.place(c).BatchCQ != (old != nil && old.BatchCQ) {
			retyped = append(retyped, name)
		}
	}

	t.version = f.DataVersion
	t.unverified = false
	t.mu.Unlock()

	t.lost.Store(false)
	t.save()
	return deleted, retyped
}

// SetEpoch gives the table a new version in the epoch of a new master.
func (t *Topics) SetEpoch(epoch int64) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	t.version.Next(epoch, time.Now().UnixMilli())
	t.mu.Unlock()
	t.save()
}

// AddFromMaster adds a topic of the master, if it does not exist yet.
func (t *Topics) AddFromMaster(c *protocol.TopicConfigAndMapping) {
	t.changing.Lock()
	defer t.changing.Unlock()

	t.mu.Lock()
	isNew := t.table[c.TopicName] == nil
	if isNew {
		result := t.place(c.TopicConfig)
		if c.MappingDetail != nil {
			result.Mapping = &Mapping{Mapping: *c.MappingDetail}
			t.mappings.changed()
		}
	}
	t.mu.Unlock()

	if isNew {
		t.save()
	}
}

// MarkUnresolved records a topic that has messages, but whose config could not be fetched.
func (t *Topics) MarkUnresolved(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unresolved = append(t.unresolved, name)
}

// TakeUnresolved returns and clears the topics recorded by MarkUnresolved.
func (t *Topics) TakeUnresolved() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.unresolved
	t.unresolved = nil
	return all
}

// Names returns the names of all topics.
func (t *Topics) Names() map[string]bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make(map[string]bool, len(t.table))
	for name := range t.table {
		all[name] = true
	}
	return all
}
