package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"rmqbench/refbroker/internal/vfs"
)

// A controller stores its data in <controllerStorePath>/raft-<id>:
//
//	controller.json    the controller that the directory belongs to
//	raft.db            Raft's log, term and vote, in a bbolt file
//	snapshots/         one directory for each snapshot of the state machine
//
// A new directory is created under another name, and renamed when it is complete.
const (
	ownerFile         = "controller.json"
	logFile           = "raft.db"
	ownerVersion      = 1
	retainedSnapshots = 2
	draftSuffix       = ".new" // of a directory that is not complete yet
)

// owner is the content of ownerFile.
type owner struct {
	Version int      `json:"version"`
	Group   string   `json:"group"`
	ID      string   `json:"id"`
	Peers   []string `json:"peers"` // sorted ids
}

// voters returns the Raft configuration of the owner's group.
func (o *owner) voters() (c raft.Configuration) {
	for _, id := range o.Peers {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

// storage is a controller's open directory, which no other process can open.
type storage struct {
	path   string
	logs   RaftStore
	snaps  raft.SnapshotStore
	voters raft.Configuration
}

// RaftStore holds Raft's log, term and vote. Each change is atomic, and durable when it returns.
type RaftStore interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// OpenRaftStores opens or creates a RaftStore in the file at path, and the snapshots in that file's directory.
type OpenRaftStores func(path string) (RaftStore, raft.SnapshotStore, error)

func storeErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrStore, fmt.Errorf(format, args...))
}

// damagedErrorf returns an ErrStore that says how the directory at path is damaged, and what to do.
func damagedErrorf(path, format string, args ...any) error {
	return storeErrorf("%s is damaged (%w); move it away, the other controllers have a copy of its data",
		path, fmt.Errorf(format, args...))
}

// openStorage opens the controller's directory, and creates it if it does not exist. It does not change a
// directory that it rejects.
func openStorage(cfg *Config, g *group) (*storage, error) {
	name := strings.NewReplacer(":", "_", "/", "_").Replace(g.self.id)
	path := filepath.Join(cfg.storePath(), "raft-"+name)
	want := owner{ownerVersion, g.name, g.self.id, g.ids()}
	_, err := cfg.fs().Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = createStorage(cfg, path, &want)
	}
	if err == nil {
		err = checkOwner(cfg.fs(), path, &want)
	}
	if err != nil {
		return nil, err
	}
	if err := vfs.MakeDirs(cfg.fs(), path); err != nil { // on every start: its creator may have died before this sync
		return nil, fmt.Errorf("sync the controller's directory: %w", err)
	}

	f, err := openRaftFiles(cfg, path)
	if err != nil {
		return nil, err
	}

	f.voters = want.voters()
	if err := f.verify(); err != nil {
		return nil, errors.Join(damagedErrorf(path, "%w", err), f.close())
	}
	return f, nil
}

func createStorage(cfg *Config, path string, want *owner) error {
	fsys := cfg.fs()
	storePath := cfg.storePath()
	for _, java := range []string{"dledger-" + want.ID, "raft_meta"} { // what Java's controllers leave there
		java = filepath.Join(storePath, java)
		if _, err := fsys.Stat(java); err == nil {
			return storeErrorf("%s was written by a controller in Java, whose data cannot be read: "+
				"move it away to start empty, or set controllerStorePath", java)
		}
	}

	draftPath := path + draftSuffix
	if err := errors.Join(vfs.RemoveAll(fsys, draftPath), vfs.MakeDirs(fsys, draftPath)); err != nil {
		return fmt.Errorf("create the controller's directory: %w", err)
	}

	text, err := json.Marshal(want)
	if err == nil {
		err = vfs.WriteFile(fsys, filepath.Join(draftPath, ownerFile), text, true)
	}
	if err != nil {
		return fmt.Errorf("create the controller's directory: %w", err)
	}

	f, err := openRaftFiles(cfg, draftPath)
	if err != nil {
		return err
	}

	err = errors.Join(f.bootstrap(want), f.close(), fsys.SyncDir(draftPath))
	if err == nil {
		err = fsys.Rename(draftPath, path)
	}
	if err != nil {
		return fmt.Errorf("create the controller's directory: %w", err)
	}

	return nil
}

// firstEntry is the index of the log's first entry.
const firstEntry = 1

// bootstrap writes the first entry, which lists the voters. It is the same on all controllers.
func (f *storage) bootstrap(want *owner) error {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(want.ID)
	return raft.BootstrapCluster(conf, f.logs, f.logs, f.snaps, nil, want.voters())
}

// checkOwner rejects a directory that is not this controller's.
func checkOwner(fsys vfs.FS, path string, want *owner) error {
	text, err := vfs.ReadFile(fsys, filepath.Join(path, ownerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return storeErrorf("%s lacks %s and is not a controller's directory; move it away, or set controllerStorePath", path, ownerFile)
	}
	if err != nil {
		return fmt.Errorf("read the controller's directory: %w", err)
	}

	var o owner
	if err := json.Unmarshal(text, &o); err != nil {
		return damagedErrorf(path, "%s: %w", ownerFile, err)
	}

	switch {
	case o.Version != ownerVersion:
		return storeErrorf("%s has version %d, this program knows %d: use the program that wrote it", path, o.Version, ownerVersion)
	case o.Group != want.Group || o.ID != want.ID:
		return storeErrorf("%s belongs to controller %s of group %q, not to %s of %q; fix the settings, or set controllerStorePath",
			path, o.ID, o.Group, want.ID, want.Group)
	case !slices.Equal(o.Peers, want.Peers):
		return storeErrorf("%s was made for the controllers %v, the settings name %v; "+
			"fix the settings, or move the directories of all controllers away to start empty", path, o.Peers, want.Peers)
	}

	return nil
}

// lockTimeout is how long open waits for an earlier process to end.
const lockTimeout = time.Second

func openRaftFiles(cfg *Config, path string) (f *storage, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a truncated file causes a fault
	defer recoverDamage(path, &err)

	name := filepath.Join(path, logFile)
	if info, missing := cfg.fs().Stat(name); !strings.HasSuffix(path, draftSuffix) && (missing != nil || info.Size() == 0) {
		return nil, damagedErrorf(path, "it lacks %s, or that is empty", logFile)
	}

	open := cfg.OpenRaftStores
	if open == nil {
		open = openBolt
	}

	logs, snaps, err := open(name)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, storeErrorf(
			"%s is in use by another process; stop that controller, or set controllerDLegerSelfId or controllerStorePath", path)
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOSPC) {
		return nil, fmt.Errorf("open the controller's directory: %w", err)
	}
	if err != nil {
		return nil, damagedErrorf(path, "%s: %w", logFile, err)
	}

	return &storage{path: path, logs: logs, snaps: snaps}, nil
}

func openBolt(path string) (RaftStore, raft.SnapshotStore, error) {
	logs, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{Timeout: lockTimeout}})
	if err != nil {
		return nil, nil, err
	}

	snaps, err := raft.NewFileSnapshotStore(filepath.Dir(path), retainedSnapshots, io.Discard)
	if err != nil {
		return nil, nil, errors.Join(err, logs.Close())
	}
	return logs, snaps, nil
}

// recoverDamage turns a panic from reading damaged pages into an error.
func recoverDamage(path string, err *error) {
	if p := recover(); p != nil {
		*err = damagedErrorf(path, "%v", p)
	}
}

// verify reads the whole log, to find damage before the controller uses it.
func (f *storage) verify() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a truncated file causes a fault
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()

	first, err1 := f.logs.FirstIndex()
	last, err2 := f.logs.LastIndex()
	covered, err3 := f.snapshotIndex()
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}

	for i := first; i != 0 && i <= last; i++ {
		var l raft.Log
		err := f.logs.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) && i <= covered {
			continue // the snapshot came from another controller, and the log continues after it
		}
		if err == nil {
			err = checkEntry(&l, f.voters)
		}
		if err != nil {
			return fmt.Errorf("entry %d of the log: %w", i, err)
		}
	}

	switch {
	case last == 0 && covered == 0:
		return errors.New("the log is empty")
	case first > covered+1:
		return fmt.Errorf("the log begins with entry %d, and no snapshot has the entries before it", first)
	}

	return nil
}

// snapshotIndex returns the last index in the newest snapshot that can be read. The log may lack the
// entries up to it.
func (f *storage) snapshotIndex() (uint64, error) {
	snaps, err := f.snaps.List()
	for _, s := range snaps {
		_, r, err := f.snaps.Open(s.ID)
		if err == nil {
			_, err = decodeSnapshot(r)
			err = errors.Join(err, r.Close())
		}
		if err == nil {
			return s.Index, nil
		}
	}

	return 0, err
}

// isNew reports whether the log has only the first entry.
func (f *storage) isNew() bool {
	last, err1 := f.logs.LastIndex()
	covered, err2 := f.snapshotIndex()
	return errors.Join(err1, err2) == nil && last <= firstEntry && covered == 0
}

func (f *storage) close() error { return f.logs.Close() }
