package ledger

import (
	"math/bits"
	"slices"
)

const (
	pageShift = 12
	pageSize  = 1 << pageShift
	maxNumber = 1<<61 - 1

	// maxListLength is the maximum number of present or missing numbers that a page stores as a list.
	maxListLength = 32
	// minSweep is the number of bitmaps below which no sweep is made.
	minSweep = 16
	// maxSpare bounds the free list of bitmaps.
	maxSpare = 8
	// cacheSize is a power of two.
	cacheSize = 8
)

// A SequenceSet is a set of non-negative integers, optimized for a few streams that arrive mostly in order. The
// zero value is empty. It is not safe for concurrent use, not even by readers.
//
// It is a sorted list of pieces: runs of full pages, which are joined when they meet; bitmaps for pages that
// are filling up; and lists for pages with few missing or few present numbers. Memory is therefore bounded by
// what is in flight or missing: 56 bytes per full run, about 130 per page with few missing numbers, and 600 for
// any other page. Add allocates once in thousands of consecutive numbers.
//
// Invariants:
//   - The pieces do not overlap, and a page without a piece is empty.
//   - A complete page is always part of a full piece, and two full pieces are never adjacent.
//   - Each bitmap in the cache belongs to a piece, and each page of lastFull is complete.
type SequenceSet struct {
	pieces []piece
	count  int64

	cache    [cacheSize]cachedBitmap // recently used bitmaps, by page modulo cacheSize
	lastFull piece                   // the full run that was last looked up; the run may have grown since
	spare    []*bitmap

	// A sweep is made when the number of bitmaps reaches sweepAt.
	bitmaps, sweepAt int
}

// piece covers the pages from ≤ page < to. Only a full piece covers more than one page.
type piece struct {
	from, to int64
	bits     *bitmap  // for bitmapPiece
	list     []uint16 // for holesPiece and sparsePiece: sorted positions within the page
	kind     pieceKind
}

type pieceKind uint8

const (
	fullPiece pieceKind = iota
	bitmapPiece
	holesPiece  // the list has what is missing
	sparsePiece // the list has what is present
)

// pageWords has a bit for each number of a page.
type pageWords = [pageSize / 64]uint64

type bitmap struct {
	words   pageWords
	count   int
	touched bool // since the last sweep
}

type cachedBitmap struct {
	page int64
	bits *bitmap
}

// splitNumber returns the page of a number, and its position within that page.
func splitNumber(number int64) (page int64, position uint16) {
	return number >> pageShift, uint16(number & (pageSize - 1))
}

// maskOf returns the bit of a position within its word, which is the word position/64.
func maskOf(position uint16) uint64 { return 1 << (position % 64) }

func (s *SequenceSet) cacheSlot(page int64) *cachedBitmap { return &s.cache[page&(cacheSize-1)] }

// Len returns how many numbers there are in s.
func (s *SequenceSet) Len() int64 { return s.count }

// Has reports whether a number is in s.
func (s *SequenceSet) Has(number int64) bool {
	if number < 0 || s.count == 0 {
		return false
	}

	page, position := splitNumber(number)
	if cached := s.cacheSlot(page); cached.bits != nil && cached.page == page {
		return cached.bits.words[position/64]&maskOf(position) != 0
	}
	if s.lastFull.from <= page && page < s.lastFull.to {
		return true
	}

	return s.hasSlow(page, position)
}

// hasSlow is Has for a page that is in neither cache.
func (s *SequenceSet) hasSlow(page int64, position uint16) bool {
	i, isFound := s.findPiece(page)
	if !isFound {
		return false
	}

	switch piece := &s.pieces[i]; piece.kind {
	case bitmapPiece:
		return piece.bits.words[position/64]&maskOf(position) != 0
	case holesPiece:
		_, isMissing := slices.BinarySearch(piece.list, position)
		return !isMissing
	case sparsePiece:
		_, isPresent := slices.BinarySearch(piece.list, position)
		return isPresent
	default:
		s.lastFull = *piece
		return true
	}
}

// findPiece returns the index of the piece that covers page, or else the index at which such a piece would be inserted.
func (s *SequenceSet) findPiece(page int64) (i int, isFound bool) {
	// Sets grow at the end, so the search begins there, with steps that double.
	hi := len(s.pieces)
	lo := hi - 1
	for step := 1; lo >= 0 && s.pieces[lo].from > page; step *= 2 {
		hi = lo
		lo -= step
	}

	// Now pieces[lo] begins at page or before it, and pieces[hi] after it.
	lo = max(lo, -1)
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

// Add adds a number and reports whether it was new. Numbers below 0 or beyond 2^61 are ignored.
func (s *SequenceSet) Add(number int64) bool {
	if uint64(number) > maxNumber {
		return false
	}

	page, position := splitNumber(number)
	cached := s.cacheSlot(page)
	if cached.bits == nil || cached.page != page {
		return s.addSlow(page, position)
	}

	word := &cached.bits.words[position/64]
	if *word&maskOf(position) != 0 {
		return false
	}

	*word |= maskOf(position)
	s.count++
	cached.bits.count++

	if cached.bits.count == pageSize {
		s.completePage(page)
	}
	return true
}

// addSlow is Add to a page that is not in the cache.
func (s *SequenceSet) addSlow(page int64, position uint16) bool {
	i, isFound := s.findPiece(page)
	if !isFound {
		s.insertPage(i, page)
	}

	piece := &s.pieces[i]
	switch piece.kind {
	case fullPiece:
		return false
	case holesPiece:
		return s.fillHole(i, position)
	case sparsePiece:
		if len(piece.list) < maxListLength {
			return s.addToSparse(piece, position)
		}
		s.convertToBitmap(piece)
	}

	// The page is a bitmap now. Once it is in the cache, the fast path does the rest.
	piece.bits.touched = true
	*s.cacheSlot(page) = cachedBitmap{page: page, bits: piece.bits}
	return s.Add(page<<pageShift | int64(position))
}

// insertPage adds an empty page at index i.
func (s *SequenceSet) insertPage(i int, page int64) {
	added := piece{from: page, to: page + 1, kind: sparsePiece}

	// The first page, and one after a dense page, is likely to fill up.
	followsDensePage := i > 0 && s.pieces[i-1].kind != sparsePiece
	if page == 0 || followsDensePage {
		added.kind = bitmapPiece
		added.bits = s.newBitmap()
		added.bits.touched = true
	}

	s.pieces = slices.Insert(s.pieces, i, added)
	s.sweepBitmaps()
}

func (s *SequenceSet) addToSparse(piece *piece, position uint16) bool {
	isNew := piece.addToList(position)
	if isNew {
		s.count++
	}
	return isNew
}

// fillHole adds a position to the page with holes at index i, and reports whether it was missing.
func (s *SequenceSet) fillHole(i int, position uint16) bool {
	piece := &s.pieces[i]
	wasMissing := piece.removeFromList(position)
	if !wasMissing {
		return false
	}

	s.count++
	if len(piece.list) == 0 {
		s.becomeFull(i)
	}
	return true
}

// addToList reports whether the position was new to the list.
func (p *piece) addToList(position uint16) bool {
	i, isFound := slices.BinarySearch(p.list, position)
	if !isFound {
		p.list = slices.Insert(p.list, i, position)
	}
	return !isFound
}

// removeFromList reports whether the position was in the list.
func (p *piece) removeFromList(position uint16) bool {
	i, isFound := slices.BinarySearch(p.list, position)
	if isFound {
		p.list = slices.Delete(p.list, i, i+1)
	}
	return isFound
}

// completePage turns a complete bitmap into a full piece.
func (s *SequenceSet) completePage(page int64) {
	i, _ := s.findPiece(page)
	s.recycleBitmap(&s.pieces[i])
	s.becomeFull(i)
}

// becomeFull makes the piece at index i a full one, and joins it with full neighbours.
func (s *SequenceSet) becomeFull(i int) {
	joined := piece{from: s.pieces[i].from, to: s.pieces[i].to, kind: fullPiece}
	first, last := i, i

	if i > 0 && s.pieces[i-1].kind == fullPiece && s.pieces[i-1].to == joined.from {
		first = i - 1
		joined.from = s.pieces[first].from
	}
	if i+1 < len(s.pieces) && s.pieces[i+1].kind == fullPiece && s.pieces[i+1].from == joined.to {
		last = i + 1
		joined.to = s.pieces[last].to
	}

	s.pieces[first] = joined
	s.pieces = slices.Delete(s.pieces, first+1, last+1)
}

// AddRange adds the numbers from ≤ number < to and returns how many of them were new.
func (s *SequenceSet) AddRange(from, to int64) (added int64) {
	countBefore := s.count
	from = max(0, from)
	to = min(to, maxNumber+1)

	for from < to {
		// Whole pages are added in one step, and the numbers around them one by one.
		page, position := splitNumber(from)
		if endPage := to >> pageShift; position == 0 && page < endPage {
			s.addPages(page, endPage)
			from = endPage << pageShift
			continue
		}

		for end := min(to, (page+1)<<pageShift); from < end; from++ {
			s.Add(from)
		}
	}

	return s.count - countBefore
}

// addPages makes the pages from ≤ page < to full.
func (s *SequenceSet) addPages(from, to int64) {
	for page := from; page < to; {
		i, isFound := s.findPiece(page)
		if isFound {
			s.fillPiece(&s.pieces[i])
		} else {
			// The new piece reaches up to the next existing one.
			end := to
			if i < len(s.pieces) {
				end = min(end, s.pieces[i].from)
			}

			s.count += (end - page) << pageShift
			s.pieces = slices.Insert(s.pieces, i, piece{from: page, to: end, kind: fullPiece})
		}

		page = s.pieces[i].to
		s.becomeFull(i)
	}
}

// fillPiece counts the numbers that a piece lacks, before it becomes full.
func (s *SequenceSet) fillPiece(piece *piece) {
	switch piece.kind {
	case bitmapPiece:
		s.count += int64(pageSize - piece.bits.count)
		s.recycleBitmap(piece)
	case holesPiece:
		s.count += int64(len(piece.list))
	case sparsePiece:
		s.count += int64(pageSize - len(piece.list))
	}
}

// Remove removes a number and reports whether it was in s.
func (s *SequenceSet) Remove(number int64) bool {
	if !s.Has(number) {
		return false
	}

	s.count--
	s.lastFull = piece{} // It may include the page.

	// The page must first get a form that can have one more hole.
	page, position := splitNumber(number)
	i, _ := s.findPiece(page)
	switch piece := &s.pieces[i]; {
	case piece.kind == fullPiece:
		s.isolatePage(i, page)
		i, _ = s.findPiece(page)
	case piece.kind == holesPiece && len(piece.list) == maxListLength:
		s.convertToBitmap(piece)
	}

	s.removeFromPage(i, position)
	return true
}

// isolatePage splits the full piece at index i, so that page becomes a piece with an empty list of holes.
func (s *SequenceSet) isolatePage(i int, page int64) {
	whole := s.pieces[i]

	parts := make([]piece, 0, 3)
	if whole.from < page {
		parts = append(parts, piece{from: whole.from, to: page, kind: fullPiece})
	}
	parts = append(parts, piece{from: page, to: page + 1, kind: holesPiece})
	if page+1 < whole.to {
		parts = append(parts, piece{from: page + 1, to: whole.to, kind: fullPiece})
	}

	s.pieces = slices.Replace(s.pieces, i, i+1, parts...)
}

// removeFromPage removes a position that is present from the piece at index i, and drops the piece if it becomes empty.
func (s *SequenceSet) removeFromPage(i int, position uint16) {
	switch piece := &s.pieces[i]; piece.kind {
	case holesPiece:
		piece.addToList(position)
	case sparsePiece:
		piece.removeFromList(position)
		if len(piece.list) == 0 {
			s.pieces = slices.Delete(s.pieces, i, i+1)
		}
	case bitmapPiece:
		piece.bits.words[position/64] &^= maskOf(position)
		piece.bits.count--
		if piece.bits.count == 0 {
			s.recycleBitmap(piece)
			s.pieces = slices.Delete(s.pieces, i, i+1)
		}
	}
}

func (s *SequenceSet) newBitmap() *bitmap {
	s.bitmaps++
	if len(s.spare) == 0 {
		return new(bitmap)
	}

	last := len(s.spare) - 1
	recycled := s.spare[last]
	s.spare = s.spare[:last]
	return recycled
}

// recycleBitmap moves the bitmap of a piece to the free list.
func (s *SequenceSet) recycleBitmap(piece *piece) {
	s.bitmaps--
	if cached := s.cacheSlot(piece.from); cached.bits == piece.bits {
		*cached = cachedBitmap{}
	}

	if len(s.spare) < maxSpare {
		*piece.bits = bitmap{}
		s.spare = append(s.spare, piece.bits)
	}
	piece.bits = nil
}

// convertToBitmap turns a list into a bitmap.
func (s *SequenceSet) convertToBitmap(piece *piece) {
	converted := s.newBitmap()
	converted.touched = true

	piece.copyWords(&converted.words)
	for _, word := range converted.words {
		converted.count += bits.OnesCount64(word)
	}

	piece.kind = bitmapPiece
	piece.bits = converted
	piece.list = nil
}

// copyWords writes the bitmap of one of p's pages to words.
func (p *piece) copyWords(words *pageWords) {
	switch p.kind {
	case bitmapPiece:
		*words = p.bits.words
		return
	case sparsePiece:
		*words = pageWords{}
	default:
		for i := range words {
			words[i] = allOnes
		}
	}

	// Flipping a bit clears a hole, or sets a member.
	for _, position := range p.list {
		words[position/64] ^= maskOf(position)
	}
}

// sweepBitmaps converts nearly empty and nearly full bitmaps to lists whenever the number of bitmaps has doubled, which keeps
// the cost per bitmap constant.
func (s *SequenceSet) sweepBitmaps() {
	if s.bitmaps < max(minSweep, s.sweepAt) {
		return
	}

	for i := range s.pieces {
		if piece := &s.pieces[i]; piece.kind == bitmapPiece {
			s.compactBitmap(piece)
		}
	}

	// Only the slow path marks a bitmap as touched, so the next Add to each page must take it.
	clear(s.cache[:])
	s.sweepAt = 2 * s.bitmaps
}

// compactBitmap turns a bitmap into a list, if the list is short.
func (s *SequenceSet) compactBitmap(piece *piece) {
	// A page that was touched since the last sweep may still be filling up, and is left for the next sweep.
	if piece.bits.touched {
		piece.bits.touched = false
		return
	}

	present := piece.bits.count
	missing := pageSize - present
	switch {
	case present <= maxListLength:
		piece.kind = sparsePiece
		piece.list = listBits(&piece.bits.words, findOnes, present)
	case missing <= maxListLength:
		piece.kind = holesPiece
		piece.list = listBits(&piece.bits.words, findZeros, missing)
	default:
		return
	}

	s.recycleBitmap(piece)
}

const allOnes = ^uint64(0)

// bitSearch says which bits of a page to look for. It is the mask that turns these bits into ones.
type bitSearch uint64

const (
	findOnes  bitSearch = 0
	findZeros           = bitSearch(allOnes)
)

// listBits returns the positions of the ones or the zeros of a page, of which there are count.
func listBits(words *pageWords, search bitSearch, count int) []uint16 {
	list := make([]uint16, 0, count)
	for position := nextBit(words, 0, search); position < pageSize; position = nextBit(words, position+1, search) {
		list = append(list, uint16(position))
	}
	return list
}

// nextBit returns the first one or zero of a page from a position on, or pageSize if there is none.
func nextBit(words *pageWords, position int, search bitSearch) int {
	for position < pageSize {
		rest := (words[position>>6] ^ uint64(search)) >> (position & 63)
		if rest != 0 {
			return position + bits.TrailingZeros64(rest)
		}

		// The search goes on at the start of the next word.
		position = (position | 63) + 1
	}
	return pageSize
}
