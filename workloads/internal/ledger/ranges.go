package ledger

import "iter"

// A SequenceSet is read as ranges from ≤ number < to, in ascending order and with adjacent ranges merged, so that the cost
// depends on its pieces and not on its length. A set must not be changed while its ranges are being read.

// Ranges returns the numbers of s as ranges.
func (s *SequenceSet) Ranges() iter.Seq2[int64, int64] { return s.RangesFrom(0) }

// RangesFrom is Ranges for the numbers from first on.
func (s *SequenceSet) RangesFrom(first int64) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		merger := rangeMerger{first: first, yield: yield}

		start, _ := s.findPiece(max(0, first) >> pageShift)
		for i := start; i < len(s.pieces); i++ {
			if !s.pieces[i].addRangesTo(&merger) {
				return
			}
		}

		merger.flush()
	}
}

// lowest returns the lowest number in s, or -1 if s is empty.
func (s *SequenceSet) lowest() int64 {
	for from := range s.Ranges() {
		return from
	}
	return -1
}

// copyRange returns a new set with the numbers of s in begin ≤ number < end, which lets a caller change s while it reads them.
func (s *SequenceSet) copyRange(begin, end int64) *SequenceSet {
	part := new(SequenceSet)
	for from, to := range s.RangesFrom(begin) {
		part.AddRange(from, min(to, end))
	}
	return part
}

// Union adds the numbers of other to s.
func (s *SequenceSet) Union(other *SequenceSet) { addRanges(s, other.Ranges()) }

// Minus returns the ranges of numbers that are in s and not in other.
func (s *SequenceSet) Minus(other *SequenceSet) iter.Seq2[int64, int64] {
	return s.combineWith(other, keepAbsent)
}

// And returns the ranges of numbers that are in both sets.
func (s *SequenceSet) And(other *SequenceSet) iter.Seq2[int64, int64] {
	return s.combineWith(other, keepPresent)
}

// combination says which numbers of a set to keep: those that are present in another set, or those that are absent from it.
type combination bool

const (
	keepPresent combination = true
	keepAbsent  combination = false
)

// combineWith compares both sets page by page, and full runs in one step.
func (s *SequenceSet) combineWith(other *SequenceSet, keep combination) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		merger := rangeMerger{yield: yield}

		for i := range s.pieces {
			piece := &s.pieces[i]
			for page := piece.from; page < piece.to; {
				next, wantsMore := piece.combinePages(page, other, keep, &merger)
				if !wantsMore {
					return
				}
				page = next
			}
		}

		merger.flush()
	}
}

// combinePages combines as many of p's pages from page on as it can in one step, and returns the page that comes next.
func (p *piece) combinePages(page int64, other *SequenceSet, keep combination, merger *rangeMerger) (next int64, wantsMore bool) {
	i, isFound := other.findPiece(page)
	if isFound && other.pieces[i].kind != fullPiece {
		return page + 1, p.combineWords(page, &other.pieces[i], keep, merger)
	}

	// The other set has all of this page or nothing of it, and the same holds for the pages up to next.
	next = p.to
	switch {
	case isFound:
		next = min(next, other.pieces[i].to)
	case i < len(other.pieces):
		next = min(next, other.pieces[i].from)
	}

	if isFound != (keep == keepPresent) {
		return next, true
	}

	kept := *p
	kept.from = page
	kept.to = next
	return next, kept.addRangesTo(merger)
}

// combineWords combines one page of two pieces bit by bit.
func (p *piece) combineWords(page int64, other *piece, keep combination, merger *rangeMerger) (wantsMore bool) {
	var words, otherWords pageWords
	p.copyWords(&words)
	other.copyWords(&otherWords)

	for i := range words {
		if keep == keepPresent {
			words[i] &= otherWords[i]
		} else {
			words[i] &^= otherWords[i]
		}
	}

	return eachRun(&words, page<<pageShift, merger.add)
}

func (p *piece) addRangesTo(merger *rangeMerger) (wantsMore bool) {
	if p.kind == fullPiece {
		return merger.add(p.from<<pageShift, p.to<<pageShift)
	}

	var words pageWords
	p.copyWords(&words)
	return eachRun(&words, p.from<<pageShift, merger.add)
}

// eachRun calls yield for each run of ones in a page that begins with the number base, until yield returns false.
func eachRun(words *pageWords, base int64, yield func(from, to int64) bool) (wantsMore bool) {
	from := nextBit(words, 0, findOnes)
	for from < pageSize {
		to := nextBit(words, from, findZeros)
		if !yield(base+int64(from), base+int64(to)) {
			return false
		}
		from = nextBit(words, to, findOnes)
	}

	return true
}

// rangeMerger coalesces adjacent ranges before it yields them. It therefore holds the latest range back until flush.
type rangeMerger struct {
	first    int64 // lower numbers are omitted
	from, to int64 // the range that is held back; empty if there is none
	yield    func(from, to int64) bool
}

func (m *rangeMerger) add(from, to int64) (wantsMore bool) {
	from = max(from, m.first)
	if from >= to {
		return true
	}

	if m.from < m.to && m.to == from {
		m.to = to
		return true
	}

	wantsMore = m.flush()
	m.from = from
	m.to = to
	return wantsMore
}

func (m *rangeMerger) flush() (wantsMore bool) {
	if m.from >= m.to {
		return true
	}

	wantsMore = m.yield(m.from, m.to)
	m.from = m.to
	return wantsMore
}

func addRanges(set *SequenceSet, ranges iter.Seq2[int64, int64]) {
	for from, to := range ranges {
		set.AddRange(from, to)
	}
}

// countNumbers returns how many numbers there are in ranges.
func countNumbers(ranges iter.Seq2[int64, int64]) (count int64) {
	for from, to := range ranges {
		count += to - from
	}
	return count
}

// eachNumber yields the numbers in ranges one by one.
func eachNumber(ranges iter.Seq2[int64, int64]) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for from, to := range ranges {
			for number := from; number < to; number++ {
				if !yield(number) {
					return
				}
			}
		}
	}
}
