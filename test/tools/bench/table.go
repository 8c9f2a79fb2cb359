package main

import (
	"fmt"
	"slices"
	"strings"

	"rmqbench/report/compare"
	"rmqbench/report/locale"
)

// heading returns the name of a target in tables and plots.
func heading(target string) string {
	if version, ok := strings.CutPrefix(target, javaPrefix); ok {
		return "Java " + version
	}
	return map[string]string{goName: "Go", oldName: "old Go"}[target]
}

// formatResults returns all tables and notes of the lines, for a terminal.
func formatResults(lines []line) string {
	ofBrokers := slices.DeleteFunc(slices.Clone(lines), isClientLine)
	return resultsTable(ofBrokers, cpuMetric, p99Metric).Text() + "\n" + growthTable(lines).Text() + clientTable(lines).Text() +
		notesList(lines)
}

// resultsTable has a row for each line, and below it one for each of the further metrics that the line has.
func resultsTable(lines []line, further ...metric) compare.Table {
	targets := targetNames(lines)
	t := compare.Table{
		slices.Concat([]string{""}, mapSlice(targets, heading), []string{"lead over Java", "target", "over old Go", "Go / limit"}),
	}
	for _, l := range lines {
		for _, m := range append([]metric{valueMetric}, further...) {
			r := result{l, m}
			if m != valueMetric && len(r.values(goName)) == 0 {
				continue
			}

			title := [...]string{l.row.title, "… CPU per message", "… p99"}[m]
			share := ""
			if limit := r.leadOver(limitName); m == valueMetric && limit.rounds >= minSamples {
				share = fmt.Sprintf("%.2f", limit.Ratio)
			}

			t = append(t, slices.Concat([]string{title}, mapSlice(targets, r.text),
				[]string{r.leadOver(r.bestJava()).String(), r.verdict(), r.leadOver(oldName).String(), share}))
		}
	}

	return withoutEmptyColumns(t)
}

// growthTable has the CPU time per message at both ends of each curve and, if it should be flat, the largest rise.
func growthTable(lines []line) compare.Table {
	targets := targetNames(lines)
	t := compare.Table{
		slices.Concat([]string{"CPU per message (largest rise)"}, mapSlice(targets, heading), []string{"rounds", "target"}),
	}
	for _, g := range growths(lines) {
		title := fmt.Sprintf("%s, %s to %s", g.axis, locale.Whole(g.points[0].row.x), locale.Whole(g.points[len(g.points)-1].row.x))
		factors := mapSlice(targets, func(target string) string {
			if g.factor(target) == 0 {
				return ""
			}
			ends := locale.Micros(g.points[0].median(target)) + " to " + locale.Micros(g.points[len(g.points)-1].median(target))
			if g.maxGrowth == 0 {
				return ends
			}
			return ends + " (" + locale.Ratio(g.factor(target)) + ")"
		})

		verdict := ""
		if g.maxGrowth > 0 {
			verdict = fmt.Sprintf("at most %g×: %s", g.maxGrowth, metOrMissed(g.factor(goName) <= g.maxGrowth))
		}

		t = append(t, slices.Concat([]string{title}, factors, []string{fmt.Sprint(len(g.points[0].values(goName))), verdict}))
	}

	return withoutEmptyColumns(t)
}

// withoutEmptyColumns drops the columns that have only a heading. Without rows, nothing is left.
func withoutEmptyColumns(t compare.Table) compare.Table {
	if len(t) == 1 {
		return nil
	}

	for column := len(t[0]) - 1; column > 0; column-- {
		if !slices.ContainsFunc(t[1:], func(row []string) bool { return row[column] != "" }) {
			for i := range t {
				t[i] = slices.Delete(t[i], column, column+1)
			}
		}
	}

	return t
}

// notesList returns the notes of the lines as a list, which is also Markdown.
func notesList(lines []line) string {
	var b strings.Builder
	for _, l := range lines {
		notes := strings.Join(l.notes(), "; ")
		if len(l.samples) == 0 {
			notes = "not measured"
		}
		if notes != "" {
			fmt.Fprintf(&b, "- %s: %s.\n", l.row.title, notes)
		}
	}

	return b.String()
}

// legend explains the columns of resultsTable, and the titles of its rows.
const legend = "The lead is the factor by which Go is better than the better version of Java: " +
	`Go / Java for rates, and Java / Go for
times and sizes. It needs five rounds, and has a 95% confidence interval. The limit is a server that only responds
or, for SYNC_FLUSH, a loop of pwrite and fdatasync.
"8 × 32" means 8 connections with 32 requests in flight on each. Messages have 1 KiB and brokers use ASYNC_FLUSH, unless a
row says otherwise.
`
