package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"unicode/utf8"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// queueDamage is a place of a queue's files that cannot be right. Its units from
// there on are made again from the log, as far as the log still has the records.
type queueDamage struct {
	at     int64 // unit
	oldEnd int64 // after the last unit that was there
}

// findEnd returns the end of the queue, which is after its last unit.
//
// After a clean stop that is where the zeros begin, which bisection finds; if
// something follows that place, or the unit before it does not point to its record,
// the files are checked as after a crash. Then the units must be valid, ascending and
// within the log, and the last one must point to a record. The queue ends before the
// first unit that is not so, and what follows is damage.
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

// trimDangling goes back from end to the last unit that points to its record. It returns
// the end of the queue after that unit, and sets maxPhys.
func (q *queue) trimDangling(end int64) (int64, error) {
	q.maxPhys = 0
	for first := q.firstUnit(); end > first; end-- {
		last, err := q.unit(end - 1)
		if err != nil {
			return 0, err
		}
		if q.log.hasRecord(last) {
			q.maxPhys = last.endOrZero()
			break
		}
	}
	return end, nil
}

// maxCheckedUnits is the most units that are checked one by one after a clean stop;
// damage in a longer queue is found when it is read, or by store verify.
const maxCheckedUnits = 1024

// findCleanEnd finds the end after a clean stop. ok reports whether it can be
// believed.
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
	if limit-n > q.unitsPerFile() {
		err = q.unitFiles.truncate(n)
	}
	if err != nil || n == from {
		return n, true, err
	}
	last, err := q.unit(n - 1)
	q.maxPhys = last.endOrZero()
	return n, q.log.hasRecord(last), err
}

// hasRecord reports whether a unit points to a record. If the record has expired it says
// yes.
func (l *commitLog) hasRecord(u unit) bool {
	if u.blank() || u.phys < l.minOffset() {
		return true
	}
	if !u.valid() {
		return false
	}
	f := l.find(u.phys)
	if f == nil {
		return false
	}
	defer f.release()
	if u.end() > f.end() || f.touch(u.phys, u.end()) != nil {
		return false
	}
	return isRecord(f.data[u.phys-f.base:u.end()-f.base], u) ||
		f.touchRecord(u.end(), f.end()) == nil && startsRecord(f.data[u.end()-f.base:], u.end()) // it is the record that is damaged
}

// isRecord reports whether the bytes that a unit points to are those of a record
// of that place and size.
func isRecord(b []byte, u unit) bool {
	size, err := protocol.RecordSize(b)
	if err != nil || size != int(u.size) || physicalOffset(b) != u.phys {
		return false
	}
	magic := binary.BigEndian.Uint32(b[protocol.OffMagic:])
	return magic == protocol.MagicV1 || magic == protocol.MagicV2
}

// usedEnd returns the unit after the last byte, from unit n on, that is not zero; n
// if all are zero.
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

// lastUsed returns the last byte of a file from at on that is not zero, -1 if all are.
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

// isOrdered reports whether a unit can follow one that ends at a physical offset.
func (q *queue) isOrdered(u unit, before int64) bool {
	return u.blank() || u.phys >= before && u.end() > u.phys && u.end() <= q.log.FileEnd()
}

// FileEnd is the end of the last file of the log.
func (l *commitLog) FileEnd() int64 {
	files := *l.files.Load()
	if len(files) == 0 {
		return 0
	}
	return files[len(files)-1].end()
}

// repairQueues prepares damaged queues for being made again from the log, and
// returns the physical offset from which that has to begin.
//
// A crash in the middle of it must not make the next recovery believe that nothing is
// missing: before anything is changed, replayFrom makes sure that it reads the log.
func (r *recovery) repairQueues() (int64, error) {
	from, err := r.dropMismatchedQueues()
	if err == nil && r.queuesGone() {
		r.s.logger.Warn("there are no consume queues, they are made from the whole log", "dir", r.s.queues.dir(simpleQueue))
		from, err = 0, r.replayFrom(0)
	}
	if err != nil {
		return 0, err
	}
	var damaged []*queue
	for _, q := range r.s.queues.all() {
		if q.damage != nil {
			damaged = append(damaged, q)
			from = min(from, q.maxPhys)
			r.s.logger.Warn("consume queue is damaged, its units from there on are made again from the log", q.damageAttrs()...)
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
			end, q.maxPhys = 0, 0 // the log says where it starts now
		}
		if err := q.truncate(end); err != nil {
			return 0, err
		}
	}
	return from, nil
}

// queuesGone reports whether the folder of consume queues was deleted, to have them
// made again. Every start makes one.
func (r *recovery) queuesGone() bool {
	_, err := r.s.fs.Stat(r.s.queues.dir(simpleQueue))
	return errors.Is(err, fs.ErrNotExist) || len(r.s.queues.all()) == 0
}

// replayFrom makes the next recovery go through the log from an offset on, if what
// this one makes does not become durable. What the checkpoint says of the log itself
// stays true.
func (r *recovery) replayFrom(from int64) error {
	r.replayMarked = true
	from -= from % r.s.log.fileSize
	r.s.checkpoint.update(func(t *checkpointData) {
		if t.queueTime = 0; t.queueOffset == unknownOffset || t.queueOffset > from {
			t.queueOffset = from
		}
	})
	return errors.Join(r.markCrashed(), r.s.checkpoint.write())
}

// damageAttrs says where a queue is damaged.
func (q *queue) damageAttrs() []any {
	path, off := q.filePosition(q.damage.at)
	return []any{"file", path, "offset", off,
		"topic", q.topic, "queue", q.id, "unit", q.damage.at, "unitsAfter", q.damage.oldEnd - q.damage.at}
}

// markCrashed makes the next recovery one after a crash, if this one does not finish.
func (r *recovery) markCrashed() error {
	if !r.clean {
		return nil
	}
	return r.s.writeAbortFile(true)
}

// restoreEnd gives a damaged queue without records in the log its old end back, so that no
// offset is used again. A log that still has its beginning knows all offsets: there
// the records were lost with the power.
func (q *queue) restoreEnd() error {
	if q.damage == nil || q.log.minOffset() == 0 || q.end.Load() > 0 || q.kind.batch || q.damage.oldEnd >= maxQueueOffset {
		return nil
	}
	return q.startAt(q.damage.oldEnd)
}

// backToExpired goes back from unit n to the last unit whose record has expired, and
// returns the one after it: a search that met a damaged unit may have gone too far.
func (q *queue) backToExpired(n, logMin int64) (int64, error) {
	for first := q.firstUnit(); n > first; n-- {
		u, err := q.unit(n - 1)
		if err != nil || u.blank() || u.phys >= 0 && u.phys < logMin {
			return n, err
		}
	}
	return n, nil
}

// IsValidDirName reports whether a topic can be the name of the folder of its queues.
// Append refuses any other. The log may have them all the same: from a Java broker,
// which checks less, or by damage, as no checksum guards the topic. Their messages
// are in no queue.
func IsValidDirName(topic string) bool {
	if topic == "" || topic == "." || topic == ".." || len(topic) > maxRetryTopic {
		return false
	}
	for i := range len(topic) {
		if c := topic[i]; c == '/' || c < ' ' || c == 0x7F {
			return false
		}
	}
	return utf8.ValidString(topic)
}
