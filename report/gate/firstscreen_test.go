package gate

import (
	"bytes"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func firstScreenOf(t *testing.T, write func(io.Writer) error) string {
	t.Helper()
	var page bytes.Buffer
	if err := write(&page); err != nil {
		t.Fatal(err)
	}
	return reporttest.FirstScreen(t, page.Bytes())
}

func TestFirstScreenHasConditionsAndNoInternalNames(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for minute := range 24 {
		rec := reporttest.WithEveryMetric(t, "go-single", minute)
		rec.Run.Profile.Settings["java.warmUp"] = "none"
		if minute >= 12 {
			rec.Run.Phases[2].CatchUp = &results.CatchUp{Millis: 9000, Rate: 40}
			reporttest.FailDefaultChecks(&rec.Run)
		}
		recs = append(recs, rec)
	}

	g, err := New(recs[12:], results.NewBaseline(recs[:12]), Options{})
	if err != nil {
		t.Fatal(err)
	}
	h, err := NewTrend(recs, TrendOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for name, text := range map[string]string{
		"the gate's page": firstScreenOf(t, g.HTML), "the gate's summary": g.Text(tty.Options{}),
		"the trend's page": firstScreenOf(t, h.HTML),
	} {
		reporttest.CheckPlainWords(t, name, text, "warmUp")
		if !strings.Contains(text, "not warmed up") {
			t.Errorf("%s has no warning:\n%s", name, text)
		}
	}
}

// Whoever follows the advice of a noisy gate gets a decision.
func TestAdviceChangesTheOutcome(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		before, now []float64
		helps       bool
	}{
		"noisy":         {widerP99s, widerP99s, true},
		"far too noisy": {[]float64{1, 900, 10, 400, 2, 30}, []float64{1, 900, 10, 400, 2, 30}, false},
	} {
		base := results.NewBaseline(reporttest.RunsWithP99("a", 1, c.before...))
		judge := func(minEffect float64) *Gate {
			g, err := New(reporttest.RunsWithP99("a", 2, c.now...), base, Options{MinEffect: minEffect})
			if err != nil {
				t.Fatal(err)
			}
			return g
		}

		advice := judge(0).Summary()
		named := regexp.MustCompile(`--min-effect (\d+)%`).FindStringSubmatch(advice)
		if strings.Contains(advice, "--min-effect") != c.helps || (named != nil) != c.helps {
			t.Fatalf("%s: the advice is: %s", name, advice)
		}
		if !c.helps {
			continue
		}

		percent, _ := strconv.ParseFloat(named[1], 64) // the pattern has only digits
		if g := judge(percent / 100); g.Result != results.ResultPass {
			t.Errorf("%s: with %s, the gate is %s", name, named[0], g.Result)
		}
	}
}
