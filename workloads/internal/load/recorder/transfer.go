package recorder

import (
	"encoding/binary"
	"math"
	"time"

	"rmqbench/internal/i18n"
)

// Tallies travel from a generator's Recorder to the coordinator's, where they are added in a stripe as if the
// coordinator's own clients had recorded them. Numbers are varints. A page of a histogram is a list of byte pairs, the
// distance from the previous bucket and a count, so the size of a page depends on the buckets in use. Larger values
// take several pairs.

var errMalformed = i18n.Errorf("the measurements are malformed")

// Export encodes the tallies that Cut has set aside, and clears them. It also passes each tally to visit.
func (r *Recorder) Export(visit func(phase int, t *Tally)) (b []byte) {
	// The stripes are added up first, so that each phase, stream and broker is encoded once.
	r.drain(func(phase, stream int, broker string, t *Tally) {
		r.staged.tally(phase, stream, r.staged.indexOf(broker)).Add(t)
	})

	r.staged.swap()
	r.staged.drain(func(phase, stream int, broker string, t *Tally) {
		visit(phase, t)

		b = appendNumbers(b, int64(phase), int64(stream), int64(len(broker)))
		b = append(b, broker...)
		t.eachCounter(func(n *int64) { b = appendNumbers(b, *n) })

		b = appendNumbers(b, int64(t.LastAck), int64(t.LastError), int64(t.LastErrorEnd), int64(len(t.codes)))
		for code, n := range t.codes {
			b = appendNumbers(b, int64(code), n)
		}

		for _, h := range t.Hist {
			b = h.appendTo(b)
		}
	})
	return b
}

// Import adds the result of Export, from a recorder with the same phases and streams, to what Collect returns next.
// It is safe for concurrent use.
func (r *Recorder) Import(b []byte) error {
	s := r.stripes[0]
	in := decoder{rest: b}

	s.mu.Lock()
	defer s.mu.Unlock()

	phases := len(s.current.cells) / max(1, s.current.groups)
	for len(in.rest) > 0 {
		phase := in.readIndex(phases)
		stream := in.readIndex(s.current.groups)
		broker := string(in.readBytes(in.readNumber()))
		if in.err != nil {
			break
		}

		t := s.tally(phase, stream, s.indexOf(broker))
		t.Used = true
		t.eachCounter(func(n *int64) { *n += in.readNumber() })
		t.LastAck = max(t.LastAck, time.Duration(in.readNumber()))
		t.LastError = max(t.LastError, time.Duration(in.readNumber()))
		t.LastErrorEnd = max(t.LastErrorEnd, time.Duration(in.readNumber()))

		codes := in.readIndex(len(in.rest))
		for range codes {
			code := int32(in.readNumber())
			t.AddRejections(code, in.readNumber())
		}

		for m := range t.Hist {
			in.addHistogram(&t.Hist[m])
		}
	}

	return in.err
}

func (t *Tally) eachCounter(f func(*int64)) {
	for i := range t.Negative {
		f(&t.Negative[i])
	}

	for i := range t.Outcomes {
		f(&t.Outcomes[i])
	}

	for _, n := range t.counters() {
		f(n)
	}
}

func appendNumbers(b []byte, all ...int64) []byte {
	for _, n := range all {
		b = binary.AppendVarint(b, n)
	}
	return b
}

// appendTo appends the total and, unless the total is 0, the pairs of every page.
func (h *Histogram) appendTo(b []byte) []byte {
	b = appendNumbers(b, h.Count())
	if h.Count() == 0 {
		return b
	}

	pairs := make([]byte, 0, 2*pageCounts)
	for _, page := range h.pages {
		pairs = pairs[:0]
		if page != nil {
			pairs = appendPairs(pairs, page)
		}
		b = appendNumbers(b, int64(len(pairs)))
		b = append(b, pairs...)
	}

	return b
}

// appendPairs appends the pairs of a page. A distance or a count that does not fit into a byte is spread over several pairs.
func appendPairs(pairs []byte, page *[pageCounts]int64) []byte {
	position := 0
	for slot, remaining := range page {
		for remaining > 0 {
			step := min(slot-position, math.MaxUint8)
			position += step

			count := min(remaining, math.MaxUint8)
			if position < slot { // this pair only moves towards the bucket
				count = 0
			}
			pairs = append(pairs, byte(step), byte(count))
			remaining -= count
		}
	}

	return pairs
}

// decoder reads the result of Export. After an error it returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() {
	d.rest = nil
	d.err = errMalformed
}

func (d *decoder) readNumber() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// readIndex reads a number from 0 to below limit.
func (d *decoder) readIndex(limit int) int {
	n := d.readNumber()
	if n < 0 || n >= int64(limit) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) readBytes(n int64) (b []byte) {
	if n < 0 || n > int64(len(d.rest)) {
		d.fail()
		return nil
	}
	b = d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) addHistogram(to **Histogram) {
	total := d.readNumber()
	if total == 0 {
		return
	}
	if *to == nil {
		*to = new(Histogram)
	}

	(*to).total += total

	for i := range numPages {
		pairs := d.readBytes(d.readNumber())
		if len(pairs) == 0 {
			continue
		}

		page := (*to).page(i)
		var slot uint
		for k := 1; k < len(pairs); k += 2 {
			slot += uint(pairs[k-1])
			page[slot%pageCounts] += int64(pairs[k])
		}
	}
}
