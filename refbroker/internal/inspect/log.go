package inspect

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"rmqbench/refbroker/protocol"
)

// Record is a record of the commit log.
type Record struct {
	protocol.Message
	At    int64  // physical offset
	Bytes []byte // the whole record; valid during the callback
}

// blankSize is the size of a log file's end marker.
const blankSize = 8

// readAhead is how much of a log file is read at once.
const readAhead = 4 << 20

// reader reads one file through a buffer. The file is open only while the buffer is filled, so there is nothing to close.
type reader struct {
	seqFile
	size  int64
	ahead int    // bytes to read at once
	buf   []byte // starts at offset at
	at    int64
}

func newReader(p seqFile, size int64) *reader {
	return &reader{seqFile: p, size: size, ahead: readAhead}
}

func (r *reader) end() int64 { return r.base + r.size }

// peek returns want bytes at an offset, or fewer at the end of the file.
func (r *reader) peek(at int64, want int) ([]byte, error) {
	want = int(min(int64(want), r.end()-at))
	if at >= r.at && at+int64(want) <= r.at+int64(len(r.buf)) {
		return r.buf[at-r.at : at-r.at+int64(want)], nil
	}

	n := int(min(int64(max(want, r.ahead)), r.end()-at))
	if cap(r.buf) < n {
		r.buf = make([]byte, n)
	}

	r.buf = r.buf[:n]
	r.at = at
	k, err := r.readAt(r.buf, at)
	clear(r.buf[k:])
	if err != nil {
		return nil, err
	}

	return r.buf[:want], nil
}

// record decodes the record at an offset. blank reports the end marker. For invalid bytes the error wraps
// protocol.ErrBadRecord.
func (r *reader) record(at int64, rec *Record) (blank bool, err error) {
	head, err := r.peek(at, blankSize)
	if err != nil {
		return false, err
	}
	if len(head) < blankSize {
		return false, fmt.Errorf("%w: %d bytes left in the file, no room for the blank that ends it",
			protocol.ErrBadRecord, len(head))
	}

	size := int64(int32(be.Uint32(head)))
	if be.Uint32(head[protocol.OffMagic:]) == protocol.MagicBlank && size == r.end()-at {
		return true, nil
	}
	if size <= 0 || size > r.end()-at {
		return false, fmt.Errorf("%w: size %d with %d bytes left in the file", protocol.ErrBadRecord, size, r.end()-at)
	}

	b, err := r.peek(at, int(size)+blankSize)
	if err != nil {
		return false, err
	}

	b, after := b[:size], b[size:]
	if _, err := protocol.DecodeMessage(b, &rec.Message); err != nil {
		return false, err
	}
	if hasLostEnd(rec.Properties, after) {
		return false, fmt.Errorf("%w: the end of its properties is overwritten", protocol.ErrBadRecord)
	}

	rec.At = at
	rec.Bytes = b
	return false, rec.check()
}

// hasLostEnd reports whether damage has overwritten the end of a record's properties, and with it any checksum. after is what
// follows the record.
func hasLostEnd(properties string, after []byte) bool {
	switch {
	case properties == "" || strings.HasSuffix(properties, "\x02"):
		return false
	case strings.HasSuffix(properties, "\x00\x00"):
		return true
	case len(after) < blankSize:
		return false
	case be.Uint64(after) == 0:
		return strings.HasSuffix(properties, "\x00")
	}

	magic := be.Uint32(after[protocol.OffMagic:])
	return magic != protocol.MagicV1 && magic != protocol.MagicV2 && magic != protocol.MagicBlank
}

// isRecord reads the record at an offset, and reports whether there is a valid one.
func (r *reader) isRecord(at int64, rec *Record) bool {
	blank, err := r.record(at, rec)
	return err == nil && !blank
}

// check verifies a record's own offset and its checksums.
func (r *Record) check() error {
	if r.PhysicalOffset != r.At {
		return fmt.Errorf("%w: it says that it belongs to offset %d", protocol.ErrBadRecord, r.PhysicalOffset)
	}
	if len(r.Body) > 0 && !r.VerifyBody() {
		return fmt.Errorf("%w: checksum of the body is %d, want %d", protocol.ErrBadRecord, protocol.BodyCRC(r.Body), r.BodyCRC)
	}
	if protocol.VerifyMessageCRC(r.Bytes) == protocol.CRCInvalid {
		return fmt.Errorf("%w: checksum property does not match", protocol.ErrBadRecord)
	}

	return nil
}

// next searches the file for the next valid record at or after an offset.
func (r *reader) next(at int64, rec *Record) (int64, bool, error) {
	for at < r.end() {
		b, err := r.peek(at, 1<<20)
		if err != nil {
			return 0, false, err
		}

		i := startIn(b, at)
		if i < 0 {
			at += int64(max(len(b)-positionEnd+1, 1))
			continue
		}

		found := at + int64(i)
		if r.isRecord(found, rec) {
			return found, true, nil
		}

		at = found + 1
	}

	return 0, false, nil
}

// positionEnd is where the field with a record's own offset ends.
const positionEnd = protocol.OffPhysicalOffset + 8

// startIn returns the first possible record start in b, which begins at physical offset at, or -1. The
// candidate must contain its own offset: a body may be full of lookalikes, and decoding each could read a
// gigabyte.
func startIn(b []byte, at int64) int {
	for from := 0; ; {
		i := bytes.Index(b[from:], []byte{0xDA, 0xA3, 0x20})
		start := from + i - 4
		if i < 0 || start+positionEnd > len(b) {
			return -1
		}

		if start >= 0 && isRecordHeader(b[start:], at+int64(start)) {
			return start
		}

		from += i + 1
	}
}

// isRecordHeader reports whether b, which has at least positionEnd bytes, has a record's magic code and this physical offset.
func isRecordHeader(b []byte, at int64) bool {
	magic := be.Uint32(b[protocol.OffMagic:])
	isRecord := magic == protocol.MagicV1 || magic == protocol.MagicV2
	return isRecord && be.Uint64(b[protocol.OffPhysicalOffset:]) == uint64(at)
}

// recordOf reads the record that a unit points to, and reports whether there is one.
func (f *Directory) recordOf(u Unit, rec *Record) bool {
	p, ok := f.log.find(u.Phys)
	return ok && newReader(p, min(f.log.size, u.end()+blankSize-p.base)).isRecord(u.Phys, rec) // no read-ahead
}

// errStop ends a walk early.
var errStop = errors.New("stop")

// Records calls fn for each record, starting at from, which must be a record boundary. It returns where the log
// ends, at the first invalid record or missing file, and why.
func (f *Directory) Records(from int64, fn func(*Record) error) (end int64, why, err error) {
	at := max(from, f.log.first())
	var rec Record
	for p, ok := f.log.next(at); ok; p, ok = f.log.next(at) {
		if at < p.base {
			return at, fmt.Errorf("no file has bytes %d to %d of the log", at, p.base), nil
		}

		for r := newReader(p, f.log.size); at < r.end(); {
			switch blank, err := r.record(at, &rec); {
			case errors.Is(err, protocol.ErrBadRecord):
				return at, err, nil
			case err != nil:
				return at, nil, err
			case blank:
				at = r.end()
			default:
				if err := fn(&rec); err != nil {
					return at, nil, err
				}
				at += int64(rec.StoreSize)
			}
		}
	}

	return at, nil, nil
}
