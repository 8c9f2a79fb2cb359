package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"rmqbench/refbroker/internal/vfs"
)

// A simple consume queue is a sequence of units of 20 bytes (Java's
// ConsumeQueue; big-endian):
//
//	offset  bytes  field
//	     0      8  physical offset of the record
//	     8      4  size of the record; 0 after the last unit
//	    12      8  tags code: hash of the tag; or the delivery time in ms of a
//	               message in SCHEDULE_TOPIC_XXXX; or the address of an
//	               extension unit, see extension
//
// If a queue does not start at offset 0, its first file is padded with blank units, (0, 0x7FFFFFFF, 0), up to the first message.
const cqUnitSize = 20

// A batch consume queue, for topics with queue.type=BatchCQ, is a sequence of
// units of 46 bytes (Java's BatchConsumeQueue; big-endian):
//
//	offset  bytes  field
//	     0      8  physical offset of the record
//	     8      4  size of the record; 0 after the last unit
//	    12      8  tags code
//	    20      8  store time, ms
//	    28      8  queue offset of the first message in the record
//	    36      2  number of messages in the record
//	    38      4  -1, an offset that compaction uses
//	    42      4  0
const bcqUnitSize = 46

type unit struct {
	phys  int64
	size  int32
	count int32 // messages
	tags  int64
	time  int64 // store time, ms; 0 in a simple queue
	base  int64 // queue offset of the first message
}

var blankUnit = unit{size: math.MaxInt32, count: 1}

func (u *unit) end() int64        { return u.phys + int64(u.size) }
func (u *unit) valid() bool       { return u.phys >= 0 && u.size > 0 && u.count > 0 && u.base >= 0 }
func (u *unit) blank() bool       { return u.phys == 0 && u.size == math.MaxInt32 }
func (u *unit) nextOffset() int64 { return u.base + int64(u.count) }

// endOrZero returns the end of the unit's record, or 0 for a blank unit.
func (u *unit) endOrZero() int64 {
	if u.blank() {
		return 0
	}
	return u.end()
}

// queueKind holds the differences between simple and batch queues.
type queueKind struct {
	name    string // as in the attribute queue.type
	dirName string
	size    int64 // of a unit
	batch   bool
	encode  func([]byte, unit) []byte
}

var (
	simpleQueue = &queueKind{name: "SimpleCQ", dirName: "consumequeue", size: cqUnitSize, encode: appendUnit}
	batchQueue  = &queueKind{name: "BatchCQ", dirName: "batchconsumequeue", size: bcqUnitSize, batch: true, encode: appendBatchUnit}
)

func appendUnit(b []byte, u unit) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(u.phys))
	b = binary.BigEndian.AppendUint32(b, uint32(u.size))
	return binary.BigEndian.AppendUint64(b, uint64(u.tags))
}

func appendBatchUnit(b []byte, u unit) []byte {
	b = appendUnit(b, u)
	b = binary.BigEndian.AppendUint64(b, uint64(u.time))
	b = binary.BigEndian.AppendUint64(b, uint64(u.base))
	b = binary.BigEndian.AppendUint16(b, uint16(u.count))
	b = binary.BigEndian.AppendUint32(b, math.MaxUint32)
	return binary.BigEndian.AppendUint32(b, 0)
}

// decode reads unit number n from the start of b into u.
func (k *queueKind) decode(b []byte, n int64, u *unit) {
	u.phys = int64(binary.BigEndian.Uint64(b))
	u.size = int32(binary.BigEndian.Uint32(b[8:]))
	u.tags = int64(binary.BigEndian.Uint64(b[12:]))

	if !k.batch {
		u.time = 0
		u.base = n
		u.count = 1
		return
	}

	u.time = int64(binary.BigEndian.Uint64(b[20:]))
	u.base = int64(binary.BigEndian.Uint64(b[28:]))
	u.count = int32(int16(binary.BigEndian.Uint16(b[36:])))
}

// unitFiles is a sequence of equal-sized files of equal-sized units (Java: MappedFileQueue). Unit n is at byte
// n·unitSize. Files are created on write and opened on first use; openFiles may close them whenever mu is
// free.
//
// There is one writer and any number of readers. All hold mu for reading during I/O.
type unitFiles struct {
	fs          vfs.FS
	dir         string
	fileSize    int64 // a multiple of unitSize
	unitSize    int64
	opened      *openFiles
	onSyncError func(error)

	mu     sync.RWMutex // guards files and their descriptors
	files  []*cqFile    // sorted by base, without gaps
	closed bool

	tail   unitTail
	synced atomic.Int64 // units before it are durable
}

// cqFile is one file of a sequence.
type cqFile struct {
	base  int64 // bytes
	owner *unitFiles
	file  vfs.File // nil while closed
	used  atomic.Bool
	slot  int // in openFiles

	summary atomic.Pointer[manifestEntry] // caches queue.summarize
}

func (u *unitFiles) unitsPerFile() int64 { return u.fileSize / u.unitSize }

// filePosition returns the file that holds unit n, and the unit's byte offset in it.
func (u *unitFiles) filePosition(n int64) (path string, off int64) {
	at := n * u.unitSize
	return filepath.Join(u.dir, fileName(at/u.fileSize*u.fileSize)), at % u.fileSize
}

// fileSizeKeys maps each queue directory to the setting of its file size.
var fileSizeKeys = map[string]string{
	"consumequeue": "mappedFileSizeConsumeQueue", "consumequeue_ext": "mappedFileSizeConsumeQueueExt",
	"batchconsumequeue": "mapperFileSizeBatchConsumeQueue",
}

// list finds the files. A failed sync followed by a power loss can leave an empty file before the last file; list extends such a
// file to its full size. With restore, list also extends files that are too short, and creates files that are missing between
// others. lost is the first unit of the first file that was repaired in any of these ways, or math.MaxInt64.
func (u *unitFiles) list(restore bool) (lost int64, err error) {
	lost = math.MaxInt64
	if restore {
		if lost, err = u.restoreFiles(); err != nil {
			return lost, fmt.Errorf("recreate missing parts of a consume queue: %w", err)
		}
	}

	root := filepath.Dir(filepath.Dir(u.dir))
	found, err := findFiles(u.fs, u.fileSize, fileSizeKeys[filepath.Base(root)], u.dir)
	if err != nil {
		return lost, err
	}

	for i, f := range found {
		if f.base%u.fileSize != 0 || (i > 0 && f.base != found[i-1].base+u.fileSize) {
			return lost, vfs.Repairablef("%s does not follow the previous file; move it away, or %s", f.path, rebuildAdvice(root))
		}

		u.files = append(u.files, &cqFile{base: f.base, owner: u})
		if f.empty {
			lost = min(lost, f.base/u.unitSize)
			if err := u.resize(u.files[i]); err != nil {
				return lost, fmt.Errorf("resize an empty consume queue file: %w", err)
			}
		}
	}

	return lost, nil
}

// restoreFiles returns the first unit of the first file that it has extended or created, or math.MaxInt64.
func (u *unitFiles) restoreFiles() (lost int64, _ error) {
	missing, err := restoreSequence(u.fs, u.fileSize, []string{u.dir}, math.MaxInt64, 0, func(int64) string { return u.dir })
	if len(missing) == 0 {
		return math.MaxInt64, err
	}
	return missing[0] / u.fileSize * u.unitsPerFile(), err
}

// restoreFileSize extends the file of unit n if it has lost its end.
func (u *unitFiles) restoreFileSize(n int64) error {
	f, err := u.rlockFile(n*u.unitSize, false)
	if f == nil {
		return err
	}
	defer u.mu.RUnlock()
	return restoreSize(f.file, u.fileSize)
}

// forgetSummaries makes the manifest read the files from unit n on again.
func (u *unitFiles) forgetSummaries(n int64) {
	u.mu.RLock()
	defer u.mu.RUnlock()
	for _, f := range u.files[max(u.fileIndex(n*u.unitSize), 0):] {
		f.summary.Store(nil)
	}
}

func (u *unitFiles) resize(f *cqFile) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := u.open(f); err != nil {
		return err
	}
	return f.file.Truncate(u.fileSize)
}

// firstUnit returns the first unit of the first file, or 0.
func (u *unitFiles) firstUnit() int64 {
	first, _ := u.bounds()
	return first
}

// bounds returns the range of units that the files can hold. end is exclusive.
func (u *unitFiles) bounds() (first, end int64) {
	u.mu.RLock()
	defer u.mu.RUnlock()
	if len(u.files) == 0 {
		return 0, 0
	}
	return u.files[0].base / u.unitSize, (u.files[len(u.files)-1].base + u.fileSize) / u.unitSize
}

// readFile implements read for units that are not in the tail.
func (u *unitFiles) readFile(buf []byte, n int64) (int, error) {
	f, err := u.rlockFile(n*u.unitSize, false)
	if f == nil {
		return 0, err
	}
	defer u.mu.RUnlock()

	at := n*u.unitSize - f.base
	buf = buf[:min(int64(len(buf)), u.fileSize-at)]
	if err := vfs.ReadFull(f.file, buf, at); err != nil {
		return 0, fmt.Errorf("read consume queue: %w", err)
	}

	return int(int64(len(buf)) / u.unitSize), nil
}

// write writes whole units from unit n on, creating files as needed.
func (u *unitFiles) write(units []byte, n int64) error {
	for at := n * u.unitSize; len(units) > 0; {
		k, err := u.writeSome(units, at)
		if err != nil {
			return err
		}
		units, at = units[k:], at+k
	}
	return nil
}

func (u *unitFiles) writeSome(units []byte, at int64) (int64, error) {
	f, err := u.rlockFile(at, true)
	if err != nil {
		return 0, err
	}
	defer u.mu.RUnlock()

	k := min(int64(len(units)), f.base+u.fileSize-at)
	if _, err := f.file.WriteAt(units[:k], at-f.base); err != nil {
		return 0, fmt.Errorf("write consume queue: %w", err)
	}
	return k, nil
}

// rlockFile returns the open file that contains byte at, with mu read-locked. If there is none and create is
// false, or on error, it returns nil with mu unlocked.
func (u *unitFiles) rlockFile(at int64, create bool) (*cqFile, error) {
	for {
		u.mu.RLock()
		i := u.fileIndex(at)
		if i >= 0 && u.files[i].file != nil {
			f := u.files[i]
			if !f.used.Load() {
				f.used.Store(true)
			}
			return f, nil
		}
		u.mu.RUnlock()

		if i < 0 && !create {
			return nil, nil
		}
		if err := u.openOrCreate(at, create); err != nil {
			return nil, err
		}
	}
}

func (u *unitFiles) openOrCreate(at int64, create bool) error {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.closed {
		return errQueueGone
	}
	if i := u.fileIndex(at); i >= 0 {
		return u.open(u.files[i])
	}
	if !create {
		return nil
	}

	f := &cqFile{base: at / u.fileSize * u.fileSize, owner: u}
	if err := u.create(f); err != nil {
		return fmt.Errorf("create consume queue file: %w", err)
	}

	u.files = append(u.files, f)
	return nil
}

// fileIndex returns the index of the file that contains byte at, or -1.
func (u *unitFiles) fileIndex(at int64) int {
	if len(u.files) == 0 || at < u.files[0].base {
		return -1
	}
	i := (at - u.files[0].base) / u.fileSize
	if i >= int64(len(u.files)) {
		return -1
	}
	return int(i)
}

// open opens a file if necessary. The caller holds mu.
func (u *unitFiles) open(f *cqFile) error {
	if f.file != nil {
		return nil
	}

	u.opened.evictIfFull()
	file, err := u.fs.Open(filepath.Join(u.dir, fileName(f.base)))
	if err != nil {
		return fmt.Errorf("open consume queue: %w", err)
	}

	f.file = file
	u.opened.add(f)
	return nil
}

// syncLastFile makes the last file durable before the next is created, so that a crash cannot keep a later file and lose an
// earlier file or its length. A failed sync is fatal for appends, but dispatch continues. A sync failure is returned only if the
// file's directory entry is not durable, because list rejects a gap.
func (u *unitFiles) syncLastFile() error {
	n := len(u.files)
	if n == 0 {
		return nil
	}
	if err := u.open(u.files[n-1]); err != nil {
		return err
	}

	synced := u.files[n-1].file.Sync()
	named := u.fs.SyncDir(u.dir)
	if err := errors.Join(synced, named); err != nil {
		u.onSyncError(fmt.Errorf("flush consume queue: %w", err))
	}

	return named
}

func (u *unitFiles) create(f *cqFile) error {
	if err := u.syncLastFile(); err != nil {
		return err
	}

	// unitFiles.sync makes the directory entries inside root durable, but not the entry of root itself.
	root := filepath.Dir(filepath.Dir(u.dir))
	if _, err := u.fs.Stat(root); errors.Is(err, fs.ErrNotExist) {
		if err := vfs.MakeDirs(u.fs, root); err != nil {
			return err
		}
	}

	if err := u.fs.MkdirAll(u.dir); err != nil {
		return err
	}

	u.opened.evictIfFull()
	file, err := u.fs.Create(filepath.Join(u.dir, fileName(f.base)))
	if err != nil {
		return err
	}

	// An orphaned file may exist: an extension whose queue was lost in a crash.
	have, err := file.Size()
	if err == nil && have > 0 {
		err = file.Truncate(0)
	}
	if err == nil {
		err = file.Truncate(u.fileSize)
	}
	if err != nil {
		file.Close()
		return err
	}

	f.file = file
	u.opened.add(f)
	return nil
}

// close closes a file; the caller holds mu. Its data stays in the page cache, and sync reopens it.
func (f *cqFile) close() {
	if f.file != nil {
		f.owner.opened.remove(f)
		f.file.Close()
		f.file = nil
	}
}

// truncate deletes the files that hold no unit before end, and zeroes the rest of the last remaining file, so that no old unit
// can reappear. It deletes the first file only if end is 0.
func (u *unitFiles) truncate(end int64) error {
	u.truncateTail(end)

	u.mu.Lock()
	defer u.mu.Unlock()

	// keepsAll reports whether the first n files all stay.
	keepsAll := func(n int) bool {
		keepsFirst := n == 1 && end != 0
		return n == 0 || keepsFirst || u.files[n-1].base < end*u.unitSize
	}

	for n := len(u.files); !keepsAll(n); n-- {
		err := u.remove(n - 1)
		if err == nil && !keepsAll(n-1) {
			err = u.fs.SyncDir(u.dir) // a crash may persist unsynced removals in any order
		}
		if err != nil {
			return fmt.Errorf("truncate consume queue: %w", err)
		}
	}

	if err := u.zeroLastFile(end); err != nil {
		return err
	}

	u.synced.Store(min(u.synced.Load(), end))
	return nil
}

// zeroLastFile zeroes the units of the last file from number end on. The caller holds mu.
func (u *unitFiles) zeroLastFile(end int64) error {
	if len(u.files) == 0 {
		return nil
	}

	last := u.files[len(u.files)-1]
	last.summary.Store(nil)
	if err := u.open(last); err != nil {
		return err
	}

	at := max(end*u.unitSize-last.base, 0)
	if at >= u.fileSize {
		return nil
	}
	if err := last.file.PunchHole(at, u.fileSize-at); err != nil {
		return fmt.Errorf("truncate consume queue: %w", err)
	}
	return nil
}

// remove deletes the first or the last file. The caller holds mu.
func (u *unitFiles) remove(i int) error {
	u.files[i].close()
	if err := u.fs.Remove(filepath.Join(u.dir, fileName(u.files[i].base))); err != nil {
		return err
	}

	if i == 0 {
		u.files = u.files[1:]
	} else {
		u.files = u.files[:i]
	}

	return nil
}

// removeFirst durably deletes the first file.
func (u *unitFiles) removeFirst() error {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.closed {
		return errQueueGone
	}
	if err := u.remove(0); err != nil {
		return err
	}
	return u.fs.SyncDir(u.dir)
}

func (u *unitFiles) bytes() int64 {
	u.mu.RLock()
	defer u.mu.RUnlock()
	return int64(len(u.files)) * u.fileSize
}

// needsSync reports whether at least leastPages pages of 4 KiB before unit to are dirty.
func (u *unitFiles) needsSync(to int64, leastPages int) bool {
	from := u.synced.Load()
	return from < to && (to*u.unitSize>>12)-(from*u.unitSize>>12) >= int64(leastPages)
}

// sync makes the units before unit to durable, except for the units in the tail. It does nothing unless needsSync reports enough
// dirty pages. It adds the directories of new files to dirs, for the caller to sync.
func (u *unitFiles) sync(to int64, leastPages int, dirs *dirSet) error {
	from := u.synced.Load()
	to = min(to, u.firstUnwritten())
	if !u.needsSync(to, leastPages) {
		return nil
	}

	for at := from * u.unitSize; at < to*u.unitSize; at = (at/u.fileSize + 1) * u.fileSize {
		if err := u.syncFile(at, dirs); err != nil && !errors.Is(err, errQueueGone) {
			return fmt.Errorf("flush consume queue: %w", err)
		}
	}

	u.synced.Store(to)
	return nil
}

// syncFile syncs the file that contains byte at. If at is the file's first byte, the file may be new, so its directories are
// added to dirs.
func (u *unitFiles) syncFile(at int64, dirs *dirSet) error {
	f, err := u.rlockFile(at, false)
	if f == nil {
		return err
	}
	defer u.mu.RUnlock()

	if err := f.file.Sync(); err != nil {
		return err
	}
	if at%u.fileSize == 0 {
		dirs.add(u.dir, filepath.Dir(u.dir), filepath.Dir(filepath.Dir(u.dir)))
	}
	return nil
}

// dirSet collects directories that must be synced, each once.
type dirSet struct {
	mu   sync.Mutex
	dirs []string
}

func (d *dirSet) add(dirs ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dirs = append(d.dirs, dirs...)
}

// sync ignores directories that were deleted meanwhile.
func (d *dirSet) sync(fsys vfs.FS) error {
	slices.Sort(d.dirs)
	return forEachParallel(0, slices.Compact(d.dirs), func(dir string) error {
		if err := vfs.IgnoreNotExist(fsys.SyncDir(dir)); err != nil {
			return fmt.Errorf("flush consume queue: %w", err)
		}
		return nil
	})
}

// close closes the files permanently: they cannot be reopened.
func (u *unitFiles) close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	for _, f := range u.files {
		f.close()
	}
}

// openFiles limits the number of open queue files, so that thousands of queues do not exhaust the file
// descriptors. It evicts with the clock algorithm.
//
// A file is added and removed under its owner's lock, so eviction can only try that lock. If every owner is
// busy, the limit is exceeded temporarily.
type openFiles struct {
	mu    sync.Mutex
	limit int // descriptors that connections have left for queue files; at least minOpenFiles are used
	files []*cqFile
	hand  int
}

const minOpenFiles = 16

// newOpenFiles shares three quarters of the descriptor limit with connections, and leaves the rest for other files.
func newOpenFiles() *openFiles {
	limit := 512
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err == nil {
		limit = int(min(r.Cur/4*3, 1<<20))
	}
	return &openFiles{limit: limit}
}

// ReserveDescriptor closes a queue file if a new connection would otherwise leave the process short of file
// descriptors. Call release when the connection has ended.
func (s *Store) ReserveDescriptor() (release func()) {
	o := s.queues.opened
	o.changeLimit(-1)
	o.evictIfFull()
	return func() { o.changeLimit(1) }
}

func (o *openFiles) changeLimit(by int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.limit += by
}

func (o *openFiles) evictIfFull() {
	o.mu.Lock()
	defer o.mu.Unlock()

	for range 2 * len(o.files) {
		if len(o.files) < max(o.limit, minOpenFiles) {
			return
		}

		o.hand = (o.hand + 1) % len(o.files)
		f := o.files[o.hand]
		if f.used.Swap(false) || !f.owner.mu.TryLock() {
			continue
		}

		f.file.Close()
		f.file = nil
		o.removeLocked(f)
		f.owner.mu.Unlock()
	}
}

func (o *openFiles) add(f *cqFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f.used.Store(true)
	f.slot = len(o.files)
	o.files = append(o.files, f)
}

func (o *openFiles) remove(f *cqFile) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.removeLocked(f)
}

func (o *openFiles) removeLocked(f *cqFile) {
	last := o.files[len(o.files)-1]
	o.files[f.slot] = last
	last.slot = f.slot
	o.files[len(o.files)-1] = nil
	o.files = o.files[:len(o.files)-1]
}
