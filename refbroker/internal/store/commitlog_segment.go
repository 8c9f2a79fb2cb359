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

	seg := &segment{base: base, size: size, path: path, file: file}
	if err := seg.mapFile(); err != nil {
		file.Close()
		return nil, err
	}
	return seg, nil
}

// mapFile gives a new file its size, maps the file, and takes the log's reference.
func (seg *segment) mapFile() error {
	have, err := seg.file.Size()
	if err != nil {
		return err
	}

	if have == 0 {
		if err := seg.file.Truncate(seg.size); err != nil {
			return err
		}
	} else if have != seg.size {
		return fmt.Errorf("%s has %d bytes, but mappedFileSizeCommitLog is %d", seg.path, have, seg.size)
	}

	if seg.mapping, err = seg.file.Map(seg.size); err != nil {
		return err
	}

	seg.data = seg.mapping.Bytes()
	seg.refs.Store(1)
	return nil
}

func (seg *segment) end() int64 { return seg.base + seg.size }

// acquire takes a reference. It returns false if the last reference has already been released.
func (seg *segment) acquire() bool {
	for {
		n := seg.refs.Load()
		if n <= 0 {
			return false
		}
		if seg.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (seg *segment) release() {
	if seg.refs.Add(-1) == 0 {
		// Errors are harmless: durability depends on Sync alone.
		_ = seg.mapping.Unmap()
		_ = seg.file.Close()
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

		var props dispatchProps
		props.parse(m.Properties)

		prefix := protocol.JavaHash(m.Topic + "#")
		matchesTags := props.tags != "" && index.KeyHash(prefix, protocol.TagIndexKey(props.tags)) == hash
		has = matchesTags || index.KeyHash(prefix, props.uniqKey) == hash
		for key := range strings.SplitSeq(props.keys, " ") {
			has = has || (key != "" && index.KeyHash(prefix, key) == hash)
		}
	})
	return has
}

// StoreTimeAt implements index.Log.
func (l *commitLog) StoreTimeAt(phys int64) (t int64, ok bool) {
	seg := l.findSegment(phys)
	if seg == nil {
		return 0, false
	}
	defer seg.release()
	return seg.storeTimeAt(phys)
}

// storeTimeAt returns the store time of the record at a physical offset in this segment.
func (seg *segment) storeTimeAt(phys int64) (t int64, ok bool) {
	var m protocol.Message
	err := vfs.Guard(func() error {
		_, err := protocol.DecodeMessage(seg.data[phys-seg.base:], &m)
		return err
	})
	return m.StoreTimestamp, err == nil
}

// touch verifies that the part of a physical range that lies in this segment can be read through the mapping;
// see vfs.Touch.
func (seg *segment) touch(from, to int64) error {
	from = max(from, seg.base)
	to = min(to, seg.end())
	if from >= to {
		return nil
	}
	if err := vfs.Touch(seg.path, seg.data[from-seg.base:to-seg.base], from-seg.base); err != nil {
		return fmt.Errorf("read commit log: %w", err)
	}

	return nil
}

// touchRecord touches the record at a physical offset, up to limit.
func (seg *segment) touchRecord(at, limit int64) error {
	limit = min(limit, seg.end())
	if at+4 > limit {
		return nil
	}
	if err := seg.touch(at, at+4); err != nil {
		return err
	}

	size := int64(binary.BigEndian.Uint32(seg.data[at-seg.base:]))
	return seg.touch(at, min(at+size, limit))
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
	paths, err := listSequence(fsys, size, dirs)
	if err != nil || len(paths) == 0 {
		return nil, err
	}

	bases := slices.Sorted(maps.Keys(paths))
	from = min(from, bases[0])
	to = max(to, bases[len(bases)-1]+1)
	if missingFiles := (to-from)/size - int64(len(bases)); missingFiles > maxRestoredFiles {
		return nil, nil
	}

	for base := from; base < to; base += size {
		path := cmp.Or(paths[base], filepath.Join(dirOf(base), fileName(base)))
		if info, err := fsys.Stat(path); err == nil && info.Size() >= size {
			continue
		}

		oldSize, err := extendFile(fsys, path, size)
		if err != nil {
			return nil, err
		}
		missing = append(missing, base+oldSize)
	}

	return missing, nil
}

// listSequence returns the paths of the files in dirs by their offsets. It ignores a file whose name is not a multiple of size.
func listSequence(fsys vfs.FS, size int64, dirs []string) (map[int64]string, error) {
	paths := map[int64]string{}
	for _, dir := range dirs {
		entries, err := vfs.ListDir(fsys, dir)
		if err != nil {
			return nil, err
		}

		for _, entry := range entries {
			base, err := strconv.ParseInt(entry.Name(), 10, 64)
			if err == nil && base >= 0 && base%size == 0 {
				paths[base] = filepath.Join(dir, entry.Name())
			}
		}
	}

	return paths, nil
}

// extendFile durably gives a missing or short file its full size, and returns the size that it had.
func extendFile(fsys vfs.FS, path string, size int64) (oldSize int64, _ error) {
	file, err := fsys.Create(path)
	if err != nil {
		return 0, err
	}

	oldSize, err = file.Size()
	if err == nil {
		err = errors.Join(file.Truncate(size), file.Sync(), fsys.SyncDir(filepath.Dir(path)))
	}
	return oldSize, errors.Join(err, file.Close())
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
