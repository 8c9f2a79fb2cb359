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

// maxGetBytes is what one Get returns at most, whatever the caller allows.
const maxGetBytes = 128 << 20

// Get reads messages of a queue from an offset on, by Java's rules. res is
// released and filled; its segments stay valid until it is released again.
func (s *Store) Get(q GetQuery, res *GetResult) {
	res.Release()
	*res = GetResult{Segments: res.Segments, Offsets: res.Offsets, files: res.files, units: res.units, ext: res.ext, Status: NoMessageInQueue}
	defer s.countGet(res)
	cq := s.queues.find(q.Topic, q.Queue)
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
		// First the queue, then the log: no unit may point past the end that the
		// getter knows, and nothing past res.Max is returned.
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
	units    int64 // of the queue, counted before end was read
	end      int64 // of the log
	skipTo   int64 // records before it are in a file of the log that is gone
	lastPhys int64
	cq       *queue

	segmentStart, segmentEnd int64 // of the last segment, in the log
	touchedFrom, touchedTo   int64 // of the log, and can be read
}

// chunkUnits is how many units are read at once when a filter may drop some.
const chunkUnits = 128

// run scans units of one consume queue file until a stop rule holds.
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

// maxScanned is how many messages a Get looks at, from the offset asked for on.
func (g *getter) maxScanned() int64 {
	bytes := int64(g.s.settings().MaxFilterMessageSize)
	return max((bytes+g.cq.unitSize-1)/g.cq.unitSize, int64(g.query.MaxMessages))
}

// readUnits looks at the units from unit n to unit stop.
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

// stopAt notes where the next Get is likely to begin, for locate.
func (g *getter) stopAt(n int64) {
	if g.cq.kind.batch {
		g.cq.readHint.Store(n)
	}
}

// handleUnreadableQueue is the case of a consume queue file that cannot be read.
func (g *getter) handleUnreadableQueue(n int64, err error) {
	if g.res.Messages > 0 {
		return
	}
	cq := g.cq
	g.s.logger.Warn("consume queue not readable", "topic", cq.topic, "queue", cq.id, "offset", g.res.Next, "err", err)
	g.res.Status = OffsetFoundNull
	if err != nil {
		return // the disk cannot read them now; the consumer asks again
	}
	if cq.kind.batch {
		g.res.Next = 0 // as in Java
		return
	}
	g.res.Next = (n/cq.unitsPerFile() + 1) * cq.unitsPerFile()
}

// matchUnit asks the filter about a unit. A unit whose extension cannot be found
// is wanted: the filter sees the record, or the consumer does.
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

// visitUnit looks at the next unit; false ends the Get before it.
func (g *getter) visitUnit(u unit) bool {
	res := g.res
	if g.isBatchFull(u) || u.base >= res.Max || u.base-g.query.Offset >= g.maxScanned() {
		return false
	}
	if u.valid() && u.end() > g.end && u.end() <= g.s.log.writeOffset.Load() { // replicas that lack it have joined meanwhile
		return false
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

// handleExpired is the case of a unit whose record is not in the log any more.
func (g *getter) handleExpired(u unit) {
	if g.res.Messages == 0 {
		g.res.Status = MessageWasRemoving
	}
	g.skipTo = (u.phys/g.s.log.fileSize + 1) * g.s.log.fileSize
}

// addRecord adds a record to the result: to the last segment if it follows on that, else
// as a new one.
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

// InMemory reports whether an offset is near enough to the end of the log to be in
// memory, by accessMessageInMemoryMaxRatio.
func (s *Store) InMemory(phys int64) bool { return s.log.writeOffset.Load()-phys <= s.inMemoryBytes }

// isBatchFull is Java's isTheBatchFull: the first message is always returned.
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
	return res.Messages+int(u.count) > g.query.MaxMessages || res.Messages >= count || int64(res.Bytes)+int64(u.size) > min(allowed, bytes)
}

// checkedRecord returns the record that a unit points to, or nil if there is none. Then unit
// or record are damaged: that is logged, and the reader skips the message.
//
// Units have no checksum, so what one points to must be a record of that place, size
// and queue. The body is checked if it may come from the disk. What was appended since
// the store was opened, and is not too far from the end, is as this process wrote it.
func (g *getter) checkedRecord(f *segment, u unit) []byte {
	if f == nil || u.size <= 0 || u.end() > min(g.end, f.end()) {
		g.logDamaged(f, u, "it points to nothing in the log")
		return nil
	}
	b := f.data[u.phys-f.base : u.end()-f.base : u.end()-f.base]
	switch {
	case !isRecord(b, u):
		g.logDamaged(f, u, "there is no such record")
	case queueID(b) != g.cq.id && !strings.HasPrefix(g.cq.topic, protocol.PrefixLMQ):
		g.logDamaged(f, u, "the record is one of another queue")
	case g.mayBeFromDisk(u) && !isIntactRecordOf(b, g.cq.topic):
		g.logDamaged(f, u, "the record does not match its checksum or its topic")
	default:
		return b
	}
	return nil
}

// mayBeFromDisk reports whether a record may have been read from the disk.
func (g *getter) mayBeFromDisk(u unit) bool {
	return u.phys < g.s.endAtOpen || g.end-u.phys > g.s.inMemoryBytes
}

// isIntactRecordOf reports whether a record can be decoded, its body matches its checksum, and it
// belongs to a topic.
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

// logDamaged says, once a second at most, that a message cannot be served.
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

// hasValidBody reports whether the body of a record matches its checksum.
func hasValidBody(record []byte) bool {
	var m protocol.Message
	_, err := protocol.DecodeMessage(record, &m)
	return err == nil && (len(m.Body) == 0 || m.VerifyBody())
}

// recordAt returns the record at the start of b, or nil if there is none, or one that
// belongs elsewhere than at phys.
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

// isRecord reports whether the bytes that a unit points to are those of a record
// of that place and size.
func isRecord(b []byte, u unit) bool {
	size, err := protocol.RecordSize(b)
	if err != nil || size != int(u.size) || physicalOffset(b) != u.phys {
		return false
	}
	magic := binary.BigEndian.Uint32(b[protocol.OffMagic:])
	return magic == protocol.MagicV1 || magic == protocol.MagicV2
}

// startsRecord reports whether the log goes on with b at an offset.
func startsRecord(b []byte, at int64) bool {
	return isEndOfFile(b) || recordAt(b, at) != nil
}

// residentTail is how much of the end of the log is in memory for sure.
const residentTail = 64 << 20

// prefetch has the disk read what may be there only, before it is touched. The page faults
// of a touch would do it too, but they stop the thread and not just this goroutine:
// others would have to wait, and at the next garbage collection all of them.
func (s *Store) prefetch(f *segment, from, to int64) {
	if from >= s.endAtOpen && s.log.writeOffset.Load()-from <= residentTail {
		return
	}
	if to = min(to, f.end()); from < to {
		f.mapping.Load(from-f.base, to-from)
	}
}

// readAhead is how much is touched at once where records are read in a row.
const readAhead = 64 << 10

// touchRecord touches the record of a unit, and some of those after it.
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
		return f.touch(u.phys, u.end()) // it may be a later one that cannot be read
	}
	g.touchedFrom, g.touchedTo = u.phys, to
	return nil
}

// handleReadError is the case of a record that the disk cannot read. Nothing is wrong with the
// message, so the reader does not skip it: it asks again.
func (g *getter) handleReadError(u unit, err error) {
	if g.res.Messages == 0 {
		g.res.Status = OffsetFoundNull
	}
	g.res.Next = u.base
	g.s.unreadable.Add(1)
	g.s.readErrorLog.Do(func() {
		g.s.logger.Error("a message cannot be read, and its consumers have to wait; check the disk",
			"topic", g.cq.topic, "queue", g.cq.id, "offset", u.base, "err", err)
	})
}

// residencySample is what was in the page cache of a file of the log when it was last asked about.
type residencySample struct {
	at      time.Time
	step    int64  // bytes from one place that was asked about to the next
	evicted []bool // whether it was on disk only
}

// IsCold reports whether an offset of the log is likely to be on disk only. It is if it is farther
// from the end than accessMessageInMemoryHotRatio says and, with coldDataScanEnable, was not in
// the page cache a while ago. A while ago, because the system reads ahead: to a reader that goes
// through old messages, the next ones would always seem to have been in memory.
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

// sampleResidency asks what of a file is in the page cache: some ten milliseconds for a file of 1 GiB.
func (s *Store) sampleResidency(f *segment, step int64) *residencySample {
	t := &residencySample{at: time.Now(), step: step, evicted: make([]bool, (f.size+step-1)/step)}
	for i := range t.evicted {
		in, err := f.mapping.Resident(int64(i) * step)
		if err != nil {
			s.logger.Warn("cannot ask what is in the page cache: the rest of the file counts as if it were", "file", f.path, "err", err)
			break
		}
		t.evicted[i] = !in
	}
	return t
}
