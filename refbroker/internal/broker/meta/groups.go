package meta

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Groups is the table of subscription groups, with its file subscriptionGroup.json. A group's config is
// immutable: a change replaces it.
type Groups struct {
	Memory budget.Table

	fs   vfs.FS
	path string
	cfg  func() *config.Config
	log  *slog.Logger

	changing task.Batcher[func() bool] // held during a change, until the file is written

	mu        sync.RWMutex
	table     map[string]*protocol.SubscriptionGroupConfig
	forbidden map[string]map[string]int32 // group → topic → bits
	version   protocol.DataVersion
}

// forbidRead is the bit of forbidden that stops a group from reading a topic.
const forbidRead int32 = 1 << 0

func newGroups(fs vfs.FS, cfg func() *config.Config, log *slog.Logger) *Groups {
	g := &Groups{
		fs:        fs,
		path:      filepath.Join(cfg().ConfigDir(), "subscriptionGroup.json"),
		cfg:       cfg,
		log:       log,
		table:     map[string]*protocol.SubscriptionGroupConfig{},
		forbidden: map[string]map[string]int32{},
		version:   protocol.DataVersion{Timestamp: time.Now().UnixMilli()},
	}

	for _, name := range DefaultGroups {
		g.table[name] = new(protocol.NewSubscriptionGroupConfig(name))
	}

	return g
}

// Get returns a group, nil if there is none.
func (g *Groups) Get(name string) *protocol.SubscriptionGroupConfig {
	g.mu.RLock()
	found := g.table[name]
	g.mu.RUnlock()
	if found == nil {
		return LMQGroup(name, g.cfg())
	}
	return found
}

// GetOrCreate returns a group, and creates it if the config and the limits allow that. Otherwise it returns
// nil; see MissingRemark.
func (g *Groups) GetOrCreate(name string) *protocol.SubscriptionGroupConfig {
	if c := g.Get(name); c != nil {
		return c
	}
	if !g.mayCreate(name) || g.LimitError(name) != nil {
		return nil
	}

	var result *protocol.SubscriptionGroupConfig
	g.change(func() bool {
		result = g.table[name]
		if result != nil {
			return false
		}
		c := protocol.NewSubscriptionGroupConfig(strings.Clone(name))
		result = &c
		g.table[c.GroupName] = result
		return true
	})
	return result
}

// mayCreate reports whether the settings and the name allow creating a group automatically.
func (g *Groups) mayCreate(name string) bool {
	isValidName := name != "" && len(name) <= protocol.MaxGroupName && !protocol.HasIllegalRune(name)
	return isValidName && (g.cfg().AutoCreateSubscription || IsSystemGroup(name))
}

// change calls f, which changes the table. If f reports a change, the table gets a new version and is saved.
func (g *Groups) change(f func() bool) {
	all := g.changing.Join(f)
	defer g.changing.Unlock()

	changed := false

	g.mu.Lock()
	for _, f := range all {
		changed = f() || changed
	}
	if changed {
		g.version.Next(g.version.StateVersion, time.Now().UnixMilli())
	}
	g.mu.Unlock()

	if changed {
		g.save()
	}
}

func (g *Groups) save() {
	g.measure()
	table := g.Snapshot()
	LogUnsaved(g.log, "subscription groups", jsonfile.Save(g.fs, g.path, &table))
}

// Update creates or replaces groups.
func (g *Groups) Update(all ...protocol.SubscriptionGroupConfig) {
	g.change(func() (changed bool) {
		for _, c := range all {
			if LMQGroup(c.GroupName, g.cfg()) == nil {
				g.table[c.GroupName] = &c
				changed = true
			}
		}
		return changed
	})
}

// Remove deletes a group and reports whether it was there.
func (g *Groups) Remove(name string) (removed bool) {
	g.change(func() bool {
		removed = g.table[name] != nil
		delete(g.table, name)
		delete(g.forbidden, name)
		return removed
	})
	return removed
}

// MayRead reports whether a group may read a topic.
func (g *Groups) MayRead(group, topic string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.forbidden[group][topic]&forbidRead == 0
}

// SetReadable sets whether a group may read a topic.
func (g *Groups) SetReadable(group, topic string, readable bool) {
	g.change(func() bool {
		bits := g.forbidden[group]
		if bits == nil {
			bits = map[string]int32{}
			g.forbidden[group] = bits
		}

		if readable {
			bits[topic] &^= forbidRead
		} else {
			bits[topic] |= forbidRead
		}

		if bits[topic] == 0 {
			delete(bits, topic)
		}
		if len(bits) == 0 {
			delete(g.forbidden, group)
		}
		return true
	})
}

// Names returns the names of all groups.
func (g *Groups) Names() []string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.Collect(maps.Keys(g.table))
}

// Snapshot returns the table in the form of the file and of admin requests.
func (g *Groups) Snapshot() protocol.SubscriptionGroupTable {
	g.mu.RLock()
	defer g.mu.RUnlock()

	f := protocol.SubscriptionGroupTable{
		DataVersion:            g.version,
		ForbiddenTable:         map[string]map[string]int32{},
		SubscriptionGroupTable: make(map[string]protocol.SubscriptionGroupConfig, len(g.table)),
	}

	for name, c := range g.table {
		f.SubscriptionGroupTable[name] = *c
	}

	for group, bits := range g.forbidden {
		f.ForbiddenTable[group] = maps.Clone(bits)
	}

	return f
}

func (g *Groups) load() error {
	defer g.measure()

	return jsonfile.Load(g.fs, g.log, g.path, func(f *protocol.SubscriptionGroupTable) {
		g.mu.Lock()
		defer g.mu.Unlock()

		for name, c := range f.SubscriptionGroupTable {
			c.GroupName = name
			g.table[name] = &c
		}

		if f.ForbiddenTable != nil {
			g.forbidden = f.ForbiddenTable
		}

		g.version = f.DataVersion
	})
}

// groupSize estimates the memory of a group.
func groupSize(c *protocol.SubscriptionGroupConfig) int {
	size := len(c.GroupName) + len(c.Attributes[AttributePriorityFactor])
	if p := c.GroupRetryPolicy.CustomizedRetryPolicy; p != nil {
		size += 8 * len(p.Next)
	}
	for _, s := range c.SubscriptionDataSet {
		size += config.EntryCost + len(s.Topic) + len(s.ExpressionType) + len(s.Expression)
	}
	return groupCost + config.SavedCost*size
}

// HasVersion reports whether the table has the version v.Data.
func (g *Groups) HasVersion(v Versions) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return v.Data == g.version
}

// SyncFromMaster replaces the table by the master's.
func (g *Groups) SyncFromMaster(f *protocol.SubscriptionGroupTable) {
	g.changing.Lock()
	defer g.changing.Unlock()

	g.mu.Lock()
	if g.version == f.DataVersion || len(f.SubscriptionGroupTable) == 0 {
		g.mu.Unlock()
		return
	}

	table := make(map[string]*protocol.SubscriptionGroupConfig, len(f.SubscriptionGroupTable))
	for name, c := range f.SubscriptionGroupTable {
		c.GroupName = name
		table[name] = &c
	}

	g.table = table
	g.version = f.DataVersion
	g.forbidden = map[string]map[string]int32{}
	maps.Copy(g.forbidden, f.ForbiddenTable)
	g.mu.Unlock()

	g.save()
}

// AttributePriorityFactor is the attribute of a group that PriorityFactor reads.
const AttributePriorityFactor = "priority.factor"

// PriorityFactor returns the percentage of a group's pops from a priority topic that go by priority.
func PriorityFactor(g *protocol.SubscriptionGroupConfig) int {
	if text, ok := g.Attributes[AttributePriorityFactor]; ok {
		if n, err := strconv.Atoi(text); err == nil {
			return n
		}
	}
	return 100
}
