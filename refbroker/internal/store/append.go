package store

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmqbench/refbroker/protocol"
)

// maxRetryTopic is the maximum length of a retry or dead-letter topic's name, in bytes.
const maxRetryTopic = 255

// recordSlack is how much a record may exceed maxMessageSize.
const recordSlack = 64 << 10

var buffers = sync.Pool{New: func() any { return &buffer{make([]byte, 0, 4<<10)} }}

type buffer struct{ b []byte }

const maxPooledBuffer = 256 << 10

func (b *buffer) free() {
	if cap(b.b) <= maxPooledBuffer {
		buffers.Put(b)
	}
}

// Append writes m to the page cache and fills in its queue offset, physical offset, store time, size and, if
// missing, store host. It does not wait for the disk: with SYNC_FLUSH, unless the property WAIT is "false", the
// result is Pending and must not be acknowledged before AwaitFlush completes.
func (s *Store) Append(m *protocol.Message) PutResult {
	res := s.BeginAppend(m)
	s.FinishAppend(&res)
	return res
}

// BeginAppend is the first half of Append: it assigns m its offsets. The caller may reuse m at once, but must call FinishAppend
// before it acknowledges the message. All appends that begin before the next FinishAppend can share one write.
func (s *Store) BeginAppend(m *protocol.Message) PutResult { return s.beginAppend(m, false) }

// BeginAppendInline is BeginAppend for a caller that can dispatch the message itself, which saves waking another thread. If the
// result has MustDispatch, the caller calls Dispatch soon after FinishAppend.
func (s *Store) BeginAppendInline(m *protocol.Message) PutResult {
	readableWhenWritten := !s.syncMode && s.log.pool == nil && s.confirmOffset.Load() == NoLimit
	return s.beginAppend(m, readableWhenWritten)
}

func (s *Store) beginAppend(m *protocol.Message, inline bool) (res PutResult) {
	removePropCRC(m)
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
	if len(buf.b) > max(s.settings().MaxMessageSize, int(m.StoreSize))+recordSlack ||
		int64(len(buf.b)+blankSize)+props.maxAdded() > s.cfg.MappedFileSizeCommitLog {
		return s.reject(MessageIllegal)
	}

	s.stageRecords(encodedRecords{bytes: buf.b, hasPropCRC: s.needsPropCRC(m), inline: inline, props: props}, m, &res)

	if res.Status == PutOK {
		m.QueueOffset = res.QueueOffset
		m.PhysicalOffset = res.PhysicalOffset
		m.StoreTimestamp = res.StoreTimestamp
		m.StoreSize = res.Size
	}

	return res
}

// BeginAppendBatch is BeginAppend for several messages of one queue. They are written contiguously to one file,
// all or none.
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
		removePropCRC(m)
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

	if int64(len(buf.b)+blankSize) > s.cfg.MappedFileSizeCommitLog { // Java acknowledges such a batch and stores nothing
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
		ms[i].QueueOffset = res.QueueOffset + int64(i)
		ms[i].PhysicalOffset = res.Offsets[i]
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

// validate applies Java's checks in Java's order. A message that was read from the log (StoreSize is set), such as a delayed
// message, skips the check of the body size. Otherwise the message would be lost if maxMessageSize had been lowered meanwhile.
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

// IsPageCacheBusy reports whether the current write has taken longer than osPageCacheBusyTimeOutMills.
func (s *Store) IsPageCacheBusy() bool {
	since := s.log.writeStartedAt.Load()
	return since != 0 && nowMillis()-since > s.settings().OSPageCacheBusyTimeOutMills
}

func nowMillis() int64 { return time.Now().UnixMilli() }

// Host returns the storeHost of new records, which is also part of their offset message ids.
func (s *Store) Host() netip.AddrPort { return *s.host.Load() }

// SetHost changes the storeHost of new records.
func (s *Store) SetHost(host netip.AddrPort) { s.host.Store(&host) }

// encode appends the record of m to buf. If whole is false, offsetProps.fill adds more properties later, and the checksum
// property is left to fill as well.
func (s *Store) encode(buf *buffer, m *protocol.Message, whole bool) {
	if !m.StoreHost.IsValid() {
		m.StoreHost = s.Host()
	}
	if whole && s.needsPropCRC(m) {
		buf.b = protocol.AppendMessageCRC(buf.b, m)
		return
	}
	buf.b = protocol.AppendMessage(buf.b, m)
}

// propCRCSize returns the number of bytes that the checksum property adds to m.
func (s *Store) propCRCSize(m *protocol.Message) int {
	if s.needsPropCRC(m) {
		return protocol.MessageCRCRoom(m.Properties)
	}
	return 0
}

// needsPropCRC reports whether a record gets the checksum property: always with enabledAppendPropCRC, otherwise if its topic or
// properties contain a zero byte. The body CRC does not cover topic and properties, so recovery would mistake the zero for a
// page that never reached the disk.
func (s *Store) needsPropCRC(m *protocol.Message) bool {
	return s.cfg.EnabledAppendPropCRC || hasZeros(m)
}

func hasZeros(m *protocol.Message) bool {
	return strings.IndexByte(m.Properties, 0) >= 0 || strings.IndexByte(m.Topic, 0) >= 0
}

// removePropCRC removes a checksum property that m inherited from another record.
func removePropCRC(m *protocol.Message) {
	// Properties are full of underscores, which make a search for the property's name slow. So search first for '#', the name's
	// last character, which is rare.
	if strings.IndexByte(m.Properties, '#') >= 0 && strings.Contains(m.Properties, protocol.PropCRC32) {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropCRC32)
	}
}

// stageRecords assigns encoded records their offsets in the log and in the queue of m.
func (s *Store) stageRecords(e encodedRecords, m *protocol.Message, res *PutResult) {
	err := errQueueGone
	for errors.Is(err, errQueueGone) {
		if e.props != nil {
			e.props.resolveQueues(s.queues)
		}
		err = s.log.stage(e, s.queues.getForAppend(m.Topic, m.QueueID), isQueued(m), res)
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

// FinishAppend completes BeginAppend or BeginAppendBatch. It returns when the records are in the log, or sets
// the failure in res. If res is still Pending, the caller must wait with AwaitFlush.
func (s *Store) FinishAppend(res *PutResult) {
	if !res.Pending {
		return
	}

	g := res.batch
	res.batch = nil
	res.Pending = res.needsFlush
	if g == nil {
		return // with transientStorePoolEnable, being in memory is enough
	}
	if err := s.log.awaitBatch(g); err != nil {
		s.logAppendError(err, "bytes", res.Size)
		*res = PutResult{Status: statusForError(err)}
	}
}

// logAppendError logs at most once a second, because a full disk fails every append.
func (s *Store) logAppendError(err error, about ...any) {
	s.appendErrorLog.Do(func() { s.logger.Error("append failed", append(about, "err", err)...) })
}

func statusForError(err error) Status {
	_, noFile := errors.AsType[createFileError](err)
	switch {
	case errors.Is(err, ErrClosed), errors.Is(err, ErrSlave), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return ServiceNotAvailable
	case noFile:
		return CreateMappedFileFailed
	}
	return UnknownError
}

// AwaitFlush calls w.Stored once, from any goroutine: with PutOK when the log is durable up to end, or with
// FlushDiskTimeout after syncFlushTimeout or a failed flush. With ASYNC_FLUSH it reports PutOK at once.
func (s *Store) AwaitFlush(end int64, w Waiter) {
	if !s.syncMode {
		w.Stored(PutOK)
		return
	}
	s.flusher.await(end, w)
}

// offsetProps are the properties that contain the record's queue offsets, and can therefore be written only
// under the append lock: INNER_BASE, the first offset of an inner batch, and INNER_MULTI_QUEUE_OFFSET, the
// offsets in the queues named by INNER_MULTI_DISPATCH. They go at the end of the record's properties.
type offsetProps struct {
	inner      bool
	count      int      // messages in the record
	names      []string // from INNER_MULTI_DISPATCH, or nil
	queues     []*queue // for each name; nil if it is not a light queue
	lengthAt   int      // position of the properties' length in the record
	maxGrowth  int64    // bytes that fill may add
	hasPropCRC bool
}

// A light message queue (LMQ) refers to messages of other topics.
const (
	lmqSeparator = ","
	lmqQueue     = 0
)

const maxOffsetDigits = 19

// innerPropPrefix allows a quick test for any of these properties.
const innerPropPrefix = "INNER_"

// offsetProps returns the offset properties that m needs, or nil, and removes their old values from m. As in
// Java, an inner batch that is inconsistent with itself or its topic is MessageIllegal.
func (s *Store) offsetProps(m *protocol.Message) (*offsetProps, Status) {
	inner := m.SysFlag&protocol.SysFlagInnerBatch != 0
	if !inner && !strings.Contains(m.Properties, innerPropPrefix) {
		return nil, PutOK
	}

	num, has := protocol.Property(m.Properties, protocol.PropInnerNum)
	if (has && !inner) || (inner && !s.queues.kindOf(m.Topic).batch) {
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

	l.names = s.multiDispatchNames(m)
	if l.names == nil {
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

// removeMultiOffsets removes INNER_MULTI_QUEUE_OFFSET from a message that is not multi-dispatched. A client may have copied the
// property from another message. Dispatch would trust the copied offsets, and an offset of 0 would empty a queue.
func removeMultiOffsets(m *protocol.Message) {
	if strings.Contains(m.Properties, innerPropPrefix) {
		m.Properties = protocol.RemoveProperty(m.Properties, protocol.PropInnerMultiQueueOff)
	}
}

// claimsInnerBatch reports whether m is marked as an inner batch, which a member of a batch must not be.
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

// multiDispatchNames returns the additional queues that m is dispatched to.
func (s *Store) multiDispatchNames(m *protocol.Message) []string {
	// A dead letter is not dispatched to additional queues: the original message already was, and the sender of a dead letter
	// is authorized only for the consumer group.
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
	return !strings.HasPrefix(topic, protocol.PrefixRetry) && !strings.HasPrefix(topic, protocol.PrefixSystemTopic) &&
		topic != protocol.TopicSchedule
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

func (l *offsetProps) resolveQueues(t *queueTable) {
	l.queues = l.queues[:0]
	for _, name := range l.names {
		var q *queue
		if strings.HasPrefix(name, protocol.PrefixLMQ) {
			q = t.getForAppend(name, lmqQueue)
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

// fill appends the properties to the record. The caller holds the append lock.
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

// reserveOffsets uses up the light queues' offsets that fill has written.
func (l *offsetProps) reserveOffsets(g *writeBatch) {
	for _, lq := range l.queues {
		if lq != nil {
			lq.next++
			g.reservations = append(g.reservations, offsetReservation{lq, 1})
		}
	}
}
