package report

import (
	"regexp"
	"strings"
	"testing"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestText(t *testing.T) {
	t.Parallel()

	for name, m := range runs() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			rec := m.Open(t, name)
			file := strings.ReplaceAll(name, " ", "-")
			text := Text(rec, tty.Options{})
			reporttest.Golden(t, "run-"+file+".txt", text)
			reporttest.Golden(t, "run-"+file+".md", Markdown(rec, locale.English))
			if strings.Contains(text, "\x1b") {
				t.Error("colours without being asked")
			}

			g := newRunReport(locale.English, rec)
			checkWidths(t, g)
		})
	}
}

// Intervals with too few samples have no percentile, so the maximum is not 0 µs.
func TestTrendWithoutPercentiles(t *testing.T) {
	t.Parallel()

	g := newRunReport(locale.English, runs()["one phase"].Open(t, "one phase"))
	few := hdrhistogram.New(1, 1_000_000, 3)
	for range 20 {
		_ = few.RecordValue(1000)
	}

	for i := range g.Send {
		g.Send[i] = timeline.NewLatencyColumn(few.Export().Counts)
	}

	text := g.renderText(tty.Options{})
	for _, want := range []string{`(?m)^send p99 +max –$`, `(?m)^send max +\S+ +max 1`} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no line like %s in\n%s", want, text)
		}
	}
}

// checkWidths checks that every line fits the terminal, with and without colours.
func checkWidths(t *testing.T, g runReport) {
	t.Helper()

	for _, w := range []int{40, 60, 80, 120, 200} {
		for _, color := range []bool{false, true} {
			for _, l := range strings.Split(g.renderText(tty.Options{Width: w, Color: color}), "\n") {
				if tty.Width(l) > w {
					t.Errorf("%d columns in a width of %d: %q", tty.Width(l), w, l)
				}
			}
		}
	}
}

// TestTextKeepsTerminalsSafe gives names that would drive a terminal.
func TestTextKeepsTerminalsSafe(t *testing.T) {
	t.Parallel()

	rec := runs()["one phase"].Open(t, "one phase")
	const evil = "\x1b]0;owned\a\x1b[2Jx\u202e\r\n"
	r := &rec.Run
	r.Workload.Name = evil
	r.Profile.Name = evil
	r.Driver = evil
	r.Phases[0].Name = evil
	r.Verdict.Reasons = []i18n.Message{{Text: evil}}
	r.Thresholds[0].Expression = evil
	r.Nodes[0].Name = evil
	r.Phases[0].Operations[0].Errors = map[string]int64{evil: 1}

	for form, s := range map[string]string{"text": Text(rec, tty.Options{}), "markdown": Markdown(rec, locale.English)} {
		if strings.ContainsAny(s, "\x1b\a\r\u202e") {
			t.Errorf("%s lets control characters through: %q", form, s)
		}
	}
}

func TestMarkdownTables(t *testing.T) {
	t.Parallel()

	s := Markdown(runs()["hostile"].Open(t, "hostile"), locale.English)
	prose := regexp.MustCompile("(?s)```.*```").ReplaceAllString(s, "")
	if strings.Contains(prose, "<b>") || strings.Contains(prose, "<script") {
		t.Errorf("markup gets through:\n%s", s)
	}

	columns := 0
	for _, l := range strings.Split(s, "\n") {
		if !strings.HasPrefix(l, "|") {
			columns = 0
			continue
		}

		n := strings.Count(strings.ReplaceAll(l, `\|`, ""), "|")
		if columns != 0 && n != columns {
			t.Errorf("row of %d columns in a table of %d: %s", n-1, columns-1, l)
		}

		columns = n
	}
}

func TestSentences(t *testing.T) {
	t.Parallel()

	got := locale.English.Sentences(
		results.Verdict{Reasons: i18n.Plains([]string{"the broker died", "Done.", "", "über 1%", "<b>",
			"one is down\ntwo did not start: its last lines:\n    no room\n    \tat home"})}.Reasons)
	want := []string{
		"The broker died.", "Done.", "Über 1%.", "<b>", "One is down.", "Two did not start: its last lines: no room at home.",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

// Deliveries to a group with an unknown expected count do not offset what another group is missing.
func TestMissingByGroup(t *testing.T) {
	t.Parallel()

	s := endToEndSection(locale.English,
		&results.Record{Run: results.Run{Phases: []results.Phase{{Name: "rush", Operations: []results.Operation{
			{Name: results.OpReceive, Planned: 1000, Count: 1750}, {Name: results.OpReceive, Group: "billing", Planned: 1000,
				Count: 950}, {Name: results.OpReceive, Group: "sql", Count: 800},
		}}}}})
	if got := s.Tables[0].Rows[0].Cells[3].Text; got != "50" {
		t.Errorf("%s are missing, want 50", got)
	}
}

// A run that did not finish can refute a threshold, but proves none.
func TestThresholdsOfAnIncompleteRun(t *testing.T) {
	t.Parallel()
	run := &results.Run{Verdict: results.Verdict{Status: results.Incomplete}, Thresholds: []results.Threshold{
		{Expression: "send.p99 <= 50ms", Passed: true}, {Expression: "lost == 0", Open: true},
	}}
	got, sentence, failed := thresholdTable(locale.English, run)
	if failed || len(got.BadRows()) > 0 || !strings.Contains(sentence, "proves none") ||
		got.Rows[0].Cells[0].Text != "? not proven" {
		t.Errorf("%s %+v", sentence, got.Rows)
	}

	run.Thresholds[1].Open = false // a message is lost
	if got, _, failed := thresholdTable(locale.English, run); !failed || len((&doc.Document{Thresholds: got}).Failures().Rows) != 1 {
		t.Errorf("%+v", got.Rows)
	}
}

func TestCommand(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ got, want string }{
		{present.RepeatCommand(&results.Run{
			Workload: results.Workload{File: "a b.yaml"}, Profile: results.Profile{Name: "external", File: "./prod.yaml"}, Driver: "wire",
		}),
			"rmqbench run 'a b.yaml' --profile ./prod.yaml --driver wire"},
		{present.Command([]string{"a=b", "it's $x", ""}), `a=b 'it'\''s $x' ''`},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestBrokersSection(t *testing.T) {
	t.Parallel()

	us := int64(700)
	rec := &results.Record{Percentiles: []string{"p75"},
		Run: results.Run{Phases: []results.Phase{{Name: "rush", Brokers: []results.Operation{
			{Name: results.OpSend, Broker: "broker-a", Planned: 9, Count: 9, Completed: 9, CompletedBytes: 18e6, Rate: 1,
				Latency: results.Latency{Count: 9, Mean: 500, Max: 900, Others: map[string]*int64{"p75": &us}}},
			{Name: results.OpSend, Broker: results.Unattributed, Planned: 4, Errors: map[string]int64{"not sent": 4}},
		}}}}}

	var got []string
	for _, table := range brokersSection(locale.English, rec).Tables {
		for _, row := range table.Rows {
			for i, cell := range row.Cells[1:] {
				got = append(got, table.Head[i+1]+"="+cell.Text)
			}
		}
	}

	text := strings.Join(got, " ")
	for _, want := range []string{"MB/s=2", "Broker=unattributed Done=0 Errors=4", "p50=– p75=700 µs", "Mean=500 µs"} {
		if !strings.Contains(text, want) || strings.Count(text, "broker-a") != 2 {
			t.Errorf("no %q in %s", want, text)
		}
	}
}

// A mean has the same digits in a table as in a threshold, which formats it with locale.Micros.
func TestMeanIsRoundedOnce(t *testing.T) {
	t.Parallel()
	for _, mean := range []float64{45.64, 896.7, 1234.6} {
		if got := present.Latency(locale.English, results.OpSend, &results.Latency{Count: 1, Mean: mean},
			"mean").Text; got != locale.Micros(mean) {
			t.Errorf("%v µs is shown as %s", mean, got)
		}
	}
}
