package ledger

import (
	"encoding/binary"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// A note has what an operator needs to find a message, and what no check needs: its key, its ID and
// its time. These cannot be derived from a sequence number, because clients and brokers choose the
// IDs, and because drops, closed loops and steps decide which content gets which number.
//
// A journal appends notes to a buffer, which the ledger stores without decoding it. Only the notes
// of violations are ever decoded (details.go). A note is:
//
//	8 bytes  its subject: a messageRef or, for noteDelivery, the time in Unix nanoseconds
//	4 bytes  its length << 8 | its kind
//	…        its fields, as a writer encodes them
type notes []byte

const (
	noteHeaderSize = 12
	// maxNoteText bounds the bytes of each text. It is several times the length of a UUID or an ID.
	maxNoteText = 256
)

type noteKind uint8

const (
	noteSend     noteKind = iota
	noteResult            // the ID and the location that the producer got
	noteRequest           // the value by which a group matches results with the message
	noteDelivery          // of a message that is not as it was sent, or whose send has no note
	noteStored            // like noteDelivery, for a dead letter or a message of the read-back
	noteOtherID           // the ID with which a message was delivered, if that is not the acknowledged one
)

// messageRef is a producer and a sequence number, with their widths in a payload.Identity.
type messageRef int64

const refSequenceBits = 40

func refOf(producer int, seq int64) messageRef {
	return messageRef(producer)<<refSequenceBits | messageRef(seq)
}

func (r messageRef) producer() int   { return int(r >> refSequenceBits) }
func (r messageRef) sequence() int64 { return int64(r) & (1<<refSequenceBits - 1) }

// note is one encoded note.
type note []byte

func (n note) subject() int64      { return int64(binary.LittleEndian.Uint64(n)) }
func (n note) message() messageRef { return messageRef(n.subject()) }
func (n note) kind() noteKind      { return noteKind(n[8]) }
func (n note) fields() *reader     { return &reader{buf: n[noteHeaderSize:]} }

// all yields the notes. They may come from another process, so it stops at an impossible length.
func (n notes) all(yield func(note) bool) {
	for len(n) >= noteHeaderSize {
		length := int(binary.LittleEndian.Uint32(n[8:]) >> 8)
		if length < noteHeaderSize || length > len(n) || !yield(note(n[:length])) {
			return
		}
		n = n[length:]
	}
}

// begin returns the buffer with the header of a new note. The caller appends the fields, and passes
// the result to end.
func (n notes) begin(subject int64) []byte {
	return append(binary.LittleEndian.AppendUint64(n, uint64(subject)), 0, 0, 0, 0)
}

func (n *notes) end(kind noteKind, buf []byte) {
	added := buf[len(*n):]
	binary.LittleEndian.PutUint32(added[8:], uint32(len(added))<<8|uint32(kind))
	*n = buf
}

// appendText keeps one byte more than maxNoteText, which shows that a text was truncated.
func appendText(buf []byte, text string) []byte {
	text = text[:min(len(text), maxNoteText+1)]
	return append(binary.AppendUvarint(buf, uint64(len(text))), text...)
}

// addSend notes each message of a send; see decodeSend.
func (n *notes) addSend(m *driver.Message) {
	if len(m.Batch) == 0 {
		item := driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties}
		n.addItem(m, &item, m.Sequence)
	}
	for i := range m.Batch {
		n.addItem(m, &m.Batch[i], m.Sequence+int64(i))
	}
}

func (n *notes) addItem(m *driver.Message, item *driver.Item, seq int64) {
	buf := n.begin(int64(refOf(m.Producer, seq)))
	buf = binary.AppendVarint(buf, m.Intended.UnixNano()-int64(item.Waited))
	buf = binary.AppendVarint(buf, int64(m.TopicIndex))

	buf = appendContent(buf, len(item.Body), item.Key, item.Tag)
	for _, p := range item.Properties {
		if p.Name != driver.IdentityProperty {
			buf = appendText(appendText(buf, p.Name), p.Value)
		}
	}
	n.end(noteSend, buf)
}

// appendContent appends the start of a content. The rest of the note must be its properties.
func appendContent(buf []byte, bodySize int, key, tag string) []byte {
	buf = binary.AppendVarint(buf, int64(bodySize))
	return appendText(appendText(buf, key), tag)
}

// addResult notes the result of each message of a send; see decodeResult.
func (n *notes) addResult(m *driver.Message, result *driver.Result) {
	// Some clients return a single ID for a batch, which is that of none of its messages.
	ids := result.MessageID
	if len(m.Batch) > 0 && strings.Count(ids, ",") != len(m.Batch)-1 {
		ids = ""
	}

	// A half message is acknowledged in a queue of the broker's own.
	offset := result.Offset
	if result.Outcome != driver.Acked || m.Transaction != driver.TxNone {
		offset = -1
	}

	for i := range m.Messages() {
		id := ids
		if len(m.Batch) > 0 {
			id, ids, _ = strings.Cut(ids, ",")
		}

		buf := n.begin(int64(refOf(m.Producer, m.Sequence+int64(i))))
		buf = binary.AppendVarint(buf, offset)
		buf = binary.AppendVarint(buf, int64(result.Queue))
		buf = appendText(buf, result.Broker)
		buf = appendText(buf, id)
		n.end(noteResult, buf)

		if offset >= 0 {
			offset++
		}
	}
}

// addReceived notes a message as it was received; see decodeReceived. It compares the message with
// its identity if origin is not nil, and allocates only then.
func (n *notes) addReceived(kind noteKind, subject int64, r *driver.Received, origin *payload.Origin) {
	var difference payload.Difference
	var names []string
	if origin != nil {
		difference = payload.FindDifference(r)
		names = origin.PropertyNames()
	}

	buf := n.begin(subject)
	buf = binary.AppendVarint(buf, r.Offset)
	buf = binary.AppendVarint(buf, int64(r.Queue))
	for _, text := range [...]string{
		r.Broker, r.MessageID, r.Topic, difference.Field, difference.Sent, difference.Received,
	} {
		buf = appendText(buf, text)
	}

	buf = appendContent(buf, len(r.Body), r.Key, r.Tag)
	for _, name := range names {
		buf = appendText(appendText(buf, name), payload.PropertyOf(r.Properties, name))
	}
	n.end(kind, buf)
}

// noteDelivery notes a delivery that the journal has found fault with, or that the run has not sent.
// producer is -1 if that is not known.
func (j *Journal) noteDelivery(message *driver.Received, producer int, isCorrupt bool, at int64) {
	var origin *payload.Origin
	switch {
	case isCorrupt && producer >= 0:
		origin = &j.config.Producers[producer].Origin
	case isCorrupt:
		origin = new(payload.Origin)
	}

	stripe := j.lockStripe(producer)
	defer stripe.Unlock()

	stripe.notes.addReceived(noteDelivery, at, message, origin)
}

// RecordRequest notes the value by which a consumer group matches results with a message.
func (j *Journal) RecordRequest(producer int, seq int64, group int, value string) {
	stripe := j.lockStripe(producer)
	defer stripe.Unlock()

	buf := stripe.notes.begin(int64(refOf(producer, seq)))
	buf = binary.AppendVarint(buf, int64(group))
	buf = binary.AppendVarint(buf, int64(payload.KeyHash(value)))
	buf = appendText(buf, value)
	stripe.notes.end(noteRequest, buf)
}

// AddAltered adds a message of the run that is not as it was sent.
func (r *ReadBack) AddAltered(message *driver.Received, id *payload.Identity, origin *payload.Origin) {
	r.Altered[id.Producer].Add(id.Sequence)
	if len(r.notes) < noteGeneration {
		r.notes.addReceived(noteStored, int64(refOf(id.Producer, id.Sequence)), message, origin)
	}
}

// The notes of a message take about 100 bytes. Sizes are in bytes.
const (
	noteGeneration = 8 << 20
	// maxKeptNotes is enough for about as many missing messages as maxLocations.
	maxKeptNotes = 3 * noteGeneration
	// maxNoteRate bounds what several generators together report in a second, like maxLocationRate.
	maxNoteRate = 100 * maxLocationRate
)

// noteStore has the notes of the latest messages, and of the older ones that may still be needed.
//
// Invariants:
//   - young and old are two generations of all notes. Each exceeds noteGeneration by at most a round.
//   - kept has the older notes of violations, and of the messages that may still become one.
//     Only the former may exceed maxKeptNotes, so that a backlog cannot displace them.
type noteStore struct{ kept, old, young notes }

func (s *noteStore) add(added notes) {
	// Both generations get their final size at once, with room for the round that fills them, so that
	// nothing is allocated or copied later. Only the smallest runs do without that.
	if s.old == nil && len(s.young) > noteGeneration/32 {
		const capacity = noteGeneration + noteGeneration/8
		s.old = make(notes, 0, capacity)
		s.young = append(make(notes, 0, capacity), s.young...)
	}
	s.young = append(s.young, added...)
}

// rotateNotes drops the old generation of notes when the young one is full.
func (l *Ledger) rotateNotes() {
	store := &l.noteStore
	if len(store.young) < noteGeneration {
		return
	}

	violations := subjectsOf(l.violations)
	requests := l.findOpenRequests()

	// The notes that stay move towards the start of their own array.
	kept := store.kept[:0]
	for _, part := range [...]notes{store.kept, store.old} {
		for n := range part.all {
			limit := 0
			switch {
			case violations.has(n):
				limit = maxKeptNotes + noteGeneration
			case n.kind() != noteDelivery && (l.isUnsettled(n.message()) || requests.has(n)):
				limit = maxKeptNotes
			}

			if len(kept) < limit {
				kept = append(kept, n...)
			}
		}
	}

	*store = noteStore{kept: kept, old: store.young, young: store.old[:0]}
}

// isUnsettled reports whether a subscriber may still have to receive a message.
func (l *Ledger) isUnsettled(message messageRef) bool {
	if !isIndex(message.producer(), l.accounts) {
		return false
	}

	account := l.accounts[message.producer()]
	seq := message.sequence()
	for i := range account.subscriptions {
		if s := &account.subscriptions[i]; s.isMissing(seq) && !s.filterUnknown {
			return account.acked.Has(seq) || !account.hasResult(seq)
		}
	}
	return false
}

// findOpenRequests returns the older messages for which Config.IsOpenRequest holds.
func (l *Ledger) findOpenRequests() subjects {
	if l.config.IsOpenRequest == nil {
		return nil
	}

	open := subjects{}
	for _, part := range [...]notes{l.noteStore.kept, l.noteStore.old} {
		for n := range part.all {
			if n.kind() != noteRequest {
				continue
			}

			fields := n.fields()
			group := fields.readInt()
			hash := uint64(fields.relative(0, 0))
			if isIndex(group, l.config.Groups) && l.config.IsOpenRequest(group, hash) {
				open[n.subject()] = true
			}
		}
	}
	return open
}

// subjects is a set of the subjects of notes. A time that equals a messageRef only keeps a note
// that is not needed.
type subjects map[int64]bool

func (s subjects) has(n note) bool { return len(s) > 0 && s[n.subject()] }

func subjectsOf(violations []results.Violation) subjects {
	all := subjects{}
	for i := range violations {
		v := &violations[i]
		all[int64(refOf(v.Producer, v.Sequence))] = true
		if !v.ReceivedAt.IsZero() {
			all[v.ReceivedAt.UnixNano()] = true
		}

		// A message whose offset was reused after a failover is going to be missing.
		if v.Kind == results.KindOffsetConflict {
			all[int64(refOf(v.Earlier.Producer, v.Earlier.Sequence))] = true
		}
	}
	return all
}
