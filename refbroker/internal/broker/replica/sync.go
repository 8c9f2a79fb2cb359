package replica

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
)

// progressTable is a table of offsets that slaves copy from their master.
type progressTable struct {
	name   string
	code   protocol.RequestCode
	apply  func(body []byte) error
	rewind func(body []byte) error // see rewindProgress; nil for statistics
}

// configTables are the tables that do not depend on the log. Each is nil if it has not changed, or could not be fetched.
type configTables struct {
	topics    *protocol.TopicConfigTable
	groups    *protocol.SubscriptionGroupTable
	modes     *protocol.MessageRequestModeTable
	hasTopics bool // the other broker has responded to the request for topics

	// The local topics are listed before the requests, because dispatch may add topics that are newer than the response.
	stored []string        // local topics that have queues
	known  map[string]bool // local topics that have configs
}

// fetchConfigs fills t with another broker's topics, groups and request modes.
func (s *slaveSync) fetchConfigs(ctx context.Context, addr string, t *configTables) error {
	topics := pagedTable[protocol.TopicConfigTable]{
		code:       protocol.CodeGetAllTopicConfig,
		hasVersion: s.Topics.HasVersion,
		len:        func(f *protocol.TopicConfigTable) int { return len(f.TopicConfigTable) },
		apply:      func(f *protocol.TopicConfigTable) { t.topics = f },
	}

	groups := pagedTable[protocol.SubscriptionGroupTable]{
		code:       protocol.CodeGetAllSubscriptionGroupConfig,
		hasVersion: s.Groups.HasVersion,
		len:        func(f *protocol.SubscriptionGroupTable) int { return len(f.SubscriptionGroupTable) },
		apply:      func(f *protocol.SubscriptionGroupTable) { t.groups = f },
	}

	noTopics := topics.sync(ctx, s.Client, addr)
	t.hasTopics = noTopics == nil
	noGroups := groups.sync(ctx, s.Client, addr)
	var modes protocol.MessageRequestModeTable
	noModes := s.Client.Query(ctx, addr, protocol.CodeGetAllMessageRequestMode, nil, &modes)
	if noModes == nil {
		t.modes = &modes
	}

	return errors.Join(wrapError("topics", noTopics), wrapError("groups", noGroups), wrapError("request modes", noModes))
}

// applyConfigs replaces the local tables. It deletes the topics in t.known, and the queues of the topics in t.stored,
// that the other broker lacks.
func (s *slaveSync) applyConfigs(t *configTables) {
	if !t.hasTopics { // the other broker may have lost all of its tables
		return
	}
	if t.topics != nil {
		s.applyTopics(t.topics, t.known)
	}

	s.deleteOrphanQueues(t.stored)
	if t.groups != nil {
		s.Groups.SyncFromMaster(t.groups)
	}
	if t.modes != nil {
		s.Modes.SyncFromMaster(t.modes)
	}
}

// progressTables returns the tables with offsets. A slave may apply these offsets only after it has the messages that precede
// them.
func (s *slaveSync) progressTables() []progressTable {
	all := []progressTable{
		{"consumer offsets", protocol.CodeGetAllConsumerOffset, applyJSON(s.Offsets.SyncFromMaster), withJSON(s.rewindOffsets)},
		{"delay offsets", protocol.CodeGetAllDelayOffset, applyJSON(s.Delay.SyncFromMaster), withJSON(s.rewindDelayOffsets)},
	}
	if s.Timer != nil {
		all = append(all, progressTable{"timer metrics", protocol.CodeGetTimerMetrics, s.Timer.Metrics().Replace, nil},
			progressTable{
				"timer checkpoint", protocol.CodeGetTimerCheckPoint, withCheckpoint(s.Timer.SyncCheckpoint), withCheckpoint(s.Timer.Rewind),
			})
	}

	return all
}

func applyJSON[T any](apply func(*T)) func([]byte) error {
	return withJSON(func(table *T) error {
		apply(table)
		return nil
	})
}

func withJSON[T any](apply func(*T) error) func([]byte) error {
	return func(body []byte) error {
		var table T
		if err := protocol.Unmarshal(body, &table); err != nil {
			return err
		}
		return apply(&table)
	}
}

func withCheckpoint(apply func(timer.Checkpoint) error) func([]byte) error {
	return func(body []byte) error {
		c, err := timer.ParseCheckpoint(body)
		if err != nil {
			return err
		}
		return apply(c)
	}
}

// syncLoop copies the master's tables periodically, until stop is closed. It does so only while the log is being replicated: a
// master that has lost its store has empty tables, which would delete the queues and offsets of messages that only this slave
// still has. It also pauses while acting as master, because the current offsets are then on this slave.
func (s *slaveSync) syncLoop(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()

	lastError := ""
	for {
		pause := protocol.Millis(s.Config.Get().SlaveSyncInterval)
		addr := s.Role.Master().VerifiedAddr()
		if addr == "" || s.Role.ActingMaster() || !s.ha.Status().Client.Activated {
			pause = minConnectDelay
		} else if err := s.syncFrom(ctx, addr); err == nil {
			lastError = ""
		} else if ctx.Err() == nil {
			pause = min(pause, maxConnectDelay)
			if err.Error() != lastError {
				lastError = err.Error()
				s.Log.Warn("not all of the master's tables could be copied", "err", err)
			}
		}

		if !task.Sleep(stop, pause) {
			return
		}
	}
}

// syncFrom copies each table once. It applies offsets only after the log has caught up with them. Otherwise a failover could lose
// messages that the offsets have already passed, and consumers would skip the new messages at the same offsets.
func (s *slaveSync) syncFrom(ctx context.Context, addr string) error {
	var errs []error
	progress := s.progressTables()
	bodies := make([][]byte, len(progress))
	for i, c := range progress {
		resp, err := s.Client.Call(ctx, addr, &protocol.Command{Code: c.code})
		errs = append(errs, wrapError(c.name, err))
		if err == nil {
			bodies[i] = resp.Body
		}
	}

	// Configs are requested after offsets, so that no offset belongs to an unknown topic.
	configs := configTables{stored: s.Store.Topics(), known: s.Topics.Names()}
	errs = append(errs, s.fetchConfigs(ctx, addr, &configs))
	end, isMaster, err := s.fetchLogEnd(ctx, addr)
	if !isMaster { // the other broker may have restarted with an older table
		configs.stored = nil
		configs.known = nil
	}
	if err == nil {
		s.applyConfigs(&configs)
		err = s.awaitLog(ctx, end, isMaster)
	}
	if err != nil || s.Role.ActingMaster() {
		return errors.Join(append(errs, err)...)
	}

	s.Offsets.RequireLogFlush() // after a power loss, saved offsets must not be ahead of the log

	for i, c := range progress {
		if bodies[i] != nil {
			errs = append(errs, wrapError(c.name, c.apply(bodies[i])))
		}
	}

	return errors.Join(errs...)
}

// rewindProgress lowers the offsets that are ahead of the master's, and saves them. It runs before a truncation, because the
// truncation removes POP checkpoints, retries and deliveries that these offsets count as done. The next sync would correct the
// offsets too, but this broker may be elected before that sync, or crash before it has saved the result.
func (s *slaveSync) rewindProgress(ctx context.Context) error {
	addr := s.Role.Master().VerifiedAddr()
	if addr == "" {
		return errNoMaster
	}

	var errs []error
	for _, c := range s.progressTables() {
		if c.rewind == nil {
			continue
		}

		resp, err := s.Client.Call(ctx, addr, &protocol.Command{Code: c.code})
		if err == nil && resp.Body != nil {
			err = c.rewind(resp.Body)
		}
		if !protocol.IsResponseError(err) { // a master that does not reveal a table must not stop replication
			errs = append(errs, wrapError("rewind "+c.name, err))
		}
	}

	return errors.Join(errs...)
}

func (s *slaveSync) rewindOffsets(master *protocol.ConsumerOffsetTable) error {
	own := s.Offsets.Snapshot()
	for name, queues := range own.OffsetTable {
		lowerOffsets(queues, master.OffsetTable[name])
	}
	s.Offsets.Merge(&own)
	return s.Offsets.Save(s.Store.Flush)
}

func (s *slaveSync) rewindDelayOffsets(master *protocol.DelayOffsetTable) error {
	own := s.Delay.Snapshot()
	lowerOffsets(own.OffsetTable, master.OffsetTable)
	s.Delay.SyncFromMaster(&own)
	return s.Delay.Save()
}

// lowerOffsets removes the offsets that limits lacks, and caps the others.
func lowerOffsets(offsets, limits map[int32]int64) {
	for queue, at := range offsets {
		if limit, ok := limits[queue]; ok {
			offsets[queue] = min(at, limit)
		} else {
			delete(offsets, queue)
		}
	}
}

func wrapError(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// logCatchUpTimeout is how long a lagging slave waits for the log before it starts over.
const logCatchUpTimeout = 5 * time.Second

// fetchLogEnd returns the end of the log of a broker whose tables were just fetched. It fails if that log is shorter than the
// local log. After a power loss of the master, the replication connection seems alive for a while, and meanwhile a broker that
// has lost its store may respond at that address.
func (s *slaveSync) fetchLogEnd(ctx context.Context, addr string) (end int64, isMaster bool, err error) {
	own := s.Store.MaxPhysical()
	status, err := s.Client.Admin(addr).HAStatus(ctx)
	if err != nil {
		return 0, false, err
	}

	end = status.MasterCommitLogMaxOffset
	if c := status.HAClientRuntimeInfo; !status.Master && c != nil {
		end = c.MaxOffset
	}
	if end < own || (end == 0 && !status.Master) {
		return 0, false, errors.New("it may have lost its log; its tables are not copied")
	}

	return end, status.Master, nil
}

// awaitLog waits until the slave has another broker's log up to end.
func (s *slaveSync) awaitLog(ctx context.Context, end int64, isMaster bool) error {
	for deadline := time.Now().Add(logCatchUpTimeout); s.Store.MaxPhysical() < end; {
		if !isMaster {
			return errors.New("it is no longer the master, and its log is longer; its offsets are not copied")
		}
		if time.Now().After(deadline) || !s.ha.Status().Client.Activated { // a master that restarts may lose its last records
			return errors.New("the log is behind the master's; offsets are copied later")
		}
		if !task.Sleep(ctx.Done(), 5*time.Millisecond) {
			return ctx.Err()
		}
	}

	return nil
}

// applyTopics replaces the topics by the master's. It deletes the queues of the topics in known that the master
// no longer has, and rebuilds queues of the wrong type.
func (s *slaveSync) applyTopics(f *protocol.TopicConfigTable, known map[string]bool) {
	deleted, retyped := s.Topics.SyncFromMaster(f, known)
	s.Topics.SyncMappings(f)
	for _, name := range deleted {
		if err := s.Store.DeleteTopic(name); err != nil {
			s.Log.Error("queues of a deleted topic cannot be deleted", "topic", name, "err", err)
		}
	}
	s.rebuildQueues(retyped)
}

// rebuildQueues rebuilds the consume queues of topics whose queue type has changed.
func (s *slaveSync) rebuildQueues(retyped []string) {
	for _, name := range retyped {
		if err := s.Store.RebuildQueues(name); err != nil {
			s.Log.Error("cannot rebuild consume queues of the wrong type", "topic", name, "err", err)
		}
	}
}

// deleteOrphanQueues deletes the queues of topics that the master does not have. A slave recreates such queues when it dispatches
// old messages of a deleted topic, after a crash or a pause.
func (s *slaveSync) deleteOrphanQueues(stored []string) {
	for _, name := range stored {
		if !s.Topics.IsOrphan(name) {
			continue
		}
		if err := s.Store.DeleteTopic(name); err != nil {
			s.Log.Error("queues of a topic that the master does not have cannot be deleted", "topic", name, "err", err)
		}
	}
}

// advanceTimer moves a new master's timer forward to a slave's checkpoint, if the checkpoint is ahead.
func (s *slaveSync) advanceTimer(body []byte) error {
	c, err := timer.ParseCheckpoint(body)
	if err != nil || c.LastReadTimeMs <= s.Timer.Progress().LastReadTimeMs {
		return err
	}
	return s.Timer.SyncCheckpoint(c)
}

// pagedTable is a table that a slave copies in pages; see meta.PageSize.
type pagedTable[T any] struct {
	code       protocol.RequestCode
	hasVersion func(meta.Versions) bool // whether this broker has that version
	len        func(*T) int
	apply      func(*T)
}

// errChanged means that a table has changed since its first page was sent.
var errChanged = errors.New("changes faster than it can be copied")

// maxSyncAttempts is how often a table may change before a slave gives up copying it for a while.
const maxSyncAttempts = 5

// sync fetches another broker's table and applies it, unless this broker has that version.
func (t *pagedTable[T]) sync(ctx context.Context, c peers.Client, addr string) error {
	err := errChanged
	for n := 0; n < maxSyncAttempts && errors.Is(err, errChanged); n++ {
		err = t.fetchPages(ctx, c, addr)
	}
	return err
}

// fetchPages is one attempt of sync.
func (t *pagedTable[T]) fetchPages(ctx context.Context, c peers.Client, addr string) error {
	var table T
	var begun meta.Versions
	for have, length := 0, 0; ; {
		resp, err := c.Call(ctx, addr, t.request(have, begun))
		if err != nil {
			return err
		}

		var now meta.Versions // decoding the whole page takes ten times as long, and usually nothing has changed
		if err := protocol.Unmarshal(resp.Body, &now); err != nil {
			return err
		}

		total := t.total(resp) // 0: an old broker has sent everything
		switch {
		case have == 0 && t.hasVersion(now):
			return nil
		case have == 0:
			begun, length = now, total
		case !reflect.DeepEqual(now, begun) || total != length:
			return errChanged
		}

		if err := protocol.Unmarshal(resp.Body, &table); err != nil { // adds to the maps
			return err
		}

		before := have
		have = t.len(&table)
		if have >= total {
			t.apply(&table)
			return nil
		}
		if have == before {
			return errChanged
		}
	}
}

// request returns the request for the page after the first have entries. begun is the table's version in the first page.
func (t *pagedTable[T]) request(have int, begun meta.Versions) *protocol.Command {
	h := protocol.GetAllTopicConfigRequestHeader{Seq: protocol.Some(int32(have)), MaxNum: protocol.Some[int32](meta.PageSize)}
	if have > 0 {
		h.DataVersion = string(protocol.Marshal(&begun.Data))
	}
	if t.code == protocol.CodeGetAllTopicConfig {
		return protocol.NewRequest(t.code, &h)
	}
	return protocol.NewRequest(t.code, (*protocol.GetAllSubscriptionGroupRequestHeader)(&h))
}

// total returns the number of entries in the whole table, from the response with a page.
func (t *pagedTable[T]) total(resp *protocol.Command) int {
	var topics protocol.GetAllTopicConfigResponseHeader
	var groups protocol.GetAllSubscriptionGroupResponseHeader
	_, _ = topics.Decode(resp.Fields), groups.Decode(resp.Fields) // a response has at most one of these headers
	return int(max(topics.TotalNum, groups.TotalNum))
}

// A slave gets the first messages of a new topic before its next sync. If the master died in between, clients would not find the
// topic. So the slave fetches the config of each unknown topic at once. If that fails, the slave recreates the topic when it
// becomes master.

// topicFetchTimeout limits fetchTopicConfig.
const topicFetchTimeout = 5 * time.Second

// IsBatchTopic reports whether a topic has batch consume queues. On a slave it may block to fetch the config of
// an unknown topic.
func (s *Service) IsBatchTopic(topic string) bool {
	if s.Topics.Get(topic) == nil && !s.Role.IsMaster() {
		s.slave.fetchTopicConfig(topic)
	}
	return s.Topics.HasBatchQueues(topic)
}

// fetchTopicConfig requests an unknown topic's config from the master, retrying for topicFetchTimeout. It
// blocks dispatch, because the queue type must be known before the first entry is written.
func (s *slaveSync) fetchTopicConfig(topic string) {
	if s.Role.Master().VerifiedAddr() == "" { // while the broker starts, an unknown topic is a deleted topic
		return
	}

	ctx, cancel := task.Until(s.Role.Tenure().Done())
	defer cancel()

	for end := time.Now().Add(topicFetchTimeout); ctx.Err() == nil && time.Now().Before(end); time.Sleep(minConnectDelay) {
		addr := s.Role.Master().VerifiedAddr()
		if addr == "" {
			return
		}

		c, err := s.Client.Admin(addr).TopicMapping(ctx, topic)
		if err == nil {
			c.TopicName = topic
			s.Topics.AddFromMaster(&c)
			return
		}

		if protocol.IsResponseError(err) { // the topic was deleted meanwhile
			return
		}
	}

	s.Topics.MarkUnresolved(topic)
}

// recreateMissingTopics creates the unresolved topics that have messages. Each topic gets enough queues to cover all its
// messages, and a normal topic at least defaultTopicQueueNums. Retry topics count as unresolved whenever their config is missing,
// because a crash may have kept the config from being saved, and nobody else would notice that their messages are stuck.
func (s *slaveSync) recreateMissingTopics() {
	var configs []protocol.TopicConfig
	retryTopics := slices.DeleteFunc(s.orphanTopics(), func(name string) bool { return !meta.IsRetryTopic(name) })
	for _, name := range append(s.Topics.TakeUnresolved(), retryTopics...) {
		queues := s.Store.Queues(name)
		if len(queues) == 0 || s.Topics.Get(name) != nil {
			continue
		}

		n := slices.Max(queues) + 1
		if !meta.IsRetryOrDLQTopic(name) {
			n = max(n, s.Config.Get().DefaultTopicQueueNums)
		}

		c := protocol.NewTopicConfig(name)
		c.ReadQueueNums = n
		c.WriteQueueNums = n
		configs = append(configs, c)
		s.Log.Warn("a topic's config is lost; recreating it with the defaults", "topic", name, "queues", n)
	}

	s.Topics.Update(configs...)
}

// orphanTopics returns the topics that have messages but no config.
func (s *slaveSync) orphanTopics() []string {
	return slices.DeleteFunc(s.Store.Topics(), func(name string) bool { return !s.Topics.IsOrphan(name) })
}
