package report

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/report/internal/chart"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

func chartOf(t *testing.T, v View, name string) *chart.Chart {
	t.Helper()
	i := slices.IndexFunc(v.Charts, func(c *chart.Chart) bool { return c.Name == name })
	if i < 0 {
		t.Fatalf("no chart %s", name)
	}
	return v.Charts[i]
}

func legendOf(c *chart.Chart) (labels []string) {
	for _, e := range c.Legend() {
		labels = append(labels, e.Label)
	}
	return labels
}

// writeLongRun writes an unfinished run whose intervals repeat those of a few seconds, each with so many messages.
// Its last broker fails half of its sends.
func writeLongRun(t testing.TB, seconds, messages, brokers int) (dir string) {
	t.Helper()

	const distinct = 7
	dir = t.TempDir()
	random := rand.New(rand.NewPCG(1, 2))
	logs := []string{results.LogSend, results.LogSendService, results.LogReceive, results.LogLateness}
	w, err := results.Create(dir, &results.Run{Started: reporttest.Epoch, Phases: []results.Phase{{Name: "soak"}}})
	if err != nil {
		t.Fatal(err)
	}

	h := results.NewHistogram()
	for i := range distinct {
		h.Reset()
		for range messages {
			err = errors.Join(err, h.RecordValue(int64(math.Exp(7+float64(i)/10+random.NormFloat64()*0.7))))
		}
		for _, log := range logs {
			err = errors.Join(err, w.Interval(log, reporttest.Epoch, reporttest.Epoch.Add(time.Second), h))
		}
	}

	op := results.OpPoint{Planned: int64(messages), Count: int64(messages),
		Bytes: int64(messages) << 10}.WithSummary(results.LatencyOf(h))
	for i := range seconds {
		p := results.Point{EndMillis: int64(i+1) * 1000, SpanMillis: 1000, Phase: "soak",
			Ops: map[string]results.OpPoint{"send": op, "receive": op},
			Lag: map[string]int64{"g": int64(i % 7)}, Nodes: map[string]results.NodePoint{}, Ledger: map[string]int64{
				"sent": 1, "acked": 1, "received": 1,
			}}

		for b := range brokers {
			part := op
			name := fmt.Sprint("broker-", b)
			part.Count += random.Int64N(9)
			if b == brokers-1 {
				part.Count, part.Errors = op.Count/2, op.Count/2
			}

			p.SetOp(name, results.OpSend, part)
			p.SetOp(name, results.OpReceive, part)
			p.Nodes[name] = results.NodePoint{CPU: random.Float64(), RSSBytes: 1 << 30, AnonBytes: 1 << 28, WriteBytes: 1 << 24}
		}

		p.Nodes["namesrv"], p.Nodes["generator"] = p.Nodes["broker-0"], p.Nodes["broker-0"]
		err = errors.Join(err, w.Point(p))
	}

	err = errors.Join(err, w.Close())
	for _, log := range logs {
		path := filepath.Join(dir, log+".hlog")
		text, readErr := os.ReadFile(path)
		parts := bytes.Split(text, []byte("0.000,1.000,"))
		long := slices.Clone(parts[0])
		for i := range seconds {
			long = fmt.Appendf(long, "%d.000,1.000,%s", i, parts[1+i%distinct])
		}
		err = errors.Join(err, readErr, os.WriteFile(path, long, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func follow(t testing.TB, dir string) *results.Record {
	t.Helper()
	f := results.Follow(os.DirFS(dir), dir)
	if err := f.Refresh(); err != nil {
		t.Fatal(err)
	}
	return f.Record
}

// A run that grows looks as if it were read from its beginning, although old lines are not read again.
func TestViewOfGrowingRun(t *testing.T) {
	t.Parallel()

	dir := writeLongRun(t, 200, 150, 1)
	rec := follow(t, dir)
	all, viewer := rec.Points, new(Viewer)

	content := func(v View) string {
		return fmt.Sprint(v.To, v.Problems, v.Percentiles, chartOf(t, v, "latency").Series, chartOf(t, v, "rate").Series,
			chartOf(t, v, "heatmap-send").Shades)
	}

	for _, n := range []int{1, 2, 2, 180, 181, 182, 183, 199} { // columns become wider at 181
		rec.Points = all[:n]
		v := viewer.View(rec, ViewOptions{})
		if got := v.Percentiles.Rows[0].Cells[1].Value; got != float64(150*n) ||
			content(v) != content(new(Viewer).View(rec, ViewOptions{})) {
			t.Errorf("after %d intervals there are %v samples, or other charts than in a new view", n, got)
		}
	}

	path := filepath.Join(dir, "send.hlog")
	log, err := os.ReadFile(path)
	if err := errors.Join(err, os.WriteFile(path, bytes.Replace(log, []byte("HISTF"), []byte("?????"), 1), 0o600)); err != nil {
		t.Fatal(err)
	}

	rec.Points = all
	if v := viewer.View(rec, ViewOptions{}); len(v.Problems) > 0 || v.Percentiles.Rows[0].Cells[1].Value != 30_000 {
		t.Errorf("the first line was read again: %v", v.Problems)
	}
	if v := new(Viewer).View(rec, ViewOptions{}); len(v.Problems) != 1 || !strings.Contains(v.Problems[0], "line 6") {
		t.Errorf("the damaged line: %v", v.Problems)
	}
}

func TestZoomRecomputesPercentiles(t *testing.T) {
	t.Parallel()

	rec := runs()["stalled"].Open(t, "stalled")
	viewer := new(Viewer)
	for _, c := range []struct{ from, to, wantFrom, wantTo float64 }{
		{2.5, 9.5, 2, 10}, {24, 26, 24, 26}, {24, 28, 24, 28}, {0, 2, 0, 2},
	} {
		want := results.NewHistogram()
		err := rec.Intervals(results.LogReceive, func(i results.Interval) error {
			if at := i.Offset.Seconds(); at >= c.wantFrom && at < c.wantTo {
				want.Merge(i.Histogram)
			}
			return nil
		})

		v := viewer.View(rec, ViewOptions{From: c.from, To: c.to})
		row := v.Percentiles.Rows[2].Cells
		if p99 := row[slices.Index(v.Percentiles.Head, "p99")]; err != nil || v.From != c.wantFrom || v.To != c.wantTo ||
			row[1].Value != float64(want.TotalCount()) || p99.Value != float64(results.ValueAtPercentile(want, 99)) {
			t.Errorf("%v: %v to %v has %v (%v)", c, v.From, v.To, row, err)
		}
	}

	for _, from := range []float64{1e9, math.NaN()} {
		if v := viewer.View(rec, ViewOptions{From: from, To: 2e9}); v.From != 0 || v.To != 37 {
			t.Errorf("a range from %v shows %v to %v", from, v.From, v.To)
		}
	}

	v := viewer.View(rec, ViewOptions{Hidden: []string{"mean", "p50", "p95", "p99", "p99.9", "max", "received", "end to end"}})
	if c := chartOf(t, v, "rate"); !c.Legend()[2].Hidden || c.Y.Max >= chartOf(t, viewer.View(rec, ViewOptions{}), "rate").Y.Max {
		t.Errorf("without received messages the axis ends at %v", c.Y.Max)
	}

	for _, c := range v.Charts {
		if svg := c.SVG(chart.Half, "x", false); bytes.Contains(svg, []byte("NaN")) || bytes.Contains(svg, []byte("Inf")) {
			t.Errorf("%s with hidden series has a coordinate that is not finite", c.Name)
		}
	}
}

func TestOutagesAreBands(t *testing.T) {
	t.Parallel()
	v := new(Viewer).View(reporttest.Failover().Open(t, "failover"), ViewOptions{})
	for _, c := range v.Charts {
		if c.Time == nil || c.Name == "availability" {
			continue
		}

		want := "[{producer outage: cluster 402 ms [24 24.402]} {client 14.5 s [24.402 38.9]}]"
		if strings.Contains(c.Name, "end-to-end") || c.Name == "lag" {
			want = "[{consumer outage: cluster 431 ms [24 24.431]} {client 14.8 s [24.431 39.213]}]"
		}

		count := 2
		if c.Name == "rate" {
			want = strings.TrimSuffix(want, "]") + " {consumer outage 15.2 s [24 39.213]}]"
			count = 3
		}

		var got []string
		for _, s := range c.Shades[len(c.Shades)-count:] {
			got = append(got, fmt.Sprintf("{%s [%.5g %.5g]}", s.Label, s.Boxes[0].From, s.Boxes[0].To))
		}

		if fmt.Sprint(got) != want || fmt.Sprint(c.Markers) != "[{kill master of broker-a 24} {broker-a-1 back 34}]" {
			t.Errorf("%s: %v, marks %v", c.Name, got, c.Markers)
		}
	}

	rec := follow(t, writeLongRun(t, 10, 10, 1))
	o := results.Outage{Clients: results.Producers, AtMillis: 2000, Millis: 1000, Open: true}
	rec.Points[2].Events = []results.LiveEvent{
		{AtMillis: 2000, Kind: results.LiveFault, Action: "kill", Subject: "broker-0"}, o.BeginEvent()}
	o.Millis = 4500
	o.Open = false
	rec.Points[6].Events = []results.LiveEvent{o.EndEvent()}
	for _, want := range []string{
		"producer outage 4.50 s [{kill broker-0 2} {recovered 6.5}]", "producer outage ≥ 3 s [{kill broker-0 2}]",
	} {
		rec.Run.Outages = results.OutagesOf(rec.Points)
		if c := chartOf(t, new(Viewer).View(rec, ViewOptions{}), "rate"); fmt.Sprint(c.Shades[0].Label, " ", c.Markers) != want {
			t.Errorf("in progress: %v %v, want %s", c.Shades, c.Markers, want)
		}
		rec.Points = rec.Points[:5]
	}
}

// The broker that fails is named among fifty, and the bins of distributions hold all messages.
func TestBrokersAndDistributions(t *testing.T) {
	t.Parallel()

	for _, brokers := range []int{1, 50} {
		v := new(Viewer).View(follow(t, writeLongRun(t, 10, 300, brokers)), ViewOptions{})
		bad := fmt.Sprint("broker-", brokers-1)
		for _, name := range []string{"broker-rate", "broker-errors"} {
			if labels := legendOf(chartOf(t, v, name)); len(labels) > maxSeries || !slices.Contains(labels, bad) {
				t.Errorf("%s of %d brokers: %q", name, brokers, labels)
			}
		}

		if c := chartOf(t, v, "broker-latency"); !strings.Contains(c.Title, "p99") {
			t.Error(c.Title)
		}
		if got := chartOf(t, v, "throughput").Description; !strings.Contains(got, "between 0.31 MB/s and 0.31 MB/s") {
			t.Error(got)
		}

		sum := 0.0
		for _, p := range chartOf(t, v, "histogram").Series[0].Points {
			sum += p.Y
		}

		if common := chartOf(t, v, "heatmap-send").Shades[3]; math.Abs(sum-1) > 1e-9 || common.Boxes[0].Low < 400 ||
			common.Boxes[len(common.Boxes)-1].High > 5000 {
			t.Errorf("the histogram adds up to %v, and the common latencies are %v", sum, common.Boxes)
		}
	}
}

// A failure is red wherever it is drawn, and a label has the same colour in every chart.
func TestColoursByLabel(t *testing.T) {
	t.Parallel()

	classes := map[string]string{"failed": "bad"}
	for _, c := range new(Viewer).View(runs()["eventful"].Open(t, "eventful"), ViewOptions{}).Charts {
		for _, e := range c.Legend() {
			if c.Name == "refusals" || c.Name == "errors" {
				classes[e.Label] = "bad"
			}
			if want, ok := classes[e.Label]; ok && e.Class != want && !e.Fixed {
				t.Errorf("%s in %s is %s, and elsewhere %s", e.Label, c.Name, e.Class, want)
			}
			classes[e.Label] = e.Class
		}
	}
}

// BenchmarkOneHour opens a run of 3,600 intervals with 20,000 messages each, and draws all of its charts. "live" is
// one update of that run, with four charts.
func BenchmarkOneHour(b *testing.B) {
	draw := func(b *testing.B, charts []*chart.Chart) {
		for _, c := range charts {
			c.SVG(chart.Wide, c.Name, false)
			c.Hover()
		}
	}

	for _, brokers := range []int{3, 50} {
		b.Run(fmt.Sprint("brokers=", brokers), func(b *testing.B) {
			dir := writeLongRun(b, 3600, 20_000, brokers)
			rec := follow(b, dir)
			rec.Run.Finished = reporttest.Epoch.Add(time.Hour)
			rec.Run.Verdict.Status = results.Valid

			var phases []byte // one line of each log stands for its total
			for _, log := range []string{results.LogSend, results.LogSendService, results.LogReceive} {
				text, err := os.ReadFile(filepath.Join(dir, log+".hlog"))
				if err != nil {
					b.Fatal(err)
				}
				phases = fmt.Appendf(phases, "Tag=%s,%s\n", results.PhaseTag(log, "", "soak"), bytes.SplitN(text, []byte("\n"), 7)[5])
			}

			if err := errors.Join(rec.Save(), os.WriteFile(filepath.Join(dir, "phases.hlog"), phases, 0o600)); err != nil {
				b.Fatal(err)
			}

			b.Run("open", func(b *testing.B) {
				defer reportCPU(b)()
				for b.Loop() {
					rec, err := results.Open(dir)
					if err != nil {
						b.Fatal(err)
					}
					draw(b, new(Viewer).View(rec, ViewOptions{}).Charts)
				}
			})

			b.Run("live", func(b *testing.B) {
				growing, viewer := *rec, new(Viewer)
				growing.Run.Finished = time.Time{}
				growing.Points = rec.Points[:len(rec.Points)-100]
				viewer.View(&growing, ViewOptions{})
				defer reportCPU(b)()

				for b.Loop() {
					growing.Points = rec.Points[:min(len(rec.Points), len(growing.Points)+1)]
					draw(b, viewer.View(&growing, ViewOptions{}).Charts[:4])
				}
			})
		})
	}
}

// reportCPU returns a function that reports the CPU time since the call, which other processes disturb less.
func reportCPU(b *testing.B) func() {
	used := func() float64 {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e6
	}

	before := used()
	return func() { b.ReportMetric((used()-before)/float64(b.N), "cpu-ms/op") }
}
