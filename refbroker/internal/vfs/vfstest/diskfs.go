package vfstest

import (
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"rmqbench/refbroker/internal/vfs"
)

// Create opens a file, a new one if it is missing.
func (d *Disk) Create(path string) (vfs.File, error) {
	if f, err := d.Open(path); err == nil {
		return f, nil
	}
	err := d.do("create", path, func(dying bool) error {
		k, err := d.entryOf(path)
		if err != nil {
			return err
		}
		if n := k.dir.names[k.name]; n != nil {
			return syscall.EISDIR
		}
		if !d.skipsOp(dying) {
			d.set(nameChange{[]dirEntry{k}, []*node{{fileNode: fileNode{modified: time.Now()}}}})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return d.Open(path)
}

// Open opens an existing file.
func (d *Disk) Open(path string) (vfs.File, error) {
	n, err := d.lookup("open", path)
	if err != nil {
		return nil, err
	}
	if n.isDir() {
		return nil, pathError("open", path, syscall.EISDIR)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return &diskFile{disk: d, node: n, path: path, generation: d.generation}, nil
}

func (d *Disk) lookup(op, path string) (*node, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return nil, pathError(op, path, ErrDown)
	}
	n, err := d.find(path)
	return n, pathError(op, path, err)
}

// MkdirAll makes a folder and those above it.
func (d *Disk) MkdirAll(path string) error {
	if n, err := d.lookup("mkdir", path); err == nil && n.isDir() {
		return nil
	}
	if up := filepath.Dir(filepath.Clean("/" + path)); up != "/" {
		if err := d.MkdirAll(up); err != nil {
			return err
		}
	}
	return d.do("mkdir", path, func(dying bool) error {
		k, err := d.entryOf(path)
		if err != nil {
			return err
		}
		if n := k.dir.names[k.name]; n != nil {
			if n.isDir() {
				return nil
			}
			return syscall.ENOTDIR
		}
		if !d.skipsOp(dying) {
			d.set(nameChange{[]dirEntry{k}, []*node{newDir()}})
		}
		return nil
	})
}

// ReadDir lists a folder, sorted by name.
func (d *Disk) ReadDir(path string) ([]fs.DirEntry, error) {
	n, err := d.lookup("readdir", path)
	if err != nil {
		return nil, err
	}
	if !n.isDir() {
		return nil, pathError("readdir", path, syscall.ENOTDIR)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var entries []fs.DirEntry
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		entries = append(entries, fs.FileInfoToDirEntry(n.names[name].info(name)))
	}
	return entries, nil
}

// Stat describes a file.
func (d *Disk) Stat(path string) (fs.FileInfo, error) {
	n, err := d.lookup("stat", path)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return n.info(filepath.Base(path)), nil
}

// Rename moves a file over another one, atomically.
func (d *Disk) Rename(from, to string) error {
	return d.do("rename", to, func(dying bool) error {
		k, err := d.entryOf(from)
		if err != nil {
			return err
		}
		n := k.dir.names[k.name]
		if n == nil {
			return fs.ErrNotExist
		}
		over, err := d.entryOf(to)
		if err != nil {
			return err
		}
		old := over.dir.names[over.name]
		switch {
		case old == n:
			return nil
		case old != nil && old.isDir():
			return syscall.EISDIR
		case d.skipsOp(dying):
			return nil
		}
		d.free(old)
		d.set(nameChange{[]dirEntry{k, over}, []*node{nil, n}})
		return nil
	})
}

func (d *Disk) free(n *node) {
	if n != nil {
		d.used -= n.usedBytes()
	}
}

// Remove deletes a file or an empty folder.
func (d *Disk) Remove(path string) error {
	return d.do("remove", path, func(dying bool) error {
		k, err := d.entryOf(path)
		if err != nil {
			return err
		}
		n := k.dir.names[k.name]
		switch {
		case n == nil:
			return fs.ErrNotExist
		case n.isDir() && len(n.names) > 0:
			return syscall.ENOTEMPTY
		case d.skipsOp(dying):
			return nil
		}
		d.free(n)
		d.set(nameChange{[]dirEntry{k}, []*node{nil}})
		return nil
	})
}

// SyncDir makes the names of a folder durable.
func (d *Disk) SyncDir(path string) error {
	return d.do("syncdir", path, func(dying bool) error {
		n, err := d.find(path)
		if err != nil {
			return err
		}
		if !n.isDir() {
			return syscall.ENOTDIR
		}
		if !d.skipsOp(dying) {
			d.persistDir(n)
		}
		return nil
	})
}

// Usage reports the space of the disk.
func (d *Disk) Usage(path string) (vfs.Usage, error) {
	if _, err := d.lookup("statfs", path); err != nil {
		return vfs.Usage{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return vfs.Usage{Total: d.limit, Used: d.used, Available: max(d.limit-d.used, 0)}, nil
}

func (n *node) info(name string) fs.FileInfo {
	if n.isDir() {
		return diskInfo{name: name, mode: fs.ModeDir | 0o755}
	}
	return diskInfo{name, 0o644, int64(len(n.data)), n.modified}
}

type diskInfo struct {
	name     string
	mode     fs.FileMode
	size     int64
	modified time.Time
}

func (i diskInfo) Name() string       { return i.name }
func (i diskInfo) Size() int64        { return i.size }
func (i diskInfo) Mode() fs.FileMode  { return i.mode }
func (i diskInfo) ModTime() time.Time { return i.modified }
func (i diskInfo) IsDir() bool        { return i.mode.IsDir() }
func (i diskInfo) Sys() any           { return nil }
