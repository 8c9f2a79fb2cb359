package main

import (
	"fmt"
	"io"
	"math"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/procfs"

	"rmqbench/report/stats"
)

// each returns one value of each sample.
func each(samples []sample, f func(sample) float64) (all []float64) {
	for _, s := range samples {
		all = append(all, f(s))
	}
	return all
}

func (l *line) value(target string) float64 {
	return stats.Median(each(l.samples[target], func(s sample) float64 { return s.Value }))
}

func (l *line) p50(target string) time.Duration {
	return time.Duration(stats.Median(each(l.samples[target], func(s sample) float64 { return float64(s.P50) })))
}

func (l *line) p99(target string) time.Duration {
	return time.Duration(stats.Median(each(l.samples[target], func(s sample) float64 { return float64(s.P99) })))
}

// headings are the columns of the table.
var headings = []string{"row", "Go", "Java", "", "Go / Java", "p50", "p99", "Go / limit", "note"}

// cells formats a line.
func (l *line) cells() []string {
	u := l.row.unit
	return []string{
		l.row.title, l.cell("go"), l.cell("java-5.3.3"), u.name, ratio(l.value("go"), l.value("java-5.3.3")),
		pair(l.p50("go"), l.p50("java-5.3.3")), pair(l.p99("go"), l.p99("java-5.3.3")), ratio(l.value("go"), l.value(limitName)), l.note(),
	}
}

func (l *line) cell(target string) string {
	if len(l.samples[target]) == 0 {
		return ""
	}
	return formatNumber(l.value(target), l.row.unit.digits)
}

// note says if Go is not ahead, and adds the notes of the samples.
func (l *line) note() string {
	if l.row.linux && !onLinux {
		return "not measured: needs Linux"
	}
	var notes []string
	g, j := l.value("go"), l.value("java-5.3.3")
	if len(l.samples["java-5.3.3"]) > 0 && (g == j || g < j != l.row.unit.lower) {
		notes = append(notes, "behind")
	}
	for _, name := range []string{"go", "java-5.3.3"} {
		var rejected int64
		note, distance := "", math.Inf(1)
		for _, s := range l.samples[name] {
			rejected += s.Rejected
			if d := math.Abs(s.Value - l.value(name)); d < distance || s.Note != "" && note == "" {
				note, distance = s.Note, d // of the sample nearest to the median
			}
		}
		if rejected > 0 {
			notes = append(notes, fmt.Sprintf("%s rejected %d", name, rejected))
		}
		if note != "" {
			notes = append(notes, name+" "+note)
		}
	}
	return strings.Join(notes, "; ")
}

func ratio(a, b float64) string {
	if a == 0 || b == 0 {
		return ""
	}
	if a/b < 0.1 {
		return strconv.FormatFloat(a/b, 'g', 2, 64)
	}
	return strconv.FormatFloat(a/b, 'f', 2, 64)
}

func pair(a, b time.Duration) string {
	switch {
	case a == 0 && b == 0:
		return ""
	case b == 0:
		return formatLatency(a)
	}
	return formatLatency(a) + " / " + formatLatency(b)
}

// formatLatency formats a duration in µs or ms.
func formatLatency(d time.Duration) string {
	switch {
	case d == 0:
		return ""
	case d < 10*time.Millisecond:
		return strconv.FormatFloat(float64(d)/1e3, 'f', 0, 64) + " µs"
	}
	return strconv.FormatFloat(float64(d)/1e6, 'f', 1, 64) + " ms"
}

// formatNumber formats a number with thousands separators.
func formatNumber(v float64, digits int) string {
	s := strconv.FormatFloat(v, 'f', digits, 64)
	whole, rest, _ := strings.Cut(s, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if rest != "" {
		return whole + "." + rest
	}
	return whole
}

// quietLoad is the load average per CPU up to which a machine counts as quiet.
const quietLoad = 0.3

// loadAverage returns the load average of the last minute, or 0 if it is not available.
func loadAverage() float64 {
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if load, err := fs.LoadAvg(); err == nil {
			return load.Load1
		}
	}
	return 0
}

// printTable prints the medians of all rows, as text or as Markdown.
func printTable(w io.Writer, o options, lines []line) {
	rows := [][]string{headings}
	for i := range lines {
		rows = append(rows, lines[i].cells())
	}
	fmt.Fprintf(w, "\nMedians of %d rounds of %s, Go and Java interleaved on one machine; p50, p99: Go / Java.\n", o.rounds, o.duration)
	if o.loadBefore > quietLoad*float64(runtime.NumCPU()) {
		fmt.Fprintf(w, "The machine was not quiet: a load average of %.1f on %d CPUs before the first round.\n", o.loadBefore, runtime.NumCPU())
	}
	if len(o.java) > 0 {
		fmt.Fprintf(w, "The Java broker (heap 2 GiB) was warmed up for %s; "+
			"recovery, boot and memory are measured on fresh processes.\n", o.warm)
	}
	fmt.Fprint(w, "Limit: for SYNC_FLUSH a bare loop of pwrite and fdatasync, each with all requests in flight; "+
		"for ASYNC_FLUSH a server that acknowledges without storing.\n\n")
	if o.markdown {
		printMarkdown(w, rows)
		return
	}
	printText(w, rows)
}

func printMarkdown(w io.Writer, rows [][]string) {
	for i, cells := range rows {
		fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | "))
		if i == 0 {
			fmt.Fprintln(w, "|---|--:|--:|---|--:|--:|--:|--:|---|")
		}
	}
}

// printText prints aligned columns, with numbers on the right.
func printText(w io.Writer, rows [][]string) {
	width := make([]int, len(headings))
	for _, cells := range rows {
		for i, c := range cells {
			width[i] = max(width[i], utf8.RuneCountInString(c))
		}
	}
	for _, cells := range rows {
		var b strings.Builder
		for i, c := range cells {
			space := strings.Repeat(" ", width[i]-utf8.RuneCountInString(c))
			if i == 0 || i == 3 || i == len(cells)-1 {
				b.WriteString(c + space)
			} else {
				b.WriteString(space + c)
			}
			b.WriteString("  ")
		}
		fmt.Fprintln(w, strings.TrimRight(b.String(), " "))
	}
}
