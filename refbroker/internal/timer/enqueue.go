package timer

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

const (
	enqueueBatch  = 128
	minRetryDelay = 50 * time.Millisecond
	maxRetryDelay = 5 * time.Second
)

// runEnqueue tails the timer topic.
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
			t.log.Warn("cannot enqueue a timer message, will retry", "offset", t.position().next, "retry", delay, "err", err)
		case n > 0: // the batch may have ended with a file of the consume queue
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

// enqueue processes the next messages of the timer topic and returns their number. After an error, the next
// call retries the failed message.
func (t *Timer) enqueue() (n int, err error) {
	if t.opt.Settings().TimerStopEnqueue || t.FatalError() != nil {
		return 0, nil //nolint:nilerr // fail has logged it
	}

	p := t.position()
	if lowest := t.opt.Store.MinOffset(Topic, 0); p.next < lowest {
		t.log.Warn("timer messages expired before they were enqueued", "offset", p.next, "min", lowest)
		t.moveTo(&p, lowest, -1)
	}

	next, seen := p.next, int64(-1)
	var last pendingAck // of the overdue messages
	readErr := t.opt.Store.EachUnit(Topic, 0, next, func(u *store.Unit) bool {
		hasReachedMaster := p.slave && next >= p.masterOffset
		if hasReachedMaster || u.Phys < 0 || u.Size <= 0 || task.Stopped(t.stop) {
			return false
		}

		if !t.isEnqueued(u.Phys) {
			if err = t.enqueueMessage(u.Phys, u.Size, p.generation, &last); err != nil {
				return false
			}
		}

		n++
		next++
		seen = u.Phys
		return n < enqueueBatch
	})

	err = cmp.Or(err, readErr)
	if late := t.awaitAck(&last); late != nil {
		return 0, errors.Join(err, late)
	}

	t.moveTo(&p, next, seen)
	if errors.Is(err, errRepositioned) || errors.Is(err, errNotDue) {
		err = nil
	}
	return n, err
}

// position is a snapshot of the timer's position in its topic.
type position struct {
	next         int64
	slave        bool
	masterOffset int64 // slaves only
	generation   int
}

func (t *Timer) position() position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return position{t.next, t.slave, t.masterOffset, t.generation}
}

// errRepositioned means that recovery has reset the position meanwhile.
var errRepositioned = errors.New("the timer's position in its topic was reset")

// moveTo advances to offset next, which follows the message at phys, unless the position was reset meanwhile.
func (t *Timer) moveTo(p *position, next, phys int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.generation != p.generation {
		return
	}

	p.next = next
	t.next = next
	i, _ := t.searchEnqueued(phys + 1)
	t.enqueuedAhead = t.enqueuedAhead[i:]
	if len(t.enqueuedAhead) == 0 {
		t.enqueuedAhead = nil
	}
}

// enqueueMessage puts a message into its slot. If it is overdue, it is delivered and added to last.
func (t *Timer) enqueueMessage(phys int64, size int32, generation int, last *pendingAck) error {
	var c request
	if ok, err := t.loadRequest(&unit{phys: phys, size: size}, &c); !ok {
		return err
	}

	now := t.now()
	t.lastEnqueued.Store(c.message.StoreTimestamp)
	t.lastEnqueueAt.Store(now)
	t.enqueued.add(now)
	if err := t.routeRequest(&c, phys, size, generation, last); err != nil {
		return err
	}
	if t.opt.OnEnqueued != nil {
		t.opt.OnEnqueued(c.realTopic, c.deliverAt-c.message.BornTimestamp)
	}

	return nil
}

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
		t.log.Warn("a timer message to be deleted was already delivered", "key", c.deleteKey)
		return nil
	}
	return t.deliver(c, last)
}

// neverEnqueued is the TIMER_ENQUEUE_MS of an overdue message.
const neverEnqueued = 1<<63 - 1

// errSlotPending means that a slot still holds an older time that is not durably delivered. This happens after
// days of downtime.
var errSlotPending = errors.New("the slot still holds undelivered messages from the wheel's previous cycle")

// errNotDue means that a message's slot is closed but not due, because the clock was set back. The message waits
// until the dequeue loop has followed the clock or, after a small step, until it is due.
var errNotDue = errors.New("the slot is closed, but not due")

// placement is the result of addToSlot.
type placement int

const (
	placedInSlot   placement = iota
	overdue                  // deliver it now
	overdueOnSlave           // the master has delivered it
)

// addToSlot adds a message to its slot, unless that is in the past. In that case it sets c.roll if the final
// slot is still ahead, so that the message must be rolled.
func (t *Timer) addToSlot(c *request, phys int64, size int32, generation int) (placement, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.generation != generation {
		return 0, errRepositioned
	}
	if t.incomplete {
		return 0, errIncomplete
	}

	t.advanceWriteTime()
	late, open := overdue, t.writeTime
	if t.slave { // the next master may be behind this one, and its deliveries may replace this one's
		late = overdueOnSlave
		open = min(open, max(t.loadedFrom, t.readTime-lookBack))
	} else if open > c.deliverAt && c.deliverAt >= t.floor(t.now()) {
		return 0, errNotDue
	}

	if c.deliverAt < open {
		return late, nil
	}

	at, roll := rollTo(c.deliverAt, t.floor(c.message.StoreTimestamp), t.maxSlotDistance(), t.precision)
	if at < open {
		c.slot = at
		c.roll = true
		return late, nil
	}

	u := unit{
		magic:     magicDefault,
		writeTime: min(t.writeTime, at),
		phys:      phys,
		size:      size,
		topicHash: protocol.JavaHash(c.realTopic),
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
	if t.wheel.isOccupied(at, t.loadedFrom) { // by a delivered time
		t.loadedFrom = t.checkpoint.LastReadTimeMs
	}

	s, _ := t.wheel.get(at)
	u.prev = s.last
	u.delay = int32(at - u.writeTime)
	pos, err := t.units.append(&u)
	if err != nil {
		return 0, err
	}

	i, _ := t.searchEnqueued(phys)
	t.enqueuedAhead = slices.Insert(t.enqueuedAhead, i, entry{phys, at})
	t.wheel.add(at, pos, u.deletes())
	if !t.slave { // a slave copies the master's counts
		t.addCount(c, u.deletes(), 1)
	}

	return placedInSlot, nil
}

// maxSlotDistance returns how far ahead a message may be placed, in ms. The commit log must still have the
// message when its slot is due, even if the broker is a little late.
func (t *Timer) maxSlotDistance() int64 {
	if t.opt.Retention != nil {
		if kept := t.opt.Retention(); kept > 0 {
			return min(t.window, t.floor(kept/4*3))
		}
	}
	return t.window
}

// rollTo returns the slot for a delivery time: its own or, if that is beyond the window, a nearer one from
// which the message is rolled. It leaves at least a third of the window for the last step. The result depends
// on the store time, not the current time, because a slave reads later and must choose the same slot.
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

// addCount updates the number of waiting messages of a topic.
func (t *Timer) addCount(c *request, deletes bool, n int64) {
	if deletes {
		n = -n
	}
	t.counts.Add(c.realTopic, n, t.now())
}

// advanceWriteTime closes past slots to new messages. The caller holds mu.
func (t *Timer) advanceWriteTime() {
	if !t.slave {
		t.writeTime = max(t.writeTime, t.floor(t.now()))
	}
}
