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
			if q.log.verifyRecord(b, u.phys) > 0 {
				var m protocol.Message
				_, err := protocol.DecodeMessage(b, &m)
				hidesRecord = err == nil && isQueued(&m) && q.isNamedBy(&m) && m.QueueOffset == u.base
			}
			return nil
		})
	})

	return !hidesRecord
}

// isNamedBy reports whether a record has the topic and the ID of q.
func (q *queue) isNamedBy(m *protocol.Message) bool { return m.Topic == q.topic && m.QueueID == q.id }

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
	if q.kind.batch || !q.isNew(u) || mayHaveExpired {
		return nil
	}

	// A gap of more records than the log has room for means that u's own queue offset is damaged.
	if maxRecords := (u.phys - q.maxPhys) / minRecordSize; u.base-next > maxRecords {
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
	if err != nil {
		return first, nil, err
	}

	for n := first; n < q.end.Load(); n++ {
		u, err := q.unit(n)
		if err != nil {
			return first, units, err
		}
		if u.phys < part.from || u.phys >= part.to {
			break
		}
		units = append(units, u)
	}

	return first, units, nil
}

// lostMessage is the place of a lost message in the log and in its queue.
type lostMessage struct {
	span
	topic  string
	queue  int32
	offset int64
}

// findLostMessages returns the messages that are known to have been in a damaged range of seg, in the log's order. It leaves out
// a message if the gap before or after it would be too short for a filler.
func (r *repair) findLostMessages(seg *segment, lost span) (known []lostMessage, _ error) {
	if hasNoUnits := lost.from >= r.dispatcher.offset.Load(); hasNoUnits {
		return r.decodeLostMessage(seg, lost), nil
	}

	if !r.lockQueues() {
		return nil, errDispatchBlocked
	}
	defer r.unlockQueues()

	var all []lostMessage
	err := r.queues.each(func(q *queue) error {
		_, units, err := q.unitsIn(lost)
		for _, u := range units {
			// A light queue only refers to the messages of other queues, and a tombstone does not know its record's size.
			if !q.isLight() && u.size >= minRecordSize {
				all = append(all, lostMessage{span{u.phys, u.end()}, q.topic, q.id, u.base})
			}
		}
		return err
	})

	slices.SortFunc(all, func(a, b lostMessage) int { return cmp.Compare(a.from, b.from) })

	isFillable := func(gap int64) bool { return gap == 0 || gap >= minRecordSize }
	at := lost.from
	for _, m := range all {
		gapAfter := lost.to - m.to
		fitsFiller := isFillable(gapAfter) && m.to < seg.end()
		fitsEndMarker := lost.to == seg.end() && gapAfter >= blankSize
		if isFillable(m.from-at) && (fitsFiller || fitsEndMarker) {
			known = append(known, m)
			at = m.to
		}
	}

	return known, err
}

// decodeLostMessage decodes a damaged range that has no units yet as a single record, and returns the message that the record
// claims to be. The claimed queue offset may itself be damaged. So the result is empty if the log has a later record of the same
// queue: that record's offset reveals the gap anyway, and a wrong claim could take its place in the queue.
func (r *repair) decodeLostMessage(seg *segment, lost span) []lostMessage {
	if size := lost.to - lost.from; size < minRecordSize || size > int64(r.cfg.MaxMessageSize)+maxRecordsBytes {
		return nil
	}

	var m protocol.Message
	err := vfs.Guard(func() error {
		// The size field may be the damaged part, so the copy gets the size of the range.
		b := bytes.Clone(seg.slice(lost.from, lost.to))
		binary.BigEndian.PutUint32(b, uint32(len(b)))
		_, err := protocol.DecodeMessage(b, &m)
		return err
	})
	if err != nil || !IsValidDirName(m.Topic) || !isQueued(&m) {
		return nil
	}

	if !r.isLastOfQueue(&m, lost.to) {
		return nil
	}
	return []lostMessage{{span: lost, topic: m.Topic, queue: m.QueueID, offset: m.QueueOffset}}
}

// isLastOfQueue reports whether the log has no intact record of m's queue from a physical offset on. It returns false if the log
// cannot be read.
func (r *repair) isLastOfQueue(m *protocol.Message, from int64) bool {
	end := r.log.writeOffset.Load()
	for at := from; at < end; {
		seg := r.log.findSegment(at)
		if seg == nil {
			return false
		}

		hasLater := false
		err := r.log.walkRecords(seg, at, end, func(part span, intact bool) bool {
			var later protocol.Message
			_, err := protocol.DecodeMessage(seg.slice(part.from, part.to), &later)
			hasLater = intact && err == nil && later.Topic == m.Topic && later.QueueID == m.QueueID
			return !hasLater
		})

		at = seg.end()
		seg.release()
		if err != nil || hasLater {
			return false
		}
	}

	return true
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

	// Units that are still in memory are written first. Otherwise readers and a later write would still use the old ones.
	if err := q.writeTail(); err != nil {
		return err
	}

	q.forgetSummaries(first)
	q.synced.Store(min(q.synced.Load(), first)) // so that the next flush covers the new units
	return q.write(b, first)
}

// repairUnit repairs a unit or its record, whichever is damaged.
func (r *repair) repairUnit(q *queue, n int64) error {
	if err := q.restoreFileSize(n); err != nil {
		return err
	}

	// The record is tried first. If it was the damaged one, the unit is right afterwards, and rebuildUnits has nothing to do.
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
	seg := q.log.findSegment(u.phys)
	if seg == nil {
		return false
	}
	defer seg.release()
	return seg.touch(u.phys, u.end()) == nil && q.checkedRecord(seg, u, n, q.log.writeOffset.Load()) != nil
}

// rebuildUnits rewrites the run of wrong units around unit n from the log. The records of the run lie between the records of the
// correct units before and after it.
func (r *repair) rebuildUnits(q *queue, n int64) error {
	if u, isRight := q.checkUnit(n); isRight || q.isLost(&u) {
		return nil
	}
	if n < q.firstUnit() || n >= q.end.Load() { // the unit has expired or was truncated since the report
		return nil
	}

	// Damage seldom ends at one unit, and a wrong unit says nothing about its record. So the run is widened in both directions
	// until correct units bound the part of the log that must be searched.
	between := span{r.log.minOffset(), r.dispatcher.offset.Load()}
	first := n
	for ; first > q.firstUnit(); first-- {
		if u, isRight := q.checkUnit(first - 1); isRight {
			between.from = max(between.from, q.recordEnd(u))
			break
		}
	}

	end := n + 1
	for ; end < q.end.Load(); end++ {
		if u, isRight := q.checkUnit(end); isRight {
			between.to = u.phys
			break
		}
	}

	units, err := r.findUnits(q, between)
	if err != nil {
		return err
	}

	// If records are lost, tombstones take their places, so that the later messages keep their queue offsets.
	if int64(len(units)) != end-first {
		if units, err = r.addTombstones(q, units, first, end, between.from); err != nil {
			return err
		}
	}

	r.logger.Warn("damaged units of a consume queue were rebuilt from the log",
		"topic", q.topic, "queue", q.id, "unit", first, "units", len(units))
	return q.overwrite(first, units)
}

// checkUnit returns unit number n, and reports whether it is right: it is blank, has expired, or leads to its record.
func (q *queue) checkUnit(n int64) (u unit, isRight bool) {
	u, err := q.unit(n)
	if err != nil {
		return u, false
	}

	isRight = u.blank() || q.hasExpired(&u, n) || q.leadsToRecord(&u, n)
	return u, isRight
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
			u = found[0]
			found = found[1:]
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
func (r *repair) findUnits(q *queue, in span) (units []unit, _ error) {
	for at := in.from; at < in.to; {
		seg := r.log.findSegment(at)
		if seg == nil {
			return nil, errors.New("a commit log file expired meanwhile")
		}

		// Damage may hide records of q, which would wrongly become tombstones. So the log must be repaired first.
		var damageErr error
		readErr := r.log.walkRecords(seg, at, in.to, func(part span, intact bool) bool {
			if !intact {
				r.damage.reportOffset(part.from)
				damageErr = ErrDamaged
				return false
			}

			if u, ok := r.unitOfRecord(q, seg.slice(part.from, part.to)); ok {
				units = append(units, u)
			}
			return true
		})

		at = seg.end()
		seg.release()
		if err := errors.Join(readErr, damageErr); err != nil {
			return nil, err
		}
	}

	return units, nil
}

// unitOfRecord returns the unit that an intact record has in q. ok is false if the record does not belong to q.
func (r *repair) unitOfRecord(q *queue, record []byte) (u unit, ok bool) {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record, &m); err != nil || !isQueued(&m) {
		return unit{}, false
	}
	if m.PhysicalOffset < q.createdAtPhys { // the record belongs to a deleted topic of the same name
		return unit{}, false
	}

	var props dispatchProps
	props.parse(m.Properties)
	isMultiDispatched := q.isLight() && slices.Contains(strings.Split(props.multi, lmqSeparator), q.topic)
	if !q.isNamedBy(&m) && !isMultiDispatched {
		return unit{}, false
	}

	u, _, ok = r.dispatcher.makeUnit(&m, q, &props)
	return u, ok
}
