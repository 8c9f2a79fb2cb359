package export

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"rmqbench/results"
)

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Columns of a timeline: one row for each interval and value. time is the end of the interval; about is a
// group, a node or a kind of rejection.
var timelineColumns = []string{"run", "time", "seconds", "span", "phase", "operation", "about", "metric", "value", "unit"}

// reading is one value of an interval.
type reading struct {
	operation, about, metric string
	value                    float64
	unit                     string
}

// TimelineCSV writes every interval of runs, as they were measured.
func TimelineCSV(w io.Writer, recs []*results.Record) error {
	out := csv.NewWriter(w)
	err := out.Write(timelineColumns)
	names := runNames(recs)
	for i, r := range recs {
		if err != nil {
			break
		}
		err = r.EachPoint(func(p results.Point) error {
			at := time.Duration(p.EndMillis) * time.Millisecond
			head := []string{names[i], r.Run.Started.Add(at).UTC().Format("2006-01-02T15:04:05.000Z"), formatNumber(at.Seconds()),
				formatNumber(float64(p.SpanMillis) / 1000), p.Phase}
			for _, s := range readings(&p, r.Run.KnowsBacklog()) {
				if err := out.Write(results.Cells(append(head[:5:5], s.operation, s.about, s.metric, formatNumber(s.value), s.unit)...)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	out.Flush()
	if err = cmp.Or(err, out.Error()); err != nil {
		return fmt.Errorf("write the timeline: %w", err)
	}
	return nil
}

// readings returns the values of an interval, without unknown lags and percentiles that have too few samples.
func readings(p *results.Point, backlog bool) (all []reading) {
	for _, name := range sortedKeys(p.Ops) {
		op := p.Ops[name].Significant()
		for _, c := range []struct {
			metric string
			n      int64
		}{{"planned", op.Planned}, {"count", op.Count}, {"errors", op.Errors}} {
			all = append(all, reading{name, "", c.metric, float64(c.n), "count"})
		}
		for _, c := range []struct {
			metric string
			us     int64
		}{{"p50", op.P50}, {"p99", op.P99}, {"p99.9", op.P999}, {"max", op.Max}} {
			if c.us > 0 {
				all = append(all, reading{name, "", c.metric, float64(c.us), "us"})
			}
		}
	}
	for _, group := range sortedKeys(p.Lag) {
		if n := p.Lag[group]; n >= 0 {
			all = append(all, reading{"", group, "lag", float64(n), "count"})
		}
	}
	for _, name := range sortedKeys(p.Nodes) {
		n := p.Nodes[name]
		all = append(all, reading{"", name, "cpu", n.CPU, "cores"}, reading{"", name, "rss", float64(n.RSSBytes), "bytes"},
			reading{"", name, "anon", float64(n.AnonBytes), "bytes"}, reading{"", name, "read", float64(n.ReadBytes), "bytes"},
			reading{"", name, "write", float64(n.WriteBytes), "bytes"})
	}
	for _, key := range sortedKeys(p.Rejections) {
		all = append(all, reading{"", key, "refused", float64(p.Rejections[key]), "count"})
	}
	if backlog {
		all = append(all, reading{"", "", "backlog", float64(p.Backlog), "count"})
	}
	if p.HasLateness() {
		all = append(all, reading{"", "", "lateness", float64(p.LateMicros), "us"})
	}
	return append(all, reading{"", "", "steal", p.Steal, "ratio"})
}
