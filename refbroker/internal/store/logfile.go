package store

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"

	"rmqbench/refbroker/internal/store/index"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// segment is one file of the commit log, mapped for reading in its full size.
//
// The log holds one reference, every reader of the mapping another one; the
// last to let go unmaps and closes. A file that was deleted therefore stays
// readable for whoever still sends it to a consumer.
type segment struct {
	base, size     int64
	path           string
	file           vfs.File
	mapping        vfs.Mapping
	data           []byte
	refs           atomic.Int32
	dirSynced      atomic.Bool // its directory entry is durable
	preallocatedTo int64       // blocks were written ahead up to here; only the writer uses it, see ahead.go
	residency      atomic.Pointer[residencySample]
}

// fileName is the name of a file by the offset of its first byte.
func fileName(base int64) string { return fmt.Sprintf("%020d", base) }

// openSegment maps a file of the log, which is created in full size, as a hole,
// if it is missing.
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
		err = fmt.Errorf("%s has %d bytes, mappedFileSizeCommitLog wants %d", f.path, have, f.size)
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

// acquire takes a reference, unless the last one is gone.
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
		// Nothing was written through either: there is nothing to lose.
		_ = f.mapping.Unmap()
		_ = f.file.Close()
	}
}

// StoredAt reports whether the record at an offset has this store time. If the record
// has expired it says yes.
func (l *commitLog) StoredAt(phys, time int64) bool {
	if phys < l.minOffset() {
		return true
	}
	t, ok := l.StoreTimeAt(phys)
	return ok && t == time
}

// HasKey reports whether the record at an offset has a key with this hash. If the
// record has expired it says yes.
func (l *commitLog) HasKey(phys int64, hash int32) (has bool) {
	if phys < l.minOffset() {
		return true
	}
	l.view(phys, 1<<62, func(b []byte) {
		var m protocol.Message
		if err := vfs.Guard(func() error { _, err := protocol.DecodeMessage(b, &m); return err }); err != nil {
			return
		}
		var p dispatchProps
		p.parse(m.Properties)
		prefix := protocol.JavaHash(m.Topic + "#")
		has = index.KeyHash(prefix, p.uniqKey) == hash || p.tags != "" && index.KeyHash(prefix, protocol.TagIndexKey(p.tags)) == hash
		for key := range strings.SplitSeq(p.keys, " ") {
			has = has || key != "" && index.KeyHash(prefix, key) == hash
		}
	})
	return has
}

// StoreTimeAt returns the store time of the record at an offset.
func (l *commitLog) StoreTimeAt(phys int64) (t int64, ok bool) {
	f := l.find(phys)
	if f == nil {
		return 0, false
	}
	defer f.release()
	return f.storeTimeAt(phys)
}

// storeTimeAt is that of the log, for an offset in this file.
func (f *segment) storeTimeAt(phys int64) (t int64, ok bool) {
	var m protocol.Message
	err := vfs.Guard(func() error { _, err := protocol.DecodeMessage(f.data[phys-f.base:], &m); return err })
	return m.StoreTimestamp, err == nil
}
