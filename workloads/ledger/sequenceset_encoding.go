package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// A set is encoded as the number of its pieces (uvarint), followed by the pieces in order:
//
//	uvarint  gap<<1 | form     gap: distance from the end of the previous piece, or from 0
//	form 0   uvarint           length of a run of consecutive numbers, at least 1
//	form 1   512 bytes         bitmap of the next 4096 numbers; bit i%8 of byte i/8
//
// A page is written as a bitmap if that is shorter.

// maxRuns is the number of runs above which a page is written as a bitmap.
const maxRuns = 128

var errSet = errors.New("a sequence set is invalid")

func appendSet(b []byte, s *SequenceSet) []byte {
	w := setWriter{}
	w.runs.yield = w.writeRun
	for j := range s.pieces {
		w.piece(&s.pieces[j])
	}
	w.runs.flush()
	return append(binary.AppendUvarint(b, w.pieces), w.out...)
}

type setWriter struct {
	out    []byte
	pieces uint64
	end    int64 // end of the last piece written
	runs   runs
}

func (w *setWriter) piece(p *piece) {
	if p.kind == isFull {
		w.runs.add(p.from<<pageShift, p.to<<pageShift)
		return
	}
	var words pageWords
	p.words(&words)
	base := p.from << pageShift
	if countRuns(&words) <= maxRuns {
		eachRun(&words, base, w.runs.add)
		return
	}
	w.runs.flush()
	w.runs.from, w.runs.to = 0, 0
	w.head(base, 1)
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
	w.head(from, 0)
	w.out, w.end = binary.AppendUvarint(w.out, uint64(to-from)), to
	return true
}

func (w *setWriter) head(at int64, form uint64) {
	w.out = binary.AppendUvarint(w.out, uint64(at-w.end)<<1|form)
	w.pieces++
}

// reader decodes the file. After the first error it returns zeros. Its allocations are bounded by the input size.
type reader struct {
	b       []byte
	version int
	err     error
}

func (c *reader) fail(what string) {
	if c.err == nil {
		c.err = fmt.Errorf("%s, with %d bytes left: the file is damaged", what, len(c.b))
	}
	c.b = nil
}

func (c *reader) uvarint() uint64 {
	v, n := binary.Uvarint(c.b)
	if n <= 0 {
		c.fail("a number is truncated")
		return 0
	}
	c.b = c.b[n:]
	return v
}

func (c *reader) varint() int64 {
	u := c.uvarint()
	return int64(u>>1) ^ -int64(u&1) // zigzag
}

// length reads the count of items that take at least one byte each.
func (c *reader) length(int) int {
	v := c.uvarint()
	if v > uint64(len(c.b)) {
		c.fail(fmt.Sprintf("a length of %d exceeds the file", v))
		return 0
	}
	return int(v)
}

func (c *reader) text(s *string) {
	n := c.length(0)
	*s, c.b = string(c.b[:n]), c.b[n:]
}

func (c *reader) set(s *SequenceSet) {
	end := int64(0)
	for n := c.length(0); n > 0 && c.err == nil; n-- {
		head := c.uvarint()
		if head>>1 > maxNumber || end > maxNumber {
			c.fail(errSet.Error())
			return
		}
		at := end + int64(head>>1)
		if head&1 == 0 {
			end = c.readRun(s, at)
		} else {
			end = c.page(s, at)
		}
	}
}

func (c *reader) readRun(s *SequenceSet, at int64) int64 {
	n := c.uvarint()
	if n == 0 || n > maxNumber {
		c.fail(errSet.Error())
		return at
	}
	s.AddRange(at, at+int64(n))
	return at + int64(n)
}

func (c *reader) page(s *SequenceSet, at int64) int64 {
	if at&(pageSize-1) != 0 || len(c.b) < pageSize/8 {
		c.fail(errSet.Error())
		return at
	}
	var words pageWords
	for w := range words {
		words[w] = binary.LittleEndian.Uint64(c.b[8*w:])
	}
	c.b = c.b[pageSize/8:]
	eachRun(&words, at, func(from, to int64) bool { s.AddRange(from, to); return true })
	return at + pageSize
}
