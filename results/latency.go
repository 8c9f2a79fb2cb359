package results

import (
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The histograms of a run hold microseconds from 1 µs to seven days with three
// significant digits. No run is longer, so no message can wait for longer.
const (
	lowestMicros  = 1
	highestMicros = 7 * 24 * 3_600_000_000
	digits        = 3
)

// NewHistogram returns an empty histogram of the geometry that all histograms
// of a run share, so that any two can be merged without loss.
func NewHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(lowestMicros, highestMicros, digits)
}

// MinSamples returns how many samples percentile q (0…100) needs to mean anything: at
// least one sample must lie beyond it. p99 needs 100, p99.9 1,000 and p99.99 10,000.
func MinSamples(q float64) int64 {
	if q <= 50 || q >= 100 { // p100 is the maximum, which one sample provides
		return 1
	}
	return int64(math.Round(100 / (100 - q)))
}

// quantile is one percentile of a Latency.
type quantile struct {
	name string // in run.json and in thresholds
	q    float64
	us   **int64
}

// quantiles lists the percentiles of l.
func (l *Latency) quantiles() []quantile {
	return []quantile{{"p50", 50, &l.P50}, {"p90", 90, &l.P90}, {"p99", 99, &l.P99}, {"p99.9", 99.9, &l.P999}, {"p99.99", 99.99, &l.P9999}}
}

// Percentile returns the number behind the name of a percentile: 99.9 for "p99.9". ok is
// false for all other names.
func Percentile(name string) (q float64, ok bool) {
	for _, p := range new(Latency).quantiles() {
		if p.name == name {
			return p.q, true
		}
	}
	return 0, false
}

// At returns a percentile by its name, nil if l does not have it.
func (l *Latency) At(name string) *int64 {
	for _, p := range l.quantiles() {
		if p.name == name {
			return *p.us
		}
	}
	return nil
}

// LatencyOf summarizes a histogram of microseconds. A percentile is nil if there are too few samples for it
// (see MinSamples). A nil histogram counts as empty.
func LatencyOf(h *hdrhistogram.Histogram) Latency { return LatencyOfDue(h, 0) }

// LatencyOfDue summarizes all messages that were due. h holds the successful ones, as for LatencyOf. The failed
// ones rank slower than all in h, and a percentile that falls among them is nil.
func LatencyOfDue(h *hdrhistogram.Histogram, failed int64) Latency {
	l := Latency{Failed: failed}
	if h == nil || h.TotalCount() == 0 {
		return l
	}
	l.Count, l.Min, l.Mean, l.Max = h.TotalCount(), h.Min(), h.Mean(), h.Max()
	for _, p := range l.quantiles() {
		if rank, ok := l.rank(p.q); ok && rank <= l.Count {
			v := valueAtRank(h, rank)
			*p.us = &v
		}
	}
	return l
}

// rank returns the rank of percentile q among all messages that were due, from 1 for the fastest. Ranks beyond
// Count belong to failed messages. ok is false if there are too few messages for q.
func (l *Latency) rank(q float64) (place int64, ok bool) {
	all := l.Count + l.Failed
	return nearestRank(q, all), all >= MinSamples(q)
}

// ValueAtPercentile returns percentile q (0…100) of h, or 0 if h is empty. The result equals
// that of getValueAtPercentile in Java's HdrHistogram 2.2.2. Use it instead of the method of
// h, which rounds the rank to the nearest integer and so often returns the sample below.
func ValueAtPercentile(h *hdrhistogram.Histogram, q float64) int64 {
	if h.TotalCount() == 0 {
		return 0
	}
	return valueAtRank(h, nearestRank(q, h.TotalCount()))
}

// nearestRank returns the rank of percentile q among n samples, ceil(q/100 × n), from 1. q is
// lowered by one ulp, so that a rounding error cannot raise a whole rank to the next one.
func nearestRank(q float64, n int64) int64 {
	return min(n, max(1, int64(math.Ceil(math.Nextafter(q, math.Inf(-1))*float64(n)/100))))
}

// valueAtRank returns the rank-th smallest sample of h. The library's rounding maps the
// percentile back to exactly that rank.
func valueAtRank(h *hdrhistogram.Histogram, rank int64) int64 {
	return h.ValueAtPercentile(100 * float64(rank) / float64(h.TotalCount()))
}

// AmongFailures reports whether a statistic has no value because it falls among failed messages. name is a
// percentile, "max" or "mean"; the last two have no value after a single failure.
func (l *Latency) AmongFailures(name string) bool {
	if name == "max" || name == "mean" {
		return l.Failed > 0
	}
	q, known := Percentile(name)
	place, enough := l.rank(q)
	return known && enough && place > l.Count
}

// FailedCount returns how many messages of o are missing from one of its Timings because they failed. A failed
// request counts under its reply, not under its send.
func (p *Phase) FailedCount(o *Operation, from string) int64 {
	if from == OfErrors || o.Name != OpSend && o.Name != OpReply {
		return 0
	}
	n := o.Failures()
	for i := range p.Operations {
		if r := &p.Operations[i]; o.Name == OpSend && r.Name == OpReply && r.Group == o.Group {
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
// all successful ones, and a percentile that falls among failed messages is nil. So is one with too few samples
// (see MinSamples). Min, Mean and Max cover only successful messages.
type Latency struct {
	Count int64   `json:"count"` // successful messages
	Min   int64   `json:"min"`
	Mean  float64 `json:"mean"`
	P50   *int64  `json:"p50"`
	P90   *int64  `json:"p90"`
	P99   *int64  `json:"p99"`
	P999  *int64  `json:"p99.9"`
	P9999 *int64  `json:"p99.99"`
	Max   int64   `json:"max"`

	// Failed counts the errors of every Outcome: messages that were rejected, timed out or never sent.
	Failed int64 `json:"failed,omitempty"`
}
