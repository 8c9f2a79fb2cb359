// Package present formats the values of package results that more than one kind of report shows:
// latencies, metrics, faults and commands.
package present

import (
	"cmp"
	"errors"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// RunTitle returns a title such as "flashsale against go-single".
func RunTitle(l locale.Language, run *results.Run) string {
	return l.Text(i18n.Coded("run.title", "%s against %s", locale.Clean(run.Workload.Name), ClusterName(l, run)))
}

// FaultName returns a name such as "kill master of broker-a".
func FaultName(l locale.Language, f *results.Fault) string {
	return l.Sprintf("%s %s", l.Term(f.Action), l.Term(f.Target))
}

// OptionalMicros formats a percentile that may be missing.
func OptionalMicros(us *int64) doc.Cell { return doc.Optional(us, doc.Micros) }

// Latency returns a percentile of an operation by its name, or "mean" or "max".
func Latency(l locale.Language, op string, of *results.Latency, name string) doc.Cell {
	v, ok := of.Value(name)
	return MetricOrError(l, results.Metric{Operation: op, Unit: "us"}, v).If(ok)
}

// Operation returns an operation of a phase for all groups together. If only one group
// was recorded, it returns that.
func Operation(p results.Phase, name string) *results.Operation {
	var only *results.Operation
	for i := range p.Operations {
		o := &p.Operations[i]
		switch {
		case o.Name != name:
		case o.Group == "":
			return o
		case only != nil:
			return nil
		default:
			only = o
		}
	}

	return only
}

// OfferedRate returns the scheduled operations per second of the phase.
func OfferedRate(p results.Phase, o *results.Operation) float64 {
	return results.PerSecond(o.Planned, p.Length())
}

// BusiestPhase returns the phase with the highest planned send rate. It returns a warm-up
// only if there is no other phase.
func BusiestPhase(run *results.Run) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		o := Operation(p, results.OpSend)
		if o == nil || o.Planned == 0 {
			continue
		}
		better := OfferedRate(p, o) > 0 && (op == nil || OfferedRate(p, o) > OfferedRate(best, op))
		if op == nil || (best.Warmup && !p.Warmup) || (better && best.Warmup == p.Warmup) {
			best, op = p, o
		}
	}

	return best, op
}

// Finite returns a number for JSON: nil if it is infinite or NaN.
func Finite(v float64) *float64 {
	if math.IsInf(v, 0) || math.IsNaN(v) {
		return nil
	}
	return &v
}

// OrUnknown returns s cleaned, or "not known" if it is empty.
func OrUnknown(l locale.Language, s string) string {
	if s == "" {
		return l.Sprintf("not known")
	}
	return locale.Clean(s)
}

// ProfileArg returns the value of --profile that repeats a run.
func ProfileArg(p results.Profile) string { return cmp.Or(p.File, p.Name) }

// FleetArgs returns the flags for n generators, which are pods if they have an image.
func FleetArgs(n int, image string) (args []string) {
	if n > 0 {
		args = append(args, "--generators", strconv.Itoa(n))
	}
	if image != "" {
		args = append(args, "--on", "kubernetes", "--image", image)
	}
	return args
}

// Command joins arguments to a command line that can be pasted into a shell.
func Command(args []string) string {
	return strings.Join(Map(args, func(arg string) string { return tty.ShellQuote(locale.Clean(arg)) }), " ")
}

// Memory formats the memory of a machine, which is 0 where it cannot be measured.
func Memory(l locale.Language, bytes int64) string {
	if bytes == 0 {
		return l.Sprintf("not measured")
	}
	return locale.Bytes(bytes)
}

// MetricOrError is MetricValue for a value that may be +Inf. It then gives the short form of locale.NoValueReason.
func MetricOrError(l locale.Language, m results.Metric, v float64) doc.Cell {
	switch {
	case !math.IsInf(v, 1):
		return MetricValue(m, v)
	case m.Operation == results.OpProcessed, m.Operation == results.OpFlow:
		return doc.Plain(l.Sprintf("not completed"))
	case m.Operation == results.OpReceive, m.Operation == results.OpDelivery:
		return doc.Plain(l.Sprintf("not received"))
	case m.Def().Scope == results.OfFault, m.Def().Scope == results.OfRun:
		return doc.Plain(l.Sprintf("not over"))
	}

	return doc.Plain(l.Sprintf("n/a (errors)"))
}

// MetricValue formats a finite value of a metric with its unit.
func MetricValue(m results.Metric, v float64) doc.Cell {
	switch m.Unit {
	case "us":
		return doc.Micros(v)
	case "/s":
		return doc.Rate(v)
	case "B/s":
		return doc.ByteRate(v)
	case "ratio":
		return doc.Percent(v)
	case "bytes":
		return doc.Bytes(int64(math.Round(v)))
	}

	if v != math.Trunc(v) {
		return doc.Number(locale.Decimal(v), v)
	}
	return doc.Count(int64(v))
}

// ResultMarks distinguish the results without relying on colour.
var ResultMarks = map[stats.Result]string{
	stats.Better: "▲", stats.Worse: "▼", stats.Differs: "≠", stats.NoDifference: "=", stats.Inconclusive: "?", stats.TooFew: "?",
}

// ResultText returns the name of a result in the language.
func ResultText(l locale.Language, w stats.Result) string {
	return map[stats.Result]string{
		stats.Better: l.Sprintf("better"), stats.Worse: l.Sprintf("worse"), stats.Differs: l.Sprintf("different"),
		stats.NoDifference: l.Sprintf("no difference shown"), stats.Inconclusive: l.Sprintf("inconclusive"),
		stats.TooFew: l.Sprintf("too few runs"),
	}[w]
}

// MarkedResult returns the name of a result, preceded by its mark.
func MarkedResult(l locale.Language, w stats.Result) string {
	return ResultMarks[w] + " " + ResultText(l, w)
}

// Median formats the median of the runs.
func Median(l locale.Language, m results.Metric, values []float64) doc.Cell {
	return MetricOrError(l, m, stats.Median(values)).If(AnyMeasured(values))
}

// AnyMeasured reports whether any run has a value.
func AnyMeasured(values []float64) bool {
	return slices.ContainsFunc(values, func(v float64) bool { return !math.IsNaN(v) })
}

// Change returns a ratio as a change: "+12%", "−5%". From a doubling on it is a factor, because "+369%" is easily misread.
func Change(l locale.Language, ratio float64) doc.Cell {
	switch {
	case math.IsInf(ratio, 1):
		return doc.Plain(l.Sprintf("from zero"))
	case ratio >= 2:
		return doc.Ratio(ratio)
	case ratio == 1:
		return doc.Number("0%", 1)
	case ratio < 1:
		return doc.Number("−"+locale.Percent(1-ratio), ratio)
	}

	return doc.Number("+"+locale.Percent(ratio-1), ratio)
}

// ChangeInWords is Change for a sentence: "12% higher", "5% lower", "4.69 times as high".
func ChangeInWords(l locale.Language, ratio float64) string {
	switch {
	case ratio >= 2:
		return l.Sprintf("%s times as high", locale.Decimal(ratio))
	case ratio < 1:
		return l.Sprintf("%s lower", locale.Percent(1-ratio))
	}
	return l.Sprintf("%s higher", locale.Percent(ratio-1))
}

// ReportURL returns the URL of a run's report relative to dir, or "" if dir is empty or there is no report.
func ReportURL(dir, run string) string {
	from, err := filepath.Abs(dir)
	to, err2 := filepath.Abs(filepath.Join(run, results.ReportFile))
	path, err3 := filepath.Rel(from, to)
	if _, err4 := os.Stat(to); dir == "" || errors.Join(err, err2, err3, err4) != nil {
		return ""
	}
	return (&url.URL{Path: filepath.ToSlash(path)}).String()
}

// RunsChart plots a metric against the number of the run. It returns nil if there is nothing to draw.
func RunsChart(l locale.Language, name, title string, m results.Metric, lines []chart.Series) *chart.Chart {
	low, high := chart.Range(lines)
	if math.IsInf(low, 0) || math.IsInf(high, 0) {
		return nil
	}

	last := 1.0
	for _, l := range lines {
		for _, p := range l.Points {
			last = max(last, p.X)
		}
	}

	unit := chart.Latencies
	if m.Unit != "us" {
		unit.Format = func(v float64) string { return MetricValue(m, v).Text }
		unit.Axis = func(_, high float64) chart.Scale { return chart.LinearScale(high, 5, unit.Format) }
	}

	c := &chart.Chart{
		Name:   name,
		Title:  title,
		Series: lines,
		X:      func(ticks int) chart.Scale { return chart.RunScale(int(last), ticks) },
	}
	return c.Fit(l, unit)
}

// Measured describes the value of a threshold. That of an open one, and words such as "no samples", are no measurement.
func Measured(l locale.Language, t results.Threshold) string {
	if t.Open || strings.IndexFunc(t.Actual.Text, unicode.IsLetter) == 0 {
		return l.Message(t.Actual)
	}
	return l.Sprintf("measured %s", l.Message(t.Actual))
}
