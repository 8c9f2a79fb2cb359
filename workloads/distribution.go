package workloads

import (
	"cmp"
	"math"
)

// Dist is a distribution of sizes (bytes) or times (microseconds).
type Dist struct {
	Kind     DistKind
	A, B     float64
	Min, Max float64 // samples outside these bounds are rejected and resampled; Max 0 means no upper bound
	Values   []Weighted
}

// DistKind names a distribution.
type DistKind string

// The distributions that a size or a processing time can follow.
const (
	DistFixed       DistKind = "fixed"       // A
	DistUniform     DistKind = "uniform"     // A…B
	DistExponential DistKind = "exponential" // mean A, capped at Max
	DistLogNormal   DistKind = "lognormal"   // median A, sigma B, capped at Max
	DistEmpirical   DistKind = "empirical"   // one of Values by weight
)

// Weighted is one value of an empirical distribution.
type Weighted struct {
	Value, Weight float64
}

// LowerBound returns the smallest sample of a distribution of sizes, which are above 0.
func (d Dist) LowerBound() float64 {
	v := cmp.Or(d.Min, d.A, d.UpperBound())
	for _, one := range d.Values {
		if one.Weight > 0 {
			v = min(v, one.Value)
		}
	}
	return v
}

// UpperBound returns the largest sample of d or, if that is lower, what about one sample in a billion exceeds.
func (d Dist) UpperBound() float64 {
	limit := cmp.Or(d.Max, math.Inf(1))
	switch d.Kind {
	case DistExponential:
		return min(limit, d.Min+21*d.A)
	case DistLogNormal:
		return min(limit, d.A*math.Exp(6*d.B))
	}

	v := max(d.A, d.B)
	for _, one := range d.Values {
		if one.Weight > 0 {
			v = max(v, one.Value)
		}
	}

	return min(limit, v)
}

// Mean returns the mean of d, in its own unit.
func (d Dist) Mean() float64 {
	switch d.Kind {
	case DistUniform:
		return (d.A + d.B) / 2
	case DistExponential:
		return d.exponentialMean()
	case DistLogNormal:
		return d.logNormalMean()
	case DistEmpirical:
		sum, weights := 0., 0.
		for _, v := range d.Values {
			sum += v.Value * v.Weight
			weights += v.Weight
		}
		return sum / max(weights, math.SmallestNonzeroFloat64)
	}

	return d.A
}

// exponentialMean returns the mean of the distribution truncated to [Min, Max]. It is memoryless, so samples
// above Min exceed Min by A on average, less a correction for Max.
func (d Dist) exponentialMean() float64 {
	if d.Max == 0 {
		return d.Min + d.A
	}
	width := d.Max - d.Min
	if width <= d.A*1e-6 {
		return d.Min + width/2 // the formula below would suffer from cancellation
	}
	return d.Min + d.A - width/math.Expm1(width/d.A)
}

// logNormalMean returns the mean of the samples between Min and Max. It uses that a
// log-normal distribution, weighted by size, is again log-normal, with its logarithm
// shifted by the variance.
func (d Dist) logNormalMean() float64 {
	shareWithinBounds := func(shift float64) float64 {
		below := func(bound float64) float64 {
			return math.Erfc((shift-math.Log(bound/d.A)/d.B)/math.Sqrt2) / 2
		}
		if d.Max == 0 {
			return 1 - below(d.Min)
		}
		return below(d.Max) - below(d.Min)
	}

	share := shareWithinBounds(0)
	if !(share > 1e-9) { // almost no sample is within the bounds, so all are clamped
		return max(d.Min, min(d.A, cmp.Or(d.Max, d.A)))
	}
	return d.A * math.Exp(d.B*d.B/2) * shareWithinBounds(d.B) / share
}
