package wire

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

const (
	// maxFollowed bounds the messages in an attemptTable, to about 50 MB. Beyond it, their fate is not known.
	maxFollowed = 200_000
	// popLookBack covers the messages that were popped before the start. Clients keep them invisible for 60 s at a time.
	popLookBack = 90 * time.Second
	// firstRetryDelay is when a failed message appears in the retry topic: after delay level 3, which is 10 s.
	firstRetryDelay = 11 * time.Second
	// maxOwnerPulls bounds the pulls with which one round finds out who has sent the rejected messages.
	maxOwnerPulls = 8

	popTags = protocol.TagPopCheckpoint + "||" + protocol.TagPopAck + "||" + protocol.TagPopBatchAck
)

// follower implements driver.GroupFollower. It feeds an attemptTable from tails at each broker.
//
// The schedule topic and the timer's topic belong to all applications. The follower reads the former only
// after the broker has counted a failure of the group, and the latter only after it has counted a pop.
type follower struct {
	admin   *Admin
	group   string
	topics  []string
	isOwn   func(*driver.Received) bool // may be nil
	table   *attemptTable
	brokers map[string]*followedBroker

	committed     map[protocol.MessageQueue]int64 // in the previous round
	hasOverflowed bool                            // see maxFollowed
	forgotten     int64                           // messages that were waiting for a retry then
}

// followedBroker has the tails at the master of one broker.
type followedBroker struct {
	name, addr                   string
	schedule, retry, deadLetters *tail
	timer                        *tail
	revive                       *tail   // nil unless the broker stores checkpoints, and hasPops
	popRetries                   []*tail // nil without hasPops

	hasSendBacks, hasPops bool // or the broker does not tell
}

// Follow implements driver.GroupWatcher.
func (a *Admin) Follow(group string, topics []string, isOwn func(*driver.Received) bool) driver.GroupFollower {
	return &follower{
		admin:     a,
		group:     group,
		topics:    topics,
		isOwn:     isOwn,
		table:     newAttemptTable(group, topics),
		brokers:   map[string]*followedBroker{},
		committed: map[protocol.MessageQueue]int64{},
	}
}

// Follow implements driver.GroupWatcher.
func (o *ClientOnlyAdmin) Follow(group string, topics []string, isOwn func(*driver.Received) bool) driver.GroupFollower {
	return o.admin.Follow(group, topics, isOwn)
}

// Read implements driver.GroupFollower.
func (f *follower) Read(
	ctx context.Context, status driver.ConsumerStatus, positions driver.TopicPositions,
) (none driver.Attempts, err error) {
	kind := status.Kind
	f.table.maxRetries = status.MaxRetries
	if err := f.findMasters(ctx, kind); err != nil {
		return none, err
	}

	// Offsets are read before records. Whatever an offset has passed has then left its record, if it failed.
	retryOffsets, err := f.fetchRetryOffsets(ctx)
	if err != nil {
		return none, err
	}

	brokers := slices.Collect(maps.Values(f.brokers))
	err = driver.ForEach(ctx, len(brokers), maxConcurrent, func(ctx context.Context, i int) error {
		return f.fetchEnds(ctx, brokers[i], kind)
	})
	if err != nil {
		return none, err
	}

	for _, b := range brokers {
		for _, t := range b.tails(kind) {
			if err := t.readNew(ctx, b.addr); err != nil {
				return none, err
			}
		}
	}

	if f.table.start.IsZero() {
		f.table.begin(time.Now())
	}
	f.table.endRound(retryOffsets, time.Now())
	f.limitMemory()

	if err := f.findOwners(ctx); err != nil {
		return none, err
	}
	return f.summarize(status, positions), nil
}

func (f *follower) limitMemory() {
	if len(f.table.popped)+len(f.table.retrying) <= maxFollowed {
		return
	}

	// A message that is forgotten may be counted again at its next retry, so only the first overflow adds any.
	if !f.hasOverflowed {
		_, f.forgotten, _ = f.table.countPending()
	}
	f.hasOverflowed = true
	clear(f.table.popped)
	clear(f.table.retrying)
}

func (f *follower) findMasters(ctx context.Context, kind driver.ConsumerKind) error {
	// An orderly consumer sends its dead letters to any broker that has its retry topic.
	topics := f.topics
	if kind == driver.ConsumerOrderly {
		topics = append(slices.Clip(topics), protocol.PrefixRetry+f.group)
	}

	for _, topic := range topics {
		r, err := f.admin.nameServers.fetchRoute(ctx, topic)
		if isRefusal(err) && !f.table.topics[topic] {
			continue
		}
		if err != nil {
			return err
		}

		for _, q := range firstOfEachBroker(r.readable) {
			if f.brokers[q.BrokerName] == nil {
				f.brokers[q.BrokerName] = f.newBroker(q.BrokerName)
			}
			f.brokers[q.BrokerName].addr = q.Addr
		}
	}
	return nil
}

func (f *follower) newBroker(name string) *followedBroker {
	b := &followedBroker{name: name}
	retryTopic := protocol.PrefixRetry + f.group

	b.timer = f.newTail(b, protocol.TopicTimer, popTags, f.addPopRecord)
	b.schedule = f.newTail(b, protocol.TopicSchedule, "*", func(m *protocol.Message, _ slot) error {
		if topic, _ := protocol.Property(m.Properties, protocol.PropRealTopic); topic == retryTopic {
			f.table.addRetry(f.describeCopy(m, slot{}), true)
		}
		return nil
	})
	b.retry = f.newTail(b, retryTopic, "*", func(m *protocol.Message, at slot) error {
		f.table.addRetry(f.describeCopy(m, at), b.hidesSendBacks())
		return nil
	})
	b.deadLetters = f.newTail(b, protocol.PrefixDLQ+f.group, "*", func(m *protocol.Message, at slot) error {
		f.table.addDeadLetter(f.describeCopy(m, at))
		return nil
	})
	return b
}

func (f *follower) newTail(b *followedBroker, topic, tags string, onRecord func(*protocol.Message, slot) error) *tail {
	return &tail{admin: f.admin, topic: topic, broker: b.name, tags: tags, onRecord: onRecord}
}

func (f *follower) describeCopy(m *protocol.Message, at slot) failedCopy {
	c := f.table.describeCopy(m, at)
	c.isOwn = f.ownerOf(m) == ownedByRun
	return c
}

func (f *follower) ownerOf(m *protocol.Message) ownership {
	var received driver.Received
	fillReceived(&received, m, "")
	if f.isOwn != nil && f.isOwn(&received) {
		return ownedByRun
	}
	return ownedByOthers
}

// addPopRecord takes a record of the timer's topic or of the revive topic. The latter gets every
// checkpoint in the end, and counts only for those that have bypassed the timer.
func (f *follower) addPopRecord(m *protocol.Message, at slot) error {
	isOfTimer := at.Topic == protocol.TopicTimer
	revive := f.brokers[at.BrokerName].revive
	if topic, _ := protocol.Property(m.Properties, protocol.PropRealTopic); revive == nil || (isOfTimer && topic != revive.topic) {
		return nil // an application's own timer message can have any tag
	}

	if tag, _ := protocol.Property(m.Properties, protocol.PropTags); tag != protocol.TagPopCheckpoint {
		var ack protocol.PopAck
		if err := ack.Decode(m.Body); err != nil {
			return err
		}
		f.table.addAck(at.BrokerName, &ack)
		return nil
	}

	var checkpoint protocol.PopCheckpoint
	if err := checkpoint.Decode(m.Body); err != nil {
		return err
	}
	if isOfTimer == (checkpoint.InvisibleTime > directInvisibleTime) {
		f.table.addCheckpoint(at.BrokerName, &checkpoint, time.Now())
	}
	return nil
}

// tails returns the tails that a kind of consumer needs, in the order in which a message passes them.
func (b *followedBroker) tails(kind driver.ConsumerKind) (all []*tail) {
	if kind.MayPop() && (!b.hasPops || b.revive != nil) {
		all = append(all, b.timer)
	}
	if b.revive != nil {
		all = append(all, b.revive)
	}
	all = append(all, b.popRetries...)
	if sendsBack(kind) {
		all = append(all, b.schedule, b.retry)
	}
	return append(all, b.deadLetters)
}

// sendsBack reports whether a kind of consumer may return failed messages through the schedule topic.
func sendsBack(kind driver.ConsumerKind) bool {
	return kind == "" || kind == driver.ConsumerConcurrent || kind == driver.ConsumerPull
}

// hidesSendBacks reports whether a failure shows only when its retry is due.
func (b *followedBroker) hidesSendBacks() bool {
	return b.hasSendBacks && (!b.schedule.exists || !b.schedule.isComplete())
}

// hidesAcks reports whether the group may have popped messages whose acknowledgements cannot be read.
// Before 5.3.1, the timer's topic does not exist for clients.
func (b *followedBroker) hidesAcks() bool {
	return b.hasPops && (b.revive == nil || !b.revive.isComplete() || !b.timer.exists || !b.timer.isComplete())
}

// fetchEnds updates the ends of a broker's tails, and skips the shared topics as long as they have
// nothing of the group.
func (f *follower) fetchEnds(ctx context.Context, b *followedBroker, kind driver.ConsumerKind) error {
	tails := b.tails(kind)
	err := driver.ForEach(ctx, len(tails), queueQueryWorkers, func(ctx context.Context, i int) error {
		return tails[i].fetchEnds(ctx, b.addr)
	})
	if err != nil {
		return err
	}

	if sendsBack(kind) && !b.hasSendBacks && (!b.schedule.exists || b.schedule.countNew() > 0) {
		if b.hasSendBacks, err = f.mayHaveCounted(ctx, b, "SNDBCK_PUT_NUMS"); err != nil {
			return err
		}
	}
	if !b.hasSendBacks {
		b.schedule.skipToEnds()
	}

	if !kind.MayPop() || b.hasPops {
		return nil
	}

	// With popConsumerKVServiceEnable, a broker counts no checkpoints.
	mayHavePopped, err := f.mayHaveCounted(ctx, b, "GROUP_CK_NUMS", "GROUP_ACK_NUMS")
	switch {
	case err != nil:
		return err
	case mayHavePopped || kind.Pops():
		return f.followPops(ctx, b)
	}
	b.timer.skipToEnds()
	return nil
}

// mayHaveCounted reports whether a broker has one of some statistics for the group, or does not tell.
// A statistic exists from its first event on, although Java updates its value only every 10 s.
func (f *follower) mayHaveCounted(ctx context.Context, b *followedBroker, names ...string) (bool, error) {
	for _, topic := range f.topics {
		for _, name := range names {
			_, err := f.admin.Node(b.addr).Stats(ctx, name, topic+"@"+f.group)
			if err == nil || isRefusal(err) {
				return true, nil
			}
			if !protocol.IsResponseError(err, protocol.RespSystemError) { // which says that there is none
				return false, err
			}
		}
	}
	return false, nil
}

// followPops adds the tails that POP needs. After an error, it has changed nothing.
func (f *follower) followPops(ctx context.Context, b *followedBroker) error {
	config, err := f.admin.Node(b.addr).Config(ctx, admin.Broker)
	if err != nil && !isRefusal(err) {
		return err
	}
	storesCheckpoints := err == nil && config["enablePopBufferMerge"] != "true" && config["popConsumerKVServiceEnable"] != "true"

	version := int32(protocol.PopRetryV1)
	if config["enableRetryTopicV2"] == "true" {
		version = protocol.PopRetryV2
	}
	addRetry := func(m *protocol.Message, at slot) error {
		f.table.addRetry(f.describeCopy(m, at), b.hidesAcks())
		return nil
	}

	revive := f.newTail(b, protocol.PrefixReviveLog+config["brokerClusterName"], protocol.TagPopCheckpoint, f.addPopRecord)
	var retries []*tail
	for _, topic := range f.topics {
		retries = append(retries, f.newTail(b, protocol.PopTopic(version, topic, f.group), "*", addRetry))
	}

	if storesCheckpoints && b.timer.exists {
		if err := f.lookBack(ctx, b, revive); err != nil {
			return err
		}
		b.revive = revive
	} else {
		b.timer.skipToEnds()
	}

	b.popRetries = retries
	b.hasPops = true
	return nil
}

// lookBack lets the tails with checkpoints begin early enough for the messages that are in the handlers.
func (f *follower) lookBack(ctx context.Context, b *followedBroker, revive *tail) error {
	if err := revive.fetchEnds(ctx, b.addr); err != nil {
		return err
	}

	if f.table.start.IsZero() {
		return b.timer.rewind(ctx, b.addr, time.Now().Add(-popLookBack))
	}
	return revive.rewind(ctx, b.addr, f.table.start) // the timer's tail has skipped no pop of the group
}

// fetchRetryOffsets returns the group's offsets in the queues in which a failed message waits.
func (f *follower) fetchRetryOffsets(ctx context.Context) (map[protocol.MessageQueue]int64, error) {
	offsets := map[protocol.MessageQueue]int64{}
	for _, r := range f.table.retrying {
		q := r.at.MessageQueue
		if _, isKnown := offsets[q]; isKnown || q.Topic == "" {
			continue
		}

		offset, err := f.admin.committedOffset(ctx, routedQueue{q, f.brokers[q.BrokerName].addr}, f.group)
		if err != nil && !isRefusal(err) {
			return nil, err
		}
		offsets[q] = offset
	}
	return offsets, nil
}

// findOwners reads some of the rejected messages, because a checkpoint does not say who has sent them.
func (f *follower) findOwners(ctx context.Context) error {
	pulls := 0
	for at, p := range f.table.popped {
		if f.isOwn == nil {
			p.owner = ownedByOthers
		}
		if !p.hasFailed || p.owner != ownerUnknown || !f.table.topics[at.Topic] || pulls == maxOwnerPulls {
			continue
		}

		pulls++
		if err := f.readOwners(ctx, at); err != nil && !errors.Is(err, driver.ErrForbidden) {
			return err
		}
	}
	return nil
}

func (f *follower) readOwners(ctx context.Context, from slot) error {
	q := routedQueue{from.MessageQueue, f.brokers[from.BrokerName].addr}
	_, resp, err := f.admin.pullMessages(ctx, protocol.ToolsGroup, q, from.offset, defaultPullBatch)
	if err != nil {
		return err
	}

	return protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		if p := f.table.popped[slot{from.MessageQueue, m.QueueOffset}]; p != nil {
			p.owner = f.ownerOf(m)
		}
		return nil
	})
}

// summarize returns the counts of the table, without those that a tail has left incomplete.
func (f *follower) summarize(status driver.ConsumerStatus, positions driver.TopicPositions) driver.Attempts {
	kind := status.Kind
	t := f.table
	inFlight, retrying, own := t.countPending()
	a := driver.Attempts{
		Failures: driver.Failures{
			Failed:         t.failed,
			Retries:        new(t.retries),
			DeadLetters:    new(t.deadLetters),
			OwnDeadLetters: new(t.ownDeadLetters),
			Dropped:        t.dropped,
			OwnDropped:     t.ownDropped,
		},
		Retrying:      retrying + f.forgotten,
		OwnRetrying:   &own,
		Discarded:     t.discarded,
		LongestWait:   t.longestWait,
		HasPopped:     len(t.fetched) > 0,
		CountsFetches: f.hasOverflowed && len(t.fetched) > 0,
	}

	for _, n := range inFlight {
		a.InFlight += n
	}
	for _, b := range f.brokers {
		b.withdrawUnknown(&a, kind)
	}
	slices.Sort(a.Unreadable)
	a.Unreadable = slices.Compact(a.Unreadable)

	// Without the first record of each failure, a retry that has failed looks like one that has succeeded.
	// So does a dropped message, without the client's limit.
	hasFailed := a.Failed > 0 || status.FailedShare > 0
	hidesOutcomes := a.FailureDelay > 0 || (kind == driver.ConsumerPOP && status.MaxRetries == nil)
	if f.hasOverflowed || a.CountsFetches || (hasFailed && hidesOutcomes) {
		a.OwnRetrying = nil
	}

	// A consumer that keeps the order, also over gRPC, retries without the brokers.
	mayKeepOrder := (kind == "" || kind == driver.ConsumerGRPC) && !a.HasPopped
	if kind == driver.ConsumerOrderly || (mayKeepOrder && a.Retries != nil && *a.Retries == 0) {
		a.Retries = nil
	}

	if (a.HasPopped || kind.Pops()) && !a.CountsFetches {
		f.subtractInFlight(positions, inFlight)
	}
	return a
}

// withdrawUnknown corrects the counts for what the tails of a broker could only count, or not even that.
func (b *followedBroker) withdrawUnknown(a *driver.Attempts, kind driver.ConsumerKind) {
	addSkipped := func(count *int64, t *tail) *int64 {
		a.Unreadable = append(a.Unreadable, t.topic)
		if count == nil || t.isRefused {
			return nil
		}
		return new(*count + t.skipped)
	}

	if !b.deadLetters.isComplete() {
		a.DeadLetters = addSkipped(a.DeadLetters, b.deadLetters)
		a.OwnDeadLetters = nil
		a.Discarded += b.deadLetters.skipped
		a.Failed += b.deadLetters.skipped
	}
	for _, t := range append([]*tail{b.retry}, b.popRetries...) {
		if !t.isComplete() {
			a.Retries = addSkipped(a.Retries, t)
			a.OwnRetrying = nil
		}
	}

	if sendsBack(kind) && b.hidesSendBacks() {
		a.FailureDelay = firstRetryDelay
		a.Unreadable = append(a.Unreadable, b.schedule.topic)
	}
	if kind.MayPop() && b.hidesAcks() {
		a.CountsFetches = true
		a.Unreadable = append(a.Unreadable, b.timer.topic)
	}
}

// subtractInFlight turns the offsets up to which a group has popped into counts of what it has handled.
func (f *follower) subtractInFlight(positions driver.TopicPositions, inFlight map[protocol.MessageQueue]int64) {
	for topic, queues := range positions {
		for id, position := range queues {
			q := protocol.MessageQueue{Topic: topic, BrokerName: id.Broker, QueueID: id.ID}

			// The checkpoint of the latest pop may not be readable yet, so an offset counts one round later.
			previous, isKnown := f.committed[q]
			f.committed[q] = position.Committed
			if position.Committed < previous { // an operator has reset it
				f.table.fetched[q] = 0
			}
			if isKnown {
				position.Committed = min(previous, position.Committed)
			}

			if fetched := f.table.fetched[q]; fetched > 0 {
				position.Committed = min(position.Max, max(position.Committed, fetched)-inFlight[q])
			}
			queues[id] = position
		}
	}
}
