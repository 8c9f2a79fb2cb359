package meta

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/filter"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

const (
	consumerFilterFile = "consumerFilter.json"

	// FilterSaveInterval is how often the filters are persisted, as in Java.
	FilterSaveInterval = 10 * time.Second
	deadSinceLoad      = 30 * time.Second // a loaded filter counts as having died this long before the load
)

// FilterData is a group's filter for a topic: its entry in the file, and its compiled expression, which is nil if the expression
// does not compile. A FilterData is immutable.
type FilterData struct {
	protocol.ConsumerFilterData
	Compiled *filter.Filter
}

// FilterSize estimates the bytes of a filter in memory. Most of them are its compiled expression.
func FilterSize(topic, group, expression string) int {
	return 768 + 2*(len(topic)+len(group)) + 16*len(expression)
}

// size estimates the memory of an entry of the table, which may be nil. It counts the filter twice, because a save needs the same
// amount again.
func (d *FilterData) size() int {
	if d == nil {
		return 0
	}
	return 2 * FilterSize(d.Topic, d.ConsumerGroup, d.Expression)
}

// groupFilters holds the filters of a topic by group. The map is never modified, only replaced.
type groupFilters map[string]*FilterData

// Filters holds the SQL92 filters that consumer groups register with their heartbeats.
//
// When a group leaves, its filters stay, marked as dead, so that dispatch still computes their bits. Save
// removes them after filterDataCleanTimeSpan. Pulls and dispatch only read the table.
type Filters struct {
	Memory budget.Table

	fs        vfs.FS
	path      string
	log       *slog.Logger
	now       func() time.Time
	retention func() time.Duration // how long dead filters are kept
	bloom     filter.Bloom

	changes sync.Mutex // held while topics is changed
	mu      sync.RWMutex
	topics  map[string]groupFilters
	dirty   bool
}

func newConsumerFilters(fs vfs.FS, cfg func() *config.Config, log *slog.Logger) (*Filters, error) {
	c := cfg()
	bloom, err := c.Bloom()
	if err != nil {
		return nil, err
	}

	return &Filters{
		fs:        fs,
		path:      filepath.Join(c.ConfigDir(), consumerFilterFile),
		log:       log,
		now:       time.Now,
		bloom:     bloom,
		retention: func() time.Duration { return time.Duration(cfg().FilterDataCleanTimeSpan) * time.Millisecond },
		topics:    map[string]groupFilters{},
		dirty:     true,
	}, nil
}

// CompileFilter compiles an expression of the type kind, as Java's FilterFactory does.
func CompileFilter(kind, expression string) (*filter.Filter, error) {
	if kind != protocol.ExpressionSQL92 {
		return nil, fmt.Errorf("there is no filter of type %q, want %s or %s", kind, protocol.ExpressionTag, protocol.ExpressionSQL92)
	}
	return filter.Compile(expression)
}

// Get returns the filter of a group for a topic, nil if there is none.
func (t *Filters) Get(topic, group string) *FilterData {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.topics[topic][group]
}

// ofTopic returns the filters for a topic.
func (t *Filters) ofTopic(topic string) groupFilters {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.topics[topic]
}

// set replaces a filter, or removes it if d is nil. A new filter gets its BornTime under the lock, so every message that was
// dispatched without the filter is older than BornTime. No pull therefore trusts a bit that was never computed.
func (t *Filters) set(topic, group string, d *FilterData) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if d != nil && d.BornTime == 0 {
		d.BornTime = t.now().UnixMilli()
	}

	groups := maps.Clone(t.topics[topic])
	if groups == nil {
		groups = groupFilters{}
	}

	t.Memory.Add(d.size() - groups[group].size())
	groups[group] = d
	if d == nil {
		delete(groups, group)
	}

	t.topics[topic] = groups
	if len(groups) == 0 {
		delete(t.topics, topic)
	}

	t.dirty = true
}

// Register stores the filters of a group's subscriptions, and marks its filters for other topics as dead. It
// returns budget.ErrTablesFull if there was no room for a filter.
func (t *Filters) Register(group string, subs []protocol.SubscriptionData) (err error) {
	t.changes.Lock()
	defer t.changes.Unlock()

	for i := range subs {
		if s := &subs[i]; !IsTagType(s.ExpressionType) && s.SubString != "" {
			if t.fits(group, s) {
				t.registerOne(group, s)
			} else {
				err = budget.ErrTablesFull
			}
		}
	}

	t.markDead(group, func(topic string) bool {
		return !slices.ContainsFunc(subs, func(s protocol.SubscriptionData) bool { return s.Topic == topic })
	})
	return err
}

// fits reports whether the table has room for the filter of a subscription.
func (t *Filters) fits(group string, s *protocol.SubscriptionData) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	growth := 2*FilterSize(s.Topic, group, s.SubString) - t.topics[s.Topic][group].size()
	return t.Memory.Admit(growth) == nil
}

// registerOne stores the filter of a subscription, unless the stored filter has a newer version. An expression that does not
// compile removes the old filter, and the next pull gets an error.
func (t *Filters) registerOne(group string, s *protocol.SubscriptionData) {
	old := t.Get(s.Topic, group)
	switch {
	case old == nil:
	case s.SubVersion < old.ClientVersion:
		return
	case s.SubVersion == old.ClientVersion:
		if old.Dead {
			t.set(s.Topic, group, old.revived(s.SubVersion))
		}
		return
	case old.Expression == s.SubString && old.ExpressionType == s.ExpressionType:
		t.set(s.Topic, group, old.revived(s.SubVersion))
		return
	}

	compiled, err := CompileFilter(s.ExpressionType, s.SubString)
	if err != nil {
		t.log.Warn("consumer group has an invalid filter", "group", group, "topic", s.Topic, "filter", s.SubString, "err", err)
		if old != nil {
			t.set(s.Topic, group, nil)
		}
		return
	}

	t.set(s.Topic, group, &FilterData{Compiled: compiled, ConsumerFilterData: protocol.ConsumerFilterData{
		Topic:           s.Topic,
		ConsumerGroup:   group,
		Expression:      s.SubString,
		ExpressionType:  s.ExpressionType,
		ClientVersion:   s.SubVersion,
		BloomFilterData: &protocol.BloomFilterData{BitNum: t.bloom.Bits, BitPos: t.bloom.Of(group + "#" + s.Topic)},
	}})
}

func (d *FilterData) revived(version int64) *FilterData {
	again := *d
	again.ClientVersion = version
	again.Dead = false
	again.DeadTime = 0
	return &again
}

// Unregister marks all filters of a group as dead, after its last member has left.
func (t *Filters) Unregister(group string) {
	t.changes.Lock()
	defer t.changes.Unlock()
	t.markDead(group, func(string) bool { return true })
}

// markDead marks filters of a group as dead. The caller holds changes.
func (t *Filters) markDead(group string, which func(topic string) bool) {
	t.mu.RLock()
	var dead []FilterData
	for topic, groups := range t.topics {
		if d := groups[group]; d != nil && !d.Dead && which(topic) {
			dead = append(dead, *d)
		}
	}
	t.mu.RUnlock()

	for _, d := range dead {
		d.Dead, d.DeadTime = true, t.now().UnixMilli()
		t.set(d.Topic, group, &d)
	}
}

// BitMap returns the bits of the groups whose filter accepts a message, or nil for a topic without filters.
func (t *Filters) BitMap(topic, properties string) []byte {
	groups := t.ofTopic(topic)
	if len(groups) == 0 {
		return nil
	}

	bits := make([]byte, t.bloom.Bits/8)
	for _, d := range groups {
		if d.Compiled != nil && d.Compiled.Match(properties) {
			t.bloom.Set(bits, d.BloomFilterData.BitPos)
		}
	}

	return bits
}

// removeExpired removes filters that have been dead for too long.
func (t *Filters) removeExpired() {
	t.changes.Lock()
	defer t.changes.Unlock()

	limit := t.now().Add(-t.retention()).UnixMilli()

	t.mu.RLock()
	var old []*FilterData
	for _, groups := range t.topics {
		for _, d := range groups {
			if d.Dead && d.DeadTime <= limit {
				old = append(old, d)
			}
		}
	}
	t.mu.RUnlock()

	for _, d := range old {
		t.set(d.Topic, d.ConsumerGroup, nil)
	}
}

// Save writes the file if something changed.
func (t *Filters) Save() error {
	t.removeExpired()
	return jsonfile.SaveIfDirty(&t.mu, &t.dirty, func() error { return jsonfile.Save(t.fs, t.path, t.snapshot()) })
}

// snapshot returns the content of the file.
func (t *Filters) snapshot() *protocol.ConsumerFilterTable {
	t.mu.RLock()
	defer t.mu.RUnlock()

	f := &protocol.ConsumerFilterTable{FilterDataByTopic: map[string]*protocol.ConsumerFilterTopic{}}
	for topic, groups := range t.topics {
		data := map[string]*protocol.ConsumerFilterData{}
		for group, d := range groups {
			data[group] = &d.ConsumerFilterData
		}
		f.FilterDataByTopic[topic] = &protocol.ConsumerFilterTopic{Topic: topic, GroupFilterData: data}
	}

	return f
}

// load reads the file, unless the bitmap layout has changed. Its filters are dead until their groups return.
func (t *Filters) load() error {
	return jsonfile.Load(t.fs, t.log, t.path, t.restoreTable)
}

// restoreTable replaces the filters with those of the file, unless one of them has another bitmap layout.
func (t *Filters) restoreTable(file *protocol.ConsumerFilterTable) {
	topics := map[string]groupFilters{}
	size := 0
	for topic, groups := range file.FilterDataByTopic {
		if groups == nil {
			continue
		}

		for group, d := range groups.GroupFilterData {
			if d == nil {
				continue
			}

			if b := d.BloomFilterData; b == nil || !t.bloom.Valid(b.BitNum, b.BitPos) {
				t.log.Info("the layout of the filter bitmaps has changed: all filters in the file are ignored",
					"path", t.path, "bits", t.bloom.Bits)
				return
			}

			if topics[topic] == nil {
				topics[topic] = groupFilters{}
			}

			d.Topic = topic
			d.ConsumerGroup = group
			topics[topic][group] = t.restore(d)
			size += topics[topic][group].size()
		}
	}

	t.topics = topics
	t.Memory.Set(size)
}

func (t *Filters) restore(d *protocol.ConsumerFilterData) *FilterData {
	if d.DeadTime == 0 {
		d.DeadTime = max(t.now().Add(-deadSinceLoad).UnixMilli(), d.BornTime)
	}

	d.Dead = d.DeadTime >= d.BornTime
	compiled, err := CompileFilter(d.ExpressionType, d.Expression)
	if err != nil {
		t.log.Error("a filter in the file is invalid",
			"path", t.path, "group", d.ConsumerGroup, "topic", d.Topic, "filter", d.Expression, "err", err)
	}

	return &FilterData{*d, compiled}
}
