package results

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"io"
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/klauspost/compress/zlib"

	"rmqbench/internal/i18n"
)

// Counts is a sum of intervals: the counts of NewHistogram's buckets, up to the last bucket in use. Adding an interval
// to Counts is much cheaper than the library's Decode, which allocates every bucket for every line.
type Counts []int64

// With three digits, the first 2<<bucketBits buckets are 1 µs wide, and the width doubles after every
// 1<<bucketBits more.
const (
	bucketBits = 10
	maxBuckets = 31 << bucketBits // up to highestMicros
)

// Buckets yields the highest value of each bucket that is not empty, and its count, in ascending order.
func (c Counts) Buckets(yield func(micros, n int64) bool) {
	for i, n := range c {
		shift := max(0, i>>bucketBits-1)
		if n > 0 && !yield(int64(i-shift<<bucketBits+1)<<shift-1, n) {
			return
		}
	}
}

// Histogram returns the counts as a new histogram.
func (c Counts) Histogram() *hdrhistogram.Histogram {
	h := NewHistogram()
	for micros, n := range c.Buckets {
		_ = h.RecordValues(micros, n) // every bucket is in range
	}
	return h
}

// Percentiles returns the values of the ascending percentiles qs, computed like ValueAtPercentile, and the number of
// samples. A value is NaN if there are too few samples (see MinSamples).
func (c Counts) Percentiles(qs []float64) (micros []float64, total int64) {
	for _, n := range c {
		total += n
	}

	var seen, rank int64
	for value, n := range c.Buckets {
		for seen += n; seen >= rank && len(micros) < len(qs); {
			q := qs[len(micros)]
			rank = nearestRank(q, total)
			if total < MinSamples(q) {
				micros = append(micros, math.NaN())
				rank = 0
			} else if seen >= rank {
				micros = append(micros, float64(value))
			}
		}
	}

	return micros, total
}

// Decoder reads histograms in the compressed V2 format (see encoder), and reuses its buffers. The zero value is ready.
type Decoder struct {
	zipped []byte
	raw    bytes.Buffer
	zip    io.ReadCloser
}

var errHistogram = i18n.Errorf("histogram is damaged")

// Add adds the histogram of a log's line to each of the sums.
func (d *Decoder) Add(encoded []byte, sums ...*Counts) error {
	payload, err := d.inflate(encoded)
	if err != nil {
		return err
	}

	// Each number is the count of a bucket or, if it is negative, a run of empty buckets.
	for i, rest := int64(0), payload; len(rest) > 0; i++ {
		n, size := binary.Varint(rest)
		if size <= 0 || n < -maxBuckets || i >= maxBuckets {
			return errHistogram
		}

		rest = rest[size:]
		if n < 0 {
			i += -n - 1
			continue
		}

		for _, sum := range sums {
			if missing := int(i) + 1 - len(*sum); missing > 0 {
				*sum = append(*sum, make(Counts, missing)...)
			}
			(*sum)[i] += n
		}
	}

	return nil
}

// Lengths of the headers of HdrHistogram's compressed encoding, before and after decompression.
const (
	compressedHeader = 8
	histogramHeader  = 40
)

// inflate returns the counts of an encoded histogram, which are valid until the next call. It rejects a histogram with
// another precision, whose buckets would have other bounds.
func (d *Decoder) inflate(encoded []byte) (payload []byte, err error) {
	d.zipped, err = base64.StdEncoding.AppendDecode(d.zipped[:0], encoded)
	if err != nil || len(d.zipped) < compressedHeader {
		return nil, errHistogram
	}

	if from := bytes.NewReader(d.zipped[compressedHeader:]); d.zip == nil {
		d.zip, err = zlib.NewReader(from)
	} else {
		err = d.zip.(zlib.Resetter).Reset(from, nil)
	}

	d.raw.Reset()
	if err == nil {
		_, err = d.raw.ReadFrom(io.LimitReader(d.zip, maxLogLine))
	}

	raw := d.raw.Bytes()
	if err != nil || len(raw) < histogramHeader {
		return nil, errHistogram
	}
	if binary.BigEndian.Uint32(raw[12:]) != digits || binary.BigEndian.Uint64(raw[16:]) != lowestMicros {
		return nil, errHistogram
	}

	return raw[histogramHeader:], nil
}
