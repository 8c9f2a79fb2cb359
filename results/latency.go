package results

import (
	"cmp"
	"math"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The histograms of a run hold microseconds from 1 µs to seven days with three
// significant digits. No run is longer, so no message can wait for longer.
const (
	lowestMicros  = 1
	highestMicros = 7 * 24 * 3_600_000_000
	digits        = 3
)

// NewHistogram returns an empty histogram with the range and precision that all histograms of a run share, so
// that any two histograms can be merged without loss.
func NewHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(lowestMicros, highestMicros, digits)
}

// MinSamples returns how many samples percentile q (0…100) needs to be meaningful: at least one sample must lie
// beyond the percentile. p99 needs 100, p99.9 1,000 and p99.99 10,000.
func MinSamples(q float64) int64 {
	if q <= 50 || q >= 100 { // p100 is the maximum, which one sample provides
		return 1
	}
	return int64(math.Ceil(100 / (100 - q) * (1 - 1e-7))) // q has a rounding error
}

// fixedPercentiles returns the percentiles that every Latency has, by name.
func (l *Latency) fixedPercentiles() map[string]**int64 {
	return map[string]**int64{"p50": &l.P50, "p90": &l.P90, "p95": &l.P95, "p99": &l.P99, "p99.9": &l.P999, "p99.99": &l.P9999}
}

// percentilePattern matches a percentile at the end of a name. Each percentile has one spelling, without needless
// zeros.
var percentilePattern = regexp.MustCompile(`(?:^|\.)(p(?:100|[1-9]\d?|[1-9]?\d\.\d{0,3}[1-9]))$`)

// PercentileIn returns the percentile that the name of a metric ends with, "p33.3" for "rush.send.p33.3", or "".
func PercentileIn(metric string) string {
	if m := percentilePattern.FindStringSubmatch(metric); m != nil {
		return m[1]
	}
	return ""
}

// Percentile returns the number behind the name of a percentile: 99.9 for "p99.9". The number is above 0 and at
// most 100, with up to four decimals. ok is false for all other names.
func Percentile(name string) (q float64, ok bool) {
	if name == "" || PercentileIn(name) != name {
		return 0, false
	}
	q, err := strconv.ParseFloat(name[1:], 64)
	return q, err == nil
}

// SortPercentiles sorts names of percentiles by their numbers, and returns them without repetitions.
func SortPercentiles(names []string) []string {
	slices.SortFunc(names, func(a, b string) int {
		x, _ := Percentile(a)
		y, _ := Percentile(b)
		return cmp.Compare(x, y)
	})
	return slices.Compact(names)
}

// At returns a percentile by its name, or nil if l has no value for that percentile.
func (l *Latency) At(name string) *int64 {
	if us := l.fixedPercentiles()[name]; us != nil {
		return *us
	}
	return l.Others[name]
}

// LatencyOf summarizes a histogram of microseconds. A percentile is nil if there are too few samples for it
// (see MinSamples). A nil histogram counts as empty.
func LatencyOf(h *hdrhistogram.Histogram) Latency { return LatencyOfDue(h, 0) }

// LatencyOfDue summarizes all messages that were due. h holds the successful messages, as for LatencyOf. Failed
// messages rank slower than every sample in h, and a percentile that falls among them is nil. others names
// percentiles to compute in addition to the default percentiles.
func LatencyOfDue(h *hdrhistogram.Histogram, failed int64, others ...string) Latency {
	return LatencyOfBuckets(bucketsOf(h), failed, others...)
}

// Bucket is the number of samples in one bucket of NewHistogram. Micros is any value within the bucket.
type Bucket struct{ Micros, Count int64 }

func (b Bucket) width() int64   { return 1 << max(0, bits.Len64(uint64(b.Micros))-bucketBits-1) }
func (b Bucket) lowest() int64  { return b.Micros &^ (b.width() - 1) }
func (b Bucket) highest() int64 { return b.Micros | (b.width() - 1) }

// bucketsOf returns the non-empty buckets of h in one pass. The library would take a separate pass for each
// statistic.
func bucketsOf(h *hdrhistogram.Histogram) (all []Bucket) {
	if h != nil {
		for micros, n := range Counts(h.Export().Counts).Buckets {
			all = append(all, Bucket{micros, n})
		}
	}
	return all
}

// LatencyOfBuckets is LatencyOfDue for the buckets that are not empty, in ascending order.
func LatencyOfBuckets(all []Bucket, failed int64, others ...string) Latency {
	l := Latency{Failed: failed}
	for _, b := range all {
		l.Count += b.Count
	}

	for _, b := range all { // round like the library, to match stored runs
		l.Mean += float64(b.Count) * float64(b.lowest()+b.width()/2) / float64(l.Count)
	}

	if len(all) > 0 {
		l.Min, l.Max = all[0].lowest(), all[len(all)-1].highest()
	}

	for _, name := range append(sortedKeys(l.fixedPercentiles()), others...) {
		l.computePercentile(name, all)
	}

	return l
}

// computePercentile sets the named percentile from all, the buckets that l summarizes. Without buckets the percentile is
// nil. Names that are not percentiles are ignored.
func (l *Latency) computePercentile(name string, all []Bucket) {
	q, ok := Percentile(name)
	if !ok {
		return
	}

	var us *int64
	for rank, enough := l.rankAmongDue(q); enough && us == nil && len(all) > 0; all = all[1:] {
		rank -= all[0].Count
		if rank <= 0 {
			us = new(all[0].highest())
		}
	}

	if field := l.fixedPercentiles()[name]; field != nil {
		*field = us
		return
	}

	l.Others = nonNilMap(l.Others)
	l.Others[name] = us
}

// hasValue reports whether percentile q has enough samples, and falls among the successful messages.
func (l *Latency) hasValue(q float64) bool {
	rank, enough := l.rankAmongDue(q)
	return enough && rank <= l.Count
}

// AddPercentiles computes additional percentiles for every latency of the run from the stored histograms. Each
// name must end with a percentile ("p75" or "rush.send.p75"); other names are ignored. Metrics and reports then
// include these percentiles.
func (r *Record) AddPercentiles(names ...string) {
	samples := sync.OnceValue(r.PhaseSamples)
	always := new(Latency).fixedPercentiles()
	for _, name := range mapSlice(names, PercentileIn) {
		q, ok := Percentile(name)
		if ok {
			r.Percentiles = SortPercentiles(append(r.Percentiles, name))
		}
		if !ok || always[name] != nil {
			continue
		}

		for _, p := range r.Run.Phases {
			for op, timing := range p.TimedOperations {
				timing.Of(op).addPercentile(name, q, func() *hdrhistogram.Histogram { return samples()[timing.Tag] })
			}
		}
	}
}

// addPercentile computes percentile q unless l has it. Reading the samples is slow, so it calls readSamples only if the
// percentile has a value.
func (l *Latency) addPercentile(name string, q float64, readSamples func() *hdrhistogram.Histogram) {
	if l.At(name) != nil {
		return
	}

	var h *hdrhistogram.Histogram
	if l.hasValue(q) {
		h = readSamples()
	}
	if h != nil && h.TotalCount() != l.Count { // the log is damaged, or the samples come from an interval log
		h = nil
	}

	l.computePercentile(name, bucketsOf(h))
}

// rankAmongDue returns the rank of percentile q among all messages that were due, from 1 for the fastest. Ranks beyond
// Count belong to failed messages. ok is false if there are too few messages for q.
func (l *Latency) rankAmongDue(q float64) (place int64, ok bool) {
	all := l.Count + l.Failed
	return nearestRank(q, all), all >= MinSamples(q)
}

// ValueAtPercentile returns percentile q (0…100) of h, or 0 if h is empty. The result equals that of
// getValueAtPercentile in Java's HdrHistogram 2.2.2. Use this function instead of the method of h, which rounds
// the rank to the nearest integer and so often returns the next lower sample.
func ValueAtPercentile(h *hdrhistogram.Histogram, q float64) int64 {
	if h.TotalCount() == 0 {
		return 0
	}
	return valueAtRank(h, nearestRank(q, h.TotalCount()))
}

// nearestRank returns the rank of percentile q among n samples, ceil(q/100 × n), from 1. q is lowered by one ulp,
// so that a rounding error cannot raise an exact integer rank by one.
func nearestRank(q float64, n int64) int64 {
	return min(n, max(1, int64(math.Ceil(math.Nextafter(q, math.Inf(-1))*float64(n)/100))))
}

// valueAtRank returns the rank-th smallest sample of h. The library's rounding maps the
// percentile back to exactly that rank.
func valueAtRank(h *hdrhistogram.Histogram, rank int64) int64 {
	return h.ValueAtPercentile(100 * float64(rank) / float64(h.TotalCount()))
}

// AmongFailures reports whether a statistic has no value because it falls among failed messages. name is a
// percentile, "max" or "mean"; "max" and "mean" have no value once any message has failed.
func (l *Latency) AmongFailures(name string) bool {
	if name == "max" || name == "mean" {
		return l.Failed > 0
	}
	q, known := Percentile(name)
	place, enough := l.rankAmongDue(q)
	return known && enough && place > l.Count
}

// FailedCount returns how many messages of o are missing from one of its Timings because they failed. A failed
// request counts under its reply, not under its send.
func (p *Phase) FailedCount(o *Operation, from string) int64 {
	if from == OfErrors {
		return 0
	}
	if o.Name != OpSend && o.Name != OpReply {
		return o.Latency.Failed
	}

	n := o.Failures()
	for r := range p.allOperations {
		if o.Name == OpSend && r.Name == OpReply && r.Group == o.Group && r.Broker == o.Broker {
			n -= r.Failures()
		}
	}

	return n
}

// Failures returns the number of errors of all kinds.
func (o *Operation) Failures() (n int64) {
	for _, of := range o.Errors {
		n += of
	}
	return n
}

// Histograms are sums of histograms by key.
type Histograms map[string]*hdrhistogram.Histogram

// Add merges h into the sum of key.
func (sums Histograms) Add(key string, h *hdrhistogram.Histogram) {
	if sums[key] == nil {
		sums[key] = NewHistogram()
	}
	sums[key].Merge(h)
}

// Latency holds percentiles in microseconds over all messages that were due. A failed message ranks slower than
// all successful messages, and a percentile that falls among failed messages is nil. A percentile with too few
// samples is nil too (see MinSamples). Min, Mean and Max cover only successful messages.
type Latency struct {
	Count int64   `json:"count"` // successful messages
	Min   int64   `json:"min"`
	Mean  float64 `json:"mean"`
	P50   *int64  `json:"p50"`
	P90   *int64  `json:"p90"`
	P95   *int64  `json:"p95"`
	P99   *int64  `json:"p99"`
	P999  *int64  `json:"p99.9"`
	P9999 *int64  `json:"p99.99"`
	Max   int64   `json:"max"`

	// Failed counts the errors of every Outcome: messages that were rejected, timed out or never sent. For
	// receive and delivery it counts the expected messages that never arrived, unless they were skipped.
	Failed int64 `json:"failed,omitempty"`
	// Others holds the additional percentiles that were requested, by name; see Record.AddPercentiles.
	Others map[string]*int64 `json:"others,omitempty"`
}

// IsOneWay reports whether the operation has one-way sends, and no acknowledged sends.
func (o *Operation) IsOneWay() bool { return o.OneWay > 0 && o.Count == 0 }
