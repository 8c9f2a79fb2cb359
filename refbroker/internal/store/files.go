package store

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"rmqbench/refbroker/internal/vfs"
)

// foundFile is a file of a sequence, named by the offset of its first byte.
type foundFile struct {
	base  int64
	path  string
	empty bool // though another one follows
}

// findFiles returns the files of a sequence that lies in dirs, by their
// offsets. A last file of length 0, which a crash leaves, is deleted; what to do about
// one before it the caller knows. Another length than size and a name that is no
// offset are errors, as for Java. key is the setting of the size.
func findFiles(fsys vfs.FS, size int64, key string, dirs ...string) ([]foundFile, error) {
	var files []foundFile
	for _, dir := range dirs {
		entries, err := fsys.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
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

// check reads the offset from the name and checks the length; an empty last file is
// deleted.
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
	if f.empty = info.Size() == 0; !f.empty && info.Size() != size {
		return false, f.sizeError(info.Size(), size, key)
	}
	return false, nil
}

func (f *foundFile) sizeError(has, size int64, key string) error {
	return vfs.Repairablef("%s has %d bytes, but %s is %d; set %[3]s to the size that the files were created with, "+
		"or move the file away if it does not belong to this store", f.path, has, key, size)
}

// fileSizeKeys are the settings of the file sizes below a folder of queues.
var fileSizeKeys = map[string]string{
	"consumequeue": "mappedFileSizeConsumeQueue", "consumequeue_ext": "mappedFileSizeConsumeQueueExt",
	"batchconsumequeue": "mapperFileSizeBatchConsumeQueue",
}

// listFiles is findFiles for the folder of one queue.
func listFiles(fsys vfs.FS, dir string, size int64) ([]foundFile, error) {
	return findFiles(fsys, size, fileSizeKeys[filepath.Base(filepath.Dir(filepath.Dir(dir)))], dir)
}

// gapError says that a sequence has a gap.
func gapError(before, after foundFile, size int64) error {
	return vfs.Repairablef("%s is missing between %s and %s; restore it from a backup, or move away the files on one side of the gap",
		filepath.Join(filepath.Dir(before.path), fileName(before.base+size)), fileName(before.base), fileName(after.base))
}
