package random

import (
	"math"
	"sort"

	"rmqbench/workloads"
)

// Dist draws from a distribution.
type Dist struct {
	workloads.Dist
	mu     float64 // lognormal: ln of the median
	picker Picker  // empirical: of Values
}

// NewDist prepares d for sampling.
func NewDist(d workloads.Dist) Dist {
	var weights []float64
	for _, v := range d.Values {
		weights = append(weights, v.Weight)
	}
	return Dist{Dist: d, mu: math.Log(d.A), picker: NewPicker(weights)}
}

// maxResamples bounds how often a sample outside Min…Max is redrawn. After that it is clamped.
const maxResamples = 100

// Sample returns one sample within Min…Max.
func (d *Dist) Sample(s *Stream) float64 {
	v := 0.
	for range maxResamples {
		v = d.sampleUnbounded(s)
		if v >= d.Min && (d.Max == 0 || v <= d.Max) {
			return v
		}
	}

	if v < d.Min {
		return d.Min
	}
	return d.Max
}

func (d *Dist) sampleUnbounded(s *Stream) float64 {
	switch d.Kind {
	case workloads.DistUniform:
		return d.A + (d.B-d.A)*s.Uniform()
	case workloads.DistExponential:
		return d.A * s.Exponential()
	case workloads.DistLogNormal:
		return math.Exp(d.mu + d.B*math.Sqrt2*math.Erfinv(2*s.Uniform()-1))
	case workloads.DistEmpirical:
		if i := d.picker.Pick(s); i >= 0 {
			return d.Values[i].Value
		}
		return 0
	}

	return d.A
}

// SampleInt draws a whole number. With a uniform distribution all numbers in A…B are equally
// likely; samples of other distributions are rounded.
func (d *Dist) SampleInt(s *Stream) int64 {
	if d.Kind == workloads.DistUniform && d.B >= d.A {
		return int64(d.A) + int64(s.Uint64N(uint64(int64(d.B)-int64(d.A))+1))
	}
	return int64(math.Round(d.Sample(s)))
}

// Picker chooses an index by weight.
type Picker struct {
	cuts []uint64 // the first cut above a random number is the chosen index
}

// NewPicker returns a picker that chooses index i with a probability proportional to weights[i]. An index
// whose weight is not positive is never chosen.
func NewPicker(weights []float64) (p Picker) {
	total := 0.
	sum := 0.

	last := -1
	for i, w := range weights {
		if w > 0 {
			total, last = total+w, i
		}
	}

	for i, w := range weights[:last+1] {
		sum += max(0, w)
		cut := uint64(math.MaxUint64)
		if share := sum / total; share < 1 && i < last {
			cut = uint64(share * (1 << 63) * 2)
		}
		p.cuts = append(p.cuts, cut)
	}

	return p
}

// Pick returns an index, or -1 if no weight is positive.
func (p *Picker) Pick(s *Stream) int {
	if len(p.cuts) == 0 {
		return -1
	}
	u := s.Uint64()
	return sort.Search(len(p.cuts)-1, func(i int) bool { return u < p.cuts[i] })
}

// Sequence draws a sequence of samples from one distribution.
type Sequence struct {
	dist Dist
	s    Stream
}

// NewSequence returns the sequence of samples of d that belongs to seed.
func NewSequence(d workloads.Dist, seed uint64) *Sequence {
	return &Sequence{dist: NewDist(d), s: NewStream(seed, purposeSamples)}
}

// Next returns the next sample, in the unit of the distribution.
func (s *Sequence) Next() float64 { return s.dist.Sample(&s.s) }

// Zipf draws numbers k in [0, n) with a probability proportional to 1/(k+1)^s, exactly, in constant time and memory,
// for every s > 0: rejection inversion (Hörmann and Derflinger, "Rejection-inversion to generate variates from monotone
// discrete distributions", 1996). With h(x) = x^−s and its integral H, u is drawn uniformly from the area under h
// between ½ and n+½ (where the first bar is cut to its height), x = H⁻¹(u) is rounded to k, and k is kept unless u lies
// between the bar and the curve. At most about one draw in nine is repeated.
type Zipf struct {
	n, s        float64
	first, last float64 // H at both ends
	squeeze     float64 // up to this k−x, a draw is accepted without evaluating H
}

// NewZipf returns the distribution over n values with exponent s.
func NewZipf(n int, s float64) Zipf {
	z := Zipf{n: float64(n), s: s}
	z.first = z.area(1.5) - 1
	z.last = z.area(z.n + 0.5)
	z.squeeze = 2 - z.inverse(z.area(2.5)-z.height(2))
	return z
}

// Sample draws a number in [0, n).
func (z *Zipf) Sample(s *Stream) uint64 {
	for {
		u := z.last + s.Uniform()*(z.first-z.last)
		x := z.inverse(u)
		k := min(max(math.Floor(x+0.5), 1), z.n)
		if k-x <= z.squeeze || u >= z.area(k+0.5)-z.height(k) {
			return uint64(k) - 1
		}
	}
}

func (z *Zipf) height(x float64) float64 { return math.Exp(-z.s * math.Log(x)) }

// area is H(x) = (x^(1−s) − 1) / (1−s), which is ln x at s = 1, and smooth there.
func (z *Zipf) area(x float64) float64 {
	l := math.Log(x)
	t := (1 - z.s) * l
	if math.Abs(t) < 1e-8 {
		return l * (1 + t/2)
	}
	return l * math.Expm1(t) / t
}

// inverse is H⁻¹.
func (z *Zipf) inverse(y float64) float64 {
	t := max((1-z.s)*y, -1)
	if math.Abs(t) < 1e-8 {
		return math.Exp(y * (1 - t/2))
	}
	return math.Exp(y * math.Log1p(t) / t)
}
