package store

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/protocol"
)

// Write batching. An appender holds commitLog.mu only to copy its records into the last batch, where they get
// their offsets and store time. It then needs that batch written: either it has been, or the appender waits for
// the running write, or it becomes the leader and writes the batch with everything that others have added.
// There is no writer goroutine and no batching delay. A connection stages all requests of one read before it
// waits, so they share a write too.
//
// While mu is held, the batches in pending cover exactly the bytes from writeOffset to stagedOffset, in order.
// Only the leader, which has set writing, writes to the log and advances writeOffset, and it always writes the
// first batch.
//
// If a write fails, all staged records fail, because their offsets depend on it. Their queue offsets are
// released, and the next record takes the position of the first failed one.
//
// With transientStorePoolEnable appenders do not wait for the write; see transientPool.

const (
	maxBatchBytes  = 512 << 10
	directBytes    = 64 << 10 // records of this size get their own batch and are not copied
	maxFreeBatches = 4
)

// maxPending allows one batch that is being written and one that is being filled.
const maxPending = 2

// writeBatch is a run of records in one segment that is written with one pwrite.
type writeBatch struct {
	segment      *segment
	start        int64 // physical offset of the first record
	end          int64 // physical offset after the batch
	buf          []byte
	reservations []offsetReservation
	closed       bool // accepts no more records
	direct       bool // buf belongs to the appender
	hasPropCRC   bool

	appends, messages int64
	storeTime         int64     // of the last record
	began             time.Time // of the first append

	err     error // result of the write; valid once done is set
	done    atomic.Bool
	refs    atomic.Int64
	storage []byte // reusable memory for buf
}

// offsetReservation is a run of queue offsets assigned to records of a batch.
type offsetReservation struct {
	queue *queue
	count int64
}

// revert fails an unwritten batch and releases its queue offsets.
func (batch *writeBatch) revert(err error) {
	for _, reserved := range batch.reservations {
		reserved.queue.next -= reserved.count
	}

	// Appenders read err without the lock once they see done.
	batch.err = err
	batch.done.Store(true)
}

// stage assigns records the next offsets of the log and of q, copies them into a batch and fills in res. If queued is
// false (prepared and rolled-back transaction messages), the records get queue offset 0 and use up none.
func (l *commitLog) stage(records encodedRecords, q *queue, queued bool, res *PutResult) error {
	// The clock is read before the lock is taken, and again only if the appender had to wait, to keep the lock short.
	began := l.clock()
	now := began
	if !l.mu.TryLock() {
		l.mu.Lock()
		now = l.clock()
	}
	defer l.mu.Unlock()

	// waitForRoom may release mu, so no offset is assigned before it returns, and the light queues are checked after it.
	size := int64(len(records.bytes))
	seg, err := l.waitForRoom(q, size+records.props.maxAdded())
	if err == nil && records.props != nil && records.props.anyDeleted() {
		err = errQueueGone
	}
	if err != nil {
		l.counts.failed++
		return err
	}

	count := 1 + len(records.starts)
	if records.props != nil {
		records.bytes = records.props.fill(records.bytes, q, queued)
		count = records.props.count
		size = int64(len(records.bytes))
	}

	l.storeTime = l.nextStoreTime(now)
	*res = PutResult{PhysicalOffset: l.stagedOffset, StoreTimestamp: l.storeTime, Size: int32(size), Count: count}

	// The batch remembers the queue offsets that its records use, so that a failed write can release them.
	batch := l.batchFor(seg, size, began)
	if queued {
		res.QueueOffset = q.next
		q.next += int64(res.Count)
		batch.reservations = append(batch.reservations, offsetReservation{q, int64(res.Count)})
	}

	if records.props != nil {
		records.props.reserveOffsets(batch)
		q = nil // light queues may get the record too
	}

	// The dispatcher must know whether the records are due before they are written, because the write is what wakes it.
	res.MustDispatch = l.onStage(q, l.stagedOffset+size, records.inline)
	l.appendToBatch(batch, records, queued, res)
	return nil
}

// appendToBatch adds records to a batch, with the offsets in res. The caller holds mu, which is released in between if the
// batch is direct.
func (l *commitLog) appendToBatch(batch *writeBatch, records encodedRecords, queued bool, res *PutResult) {
	at := len(batch.buf)
	if batch.direct {
		batch.buf = records.bytes
	} else {
		batch.buf = append(batch.buf, records.bytes...)
	}

	// The offsets go into the batch's copy, since that is what will be written.
	records.bytes = batch.buf[at:]
	patchOffsets(records, queued, res)

	l.stagedOffset += int64(len(records.bytes))
	res.End = l.stagedOffset

	batch.hasPropCRC = batch.hasPropCRC || records.hasPropCRC
	batch.end = l.stagedOffset
	batch.storeTime = l.storeTime
	batch.appends++
	batch.messages += int64(res.Count)

	// With the transient store pool, the appender does not wait for the write, and so takes no reference.
	if l.pool != nil {
		l.pool.countAppend(l, batch.began, res)
		return
	}

	res.batch = batch
	batch.refs.Add(1)

	// A direct batch borrows the appender's buffer, which goes back to its pool when BeginAppend returns.
	for batch.direct && !batch.done.Load() {
		l.writeOrWait()
	}
}

// patchOffsets writes the assigned offsets and store time into the records.
func patchOffsets(records encodedRecords, queued bool, res *PutResult) {
	protocol.PatchMessage(records.bytes, res.QueueOffset, res.PhysicalOffset, res.StoreTimestamp)
	if records.starts == nil {
		return
	}

	res.Offsets = append(make([]int64, 0, res.Count), res.PhysicalOffset)
	next := res.QueueOffset
	for _, start := range records.starts {
		if queued {
			next++
		}
		res.Offsets = append(res.Offsets, res.PhysicalOffset+int64(start))
		protocol.PatchMessage(records.bytes[start:], next, res.PhysicalOffset+int64(start), res.StoreTimestamp)
	}
}

// fitsLastBatch reports whether n more bytes can join the batch that is being filled.
func (l *commitLog) fitsLastBatch(n int64) bool {
	if len(l.pending) == 0 || n >= directBytes {
		return false
	}
	batch := l.pending[len(l.pending)-1]
	return !batch.closed && len(batch.buf)+int(n) <= maxBatchBytes
}

// batchFor returns the batch for the next n bytes: the last batch if the bytes fit, or else a new batch.
func (l *commitLog) batchFor(seg *segment, n int64, began time.Time) *writeBatch {
	if l.fitsLastBatch(n) {
		return l.pending[len(l.pending)-1]
	}

	var batch *writeBatch
	if last := len(l.freeBatches) - 1; last >= 0 {
		batch = l.freeBatches[last]
		l.freeBatches = l.freeBatches[:last]
	} else {
		batch = &writeBatch{}
	}

	batch.segment = seg
	batch.start = l.stagedOffset
	batch.buf = batch.storage[:0]
	batch.began = began
	batch.direct = n >= directBytes && l.pool == nil
	batch.closed = batch.direct
	l.pending = append(l.pending, batch)
	return batch
}

// waitForRoom returns the segment for the next n bytes of q's records. It rolls the log and waits for a free
// batch as needed. The caller holds mu, which may be released in between.
func (l *commitLog) waitForRoom(q *queue, n int64) (*segment, error) {
	// Anything may change while mu is released, so every condition is checked again after each step.
	for {
		segments := *l.segments.Load()
		switch {
		case l.closed:
			return nil, ErrClosed
		case l.mode.Load() != modeMaster:
			return nil, ErrSlave
		case q.deleted:
			return nil, errQueueGone
		case l.drains > 0: // new records would keep a drain from ever finishing
			l.writeDone.Wait()
		case l.pool != nil && l.pool.err != nil:
			return nil, l.pool.err
		case len(segments) == 0 || l.stagedOffset+n+blankSize > segments[len(segments)-1].end():
			if err := l.roll(); err != nil {
				return nil, err
			}
		case l.needsWrite(n):
			l.writeOrWait()
		default:
			return segments[len(segments)-1], nil
		}
	}
}

// needsWrite reports whether a batch must be written before n more bytes are staged.
func (l *commitLog) needsWrite(n int64) bool {
	if l.pool != nil {
		return l.stagedOffset+n-l.writeOffset.Load() > l.pool.maxBytes
	}
	return len(l.pending) >= maxPending && !l.fitsLastBatch(n)
}

// roll ends the last segment with a blank record and adds the next one.
func (l *commitLog) roll() error {
	if p := l.pool; p != nil && p.fastFail && l.buffersUsed() > p.size {
		return createFileError{errors.New("transientStorePoolSize buffers are in use, and fastFailIfNoBufferInStorePool is set")}
	}

	// An empty log needs no end marker, and neither does a segment that already has one, as after recovery or replication.
	segments := *l.segments.Load()
	if len(segments) == 0 || l.stagedOffset == segments[len(segments)-1].end() {
		next, err := l.nextSegment(l.stagedOffset)
		if err == nil {
			l.addSegment(next)
		}
		return err
	}

	// The next segment is created before the marker is staged, so that a failure leaves the log as it was.
	last := segments[len(segments)-1]
	next, err := l.nextSegment(last.end())
	if err != nil {
		return err
	}

	batch := l.batchFor(last, blankSize, time.Now())
	batch.buf = binary.BigEndian.AppendUint32(batch.buf, uint32(last.end()-l.stagedOffset))
	batch.buf = binary.BigEndian.AppendUint32(batch.buf, protocol.MagicBlank)
	batch.closed = true // a batch lies in one segment
	batch.end = next.base

	l.addSegment(next)
	l.stagedOffset = next.base
	return nil
}

// undoRolls removes the segments that a failed batch added.
func (l *commitLog) undoRolls() {
	for {
		segments := *l.segments.Load()
		if len(segments) == 0 || segments[len(segments)-1].base <= l.stagedOffset {
			return
		}
		kept := segments[: len(segments)-1 : len(segments)-1]
		l.segments.Store(&kept)
		l.returnSpare(segments[len(segments)-1])
	}
}

// writeOrWait waits for the running write, or writes the first batch. It temporarily releases mu.
func (l *commitLog) writeOrWait() {
	if l.writing {
		l.writeDone.Wait()
	} else if len(l.pending) > 0 {
		l.writeFirstBatch()
	}
}

// drain writes all staged records and keeps new ones out until the caller unlocks mu. It temporarily releases
// mu.
func (l *commitLog) drain() error {
	l.drains++
	for l.writing || len(l.pending) > 0 {
		l.writeOrWait()
		if l.pool != nil && l.pool.err != nil {
			break // the failed batch stays pending, so the loop might never end
		}
	}

	l.drains--
	l.writeDone.Broadcast() // wakes the appenders that waitForRoom has kept out

	if l.pool != nil {
		return l.pool.err
	}

	return nil
}

// writeFirstBatch makes the caller the leader. It releases mu during the write.
func (l *commitLog) writeFirstBatch() {
	batch := l.pending[0]
	batch.closed = true
	l.writing = true
	batch.refs.Add(1) // the last appender to return must not recycle the batch while the leader uses it
	if l.pool == nil {
		l.writeStartedAt.Store(nowMillis())
	}
	l.mu.Unlock()

	// The checksums cover the offsets, so they could not be computed earlier. Here they do not hold up other appenders.
	if batch.hasPropCRC {
		sealPropCRCs(batch.buf)
	}

	err := l.write(batch.segment, batch.buf, batch.start)
	if err == nil {
		// Readers take no lock, so this store is what publishes the records.
		l.writeOffset.Store(batch.end)
		if batch.messages > 0 { // a batch with only an end marker has no store time
			l.writeTime.Store(batch.storeTime)
		}
		l.onWrite()
	}

	l.writeStartedAt.Store(0)

	// This must happen before the next leader starts, whose records the zeros would otherwise overwrite.
	if err == nil {
		l.preallocate(batch.segment, batch.end)
	}

	l.mu.Lock()
	l.writing = false
	l.finishWrite(batch, err)
	l.writeDone.Broadcast()
	l.releaseBatch(batch)
}

// sealPropCRCs sets the checksum properties of the records in b.
func sealPropCRCs(b []byte) {
	for len(b) > blankSize {
		n := binary.BigEndian.Uint32(b)
		protocol.SealMessageCRC(b[:n])
		b = b[n:]
	}
}

// finishWrite records the result of writing the first batch.
func (l *commitLog) finishWrite(batch *writeBatch, err error) {
	switch {
	case l.pool != nil:
		// These records have been acknowledged, so they cannot fail any more. They stay pending, and the write is retried.
		l.pool.err = err
		if err != nil {
			return
		}
	case err != nil:
		l.failPending(err)
		return
	default:
		l.counts.add(batch.appends, batch.messages, int64(len(batch.buf)), batch.began)
	}

	batch.done.Store(true)
	l.pending = slices.Delete(l.pending, 0, 1)
}

// failPending fails all staged records after a failed write, and makes the next record take the place of the first of them.
func (l *commitLog) failPending(err error) {
	for _, batch := range l.pending {
		l.counts.failed += batch.appends
		batch.revert(err)
	}

	clear(l.pending)
	l.pending = l.pending[:0]
	l.stagedOffset = l.writeOffset.Load()
	l.undoRolls()
}

// awaitBatch waits until batch is written, writing it if nobody else does, and returns the write's error. It is
// called once for each append.
func (l *commitLog) awaitBatch(batch *writeBatch) error {
	if !batch.done.Load() {
		l.mu.Lock()
		for !batch.done.Load() {
			l.writeOrWait()
		}
		l.mu.Unlock()
	}

	// The error is read before the reference is dropped, after which the batch may be reused.
	err := batch.err
	if batch.refs.Add(-1) == 0 {
		l.mu.Lock()
		l.recycleBatch(batch)
		l.mu.Unlock()
	}

	return err
}

// releaseBatch drops the leader's reference. The caller holds mu.
func (l *commitLog) releaseBatch(batch *writeBatch) {
	if batch.refs.Add(-1) == 0 && batch.done.Load() {
		l.recycleBatch(batch)
	}
}

// recycleBatch puts an unreferenced batch on the free list.
func (l *commitLog) recycleBatch(batch *writeBatch) {
	if len(l.freeBatches) >= l.maxFree {
		return
	}
	if !batch.direct && cap(batch.buf) <= 2*maxBatchBytes {
		batch.storage = batch.buf[:0]
	}

	clear(batch.reservations)
	*batch = writeBatch{storage: batch.storage, reservations: batch.reservations[:0]}
	l.freeBatches = append(l.freeBatches, batch)
}

var errQueueGone = errors.New("queue was deleted or closed meanwhile")

type putCounts struct {
	messages, bytes, failed int64
	distribution            [len(putBuckets) + 1]int64
	maxMillis               int64
}

// putBuckets are the upper bounds of Stats.PutDistribution in ms, as Java prints them. The last bucket is
// unbounded.
var putBuckets = [...]int64{0, 10, 50, 100, 200, 500, 1000, 2000, 3000, 4000, 5000, 10_000}

func (c *putCounts) add(appends, messages, bytes int64, began time.Time) {
	c.messages += messages
	c.bytes += bytes
	took := time.Since(began).Milliseconds()
	c.maxMillis = max(c.maxMillis, took)

	i := 0
	for i < len(putBuckets) && took > putBuckets[i] {
		i++
	}

	c.distribution[i] += appends
}
