package report

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/report/stats"
	"rmqbench/results"
)

// runsWithP99 returns a run of the profile for each p99, in milliseconds. A negative one stands
// for a run in which too many sends had errors.
func runsWithP99(profile string, day int, p99s ...float64) (recs []*results.Record) {
	for i, ms := range p99s {
		p50, p99 := int64(500), int64(ms*1000)
		latency := results.Latency{Count: 200, P50: &p50, P99: &p99, Max: p99}
		if ms < 0 {
			latency.P99, latency.Failed = nil, 10
		}
		recs = append(recs, &results.Record{Run: results.Run{
			ID: fmt.Sprint(profile, day, "-", i), Started: time.Date(2025, 1, day, 0, i, 0, 0, time.UTC),
			Profile: results.Profile{Name: profile}, Verdict: results.Verdict{Status: results.Valid},
			Phases: []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{{Name: results.OpSend, Planned: 200, Count: 200, Latency: latency}}}},
		}})
	}
	return recs
}

var (
	quietP99s    = []float64{10, 10.1, 9.9, 10.05, 9.95, 10}
	ordinaryP99s = []float64{9, 11, 10, 12, 9.5, 10.5}
	widerP99s    = []float64{6, 15, 10, 13, 7.5, 10.5}
	noisyP99s    = []float64{5, 42, 82, 9, 20, 14}
	slowerP99s   = []float64{6, 206, 18, 95, 44, 31} // than noisyP99s, by 121% in the median
)

func TestNoisyGateIsInconclusive(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		before, now  []float64
		inconclusive bool
	}{
		{"quiet", quietP99s, quietP99s, false},
		{"noisy and slower", noisyP99s, slowerP99s, true},
		{"noisy and the same", noisyP99s, noisyP99s, true},
		{"only +150% is detectable", widerP99s, widerP99s, true},
		{"ordinary noise", ordinaryP99s, ordinaryP99s, false},
		{"noisy, but surely not slower", quietP99s, []float64{8, 9.5, 9.9, 8.5, 10.1, 9}, false},
		{"no thresholds and no baseline", nil, quietP99s, true},
	} {
		var base *results.Baseline
		if c.before != nil {
			base = results.NewBaseline(runsWithP99("a", 1, c.before...))
		}
		g, err := NewGate(runsWithP99("a", 2, c.now...), base, GateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var junit bytes.Buffer
		if err := g.JUnit(&junit); err != nil {
			t.Fatal(err)
		}
		for form, says := range map[string]bool{
			"the status": g.Status != GatePassed,
			"the text":   strings.Contains(g.Text(Options{}), "? Inconclusive"), "Markdown": strings.Contains(g.Markdown(), "**? Inconclusive**"),
			"JUnit": strings.Contains(junit.String(), `type="inconclusive"`), "the annotation": strings.HasPrefix(g.Annotations(), "::warning "),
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
	committed, err := results.ReadBaseline("../results/baselines/flashsale.json")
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
		want          GateStatus
	}{
		{"unchanged", 1, 1, GatePassed},
		{"50% slower", 1, 1.5, GateFailed},
		{"six times as noisy", 6, 1, GateInconclusive},
	} {
		hits := 0
		for range trials {
			g := &Gate{l: English, opt: GateOptions{MinEffect: 0.1}, base: resample(c.noise, 1), now: resample(c.noise, c.slower)}
			g.judgeMetrics()
			g.decide()
			if g.Status == c.want {
				hits++
			}
			if g.Status == GatePassed && (c.want != GatePassed || !strings.HasPrefix(g.sharpness().Value, "+")) {
				t.Errorf("%s: passed with a minimum detectable change of %s", c.name, g.sharpness().Value)
			}
		}
		if hits < trials-1 {
			t.Errorf("%s: status %d in %d of %d trials", c.name, c.want, hits, trials)
		}
	}
}

func TestNoisyComparisonIsInconclusive(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b      []float64
		text, csv string
	}{
		{quietP99s, quietP99s, "= No difference shown", ",no difference shown,"},
		{noisyP99s, slowerP99s, "? Inconclusive", ",inconclusive,"},
		{quietP99s[:3], noisyP99s[:3], "? Too few runs", ",4.2,,,"}, // no 95% interval exists
	} {
		comparison, err := Compare(append(runsWithP99("a", 1, c.a...), runsWithP99("b", 1, c.b...)...), CompareOptions{})
		if err != nil {
			t.Fatal(err)
		}
		_, p99, _ := strings.Cut(comparison.CSV(), "b,b,rush.send.p99")
		p99, _, _ = strings.Cut(p99, "\n")
		if !strings.Contains(comparison.Text(Options{}), c.text) || !strings.Contains(p99, c.csv) {
			t.Errorf("want %q and %q, got %s and %s", c.text, c.csv, comparison.Answer(), p99)
		}
	}
}

func TestNoisyHistoryIsInconclusive(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		before, after []float64
		want          string
	}{
		{quietP99s, quietP99s, "= No change"},
		{noisyP99s, slowerP99s, "? Inconclusive"},
		{quietP99s, []float64{-1, -1, -1, -1, -1, -1}, "rush.send.p99 is no answer; it was 10.0 ms."},
	} {
		h, err := NewHistory(append(runsWithP99("a", 1, c.before...), runsWithP99("a", 2, c.after...)...), HistoryOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if text := h.Text(Options{Width: 200}); !strings.Contains(text, c.want) {
			t.Errorf("%q is missing in %.300s", c.want, text)
		}
		if err := h.JSON(new(bytes.Buffer)); err != nil {
			t.Error(err)
		}
	}
}
