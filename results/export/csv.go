// Package export presents runs to other programs: stored runs as CSV and OpenMetrics, and a run in progress as
// a Prometheus [Endpoint].
//
// Names and labels are a stable interface. A value that was not measured is left out, never written as 0.
package export

import (
	"encoding/csv"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"rmqbench/results"
)

// Columns of CSV: one row for each run, phase, group, operation and metric. Name is
// that of thresholds and comparisons, "rush.send.p99"; metric is its last part.
var columns = []string{
	"run", "started", "workload", "profile", "driver", "status", "phase", "group", "operation", "metric", "value", "unit", "name",
}

// CSV writes the metrics of runs, without warm-ups.
func CSV(w io.Writer, recs []*results.Record) error {
	out := csv.NewWriter(w)
	rows := [][]string{columns}
	names := runNames(recs)
	for i, r := range recs {
		head := []string{
			names[i], r.Run.Started.UTC().Format(time.RFC3339Nano), r.Run.Workload.Name, r.Run.Profile.Name, r.Run.Driver, string(r.Run.Verdict.Status),
		}
		for _, m := range slices.Concat(operationCounts(r), finiteMetrics(r)) {
			rows = append(rows, results.Cells(append(slices.Clone(head), m.Phase, m.Group, m.Operation, m.Suffix,
				formatNumber(m.Value), unitOf(m), m.Name)...))
		}
	}
	if err := out.WriteAll(rows); err != nil {
		return fmt.Errorf("write the table: %w", err)
	}
	return nil
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

func unitOf(m results.Metric) string {
	if m.Unit == "" {
		return "count"
	}
	return m.Unit
}

// runNames returns a unique name for each run: its ID, with a number if several share it.
func runNames(recs []*results.Record) []string {
	var names []string
	for _, r := range recs {
		name := r.Run.ID
		for n := 2; slices.Contains(names, name); n++ {
			name = r.Run.ID + "#" + strconv.Itoa(n)
		}
		names = append(names, name)
	}
	return names
}

// finiteMetrics returns the metrics of a run without the infinite ones.
func finiteMetrics(r *results.Record) []results.Metric {
	return slices.DeleteFunc(r.Metrics(), func(m results.Metric) bool { return math.IsInf(m.Value, 1) })
}

// operationCounts returns the raw counts behind the metrics of operations. They are exported, but never
// compared between runs.
func operationCounts(r *results.Record) (all []results.Metric) {
	for _, p := range r.Run.Phases {
		if p.Warmup {
			continue
		}
		for _, o := range p.Operations {
			name := p.Name + "." + o.Name + "."
			if o.Group != "" {
				name = p.Name + "." + o.Group + "." + o.Name + "."
			}
			add := func(suffix string, n int64, unit string) {
				all = append(all, results.Metric{
					Name: name + suffix, Phase: p.Name, Group: o.Group, Operation: o.Name, Suffix: suffix, Value: float64(n), Unit: unit,
				})
			}
			add("planned", o.Planned, "")
			add("count", o.Count, "")
			if !r.Run.RatesByDueTime {
				add("completed", o.Completed, "")
			}
			add("bytes", o.Bytes, "bytes")
			for _, kind := range sortedKeys(o.Errors) {
				add("errors."+kind, o.Errors[kind], "")
			}
		}
	}
	return all
}
