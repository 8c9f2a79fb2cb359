package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

// copied is a table that slaves copy from their master.
type copied struct {
	what string
	code protocol.RequestCode
	take func(body []byte) error
}

// copySettings copies the tables with settings, which a slave may use as soon as it has them. Topics
// in known and queues of topics in stored are deleted if the other broker does not have the topic.
func (u *upstream) copySettings(ctx context.Context, addr string, stored []string, known map[string]bool) error {
	topics := longTable[protocol.TopicConfigTable]{
		pages: topicPages, code: protocol.CodeGetAllTopicConfig, known: u.topics.isVersion,
		len:  func(f *protocol.TopicConfigTable) int { return len(f.TopicConfigTable) },
		take: func(f *protocol.TopicConfigTable) { u.takeTopics(f, known) },
	}
	groups := longTable[protocol.SubscriptionGroupTable]{
		pages: groupPages, code: protocol.CodeGetAllSubscriptionGroupConfig, known: u.groups.isVersion,
		len:  func(f *protocol.SubscriptionGroupTable) int { return len(f.SubscriptionGroupTable) },
		take: u.groups.takeOver,
	}
	noTopics := topics.copy(ctx, u.client, addr)
	if noTopics == nil {
		u.dropForgotten(stored)
	}
	noGroups := groups.copy(ctx, u.client, addr)
	var modes protocol.MessageRequestModeTable
	noModes := u.client.ask(ctx, addr, protocol.CodeGetAllMessageRequestMode, nil, &modes)
	if noModes == nil {
		u.modes.takeOver(&modes)
	}
	return errors.Join(named("topics", noTopics), named("groups", noGroups), named("request modes", noModes))
}

// copiedProgress returns the tables with offsets. A slave must have the messages before them.
func (u *upstream) copiedProgress() []copied {
	all := []copied{
		{"consumer offsets", protocol.CodeGetAllConsumerOffset, takeJSON(u.offsets.follow)},
		{"delay offsets", protocol.CodeGetAllDelayOffset, takeJSON(u.schedule.takeOver)},
	}
	if u.timer != nil {
		all = append(all, copied{"timer metrics", protocol.CodeGetTimerMetrics, u.timer.Metrics().Replace},
			copied{"timer checkpoint", protocol.CodeGetTimerCheckPoint, u.takeTimer})
	}
	return all
}

func takeJSON[T any](take func(*T)) func([]byte) error {
	return func(body []byte) error {
		var table T
		if err := protocol.Unmarshal(body, &table); err != nil {
			return err
		}
		take(&table)
		return nil
	}
}

func (t *topics) isVersion(v versions) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return v.Data == t.version && (v.Mapping == nil || *v.Mapping == t.mappings.version)
}

func (g *groups) isVersion(v versions) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return v.Data == g.version
}

// copyTables copies the master's tables again and again, until stop is closed. It does so only
// while the slave copies the master's log. A master that has lost its store has empty tables, and
// with them the slave would delete the queues and offsets of the messages that only it still has.
// It also does not while it acts as master: the offsets of the consumers are here then, and those of
// a master that only the name servers have lost are old.
func (u *upstream) copyTables(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()
	complaint := ""
	for {
		pause := time.Duration(u.config().SlaveSyncInterval) * time.Millisecond
		addr := u.leader.address()
		if addr == "" || u.acts() || !u.ha.Status().Client.Activated {
			pause = seekFirst
		} else if err := u.copyFrom(ctx, addr); err == nil {
			complaint = ""
		} else if ctx.Err() == nil {
			pause = min(pause, seekMost)
			if err.Error() != complaint {
				complaint = err.Error()
				u.log.Warn("not all of the master's tables could be copied", "err", err)
			}
		}
		select {
		case <-stop:
			return
		case <-time.After(pause):
		}
	}
}

// copyFrom copies each table once. Before it uses offsets, it waits until the slave has the
// messages before them. Otherwise, if the log lost these messages in a failover, consumers
// would skip the new messages in their place.
func (u *upstream) copyFrom(ctx context.Context, addr string) error {
	var errs []error
	progress := u.copiedProgress()
	bodies := make([][]byte, len(progress))
	for i, c := range progress {
		resp, err := u.client.call(ctx, addr, &protocol.Command{Code: c.code})
		errs = append(errs, named(c.what, err))
		if err == nil {
			bodies[i] = resp.Body
		}
	}
	// The settings are asked for after the offsets, so that there are none of unknown topics. What
	// this broker has is read before that: it may hear meanwhile of topics that are newer than the answer.
	errs = append(errs, u.copySettings(ctx, addr, u.store.Topics(), u.topics.names()))
	if err := u.awaitLog(ctx, addr); err != nil || u.acts() {
		return errors.Join(append(errs, err)...)
	}
	for i, c := range progress {
		if bodies[i] != nil {
			errs = append(errs, named(c.what, c.take(bodies[i])))
		}
	}
	return errors.Join(errs...)
}

func named(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// logPatience is how long a slave that is behind waits for the log before it asks the master again.
const logPatience = 5 * time.Second

// awaitLog waits until the slave has everything that is now in the master's log.
func (u *upstream) awaitLog(ctx context.Context, addr string) error {
	var master protocol.HARuntimeInfo
	if err := u.client.ask(ctx, addr, protocol.CodeGetBrokerHAStatus, nil, &master); err != nil {
		return err
	}
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(logPatience); u.store.MaxPhysical() < master.MasterCommitLogMaxOffset; {
		if time.Now().After(end) {
			return errors.New("the log is behind the master's; offsets are copied later")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
	return nil
}

func (u *upstream) takeTimer(body []byte) error {
	c, err := timer.ParseCheckpoint(body)
	if err != nil {
		return err
	}
	return u.timer.SyncCheckpoint(c)
}

// takeTopics replaces the topics by the master's. It deletes the queues of topics in known that the
// master no longer has, and makes anew queues of the wrong kind.
func (u *upstream) takeTopics(f *protocol.TopicConfigTable, known map[string]bool) {
	gone, turned := u.topics.takeOver(f, known)
	u.topics.followMappings(f)
	for _, name := range gone {
		if err := u.store.DeleteTopic(name); err != nil {
			u.log.Error("queues of a deleted topic cannot be deleted", "topic", name, "err", err)
		}
	}
	for _, name := range turned {
		if err := u.store.RebuildQueues(name); err != nil {
			u.log.Error("queues of the wrong kind cannot be made anew", "topic", name, "err", err)
		}
	}
}

// dropForgotten deletes the queues of topics that the master does not have. The slave has just
// taken over its table. A slave gets queues of a deleted topic again when it starts after a crash
// or a pause, and dispatches the old messages in its log.
func (u *upstream) dropForgotten(stored []string) {
	for _, name := range stored {
		if u.topics.get(name) != nil || u.topics.isSystem(name) || strings.HasPrefix(name, protocol.PrefixLMQ) {
			continue
		}
		if err := u.store.DeleteTopic(name); err != nil {
			u.log.Error("queues of a topic that the master does not have cannot be deleted", "topic", name, "err", err)
		}
	}
}

// takeOver replaces the table by the master's. gone are the topics in known that the master
// no longer has; known was read before the master was asked. turned are the topics whose
// queues have another kind than this broker thought.
func (t *topics) takeOver(f *protocol.TopicConfigTable, known map[string]bool) (gone, turned []string) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	if t.version == f.DataVersion || len(f.TopicConfigTable) == 0 {
		t.mu.Unlock()
		return nil, nil
	}
	for name := range t.table {
		if _, has := f.TopicConfigTable[name]; !has && known[name] && !t.system[name] {
			gone = append(gone, name)
			delete(t.table, name)
		}
	}
	t.missed = slices.DeleteFunc(t.missed, func(name string) bool { _, has := f.TopicConfigTable[name]; return has })
	for name, c := range f.TopicConfigTable {
		old := t.table[name]
		c.TopicName = name
		if t.place(c).batchCQ != (old != nil && old.batchCQ) {
			turned = append(turned, name)
		}
	}
	t.version = f.DataVersion
	t.mu.Unlock()
	t.lost.Store(false)
	t.save()
	return gone, turned
}

// enter sets the version of the table to the epoch of a new master.
func (t *topics) enter(epoch int64) {
	t.changing.Lock()
	defer t.changing.Unlock()
	t.mu.Lock()
	t.version.Next(epoch, time.Now().UnixMilli())
	t.mu.Unlock()
	t.save()
}

// takeOver replaces the table by the master's.
func (g *groups) takeOver(f *protocol.SubscriptionGroupTable) {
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
	g.table, g.version, g.forbidden = table, f.DataVersion, map[string]map[string]int32{}
	maps.Copy(g.forbidden, f.ForbiddenTable)
	g.mu.Unlock()
	g.save()
}

// takeOver replaces the table by the master's.
func (m *requestModes) takeOver(f *protocol.MessageRequestModeTable) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f.MessageRequestModeMap == nil || maps.EqualFunc(m.table, f.MessageRequestModeMap, maps.Equal) {
		return
	}
	m.table = f.MessageRequestModeMap
	if err := m.save(); err != nil {
		m.failed("request modes", err)
	}
}

// follow replaces the table by the master's. It does not keep other offsets: they belong to deleted
// topics or groups, and would skip messages if a new one got the same name.
func (o *offsets) follow(f *protocol.ConsumerOffsetTable) {
	if f.OffsetTable != nil {
		o.drop(func(k offsetKey) bool {
			_, has := f.OffsetTable[k.String()]
			_, light := f.LmqOffsetTable[k.String()]
			return !has && !light
		})
	}
	o.takeOver(f)
}

// takeOver adds another broker's offsets, and keeps those that the other broker does not have.
func (o *offsets) takeOver(f *protocol.ConsumerOffsetTable) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, queues := range f.OffsetTable {
		k, ok := parseOffsetKey(name)
		if !ok || queues == nil || maps.Equal(o.committed[k], queues) {
			continue
		}
		o.committed[k], o.dirty = queues, true
	}
	o.takeLight(f.LmqOffsetTable)
	o.recount()
	if f.DataVersion != nil && *f.DataVersion != o.version {
		o.version, o.dirty = *f.DataVersion, true
	}
}

// takeOver sets the offsets of the delay levels to the master's.
func (s *schedule) takeOver(f *protocol.DelayOffsetTable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, at := range f.OffsetTable {
		if n >= 1 && int(n) <= len(s.levels) && s.levels[n-1].next.Swap(at) != at {
			s.dirty = true
		}
	}
	if f.DataVersion != nil {
		s.version = *f.DataVersion
	}
}

// takeTimerBack is for a new master: if a slave's timer is ahead, this broker's timer
// continues from there.
func (u *upstream) takeTimerBack(body []byte) error {
	c, err := timer.ParseCheckpoint(body)
	if err != nil || c.LastReadTimeMs <= u.timer.Progress().LastReadTimeMs {
		return err
	}
	return u.timer.SyncCheckpoint(c)
}

func (o *offsets) dataVersion() protocol.DataVersion {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.version
}

// advance moves the delay levels forward to the offsets of a broker that has delivered in
// this one's place.
func (s *schedule) advance(f *protocol.DelayOffsetTable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, at := range f.OffsetTable {
		if n >= 1 && int(n) <= len(s.levels) && s.levels[n-1].next.Load() < at {
			s.levels[n-1].next.Store(at)
			s.dirty = true
		}
	}
}
