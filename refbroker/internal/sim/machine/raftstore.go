package machine

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/vfs"
)

// raftStore stands in for bbolt, which cannot run on a vfs.FS. It keeps bbolt's promises: a change is atomic, is
// durable when it returns, and fails if the disk does. Unlike bbolt, it detects every flipped bit.
//
// Its file is the list of all changes followed by a checksum, and each change replaces the whole file. That is cheap
// because a simulated controller makes few changes, far too few for a snapshot.
type raftStore struct {
	*raft.InmemStore // the state after the changes
	fs               vfs.FS
	path             string

	mu      sync.Mutex
	changes []byte // lines of JSON
}

// raftChange is one call that modifies a raftStore.
type raftChange struct {
	Logs   []*raft.Log `json:",omitempty"`
	Delete *[2]uint64  `json:",omitempty"`
	Key    []byte      `json:",omitempty"`
	Value  []byte      `json:",omitempty"`
	Number *uint64     `json:",omitempty"`
}

func raftStoresOn(fsys vfs.FS) controller.OpenRaftStores {
	return func(path string) (controller.RaftStore, raft.SnapshotStore, error) {
		s := &raftStore{InmemStore: raft.NewInmemStore(), fs: fsys, path: path}
		return s, raft.NewInmemSnapshotStore(), vfs.IgnoreNotExist(s.load())
	}
}

func withChecksum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)) }

func (s *raftStore) load() error {
	file, err := vfs.ReadFile(s.fs, s.path)
	if err != nil {
		return err
	}

	s.changes = bytes.Clone(file[:max(len(file)-crc32.Size, 0)])
	if !bytes.Equal(file, withChecksum(s.changes)) {
		return errors.New("wrong checksum")
	}

	for line := range bytes.Lines(s.changes) {
		var c raftChange
		if err := json.Unmarshal(line, &c); err != nil {
			return err
		}
		if err := s.apply(c); err != nil {
			return err
		}
	}

	return nil
}

func (s *raftStore) apply(c raftChange) error {
	switch {
	case c.Delete != nil:
		return s.InmemStore.DeleteRange(c.Delete[0], c.Delete[1])
	case c.Number != nil:
		return s.InmemStore.SetUint64(c.Key, *c.Number)
	case c.Key != nil:
		return s.InmemStore.Set(c.Key, c.Value)
	}

	return s.InmemStore.StoreLogs(c.Logs)
}

func (s *raftStore) commit(c raftChange) error {
	line, err := json.Marshal(c)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	changes := append(append(s.changes, line...), '\n')
	if err := vfs.WriteFile(s.fs, s.path, withChecksum(changes), true); err != nil {
		return err
	}
	if err := s.fs.SyncDir(filepath.Dir(s.path)); err != nil {
		return err
	}

	s.changes = changes
	return s.apply(c)
}

func (s *raftStore) StoreLog(l *raft.Log) error       { return s.StoreLogs([]*raft.Log{l}) }
func (s *raftStore) StoreLogs(logs []*raft.Log) error { return s.commit(raftChange{Logs: logs}) }
func (s *raftStore) Set(key, value []byte) error      { return s.commit(raftChange{Key: key, Value: value}) }
func (s *raftStore) Close() error                     { return nil }

func (s *raftStore) SetUint64(key []byte, n uint64) error {
	return s.commit(raftChange{Key: key, Number: &n})
}

func (s *raftStore) DeleteRange(first, last uint64) error {
	return s.commit(raftChange{Delete: &[2]uint64{first, last}})
}
