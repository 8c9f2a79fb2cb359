package meta

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Offsets holds the positions of the consumer groups.
//
//	committed  what a group has consumed; saved in consumerOffset.json
//	pulled     where its next pull starts; in memory, for statistics
//	reset      a pending server-side reset; in memory. It overrides queries and commits
//	           until the next pull takes it.
//	lmq        committed offsets of light message queues; nil without enableLmq
type Offsets struct {
	Memory budget.Table

	fs          vfs.FS
	path        string
	versionStep int64 // commits per new data version

	needsFlush atomic.Bool // see RequireLogFlush

	saving task.Mutex // serializes Save, so that an older snapshot never replaces a newer snapshot

	mu        sync.RWMutex
	committed map[protocol.TopicGroup]map[int32]int64
	pulled    map[protocol.TopicGroup]map[int32]int64
	reset     map[protocol.TopicGroup]map[int32]int64
	lmq       map[protocol.TopicGroup]int64
	version   protocol.DataVersion
	commits   int64
	dirty     bool
}

func newOffsets(fs vfs.FS, cfg *config.Config) *Offsets {
	o := &Offsets{
		fs:          fs,
		path:        filepath.Join(cfg.ConfigDir(), offsetFile),
		versionStep: max(cfg.ConsumerOffsetVersionStep, 1),
		committed:   map[protocol.TopicGroup]map[int32]int64{},
		pulled:      map[protocol.TopicGroup]map[int32]int64{},
		reset:       map[protocol.TopicGroup]map[int32]int64{},
		version:     protocol.DataVersion{Timestamp: time.Now().UnixMilli()},
	}
	if cfg.EnableLmq {
		o.path = filepath.Join(cfg.ConfigDir(), lmqOffsetFile)
		o.lmq = map[protocol.TopicGroup]int64{}
	}

	return o
}

// putOffset stores an offset, and returns by how many bytes the table has grown.
func putOffset(table map[protocol.TopicGroup]map[int32]int64, k protocol.TopicGroup, queue int32, offset int64) (growth int) {
	queues := table[k]
	if queues == nil {
		queues = map[int32]int64{}
		growth = pairSize(k)
		table[k.Clone()] = queues
	}

	had := len(queues)
	queues[queue] = offset
	return growth + offsetCost*(len(queues)-had)
}

// put stores an offset in one of the maps. The caller holds mu.
func (o *Offsets) put(table map[protocol.TopicGroup]map[int32]int64, k protocol.TopicGroup, queue int32, offset int64) {
	if growth := putOffset(table, k, queue, offset); growth > 0 {
		o.Memory.Add(growth)
	}
}

// Commit stores the offset of a group in a queue, even if it is smaller than the committed offset.
func (o *Offsets) Commit(k protocol.TopicGroup, queue int32, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.dirty = true

	if o.isLMQ(k) {
		had := len(o.lmq)
		o.lmq[k.Clone()] = offset
		o.Memory.Add((len(o.lmq) - had) * pairSize(k))
		return
	}

	o.put(o.committed, k, queue, offset)
	o.commits++
	if o.commits%o.versionStep == 0 {
		o.version.Next(o.version.StateVersion, time.Now().UnixMilli())
	}
}

// SetPullOffset stores where the next pull of a group starts.
func (o *Offsets) SetPullOffset(k protocol.TopicGroup, queue int32, next int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(o.pulled, k, queue, next)
}

// Query returns the pending reset of a queue, else the committed offset, else -1.
func (o *Offsets) Query(k protocol.TopicGroup, queue int32) int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()

	if at, ok := o.reset[k][queue]; ok {
		return at
	}
	if at, ok := o.lmq[k]; ok {
		return at
	}
	if at, ok := o.committed[k][queue]; ok {
		return at
	}

	return -1
}

// PullOffset returns where the next pull of a queue starts, or the result of Query if no pull offset is known.
func (o *Offsets) PullOffset(k protocol.TopicGroup, queue int32) int64 {
	o.mu.RLock()
	at, ok := o.pulled[k][queue]
	o.mu.RUnlock()
	if ok {
		return at
	}
	return o.Query(k, queue)
}

// SetReset makes the next pull of a queue start at offset.
func (o *Offsets) SetReset(k protocol.TopicGroup, queue int32, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.put(o.reset, k, queue, offset)
	o.put(o.committed, k, queue, offset)
	o.dirty = true
	o.version.Next(o.version.StateVersion, time.Now().UnixMilli())
}

// HasReset reports whether a reset waits for the next pull of a queue.
func (o *Offsets) HasReset(k protocol.TopicGroup, queue int32) bool {
	o.mu.RLock()
	defer o.mu.RUnlock()
	_, ok := o.reset[k][queue]
	return ok
}

// TakeReset returns the pending reset of a queue and removes it.
func (o *Offsets) TakeReset(k protocol.TopicGroup, queue int32) (int64, bool) {
	o.mu.RLock()
	none := len(o.reset) == 0
	o.mu.RUnlock()

	if none {
		return 0, false
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	at, ok := o.reset[k][queue]
	if ok {
		delete(o.reset[k], queue)
		o.Memory.Add(-offsetCost)
		if len(o.reset[k]) == 0 {
			delete(o.reset, k)
			o.Memory.Add(-pairSize(k))
		}
	}

	return at, ok
}

// OfGroup returns the committed offsets of a group by topic.
func (o *Offsets) OfGroup(group string) map[string]map[int32]int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()

	topics := map[string]map[int32]int64{}
	for k, queues := range o.committed {
		if k.Group == group {
			topics[k.Topic] = maps.Clone(queues)
		}
	}

	for k, at := range o.lmq {
		if k.Group == group {
			topics[k.Topic] = map[int32]int64{0: at}
		}
	}

	return topics
}

// GroupsOf returns the groups that have committed offsets of a topic.
func (o *Offsets) GroupsOf(topic string) []string {
	o.mu.RLock()
	defer o.mu.RUnlock()

	var groups []string
	for k := range o.committed {
		if k.Topic == topic && !strings.Contains(k.Group, "@") {
			groups = append(groups, k.Group)
		}
	}

	return groups
}

// Keys returns the topics and groups that have committed offsets.
func (o *Offsets) Keys() []protocol.TopicGroup {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(o.committed)), maps.Keys(o.lmq))
}

// Committed returns the committed offsets of a group on a topic.
func (o *Offsets) Committed(k protocol.TopicGroup) map[int32]int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if at, ok := o.lmq[k]; ok {
		return map[int32]int64{0: at}
	}
	return maps.Clone(o.committed[k])
}

// Clone copies the offsets for a topic from one group to another, and reports whether there were any.
func (o *Offsets) Clone(topic, from, to string) (copied bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	queues, ok := o.committed[protocol.TopicGroup{Topic: topic, Group: from}]
	if !ok {
		return false
	}

	k := protocol.TopicGroup{Topic: topic, Group: to}.Clone()
	if o.committed[k] == nil {
		o.Memory.Add(pairSize(k))
	}

	o.Memory.Add(offsetCost * (len(queues) - len(o.committed[k])))
	o.committed[k] = maps.Clone(queues)
	o.dirty = true
	return true
}

// Drop removes the offsets that match.
func (o *Offsets) Drop(match func(protocol.TopicGroup) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	had := len(o.committed) + len(o.lmq)

	for _, table := range []map[protocol.TopicGroup]map[int32]int64{o.committed, o.pulled, o.reset} {
		maps.DeleteFunc(table, func(k protocol.TopicGroup, _ map[int32]int64) bool { return match(k) })
	}

	maps.DeleteFunc(o.lmq, func(k protocol.TopicGroup, _ int64) bool { return match(k) })
	o.dirty = o.dirty || len(o.committed)+len(o.lmq) < had
	o.measure()
}

// DropTopic removes the offsets of a deleted topic. The online groups would keep pulling from their old
// offsets, so they get a pending reset to 0 in case the topic is created again.
func (o *Offsets) DropTopic(name string, online []string) {
	o.mu.RLock()
	begin := map[protocol.TopicGroup]map[int32]int64{}
	for _, group := range online {
		k := protocol.TopicGroup{Topic: name, Group: group}
		for queue, next := range o.pulled[k] {
			if next > 0 {
				putOffset(begin, k, queue, 0)
			}
		}
	}
	o.mu.RUnlock()

	o.Drop(func(k protocol.TopicGroup) bool { return k.Topic == name })

	o.mu.Lock()
	defer o.mu.Unlock()

	if len(begin) > 0 && o.Memory.Admit(offsetCost) == nil {
		maps.Copy(o.reset, begin)
		o.measure()
	}
}

// RestartQueue resets the offsets in a queue that starts at offset 0 again, so that no group skips its first
// messages. The online groups get a pending reset, as in DropTopic.
func (o *Offsets) RestartQueue(topic string, queue int32, online []string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for k, at := range o.committed {
		if k.Topic != topic || at[queue] <= 0 {
			continue
		}
		at[queue] = 0
		o.dirty = true
		if slices.Contains(online, k.Group) {
			o.put(o.reset, k, queue, 0)
		}
	}

	for k := range o.lmq {
		if k.Topic == topic {
			o.lmq[k] = 0
			o.dirty = true
		}
	}
}

// Snapshot returns the committed offsets in the form of the file. Some offsets may be newer than the version.
func (o *Offsets) Snapshot() protocol.ConsumerOffsetTable {
	version := o.Version()
	f := protocol.ConsumerOffsetTable{DataVersion: &version, OffsetTable: map[string]map[int32]int64{}}
	for k, queues := range task.RangeLocked(o.mu.RLocker(), o.committed) {
		f.OffsetTable[k.String()] = maps.Clone(queues)
	}
	f.LmqOffsetTable = o.lmqTable()
	return f
}

// Save writes the file if it has changed. After RequireLogFlush it calls flushLog first.
func (o *Offsets) Save(flushLog func() error) error {
	o.saving.Lock()
	defer o.saving.Unlock()

	return jsonfile.SaveIfDirty(&o.mu, &o.dirty, func() error {
		f := o.Snapshot()
		if o.needsFlush.Swap(false) { // after the snapshot, so that the flush covers all its offsets
			if err := flushLog(); err != nil {
				o.needsFlush.Store(true)
				return err
			}
		}
		return jsonfile.Save(o.fs, o.path, &f)
	})
}

// load reads the file. After enableLmq was turned on, the offsets are still in consumerOffset.json.
func (o *Offsets) load(log *slog.Logger) error {
	found, err := o.loadFrom(log, o.path)
	if err == nil && !found && o.lmq != nil {
		_, err = o.loadFrom(log, filepath.Join(filepath.Dir(o.path), offsetFile))
	}
	return err
}

func (o *Offsets) loadFrom(log *slog.Logger, path string) (found bool, err error) {
	err = jsonfile.Load(o.fs, log, path, func(f *protocol.ConsumerOffsetTable) {
		o.mu.Lock()
		defer o.mu.Unlock()

		found = true

		for name, queues := range f.OffsetTable {
			if k, ok := protocol.ParseTopicGroup(name); ok && queues != nil {
				o.committed[k] = queues
			}
		}

		o.mergeLMQ(f.LmqOffsetTable)
		o.measure()
		if f.DataVersion != nil {
			o.version = *f.DataVersion
		}
	})
	return found, err
}

// RequireLogFlush makes the next Save flush the commit log first. Call it before committing an
// offset that is only safe once certain records, such as POP checkpoints, are on disk.
func (o *Offsets) RequireLogFlush() { o.needsFlush.Store(true) }

// SyncFromMaster replaces the table by the master's. It drops the offsets that the master lacks. They belong to deleted
// topics or groups, and would make consumers skip messages if a new topic or group got the same name.
func (o *Offsets) SyncFromMaster(f *protocol.ConsumerOffsetTable) {
	if f.OffsetTable != nil {
		o.Drop(func(k protocol.TopicGroup) bool {
			_, has := f.OffsetTable[k.String()]
			_, light := f.LmqOffsetTable[k.String()]
			return !has && !light
		})
	}
	o.Merge(f)
}

// Merge copies another broker's offsets over the local offsets. It keeps the local offsets of the topic and group pairs that
// the other broker does not have.
func (o *Offsets) Merge(f *protocol.ConsumerOffsetTable) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for name, queues := range f.OffsetTable {
		k, ok := protocol.ParseTopicGroup(name)
		if !ok || queues == nil || maps.Equal(o.committed[k], queues) {
			continue
		}
		o.committed[k] = queues
		o.dirty = true
	}

	o.mergeLMQ(f.LmqOffsetTable)
	o.measure()
	if f.DataVersion != nil && *f.DataVersion != o.version {
		o.version = *f.DataVersion
		o.dirty = true
	}
}

// Version returns the table's data version.
func (o *Offsets) Version() protocol.DataVersion {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.version
}
