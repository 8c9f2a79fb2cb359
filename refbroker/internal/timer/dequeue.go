package timer

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// runDequeue is the dequeue loop. It returns when the timer stops.
func (t *Timer) runDequeue() {
	for {
		delay, err := t.dequeue()
		if errors.Is(err, errStopped) {
			return
		}
		if err != nil {
			delay = maxRetryDelay
			t.log.Error("cannot deliver a timer slot, will retry", "retry", delay, "err", err)
		}
		if !task.Sleep(t.stop, delay) {
			return
		}
	}
}

// dequeue delivers the due slots and returns the delay until the next check.
func (t *Timer) dequeue() (time.Duration, error) {
	for {
		delay, isIdle, err := t.dequeueSlot()
		if err != nil || isIdle {
			return delay, err
		}
	}
}

// dequeueSlot delivers the next due slot. If there is nothing to do now, it reports isIdle and the delay until the next check.
func (t *Timer) dequeueSlot() (delay time.Duration, isIdle bool, _ error) {
	step := time.Duration(t.precision) * time.Millisecond
	if task.Stopped(t.stop) {
		return 0, false, errStopped
	}
	if t.opt.Settings().TimerStopDequeue || t.FatalError() != nil {
		return step / 10, true, nil //nolint:nilerr // fail has logged it
	}

	// A slot that an error has interrupted is resumed, unless the broker was a slave meanwhile. Advancing by 0 checks that.
	if t.slot != nil && !t.advanceReadTime(t.slot, 0) {
		t.slot = nil
	}

	position := t.position()
	if position.slave {
		return step / 10, true, nil
	}

	if t.slot == nil {
		units, slotTime, err := t.dueUnits()
		switch {
		case errors.Is(err, errBrokenChain) && t.lastRebuiltSlot != slotTime: // rebuilding twice for one slot would not help
			t.lastRebuiltSlot = slotTime
			err = t.rebuildWheel()
			t.NotifyArrival()
			return 0, false, err
		case err != nil:
			return 0, false, err
		case units == nil:
			// A slot is due when it has ended. The delay is capped, in case the clock was set back.
			slotEnd := time.UnixMilli(slotTime).Add(step)
			return min(slotEnd.Sub(t.opt.Now()), step), true, nil
		}

		t.slot = &slotWork{slotTime: slotTime, units: units, generation: position.generation}
	}

	// The read time passes the slot only after all its messages are stored, so that a crash repeats the slot and loses nothing.
	if err := t.deliverSlot(t.slot); err != nil {
		return 0, false, err
	}

	t.advanceReadTime(t.slot, t.precision)
	t.slot = nil
	return 0, false, nil
}

// advanceReadTime moves the read time past work by the given ms. It returns false if work is no longer the current
// slot, which happens if the broker was a slave meanwhile.
func (t *Timer) advanceReadTime(work *slotWork, by int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.slave || t.readTime != work.slotTime || t.generation != work.generation {
		return false
	}
	t.readTime += by
	t.delivered = true
	return true
}

// dueUnits advances the read time to the next due slot that has messages, and returns its units, newest first,
// and the read time.
func (t *Timer) dueUnits() ([]unit, int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.incomplete {
		return nil, t.readTime, errIncomplete
	}

	t.followClockBack()
	t.advanceWriteTime()

	end := max(t.readTime, min(t.writeTime, t.floor(t.now()))) // after a small step back, closed slots may not be due
	for {
		t.readTime = t.wheel.next(t.readTime, end)
		s, ok := t.wheel.get(t.readTime)
		if !ok || t.readTime >= end {
			return nil, t.readTime, nil
		}

		units, err := t.readChain(t.readTime, s)
		if err != nil || len(units) > 0 {
			return units, t.readTime, err
		}

		t.readTime += t.precision
	}
}

// followClockBack follows a clock that was set back; otherwise new messages would have no open slot
// until the clock had caught up. The slots in between were delivered, and are cleared for reuse. A step of more
// than half the wheel needs a restart, because old and new slots would collide. The caller holds mu, and no
// slot is being delivered.
func (t *Timer) followClockBack() {
	now := t.floor(t.now())
	read := t.readTime
	stepBack := t.writeTime - now
	halfWheel := t.wheel.slots / 2 * t.precision
	if t.slave || stepBack <= store.ClockSlack.Milliseconds() || stepBack > halfWheel {
		return
	}

	t.log.Warn("the clock was set back, or a former master's was ahead; the timer follows it", "from", t.writeTime, "to", now)
	t.wheel.each(now, func(ms int64, _ slot) {
		if ms < read {
			t.wheel.put(ms, emptySlot)
		}
	})

	t.loadedFrom = max(t.loadedFrom, read)
	t.checkDuplicatesUntil = max(t.checkDuplicatesUntil, t.writeTime)
	t.readTime = min(read, now)
	t.writeTime = now
}

// readChain returns a slot's units, newest first. A chain that leads into an expired file ends there.
func (t *Timer) readChain(slotTime int64, s slot) ([]unit, error) {
	var units []unit
	r := unitReader{log: t.units}
	before := t.units.writePos
	for pos := s.last; pos >= t.units.minPos(); {
		u, ok, err := r.unit(pos)
		if err != nil {
			return nil, err
		}

		// Each unit must lie before its successor, or a damaged link could form a cycle.
		if !ok || pos >= before || t.floor(u.due()) != slotTime {
			return nil, fmt.Errorf("%w: slot %d, position %d", errBrokenChain, slotTime, pos)
		}

		units = append(units, u)
		before = pos
		pos = u.prev
	}

	return units, nil
}

// errBrokenChain means that a slot's chain of units in the timer log is invalid.
var errBrokenChain = errors.New("the chain of a timer slot is broken")

// slotWork is the state of a slot's delivery, which resumes from it after an error.
type slotWork struct {
	slotTime        int64
	generation      int
	units           []unit // the remaining ones, newest first
	deletionsLoaded bool
	deleted         map[string]*deletion
	staged          []delivery
	last            pendingAck
}

// maxStaged is how many messages of a slot share one write.
const maxStaged = 256

// deliverSlot delivers a slot's messages, oldest first, except those that the slot also has a deletion for.
func (t *Timer) deliverSlot(work *slotWork) (err error) {
	// The deletions are read first, because each one is newer than the message that it cancels.
	if !work.deletionsLoaded {
		if work.deleted, err = t.loadDeletions(work.units); err != nil {
			return err
		}
		work.deletionsLoaded = true
	}

	// An earlier attempt may have left deliveries staged. They are older than the remaining units, so they come first.
	if err := t.finishStaged(work); err != nil {
		return err
	}
	if err := t.deliverUnits(work); err != nil {
		return err
	}

	// Enqueueing a deletion has lowered the count of waiting messages. That is undone if the deletion has cancelled nothing.
	for _, d := range work.deleted {
		if !d.matched {
			t.addCount(&d.request, false, 1)
		}
	}
	work.deleted = nil // so that a retry after an error in awaitAck does not count them again

	return t.awaitAck(&work.last)
}

// deliverUnits delivers the remaining units of a slot, oldest first. It removes each unit once it is staged, so that a retry
// resumes after it.
func (t *Timer) deliverUnits(work *slotWork) error {
	for len(work.units) > 0 {
		oldest := len(work.units) - 1
		if u := &work.units[oldest]; !u.isDueDeletion() {
			if err := t.deliverUnit(work, u); err != nil {
				return errors.Join(err, t.finishStaged(work)) // every append that has begun must be finished
			}
		}
		work.units = work.units[:oldest]

		if work.mustFinishStaged() {
			if err := t.finishStaged(work); err != nil {
				return err
			}
		}
	}

	return nil
}

// mustFinishStaged reports whether the staged deliveries must be completed before another one begins. That includes the case
// that the last one has failed, because it is retried only then, and later messages should not overtake it.
func (w *slotWork) mustFinishStaged() bool {
	if len(w.staged) == 0 {
		return false
	}

	hasFailed := w.staged[len(w.staged)-1].res.Status != store.PutOK
	return hasFailed || len(w.staged) == maxStaged || len(w.units) == 0
}

// isDueDeletion reports whether u cancels a message in this slot. A deletion that is rolled takes effect in a later slot, and is
// stored again like any other message until then.
func (u *unit) isDueDeletion() bool { return u.deletes() && !u.rolls() }

// deletion is a message that cancels another.
type deletion struct {
	request
	matched bool
}

// loadDeletions returns the deletions among units, by deleteKey.
func (t *Timer) loadDeletions(units []unit) (map[string]*deletion, error) {
	var all map[string]*deletion
	for i := range units {
		u := &units[i]
		if !u.isDueDeletion() {
			continue
		}

		d := &deletion{}
		ok, err := t.loadRequest(u, &d.request)
		if err != nil {
			return nil, err
		}
		if !ok || d.deleteKey == "" {
			continue
		}

		if all == nil {
			all = map[string]*deletion{}
		}

		all[d.deleteKey] = d
	}

	return all, nil
}

// loadRequest reads a unit's message. It returns false without an error if the message can never be delivered.
// After an error, as while the store repairs the record, the caller must try again.
func (t *Timer) loadRequest(u *unit, req *request) (bool, error) {
	err := t.readMessage(u.phys, u.size, &req.message)
	if err == nil {
		err = req.parse()
	}
	if errors.Is(err, errMessageGone) || errors.Is(err, errNotTimerMessage) {
		t.log.Error("skipping a timer message that can never be delivered", "physical", u.phys, "size", u.size, "err", err)
		return false, nil
	}

	return err == nil, err
}

// deliverUnit stages the delivery of a unit's message, unless the message is cancelled or was delivered before.
func (t *Timer) deliverUnit(work *slotWork, u *unit) error {
	var req request
	if ok, err := t.loadRequest(u, &req); !ok {
		return err
	}

	if work.deleted != nil && req.uniqKey != "" && !u.rolls() {
		if d := work.deleted[deleteKey(req.realTopic, req.uniqKey)]; d != nil {
			d.matched = true
			return nil
		}
	}

	req.slot = work.slotTime
	req.enqueueMs = u.writeTime

	// A unit that Java wrote has no checksum, so the message has the last word on whether it is due.
	req.roll = u.rolls() || t.floor(req.deliverAt) > work.slotTime

	if !t.deliveredBefore(&req) {
		work.staged = append(work.staged, delivery{request: req})
		t.beginDelivery(&work.staged[len(work.staged)-1])
	}

	return nil
}

// finishStaged completes the staged appends. After an error, the unstored ones remain staged.
func (t *Timer) finishStaged(work *slotWork) error {
	// All appends are finished before any result is handled, because an error in the second loop ends it early.
	for i := range work.staged {
		t.opt.Store.FinishAppend(&work.staged[i].res)
	}

	for i := range work.staged {
		if err := t.finishDelivery(&work.staged[i], &work.last); err != nil {
			work.staged = slices.Delete(work.staged, 0, i)
			return err
		}
	}

	clear(work.staged)
	work.staged = work.staged[:0]
	return nil
}

// pendingAck is the commit log offset that must be flushed and replicated before the timer advances.
type pendingAck struct {
	end     int64
	pending bool
}

func (ack *pendingAck) add(res *store.PutResult) {
	ack.end = max(ack.end, res.End)
	ack.pending = ack.pending || res.Pending
}

// errNotReplicated means that the broker is no longer master, so its last deliveries may be truncated.
var errNotReplicated = errors.New("the last deliveries were not replicated")

// awaitAck waits until the deliveries are replicated, and flushed unless the flush times out. A new master
// resumes after their slot and would not deliver them again.
func (t *Timer) awaitAck(ack *pendingAck) error {
	for ack.pending {
		done := make(store.WaitChan, 1)
		t.opt.Store.AwaitFlush(ack.end, done)
		if <-done != store.FlushSlaveTimeout {
			break
		}
		if t.position().slave {
			return errNotReplicated
		}
		if !task.Sleep(t.stop, minRetryDelay) {
			return errStopped
		}
	}

	return nil
}

// request is a message of the timer topic with its parsed properties (Java: TimerRequest).
type request struct {
	message   protocol.Message // as stored in the timer topic
	deliverAt int64            // time of its final slot, ms
	realTopic string
	realQueue int32
	uniqKey   string
	deleteKey string // topic and unique key of the message that it deletes
	rollCount int    // how often it has been rolled back into the timer topic

	slot      int64 // time of its current slot, ms
	roll      bool  // it is rolled again instead of delivered
	enqueueMs int64
}

// errNotTimerMessage means that a message lacks a valid delivery time or destination.
var errNotTimerMessage = errors.New("not a timer message")

func (c *request) parse() error {
	var out, queue string
	protocol.EachProperty(c.message.Properties, func(name, value string) bool {
		switch name {
		case protocol.PropTimerOutMs:
			out = value
		case protocol.PropRealTopic:
			c.realTopic = value
		case protocol.PropRealQueueID:
			queue = value
		case protocol.PropUniqKey:
			c.uniqKey = value
		case protocol.PropTimerDelUniqKey:
			c.deleteKey = value
		case protocol.PropTimerRollTimes:
			c.rollCount, _ = strconv.Atoi(value) // 0 if it is not a number
		}

		return true
	})

	ms, err := strconv.ParseInt(out, 10, 64)
	if err != nil || ms < 0 {
		return fmt.Errorf("%w: %s is %q", errNotTimerMessage, protocol.PropTimerOutMs, out)
	}

	id, err := strconv.ParseInt(queue, 10, 32)
	if err != nil || id < 0 || c.realTopic == "" || c.realTopic == Topic {
		return fmt.Errorf("%w: its destination is %q, queue %q", errNotTimerMessage, c.realTopic, queue)
	}

	c.deliverAt = ms
	c.slot = ms
	c.realQueue = int32(id)

	// The sender of a deletion is authorized for that topic only.
	if c.deleteKey != "" && !strings.HasPrefix(c.deleteKey, deleteKey(c.realTopic, "")) {
		c.deleteKey = deleteKey(c.realTopic, c.deleteKey)
	}
	return nil
}

// deleteKey identifies a message as TIMER_DEL_UNIQKEY does. Up to RocketMQ 5.3.1, and by default after 5.3.3,
// that property holds only the unique key, which here refers to a message of the same topic.
func deleteKey(topic, uniqKey string) string { return topic + "+" + uniqKey }

// isDeliveredCopy reports whether m results from delivering or rolling c. The unique key alone is not enough: a
// recall has the key of its target, and some clients reuse keys.
func (c *request) isDeliveredCopy(m *protocol.Message) bool {
	if m.BornTimestamp != c.message.BornTimestamp || m.BodyCRC != c.message.BodyCRC {
		return false
	}

	uniq, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
	out, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
	_, dequeued := protocol.Property(m.Properties, protocol.PropTimerDequeueMs)
	rolls, _ := protocol.Property(m.Properties, protocol.PropTimerRollTimes)
	rollCount, _ := strconv.Atoi(rolls)

	isSameMessage := uniq == c.uniqKey && out == strconv.FormatInt(c.deliverAt, 10)
	isFromEarlierRoll := c.roll && rollCount <= c.rollCount
	return dequeued && isSameMessage && !isFromEarlierRoll
}

// buildMessage returns the message to store, addressed to its real topic or, for a roll, to the timer topic. It
// sets the timer's properties and, like Java, keeps all others.
func (c *request) buildMessage(now int64) *protocol.Message {
	m := c.message
	set := func(name string, value int64) {
		m.Properties = protocol.SetProperty(m.Properties, name, strconv.FormatInt(value, 10))
	}

	set(protocol.PropTimerEnqueueMs, c.enqueueMs)

	if c.roll {
		set(protocol.PropTimerRollTimes, int64(c.rollCount+1))
	} else {
		m.Topic = c.realTopic
		m.QueueID = c.realQueue
	}

	set(protocol.PropTimerDequeueMs, now)
	m.PreparedTransactionOffset = 0
	return &m
}

// deliver stores an overdue message at once.
func (t *Timer) deliver(req *request, last *pendingAck) error {
	if t.deliveredBefore(req) {
		return nil
	}
	d := delivery{request: *req}
	t.beginDelivery(&d)
	t.opt.Store.FinishAppend(&d.res)
	return t.finishDelivery(&d, last)
}

// delivery is a request whose append has begun.
type delivery struct {
	request
	topic string // destination
	now   int64
	res   store.PutResult
}

// beginDelivery begins the append; the caller must call FinishAppend.
func (t *Timer) beginDelivery(d *delivery) {
	d.now = t.now()
	m := d.buildMessage(d.now)
	d.topic = m.Topic
	d.res = t.opt.Store.BeginAppend(m)
}

// Java tries three times and then drops the message, unless timerEnableRetryUntilSuccess is set. Here no
// message is dropped: without that setting, the whole slot is retried later.
const (
	maxAttempts = 3
	retryStep   = 500 // ms, at a precision of a second
)

// finishDelivery handles the result of an append, and repeats a failed one. An error means that the delivery
// must be retried later.
func (t *Timer) finishDelivery(d *delivery, last *pendingAck) error {
	for try := 1; ; try++ {
		switch t.classifyStatus(d.res.Status) {
		case outcomeDrop:
			t.log.Error("skipping a timer message that can never be stored", "topic", d.realTopic,
				"physical", d.message.PhysicalOffset, "status", d.res.Status)
			t.countDequeued(d)
			return nil
		case outcomeStored:
			last.add(&d.res)
			t.dequeued.add(d.now)
			if t.opt.OnDelivered != nil {
				t.opt.OnDelivered(d.topic, &d.res)
			}
			t.countDequeued(d)
			return nil
		}

		if try >= maxAttempts && !t.opt.Settings().TimerEnableRetryUntilSuccess {
			return fmt.Errorf("store a message of %s: %s", d.realTopic, d.res.Status)
		}
		if !task.Sleep(t.stop, time.Duration(retryStep*t.precision/1000)*time.Millisecond) {
			return errStopped
		}

		t.beginDelivery(d)
		t.opt.Store.FinishAppend(&d.res)
	}
}

// countDequeued removes a message from the waiting counts.
func (t *Timer) countDequeued(d *delivery) {
	if t.opt.OnDequeued != nil {
		t.opt.OnDequeued(d.realTopic)
	}
	if d.enqueueMs != neverEnqueued {
		t.addCount(&d.request, d.deleteKey != "", -1)
	}
}

type appendOutcome int

const (
	outcomeStored appendOutcome = iota
	outcomeRetry
	outcomeDrop
)

func (t *Timer) classifyStatus(status store.Status) appendOutcome {
	switch status {
	case store.PutOK, store.FlushDiskTimeout, store.FlushSlaveTimeout, store.SlaveNotAvailable:
		return outcomeStored // stored, though less safely than requested
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return outcomeDrop
	case store.UnknownError:
		if t.opt.Settings().TimerSkipUnknownError {
			return outcomeDrop
		}
	}

	return outcomeRetry
}

// deliveredBefore reports whether the index shows that a message was delivered before a restart or failover.
func (t *Timer) deliveredBefore(req *request) bool {
	topic, due := req.realTopic, req.deliverAt
	if req.roll {
		topic, due = Topic, req.slot
	}
	return due <= t.duplicateHorizon() && t.hasCopy(req, topic, due)
}

func (t *Timer) duplicateHorizon() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkDuplicatesUntil
}

// rolledBefore reports whether a message that is being reread from the timer topic was already rolled.
func (t *Timer) rolledBefore(req *request) bool {
	t.mu.Lock()
	again := req.message.PhysicalOffset < t.rereadBefore
	t.mu.Unlock()

	if !again {
		return false
	}

	copied := *req
	copied.roll = true
	return t.hasCopy(&copied, Topic, req.message.StoreTimestamp)
}

// hasCopy reports whether topic has a delivered copy of req that was stored at or after from.
func (t *Timer) hasCopy(req *request, topic string, from int64) bool {
	if req.uniqKey == "" {
		return false
	}

	const margin = 2000 // index times have a precision of one second
	found := false
	t.opt.Store.QueryKeys(topic, req.uniqKey, 64, from-margin, t.duplicateHorizon()+margin, func(record []byte) {
		var m protocol.Message
		if _, err := protocol.DecodeMessage(record, &m); err != nil || m.Topic != topic {
			return
		}
		found = found || req.isDeliveredCopy(&m)
	})
	return found
}
