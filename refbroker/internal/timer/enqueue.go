package timer

import (
	"errors"
	"slices"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

const (
	enqueueBatch  = 64
	minRetryDelay = 50 * time.Millisecond
	maxRetryDelay = 5 * time.Second
)

// runEnqueue follows the timer topic.
func (t *Timer) runEnqueue() {
	wait := time.NewTimer(0)
	defer wait.Stop()
	pause := minRetryDelay
	for {
		var wakeup <-chan struct{}
		delay := time.Duration(t.precision) * time.Millisecond
		n, err := t.enqueue()
		switch {
		case err != nil:
			delay = pause
			pause = min(2*pause, maxRetryDelay)
			t.log.Warn("timer message is not put into its slot yet", "offset", t.position().next, "retry", delay, "err", err)
		case n == enqueueBatch:
			delay, pause = 0, minRetryDelay
		default:
			wakeup, pause = t.wakeup, minRetryDelay
		}
		wait.Reset(delay)
		select {
		case <-t.stop:
			return
		case <-wakeup:
		case <-wait.C:
		}
	}
}

// enqueue deals with the next messages of the timer topic and returns how many
// there were. After an error the one at the offset is tried again.
func (t *Timer) enqueue() (n int, err error) {
	if t.opt.Settings().TimerStopEnqueue || t.FatalError() != nil {
		return 0, nil //nolint:nilerr // fail has logged it
	}
	p := t.position()
	if lowest := t.opt.Store.MinOffset(Topic, 0); p.next < lowest {
		t.log.Warn("timer messages expired before they were put into their slots", "offset", p.next, "min", lowest)
		t.moveTo(&p, lowest, -1)
	}
	next, seen := p.next, int64(-1)
	var last pendingAck // of the messages that came too late for a slot
	for ; n < enqueueBatch && err == nil && (!p.slave || next < p.masterOffset) && !task.Stopped(t.stop); n++ {
		phys, size, _, ok := t.opt.Store.ConsumeQueueUnit(Topic, 0, next)
		if !ok {
			break
		}
		if !t.isEnqueued(phys) {
			if err = t.enqueueMessage(phys, size, p.generation, &last); err != nil {
				break
			}
		}
		next, seen = next+1, phys
	}
	if late := t.awaitAck(&last); late != nil {
		return 0, errors.Join(err, late)
	}
	t.moveTo(&p, next, seen)
	if errors.Is(err, errRepositioned) {
		err = nil
	}
	return n, err
}

// position is where the timer is in its topic.
type position struct {
	next         int64
	slave        bool
	masterOffset int64 // of a slave: how far the master is
	generation   int
}

func (t *Timer) position() position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return position{t.next, t.slave, t.masterOffset, t.generation}
}

// errRepositioned says that the place in the topic was looked for anew meanwhile.
var errRepositioned = errors.New("the timer goes on elsewhere in its topic")

// moveTo moves on to an offset, after the message at phys, unless the place was
// looked for anew meanwhile.
func (t *Timer) moveTo(p *position, next, phys int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.generation != p.generation {
		return
	}
	p.next, t.next = next, next
	i, _ := slices.BinarySearch(t.enqueuedAhead, phys+1)
	if t.enqueuedAhead = t.enqueuedAhead[i:]; len(t.enqueuedAhead) == 0 {
		t.enqueuedAhead = nil
	}
}

// enqueueMessage puts a message into its slot, or delivers it if its time has passed. Then last
// says what has to be waited for.
func (t *Timer) enqueueMessage(phys int64, size int32, generation int, last *pendingAck) error {
	var c request
	if ok, err := t.loadRequest(&unit{phys: phys, size: size}, &c); !ok {
		return err
	}
	now := t.now()
	t.lastEnqueued.Store(c.m.StoreTimestamp)
	t.lastEnqueueAt.Store(now)
	t.enqueued.add(now)
	if err := t.routeRequest(&c, phys, size, generation, last); err != nil {
		return err
	}
	if t.opt.OnEnqueued != nil {
		t.opt.OnEnqueued(c.realTopic, c.deliverAt-c.m.BornTimestamp)
	}
	return nil
}

// routeRequest is note for a message that was read.
func (t *Timer) routeRequest(c *request, phys int64, size int32, generation int, last *pendingAck) error {
	if !t.position().slave && t.rolledBefore(c) {
		return nil
	}
	fate, err := t.addToSlot(c, phys, size, generation)
	if err != nil || fate != overdue {
		return err
	}
	c.enqueueMs = neverEnqueued
	if c.deleteKey != "" && !c.roll {
		t.log.Warn("a message that was to be deleted has been delivered already", "key", c.deleteKey)
		return nil
	}
	return t.deliver(c, last)
}

// neverEnqueued stands in TIMER_ENQUEUE_MS of a message that came too late for a slot.
const neverEnqueued = 1<<63 - 1

// errSlotPending says that the slot of a time has an older time that is not
// delivered yet, or not durably, after days without a broker.
var errSlotPending = errors.New("the slot is not delivered yet for the time fourteen days before")

// placement is what becomes of a message of the timer topic.
type placement int

const (
	placedInSlot   placement = iota
	overdue                  // it is to be delivered at once
	overdueOnSlave           // and the master has done that
)

// addToSlot adds a message to the slot of its time, if that is not past. If it is, roll of
// c may say that the message is to be put back nevertheless: its last slot is still to
// come.
func (t *Timer) addToSlot(c *request, phys int64, size int32, generation int) (placement, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.generation != generation {
		return 0, errRepositioned
	}
	late := overdue
	if t.slave {
		late = overdueOnSlave
	}
	t.advanceWriteTime()
	if c.deliverAt < t.writeTime {
		return late, nil
	}
	u := unit{magic: magicDefault, writeTime: t.writeTime, phys: phys, size: size, topicHash: protocol.JavaHash(c.realTopic)}
	at, roll := rollTo(c.deliverAt, t.floor(c.m.StoreTimestamp), t.maxSlotDistance(), t.precision)
	if at < t.writeTime {
		c.slot, c.roll = at, true
		return late, nil
	}
	if roll {
		u.magic |= magicRoll
	}
	if c.deleteKey != "" {
		u.magic |= magicDelete
	}
	if t.wheel.isOccupied(at, t.checkpoint.LastReadTimeMs) {
		return 0, errSlotPending
	}
	if t.wheel.isOccupied(at, t.loadedFrom) { // by a time that is delivered
		t.loadedFrom = t.checkpoint.LastReadTimeMs
	}
	s, _ := t.wheel.get(at)
	u.prev, u.delay = s.last, int32(at-t.writeTime)
	pos, err := t.units.append(&u)
	if err != nil {
		return 0, err
	}
	i, _ := slices.BinarySearch(t.enqueuedAhead, phys)
	t.enqueuedAhead = slices.Insert(t.enqueuedAhead, i, phys)
	t.wheel.add(at, pos, u.deletes())
	if !t.slave { // the master's numbers are taken over
		t.addCount(c, u.deletes(), 1)
	}
	return placedInSlot, nil
}

// maxSlotDistance returns how far ahead a message may be put, ms: not so far that the commit log has
// deleted it when its slot comes, even if the broker is a little late then.
func (t *Timer) maxSlotDistance() int64 {
	if t.opt.Retention != nil {
		if kept := t.opt.Retention(); kept > 0 {
			return min(t.window, t.floor(kept/4*3))
		}
	}
	return t.window
}

// rollTo returns the slot for a time: its own, or a nearer one when it is
// further away than the window, from which it goes on later. So that there is
// time for the last step, a rest of less than a third of the window is not left.
// It depends on when the message was stored, not on when it is read: a slave reads
// later than its master, and has to come to the same slot.
func rollTo(out, stored, window, precision int64) (at int64, roll bool) {
	ahead := out - stored
	switch {
	case ahead < window:
		return out, false
	case ahead-window < window/precision/3*precision:
		return stored + window/precision/2*precision, true
	}
	return stored + window, true
}

// addCount keeps the number of waiting messages of a topic.
func (t *Timer) addCount(c *request, deletes bool, n int64) {
	if deletes {
		n = -n
	}
	t.counts.Add(c.realTopic, n, t.now())
}

// advanceWriteTime closes the slots that are past. It is called with the lock held.
func (t *Timer) advanceWriteTime() {
	if !t.slave {
		t.writeTime = max(t.writeTime, t.floor(t.now()))
	}
}
