package capacity

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

var usual = Options{Start: 1000, Max: 1e6, Min: 1, Grow: 4, Tolerance: 0.05, Hold: 3, MaxSteps: 60}

// target returns the outcome of a step; try counts the tries at this rate from 0.
type target func(s Step, try int) StepResult

// drive searches until the end, or until more steps were made than are allowed.
func drive(t testing.TB, o Options, of target) ([]Result, State) {
	t.Helper()

	var done []Result
	for {
		step, at := Next(o, done)
		if at.End != Running {
			return done, at
		}
		if len(done) >= o.MaxSteps {
			t.Fatalf("no end after %d steps: %+v", len(done), done)
		}
		if step.Rate > o.Max || step.Rate < o.Min || step.Length < 1 || math.IsNaN(step.Rate) {
			t.Fatalf("step %d is %+v", len(done), step)
		}

		try := 0
		for _, r := range done {
			if r.Rate == step.Rate && r.Hold == step.Hold {
				try++
			}
		}

		done = append(done, Result{Step: step, Outcome: of(step, try)})
	}
}

func below(knee float64) target {
	return func(s Step, _ int) StepResult {
		if s.Rate <= knee {
			return Met
		}
		return Missed
	}
}

func TestSearchEnds(t *testing.T) {
	t.Parallel()

	late := func(s Step, _ int) StepResult { // the generator takes 20,000/s
		if s.Rate > 20_000 {
			return Invalid
		}
		return Met
	}

	tests := []struct {
		name         string
		o            Options
		of           target
		end          End
		rate         float64 // within the tolerance
		steps        int     // at most
		missed, held bool
	}{
		{"above the start", usual, below(50_000), Found, 50_000, 16, true, true},
		{"below the start", usual, below(30), Found, 30, 22, true, true},
		{"at the start", usual, below(1000), Found, 1000, 16, true, true},
		{"no rate", usual, func(Step, int) StepResult { return Missed }, None, 0, 14, true, false},
		{"every rate", usual, func(Step, int) StepResult { return Met }, MaxReached, 1e6, 7, false, true},
		{"the generator ends first", usual, late, Unmeasurable, 20_000, 16, false, true},
		{"nothing can be measured", usual, func(Step, int) StepResult { return Invalid }, NoneMeasurable, 0, 14, false, false},
		{"one bad step at every rate", usual, func(s Step, try int) StepResult {
			if try == 0 {
				return Missed
			}
			return below(50_000)(s, try)
		}, Found, 50_000, 34, true, true},
		{"one invalid step at every rate", usual, func(s Step, try int) StepResult {
			if try == 0 {
				return Invalid
			}
			return below(50_000)(s, try)
		}, Found, 50_000, 34, true, true},
		{"what is met for a short time only", usual, func(s Step, try int) StepResult {
			if s.Hold {
				return below(40_000)(s, try)
			}
			return below(50_000)(s, try)
		}, Found, 40_000, 30, true, true},
		{"a start above what is allowed", Options{Start: 1000, Max: 500, Min: 1, Grow: 2, Tolerance: 0.05, MaxSteps: 9},
			below(1e9), MaxReached, 500, 2, false, true},
		{"few steps", Options{Start: 1000, Max: 1e6, Min: 1, Grow: 2, Tolerance: 0.01, MaxSteps: 5}, below(50_000),
			OutOfSteps, 16_000, 5, false, false},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			done, at := drive(t, tt.o, tt.of)
			if at.End != tt.end || at.Held != tt.held || (at.Missed > 0) != tt.missed {
				t.Fatalf("ended as %+v after %v", at, done)
			}
			if at.Rate > tt.rate || at.Rate < tt.rate/(1+tt.o.Tolerance) {
				t.Errorf("found %.0f/s, wanted %.0f/s; steps %v", at.Rate, tt.rate, done)
			}
			if len(done) > tt.steps {
				t.Errorf("took %d steps, wanted %d at most: %v", len(done), tt.steps, done)
			}
		})
	}
}

// Steps are as long as percentiles need, also when that shows only afterwards.
func TestStepsGetLonger(t *testing.T) {
	t.Parallel()

	o := usual
	o.Length = func(rate float64) float64 { return 4000 / rate }
	if s, _ := Next(o, nil); s.Length != 4 {
		t.Errorf("the first step has length %g, wanted 4", s.Length)
	}

	short := Result{Step: Step{Rate: 1000, Length: 4}, Outcome: Short, Need: 6}
	again, _ := Next(o, []Result{short})
	if again.Rate != 1000 || again.Length != 6 {
		t.Errorf("after a short step comes %+v, wanted the same with length 6", again)
	}

	short.Need = 1e9
	if _, at := Next(o, []Result{short}); at.End != TooShort {
		t.Errorf("a step that cannot be long enough ends the search as %q", at.End)
	}

	held := Result{Step: Step{Rate: 1e6, Length: 1}, Outcome: Met}
	if s, _ := Next(o, []Result{held}); !s.Hold || s.Length != 3 {
		t.Errorf("after the highest rate comes %+v, wanted a hold of length 3", s)
	}
}

// system is a simulated target. Near its limit, chance decides whether it meets the
// thresholds. Now and then the machine spoils a step.
type system struct {
	knee, softness, hiccups, invalid float64
	*rand.Rand
}

func (s system) outcome(step Step, _ int) StepResult {
	chance := 1 / (1 + math.Exp(math.Log(step.Rate/s.knee)/s.softness))
	switch {
	case s.Float64() < s.invalid:
		return Invalid
	case s.Float64() < s.hiccups, s.Float64() > chance:
		return Missed
	}
	return Met
}

// TestSimulatedSystems runs the search on many targets whose limit is known.
func TestSimulatedSystems(t *testing.T) {
	t.Parallel()

	const runs = 1000
	for _, tt := range []struct {
		softness, hiccups, invalid float64
		right                      float64 // share within 10 % of the knee, at least
		steps                      float64 // mean, at most
	}{
		{0.001, 0, 0, 1, 16},
		{0.01, 0.02, 0.02, 0.99, 18.5},
		{0.02, 0.05, 0.05, 0.98, 21},
		{0.02, 0.10, 0.10, 0.95, 23},
	} {
		t.Run(fmt.Sprintf("softness %g hiccups %g invalid %g", tt.softness, tt.hiccups, tt.invalid), func(t *testing.T) {
			t.Parallel()

			var right, steps, most int
			for seed := range uint64(runs) {
				r := rand.New(rand.NewPCG(seed, 7))
				s := system{math.Exp(r.Float64()*10 + 3), tt.softness, tt.hiccups, tt.invalid, r}
				done, at := drive(t, usual, s.outcome)
				if at.Rate >= s.knee*0.9 && at.Rate <= s.knee*1.1 {
					right++
				}
				steps += len(done)
				most = max(most, len(done))
			}

			share := float64(right) / runs
			mean := float64(steps) / runs
			t.Logf("within 10%% of the knee: %.1f%%; steps: %.1f on average, %d at most", 100*share, mean, most)
			if share < tt.right || mean > tt.steps {
				t.Errorf("right in %.3f of the runs (wanted %.2f), %.1f steps (wanted %.0f)", share, tt.right, mean, tt.steps)
			}
		})
	}
}
