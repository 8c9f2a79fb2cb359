package workloads_test

import (
	"math"
	"testing"

	"rmqbench/workloads"
	"rmqbench/workloads/language"
)

// TestCurveIsExact: the filled columns hold all messages that are planned, and
// no column is above the highest rate within it.
func TestCurveIsExact(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"curved", "full", "fuller"} {
		p, err := language.Load(name, language.Options{Dir: "language/testdata"})
		if err != nil {
			t.Fatal(err)
		}

		want := 0.
		for _, ph := range p.Phases {
			for _, a := range ph.Arrivals {
				want += a.Planned(ph.Duration)
			}
		}

		for _, width := range []int{20, 77, 400} {
			mean, high := workloads.ColumnRates(p, width)
			got := 0.
			for i := range mean {
				got += mean[i] * p.Duration().Seconds() / float64(width)
				if mean[i] > high[i]*(1+1e-9) {
					t.Errorf("%s: column %d has the mean %g and at most %g", name, i, mean[i], high[i])
				}
			}

			if math.Abs(got-want) > 1e-6*want {
				t.Errorf("%s: %d columns hold %g messages of %g", name, width, got, want)
			}
		}
	}
}
