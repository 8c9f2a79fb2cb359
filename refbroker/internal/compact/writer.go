package compact

import (
	"errors"
	"fmt"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// writer adds records to the last of its segments, and begins new ones. What it has added
// is durable after flush. The zero segments make it begin with the first file.
type writer struct {
	*Dirs
	segments []segment // those it has written to, with what is not written yet
	records  []byte    // records that are not written yet
	unitBuf  []byte    // their units
}

// maxBuffered is how many bytes of records wait to be written together.
const maxBuffered = 4 << 20

// add takes a record, or returns an error and has not taken it.
func (w *writer) add(m *protocol.Message, record []byte) error {
	if len(w.records) >= maxBuffered {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if !w.fits(int64(len(record))) {
		if err := w.roll(); err != nil {
			return err
		}
	}
	s := &w.segments[len(w.segments)-1]
	u := unitOf(m, s.base+s.end, len(record))
	w.records = append(w.records, record...)
	be.PutUint64(w.records[len(w.records)-len(record)+protocol.OffPhysicalOffset:], uint64(u.at))
	w.unitBuf = appendUnit(w.unitBuf, u)
	s.addUnit(&u)
	return nil
}

// fits reports whether the last segment has room for a record and its unit, and for what
// ends the two files.
func (w *writer) fits(size int64) bool {
	if len(w.segments) == 0 {
		return false
	}
	s := &w.segments[len(w.segments)-1]
	return s.end+size+blankSize <= w.RecordsSize && (s.count+2)*unitSize <= w.UnitsSize
}

// flush writes what waits: first the records, then the units that point to them. It may be
// repeated after an error.
func (w *writer) flush() error {
	if len(w.unitBuf) == 0 {
		return nil
	}
	s := &w.segments[len(w.segments)-1]
	if err := w.write(w.Records, s.base, s.end-int64(len(w.records)), w.records); err != nil {
		return err
	}
	if err := w.write(w.Units, s.base, s.count*unitSize-int64(len(w.unitBuf)), w.unitBuf); err != nil {
		return err
	}
	w.records, w.unitBuf = nil, nil
	return nil
}

// roll ends the last segment and begins the next one.
func (w *writer) roll() error {
	base := int64(0)
	if n := len(w.segments); n > 0 {
		if err := w.seal(); err != nil {
			return err
		}
		base = w.segments[n-1].base + w.RecordsSize
	}
	if err := errors.Join(w.create(w.Records, base, w.RecordsSize), w.create(w.Units, base, w.UnitsSize)); err != nil {
		return err
	}
	w.segments = append(w.segments, segment{base: base})
	return nil
}

// seal writes what ends the files of the last segment. It may be repeated.
func (w *writer) seal() error {
	if err := w.flush(); err != nil {
		return err
	}
	s := &w.segments[len(w.segments)-1]
	blank := be.AppendUint32(nil, uint32(w.RecordsSize-s.end))
	blank = be.AppendUint32(blank, protocol.MagicBlank)
	if err := w.write(w.Records, s.base, s.end, blank); err != nil {
		return err
	}
	return w.write(w.Units, s.base, s.count*unitSize, endMarkerUnit())
}

// write puts bytes into a file, durably.
func (f *Dirs) write(dir string, base, at int64, b []byte) error {
	file, err := f.FS.Open(filePath(dir, base))
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.WriteAt(b, at); err != nil {
		return fmt.Errorf("write compacted queue: %w", err)
	}
	return file.Sync()
}

// create makes a file in its full length, or makes it empty. Its name is durable then, and
// its length after the first write.
func (f *Dirs) create(dir string, base, size int64) error {
	if err := vfs.MakeDirs(f.FS, dir); err != nil {
		return err
	}
	file, err := f.FS.Create(filePath(dir, base))
	if err != nil {
		return fmt.Errorf("make compacted queue: %w", err)
	}
	defer file.Close()
	if err := errors.Join(file.Truncate(0), file.Truncate(size)); err != nil {
		return fmt.Errorf("make compacted queue: %w", err)
	}
	return f.FS.SyncDir(dir)
}
