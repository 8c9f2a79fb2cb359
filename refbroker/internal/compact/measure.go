package compact

import "rmqbench/refbroker/protocol"

// recoverSegment finds out what a pair of files holds, after any kind of stop.
//
// The units say it, up to the first one that does not follow on the one before. If there are
// others after it, it is damaged, and is made again from its record. Units at the end that
// have no whole record are left out: a Java broker may have died before it wrote them. If the
// commit log still has those messages, they come again.
func (f *Dirs) recoverSegment(base int64) (segment, error) {
	s := segment{base: base}
	for repaired := true; repaired; {
		err := f.scanUnits(&s)
		if err == nil {
			repaired, err = f.repairUnits(&s)
		}
		if err != nil {
			return s, err
		}
	}
	for s.count > 0 {
		if whole, err := f.hasLastRecord(&s); whole || err != nil {
			return s, err
		}
		if err := f.shorten(&s, s.count-1); err != nil {
			return s, err
		}
	}
	return s, nil
}

// unitsPerRead is how many units are read at once.
const unitsPerRead = 1024

// scanUnits takes in the next units of a segment, up to one that does not follow.
func (f *Dirs) scanUnits(s *segment) error {
	for {
		units, err := f.readUnits(s.base, s.count, unitsPerRead)
		if err != nil || len(units) == 0 {
			return err
		}
		for i := range units {
			u := &units[i]
			if u.at != s.base+s.end || !f.canFollow(s, u) {
				return nil
			}
			s.addUnit(u)
		}
	}
}

// canFollow reports whether a unit may come at some place after the last one of a segment.
func (f *Dirs) canFollow(s *segment, u *unit) bool {
	return u.size > 0 && u.at >= s.base+s.end && u.end() > u.at && u.end()+blankSize <= s.base+f.RecordsSize && (s.count == 0 || u.offset > s.last)
}

// repairUnits makes damaged units again, and reports whether there were any. They may begin with the
// last one that was taken in.
func (f *Dirs) repairUnits(s *segment) (bool, error) {
	for _, back := range []int64{0, 1} {
		from := *s
		if back > s.count {
			break
		}
		if err := f.shorten(&from, s.count-back); err != nil {
			return false, err
		}
		units, err := f.readUnits(s.base, from.count, unitsPerRead)
		if err != nil {
			return false, err
		}
		for i := 1; i < len(units); i++ {
			if !f.canFollow(&from, &units[i]) {
				continue
			}
			to, index, err := f.rebuildUnits(from, &units[i])
			if err != nil {
				return false, err
			}
			if to.count == from.count+int64(i) {
				*s = to
				return true, f.write(f.Units, s.base, from.count*unitSize, index)
			}
		}
	}
	return false, nil
}

// rebuildUnits makes the units of the records between a segment and a later unit, if those fill
// the place exactly.
func (f *Dirs) rebuildUnits(s segment, next *unit) (to segment, index []byte, _ error) {
	to = s
	for to.base+to.end < next.at {
		r, ok, err := f.recordAfter(&to)
		if err != nil || !ok {
			return s, nil, err
		}
		u := unitOf(&r.Message, to.base+to.end, len(r.Bytes))
		if !f.canFollow(&to, &u) || u.offset >= next.offset {
			return s, nil, nil
		}
		index = appendUnit(index, u)
		to.addUnit(&u)
	}
	if to.base+to.end != next.at {
		return s, nil, nil
	}
	return to, index, nil
}

// recordAfter reads what comes after the last record of a segment. ok says that it is one. It
// has no Bytes if its length is impossible, as after the last record of a file.
func (f *Dirs) recordAfter(s *segment) (r Record, ok bool, _ error) {
	var size [4]byte
	if err := f.read(f.Records, s.base, s.end, size[:]); err != nil {
		return r, false, err
	}
	n := int64(be.Uint32(size[:]))
	if n == 0 || s.end+n+blankSize > f.RecordsSize {
		return r, false, nil
	}
	r.Bytes = make([]byte, n)
	if err := f.read(f.Records, s.base, s.end, r.Bytes); err != nil {
		return r, false, err
	}
	got, err := protocol.DecodeMessage(r.Bytes, &r.Message)
	return r, err == nil && int64(got) == n && r.PhysicalOffset == s.base+s.end && r.VerifyBody(), nil
}

// hasLastRecord reports whether the last unit of a segment has its record.
func (f *Dirs) hasLastRecord(s *segment) (bool, error) {
	units, err := f.readUnits(s.base, s.count-1, 1)
	if err != nil {
		return false, err
	}
	u := &units[0]
	b := make([]byte, u.size)
	if err := f.read(f.Records, s.base, u.at-s.base, b); err != nil {
		return false, err
	}
	_, ok := u.record(b)
	return ok, nil
}

// shorten leaves the first count units in a segment.
func (f *Dirs) shorten(s *segment, count int64) error {
	if count == s.count {
		return nil
	}
	if count == 0 {
		*s = segment{base: s.base}
		return nil
	}
	units, err := f.readUnits(s.base, count-1, 1)
	if err != nil {
		return err
	}
	s.count, s.end, s.last = count, units[0].end()-s.base, units[0].offset
	return nil
}
