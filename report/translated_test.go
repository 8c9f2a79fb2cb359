package report

import (
	"regexp"
	"slices"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// A measured value is translated by its code. Without one it stays English.
func TestChineseMeasured(t *testing.T) {
	t.Parallel()

	actual := i18n.Coded("actual.window", "%s in the %s until %s", i18n.Coded("actual.noSamples", "no samples"), "10s", "40s")
	run := &results.Run{
		Thresholds: []results.Threshold{
			{Actual: actual}, {Actual: i18n.Plain("12ms")}, {Actual: i18n.Plain(actual.Text)},
		},
	}
	table, _, _ := thresholdTable(locale.Chinese, run)
	for i, want := range []string{"没有样本（到 40s 为止的 10s 内）", "实测 12ms", actual.Text} {
		if got := table.Rows[i].Cells[2].Text; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// No synthetic run's Chinese report has two English words in a row.
func TestChineseReportHasNoEnglish(t *testing.T) {
	t.Parallel()

	english := regexp.MustCompile(`\b[a-z]{2,} [a-z]{2,}\b`)
	names := regexp.MustCompile("`[^`]*`|step number|" + // and the uncoded texts of the synthetic runs
		"(queues were spread|Find what|nothing was taken|set to 10 s ago|the process could|A send waited|send threads " +
		"wait|broker busy|not available now|The generator was late).*")
	for name, m := range runs() {
		if name == "hostile" {
			continue // its names are English
		}

		t.Run(name, func(t *testing.T) {
			t.Parallel()

			g := newRunReport(locale.Chinese, m.Open(t, name))
			all := allTexts(newDocument(g))
			for _, m := range g.newMarkers(nil, false) {
				all = append(all, m.Label)
			}

			for _, s := range all {
				if found := english.FindString(names.ReplaceAllString(s, "")); found != "" {
					t.Errorf("%q in %q", found, s)
				}
			}
		})
	}
}

// allTexts returns every text of a document except its code blocks.
func allTexts(v *doc.Document) []string {
	out := slices.Concat([]string{v.Title, v.Verdict, v.Sentence, v.Summary, v.Footer}, v.Reasons)
	add := func(all []doc.Fact) {
		for _, f := range all {
			out = append(out, f.Name, f.Value)
		}
	}

	add(v.Facts)

	for _, n := range v.Headlines {
		out = append(out, n.Label, n.Value, n.Note)
	}

	for _, s := range v.Sections {
		out = slices.Concat(out, []string{s.Title}, s.Lead, s.Caveats)
		add(s.Facts)

		for _, t := range s.Tables {
			out = append(append(out, t.Caption), t.Head...)
			for _, r := range t.Rows {
				out = append(out, r.Texts()...)
			}
		}

		for _, n := range s.Notes {
			out = append(out, n.Title)
			add(n.Facts)
		}
	}

	return out
}
