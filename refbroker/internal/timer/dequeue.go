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
	step := time.Duration(t.precision) * time.Millisecond
	for {
		if task.Stopped(t.stop) {
			return 0, errStopped
		}
		if t.opt.Settings().TimerStopDequeue || t.FatalError() != nil {
			return step / 10, nil //nolint:nilerr // fail has logged it
		}
		if t.slot != nil && !t.advanceReadTime(t.slot, 0) {
			t.slot = nil
		}

		p := t.position()
		if p.slave {
			return step / 10, nil
		}

		if t.slot == nil {
			units, ms, err := t.dueUnits()
			if errors.Is(err, errBrokenChain) && t.lastRebuiltSlot != ms { // rebuilding twice for one slot would not help
				t.lastRebuiltSlot = ms
				err = t.rebuildWheel()
				t.NotifyArrival()
				if err == nil {
					continue
				}
			}

			if err != nil {
				return 0, err
			}
			if units == nil { // capped, in case the clock was set back
				return min(time.UnixMilli(ms).Add(step).Sub(t.opt.Now()), step), nil
			}

			t.slot = &slotWork{ms: ms, units: units, generation: p.generation}
		}

		if err := t.deliverSlot(t.slot); err != nil {
			return 0, err
		}

		t.advanceReadTime(t.slot, t.precision)
		t.slot = nil
	}
}

// advanceReadTime moves the read time past w by the given ms. It returns false if w is no longer the current
// slot, which happens if the broker was a slave meanwhile.
func (t *Timer) advanceReadTime(w *slotWork, by int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.slave || t.readTime != w.ms || t.generation != w.generation {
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
	back := t.writeTime - now
	if t.slave || back <= store.ClockSlack.Milliseconds() || back > t.wheel.slots/2*t.precision {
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
func (t *Timer) readChain(ms int64, s slot) ([]unit, error) {
	var units []unit
	r := unitReader{log: t.units}
	for pos, before := s.last, t.units.writePos; pos >= t.units.minPos(); {
		u, ok, err := r.unit(pos)
		if err != nil {
			return nil, err
		}
		if !ok || pos >= before || t.floor(u.due()) != ms {
			return nil, fmt.Errorf("%w: slot %d, position %d", errBrokenChain, ms, pos)
		}

		units = append(units, u)
		before, pos = pos, u.prev
	}

	return units, nil
}

// errBrokenChain means that a slot's chain of units in the timer log is invalid.
var errBrokenChain = errors.New("the chain of a timer slot is broken")

// slotWork is the state of a slot's delivery, which resumes from it after an error.
type slotWork struct {
	ms              int64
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
func (t *Timer) deliverSlot(w *slotWork) (err error) {
	if !w.deletionsLoaded {
		if w.deleted, err = t.loadDeletions(w.units); err != nil {
			return err
		}
		w.deletionsLoaded = true
	}

	if err := t.finishStaged(w); err != nil { // left by an earlier attempt
		return err
	}

	for n := len(w.units); n > 0; n = len(w.units) {
		u := &w.units[n-1]
		if !u.deletes() || u.rolls() {
			if err := t.deliverUnit(w, u); err != nil {
				return errors.Join(err, t.finishStaged(w))
			}
		}

		w.units = w.units[:n-1]

		if k := len(w.staged); k == maxStaged || (k > 0 && (n == 1 || w.staged[k-1].res.Status != store.PutOK)) {
			if err := t.finishStaged(w); err != nil {
				return err
			}
		}
	}

	for _, d := range w.deleted {
		if !d.matched {
			t.addCount(&d.request, false, 1) // undo the decrement at enqueue
		}
	}

	w.deleted = nil
	return t.awaitAck(&w.last)
}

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
		if !u.deletes() || u.rolls() {
			continue
		}

		d := &deletion{}
		if ok, err := t.loadRequest(u, &d.request); err != nil {
			return nil, err
		} else if !ok || d.deleteKey == "" {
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
func (t *Timer) loadRequest(u *unit, c *request) (bool, error) {
	err := t.readMessage(u.phys, u.size, &c.m)
	if err == nil {
		err = c.parse()
	}
	if errors.Is(err, errMessageGone) || errors.Is(err, errNotTimerMessage) {
		t.log.Error("skipping a timer message that can never be delivered", "physical", u.phys, "size", u.size, "err", err)
		return false, nil
	}

	return err == nil, err
}

func (t *Timer) deliverUnit(w *slotWork, u *unit) error {
	var c request
	if ok, err := t.loadRequest(u, &c); !ok {
		return err
	}

	if w.deleted != nil && c.uniqKey != "" && !u.rolls() {
		if d := w.deleted[deleteKey(c.realTopic, c.uniqKey)]; d != nil {
			d.matched = true
			return nil
		}
	}

	// A unit that Java wrote has no checksum, so the message has the last word on whether it is due.
	c.slot = w.ms
	c.roll = u.rolls() || t.floor(c.deliverAt) > w.ms
	c.enqueueMs = u.writeTime
	if !t.deliveredBefore(&c) {
		w.staged = append(w.staged, delivery{request: c})
		t.beginDelivery(&w.staged[len(w.staged)-1])
	}

	return nil
}

// finishStaged completes the staged appends. After an error, the unstored ones remain staged.
func (t *Timer) finishStaged(w *slotWork) error {
	for i := range w.staged {
		t.opt.Store.FinishAppend(&w.staged[i].res)
	}

	for i := range w.staged {
		if err := t.finishDelivery(&w.staged[i], &w.last); err != nil {
			w.staged = slices.Delete(w.staged, 0, i)
			return err
		}
	}

	clear(w.staged)
	w.staged = w.staged[:0]
	return nil
}

// pendingAck is the commit log offset that must be flushed and replicated before the timer advances.
type pendingAck struct {
	end     int64
	pending bool
}

func (f *pendingAck) add(res *store.PutResult) {
	f.end = max(f.end, res.End)
	f.pending = f.pending || res.Pending
}

// errNotReplicated means that the broker is no longer master, so its last deliveries may be truncated.
var errNotReplicated = errors.New("the last deliveries were not replicated")

// awaitAck waits until the deliveries are replicated, and flushed unless the flush times out. A new master
// resumes after their slot and would not deliver them again.
func (t *Timer) awaitAck(f *pendingAck) error {
	for f.pending {
		done := make(store.WaitChan, 1)
		t.opt.Store.AwaitFlush(f.end, done)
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
	m         protocol.Message // as stored in the timer topic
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
	protocol.EachProperty(c.m.Properties, func(name, value string) bool {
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
	if m.BornTimestamp != c.m.BornTimestamp || m.BodyCRC != c.m.BodyCRC {
		return false
	}

	uniq, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
	out, _ := protocol.Property(m.Properties, protocol.PropTimerOutMs)
	_, dequeued := protocol.Property(m.Properties, protocol.PropTimerDequeueMs)
	rolls, _ := protocol.Property(m.Properties, protocol.PropTimerRollTimes)
	n, _ := strconv.Atoi(rolls)
	return dequeued && uniq == c.uniqKey && out == strconv.FormatInt(c.deliverAt, 10) && (!c.roll || n > c.rollCount)
}

// buildMessage returns the message to store, addressed to its real topic or, for a roll, to the timer topic. It
// sets the timer's properties and, like Java, keeps all others.
func (c *request) buildMessage(now int64) *protocol.Message {
	m := c.m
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
func (t *Timer) deliver(c *request, last *pendingAck) error {
	if t.deliveredBefore(c) {
		return nil
	}
	d := delivery{request: *c}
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
	d.topic, d.res = m.Topic, t.opt.Store.BeginAppend(m)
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
				"physical", d.m.PhysicalOffset, "status", d.res.Status)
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
func (t *Timer) deliveredBefore(c *request) bool {
	topic, due := c.realTopic, c.deliverAt
	if c.roll {
		topic, due = Topic, c.slot
	}
	return due <= t.duplicateHorizon() && t.hasCopy(c, topic, due)
}

func (t *Timer) duplicateHorizon() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkDuplicatesUntil
}

// rolledBefore reports whether a message that is being reread from the timer topic was already rolled.
func (t *Timer) rolledBefore(c *request) bool {
	t.mu.Lock()
	again := c.m.PhysicalOffset < t.rereadBefore
	t.mu.Unlock()

	if !again {
		return false
	}

	copied := *c
	copied.roll = true
	return t.hasCopy(&copied, Topic, c.m.StoreTimestamp)
}

// hasCopy reports whether topic has a delivered copy of c that was stored at or after from.
func (t *Timer) hasCopy(c *request, topic string, from int64) bool {
	if c.uniqKey == "" {
		return false
	}

	const margin = 2000 // index times have a precision of one second
	found := false
	t.opt.Store.QueryKeys(topic, c.uniqKey, 64, from-margin, t.duplicateHorizon()+margin, func(record []byte) {
		var m protocol.Message
		if _, err := protocol.DecodeMessage(record, &m); err != nil || m.Topic != topic {
			return
		}
		found = found || c.isDeliveredCopy(&m)
	})
	return found
}
