package compare

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// testRun is one run of a comparison: a short synthetic run, and what is different
// about it.
type testRun struct {
	profile string
	slower  float64
	minute  int // when it started
	edit    func(*results.Run)
}

func (s testRun) open(t *testing.T) *results.Record {
	t.Helper()
	rec := reporttest.Short(t, s.profile, s.slower, s.minute)
	if s.edit != nil {
		s.edit(&rec.Run)
	}
	return rec
}

func compareRuns(t *testing.T, variants ...testRun) *Comparison {
	t.Helper()

	var recs []*results.Record
	for _, s := range variants {
		recs = append(recs, s.open(t))
	}

	c, err := New(recs, Options{Force: true})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestUnboundedPercentileIsWorse: a variant that lacks a percentile because too many of its messages had errors is
// worse than one that has it, and a comparison says so first.
func TestUnboundedPercentileIsWorse(t *testing.T) {
	t.Parallel()

	row := regexp.MustCompile(`(?m)^\| Send p99 ↓ \| [0-9.]+ .s \| n/a \(errors\) \| – \|( ▼ worse \|)?$`)
	var variants []testRun
	for i := range 5 {
		variants = append(variants, testRun{"a", 1, 2 * i, nil}, testRun{"b", 1, 2*i + 1, reporttest.FailHalfOfRush})
		if i != 0 && i != 4 {
			continue
		}

		c := compareRuns(t, variants...)
		if found := row.FindStringSubmatch(c.Markdown()); found == nil || (found[1] != "") != (i == 4) {
			t.Errorf("%d runs of each: %q in %s", i+1, found, c.Markdown())
		}
		const want = "b has no p99 send latency in rush, because too many messages had errors; that of a is "
		if !strings.HasPrefix(c.Conclusion(), want) {
			t.Errorf("%d runs of each: %s", i+1, c.Conclusion())
		}
	}
}

// A requested metric exists even if it is unbounded in every variant.
func TestHeadlineUnboundedEverywhere(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{
		testRun{"a", 1, 0, reporttest.FailHalfOfRush}.open(t), testRun{"b", 1, 1, reporttest.FailHalfOfRush}.open(t),
	}
	c, err := New(recs, Options{Metric: "rush.send.p99"})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(c.Conclusion(), "p50 send latency in rush") || !strings.Contains(c.Warnings()[0], "rush.send.p99") {
		t.Errorf("%s %q", c.Conclusion(), c.Warnings())
	}
}

func fiveOfEach(t *testing.T) []*results.Record {
	t.Helper()
	var recs []*results.Record
	for _, s := range alternatingRuns("go-single", "java-single", []float64{1, 1.1, 0.96, 1.02, 0.9},
		[]float64{2, 2.3, 1.8, 2.1, 1.9}) {
		recs = append(recs, s.open(t))
	}
	return recs
}

func TestComparisonPage(t *testing.T) {
	t.Parallel()

	slow := reporttest.Healthy()
	slow.Profile = "java-single"
	slow.Slower = 2.3
	silent := reporttest.Healthy()
	nothing := reporttest.Healthy()
	silent.Phases = []reporttest.Phase{{Name: "nothing", Seconds: 5}}
	nothing.Phases = nil

	for name, recs := range map[string][]*results.Record{
		"two":     {reporttest.Healthy().Open(t, "healthy"), slow.Open(t, "slow")},
		"hostile": {reporttest.Hostile().Open(t, "hostile"), reporttest.Hostile().Open(t, "hostile")},
		"silent":  {silent.Open(t, "silent"), nothing.Open(t, "nothing")},
		"matrix":  matrixRuns(t),
		"five":    fiveOfEach(t),
		"three":   {testRun{"a", 1, 0, nil}.open(t), testRun{"b", 1.5, 1, nil}.open(t), testRun{"c", 3, 2, nil}.open(t)},
	} {
		c, err := New(recs, Options{Force: true})
		if err != nil {
			t.Fatal(err)
		}

		var b bytes.Buffer
		if err := c.HTML(&b); err != nil {
			t.Fatal(err)
		}

		text := reporttest.CheckPage(t, name, b.Bytes())
		for _, g := range c.variants {
			if !strings.Contains(text, g.label) {
				t.Errorf("%s: group %q is not named", name, g.label)
			}
		}

		for _, f := range c.newCharts() {
			if !strings.Contains(text, f.Title) {
				t.Errorf("%s: plot %q is not there", name, f.Title)
			}
		}

		header, _, _ := strings.Cut(b.String(), "<main>")
		if name == "two" &&
			!(strings.Contains(header, "Send latency by percentile") && strings.Contains(header, "End-to-end latency by percentile")) {
			t.Error("the page does not lead with the percentile curves")
		}

		if look := os.Getenv("REPORT_LOOK"); look != "" {
			if err := os.WriteFile(filepath.Join(look, "compare-"+name+".html"), b.Bytes(), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestVariantNames(t *testing.T) {
	t.Parallel()

	version := func(v string) func(*results.Run) { return func(r *results.Run) { r.Tool.Version = v } }
	driver := func(d string) func(*results.Run) { return func(r *results.Run) { r.Driver = d } }

	step := func(scale string) func(*results.Run) { // of a capacity search
		return func(r *results.Run) {
			r.Workload.Set = append(r.Workload.Set, settingtest.Recorded("scale="+scale, "thresholds=[lost == "+scale+"]")...)
		}
	}

	flush := func(mode string) func(*results.Run) {
		return func(r *results.Run) { r.Profile.Settings["flushDiskType"] = mode }
	}

	for _, c := range []struct {
		sides []testRun
		want  string
	}{
		{[]testRun{{"go", 1, 0, nil}, {"java", 1, 1, nil}}, "go|java"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 1, driver("wire")}}, "go client-go|go wire"},
		{[]testRun{{"go", 1, 0, version("v1")}, {"go", 1, 1, version("v2")}}, "go v1 0123abc|go v2 0123abc"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 1, nil}}, "go 00:00:00|go 00:01:00"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 24 * 60, nil}}, "go 2025-11-11 00:00:00|go 2025-11-12 00:00:00"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 0, nil}}, "go-0 (1)|go-0 (2)"},
		{[]testRun{{"go", 1, 0, step("0.669")}, {"go", 1, 1, step("0.3")}}, "scale=0.669|scale=0.3"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 1, flush("SYNC_FLUSH")}, {"go", 1, 2, nil}}, "ASYNC_FLUSH|SYNC_FLUSH"},
		{[]testRun{{"go", 1, 0, nil}, {"go", 1, 1, func(r *results.Run) { r.Profile.Settings = nil }}}, "go 00:00:00|go 00:01:00"},
	} {
		var got []string
		for _, g := range compareRuns(t, c.sides...).variants {
			got = append(got, g.label)
		}
		if strings.Join(got, "|") != c.want {
			t.Errorf("got %v, want %s", got, c.want)
		}
	}
}

// alternatingRuns returns interleaved runs of two targets, with the given latency factors.
func alternatingRuns(a, b string, slowA, slowB []float64) []testRun {
	var all []testRun
	for i := range slowA {
		pair := []testRun{{a, slowA[i], 4 * i, nil}, {b, slowB[i], 4*i + 2, nil}}
		if i%2 == 1 {
			pair[0].minute, pair[1].minute = pair[1].minute, pair[0].minute
		}
		all = append(all, pair...)
	}

	return all
}

// A doubled latency is detected, an equal one is not, and single runs prove nothing.
func TestResults(t *testing.T) {
	t.Parallel()

	steady := []float64{1, 1.02, 0.98, 1.01, 0.99}
	slow := []float64{2, 2.04, 1.96, 2.02, 1.98}
	same := []float64{0.99, 1.01, 1.02, 0.98, 1}
	for _, tt := range []struct {
		name  string
		sides []testRun
		word  stats.Result
		want  []string
	}{
		{"twice", alternatingRuns("go-single", "java-single", steady, slow), stats.Worse,
			[]string{"java-single's p99 send latency in rush is 1.9", "times that of go-single.", "▼ Worse", "2×"}},
		{"half", alternatingRuns("java-single", "go-single", slow, steady), stats.Better,
			[]string{"go-single's p99 send latency in rush is 0.4", "▲ Better"}},
		{"none", alternatingRuns("go-single", "other", steady, same), stats.NoDifference,
			[]string{"No difference between other and go-single was shown in p99 send latency in rush; " +
				"minimum detectable change"}},
		{"one of each", alternatingRuns("go-single", "java-single", steady[:1], slow[:1]), stats.TooFew,
			[]string{"one run of each", "too few runs"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			c := compareRuns(t, tt.sides...)
			found := 0
			for _, d := range c.Differences() {
				if d.Metric.Name == "rush.send.p99" {
					found++
					if d.Result != tt.word || len(d.BaseRuns) != len(tt.sides)/2 {
						t.Errorf("%d runs: %s (%+v), want %s", len(d.BaseRuns), d.Result, d.Effect, tt.word)
					}
				}
			}

			text := c.Text(tty.Options{Width: 100})
			text = strings.Join(strings.Fields(text), " ")
			for _, want := range tt.want {
				if !strings.Contains(text, want) {
					t.Errorf("no %q in\n%s", want, text)
				}
			}

			if found != 1 || strings.Contains(text, "warm-up") {
				t.Errorf("found %d times, or warm-up is compared:\n%s", found, text)
			}
		})
	}
}

// Each row changes one property of the last run. Incomparable runs are rejected unless forced, and then warned
// about.
func TestCompareWarnings(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		name, warning string
		refused       bool
		edit          func(*results.Run)
	}{
		{"workload", "The workloads differ (flashsale / other)", true, func(r *results.Run) { r.Workload.Name = "other" }},
		{"text", "The workloads differ (5e5e5e5e5e5e / abababababab)", true, func(r *results.Run) {
			r.Workload.SHA256 = strings.Repeat("ab", 32)
		}},
		{"text beside a setting of the brokers", "The workloads differ (5e5e5e5e5e5e / abababababab)", true, func(r *results.Run) {
			r.Workload.SHA256 = strings.Repeat("ab", 32)
			r.Workload.Set = append(r.Workload.Set, settingtest.Recorded("broker.flushDiskType=SYNC_FLUSH")...)
		}},
		{"files", "The workloads differ (aaaaaaaaaaaa / bbbbbbbbbbbb)", true, func(r *results.Run) {
			r.Workload.FilesSHA256 = strings.Repeat("b", 64)
		}},
		{"faults", "The workloads differ (none / partition)", true, func(r *results.Run) {
			r.Workload.LeftOut = []string{"partition"}
		}},
		{"generators", "The numbers of generators differ (1 / 2)", false, func(r *results.Run) {
			r.Generators = make([]results.GeneratorShare, 2)
		}},
		{"seed", "The seeds differ (42 / 7)", true, func(r *results.Run) { r.Workload.Seed = 7 }},
		{"machine", "The machines differ", true, func(r *results.Run) { r.Environment.Cores = 64 }},
		{"limit of a container", "1.5 of 2 cores", true, func(r *results.Run) { r.Environment.CPULimit = 1.5 }},
		{"driver", "The drivers differ (client-go / wire)", false, func(r *results.Run) { r.Driver = "wire" }},
		{"filesystem", "The filesystems", false, func(r *results.Run) { r.Environment.Filesystem = "tmpfs" }},
		{"version", "The versions of rmqbench differ", false, func(r *results.Run) { r.Tool.Version = "v9" }},
		{"setting", "The setting flushDiskType differs (ASYNC_FLUSH / SYNC_FLUSH)", false, func(r *results.Run) {
			r.Profile.Settings["flushDiskType"] = "SYNC_FLUSH"
		}},
		{"setting that was not taken", "The brokers ignored a setting: readAheadCacheSize is 64 instead of much.", false,
			func(r *results.Run) {
				r.Profile.Ignored = []results.IgnoredSetting{{Key: "readAheadCacheSize", Requested: "much", Effective: "64"}}
			}},
		{"invalid", "Invalid measurements: 1 of 1 run of java. They are included", false, func(r *results.Run) {
			r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []i18n.Message{{Text: "too late"}}}
		}},
		{"incomplete", "No run of java finished: the results cover what was measured until they stopped.", false, func(r *results.Run) {
			r.Verdict = results.Verdict{Status: results.Incomplete, Reasons: []i18n.Message{{Text: "stopped"}}}
		}},
		{"no reason", "Invalid measurements: 1 of 1 run of java.", false, func(r *results.Run) {
			r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []i18n.Message{{Text: ""}}}
		}},
		{"busy machine", "In 1 of 1 run of java: All CPUs were busy", false,
			func(r *results.Run) { r.Generator.MachineCPU = 0.99 }},
		{"phase", "Phase rush is not in every run; without it: java-5.", false, func(r *results.Run) { r.Phases = r.Phases[:2] }},
		{"nothing", "one run of each", false, func(*results.Run) {}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			variants := []testRun{{"go", 1, 0, nil}, {"java", 1, 5, tt.edit}}
			_, err := New([]*results.Record{variants[0].open(t), variants[1].open(t)}, Options{})
			if errors.Is(err, ErrNotComparable) != tt.refused || (tt.refused && !strings.Contains(err.Error(), tt.warning)) {
				t.Errorf("refused: %v", err)
			}

			cmp := compareRuns(t, variants...)
			text := strings.ReplaceAll(cmp.Markdown(), `\`, "")
			if strings.Count(text, tt.warning) != 1 || strings.Contains(text, "Not comparable") != tt.refused {
				t.Errorf("warning %q %d times in %s", tt.warning, strings.Count(text, tt.warning), text)
			}
		})
	}
}

func TestInvalidInput(t *testing.T) {
	t.Parallel()

	rec := testRun{"go", 1, 0, nil}.open(t)
	if _, err := New([]*results.Record{rec}, Options{}); !errors.Is(err, ErrTooFewRuns) {
		t.Errorf("one run: %v", err)
	}

	unpacked := *rec
	unpacked.Dir = t.TempDir()
	if _, err := New([]*results.Record{rec, &unpacked}, Options{}); !errors.Is(err, ErrNotComparable) ||
		!strings.Contains(err.Error(), "given twice") {
		t.Errorf("same run twice: %v", err)
	}

	other := testRun{"java", 1, 1, nil}.open(t)
	if _, err := New([]*results.Record{rec, other}, Options{Metric: "rsh.send.p99"}); !errors.Is(err, ErrNoMetric) ||
		!strings.Contains(err.Error(), "rush.send.p99") {
		t.Errorf("a metric that is not there: %v", err)
	}

	calm := testRun{"java", 1, 2, func(r *results.Run) { r.Phases = r.Phases[:2] }}.open(t)
	c, err := New([]*results.Record{rec, calm}, Options{Metric: "rush.send.p99"})
	if err != nil || !strings.Contains(c.Text(tty.Options{Width: 200}), "Not every variant has rush.send.p99") {
		t.Errorf("a metric that one side has: %v", err)
	}
	if _, err := New([]*results.Record{rec, other}, Options{NoiseFloor: true}); !errors.Is(err, ErrNotComparable) {
		t.Errorf("A against B as A against A: %v", err)
	}
}

// TestVariantsNamedBySeries: runs that are all alike are told apart by the directory
// of their series.
func TestVariantsNamedBySeries(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i := range 4 {
		rec := testRun{"go", 1, i, nil}.open(t)
		dir := filepath.Join(t.TempDir(), []string{"monday", "tuesday"}[i/2], fmt.Sprint(i))
		if err := os.CopyFS(dir, os.DirFS(rec.Dir)); err != nil {
			t.Fatal(err)
		}
		rec.Dir = dir
		recs = append(recs, rec)
	}

	recs[1].Dir, recs[3].Dir = filepath.Dir(recs[0].Dir)+"/1", filepath.Dir(recs[2].Dir)+"/3"
	c, err := New(recs, Options{})
	if err != nil || len(c.variants) != 2 || c.variants[0].label != "go monday" || c.variants[1].label != "go tuesday" {
		t.Errorf("%v: %d sides, %q", err, len(c.variants), c.variants[0].label)
	}
}

// TestNoiseFloor: the same target on both variants, in the order A B B A.
func TestNoiseFloor(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i, slow := range []float64{1, 1.03, 0.98, 1.01, 0.99, 1.02, 1, 0.97} {
		recs = append(recs, testRun{"go", slow, i, nil}.open(t))
	}

	c, err := New(recs, Options{NoiseFloor: true})
	if err != nil {
		t.Fatal(err)
	}

	var order []string
	for _, s := range c.variants {
		for _, r := range s.runs {
			order = append(order, r.Run.ID)
		}
	}

	if got := strings.Join(order, " "); got != "go-0 go-3 go-4 go-7 go-1 go-2 go-5 go-6" {
		t.Errorf("sides: %s", got)
	}

	text := c.Text(tty.Options{Width: 100})
	for _, want := range []string{
		"Noise floor", "With 4 runs per variant, the minimum detectable change in p99 send latency in rush",
		"Detectable", "= as expected",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}

	recs = append(recs, testRun{"go", 1, 8, nil}.open(t),
		testRun{"go", 1, 9, func(r *results.Run) { r.Phases[2].Operations[0].Latency.P99 = nil }}.open(t))
	c, err = New(recs, Options{NoiseFloor: true, Metric: "rush.send.p99"})
	if err != nil ||
		!strings.Contains(c.Conclusion(), "With 4 runs per variant, no difference in p99 send latency in rush can be detected") {
		t.Errorf("one run lacks the metric: %v", err)
	}
}

// matrixRuns are two targets with two sizes and two flush modes; one is missing.
func matrixRuns(t *testing.T) []*results.Record {
	t.Helper()

	var recs []*results.Record
	for i, size := range []string{"1KiB", "4KiB"} {
		for j, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
			for k, target := range []string{"go", "java"} {
				slow := float64(1 + i + 2*j + 4*k)
				recs = append(recs, testRun{target, slow, 8*i + 4*j + 2*k, func(r *results.Run) {
					r.Workload.Set = settingtest.Recorded("size="+size, "broker.flushDiskType="+flush)
					r.Workload.SHA256 = strings.Repeat(size[:1], 64)
				}}.open(t))
			}
		}
	}

	return recs[:7]
}

// A default setting is translated, and no name becomes Markdown markup.
// The settings java.* are no difference between a Java and a Go target.
func TestNamesWithJavaSettings(t *testing.T) {
	t.Parallel()

	variant := func(kind string, order int, set ...string) testRun {
		return testRun{kind, 1, order, func(r *results.Run) {
			r.Profile.Name = kind
			r.Profile.Kind = kind
			r.Workload.Set = settingtest.Recorded(set...)
		}}
	}

	c := compareRuns(t, variant("go", 0), variant("java", 1, "java.heap=1g", "java.version=4.9.7"),
		variant("java", 2, "java.heap=1g", "java.version=5.5.0"))
	for i, want := range []string{"go", "java 4.9.7", "java 5.5.0"} {
		if got := c.variants[i].label; got != want {
			t.Errorf("label %q, want %q", got, want)
		}
	}
}

// The protocol tells variants apart, whether it was set or the endpoint has decided it. Other systems have none.
func TestNamesWithProtocols(t *testing.T) {
	t.Parallel()

	variant := func(profile string, order int, protocol string, set ...string) testRun {
		return testRun{profile, 1, order, func(r *results.Run) {
			r.Profile.Name = profile
			r.Protocol = protocol
			r.Workload.Set = settingtest.Recorded(set...)
		}}
	}

	for want, runs := range map[string][]testRun{
		"p remoting, p gRPC":    {variant("p", 0, "remoting"), variant("p", 1, "gRPC")},
		"p remoting, p gRPC, k": {variant("p", 0, "remoting"), variant("p", 1, "gRPC", "profile.protocol=grpc"), variant("k", 2, "")},
		"p, k":                  {variant("p", 0, "remoting"), variant("k", 1, "")},
	} {
		var labels []string
		for _, v := range compareRuns(t, runs...).variants {
			labels = append(labels, v.label)
		}
		if got := strings.Join(labels, ", "); got != want {
			t.Errorf("the labels are %q, want %q", got, want)
		}
	}
}

func TestSummaryOfFiveSystemsHasARowForEach(t *testing.T) {
	t.Parallel()

	names := []string{"go", "java", "kafka", "rabbitmq", "artemis"}
	var runs []testRun
	for i, name := range names {
		runs = append(runs, testRun{name, float64(1 + i), i, func(r *results.Run) { r.Profile.Name = name }})
	}

	text := compareRuns(t, runs...).Summary(tty.Options{}, "")
	for _, name := range names {
		if !strings.Contains(text, "\n  "+name+"  ") {
			t.Errorf("no row of %s in\n%s", name, text)
		}
	}
}

func TestNamesOfSettings(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{
		testRun{"go", 1, 0, func(r *results.Run) { r.Workload.Set = nil }}.open(t),
		testRun{"go", 2, 2, func(r *results.Run) {
			r.Workload.Set = settingtest.Recorded("broker.storePathRootDir=@team/*x*")
		}}.open(t),
	}
	for l, want := range map[locale.Language]string{
		locale.English: "storePathRootDir=default", locale.Chinese: "storePathRootDir=默认",
	} {
		c, err := New(recs, Options{Lang: l})
		if err != nil {
			t.Fatal(err)
		}

		text := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(c.Markdown(), "") // a block of code has no markup
		if c.variants[0].label != want || strings.Contains(text, "@team") || strings.Contains(text, "*x*") ||
			!strings.Contains(text, want) {
			t.Errorf("no %q, or markup, in\n%s", want, text)
		}
	}
}

// TestMatrix: two settings and two targets make one table a metric, with every
// cell in its place.
func TestMatrix(t *testing.T) {
	t.Parallel()

	recs := matrixRuns(t)
	c, err := New(recs, Options{})
	if err != nil {
		t.Fatal(err)
	}

	rows, column, ok := c.matrixAxes()
	if !ok || column.name != "Target" || len(rows) != 2 {
		t.Fatalf("%v %s %d", ok, column.name, len(rows))
	}

	m, _ := findMetric(c.metrics, "rush.send.p50")
	table := c.matrixTable(m, rows, column)
	if got := strings.Join(table.Head, "|"); got != "size|flushDiskType|go|java" {
		t.Errorf("head %s", got)
	}

	for i, want := range []string{"1KiB|ASYNC_FLUSH", "1KiB|SYNC_FLUSH", "4KiB|ASYNC_FLUSH", "4KiB|SYNC_FLUSH"} {
		if got := strings.Join(table.Rows[i].Texts()[:2], "|"); got != want {
			t.Errorf("row %d is %s", i, got)
		}
	}

	if strings.ContainsAny(fmt.Sprint(table.Rows), "▲▼") || table.Rows[3].Cells[2].Heat != 0 {
		t.Errorf("one run of each is called better or worse: %v", table.Rows)
	}

	c.enoughRuns = true

	for _, s := range c.variants {
		v := s.values[m.Name][0]
		s.values[m.Name] = []float64{v, 0.98 * v, 1.01 * v, 0.99 * v, 1.02 * v}
	}

	checkAgainstFirst(t, c)
	table = c.matrixTable(m, rows, column)
	last := table.Rows[3]
	if last.Cells[3].Text != locale.None || last.Cells[3].Heat != 0 || table.Rows[0].Cells[2].Heat != 1 ||
		!strings.HasPrefix(table.Rows[0].Cells[2].Text, "▲ ") {
		t.Errorf("cells %v", table.Rows)
	}

	c.variants[1].values[m.Name] = c.variants[0].values[m.Name]
	if tied := c.matrixTable(m, rows, column).Rows; strings.Count(fmt.Sprint(tied), "▲") != 2 {
		t.Errorf("of two that are best, not both are marked: %v", tied)
	}

	for _, s := range c.variants {
		s.values[m.Name] = []float64{1000, 1001, 1002, 1003, 1004, 1005}
	}

	if same := c.matrixTable(m, rows, column).Rows; strings.ContainsAny(fmt.Sprint(same), "▲▼") || same[0].Cells[2].Heat != 0 {
		t.Errorf("cells that do not differ are marked: %v", same)
	}

	lines := strings.Split(strings.TrimSpace(c.CSV()), "\n")
	if !strings.HasPrefix(lines[0], "side,Target,size,flushDiskType,metric,phase,unit,better,runs,median,") ||
		strings.Count(c.CSV(), "rush.send.p50,") != 7 {
		t.Errorf("CSV: %s", lines[0])
	}
}

// checkAgainstFirst checks that the ratios which a matrix omits are in collapsed tables.
func checkAgainstFirst(t *testing.T, c *Comparison) {
	t.Helper()

	v := c.newDocument()
	i := slices.IndexFunc(v.Sections, func(s doc.Section) bool { return s.ID == "against" })
	if i < 0 {
		t.Fatal("no side is held against the first")
	}

	for _, table := range v.Sections[i].Tables {
		for _, r := range table.Rows {
			line := strings.Join(r.Texts(), "|")
			if table.Collapsed && strings.HasPrefix(line, "Send p50 ↓|java 1KiB ASYNC_FLUSH|4.09 ms|5") &&
				strings.HasSuffix(line, ")|▼ worse") {
				return
			}
		}
	}

	t.Errorf("no interval, or no word, for java in %v", v.Sections[i].Tables)
}

func TestMetricLabels(t *testing.T) {
	t.Parallel()

	rush := &results.Phase{Name: "rush"}
	of := func(o results.Operation, suffix string) results.Metric {
		return o.Metric(rush, suffix, 0, "", results.Neither)
	}

	send := results.Operation{Name: results.OpSend}
	for want, m := range map[string]results.Metric{
		"rush: send p99": of(send, "p99"), "rush: send p99.9": of(send, "p99.9"),
		"rush: send p99 (service time)": of(send, "serviceTime.p99"), "rush: acknowledged per second": of(send, "rate"),
		"rush: receive p50, readers": of(results.Operation{Name: results.OpReceive, Group: "readers"}, "p50"),
		"rush: send p50, broker.a":   of(results.Operation{Name: results.OpSend, Broker: "broker.a"}, "p50"),
		"rush: share not received":   of(results.Operation{Name: results.OpReceive}, "errorRate"),
		"rush: time to catch up":     {Name: "rush.catchUp", Phase: "rush", Suffix: "catchUp"},
		"Messages lost":              {Name: "lost"}, "kill: new producers wait": {Name: "kill.server"},
		"kill of disk: producers wait": {Name: "kill-of-disk.client"},
		"fullDisk: new producers wait": {Name: "fullDisk.server"},
		"CPU of the nodes per message": {Name: "nodes.cpuPerMessage"}, "": {}, "a.b.c": {Name: "a.b.c"},
	} {
		if got := locale.MetricLabel(locale.English, m); got != want {
			t.Errorf("%s is %q, want %q", m.Name, got, want)
		}
	}

	for name, want := range map[string]string{"kill.server": "强杀：新建生产者中断时长", "delay.server": "网络延迟：新建生产者中断时长"} {
		if got := locale.MetricLabel(locale.Chinese, results.Metric{Name: name}); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}

	for _, m := range (testRun{"go", 1, 0, nil}).open(t).Metrics() {
		if label := locale.MetricLabel(locale.English, m); strings.Contains(label, ".p") || strings.HasSuffix(label, ": ") {
			t.Errorf("%s has no label for people: %q", m.Name, label)
		}
	}
}

// If some runs never caught up with a backlog, the others do not represent their variant.
func TestMetricsThatRunsLack(t *testing.T) {
	t.Parallel()

	caughtUp := func(millis int64) func(*results.Run) {
		return func(r *results.Run) { r.Phases[2].CatchUp = &results.CatchUp{Backlog: 5000, Millis: millis, Rate: 100} }
	}

	var variants []testRun
	for i, millis := range []int64{30_000, -1, 30_100, -1, 30_200} {
		variants = append(variants, testRun{"a", 1, 2 * i, caughtUp(40_000 + int64(i))}, testRun{"b", 1, 2*i + 1, caughtUp(millis)})
	}

	c := compareRuns(t, variants...)
	all := c.Differences()
	d := difference(t, all, "rush.catchUp")
	base := c.medianCell(c.variants[0], d.Metric).Text
	other := c.medianCell(c.variants[1], d.Metric).Text
	if d.Result != stats.TooFew || base != "40.0 s" || other != "30.1 s in 3 of 5 runs" {
		t.Errorf("%v: %s against %s", d.Result, other, base)
	}
	if d := difference(t, all, "rush.drainRate"); d.Result != stats.NoDifference {
		t.Errorf("the rates, which all have: %v", d.Result)
	}
}

// A problem that all runs share is listed once.
func TestUnreadableRuns(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{testRun{"a", 1, 0, nil}.open(t), testRun{"b", 1, 1, nil}.open(t), testRun{"b", 1, 2, nil}.open(t)}
	for i, r := range recs {
		r.Problems = []i18n.Message{{Text: "The timeline is missing."}}
		if i > 0 {
			r.Problems = append(r.Problems, i18n.Message{Text: "The log send.hlog is missing."})
		}
	}

	c, err := New(recs, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(c.remarks, "|"); got != "b-1 and b-2: The log send.hlog is missing.|Every run: The timeline is missing." {
		t.Error(got)
	}
}

// A variant that delivers only its fast messages is not simply shown as faster.
func TestUnreceivedMessagesAreShown(t *testing.T) {
	t.Parallel()

	var variants []testRun
	for i := range 5 {
		variants = append(variants, testRun{"a", 1, 2 * i, nil}, testRun{"b", 1, 2*i + 1, func(r *results.Run) {
			for k := range r.Phases[2].Operations {
				if o := &r.Phases[2].Operations[k]; o.Name == results.OpReceive && o.Group == "" {
					o.Count = o.Planned / 4
				}
			}
		}})
	}

	text := compareRuns(t, variants...).Text(tty.Options{Width: 160})
	if rows := regexp.MustCompile(`(?m)^ *Share not received ↓ +0% +75.*▼ worse$`).FindAllString(text, -1); len(rows) != 1 ||
		strings.Count(text, "Share not received") != 1 {
		t.Errorf("%q in\n%s", rows, text)
	}
}

func difference(t *testing.T, all []Difference, name string) Difference {
	t.Helper()
	i := slices.IndexFunc(all, func(d Difference) bool { return d.Metric.Name == name })
	if i < 0 {
		t.Fatalf("%s is not compared", name)
	}
	return all[i]
}

// A run without a backlog counts with a catch-up time of 0.
func TestRunsWithoutABacklog(t *testing.T) {
	t.Parallel()

	behind := func(millis int64) func(*results.Run) {
		return func(r *results.Run) { r.Phases[2].CatchUp = &results.CatchUp{Backlog: 5000, Millis: millis, Rate: 100} }
	}

	var variants []testRun
	for i, edit := range []func(*results.Run){nil, behind(9000), nil, nil, nil} {
		variants = append(variants, testRun{"a", 1, 2 * i, behind(40_000)}, testRun{"b", 1, 2*i + 1, edit})
	}

	if d := difference(t, compareRuns(t, variants...).Differences(), "rush.catchUp"); d.Result != stats.Better || len(d.Runs) != 5 {
		t.Errorf("time to catch up: %+v", d)
	}
}

// A single run gives no interval, however many runs the other variant has.
func TestRatioOfOneRun(t *testing.T) {
	t.Parallel()

	e := stats.Effect{Base: 1, Other: 2, Ratio: 2, Low: 1.5, High: 2.5}
	for runs, want := range map[[2]int]string{{1, 5}: "2×", {5, 1}: "2×", {2, 2}: "2× (1.50–2.50)"} {
		if got := RatioText(e, runs[0], runs[1]); got != want {
			t.Errorf("%d runs against %d: %s, want %s", runs[1], runs[0], got, want)
		}
	}

	if got := RatioText(stats.Effect{Other: 1, Ratio: math.Inf(1)}, 2, 2); got != "from 0" {
		t.Errorf("a ratio to nothing is %q", got)
	}

	table := compareRuns(t, testRun{"a", 1, 0, reporttest.FailHalfOfRush}, testRun{"b", 1, 1, nil}).CSV()

	// The p99 of a is unbounded.
	for _, want := range []string{
		`rush\.send\.p50,rush,us,lower,1,[\d.]+,[\d.]+,,,1,`, `rush\.send\.p99,rush,us,lower,1,[\d.]+,,,,1,`,
	} {
		if !regexp.MustCompile("(?m)^b,b," + want + "too few runs,").MatchString(table) {
			t.Errorf("no %s in\n%s", want, table)
		}
	}
}

// TestLossesOverrideSpeed: a variant that loses messages is not called better, even if it does so in
// one run only, which no median shows.
func TestLossesOverrideSpeed(t *testing.T) {
	t.Parallel()

	var variants []testRun
	for i := range 5 {
		variants = append(variants, testRun{"a", 2, 2 * i, nil}, testRun{"b", 1, 2*i + 1, nil})
	}

	if text := compareRuns(t, variants...).Markdown(); !strings.Contains(text, "**▲ Better**") ||
		strings.Contains(text, "The threshold") {
		t.Fatalf("without a loss: %s", text)
	}

	variants[3].edit = func(r *results.Run) {
		r.Ledger.Lost = 1526
		r.Ledger.Corrupt = 2
		r.Thresholds = []results.Threshold{
			{Expression: "lost == 0", Actual: i18n.Plain("1526")}, {Expression: "acked > 1", Passed: true},
		}
	}

	c := compareRuns(t, variants...)
	const harm = "Acknowledged messages were lost: 1,526 in 1 of 5 runs of b. Messages arrived corrupt: 2 in 1 of 5 runs " +
		"of b. Checks failed in 1 of 5 runs of b. b's p99 send latency in rush is 0."
	if !strings.HasPrefix(c.Conclusion(), harm) {
		t.Errorf("the answer: %s", c.Conclusion())
	}

	for _, want := range []string{
		"**✗ Messages lost** – " + harm, "| ✗ failed | lost == 0 | 1 of 5 runs of b ", "| b-3 | FAIL, 1,526 lost |",
	} {
		if !strings.Contains(c.Markdown(), want) {
			t.Errorf("no %q in %s", want, c.Markdown())
		}
	}

	if summary := c.Summary(tty.Options{Width: 80}, ""); !strings.Contains(summary, "✗  lost == 0") {
		t.Errorf("the summary lacks the threshold:\n%s", summary)
	}
}

func TestMetricFallback(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{testRun{"a", 1, 0, nil}.open(t), testRun{"b", 2, 1, nil}.open(t)}
	if _, err := New(recs, Options{Metric: "kill.server"}); !errors.Is(err, ErrNoMetric) {
		t.Errorf("without it: %v", err)
	}

	c, err := New(recs, Options{Metric: "kill.server", MetricFallback: true})
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(c.Conclusion(), "p99 send latency in rush") ||
		!strings.Contains(c.Markdown(), "Not every variant has kill.server") {
		t.Error(c.Markdown())
	}
}

func TestNoisyComparisonIsInconclusive(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		a, b      []float64
		text, csv string
	}{
		{reporttest.QuietP99s, reporttest.QuietP99s, "= No difference shown", ",no difference shown,"},
		{reporttest.NoisyP99s, reporttest.SlowerP99s, "? Inconclusive", ",inconclusive,"},
		{reporttest.QuietP99s[:3], reporttest.NoisyP99s[:3], "? Too few runs", ",4.2,,,"}, // no 95% interval exists
	} {
		comparison, err := New(append(reporttest.RunsWithP99("a", 1, c.a...), reporttest.RunsWithP99("b", 1, c.b...)...), Options{})
		if err != nil {
			t.Fatal(err)
		}

		_, p99, _ := strings.Cut(comparison.CSV(), "b,b,rush.send.p99")
		p99, _, _ = strings.Cut(p99, "\n")
		if !strings.Contains(comparison.Text(tty.Options{}), c.text) || !strings.Contains(p99, c.csv) {
			t.Errorf("want %q and %q, got %s and %s", c.text, c.csv, comparison.Conclusion(), p99)
		}
	}
}

func TestNodeSumExcludesGenerators(t *testing.T) {
	t.Parallel()
	g := &timeline.Timeline{Columns: []timeline.Column{{Point: results.Point{Nodes: map[string]results.NodePoint{
		"broker-a": {CPU: 1}, "broker-b": {CPU: 2}, "generator": {CPU: 9}, "generator 0": {CPU: 9}, "generator 12": {CPU: 9},
	}}}}}
	if got := nodeSum(func(n results.NodePoint) float64 { return n.CPU })(g)[0].Y; got != 3 {
		t.Errorf("the nodes used %v cores, want 3", got)
	}
}

func TestCompareText(t *testing.T) {
	t.Parallel()

	two := compareRuns(t, testRun{"go-single", 1, 0, nil}, testRun{"java-single", 2, 5, func(r *results.Run) { r.Driver = "wire" }})
	reporttest.Golden(t, "compare-two.txt", two.Text(tty.Options{}))
	reporttest.Golden(t, "summary-two.txt", two.Summary(tty.Options{}, "", "Comparison: x"))
	if text := two.Summary(tty.Options{Width: 45}, results.ResultFail); !strings.HasPrefix(text, "FAIL  Too few runs: ") {
		t.Errorf("with the verdict of its runs:\n%s", text)
	}

	reporttest.Golden(t, "compare-two.md", two.Markdown())
	many := compareRuns(t, testRun{"go", 1, 0, nil}, testRun{"java", 2, 1, nil}, testRun{"go", 1.2, 2, nil},
		testRun{"java", 2.2, 3, nil})
	reporttest.Golden(t, "compare-groups.txt", many.Text(tty.Options{Width: 100}))
}

// Long variant names wrap instead of truncating the names of metrics.
func TestLongNamesAreCut(t *testing.T) {
	t.Parallel()
	set := func(r *results.Run) {
		r.Workload.Set = settingtest.Recorded("phases.spike.events=[{at: 1s, fault: {kill: master of broker-a, for: 10s}}]")
	}
	c := compareRuns(t, testRun{"go", 1, 0, nil}, testRun{"java", 1, 1, set})
	if got, want := c.variants[1].label, "java rate=default events=[{at: 1s, fault: …"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamesStayWhole(t *testing.T) {
	t.Parallel()

	var variants []testRun
	for i := range 8 {
		set := func(r *results.Run) {
			r.Workload.Set = settingtest.Recorded("broker.allAckInSyncStateSet=" + []string{"true", "false"}[i%2])
		}
		variants = append(variants, testRun{"go", 1, i, set})
	}

	c := compareRuns(t, variants...)
	for _, width := range []int{40, 60, 80, 100} {
		text := c.Text(tty.Options{Width: width})
		_, tables, _ := strings.Cut(text, "\nPhases\n")
		if strings.Contains(tables, "…") || !strings.Contains(tables, "Acknowledged") {
			t.Errorf("in %d columns:\n%s", width, tables)
		}

		for l := range strings.Lines(text) {
			if tty.Width(strings.TrimSuffix(l, "\n")) > width {
				t.Errorf("more than %d columns: %s", width, l)
			}
		}
	}
}

// Systems with their own drivers are one dimension, and unequal promises are named with the conclusion.
func TestSystems(t *testing.T) {
	t.Parallel()

	ofSystem := func(system, level string) func(*results.Run) {
		return func(r *results.Run) {
			r.Profile.System = system
			r.Driver = system + "-driver"
			r.Profile.Durability = &results.Durability{Level: level, Settings: map[string]string{"acks": "all"}}
			r.Verdict.AddReasons(i18n.Coded("driver.inClient",
				"%s does not offer %s in the server, so the client does that work", system, "x"))
		}
	}

	for level, unequal := range map[string]bool{"memory": false, "fsync": true, "": true} {
		c := compareRuns(t, testRun{"go", 1, 0, nil}, testRun{"k", 2, 1, ofSystem("kafka", "memory")},
			testRun{"a", 3, 2, ofSystem("artemis", level)})
		v := c.newDocument()
		if strings.Contains(v.Sentence, "not store messages equally safely: durability is memory (go and k) and ") != unequal {
			t.Errorf("%q: %s", level, v.Sentence)
		}
		if text := c.Markdown(); strings.Contains(text, "Matrix") || !strings.Contains(text, "acks=all") ||
			!strings.Contains(text, "afka does not offer x") {
			t.Errorf("%q: %s", level, text)
		}
	}
}

func TestMatrixHasMeanAndMax(t *testing.T) {
	t.Parallel()

	c, err := New(matrixRuns(t), Options{})
	if err != nil {
		t.Fatal(err)
	}

	summary := c.Summary(tty.Options{}, "")
	if !strings.Contains(strings.Join(strings.Fields(summary), " "), "Send latency in rush Mean p50 p99 Max") {
		t.Errorf("the summary lacks them:\n%s", summary)
	}

	for _, name := range []string{"(rush.send.mean), by", "(rush.send.max), by"} {
		if !strings.Contains(c.Markdown(), name) {
			t.Errorf("no matrix has %q", name)
		}
	}
}

// A variant is not better because its worst run failed before it had metrics.
func TestFailedRunIsNotDropped(t *testing.T) {
	t.Parallel()
	fast := reporttest.RunsWithP99("b", 2, 5, 5.1, 4.9, 5, 5.05, 900)
	fast[5].Run.Verdict.Status = results.Incomplete
	fast[5].Run.Thresholds = []results.Threshold{{Expression: "outage.unrecovered == 0"}}

	c, err := New(append(reporttest.RunsWithP99("a", 1, reporttest.QuietP99s...), fast...), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if text := c.Markdown(); c.Result() != results.ResultFail ||
		!strings.Contains(text, "**✗ FAIL** – Checks failed in 1 of 6 runs of b.") {
		t.Errorf("%s:\n%s", c.Result(), text)
	}
	for _, d := range c.Differences() {
		if d.Result != stats.TooFew {
			t.Errorf("%s: %s", d.Metric.Name, d.Result)
		}
	}
}

func TestHeadlineDoesNotFavourBrokerThatIsDown(t *testing.T) {
	t.Parallel()
	fast := reporttest.RunsWithP99("b", 2, 5, 5.1, 4.9, 5, 5.05)
	for _, rec := range fast {
		rec.Run.Thresholds = []results.Threshold{{Expression: "outage.unrecovered == 0"}}
		rec.Run.Unrecovered = []string{"broker-a"}
	}

	c, err := New(append(reporttest.RunsWithP99("a", 1, reporttest.QuietP99s...), fast...), Options{})
	if err != nil {
		t.Fatal(err)
	}

	const want = "A broker did not serve at the end in 5 of 5 runs of b, so the metrics do not show which is better."
	if _, word, sentence := c.describeConclusion(); word != "FAIL" || sentence != want {
		t.Errorf("%s: %s", word, sentence)
	}
}
