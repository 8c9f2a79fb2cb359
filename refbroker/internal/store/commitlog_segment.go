package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"rmqbench/refbroker/internal/store/index"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// segment is one file of the commit log, mapped read-only in its full size (Java: MappedFile).
//
// The log and every reader each hold a reference, and the last release unmaps and closes the file. A deleted
// segment therefore stays readable while it is being sent to a consumer.
type segment struct {
	base, size     int64
	path           string
	file           vfs.File
	mapping        vfs.Mapping
	data           []byte
	refs           atomic.Int32
	dirSynced      atomic.Bool // its directory entry is durable
	preallocatedTo int64       // only the writer uses it
	residency      atomic.Pointer[residencySample]
}

func fileName(base int64) string { return fmt.Sprintf("%020d", base) }

// openSegment maps a segment, creating it as a sparse file if it is missing.
func openSegment(fsys vfs.FS, dir string, base, size int64) (*segment, error) {
	path := filepath.Join(dir, fileName(base))
	file, err := fsys.Create(path)
	if err != nil {
		return nil, err
	}

	f := &segment{base: base, size: size, path: path, file: file}
	if err := f.init(); err != nil {
		file.Close()
		return nil, err
	}
	return f, nil
}

func (f *segment) init() error {
	have, err := f.file.Size()
	if err != nil {
		return err
	}

	if have == 0 {
		err = f.file.Truncate(f.size)
	} else if have != f.size {
		err = fmt.Errorf("%s has %d bytes, but mappedFileSizeCommitLog is %d", f.path, have, f.size)
	}

	if err != nil {
		return err
	}
	if f.mapping, err = f.file.Map(f.size); err != nil {
		return err
	}

	f.data = f.mapping.Bytes()
	f.refs.Store(1)
	return nil
}

func (f *segment) end() int64 { return f.base + f.size }

// acquire takes a reference. It returns false if the last reference has already been released.
func (f *segment) acquire() bool {
	for {
		n := f.refs.Load()
		if n <= 0 {
			return false
		}
		if f.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (f *segment) release() {
	if f.refs.Add(-1) == 0 {
		// Errors are harmless: durability depends on Sync alone.
		_ = f.mapping.Unmap()
		_ = f.file.Close()
	}
}

// StoredAt implements index.Log. After a clean shutdown it also returns true for a damaged record, so that the index is not
// rebuilt. A rebuild would discard the consume queue units from the damage on, and if no replica has the records, only these
// units tell which messages are lost.
func (l *commitLog) StoredAt(phys, time int64) bool {
	if phys < l.minOffset() {
		return true
	}
	t, ok := l.StoreTimeAt(phys)
	return (ok && t == time) || l.isDamagedAt(phys, l.cleanEnd)
}

// HasKey implements index.Log.
func (l *commitLog) HasKey(phys int64, hash int32) (has bool) {
	if phys < l.minOffset() {
		return true
	}

	l.view(phys, 1<<62, func(b []byte) {
		var m protocol.Message
		if err := vfs.Guard(func() error {
			_, err := protocol.DecodeMessage(b, &m)
			return err
		}); err != nil {
			return
		}

		var p dispatchProps
		p.parse(m.Properties)

		prefix := protocol.JavaHash(m.Topic + "#")
		has = index.KeyHash(prefix, p.uniqKey) == hash || (p.tags != "" &&
			index.KeyHash(prefix, protocol.TagIndexKey(p.tags)) == hash)
		for key := range strings.SplitSeq(p.keys, " ") {
			has = has || (key != "" && index.KeyHash(prefix, key) == hash)
		}
	})
	return has
}

// StoreTimeAt implements index.Log.
func (l *commitLog) StoreTimeAt(phys int64) (t int64, ok bool) {
	f := l.find(phys)
	if f == nil {
		return 0, false
	}
	defer f.release()
	return f.storeTimeAt(phys)
}

// storeTimeAt returns the store time of the record at a physical offset in this segment.
func (f *segment) storeTimeAt(phys int64) (t int64, ok bool) {
	var m protocol.Message
	err := vfs.Guard(func() error {
		_, err := protocol.DecodeMessage(f.data[phys-f.base:], &m)
		return err
	})
	return m.StoreTimestamp, err == nil
}

// touch verifies that the part of a physical range that lies in this segment can be read through the mapping;
// see vfs.Touch.
func (f *segment) touch(from, to int64) error {
	from = max(from, f.base)
	to = min(to, f.end())
	if from >= to {
		return nil
	}
	if err := vfs.Touch(f.path, f.data[from-f.base:to-f.base], from-f.base); err != nil {
		return fmt.Errorf("read commit log: %w", err)
	}

	return nil
}

// touchRecord touches the record at a physical offset, up to limit.
func (f *segment) touchRecord(at, limit int64) error {
	limit = min(limit, f.end())
	if at+4 > limit {
		return nil
	}
	if err := f.touch(at, at+4); err != nil {
		return err
	}

	size := int64(binary.BigEndian.Uint32(f.data[at-f.base:]))
	return f.touch(at, min(at+size, limit))
}

// pathSplitter separates the paths of storePathCommitLog.
const pathSplitter = ","

// logPaths are the commit log's directories (Java: MultiPathMappedFileQueue). Segment n goes to path n modulo the number of
// paths, in sorted order. Paths on nearly full partitions are skipped, unless all partitions are nearly full.
type logPaths struct {
	write []string // sorted
	read  []string // read-only paths, which get no new files
	full  atomic.Pointer[[]string]
}

func newLogPaths(cfg *Config) *logPaths {
	p := &logPaths{read: protocol.SplitList(cfg.ReadOnlyCommitLogStorePaths, pathSplitter)}
	for _, path := range protocol.SplitList(cfg.StorePathCommitLog, pathSplitter) {
		if !slices.Contains(p.read, path) && !slices.Contains(p.write, path) {
			p.write = append(p.write, path)
		}
	}

	slices.Sort(p.write)
	p.full.Store(new([]string))
	return p
}

func (p *logPaths) all() []string { return slices.Concat(p.write, p.read) }

// dir returns the directory for a new segment.
func (p *logPaths) dir(base, fileSize int64) string {
	choice := p.write
	if full := *p.full.Load(); len(full) > 0 {
		rest := slices.DeleteFunc(slices.Clone(choice), func(path string) bool { return slices.Contains(full, path) })
		if len(rest) > 0 {
			choice = rest
		}
	}
	return choice[base/fileSize%int64(len(choice))]
}

// foundFile is a file whose name is the offset of its first byte.
type foundFile struct {
	base  int64
	path  string
	empty bool // has length 0, although it is not the last file
}

// findFiles returns the files in dirs, sorted by offset. It deletes an empty last file, which a crash can
// leave, and marks other empty files for the caller. As in Java, any other length than size, or a name that is
// not an offset, is an error. key names the size's setting.
func findFiles(fsys vfs.FS, size int64, key string, dirs ...string) ([]foundFile, error) {
	var files []foundFile
	for _, dir := range dirs {
		entries, err := vfs.ListDir(fsys, dir)
		if err != nil {
			return nil, err
		}

		for _, e := range entries {
			if !e.IsDir() {
				files = append(files, foundFile{path: filepath.Join(dir, e.Name())})
			}
		}
	}

	slices.SortFunc(files, func(a, b foundFile) int { return cmp.Compare(filepath.Base(a.path), filepath.Base(b.path)) })

	for i := range files {
		gone, err := files[i].check(fsys, size, key, i == len(files)-1)
		if err != nil {
			return nil, err
		}
		if gone {
			return files[:i], nil
		}
		if i > 0 && files[i].base == files[i-1].base {
			return nil, vfs.Repairablef("%s is a duplicate of %s; move away the one that does not belong to this store",
				files[i].path, files[i-1].path)
		}
	}

	return files, nil
}

// maxRestoredFiles limits how many files restoreSequence creates. A wider gap is left for findFiles to reject, because a stray
// file is a more likely cause of such a gap than lost files.
const maxRestoredFiles = 1024

// restoreSequence repairs the sequence of files in dirs. It extends the files that are shorter than size. It also creates the
// files that are missing between the offsets from and to, or between existing files, in the directory that dirOf returns. The
// result lists the offsets at which missing bytes began; these bytes now read as zeros. If dirs contain no file at all,
// restoreSequence does nothing, because the directories may be misconfigured.
func restoreSequence(
	fsys vfs.FS, size int64, dirs []string, from, to int64, dirOf func(base int64) string,
) (missing []int64, _ error) {
	paths := map[int64]string{}
	for _, dir := range dirs {
		entries, err := vfs.ListDir(fsys, dir)
		if err != nil {
			return nil, err
		}

		for _, e := range entries {
			if base, err := strconv.ParseInt(e.Name(), 10, 64); err == nil && base >= 0 && base%size == 0 {
				paths[base] = filepath.Join(dir, e.Name())
			}
		}
	}

	if len(paths) == 0 {
		return nil, nil
	}

	bases := slices.Sorted(maps.Keys(paths))
	from = min(from, bases[0])
	to = max(to, bases[len(bases)-1]+1)
	if (to-from)/size-int64(len(bases)) > maxRestoredFiles {
		return nil, nil
	}

	for base := from; base < to; base += size {
		path := cmp.Or(paths[base], filepath.Join(dirOf(base), fileName(base)))
		if info, err := fsys.Stat(path); err == nil && info.Size() >= size {
			continue
		}

		file, err := fsys.Create(path)
		if err != nil {
			return nil, err
		}

		have, err := file.Size()
		if err == nil {
			missing = append(missing, base+have)
			err = errors.Join(file.Truncate(size), file.Sync(), fsys.SyncDir(filepath.Dir(path)))
		}
		if err := errors.Join(err, file.Close()); err != nil {
			return nil, err
		}
	}

	return missing, nil
}

// check parses the name and verifies the length. It deletes an empty last file.
func (f *foundFile) check(fsys vfs.FS, size int64, key string, last bool) (gone bool, err error) {
	info, err := fsys.Stat(f.path)
	if err != nil {
		return false, err
	}
	if info.Size() == 0 && last {
		return true, fsys.Remove(f.path)
	}

	name := filepath.Base(f.path)
	if f.base, err = strconv.ParseInt(name, 10, 64); err != nil || f.base < 0 {
		return false, vfs.Repairablef("%s does not belong here: files in this directory are named by their 20-digit offset; "+
			"move it away", f.path)
	}

	f.empty = info.Size() == 0
	if !f.empty && info.Size() != size {
		return false, f.sizeError(info.Size(), size, key)
	}
	return false, nil
}

func (f *foundFile) sizeError(has, size int64, key string) error {
	return vfs.Repairablef("%s has %d bytes, but %s is %d; set %[3]s to the size that the files were created with, "+
		"extend the file with truncate -s if it has lost its end, or move it away if it does not belong to this store",
		f.path, has, key, size)
}

func gapError(before, after foundFile, size int64) error {
	return vfs.Repairablef("%s is missing between %s and %s; restore it from a backup, "+
		"or move away the files on one side of the gap",
		filepath.Join(filepath.Dir(before.path), fileName(before.base+size)), fileName(before.base), fileName(after.base))
}
