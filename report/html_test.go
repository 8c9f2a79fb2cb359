package report

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

// pageOf returns the page that Save would write.
func pageOf(t *testing.T, rec *results.Record) []byte {
	t.Helper()
	var b bytes.Buffer
	g := newRunReport(locale.English, rec)
	if err := doc.WritePage(&b, newDocument(g), rec.Run.Tool, g.newPageCharts()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestHTML(t *testing.T) {
	t.Parallel()

	look := os.Getenv("REPORT_LOOK")
	for name, m := range runs() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			rec := m.Open(t, name)
			page := pageOf(t, rec)
			text := reporttest.CheckPage(t, name, page)
			for _, p := range rec.Run.Phases {
				if !strings.Contains(text, p.Name) {
					t.Errorf("phase %q is not named", p.Name)
				}
			}

			if look != "" {
				if err := os.WriteFile(filepath.Join(look, strings.ReplaceAll(name, " ", "-")+".html"), page, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func TestSave(t *testing.T) {
	t.Parallel()

	rec := runs()["stalled"].Open(t, "stalled")
	rec.Dir = copyDir(t, rec.Dir)
	path, err := Save(rec, locale.English, nil)
	if err != nil || path != filepath.Join(rec.Dir, "report.html") {
		t.Fatalf("%s: %v", path, err)
	}

	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	text := reporttest.CheckPage(t, "saved", page)
	for _, want := range []string{"INVALID", "The generator was late", "? missed", "812 ms", "Messages lost",
		"of 17,030 acknowledged", "sequence 71234",
		"rmqbench run flashsale.yaml --profile go-single --driver client-go --set phases.rush.rate=2000", "ASYNC_FLUSH"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page does not say %q", want)
		}
	}

	for _, f := range newRunReport(locale.English, rec).newCharts() {
		svg, err := os.ReadFile(filepath.Join(rec.Dir, f.Name+".svg"))
		if err != nil {
			t.Fatal(err)
		}
		reporttest.WellFormed(t, f.Name, svg)
		if !strings.Contains(text, f.Title) {
			t.Errorf("the page has no plot %q", f.Title)
		}
	}

	rec.Dir = filepath.Join(rec.Dir, "not there")
	if _, err := Save(rec, locale.English, nil); err == nil {
		t.Error("saving into a directory that is not there works")
	}
}

func copyDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "run")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}
