package timeline

import (
	"errors"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/results"
)

// Percentiles are those that a column keeps instead of its histogram, which is too large.
var Percentiles = []float64{50, 95, 99, 99.9, 100}

// LatencyColumn is one time bucket of a latency log.
type LatencyColumn struct {
	Time   float64 // its middle, in seconds
	Span   float64
	Count  int64
	Mean   float64   // a gap without samples
	Micros []float64 // by Percentiles; a gap where the sample is too small
	Bins   []int64   // samples from each chart.BinEdge to the next
}

// NewLatencyColumn summarizes counts. The caller sets the times.
func NewLatencyColumn(counts results.Counts) (c LatencyColumn) {
	c.Micros, c.Count = counts.Percentiles(Percentiles)
	edge := 0.0
	for micros, n := range counts.Buckets {
		for float64(micros) >= edge {
			c.Bins = append(c.Bins, 0)
			edge = chart.BinEdge(len(c.Bins))
		}
		c.Bins[len(c.Bins)-1] += n
		c.Mean += float64(micros) * float64(n)
	}

	c.Mean /= float64(c.Count)
	return c
}

// Percentile returns one of Percentiles, a gap for any other.
func (c LatencyColumn) Percentile(q float64) float64 {
	if i := slices.Index(Percentiles, q); i >= 0 && i < len(c.Micros) {
		return max(1, c.Micros[i])
	}
	return chart.Gap
}

// logReader sums one log by column, and remembers how far it has read. Only the last column can still grow.
type logReader struct {
	cursor      results.Cursor
	decoder     results.Decoder
	closed      []LatencyColumn
	last, total results.Counts
	err         error // of the latest read
}

var errBeyond = i18n.Errorf("beyond the last column")

// readNewLines adds the new lines of a log. Column n lasts from edges[n] to edges[n+1].
func (r *logReader) readNewLines(g *Timeline, name string, edges []float64) {
	r.err = g.ScanLog(name, &r.cursor, func(i results.Interval, encoded []byte) error {
		middle := i.Offset.Seconds() + i.End.Sub(i.Start).Seconds()/2
		if middle > edges[len(edges)-1] && (g.Zoomed || g.Run.Finished.IsZero()) {
			return errBeyond // a growing log may be ahead of the timeline
		}
		if middle < edges[0] && g.Zoomed {
			return nil
		}

		for len(r.closed)+2 < len(edges) && middle > edges[len(r.closed)+1] {
			r.closed = append(r.closed, NewLatencyColumn(r.last))
			r.last = r.last[:0]
		}

		if !g.isMeasured(g.PhaseOf(i)) {
			return r.decoder.Add(encoded, &r.last)
		}
		return r.decoder.Add(encoded, &r.last, &r.total)
	})
	if errors.Is(r.err, errBeyond) || (errors.Is(r.err, results.ErrTorn) && g.Run.Finished.IsZero()) {
		r.err = nil
	}
}

// columnsBetween returns one column between each two edges.
func (r *logReader) columnsBetween(edges []float64) []LatencyColumn {
	all := append(slices.Clone(r.closed), NewLatencyColumn(r.last))
	for len(all)+1 < len(edges) {
		all = append(all, LatencyColumn{Mean: chart.Gap})
	}

	for n := range all {
		all[n].Time = (edges[n] + edges[n+1]) / 2
		all[n].Span = edges[n+1] - edges[n]
	}

	return all
}
