package store

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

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
