package chart

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func linearRGB(t *testing.T, hex string) (c [3]float64) {
	t.Helper()

	var rgb [3]int
	if _, err := fmt.Sscanf(hex, "#%02X%02X%02X", &rgb[0], &rgb[1], &rgb[2]); err != nil {
		t.Fatal(err)
	}

	for i, v := range rgb {
		c[i] = math.Pow(float64(v)/255, 2.2)
	}

	return c
}

// Nothing in a chart is green, so no failure is. Red is the page's colour of failures, and nothing else has it.
func TestColoursHaveOneMeaning(t *testing.T) {
	t.Parallel()

	css, err := os.ReadFile("../doc/page.css")
	if err != nil {
		t.Fatal(err)
	}

	for _, ink := range allInks {
		for _, hex := range []string{ink.light, ink.dark} {
			if c := linearRGB(t, hex); c[1] > 1.1*max(c[0], c[2]) {
				t.Errorf("%s is green: %s", ink.class, hex)
			}
			if (ink == inkBad || ink == inkWarn) && !strings.Contains(string(css), "--"+ink.class+":"+hex) {
				t.Errorf("the page's --%s is not %s", ink.class, hex)
			}
		}
	}

	for style := Failures(20); style < 100; style++ {
		_, ink := appearanceOf(style)
		if bad := style == Failure || style == Cluster || style <= Failures(0); bad != (ink == inkBad) {
			t.Errorf("style %d is %s", style, ink.class)
		}
		if warns := style == Invalid || style == Client; warns != (ink == inkWarn) {
			t.Errorf("style %d is %s", style, ink.class)
		}
	}
}

// Styles that share a chart differ in their dashes, and in colour also without red or green cones. The matrices are
// those of Machado, Oliveira and Fernandes (2009); a distance of 2 in CIELAB is just noticeable.
func TestColourBlindReadersCanTellSeriesApart(t *testing.T) {
	t.Parallel()

	visions := map[string][3][3]float64{
		"protanopia":   {{0.152, 1.053, -0.205}, {0.115, 0.786, 0.099}, {-0.004, -0.048, 1.052}},
		"deuteranopia": {{0.367, 0.861, -0.228}, {0.280, 0.673, 0.047}, {-0.012, 0.043, 0.969}},
	}
	times := func(m [3][3]float64, v [3]float64) (out [3]float64) {
		for i, row := range m {
			out[i] = max(0, row[0]*v[0]+row[1]*v[1]+row[2]*v[2])
		}
		return out
	}

	distance := func(vision [3][3]float64, a, b string) float64 {
		var d [3]float64
		toXYZ := [3][3]float64{{0.434, 0.376, 0.190}, {0.213, 0.715, 0.072}, {0.018, 0.109, 0.873}} // relative to white
		p := times(toXYZ, times(vision, linearRGB(t, a)))
		q := times(toXYZ, times(vision, linearRGB(t, b)))
		for i := range d {
			d[i] = math.Cbrt(p[i]) - math.Cbrt(q[i])
		}
		return math.Hypot(116*d[1], math.Hypot(500*(d[0]-d[1]), 200*(d[1]-d[2])))
	}

	// The thin lines of a run's charts cross each other, so they must differ at a glance with normal vision.
	for _, together := range [][]int{{Send, Receive, Reference, Failure}, {mean, p50, p95, p99, p999}} {
		for i, one := range together {
			for _, other := range together[:i] {
				_, a := appearanceOf(one)
				_, b := appearanceOf(other)
				normal := [3][3]float64{{1, 0, 0}, {0, 1, 0}, {0, 0, 1}}
				if d := min(distance(normal, a.light, b.light), distance(normal, a.dark, b.dark)); d < 34 {
					t.Errorf("%s and %s are only %.0f apart", a.class, b.class, d)
				}
			}
		}
	}

	for _, together := range [][]int{
		{Send, Receive, Reference, Failure}, {mean, p50, p95, p99, p999, maximum}, {0, 1, 2, 3, 4, 5, 6},
	} {
		for i, one := range together {
			for _, other := range together[:i] {
				lineA, a := appearanceOf(one)
				lineB, b := appearanceOf(other)
				for name, vision := range visions {
					light := distance(vision, a.light, b.light)
					dark := distance(vision, a.dark, b.dark)
					if min(light, dark) < 10 || slices.Equal(lineA.dashes, lineB.dashes) {
						t.Errorf("%s: %s and %s are %.0f apart, and %.0f in the dark", name, a.class, b.class, light, dark)
					}
				}
			}
		}
	}
}

func TestWallClock(t *testing.T) {
	t.Parallel()

	start := time.Date(2025, 11, 10, 18, 20, 7, 5e8, time.UTC)
	for _, c := range []struct {
		axis TimeAxis
		want string
	}{
		{TimeAxis{0, 40, start}, "2025-11-10, UTC: 2.5=18:20:10 12.5=18:20:20 22.5=18:20:30 32.5=18:20:40"},
		{TimeAxis{900, 4500, start.In(time.FixedZone("", 19800))}, "2025-11-11, UTC+05:30: 1792.5=00:20 2992.5=00:40 4192.5=01:00"},
		{TimeAxis{From: 23, To: 27}, ": 23=23 s 24=24 s 25=25 s 26=26 s 27=27 s"},
	} {
		s := c.axis.Scale(4)
		got := s.title + ":"
		for _, tick := range s.ticks {
			got += fmt.Sprintf(" %g=%s", tick.Value, tick.Label)
		}
		if got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
