package ledger

import (
	"encoding/binary"
	"hash/crc32"
	"io/fs"
	"math/bits"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// The ledger's file (results.LedgerFile) is rewritten during the run, so that it survives a crash of the generator:
//
//	8 bytes   "RMQBLDG7"; the digit is the version
//	…         the state, in the order of the code methods below
//	4 bytes   CRC-32C of all preceding bytes, big-endian
//
// Integers are zigzag varints, lists and strings are prefixed with their length (uvarint), booleans are the integer 1
// or 0, and sets are as appendSet writes them. Fields that are coded from new(...) are no longer used.
const (
	fileMagicPrefix = "RMQBLDG"
	fileMagic       = fileMagicPrefix + "7"
)

const maxFileSize = 4 << 30

// errBadFile means that the file is torn, damaged, or of an unsupported version.
var errBadFile = i18n.Errorf("not a ledger that this rmqbench can read")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A coder visits every field of a state in file order. writer and reader both implement coder, so the format is
// defined in one place.
type coder interface {
	number(*int64)
	relative(v, base int64) int64 // codes v as its distance from base, and returns it
	text(*string)
	set(*SequenceSet)
	length(n int) int // writes or reads the length of a list
	failed() bool
}

type writer struct{ buf []byte }

func (w *writer) number(v *int64) { w.buf = binary.AppendVarint(w.buf, *v) }
func (w *writer) relative(v, base int64) int64 {
	w.buf = binary.AppendVarint(w.buf, v-base)
	return v
}
func (w *writer) text(s *string) {
	w.buf = append(binary.AppendUvarint(w.buf, uint64(len(*s))), *s...)
}
func (w *writer) set(s *SequenceSet) { w.buf = appendSet(w.buf, s) }
func (w *writer) failed() bool       { return false }
func (w *writer) length(n int) int {
	w.buf = binary.AppendUvarint(w.buf, uint64(n))
	return n
}

func (c *reader) number(v *int64) { *v = c.varint() }
func (c *reader) failed() bool    { return c.err != nil }

// codeList codes the items of l with f. The reader grows the list item by item, so a corrupt length allocates nothing.
func codeList[T any](c coder, l *[]T, f func(*T)) {
	n := c.length(len(*l))
	for i := 0; i < n && !c.failed(); i++ {
		if i == len(*l) {
			*l = append(*l, *new(T))
		}
		f(&(*l)[i])
	}
}

// codePointers is codeList for a list of pointers.
func codePointers[T any](c coder, l *[]*T, f func(*T)) {
	codeList(c, l, func(p **T) {
		if *p == nil {
			*p = new(T)
		}
		f(*p)
	})
}

func codeBool(c coder, b *bool) {
	n := boolToInt(*b)
	c.number(&n)
	*b = n != 0
}

func codeInts(c coder, all ...*int64) {
	for _, n := range all {
		c.number(n)
	}
}

func codeSets(c coder, all ...*SequenceSet) {
	for _, s := range all {
		c.set(s)
	}
}

// code visits the state.
func (s *state) code(c coder) {
	run := int64(s.run)
	saved := s.savedAt.UnixNano()
	codeInts(c, &run, &saved)
	if s.run != uint64(run) { // Save must not write s.run, which is read without a lock
		s.run = uint64(run)
	}
	s.savedAt = time.Unix(0, saved).UTC()
	codePointers(c, &s.subscribers, func(v *subscriber) { v.code(c) })
	codePointers(c, &s.accounts, func(a *account) { a.code(c, len(s.subscribers)) })
	codeInts(c, &s.foreign, &s.corrupt)
	codeList(c, &s.brokers, c.text)
	codeList(c, &s.violations, func(v *results.Violation) { codeViolation(c, v) })
	codeBool(c, &s.offsetsObserved)
	codeBool(c, &s.readBack)
	codeBool(c, &s.readAll)
	codePointers(c, &s.conflicts, func(q *queueConflicts) {
		c.text(&q.Topic)
		c.text(&q.Broker)
		c.number(&q.Queue)
		c.set(&q.Offsets)
	})

	c.number(&s.misrouted)
}

func (v *subscriber) code(c coder) {
	c.text(&v.groupName)
	c.number(&v.member)
	codeBool(c, &v.filterUnknown)
	codeBool(c, &v.consumedAll)
	codeBool(c, &v.away)
	c.text(&v.topic)
	codeBool(c, &v.contiguous)
	codeInts(c, &v.consumption.received, &v.consumption.identified, &v.consumption.duplicated, &v.consumption.gaps)
	codePointers(c, &v.queues, func(q *queueState) { q.code(c) })
}

func (q *queueState) code(c coder) {
	c.text(&q.broker)
	codeBool(c, &q.isRetry)
	codeInts(c, &q.id, &q.highest, &q.replayed, &q.redelivered, &q.duplicated, &q.notReplayed)
	codeSets(c, &q.received, &q.skipped)
	codeSets(c, &q.foreign, &q.fetchGaps)
	codeInts(c, &q.minOffset, &q.maxOffset, &q.backwardSteps)
	codeBool(c, &q.fetchOrderKnown)

	codeList(c, &q.windows, func(w *redeliveryWindow) {
		codeInts(c, &w.event, &w.lo, &w.hi, &w.growUntil)
		codeSets(c, &w.used, new(SequenceSet))
	})

	codeList(c, &q.rewinds, func(r *rewind) {
		codeInts(c, &r.event, &r.from, &r.to, &r.position)
		codeBool(c, &r.pending)
		codeSets(c, &r.replayed, &r.fresh)
	})
}

func (a *account) code(c coder, subscribers int) {
	codeBool(c, &a.complete)
	codeInts(c, &a.producer, &a.nextSequence, &a.unsent, &a.failedReceived, &a.unknownReceived, &a.visible, &a.corrupt, &a.tooEarly)
	codeSets(c, &a.acked, &a.failed, &a.unknown, &a.rolledBack, &a.receivedUnacked)
	c.number(&a.offsetsCompared)
	codeSets(c, &a.mismatched, &a.disappeared)
	c.number(&a.resends)
	codeList(c, (*[]SequenceSet)(&a.resent), c.set)
	codeSets(c, &a.unsubscribed, &a.deferred, &a.gone, &a.unread)
	a.locations.code(c)

	codeList(c, &a.subscriptions, func(v *subscription) {
		codeInts(c, &v.subscriberIndex, &v.expected, &v.received, &v.duplicated, &v.outOfOrder, &v.retried, &v.unacknowledged)
		codeSets(c, &v.seen, &v.filteredOut, &v.retryAllowed, new(SequenceSet), &v.pendingRetries, new(SequenceSet), &v.dead)
		codeList(c, (*[]SequenceSet)(&v.copies), c.set)
		if r, ok := c.(*reader); ok && (v.subscriberIndex < 0 || v.subscriberIndex >= int64(subscribers)) {
			r.fail(i18n.Errorf("an account refers to an unknown group"))
			v.subscriberIndex = 0
		}
	})
}

// storedLocation is a location in the file.
type storedLocation struct{ sequence, broker, queue, offset int64 }

func (p *locationTable) code(c coder) {
	var all []storedLocation
	for sequence, at := range p.All() {
		all = append(all, storedLocation{sequence, int64(at.Broker), int64(at.Queue), at.Offset})
	}

	codeList(c, &all, func(a *storedLocation) { codeInts(c, &a.sequence, &a.broker, &a.queue, &a.offset) })

	if r, ok := c.(*reader); ok && r.err == nil {
		p.maxOverflow = len(all)
		for _, a := range all {
			p.putOverflow(a.sequence, location{a.offset, int32(max(0, min(a.broker, maxBrokerIndex))), int32(a.queue)})
		}
	}
}

// maxBrokerIndex clamps the broker index in a corrupt file.
const maxBrokerIndex = 1 << 20

func codeViolation(c coder, v *results.Violation) {
	producer := int64(v.Producer)
	queue := int64(v.Queue)
	c.text(&v.Kind)
	c.text(&v.Group)
	c.text(&v.Broker)
	codeInts(c, &producer, &v.Sequence, &queue, &v.Offset)
	codeBool(c, &v.Retry)
	v.Producer = int(producer)
	v.Queue = int(queue)
	codeObservation(c, &v.Earlier)
}

func codeObservation(c coder, o *results.Observation) {
	producer := int64(o.Producer)
	queue := int64(o.Queue)
	c.text(&o.Broker)
	codeInts(c, &producer, &o.Sequence, &queue, &o.Offset)
	o.Producer = int(producer)
	o.Queue = int(queue)
}

// Save atomically replaces the file at path and stamps it with now. Imports may continue meanwhile, but only one Save
// may run at a time. The file is not synced, because that would repeatedly stall brokers on the same disk.
func (l *Ledger) Save(path string, now time.Time) error {
	l.callMu.Lock()
	l.savedAt = now
	b := l.encode()
	l.callMu.Unlock()
	if err := results.ReplaceFileUnsynced(path, b); err != nil {
		return i18n.Errorf("save the ledger: %w", err)
	}
	return nil
}

// readStateFS reads the ledger file from files. Error messages use dir as the name of the directory.
func readStateFS(files fs.FS, dir string) (*state, error) {
	path := filepath.Join(dir, results.LedgerFile)
	info, err := fs.Stat(files, results.LedgerFile)
	if err != nil {
		return nil, i18n.Errorf("read the ledger: %w", err)
	}
	if info.Size() > maxFileSize || info.Mode()&fs.ModeType != 0 {
		return nil, i18n.Errorf("read the ledger %s of %d bytes: %w", path, info.Size(), errBadFile)
	}

	b, err := fs.ReadFile(files, results.LedgerFile)
	if err != nil {
		return nil, i18n.Errorf("read the ledger: %w", err)
	}

	s, err := decodeState(b)
	if err != nil {
		return nil, i18n.Errorf("read the ledger %s: %w", path, err)
	}
	return s, nil
}

func (s *state) encode() []byte {
	w := &writer{buf: []byte(fileMagic)}
	s.code(w)
	return binary.BigEndian.AppendUint32(w.buf, crc32.Checksum(w.buf, castagnoli))
}

func decodeState(b []byte) (*state, error) {
	end := len(b) - crc32.Size
	if end < len(fileMagic) || string(b[:len(fileMagicPrefix)]) != fileMagicPrefix {
		return nil, i18n.Errorf("%w: it does not begin with %s", errBadFile, fileMagicPrefix)
	}

	switch {
	case string(b[:len(fileMagic)]) != fileMagic:
		return nil, i18n.Errorf("%w: its format is %q, and this one reads %q; use the rmqbench that wrote it",
			errBadFile, b[:len(fileMagic)], fileMagic)
	case crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]):
		return nil, i18n.Errorf("%w: its checksum does not match", errBadFile)
	}

	s := new(state)
	r := &reader{buf: b[len(fileMagic):end]}
	s.code(r)
	if r.err == nil && len(r.buf) > 0 {
		r.fail(i18n.Errorf("trailing data follows the ledger"))
	}
	if r.err != nil {
		return nil, i18n.Errorf("%w: %w", errBadFile, r.err)
	}

	return s, nil
}

// A set is encoded as the number of its pieces (uvarint), followed by the pieces in order:
//
//	uvarint  gap<<1 | form     gap: distance from the end of the previous piece, or from 0
//	form 0   uvarint           length of a run of consecutive numbers, at least 1
//	form 1   512 bytes         bitmap of the next 4096 numbers; bit i%8 of byte i/8
//
// A page is written as a bitmap if that is shorter.

// maxRuns is the number of runs above which a page is written as a bitmap.
const maxRuns = 128

var errSet = i18n.Errorf("a sequence set is invalid")

func appendSet(b []byte, s *SequenceSet) []byte {
	w := setWriter{}
	w.merger.yield = w.writeRun
	for j := range s.pieces {
		w.writePiece(&s.pieces[j])
	}
	w.merger.flush()
	return append(binary.AppendUvarint(b, w.pieces), w.out...)
}

type setWriter struct {
	out    []byte
	pieces uint64
	end    int64 // end of the last piece written
	merger rangeMerger
}

func (w *setWriter) writePiece(p *piece) {
	if p.kind == fullPiece {
		w.merger.add(p.from<<pageShift, p.to<<pageShift)
		return
	}

	var words pageWords
	p.copyWords(&words)
	base := p.from << pageShift
	if countRuns(&words) <= maxRuns {
		eachRun(&words, base, w.merger.add)
		return
	}

	w.merger.flush()
	w.merger.from = 0
	w.merger.to = 0
	w.writeHead(base, 1)

	for _, word := range words {
		w.out = binary.LittleEndian.AppendUint64(w.out, word)
	}

	w.end = base + pageSize
}

// countRuns counts the runs of ones. It must be fast, because a set is locked while it is written.
func countRuns(words *pageWords) (n int) {
	before := uint64(0)
	for _, w := range words {
		n += bits.OnesCount64(w &^ (w<<1 | before))
		before = w >> 63
	}
	return n
}

func (w *setWriter) writeRun(from, to int64) bool {
	w.writeHead(from, 0)
	w.out = binary.AppendUvarint(w.out, uint64(to-from))
	w.end = to
	return true
}

func (w *setWriter) writeHead(at int64, form uint64) {
	w.out = binary.AppendUvarint(w.out, uint64(at-w.end)<<1|form)
	w.pieces++
}

// reader decodes the file. After the first error it returns zeros. Its allocations are bounded by the input size.
type reader struct {
	buf []byte
	err error
}

func (c *reader) fail(what error) {
	if c.err == nil {
		c.err = i18n.Errorf("%w, with %d bytes left: the file is damaged", what, len(c.buf))
	}
	c.buf = nil
}

func (c *reader) uvarint() uint64 {
	v, n := binary.Uvarint(c.buf)
	if n <= 0 {
		c.fail(i18n.Errorf("a number is truncated"))
		return 0
	}
	c.buf = c.buf[n:]
	return v
}

func (c *reader) varint() int64 {
	u := c.uvarint()
	return int64(u>>1) ^ -int64(u&1) // zigzag
}

// relative decodes varints of one to four bytes inline, because a coordinator reads millions of varints per second.
func (c *reader) relative(_, base int64) int64 {
	const moreBits = 0x80808080
	if len(c.buf) <= 4 || binary.LittleEndian.Uint32(c.buf)&moreBits == moreBits {
		return base + c.varint()
	}

	word := binary.LittleEndian.Uint32(c.buf)
	ends := ^word & moreBits
	word &= ends ^ (ends - 1)
	c.buf = c.buf[bits.TrailingZeros32(ends)>>3&3+1:]
	u := int64(word&0x7f | word>>1&(0x7f<<7) | word>>2&(0x7f<<14) | word>>3&(0x7f<<21))
	return base + (u>>1 ^ -(u & 1))
}

// length reads the count of items that take at least one byte each.
func (c *reader) length(int) int {
	v := c.uvarint()
	if v > uint64(len(c.buf)) {
		c.fail(i18n.Errorf("a length of %d exceeds the file", v))
		return 0
	}
	return int(v)
}

func (c *reader) text(s *string) {
	n := c.length(0)
	*s = string(c.buf[:n])
	c.buf = c.buf[n:]
}

func (c *reader) set(s *SequenceSet) {
	end := int64(0)
	for n := c.length(0); n > 0 && c.err == nil; n-- {
		head := c.uvarint()
		if head>>1 > maxNumber || end > maxNumber {
			c.fail(errSet)
			return
		}

		at := end + int64(head>>1)
		if head&1 == 0 {
			end = c.readRun(s, at)
		} else {
			end = c.readPage(s, at)
		}
	}
}

func (c *reader) readRun(s *SequenceSet, at int64) int64 {
	n := c.uvarint()
	if n == 0 || n > maxNumber {
		c.fail(errSet)
		return at
	}
	s.AddRange(at, at+int64(n))
	return at + int64(n)
}

func (c *reader) readPage(s *SequenceSet, at int64) int64 {
	if at&(pageSize-1) != 0 || len(c.buf) < pageSize/8 {
		c.fail(errSet)
		return at
	}

	var words pageWords
	for w := range words {
		words[w] = binary.LittleEndian.Uint64(c.buf[8*w:])
	}

	c.buf = c.buf[pageSize/8:]
	eachRun(&words, at, func(from, to int64) bool {
		s.AddRange(from, to)
		return true
	})
	return at + pageSize
}
