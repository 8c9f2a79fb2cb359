package doc

import (
	"math"
	"strconv"
	"strings"
	"testing"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

// TestPageContrast is TestContrast for the colours of the style sheet.
func TestPageContrast(t *testing.T) {
	t.Parallel()

	for n, vars := range cssVars(styleSheet) {
		for _, p := range [][2]string{{"ink", "paper"}, {"muted", "paper"}, {"muted", "card"}, {"ink", "card"},
			{"link", "paper"}, {"good", "paper"}, {"bad", "paper"},
			{"bad", "card"}, {"good", "goodbg"}, {"bad", "badbg"}, {"warn", "warnbg"}, {"ink", "goodbg"}, {"ink", "badbg"},
			{"ink", "warnbg"}} {
			if r := reporttest.Contrast(t, vars[p[0]], vars[p[1]]); r < 4.5 {
				t.Errorf("scheme %d: %s on %s has %.2f", n, p[0], p[1], r)
			}
		}
	}
}

// cssVars returns the custom properties of each :root rule, light then dark.
func cssVars(css string) []map[string]string {
	var out []map[string]string
	for _, rule := range strings.Split(css, ":root{")[1:] {
		vars := map[string]string{}
		body, _, _ := strings.Cut(rule, "}")
		for _, decl := range strings.Split(body, ";") {
			k, v, _ := strings.Cut(strings.TrimSpace(decl), ":")
			vars[strings.TrimPrefix(k, "--")] = v
		}
		out = append(out, vars)
	}

	return out
}

func TestProse(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]string{
		"run `rmqbench gate <run>` again": "run <code>rmqbench gate &lt;run&gt;</code> again",
		"one ` alone":                     "one ` alone",
		"use --driver wire, or `a --b`":   `use <span class="flag">--driver</span> wire, or <code>a --b</code>`,
		"a & b":                           "a &amp; b",
		"`<b>` and `c`":                   "<code>&lt;b&gt;</code> and <code>c</code>",
	} {
		if got := string(proseHTML(text)); got != want {
			t.Errorf("prose(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestCell(t *testing.T) {
	t.Parallel()

	if got := cellHTML(Cell{Text: "0.51× (0.4 to 0.6)", Style: StyleInterval}); got != "0.51× <span>(0.4 to 0.6)</span>" {
		t.Errorf("a ratio with its interval is %q", got)
	}

	for text, want := range map[string]string{
		"p99 ↓":           "p99\u00a0↓",
		"<i>":             "&lt;i&gt;",
		"rush.send.p99":   "rush.<wbr/>send.<wbr/>p99",
		"ASYNC_FLUSH 1.5": "ASYNC_<wbr/>FLUSH 1.5",
	} {
		if got := string(cellHTML(Plain(text))); got != want {
			t.Errorf("cell(%q) = %q, want %q", text, got, want)
		}
	}
}

// TestSortKey: the cells of each column are given from the least to the greatest.
func TestSortKey(t *testing.T) {
	t.Parallel()

	for _, column := range [][]Cell{
		{NoValue, Micros(850.0), Millis(12).WithText("▲ 12 ms"), Millis(83_000), Plain("never")},
		{Bytes(-1), Bytes(900), Bytes(1 << 20)},
		{Plain(""), Count(-5), Int(0), Count(1000), Number("∞", math.Inf(1))},
		{{Text: "0.40× (0.30–1.60)", Value: 0.4, Style: StyleInterval}, Number("=", 1), Ratio(1230), Plain("from 0")},
	} {
		last := math.Inf(-1)
		for _, c := range column {
			key := sortKey(Table{TextColumns: 1, Head: []string{"Node", "p50"}}, c, 1)
			if v, err := strconv.ParseFloat(key, 64); err != nil || v <= last {
				t.Errorf("%q has the key %q, which is not above %v", c, key, last)
			} else {
				last = v
			}
		}
	}

	if key := sortKey(Table{TextColumns: 1, Head: []string{"Since"}}, Plain("2025-11-12 00:00"), 0); key != "" {
		t.Errorf("a column of text has the key %q", key)
	}
}

func TestProseKeepsLongWords(t *testing.T) {
	const text = "set message_interceptors.incoming.set_header_timestamp.overwrite=true，然后重启服务器"
	for n := 8; n < 80; n++ {
		if got := wrapCell(text, n, true); strings.ReplaceAll(strings.Join(got, ""), " ", "") != strings.ReplaceAll(text, " ", "") {
			t.Errorf("%d columns: %q", n, got)
		}
	}
}

func TestPageOpensWithItsHeader(t *testing.T) {
	t.Parallel()

	v := &Document{
		Lang:   locale.English,
		Charts: []string{"missing", "a", "b", "c"},
		Sections: []Section{
			{ID: "answer", Caveats: []string{"text"}, Open: true}, {ID: "details", Charts: []string{"c"}},
			{ID: "empty", Charts: []string{"a"}},
		},
	}

	var charts []*chart.Chart
	for _, name := range []string{"a", "b", "c"} {
		c := &chart.Chart{Name: name, X: chart.TimeAxis{To: 2}.Scale, Series: []chart.Series{{Points: plotter.XYs{{X: 1, Y: 1}}}}}
		charts = append(charts, c.Fit(v.Lang, chart.Counts))
	}

	var page strings.Builder
	if err := WritePage(&page, v, results.Tool{}, charts); err != nil {
		t.Fatal(err)
	}

	header, rest, _ := strings.Cut(page.String(), "<main>")
	for text, want := range map[[2]string]int{
		{header, "<figure"}: 2, {header, "#empty"}: 0, {rest, "<figure"}: 1, {rest, "<section"}: 2, {rest, "<details open"}: 1,
	} {
		if got := strings.Count(text[0], text[1]); got != want {
			t.Errorf("%s occurs %d times, want %d", text[1], got, want)
		}
	}
}
