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
	t.following, t.bound = true, 0
}

// HandleTruncation is Rest for a commit log whose end was cut off. It removes what the
// timer's files have of the lost messages. Call it before the log gets others in
// their place.
func (t *Timer) HandleTruncation() error {
	t.Pause()
	if err := t.dropLost(); err != nil {
		return err
	}
	return t.flush(true)
}

func (t *Timer) dropLost() error {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}
	from, err := t.units.before(t.opt.Store.MaxPhysical())
	if err == nil {
		t.known, t.lost = nil, true
		t.checkpoint.LastReadTimeMs = min(t.checkpoint.LastReadTimeMs, t.since)
		err = t.adopt(from)
	}
	if err != nil {
		return t.fail(err)
	}
	return nil
}

// SyncCheckpoint takes over how far the master's timer is. The commit log must agree with the
// master's as far as it goes.
func (t *Timer) SyncCheckpoint(master Checkpoint) error {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || !t.following {
		return nil
	}
	read := t.floor(max(master.LastReadTimeMs, 0))
	if read < t.since {
		if err := t.remake(read); err != nil {
			return err
		}
	}
	if t.lost {
		if err := t.goBack(master.MasterTimerQueueOffset); err != nil {
			return err
		}
	}
	t.lost, t.bound = false, master.MasterTimerQueueOffset
	t.readTime, t.writeTime = read, read
	t.checkpoint.DataVersion = master.DataVersion
	t.NotifyArrival()
	return nil
}

// BecomeMaster delivers from where the master was.
func (t *Timer) BecomeMaster() error {
	t.flushing.Lock()
	defer t.flushing.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || !t.following {
		return nil
	}
	t.following = false
	t.doubtUntil = max(t.doubtUntil, t.opt.Store.LastStoreTime(), t.checkpoint.DataVersion.Timestamp, t.now()) // a truncation sets the store's time back
	t.reread = t.opt.Store.MaxPhysical()
	t.advance()
	t.NotifyArrival()
	return nil
}

// remake makes the slots from a time on again, from the whole timer log. The locks are held.
func (t *Timer) remake(from int64) error {
	var all []int64
	t.wheel.each(from, func(ms int64, _ slot) { all = append(all, ms) })
	for _, ms := range all {
		t.wheel.put(ms, emptySlot)
	}
	t.readTime, t.since, t.checkpoint.LastReadTimeMs = from, from, from
	t.known = nil
	return t.adopt(t.units.min())
}

// goBack reads the messages of the topic once more from an offset on. This broker had
// delivered some of them as master, but its log has lost that: the next master
// delivers them.
func (t *Timer) goBack(next int64) error {
	if next = max(next, t.opt.Store.MinOffset(Topic, 0)); next >= t.next {
		return nil
	}
	t.turn++
	t.next, t.known = next, nil
	r := recovery{t: t, from: t.units.wrote}
	return r.findKnown()
}

// Replace replaces the numbers by those in another broker's JSON.
func (c *Counts) Replace(text []byte) error {
	version, table, err := c.parse(text)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty = c.dirty || version != c.version
	c.version, c.table = version, table
	return nil
}
