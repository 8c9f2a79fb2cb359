package timer

// A slave's timer delivers nothing, but mirrors the master's slots so that it can take over at once. It never
// enqueues ahead of the master, and discards the slots that the master has delivered. Deliveries since the last
// checkpoint sync are detected by UNIQ_KEY, as after a kill.

// Pause stops deliveries because the broker has become a slave. BecomeMaster resumes them.
func (t *Timer) Pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slave = true
	t.masterOffset = 0
	t.generation++ // a slot that is half delivered may get more messages
}

// Truncate pauses the timer and durably removes the units of the messages after a physical offset. The commit log
// must not be truncated there until it has succeeded, because the units would refer to other records.
func (t *Timer) Truncate(end int64) error {
	t.Pause()
	if err := t.dropUnits(end); err != nil {
		return err
	}
	return t.flush(true)
}

func (t *Timer) dropUnits(end int64) error {
	defer t.lockAll()()

	if t.closed {
		return nil
	}
	if t.incomplete {
		return errIncomplete
	}

	from, err := t.units.searchStart(end)
	if err != nil {
		return err
	}

	t.enqueuedAhead = nil
	t.checkpoint.LastReadTimeMs = min(t.checkpoint.LastReadTimeMs, t.loadedFrom)

	err = t.loadUnits(from, end)
	for ; ; t.next-- { // overdue messages have no units
		if phys, _, _, ok := t.opt.Store.ConsumeQueueUnit(Topic, 0, t.next-1); !ok || phys < end {
			return err
		}
	}
}

// SyncCheckpoint adopts the master's progress on a slave. The local commit log must be a prefix of the
// master's.
func (t *Timer) SyncCheckpoint(master Checkpoint) error {
	defer t.lockAll()()

	if t.closed || !t.slave {
		return nil
	}

	read := t.floor(max(master.LastReadTimeMs, 0))
	if read < t.loadedFrom {
		if err := t.rebuildSlots(read); err != nil {
			return err
		}
	}

	if err := t.rereadFrom(master.MasterTimerQueueOffset); err != nil {
		return err
	}

	t.masterOffset = master.MasterTimerQueueOffset
	t.delivered = t.delivered || read > t.readTime // the master's deliveries must be on disk before this time
	t.readTime = read
	t.writeTime = read
	t.checkpoint.DataVersion = master.DataVersion
	t.NotifyArrival()
	return nil
}

// Rewind moves a slave's progress back to the master's where it is ahead, and makes that durable. Call it before a
// truncation, which may remove deliveries.
func (t *Timer) Rewind(master Checkpoint) error {
	c := t.Progress()
	c.LastReadTimeMs = min(c.LastReadTimeMs, master.LastReadTimeMs)
	c.MasterTimerQueueOffset = min(c.MasterTimerQueueOffset, master.MasterTimerQueueOffset)
	if err := t.SyncCheckpoint(c); err != nil {
		return err
	}
	return t.flush(true)
}

// BecomeMaster resumes deliveries from the last synced checkpoint.
func (t *Timer) BecomeMaster() error {
	defer t.lockAll()()

	if t.closed || !t.slave {
		return nil
	}

	t.slave = false

	// The store's time alone is not enough, because a truncation lowers it.
	t.checkDuplicatesUntil = max(t.checkDuplicatesUntil, t.opt.Store.LastStoreTime(), t.checkpoint.DataVersion.Timestamp, t.now())
	t.rereadBefore = t.opt.Store.MaxPhysical()
	t.forgetPassed()
	t.advanceWriteTime()
	t.NotifyArrival()
	return nil
}

// rebuildSlots rebuilds the slots at or after from, using the whole timer log. The caller holds flushMu and mu.
func (t *Timer) rebuildSlots(from int64) error {
	var all []int64
	t.wheel.each(from, func(ms int64, _ slot) { all = append(all, ms) })

	for _, ms := range all {
		t.wheel.put(ms, emptySlot)
	}

	t.readTime = from
	t.loadedFrom = from
	t.checkpoint.LastReadTimeMs = from
	t.enqueuedAhead = nil
	return t.loadUnits(t.units.minPos(), t.opt.Store.MaxPhysical())
}

// rereadFrom goes back to an offset of the timer topic. An earlier master has delivered some of those messages, but
// the deliveries may have been truncated, so the next master must repeat them.
func (t *Timer) rereadFrom(next int64) error {
	next = max(next, t.opt.Store.MinOffset(Topic, 0))
	if next >= t.next {
		return nil
	}

	t.generation++
	t.next = next
	t.enqueuedAhead = nil
	r := recovery{t: t, from: t.units.writePos}
	return r.collectEnqueued()
}
