package compare

import (
	"math"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/tty"
)

// Table is rows of cells, the headings first, for comparisons that are not made of runs. It is written like the
// tables of reports. The first column is aligned to the left, and the others to the right.
type Table [][]string

// Markdown returns the table as GitHub-flavoured Markdown, or "" if it is empty. Cells keep their emphasis and code spans.
func (t Table) Markdown() string {
	var b strings.Builder
	if len(t) > 0 {
		doc.WriteMarkdownTable(&b, t.toDoc())
	}
	unescape := strings.NewReplacer(`\*`, "*", `\_`, "_", "\\`", "`")
	return unescape.Replace(strings.TrimSuffix(b.String(), "\n"))
}

// Text returns the table for a wide terminal, or "" if it is empty.
func (t Table) Text() string {
	w := doc.TextWriter{Options: tty.Options{Width: math.MaxInt}}
	if len(t) > 0 {
		w.Table(t.toDoc())
	}
	return w.String()
}

func (t Table) toDoc() doc.Table {
	rows := present.Map(t[1:], func(texts []string) doc.Row { return doc.Row{Cells: present.Map(texts, doc.Plain)} })
	return doc.Table{TextColumns: 1, Head: t[0], Rows: rows}
}
