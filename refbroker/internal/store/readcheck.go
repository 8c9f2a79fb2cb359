package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"rmqbench/refbroker/protocol"
)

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
