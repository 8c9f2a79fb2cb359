package timer

// A slave's timer delivers nothing. It keeps its slots like the master's, so
// that it can go on at once when the slave becomes master: it takes no message
// of the timer topic before the master has, and forgets the slots that the master
// has delivered. What the master delivered since it was asked last is found again
// by UNIQ_KEY, as after a kill.

// Pause ends deliveries: the broker is a slave from now on. Follow and Lead end it.
func (t *Timer) Pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slave, t.masterOffset = true, 0
}

// HandleTruncation is Rest for a commit log whose end was cut off. It removes what the
// timer's files have of the lost messages. Call it before the log gets others in
// their place.
func (t *Timer) HandleTruncation() error {
	t.Pause()
	if err := t.dropLostUnits(); err != nil {
		return err
	}
	return t.flush(true)
}

func (t *Timer) dropLostUnits() error {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}
	from, err := t.units.searchStart(t.opt.Store.MaxPhysical())
	if err == nil {
		t.enqueuedAhead, t.truncated = nil, true
		t.checkpoint.LastReadTimeMs = min(t.checkpoint.LastReadTimeMs, t.loadedFrom)
		err = t.loadUnits(from)
	}
	if err != nil {
		return t.fail(err)
	}
	return nil
}

// SyncCheckpoint takes over how far the master's timer is. The commit log must agree with the
// master's as far as it goes.
func (t *Timer) SyncCheckpoint(master Checkpoint) error {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || !t.slave {
		return nil
	}
	read := t.floor(max(master.LastReadTimeMs, 0))
	if read < t.loadedFrom {
		if err := t.rebuildSlots(read); err != nil {
			return err
		}
	}
	if t.truncated {
		if err := t.rewind(master.MasterTimerQueueOffset); err != nil {
			return err
		}
	}
	t.truncated, t.masterOffset = false, master.MasterTimerQueueOffset
	t.readTime, t.writeTime = read, read
	t.checkpoint.DataVersion = master.DataVersion
	t.NotifyArrival()
	return nil
}

// BecomeMaster delivers from where the master was.
func (t *Timer) BecomeMaster() error {
	t.flushMu.Lock()
	defer t.flushMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || !t.slave {
		return nil
	}
	t.slave = false
	t.checkDuplicatesUntil = max(t.checkDuplicatesUntil, t.opt.Store.LastStoreTime(), t.checkpoint.DataVersion.Timestamp, t.now()) // a truncation sets the store's time back
	t.rereadBefore = t.opt.Store.MaxPhysical()
	t.advanceWriteTime()
	t.NotifyArrival()
	return nil
}

// rebuildSlots makes the slots from a time on again, from the whole timer log. The locks are held.
func (t *Timer) rebuildSlots(from int64) error {
	var all []int64
	t.wheel.each(from, func(ms int64, _ slot) { all = append(all, ms) })
	for _, ms := range all {
		t.wheel.put(ms, emptySlot)
	}
	t.readTime, t.loadedFrom, t.checkpoint.LastReadTimeMs = from, from, from
	t.enqueuedAhead = nil
	return t.loadUnits(t.units.minPos())
}

// rewind reads the messages of the topic once more from an offset on. This broker had
// delivered some of them as master, but its log has lost that: the next master
// delivers them.
func (t *Timer) rewind(next int64) error {
	if next = max(next, t.opt.Store.MinOffset(Topic, 0)); next >= t.next {
		return nil
	}
	t.generation++
	t.next, t.enqueuedAhead = next, nil
	r := recovery{t: t, from: t.units.writePos}
	return r.collectEnqueued()
}
