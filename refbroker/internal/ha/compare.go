package ha

import (
	"bytes"
	"errors"
	"fmt"
)

// A slave may have another log than its master: its folder was used by a stand-alone broker
// or in another cluster, or the master's machine crashed, and the master lost the end of
// its log and then wrote other messages. If the records happen to have the same lengths,
// nobody would notice. So on each connection the slave reports an earlier end than its log
// has. The master sends the rest again, and the slave compares it with its own log. This
// works with Java's masters too, because they begin at the end that the slave reports.

// compareBytes is how much of the log is compared. It is enough for the head of the last record,
// which has its time and its offset.
const compareBytes = 64 << 10

// errLogMismatch means that the logs of slave and master differ.
var errLogMismatch = errors.New("this broker has a copy of another log, or the master has lost records; if the master is right, delete this broker's store")

func errSlaveAhead(masters, end int64) error {
	return fmt.Errorf("the master's log ends at %d, and this broker's at %d: %w", masters, end, errLogMismatch)
}

// startComparison prepares the comparison for a log from begin to end. The part before s.same
// is taken to be equal to the master's. The part from s.same to s.mine is to be compared. It
// is in one file, because those before it may have expired on the master.
func (s *stream) startComparison(begin, end int64) {
	s.verifiedTo, s.compareEnd = end, end
	if begin < end {
		size := s.f.n.st.LogFileSize()
		s.verifiedTo = max(begin, end-compareBytes, (end-1)/size*size, 1) // a master takes 0 for an empty log
	}
}

// verifiedEnd returns the offset up to which this log is known to be equal to the master's.
func (s *stream) verifiedEnd() int64 {
	if s.verifiedTo < s.compareEnd {
		return s.verifiedTo
	}
	return s.f.n.st.MaxPhysical()
}

// compare compares a piece of the master's log with this log. It returns how many bytes of
// the piece this log already has.
func (s *stream) compare(at int64, piece []byte) (int, error) {
	if len(piece) > 0 && at != s.verifiedTo {
		return 0, errWrongOffset(fmt.Errorf("%d instead of %d", at, s.verifiedTo))
	}
	n := int(min(int64(len(piece)), s.compareEnd-at))
	for rest := piece[:n]; len(rest) > 0; {
		v := s.f.n.st.View(s.verifiedTo, len(rest))
		k := len(v.Bytes)
		equal := bytes.Equal(v.Bytes, rest[:k])
		v.Release()
		if k == 0 {
			return 0, errors.New("this log was cut off while it was compared")
		}
		if !equal {
			return 0, fmt.Errorf("the master's log differs from this broker's before offset %d: %w", s.verifiedTo+int64(k), errLogMismatch)
		}
		s.verifiedTo, rest = s.verifiedTo+int64(k), rest[k:]
	}
	if s.verifiedTo < s.compareEnd {
		return n, nil
	}
	s.f.active.Store(true)
	return n, s.recordEpoch()
}
