package store

import (
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmqbench/refbroker/protocol"
)

// maxRetryTopic is the longest name, in bytes, of a group's retry topic or dead
// letter queue.
const maxRetryTopic = 255

// recordSlack is how much longer than the largest body a record may be.
const recordSlack = 64 << 10

// buffers holds the buffers that records are encoded into.
var buffers = sync.Pool{New: func() any { return &buffer{make([]byte, 0, 4<<10)} }}

type buffer struct{ b []byte }

// maxPooledBuffer is the largest buffer that is kept for the next append.
const maxPooledBuffer = 256 << 10

func (b *buffer) free() {
	if cap(b.b) <= maxPooledBuffer {
		buffers.Put(b)
	}
}

// Append writes m to the log; queue offset, physical offset, store time and
// size are filled in, the store host if it is missing. It returns at once. With
// SYNC_FLUSH and WAIT not "false" the result is Pending: the message counts as
// stored only when Await says so.
func (s *Store) Append(m *protocol.Message) PutResult {
	res := s.BeginAppend(m)
	s.FinishAppend(&res)
	return res
}

// BeginAppend is the first half of Append: it gives m its place in the log. The caller may
// use m again at once, but must call Settle before it acknowledges the message. What
// it stages in between is written together.
func (s *Store) BeginAppend(m *protocol.Message) (res PutResult) {
	s.removePropCRC(m)
	status := s.validate(m)
	var props *offsetProps
	if status == PutOK {
		props, status = s.offsetProps(m)
	}
	if status != PutOK {
		return s.reject(status)
	}
	buf := buffers.Get().(*buffer)
	defer buf.free()
	buf.b = buf.b[:0]
	s.encode(buf, m, props == nil)
	if props != nil {
		props.lengthAt = len(buf.b) - len(m.Properties) - 2
	}
	if len(buf.b) > max(s.settings().MaxMessageSize, int(m.StoreSize))+recordSlack || int64(len(buf.b)+blankSize)+props.maxAdded() > s.cfg.MappedFileSizeCommitLog {
		return s.reject(MessageIllegal)
	}
	s.stageRecords(encodedRecords{bytes: buf.b, hasPropCRC: s.needsPropCRC(m), props: props}, m, &res)
	if res.Status == PutOK {
		m.QueueOffset, m.PhysicalOffset = res.QueueOffset, res.PhysicalOffset
		m.StoreTimestamp, m.StoreSize = res.StoreTimestamp, res.Size
	}
	return res
}

// BeginAppendBatch is Stage for messages of one queue. They are written next to each other: all
// of them, in one file, or none.
func (s *Store) BeginAppendBatch(ms []protocol.Message) (res PutResult) {
	if len(ms) == 0 {
		return s.reject(MessageIllegal)
	}
	buf := buffers.Get().(*buffer)
	defer buf.free()
	buf.b = buf.b[:0]
	e := encodedRecords{starts: make([]int, 0, len(ms))}
	for i := range ms {
		m := &ms[i]
		s.removePropCRC(m)
		removeMultiOffsets(m)
		status := s.validate(m)
		likeFirst := m.Topic == ms[0].Topic && m.QueueID == ms[0].QueueID && m.SysFlag == ms[0].SysFlag
		if status == PutOK && (!likeFirst || claimsInnerBatch(m)) {
			status = MessageIllegal
		}
		if status != PutOK {
			return s.reject(status)
		}
		if i > 0 {
			e.starts = append(e.starts, len(buf.b))
		}
		e.hasPropCRC = e.hasPropCRC || s.needsPropCRC(m)
		s.encode(buf, m, true)
	}
	if int64(len(buf.b)+blankSize) > s.cfg.MappedFileSizeCommitLog { // Java acknowledges it and stores nothing
		return s.reject(MessageIllegal)
	}
	e.bytes = buf.b
	s.stageRecords(e, &ms[0], &res)
	if res.Status == PutOK {
		fillBatch(ms, &res)
	}
	return res
}

func fillBatch(ms []protocol.Message, res *PutResult) {
	for i := range ms {
		ms[i].QueueOffset, ms[i].PhysicalOffset = res.QueueOffset+int64(i), res.Offsets[i]
		ms[i].StoreTimestamp = res.StoreTimestamp
		end := res.End
		if i+1 < len(ms) {
			end = res.Offsets[i+1]
		}
		ms[i].StoreSize = int32(end - res.Offsets[i])
	}
}

func (s *Store) reject(status Status) PutResult {
	s.rejected.Add(1)
	return PutResult{Status: status}
}

// validate applies Java's rules, in its order. A body is checked only once. A message that comes from
// the log, as its StoreSize tells, was delayed, say, and would be lost if maxMessageSize was lowered
// meanwhile.
func (s *Store) validate(m *protocol.Message) Status {
	limit := protocol.MaxTopicName
	if strings.HasPrefix(m.Topic, protocol.PrefixRetry) || strings.HasPrefix(m.Topic, protocol.PrefixDLQ) {
		limit = maxRetryTopic
	}
	switch {
	case s.CheckWritable() != nil || s.log.mode.Load() != modeMaster:
		return ServiceNotAvailable
	case len(m.Topic) > limit || !IsValidDirName(m.Topic) || m.QueueID < 0:
		return MessageIllegal
	case m.StoreSize == 0 && (m.Body == nil || len(m.Body) > s.settings().MaxMessageSize):
		return MessageIllegal
	case len(m.Properties)+s.propCRCSize(m) > protocol.MaxPropertiesLen:
		return PropertiesSizeExceeded
	case s.IsPageCacheBusy():
		return PageCacheBusy
	}
	return PutOK
}

// IsPageCacheBusy reports whether an append has held the lock for longer than
// osPageCacheBusyTimeOutMills: the disk cannot keep up.
func (s *Store) IsPageCacheBusy() bool {
	since := s.log.writeStartedAt.Load()
	return since != 0 && nowMillis()-since > s.settings().OSPageCacheBusyTimeOutMills
}

// nowMillis is the clock of records: ms since 1970.
func nowMillis() int64 { return time.Now().UnixMilli() }

// encode appends the record of m to buf. With whole false the record is still to be
// completed, and gets its checksum then.
func (s *Store) encode(buf *buffer, m *protocol.Message, whole bool) {
	if !m.StoreHost.IsValid() {
		m.StoreHost = s.host
	}
	if whole && s.needsPropCRC(m) {
		buf.b = protocol.AppendMessageCRC(buf.b, m)
		return
	}
	buf.b = protocol.AppendMessage(buf.b, m)
}

// propCRCSize is how many bytes are stored after the properties of m.
func (s *Store) propCRCSize(m *protocol.Message) int {
	if s.needsPropCRC(m) {
		return protocol.MessageCRCRoom(m.Properties)
	}
	return 0
}

// needsPropCRC reports whether a record gets the checksum property: every record with
// enabledAppendPropCRC, otherwise those with a zero byte in topic or properties.
// Recovery would take such a zero for a page that never reached the disk, and the
// checksum of the body does not cover it.
func (s *Store) needsPropCRC(m *protocol.Message) bool {
	return s.cfg.EnabledAppendPropCRC || hasZeros(m)
}

func hasZeros(m *protocol.Message) bool {
	return strings.IndexByte(m.Properties, 0) >= 0 || strings.IndexByte(m.Topic, 0) >= 0
}

// removePropCRC removes the checksum property that a message brings from another
// record.
func (s *Store) removePropCRC(m *protocol.Message) {
	if s.needsPropCRC(m) && strings.Contains(m.Properties, protocol.PropCRC32) {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropCRC32)
	}
}

// stageRecords gives encoded records their place in the log and in the queue of m.
func (s *Store) stageRecords(e encodedRecords, m *protocol.Message, res *PutResult) {
	kind := m.SysFlag & protocol.SysFlagTransaction
	plain := kind == 0 || kind == protocol.SysFlagCommit
	err := errQueueGone
	for errors.Is(err, errQueueGone) {
		if e.props != nil {
			e.props.resolveQueues(s.queues)
		}
		err = s.log.stage(e, s.queues.get(m.Topic, m.QueueID), plain, res)
	}
	if err != nil {
		s.logAppendError(err, "topic", m.Topic, "queue", m.QueueID, "bytes", len(e.bytes))
		*res = PutResult{Status: statusForError(err)}
		return
	}
	res.Pending = true
	if s.syncMode {
		wait, _ := protocol.Property(m.Properties, protocol.PropWait)
		res.needsFlush = wait != "false"
	}
}

// FinishAppend ends an append that Stage or BeginAppendBatch began: it returns when the
// records are in the log, or could not be written. With SYNC_FLUSH and WAIT not
// "false" res is Pending: it counts as stored only when Await says so.
func (s *Store) FinishAppend(res *PutResult) {
	if !res.Pending {
		return
	}
	g := res.batch
	res.batch, res.Pending = nil, res.needsFlush
	if g == nil {
		return // in memory: that is enough with transientStorePoolEnable
	}
	if err := s.log.awaitBatch(g); err != nil {
		s.logAppendError(err, "bytes", res.Size)
		*res = PutResult{Status: statusForError(err)}
	}
}

// logAppendError logs a failed append, once a second: a full disk fails all of them.
func (s *Store) logAppendError(err error, about ...any) {
	s.appendErrorLog.Do(func() { s.logger.Error("append failed", append(about, "err", err)...) })
}

// statusForError is the status of an append that could not be written.
func statusForError(err error) Status {
	var noFile createFileError
	switch {
	case errors.Is(err, ErrClosed), errors.Is(err, ErrSlave), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ServiceNotAvailable
	case errors.As(err, &noFile):
		return CreateMappedFileFailed
	}
	return UnknownError
}

// AwaitFlush calls w.Stored once, from any goroutine: with PutOK when the log is on disk
// up to end, with FlushDiskTimeout after syncFlushTimeout or when a flush failed.
// With ASYNC_FLUSH it is PutOK at once.
func (s *Store) AwaitFlush(end int64, w Waiter) {
	if !s.syncMode {
		w.Stored(PutOK)
		return
	}
	s.flusher.await(end, w)
}

// offsetProps are properties that contain queue offsets of the record, and so can be
// written only under the append lock: INNER_BASE, the queue offset of the first
// message of an inner batch, and INNER_MULTI_QUEUE_OFFSET, the offsets in the queues
// that INNER_MULTI_DISPATCH names. They are the last properties of the record.
type offsetProps struct {
	inner      bool
	count      int      // messages that the record stands for
	names      []string // of INNER_MULTI_DISPATCH, nil for none
	queues     []*queue // one for each name, nil where that is no light queue
	lengthAt   int      // where the length of the properties is in the record
	maxGrowth  int64    // bytes that fill may add
	hasPropCRC bool     // the record ends with a checksum
}

// Light queues (LMQ) have messages of other topics.
const (
	lmqSeparator = "," // between their names
	lmqQueue     = 0
)

// maxOffsetDigits is the length of the largest queue offset.
const maxOffsetDigits = 19

// innerPropPrefix is in the properties of every record that has one of them.
const innerPropPrefix = "INNER_"

// offsetProps returns the properties that m gets with its offsets, nil if there are
// none, and MessageIllegal for an inner batch that contradicts itself or its topic,
// as in Java. It removes old values of these properties from m.
func (s *Store) offsetProps(m *protocol.Message) (*offsetProps, Status) {
	inner := m.SysFlag&protocol.SysFlagInnerBatch != 0
	if !inner && !strings.Contains(m.Properties, innerPropPrefix) {
		return nil, PutOK
	}
	num, has := protocol.Property(m.Properties, protocol.PropInnerNum)
	if has && !inner || inner && !s.queues.kindOf(m.Topic).batch {
		return nil, MessageIllegal
	}
	l := &offsetProps{inner: inner, count: 1, hasPropCRC: s.needsPropCRC(m)}
	if has {
		n, err := strconv.ParseInt(num, 10, 16)
		if err != nil {
			return nil, MessageIllegal
		}
		l.count = max(int(n), 1)
	}
	if l.names = s.multiDispatchNames(m); l.names == nil {
		removeMultiOffsets(m)
	}
	if !inner && l.names == nil {
		return nil, PutOK
	}
	l.prepare(m)
	if int64(len(m.Properties))+l.maxGrowth > protocol.MaxPropertiesLen {
		return nil, PropertiesSizeExceeded
	}
	return l, PutOK
}

// removeMultiOffsets removes the offsets in other queues from a message that gets none. A client may have
// copied them from another message. Dispatch would believe them, and offset 0 would empty a queue.
func removeMultiOffsets(m *protocol.Message) {
	if strings.Contains(m.Properties, innerPropPrefix) {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropInnerMultiQueueOff)
	}
}

// contradicts reports whether a message of a batch claims to be a batch itself.
func claimsInnerBatch(m *protocol.Message) bool {
	if m.SysFlag&protocol.SysFlagInnerBatch != 0 {
		return true
	}
	if !strings.Contains(m.Properties, innerPropPrefix) {
		return false
	}
	_, has := protocol.Property(m.Properties, protocol.PropInnerNum)
	return has
}

// multiDispatchNames returns the queues of INNER_MULTI_DISPATCH that m goes to besides its own.
func (s *Store) multiDispatchNames(m *protocol.Message) []string {
	// A dead letter has been there already, and its sender is authorized on the group only.
	if !s.cfg.EnableLmq || !allowsLMQ(m.Topic) || strings.HasPrefix(m.Topic, protocol.PrefixDLQ) {
		return nil
	}
	names, _ := protocol.Property(m.Properties, protocol.PropInnerMultiDispatch)
	if protocol.IsBlank(names) {
		return nil
	}
	return strings.Split(names, lmqSeparator)
}

// allowsLMQ reports whether messages of a topic may go to light queues too.
func allowsLMQ(topic string) bool {
	return !strings.HasPrefix(topic, protocol.PrefixRetry) && !strings.HasPrefix(topic, protocol.PrefixSystemTopic) && topic != protocol.TopicSchedule
}

func (l *offsetProps) prepare(m *protocol.Message) {
	l.maxGrowth = 1 // a separator
	if l.hasPropCRC {
		l.maxGrowth += int64(protocol.MessageCRCRoom(""))
	}
	if l.inner {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropInnerBase)
		l.maxGrowth += int64(len(protocol.PropInnerBase)) + 2 + maxOffsetDigits
	}
	if l.names != nil {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropInnerMultiQueueOff)
		l.maxGrowth += int64(len(protocol.PropInnerMultiQueueOff)) + 2 + int64(len(l.names))*(maxOffsetDigits+1)
	}
}

// resolveQueues looks the light queues up.
func (l *offsetProps) resolveQueues(t *queueTable) {
	l.queues = l.queues[:0]
	for _, name := range l.names {
		var q *queue
		if strings.HasPrefix(name, protocol.PrefixLMQ) {
			q = t.get(name, lmqQueue)
		}
		l.queues = append(l.queues, q)
	}
}

func (l *offsetProps) maxAdded() int64 {
	if l == nil {
		return 0
	}
	return l.maxGrowth
}

func (l *offsetProps) anyDeleted() bool {
	return slices.ContainsFunc(l.queues, func(q *queue) bool { return q != nil && q.deleted })
}

// fill completes the record with its place in q and in the light queues. The
// append lock is held.
func (l *offsetProps) fill(record []byte, q *queue, plain bool) []byte {
	from := len(record)
	if from > l.lengthAt+2 && record[from-1] != 2 {
		record = append(record, 2)
	}
	if l.inner {
		base := int64(0)
		if plain {
			base = q.next
		}
		record = append(record, protocol.PropInnerBase+"\x01"...)
		record = append(strconv.AppendInt(record, base, 10), 2)
	}
	if l.names != nil {
		record = append(record, protocol.PropInnerMultiQueueOff+"\x01"...)
		for i, lq := range l.queues {
			if i > 0 {
				record = append(record, lmqSeparator...)
			}
			if lq != nil {
				record = strconv.AppendInt(record, lq.next, 10)
			}
		}
		record = append(record, 2)
	}
	if l.hasPropCRC {
		record = protocol.AppendCRCProperty(record)
	}
	binary.BigEndian.PutUint32(record, uint32(len(record)))
	binary.BigEndian.PutUint16(record[l.lengthAt:], uint16(len(record)-l.lengthAt-2))
	return record
}

// reserveOffsets uses up the offsets that fill has written for the light queues.
func (l *offsetProps) reserveOffsets(g *writeBatch) {
	for _, lq := range l.queues {
		if lq != nil {
			lq.next++
			g.reservations = append(g.reservations, offsetReservation{lq, 1})
		}
	}
}
