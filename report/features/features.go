// Package features presents the experiments of `rmqbench features` as a table, with the evidence for each cell.
package features

import (
	"slices"
	"strings"

	"rmqbench/internal/tty"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Text returns the table and its evidence for a terminal. Like Save, it needs at least one target.
func Text(f *results.Features, o tty.Options) string {
	v := newDocument(o.Lang, f)
	slices.Reverse(v.Sections) // the table stays on the screen
	return v.Text(o, nil)
}

// Save writes the HTML page into dir, and returns its path.
func Save(f *results.Features, dir string, l locale.Language) (string, error) {
	return doc.SavePage(dir, newDocument(l, f), f.Tool, nil)
}

// Cell returns the outcome of an experiment in a few words.
func Cell(l locale.Language, e results.Experiment) string {
	switch {
	case e.Outcome == results.Works:
		return l.Sprintf("✓ works")
	case e.Outcome == results.Fails:
		return l.Sprintf("✗ fails")
	case e.Untestable:
		return l.Sprintf("not offered here")
	}

	return l.Sprintf("not offered")
}

func newDocument(l locale.Language, f *results.Features) *doc.Document {
	v := &doc.Document{
		Lang:    l,
		Kind:    l.Sprintf("rmqbench features"),
		Title:   l.Sprintf("Features, by experiment"),
		Facts:   []doc.Fact{{l.Sprintf("Started"), f.Started.UTC().Format("2006-01-02 15:04:05 UTC")}},
		Status:  results.Valid,
		Mark:    "✓",
		Verdict: l.Sprintf("Passed"),
		Sentence: l.Sprintf("Experiments that work: %d; that fail: %d; not offered: %d.",
			f.Count(results.Works), f.Count(results.Fails), f.Count(results.NotOffered)),
	}

	if f.Count(results.Fails) > 0 {
		v.Status = results.Invalid
		v.Mark = "✗"
		v.Verdict = l.Sprintf("Failed")
	}

	table := doc.Table{Caption: l.Sprintf("Outcomes"), TextColumns: 1 + len(f.Targets), Head: l.Headings("Feature")}
	evidence := doc.Section{ID: "evidence", Title: l.Sprintf("Evidence"), Brief: true}
	for _, t := range f.Targets {
		table.Head = append(table.Head, locale.Clean(t.Profile))
		evidence.AddTables(evidenceTable(l, t))
	}

	for i, first := range f.Targets[0].Experiments {
		row := []any{l.Message(first.Feature)}
		bad := false
		for _, t := range f.Targets {
			row = append(row, Cell(l, t.Experiments[i]))
			bad = bad || t.Experiments[i].Outcome == results.Fails
		}
		table.AddIf(bad, row...)
	}

	for _, name := range l.Headings("client SDKs", "protocols", "configuration", "management tools") {
		row := []any{name}
		for range f.Targets {
			row = append(row, l.Sprintf("not measured"))
		}
		table.Add(row...)
	}

	v.Add(&doc.Section{
		ID:     "features",
		Title:  l.Sprintf("Features"),
		Brief:  true,
		Tables: []doc.Table{table},
		Caveats: []string{l.Sprintf("“Not offered” is declared by the driver or the profile, for the reason in the evidence. " +
			"“Not offered here” means that this target cannot show the feature; the product may have it.")},
	}, &evidence)
	return v
}

func evidenceTable(l locale.Language, t results.FeatureTarget) doc.Table {
	table := doc.Table{
		TextColumns: 2,
		Head:        l.Headings("Feature", "Result", "Acked", "Delivered", "Evidence"),
		Caption:     locale.Clean(l.Sprintf("%s, driver %s", strings.TrimSpace(t.Profile+" "+t.Version), t.Driver)),
	}

	for _, e := range t.Experiments {
		tried := e.Outcome != results.NotOffered
		acked := doc.Count(e.Acked).If(tried)
		delivered := doc.Count(e.Delivered).If(tried)
		table.AddIf(e.Outcome == results.Fails, l.Message(e.Feature), Cell(l, e), acked, delivered,
			doc.Prose(locale.Clean(l.Message(e.Evidence))))
	}

	return table
}
