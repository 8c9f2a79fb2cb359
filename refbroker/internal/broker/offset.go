package broker

import (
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

// offsetKey is a topic and a group that consumes it. In the file it is topic@group.
type offsetKey struct{ topic, group string }

func (k offsetKey) String() string { return k.topic + "@" + k.group }

func (k offsetKey) clone() offsetKey {
	return offsetKey{strings.Clone(k.topic), strings.Clone(k.group)}
}

func parseOffsetKey(s string) (offsetKey, bool) {
	topic, group, ok := protocol.CutOffsetKey(s)
	return offsetKey{topic, group}, ok
}

// offsets are the positions of consumer groups.
//
//	committed  what a group says it has consumed: consumerOffset.json
//	pulled     where its next pull starts; for statistics, in memory only
//	reset      where an operator or the end of a topic sent it: answers queries, hides commits, and is
//	           taken by the next pull; in memory only
//	light      committed offsets of light message queues, see lightqueue.go; nil
//	           without enableLmq
type offsets struct {
	fs     vfs.FS
	path   string
	step   int64        // how many commits make a new version of the data
	before func() error // called by save after it has copied the offsets, and before it writes them

	saving sync.Mutex // held by save, so that no older copy takes the place of a newer one

	mu        sync.RWMutex
	committed map[offsetKey]map[int32]int64
	pulled    map[offsetKey]map[int32]int64
	reset     map[offsetKey]map[int32]int64
	light     map[offsetKey]int64
	version   protocol.DataVersion
	commits   int64
	dirty     bool

	committedCount, pulledCount int         // offsets in committed and in pulled
	full                        atomic.Bool // see admit; written under mu
}

func newOffsets(fs vfs.FS, cfg *Config) *offsets {
	o := &offsets{
		fs:        fs,
		before:    func() error { return nil },
		path:      filepath.Join(cfg.configDir(), offsetFile),
		step:      max(cfg.ConsumerOffsetVersionStep, 1),
		committed: map[offsetKey]map[int32]int64{},
		pulled:    map[offsetKey]map[int32]int64{},
		reset:     map[offsetKey]map[int32]int64{},
		version:   protocol.DataVersion{Timestamp: time.Now().UnixMilli()},
	}
	if cfg.EnableLmq {
		o.path, o.light = filepath.Join(cfg.configDir(), lmqOffsetFile), map[offsetKey]int64{}
	}
	return o
}

// put stores an offset, and reports whether the table had none for the queue.
func put(table map[offsetKey]map[int32]int64, k offsetKey, queue int32, offset int64) (added bool) {
	queues := table[k]
	if queues == nil {
		queues = map[int32]int64{}
		table[k.clone()] = queues
	}
	had := len(queues)
	queues[queue] = offset
	return len(queues) > had
}

// putCommitted stores a committed offset. The caller holds mu.
func (o *offsets) putCommitted(k offsetKey, queue int32, offset int64) {
	if put(o.committed, k, queue, offset) {
		o.committedCount++
		o.updateFull()
	}
}

// commit stores the offset of a group in a queue, even if it is smaller than the last one.
func (o *offsets) commit(k offsetKey, queue int32, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dirty = true
	if o.isLight(k) {
		o.light[k.clone()] = offset
		o.updateFull()
		return
	}
	o.putCommitted(k, queue, offset)
	if o.commits++; o.commits%o.step == 0 {
		o.version.Next(o.version.StateVersion, time.Now().UnixMilli())
	}
}

// notePull stores where the next pull of a group starts.
func (o *offsets) notePull(k offsetKey, queue int32, next int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if put(o.pulled, k, queue, next) {
		o.pulledCount++
		o.updateFull()
	}
}

// query returns the pending reset of a queue, else the committed offset, else -1.
func (o *offsets) query(k offsetKey, queue int32) int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if at, ok := o.reset[k][queue]; ok {
		return at
	}
	if at, ok := o.light[k]; ok {
		return at
	}
	if at, ok := o.committed[k][queue]; ok {
		return at
	}
	return -1
}

// queryPull returns where the next pull of a queue starts. If that is unknown, it returns
// the result of query.
func (o *offsets) queryPull(k offsetKey, queue int32) int64 {
	o.mu.RLock()
	at, ok := o.pulled[k][queue]
	o.mu.RUnlock()
	if ok {
		return at
	}
	return o.query(k, queue)
}

// setReset makes the next pull of a queue start at offset.
func (o *offsets) setReset(k offsetKey, queue int32, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	put(o.reset, k, queue, offset)
	o.putCommitted(k, queue, offset)
	o.dirty = true
	o.version.Next(o.version.StateVersion, time.Now().UnixMilli())
}

// hasReset reports whether a reset waits for the next pull of a queue.
func (o *offsets) hasReset(k offsetKey, queue int32) bool {
	o.mu.RLock()
	defer o.mu.RUnlock()
	_, ok := o.reset[k][queue]
	return ok
}

// takeReset returns the pending reset of a queue and removes it.
func (o *offsets) takeReset(k offsetKey, queue int32) (int64, bool) {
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
		if len(o.reset[k]) == 0 {
			delete(o.reset, k)
		}
	}
	return at, ok
}

// ofGroup returns the committed offsets of a group by topic.
func (o *offsets) ofGroup(group string) map[string]map[int32]int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	topics := map[string]map[int32]int64{}
	for k, queues := range o.committed {
		if k.group == group {
			topics[k.topic] = maps.Clone(queues)
		}
	}
	for k, at := range o.light {
		if k.group == group {
			topics[k.topic] = map[int32]int64{0: at}
		}
	}
	return topics
}

// groupsOf returns the groups that have committed offsets of a topic.
func (o *offsets) groupsOf(topic string) []string {
	o.mu.RLock()
	defer o.mu.RUnlock()
	var groups []string
	for k := range o.committed {
		if k.topic == topic && !strings.Contains(k.group, "@") {
			groups = append(groups, k.group)
		}
	}
	return groups
}

// committedOf returns the committed offsets of a group on a topic.
func (o *offsets) committedOf(k offsetKey) map[int32]int64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if at, ok := o.light[k]; ok {
		return map[int32]int64{0: at}
	}
	return maps.Clone(o.committed[k])
}

// copyTo copies the offsets of the group from for a topic to the group to, and reports whether there were any.
func (o *offsets) copyTo(topic, from, to string) (copied bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	queues, ok := o.committed[offsetKey{topic, from}]
	if !ok {
		return false
	}
	k := offsetKey{topic, to}.clone()
	o.committedCount += len(queues) - len(o.committed[k])
	o.committed[k] = maps.Clone(queues)
	o.updateFull()
	o.dirty = true
	return true
}

// drop removes the offsets that match.
func (o *offsets) drop(match func(offsetKey) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	had := len(o.committed) + len(o.light)
	for _, table := range []map[offsetKey]map[int32]int64{o.committed, o.pulled, o.reset} {
		maps.DeleteFunc(table, func(k offsetKey, _ map[int32]int64) bool { return match(k) })
	}
	maps.DeleteFunc(o.light, func(k offsetKey, _ int64) bool { return match(k) })
	o.dirty = o.dirty || len(o.committed)+len(o.light) < had
	o.recount()
}

// dropTopic removes the offsets of a deleted topic. Online groups keep pulling from their
// old offsets. So if the topic is created again, the broker sends their next pull to its
// first message.
func (o *offsets) dropTopic(name string, online []string) {
	o.mu.RLock()
	begin := map[offsetKey]map[int32]int64{}
	for _, group := range online {
		k := offsetKey{name, group}
		for queue, next := range o.pulled[k] {
			if next > 0 {
				put(begin, k, queue, 0)
			}
		}
	}
	o.mu.RUnlock()
	o.drop(func(k offsetKey) bool { return k.topic == name })
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.reset) < maxOffsetPairs { // no other table counts these entries
		maps.Copy(o.reset, begin)
	}
}

// restart sets the offsets in a queue that begins at offset 0 again: at their old ones, groups would
// miss its first messages. Online groups keep pulling from them, as in dropTopic.
func (o *offsets) restart(topic string, queue int32, online []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for k, at := range o.committed {
		if k.topic != topic || at[queue] <= 0 {
			continue
		}
		at[queue], o.dirty = 0, true
		if slices.Contains(online, k.group) {
			put(o.reset, k, queue, 0)
		}
	}
	for k := range o.light {
		if k.topic == topic {
			o.light[k], o.dirty = 0, true
		}
	}
}

// file returns the committed offsets in the form of the file. Some may be newer than the version.
func (o *offsets) file() protocol.ConsumerOffsetTable {
	version := o.dataVersion()
	f := protocol.ConsumerOffsetTable{DataVersion: &version, OffsetTable: map[string]map[int32]int64{}}
	for k, queues := range task.RangeLocked(o.mu.RLocker(), o.committed) {
		f.OffsetTable[k.String()] = maps.Clone(queues)
	}
	f.LmqOffsetTable = o.lightTable()
	return f
}

// save writes the file if anything has changed since the last time.
func (o *offsets) save() error {
	o.saving.Lock()
	defer o.saving.Unlock()
	return jsonfile.SaveIfDirty(&o.mu, &o.dirty, func() error {
		f := o.file()
		if err := o.before(); err != nil {
			return err
		}
		return jsonfile.Save(o.fs, o.path, &f)
	})
}

// load reads the file. If the broker had no light message queues before, the offsets are in
// the other file.
func (o *offsets) load() error {
	found, err := o.loadFrom(o.path)
	if err == nil && !found && o.light != nil {
		_, err = o.loadFrom(filepath.Join(filepath.Dir(o.path), offsetFile))
	}
	return err
}

func (o *offsets) loadFrom(path string) (found bool, err error) {
	err = jsonfile.Load(o.fs, path, func(f *protocol.ConsumerOffsetTable) {
		o.mu.Lock()
		defer o.mu.Unlock()
		found = true
		for name, queues := range f.OffsetTable {
			if k, ok := parseOffsetKey(name); ok && queues != nil {
				o.committed[k] = queues
			}
		}
		o.takeLight(f.LmqOffsetTable)
		o.recount()
		if f.DataVersion != nil {
			o.version = *f.DataVersion
		}
	})
	return found, err
}
