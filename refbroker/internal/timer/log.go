package timer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strconv"

	"rmqbench/refbroker/internal/vfs"
)

// unitLog is the timer log (Java: TimerLog): append-only units in fixed-size files, named by the position of
// their first byte. It is not safe for concurrent use, except for the function that syncFrom returns.
type unitLog struct {
	fs       vfs.FS
	dir      string
	fileSize int64
	files    []*unitFile
	writePos int64
	torn     bool // a file was missing or empty, so the later ones were removed
	newFiles bool // the directory needs a sync
	buf      []byte
}

type unitFile struct {
	base int64
	file vfs.File
}

func openLog(fsys vfs.FS, dir string, fileSize int64) (*unitLog, error) {
	l := &unitLog{fs: fsys, dir: dir, fileSize: fileSize}
	if err := l.load(); err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// load opens the files. An empty or missing file ends the log, so it is removed with all later ones. No file is
// changed if a name or a size shows that mappedFileSizeTimerLog has changed.
func (l *unitLog) load() error {
	if err := l.fs.MkdirAll(l.dir); err != nil {
		return err
	}

	entries, err := l.fs.ReadDir(l.dir)
	if err != nil {
		return err
	}

	var bases []int64
	for _, e := range entries {
		if e.IsDir() {
			continue
		}

		base, err := strconv.ParseInt(e.Name(), 10, 64)
		if err != nil || len(e.Name()) != 20 || base%l.fileSize != 0 {
			return fmt.Errorf("%s is not a timer log file for mappedFileSizeTimerLog=%d; "+
				"move it away or correct the setting", filepath.Join(l.dir, e.Name()), l.fileSize)
		}

		bases = append(bases, base)
	}

	for _, base := range bases {
		if err := l.loadFile(base); err != nil {
			return err
		}
	}

	if n := len(l.files); n > 0 {
		l.writePos = l.files[n-1].base + l.fileSize
	}
	return nil
}

// loadFile opens a file. A short file is filled with zeros after its last whole unit, where recovery then ends the log.
func (l *unitLog) loadFile(base int64) error {
	path := filepath.Join(l.dir, fmt.Sprintf("%020d", base))
	f, err := l.fs.Open(path)
	if err != nil {
		return err
	}

	size, err := f.Size()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if n := len(l.files); size == 0 || (n > 0 && l.files[n-1].base+l.fileSize != base) {
		l.torn = true
	}
	if l.torn {
		f.Close()
		return l.fs.Remove(path)
	}

	if size > l.fileSize {
		f.Close()
		return fmt.Errorf("%s has %d bytes, but mappedFileSizeTimerLog is %d; "+
			"correct the setting or restore the file", path, size, l.fileSize)
	}

	l.files = append(l.files, &unitFile{base: base, file: f})
	if size < l.fileSize {
		return errors.Join(f.Truncate(size-size%unitSize), f.Truncate(l.fileSize))
	}
	return nil
}

func (l *unitLog) close() {
	for _, f := range l.files {
		f.file.Close()
	}
	l.files = nil
}

// minPos returns the position of the first retained unit.
func (l *unitLog) minPos() int64 {
	if len(l.files) == 0 {
		return l.writePos
	}
	return l.files[0].base
}

func (l *unitLog) find(pos int64) *unitFile {
	for _, f := range slices.Backward(l.files) {
		if f.base <= pos && pos < f.base+l.fileSize {
			return f
		}
	}
	return nil
}

// append writes a unit and returns its position. After an error, the unit counts as not written.
func (l *unitLog) append(u *unit) (int64, error) {
	f := l.find(l.writePos)
	if f != nil && f.base+l.fileSize-l.writePos < unitSize+blankSize {
		rest := f.base + l.fileSize - l.writePos
		l.buf = appendBlank(l.buf[:0], rest)
		if _, err := f.file.WriteAt(l.buf, l.writePos-f.base); err != nil {
			return 0, fmt.Errorf("end a file of the timer log: %w", err)
		}
		l.writePos = f.base + l.fileSize
		f = nil
	}

	if f == nil {
		var err error
		if f, err = l.create(); err != nil {
			return 0, fmt.Errorf("create a file of the timer log: %w", err)
		}
	}

	l.buf = u.append(l.buf[:0])
	if _, err := f.file.WriteAt(l.buf, l.writePos-f.base); err != nil {
		return 0, fmt.Errorf("write the timer log: %w", err)
	}

	pos := l.writePos
	l.writePos += unitSize
	return pos, nil
}

// replace overwrites the unit at pos.
func (l *unitLog) replace(pos int64, u *unit) error {
	f := l.find(pos)
	l.buf = u.append(l.buf[:0])
	if _, err := f.file.WriteAt(l.buf, pos-f.base); err != nil {
		return fmt.Errorf("change the timer log: %w", err)
	}
	return nil
}

// create adds the file at writePos, in its full size.
func (l *unitLog) create() (*unitFile, error) {
	file, err := l.fs.Create(filepath.Join(l.dir, fmt.Sprintf("%020d", l.writePos)))
	if err != nil {
		return nil, err
	}
	if err := file.Truncate(l.fileSize); err != nil {
		return nil, errors.Join(err, file.Close())
	}

	f := &unitFile{base: l.writePos, file: file}
	l.files = append(l.files, f)
	l.newFiles = true
	return f, nil
}

// syncFrom returns a function that makes the log durable from pos on. It may run concurrently with appends.
func (l *unitLog) syncFrom(pos int64) func() error {
	var files []*unitFile
	for _, f := range l.files {
		if f.base+l.fileSize > pos && f.base < l.writePos {
			files = append(files, f)
		}
	}

	dir := l.newFiles
	l.newFiles = false

	return func() error {
		for _, f := range files {
			if err := syncFile(f.file); err != nil {
				return fmt.Errorf("flush the timer log: %w", err)
			}
		}

		if dir {
			if err := l.fs.SyncDir(l.dir); err != nil {
				return fmt.Errorf("sync the directory of the timer log: %w", err)
			}
		}

		return nil
	}
}

// truncate ends the log at pos. It durably zeroes what follows, which could otherwise reappear behind new units
// after another crash.
func (l *unitLog) truncate(pos int64) error {
	dropped := l.torn
	for n := len(l.files); n > 0 && l.files[n-1].base >= pos && l.files[n-1].base > l.files[0].base; n = len(l.files) {
		if err := l.removeFile(n - 1); err != nil {
			return err
		}
		dropped = true
	}

	if f := l.find(pos); f != nil {
		if err := f.file.PunchHole(pos-f.base, l.fileSize-(pos-f.base)); err != nil {
			return fmt.Errorf("truncate the timer log: %w", err)
		}
		if err := syncFile(f.file); err != nil {
			return fmt.Errorf("flush the truncated timer log: %w", err)
		}
	}

	if dropped {
		if err := l.fs.SyncDir(l.dir); err != nil {
			return fmt.Errorf("sync the directory of the timer log: %w", err)
		}
	}

	l.writePos = pos
	return nil
}

// clear removes all files, the newest first, so that the log starts again at position 0.
func (l *unitLog) clear() error {
	for len(l.files) > 0 {
		if err := l.removeFile(len(l.files) - 1); err != nil {
			return err
		}
	}
	l.writePos = 0
	return l.fs.SyncDir(l.dir)
}

func (l *unitLog) removeFile(i int) error {
	f := l.files[i]
	l.files = append(l.files[:i:i], l.files[i+1:]...)
	f.file.Close()
	if err := l.fs.Remove(filepath.Join(l.dir, fmt.Sprintf("%020d", f.base))); err != nil {
		return fmt.Errorf("remove a file of the timer log: %w", err)
	}
	return nil
}

// expire removes the files whose last unit refers to a message before minPhys. It keeps the last file.
func (l *unitLog) expire(minPhys int64) (removed int, err error) {
	last := l.fileSize - (l.fileSize-blankSize)%unitSize - blankSize - unitSize
	r := unitReader{log: l}
	for len(l.files) > 1 {
		u, ok, err := r.unit(l.files[0].base + last)
		if err == nil && !ok { // the next unit stands in for a damaged one
			u, ok, err = r.unit(l.files[1].base)
		}
		if !ok || u.phys >= minPhys {
			return removed, err
		}
		if err := l.removeFile(0); err != nil {
			return removed, err
		}

		removed++
	}

	return removed, nil
}

// searchStart returns the start of a file from which a scan finds all units of messages at or after phys.
func (l *unitLog) searchStart(phys int64) (int64, error) {
	r := unitReader{log: l}
	for i := len(l.files) - 1; i > 0; i-- {
		if u, ok, err := r.unit(l.files[i].base); err != nil || (ok && u.phys < phys) {
			return l.files[i].base, err
		}
	}
	return l.minPos(), nil
}

// readAhead is how much of the log is read at once.
const readAhead = 16 << 10

// unitReader reads single units through a buffer, optimized for walking backward.
type unitReader struct {
	log  *unitLog
	base int64 // log position of buf
	buf  []byte
}

// unit returns the unit at pos, and whether it is valid.
func (r *unitReader) unit(pos int64) (unit, bool, error) {
	if pos < r.base || pos+unitSize > r.base+int64(len(r.buf)) {
		if err := r.fill(pos); err != nil {
			return unit{}, false, err
		}
	}

	if pos < r.base || pos+unitSize > r.base+int64(len(r.buf)) {
		return unit{}, false, nil
	}

	u, ok := decodeUnit(r.buf[pos-r.base:])
	return u, ok, nil
}

// fill reads the bytes that end with the unit at pos.
func (r *unitReader) fill(pos int64) error {
	r.buf = r.buf[:0]
	f := r.log.find(pos)
	if f == nil || pos+unitSize > r.log.writePos || pos+unitSize > f.base+r.log.fileSize {
		return nil
	}

	from := max(pos+unitSize-readAhead, f.base)
	if cap(r.buf) < readAhead {
		r.buf = make([]byte, 0, readAhead)
	}

	b := r.buf[:pos+unitSize-from]
	if _, err := f.file.ReadAt(b, from-f.base); err != nil {
		return fmt.Errorf("read the timer log: %w", err)
	}

	r.base = from
	r.buf = b
	return nil
}

// scan calls f for each unit from pos, which must be the start of a unit or a file. It returns the position of
// the first invalid unit, or of the one for which f returned false.
func (l *unitLog) scan(pos int64, f func(pos int64, u unit) bool) (int64, error) {
	end := pos
	for _, file := range l.files {
		if file.base+l.fileSize <= pos {
			continue
		}
		next, more, err := l.scanFile(file, max(pos, file.base), f)
		end = next
		if err != nil || !more {
			return end, err
		}
	}

	return end, nil
}

func (l *unitLog) scanFile(file *unitFile, at int64, f func(pos int64, u unit) bool) (end int64, more bool, err error) {
	fileEnd := file.base + l.fileSize
	buf := make([]byte, min(scanUnits*unitSize, fileEnd-at))
	for {
		b := buf[:min(int64(len(buf)), fileEnd-at)]
		if _, err := file.file.ReadAt(b, at-file.base); err != nil {
			return at, false, fmt.Errorf("read the timer log: %w", err)
		}

		for {
			if isBlank(b) {
				return fileEnd, true, nil
			}
			if len(b) < unitSize {
				break
			}

			u, ok := decodeUnit(b)
			if !ok || !f(at, u) {
				return at, false, nil
			}

			b, at = b[unitSize:], at+unitSize
		}

		if fileEnd-at < unitSize {
			return at, false, nil // the file has no end marker
		}
	}
}

// scanUnits is how many units are read at once.
const scanUnits = 16 << 10

// unit is an entry of the timer log: when a message is due, and where it is (Java:
// TimerMessageStore.doEnqueue).
//
//	offset  bytes
//	     0      4  size of the unit, 52
//	     4      8  position of the previous unit in its slot, or -1
//	    12      4  magic: 1, plus 2 if the message is to be rolled, plus 4 if it is a deletion
//	    16      8  write time, ms, a multiple of the precision
//	    24      4  slot time minus write time, ms
//	    28      8  physical offset of the message in the commit log
//	    36      4  its size
//	    40      4  hash of its real topic
//	    44      4  0
//	    48      4  CRC-32 of the bytes before it; Java writes 0, and never reads it
//
// When a unit and an end marker no longer both fit, the marker ends the file: remaining size (4), 0 (8), the
// commit log's blank magic (4).
type unit struct {
	prev      int64
	magic     int32
	writeTime int64
	delay     int32
	phys      int64
	size      int32
	topicHash int32
}

const (
	unitSize   = 52
	blankSize  = 16
	offMagic   = 12
	offUnitCRC = 48

	magicDefault = 1
	magicRoll    = 2
	magicDelete  = 4
	magicMask    = 0xF
	magicBlank   = uint32(0xCBD43194)
)

var be = binary.BigEndian

func (u *unit) append(b []byte) []byte {
	b = be.AppendUint32(b, unitSize)
	b = be.AppendUint64(b, uint64(u.prev))
	b = be.AppendUint32(b, uint32(u.magic))
	b = be.AppendUint64(b, uint64(u.writeTime))
	b = be.AppendUint32(b, uint32(u.delay))
	b = be.AppendUint64(b, uint64(u.phys))
	b = be.AppendUint32(b, uint32(u.size))
	b = be.AppendUint32(b, uint32(u.topicHash))
	b = be.AppendUint32(b, 0)
	return be.AppendUint32(b, crc32.ChecksumIEEE(b[len(b)-offUnitCRC:]))
}

// checksumMatches reports whether the first n bytes of b are followed by their CRC-32, or by Java's 0.
func checksumMatches(b []byte, n int) bool {
	sum := be.Uint32(b[n:])
	return sum == 0 || sum == crc32.ChecksumIEEE(b[:n])
}

func appendBlank(b []byte, rest int64) []byte {
	b = be.AppendUint32(b, uint32(rest))
	b = be.AppendUint64(b, 0)
	return be.AppendUint32(b, magicBlank)
}

// decodeUnit decodes the unit at the start of b, and reports whether it is valid. Zeros are not.
func decodeUnit(b []byte) (unit, bool) {
	if len(b) < unitSize || be.Uint32(b) != unitSize || !checksumMatches(b, offUnitCRC) {
		return unit{}, false
	}

	u := unit{
		prev:      int64(be.Uint64(b[4:])),
		magic:     int32(be.Uint32(b[offMagic:])),
		writeTime: int64(be.Uint64(b[16:])),
		delay:     int32(be.Uint32(b[24:])),
		phys:      int64(be.Uint64(b[28:])),
		size:      int32(be.Uint32(b[36:])),
		topicHash: int32(be.Uint32(b[40:])),
	}
	return u, u.magic|magicMask == magicMask && u.size > 0 && u.phys >= 0
}

func isBlank(b []byte) bool { return len(b) >= blankSize && be.Uint32(b[offMagic:]) == magicBlank }

// due returns the time of the unit's slot, ms.
func (u *unit) due() int64 { return u.writeTime + int64(u.delay) }

func (u *unit) rolls() bool   { return u.magic&magicRoll != 0 }
func (u *unit) deletes() bool { return u.magic&magicDelete != 0 }
