package vfstest

import (
	"bytes"
	"cmp"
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
	pages    []page // by offset; those that were neither written nor mapped are missing
	size     int64  // the cache is zero beyond it
	diskSize int64
	resized  bool   // the length is not on the medium
	view     []byte // the cache as one piece of memory, once the file has been mapped
	modified time.Time
	lockedBy *diskFile
	mapped   int
	evicted  [2]int64 // see Disk.Evict
}

// page is pageSize bytes of a file. Most of a store's files are holes, which take no memory.
type page struct {
	offset        int64
	cache, medium block
	dirty         bool // the cache is not on the medium
	dropped       bool // a failed Sync marked it clean without writing it
	allocated     bool
}

// block is the content of a page; nil is all zeros.
type block []byte

var zeros = make(block, pageSize)

func (b block) read() block {
	if b == nil {
		return zeros
	}
	return b
}

func (b *block) write() block {
	if *b == nil {
		*b = make(block, pageSize)
	}
	return *b
}

// set copies content into b, which keeps its memory because it may be mapped.
func (b *block) set(content block) {
	if *b != nil || content != nil {
		copy(b.write(), content.read())
	}
}

func (b block) clone() block {
	if b == nil || bytes.Equal(b, zeros) {
		return nil
	}
	return slices.Clone(b)
}

func (n *fileNode) clone() fileNode {
	c := *n
	c.pages = slices.Clone(n.pages)
	for i := range c.pages {
		c.pages[i].medium = c.pages[i].medium.clone()
	}

	c.copyCache()
	c.lockedBy = nil
	c.mapped = 0
	c.view = nil
	return c
}

// release ends all locks and mappings. The old mappings stay readable, but no longer follow the file.
func (n *fileNode) release() {
	if n.view != nil {
		n.copyCache()
	}
	n.lockedBy = nil
	n.mapped = 0
	n.view = nil
}

func (n *fileNode) copyCache() {
	for i := range n.pages {
		n.pages[i].cache = n.pages[i].cache.clone()
	}
}

// bytesWhere returns the total size of the pages that match.
func (n *fileNode) bytesWhere(match func(*page) bool) (size int64) {
	for i := range n.pages {
		if match(&n.pages[i]) {
			size += pageSize
		}
	}
	return size
}

func (n *fileNode) allocatedBytes() int64 {
	return n.bytesWhere(func(p *page) bool { return p.allocated })
}

// search returns the index of the page that contains off, or else of the next one.
func (n *fileNode) search(off int64) (i int, found bool) {
	return slices.BinarySearchFunc(n.pages, off-off%pageSize, func(p page, off int64) int { return cmp.Compare(p.offset, off) })
}

// addPages adds the missing pages of the range [off, end).
func (n *fileNode) addPages(off, end int64) {
	for off -= off % pageSize; off < end; off += pageSize {
		if i, found := n.search(off); !found {
			n.pages = slices.Insert(n.pages, i, page{offset: off})
		}
	}
}

// eachPart calls f for each page that the range [off, end) touches, with the range's bounds within the page. It skips
// missing pages.
func (n *fileNode) eachPart(off, end int64, f func(p *page, from, to int64)) {
	for i, _ := n.search(off); i < len(n.pages) && max(n.pages[i].offset, off) < end; i++ {
		p := &n.pages[i]
		f(p, max(off-p.offset, 0), min(end-p.offset, pageSize))
	}
}

func (n *fileNode) read(b []byte, off int64) (size int) {
	b = b[:max(min(int64(len(b)), n.size-off), 0)]
	clear(b)
	n.eachPart(off, off+int64(len(b)), func(p *page, from, to int64) {
		copy(b[p.offset+from-off:], p.cache.read()[from:to])
	})
	return len(b)
}

func (n *fileNode) clear(off, end int64) {
	n.eachPart(off, end, func(p *page, from, to int64) {
		if p.cache != nil {
			clear(p.cache[from:to])
		}
		p.dirty = true
		p.dropped = false
	})
}

// resize sets the cached length. A range that is truncated and later regrown reads as zeros.
func (n *fileNode) resize(size int64) {
	n.clear(size, n.size)
	n.size, n.resized = size, n.resized || size != n.size
}

func (p *page) writeBack() {
	p.medium.set(p.cache)
	p.dirty = false
}

func (n *fileNode) sync() {
	for i := range n.pages {
		if p := &n.pages[i]; p.dirty {
			p.writeBack()
		}
	}
	n.diskSize = n.size
	n.resized = false
}

// writeBackSome writes back random pages, and possibly the length.
func (n *fileNode) writeBackSome(r *rand.Rand) {
	for i := range n.pages {
		if p := &n.pages[i]; p.dirty && r.IntN(2) == 0 {
			p.writeBack()
		}
	}

	if r.IntN(2) == 0 {
		n.diskSize = n.size
		n.resized = false
	}
}

func (n *fileNode) failSync(r *rand.Rand) {
	n.writeBackSome(r)
	for i := range n.pages {
		p := &n.pages[i]
		p.dirty, p.dropped = false, p.dropped || p.dirty
	}
}

// evictDropped evicts the dropped pages for which pick returns true, so that they are reread from the medium.
func (n *fileNode) evictDropped(pick func() bool) {
	for i := range n.pages {
		p := &n.pages[i]
		if !p.dropped || !pick() {
			continue
		}
		if inFile := min(n.size-p.offset, pageSize); inFile > 0 {
			copy(p.cache.write()[:inFile], p.medium.read())
		}
		p.dropped = false
	}
}

// crash loses some of what is not on the medium.
func (n *fileNode) crash(r *rand.Rand, keep float64) {
	for i := range n.pages {
		switch p := &n.pages[i]; {
		case !p.dirty:
		case r.IntN(8) == 0:
			tear(r, p.medium.write(), p.cache.read())
		case r.Float64() < keep:
			p.writeBack()
		}
	}

	if n.resized && r.Float64() < keep {
		n.diskSize = n.size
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
	n.pages = slices.DeleteFunc(n.pages, func(p page) bool { return p.offset >= n.diskSize })
	if i, found := n.search(n.diskSize); found {
		clear(n.pages[i].medium.write()[n.diskSize%pageSize:])
	}

	for i, p := range n.pages {
		cache := p.medium.clone()
		n.pages[i] = page{offset: p.offset, cache: cache, medium: p.medium, allocated: p.allocated || cache != nil}
	}

	n.size = n.diskSize
	n.resized = false

	// The method restart misses a file whose removal the power loss undoes, so these are reset here too.
	n.lockedBy = nil
	n.mapped = 0
	n.view = nil
}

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
	case f.generation != f.disk.generation || f.disk.unreachable():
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
		n = f.node.read(b, off)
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
		n.resize(max(n.size, off+fits))
		n.addPages(off, off+fits)

		n.eachPart(off, off+fits, func(p *page, from, to int64) {
			b = b[copy(p.cache.write()[from:to], b):]
			if !p.allocated {
				d.used += pageSize
			}
			p.dirty = true
			p.dropped = false
			p.allocated = true
		})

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
		if i, found := n.search(p * pageSize); found && n.pages[i].allocated {
			continue
		}
		left -= pageSize
		if left < 0 {
			return max(p*pageSize-off, 0)
		}
	}

	return count
}

func (f *diskFile) Truncate(size int64) error {
	return f.do("truncate", func(dying bool) error {
		if f.disk.skipsOp(dying) {
			return nil
		}
		f.node.modified = time.Now()
		f.disk.deallocate(f.node, size, f.node.size)
		f.node.resize(size)
		return nil
	})
}

// deallocate frees the whole pages in a byte range.
func (d *Disk) deallocate(n *node, from, to int64) {
	for i := range n.pages {
		p := &n.pages[i]
		isWhollyInside := p.offset >= from && (p.offset+pageSize <= to || to >= n.size)
		if p.allocated && isWhollyInside {
			p.allocated = false
			d.used -= pageSize
		}
	}
}

func (f *diskFile) PunchHole(off, count int64) error {
	return f.do("punch", func(dying bool) error {
		n := f.node
		end := min(off+count, n.size)
		if dying && end > off {
			if stop := off + f.disk.random.Int64N(end-off+1); stop < end {
				end = stop - stop%vfs.SectorSize // like a write, it is never interrupted inside a sector
			}
		}
		if off >= end {
			return nil
		}

		n.clear(off, end)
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
	if f.alive() == nil {
		f.node.failSync(f.disk.random)
	}
}

// NextData is lseek with SEEK_DATA.
func (f *diskFile) NextData(off int64) (at int64, err error) {
	err = f.readOp("seek", func() error {
		first, _ := f.node.search(off)
		for _, p := range f.node.pages[first:] {
			at = max(off, p.offset)
			if at < f.node.size && p.cache != nil {
				return nil
			}
		}
		return syscall.ENXIO
	})
	return at, err
}

func (f *diskFile) DropCache() error {
	return f.readOp("fadvise", func() error {
		f.node.evictDropped(func() bool { return true })
		return nil
	})
}

func (f *diskFile) Size() (size int64, err error) {
	err = f.readOp("stat", func() error {
		size = f.node.size
		return nil
	})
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
		if n <= 0 || n > f.node.size {
			return syscall.EINVAL
		}

		if n > int64(len(f.node.view)) {
			if f.node.mapped > 0 {
				return errGrowsMapped
			}
			f.node.makeView()
		}

		f.node.mapped++
		m = &diskMapping{f, f.node.view[:n:n]}
		return nil
	})
	return m, err
}

var errGrowsMapped = errors.New("a second mapping is longer than the first, which this disk cannot model")

// makeView moves the cache into one piece of memory.
func (n *fileNode) makeView() {
	n.addPages(0, n.size)
	n.view = make([]byte, n.pages[len(n.pages)-1].offset+pageSize)
	for i := range n.pages {
		cache := n.view[n.pages[i].offset:][:pageSize]
		copy(cache, n.pages[i].cache)
		n.pages[i].cache = cache
	}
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
