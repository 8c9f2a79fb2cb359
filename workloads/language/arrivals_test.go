package language

import (
	_ "embed"
	"fmt"
	"math"
	"testing"
)

// TestSine checks that the linear segments have as many messages as the sine wave: over whole days, part of a
// day, and a trough.
func TestSine(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		sine, phase string
		low, high   float64
		day, peak   float64 // seconds, hours
	}{
		{"low: 100/s, high: 2000/s, day: 60s", "120s", 100, 2000, 60, 20},
		{"low: 100/s, high: 2000/s", "60s", 100, 2000, 60, 20},
		{"low: 0/s, high: 1000/s, day: 24h, peakAt: 12h", "2h", 0, 1000, 86400, 12},
		{"low: 0/s, high: 1000/s, day: 1h, peakAt: 12h", "30s", 0, 1000, 3600, 12},
		{"low: 10/s, high: 5000/s, day: 10s, peakAt: 3h", "37s", 10, 5000, 10, 3},
		{"low: 50/s, high: 50/s, day: 10s", "7s", 50, 50, 10, 20},
	} {
		p := parse(t, fmt.Sprintf("phases: {a: {duration: %s, arrivals: {sine: {%s}}}}\n", c.phase, c.sine))
		length := p.Phases[0].Duration
		got := p.Phases[0].Arrivals[0].Planned(length)

		want := integrate(func(at float64) float64 {
			return c.low + (c.high-c.low)*(1+math.Cos(2*math.Pi*(at/c.day-c.peak/24)))/2
		}, length.Seconds())
		if math.Abs(got-want) > .001*want {
			t.Errorf("%s for %s: %g messages, the sine has %g", c.sine, c.phase, got, want)
		}

		perDay := float64(len(p.Phases[0].Arrivals[0].Rate)-1) * c.day / length.Seconds()
		if perDay < 96 {
			t.Errorf("%s for %s: %g lines a day", c.sine, c.phase, perDay)
		}
	}
}

// integrate integrates f from 0 to end by the midpoint rule.
func integrate(f func(float64) float64, end float64) float64 {
	const strips = 200_000
	sum := 0.
	for i := range strips {
		sum += f((float64(i) + .5) * end / strips)
	}
	return sum * end / strips
}

// curved has every feature that a curve can show.
//
//go:embed testdata/curved.yaml
var curved string

func TestCurve(t *testing.T) {
	t.Parallel()
	p := parse(t, curved)
	golden(t, "curve.txt", p.Curve(80, 8).Text+"\n"+p.Curve(40, 4).Text)
}
