package gate

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

var (
	ordinaryP99s = []float64{9, 11, 10, 12, 9.5, 10.5}
	widerP99s    = []float64{6, 15, 10, 13, 7.5, 10.5}
)

func TestNoisyGateIsInconclusive(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name         string
		before, now  []float64
		inconclusive bool
	}{
		{"quiet", reporttest.QuietP99s, reporttest.QuietP99s, false},
		{"noisy and slower", reporttest.NoisyP99s, reporttest.SlowerP99s, true},
		{"noisy and the same", reporttest.NoisyP99s, reporttest.NoisyP99s, true},
		{"only +150% is detectable", widerP99s, widerP99s, true},
		{"ordinary noise", ordinaryP99s, ordinaryP99s, false},
		{"noisy, but surely not slower", reporttest.QuietP99s, []float64{8, 9.5, 9.9, 8.5, 10.1, 9}, false},
		{"no baseline", nil, reporttest.NoisyP99s, false},
	} {
		var base *results.Baseline
		if c.before != nil {
			base = results.NewBaseline(reporttest.RunsWithP99("a", 1, c.before...))
		}

		g, err := New(reporttest.RunsWithP99("a", 2, c.now...), base, Options{})
		if err != nil {
			t.Fatal(err)
		}

		var junit bytes.Buffer
		if err := g.JUnit(&junit); err != nil {
			t.Fatal(err)
		}

		for form, says := range map[string]bool{
			"the status": g.Result != results.ResultPass,
			"the text":   strings.HasPrefix(g.Text(tty.Options{}), "INCONCLUSIVE"), "Markdown": strings.Contains(g.Markdown(),
				"**? INCONCLUSIVE**"),
			"JUnit":          strings.Contains(junit.String(), `type="inconclusive"`),
			"the annotation": strings.HasPrefix(g.Annotations(), "::warning "),
		} {
			if says != c.inconclusive {
				t.Errorf("%s: inconclusive is %t in %s", c.name, says, form)
			}
		}
	}
}

// The committed baseline has the noise of an ordinary machine. Each trial draws both sides from its runs.
func TestGateWithCommittedBaseline(t *testing.T) {
	t.Parallel()

	committed, err := results.ReadBaseline("../../results/baselines/flashsale.json")
	if err != nil {
		t.Fatal(err)
	}

	random := rand.New(rand.NewPCG(1, 2))

	// resample raises each latency's ratio to its median to the power of noise, and multiplies it by slower.
	resample := func(noise, slower float64) *results.Baseline {
		b := *committed
		b.Metrics = slices.Clone(b.Metrics)

		runs := make([]int, len(b.Runs))
		for i := range runs {
			runs[i] = random.IntN(len(runs))
		}

		for i := range b.Metrics {
			m := &b.Metrics[i]
			values := m.Numbers()
			median := stats.Median(values)
			m.Values = nil
			for _, run := range runs {
				v := values[run]
				if m.Unit == "us" {
					v = median * math.Pow(v/median, noise) * slower
				}
				m.Values = append(m.Values, &v)
			}
		}

		return &b
	}

	const trials = 20
	for _, c := range []struct {
		name          string
		noise, slower float64
		want          results.Result
	}{
		{"unchanged", 1, 1, results.ResultPass},
		{"50% slower", 1, 1.5, results.ResultFail},
		{"six times as noisy", 6, 1, results.ResultInconclusive},
	} {
		hits := 0
		for range trials {
			g := &Gate{l: locale.English, opt: Options{MinEffect: 0.1}, base: resample(c.noise, 1), now: resample(c.noise, c.slower)}
			g.judgeMetrics()
			g.Result = g.baselineResult()
			if g.Result == c.want {
				hits++
			}
			if g.Result == results.ResultPass && (c.want != results.ResultPass || !strings.HasPrefix(g.detectableHeadline().Value, "+")) {
				t.Errorf("%s: passed with a minimum detectable change of %s", c.name, g.detectableHeadline().Value)
			}
		}

		if hits < trials-1 {
			t.Errorf("%s: status %s in %d of %d trials", c.name, c.want, hits, trials)
		}
	}
}
