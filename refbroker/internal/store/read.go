package store

import (
	"encoding/binary"
	"strings"
	"time"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// maxGetBytes caps the result of one Get, whatever the caller allows.
const maxGetBytes = 128 << 20

// Get reads messages of a queue, starting at an offset (Java: getMessage). It releases res and refills it; the
// segments stay valid until the next Release.
func (s *Store) Get(q GetQuery, res *GetResult) {
	res.Release()
	*res = GetResult{Segments: res.Segments, Offsets: res.Offsets, files: res.files, units: res.units, ext: res.ext}
	res.Status = NoMessageInQueue
	cq := s.findForRead(q.Topic, q.Queue)
	if cq == nil || s.getCompacted(&q, cq, res) {
		return
	}

	res.Min, res.Max = cq.min.Load(), cq.max.Load()
	res.Next = q.Offset
	switch {
	case res.Max == 0:
		res.Next = 0
	case q.Offset < res.Min:
		res.Status = OffsetTooSmall
		res.Next = res.Min
	case q.Offset == res.Max:
		res.Status = OffsetOverflowOne
	case q.Offset > res.Max:
		res.Status = OffsetOverflowBadly
		res.Next = res.Max
	default:
		res.Status = NoMatchedMessage
		// Read the queue's end before the log's, so that no unit points past g.end.
		g := getter{s: s, cfg: s.settings(), query: &q, res: res, cq: cq, units: cq.end.Load()}
		g.end = s.ConfirmOffset()
		g.run()
	}
}

// getter is one Get in progress.
type getter struct {
	s        *Store
	cfg      *Config
	query    *GetQuery
	res      *GetResult
	units    int64 // end of the queue, read before end
	end      int64 // the confirm offset
	stop     int64 // no message from this queue offset on is examined
	skipTo   int64 // records before this offset are in an expired segment
	lastPhys int64
	cq       *queue
	segment  *segment // of the last record that was read, or nil; run releases it

	rejected bool // the filter has rejected a record since the last warmRecords
	warmSum  byte // keeps the compiler from dropping the reads of warmRecords

	segmentStart, segmentEnd int64 // physical range of the last of res.Segments
	touchedFrom, touchedTo   int64 // physical range known to be readable
	loadedTo                 int64 // records that end before this offset need no prefetch; 0 before the first record
}

// When a filter may drop units, a Get first reads chunkUnits of them, and then up to maxChunkUnits at once.
const (
	chunkUnits    = 128
	maxChunkUnits = 1024
)

// run scans units of one consume queue file until a limit is reached.
func (g *getter) run() {
	from, err := g.cq.locate(g.query.Offset)
	if err != nil {
		g.handleUnreadableQueue(from, err)
		return
	}

	fileEnd := (from/g.cq.unitsPerFile() + 1) * g.cq.unitsPerFile()
	g.stop = min(g.res.Max, g.query.Offset+g.maxScanned())
	g.readUnits(from, min(g.units, from+g.maxScanned(), fileEnd))
	if g.segment != nil {
		g.segment.release()
	}

	g.res.SuggestSlave = g.end-g.lastPhys > g.s.inMemoryBytes
}

// maxScanned returns the maximum number of messages that a Get examines.
func (g *getter) maxScanned() int64 {
	bytes := int64(g.cfg.MaxFilterMessageSize)
	return max((bytes+g.cq.unitSize-1)/g.cq.unitSize, int64(g.query.MaxMessages))
}

// readUnits visits the units from n up to stop.
func (g *getter) readUnits(n, stop int64) {
	size, kind := g.cq.unitSize, g.cq.kind
	var u unit
	for chunk := int64(chunkUnits); n < stop; chunk = maxChunkUnits {
		want := min(stop-n, int64(max(g.query.MaxMessages, 1)))
		if g.query.Filter != nil {
			want = min(stop-n, chunk)
		}
		if need := int(want * size); cap(g.res.units) < need {
			g.res.units = make([]byte, need)
		}

		buf := g.res.units[:want*size]
		k, err := g.cq.read(buf, n)
		if err != nil || k == 0 {
			g.handleUnreadableQueue(n, err)
			return
		}

		for i := range int64(k) {
			if g.rejected && i%warmUnits == 0 {
				g.warmRecords(buf[i*size : min(i+warmUnits, int64(k))*size])
			}
			kind.decode(buf[i*size:], n+i, &u)
			if !g.visitUnit(&u, n+i) {
				g.stopAt(n + i)
				return
			}
		}

		n += int64(k)
	}

	g.stopAt(n)
}

// warmUnits is how many records warmRecords handles at once.
const warmUnits = 16

// warmRecords brings the headers and properties of some units' records into the CPU's cache. A filter that reads many records
// mostly waits for memory, and loading several records together lets these waits overlap.
func (g *getter) warmRecords(units []byte) {
	const line = 64 // of the CPU's cache
	f := g.segment
	g.rejected = false

	_ = vfs.Guard(func() error { // touchRecord reports unreadable pages
		for ; len(units) > 0; units = units[g.cq.unitSize:] {
			var u unit
			g.cq.kind.decode(units, 0, &u)
			if u.size > 3*line && u.phys >= f.base && u.phys <= min(g.loadedTo, f.end())-int64(u.size) {
				b := f.data[u.phys-f.base:][:u.size]
				last := len(b) - 1
				g.warmSum += b[0] + b[line] + b[2*line] + b[last-3*line] + b[last-2*line] + b[last-line] + b[last]
			}
		}

		return nil
	})
}

// stopAt records where the next Get is likely to start, as a hint for locate.
func (g *getter) stopAt(n int64) {
	if g.cq.kind.batch {
		g.cq.readHint.Store(n)
	}
}

func (g *getter) handleUnreadableQueue(n int64, err error) {
	if g.res.Messages > 0 {
		return
	}

	cq := g.cq
	g.s.logger.Warn("consume queue not readable", "topic", cq.topic, "queue", cq.id, "offset", g.res.Next, "err", err)
	g.res.Status = OffsetFoundNull
	if err != nil {
		g.s.damage.reportUnit(cq, n)
		return // the consumer retries the same offset
	}
	if cq.kind.batch {
		g.res.Next = 0 // as in Java
		return
	}

	g.res.Next = (n/cq.unitsPerFile() + 1) * cq.unitsPerFile()
}

// matchUnit applies the filter to a unit. A unit whose extension is missing matches, which leaves the decision
// to the record filter or the consumer.
func (g *getter) matchUnit(u *unit) bool {
	f := g.query.Filter
	if f == nil {
		return true
	}
	if !isExtAddress(u.tags) {
		return f.MatchUnit(u.tags, nil)
	}
	if g.cq.ext == nil {
		return true
	}

	found, err := g.cq.ext.get(u.tags, &g.res.extUnit, &g.res.ext)
	if err != nil || !found {
		return true
	}
	return f.MatchUnit(g.res.extUnit.Tags, &g.res.extUnit)
}

// visitUnit processes unit number n. It returns false to end the Get before that unit.
func (g *getter) visitUnit(u *unit, n int64) bool {
	res := g.res
	if u.base >= g.stop || g.isBatchFull(u) {
		return false
	}
	if u.valid() && u.end() > g.end && u.end() <= g.s.log.writeOffset.Load() { // dispatched, but not confirmed
		return g.stall()
	}

	if g.skipsUnit(u) {
		res.Next = u.nextOffset()
		g.lastPhys = u.phys
		return true
	}

	seg := g.findSegment(u.phys)
	if seg == nil && g.cq.hasExpired(u, n) {
		res.Next = u.nextOffset()
		g.lastPhys = u.phys
		g.handleExpired(u)
		return true
	}

	var record []byte
	if seg != nil && g.touchRecord(seg, u) == nil { // Repair reports the cause of a read error
		record = g.cq.checkedRecord(seg, u, n, g.end)
	}
	if record == nil {
		g.s.damage.reportUnit(g.cq, n)
		return g.stall()
	}

	res.Next = u.nextOffset()
	g.lastPhys = u.phys

	if g.query.Filter == nil || g.query.Filter.MatchRecord(record) {
		g.addRecord(seg, u)
	} else {
		g.rejected = true
	}

	return true
}

// skipsUnit reports whether the Get passes over a unit without reading its record.
func (g *getter) skipsUnit(u *unit) bool {
	if g.cq.isLost(u) {
		return true
	}
	return u.valid() && (u.phys < g.skipTo || !g.matchUnit(u))
}

// stall ends the Get before a message that cannot be read yet, so that the consumer requests that message again. It returns
// false.
func (g *getter) stall() bool {
	if g.res.Next == g.query.Offset && g.res.Messages == 0 {
		g.res.Status = OffsetFoundNull
	}
	return false
}

// findSegment returns the segment that contains a physical offset, or nil. The getter holds the reference.
func (g *getter) findSegment(phys int64) *segment {
	if seg := g.segment; seg != nil && phys >= seg.base && phys < seg.end() {
		return seg
	}

	seg := g.s.log.findSegment(phys)
	if seg != nil {
		if g.segment != nil {
			g.segment.release()
		}
		g.segment = seg
	}

	return seg
}

// handleExpired skips a unit whose record has expired.
func (g *getter) handleExpired(u *unit) {
	if g.res.Messages == 0 {
		g.res.Status = MessageWasRemoving
	}
	g.skipTo = (u.phys/g.s.log.fileSize + 1) * g.s.log.fileSize
}

// addRecord adds a record to the result, extending the last segment if the record is adjacent to it.
func (g *getter) addRecord(seg *segment, u *unit) {
	res := g.res
	res.Status = Found
	res.Messages += int(u.count)
	res.Bytes += int(u.size)
	res.Offsets = append(res.Offsets, u.base)
	g.skipTo = 0

	from, n := u.phys, len(res.files)
	switch {
	case n == 0 || res.files[n-1] != seg:
		seg.acquire() // succeeds, because the getter has a reference
		res.files = append(res.files, seg)
		res.Segments = append(res.Segments, nil)
	case g.segmentEnd == u.phys:
		from = g.segmentStart
	default:
		res.Segments = append(res.Segments, nil)
	}

	g.segmentStart, g.segmentEnd = from, u.end()
	res.Segments[len(res.Segments)-1] = seg.data[from-seg.base : u.end()-seg.base : u.end()-seg.base]
}

// InMemory reports whether a physical offset is within accessMessageInMemoryMaxRatio of the end of the log, and
// so assumed to be cached.
func (s *Store) InMemory(phys int64) bool { return s.log.writeOffset.Load()-phys <= s.inMemoryBytes }

// isBatchFull is Java's isTheBatchFull. The first message is always returned.
func (g *getter) isBatchFull(u *unit) bool {
	res := g.res
	if res.Messages == 0 {
		return false
	}

	cfg := g.cfg
	allowed := int64(maxGetBytes)
	if g.query.MaxBytes > 0 {
		allowed = min(allowed, int64(max(g.query.MaxBytes, 100)))
	}

	bytes := cfg.MaxTransferBytesOnMessageInDisk
	count := cfg.MaxTransferCountOnMessageInDisk
	if g.end-u.phys <= g.s.inMemoryBytes {
		bytes = cfg.MaxTransferBytesOnMessageInMemory
		count = cfg.MaxTransferCountOnMessageInMemory
	}

	exceedsCount := res.Messages+int(u.count) > g.query.MaxMessages || res.Messages >= count
	exceedsBytes := int64(res.Bytes)+int64(u.size) > min(allowed, bytes)
	return exceedsCount || exceedsBytes
}

// checkedRecord returns the record in seg that unit number n points to. It returns nil unless the record ends at or before end,
// is intact, and belongs at that position of the queue. The check is needed because units have no checksum of their own.
func (q *queue) checkedRecord(seg *segment, u *unit, n, end int64) []byte {
	if !u.valid() || u.end() > min(end, seg.end()) {
		return nil
	}

	b := seg.slice(u.phys, end)
	if q.log.verifyRecord(b, u.phys) != int64(u.size) {
		return nil
	}

	b = b[:u.size:u.size]
	m, ok := protocol.PeekPlacement(b)
	switch {
	case !ok || !isQueuedKind(m.SysFlag):
		return nil
	case q.isLight(): // its records name the queues that they were sent to
		return b
	case m.Topic != q.topic || m.QueueID != q.id:
		return nil
	case m.QueueOffset != u.base && !q.isBetweenNeighbors(u, n):
		return nil
	}

	return b
}

// isBetweenNeighbors reports whether the record of unit n lies between the records of the previous and the next unit. This
// distinguishes a unit whose record has an unexpected queue offset (see checkMisplaced) from a damaged unit.
func (q *queue) isBetweenNeighbors(u *unit, n int64) bool {
	before, errBefore := q.unit(n - 1)
	after, errAfter := q.unit(n + 1)

	followsPrevious := errBefore != nil || before.endOrZero() <= u.phys
	precedesNext := errAfter != nil || !after.valid() || after.phys >= u.end()
	return followsPrevious && precedesNext
}

// isLight reports whether q is a light message queue, whose records belong to other topics.
func (q *queue) isLight() bool { return strings.HasPrefix(q.topic, protocol.PrefixLMQ) }

// isQueued reports whether a record belongs in a consume queue, unlike prepared and rolled-back transactions.
func isQueued(m *protocol.Message) bool { return isQueuedKind(m.SysFlag) }

func isQueuedKind(sysFlag int32) bool {
	kind := sysFlag & protocol.SysFlagTransaction
	return kind == 0 || kind == protocol.SysFlagCommit
}

func physicalOffset(b []byte) int64 {
	return int64(binary.BigEndian.Uint64(b[protocol.OffPhysicalOffset:]))
}

// recordAt returns the record at the start of b, or nil if there is none or its own physical offset is not
// phys.
func recordAt(b []byte, phys int64) []byte {
	size, err := protocol.RecordSize(b)
	if err != nil || physicalOffset(b) != phys {
		return nil
	}

	var m protocol.Message
	if _, err := protocol.DecodeMessage(b, &m); err != nil {
		return nil
	}
	return b[:size]
}

// isRecord reports whether b is a record with the unit's physical offset and size.
func isRecord(b []byte, u *unit) bool {
	size, err := protocol.RecordSize(b)
	if err != nil || size != int(u.size) || physicalOffset(b) != u.phys {
		return false
	}
	magic := binary.BigEndian.Uint32(b[protocol.OffMagic:])
	return magic == protocol.MagicV1 || magic == protocol.MagicV2
}

// startsRecord reports whether b, at physical offset at, starts with a record or an end-of-file marker.
func startsRecord(b []byte, at int64) bool {
	return isEndOfFile(b) || recordAt(b, at) != nil
}

// residentTail is how much of the end of the log is assumed to be cached.
const residentTail = 64 << 20

// prefetch loads a possibly uncached range before it is touched. Page faults would load the range too, but a page fault blocks
// the thread instead of only the goroutine, and stalls the whole process at the next garbage collection.
func (s *Store) prefetch(seg *segment, from, to int64) {
	if from >= s.endAtOpen && s.log.writeOffset.Load()-from <= residentTail {
		return
	}
	to = min(to, seg.end())
	if from < to {
		seg.mapping.Load(from-seg.base, to-from)
	}
}

// readAhead is how much is touched at once during sequential reads.
const readAhead = 64 << 10

// touchRecord verifies that a unit's record is readable (see segment.touch), unless an earlier record has covered the same pages.
func (g *getter) touchRecord(seg *segment, u *unit) error {
	if u.phys >= g.touchedFrom && u.end() <= g.touchedTo {
		return nil
	}

	to := min(u.end(), g.end, seg.end())
	if to > g.loadedTo {
		g.prefetchFrom(seg, u)
	}
	if err := seg.touch(u.phys, to); err != nil {
		return err
	}

	g.touchedFrom, g.touchedTo = u.phys, min(to+(seg.base-to)&(pageSize-1), seg.end())
	return nil
}

// prefetchFrom prefetches a unit's record and some of what follows. A system call for each record would double the cost of a Get.
// So if the first record of a Get is hot and in the page cache, the newer records are assumed to be cached too.
func (g *getter) prefetchFrom(seg *segment, u *unit) {
	age := g.end - u.phys
	isFirstAndHot := g.loadedTo == 0 && u.phys >= g.s.endAtOpen && age <= g.s.hotBytes
	if isFirstAndHot && (age <= residentTail || isResident(seg, u.phys)) {
		g.loadedTo = g.end
		return
	}
	g.loadedTo = min(max(u.end(), u.phys+readAhead/4), g.end)
	g.s.prefetch(seg, u.phys, g.loadedTo)
}

// isResident reports whether a byte of a segment is known to be in the page cache.
func isResident(seg *segment, phys int64) bool {
	cached, err := seg.mapping.Resident(phys - seg.base)
	return err == nil && cached
}

// residencySample records which parts of a segment were in the page cache at one time.
type residencySample struct {
	at      time.Time
	step    int64 // bytes between sampled pages
	evicted []bool
}

// IsCold reports whether reading a physical offset probably hits the disk: the offset is farther from the end than
// accessMessageInMemoryHotRatio allows and, with coldDataScanEnable, was not in the page cache at the last sample. A fresh sample
// would be useless, because read-ahead makes the next messages of a sequential reader always look cached.
func (s *Store) IsCold(phys int64) bool {
	cfg := s.settings()
	if s.log.writeOffset.Load()-phys <= s.hotBytes {
		return false
	}
	if !cfg.ColdDataScanEnable {
		return true
	}

	seg := s.log.findSegment(phys)
	if seg == nil {
		return false
	}
	defer seg.release()

	t := seg.residency.Load()
	if t == nil || time.Since(t.at) >= ms(cfg.TimerColdDataCheckIntervalMs) {
		t = s.sampleResidency(seg, int64(max(cfg.SampleSteps, 1))*4096)
		seg.residency.Store(t)
	}
	return t.evicted[(phys-seg.base)/t.step]
}

// sampleResidency queries the page cache, which takes tens of milliseconds for 1 GiB.
func (s *Store) sampleResidency(seg *segment, step int64) *residencySample {
	t := &residencySample{at: time.Now(), step: step, evicted: make([]bool, (seg.size+step-1)/step)}
	for i := range t.evicted {
		in, err := seg.mapping.Resident(int64(i) * step)
		if err != nil {
			s.logger.Warn("cannot query the page cache: assuming that the rest of the file is cached", "file", seg.path, "err", err)
			break
		}
		t.evicted[i] = !in
	}

	return t
}
