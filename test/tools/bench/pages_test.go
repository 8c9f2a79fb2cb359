package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// The published pages and plots are what the data generates. `make bench-page` generates them again.
func TestPagesAgreeWithData(t *testing.T) {
	t.Parallel()

	const root = "../../.."
	repository := os.DirFS(root)
	data, err := readJSON[dataset](filepath.Join(root, dataFile), "restore it from the repository")
	if err != nil {
		t.Fatal(err)
	}

	files, err := data.generate(repository, stages)
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range files {
		if got, err := fs.ReadFile(repository, name); string(got) != want {
			t.Errorf("%s differs from what %s generates (%v): run `make bench-page`", name, dataFile, err)
		}
	}
}

func TestRowsAreConsistent(t *testing.T) {
	t.Parallel()

	names := map[string]bool{}
	for _, s := range stages {
		for i, r := range s.rows {
			hasSource := slices.ContainsFunc(s.rows[:i], func(o row) bool { return o.name == r.from && o.measure != nil })
			if names[r.name] || (r.measure == nil) != hasSource {
				t.Errorf("row %s exists twice, or has not exactly one source of samples", r.name)
			}
			names[r.name] = true
		}
	}
}

// pageWithParts returns a page whose generated parts have the text "stale".
func pageWithParts(names ...string) *fstest.MapFile {
	text := "before\n"
	for _, name := range names {
		text += fmt.Sprintf(beginMarker, name) + "stale\n" + endMarker
	}
	return &fstest.MapFile{Data: []byte(text + "after\n")}
}

func TestGenerate(t *testing.T) {
	t.Parallel()

	topics := &curve{name: "topics", axis: "topics", maxGrowth: 2}
	all := []stage{{name: "one", rows: []row{
		{name: "async-256", title: "send", unit: perSecond},
		{name: "backlog-lag", title: "highest lag", unit: unit{lower: true}},
		{name: "other", title: "other", unit: perSecond},
		{name: "rss", title: "RSS", unit: megabytes, ownHeap: true},
		{name: "few", unit: perSecond, curve: topics, x: 1},
		{name: "many", unit: perSecond, curve: topics, x: 10_000},
	}}}

	record := stageRecord{Commit: "0123abcd", JVM: "Some JVM", Heap: "5g", Duration: 2 * time.Second,
		Samples: map[string]map[string][]sample{
			"async-256": {
				goName: samplesOf(2, 300, 301, 302, 303, 304), "java-5.3.3": samplesOf(10, 90, 91, 92, 93, 94),
				"java-5.5.0": samplesOf(8, 100, 101, 102, 103, 104),
			},
			"backlog-lag": {
				goName:       append(samplesOf(0, 200, 201, 202, 203), sample{Value: 1, Invalid: true, Note: "late"}),
				"java-5.3.3": samplesOf(0, 100, 101, 102, 103, 104),
			},
			"other": {goName: samplesOf(0, 7), "java-5.3.3": samplesOf(0, 9)},
			"rss":   {goName: samplesOf(0, 70), "java-5.3.3": samplesOf(0, 9000)},
			"few":   {goName: samplesOf(2, 1), "java-5.3.3": samplesOf(10, 1)},
			"many":  {goName: samplesOf(5, 1), "java-5.3.3": samplesOf(15, 1)},
		}}

	record.addMeasurement(time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC), results.Environment{CPU: "Some CPU", Cores: 2})
	stored := filepath.Join(t.TempDir(), "data.json")
	if err := writeJSON(stored, dataset{"one": record}); err != nil {
		t.Fatal(err)
	}

	data, err := readJSON[dataset](stored, "")
	if err != nil {
		t.Fatal(err)
	}

	page := pageWithParts("rows", "growth", "client", "circumstances")
	repository := fstest.MapFS{benchmarksPage: page}
	files, err := data.generate(repository, all)
	if err != nil {
		t.Fatal(err)
	}

	wantInOrder(t, files[benchmarksPage], "before\n", "| send | 302 msg/s | 92 msg/s | 102 msg/s | 2.96× (",
		"| … CPU per message | 2.0 µs |",
		"| highest lag | 202 | 102 |  | too few rounds (4) |", "| RSS | 70 MB | 9,000 MB |  |  |\n",
		"Go has an invalid round, which is left out (late)", "(../images/growth-topics.svg)",
		"| topics, 1 to 10,000 | 2 µs to 5 µs (2.50×) | 10 µs to 15 µs (1.50×) | 1 | at most 2×: MISSED |",
		"2026-01-02 at commit 0123abcd", "Some CPU", "Some JVM", "measurement: 2s", "broker: 5g", endMarker+"after\n")

	wantInOrder(t, files["docs/images/growth-topics.svg"], "<svg", "CPU per message by topics", "Java 5.3.3", "10k")
	if strings.Contains(files[benchmarksPage], "stale") {
		t.Error("the page keeps an old part")
	}

	page.Data = []byte("no markers\n")
	if _, err := data.generate(repository, all); err == nil {
		t.Error("a page without markers is accepted")
	}
}

// A measurement resumes with the stages that lack a row, and patterns select whole stages, measured or not.
func TestDue(t *testing.T) {
	t.Parallel()

	all := []stage{
		{name: "done", rows: []row{{name: "a"}, {name: "b"}}},
		{name: "grown", rows: []row{{name: "c"}, {name: "d"}}},
		{name: "new", long: true, rows: []row{{name: "e"}}},
	}

	data := dataset{
		"done":  {Samples: map[string]map[string][]sample{"a": {}, "b": {}}},
		"grown": {Samples: map[string]map[string][]sample{"c": {}}},
	}
	for patterns, want := range map[string]string{"": "cde", "b": "ab"} {
		due, err := data.due(all, patterns)
		got := ""
		for _, l := range data.lines(due) {
			got += l.row.name
		}
		if err != nil || got != want {
			t.Errorf("%q: rows %s, %v; want %s", patterns, got, err, want)
		}
	}
}

func TestInvalidWorkloadGivesNoResult(t *testing.T) {
	t.Parallel()

	wanted := []workloadResult{{row: "first", metric: "nodes.peakAnonBytes", scale: 2}, {row: "second", metric: "unknown"}}
	r := &results.Record{
		Run: results.Run{Verdict: results.Verdict{Status: results.Valid}, Nodes: []results.Node{{PeakAnonBytes: 7}}},
	}
	if s := workloadSample(r, wanted); s.Invalid || s.Value != 14 || len(s.derived) != 1 || !s.derived["second"].Invalid {
		t.Errorf("a valid run gives %+v", s)
	}

	r.Run.Verdict = results.Verdict{Status: results.Invalid, Reasons: []i18n.Message{{Text: "late"}}}
	if s := workloadSample(r, wanted); !s.Invalid || s.Note != "late" {
		t.Errorf("an invalid run gives %+v", s)
	}
}
