package store

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/protocol"
)

type getCounts struct{ found, miss, messages, bytes atomic.Int64 }

// maxGetBytes caps the result of one Get, whatever the caller allows.
const maxGetBytes = 128 << 20

// Get reads messages of a queue, starting at an offset (Java: getMessage). It releases res and refills it; the
// segments stay valid until the next Release.
func (s *Store) Get(q GetQuery, res *GetResult) {
	res.Release()
	*res = GetResult{Segments: res.Segments, Offsets: res.Offsets, files: res.files, units: res.units, ext: res.ext}
	res.Status = NoMessageInQueue
	defer s.countGet(res)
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
		res.Status, res.Next = OffsetTooSmall, res.Min
	case q.Offset == res.Max:
		res.Status = OffsetOverflowOne
	case q.Offset > res.Max:
		res.Status, res.Next = OffsetOverflowBadly, res.Max
	default:
		res.Status = NoMatchedMessage
		// Read the queue's end before the log's, so that no unit points past g.end.
		g := getter{s: s, query: &q, res: res, cq: cq, units: cq.end.Load()}
		g.end = s.ConfirmOffset()
		g.run()
	}
}

func (s *Store) countGet(res *GetResult) {
	if res.Status != Found {
		s.gets.miss.Add(1)
		return
	}
	s.gets.found.Add(1)
	s.gets.messages.Add(int64(res.Messages))
	s.gets.bytes.Add(int64(res.Bytes))
}

// getter is one Get in progress.
type getter struct {
	s        *Store
	query    *GetQuery
	res      *GetResult
	units    int64 // end of the queue, read before end
	end      int64 // the confirm offset
	skipTo   int64 // records before this offset are in an expired segment
	lastPhys int64
	cq       *queue

	segmentStart, segmentEnd int64 // physical range of the last of res.Segments
	touchedFrom, touchedTo   int64 // physical range known to be readable
}

// chunkUnits is how many units are read at once when a filter may drop some.
const chunkUnits = 128

// run scans units of one consume queue file until a limit is reached.
func (g *getter) run() {
	from, err := g.cq.locate(g.query.Offset)
	if err != nil {
		g.handleUnreadableQueue(from, err)
		return
	}
	fileEnd := (from/g.cq.unitsPerFile() + 1) * g.cq.unitsPerFile()
	g.readUnits(from, min(g.units, from+g.maxScanned(), fileEnd))
	g.res.SuggestSlave = g.end-g.lastPhys > g.s.inMemoryBytes
}

// maxScanned returns the maximum number of messages that a Get examines.
func (g *getter) maxScanned() int64 {
	bytes := int64(g.s.settings().MaxFilterMessageSize)
	return max((bytes+g.cq.unitSize-1)/g.cq.unitSize, int64(g.query.MaxMessages))
}

// readUnits visits the units from n up to stop.
func (g *getter) readUnits(n, stop int64) {
	size := g.cq.unitSize
	for n < stop {
		want := min(stop-n, int64(max(g.query.MaxMessages, 1)))
		if g.query.Filter != nil {
			want = min(stop-n, chunkUnits)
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
			if !g.visitUnit(g.cq.kind.decode(buf[i*size:], n+i)) {
				g.stopAt(n + i)
				return
			}
		}
		n += int64(k)
	}
	g.stopAt(n)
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
		return // a disk error: the consumer retries the same offset
	}
	if cq.kind.batch {
		g.res.Next = 0 // as in Java
		return
	}
	g.res.Next = (n/cq.unitsPerFile() + 1) * cq.unitsPerFile()
}

// matchUnit applies the filter to a unit. A unit whose extension is missing matches, which leaves the decision
// to the record filter or the consumer.
func (g *getter) matchUnit(u unit) bool {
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

// visitUnit processes the next unit. It returns false to end the Get before that unit.
func (g *getter) visitUnit(u unit) bool {
	res := g.res
	if g.isBatchFull(u) || u.base >= res.Max || u.base-g.query.Offset >= g.maxScanned() {
		return false
	}
	if u.valid() && u.end() > g.end && u.end() <= g.s.log.writeOffset.Load() {
		return false // unconfirmed again, because a replica that lacks it has joined
	}
	res.Next = u.nextOffset()
	g.lastPhys = u.phys
	if u.phys >= 0 && u.phys < g.skipTo || !g.matchUnit(u) {
		return true
	}
	f := g.s.log.find(u.phys)
	if f == nil && u.valid() && u.phys < g.s.log.minOffset() {
		g.handleExpired(u)
		return true
	}
	if f != nil {
		if err := g.touchRecord(f, u); err != nil {
			f.release()
			g.handleReadError(u, err)
			return false
		}
	}
	if record := g.checkedRecord(f, u); record != nil && (g.query.Filter == nil || g.query.Filter.MatchRecord(record)) {
		g.addRecord(f, u)
	} else if f != nil {
		f.release()
	}
	return true
}

// handleExpired skips a unit whose record has expired.
func (g *getter) handleExpired(u unit) {
	if g.res.Messages == 0 {
		g.res.Status = MessageWasRemoving
	}
	g.skipTo = (u.phys/g.s.log.fileSize + 1) * g.s.log.fileSize
}

// addRecord adds a record to the result, extending the last segment if the record is adjacent to it.
func (g *getter) addRecord(f *segment, u unit) {
	res := g.res
	res.Status = Found
	res.Messages += int(u.count)
	res.Bytes += int(u.size)
	res.Offsets = append(res.Offsets, u.base)
	g.skipTo = 0
	from, n := u.phys, len(res.files)
	switch {
	case n == 0 || res.files[n-1] != f:
		res.files = append(res.files, f)
		res.Segments = append(res.Segments, nil)
	case g.segmentEnd == u.phys:
		f.release()
		from = g.segmentStart
	default:
		f.release()
		res.Segments = append(res.Segments, nil)
	}
	g.segmentStart, g.segmentEnd = from, u.end()
	res.Segments[len(res.Segments)-1] = f.data[from-f.base : u.end()-f.base : u.end()-f.base]
}

// InMemory reports whether a physical offset is within accessMessageInMemoryMaxRatio of the end of the log, and
// so assumed to be cached.
func (s *Store) InMemory(phys int64) bool { return s.log.writeOffset.Load()-phys <= s.inMemoryBytes }

// isBatchFull is Java's isTheBatchFull. The first message is always returned.
func (g *getter) isBatchFull(u unit) bool {
	res := g.res
	if res.Messages == 0 {
		return false
	}
	cfg := g.s.settings()
	allowed := int64(maxGetBytes)
	if g.query.MaxBytes > 0 {
		allowed = min(allowed, int64(max(g.query.MaxBytes, 100)))
	}
	bytes, count := cfg.MaxTransferBytesOnMessageInDisk, cfg.MaxTransferCountOnMessageInDisk
	if g.end-u.phys <= g.s.inMemoryBytes {
		bytes, count = cfg.MaxTransferBytesOnMessageInMemory, cfg.MaxTransferCountOnMessageInMemory
	}
	return res.Messages+int(u.count) > g.query.MaxMessages || res.Messages >= count ||
		int64(res.Bytes)+int64(u.size) > min(allowed, bytes)
}

// checkedRecord returns the record that a unit points to. If the unit or record is damaged, it logs that and
// returns nil, and the reader skips the message.
//
// Units have no checksum, so the record must match in offset, size and queue. The body is verified only if it
// may come from the disk; recent records that this process appended are trusted.
func (g *getter) checkedRecord(f *segment, u unit) []byte {
	if f == nil || u.size <= 0 || u.end() > min(g.end, f.end()) {
		g.logDamaged(f, u, "the unit points outside the log")
		return nil
	}
	b := f.data[u.phys-f.base : u.end()-f.base : u.end()-f.base]
	switch {
	case !isRecord(b, u):
		g.logDamaged(f, u, "there is no such record")
	case queueID(b) != g.cq.id && !strings.HasPrefix(g.cq.topic, protocol.PrefixLMQ):
		g.logDamaged(f, u, "the record belongs to another queue")
	case g.mayBeFromDisk(u) && !isIntactRecordOf(b, g.cq.topic):
		g.logDamaged(f, u, "the record does not match its checksum or its topic")
	default:
		return b
	}
	return nil
}

func (g *getter) mayBeFromDisk(u unit) bool {
	return u.phys < g.s.endAtOpen || g.end-u.phys > g.s.inMemoryBytes
}

// isIntactRecordOf reports whether a record decodes, matches its body checksum and belongs to topic.
func isIntactRecordOf(b []byte, topic string) bool {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(b, &m); err != nil || len(m.Body) > 0 && !m.VerifyBody() {
		return false
	}
	return m.Topic == topic || strings.HasPrefix(topic, protocol.PrefixLMQ)
}

func physicalOffset(b []byte) int64 {
	return int64(binary.BigEndian.Uint64(b[protocol.OffPhysicalOffset:]))
}

func queueID(b []byte) int32 { return int32(binary.BigEndian.Uint32(b[protocol.OffQueueID:])) }

// logDamaged counts an unreadable message and logs it, at most once a second.
func (g *getter) logDamaged(f *segment, u unit, why string) {
	s, cq := g.s, g.cq
	s.unreadable.Add(1)
	s.readErrorLog.Do(func() {
		at := u.base
		if cq.kind.batch {
			at, _ = cq.locate(u.base) // only used in the log line
		}
		path, off := cq.filePosition(at)
		where := "beyond the log"
		if f != nil {
			where = fmt.Sprintf("%s byte %d", f.path, u.phys-f.base)
		}
		s.logger.Error("A MESSAGE CANNOT BE READ: its consume queue unit or its record is damaged, so consumers skip it; "+
			"stop the broker and run refbroker store verify on its store directory",
			"because", why, "topic", cq.topic, "queue", cq.id, "offset", u.base, "unit", fmt.Sprintf("%s byte %d", path, off),
			"record", where, "size", u.size, "unreadable", s.unreadable.Load())
	})
}

// hasValidBody reports whether a record's body matches its checksum.
func hasValidBody(record []byte) bool {
	var m protocol.Message
	_, err := protocol.DecodeMessage(record, &m)
	return err == nil && (len(m.Body) == 0 || m.VerifyBody())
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
func isRecord(b []byte, u unit) bool {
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

// prefetch loads a possibly uncached range before it is touched. Page faults would load it too, but they block
// the thread instead of the goroutine, and at the next garbage collection the whole process.
func (s *Store) prefetch(f *segment, from, to int64) {
	if from >= s.endAtOpen && s.log.writeOffset.Load()-from <= residentTail {
		return
	}
	if to = min(to, f.end()); from < to {
		f.mapping.Load(from-f.base, to-from)
	}
}

// readAhead is how much is touched at once during sequential reads.
const readAhead = 64 << 10

// touchRecord touches a unit's record and some of what follows.
func (g *getter) touchRecord(f *segment, u unit) error {
	if u.phys >= g.touchedFrom && u.end() <= g.touchedTo {
		return nil
	}
	to := min(max(u.end(), u.phys+readAhead/4), g.end, f.end())
	g.s.prefetch(f, u.phys, to)
	if err := f.touch(u.phys, to); err != nil {
		if to == u.end() {
			return err
		}
		return f.touch(u.phys, u.end()) // the error may belong to a later record
	}
	g.touchedFrom, g.touchedTo = u.phys, to
	return nil
}

// handleReadError ends the Get at a record that the disk cannot read. The message is not damaged, so the
// consumer retries it instead of skipping it.
func (g *getter) handleReadError(u unit, err error) {
	if g.res.Messages == 0 {
		g.res.Status = OffsetFoundNull
	}
	g.res.Next = u.base
	g.s.unreadable.Add(1)
	g.s.readErrorLog.Do(func() {
		g.s.logger.Error("a message cannot be read, so its consumers are stalled; check the disk",
			"topic", g.cq.topic, "queue", g.cq.id, "offset", u.base, "err", err)
	})
}

// residencySample records which parts of a segment were in the page cache at one time.
type residencySample struct {
	at      time.Time
	step    int64 // bytes between sampled pages
	evicted []bool
}

// IsCold reports whether reading a physical offset probably hits the disk: it is farther from the end than
// accessMessageInMemoryHotRatio allows and, with coldDataScanEnable, was not in the page cache at the last
// sample. A fresh sample would be useless, because read-ahead makes the next messages of a sequential reader
// always look cached.
func (s *Store) IsCold(phys int64) bool {
	cfg := s.settings()
	if s.log.writeOffset.Load()-phys <= s.hotBytes {
		return false
	}
	if !cfg.ColdDataScanEnable {
		return true
	}
	f := s.log.find(phys)
	if f == nil {
		return false
	}
	defer f.release()
	t := f.residency.Load()
	if t == nil || time.Since(t.at) >= ms(cfg.TimerColdDataCheckIntervalMs) {
		t = s.sampleResidency(f, int64(max(cfg.SampleSteps, 1))*4096)
		f.residency.Store(t)
	}
	return t.evicted[(phys-f.base)/t.step]
}

// sampleResidency queries the page cache, which takes tens of milliseconds for 1 GiB.
func (s *Store) sampleResidency(f *segment, step int64) *residencySample {
	t := &residencySample{at: time.Now(), step: step, evicted: make([]bool, (f.size+step-1)/step)}
	for i := range t.evicted {
		in, err := f.mapping.Resident(int64(i) * step)
		if err != nil {
			s.logger.Warn("cannot query the page cache: assuming that the rest of the file is cached", "file", f.path, "err", err)
			break
		}
		t.evicted[i] = !in
	}
	return t
}
