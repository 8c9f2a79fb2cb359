// Package export presents runs to other programs: stored runs as CSV and OpenMetrics, and a run in progress as
// a Prometheus [Endpoint].
//
// Names and labels are a stable interface. A value that was not measured is left out, never written as 0.
package export

import (
	"cmp"
	"encoding/csv"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Columns of CSV: one row for each run, phase, group, operation and metric. Name is
// that of thresholds and comparisons, "rush.send.p99"; metric is its last part.
var columns = []string{
	"run", "started", "workload", "profile", "driver", "status", "phase", "group", "operation", "metric", "value", "unit",
	"name", "result", "protocol",
}

// CSV writes the metrics of runs, without warm-ups.
func CSV(w io.Writer, recs []*results.Record) error {
	out := csv.NewWriter(w)
	rows := [][]string{columns}
	names := runNames(recs)
	for i, r := range recs {
		head := []string{
			names[i], r.Run.Started.UTC().Format(time.RFC3339Nano), r.Run.Workload.Name, r.Run.Profile.Name, r.Run.Driver,
			string(r.Run.Verdict.Status),
		}
		for _, m := range slices.Concat(operationCounts(r), finiteMetrics(r), findingRanks(r)) {
			rows = append(rows,
				results.Cells(append(slices.Clone(head), m.Phase, m.Group, results.AtBroker(m.Operation, m.Broker), m.Suffix,
					formatNumber(m.Value), cmp.Or(m.Unit, "count"), m.Name, string(r.Run.Result()), r.Run.Protocol)...))
		}
	}

	if err := out.WriteAll(rows); err != nil {
		return i18n.Errorf("write the table: %w", err)
	}
	return nil
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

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
	for p, o := range r.Run.AllOperations {
		if p.Warmup {
			continue
		}

		add := func(suffix string, n int64, unit string) {
			all = append(all, o.Metric(p, suffix, float64(n), unit, results.Neither))
		}
		if o.Broker == "" || o.Planned > 0 {
			add("planned", o.Planned, "")
		}

		add("completed", o.Completed, "")
		add("bytes", o.Bytes, "bytes")

		for _, kind := range sortedKeys(o.Errors) {
			add("errors."+kind, o.Errors[kind], "")
		}
	}

	return all
}

// findingRanks returns a row for each finding, with its place as the group, its cause as the metric and its rank as the value.
func findingRanks(r *results.Record) (all []results.Metric) {
	for i, f := range r.Run.Diagnosis.Findings {
		all = append(all, results.Metric{
			Name:      "finding." + strconv.Itoa(i+1),
			Phase:     f.Phase,
			Group:     f.Where,
			Operation: "finding",
			Suffix:    string(f.Cause),
			Value:     float64(i + 1),
			Unit:      "rank",
		})
	}

	return all
}

// hasBytes reports whether the bytes of an operation were counted.
func hasBytes(name string, op results.OpPoint) bool {
	return (name == results.OpSend || name == results.OpReceive) && op.HasBytes()
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Columns of a timeline: one row for each interval and value. time is the end of the interval; about is a
// group, a node, a broker or a kind of rejection.
var timelineColumns = []string{"run", "time", "seconds", "span", "phase", "operation", "about", "metric", "value", "unit"}

// reading is one value of an interval.
type reading struct {
	operation, about, metric string
	value                    float64
	unit                     string
}

// TimelineCSV writes every interval of runs, as they were measured, and after those of a run their histograms.
func TimelineCSV(w io.Writer, recs []*results.Record) error {
	out := csv.NewWriter(w)
	err := out.Write(timelineColumns)
	names := runNames(recs)
	for i, r := range recs {
		write := func(end, span time.Duration, phase string, s reading) {
			if err == nil {
				err = out.Write(results.Cells(names[i], r.Run.Started.Add(end).UTC().Format("2006-01-02T15:04:05.000Z"),
					formatNumber(end.Seconds()),
					formatNumber(span.Seconds()), phase, s.operation, s.about, s.metric, formatNumber(s.value), s.unit))
			}
		}

		_ = r.EachPoint(func(p results.Point) error { // it fails only with err
			for _, s := range append(intervalReadings(&p, r.Run.HasConsumers()), sampleReadings(&p.Samples)...) {
				write(time.Duration(p.EndMillis)*time.Millisecond, time.Duration(p.SpanMillis)*time.Millisecond, p.Phase, s)
			}
			return err
		})
		for _, op := range operations {
			r.AddLogError(op, r.Intervals(op, func(line results.Interval) error {
				span := line.End.Sub(line.Start)
				buckets{}.plus(line.Histogram).eachBucket(func(metric string, n float64) {
					write(line.Offset+span, span, r.PhaseOf(line), reading{op, "", metric, n, "count"})
				})
				return nil
			}))
		}
	}

	out.Flush()
	if err = cmp.Or(err, out.Error()); err != nil {
		return i18n.Errorf("write the timeline: %w", err)
	}
	return nil
}

// intervalReadings returns the values of an interval, without unknown lags and percentiles that have too few samples.
func intervalReadings(p *results.Point, backlog bool) (all []reading) {
	add := func(operation, about, metric string, n int64, unit string) {
		all = append(all, reading{operation, about, metric, float64(n), unit})
	}

	p.EachOp(func(broker, name string, op results.OpPoint) {
		at := results.AtBroker(name, broker)
		op = op.Significant()
		if broker == "" {
			add(at, broker, "planned", op.Planned, "count")
		}

		add(at, broker, "count", op.Count, "count")
		add(at, broker, "errors", op.Errors, "count")
		if op.OneWay > 0 {
			add(at, broker, "oneWay", op.OneWay, "count")
		}
		if hasBytes(name, op) {
			add(at, broker, "bytes", op.Bytes, "bytes")
		}

		for i, us := range []int64{op.P50, op.P95, op.P99, op.P999, op.Max, op.Mean} {
			if us > 0 {
				add(at, broker, []string{"p50", "p95", "p99", "p99.9", "max", "mean"}[i], us, "us")
			}
		}
	})

	for _, group := range sortedKeys(p.Lag) {
		if n := p.Lag[group]; n >= 0 {
			add("", group, "lag", n, "count")
		}
	}

	all = append(all, watchReadings(p)...)
	for _, name := range sortedKeys(p.Nodes) {
		n := p.Nodes[name]
		all = append(all, reading{"", name, "cpu", n.CPU, "cores"})
		add("", name, "rss", n.RSSBytes, "bytes")
		add("", name, "anon", n.AnonBytes, "bytes")
		add("", name, "read", n.ReadBytes, "bytes")
		add("", name, "write", n.WriteBytes, "bytes")
	}

	for _, key := range sortedKeys(p.Rejections) {
		add("", key, "refused", p.Rejections[key], "count")
	}

	if backlog {
		add("", "", "backlog", p.Backlog, "count")
	}
	if p.HasLateness() {
		add("", "", "lateness", p.LateMicros, "us")
	}
	return append(all, reading{"", "", "steal", p.Steal, "ratio"})
}

// watchReadings returns what is known about the watched groups at the end of an interval, besides their lag.
func watchReadings(p *results.Point) (all []reading) {
	for _, group := range sortedKeys(p.Watched) {
		watched := p.Watched[group]
		if watched.Rate != nil {
			all = append(all, reading{"", group, results.MetricConsumeRate, *watched.Rate, "/s"})
		}
		if watched.Members >= 0 {
			all = append(all, reading{"", group, "members", float64(watched.Members), "count"})
		}
		for _, metric := range results.FailureCounts {
			if n := watched.Failures.Count(metric); n != nil {
				all = append(all, reading{"", group, metric, float64(*n), "count"})
			}
		}
	}
	return all
}
