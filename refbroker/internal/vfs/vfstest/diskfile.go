package vfstest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"rmqbench/refbroker/internal/vfs"
)

// fileNode is the content of a file, in the cache and on the medium. The length is persisted separately from
// the pages, before or after them.
type fileNode struct {
	data     []byte // the cache; its length is the file's
	disk     []byte // the medium; past its end everything is zero
	diskSize int64
	resized  bool   // the length is not on the medium
	dirty    []bool // pages of data that are not on the medium
	dropped  []bool // pages that a failed Sync marked clean without writing them
	blocks   []bool // allocated pages
	modified time.Time
	lockedBy *diskFile
	mapped   int
	evicted  [2]int64 // see Disk.Evict
}

func (n *fileNode) clone() fileNode {
	c := *n
	c.data, c.disk = slices.Clone(n.data), slices.Clone(n.disk)
	c.dirty, c.dropped, c.blocks = slices.Clone(n.dirty), slices.Clone(n.dropped), slices.Clone(n.blocks)
	c.lockedBy, c.mapped = nil, 0
	return c
}

// markedBytes returns the total size of the marked pages.
func markedBytes(marks []bool) (bytes int64) {
	for _, b := range marks {
		if b {
			bytes += pageSize
		}
	}
	return bytes
}

func pages(size int64) int { return int((size + pageSize - 1) / pageSize) }

// grown returns s with at least n elements.
func grown[T any](s []T, n int) []T {
	if len(s) >= n {
		return s
	}
	return append(s, make([]T, n-len(s))...)
}

var errGrowsMapped = errors.New("a mapped file grows beyond its memory, which this disk cannot model")

// resize sets the cached length. A range that is truncated and later regrown reads as zeros.
func (n *fileNode) resize(size int64) error {
	have := int64(len(n.data))
	switch {
	case size == have:
		return nil
	case size < have:
		n.markDirty(size, have-size)
		clear(n.data[size:])
		n.data = n.data[:size]
	case size <= int64(cap(n.data)):
		n.data = n.data[:size]
	case n.mapped > 0:
		return errGrowsMapped
	default:
		n.data = append(make([]byte, 0, size), n.data...)[:size]
	}
	p := pages(max(size, have))
	n.dirty, n.dropped, n.blocks = grown(n.dirty, p), grown(n.dropped, p), grown(n.blocks, p)
	n.resized = true
	return nil
}

func (n *fileNode) markDirty(off, count int64) {
	for p := off / pageSize; p*pageSize < off+count; p++ {
		n.dirty[p], n.dropped[p] = true, false
	}
}

// page returns a copy of a cached page, padded with zeros.
func (n *fileNode) page(p int) []byte {
	b := make([]byte, pageSize)
	if at := p * pageSize; at < len(n.data) {
		copy(b, n.data[at:])
	}
	return b
}

// stored returns the medium's memory of a page.
func (n *fileNode) stored(p int) []byte {
	n.disk = grown(n.disk, (p+1)*pageSize)
	return n.disk[p*pageSize : (p+1)*pageSize]
}

func (n *fileNode) writeBack(p int) {
	copy(n.stored(p), n.page(p))
	n.dirty[p] = false
}

func (n *fileNode) sync() {
	for p, dirty := range n.dirty {
		if dirty {
			n.writeBack(p)
		}
	}
	n.diskSize, n.resized = int64(len(n.data)), false
}

// writeBackSome writes back random pages, and possibly the length.
func (n *fileNode) writeBackSome(r *rand.Rand) {
	for p, dirty := range n.dirty {
		if dirty && r.IntN(2) == 0 {
			n.writeBack(p)
		}
	}
	if r.IntN(2) == 0 {
		n.diskSize, n.resized = int64(len(n.data)), false
	}
}

func (n *fileNode) failSync(r *rand.Rand) {
	n.writeBackSome(r)
	for p, dirty := range n.dirty {
		n.dropped[p] = n.dropped[p] || dirty
		n.dirty[p] = false
	}
}

// evictDropped evicts the dropped pages for which pick returns true, so that they are reread from the medium.
func (n *fileNode) evictDropped(pick func() bool) {
	for p, dropped := range n.dropped {
		if !dropped || !pick() {
			continue
		}
		if at := p * pageSize; at < len(n.data) {
			copy(n.data[at:], n.stored(p))
		}
		n.dropped[p] = false
	}
}

// crash loses some of what is not on the medium.
func (n *fileNode) crash(r *rand.Rand, keep float64) {
	for p, dirty := range n.dirty {
		switch {
		case !dirty:
		case r.IntN(8) == 0:
			tear(r, n.stored(p), n.page(p))
		case r.Float64() < keep:
			n.writeBack(p)
		}
	}
	if n.resized && r.Float64() < keep {
		n.diskSize = int64(len(n.data))
	}
	n.resetToMedium()
}

// tear mixes a new page into an old one.
func tear(r *rand.Rand, old, page []byte) {
	at := r.IntN(pageSize) / vfs.SectorSize * vfs.SectorSize
	switch r.IntN(3) {
	case 0:
		copy(old[:at], page[:at])
	case 1:
		copy(old[at:], page[at:])
	default:
		for s := 0; s < pageSize; s += vfs.SectorSize {
			if r.IntN(2) == 0 {
				copy(old[s:s+vfs.SectorSize], page[s:])
			}
		}
	}
}

// resetToMedium discards the cache.
func (n *fileNode) resetToMedium() {
	n.disk = grown(n.disk, int(n.diskSize))
	clear(n.disk[n.diskSize:])
	n.data = slices.Clone(n.disk[:n.diskSize])
	p := pages(n.diskSize)
	n.dirty, n.dropped = make([]bool, p), make([]bool, p)
	n.blocks = grown(n.blocks, p)[:p]
	for i := range n.blocks {
		n.blocks[i] = n.blocks[i] || !allZero(n.page(i))
	}
	n.resized = false
}

func allZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// diskFile is an open file of a Disk.
type diskFile struct {
	disk       *Disk
	node       *node
	path       string
	generation int
	closed     bool
}

// do runs a modifying operation, with an occasional spontaneous write-back.
func (f *diskFile) do(op string, change func(dying bool) error) error {
	return f.disk.do(op, f.path, func(dying bool) error {
		if err := f.alive(); err != nil {
			return err
		}
		err := change(dying)
		if d := f.disk; d.eager > 0 && d.random.Float64() < d.eager {
			f.node.writeBackSome(d.random)
		}
		return err
	})
}

func (f *diskFile) alive() error {
	switch {
	case f.generation != f.disk.generation || f.disk.down:
		return ErrDown
	case f.closed:
		return syscall.EBADF
	}
	return nil
}

func (f *diskFile) readOp(op string, read func() error) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	err := f.alive()
	if err == nil {
		err = read()
	}
	return pathError(op, f.path, err)
}

func (f *diskFile) ReadAt(b []byte, off int64) (n int, err error) {
	err = f.readOp("read", func() error {
		if off < int64(len(f.node.data)) {
			n = copy(b, f.node.data[off:])
		}
		return nil
	})
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

func (f *diskFile) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.do("write", func(dying bool) (err error) {
		n, err = f.write(b, off, dying)
		return err
	})
	return n, err
}

func (f *diskFile) write(b []byte, off int64, dying bool) (int, error) {
	n, d := f.node, f.disk
	fits := d.spaceFor(n, off, int64(len(b)))
	full := fits < int64(len(b))
	if full || dying {
		fits = d.random.Int64N(fits + 1)
	}
	if cut := (off + fits) % vfs.SectorSize; dying && fits < int64(len(b)) {
		fits = max(fits-cut, 0) // a write never ends inside a sector
	}
	if fits > 0 {
		if end := off + fits; end > int64(len(n.data)) {
			if err := n.resize(end); err != nil {
				return 0, err
			}
		}
		d.allocate(n, off, fits)
		copy(n.data[off:off+fits], b)
		n.markDirty(off, fits)
		n.modified = time.Now()
	}
	if full {
		return int(fits), syscall.ENOSPC
	}
	return int(fits), nil
}

// spaceFor returns how many bytes of a write fit on the disk.
func (d *Disk) spaceFor(n *node, off, count int64) int64 {
	left := d.limit - d.used
	for p := off / pageSize; p*pageSize < off+count; p++ {
		if int(p) < len(n.blocks) && n.blocks[p] {
			continue
		}
		if left -= pageSize; left < 0 {
			return max(p*pageSize-off, 0)
		}
	}
	return count
}

func (d *Disk) allocate(n *node, off, count int64) {
	for p := off / pageSize; p*pageSize < off+count; p++ {
		if !n.blocks[p] {
			n.blocks[p] = true
			d.used += pageSize
		}
	}
}

func (f *diskFile) Truncate(size int64) error {
	return f.do("truncate", func(dying bool) error {
		if f.disk.skipsOp(dying) {
			return nil
		}
		f.node.modified = time.Now()
		f.disk.deallocate(f.node, size, int64(len(f.node.data)))
		return f.node.resize(size)
	})
}

// deallocate frees the whole pages in a byte range.
func (d *Disk) deallocate(n *node, from, to int64) {
	for p := pages(from); int64(p+1)*pageSize <= to || p < len(n.blocks) && to >= int64(len(n.data)); p++ {
		if n.blocks[p] {
			n.blocks[p] = false
			d.used -= pageSize
		}
	}
}

func (f *diskFile) PunchHole(off, count int64) error {
	return f.do("punch", func(dying bool) error {
		n := f.node
		end := min(off+count, int64(len(n.data)))
		if dying && end > off {
			end = off + f.disk.random.Int64N(end-off+1)
		}
		if off >= end {
			return nil
		}
		clear(n.data[off:end])
		n.markDirty(off, end-off)
		f.disk.deallocate(n, off, end)
		n.modified = time.Now()
		return nil
	})
}

func (f *diskFile) Sync() error {
	return f.do("sync", func(dying bool) error {
		if dying {
			f.node.writeBackSome(f.disk.random)
			return nil
		}
		f.node.sync()
		return nil
	})
}

// failSync is called by Inject when it fails a Sync.
func (f *diskFile) failSync() {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.node.failSync(f.disk.random)
}

func (f *diskFile) DropCache() error {
	return f.readOp("fadvise", func() error {
		f.node.evictDropped(func() bool { return true })
		return nil
	})
}

func (f *diskFile) Size() (size int64, err error) {
	err = f.readOp("stat", func() error { size = int64(len(f.node.data)); return nil })
	return size, err
}

func (f *diskFile) Lock() error {
	return f.readOp("lock", func() error {
		if by := f.node.lockedBy; by != nil && by != f {
			return fmt.Errorf("%s: %w", f.path, vfs.ErrLocked)
		}
		f.node.lockedBy = f
		return nil
	})
}

func (f *diskFile) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.closed {
		return pathError("close", f.path, syscall.EBADF)
	}
	f.closed = true
	if f.node.lockedBy == f {
		f.node.lockedBy = nil
	}
	return nil
}

// Map returns a view of the cache itself, so that writes show in it at once.
func (f *diskFile) Map(n int64) (m vfs.Mapping, err error) {
	err = f.readOp("mmap", func() error {
		if n <= 0 || n > int64(len(f.node.data)) {
			return syscall.EINVAL
		}
		f.node.mapped++
		m = &diskMapping{f, f.node.data[:n:n]}
		return nil
	})
	return m, err
}

type diskMapping struct {
	file *diskFile
	view []byte
}

func (m *diskMapping) Bytes() []byte { return m.view }

func (m *diskMapping) Load(off, n int64) {
	d := m.file.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if out := &m.file.node.evicted; off <= out[0] && out[1] <= off+n {
		*out = [2]int64{}
	}
}

func (m *diskMapping) Resident(off int64) (bool, error) {
	d := m.file.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	out := m.file.node.evicted
	return off < out[0] || off >= out[1], nil
}

func (m *diskMapping) Unmap() error {
	d := m.file.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if m.file.generation == d.generation {
		m.file.node.mapped--
	}
	m.view = nil
	return nil
}
