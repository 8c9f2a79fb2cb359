package recorder

import (
	"math/bits"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
)

// Histogram counts microseconds in the same buckets as results.NewHistogram, so that Export is lossless. Its
// pages are allocated on first use, because latencies cluster and a full histogram takes 250 KiB.
//
// Page 0 has a bucket for each value below 1024. Page k has the values of k+10 bits; the 10 bits after the
// leading one select the bucket.
type Histogram struct {
	pages [numPages]*[pageCounts]int64
	total int64
}

const (
	countBits  = 10
	pageCounts = 1 << countBits
	numPages   = 31
)

// maxMicros is the value to which longer times are clamped.
var maxMicros = results.NewHistogram().HighestTrackableValue()

// record counts n samples. micros must not be negative.
func (h *Histogram) record(micros, n int64) {
	micros = min(micros, maxMicros)
	h.total += n
	page, slot := 0, micros
	if micros >= pageCounts {
		shift := bits.Len64(uint64(micros)) - countBits - 1
		page, slot = shift+1, micros>>shift-pageCounts
	}
	h.page(page)[slot%pageCounts] += n
}

func (h *Histogram) page(i int) *[pageCounts]int64 {
	if h.pages[i] == nil {
		h.pages[i] = new([pageCounts]int64)
	}
	return h.pages[i]
}

func (h *Histogram) add(from *Histogram) {
	for i, p := range from.pages {
		if p == nil {
			continue
		}
		to := h.page(i)
		for k, n := range p {
			to[k] += n
		}
	}
	h.total += from.total
}

func (h *Histogram) reset() {
	if h == nil || h.total == 0 {
		return
	}
	h.total = 0
	for _, p := range h.pages {
		if p != nil {
			clear(p[:])
		}
	}
}

// Count returns how many times were recorded; h may be nil, here and in the methods below.
func (h *Histogram) Count() int64 {
	if h == nil {
		return 0
	}
	return h.total
}

// Export returns the counts as an HDR histogram, nil if there are none.
func (h *Histogram) Export() *hdrhistogram.Histogram {
	if h.Count() == 0 {
		return nil
	}
	out := results.NewHistogram()
	for i, p := range h.pages {
		if p == nil {
			continue
		}
		for k, n := range p {
			if n > 0 {
				_ = out.RecordValues(valueOf(i, int64(k)), n) // cannot fail: within the range
			}
		}
	}
	return out
}

// valueOf returns the lower bound of a bucket.
func valueOf(page int, slot int64) int64 {
	if page == 0 {
		return slot
	}
	return (pageCounts + slot) << (page - 1)
}

// OpPoint returns the percentiles of h, with its number of samples as the count.
func OpPoint(h *Histogram) results.OpPoint {
	if h.Count() == 0 {
		return results.OpPoint{}
	}
	all := h.Export()
	at := func(q float64) int64 { return results.ValueAtPercentile(all, q) }
	return results.OpPoint{Count: h.Count(), P50: at(50), P99: at(99), P999: at(99.9), Max: all.Max()}.Significant()
}
