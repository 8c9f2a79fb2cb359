package export

import (
	"bytes"
	"encoding/csv"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"rmqbench/results"
)

func openSmoke(t *testing.T) *results.Record {
	t.Helper()
	r, err := results.Open("../testdata/smoke")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestCSV reads the table back: it has each metric of each run once, except latencies that fall among failed
// messages.
func TestCSV(t *testing.T) {
	t.Parallel()

	recs := []*results.Record{openSmoke(t), openSmoke(t), openSmoke(t)}
	recs[2].Run.Phases[2].Operations[0].Latency.Failed = 1 // so it has no max
	recs[2].Run.Profile.Name = "=1+1"
	var b bytes.Buffer
	if err := CSV(&b, recs); err != nil {
		t.Fatal(err)
	}

	rows, err := csv.NewReader(&b).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	if last := rows[len(rows)-1]; last[3] != "'=1+1" {
		t.Errorf("a spreadsheet would calculate the profile %s", last[3])
	}

	got := map[[2]string]string{}
	for _, row := range rows[1:] {
		key := [2]string{row[0], row[12]}
		if _, twice := got[key]; twice {
			t.Errorf("%v is there twice", key)
		}
		got[key] = row[10]
	}

	for i, name := range runNames(recs) {
		for _, m := range recs[i].Metrics() {
			text, there := got[[2]string{name, m.Name}]
			if v, err := strconv.ParseFloat(text, 64); there == math.IsInf(m.Value, 1) || (there && (err != nil || v != m.Value)) {
				t.Errorf("%s %s is %v, read as %q: %v", name, m.Name, m.Value, text, err)
			}
		}

		if got[[2]string{name, "rush.send.count"}] == "" {
			t.Errorf("%s has no count of sends", name)
		}
	}
}

// timestamps of OpenMetrics are seconds; the parser for Prometheus' older text,
// which checks all else, wants whole milliseconds.
var timestamp = regexp.MustCompile(`(?m) [0-9.e+]+$`)

func parse(t *testing.T, text string) map[string]*dto.MetricFamily {
	t.Helper()

	if !strings.HasSuffix(text, "\n# EOF\n") {
		t.Errorf("it does not end as it must: %q", text[max(0, len(text)-50):])
	}

	p := expfmt.NewTextParser(model.LegacyValidation)
	all, err := p.TextToMetricFamilies(strings.NewReader(timestamp.ReplaceAllString(text, "")))
	if err != nil {
		t.Fatal(err)
	}

	return all
}

func labelled(m *dto.Metric, name string) string {
	for _, l := range m.Label {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// TestOpenMetrics reads the text back with Prometheus' parser: metrics and histograms are those of the run,
// whatever characters its names contain.
func TestOpenMetrics(t *testing.T) {
	t.Parallel()

	r := openSmoke(t)
	odd := "a \"quoted\" \\ name\nof two lines \xff"
	r.Run.Profile.Name = odd
	var b bytes.Buffer
	if err := OpenMetrics(&b, []*results.Record{r, openSmoke(t)}); err != nil {
		t.Fatal(err)
	}

	all := parse(t, b.String())
	if got := labelled(all["rmqbench_run_info"].Metric[0], "profile"); got != strings.ToValidUTF8(odd, "�") {
		t.Errorf("the profile is read as %q", got)
	}

	var p99 float64
	for _, m := range all["rmqbench_result_seconds"].Metric {
		if labelled(m, "name") == "rush.send.p99" && labelled(m, "run") == r.Run.ID {
			p99 = m.Gauge.GetValue()
		}
	}

	for _, p := range r.Run.Phases {
		if p.Name != "rush" {
			continue
		}
		send := p.Operations[0]
		if math.Abs(p99-float64(*send.Latency.P99)/1e6) > 1e-9 {
			t.Errorf("p99 is %v s, was %d µs", p99, *send.Latency.P99)
		}
		checkHistogram(t, all["rmqbench_phase_latency_seconds"], r.Run.ID, &send)
	}
}

func checkHistogram(t *testing.T, f *dto.MetricFamily, run string, send *results.Operation) {
	t.Helper()

	for _, m := range f.Metric {
		if labelled(m, "run") != run || labelled(m, "phase") != "rush" || labelled(m, "operation") != "send" ||
			labelled(m, "from") != results.FromIntended {
			continue
		}

		h := m.Histogram
		var last uint64
		for _, b := range h.Bucket {
			if n := b.GetCumulativeCount(); n < last || (b.GetUpperBound() > float64(send.Latency.Max)/1e6 && n != h.GetSampleCount()) {
				t.Errorf("%d samples up to %v s, after %d of %d", n, b.GetUpperBound(), last, h.GetSampleCount())
			}
			last = b.GetCumulativeCount()
		}

		if int64(h.GetSampleCount()) != send.Latency.Count ||
			math.Abs(h.GetSampleSum()*1e6/float64(send.Latency.Count)-send.Latency.Mean) > 1 {
			t.Errorf("%d samples, %v s together; the run has %+v", h.GetSampleCount(), h.GetSampleSum(), send.Latency)
		}
		return
	}

	t.Error("sends of the rush have no histogram")
}

// TestTimeline counts in both forms what the run counted.
func TestTimeline(t *testing.T) {
	t.Parallel()

	r := openSmoke(t)
	var table, text bytes.Buffer
	if err := errors.Join(TimelineCSV(&table, []*results.Record{r}), TimelineOpenMetrics(&text, []*results.Record{r})); err != nil {
		t.Fatal(err)
	}

	rows, err := csv.NewReader(&table).ReadAll()
	if err != nil {
		t.Fatal(err)
	}

	var sent, want int64
	for _, row := range rows[1:] {
		if row[5] == results.OpSend && row[6] == "" && row[7] == "count" {
			n, err := strconv.ParseInt(row[8], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			sent += n
		}
	}

	for _, p := range r.Points {
		want += p.Ops[results.OpSend].Count
	}

	if sent != want || sent == 0 {
		t.Errorf("%d sends in the table, %d in the run", sent, want)
	}
	if heads := strings.Count(text.String(), "# TYPE rmqbench_rate_per_second "); heads != 1 {
		t.Errorf("the head of a family is there %d times", heads)
	}
	if n := strings.Count(text.String(), `rmqbench_backlog_messages{`); n != len(r.Points) {
		t.Errorf("%d points of the backlog, want %d", n, len(r.Points))
	}
}

// TestPythonReads has the parser that OpenMetrics calls its reference, and pandas,
// read what we write, where they are installed.
func TestPythonReads(t *testing.T) {
	t.Parallel()

	python := os.Getenv("PYTHON")
	if python == "" {
		python = "python3"
	}
	if err := exec.Command(python, "-c", "import prometheus_client, pandas").Run(); err != nil {
		t.Skip("needs Python with prometheus_client and pandas; PYTHON names another one")
	}

	dir := t.TempDir()
	recs := []*results.Record{openSmoke(t), openSmoke(t)}
	for name, write := range map[string]func(f *os.File) error{
		"run.csv":      func(f *os.File) error { return CSV(f, recs) },
		"timeline.csv": func(f *os.File) error { return TimelineCSV(f, recs) },
		"run.txt":      func(f *os.File) error { return OpenMetrics(f, recs) },
		"timeline.txt": func(f *os.File) error { return TimelineOpenMetrics(f, recs) },
	} {
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(write(f), f.Close()); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.Command(python, "-c", `
import pandas
from prometheus_client.openmetrics.parser import text_string_to_metric_families as read
for name in "run.txt", "timeline.txt":
    families = list(read(open(name).read()))
    print(name, len(families), sum(len(f.samples) for f in families))
runs = pandas.read_csv("run.csv")
print(runs.pivot_table(index="name", columns="run", values="value").loc["rush.send.p99"].to_list())
times = pandas.read_csv("timeline.csv", parse_dates=["time"])
print(times[times.metric == "cpu"].groupby("about").value.max().to_dict())
`)

	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	t.Logf("%s", out)
}

// The buckets of the timeline hold every sample of the log.
func TestTimelineHistogram(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	h := results.NewHistogram()
	w, err := results.Create(dir, &results.Run{})
	if err != nil {
		t.Fatal(err)
	}

	err = errors.Join(h.RecordValues(500, 3), h.RecordValue(501), h.RecordValue(600e6),
		w.Interval(results.LogSend, time.Unix(1, 0), time.Unix(2, 0), h), w.Close())
	var text strings.Builder
	if err := errors.Join(err, TimelineCSV(&text, []*results.Record{{Dir: dir}})); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{",send,,histogram.500,3,count", ",send,,histogram.1000,1,count", ",send,,histogram.inf,1,count"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %s in\n%s", want, &text)
		}
	}
}
