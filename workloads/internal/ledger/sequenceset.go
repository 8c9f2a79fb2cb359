package ledger

import (
	"iter"
	"math/bits"
	"slices"
)

const (
	pageShift = 12
	pageSize  = 1 << pageShift
	// maxListLength is the maximum number of present or missing entries that a page stores as a list.
	maxListLength = 32
	// minSweep is the number of bitmaps below which no sweep is made.
	minSweep  = 16
	maxNumber = 1<<61 - 1
	// maxSpare bounds the free list of bitmaps.
	maxSpare = 8
)

// A SequenceSet is a set of non-negative integers, optimized for a few streams that arrive mostly in order. The
// zero value is empty. It is not safe for concurrent use, not even by readers.
//
// It is a sorted list of pieces: runs of full pages, which are joined when they meet; bitmaps for pages that
// are filling up; and lists for pages with few missing or few present numbers. Memory is therefore bounded by
// what is in flight or missing: 56 bytes per full run, about 130 per page with few missing numbers, and 600 for
// any other page. Add allocates once in thousands of consecutive numbers.
type SequenceSet struct {
	pieces   []piece
	count    int64
	cache    [8]cachedBitmap // recently used bitmaps, by page
	lastFull piece           // the full run that was last looked up; the run may have grown since
	spare    []*bitmap
	// A sweep is made when the number of bitmaps reaches sweepAt.
	bitmaps, sweepAt int
}

// piece covers the pages from ≤ page < to. Only a full piece covers more than one page.
type piece struct {
	from, to int64
	bits     *bitmap  // for isBitmap
	list     []uint16 // for isHoles and isFew: sorted numbers within the page
	kind     pieceKind
}

type pieceKind uint8

const (
	fullPiece pieceKind = iota
	bitmapPiece
	holesPiece  // few lists what is missing
	sparsePiece // few lists what is present
)

type bitmap struct {
	words   pageWords
	count   int
	touched bool // since the last sweep
}

type cachedBitmap struct {
	page int64
	bits *bitmap
}

// Len returns how many numbers there are in s.
func (s *SequenceSet) Len() int64 { return s.count }

// Add adds i and reports whether it was new. Numbers below 0 or beyond 2^61 are ignored.
func (s *SequenceSet) Add(i int64) bool {
	if uint64(i) > maxNumber {
		return false
	}

	page := i >> pageShift
	c := &s.cache[page&7]
	if c.bits == nil || c.page != page {
		return s.addSlow(page, uint16(i&(pageSize-1)))
	}

	word := &c.bits.words[i&(pageSize-1)>>6]
	bit := uint64(1) << (i & 63)
	if *word&bit != 0 {
		return false
	}

	*word |= bit
	s.count++
	c.bits.count++
	if c.bits.count == pageSize {
		s.completePage(page)
	}

	return true
}

// Has reports whether i is in s.
func (s *SequenceSet) Has(i int64) bool {
	if i < 0 || s.count == 0 {
		return false
	}
	page := i >> pageShift
	if c := &s.cache[page&7]; c.bits != nil && c.page == page {
		return c.bits.words[i&(pageSize-1)>>6]&(1<<(i&63)) != 0
	}
	return (s.lastFull.from <= page && page < s.lastFull.to) || s.hasSlow(page, uint16(i&(pageSize-1)))
}

func (s *SequenceSet) hasSlow(page int64, i uint16) bool {
	j, ok := s.findPiece(page)
	if ok && s.pieces[j].kind == fullPiece {
		s.lastFull = s.pieces[j]
	}
	return ok && s.pieces[j].has(i)
}

func (p *piece) has(i uint16) bool {
	switch p.kind {
	case bitmapPiece:
		return p.bits.words[i>>6]&(1<<(i&63)) != 0
	case holesPiece:
		_, missing := slices.BinarySearch(p.list, i)
		return !missing
	case sparsePiece:
		_, there := slices.BinarySearch(p.list, i)
		return there
	}

	return true
}

// findPiece returns the index of the piece that covers page, or else the insertion point. It gallops from the end,
// where sets grow.
func (s *SequenceSet) findPiece(page int64) (int, bool) {
	hi := len(s.pieces)
	lo := hi - 1
	for step := 1; lo >= 0 && s.pieces[lo].from > page; step *= 2 {
		hi = lo
		lo -= step
	}

	lo = max(lo, -1) // pieces[lo] begins at page or before it, pieces[hi] after it
	for lo+1 < hi {
		if mid := int(uint(lo+hi) / 2); s.pieces[mid].from <= page {
			lo = mid
		} else {
			hi = mid
		}
	}

	if lo >= 0 && page < s.pieces[lo].to {
		return lo, true
	}
	return hi, false
}

// addSlow is Add to a page that is not in the cache.
func (s *SequenceSet) addSlow(page int64, i uint16) bool {
	j, ok := s.findPiece(page)
	if !ok {
		s.insertPage(j, page)
	}

	p := &s.pieces[j]
	switch p.kind {
	case fullPiece:
		return false
	case holesPiece:
		return s.fillHole(j, i)
	case sparsePiece:
		if len(p.list) < maxListLength {
			var fresh bool
			p.list, fresh = insertSorted(p.list, i)
			s.count += boolToInt(fresh)
			return fresh
		}
		s.convertToBitmap(p)
	}

	p.bits.touched = true
	s.cache[page&7] = cachedBitmap{page, p.bits}
	return s.Add(page<<pageShift | int64(i))
}

// insertPage adds an empty page at index j: a bitmap next to dense pages, and a list among sparse pages.
func (s *SequenceSet) insertPage(j int, page int64) {
	p := piece{from: page, to: page + 1, kind: sparsePiece}
	if page == 0 || (j > 0 && s.pieces[j-1].kind != sparsePiece) {
		p.kind, p.bits = bitmapPiece, s.newBitmap()
		p.bits.touched = true
	}
	s.pieces = slices.Insert(s.pieces, j, p)
	s.sweepBitmaps()
}

func (s *SequenceSet) fillHole(j int, i uint16) bool {
	p := &s.pieces[j]
	at, missing := slices.BinarySearch(p.list, i)
	if !missing {
		return false
	}

	s.count++
	p.list = slices.Delete(p.list, at, at+1)
	if len(p.list) == 0 {
		s.becomeFull(j)
	}

	return true
}

func insertSorted(few []uint16, i uint16) ([]uint16, bool) {
	at, there := slices.BinarySearch(few, i)
	if there {
		return few, false
	}
	return slices.Insert(few, at, i), true
}

func (s *SequenceSet) newBitmap() *bitmap {
	s.bitmaps++
	if n := len(s.spare); n > 0 {
		b := s.spare[n-1]
		s.spare = s.spare[:n-1]
		return b
	}
	return new(bitmap)
}

// recycleBitmap moves p's bitmap to the free list.
func (s *SequenceSet) recycleBitmap(p *piece) {
	s.bitmaps--
	if c := &s.cache[p.from&7]; c.bits == p.bits {
		*c = cachedBitmap{}
	}
	if len(s.spare) < maxSpare {
		*p.bits = bitmap{}
		s.spare = append(s.spare, p.bits)
	}

	p.bits = nil
}

// convertToBitmap turns a list into a bitmap.
func (s *SequenceSet) convertToBitmap(p *piece) {
	b := s.newBitmap()
	p.copyWords(&b.words)

	for _, w := range b.words {
		b.count += bits.OnesCount64(w)
	}

	b.touched = true
	p.bits = b
	p.list = nil
	p.kind = bitmapPiece
}

// copyWords writes the bitmap of one of p's pages to out.
func (p *piece) copyWords(out *pageWords) {
	switch p.kind {
	case bitmapPiece:
		*out = p.bits.words
		return
	case sparsePiece:
		*out = pageWords{}
	default:
		for w := range out {
			out[w] = ^uint64(0)
		}
	}

	for _, i := range p.list { // clears holes, or sets members
		out[i>>6] ^= 1 << (i & 63)
	}
}

// completePage turns a complete bitmap into a full piece.
func (s *SequenceSet) completePage(page int64) {
	j, _ := s.findPiece(page)
	s.recycleBitmap(&s.pieces[j])
	s.becomeFull(j)
}

// becomeFull joins the page with full neighbours.
func (s *SequenceSet) becomeFull(j int) {
	p := s.pieces[j]
	p.kind = fullPiece
	p.list = nil
	from, to := j, j+1
	if j > 0 && s.pieces[j-1].kind == fullPiece && s.pieces[j-1].to == p.from {
		from = j - 1
		p.from = s.pieces[j-1].from
	}
	if to < len(s.pieces) && s.pieces[to].kind == fullPiece && s.pieces[to].from == p.to {
		p.to = s.pieces[to].to
		to++
	}

	s.pieces[from] = p
	s.pieces = slices.Delete(s.pieces, from+1, to)
}

// sweepBitmaps converts nearly empty and nearly full bitmaps to lists whenever the number of bitmaps has doubled. A
// page that was touched since the last sweep is left for the next sweep.
func (s *SequenceSet) sweepBitmaps() {
	if s.bitmaps < max(minSweep, s.sweepAt) {
		return
	}

	for j := range s.pieces {
		if p := &s.pieces[j]; p.kind == bitmapPiece {
			s.compactBitmap(p)
		}
	}

	s.cache = [8]cachedBitmap{} // so that the next touch is seen
	s.sweepAt = 2 * s.bitmaps
}

func (s *SequenceSet) compactBitmap(p *piece) {
	n := p.bits.count
	switch {
	case p.bits.touched:
		p.bits.touched = false
		return
	case n > maxListLength && n < pageSize-maxListLength:
		return
	}

	p.kind = sparsePiece
	flip := uint64(0)
	if n > maxListLength {
		p.kind = holesPiece
		flip = ^uint64(0)
		n = pageSize - n
	}

	p.list = make([]uint16, 0, n)
	for w, word := range p.bits.words {
		for m := word ^ flip; m != 0; m &= m - 1 {
			p.list = append(p.list, uint16(w<<6|bits.TrailingZeros64(m)))
		}
	}

	s.recycleBitmap(p)
}

// Remove removes i and reports whether it was in s.
func (s *SequenceSet) Remove(i int64) bool {
	if !s.Has(i) {
		return false
	}

	s.count--
	s.lastFull = piece{}
	page := i >> pageShift
	at := uint16(i & (pageSize - 1))

	j, _ := s.findPiece(page)
	switch p := &s.pieces[j]; p.kind {
	case fullPiece:
		s.isolatePage(j, page)
		j, _ = s.findPiece(page)
	case holesPiece:
		if len(p.list) == maxListLength {
			s.convertToBitmap(p)
		}
	}

	s.removeFromPage(j, at)
	return true
}

// isolatePage isolates page from the full piece j, as an empty list of holes.
func (s *SequenceSet) isolatePage(j int, page int64) {
	p := s.pieces[j]
	parts := make([]piece, 0, 3)
	if p.from < page {
		parts = append(parts, piece{from: p.from, to: page})
	}

	parts = append(parts, piece{from: page, to: page + 1, kind: holesPiece})
	if page+1 < p.to {
		parts = append(parts, piece{from: page + 1, to: p.to})
	}

	s.pieces = slices.Replace(s.pieces, j, j+1, parts...)
}

func (s *SequenceSet) removeFromPage(j int, at uint16) {
	p := &s.pieces[j]
	switch p.kind {
	case holesPiece:
		p.list, _ = insertSorted(p.list, at)
		return
	case sparsePiece:
		k, _ := slices.BinarySearch(p.list, at)
		p.list = slices.Delete(p.list, k, k+1)
	case bitmapPiece:
		p.bits.words[at>>6] &^= 1 << (at & 63)
		p.bits.count--
		if p.bits.count == 0 {
			s.recycleBitmap(p)
			p.kind = sparsePiece
		}
	}

	if p.kind == sparsePiece && len(p.list) == 0 {
		s.pieces = slices.Delete(s.pieces, j, j+1)
	}
}

func boolToInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

type pageWords = [pageSize / 64]uint64

// Ranges returns the numbers of s as ranges from ≤ i < to, in order and with adjacent ranges merged.
func (s *SequenceSet) Ranges() iter.Seq2[int64, int64] { return s.RangesFrom(0) }

// RangesFrom is Ranges for the numbers from first on.
func (s *SequenceSet) RangesFrom(first int64) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		j, _ := s.findPiece(max(0, first) >> pageShift)
		r := rangeMerger{first: first, yield: yield}
		for ; j < len(s.pieces); j++ {
			if !s.pieces[j].addRangesTo(&r) {
				return
			}
		}
		r.flush()
	}
}

// rangeMerger coalesces adjacent ranges before it yields them.
type rangeMerger struct {
	first    int64 // lower numbers are omitted
	from, to int64
	yield    func(from, to int64) bool
}

func (r *rangeMerger) add(from, to int64) bool {
	from = max(from, r.first)
	switch {
	case from >= to:
		return true
	case from == r.to && r.from < r.to:
		r.to = to
		return true
	}

	ok := r.flush()
	r.from = from
	r.to = to
	return ok
}

func (r *rangeMerger) flush() bool { return r.from >= r.to || r.yield(r.from, r.to) }

func (p *piece) addRangesTo(r *rangeMerger) bool {
	if p.kind == fullPiece {
		return r.add(p.from<<pageShift, p.to<<pageShift)
	}
	var w pageWords
	p.copyWords(&w)
	return eachRun(&w, p.from<<pageShift, r.add)
}

// eachRun calls f for each run of ones in w, whose first bit represents the number base.
func eachRun(w *pageWords, base int64, f func(from, to int64) bool) bool {
	for i := 0; i < pageSize; {
		from := nextBit(w, i, 0)
		if from == pageSize {
			return true
		}
		i = nextBit(w, from, ^uint64(0))
		if !f(base+int64(from), base+int64(i)) {
			return false
		}
	}

	return true
}

// nextBit returns the first bit of w from i on that is set (flip 0) or not (flip all ones), or pageSize.
func nextBit(w *pageWords, i int, flip uint64) int {
	for i < pageSize {
		if m := (w[i>>6] ^ flip) >> (i & 63); m != 0 {
			return i + bits.TrailingZeros64(m)
		}
		i = (i | 63) + 1
	}
	return pageSize
}

// Minus returns the ranges of numbers that are in s and not in t, in order.
func (s *SequenceSet) Minus(t *SequenceSet) iter.Seq2[int64, int64] { return s.combineWith(t, false) }

// And returns the ranges of numbers that are in both sets, in order.
func (s *SequenceSet) And(t *SequenceSet) iter.Seq2[int64, int64] { return s.combineWith(t, true) }

// combineWith compares both sets page by page, and full runs in one step.
func (s *SequenceSet) combineWith(t *SequenceSet, both bool) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		r := rangeMerger{yield: yield}
		for j := range s.pieces {
			p := &s.pieces[j]
			for page := p.from; page < p.to; {
				next, ok := p.combinePages(t, page, both, &r)
				if !ok {
					return
				}
				page = next
			}
		}

		r.flush()
	}
}

// combinePages processes p's pages from page up to next.
func (p *piece) combinePages(t *SequenceSet, page int64, both bool, r *rangeMerger) (next int64, ok bool) {
	j, there := t.findPiece(page)
	if !there || t.pieces[j].kind == fullPiece {
		next = p.to
		if j < len(t.pieces) {
			next = min(next, t.pieces[j].from)
		}
		if there {
			next = min(p.to, t.pieces[j].to)
		}
		if there != both {
			return next, true
		}

		part := *p
		part.from = page
		part.to = next
		return next, part.addRangesTo(r)
	}

	var a, b pageWords
	p.copyWords(&a)
	t.pieces[j].copyWords(&b)

	for w := range a {
		if !both {
			b[w] = ^b[w]
		}
		a[w] &= b[w]
	}

	return page + 1, eachRun(&a, page<<pageShift, r.add)
}

// AddRange adds the numbers from ≤ i < to and returns how many of them were new.
func (s *SequenceSet) AddRange(from, to int64) (added int64) {
	before := s.count
	from = max(0, from)
	to = min(to, maxNumber+1)
	for from < to {
		page := from >> pageShift
		if whole := to >> pageShift; from&(pageSize-1) == 0 && page < whole {
			s.addPages(page, whole)
			from = whole << pageShift
			continue
		}

		for end := min(to, (page+1)<<pageShift); from < end; from++ {
			s.Add(from)
		}
	}

	return s.count - before
}

// addPages makes the pages from ≤ page < to full.
func (s *SequenceSet) addPages(from, to int64) {
	for page := from; page < to; {
		j, there := s.findPiece(page)
		if !there {
			end := to
			if j < len(s.pieces) {
				end = min(end, s.pieces[j].from)
			}
			s.count += (end - page) << pageShift
			s.pieces = slices.Insert(s.pieces, j, piece{from: page, to: end})
			page = end
		} else {
			page = s.pieces[j].to
			s.fillPiece(j)
		}

		j, _ = s.findPiece(page - 1)
		s.becomeFull(j)
	}
}

func (s *SequenceSet) fillPiece(j int) {
	p := &s.pieces[j]
	switch p.kind {
	case bitmapPiece:
		s.count += int64(pageSize - p.bits.count)
		s.recycleBitmap(p)
	case holesPiece:
		s.count += int64(len(p.list))
	case sparsePiece:
		s.count += int64(pageSize - len(p.list))
	}

	p.kind = fullPiece
	p.list = nil
}

// Union adds the numbers of t to s.
func (s *SequenceSet) Union(t *SequenceSet) { addRanges(s, t.Ranges()) }

// addRanges adds ranges to s.
func addRanges(s *SequenceSet, ranges iter.Seq2[int64, int64]) {
	for from, to := range ranges {
		s.AddRange(from, to)
	}
}

// eachNumber yields the numbers in ranges one by one.
func eachNumber(ranges iter.Seq2[int64, int64]) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for from, to := range ranges {
			for ; from < to; from++ {
				if !yield(from) {
					return
				}
			}
		}
	}
}
