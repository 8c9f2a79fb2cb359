package stats

import (
	"math"
	"slices"
)

// MinSlopePoints is how many points a slope needs.
const MinSlopePoints = 8

// Point is a value Y at the place X, such as the size of a backlog at a time.
type Point struct{ X, Y float64 }

// Slope returns how fast Y grows with X, and the bound that the slope exceeds with 95% confidence. The points must be sorted by
// X. ok is false if there are fewer than MinSlopePoints, or if all have the same X.
//
// The slope is the Theil–Sen estimator, the median over all pairs of points, which a few outliers do not change. The bound is
// Sen's, from the variance of Kendall's count of pairs in order.
func Slope(points []Point) (slope, atLeast float64, ok bool) {
	var slopes []float64
	for i, a := range points {
		for _, b := range points[i+1:] {
			if b.X > a.X {
				slopes = append(slopes, (b.Y-a.Y)/(b.X-a.X))
			}
		}
	}
	if len(points) < MinSlopePoints || len(slopes) == 0 {
		return 0, 0, false
	}

	const confidence = 1.645 // one-sided, 95%
	n := float64(len(points))
	spread := confidence * math.Sqrt(n*(n-1)*(2*n+5)/18)

	slices.Sort(slopes)
	return Median(slopes), slopes[max(0, int((float64(len(slopes))-spread)/2))], true
}
