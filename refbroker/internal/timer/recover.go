package timer

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// recover makes the timer log, the wheel and the offset consistent after any kind of shutdown. If fresh is set,
// the wheel was missing or truncated, and is rebuilt from the whole log.
func (t *Timer) recover(fresh bool) error {
	c := &t.checkpoint
	t.writeTime = t.floor(t.now())
	delivered := c.LastReadTimeMs
	switch at := c.LastReadTimeMs; {
	case at < 0 || at > t.writeTime+lookBack || at%minPrecisionMs != 0:
		t.log.Warn("the timer's checkpoint has an invalid time: checking every slot", "time", at)
		c.LastReadTimeMs = 0
		delivered = 0
	case at > t.writeTime: // the clock was set back
		c.LastReadTimeMs = t.writeTime
	}

	damaged := 0
	if !fresh {
		var err error
		if damaged, err = t.wheel.load(t.floor(c.LastReadTimeMs), max(t.writeTime, t.opt.Store.LastStoreTime())); err != nil {
			return err
		}
	}

	if damaged > 0 {
		t.log.Error("slots of the timer wheel are damaged or have invalid times, as after a change of timerPrecisionMs; "+
			"rebuilding them from the timer log", "slots", damaged)
	}

	if t.oldestChain(c.LastReadTimeMs) < t.units.minPos() {
		t.log.Error("the timer log lacks its first file: rereading all timer messages from the commit log")
		if err := t.units.clear(); err != nil {
			return err
		}
	}

	from := t.units.minPos()
	if !fresh && damaged == 0 {
		from = t.recoveryStart(c.LastTimerLogFlushPos)
	}
	if err := t.loadUnits(from, t.opt.Store.MaxPhysical()); err != nil {
		return err
	}

	// The clock may have been set back since the checkpoint.
	t.checkDuplicatesUntil = max(t.checkDuplicatesUntil, delivered, c.DataVersion.Timestamp)
	t.loadedFrom = t.floor(c.LastReadTimeMs)
	t.readTime = t.wheel.next(t.loadedFrom, t.writeTime)
	t.evictedBefore = t.readTime
	c.LastReadTimeMs = t.readTime
	t.forgetPassed()
	t.saveLoweredOffset()
	return nil
}

// saveLoweredOffset corrects a checkpoint whose offset is past the end of the timer topic, before new messages get the
// offsets of the lost ones. Otherwise the recovery after another crash would skip the new messages.
func (t *Timer) saveLoweredOffset() {
	c := t.checkpointFile.written
	if c.MasterTimerQueueOffset <= t.opt.Store.MaxOffset(Topic, 0) {
		return
	}

	c.LastTimerQueueOffset = t.next
	c.MasterTimerQueueOffset = t.next

	// A failing disk must not prevent the start, and the next flush tries again.
	if err := t.checkpointFile.write(c, true); err != nil {
		t.log.Error("the timer's corrected offset is not saved", "err", err)
	}
}

// loadUnits recovers the slots and the position from the timer log, starting at from. It removes the units of
// messages after logEnd, the end of the commit log.
func (t *Timer) loadUnits(from, logEnd int64) error {
	t.generation++
	t.incomplete = true
	t.checkDuplicatesUntil, t.rereadBefore = t.opt.Store.LastStoreTime(), t.opt.Store.MaxPhysical()
	r := recovery{t: t, from: from}
	if err := r.findEnd(logEnd); err != nil {
		return err
	}
	if err := r.repairSlots(); err != nil {
		return err
	}

	c := &t.checkpoint
	t.flushed = min(c.LastTimerLogFlushPos, r.end) // the rest may be in the page cache only
	t.setOffset(&r)
	c.LastTimerLogFlushPos = t.flushed
	c.LastTimerQueueOffset = t.next
	c.MasterTimerQueueOffset = t.next
	t.incomplete = false
	return r.collectEnqueued()
}

var errIncomplete = errors.New("the slots have not been rebuilt yet")

// retryRebuild rebuilds the slots if an earlier attempt to load them has failed. The caller holds flushMu.
func (t *Timer) retryRebuild() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.incomplete {
		return nil
	}
	return t.rebuildSlots(t.readTime)
}

// rebuildWheel rebuilds the wheel from the whole log after a broken chain was found. A damaged log is
// truncated, and the affected messages are read from the timer topic again.
func (t *Timer) rebuildWheel() error {
	defer t.lockAll()()
	t.log.Error("a timer slot's chain is broken: rebuilding the wheel from the timer log", "slot", t.readTime)
	return t.rebuildSlots(t.readTime)
}

// oldestChain returns the first position that a slot at or after from refers to, or math.MaxInt64.
func (t *Timer) oldestChain(from int64) int64 {
	oldest := int64(math.MaxInt64)
	t.wheel.each(from, func(_ int64, s slot) {
		if s.first >= 0 {
			oldest = min(oldest, s.first)
		}
	})
	return oldest
}

// recoveryStart returns where recovery reads the timer log from. In Java, that is the start of the file one file
// length before the checkpoint. Here it also covers the chains of the loaded slots, so that their units are verified.
func (t *Timer) recoveryStart(flushed int64) int64 {
	at := min(flushed-t.units.fileSize, t.oldestChain(0))
	if f := t.units.find(at); f != nil {
		return f.base
	}
	return t.units.minPos()
}

type recovery struct {
	t       *Timer
	from    int64
	end     int64 // of the log
	last    unit
	found   bool // last is valid
	damaged bool // the log ends before the checkpoint
	changed bool // placeUnit has rewritten units
}

// findEnd truncates the log at the first unit that is invalid, or whose message the commit log has lost.
func (r *recovery) findEnd(limit int64) error {
	t := r.t
	lost, at := 0, int64(-1)
	var before recovery // the state before the last unit
	end, err := t.units.scan(r.from, func(pos int64, u unit) bool {
		if u.phys+int64(u.size) > limit {
			lost++
			return false
		}

		before.last = r.last
		before.found = r.found
		at = pos
		r.last = u
		r.found = true
		return true
	})
	if err != nil {
		return err
	}

	if r.found && t.isTorn(&r.last) {
		end = at
		r.last = before.last
		r.found = before.found
	}

	r.end = end
	if lost > 0 {
		t.log.Warn("truncating the timer log at a message that the commit log has lost", "position", end, "commitLogEnd", limit)
	}

	r.damaged = end < t.checkpoint.LastTimerLogFlushPos
	if r.damaged && lost == 0 {
		t.log.Error("the timer log is damaged: truncating it and rereading the later messages from the commit log",
			"position", end, "checkpoint", t.checkpoint.LastTimerLogFlushPos)
	}
	return t.units.truncate(end)
}

// isTorn reports whether a crash persisted only the first part of a unit that spans two pages. It checks the
// message size, the last field that matters.
func (t *Timer) isTorn(u *unit) bool {
	m, ok := t.peek(u.phys)
	return ok && m.StoreSize != u.size && m.StoreSize != 0
}

// peek decodes the record at phys, and reports whether it is a message of the timer topic. Only the
// numeric fields of m are valid.
func (t *Timer) peek(phys int64) (m protocol.Message, ok bool) {
	err := t.opt.Store.Lookup(phys, func(record []byte) error {
		_, err := protocol.DecodeMessage(record, &m)
		ok = m.Topic == Topic
		return err
	})
	return m, ok && err == nil
}

// repairSlots makes the slots consistent with the log. It rebuilds chains that lead past the log's end, and
// adds units that are in no slot.
func (r *recovery) repairSlots() error {
	w := r.t.wheel
	from := r.from
	w.each(0, func(ms int64, s slot) {
		if s.last >= r.end {
			if s.first >= 0 && s.first < r.end {
				from = min(from, s.first)
			}
			w.put(ms, emptySlot)
		}
	})

	from = max(from, r.t.units.minPos())
	var failed error
	_, err := r.t.units.scan(from, func(pos int64, u unit) bool {
		if u.due() >= r.t.checkpoint.LastReadTimeMs && !w.laterThan(u.due(), pos) {
			failed = r.placeUnit(pos, u)
		}
		return failed == nil
	})
	if err = errors.Join(err, failed); err != nil || !r.changed {
		return err
	}

	return r.t.units.syncFrom(from)()
}

// placeUnit puts a unit into its slot. After a change of timerPrecisionMs or a lost checkpoint, the slot may
// hold another time; if that time is past, the unit joins it. A unit that does not fit in the wheel goes into
// the current slot, to be delivered or rolled from there.
func (r *recovery) placeUnit(pos int64, u unit) error {
	t := r.t
	w := r.t.wheel
	was := u
	pending := t.checkpoint.LastReadTimeMs
	due := u.due()
	at := w.occupant(due, pending)
	if (at != due && at > t.writeTime) || at >= t.writeTime+w.slots/2*w.precision {
		at = w.occupant(t.writeTime, pending)
	}

	if at != due {
		if due > t.writeTime {
			u.magic |= magicRoll
		}
		u.writeTime = at
		u.delay = 0
	}

	if s, _ := w.get(u.due()); max(s.last, u.prev) >= t.units.minPos() {
		u.prev = s.last
	}

	if u != was {
		r.changed = true
		if err := t.units.replace(pos, &u); err != nil {
			return err
		}
	}

	w.add(u.due(), pos, u.deletes())
	return nil
}

// setOffset finds the position in the timer topic. It follows the last unit's message, but is capped by the
// checkpoint, because Java delivers overdue messages out of order. A damaged log without units starts over.
func (t *Timer) setOffset(r *recovery) {
	next := t.checkpoint.LastTimerQueueOffset
	if r.damaged {
		next = 0
	}

	if r.found {
		if at, ok := t.offsetOf(&r.last); ok {
			next = at + 1
		}
	}

	next = min(next, t.checkpoint.MasterTimerQueueOffset)
	lowest := t.opt.Store.MinOffset(Topic, 0)
	highest := t.opt.Store.MaxOffset(Topic, 0)
	if (next < lowest && !r.damaged) || next > highest {
		t.log.Warn("the timer's saved offset is outside its topic", "saved", next, "min", lowest, "max", highest)
	}

	t.next = max(lowest, min(next, highest))
}

// offsetSearch is how far a message's own queue offset may be off, as in Java.
const offsetSearch = 20_000

// offsetOf returns the offset of a unit's message in the timer topic.
func (t *Timer) offsetOf(u *unit) (int64, bool) {
	m, ok := t.peek(u.phys)
	if !ok {
		return 0, false
	}

	for at := m.QueueOffset; at >= 0 && at > m.QueueOffset-offsetSearch; at-- {
		if phys, _, _, ok := t.opt.Store.ConsumeQueueUnit(Topic, 0, at); ok && phys == u.phys {
			return at, true
		}
	}

	return 0, false
}

// physicalStart returns where the messages of the timer topic from an offset on begin in the commit log.
func (t *Timer) physicalStart(offset int64) int64 {
	first, _, _, ok := t.opt.Store.ConsumeQueueUnit(Topic, 0, offset)
	if !ok {
		// The queue ends here, but the commit log may not: in controller mode, a restarted store dispatches its
		// unconfirmed records later.
		phys, size, _, _ := t.opt.Store.ConsumeQueueUnit(Topic, 0, offset-1) // both 0 for an empty queue
		first = phys + int64(size)
	}
	return first
}

// collectEnqueued finds the messages at or after the offset that are already in the timer log.
func (r *recovery) collectEnqueued() error {
	t := r.t
	first := t.physicalStart(t.next)
	from, err := t.units.searchStart(first)
	if err != nil {
		return err
	}

	_, err = t.units.scan(min(from, r.from), func(_ int64, u unit) bool {
		if u.phys >= first {
			t.enqueuedAhead = append(t.enqueuedAhead, entry{u.phys, u.due()})
		}
		return true
	})

	slices.SortFunc(t.enqueuedAhead, func(a, b entry) int { return cmp.Compare(a.phys, b.phys) })
	return err
}

// entry is a message in the timer log: its physical offset, and the time of its slot.
type entry struct{ phys, slot int64 }

// searchEnqueued searches enqueuedAhead for a physical offset. The caller holds mu.
func (t *Timer) searchEnqueued(phys int64) (int, bool) {
	return slices.BinarySearchFunc(t.enqueuedAhead, phys, func(e entry, phys int64) int { return cmp.Compare(e.phys, phys) })
}

// forgetPassed has the messages from next on enqueued again if the read time has passed their slots. A checkpoint
// vouches only for the messages before its offset. The caller holds mu.
func (t *Timer) forgetPassed() {
	t.enqueuedAhead = slices.DeleteFunc(t.enqueuedAhead, func(e entry) bool { return e.slot < t.readTime })
}

// isEnqueued reports whether a message is already in the timer log.
func (t *Timer) isEnqueued(phys int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, found := t.searchEnqueued(phys)
	return found
}

var errMessageGone = errors.New("the message is not in the commit log any more")

// readMessage copies a message of the timer topic from the commit log.
func (t *Timer) readMessage(phys int64, size int32, m *protocol.Message) error {
	err := t.opt.Store.Lookup(phys, func(record []byte) error {
		own := slices.Clone(record)
		if _, err := protocol.DecodeMessage(own, m); err != nil {
			return fmt.Errorf("%w: %w", errNotTimerMessage, err)
		}
		return nil
	})
	switch {
	case errors.Is(err, store.ErrNotFound):
		return errMessageGone
	case err != nil:
		return fmt.Errorf("read the message at %d: %w", phys, err)
	case m.Topic != Topic || (m.StoreSize != size && m.StoreSize != 0):
		return fmt.Errorf("%w: at %d is a message of %s", errMessageGone, phys, m.Topic)
	}

	return nil
}

// recount recomputes the counts from the waiting messages. It rebuilds the wheel if a chain is broken.
func (t *Timer) recount() error {
	err := t.countWaiting()
	if errors.Is(err, errBrokenChain) {
		if err = t.rebuildWheel(); err == nil {
			err = t.countWaiting()
		}
	}
	return err
}

func (t *Timer) countWaiting() error {
	t.counts.clear()
	var last error
	t.wheel.each(t.readTime, func(ms int64, s slot) {
		units, err := t.readChain(ms, s)
		if err != nil {
			last = err
		}

		for i := range units {
			var c request
			if ok, err := t.loadRequest(&units[i], &c); ok && err == nil {
				t.addCount(&c, units[i].deletes(), 1)
			}
		}
	})
	return last
}
