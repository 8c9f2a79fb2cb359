package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// ReviveGroup is the group of the revivers. The group's committed offset in a queue is the offset of the last finished
// checkpoint, not of the next record.
const ReviveGroup = "CID_RMQ_SYS_REVIVE_GROUP"

// reviveQueues returns how many queues of the revive topic are in use. That is the larger of two numbers: topics.json keeps the
// number from the first start, but Java's broker uses the current reviveQueueNum, and may have left records in further queues.
func (p *Processor) reviveQueues() int32 {
	queues := max(1, p.queues.reviveQueues)
	if t := p.Topics.Get(p.Topics.ReviveTopic()); t != nil {
		queues = max(queues, t.ReadQueueNums)
	}
	return queues
}

// reviver reads one queue of the revive topic and redelivers unacknowledged messages (Java: PopReviveService,
// which reads each part of the queue several times).
//
// The reviver keeps the checkpoints that are not due yet in memory, with their acknowledgements. Once no more acknowledgements
// can arrive for the first checkpoint, the reviver copies the unacknowledged messages to the retry topic and commits past the
// checkpoint. After a crash, some messages may be delivered twice.
type reviver struct {
	p          *Processor
	queue      int32
	next       int64 // offset of the next record to read
	seen       int64 // all records not read yet were due after this time, ms
	maxPending int   // limit of pending; exceeded if the first checkpoint cannot be finished without reading more
	pending    []*pendingCheckpoint
	byKey      map[reviveKey]*pendingCheckpoint
	res        store.GetResult
	text       []byte
	record     reviveRecord

	read   atomic.Int64 // a copy of next for the metrics
	behind atomic.Int64 // how long the first checkpoint is overdue, ms
}

type pendingCheckpoint struct {
	protocol.PopCheckpoint
	at int64 // in the queue
}

// reviveKey identifies a pop.
type reviveKey struct {
	topic, group, broker string
	queue                int32
	start, popTime       int64
}

// reviveMargin is the minimum time between the end of a message's invisible time and its redelivery, in ms. An acknowledgement
// within this margin still counts.
const reviveMargin = 2000

// maxPendingCheckpoints bounds a reviver's memory to about ten megabytes.
const maxPendingCheckpoints = 20_000

// runRevive redelivers unacknowledged messages until stop is closed.
func (p *Processor) runRevive(stop <-chan struct{}) {
	all := make([]*reviver, p.reviveQueues())
	for queue := range all {
		all[queue] = p.newReviver(int32(queue))
	}

	p.revivers.Store(&all)
	defer p.revivers.Store(nil)

	var running sync.WaitGroup
	for _, v := range all { // concurrently, because a reviver may have to wait for another broker
		running.Go(func() { v.loop(stop) })
	}

	running.Wait()
}

func (v *reviver) loop(stop <-chan struct{}) {
	p := v.p
	for task.Sleep(stop, protocol.Millis(max(p.Config.Get().ReviveInterval, 1))) {
		if err := v.run(p.settledTime(stop), stop); err != nil {
			p.Log.Warn("cannot redeliver unacknowledged messages; will retry", "queue", v.queue, "offset", v.next, "err", err)
		}
	}
}

func (p *Processor) newReviver(queue int32) *reviver {
	topic := p.Topics.ReviveTopic()
	next := p.Offsets.Query(protocol.TopicGroup{Topic: topic, Group: ReviveGroup}, queue) + 1
	next = max(0, p.Store.MinOffset(topic, queue), min(next, p.Store.MaxOffset(topic, queue)))
	return &reviver{p: p, queue: queue, next: next, maxPending: maxPendingCheckpoints, byKey: map[reviveKey]*pendingCheckpoint{}}
}

// settledTime returns a time, in ms, such that all records stored so far and due before it are in the revive
// topic. It waits for the timer to catch up, without a timeout.
func (p *Processor) settledTime(stop <-chan struct{}) int64 {
	now := time.Now().UnixMilli()
	p.awaitDispatch(stop)
	end := p.Store.MaxOffset(meta.TopicTimer, 0)
	for p.Timer.Progress().LastTimerQueueOffset < end && task.Sleep(stop, 20*time.Millisecond) {
	}
	read := p.Timer.Progress().LastReadTimeMs
	p.awaitDispatch(stop)
	return min(now, read)
}

// awaitDispatch waits until all messages in the log are in their queues.
func (p *Processor) awaitDispatch(stop <-chan struct{}) {
	for end := p.Store.MaxPhysical(); p.Store.Stats().Dispatched < end && task.Sleep(stop, 20*time.Millisecond); {
	}
}

// run reads new records and finishes due checkpoints. All records that are due before settled are in the queue.
func (v *reviver) run(settled int64, stop <-chan struct{}) error {
	more, err := v.readNew(stop)
	if err != nil {
		return err
	}
	if more {
		settled = min(settled, v.seen)
	}

	done := int64(-1)
	for len(v.pending) > 0 && !task.Stopped(stop) { // after stop, settled may be wrong, and another master continues
		p := v.pending[0]
		if p.Due()+reviveMargin >= settled {
			break
		}
		if err = v.revive(&p.PopCheckpoint); err != nil {
			break
		}

		done = p.at
		delete(v.byKey, p.key())
		v.pending = v.pending[1:]
	}

	var behind int64
	if len(v.pending) > 0 {
		behind = max(0, time.Now().UnixMilli()-v.pending[0].Due())
	} else {
		done = v.next - 1
	}

	v.behind.Store(behind)
	k := protocol.TopicGroup{Topic: v.p.Topics.ReviveTopic(), Group: ReviveGroup}
	if done > v.p.Offsets.Query(k, v.queue) {
		v.p.Offsets.RequireLogFlush()
		v.p.Offsets.Commit(k, v.queue, done)
	}

	return err
}

// canDeferReading reports whether reading can wait, because there are many checkpoints, and all
// acknowledgements for the first of them are known.
func (v *reviver) canDeferReading() bool {
	return len(v.pending) >= v.maxPending && v.pending[0].Due()+reviveMargin < v.seen
}

// readNew reads new records. more reports whether some are left.
func (v *reviver) readNew(stop <-chan struct{}) (more bool, err error) {
	topic := v.p.Topics.ReviveTopic()
	defer v.res.Release()

	for v.next < v.p.Store.MaxOffset(topic, v.queue) {
		if v.canDeferReading() || task.Stopped(stop) {
			return true, nil
		}

		v.p.Store.Get(store.GetQuery{Topic: topic, Queue: v.queue, Offset: v.next, MaxMessages: max(1, v.maxPending/20)}, &v.res)
		if v.res.Status != store.Found && v.res.Next <= v.next {
			return true, fmt.Errorf("read the revive topic at %d: %s", v.next, v.res.Status)
		}

		at := 0
		for _, segment := range v.res.Segments {
			err := protocol.DecodeMessages(segment, func(m *protocol.Message) error {
				v.handleRecord(m, v.res.Offsets[at])
				at++
				return nil
			})
			if err != nil {
				v.p.Log.Error("record of the revive topic cannot be read", "queue", v.queue, "offset", v.next, "err", err)
			}
		}

		v.next = v.res.Next
		v.read.Store(v.next)
	}

	return false, nil
}

// handleRecord handles one record. An acknowledgement without a checkpoint belongs to a checkpoint that is already finished.
func (v *reviver) handleRecord(m *protocol.Message, at int64) {
	tag, _ := protocol.Property(m.Properties, protocol.PropTags)
	v.text = append(v.text[:0], m.Body...) // a copy, because decoding modifies the bytes
	var err error
	switch tag {
	case protocol.TagPopCheckpoint:
		p := &pendingCheckpoint{at: at}
		if err = p.Decode(v.text); err != nil {
			break
		}

		p.BrokerName = cmp.Or(p.BrokerName, v.p.Config.Get().BrokerName)
		v.seen = max(v.seen, p.Due()-checkpointLead)

		if v.byKey[p.key()] == nil {
			v.pending = append(v.pending, p)
			v.byKey[p.key()] = p
			v.p.Metrics.CountReviveRead(tag, p.Group, p.Topic, v.queue)
		}
	case protocol.TagPopAck, protocol.TagPopBatchAck:
		var a protocol.PopAck
		if err = a.Decode(v.text); err == nil {
			v.p.Metrics.CountReviveRead(tag, a.Group, a.Topic, v.queue)
			v.ack(&a)
		}
	}
	if err != nil {
		v.p.Log.Error("record of the revive topic is skipped", "queue", v.queue, "offset", at, "err", err)
	}
}

func (v *reviver) ack(a *protocol.PopAck) {
	a.BrokerName = cmp.Or(a.BrokerName, v.p.Config.Get().BrokerName)
	p := v.byKey[reviveKey{a.Topic, a.Group, a.BrokerName, a.QueueID, a.StartOffset, a.PopTime}]
	if p == nil {
		return
	}
	if len(a.AckOffsets) == 0 {
		p.Ack(a.AckOffset)
	}

	for _, offset := range a.AckOffsets {
		p.Ack(offset)
	}
}

func (p *pendingCheckpoint) key() reviveKey {
	return reviveKey{p.Topic, p.Group, p.BrokerName, p.QueueID, p.StartOffset, p.PopTime}
}

// revive redelivers the unacknowledged messages of a checkpoint. Messages that cannot be redelivered get a new checkpoint, so
// that they do not delay other checkpoints. After an error the whole checkpoint is retried.
func (v *reviver) revive(ck *protocol.PopCheckpoint) error {
	p := v.p
	remote := p.isRemoteTopic(ck)
	if !remote && (p.Topics.Get(meta.OriginalTopic(ck.Topic, ck.Group)) == nil || p.Groups.GetOrCreate(ck.Group) == nil) {
		return nil // deleted meanwhile
	}

	var failed error
	for i := range int(ck.Num) {
		if ck.Done(i) {
			continue
		}

		err := v.reviveOne(ck, ck.Offset(i))
		if err == nil {
			ck.BitMap |= 1 << i
			continue
		}

		failed = err
		if errors.Is(err, errUnreachable) || remote || !p.Role.IsMaster() { // the other messages would fail too, and take as long
			break
		}
	}

	if failed != nil {
		return v.postpone(ck, failed)
	}
	return nil
}

// reviveDelays is Java's backoff for messages that could not be read or stored.
var reviveDelays = [...]time.Duration{
	10 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 3 * time.Minute,
	4 * time.Minute, 5 * time.Minute, 6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute,
	10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

// postpone writes a later checkpoint for the messages that are not done.
func (v *reviver) postpone(ck *protocol.PopCheckpoint, cause error) error {
	p := v.p
	attempts, _ := strconv.Atoi(ck.Attempts) // "" counts as 0
	attempts = max(attempts, 0)
	about := []any{"broker", ck.BrokerName, "topic", ck.Topic, "group", ck.Group, "queue", ck.QueueID,
		"offset", ck.StartOffset, "attempts", attempts + 1, "err", cause}
	if attempts >= len(reviveDelays) && p.Config.Get().SkipCheckpointAtLast {
		p.Log.Error("unacknowledged messages are dropped after the last attempt to redeliver them", about...)
		return nil
	}

	later := *ck
	later.BitMap = 0

	later.Num = 0
	later.Diffs = nil
	for i := range int(ck.Num) {
		if ck.Done(i) {
			continue
		}
		if later.Num == 0 {
			later.StartOffset = ck.Offset(i)
		}
		later.Num++
		later.Diffs = append(later.Diffs, int32(ck.Offset(i)-later.StartOffset))
	}

	later.Attempts = strconv.Itoa(attempts + 1)
	wait := reviveDelays[min(attempts, len(reviveDelays)-1)]
	later.InvisibleTime = time.Now().Add(wait).UnixMilli() - ck.PopTime
	later.ReviveTime = later.Due()
	if status := p.putCheckpoint(&v.record, v.queue, &later); status != store.PutOK {
		return fmt.Errorf("%w; store a new checkpoint: %s", cause, status)
	}

	p.Log.Warn("cannot redeliver unacknowledged messages; will retry", about...)
	return nil
}

// reviveOne puts a message into the group's retry topic, if the message is still in its queue.
func (v *reviver) reviveOne(ck *protocol.PopCheckpoint, offset int64) error {
	if ck.BrokerName == v.p.Config.Get().BrokerName {
		return v.reviveLocal(ck, offset)
	}

	m, err := v.p.fetchMessage(ck, offset)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil
	case err != nil:
		return fmt.Errorf("message at %d of %s: %w", offset, ck.BrokerName, err)
	}

	return v.putRetry(ck, m)
}

// reviveLocal is reviveOne for a message of this broker.
func (v *reviver) reviveLocal(ck *protocol.PopCheckpoint, offset int64) error {
	defer v.res.Release()

	v.p.Store.Get(store.GetQuery{Topic: ck.Topic, Queue: ck.QueueID, Offset: offset, MaxMessages: 1}, &v.res)
	if v.res.Status == store.OffsetFoundNull && v.res.Next == offset { // the message exists, but cannot be read
		return fmt.Errorf("message at %d: the disk cannot read it", offset)
	}

	if v.res.Status != store.Found || v.res.Offsets[0] != offset {
		v.p.Log.Info("unacknowledged message is no longer in its queue",
			"topic", ck.Topic, "queue", ck.QueueID, "offset", offset, "status", v.res.Status)
		return nil
	}

	var m protocol.Message
	if _, err := protocol.DecodeMessage(v.res.Segments[0], &m); err != nil {
		return fmt.Errorf("message at %d: %w", offset, err)
	}
	if ck.LogEnd > 0 && m.PhysicalOffset >= ck.LogEnd { // another message: the topic was deleted and created again
		return nil
	}

	return v.putRetry(ck, &m)
}

// putRetry stores a message in the group's retry topic.
func (v *reviver) putRetry(ck *protocol.PopCheckpoint, m *protocol.Message) error {
	p := v.p
	m.Topic = p.ensureRetryTopic(ck)
	m.QueueID = 0
	m.Version = 0
	m.PreparedTransactionOffset = 0
	if !ck.Suspend {
		m.ReconsumeTimes = protocol.Increment(m.ReconsumeTimes)
	}

	m.BornHost, m.StoreHost = p.Store.Host(), p.Store.Host()
	before := m.Properties
	m.Properties = protocol.SetProperty(before, protocol.PropOriginGroup, ck.Group)
	if _, ok := protocol.Property(before, protocol.PropFirstPopTime); !ok {
		m.Properties = protocol.SetProperty(m.Properties, protocol.PropFirstPopTime, fmt.Sprint(ck.PopTime))
	}

	appendRetry := p.Writer.Bridge().Append
	if p.isRemoteTopic(ck) {
		appendRetry = func(m *protocol.Message) store.PutResult {
			return p.sendRetry(meta.OriginalTopic(ck.Topic, ck.Group), m)
		}
	}

	res := appendRetry(m)
	if res.Status == store.PropertiesSizeExceeded && m.Properties != before { // there is no room for the new properties
		m.Properties = protocol.RemoveProperty(before, protocol.PropOriginGroup)
		res = appendRetry(m)
	}

	p.Metrics.CountRevival(ck.Group, ck.Topic, res.Status)
	if _, ok := put.StoredCode(res.Status); !ok {
		return fmt.Errorf("store a message of %s: %s", m.Topic, res.Status)
	}

	p.Writer.CountStored(m.Topic, &res)
	if ck.PopTime >= p.Started.UnixMilli() {
		p.releaseInFlight(QueueKey{protocol.TopicGroup{Topic: ck.Topic, Group: ck.Group}, ck.QueueID}, 1)
	}
	return nil
}

// ensureRetryTopic returns the name of the retry topic for the messages of a checkpoint. A master creates the topic if it is
// missing, unless only other brokers have the original topic.
func (p *Processor) ensureRetryTopic(ck *protocol.PopCheckpoint) string {
	name := ck.Topic
	if !meta.IsRetryTopic(name) {
		version := protocol.PopRetryV1
		if p.Config.Get().RetryTopicV2 {
			version = protocol.PopRetryV2
		}
		name = protocol.PopTopic(int32(version), ck.Topic, ck.Group)
	}

	if p.Topics.Get(name) == nil && p.Role.IsMaster() && !p.isRemoteTopic(ck) {
		p.Topics.Ensure(name, 1, protocol.PermRead|protocol.PermWrite, false, 0)
		if k := (protocol.TopicGroup{Topic: name, Group: ck.Group}); p.Offsets.Query(k, 0) < 0 {
			p.Offsets.Commit(k, 0, 0)
		}
	}

	return name
}

// When messages are popped from a slave that acts as master, another broker stores the checkpoints. To redeliver, that broker
// fetches the messages from the slave and appends them to its own retry topics. If that broker lacks the original topic,
// consumers would not pop from its retry topics, so it sends the messages to a master that has the original topic.

// errUnreachable means that another broker is needed, but cannot be reached.
var errUnreachable = errors.New("the other broker cannot be reached")

// fetchMessage gets a message from the broker that has it.
func (p *Processor) fetchMessage(ck *protocol.PopCheckpoint, offset int64) (*protocol.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), peers.Timeout)
	defer cancel()

	route, err := p.Routes.Fetch(ctx, ck.Topic)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	}

	addr := ""
	if route != nil {
		for _, d := range route.BrokerDatas {
			if ids := slices.Sorted(maps.Keys(d.BrokerAddrs)); d.BrokerName == ck.BrokerName && len(ids) > 0 {
				addr = d.BrokerAddrs[ids[0]] // the master, or the slave that acts as master
			}
		}
	}

	if addr == "" {
		return nil, fmt.Errorf("%w: no name server knows %s with topic %s", errUnreachable, ck.BrokerName, ck.Topic)
	}

	resp, err := p.Client.Invoke(ctx, addr, &protocol.Command{
		Code: protocol.CodePullMessage,
		Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup:  fmt.Sprintf("InnerConsumerGroup_%s_%d", p.Config.Get().BrokerName, p.Role.BrokerID()),
			Topic:          ck.Topic,
			QueueID:        ck.QueueID,
			QueueOffset:    offset,
			MaxMsgNums:     1,
			SysFlag:        protocol.PullSubscription,
			Subscription:   "*",
			ExpressionType: protocol.ExpressionTag,
		},
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	case resp.Status == protocol.RespPullNotFound && isUnreadable(resp, offset):
		return nil, errors.New("the message exists, but its broker cannot read it yet")
	case resp.Status == protocol.RespPullNotFound, resp.Status == protocol.RespPullOffsetMoved:
		return nil, store.ErrNotFound
	case resp.Status != protocol.RespSuccess:
		return nil, resp.Err()
	}

	m := &protocol.Message{}
	if _, err := protocol.DecodeMessage(resp.Body, m); err != nil {
		return nil, err
	}
	if m.QueueOffset != offset {
		return nil, store.ErrNotFound
	}

	return m, nil
}

// isUnreadable reports whether a pull that found nothing stayed at an offset within the queue, which happens while the store
// repairs the record.
func isUnreadable(resp *protocol.Command, offset int64) bool {
	var h protocol.PullMessageResponseHeader
	return h.Decode(resp.Fields) == nil && h.NextBeginOffset == offset && h.MinOffset <= offset && offset < h.MaxOffset
}

// isRemoteTopic reports whether a checkpoint is about a topic that only other brokers have.
func (p *Processor) isRemoteTopic(ck *protocol.PopCheckpoint) bool {
	return ck.BrokerName != p.Config.Get().BrokerName && p.Topics.Get(meta.OriginalTopic(ck.Topic, ck.Group)) == nil
}

// sendRetry sends a message for a retry topic to a master that has the original topic.
func (p *Processor) sendRetry(topic string, m *protocol.Message) store.PutResult {
	ctx, cancel := context.WithTimeout(context.Background(), peers.Timeout)
	defer cancel()

	route, err := p.Routes.Fetch(ctx, topic)
	addr := ""
	if route != nil {
		all, _ := p.Routes.OtherMasters(route)
		addr, _ = p.Routes.WritableQueue(all, topic, route)
	}

	switch {
	case err != nil:
	case addr == "":
		err = fmt.Errorf("no master has topic %s", topic)
	default:
		err = p.Writer.SendTo(ctx, addr, 0, m)
	}
	if err != nil {
		p.Log.Warn("cannot store a redelivered message on another broker; will retry", "topic", m.Topic, "err", err)
		return store.PutResult{Status: store.ServiceNotAvailable}
	}
	return store.PutResult{Status: store.PutOK, Count: 1, Size: int32(len(m.Body))}
}

// ReviveNow makes one pass over a revive queue, for tests that set a long reviveInterval.
func (p *Processor) ReviveNow(queue int32) error {
	return p.newReviver(queue).run(p.settledTime(nil), nil)
}

// reviveRecord builds messages for the revive topic, reusing its buffers.
type reviveRecord struct {
	m                protocol.Message
	body, props, due []byte
}

// build encodes what, a checkpoint or an acknowledgement, as a message that the timer delivers to a revive
// queue at due, in ms since the epoch.
func (r *reviveRecord) build(p *Processor, queue int32, due int64, tag string, what any) store.Status {
	r.body = protocol.AppendJSON(r.body[:0], what)
	r.due = strconv.AppendInt(r.due[:0], due, 10)
	props := protocol.AppendProperty(r.props[:0], protocol.PropTags, tag)
	props = append(append(props, protocol.PropUniqKey...), 1)
	props = append(appendReviveKey(props, what), tag...)
	props = protocol.AppendProperty(props, protocol.PropTimerDeliverMs, protocol.UnsafeString(r.due))

	r.m = protocol.Message{
		Topic:         p.Topics.ReviveTopic(),
		QueueID:       queue,
		Body:          r.body,
		BornTimestamp: time.Now().UnixMilli(),
		BornHost:      p.Store.Host(),
	}

	if !p.Role.IsMaster() { // another broker stores the record, with its own timer
		r.props = props
		r.m.Properties = protocol.UnsafeString(props)
		return store.PutOK
	}

	when := put.TimerAt(protocol.UnsafeString(r.due), false)
	props, _, status := when.Divert(p.Timer, p.Config.Get(), &r.m, props)
	r.props = props
	r.m.Properties = protocol.UnsafeString(props)
	return status
}

// appendReviveKey appends the unique key without the tag. By this key the timer recognises
// a message that it has already delivered.
func appendReviveKey(dst []byte, what any) []byte {
	var topic, group, broker string
	var queue int32
	var popTime int64
	var one [1]int64
	offsets := one[:]
	switch v := what.(type) {
	case *protocol.PopCheckpoint:
		topic = v.Topic
		group = v.Group
		broker = v.BrokerName
		queue = v.QueueID
		popTime = v.PopTime
		one[0] = v.StartOffset
	case *protocol.PopAck:
		topic = v.Topic
		group = v.Group
		broker = v.BrokerName
		queue = v.QueueID
		popTime = v.PopTime
		one[0] = v.AckOffset
		if len(v.AckOffsets) > 0 {
			offsets = v.AckOffsets
		}
	}

	dst = appendNumber(append(dst, topic...), '@', int64(queue))
	separator := byte('@')
	for _, offset := range offsets {
		dst = appendNumber(dst, separator, offset)
		separator = ','
	}

	dst = append(append(append(dst, '@'), group...), '@')
	dst = append(append(strconv.AppendInt(dst, popTime, 10), '@'), broker...)
	return append(dst, '@')
}

// putCheckpoint stores a checkpoint for a revive queue.
func (p *Processor) putCheckpoint(n *reviveRecord, queue int32, ck *protocol.PopCheckpoint) store.Status {
	status := n.build(p, queue, ck.Due()-checkpointLead, protocol.TagPopCheckpoint, ck)
	if status == store.PutOK {
		status = p.Writer.Bridge().Append(&n.m).Status
	}

	p.Metrics.CountReviveWrite(protocol.TagPopCheckpoint, ck.Group, ck.Topic, status)
	if _, ok := put.StoredCode(status); ok {
		return store.PutOK
	}
	return status
}
