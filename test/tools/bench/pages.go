package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/compare"
)

// pages writes the generated parts of benchmarksPage, and its plots.
type pages struct {
	data  dataset
	lines []line
}

// distinct lists what the stages have recorded about their circumstances.
func (p pages) distinct(separator string, of func(stageRecord) string) string {
	all := map[string]bool{}
	for _, s := range p.data {
		all[of(s)] = true
	}
	delete(all, "")
	return strings.Join(slices.Sorted(maps.Keys(all)), separator)
}

// circumstances says when, where and what was measured.
func (p pages) circumstances() string {
	var all provenance
	for _, s := range p.data {
		all.merge(s.provenance)
	}

	return fmt.Sprintf("Measured on %s at commit %s.\nMachine: %s.\nJVM: %s.\n"+
		"Length of a measurement: %s. Heap of a Java broker: %s.\n", formatDays(all.From, all.To),
		p.distinct(", ", func(s stageRecord) string { return s.Commit }),
		p.distinct("; ", func(s stageRecord) string { return strings.Join(s.Machines, ", ") }),
		p.distinct(", ", func(s stageRecord) string { return s.JVM }),
		p.distinct(", ", func(s stageRecord) string { return s.Duration.String() }),
		p.distinct(", ", func(s stageRecord) string { return s.Heap })) + p.distinct("", func(s stageRecord) string { return s.Remark })
}

func (g growth) title() string { return "CPU per message by " + g.axis }

// file returns the name of the curve's plot, relative to docs.
func (g growth) file() string { return "images/growth-" + g.name + ".svg" }

// plots returns the plot of each curve, by its name in the repository.
func (p pages) plots() map[string]string {
	files := map[string]string{}
	for _, g := range growths(p.lines) {
		var curves []compare.Curve
		for _, target := range targetNames(p.lines) {
			c := compare.Curve{Label: heading(target)}
			for _, point := range g.points {
				if len(point.values(target)) > 0 {
					c.Points = append(c.Points, plotter.XY{X: point.row.x, Y: point.median(target)})
				}
			}
			curves = append(curves, c)
		}

		svg := compare.CurvesSVG(g.title(), curves)
		files["docs/"+g.file()] = string(svg)
	}

	return files
}

// rows returns the table of all rows that are not points of a curve, and not about the driver client-java.
func (p pages) rows() string {
	lines := slices.DeleteFunc(slices.Clone(p.lines), func(l line) bool { return l.row.curve != nil || isClientLine(l) })
	return resultsTable(lines, cpuMetric).Markdown() + "\n" + legend + "\n" + notesList(lines)
}

// client returns the comparison of the driver client-java with a bare loop.
func (p pages) client() string {
	return cmp.Or(clientTable(p.lines).Markdown(), "The comparison has not been measured.\n")
}

// growth returns the plots and the table of the curves.
func (p pages) growth() string {
	var images strings.Builder
	var points []line
	for _, g := range growths(p.lines) {
		fmt.Fprintf(&images, "![%s](../%s)\n", g.title(), g.file())
		for _, point := range g.points {
			points = append(points, point.line)
		}
	}

	return images.String() + "\n" + growthTable(p.lines).Markdown() + "\n" + notesList(points)
}
