package capacity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/reporttest"
	"rmqbench/internal/tty"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// sampleSearch is a capacity search with every kind of step.
func sampleSearch() *results.Capacity {
	step := func(dir string, rate float64, outcome, reason string, p99 int64) results.CapacityStep {
		p50 := p99 / 8
		sends := results.Latency{Count: 1e5, P50: &p50, P99: &p99}
		return results.CapacityStep{Dir: dir, Rate: rate, Achieved: rate, Outcome: outcome, Reason: i18n.Plain(reason), Length: 1,
			Latency: sends, Latencies: map[string]results.Latency{"rush.send.p99 <= 20ms": sends},
			Use: results.StepUse{BodyBytes: 1100, StoredBytes: 1304, PeakAnonBytes: 80 << 20}}
	}

	c := &results.Capacity{
		Schema: results.CapacitySchema, Workload: results.Workload{Name: "flashsale", File: "flashsale.yaml"}, Profile: results.Profile{
			Name: "go-single", File: "./prod.yaml", Kind: "go",
		},
		Driver: "wire", Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Finished: time.Date(2026, 1, 2, 3, 24, 5, 0, time.UTC),
		Thresholds: []string{"rush.send.p99 <= 20ms", "lost == 0", "lag bounded"}, Phase: "rush",
		Latencies: []results.CapacityLatency{
			{Threshold: "rush.send.p99 <= 20ms", Operation: results.OpSend, Metric: "p99", Bound: 20_000},
		},
		Peak: 1.7, Tolerance: 0.05, Brokers: 1, Replicas: 2, NodeCores: 4, Environment: results.Environment{
			Cores: 8, CPU: "a processor",
		},
		Steps: []results.CapacityStep{
			step("01", 1200, "met", "", 900), step("02", 4800, "met", "", 1100), step("03", 19_200, "invalid",
				"the clock was stepped: run again", 70_000),
			step("04", 19_200, "met", "", 3100), step("05", 76_800, "missed", "rush.send.p99 <= 20ms (it was 900ms)", 900_000),
			step("06", 76_800, "missed", "rush.send.p99 <= 20ms (it was 700ms)", 700_000), step("07", 38_400, "met", "", 9000),
			step("08", 38_400, "met", "", 8000),
		},
		Result: results.CapacityResult{End: "found", Rate: 38_400, Held: true, Missed: 40_000},
		Resources: []results.ResourceUse{
			{Name: "broker CPU", Used: 3.9, Limit: 4, Unit: "cores", Exhausted: true}, {Name: "disk", Used: 60e6, Unit: "bytes/s"},
			{Name: "rejections", Used: 0.0001, Unit: "share", About: "SYSTEM_BUSY"}, {Name: "generator", Used: 120, Unit: "us",
				GeneratorSide: true},
		},
		Drain:  &results.CapacityDrain{Dir: "09", Backlog: 768_000, Rate: 300_000, PerMessage: 1.2, Seconds: 2.5, Done: true},
		Inputs: results.CapacityInputs{Target: 200_000, Headroom: 0.3, Retention: 72 * 3600, Backlog: 1e6, Outage: 1800},
		Plan: &results.CapacityPlan{Target: 200_000, PerBroker: 38_400, Needed: 8, Brokers: 9, MinBrokers: 8, MaxBrokers: 9,
			Nodes: 18, StoredBytes: 1344, DiskUsable: 0.75, DiskBytes: 8.7e12,
			DiskTotal: 18 * 8.7e12, AnonBytes: 80 << 20, CacheBytes: 2e9, DrainRate: 2e6, BacklogIdle: 0.5, BacklogBusy: 0.55,
			OutageBacklog: 3.6e8, OutageBusy: 200},
	}

	c.Steps[7].Hold = true
	return c
}

func TestTextAndMarkdown(t *testing.T) {
	t.Parallel()

	c := sampleSearch()
	reporttest.Golden(t, "capacity.txt", Text(c, tty.Options{Width: 100}))
	reporttest.Golden(t, "capacity.md", Markdown(c, locale.English))

	for _, l := range strings.Split(Text(c, tty.Options{Width: 60}), "\n") {
		if tty.Width(l) > 60 {
			t.Errorf("a line of %d columns: %s", tty.Width(l), l)
		}
	}

	reporttest.Golden(t, "summary.txt", Summary(c, tty.Options{}, "Report: x"))
	many := sampleSearch()
	for i := range 60 {
		step := many.Steps[0]
		step.Rate += float64(i)
		many.Steps = append(many.Steps, step)
	}

	if text := Summary(many, tty.Options{}); strings.Count(text, "\n") > 30 || !strings.Contains(text, "← highest rate") ||
		!strings.Contains(text, "76,800/s") || !strings.Contains(text, "Not shown: rates") {
		t.Errorf("with many rates:\n%s", text)
	}

	c.Steps = c.Steps[:2]
	if text := Summary(c, tty.Options{Width: 100}); !strings.Contains(text, "1.10 ms ███ ") {
		t.Errorf("1.10 ms is far more than 900 µs:\n%s", text)
	}
}

func TestPageOfEveryOutcome(t *testing.T) {
	t.Parallel()

	changed := func(f func(c *results.Capacity)) *results.Capacity {
		c := sampleSearch()
		f(c)
		return c
	}

	tests := map[string]struct {
		c    *results.Capacity
		want []string
	}{
		"found": {sampleSearch(),
			[]string{"38,400/s", "CPU of the busiest broker was the bottleneck", "8.7", "extrapolated", `"1,200/s","4,800/s",`}},
		"external": {changed(func(c *results.Capacity) { c.Profile.Kind = "external" }),
			[]string{"including what others stored meanwhile"}},
		"broken": {&results.Capacity{}, []string{"aborted before any rate"}},
		"none": {changed(func(c *results.Capacity) {
			c.Result = results.CapacityResult{End: "none", Missed: 1}
			c.Plan = nil
		}), []string{"missed even at 1/s"}},
		"generator": {changed(func(c *results.Capacity) {
			c.Result = results.CapacityResult{End: "unmeasurable", Rate: 38_400, Unmeasurable: 40_000, LowerBound: true}
			c.Resources = []results.ResourceUse{{Name: "generator", Used: 52_000, Unit: "us", Exhausted: true, GeneratorSide: true}}
		}), []string{"The bottleneck was the generator, not the target: it was 52 ms late", "lower bound", "≥ 38,400/s"}},
		"finding": {changed(func(c *results.Capacity) {
			c.NodeCores = 0
			c.Result.Cause = results.CauseDisk
			c.Result.MoreBrokers = results.MoreBrokersFixFirst
			c.Findings = []results.Finding{{Where: "broker-b", What: i18n.Plain("its disk is slow"), NextStep: i18n.Plain("run iostat")}}
		}), []string{"Bottleneck (broker-b): its disk is slow.", "Fix broker-b before", "run iostat"}},
		"never drained": {changed(func(c *results.Capacity) { c.Plan.OutageBusy = -1 }), []string{"no faster than messages arrive"}},
		"hostile names": {changed(func(c *results.Capacity) {
			c.Workload.Name = "<script>alert(1)</script>"
			c.Steps[0].Reason = i18n.Plain("\x1b[2J<b>")
		}), []string{"&lt;script&gt;"}},
		"one rate": {changed(func(c *results.Capacity) {
			c.Steps = c.Steps[:1]
			c.Steps[0].Rate = 0.5
			c.Result.Rate = 0.5
		}), nil},
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dir := t.TempDir()
			path, err := Save(tt.c, dir, locale.English)
			if err != nil {
				t.Fatal(err)
			}

			page, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}

			text := reporttest.CheckPage(t, name, page)
			for _, want := range tt.want {
				if !strings.Contains(text, want) && !strings.Contains(string(page), want) {
					t.Errorf("the page lacks %q", want)
				}
			}

			if _, err := os.Stat(filepath.Join(dir, "capacity.svg")); (err == nil) != (len(tt.c.Steps) > 0) {
				t.Errorf("the plot: %v", err)
			}

			Text(tt.c, tty.Options{})
		})
	}
}

// If the consumers are the limit, the number of brokers is an upper bound, and the plot has the
// latency of the threshold that was missed, with its limit.
func TestLimitedByConsumers(t *testing.T) {
	t.Parallel()

	const threshold = "rush.receive.p50 <= 200ms"
	c := sampleSearch()
	c.Latencies = append(c.Latencies,
		results.CapacityLatency{Threshold: threshold, Operation: results.OpReceive, Metric: "p50", Bound: 200_000})
	c.Result.Missed = 76_800
	c.Result.LowerBound = true
	c.Plan.UpperBound = true

	for i := range c.Steps {
		s := &c.Steps[i]
		p50 := int64(s.Rate * 5)
		s.Latencies[threshold] = results.Latency{Count: 1e5, P50: &p50}
		s.Thresholds = []results.Threshold{{Expression: threshold, Passed: p50 <= 200_000}}
	}

	text := strings.Join(strings.Fields(Summary(c, tty.Options{Width: 200})), " ")
	for _, want := range []string{
		"Brokers at most 9", "extrapolated from 1 broker", "Master brokers: at most 9", "replicas: at most 18",
		"p50 receive latency 192 ms", "p50 receive latency by offered rate (logarithmic); limit 200 ms",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}

	ch := latencyChart(locale.English, c)
	if first, limit := ch.Series[0].Points[0], ch.Series[len(ch.Series)-1].Points[0]; first.Y != 6000 || limit.Y != 200_000 {
		t.Errorf("%q begins at %v, with a limit of %v", ch.Title, first, limit.Y)
	}
}

// Text returns the whole document, of which Summary shows a part.
func Text(c *results.Capacity, o tty.Options) string { return newDocument(o.Lang, c).Text(o, nil) }

func TestChartShowsWhatWasMet(t *testing.T) {
	t.Parallel()

	ch := latencyChart(locale.English, sampleSearch())
	met := 0
	for _, s := range ch.Series {
		if s.Label == "thresholds met" {
			met = len(s.Points)
		}
	}

	if met != 5 || len(ch.Shades) != 1 || ch.Shades[0].Boxes[0].To != 38_400 {
		t.Errorf("%d runs are marked as met, and the shades are %v", met, ch.Shades)
	}
}
