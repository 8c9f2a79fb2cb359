package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

const (
	maxQueueRows = 16 // for producers, and as many for consumers
)

func faultChartName(i int) string { return fmt.Sprintf("fault-%d", i+1) }

func faultChart(l locale.Language, f *results.Fault) *chart.Chart {
	if len(f.Steps) == 0 {
		return nil
	}
	c := &chart.Chart{Title: l.Sprintf("%s at %s: which clients waited, and for what", present.FaultName(l, f), doc.Millis(f.AtMillis))}
	addStepBars(c, l, f)
	addQueueBars(c, l, f, "")
	addQueueBars(c, l, f, "consumed")
	if len(c.Bars) == 0 {
		return nil
	}
	last := 0.
	for _, b := range c.Bars {
		last = max(last, b.To)
	}
	c.X = func(ticks int) chart.Scale { return chart.ElapsedScale(last, max(3, ticks/2)) }
	c.Y = chart.RowScale(c.Rows)
	c.Description = l.Paragraph(describeFault(l, f)...)
	return c
}

// addStepBars adds the gaps of a new producer and consumer, and then the consecutive parts of the workload's
// gap: first the cluster's, then the clients'.
func addStepBars(c *chart.Chart, l locale.Language, f *results.Fault) {
	if silent, served := f.Step(results.StepSilent), f.Step(results.StepServed); silent != nil && served != nil {
		c.AddBar(l.Sprintf("a new producer"), silent.AfterMicros, served.AfterMicros, 0)
	}
	if readable := f.Step(results.StepReadable); readable != nil {
		c.AddBar(l.Sprintf("a new consumer"), readable.AfterMicros-f.Gap[results.GapRead]*1000, readable.AfterMicros, 0)
	}
	end := f.Step(results.StepAcknowledged)
	if end == nil || !producersWaited(f) {
		return
	}
	at := end.AfterMicros - f.Gap[results.GapClient]*1000
	for i, part := range results.GapParts {
		style := 0
		if i >= clusterParts {
			style = 1
		}
		if ms := f.Gap[part]; ms > 0 {
			c.AddBar(l.Lower(partHeads(l)[i]), at, at+ms*1000, style)
			at += ms * 1000
		}
	}
}

// addQueueBars adds the longest gaps of individual queues: the producers' if kind is empty, else the
// consumers'.
func addQueueBars(c *chart.Chart, l locale.Language, f *results.Fault, kind string) {
	all := slices.DeleteFunc(slices.Clone(f.Queues), func(q results.QueueGap) bool { return (q.Group == "") != (kind == "") })
	slices.SortStableFunc(all, func(a, b results.QueueGap) int { return cmp.Compare(b.Millis(), a.Millis()) })
	all = all[:min(len(all), maxQueueRows)]
	slices.SortStableFunc(all, func(a, b results.QueueGap) int {
		return cmp.Or(strings.Compare(a.Group, b.Group), cmp.Compare(len(a.Queue), len(b.Queue)), strings.Compare(a.Queue, b.Queue))
	})
	for _, q := range all {
		row, style := l.Sprintf("sent to %s", locale.Clean(q.Queue)), 2
		if kind != "" {
			row, style = l.Sprintf("%s from %s", locale.Clean(q.Group), locale.Clean(q.Queue)), 3
		}
		c.AddBar(row, q.FromMicros, q.ToMicros, style)
		if last := &c.Bars[len(c.Bars)-1]; q.Open {
			last.Label = "≥ " + last.Label
		}
	}
}

// faultCharts draws, for each fault in the tables, which clients waited for what.
func (g runReport) faultCharts() []*chart.Chart {
	var out []*chart.Chart
	for i := range g.Record.Run.Faults[:min(len(g.Record.Run.Faults), maxFaultRows)] {
		if c := faultChart(g.Lang, &g.Record.Run.Faults[i]); c != nil {
			c.Name = faultChartName(i)
			out = append(out, c)
		}
	}
	return out
}
