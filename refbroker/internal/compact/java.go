package compact

import (
	"cmp"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Names that Java's CompactionLog uses while it replaces files.
const (
	javaTempDir   = "compacting" // subdirectory for the new files
	javaOldSuffix = ".delete"
)

// rebuild recreates all files from the records. It repairs states that a Java broker leaves and cannot read
// itself:
//   - It stopped while replacing files. Java renames the old records, moves the new ones up and deletes the old
//     ones, and then does the same for the units. At any moment, the files not yet renamed and those not yet
//     moved together hold every live message. At worst a deleted key reappears, from an earlier compaction that
//     was killed.
//   - An old file was still being read, and was not deleted.
//   - A new segment was started meanwhile, so stale units remain.
func (f *Dirs) rebuild(log *slog.Logger) error {
	places, damaged, err := f.scanRecords(f.Records)
	if err != nil {
		return err
	}

	moving, more, err := f.scanRecords(filepath.Join(f.Records, javaTempDir))
	if err != nil {
		return err
	}
	if damaged+more > 0 {
		log.Error("MESSAGES OF A COMPACTED TOPIC CANNOT BE READ: their records are damaged and were dropped",
			"dir", f.Records, "messages", damaged+more)
	}

	places = append(places, moving...)
	slices.SortStableFunc(places, func(a, b recordLocation) int { return cmp.Compare(a.offset, b.offset) })
	places = slices.CompactFunc(places, func(a, b recordLocation) bool { return a.offset == b.offset })
	if len(places) == 0 {
		return f.fileError(f.Records, "has no readable message: restore the files from a backup")
	}

	end, err := f.copyAll(places)
	if err != nil {
		return err
	}
	if err := f.markSwitch(end, math.MaxInt64); err != nil {
		return err
	}
	if err := f.finishSwitch(); err != nil {
		return err
	}

	return f.removeJavaLeftovers()
}

// hasJavaLeftovers reports whether a Java broker was interrupted while replacing files.
func (f *Dirs) hasJavaLeftovers() (bool, error) {
	var waiting [2]int // number of new files
	for i, dir := range []string{f.Records, f.Units} {
		old, err := f.listJavaOld(dir)
		if err != nil || len(old) > 0 {
			return len(old) > 0, err
		}

		entries, err := vfs.ListDir(f.FS, filepath.Join(dir, javaTempDir))
		if err != nil {
			return false, err
		}

		waiting[i] = len(entries)
	}

	return waiting[0] == 0 && waiting[1] > 0, nil
}

// listJavaOld returns the files in dir that Java has renamed for deletion.
func (f *Dirs) listJavaOld(dir string) (old []string, _ error) {
	entries, err := vfs.ListDir(f.FS, dir)
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		if strings.HasSuffix(e.Name(), javaOldSuffix) {
			old = append(old, filepath.Join(dir, e.Name()))
		}
	}

	return old, nil
}

type recordLocation struct {
	offset int64 // in the queue
	dir    string
	base   int64
	at     int64 // byte in the file
	size   int
}

// scanRecords finds the records in the files of dir without using units, and counts the damaged ones.
func (f *Dirs) scanRecords(dir string) (all []recordLocation, damaged int, _ error) {
	in := *f
	in.Records = dir
	bases, err := in.list(dir, f.RecordsSize, "compactionMappedFileSize")
	if err != nil {
		return nil, 0, err
	}

	for _, base := range bases {
		for s := (segment{base: base}); ; {
			r, ok, err := in.recordAfter(&s)
			if err != nil {
				return nil, 0, err
			}
			if len(r.Bytes) == 0 {
				break
			}

			if !ok {
				damaged++
			} else {
				all = append(all, recordLocation{r.QueueOffset, dir, base, s.end, len(r.Bytes)})
			}

			s.end += int64(len(r.Bytes))
		}
	}

	return all, damaged, nil
}

// copyAll writes the records into staged files, and returns the end of those files.
func (f *Dirs) copyAll(places []recordLocation) (end int64, _ error) {
	to := f.staging()
	w := writer{Dirs: &to}
	for _, p := range places {
		b := make([]byte, p.size)
		if err := f.read(p.dir, p.base, p.at, b); err != nil {
			return 0, err
		}

		var m protocol.Message
		if _, err := protocol.DecodeMessage(b, &m); err != nil {
			return 0, err
		}
		if err := w.add(&m, b); err != nil {
			return 0, err
		}
	}

	return w.segments[len(w.segments)-1].base + f.RecordsSize, w.flush()
}

func (f *Dirs) removeJavaLeftovers() error {
	for _, dir := range []string{f.Records, f.Units} {
		old, err := f.listJavaOld(dir)
		if err != nil {
			return err
		}

		for _, path := range append(old, filepath.Join(dir, javaTempDir)) {
			if err := vfs.RemoveAll(f.FS, path); err != nil {
				return err
			}
		}
	}

	return nil
}
