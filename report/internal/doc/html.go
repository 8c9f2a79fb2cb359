package doc

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"html/template"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

var (
	//go:embed *.tmpl
	assets embed.FS
	//go:embed page.css
	styleSheet string
	//go:embed page.js
	script string
)

// StyleSheet returns the style sheet of every page, with the colours of the charts.
func StyleSheet() template.CSS { return template.CSS(styleSheet) + chart.StyleSheet() }

// Script returns the script of every page. The CDATA section keeps a page valid XML.
func Script() template.JS { return "//<![CDATA[\n" + template.JS(script) + chart.Script() + "//]]>\n" }

// Templates returns the templates in a language. They are valid XML too, with every
// element closed and no named entities, so that a test can check them.
func Templates(l locale.Language) *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"isWide":    isWide,
		"isText":    isTextColumn,
		"cellClass": cellClass,
		"sortKey":   sortKey,
		"prose":     proseHTML,
		"cell":      cellHTML,
		"breakable": breakableHTML,
		"translate": l.Sprintf,
		"isEnglish": l.IsUntranslated,
		"lang":      func() string { return cmp.Or(map[locale.Language]string{locale.Chinese: "zh-CN"}[l], "en") },
	}).ParseFS(assets, "*.tmpl"))
}

// cellClass returns the CSS class of a cell in column i.
func cellClass(t Table, c Cell, i int) string {
	switch {
	case c.Heat > 0:
		return "heat" + strconv.Itoa(c.Heat)
	case isTextColumn(t, i) && isLongText(c):
		return "text long"
	case isTextColumn(t, i):
		return "text"
	case c.Style == StyleInterval, c.Style == StylePlain: // may wrap on a phone
		return "pair"
	case c.Style == StyleSpark:
		return "spark"
	}

	return ""
}

// sortKey returns the number by which the page sorts a cell in column i, or "" in a text column.
func sortKey(t Table, c Cell, i int) string {
	if isTextColumn(t, i) {
		return ""
	}
	return strconv.FormatFloat(c.SortKey(), 'g', -1, 64)
}

// markFlags wraps each command-line flag in a span that does not break.
func markFlags(s string) string {
	parts := strings.Split(s, "--")
	for i, part := range parts[1:] {
		rest := strings.TrimLeft(part, "abcdefghijklmnopqrstuvwxyz-")
		parts[i+1] = "--" + part
		if name := part[:len(part)-len(rest)]; name != "" && name[0] != '-' {
			parts[i+1] = `<span class="flag">--` + name + "</span>" + rest
		}
	}

	return strings.Join(parts, "")
}

// proseHTML escapes a sentence. Text between backticks becomes code, and flags do not wrap.
func proseHTML(s string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(s), "`")
	if len(parts)%2 == 0 { // unbalanced backticks
		return template.HTML(strings.Join(parts, "`"))
	}

	for i := range parts {
		if i%2 == 1 {
			parts[i] = "<code>" + parts[i] + "</code>"
		} else {
			parts[i] = markFlags(parts[i])
		}
	}

	return template.HTML(strings.Join(parts, ""))
}

// breakableHTML escapes a name or heading and lets a narrow screen wrap it at the joints of a name
// such as "rush.send.p99" or "ASYNC_FLUSH", but not before an arrow that says which way is better.
func breakableHTML(s string) template.HTML {
	text := []rune(template.HTMLEscapeString(strings.NewReplacer(" ↑", "\u00a0↑", " ↓", "\u00a0↓").Replace(s)))
	var b strings.Builder
	for i, r := range text {
		if i >= 2 && unicode.IsLetter(r) && strings.ContainsRune("._=", text[i-1]) &&
			(unicode.IsLetter(text[i-2]) || unicode.IsDigit(text[i-2])) {
			b.WriteString("<wbr/>")
		}
		b.WriteRune(r)
	}

	return template.HTML(b.String())
}

// cellHTML is breakableHTML for a cell. The interval of a ratio stays on one line.
func cellHTML(c Cell) template.HTML {
	if c.Style != StyleInterval {
		return breakableHTML(c.Text)
	}
	ratio, interval, _ := strings.Cut(c.Text, " ")
	return breakableHTML(ratio) + " <span>" + breakableHTML(interval) + "</span>"
}

// isWide reports whether a table is too wide for a phone, where each row then becomes a small table of its own.
func isWide(t Table) bool {
	n := len(t.Head)
	return n > 6 ||
		(n > 4 && isProseColumn(t, n-1) && slices.ContainsFunc(t.Rows, func(r Row) bool { return isLongText(r.Cells[n-1]) }))
}

func isLongText(c Cell) bool { return tty.Width(c.Text) > 28 }

// page is what the templates are given.
type page struct {
	*Document
	Tool       string
	CSS        template.CSS
	Script     template.JS
	ScriptHash string                   // the hash of Script
	Figures    map[string][]inlineChart // by the ID of their section; "" is the header, and "key" has Document.KeyChart
}

// ShownSections returns the sections that have something to say.
func (p page) ShownSections() []Section {
	isEmpty := func(s Section) bool { return !s.hasContent() && len(p.Figures[s.ID]) == 0 }
	return slices.DeleteFunc(slices.Clone(p.Sections), isEmpty)
}

// The header shows only so much at first, so that it fits on the first screen.
const (
	maxOpenReasons  = 2
	maxOpenFailures = 4
	maxHeaderCharts = 2
)

// HeadlinesBySeverity returns the headlines, the bad ones first.
func (v *Document) HeadlinesBySeverity() []Headline {
	bad := slices.DeleteFunc(slices.Clone(v.Headlines), func(h Headline) bool { return !h.Bad })
	others := slices.DeleteFunc(slices.Clone(v.Headlines), func(h Headline) bool { return h.Bad })
	return append(bad, others...)
}

// OpenReasons returns the reasons that the header shows at first.
func (v *Document) OpenReasons() []string {
	if len(v.Reasons) <= maxOpenReasons+1 { // folding a single reason would save no room
		return v.Reasons
	}
	return v.Reasons[:maxOpenReasons]
}

// FailureTables returns the failed thresholds, in words: a table of the first few, and a collapsed one of any others.
func (v *Document) FailureTables() []Table {
	t := v.Failures()
	if t == nil {
		return nil
	}

	for i, r := range t.Rows {
		if meaning := locale.ThresholdMeaning(v.Lang, r.check); meaning != "" {
			t.Rows[i].Cells = slices.Clone(r.Cells)
			t.Rows[i].Cells[1].Text = meaning
		}
	}

	if len(t.Rows) <= maxOpenFailures+1 {
		return []Table{*t}
	}

	more := *t
	t.Rows, more.Rows = t.Rows[:maxOpenFailures], t.Rows[maxOpenFailures:]
	more.Caption = v.Lang.Sprintf("%d more", len(more.Rows))
	more.Collapsed = true
	return []Table{*t, more}
}

// inlineChart is one plot in the two sizes that the style sheet chooses from.
type inlineChart struct {
	Name, Title  string
	Hover        *chart.Hover
	Zoom         *chart.Zoom
	Half         bool // it shares a row with another
	Wide, Narrow template.HTML
}

// needsRow reports whether a chart would be crowded at half the width: it has bars with labels, or many named lines.
func needsRow(c *chart.Chart) bool {
	named := slices.DeleteFunc(slices.Clone(c.Series), func(s chart.Series) bool { return s.Label == "" })
	return len(c.Rows) > 0 || len(named) > 4
}

// inlineCharts draws each chart for the first place in which the document names it. The charts of one place stand
// in pairs, after those that need a row to themselves; the first of an odd number has one too.
func inlineCharts(v *Document, charts []*chart.Chart) map[string][]inlineChart {
	out := map[string][]inlineChart{}
	unplaced := map[string]*chart.Chart{}
	for _, c := range charts {
		unplaced[c.Name] = c
	}

	for _, s := range append([]Section{{ID: "key", Charts: []string{v.KeyChart}}, {Charts: v.Charts}}, v.Sections...) {
		names := slices.DeleteFunc(slices.Clone(s.Charts), func(name string) bool { return unplaced[name] == nil })
		isHeader := s.ID == ""
		if isHeader {
			names = names[:min(len(names), maxHeaderCharts)]
		}

		paired := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isHeader && needsRow(unplaced[name]) })
		paired = paired[len(paired)%2:]
		alone := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(paired, name) })
		for i, name := range slices.Concat(alone, paired) {
			c, size := unplaced[name], chart.Wide
			if i >= len(alone) {
				size = chart.Half
			}

			w := c.SVG(size, name+"-wide", false)
			n := c.SVG(chart.Narrow, name+"-narrow", false)

			// Package chart has escaped every name in the SVG.
			out[s.ID] = append(out[s.ID],
				inlineChart{name, c.Title, c.Hover(), c.Zoom(), size == chart.Half, template.HTML(w), template.HTML(n)})
			delete(unplaced, name)
		}
	}

	return out
}

// WritePage writes a document and its charts as one self-contained page. Its script only adds sorting,
// tooltips and zooming.
func WritePage(w io.Writer, v *Document, tool results.Tool, charts []*chart.Chart) error {
	hash := sha256.Sum256([]byte(Script())) // the content security policy allows this script and no other
	p := page{
		Document:   v,
		Tool:       strings.TrimSpace("rmqbench " + locale.Clean(tool.Version)),
		Figures:    inlineCharts(v, charts),
		CSS:        StyleSheet(),
		Script:     Script(),
		ScriptHash: "sha256-" + base64.StdEncoding.EncodeToString(hash[:]),
	}
	if err := Templates(v.Lang).ExecuteTemplate(w, "run", p); err != nil {
		return i18n.Errorf("write the report: %w", err)
	}

	return nil
}

// SavePage writes the page, and each chart as NAME.svg, into dir. It returns the path of the page.
func SavePage(dir string, v *Document, tool results.Tool, charts []*chart.Chart) (string, error) {
	for _, c := range charts {
		svg := c.SVG(chart.Wide, c.Name, true)
		if err := results.ReplaceFile(filepath.Join(dir, c.Name+".svg"), svg); err != nil {
			return "", i18n.Errorf("save the plot: %w", err)
		}
	}

	var b bytes.Buffer
	if err := WritePage(&b, v, tool, charts); err != nil {
		return "", err
	}

	path := filepath.Join(dir, results.ReportFile)
	if err := results.ReplaceFile(path, b.Bytes()); err != nil {
		return "", i18n.Errorf("save the report: %w", err)
	}
	return path, nil
}
