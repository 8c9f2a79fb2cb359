package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/bits"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// recovery finds the end of the log and makes the consume queues and the index consistent with it (Java:
// CommitLog.recoverNormally and recoverAbnormally).
//
// After a clean shutdown, recovery starts in the last segment that the queues refer to, and dispatches only the records they
// lack. After a crash, recovery starts in the last segment that begins within the checkpoint's durable range, or where the index
// ends if that is earlier, and dispatches everything; queues and index skip duplicates. The log ends at the first torn record.
// What follows is deleted or zeroed, so that a later crash cannot bring those bytes back. A damaged record is left to Repair, and
// dispatch stops before that record; see endOfDamage.
type recovery struct {
	s                *Store
	clean            bool
	replayMarked     bool           // replayFrom was called
	at               int64          // next record
	from             int64          // first record
	checkpoint       checkpointData // as it was when recovery started
	trusted          int64          // everything is durable up to here
	dispatchFrom     int64          // earlier records are not dispatched
	rebuildFrom      int64          // a queue or the index has lost the entries of records from here on
	last             int64          // start of the last record
	time             int64          // store time of the last record
	records          int64
	touched          int64 // the log is known to be readable up to here
	confirmed        int64 // records that end after this offset are not dispatched
	firstUnconfirmed int64 // start of the first record that is not dispatched
}

func (s *Store) recover(clean bool) error {
	files := *s.log.files.Load()
	r := &recovery{s: s, clean: clean, confirmed: s.confirmOffset.Load(), firstUnconfirmed: math.MaxInt64}
	if err := r.markIfShorter(s.log.FileEnd()); err != nil {
		return err
	}

	s.checkpoint.update(func(t *checkpointData) { t.logStart = s.log.minOffset() })

	if len(files) == 0 {
		s.checkpoint.update(func(t *checkpointData) {
			t.logTime = 0
			t.queueTime = 0
			t.logOffset = 0
			t.queueOffset = 0
		})
		return s.checkpoint.write() // a new log must not inherit the lost log's checkpoint
	}

	began := time.Now()
	trusted, first, err := r.prepare()
	if err != nil {
		return err
	}

	r.trusted = trusted.base
	needed, err := r.dropUnits(r.trusted)
	if err != nil {
		return err
	}

	r.from = max(min(first.base, needed-needed%s.log.fileSize), s.log.minOffset())
	r.at = r.from
	s.progress.begin("scanning the log", "byte", s.log.FileEnd()-r.from)
	s.dispatcher.recovering = true
	err = r.scan()
	s.dispatcher.recovering = false
	if err != nil {
		return err
	}
	if err := r.finish(); err != nil {
		return err
	}

	if took := time.Since(began); took > time.Second || !clean {
		rate := float64(r.at-r.from) / 1e9 / max(took.Seconds(), 1e-6)
		s.logger.Info("store recovered", "clean", clean, "end", r.at, "records", r.records, "took", took,
			"GB/s", math.Round(100*rate)/100)
	}

	return nil
}

// dropUnits removes, after a crash, the units of all records at or after a physical offset, so that they are rebuilt. Units past
// the checkpoint may be torn, and after a failed sync even a readable unit may never reach the disk. Checkpointed units must
// stay, because another crash would lose them.
//
// dropUnits also removes the units at the end of a queue that point to no record. Such a unit may be half of a truncated unit
// that a power loss has brought back, but it may also be a correct unit whose record is damaged. dropUnits therefore returns the
// physical offset from which the log must be dispatched again.
func (r *recovery) dropUnits(phys int64) (from int64, err error) {
	from = phys
	if r.clean {
		return from, nil
	}

	r.s.checkpoint.update(func(t *checkpointData) {
		t.queueTime = min(t.queueTime, t.logTime)
		t.queueOffset = min(t.queueOffset, phys)
	})

	err = r.s.queues.each(func(q *queue) error {
		if err := q.truncateFromPhys(phys); err != nil {
			return err
		}

		end, err := q.trimDangling(q.end.Load())
		if err == nil && end < q.end.Load() {
			from = min(from, q.maxPhys)
			if err = r.replayFrom(from); err == nil {
				err = q.truncate(end)
			}
		}

		if err == nil && q.ext != nil {
			err = q.ext.alignWithQueue(q, false)
		}
		return err
	})
	return from, err
}

// prepare repairs the queues and the index, and chooses where to start; see chooseStart.
func (r *recovery) prepare() (trusted, first *segment, _ error) {
	if err := r.s.checkCheckpoint(); err != nil {
		return nil, nil, err
	}

	r.checkpoint = r.s.checkpoint.current()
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

	r.rebuildFrom = needed
	if r.clean {
		r.dispatchFrom = min(needed, queueEnd)
	}

	trusted, first = r.chooseStart(queueEnd, min(needed, r.confirmed)) // the unconfirmed records must be found
	return trusted, first, nil
}

// checkpointSlack is how far ahead of the clock a checkpoint may be.
const checkpointSlack = time.Hour

// checkCheckpoint clears implausible values: offsets past the end of the log, which belong to another log, and,
// if there are no offsets, times in the future. Such times would declare everything durable, including what
// this recovery rebuilds.
func (s *Store) checkCheckpoint() error {
	latest := time.Now().Add(checkpointSlack).UnixMilli()
	s.checkpoint.update(func(t *checkpointData) {
		if t.durableOffset() != unknownOffset && t.logOffset <= s.log.FileEnd() {
			return
		}

		t.logOffset = unknownOffset
		t.queueOffset = unknownOffset

		for _, v := range []*int64{&t.logTime, &t.queueTime, &t.indexTime} {
			if *v < 0 || *v > latest {
				s.logger.Warn("ignoring an implausible time in the checkpoint: recovery scans more of the log",
					"file", s.path("checkpoint"), "time", formatMillis(*v))
				*v = 0
			}
		}
	})
	return s.checkpoint.write()
}

// chooseStart returns two segments. The queues are trusted for the log before the segment trusted, and the scan starts in the
// segment first. The scan starts earlier than trusted if the queues or the index need earlier records.
func (r *recovery) chooseStart(queueEnd, needed int64) (trusted, first *segment) {
	files := *r.s.log.files.Load()
	i := len(files) - 1
	for i > 0 && ((r.clean && files[i].base > queueEnd) || (!r.clean && !r.isDurableBefore(files[i]))) {
		i--
	}

	trusted = files[i]

	for i > 0 && files[i].base > needed {
		i--
	}

	if _, ok := r.s.log.StoreTimeAt(files[i].base); !ok && i > 0 {
		i-- // to find the last record and its time
	}
	return trusted, files[i]
}

// isDurableBefore reports whether the checkpoint covers everything before f.
func (r *recovery) isDurableBefore(f *segment) bool {
	if at := r.checkpoint.durableOffset(); at != unknownOffset {
		return f.base <= at
	}

	var m protocol.Message
	err := f.touchRecord(f.base, f.end()) // the scan reports a read error when it gets there
	if err == nil {
		_, err = protocol.DecodeMessage(f.data, &m)
	}

	return err == nil && m.StoreTimestamp != 0 && m.StoreTimestamp <= r.checkpoint.replayStartTime()
}

// scan recovers records up to the first torn one.
func (r *recovery) scan() error {
	d := r.s.dispatcher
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

	if err := r.flush(); err != nil {
		return err
	}
	return r.s.queues.writeTails()
}

// flush publishes the units of the records so far.
func (r *recovery) flush() error {
	r.s.dispatcher.next = r.at
	return r.s.dispatcher.finishRound(context.Background())
}

func (r *recovery) scanFile(f *segment) error {
	for {
		b := f.data[r.at-f.base:]
		if len(b) < blankSize {
			return nil
		}
		if err := r.s.progress.checkStopped(); err != nil {
			return err
		}
		if err := r.touchRecord(f); err != nil {
			return err
		}
		if isEndOfFile(b) && r.s.log.verify(b, r.at) > 0 {
			r.at = f.end()
			return nil
		}

		ok, err := r.recoverRecord(b)
		if err == nil && !ok {
			err = vfs.Guard(func() error {
				ok = r.skipDamage(f)
				return nil
			})
		}

		if err != nil || !ok {
			return err
		}
	}
}

// skipDamage passes over the invalid bytes at r.at, unless they mark the end of the log. It reports whether it skipped them.
func (r *recovery) skipDamage(f *segment) bool {
	to := r.endOfDamage(f)
	if to == r.at {
		return false
	}

	r.s.logger.Warn("the commit log is damaged", "file", f.path, "offset", r.at, "bytes", to-r.at)
	r.s.damage.reportOffset(r.at)
	r.s.damagedUntil = max(r.s.damagedUntil, to)
	if r.at >= r.dispatchFrom || to > r.rebuildFrom {
		r.firstUnconfirmed = min(r.firstUnconfirmed, r.at)
		r.s.log.mode.Store(modeSlave) // the ends of the queues are not known
	}

	r.at = to
	return true
}

// endOfDamage returns where the log continues after the invalid bytes at r.at, or r.at if they are a torn write.
//
// Bytes that the checkpoint shows to be durable are never torn. Later bytes may have been acknowledged too, so they are examined.
// A write is torn if one of its sectors has not reached the disk; such a sector reads as zeros. Invalid bytes without such a
// sector count as damage if they have the lengths of a record, or if a newer record follows them. If an older record follows,
// that record is left over from a truncation by Java, and the log ends at r.at.
func (r *recovery) endOfDamage(f *segment) int64 {
	l := r.s.log
	if durable := r.checkpoint.logOffset; r.at < durable {
		return l.nextIntact(f, r.at, durable)
	}
	if binary.BigEndian.Uint64(f.slice(r.at, f.end())) == 0 {
		return r.at
	}

	var m protocol.Message
	to := l.nextIntact(f, r.at, f.end())
	if _, err := protocol.DecodeMessage(f.slice(to, f.end()), &m); err == nil &&
		m.StoreTimestamp < r.time-ClockSlack.Milliseconds() {
		return r.at
	}

	if to == f.end() {
		to = r.at + damagedRecordSize(f.slice(r.at, to), r.at)
		if to == r.at || f.data[to-1-f.base] == 0 {
			return r.at
		}
	}

	// A complete record begins with the leading zeros of its size, which prove nothing if they end a sector.
	leadingZeros := int64(bits.LeadingZeros32(uint32(to-r.at)) / 8)
	for from := r.at; from < to; {
		next := min(to, from+vfs.SectorSize-(from-f.base)%vfs.SectorSize)
		if next > r.at+leadingZeros && bytes.Equal(f.slice(from, next), zeros[:next-from]) {
			return r.at
		}
		from = next
	}

	return to
}

// damagedRecordSize returns the size of the invalid record at the start of b, whose physical offset is at. It returns 0
// unless the record has a consistent header, or its size field or the sum of its other lengths leads to the end of a
// checksum property.
func damagedRecordSize(b []byte, at int64) int64 {
	var m protocol.Message
	if size, err := protocol.DecodeMessage(b, &m); err == nil && m.PhysicalOffset == at {
		return int64(size)
	}
	if len(b) < minRecordSize {
		return 0
	}

	_, sum := sumLengths(b)
	for _, size := range []int64{sum, int64(binary.BigEndian.Uint32(b))} {
		if size <= int64(len(b)) && protocol.VerifyMessageCRC(b[:size]) == protocol.CRCInvalid {
			return size
		}
	}

	return 0
}

// recoverRecord processes the record at the start of b, and reports whether it is valid.
func (r *recovery) recoverRecord(b []byte) (bool, error) {
	m := &r.s.dispatcher.message
	size := r.decode(b, m)
	if size == 0 {
		return false, nil
	}

	if r.at+int64(size) > r.confirmed || r.at > r.firstUnconfirmed {
		r.firstUnconfirmed = min(r.firstUnconfirmed, r.at)
	} else if r.at >= r.dispatchFrom {
		if err := r.dispatchOne(m); err != nil {
			return false, err
		}
	}

	r.last = r.at
	if !IsFiller(m) {
		r.time = m.StoreTimestamp
	}

	r.at += int64(size)
	r.records++
	if r.records%roundMessages == 0 {
		r.s.progress.set(r.at - r.from)
		return true, r.flush()
	}

	return true, nil
}

// decode returns the size of the record at the start of b, or 0 unless it is complete, undamaged and at its own
// physical offset.
func (r *recovery) decode(b []byte, m *protocol.Message) int {
	size, err := protocol.DecodeMessage(b, m)
	if err != nil || m.PhysicalOffset != r.at {
		return 0
	}
	if r.s.cfg.CheckCRCOnRecover && r.s.log.verify(b, r.at) == 0 {
		return 0
	}
	if hasZeros(m) && r.hasUnwrittenSector(b[:size], b[size:], m) {
		return 0
	}

	return size
}

// hasUnwrittenSector reports whether zeros in a record's topic or properties, which the body CRC does not cover, are data that
// never reached the disk. Append gives such records a whole-record checksum. In a record from another broker, zeros count as
// unwritten if they are at a sector boundary or at the end, unless the record is known to be durable and another record follows
// it.
func (r *recovery) hasUnwrittenSector(record, after []byte, m *protocol.Message) bool {
	if crc := protocol.VerifyMessageCRC(record); crc == protocol.CRCValid || crc == protocol.CRCInvalid {
		return crc == protocol.CRCInvalid
	}

	durable := r.at+int64(len(record)) <= r.checkpoint.logOffset
	if r.checkpoint.durableOffset() == unknownOffset {
		durable = m.StoreTimestamp < r.checkpoint.logTime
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

// dispatchOne adds a record to its queue and the index.
func (r *recovery) dispatchOne(m *protocol.Message) error {
	if r.clean && !r.replayMarked { // the shutdown left work undone, or files were deleted
		if err := r.replayFrom(r.at); err != nil {
			return err
		}
	}

	if err := r.s.dispatcher.dispatchRecord(context.Background(), m); err != nil {
		return fmt.Errorf("recover consume queue and index: %w", err)
	}
	return nil
}

// finish makes r.at the end of the log, the queues and the index.
func (r *recovery) finish() error {
	s := r.s
	if err := r.markIfShorter(r.at); err != nil {
		return err
	}

	dispatched := min(r.at, r.firstUnconfirmed)
	s.checkpoint.update(func(t *checkpointData) { t.clampOffsets(r.at, dispatched) })
	if err := s.checkpoint.write(); err != nil { // before anything replaces the truncated data
		return err
	}

	c := &truncatedTail{s: s, end: r.at, reason: "There is no complete record, so the log ends there."}
	if err := vfs.Guard(func() error { return c.saveDamaged(r.clean) }); err != nil {
		return fmt.Errorf("save the truncated tail of the commit log: %w", err)
	}
	if err := s.log.truncate(c.end, c.removeSegment); err != nil {
		return err
	}

	s.log.storeTime = r.time
	s.log.writeTime.Store(r.time)
	if r.firstUnconfirmed == math.MaxInt64 { // everything is dispatched
		s.dispatcher.setTime(r.time)
	}

	s.log.flushed.Store(r.at)

	if !r.clean {
		// What a killed process wrote may be in the page cache only.
		s.log.flushed.Store(r.from)
		if s.syncMode {
			if err := s.log.sync(r.at); err != nil {
				return err
			}
		}
	}

	if err := r.upgradeCheckpoint(); err != nil {
		return err
	}

	s.endAtOpen = r.at
	s.dispatcher.recoveredEnd = r.at
	s.log.cleanEnd = 0
	s.dispatcher.offset.Store(dispatched)

	if s.index != nil {
		if err := s.index.FinishRecovery(dispatched); err != nil {
			return err
		}
	}

	err := r.finishQueues(dispatched)
	if err == nil {
		s.refreshManifest()
	}
	if r.confirmed == NoLimit {
		s.checkpoint.update(func(t *checkpointData) { t.confirmPhysical = r.last })
	}

	return err
}

func (r *recovery) finishQueues(dispatched int64) error {
	logMin := r.s.log.minOffset()
	return r.s.queues.each(func(q *queue) error {
		if !r.clean || q.maxPhys > dispatched {
			if err := q.truncateFromPhys(dispatched); err != nil {
				return err
			}
		}

		if err := q.restoreEnd(); err != nil {
			return err
		}

		q.next = q.max.Load()
		if !r.clean {
			q.markUnsynced()
		}
		return q.setMin(logMin)
	})
}

// upgradeCheckpoint adds offsets to a checkpoint written by Java. It syncs the log first, because the times
// alone do not show exactly which records are durable.
func (r *recovery) upgradeCheckpoint() error {
	s := r.s
	if s.checkpoint.current().logOffset != unknownOffset {
		return nil
	}
	if err := s.log.sync(r.at); err != nil {
		return err
	}

	s.checkpoint.update(func(t *checkpointData) {
		t.logOffset = r.at
		if t.queueOffset == unknownOffset {
			t.queueOffset = min(r.trusted, r.firstUnconfirmed)
		}
	})
	return s.checkpoint.write()
}

// repairQueues truncates damaged queues, and returns the physical offset from which they must be rebuilt. It
// calls replayFrom before changing anything, so that a crash during the repair cannot hide missing units from
// the next recovery.
func (r *recovery) repairQueues() (int64, error) {
	from, err := r.dropMismatchedQueues()
	if err == nil && r.queuesGone() {
		r.s.logger.Warn("there are no consume queues: rebuilding them from the whole commit log",
			"dir", r.s.queues.dir(simpleQueue))
		from = 0
		err = r.replayFrom(0)
	}

	if err != nil {
		return 0, err
	}

	deletedFrom, err := r.checkManifest()
	if err != nil {
		return 0, err
	}

	from = min(from, deletedFrom)
	var damaged []*queue
	for _, q := range r.s.queues.all() {
		if q.damage != nil {
			damaged = append(damaged, q)
			from = min(from, q.maxPhys)
			r.s.logger.Warn("a consume queue is damaged: rebuilding its later units from the commit log", q.damageAttrs()...)
		}
	}

	if len(damaged) == 0 {
		return from, nil
	}
	if err := r.replayFrom(from); err != nil {
		return 0, err
	}

	for _, q := range damaged {
		end := q.end.Load()
		if q.maxPhys <= r.s.log.minOffset() {
			end, q.maxPhys = 0, 0 // the log determines the new start
		}
		if err := q.truncate(end); err != nil {
			return 0, err
		}
	}

	return from, nil
}

// queuesGone reports whether the consume queue directory was deleted to force a rebuild. Every Open creates it.
func (r *recovery) queuesGone() bool {
	_, err := r.s.fs.Stat(r.s.queues.dir(simpleQueue))
	return errors.Is(err, fs.ErrNotExist) || len(r.s.queues.all()) == 0
}

// replayFrom makes the next recovery replay the log from an offset, in case the current recovery's work does not become durable.
// The checkpoint's entries for the log itself stay valid.
func (r *recovery) replayFrom(from int64) error {
	if err := r.markCrashed(); err != nil { // first, because a recovery after a clean shutdown ignores the lowered offset
		return err
	}

	r.replayMarked = true
	from -= from % r.s.log.fileSize
	r.s.checkpoint.update(func(t *checkpointData) {
		t.queueTime = 0
		if t.queueOffset == unknownOffset || t.queueOffset > from {
			t.queueOffset = from
		}
	})
	return r.s.checkpoint.write()
}

// markCrashed creates the abort file, so that the next recovery assumes a crash if this one does not finish. The next
// write of the checkpoint records the same, in case the abort file is lost.
func (r *recovery) markCrashed() error {
	if !r.clean {
		return nil
	}
	r.s.checkpoint.update(func(t *checkpointData) { t.running = true })
	return r.s.writeAbortFile(true)
}

// markIfShorter calls markCrashed if the log ends before the checkpoint says. Recovery is about to correct the
// checkpoint, and StoppedCleanly must stay false even if this start does not finish.
func (r *recovery) markIfShorter(end int64) error {
	if recorded := r.s.checkpoint.current(); end >= recorded.logOffset && (r.s.log.FileEnd() > 0 || recorded.logTime == 0) {
		return nil
	}
	return r.markCrashed()
}

// touchRecord touches recovery's next record and some of what follows.
func (r *recovery) touchRecord(f *segment) error {
	need := min(r.at+blankSize, f.end())
	if need > r.touched {
		r.touched = min(r.at+readAhead, f.end())
		if err := f.touch(r.at, r.touched); err != nil {
			return err
		}
	}

	size := int64(binary.BigEndian.Uint32(f.data[r.at-f.base:]))
	need = min(r.at+size+blankSize, f.end())
	if need <= r.touched {
		return nil
	}

	from := r.touched
	r.touched = min(need+readAhead, f.end())
	return f.touch(from, r.touched)
}

// progress logs once a second how far Open has come, so a fast Open logs nothing. It has no goroutine of its own: the recovery
// workers log when they report their progress.
type progress struct {
	logger     *slog.Logger
	lastLogged atomic.Int64 // ns since began
	began      time.Time
	step       string
	unit       string
	at, total  atomic.Int64
	stop       <-chan struct{} // Options.Stop
}

// checkStopped returns ErrStopped if Open must abort. It is called only where the next Open can recover from an abort, as it
// would from a killed process.
func (p *progress) checkStopped() error {
	if task.Stopped(p.stop) {
		return ErrStopped
	}
	return nil
}

// begin starts a step that has the given number of units.
func (p *progress) begin(doing, unit string, of int64) {
	p.step = doing
	p.unit = unit
	p.at.Store(0)
	p.total.Store(of)
}

// add advances the step; it is safe for parallel workers.
func (p *progress) add(n int64) { p.set(p.at.Add(n)) }

func (p *progress) set(at int64) {
	p.at.Store(at)
	now := int64(time.Since(p.began))
	last := p.lastLogged.Load()
	if now-last < int64(time.Second) || !p.lastLogged.CompareAndSwap(last, now) {
		return
	}
	of := p.total.Load()
	p.logger.Info("recovering the store", "doing", p.step, p.unit, at, "of", of, "percent", 100*at/max(of, 1))
}
