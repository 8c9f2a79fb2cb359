package gate

import (
	"bytes"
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
	"rmqbench/internal/setting/settingtest"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestTrend(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i, slower := range []float64{1, 1.4} {
		recs = append(recs, seriesOfRuns(t, 10, slower, func(n int, r *results.Run) {
			r.ID, r.Started = fmt.Sprintf("run-%d", 10*i+n), r.Started.Add(time.Duration(i)*24*time.Hour)
			r.Tool.Commit = "abcdef012345"
			r.Profile.Settings["new"] = fmt.Sprint(i) // a changed setting may be the cause, so it does not split the series
		})...)
	}

	other := seriesOfRuns(t, 2, 1, func(_ int, r *results.Run) { r.Driver = "wire" })
	other[1].Run.Phases[2].Operations[0].Latency.P99 = nil

	broken := seriesOfRuns(t, 1, 9, func(_ int, r *results.Run) {
		r.ID = "broken"
		r.Verdict.Status = results.Invalid
	})

	slices.Reverse(recs) // directories need not be in chronological order
	trend, err := NewTrend(slices.Concat(other, recs, broken, recs[17:]),
		TrendOptions{Unreadable: []i18n.Message{{Text: "Left out: x."}}})
	if err != nil {
		t.Fatal(err)
	}

	text := trend.Text(tty.Options{Width: 160})
	for _, want := range []string{
		"Since 2025-11-12 00:00 (abcdef01)", "broken is invalid and is excluded.", "Left out: x.", "in 2 series", "+40",
		"2 runs cannot show a change", "flashsale against go-single with wire",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}

	for _, r := range trend.series[1].metricsTable().Rows {
		if newest := r.Cells[4].Text; (newest == locale.None) != (r.Cells[0].Text == "rush.send.p99") {
			t.Errorf("the newest run has %s: %s", r.Cells[0], newest)
		}
	}

	var page, data bytes.Buffer
	if err := errors.Join(trend.HTML(&page), trend.JSON(&data)); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(data.String(), `"metric":"rush.send.p50","run":"run-10","index":10`) ||
		!strings.Contains(data.String(), `"leftOut":["Left out: x."`) {
		t.Errorf("the change is not in %s", data.String())
	}

	for _, want := range []string{">2025-11-11</text>", ">abcdef01</text>", ">flashsale against go-single with client-go</text>"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("no axis has %s", want)
		}
	}

	if n := strings.Count(page.String(), "<figure"); n < 3 {
		t.Errorf("the page has %d figures", n)
	}

	page.Reset()
	data.Reset()
	if trend, err = NewTrend(append(other, broken...), TrendOptions{Lang: locale.Chinese}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(trend.HTML(&page), trend.JSON(&data)); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(page.String(), "所有序列都太短") {
		t.Error("two runs say that nothing has changed")
	}
	if !strings.Contains(page.String(), "broken 无效，已排除。") ||
		!strings.Contains(data.String(), `"broken is invalid and is excluded."`) {
		t.Errorf("people do not read Chinese, or programs do: %s", data.String())
	}

	other[0].Run.Faults = []results.Fault{{Action: "kill", Gap: map[string]int64{results.GapServer: 60}}}
	if trend, err = NewTrend(append(other, recs...), TrendOptions{Metric: "kill."}); err != nil || len(trend.series) != 1 {
		t.Errorf("only one series has the metric that was asked for: %+v, %v", trend, err)
	}
	if _, err := NewTrend(broken, TrendOptions{}); !errors.Is(err, ErrNoTrend) {
		t.Errorf("only invalid runs gave %v", err)
	}
}

// TestTrendNames: no two series of a page have the same name.
func TestTrendNames(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i, edit := range []func(*results.Run){
		func(r *results.Run) { r.Workload.Set = settingtest.Recorded("scale=1") },
		func(r *results.Run) {
			r.Workload.Set = settingtest.Recorded("scale=1", "broker.flushDiskType=SYNC_FLUSH")
		},
		func(r *results.Run) {
			r.Workload.Set = settingtest.Recorded("scale=1")
			r.Workload.SHA256 = "0123456789abcdef"
		},
		func(r *results.Run) { r.Driver = "wire" },
	} {
		recs = append(recs, seriesOfRuns(t, 5-i, 1, func(_ int, r *results.Run) {
			r.ID += fmt.Sprint("-", i)
			edit(r)
		})...)
	}

	trend, err := NewTrend(recs, TrendOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, s := range trend.series {
		got = append(got, strings.TrimPrefix(s.name(), "flashsale against go-single with "))
	}

	const wantChanges = "client-go: sha256=5e5e5e5e5e5e|client-go: flushDiskType=SYNC_FLUSH|client-go: sha256=0123456789ab|wire"
	if strings.Join(got, "|") != wantChanges {
		t.Errorf("got  %s\nwant %s", strings.Join(got, "|"), wantChanges)
	}
	if trend, err = NewTrend(recs[:6], TrendOptions{}); err != nil || strings.Count(trend.Text(tty.Options{}), "Every metric") != 1 {
		t.Errorf("a series of one run has a table in the terminal (%v)", err)
	}
}

func TestNoisyTrendIsInconclusive(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		before, after []float64
		want          string
	}{
		{reporttest.QuietP99s, reporttest.QuietP99s, "= No change"},
		{reporttest.NoisyP99s, reporttest.SlowerP99s, "? Inconclusive"},
		{reporttest.QuietP99s, []float64{-1, -1, -1, -1, -1, -1}, "p99 send latency in rush is n/a (errors); it was 10 ms."},
	} {
		trend, err := NewTrend(append(reporttest.RunsWithP99("a", 1, c.before...), reporttest.RunsWithP99("a", 2, c.after...)...),
			TrendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if text := trend.Text(tty.Options{Width: 200}); !strings.Contains(text, c.want) {
			t.Errorf("%q is missing in %.300s", c.want, text)
		}
		if err := trend.JSON(new(bytes.Buffer)); err != nil {
			t.Error(err)
		}
	}
}

// A point and a row link to the report of a run, if it has one.
func TestTrendLinksToRuns(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	recs := reporttest.RunsWithP99("go", 0, 1000, 1100)
	recs[0].Dir = filepath.Join(root, "a #1")
	recs[1].Dir = filepath.Join(root, "gone")
	if err := errors.Join(os.Mkdir(recs[0].Dir, 0o700),
		os.WriteFile(filepath.Join(recs[0].Dir, results.ReportFile), nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	trend, err := NewTrend(recs, TrendOptions{Dir: filepath.Join(root, "pages")})
	if err != nil {
		t.Fatal(err)
	}

	var b bytes.Buffer
	if err := trend.HTML(&b); err != nil {
		t.Fatal(err)
	}

	const link = `<a href="../a%20%231/report.html">`
	if page := b.String(); !strings.Contains(page, link+"<title>") ||
		strings.Count(page, link) == strings.Count(page, link+"<title>") || strings.Contains(page, "gone/") {
		t.Errorf("the links are %q", regexp.MustCompile(`href="[^#][^"]*`).FindAllString(page, -1))
	}
}
