package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sort"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/compact"
	"rmqbench/refbroker/internal/vfs"
)

// queue is one queue of a topic: the next offset to assign on append, and the consume queue that dispatch fills
// later (Java: ConsumeQueue and BatchConsumeQueue).
//
// A consume queue is a sequence of units, numbered from 0, one for each record. In a simple queue a unit's
// number is its message's offset. In a batch queue a record holds one or more messages, and the unit stores
// their offsets. Only dispatch and recovery write units. They publish min, max and end to readers after the
// bytes are in a file or in the tail.
type queue struct {
	topic string
	id    int32
	hash  int32 // of topic + "#", the prefix of its index keys
	kind  *queueKind
	log   *commitLog

	next          int64 // guarded by the append lock
	deleted       bool  // guarded by the append lock
	createdAtPhys int64 // earlier records belong to a deleted topic of the same name

	prepared atomic.Bool // see queueTable.getForAppend

	unitFiles
	ext      *extension   // nil without enableConsumeQueueExt
	end      atomic.Int64 // after the last unit
	min, max atomic.Int64 // offset of the first message, and after the last
	readHint atomic.Int64 // batch queues: the unit at which the last reader stopped

	watched   atomic.Int32 // dispatch rounds for which new records are still dispatched at once; see dispatchSchedule
	stagedEnd atomic.Int64 // end of the last record that was appended

	// Used by dispatch only:
	maxPhys    int64  // end of the last record that has a unit
	pending    []byte // unpublished units, starting at end
	pendingMax int64  // the value of max once they are published
	offsetSkew int64  // the last record's queue offset minus its unit's number
	touched    bool   // is in dispatcher.touched

	damage *queueDamage // found by load, or nil

	compactMu sync.Mutex                  // held while messages are added to or removed from compacted
	compacted atomic.Pointer[compact.Log] // nil unless the topic is compacted
}

// load finds the queue's files and its last unit. Like Java, it searches from the third last file for the first invalid
// unit. After a crash there may be more units after the invalid unit; they are discarded.
func (q *queue) load(clean, restore bool) error {
	lost, err := q.list(restore)
	if err != nil {
		return err
	}

	if n := len(q.files); n > 0 {
		from := min(q.files[max(n-3, 0)].base/q.unitSize, lost)
		end, err := q.findEnd(from, clean && lost == math.MaxInt64)
		if err != nil {
			return err
		}
		if err := q.setEnd(end); err != nil {
			return err
		}
	}

	if q.ext != nil {
		return q.ext.load(q, clean, restore)
	}
	return nil
}

// setEnd sets the end of the queue and derives min and max from it.
func (q *queue) setEnd(end int64) error {
	q.end.Store(end)
	q.pending = q.pending[:0]

	first := q.firstUnit()
	top := end
	bottom := min(max(q.min.Load(), first), end)
	switch {
	case !q.kind.batch:
	case end <= first:
		top, bottom = 0, emptyBatchMin
	default:
		last, err := q.unit(end - 1)
		if err != nil {
			return err
		}

		u, err := q.unit(first)
		if err != nil {
			return err
		}

		top = last.nextOffset()
		bottom = min(max(q.min.Load(), u.base), last.nextOffset())
	}

	q.max.Store(top)
	q.pendingMax = top
	q.min.Store(bottom)
	return nil
}

// emptyBatchMin is the minimum offset of an empty batch queue, as in Java.
const emptyBatchMin = -1

// scan returns the first invalid unit at or after from, and sets maxPhys.
func (q *queue) scan(from int64) (int64, error) {
	size := int(q.unitSize)
	buf := make([]byte, int(min(64<<10, q.fileSize))/size*size)
	for n := from; ; {
		k, err := q.read(buf, n)
		if err != nil {
			return 0, err
		}
		if k == 0 {
			return n, nil
		}

		for i := range k {
			var u unit
			q.kind.decode(buf[i*size:], n+int64(i), &u)
			if !u.valid() {
				return n + int64(i), nil
			}
			if !q.isOrdered(u, q.maxPhys) {
				// Either this unit or the previous unit is wrong.
				return max(n+int64(i)-1, from), nil
			}

			q.maxPhys = max(q.maxPhys, q.recordEnd(u))
		}

		n += int64(k)
	}
}

// recordEnd returns the end of u's record, or 0 for a blank unit. The size of an expired record cannot be checked, so that
// record ends at the start of the log at the latest. Otherwise a damaged size could make isNew reject later records.
func (q *queue) recordEnd(u unit) int64 {
	if logStart := q.log.minOffset(); u.phys < logStart {
		return min(u.endOrZero(), logStart)
	}
	return u.endOrZero()
}

// maxQueueOffset exceeds any real queue offset. No checksum covers offsets, so a larger offset indicates damage.
const maxQueueOffset = 1 << 50

// truncate removes the units from end on, with their extensions and compacted messages.
func (q *queue) truncate(end int64) error {
	if err := q.unitFiles.truncate(end); err != nil {
		return err
	}
	if err := q.setEnd(end); err != nil {
		return err
	}
	if err := q.truncateCompacted(); err != nil {
		return err
	}
	if q.ext != nil {
		return q.ext.alignWithQueue(q, false)
	}

	return nil
}

// truncateCompacted removes the compacted messages past the end of the queue.
func (q *queue) truncateCompacted() error {
	q.compactMu.Lock()
	defer q.compactMu.Unlock()
	if compacted := q.compacted.Load(); compacted != nil {
		return compacted.Truncate(q.max.Load())
	}
	return nil
}

// truncateFromPhys removes the units of records at or after a physical offset, and everything from the first invalid unit
// on. If the last unit is valid and before that offset, nothing is removed.
func (q *queue) truncateFromPhys(phys int64) error {
	out := func(u unit) bool { return !u.valid() || (!u.blank() && u.phys >= phys) }
	first := q.firstUnit()
	end := q.end.Load()
	n := end
	if end > first {
		last, err := q.unit(end - 1)
		if err == nil && out(last) {
			n, err = q.searchTail(out)
		}
		if err != nil {
			return err
		}
	}

	q.maxPhys = 0
	if n > first {
		last, err := q.unit(n - 1)
		if err != nil {
			return err
		}
		q.maxPhys = min(q.recordEnd(last), phys) // the size in the unit may be damaged
	}

	if n == end {
		return nil
	}
	return q.truncate(n)
}

// searchTail returns the first unit of the tail, the run of units at the end of the queue that inTail accepts. inTail must
// accept the last unit. Unlike search, searchTail skips a single damaged unit that inTail accepts, which would otherwise
// be mistaken for the start of the tail.
func (q *queue) searchTail(inTail func(unit) bool) (int64, error) {
	for from, end := q.firstUnit(), q.end.Load(); ; {
		n, err := q.bisect(from, end, inTail)
		from = n + 1
		if err != nil || from >= end {
			return n, err
		}
		if next, err := q.unit(from); err != nil || inTail(next) {
			return n, err
		}
	}
}

// setMin sets min to the first message whose record is at or after logMin.
func (q *queue) setMin(logMin int64) error {
	first := q.firstUnit()
	if q.end.Load() == first {
		return nil
	}
	if u, err := q.unit(first); err != nil || (!u.blank() && u.phys >= logMin) {
		q.min.Store(u.base)
		return err
	}

	n, _, err := q.search(func(u unit) bool { return !u.blank() && u.phys >= logMin })
	if err == nil {
		n, err = q.backToExpired(n, logMin)
	}
	if err != nil {
		return err
	}

	found := n < q.end.Load()
	switch {
	case !q.kind.batch:
		q.min.Store(n)
	case found:
		u, err := q.unit(n)
		if err != nil {
			return err
		}
		q.min.Store(u.base)
	case n > first:
		q.min.Store(q.max.Load())
	}

	return nil
}

// search returns the first unit that pass accepts, or end. pass must be monotonic, as for sort.Search.
func (q *queue) search(pass func(unit) bool) (n int64, found bool, err error) {
	end := q.end.Load()
	n, err = q.bisect(q.firstUnit(), end, pass)
	return n, n < end, err
}

func (q *queue) bisect(lo, hi int64, pass func(unit) bool) (int64, error) {
	var failed error
	k := sort.Search(int(max(hi-lo, 0)), func(i int) bool {
		if failed != nil {
			return true
		}
		u, err := q.unit(lo + int64(i))
		failed = err
		return err == nil && pass(u)
	})
	return lo + int64(k), failed
}

// locate returns the unit that contains the message at offset. If that message is missing, locate returns the next unit,
// or end.
func (q *queue) locate(offset int64) (int64, error) {
	if !q.kind.batch {
		return offset, nil
	}

	if n := q.readHint.Load(); n >= q.firstUnit() && n < q.end.Load() {
		if u, err := q.unit(n); err == nil && u.base <= offset && offset < u.nextOffset() {
			return n, nil
		}
	}

	n, _, err := q.search(func(u unit) bool { return u.nextOffset() > offset })
	return n, err
}

var errNoUnit = errors.New("consume queue has no such unit")

func (q *queue) unit(n int64) (u unit, err error) {
	var b [bcqUnitSize]byte
	if _, err = q.readUnits(b[:q.unitSize], n); err == nil {
		q.kind.decode(b[:], n, &u)
	}
	return u, err
}

// readUnits reads at least one unit from unit n on, and returns the part of buf that they fill.
func (q *queue) readUnits(buf []byte, n int64) ([]byte, error) {
	k, err := q.read(buf, n)
	if err == nil && k == 0 {
		err = fmt.Errorf("%s unit %d: %w", q.dir, n, errNoUnit)
	}
	return buf[:int64(k)*q.unitSize], err
}

// add buffers the unit of a dispatched record for flushUnits, and reports whether it was new. If ext is nil,
// the unit gets no extension.
//
// The log is authoritative. A record that the queue already has is skipped. The first record of an empty queue
// sets its start. Offset 0 in a nonempty queue means that the topic was deleted and recreated. Any other
// unexpected offset is appended in order, as in Java.
func (q *queue) add(u unit, ext *ExtUnit) (bool, error) {
	if !q.isNew(u) {
		return false, nil
	}

	if q.restartsAtZero(u) || q.lostLeadingBlanks(u) {
		if err := q.truncate(0); err != nil {
			return false, err
		}
	}

	if q.pendingEnd() == 0 && u.base > 0 && u.base < maxQueueOffset {
		if err := q.startAt(u.base); err != nil {
			return false, err
		}
	}

	if q.ext != nil && ext != nil {
		u.tags = q.ext.add(ext)
	}

	q.pending = q.kind.encode(q.pending, u)
	q.maxPhys = u.end()

	if q.kind.batch {
		q.pendingMax = u.nextOffset()
	} else {
		q.pendingMax++
	}

	return true, nil
}

// checkMisplaced reports whether the unit just added to a simple queue is not at its record's queue offset. In
// a run of units with the same skew, it reports only the first.
func (q *queue) checkMisplaced(u unit) bool {
	if q.kind.batch {
		return false
	}
	before := q.offsetSkew
	q.offsetSkew = u.base - (q.pendingMax - 1)
	return q.offsetSkew != 0 && q.offsetSkew != before
}

// isNew reports whether u belongs in the queue and is not there yet.
func (q *queue) isNew(u unit) bool { return u.end() > q.maxPhys && u.phys >= q.createdAtPhys }

// pendingEnd returns the end of the queue including the pending units.
func (q *queue) pendingEnd() int64 { return q.end.Load() + int64(len(q.pending))/q.unitSize }

// restartsAtZero reports whether u replaces all of the queue's units.
func (q *queue) restartsAtZero(u unit) bool { return q.isNew(u) && u.base == 0 && q.pendingEnd() > 0 }

// lostLeadingBlanks reports whether the first real unit of a simple queue does not directly follow the blank
// units before it, because a power loss dropped some of them.
func (q *queue) lostLeadingBlanks(u unit) bool {
	return !q.kind.batch && q.maxPhys == 0 && q.pendingEnd() > 0 && u.base != q.pendingEnd() && u.base < maxQueueOffset
}

// startAt makes an empty queue start at offset. A simple queue pads its first file with blank units.
func (q *queue) startAt(offset int64) error {
	if q.kind.batch {
		q.min.Store(offset)
		return nil
	}
	if err := q.unitFiles.truncate(0); err != nil { // a failed append may have left an empty first file
		return err
	}
	return q.padTo(offset, offset/q.unitsPerFile())
}

// padTo fills an empty simple queue with blank units, from the start of the file with the given number to offset.
func (q *queue) padTo(offset, file int64) error {
	first := file * q.unitsPerFile()
	blanks := make([]byte, 0, (offset-first)*q.unitSize)
	for range offset - first {
		blanks = q.kind.encode(blanks, blankUnit)
	}

	if len(blanks) > 0 {
		if err := q.write(blanks, first); err != nil {
			return err
		}
	}

	q.end.Store(offset)
	q.pendingMax = offset
	q.max.Store(offset)
	q.min.Store(offset)
	return nil
}

// flushUnits stores the pending units, extensions first, and publishes them. share limits the memory that the queue
// keeps; see queueTable.tailShare. It may be retried after an error.
func (q *queue) flushUnits(share int) error {
	if len(q.pending) == 0 {
		return nil
	}

	if q.ext != nil {
		if err := q.ext.flush(); err != nil {
			return err
		}
	}

	at := q.end.Load()
	if err := q.append(q.pending, at, share); err != nil {
		return err
	}

	q.end.Store(at + int64(len(q.pending))/q.unitSize)
	if q.kind.batch && q.min.Load() < 0 {
		q.min.Store(0) // otherwise startAt would have set it
	}

	q.max.Store(q.pendingMax)
	q.pending = q.pending[:0]
	if cap(q.pending) > share {
		q.pending = nil
	}

	return nil
}

func (q *queue) needsSync(leastPages int) bool {
	end := q.end.Load()
	return q.synced.Load() < end && (q.ext != nil || q.unitFiles.needsSync(end, leastPages))
}

// sync makes the units durable, extensions first, if at least leastPages pages of 4 KiB are dirty.
func (q *queue) sync(leastPages int, dirs *dirSet) error {
	end := q.end.Load()
	if q.ext != nil && q.synced.Load() < end {
		if err := q.ext.sync(leastPages, dirs); err != nil {
			return err
		}
	}
	return q.unitFiles.sync(end, leastPages, dirs)
}

// markUnsynced makes the next sync cover all files, because a crash leaves no record of which units are durable.
func (q *queue) markUnsynced() {
	q.synced.Store(q.firstUnit())
	if q.ext != nil {
		q.ext.synced.Store(q.ext.firstUnit())
	}
}

func (q *queue) close() {
	q.unitFiles.close()
	if q.ext != nil {
		q.ext.close()
	}
}

// expire is expireQueue for a caller that holds the dispatch lock.
func (q *queue) expire(start int64) (int, error) {
	if err := q.setMin(start); err != nil {
		return 0, err
	}
	return q.removeBefore(start)
}

// removeBefore deletes the files whose last unit points before start, and their extension files. It keeps the
// last file.
func (q *queue) removeBefore(start int64) (int, error) {
	n := 0
	for ; ; n++ {
		first, end := q.bounds()
		if end-first < 2*q.unitsPerFile() {
			break
		}

		last, err := q.unit(first + q.unitsPerFile() - 1)
		if err != nil {
			return n, err
		}
		if last.phys >= start {
			break
		}
		if err := q.removeFirst(); err != nil {
			return n, err
		}
	}

	if q.ext == nil {
		return n, nil
	}

	first, found, err := q.search(func(u unit) bool { return !u.blank() && u.phys >= start })
	if err != nil || !found {
		return n, err
	}

	u, err := q.unit(first)
	if err != nil {
		return n, err
	}
	return n, q.ext.expire(u.tags)
}

func (q *queue) bytes() int64 {
	n := q.unitFiles.bytes()
	if q.ext != nil {
		n += q.ext.bytes()
	}
	return n
}

// queueDamage is the place where a queue's files become invalid. The units from there on are rebuilt from the
// records that the log still has.
type queueDamage struct {
	at     int64 // first damaged unit
	oldEnd int64 // after the last nonzero unit
}

// findEnd returns the end of the queue.
//
// After a clean shutdown, the queue ends where the zeros begin, which a binary search finds. If nonzero bytes follow, or
// the last unit does not point to its record, the files are checked as after a crash: units must be valid, ascending and
// within the log, and the last must point to a record. The queue ends before the first unit that fails, and what follows
// is recorded as damage.
func (q *queue) findEnd(from int64, clean bool) (int64, error) {
	if clean {
		if n, ok, err := q.findCleanEnd(from); err != nil || ok {
			return n, err
		}
	}

	q.maxPhys = 0
	end, err := q.scan(from)
	if err != nil {
		return 0, err
	}

	was, err := q.usedEnd(end)
	if err != nil {
		return 0, err
	}
	if end, err = q.trimDangling(end); err != nil {
		return 0, err
	}
	if was > end {
		q.damage = &queueDamage{end, was}
		return end, nil // repairQueues truncates
	}

	return end, q.unitFiles.truncate(end)
}

// trimDangling steps back from end to the last unit that points to its record, sets maxPhys, and returns the
// new end.
func (q *queue) trimDangling(end int64) (int64, error) {
	q.maxPhys = 0
	for first := q.firstUnit(); end > first; end-- {
		last, err := q.unit(end - 1)
		if err != nil {
			return 0, err
		}
		if q.log.hasRecord(last) {
			q.maxPhys = q.recordEnd(last)
			break
		}
	}

	return end, nil
}

// maxCheckedUnits limits the unit-by-unit check after a clean shutdown. Damage in a longer queue is found on
// reading, or by `refbroker store verify`.
const maxCheckedUnits = 1024

// findCleanEnd finds the end after a clean shutdown. ok reports whether the result can be trusted.
func (q *queue) findCleanEnd(from int64) (n int64, ok bool, err error) {
	_, limit := q.bounds()
	n, err = q.bisect(from, limit, func(u unit) bool { return !u.valid() })
	if err != nil {
		return 0, false, err
	}
	if was, err := q.usedEnd(n); err != nil || was > n {
		return 0, false, err
	}

	if n-from <= maxCheckedUnits {
		if end, err := q.scan(from); err != nil || end != n {
			return 0, false, err
		}
	}

	q.synced.Store(n)
	if limit-n > q.unitsPerFile() || n == 0 { // getForAppend may have left a file without units
		err = q.unitFiles.truncate(n)
	}
	if err != nil || n == from {
		return n, true, err
	}

	last, err := q.unit(n - 1)
	q.maxPhys = q.recordEnd(last)
	return n, q.log.hasRecord(last), err
}

// usedEnd returns the unit after the last nonzero byte at or after unit n, or n if there is none.
func (q *queue) usedEnd(n int64) (int64, error) {
	_, limit := q.bounds()
	used := n
	for at := n * q.unitSize; at < limit*q.unitSize; at = (at/q.fileSize + 1) * q.fileSize {
		f, err := q.rlockFile(at, false)
		if f == nil {
			return used, err
		}

		last, err := lastUsed(f.file, at-f.base, q.fileSize)
		q.mu.RUnlock()
		if err != nil {
			return 0, err
		}
		if last >= 0 {
			used = (f.base+last)/q.unitSize + 1
		}
	}

	return used, nil
}

// lastUsed returns the position of a file's last nonzero byte at or after at, or -1.
func lastUsed(f vfs.File, at, size int64) (int64, error) {
	last := int64(-1)
	buf := make([]byte, 4<<10)
	for at = vfs.NextData(f, at, size); at < size; at = vfs.NextData(f, at, size) {
		b := buf[:min(int64(len(buf))-at%int64(len(buf)), size-at)]
		if err := vfs.ReadFull(f, b, at); err != nil {
			return 0, err
		}
		if n := len(bytes.TrimRight(b, "\x00")); n > 0 {
			last = at + int64(n) - 1
		}
		at += int64(len(b))
	}

	return last, nil
}

// isOrdered reports whether u can follow a unit whose record ends at before.
func (q *queue) isOrdered(u unit, before int64) bool {
	if u.blank() {
		return true
	}
	return u.phys >= before && u.end() > u.phys && q.recordEnd(u) <= q.log.FileEnd()
}

// damageAttrs returns log attributes that locate the damage.
func (q *queue) damageAttrs() []any {
	path, off := q.filePosition(q.damage.at)
	return []any{"file", path, "offset", off,
		"topic", q.topic, "queue", q.id, "unit", q.damage.at, "unitsAfter", q.damage.oldEnd - q.damage.at}
}

// restoreEnd restores the old end of a damaged queue whose records have all left the log, so that no queue offset is
// reused. If the log still starts at 0, no record has expired. A power loss has then dropped the records, and restoreEnd
// does nothing.
func (q *queue) restoreEnd() error {
	if q.damage == nil || q.log.minOffset() == 0 || q.end.Load() > 0 || q.kind.batch || q.damage.oldEnd >= maxQueueOffset {
		return nil
	}
	return q.padTo(q.damage.oldEnd, (q.damage.oldEnd-1)/q.unitsPerFile()) // without a file, nothing would record the end
}

// backToExpired steps back from unit n and returns the unit after the last expired unit. A binary search that hit a
// damaged unit may have overshot.
func (q *queue) backToExpired(n, logMin int64) (int64, error) {
	for first := q.firstUnit(); n > first; n-- {
		u, err := q.unit(n - 1)
		hasExpired := u.phys >= 0 && u.phys < logMin
		if err != nil || u.blank() || hasExpired {
			return n, err
		}
	}
	return n, nil
}

// offsetByTime searches a batch queue by store time (ms) as Java does. It searches only one file: the last file whose
// first unit is not newer than ms, or else the first file. The result is the offset of a record's first message. A time at
// or after the file's last unit yields the offset of that unit.
func (q *queue) offsetByTime(ms int64, upper bool) int64 {
	base, err := q.baseByTime(ms, upper)
	if err != nil {
		base = -1
	}
	return min(max(base, q.min.Load()), q.max.Load())
}

// baseByTime returns -1 if nothing is found.
func (q *queue) baseByTime(ms int64, upper bool) (int64, error) {
	from, to, err := q.fileByTime(ms)
	if err != nil || from >= to {
		return -1, err
	}

	last, err := q.unit(to - 1)
	if err != nil || ms >= last.time {
		return last.base, err
	}

	n, err := q.searchTime(from, to-1, ms, upper)
	if err != nil || n < 0 {
		return -1, err
	}

	u, err := q.unit(n)
	return u.base, err
}

// fileByTime returns the unit range of the file to search.
func (q *queue) fileByTime(ms int64) (from, to int64, err error) {
	first := q.firstUnit()
	end := q.end.Load()
	per := q.unitsPerFile()
	files := int((end - first + per - 1) / per)
	k := sort.Search(files, func(i int) bool {
		if err != nil {
			return true
		}
		var u unit
		u, err = q.unit(first + int64(i)*per)
		return u.time > ms
	})

	from = first + int64(max(k-1, 0))*per
	return from, min(from+per, end), err
}

// searchTime is Java's binarySearchRight over the units left to right. It returns the first unit that is not
// older than ms (with upper, not always the first), or -1.
func (q *queue) searchTime(left, right, ms int64, upper bool) (int64, error) {
	for left <= right {
		mid := (left + right) / 2
		u, err := q.unit(mid)
		if err != nil {
			return -1, err
		}

		switch newer := u.time >= ms; {
		case (mid == right || mid == left) && newer:
			return mid, nil
		case mid == right:
			return -1, nil
		case mid == left:
			left = mid + 1
		case upper && u.time <= ms:
			left = mid
		case upper:
			right = mid - 1
		case newer:
			right = mid
		default:
			left = mid + 1
		}
	}

	return -1, nil
}
