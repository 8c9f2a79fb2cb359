package report

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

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
	quietP99s  = []float64{10, 10.1, 9.9, 10.05, 9.95, 10}
	noisyP99s  = []float64{5, 42, 82, 9, 20, 14}
	slowerP99s = []float64{6, 206, 18, 95, 44, 31} // than noisyP99s, by 121% in the median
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
