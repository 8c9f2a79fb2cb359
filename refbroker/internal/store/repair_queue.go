package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Repairing consume queues while the store is open. A unit that does not lead to its record is written again from the log. The
// unit of a lost message stays as a tombstone, so that later messages keep their offsets. Readers skip tombstones.

// tombstoneSize is the record size that marks a unit as a tombstone. No real record is that short. A tombstone's physical offset
// only keeps the units in order.
const tombstoneSize = 1

func (u *unit) lost() bool { return u.size == tombstoneSize }

// isLost reports whether u is a tombstone, and not a unit whose size is damaged.
func (q *queue) isLost(u *unit) bool {
	if !u.lost() {
		return false
	}

	hidesRecord := false
	q.log.view(u.phys, q.log.writeOffset.Load(), func(b []byte) {
		_ = vfs.Guard(func() error { // an unreadable record is lost too
			if q.log.verify(b, u.phys) > 0 {
				var m protocol.Message
				_, err := protocol.DecodeMessage(b, &m)
				hidesRecord = err == nil && isQueued(&m) && m.Topic == q.topic && m.QueueID == q.id && m.QueueOffset == u.base
			}
			return nil
		})
	})
	return !hidesRecord
}

// hasExpired reports whether the record of unit number n has expired. If the previous unit's record is still in the log, a unit
// that points before the start of the log is damaged rather than expired.
func (q *queue) hasExpired(u *unit, n int64) bool {
	if !u.valid() || u.phys >= q.log.minOffset() {
		return false
	}
	previous, err := q.unit(n - 1)
	return err != nil || !q.leadsToRecord(&previous, n-1)
}

// minRecordSize is the size of a record with a one-letter topic and nothing else.
const minRecordSize = 92

// lostBefore returns the tombstones that must precede u in a simple queue: one for each queue offset between the end of the queue
// and u, because the records of these offsets are not in the log. It returns none if the records may have expired, or if so many
// records could not have fit between the queue's last record and u's record.
func (q *queue) lostBefore(u unit) (all []unit) {
	next := q.pendingEnd()
	mayHaveExpired := q.maxPhys == 0 && (next > 0 || q.log.minOffset() > 0)
	if q.kind.batch || !q.isNew(u) || mayHaveExpired || u.base-next > (u.phys-q.maxPhys)/minRecordSize {
		return nil
	}

	for ; next < u.base; next++ {
		all = append(all, unit{phys: u.phys - (u.base - next), size: tombstoneSize, base: next, count: 1})
	}

	return all
}

// reportLost logs and counts the messages of consecutive tombstones.
func (s *Store) reportLost(q *queue, lost []unit) {
	if len(lost) == 0 {
		return
	}
	from := lost[0].base
	to := lost[len(lost)-1].nextOffset()
	s.damage.lostMessages.Add(to - from)
	s.logger.Error("MESSAGES ARE LOST: their records were damaged, and consumers skip them",
		"topic", q.topic, "queue", q.id, "firstOffset", from, "lastOffset", to-1)
}

// markUnitsLost turns the units of a range of the log into tombstones.
func (r *repair) markUnitsLost(lost span) error {
	if !r.lockQueues() {
		return errDispatchBlocked
	}
	defer r.unlockQueues()

	return r.queues.each(func(q *queue) error {
		first, units, err := q.unitsIn(lost)
		if err != nil {
			return err
		}

		from := 0 // index of the first unit that is not reported yet
		for i := range units {
			if units[i].lost() { // already reported, for example by dispatch, which may have found the filler first
				r.reportLost(q, units[from:i])
				from = i + 1
			}
			units[i].size = tombstoneSize
		}

		r.reportLost(q, units[from:])
		return q.overwrite(first, units)
	})
}

// unitsIn returns the units that point into a range of the log, and the number of the first.
func (q *queue) unitsIn(part span) (first int64, units []unit, err error) {
	first, _, err = q.search(func(u unit) bool { return !u.blank() && u.phys >= part.from })
	for n := first; err == nil && n < q.end.Load(); n++ {
		var u unit
		if u, err = q.unit(n); err != nil || u.phys < part.from || u.phys >= part.to {
			break
		}
		units = append(units, u)
	}

	return first, units, err
}

// lostMessage is the place of a lost message in the log and in its queue.
type lostMessage struct {
	span
	topic  string
	queue  int32
	offset int64
}

// findLostMessages returns the messages that are known to have been in a damaged range of f, in the log's order. It leaves out a
// message if the gap before or after it would be too short for a filler.
func (r *repair) findLostMessages(f *segment, lost span) (known []lostMessage, _ error) {
	if lost.from >= r.dispatcher.offset.Load() {
		return r.decodeLostMessage(f, lost), nil
	}
	if !r.lockQueues() {
		return nil, errDispatchBlocked
	}
	defer r.unlockQueues()

	var all []lostMessage
	err := r.queues.each(func(q *queue) error {
		_, units, err := q.unitsIn(lost)
		for _, u := range units {
			if !q.isLight() && u.size >= minRecordSize {
				all = append(all, lostMessage{span{u.phys, u.end()}, q.topic, q.id, u.base})
			}
		}
		return err
	})

	slices.SortFunc(all, func(a, b lostMessage) int { return cmp.Compare(a.from, b.from) })
	fits := func(gap int64) bool { return gap == 0 || gap >= minRecordSize }
	at := lost.from
	for _, m := range all {
		if fits(m.from-at) && ((fits(lost.to-m.to) && m.to < f.end()) || (lost.to == f.end() && lost.to-m.to >= blankSize)) {
			known, at = append(known, m), m.to
		}
	}

	return known, err
}

// decodeLostMessage decodes a damaged range that has no units yet as a single record, and returns the message that the record
// claims to be. The claimed queue offset may itself be damaged. So the result is empty if the log has a later record of the same
// queue: that record's offset reveals the gap anyway, and a wrong claim could take its place in the queue.
func (r *repair) decodeLostMessage(f *segment, lost span) []lostMessage {
	if size := lost.to - lost.from; size < minRecordSize || size > int64(r.cfg.MaxMessageSize)+maxRecordsBytes {
		return nil
	}

	var m protocol.Message
	err := vfs.Guard(func() error {
		b := bytes.Clone(f.slice(lost.from, lost.to))
		binary.BigEndian.PutUint32(b, uint32(len(b)))
		_, err := protocol.DecodeMessage(b, &m)
		return err
	})
	if err != nil || !IsValidDirName(m.Topic) || !isQueued(&m) {
		return nil
	}

	isLast := true
	for at, end := lost.to, r.log.writeOffset.Load(); isLast && at < end; {
		later := r.log.find(at)
		if later == nil {
			return nil
		}

		err := r.log.walk(later, at, end, func(part span, intact bool) bool {
			var next protocol.Message
			_, err := protocol.DecodeMessage(later.slice(part.from, part.to), &next)
			isLast = !intact || err != nil || next.Topic != m.Topic || next.QueueID != m.QueueID
			return isLast
		})

		at = later.end()
		isLast = isLast && err == nil
		later.release()
	}

	if !isLast {
		return nil
	}
	return []lostMessage{{lost, m.Topic, m.QueueID, m.QueueOffset}}
}

// overwrite replaces published units, starting at unit number first. The caller holds flushMu and the dispatch lock.
func (q *queue) overwrite(first int64, units []unit) error {
	if len(units) == 0 {
		return nil
	}

	var b []byte
	for _, u := range units {
		b = q.kind.encode(b, u)
	}

	if err := q.writeTail(); err != nil {
		return err
	}

	q.forgetSummaries(first)
	q.synced.Store(min(q.synced.Load(), first))
	return q.write(b, first)
}

// repairUnit repairs a unit or its record, whichever is damaged.
func (r *repair) repairUnit(q *queue, n int64) error {
	if err := q.restoreFileSize(n); err != nil {
		return err
	}

	if u, err := q.unit(n); err == nil && !u.lost() && !q.leadsToRecord(&u, n) {
		if err := r.repairLogAt(u.phys); err != nil {
			return err
		}
	}

	if !r.lockQueues() {
		return errDispatchBlocked
	}
	defer r.unlockQueues()

	return r.rebuildUnits(q, n)
}

// leadsToRecord reports whether unit number n points to an intact record that belongs there.
func (q *queue) leadsToRecord(u *unit, n int64) bool {
	f := q.log.find(u.phys)
	if f == nil {
		return false
	}
	defer f.release()
	return f.touch(u.phys, u.end()) == nil && q.checkedRecord(f, u, n, q.log.writeOffset.Load()) != nil
}

// rebuildUnits rewrites the run of wrong units around unit n from the log. The records of the run lie between the records of the
// correct units before and after it.
func (r *repair) rebuildUnits(q *queue, n int64) error {
	between := span{r.log.minOffset(), r.dispatcher.offset.Load()}
	isRight := func(n int64) (unit, bool) {
		u, err := q.unit(n)
		return u, err == nil && (u.blank() || q.hasExpired(&u, n) || q.leadsToRecord(&u, n))
	}
	if u, right := isRight(n); right || q.isLost(&u) || n < q.firstUnit() || n >= q.end.Load() {
		return nil
	}

	first, end := n, n+1
	for ; first > q.firstUnit(); first-- {
		if u, right := isRight(first - 1); right {
			between.from = max(between.from, u.endOrZero())
			break
		}
	}

	for ; end < q.end.Load(); end++ {
		if u, right := isRight(end); right {
			between.to = u.phys
			break
		}
	}

	found, err := r.findUnits(q, between)
	if err != nil {
		return err
	}

	units := found
	if int64(len(found)) != end-first { // some records are lost
		if units, err = r.addTombstones(q, found, first, end, between.from); err != nil {
			return err
		}
	}

	r.logger.Warn("damaged units of a consume queue were rebuilt from the log", "topic", q.topic, "queue", q.id, "unit",
		first, "units", len(units))
	return q.overwrite(first, units)
}

// addTombstones returns the units from first to end. It takes each unit from found, or makes a tombstone if found lacks it. A
// tombstone points to the end of the previous unit's record; the physical offset from is that end for the first unit.
func (r *repair) addTombstones(q *queue, found []unit, first, end, from int64) (units []unit, _ error) {
	for n := first; n < end; n++ {
		u, err := q.unit(n)
		if err != nil {
			return nil, err
		}

		if len(found) > 0 && found[0].base == u.base {
			u, found = found[0], found[1:]
		} else {
			wasLost := u.lost()
			u.phys = from
			u.size = tombstoneSize
			if !wasLost {
				r.reportLost(q, []unit{u})
			}
		}

		units = append(units, u)
		from = u.end()
	}

	return units, nil
}

// findUnits returns the units of q's records in a range of the log, which may span segments. It fails if the range is damaged.
func (r *repair) findUnits(q *queue, in span) (units []unit, err error) {
	var m protocol.Message
	var p dispatchProps
	for at := in.from; at < in.to && err == nil; {
		f := r.log.find(at)
		if f == nil {
			return nil, errors.New("a commit log file expired meanwhile")
		}

		var damaged error
		err = r.log.walk(f, at, in.to, func(part span, intact bool) bool {
			if !intact {
				r.damage.reportOffset(part.from)
				damaged = ErrDamaged
			} else if _, err := protocol.DecodeMessage(f.slice(part.from, part.to), &m); err == nil && isQueued(&m) &&
				m.PhysicalOffset >= q.createdAtPhys {
				p.parse(m.Properties)
				if (m.Topic == q.topic && m.QueueID == q.id) ||
					(q.isLight() && slices.Contains(strings.Split(p.multi, lmqSeparator), q.topic)) {
					if u, _, ok := r.dispatcher.makeUnit(&m, q, &p); ok {
						units = append(units, u)
					}
				}
			}

			return intact
		})

		at = f.end()
		err = errors.Join(err, damaged)
		f.release()
	}

	return units, err
}
