package compare

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rmqbench/internal/stats"
	"rmqbench/internal/tty"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Summary returns at most 30 lines about the comparison, for a terminal. They begin with result, unless that is
// empty, and end with footer.
func (c *Comparison) Summary(o tty.Options, result results.Result, footer ...string) string {
	v := c.document()
	if result != "" && string(result) != v.Verdict {
		v.Verdict, v.Sentence = string(result), c.l.Sprintf("%s: %s", v.Verdict, v.Sentence)
		if result == results.ResultFail {
			v.Status = results.Invalid
		} else if result != results.ResultPass && v.Status != results.Invalid { // the colour that VerdictOf gives it
			v.Status = doc.StatusWarning
		}
	}

	v.Facts = v.Facts[1:] // the title names the base
	d := doc.NewDigest(v, o)
	d.Headlines(v.Headlines, 1)
	d.Thresholds(v.Thresholds)
	first := v.Sections[0]
	if len(c.variants) < manyVariants && first.ID != "matrix" { // more curves hide each other, and their tables need the lines
		c.plotPercentiles(d)
	}

	if busiest := c.metricsInPhase(c.busiestPhase().Name, true); first.ID == "phases" && len(busiest) > 0 {
		if len(c.variants) >= manyVariants { // each metric is a column
			busiest = slices.DeleteFunc(busiest, func(m results.Metric) bool {
				return !slices.Contains([]string{"send.p50", "send.p99", "receive.p99"}, strings.TrimPrefix(m.Name, m.Phase+"."))
			})
		}
		t := c.table("", busiest)
		t.Head[0] = cmp.Or(t.Head[0], locale.Clean(c.busiestPhase().Name))
		d.Table(c.l.Sprintf("Metrics"), &t)
	} else if len(first.Tables) > 0 {
		d.Table(first.Title, &first.Tables[0])
		if first.ID == "matrix" {
			d.Table(c.l.Sprintf("Variants"), c.sendLatencyTable())
		}
	}

	var worse []string
	for _, diff := range c.Differences() {
		if name := locale.Clean(diff.Metric.Name); diff.Result == stats.Worse && isPrincipal(diff.Metric) &&
			!slices.Contains(worse, name) {
			worse = append(worse, name)
		}
	}

	if len(worse) > 0 {
		worse = []string{c.l.Sprintf("Worse in %s: %s.", c.l.Plural(int64(len(worse)), "metric"), c.l.List(worse))}
	}

	d.Notes(doc.Failure, doc.Failure, slices.Concat([]string{v.Summary}, worse, c.blockers)...)
	d.Notes(doc.Essential, doc.Detail, c.warnings...)
	return d.End(footer...)
}

// sendLatencyTable has a row for each variant, with its send latencies in the busiest phase. A matrix shows only one of
// them. It returns nil if there are none.
func (c *Comparison) sendLatencyTable() *doc.Table {
	phase := c.busiestPhase().Name
	var metrics []results.Metric
	head := []string{c.l.Sprintf("Send latency in %s", locale.Clean(phase))}
	for i, name := range []string{"mean", "p50", "p99", "max"} {
		if m, ok := findMetric(c.metrics, phase+".send."+name); ok {
			metrics = append(metrics, m)
			head = append(head, c.l.Headings("Mean", "p50", "p99", "Max")[i])
		}
	}

	if len(metrics) == 0 {
		return nil
	}

	t := c.mediansTable("", metrics)
	t.Head = head
	return &t
}

// Size of a plot in characters. A column is a tenth of a nine, from p50 to p99.9.
const (
	plotRows, plotColumns = 6, 28
	plotMarks             = "ABCD" // by variant
	plotAxis              = "p50   p90       p99    p99.9"
)

// plotPercentiles overlays the percentile curves of all runs. Send and end to end share a logarithmic axis.
func (c *Comparison) plotPercentiles(d *doc.Digest) {
	const labelWidth = 8
	charts := chart.NonNil([]*chart.Chart{
		c.percentileChart("", c.l.Sprintf("Send latency"), results.LogSend),
		c.percentileChart("", c.l.Sprintf("End to end"), results.LogReceive),
	})
	charts = charts[:min(len(charts), (d.Options.Columns()-labelWidth)/(plotColumns+3))]

	type dot struct {
		plot, column int
		micros       float64
		mark         byte
	}

	var dots []dot
	low := math.Inf(1)
	high := 0.0
	for i, ch := range charts {
		for _, s := range ch.Series {
			previous := -1
			for _, p := range s.Points {
				if x := int(math.Floor(10*p.X)) - 3; x > previous && x < plotColumns {
					dots = append(dots, dot{i, x, p.Y, plotMarks[s.Style]})
					previous = x
					low = min(low, p.Y)
					high = max(high, p.Y)
				}
			}
		}
	}

	if len(dots) == 0 {
		return
	}

	step := math.Log(max(2, high/low)) / (plotRows - 1)
	lines := make([]string, plotRows+2)
	for y := range plotRows {
		lines[plotRows-y] = locale.Micros(low * math.Exp(float64(y)*step))
	}

	for i := range lines {
		lines[i] = tty.Pad(lines[i], -labelWidth)
	}

	for i, ch := range charts {
		lines[0] += "   " + d.Options.Paint(tty.Bold, tty.Pad(ch.Title, plotColumns))
		lines[plotRows+1] += "   " + plotAxis

		for y := range plotRows {
			row := []byte(strings.Repeat(" ", plotColumns))
			for _, p := range dots {
				if p.plot != i || int(math.Round(math.Log(p.micros/low)/step)) != y {
					continue
				}
				if row[p.column] != ' ' && row[p.column] != p.mark {
					p.mark = '*'
				}
				row[p.column] = p.mark
			}

			lines[plotRows-y] += " │ " + string(row)
		}
	}

	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}

	var legend []string
	for i, s := range c.variants {
		legend = append(legend, plotMarks[i:i+1]+" "+s.label)
	}

	d.Block(c.l.Sprintf("Plots"), true)
	d.Lines(doc.Essential,
		append(lines, tty.Wrap(c.l.Sprintf("%s · * several", strings.Join(legend, " · ")), d.Options.Columns())...)...)
}
