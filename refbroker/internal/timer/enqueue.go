package timer

import (
	"errors"
	"slices"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

const (
	enqueueBatch = 64
	retryFirst   = 50 * time.Millisecond
	retryMost    = 5 * time.Second
)

// runEnqueue follows the timer topic.
func (t *Timer) runEnqueue() {
	wait := time.NewTimer(0)
	defer wait.Stop()
	pause := retryFirst
	for {
		var wakeup <-chan struct{}
		delay := time.Duration(t.precision) * time.Millisecond
		n, err := t.enqueue()
		switch {
		case err != nil:
			delay = pause
			pause = min(2*pause, retryMost)
			t.log.Warn("timer message is not put into its slot yet", "offset", t.place().next, "retry", delay, "err", err)
		case n == enqueueBatch:
			delay, pause = 0, retryFirst
		default:
			wakeup, pause = t.wakeup, retryFirst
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
	p := t.place()
	if least := t.opt.Store.MinOffset(Topic, 0); p.next < least {
		t.log.Warn("timer messages expired before they were put into their slots", "offset", p.next, "min", least)
		t.moveTo(&p, least, -1)
	}
	next, seen := p.next, int64(-1)
	var last flushed // of the messages that came too late for a slot
	for ; n < enqueueBatch && err == nil && (!p.slave || next < p.bound) && !task.Stopped(t.stop); n++ {
		phys, size, _, ok := t.opt.Store.ConsumeQueueUnit(Topic, 0, next)
		if !ok {
			break
		}
		if !t.isKnown(phys) {
			if err = t.note(phys, size, p.turn, &last); err != nil {
				break
			}
		}
		next, seen = next+1, phys
	}
	if late := t.kept(&last); late != nil {
		return 0, errors.Join(err, late)
	}
	t.moveTo(&p, next, seen)
	if errors.Is(err, errAnew) {
		err = nil
	}
	return n, err
}

// place is where the timer is in its topic.
type place struct {
	next  int64
	slave bool
	bound int64 // of a slave: how far the master is
	turn  int
}

func (t *Timer) place() place {
	t.mu.Lock()
	defer t.mu.Unlock()
	return place{t.next, t.following, t.bound, t.turn}
}

// errAnew says that the place in the topic was looked for anew meanwhile.
var errAnew = errors.New("the timer goes on elsewhere in its topic")

// moveTo moves on to an offset, after the message at phys, unless the place was
// looked for anew meanwhile.
func (t *Timer) moveTo(p *place, next, phys int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.turn != p.turn {
		return
	}
	p.next, t.next = next, next
	i, _ := slices.BinarySearch(t.known, phys+1)
	if t.known = t.known[i:]; len(t.known) == 0 {
		t.known = nil
	}
}

// note puts a message into its slot, or delivers it if its time has passed. Then last
// says what has to be waited for.
func (t *Timer) note(phys int64, size int32, turn int, last *flushed) error {
	var c call
	if ok, err := t.load(&unit{phys: phys, size: size}, &c); !ok {
		return err
	}
	now := t.now()
	t.lastEnqueued.Store(c.m.StoreTimestamp)
	t.noticedAt.Store(now)
	t.enqueued.add(now)
	if err := t.sort(&c, phys, size, turn, last); err != nil {
		return err
	}
	if t.opt.OnEnqueued != nil {
		t.opt.OnEnqueued(c.realTopic, c.out-c.m.BornTimestamp)
	}
	return nil
}

// sort is note for a message that was read.
func (t *Timer) sort(c *call, phys int64, size int32, turn int, last *flushed) error {
	if !t.place().slave && t.rolledBefore(c) {
		return nil
	}
	fate, err := t.chain(c, phys, size, turn)
	if err != nil || fate != isLate {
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

// fate is what becomes of a message of the timer topic.
type fate int

const (
	inSlot  fate = iota
	isLate       // it is to be delivered at once
	wasLate      // and the master has done that
)

// chain adds a message to the slot of its time, if that is not past. If it is, roll of
// c may say that the message is to be put back nevertheless: its last slot is still to
// come.
func (t *Timer) chain(c *call, phys int64, size int32, turn int) (fate, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.turn != turn {
		return 0, errAnew
	}
	late := isLate
	if t.following {
		late = wasLate
	}
	t.advance()
	if c.out < t.writeTime {
		return late, nil
	}
	u := unit{magic: magicDefault, writeTime: t.writeTime, phys: phys, size: size, topicHash: protocol.JavaHash(c.realTopic)}
	at, roll := rollTo(c.out, t.floor(c.m.StoreTimestamp), t.reach(), t.precision)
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
	if t.wheel.taken(at, t.checkpoint.LastReadTimeMs) {
		return 0, errSlotPending
	}
	if t.wheel.taken(at, t.since) { // by a time that is delivered
		t.since = t.checkpoint.LastReadTimeMs
	}
	s, _ := t.wheel.get(at)
	u.prev, u.delay = s.last, int32(at-t.writeTime)
	pos, err := t.units.append(&u)
	if err != nil {
		return 0, err
	}
	i, _ := slices.BinarySearch(t.known, phys)
	t.known = slices.Insert(t.known, i, phys)
	t.wheel.add(at, pos, u.deletes())
	if !t.following { // the master's numbers are taken over
		t.count(c, u.deletes(), 1)
	}
	return inSlot, nil
}

// reach returns how far ahead a message may be put, ms: not so far that the commit log has
// deleted it when its slot comes, even if the broker is a little late then.
func (t *Timer) reach() int64 {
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

// count keeps the number of waiting messages of a topic.
func (t *Timer) count(c *call, deletes bool, n int64) {
	if deletes {
		n = -n
	}
	t.counts.Add(c.realTopic, n, t.now())
}

// advance closes the slots that are past. It is called with the lock held.
func (t *Timer) advance() {
	if !t.following {
		t.writeTime = max(t.writeTime, t.floor(t.now()))
	}
}
