package report

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

// Every chart is well-formed XML, names its subject and series, and gives each colour a class for dark screens.
func TestPlots(t *testing.T) {
	t.Parallel()

	look := os.Getenv("REPORT_LOOK") // a directory in which to save the charts for inspection
	for name, m := range runs() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			for _, f := range newRunReport(locale.English, m.Open(t, name)).newCharts() {
				for kind, s := range map[string]chart.Size{"wide": chart.Wide, "narrow": chart.Narrow} {
					b := f.SVG(s, "x", true)
					checkPlot(t, f, b)
					if look != "" {
						file := filepath.Join(look, strings.ReplaceAll(name, " ", "-")+"-"+f.Name+"-"+kind+".svg")
						if err := os.WriteFile(file, b, 0o600); err != nil {
							t.Fatal(err)
						}
					}
				}
			}
		})
	}
}

func checkPlot(t *testing.T, f *chart.Chart, b []byte) {
	t.Helper()

	text, ids := reporttest.WellFormed(t, f.Name, b)
	if ids["x-title"] != 1 || ids["x-desc"] != 1 || !strings.Contains(text, f.Title) || len(f.Description) < 20 {
		t.Errorf("%s has no name or no words: %v", f.Name, ids)
	}

	for _, l := range f.Series {
		if !strings.Contains(text, l.Label) {
			t.Errorf("%s: no label %q", f.Name, l.Label)
		}
	}

	for _, el := range strings.Split(string(b), "<")[1:] {
		if strings.HasPrefix(el, "style") || !strings.Contains(el, `"#`) {
			continue
		}
		if !strings.Contains(el, `class="f-`) && !strings.Contains(el, `class="k-`) {
			t.Errorf("%s: a colour without a class: %s", f.Name, el)
		}
	}

	if strings.Contains(string(b), "NaN") || strings.Contains(string(b), "Inf") {
		t.Errorf("%s: coordinates that are no numbers", f.Name)
	}
}

func TestChartsOfARun(t *testing.T) {
	t.Parallel()

	var names []string
	for _, f := range newRunReport(locale.English, runs()["healthy"].Open(t, "healthy")).newCharts() {
		names = append(names, f.Name)
		svg := f.SVG(chart.Wide, f.Name, true)
		if f.Time == nil {
			continue
		}

		for _, p := range reporttest.FlashSale {
			if !bytes.Contains(svg, []byte(">"+p.Name+"<")) {
				t.Errorf("%s: phase %s is not marked", f.Name, p.Name)
			}
		}
	}

	if d := cmp.Diff([]string{"latency", "rate", "end-to-end", "lag", "percentiles", "histogram", "heatmap-send",
		"heatmap-end-to-end", "cpu", "memory"}, names); d != "" {
		t.Error(d)
	}
	if n := len(newRunReport(locale.English, runs()["nothing"].Open(t, "nothing")).newCharts()); n != 0 {
		t.Errorf("%d plots of nothing", n)
	}
}

// The stall of the synthetic run shows in the chart and in its description.
func TestStallIsVisible(t *testing.T) {
	t.Parallel()

	for _, f := range newRunReport(locale.English, runs()["stalled"].Open(t, "stalled")).newCharts() {
		if f.Name != "latency" {
			continue
		}

		for _, want := range []string{"was in phase rush at 2", "The highest, 1.00 s"} {
			if !strings.Contains(f.Description, want) {
				t.Errorf("no %q in %q", want, f.Description)
			}
		}

		if !f.Y.Log {
			t.Error("a range of three decades without a logarithmic axis")
		}

		svg := f.SVG(chart.Wide, f.Name, true)
		if !bytes.Contains(svg, []byte(">freeze broker-a<")) {
			t.Errorf("the fault is not marked")
		}
		return
	}

	t.Fatal("no latency plot")
}

// Similar runs get the same axes.
func TestAxesAreShared(t *testing.T) {
	t.Parallel()

	axes := func(slower float64) (all []string) {
		for _, f := range newRunReport(locale.English, reporttest.Short(t, "go", slower, 0)).newCharts() {
			if len(f.Shades) == 0 { // distributions are fitted, for their detail
				all = append(all, fmt.Sprint(f.Name, f.Y.Min, f.Y.Max))
			}
		}
		return all
	}
	if d := cmp.Diff(axes(1), axes(7)); d != "" {
		t.Errorf("a run that is slower has other axes:\n%s", d)
	}
}

// Downsampling 500 intervals keeps the counts and the one peak.
func TestLongRunKeepsItsPeak(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	run := &results.Run{
		Started: reporttest.Epoch, Finished: reporttest.Epoch.Add(500 * time.Second), Phases: []results.Phase{
			{Name: "soak", EndMillis: 500_000},
		},
	}

	w, err := results.Create(dir, run)
	if err != nil {
		t.Fatal(err)
	}

	for i := range 500 {
		p := results.Point{EndMillis: int64(i+1) * 1000, SpanMillis: 1000, Phase: "soak", Lag: map[string]int64{"g": int64(i % 7)},
			Ops: map[string]results.OpPoint{results.OpSend: {Planned: 10, Count: 10}}, Nodes: map[string]results.NodePoint{
				"n": {CPU: 0.5},
			}}
		h := results.NewHistogram()
		us := int64(1000)
		if i == 321 {
			us = 700_000
			p.Lag["g"] = 99_999
		}

		if err := errors.Join(h.RecordValues(us, 10), w.Point(p),
			w.Interval(results.LogSend, reporttest.Epoch.Add(time.Duration(i)*time.Second),
				reporttest.Epoch.Add(time.Duration(i+1)*time.Second), h)); err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(w.Save(run), w.Close()); err != nil {
		t.Fatal(err)
	}

	rec, err := results.Open(dir)
	if err != nil {
		t.Fatal(err)
	}

	g := newRunReport(locale.English, rec)
	var samples, sent int64
	top := 0.0
	var lag int64

	for _, c := range g.Send {
		samples += c.Count
		top = max(top, c.Percentile(100))
	}

	for _, c := range g.Columns {
		sent += c.Ops[results.OpSend].Count
		lag = max(lag, c.Lag["g"])
		if math.Abs(c.Nodes["n"].CPU-0.5) > 1e-9 {
			t.Errorf("processor use %v at %v", c.Nodes["n"].CPU, c.Time)
		}
	}

	if len(g.Send) > timeline.MaxColumns || len(g.Columns) > timeline.MaxColumns || samples != 5_000 || sent != 5_000 ||
		top < 700_000 || lag != 99_999 {
		t.Errorf("%d and %d columns, %d samples, %d sent, highest %v, lag %v", len(g.Send), len(g.Columns), samples, sent, top, lag)
	}
}

// The burst with which consumers catch up after a failover is named, and does not stretch the axis.
func TestRateChartOfAFailover(t *testing.T) {
	t.Parallel()

	spec := reporttest.Failover()
	spec.Point = func(p *results.Point) {
		if p.EndMillis == 30_000 {
			p.Ops[results.OpReceive] = results.OpPoint{Count: 50_000}
		}
	}

	g := newRunReport(locale.English, spec.Open(t, "burst"))
	c := g.rateChart()
	if c.Y.Max < 1600 || c.Y.Max > 5000 {
		t.Errorf("the axis ends at %v, and the plan at 1,600/s", c.Y.Max)
	}

	wantAll(t, string(c.SVG(chart.Wide, c.Name, true)), "received above the axis, up to 50,000/s",
		"consumer outage 15.2 s", "producer outage")
	g.Zoomed = true
	if g.rateChart().Y.Max < 50_000 {
		t.Error("zooming does not show the burst")
	}
}

func TestOutageOfTwoFaultsIsShadedOnce(t *testing.T) {
	t.Parallel()
	g := newRunReport(locale.English, reporttest.Failover().Open(t, "failover"))
	run := results.Run{Faults: []results.Fault{g.Run.Faults[0], g.Run.Faults[0]}, Outages: g.Run.Outages}
	g.Record = &results.Record{Run: run}
	if all := g.visibleOutages(results.Consumers); len(all) != 1 {
		t.Errorf("the outages are %v", all)
	}
}
