package gate

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// seriesOfRuns returns n short runs with a little noise, whose latencies are multiplied by slower.
func seriesOfRuns(t *testing.T, n int, slower float64, edit func(i int, r *results.Run)) []*results.Record {
	t.Helper()

	var recs []*results.Record
	for i := range n {
		rec := reporttest.Short(t, "go-single", 1, i)
		noise := slower * (1 + 0.01*float64(i*7%5))
		scale := func(v *int64) *int64 {
			if v == nil {
				return nil
			}
			scaled := int64(float64(*v) * noise)
			return &scaled
		}

		for p := range rec.Run.Phases {
			for o := range rec.Run.Phases[p].Operations {
				l := &rec.Run.Phases[p].Operations[o].Latency
				l.P50, l.P99 = scale(l.P50), scale(l.P99)
			}
		}

		rec.Run.Thresholds = []results.Threshold{
			{Expression: "lost == 0", Actual: i18n.Plain("0"), Passed: true}, {Expression: "rush.send.p99 <= 50ms",
				Actual: i18n.Plain("12 ms"), Passed: true},
		}
		if edit != nil {
			edit(i, &rec.Run)
		}

		recs = append(recs, rec)
	}

	return recs
}

func TestGateDecides(t *testing.T) {
	t.Parallel()

	miss := func(threshold, runs int) func(int, *results.Run) {
		return func(i int, r *results.Run) {
			r.Thresholds[threshold].Passed = i >= runs
			r.Thresholds[threshold].Actual = i18n.Plain("too much")
		}
	}

	status := func(s results.Status, runs int) func(int, *results.Run) {
		return func(i int, r *results.Run) {
			if i < runs {
				r.Verdict = results.Verdict{Status: s, Reasons: []i18n.Message{{Text: "The generator was late."}}}
			}
		}
	}

	both := func(a, b func(int, *results.Run)) func(int, *results.Run) {
		return func(i int, r *results.Run) {
			a(i, r)
			b(i, r)
		}
	}

	open := func(_ int, r *results.Run) { r.Thresholds[0].Open = !r.Thresholds[0].Passed }
	behind := func(from int) func(int, *results.Run) { // the runs from that one on
		return func(i int, r *results.Run) {
			if i >= from {
				r.Phases[2].CatchUp = &results.CatchUp{Backlog: 5000, Millis: int64(9000 + i), Rate: 100}
			}
		}
	}

	drained := results.NewBaseline(seriesOfRuns(t, 6, 1, behind(0)))
	base := results.NewBaseline(seriesOfRuns(t, 6, 1, nil))
	other, single := *base, *base
	other.Workload.Name = "orders"
	other.Workload.SHA256 = "beef"
	single.Runs = single.Runs[:1]
	strange := other
	strange.Metrics = []results.BaselineMetric{base.Metrics[0]}
	strange.Metrics[0].Name = "pause.send.p99"
	unreported := *base // recorded no effective settings
	unreported.Target.InForce = nil

	quick := func(_ int, r *results.Run) { // too quick for percentiles
		for i := range r.Phases[2].Operations {
			r.Phases[2].Operations[i].Latency = results.Latency{}
		}
	}

	elsewhere := func(i int, r *results.Run) {
		quick(i, r)
		r.Environment.CPU = "another"
	}

	two := func(i int, r *results.Run) {
		if i < 2 {
			quick(i, r)
		}
	}

	setting := func(name, value string) func(int, *results.Run) {
		return func(_ int, r *results.Run) { r.Profile.Settings[name] = value }
	}

	for _, c := range []struct {
		name   string
		now    []*results.Record
		base   *results.Baseline
		opt    Options
		status results.Result
		err    error
		says   string
	}{
		{"the same again", seriesOfRuns(t, 6, 1, nil), base, Options{}, results.ResultPass, nil, "No regression was found."},
		{"a little slower", seriesOfRuns(t, 6, 1.05, nil), base, Options{}, results.ResultPass, nil, "too small to count"},
		{"slower", seriesOfRuns(t, 6, 1.5, nil), base, Options{}, results.ResultFail, nil,
			"p99 send latency in rush is worse than the baseline"},
		{"faster", seriesOfRuns(t, 6, 0.5, nil), base, Options{}, results.ResultPass, nil, "Better than the baseline"},
		{"slower than is allowed here", seriesOfRuns(t, 6, 1.5, nil), base, Options{MinEffect: 0.9}, results.ResultPass, nil, ""},
		{"thresholds alone", seriesOfRuns(t, 1, 9, nil), nil, Options{}, results.ResultPass, nil, "There was no baseline"},
		{"one lost message in one run", seriesOfRuns(t, 6, 1, miss(0, 1)), nil, Options{}, results.ResultFail, nil,
			"messages were lost. The limit is 0."},
		{"one slow run", seriesOfRuns(t, 6, 1, miss(1, 1)), nil, Options{}, results.ResultFail, nil, "passed in 5 of 6 runs"},
		{"half of the runs slow", seriesOfRuns(t, 6, 1, miss(1, 3)), nil, Options{}, results.ResultFail, nil,
			"The limit is 50 ms. That check failed in 3 of 6 runs."},
		{"one run", seriesOfRuns(t, 1, 9, nil), base, Options{}, results.ResultInconclusive, nil,
			"1 run against 6 of the baseline cannot show a regression, however large: make 4 runs"},
		{"one run and a missed threshold", seriesOfRuns(t, 1, 9, miss(0, 1)), base, Options{}, results.ResultFail, nil, "lost == 0"},
		{"a regression beside an invalid run", seriesOfRuns(t, 6, 9, status(results.Invalid, 1)), base, Options{},
			results.ResultFail, nil, "is worse than the baseline"},
		{"an unproven check is not spared", seriesOfRuns(t, 6, 1, both(miss(0, 1), open)), base, Options{Spare: 1},
			results.ResultInconclusive, nil, "could not prove the check `lost == 0`"},
		{"an invalid run", seriesOfRuns(t, 6, 1, status(results.Invalid, 1)), base, Options{}, results.ResultInvalid, nil,
			"an invalid measurement: The generator was late"},
		{"a lost message in an invalid run", seriesOfRuns(t, 6, 1, both(status(results.Invalid, 1), miss(0, 1))), base,
			Options{}, results.ResultFail, nil, "messages were lost. The limit is 0."},
		{"a lost message in a run that is spared", seriesOfRuns(t, 6, 1, both(status(results.Invalid, 1), miss(0, 1))), nil,
			Options{Spare: 1}, results.ResultFail, nil, "passed in 5 of 6 runs"},
		{"messages that an invalid run did not reach", seriesOfRuns(t, 6, 1, both(status(results.Invalid, 1), both(miss(0, 1), open))),
			nil, Options{Spare: 1}, results.ResultPass, nil, "lost == 0"},
		{"an invalid run, slow as it may be", seriesOfRuns(t, 1, 1, both(status(results.Invalid, 1), both(miss(0, 1), open))),
			nil, Options{}, results.ResultInvalid, nil, "an invalid measurement"},
		{"a run given twice", slices.Concat(seriesOfRuns(t, 6, 1, nil), seriesOfRuns(t, 1, 1, nil)), base, Options{}, "",
			ErrDuplicateRun, "given twice"},
		{"runs of one name", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.ID = "merged" }), base, Options{},
			results.ResultPass, nil, "No regression was found."},
		{"an incomplete run", seriesOfRuns(t, 6, 1, status(results.Incomplete, 1)), base, Options{}, results.ResultIncomplete,
			nil, "did not finish"},
		{"a node that did not start", seriesOfRuns(t, 1, 1, func(_ int, r *results.Run) {
			r.Verdict = results.Verdict{
				Status: results.Incomplete, Reasons: []i18n.Message{{Text: "broker-a ended; its last lines:\n    no room\n    bye"}},
			}
		}), nil, Options{}, results.ResultIncomplete, nil, "did not finish: broker-a ended; its last lines: no room bye."},
		{"an invalid run that is spared", seriesOfRuns(t, 6, 1, status(results.Invalid, 1)), base, Options{Spare: 1},
			results.ResultPass, nil, "The generator was late"},
		{"a failure that ended its run", seriesOfRuns(t, 6, 1, both(status(results.Incomplete, 1), miss(0, 1))), base,
			Options{Spare: 1}, results.ResultFail, nil, "messages were lost. The limit is 0."},
		{"another workload", seriesOfRuns(t, 6, 1, nil), &other, Options{}, "", ErrBaselineMismatch,
			"the workload: flashsale here, orders there"},
		{"another trace", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.Workload.FilesSHA256 = "b" }), base,
			Options{}, "", ErrBaselineMismatch, "the files that the workload reads: b here"},
		{"a container with less", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.Environment.CPULimit = 1.5 }), base,
			Options{}, "", ErrBaselineMismatch, "1.5 of "},
		{"fewer faults", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.Workload.LeftOut = []string{"partition"} }),
			base, Options{}, "", ErrBaselineMismatch, "the faults that were left out: partition here, none there"},
		{"another workload, forced", seriesOfRuns(t, 6, 1, nil), &other, Options{Force: true}, results.ResultPass, nil,
			"The baseline does not match"},
		{"a setting edited in the profile", seriesOfRuns(t, 6, 1, setting("flushDiskType", "SYNC_FLUSH")), base, Options{},
			results.ResultPass, nil, "The setting flushDiskType is SYNC_FLUSH now, and was ASYNC_FLUSH."},
		{"another port", seriesOfRuns(t, 6, 1, setting("broker-a.listenPort", "10911")), base, Options{}, results.ResultPass,
			nil, "No regression was found."},
		{"a baseline without settings", seriesOfRuns(t, 6, 1, setting("flushDiskType", "SYNC_FLUSH")), &unreported, Options{},
			results.ResultPass, nil, "No regression was found."},
		{"a baseline of one run", seriesOfRuns(t, 6, 1, nil), &single, Options{}, "", ErrSmallBaseline, "--repeat 10"},
		{"no run", nil, base, Options{}, "", ErrNoSamples, "no runs"},
		{"no samples", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.Phases = nil }), base, Options{}, "",
			ErrNoSamples, "after its warm-up"},
		{"a metric that is gone", seriesOfRuns(t, 6, 1, quick), base, Options{}, results.ResultFail, nil,
			"is worse than the baseline: it has no value in 6 of 6 runs"},
		{"a metric that two of six runs lack", seriesOfRuns(t, 6, 1, two), base, Options{}, results.ResultInconclusive, nil,
			"many of these runs lack: p50 send latency in rush"},
		{"a metric that is gone on another machine", seriesOfRuns(t, 6, 1, elsewhere), base, Options{Force: true},
			results.ResultInconclusive, nil, "many of these runs lack: p50 send latency in rush"},
		{"no metric of another workload", seriesOfRuns(t, 6, 1, nil), &strange, Options{Force: true},
			results.ResultInconclusive, nil, "many of these runs lack: p99 send latency in pause."},
		{"two runs without a backlog", seriesOfRuns(t, 6, 1, behind(2)), drained, Options{}, results.ResultPass, nil,
			"No regression was found."},
		{"no backlog any more", seriesOfRuns(t, 6, 1, nil), drained, Options{}, results.ResultPass, nil, "Better than the baseline"},
		{"no value any more", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { reporttest.FailHalfOfRush(r) }), base,
			Options{}, results.ResultFail, nil,
			"p99 send latency in rush is worse than the baseline: it has no value, because too many messages had errors; " +
				"it was 2.72 ms."},
		{"errors where there were none", seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) {
			o := &r.Phases[2].Operations[0]
			o.Errors = map[string]int64{"SYSTEM_BUSY": o.Planned / 50}
		}), base, Options{}, results.ResultFail, nil, "Send error rate in rush is worse than the baseline: 2%, it was 0%."},
		{"a metric that is gone has no value", seriesOfRuns(t, 6, 1, quick), base, Options{}, results.ResultFail, nil,
			"| rush.send.p99 | 2.72 ms | – | – | – | ██████│       | ? not measured |"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			g, err := New(c.now, c.base, c.opt)
			if !errors.Is(err, c.err) {
				t.Fatalf("error %v, want %v", err, c.err)
			}

			text := fmt.Sprint(err)
			if err == nil {
				text = g.Text(tty.Options{Width: 200}) + g.Markdown()
				if g.Result != c.status {
					t.Errorf("status %s, want %s\n%s", g.Result, c.status, text)
				}
				checkJUnit(t, g)
			}

			if !strings.Contains(text, c.says) && !strings.Contains(text, doc.EscapeMarkdown(c.says)) {
				t.Errorf("%q is not said in\n%s", c.says, text)
			}
		})
	}
}

// checkJUnit parses the file as a CI server does. The totals must be right, and it has failures if and only if
// the gate failed.
func checkJUnit(t *testing.T, g *Gate) {
	t.Helper()

	var b bytes.Buffer
	if err := g.JUnit(&b); err != nil {
		t.Fatal(err)
	}

	var file struct {
		Tests    int `xml:"tests,attr"`
		Failures int `xml:"failures,attr"`
		Errors   int `xml:"errors,attr"`
		Suites   []struct {
			Cases []struct {
				Class   string    `xml:"classname,attr"`
				Failure *struct{} `xml:"failure"`
				Error   *struct{} `xml:"error"`
			} `xml:"testcase"`
		} `xml:"testsuite"`
	}
	if err := xml.Unmarshal(b.Bytes(), &file); err != nil {
		t.Fatal(err)
	}

	var tests, failures, errs int
	for _, s := range file.Suites {
		for _, c := range s.Cases {
			tests++
			if c.Failure != nil {
				failures++
			}
			if c.Error != nil {
				errs++
			}
			if c.Class != "flashsale.go-single" {
				t.Errorf("the class is %q", c.Class)
			}
		}
	}

	if tests == 0 || file.Tests != tests || file.Failures != failures || file.Errors != errs {
		t.Errorf("%d tests, %d failures and %d errors are announced as %d, %d and %d", tests, failures, errs, file.Tests,
			file.Failures, file.Errors)
	}
	if (failures > 0) != (g.Result == results.ResultFail) || (errs+failures > 0) != (g.Result != results.ResultPass) {
		t.Errorf("%d failures and %d errors for status %s", failures, errs, g.Result)
	}
}

// TestDocumentedDetectableChange: docs/reference/gate.md says how large a change the committed baseline can show.
func TestDocumentedDetectableChange(t *testing.T) {
	t.Parallel()

	b, err := results.ReadBaseline("../../results/baselines/flashsale.json")
	doc, unread := os.ReadFile("../../docs/reference/gate.md")
	if err := errors.Join(err, unread); err != nil {
		t.Fatal(err)
	}

	g := &Gate{l: locale.English, opt: Options{MinEffect: 0.1}, base: b, now: b}
	g.judgeMetrics()
	whole, _, _ := strings.Cut(strings.TrimPrefix(g.detectableHeadline().Value, "+"), ".")
	if want := "a change of " + whole + " % in half"; !strings.Contains(string(doc), want) {
		t.Errorf("the page does not say that it finds %s of its metrics", want)
	}
}

func TestAnnotations(t *testing.T) {
	t.Parallel()

	recs := seriesOfRuns(t, 1, 1, func(_ int, r *results.Run) {
		r.Workload.Name = "a:b,c"
		r.Thresholds = nil
		for i := range 30 {
			r.Thresholds = append(r.Thresholds,
				results.Threshold{Expression: fmt.Sprintf("p%d <= 100%%\n::error::x", i), Actual: i18n.Plain("1")})
		}
	})

	g, err := New(recs, nil, Options{})
	if err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSuffix(g.Annotations(), "\n"), "\n")
	if len(lines) != maxAnnotations || !strings.HasSuffix(lines[9], "and 21 more, see the summary of this job") {
		t.Errorf("%d lines, the last is %q", len(lines), lines[len(lines)-1])
	}

	want := "::error title=Regression of a%3Ab%2Cc::The number of p0 was 1. The limit is 100%25?::error::x."
	if lines[0] != want {
		t.Errorf("got  %s\nwant %s", lines[0], want)
	}
}

// TestBaselineDiff: a metric that no run of a baseline has is not zero.
func TestBaselineDiff(t *testing.T) {
	t.Parallel()

	seven := 7.0
	of := func(v *float64) *results.Baseline {
		return &results.Baseline{Metrics: []results.BaselineMetric{{Name: "rush.send.p99", Unit: "us", Values: []*float64{v}}}}
	}

	text := BaselineDiff(of(nil), of(&seven), tty.Options{Width: 100})
	if line := regexp.MustCompile(`rush\.send\.p99 .*`).FindString(text); !slices.Equal(strings.Fields(line)[:4],
		[]string{"rush.send.p99", "–", "7", "µs"}) {
		t.Errorf("%q in %s", line, text)
	}
}

// Differences that do not invalidate a baseline are still reported.
func TestGateNotes(t *testing.T) {
	t.Parallel()

	own := seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) { r.Environment.Filesystem = "ext4" })
	others := seriesOfRuns(t, 6, 1, func(_ int, r *results.Run) {
		r.Started = r.Started.Add(time.Hour)
		r.Environment.Filesystem = "tmpfs"
	})

	file := filepath.Join(t.TempDir(), "baseline.json")
	body, err := results.NewBaseline(own).Encode()
	if err := errors.Join(err, os.WriteFile(file, body, 0o600)); err != nil {
		t.Fatal(err)
	}

	base, err := results.ReadBaseline(file)
	if err != nil {
		t.Fatal(err)
	}

	for i, recs := range [][]*results.Record{own, others} {
		g, err := New(recs, base, Options{})
		if err != nil {
			t.Fatal(err)
		}

		text := g.Markdown()
		if strings.Contains(text, "these same runs") != (i == 0) ||
			strings.Contains(text, "filesystem is tmpfs now, and was ext4") != (i == 1) {
			t.Errorf("series %d: %s", i, text)
		}
	}

	if text := BaselineDiff(base, results.NewBaseline(others[:2]), tty.Options{}); !strings.Contains(text,
		"It has 2 runs instead of 6") {
		t.Errorf("a smaller baseline: %s", text)
	}
}

func TestSmallBaselineHasAWarning(t *testing.T) {
	t.Parallel()

	runs := seriesOfRuns(t, 6, 1, func(int, *results.Run) {})
	for count, wantsWarning := range map[int]bool{2: true, 6: false} {
		text := BaselineDiff(nil, results.NewBaseline(runs[:count]), tty.Options{})
		if strings.Contains(text, "Warning") != wantsWarning {
			t.Errorf("%d runs: %s", count, text)
		}
	}
}

func TestFailedGateNamesTheSendError(t *testing.T) {
	t.Parallel()

	base := results.NewBaseline(seriesOfRuns(t, 6, 1, func(int, *results.Run) {}))
	failing := seriesOfRuns(t, 6, 5, func(_ int, r *results.Run) {
		failed := results.Operation{Name: results.OpSend, Errors: map[string]int64{"SYSTEM_ERROR": 9}}
		r.Phases[0].Operations = append(r.Phases[0].Operations, failed)
	})
	g, err := New(failing, base, Options{})
	if err != nil {
		t.Fatal(err)
	}

	for _, text := range []string{g.Text(tty.Options{}), g.Markdown()} {
		if !strings.Contains(text, "most frequent send error") {
			t.Errorf("the send error is missing:\n%s", text)
		}
	}
}

// A baseline has p50 and p99 unless others are asked for, and the gate computes those that it finds there.
func TestAskedPercentile(t *testing.T) {
	t.Parallel()

	const asked = "rush.send.p75"
	series := func(slower float64) (recs []*results.Record) {
		for i := range 3 {
			recs = append(recs, reporttest.Short(t, "go-single", slower, i))
		}
		return recs
	}

	recs := series(1)
	usual := results.NewBaseline(recs).Names()
	base := results.NewBaseline(recs, asked)
	if slices.Contains(usual, "rush.send.p95") || slices.Contains(usual, "rush.send.mean") || len(base.Metrics) != len(usual)+1 {
		t.Fatalf("%v, and on request %v", usual, base.Names())
	}

	g, err := New(series(2), base, Options{})
	if err != nil {
		t.Fatal(err)
	}

	m := g.metrics[slices.Index(base.Names(), asked)]
	if ratio := m.now[0] / m.Numbers()[0]; !(ratio > 1.9 && ratio < 2.1) {
		t.Errorf("%v against %v", m.now, m.Numbers())
	}
}

func TestPassMentionsOneWaySends(t *testing.T) {
	t.Parallel()

	for _, oneWay := range []int64{0, 100} {
		recs := seriesOfRuns(t, 3, 1, func(_ int, r *results.Run) { r.Phases[0].Operations[0].OneWay = oneWay })
		g, err := New(recs, nil, Options{})
		if err != nil {
			t.Fatal(err)
		}

		if text := g.Markdown(); strings.Contains(text, "one-way were not checked") != (oneWay > 0) {
			t.Errorf("%d one-way sends: %s", oneWay, text)
		}
	}
}
