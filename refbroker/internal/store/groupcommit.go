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
	file         *segment
	at           int64 // physical offset of the first record
	next         int64 // physical offset after the batch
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
func (g *writeBatch) revert(err error) {
	for _, t := range g.reservations {
		t.queue.next -= t.count
	}
	g.err = err
	g.done.Store(true)
}

// stage assigns e the next offsets of the log and of q, copies it into a batch and fills in res. If plain is
// false (prepared and rolled-back transaction messages), the records get queue offset 0 and use up none.
func (l *commitLog) stage(e encodedRecords, q *queue, plain bool, res *PutResult) error {
	began := l.clock()
	now := began
	if !l.mu.TryLock() {
		l.mu.Lock()
		now = l.clock()
	}
	defer l.mu.Unlock()

	n := int64(len(e.bytes))
	f, err := l.waitForRoom(q, n+e.props.maxAdded())
	if err == nil && e.props != nil && e.props.anyDeleted() {
		err = errQueueGone
	}
	if err != nil {
		l.counts.failed++
		return err
	}

	count := 1 + len(e.starts)
	if e.props != nil {
		e.bytes = e.props.fill(e.bytes, q, plain)
		count = e.props.count
		n = int64(len(e.bytes))
	}

	l.storeTime = l.nextStoreTime(now)
	*res = PutResult{PhysicalOffset: l.stagedOffset, StoreTimestamp: l.storeTime, Size: int32(n), Count: count}

	g := l.batchFor(f, n, began)
	if plain {
		res.QueueOffset = q.next
		q.next += int64(res.Count)
		g.reservations = append(g.reservations, offsetReservation{q, int64(res.Count)})
	}

	if e.props != nil {
		e.props.reserveOffsets(g)
		q = nil // light queues may get the record too
	}

	res.MustDispatch = l.onStage(q, l.stagedOffset+n, e.inline)
	l.appendToBatch(g, e, plain, res)
	return nil
}

func (l *commitLog) appendToBatch(g *writeBatch, e encodedRecords, plain bool, res *PutResult) {
	at := len(g.buf)

	if g.direct {
		g.buf = e.bytes
	} else {
		g.buf = append(g.buf, e.bytes...)
	}

	e.bytes = g.buf[at:]
	g.hasPropCRC = g.hasPropCRC || e.hasPropCRC
	patchOffsets(e, plain, res)
	l.stagedOffset += int64(len(e.bytes))
	res.End = l.stagedOffset
	g.next = l.stagedOffset
	g.storeTime = l.storeTime
	g.appends++
	g.messages += int64(res.Count)
	if l.pool != nil {
		l.pool.countAppend(l, g.began, res)
		return
	}

	res.batch = g
	g.refs.Add(1)

	for g.direct && !g.done.Load() {
		l.writeOrWait()
	}
}

// patchOffsets writes the assigned offsets and store time into the records.
func patchOffsets(e encodedRecords, plain bool, res *PutResult) {
	protocol.PatchMessage(e.bytes, res.QueueOffset, res.PhysicalOffset, res.StoreTimestamp)
	if e.starts == nil {
		return
	}

	res.Offsets = append(make([]int64, 0, res.Count), res.PhysicalOffset)
	next := res.QueueOffset
	for _, start := range e.starts {
		if plain {
			next++
		}
		res.Offsets = append(res.Offsets, res.PhysicalOffset+int64(start))
		protocol.PatchMessage(e.bytes[start:], next, res.PhysicalOffset+int64(start), res.StoreTimestamp)
	}
}

func (l *commitLog) fitsLastBatch(n int64) bool {
	if len(l.pending) == 0 || n >= directBytes {
		return false
	}
	g := l.pending[len(l.pending)-1]
	return !g.closed && len(g.buf)+int(n) <= maxBatchBytes
}

// batchFor returns the batch for the next n bytes: the last batch if the bytes fit, or else a new batch.
func (l *commitLog) batchFor(f *segment, n int64, began time.Time) *writeBatch {
	if l.fitsLastBatch(n) {
		return l.pending[len(l.pending)-1]
	}

	var g *writeBatch
	if n := len(l.free); n > 0 {
		g = l.free[n-1]
		l.free = l.free[:n-1]
	} else {
		g = &writeBatch{}
	}

	g.file = f
	g.at = l.stagedOffset
	g.buf = g.storage[:0]
	g.began = began
	g.direct = n >= directBytes && l.pool == nil
	g.closed = g.direct
	l.pending = append(l.pending, g)
	return g
}

// waitForRoom returns the segment for the next n bytes of q's records. It rolls the log and waits for a free
// batch as needed. The caller holds mu, which may be released in between.
func (l *commitLog) waitForRoom(q *queue, n int64) (*segment, error) {
	for {
		files := *l.files.Load()
		switch {
		case l.closed:
			return nil, ErrClosed
		case l.mode.Load() != modeMaster:
			return nil, ErrSlave
		case q.deleted:
			return nil, errQueueGone
		case l.drains > 0:
			l.writeDone.Wait()
		case l.pool != nil && l.pool.err != nil:
			return nil, l.pool.err
		case len(files) == 0 || l.stagedOffset+n+blankSize > files[len(files)-1].end():
			if err := l.roll(); err != nil {
				return nil, err
			}
		case l.needsWrite(n):
			l.writeOrWait()
		default:
			return files[len(files)-1], nil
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

	files := *l.files.Load()
	if len(files) == 0 || l.stagedOffset == files[len(files)-1].end() {
		next, err := l.nextFile(l.stagedOffset)
		if err == nil {
			l.addSegment(next)
		}
		return err
	}

	last := files[len(files)-1]
	next, err := l.nextFile(last.end())
	if err != nil {
		return err
	}

	g := l.batchFor(last, blankSize, time.Now())
	g.buf = binary.BigEndian.AppendUint32(g.buf, uint32(last.end()-l.stagedOffset))
	g.buf = binary.BigEndian.AppendUint32(g.buf, protocol.MagicBlank)
	g.closed = true
	g.next = next.base
	l.addSegment(next)
	l.stagedOffset = next.base
	return nil
}

// unroll removes the segments that a failed batch added.
func (l *commitLog) unroll() {
	for {
		files := *l.files.Load()
		if len(files) == 0 || files[len(files)-1].base <= l.stagedOffset {
			return
		}
		kept := files[: len(files)-1 : len(files)-1]
		l.files.Store(&kept)
		l.returnSpare(files[len(files)-1])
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
			break
		}
	}

	l.drains--
	l.writeDone.Broadcast()
	if l.pool != nil {
		return l.pool.err
	}

	return nil
}

// writeFirstBatch makes the caller the leader. It releases mu during the write.
func (l *commitLog) writeFirstBatch() {
	g := l.pending[0]
	g.closed = true
	l.writing = true
	g.refs.Add(1)
	if l.pool == nil {
		l.writeStartedAt.Store(nowMillis())
	}
	l.mu.Unlock()

	if g.hasPropCRC {
		sealPropCRCs(g.buf)
	}

	err := l.write(g.file, g.buf, g.at)
	if err == nil {
		l.writeOffset.Store(g.next)
		if g.messages > 0 {
			l.writeTime.Store(g.storeTime)
		}
		l.onWrite()
	}

	l.writeStartedAt.Store(0)
	if err == nil {
		l.preallocate(g.file, g.next)
	}

	l.mu.Lock()
	l.writing = false
	l.finishWrite(g, err)
	l.writeDone.Broadcast()
	l.releaseBatch(g)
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
func (l *commitLog) finishWrite(g *writeBatch, err error) {
	if l.pool != nil {
		l.pool.err = err
		if err != nil {
			return // the write is retried
		}
	}

	if err != nil {
		for _, g := range l.pending {
			l.counts.failed += g.appends
			g.revert(err)
		}

		clear(l.pending)
		l.pending = l.pending[:0]
		l.stagedOffset = l.writeOffset.Load()
		l.unroll()
		return
	}

	if l.pool == nil {
		l.counts.add(g.appends, g.messages, int64(len(g.buf)), g.began)
	}

	g.done.Store(true)
	l.pending = slices.Delete(l.pending, 0, 1)
}

// awaitBatch waits until g is written, writing it if nobody else does, and returns the write's error. It is
// called once for each append.
func (l *commitLog) awaitBatch(g *writeBatch) error {
	if !g.done.Load() {
		l.mu.Lock()
		for !g.done.Load() {
			l.writeOrWait()
		}
		l.mu.Unlock()
	}

	err := g.err

	if g.refs.Add(-1) == 0 {
		l.mu.Lock()
		l.recycleBatch(g)
		l.mu.Unlock()
	}

	return err
}

// releaseBatch drops the leader's reference. The caller holds mu.
func (l *commitLog) releaseBatch(g *writeBatch) {
	if g.refs.Add(-1) == 0 && g.done.Load() {
		l.recycleBatch(g)
	}
}

// recycleBatch puts an unreferenced batch on the free list.
func (l *commitLog) recycleBatch(g *writeBatch) {
	if len(l.free) >= l.maxFree {
		return
	}
	if !g.direct && cap(g.buf) <= 2*maxBatchBytes {
		g.storage = g.buf[:0]
	}

	clear(g.reservations)
	*g = writeBatch{storage: g.storage, reservations: g.reservations[:0]}
	l.free = append(l.free, g)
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
