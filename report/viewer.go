package report

import (
	"sync"
	"time"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// ViewOptions select what the charts of a run show.
type ViewOptions struct {
	Lang     locale.Language
	From, To float64        // seconds since the start; a range without any interval means the whole run
	Hidden   []string       // labels of the series that no chart draws
	Zone     *time.Location // of wall-clock time axes; nil for elapsed time
}

// View is a run, or a range of its time, as charts that have not been drawn yet.
type View struct {
	From, To float64 // the range, widened to whole intervals
	Charts   []*chart.Chart
	// Percentiles has a row for each log, computed from the histograms of the range. The whole run is without warm-up.
	Percentiles doc.Table
	Problems    []string // what could not be read

	report runReport
}

// Document returns the report of the run, for a view of all of it.
func (v View) Document() *doc.Document { return newDocument(v.report) }

// Viewer makes the views of one run. If the run has grown since the previous view, it reads only what is new. The
// zero value is ready, and is safe for concurrent use.
type Viewer struct {
	mu            sync.Mutex
	whole, zoomed timeline.Reader
}

// View returns a view of rec, which must not change during the call.
func (v *Viewer) View(rec *results.Record, o ViewOptions) View {
	v.mu.Lock()
	defer v.mu.Unlock()
	reader := &v.whole
	if o.To > o.From {
		reader = &v.zoomed
	}
	g := runReport{Timeline: reader.Read(o.Lang, rec, o.From, o.To), hidden: o.Hidden, zone: o.Zone}
	return View{From: g.From, To: g.End, Charts: g.newCharts(), Percentiles: g.percentileTable(), Problems: g.Problems, report: g}
}

func (g runReport) percentileTable() doc.Table {
	t := latencyTable(g.Lang, g.Record, g.withScope(g.Lang.Sprintf("Latency")), g.Lang.Sprintf("Count"))
	t.Head[0] = ""
	t.TextColumns = 1
	for _, log := range g.sampledDistributions() {
		of := results.LatencyOfDue(g.Totals[log.name], g.FailedSends(log.name), g.Percentiles...)
		addLatency(g.Lang, g.Record, &t, log.name, of, log.label, doc.Count(of.Count))
	}
	return t
}
