package tty

import (
	"math"
	"strings"
)

// Sparkline draws values as bars from zero to their maximum. NaN is a space, any positive value is above the
// lowest bar, and +Inf is a full bar.
func Sparkline(values []float64) string {
	levels := []rune("▁▂▃▄▅▆▇█")
	top := 0.0
	for _, v := range values {
		if v < math.Inf(1) {
			top = max(top, v)
		}
	}
	var b strings.Builder
	for _, v := range values {
		switch {
		case math.IsNaN(v):
			b.WriteByte(' ')
		case math.IsInf(v, 1):
			b.WriteRune(levels[len(levels)-1])
		case v <= 0 || top == 0:
			b.WriteRune(levels[0])
		default:
			b.WriteRune(levels[1+int(math.Min(6, v/top*7))])
		}
	}
	return b.String()
}

// Downsample reduces values to at most n. It keeps the maximum of each bucket, so that no peak is hidden.
func Downsample(values []float64, n int) []float64 {
	if len(values) <= n || n < 1 {
		return values
	}
	out := make([]float64, n)
	for i := range out {
		out[i] = math.NaN()
		for _, v := range values[i*len(values)/n : (i+1)*len(values)/n] {
			if math.IsNaN(out[i]) || v > out[i] {
				out[i] = v
			}
		}
	}
	return out
}
