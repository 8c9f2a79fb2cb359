package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"

	"rmqbench/refbroker/internal/vfs"
)

// The checkpoint file tells recovery what is surely on disk. It is Java's
// StoreCheckpoint, big-endian, followed by the same in offsets, where Java has nothing.
// Java goes by store times, which are in order only as long as nobody sets a clock back
// and no other master's log takes the place of this one.
//
//	offset  bytes  field
//	     0      8  store time of the last record that is durable, ms
//	     8      8  store time of the last record whose consume queue unit is
//	    16      8  end time of the last full index file
//	    24      8  masterFlushedOffset
//	    32      8  confirmPhyOffset
//	   448      8  the first field again: with another value there a Java broker
//	   456      8  and the second         has written last, and what follows is old
//	   464      8  the commit log is durable up to this offset
//	   472      8  so are the units and index entries of its records
//	   480      4  CRC-32 of the 32 bytes before
const (
	checkpointSize = 4096
	offsetsAt      = 448 // in the sector of Java's fields, so that they are written together
	offsetsSize    = 36
)

// checkpointMargin is what Java takes off the times, in ms.
const checkpointMargin = 3000

type checkpointData struct {
	logTime, queueTime, indexTime  int64
	masterFlushed, confirmPhysical int64
	logOffset, queueOffset         int64 // log and units are durable up to these offsets; or unknownOffset
}

// unknownOffset stands for the offsets that a checkpoint written by a Java broker
// lacks.
const unknownOffset = -1

// durableOffset is the offset up to which log, units and index are durable, or
// unknownOffset.
func (t checkpointData) durableOffset() int64 { return min(t.logOffset, t.queueOffset) }

// clampOffsets takes back what the checkpoint vouches for past the end of the log, and past
// the end of what is dispatched.
func (t *checkpointData) clampOffsets(log, units int64) {
	t.logOffset, t.queueOffset = min(t.logOffset, log), min(t.queueOffset, units)
}

func (t *checkpointData) encode() []byte {
	b := make([]byte, offsetsAt+offsetsSize)
	for i, p := range t.fields() {
		binary.BigEndian.PutUint64(b[8*i:], uint64(*p))
	}
	if t.durableOffset() == unknownOffset {
		return b
	}
	ours := b[offsetsAt:]
	for i, v := range []int64{t.logTime, t.queueTime, t.logOffset, t.queueOffset} {
		binary.BigEndian.PutUint64(ours[8*i:], uint64(v))
	}
	binary.BigEndian.PutUint32(ours[32:], crc32.ChecksumIEEE(ours[:32]))
	return b
}

func (t *checkpointData) decode(b []byte) {
	for i, p := range t.fields() {
		*p = int64(binary.BigEndian.Uint64(b[8*i:]))
	}
	t.logOffset, t.queueOffset = unknownOffset, unknownOffset
	ours := b[offsetsAt:]
	if bytes.Equal(ours[:16], b[:16]) && binary.BigEndian.Uint32(ours[32:]) == crc32.ChecksumIEEE(ours[:32]) {
		t.logOffset, t.queueOffset = int64(binary.BigEndian.Uint64(ours[16:])), int64(binary.BigEndian.Uint64(ours[24:]))
	}
}

// replayStartTime is the store time from which on recovery has to replay, in ms, if no offset is known.
func (t checkpointData) replayStartTime() int64 {
	return max(0, min(t.logTime, t.queueTime)-checkpointMargin)
}

type checkpoint struct {
	file vfs.File

	mu   sync.Mutex
	data checkpointData

	writing sync.Mutex      // apart from mu: whoever acknowledges messages does not wait for the disk here
	written *checkpointData // nil: what was read may be in the page cache only, from a killed process
}

func openCheckpoint(fsys vfs.FS, path string) (*checkpoint, error) {
	file, err := fsys.Create(path)
	if err != nil {
		return nil, fmt.Errorf("open checkpoint: %w", err)
	}
	c := &checkpoint{file: file}
	if err := c.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", path, err), file.Close())
	}
	return c, nil
}

func (c *checkpoint) read() error {
	size, err := c.file.Size()
	if err != nil {
		return err
	}
	if size < checkpointSize {
		if err := c.file.Truncate(checkpointSize); err != nil {
			return err
		}
	}
	var b [offsetsAt + offsetsSize]byte
	if err := vfs.ReadFull(c.file, b[:], 0); err != nil {
		return err
	}
	c.data.decode(b[:])
	return nil
}

func (t *checkpointData) fields() [5]*int64 {
	return [5]*int64{&t.logTime, &t.queueTime, &t.indexTime, &t.masterFlushed, &t.confirmPhysical}
}

// current returns the times as they are in memory.
func (c *checkpoint) current() checkpointData {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.data
}

// update changes the times; write brings them to disk.
func (c *checkpoint) update(f func(*checkpointData)) {
	c.mu.Lock()
	f(&c.data)
	c.mu.Unlock()
}

// write makes the times durable if they changed. After a failed sync the next
// call writes and syncs again, which is right here: nothing else is lost, and
// an older checkpoint only makes recovery replay more.
func (c *checkpoint) write() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	times := c.current()
	if c.written != nil && times == *c.written {
		return nil
	}
	if _, err := c.file.WriteAt(times.encode(), 0); err != nil {
		return fmt.Errorf("write checkpoint: %w", err)
	}
	if err := c.file.Sync(); err != nil {
		return fmt.Errorf("flush checkpoint: %w", err)
	}
	c.written = &times
	return nil
}

// checkpointConfirmOffset writes into the checkpoint what is confirmed, if asked, or if not
// everything is.
func (s *Store) checkpointConfirmOffset(always bool) {
	if always || s.confirmOffset.Load() != NoLimit {
		s.checkpoint.update(func(t *checkpointData) { t.confirmPhysical = s.ConfirmOffset() })
	}
}
