package ledger

import (
	"encoding/binary"
	"math/bits"

	"rmqbench/internal/i18n"
)

// A coder visits the fields of a value in the order of its encoding. writer and reader both implement coder, so a format is
// defined in one place: a code method, which reads the fields with a writer and sets them with a reader.
//
// Integers are zigzag varints, lists and strings are prefixed with their length (uvarint), booleans are the integer 1
// or 0, and sets are as appendSet writes them.
type coder interface {
	number(*int64)
	relative(value, base int64) int64 // codes value as its distance from base, and returns it
	text(*string)
	bytes(*[]byte) // a reader reuses the array
	set(*SequenceSet)
	length(n int) int // codes the length of a list, and returns it
	failed() bool
}

// codeList codes the items of a list with codeItem. The reader grows the list item by item, so a corrupt length allocates
// nothing.
func codeList[T any](c coder, list *[]T, codeItem func(*T)) {
	length := c.length(len(*list))
	for i := 0; i < length && !c.failed(); i++ {
		if i == len(*list) {
			*list = append(*list, *new(T))
		}
		codeItem(&(*list)[i])
	}
}

// codePointers is codeList for a list of pointers.
func codePointers[T any](c coder, list *[]*T, codeItem func(*T)) {
	codeList(c, list, func(item **T) {
		if *item == nil {
			*item = new(T)
		}
		codeItem(*item)
	})
}

// codeLength codes and returns the length of a list. A reader resizes the list, without clearing its items.
func codeLength[T any](c coder, list *[]T) int {
	length := c.length(len(*list))

	// The list is recycled, and the spare room keeps a slightly longer one from being allocated again.
	if length > cap(*list) {
		*list = make([]T, length, length+length/4)
	}

	*list = (*list)[:length]
	return length
}

// bitOf returns the encoding of a boolean.
func bitOf(value bool) int64 {
	if value {
		return 1
	}
	return 0
}

func codeBool(c coder, value *bool) { *value = c.relative(bitOf(*value), 0) != 0 }

func codeInt(c coder, value *int) { *value = int(c.relative(int64(*value), 0)) }

func codeInts(c coder, values ...*int64) {
	for _, value := range values {
		c.number(value)
	}
}

func codeSets(c coder, sets ...*SequenceSet) {
	for _, set := range sets {
		c.set(set)
	}
}

func (m *multiset) code(c coder) { codeList(c, (*[]SequenceSet)(m), c.set) }

// writer is the coder that encodes.
type writer struct{ buf []byte }

func (w *writer) number(value *int64) { w.buf = binary.AppendVarint(w.buf, *value) }

func (w *writer) relative(value, base int64) int64 {
	w.buf = binary.AppendVarint(w.buf, value-base)
	return value
}

func (w *writer) text(text *string) {
	w.length(len(*text))
	w.buf = append(w.buf, *text...)
}

func (w *writer) bytes(data *[]byte) {
	w.length(len(*data))
	w.buf = append(w.buf, *data...)
}

func (w *writer) set(set *SequenceSet) { w.buf = appendSet(w.buf, set) }

func (w *writer) length(n int) int {
	w.buf = binary.AppendUvarint(w.buf, uint64(n))
	return n
}

func (w *writer) failed() bool { return false }

// reader is the coder that decodes. After the first error it returns zeros. Its allocations are bounded by the input size.
type reader struct {
	buf []byte // what has not been read yet
	err error
}

func (r *reader) failed() bool { return r.err != nil }

func (r *reader) fail(cause error) {
	if r.err == nil {
		r.err = i18n.Errorf("%w, with %d {byte|bytes} left: the file is damaged", cause, len(r.buf))
	}
	r.buf = nil
}

func (r *reader) readUvarint() uint64 {
	value, size := binary.Uvarint(r.buf)
	if size <= 0 {
		r.fail(i18n.Errorf("a number is truncated"))
		return 0
	}

	r.buf = r.buf[size:]
	return value
}

// fromZigzag returns the signed number that binary.AppendVarint has encoded as an unsigned one.
func fromZigzag(value uint64) int64 { return int64(value>>1) ^ -int64(value&1) }

func (r *reader) number(value *int64) { *value = fromZigzag(r.readUvarint()) }

// relative decodes varints of one to four bytes without a loop, because a coordinator reads millions of varints per second.
func (r *reader) relative(_, base int64) int64 {
	// The high bit of each byte says that another byte follows.
	const moreBits = 0x80808080
	if len(r.buf) <= 4 || binary.LittleEndian.Uint32(r.buf)&moreBits == moreBits {
		return base + fromZigzag(r.readUvarint())
	}

	// The lowest bit of ends is in the varint's last byte. The bytes above it belong to the next number, and are cleared.
	word := binary.LittleEndian.Uint32(r.buf)
	ends := ^word & moreBits
	word &= ends ^ (ends - 1)

	// The mask changes nothing, but shows the compiler that the slice is long enough.
	lastByte := (bits.TrailingZeros32(ends) >> 3) & 3
	r.buf = r.buf[lastByte+1:]

	// Each byte contributes its low seven bits.
	value := word&0x7f | (word>>1)&(0x7f<<7) | (word>>2)&(0x7f<<14) | (word>>3)&(0x7f<<21)
	return base + fromZigzag(uint64(value))
}

// length reads the count of items that take at least one byte each.
func (r *reader) length(int) int {
	length := r.readUvarint()
	if length > uint64(len(r.buf)) {
		r.fail(i18n.Errorf("a length of %d exceeds the file", length))
		return 0
	}
	return int(length)
}

func (r *reader) text(text *string) {
	length := r.length(0)
	*text = string(r.buf[:length])
	r.buf = r.buf[length:]
}

func (r *reader) bytes(data *[]byte) {
	length := r.length(0)
	*data = append((*data)[:0], r.buf[:length]...)
	r.buf = r.buf[length:]
}

func (r *reader) readInt() int { return int(r.relative(0, 0)) }

func (r *reader) readText() (text string) {
	r.text(&text)
	return text
}

// A set is encoded as the number of its pieces (uvarint), followed by the pieces in order:
//
//	uvarint     gap<<1 | form  gap: distance from the end of the previous piece, or from 0
//	formRun     uvarint        length of a run of consecutive numbers, at least 1
//	formBitmap  512 bytes      bitmap of the next 4096 numbers; bit i%8 of byte i/8
const (
	formRun    = 0
	formBitmap = 1

	// maxRuns is the number of runs above which a page is written as a bitmap, because that is shorter.
	maxRuns = 128
)

var errSet = i18n.Errorf("a sequence set is invalid")

func appendSet(buf []byte, set *SequenceSet) []byte {
	w := setWriter{}
	w.merger.yield = w.writeRun
	for i := range set.pieces {
		w.writePiece(&set.pieces[i])
	}
	w.merger.flush()

	buf = binary.AppendUvarint(buf, w.pieces)
	return append(buf, w.buf...)
}

// setWriter encodes the pieces of a set into a buffer of its own, because their number is known only afterwards.
type setWriter struct {
	buf    []byte
	pieces uint64
	end    int64 // of the last piece written
	merger rangeMerger
}

func (w *setWriter) writePiece(piece *piece) {
	base := piece.from << pageShift
	if piece.kind == fullPiece {
		w.merger.add(base, piece.to<<pageShift)
		return
	}

	var words pageWords
	piece.copyWords(&words)
	if countRuns(&words) <= maxRuns {
		eachRun(&words, base, w.merger.add)
		return
	}

	// The run that the merger holds back precedes this page.
	w.merger.flush()

	w.writeHead(base, formBitmap)
	for _, word := range words {
		w.buf = binary.LittleEndian.AppendUint64(w.buf, word)
	}
	w.end = base + pageSize
}

// countRuns counts the runs of ones. It must be fast, because the ledger is locked while it is written.
func countRuns(words *pageWords) (count int) {
	var carry uint64 // the highest bit of the previous word
	for _, word := range words {
		// A run begins at each one that follows a zero.
		count += bits.OnesCount64(word &^ (word<<1 | carry))
		carry = word >> 63
	}
	return count
}

func (w *setWriter) writeRun(from, to int64) bool {
	w.writeHead(from, formRun)
	w.buf = binary.AppendUvarint(w.buf, uint64(to-from))
	w.end = to
	return true
}

func (w *setWriter) writeHead(begin int64, form uint64) {
	gap := uint64(begin - w.end)
	w.buf = binary.AppendUvarint(w.buf, gap<<1|form)
	w.pieces++
}

func (r *reader) set(set *SequenceSet) {
	var end int64
	for pieces := r.length(0); pieces > 0 && !r.failed(); pieces-- {
		head := r.readUvarint()
		gap, form := head>>1, head&1

		// The limits keep the sum from overflowing.
		if gap > maxNumber || end > maxNumber {
			r.fail(errSet)
			return
		}

		begin := end + int64(gap)
		if form == formRun {
			end = r.readRun(set, begin)
		} else {
			end = r.readPage(set, begin)
		}
	}
}

func (r *reader) readRun(set *SequenceSet, begin int64) (end int64) {
	length := r.readUvarint()
	if length == 0 || length > maxNumber {
		r.fail(errSet)
		return begin
	}

	end = begin + int64(length)
	set.AddRange(begin, end)
	return end
}

func (r *reader) readPage(set *SequenceSet, begin int64) (end int64) {
	const pageBytes = pageSize / 8
	if begin%pageSize != 0 || len(r.buf) < pageBytes {
		r.fail(errSet)
		return begin
	}

	var words pageWords
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(r.buf[8*i:])
	}
	r.buf = r.buf[pageBytes:]

	eachRun(&words, begin, func(from, to int64) bool {
		set.AddRange(from, to)
		return true
	})
	return begin + pageSize
}
