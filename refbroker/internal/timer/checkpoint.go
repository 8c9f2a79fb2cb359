package timer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Checkpoint is the timer's progress, stored in config/timercheck (Java: TimerCheckpoint) as seven big-endian
// int64 in field order, in a file of 4096 bytes.
type Checkpoint struct {
	LastReadTimeMs         int64 // earlier slots have been delivered
	LastTimerLogFlushPos   int64 // the timer log is durable up to here
	LastTimerQueueOffset   int64 // earlier messages of the timer topic are enqueued or delivered
	MasterTimerQueueOffset int64 // the same on the master
	DataVersion            protocol.DataVersion
}

const (
	checkpointFileSize = 4096
	checkpointSize     = 56
)

// Append appends the checkpoint's encoding, which is the same in the file and on the wire.
func (c *Checkpoint) Append(b []byte) []byte {
	b, _ = binary.Append(b, be, c) // cannot fail: all fields have a fixed size
	return b
}

// ParseCheckpoint decodes a checkpoint written by Append or by a Java broker.
func ParseCheckpoint(b []byte) (c Checkpoint, err error) {
	if len(b) < checkpointSize {
		return c, fmt.Errorf("the timer checkpoint has %d bytes, want %d", len(b), checkpointSize)
	}
	_, err = binary.Decode(b, be, &c)
	return c, err
}

type checkpointFile struct {
	file    vfs.File
	written Checkpoint
	durable bool // written is on disk
}

// openCheckpointFile opens or creates the file, and reads its content into written.
func openCheckpointFile(fsys vfs.FS, path string) (*checkpointFile, error) {
	f, err := fsys.Create(path)
	if err != nil {
		return nil, err
	}
	c := &checkpointFile{file: f, durable: true}
	size, err := f.Size()
	if err == nil && size < checkpointFileSize {
		err = f.Truncate(checkpointFileSize)
	}
	if err == nil {
		err = binary.Read(io.NewSectionReader(f, 0, checkpointSize), be, &c.written)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", path, err), f.Close())
	}
	return c, nil
}

// write replaces the checkpoint and, if sync is set, makes it durable.
func (f *checkpointFile) write(c Checkpoint, sync bool) error {
	if c != f.written || sync && !f.durable { // a failed sync has dropped the last write
		f.durable = false
		if _, err := f.file.WriteAt(c.Append(nil), 0); err != nil {
			return fmt.Errorf("write the timer's checkpoint: %w", err)
		}
		f.written = c
	}
	if f.durable || !sync {
		return nil
	}
	if err := syncFile(f.file); err != nil {
		return fmt.Errorf("flush the timer's checkpoint: %w", err)
	}
	f.durable = true
	return nil
}
