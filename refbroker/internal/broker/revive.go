package broker

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// reviveGroup is the group of the revivers. Its offset in a queue is that of the last
// checkpoint that is finished.
const reviveGroup = "CID_RMQ_SYS_REVIVE_GROUP"

// reviveQueues returns how many queues of the revive topic are in use. topics.json keeps the number
// of the first start, but Java's broker goes by reviveQueueNum, and may have left records in more.
func (p *popping) reviveQueues() int32 {
	queues := max(1, p.pops.reviveQueues)
	if t := p.topics.get(p.pops.revive); t != nil {
		queues = max(queues, t.ReadQueueNums)
	}
	return queues
}

// reviver reads a queue of the revive topic, and delivers again the messages that were not
// acknowledged (Java's PopReviveService, which reads each part of the queue several times).
//
// It keeps the checkpoints that are not due yet, with their acknowledgements. When no more
// acknowledgements can come for the first one, it puts the messages that are left into the
// retry topic, and moves the group's offset past the checkpoint. After a crash, some
// messages may be delivered twice.
type reviver struct {
	p      *popping
	queue  int32
	next   int64 // offset of the next record to read
	seen   int64 // all records not read yet were due after this time, ms
	most   int   // how many points to keep in memory, if the first can be finished without reading more
	points []*revivePoint
	known  map[reviveKey]*revivePoint
	res    store.GetResult
	text   []byte
	note   reviveNote

	read   atomic.Int64 // a copy of next for the metrics
	behind atomic.Int64 // how long the first checkpoint is overdue, ms
}

type revivePoint struct {
	protocol.PopCheckpoint
	at int64 // in the queue
}

// reviveKey identifies a pop.
type reviveKey struct {
	topic, group, broker string
	queue                int32
	start, popTime       int64
}

// reviveMargin is how long after its invisible time a message is delivered again at the
// earliest, ms. Until then an acknowledgement still counts.
const reviveMargin = 2000

// revivePoints is the value of reviver.most. The checkpoints need some ten megabytes.
const revivePoints = 20_000

// runRevive delivers messages again that were not acknowledged, until stop is closed.
func (p *popping) runRevive(stop <-chan struct{}) {
	all := make([]*reviver, p.reviveQueues())
	for queue := range all {
		all[queue] = p.newReviver(int32(queue))
	}
	p.revivers.Store(&all)
	defer p.revivers.Store(nil)
	var running sync.WaitGroup
	for _, v := range all { // concurrently, because one may have to wait for another broker
		running.Go(func() { v.runAll(stop) })
	}
	running.Wait()
}

func (v *reviver) runAll(stop <-chan struct{}) {
	p := v.p
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(max(p.config().ReviveInterval, 1)) * time.Millisecond):
		}
		if err := v.run(p.settled(stop), stop); err != nil {
			p.log.Warn("messages that were not acknowledged cannot be delivered again yet", "queue", v.queue, "offset", v.next, "err", err)
		}
	}
}

func (p *popping) newReviver(queue int32) *reviver {
	topic := p.pops.revive
	next := p.offsets.query(offsetKey{topic, reviveGroup}, queue) + 1
	next = max(0, p.store.MinOffset(topic, queue), min(next, p.store.MaxOffset(topic, queue)))
	return &reviver{p: p, queue: queue, next: next, most: revivePoints, known: map[reviveKey]*revivePoint{}}
}

// settled returns a time, ms. All messages that were stored so far, and are due before that
// time, are in their own queues. settled waits for the timer, as long as that takes.
func (p *popping) settled(stop <-chan struct{}) int64 {
	now := p.now().UnixMilli()
	p.awaitDispatch(stop)
	end := p.store.MaxOffset(topicTimer, 0)
	for p.timer.Progress().LastTimerQueueOffset < end && task.Sleep(stop, 2*time.Millisecond) {
	}
	read := p.timer.Progress().LastReadTimeMs
	p.awaitDispatch(stop)
	return min(now, read)
}

// awaitDispatch waits until all messages in the log are in their queues.
func (c *core) awaitDispatch(stop <-chan struct{}) {
	for end := c.store.MaxPhysical(); c.store.Stats().Dispatched < end && task.Sleep(stop, 2*time.Millisecond); {
	}
}

// run reads new records and finishes due checkpoints. All records that are due before
// settled are in the queue.
func (v *reviver) run(settled int64, stop <-chan struct{}) error {
	more, err := v.readNew(stop)
	if err != nil {
		return err
	}
	if more {
		settled = min(settled, v.seen)
	}
	done := int64(-1)
	for len(v.points) > 0 && !task.Stopped(stop) { // after stop, settled may be wrong, and another master continues
		p := v.points[0]
		if p.Due()+reviveMargin >= settled {
			break
		}
		if err = v.revive(&p.PopCheckpoint); err != nil {
			break
		}
		done = p.at
		delete(v.known, p.key())
		v.points = v.points[1:]
	}
	behind := int64(0)
	if len(v.points) > 0 {
		behind = max(0, v.p.now().UnixMilli()-v.points[0].Due())
	} else {
		done = v.next - 1
	}
	v.behind.Store(behind)
	k := offsetKey{v.p.pops.revive, reviveGroup}
	if done > v.p.offsets.query(k, v.queue) {
		v.p.pops.written.Store(true)
		v.p.offsets.commit(k, v.queue, done)
	}
	return err
}

// enough reports whether reading can wait, because there are many checkpoints, and all
// acknowledgements for the first of them are known.
func (v *reviver) enough() bool {
	return len(v.points) >= v.most && v.points[0].Due()+reviveMargin < v.seen
}

// readNew reads new records. more says whether some are left.
func (v *reviver) readNew(stop <-chan struct{}) (more bool, err error) {
	topic := v.p.pops.revive
	defer v.res.Release()
	for v.next < v.p.store.MaxOffset(topic, v.queue) {
		if v.enough() || task.Stopped(stop) {
			return true, nil
		}
		v.p.store.Get(store.GetQuery{Group: reviveGroup, Topic: topic, Queue: v.queue, Offset: v.next, MaxMessages: max(1, v.most/20)}, &v.res)
		if v.res.Status != store.Found && v.res.Next <= v.next {
			return true, fmt.Errorf("read the revive topic at %d: %s", v.next, v.res.Status)
		}
		at := 0
		for _, segment := range v.res.Segments {
			err := protocol.DecodeMessages(segment, func(m *protocol.Message) error {
				v.take(m, v.res.Offsets[at])
				at++
				return nil
			})
			if err != nil {
				v.p.log.Error("record of the revive topic cannot be read", "queue", v.queue, "offset", v.next, "err", err)
			}
		}
		v.next = v.res.Next
		v.read.Store(v.next)
	}
	return false, nil
}

// take handles one record. An acknowledgement without a checkpoint belongs to one that is finished.
func (v *reviver) take(m *protocol.Message, at int64) {
	tag, _ := protocol.Property(m.Properties, protocol.PropTags)
	v.text = append(v.text[:0], m.Body...) // decoding changes it
	var err error
	switch tag {
	case protocol.TagPopCheckpoint:
		p := &revivePoint{at: at}
		if err = p.Decode(v.text); err != nil {
			break
		}
		if p.BrokerName == "" {
			p.BrokerName = v.p.Name()
		}
		if v.seen = max(v.seen, p.Due()-ackCheckpoint); v.known[p.key()] == nil {
			v.points, v.known[p.key()] = append(v.points, p), p
			v.p.metrics.read(tag, p.Group, p.Topic, v.queue)
		}
	case protocol.TagPopAck, protocol.TagPopBatchAck:
		var a protocol.PopAck
		if err = a.Decode(v.text); err == nil {
			v.p.metrics.read(tag, a.Group, a.Topic, v.queue)
			v.ack(&a)
		}
	}
	if err != nil {
		v.p.log.Error("record of the revive topic is skipped", "queue", v.queue, "offset", at, "err", err)
	}
}

func (v *reviver) ack(a *protocol.PopAck) {
	if a.BrokerName == "" {
		a.BrokerName = v.p.Name()
	}
	p := v.known[reviveKey{a.Topic, a.Group, a.BrokerName, a.QueueID, a.StartOffset, a.PopTime}]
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

func (p *revivePoint) key() reviveKey {
	return reviveKey{p.Topic, p.Group, p.BrokerName, p.QueueID, p.StartOffset, p.PopTime}
}

// revive delivers again the messages of a checkpoint that were not acknowledged. Messages
// for which that fails get a new checkpoint, so that they do not delay others. If revive
// returns an error, the checkpoint is tried again.
func (v *reviver) revive(ck *protocol.PopCheckpoint) error {
	p := v.p
	lacks := p.lacks(ck)
	if !lacks && (p.topics.get(normalTopic(ck.Topic, ck.Group)) == nil || p.groups.find(ck.Group) == nil) {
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
		if errors.Is(err, errAway) || lacks || p.isSlave() { // the other messages would fail too, and take as long
			break
		}
	}
	if failed != nil {
		return v.postpone(ck, failed)
	}
	return nil
}

// reviveDelays are the waits, as in Java, before the next attempts for messages that could
// not be read or stored.
var reviveDelays = [...]time.Duration{
	10 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
	6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

// postpone writes a later checkpoint for the messages that are not done.
func (v *reviver) postpone(ck *protocol.PopCheckpoint, why error) error {
	p := v.p
	attempts, _ := strconv.Atoi(ck.Attempts) // "" counts as 0
	attempts = max(attempts, 0)
	about := []any{"broker", ck.BrokerName, "topic", ck.Topic, "group", ck.Group, "queue", ck.QueueID, "offset", ck.StartOffset, "attempts", attempts + 1, "err", why}
	if attempts >= len(reviveDelays) && p.config().SkipCheckpointAtLast {
		p.log.Error("messages that were not acknowledged are given up", about...)
		return nil
	}
	later := *ck
	later.BitMap, later.Num, later.Diffs = 0, 0, nil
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
	later.InvisibleTime = p.now().Add(wait).UnixMilli() - ck.PopTime
	later.ReviveTime = later.Due()
	if status := p.putCheckpoint(&v.note, v.queue, &later); status != store.PutOK {
		return fmt.Errorf("%w; store their checkpoint once more: %s", why, status)
	}
	p.log.Warn("messages that were not acknowledged cannot be delivered again yet", about...)
	return nil
}

// normalTopic returns the topic from which a group popped. topic is where the messages
// were, which may be a retry topic.
func normalTopic(topic, group string) string {
	if !isRetryTopic(topic) {
		return topic
	}
	own := strings.TrimPrefix(topic, protocol.PrefixRetry+group)
	if own == "" { // somebody pops from the retry topic for messages that were sent back
		return topic
	}
	return own[1:]
}

// reviveOne puts a message into the group's retry topic, if it is still there.
func (v *reviver) reviveOne(ck *protocol.PopCheckpoint, offset int64) error {
	if ck.BrokerName == v.p.Name() {
		return v.reviveOwn(ck, offset)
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

// reviveOwn is reviveOne for a message of this broker.
func (v *reviver) reviveOwn(ck *protocol.PopCheckpoint, offset int64) error {
	defer v.res.Release()
	v.p.store.Get(store.GetQuery{Group: reviveGroup, Topic: ck.Topic, Queue: ck.QueueID, Offset: offset, MaxMessages: 1}, &v.res)
	if v.res.Status == store.OffsetFoundNull && v.res.Next == offset { // it is there
		return fmt.Errorf("message at %d: the disk cannot read it", offset)
	}
	if v.res.Status != store.Found || v.res.Offsets[0] != offset {
		v.p.log.Info("message that was not acknowledged is no longer in its queue", "topic", ck.Topic, "queue", ck.QueueID, "offset", offset, "status", v.res.Status)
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
	m.Topic, m.QueueID, m.Version, m.PreparedTransactionOffset = p.popRetryTopic(ck), 0, 0, 0
	m.ReconsumeTimes = protocol.Increment(m.ReconsumeTimes)
	m.BornHost, m.StoreHost = p.storeHost, p.storeHost
	before := m.Properties
	m.Properties = protocol.SetProperty(before, protocol.PropOriginGroup, ck.Group)
	if _, ok := protocol.Property(before, protocol.PropFirstPopTime); !ok {
		m.Properties = protocol.SetProperty(m.Properties, protocol.PropFirstPopTime, number(ck.PopTime))
	}
	put := p.outlet().Append
	if p.lacks(ck) {
		put = func(m *protocol.Message) store.PutResult { return p.sendRetry(normalTopic(ck.Topic, ck.Group), m) }
	}
	res := put(m)
	if res.Status == store.PropertiesSizeExceeded && m.Properties != before { // there is no room for the new properties
		m.Properties = protocol.RemoveProperty(before, protocol.PropOriginGroup)
		res = put(m)
	}
	p.metrics.cameAgain(ck.Group, ck.Topic, res.Status)
	if _, ok := storedCode(res.Status); !ok {
		return fmt.Errorf("store a message of %s: %s", m.Topic, res.Status)
	}
	p.countStored(m.Topic, &res)
	if ck.PopTime >= p.started.UnixMilli() {
		p.endPopped(popKey{offsetKey{ck.Topic, ck.Group}, ck.QueueID}, 1)
	}
	return nil
}

// popRetryTopic returns the retry topic for the messages of a checkpoint, and creates it if
// it does not exist and consumers look for it here.
func (p *popping) popRetryTopic(ck *protocol.PopCheckpoint) string {
	name := ck.Topic
	if !isRetryTopic(name) {
		version := protocol.PopRetryV1
		if p.config().RetryTopicV2 {
			version = protocol.PopRetryV2
		}
		name = protocol.PopTopic(int32(version), ck.Topic, ck.Group)
	}
	if p.topics.get(name) == nil && !p.isSlave() && !p.lacks(ck) {
		p.topics.ensure(name, 1, protocol.PermRead|protocol.PermWrite, false, 0)
		if k := (offsetKey{name, ck.Group}); p.offsets.query(k, 0) < 0 {
			p.offsets.commit(k, 0, 0)
		}
	}
	return name
}
