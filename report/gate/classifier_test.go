//go:build e2e

package gate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"rmqbench/report/reporttest"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// simulation generates series from the noise of real runs (testdata/noise.json: steady.yaml against go-single
// on a busy machine). Each run copies the deviations of all metrics of one real run, which preserves heavy
// tails and correlations. A slow drift and occasional outliers are added.
type simulation struct {
	noise      *results.Baseline
	deviations [][]float64 // logarithms, by real run and metric
	baseSpread float64     // spread of the median latency between the real runs
	random     *rand.Rand
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	t.Helper()

	noise, err := results.ReadBaseline(filepath.Join("testdata", "noise.json"))
	if err != nil {
		t.Fatal(err)
	}

	s := &simulation{noise: noise, random: rand.New(rand.NewPCG(seed, 7)), deviations: make([][]float64, len(noise.Runs))}
	for i := range noise.Metrics {
		all := noise.Metrics[i].Numbers()
		middle := stats.Median(all)
		var far []float64
		for run, v := range all {
			away := 0.0
			if middle > 0 {
				away = math.Log(v / middle)
			}
			s.deviations[run] = append(s.deviations[run], away)
			far = append(far, math.Abs(away))
		}

		if strings.HasSuffix(noise.Metrics[i].Name, ".p50") && s.baseSpread == 0 {
			s.baseSpread = 1.4826 * stats.Median(far) // that of a normal distribution
		}
	}

	return s
}

// runs makes the two sides, of n runs each, where the median latency differs by
// spread from run to run, and is slower by a factor on the second side.
func (s *simulation) runs(n int, spread, slower float64) (base, now *results.Baseline) {
	both := [2]*results.Baseline{}
	drift := 0.0
	for side := range both {
		b := *s.noise
		b.Runs = slices.Repeat(s.noise.Runs[:1], n)

		b.Metrics = slices.Clone(s.noise.Metrics)
		for i := range b.Metrics {
			b.Metrics[i].Values = make([]*float64, n)
		}

		for run := range n {
			drift = 0.9*drift + 0.2*spread*s.random.NormFloat64() // half of spread in the long run
			s.fill(&b, run, spread, drift)
			if side == 1 {
				*b.Metrics[0].Values[run] *= slower
			}
		}

		both[side] = &b
	}

	return both[0], both[1]
}

// fill generates one run.
func (s *simulation) fill(b *results.Baseline, run int, spread, drift float64) {
	real := s.deviations[s.random.IntN(len(s.deviations))]
	wrong := 0.0
	if s.random.IntN(20) == 0 {
		wrong = math.Log(1 + s.random.Float64())
	}

	for i := range b.Metrics {
		m := &b.Metrics[i]
		v := stats.Median(s.noise.Metrics[i].Numbers())
		if m.Unit == "us" {
			v *= math.Exp(real[i]*spread/s.baseSpread + 0.2*spread*s.random.NormFloat64() + drift + wrong)
		}
		m.Values[run] = &v
	}
}

// countFailures returns the number of trials in which the gate fails.
func (s *simulation) countFailures(trials, n int, spread, slower float64) (failed int) {
	for range trials {
		base, now := s.runs(n, spread, slower)
		g := &Gate{opt: Options{MinEffect: 0.1}, base: base, now: now}
		g.judgeMetrics()
		if g.baselineResult() == results.ResultFail {
			failed++
		}
	}

	return failed
}

// cells of the table in docs/reference/gate.md: runs on either side, and how much the median
// latency differs between runs.
var cells = []struct {
	runs   int
	spread float64
	enough bool // runs to find a median that is slower by 20 %
}{{5, 0.03, false}, {10, 0.03, true}, {10, 0.05, false}, {20, 0.05, true}}

// classify fills the table: the share of gates that fail, by how much slower the
// median of one latency is.
func classify(t *testing.T) (text string, failed [][4]float64) {
	var b strings.Builder
	b.WriteString("| Runs on either side | Spread between runs | No change | 5 % slower | 10 % slower | 20 % slower |\n" +
		"|--:|--:|--:|--:|--:|--:|\n")

	for i, c := range cells {
		s := newSimulation(t, uint64(i))
		var row [4]float64
		fmt.Fprintf(&b, "| %d | %.0f %% |", c.runs, c.spread*100)

		for k, slower := range []float64{1, 1.05, 1.1, 1.2} {
			trials := 200
			if k == 0 {
				trials = 1000
			}
			row[k] = float64(s.countFailures(trials, c.runs, c.spread, slower)) / float64(trials)
			fmt.Fprintf(&b, " %.1f %% |", 100*row[k])
		}

		b.WriteString("\n")
		failed = append(failed, row)
	}

	return b.String(), failed
}

// At no change, a gate as a whole fails in one of a hundred at most; a median that
// is slower by 20 % is found in 95 of a hundred, with as many runs as the document
// asks for. Its table is what is computed here; -update writes it.
func TestGateAsClassifier(t *testing.T) {
	t.Parallel()

	if testing.Short() {
		t.Skip("some thousands of gates take half a minute of CPU time")
	}

	text, failed := classify(t)
	t.Log("\n" + text)

	for i, row := range failed {
		if row[0] > 0.01 {
			t.Errorf("%+v: %.1f %% of the gates fail at no change, wanted 1 %% at most", cells[i], 100*row[0])
		}
		if cells[i].enough && row[3] < 0.95 {
			t.Errorf("%+v: a median slower by 20 %% is found in %.1f %%, wanted 95 %% at least", cells[i], 100*row[3])
		}
	}

	if runtime.GOARCH != "amd64" {
		t.Skip("the last digit of a logarithm may differ on " + runtime.GOARCH)
	}

	const begin, end = "<!-- classifier: made by go test -tags e2e ./report/gate -run Classifier -update -->\n", "<!-- end -->"
	path := filepath.Join("..", "..", "docs", "reference", "gate.md")
	doc, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, found := strings.Cut(string(doc), begin)
	old, after, whole := strings.Cut(rest, end)
	if !found || !whole {
		t.Fatalf("%s has lost the marks of its table", path)
	}

	if *reporttest.Update {
		if err := os.WriteFile(path, []byte(before+begin+text+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if old != text {
		t.Errorf("%s has another table than is computed; write it with -update", path)
	}
}
