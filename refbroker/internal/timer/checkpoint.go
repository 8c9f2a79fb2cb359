package timer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Checkpoint is the timer's progress, stored in config/timercheck (Java: TimerCheckpoint) as seven big-endian
// int64 in field order, in a file of 4096 bytes.
//
// Java's format has no checksum, so the file also holds a copy with a CRC-32 at copyOffset. A Java broker leaves
// that copy behind when it rewrites the fields; see decodeCheckpointFile.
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
	copyOffset         = 256 // in the same sector as the fields
	checkpointUsed     = copyOffset + checkpointSize + 4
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

// encodeCheckpointFile returns the used part of the file.
func encodeCheckpointFile(c Checkpoint) []byte {
	b := c.Append(make([]byte, 0, checkpointUsed))
	return be.AppendUint32(c.Append(b[:copyOffset]), crc32.ChecksumIEEE(b))
}

// decodeCheckpointFile decodes the used part of the file. If a single field differs from a valid copy, that field
// is damaged and the copy counts. If more fields differ, Java wrote last: its progress also changes the data
// version. Mistaking Java's progress for damage can only repeat deliveries.
func decodeCheckpointFile(b []byte) (Checkpoint, error) {
	copied := b[copyOffset:][:checkpointSize]
	changed := 0
	for at := 0; at < checkpointSize; at += 8 {
		if be.Uint64(b[at:]) != be.Uint64(copied[at:]) {
			changed++
		}
	}

	if changed == 1 && crc32.ChecksumIEEE(copied) == be.Uint32(b[copyOffset+checkpointSize:]) {
		return ParseCheckpoint(copied)
	}
	return ParseCheckpoint(b)
}

type checkpointFile struct {
	file    vfs.File
	written Checkpoint
	durable bool // written is on disk
}

// openCheckpointFile opens or creates the file, and reads its content into written. A file that ends within the
// fields counts as missing, which makes the timer reread its whole topic.
func openCheckpointFile(fsys vfs.FS, path string) (*checkpointFile, error) {
	f, err := fsys.Create(path)
	if err != nil {
		return nil, err
	}

	c := &checkpointFile{file: f}
	size, err := f.Size()
	if err == nil && 0 < size && size < checkpointSize {
		err = f.Truncate(0)
	}
	if err == nil && size < checkpointFileSize {
		err = f.Truncate(checkpointFileSize)
	}

	b := make([]byte, checkpointUsed)
	if err == nil {
		err = vfs.ReadFull(f, b, 0)
	}
	if err == nil {
		c.written, err = decodeCheckpointFile(b)
		c.durable = bytes.Equal(b, encodeCheckpointFile(c.written))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", path, err), f.Close())
	}

	return c, nil
}

// write replaces the checkpoint and, if sync is set, makes it durable.
func (f *checkpointFile) write(c Checkpoint, sync bool) error {
	if c != f.written || (sync && !f.durable) { // a failed sync has dropped the last write
		f.durable = false
		if _, err := f.file.WriteAt(encodeCheckpointFile(c), 0); err != nil {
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
