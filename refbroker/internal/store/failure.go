package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"rmqbench/refbroker/internal/vfs"
)

// A flush that failed must not be believed later, and not by the next process
// either: the page cache still shows what the disk does not have, as clean pages,
// and the next flush would succeed. So a store whose flush fails writes the reason into
// the abort file, in a second line after the process id, and the next process that finds
// it there reads everything from the disk again. Java only asks whether there is an
// abort file.

// recordFlushFailure leaves the reason for the next process. The pages of the file may
// be as lost as the others, but then the machine is down and the cache with it.
func (s *Store) recordFlushFailure(reason error) {
	f, err := s.fs.Create(s.path("abort"))
	if err == nil {
		var size int64
		if size, err = f.Size(); err == nil {
			_, err = f.WriteAt([]byte("\n"+reason.Error()+"\n"), size)
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		s.logger.Error("the next start cannot be told of the failed flush; restart the machine before the broker", "err", err)
	}
}

// rereadAfterFailedFlush has everything read from the disk again if the last process left
// a reason.
func (s *Store) rereadAfterFailedFlush() error {
	b, err := vfs.ReadFile(s.fs, s.path("abort"))
	if err != nil {
		return fmt.Errorf("read abort file: %w", err)
	}
	_, reason, found := bytes.Cut(b, []byte("\n"))
	if !found || len(reason) == 0 {
		return nil
	}
	s.logger.Error("A FLUSH OF THIS STORE FAILED: what was written after the last good one may be lost; "+
		"everything is read from the disk again; check the disk", "reason", string(bytes.TrimSpace(reason)))
	for _, dir := range append(s.log.paths.all(), s.cfg.StorePathRootDir) {
		if err := dropCaches(s.fs, dir); err != nil {
			return fmt.Errorf("read the store from the disk again after a failed flush: %w", err)
		}
	}
	return nil
}

// dropCaches drops the page cache of all files below a folder.
func dropCaches(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = errors.Join(err, dropCaches(fsys, path))
			continue
		}
		err = errors.Join(err, dropCache(fsys, path))
	}
	return err
}

func dropCache(fsys vfs.FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.DropCache(), f.Close())
}

// fail is called when a sync has failed: nothing that is not durable yet can be
// made so any more, and the store takes no messages from then on. Those that wait for
// the disk are told.
func (s *Store) fail(err error) {
	err = fmt.Errorf("store takes no more messages after a failed flush: %w", err)
	if s.fatalErr.CompareAndSwap(nil, &err) {
		s.logger.Error("flush failed", "err", err)
		s.recordFlushFailure(err)
		go s.flusher.waiters.Complete(FlushDiskTimeout, AllWaiters) // what they do then may need a lock that is held here
	}
}

// FatalError tells why the store takes nothing more until it is opened again, or nil.
func (s *Store) FatalError() error {
	if err := s.fatalErr.Load(); err != nil {
		return *err
	}
	return nil
}

// CheckWritable tells why the store takes no messages, or nil.
func (s *Store) CheckWritable() error {
	if s.closed.Load() {
		return ErrClosed
	}
	if err := s.FatalError(); err != nil {
		return err
	}
	if err := s.dispatcher.stallErr.Load(); err != nil {
		return *err
	}
	if err := s.diskFull.Load(); err != nil {
		return *err
	}
	return nil
}
