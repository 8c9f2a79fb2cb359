package store

import (
	"context"
	"fmt"
	"math"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// recovery finds the end of the log and makes consume queues and index agree
// with it.
//
// After a clean stop it starts in the last file that the consume queues know of, and
// dispatches only the records after those in the queues. After a crash it starts in the
// last file that begins within what the checkpoint calls durable, or where the index
// ends if that is earlier, and dispatches everything; queues and index skip what they
// have. The log ends at the first thing that is no record. What follows is deleted or
// made zero: a later crash must not bring it back.
type recovery struct {
	s                *Store
	clean            bool
	marked           bool            // replayFrom was called: after a crash the log is gone through again
	at               int64           // next record
	from             int64           // the first one
	vouched          checkpointTimes // what the checkpoint said at first
	trusted          int64           // everything is durable up to here
	dispatchFrom     int64           // records before it are not dispatched
	last             int64           // start of the last record
	time             int64           // its store time
	records          int64
	touched          int64 // the log before it can be read, from the last record on
	confirmed        int64 // no record that ends after it is dispatched
	firstUnconfirmed int64 // where the first of those begins
}

func (s *Store) recover(clean bool) error {
	files := *s.log.files.Load()
	if len(files) == 0 {
		s.times.update(func(t *checkpointTimes) { t.physic, t.logics, t.log, t.units = 0, 0, 0, 0 })
		return s.times.write() // it vouches for nothing that comes in place of a lost log
	}
	began := time.Now()
	r := &recovery{s: s, clean: clean, confirmed: s.gate.Load(), firstUnconfirmed: math.MaxInt64}
	trusted, first, err := r.begin()
	if err != nil {
		return err
	}
	r.trusted = trusted.base
	r.at, r.from = first.base, first.base
	s.progress.begin("going through the log", "byte", s.log.FileEnd()-r.from)
	if err := r.dropUnits(r.trusted); err != nil {
		return err
	}
	s.dispatch.recovering = true
	err = r.scan()
	s.dispatch.recovering = false
	if err != nil {
		return err
	}
	if err := r.endHere(); err != nil {
		return err
	}
	if took := time.Since(began); took > time.Second || !clean {
		rate := float64(r.at-r.from) / 1e9 / max(took.Seconds(), 1e-6)
		s.logger.Info("store recovered", "clean", clean, "end", r.at, "records", r.records, "took", took, "GB/s", math.Round(100*rate)/100)
	}
	return nil
}

// dropUnits removes the units of all records at or after a physical offset. They are
// made anew: a loss of power may have torn any that the checkpoint does not vouch
// for, and after a failed sync even one that can be read may never reach the disk.
// What the checkpoint vouches for must not be touched: a crash in the next moment
// would find it gone.
func (r *recovery) dropUnits(phys int64) error {
	if r.clean {
		return nil
	}
	r.s.times.update(func(t *checkpointTimes) { t.logics, t.units = min(t.logics, t.physic), min(t.units, phys) })
	return r.s.queues.each(func(q *queue) error {
		err := q.cut(phys)
		if err == nil && q.ext != nil {
			err = q.ext.follow(q, false)
		}
		return err
	})
}

// forgetLog moves queues and index out of the store when their log is gone. Java
// deletes them.
func (s *Store) forgetLog() error {
	if err := s.keepFolders(append(s.queues.dirs(), s.path("index"))); err != nil {
		return fmt.Errorf("move away what belongs to a missing commit log: %w", err)
	}
	return nil
}

// begin finds out what queues and index have, and what they need.
func (r *recovery) begin() (trusted, first *logFile, _ error) {
	if err := r.s.checkCheckpoint(); err != nil {
		return nil, nil, err
	}
	r.vouched = r.s.times.current()
	queueEnd := r.s.queues.maxPhys()
	needed, err := r.repairQueues()
	if err != nil {
		return nil, nil, fmt.Errorf("repair consume queues: %w", err)
	}
	if r.s.index != nil {
		r.s.progress.begin("checking the index", "entries", int64(r.s.cfg.MaxIndexNum))
		indexNeeds, err := r.s.index.Recover(r.clean, r.markCrashed)
		if err != nil {
			return nil, nil, err
		}
		needed = min(needed, indexNeeds)
	}
	if r.clean {
		r.dispatchFrom = min(needed, queueEnd)
	}
	trusted, first = r.start(queueEnd, min(needed, r.confirmed)) // the unconfirmed records have to be found
	return trusted, first, nil
}

// checkpointSlack is how far ahead of the clock a checkpoint may be.
const checkpointSlack = time.Hour

// checkCheckpoint clears what cannot be believed in the checkpoint: offsets past the
// end of the log, which belong to another log, and, if there are only times, those in
// the future. Such times would vouch for everything, and one day for what this
// recovery makes again.
func (s *Store) checkCheckpoint() error {
	latest := time.Now().Add(checkpointSlack).UnixMilli()
	s.times.update(func(t *checkpointTimes) {
		if t.durable() != unknownOffset && t.log <= s.log.FileEnd() {
			return
		}
		t.log, t.units = unknownOffset, unknownOffset
		for _, v := range []*int64{&t.physic, &t.logics, &t.index} {
			if *v < 0 || *v > latest {
				s.logger.Warn("a time in the checkpoint is not believed, more of the log is gone through", "file", s.path("checkpoint"), "time", timeText(*v))
				*v = 0
			}
		}
	})
	return s.times.write()
}

// start returns the file up to which the consume queues are surely right, and the
// file to start in: the same one, or an earlier one with the first record that queues
// or index need.
func (r *recovery) start(queueEnd, needed int64) (trusted, first *logFile) {
	files := *r.s.log.files.Load()
	i := len(files) - 1
	for i > 0 && (r.clean && files[i].base > queueEnd || !r.clean && !r.vouchedFor(files[i])) {
		i--
	}
	trusted = files[i]
	for i > 0 && files[i].base > needed {
		i--
	}
	if _, ok := r.s.log.StoreTimeAt(files[i].base); !ok && i > 0 {
		i-- // for the last record, and its time
	}
	return trusted, files[i]
}

// vouchedFor reports whether the checkpoint says that everything before f is durable.
func (r *recovery) vouchedFor(f *logFile) bool {
	if at := r.vouched.durable(); at != unknownOffset {
		return f.base <= at
	}
	var m protocol.Message
	err := f.touchRecord(f.base, f.end()) // if it cannot be read, recovery will say so when it gets there
	if err == nil {
		_, err = protocol.DecodeMessage(f.data, &m)
	}
	return err == nil && m.StoreTimestamp != 0 && m.StoreTimestamp <= r.vouched.start()
}

// scan goes through the records up to the first thing that is none.
func (r *recovery) scan() error {
	d := r.s.dispatch
	d.next = r.at
	for f := r.s.log.find(r.at); f != nil; f = r.s.log.find(r.at) {
		err := r.scanFile(f)
		more := err == nil && r.at == f.end()
		f.release()
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	return r.flush()
}

// flush writes the units of the records so far.
func (r *recovery) flush() error {
	r.s.dispatch.next = r.at
	return r.s.dispatch.finish(context.Background())
}

func (r *recovery) scanFile(f *logFile) error {
	for {
		b := f.data[r.at-f.base:]
		if len(b) < blankSize {
			return nil
		}
		if err := r.s.progress.stopped(); err != nil {
			return err
		}
		if err := r.reach(f); err != nil {
			return err
		}
		if isEndOfFile(b) {
			r.at = f.end()
			return nil
		}
		ok, err := r.record(b)
		if err != nil || !ok {
			return err
		}
	}
}

// record takes the record at the start of b in, if it is one.
func (r *recovery) record(b []byte) (bool, error) {
	m := &r.s.dispatch.message
	size := r.decode(b, m)
	if size == 0 {
		return false, nil
	}
	if r.at+int64(size) > r.confirmed {
		r.firstUnconfirmed = min(r.firstUnconfirmed, r.at)
	} else if r.at >= r.dispatchFrom {
		if err := r.dispatchOne(m); err != nil {
			return false, err
		}
	}
	r.last, r.time = r.at, m.StoreTimestamp
	r.at += int64(size)
	r.records++
	if r.records%roundMessages == 0 {
		r.s.progress.set(r.at - r.from)
		return true, r.flush()
	}
	return true, nil
}

// decode decodes the record at the start of b, if it is a whole and undamaged
// one that belongs there, and returns its size.
func (r *recovery) decode(b []byte, m *protocol.Message) int {
	size, err := protocol.DecodeMessage(b, m)
	if err != nil || m.PhysicalOffset != r.at {
		return 0
	}
	if r.s.cfg.CheckCRCOnRecover && !r.s.cfg.intact(b[:size], m) {
		return 0
	}
	if hasZeros(m) && r.holed(b[:size], b[size:], m) {
		return 0
	}
	return size
}

// intact reports whether a record matches the checksum that counts. One from before
// enabledAppendPropCRC has only that of the body.
func (c *Config) intact(record []byte, m *protocol.Message) bool {
	if c.ForceVerifyPropCRC {
		if present, ok := protocol.VerifyMessageCRC(record); present {
			return ok
		}
	}
	return len(m.Body) == 0 || m.VerifyBody()
}

// holed reports whether zeros in the topic or the properties of a record are a place
// that never reached the disk. The checksum of the body does not cover them. Append
// gives a record that has zeros there a checksum for the whole. In a record of
// another broker zeros count as such a place if they are at a border of a sector or
// at the end, unless a clean stop or the checkpoint says that the record is durable
// and another one follows.
func (r *recovery) holed(record, after []byte, m *protocol.Message) bool {
	if present, ok := protocol.VerifyMessageCRC(record); present {
		return !ok
	}
	durable := r.at+int64(len(record)) <= r.vouched.log
	if r.vouched.durable() == unknownOffset {
		durable = m.StoreTimestamp < r.vouched.physic
	}
	if (r.clean || durable) && startsRecord(after, r.at+int64(len(record))) {
		return false
	}
	n := len(record)
	at := r.at % r.s.log.fileSize
	for i := protocol.OffBodyLength(m.SysFlag) + 4 + len(m.Body); i < n; i++ {
		border := (at+int64(i))%vfs.SectorSize == 0 || (at+int64(i)+1)%vfs.SectorSize == 0 || i == n-1
		if border && record[i] == 0 {
			return true
		}
	}
	return false
}

// startsRecord reports whether the log goes on with b at an offset.
func startsRecord(b []byte, at int64) bool {
	return isEndOfFile(b) || recordAt(b, at) != nil
}

// dispatchOne puts a record into queue and index.
func (r *recovery) dispatchOne(m *protocol.Message) error {
	if r.clean && !r.marked { // the stop has left something undone, or somebody has deleted it
		if err := r.replayFrom(r.at); err != nil {
			return err
		}
	}
	if err := r.s.dispatch.record(context.Background(), m); err != nil {
		return fmt.Errorf("recover consume queue and index: %w", err)
	}
	return nil
}

// endHere makes r.at the end of log, queues and index.
func (r *recovery) endHere() error {
	s := r.s
	dispatched := min(r.at, r.firstUnconfirmed)
	s.times.update(func(t *checkpointTimes) { t.cut(r.at, dispatched) })
	if err := s.times.write(); err != nil { // before anything comes in place of what is cut
		return err
	}
	c := &cutting{s: s, end: r.at, why: "There is no whole record, so the log ends there."}
	if err := vfs.Guard(func() error { return c.keepDamaged(r.clean) }); err != nil {
		return fmt.Errorf("keep what is cut off the commit log: %w", err)
	}
	if err := s.log.truncate(c.end, c.remove); err != nil {
		return err
	}
	s.log.storeTime = r.time
	s.log.wroteTime.Store(r.time)
	if r.firstUnconfirmed == math.MaxInt64 { // everything is dispatched
		s.dispatch.setTime(r.time)
	}
	s.log.flushed.Store(r.at)
	if !r.clean {
		// What a killed process wrote is in the page cache only.
		s.log.flushed.Store(r.from)
		if s.syncMode {
			if err := s.log.sync(r.at); err != nil {
				return err
			}
		}
	}
	if err := r.addOffsets(); err != nil {
		return err
	}
	s.opened = r.at
	s.dispatch.at.Store(dispatched)
	if s.index != nil {
		if err := s.index.FinishRecovery(dispatched); err != nil {
			return err
		}
	}
	err := r.endQueues(dispatched)
	if r.confirmed == NoLimit {
		s.times.update(func(t *checkpointTimes) { t.confirmPhysical = r.last })
	}
	return err
}

func (r *recovery) endQueues(dispatched int64) error {
	logMin := r.s.log.min()
	return r.s.queues.each(func(q *queue) error {
		if !r.clean || q.maxPhys > dispatched {
			if err := q.cut(dispatched); err != nil {
				return err
			}
		}
		if err := q.place(); err != nil {
			return err
		}
		q.next = q.max.Load()
		if !r.clean {
			q.forgetSynced()
		}
		return q.setMin(logMin)
	})
}

// addOffsets adds offsets to a checkpoint that a Java broker wrote. The log is made
// durable first: such a checkpoint has only times to tell which of its records are.
func (r *recovery) addOffsets() error {
	s := r.s
	if s.times.current().log != unknownOffset {
		return nil
	}
	if err := s.log.sync(r.at); err != nil {
		return err
	}
	s.times.update(func(t *checkpointTimes) {
		if t.log = r.at; t.units == unknownOffset {
			t.units = min(r.trusted, r.firstUnconfirmed)
		}
	})
	return s.times.write()
}
