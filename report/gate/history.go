package gate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// HistorySchema names the format that History.JSON writes.
const HistorySchema = "rmqbench.history/v1"

// maxRuns is how many runs of a series are looked at, the newest.
const maxRuns = 200

// HistoryOptions say what a history looks for. The zero value has usable defaults.
type HistoryOptions struct {
	MinEffect  float64  // smallest change that counts, as a share; 0 stands for 0.05
	Metric     string   // only metrics whose name contains this text
	Unreadable []string // sentences: what could not be read
	Lang       locale.Language
}

// History has runs over time, in one series for each workload, target, driver and machine,
// with the places where a metric changed permanently.
type History struct {
	l       locale.Language
	skipped []locale.Deferred // sentences: which runs were left out, and why
	series  []*historySeries
}

type historySeries struct {
	*results.Baseline
	l            locale.Language
	tool         results.Tool
	set          []string        // what was set of workload and brokers
	distinctions []string        // what other series of this workload, target and driver do not have
	phase        string          // the busiest one
	minRuns      int             // runs that can show a change
	changes      []historyChange // the newest first
	// inconclusive names the metrics without a change whose runs cannot rule one out either.
	inconclusive []string
}

// historyChange is one break of one metric. At counts runs, not values.
type historyChange struct {
	metric *results.BaselineMetric
	stats.ChangePoint
}

// ErrNoHistory reports that there is no valid run.
var ErrNoHistory = errors.New("there is no valid run to tell a history of")

// NewHistory sorts runs into series and looks for changes. It leaves out runs that are not
// valid, and names them.
func NewHistory(recs []*results.Record, o HistoryOptions) (*History, error) {
	h := &History{l: o.Lang}
	for _, s := range o.Unreadable {
		h.skipped = append(h.skipped, func(l locale.Language) string { return l.Translate(s) })
	}
	groups := h.groupRuns(recs)
	if len(groups) == 0 {
		why := []error{ErrNoHistory}
		for _, left := range locale.English.All(h.skipped) {
			why = append(why, errors.New(left))
		}
		return nil, errors.Join(why...)
	}
	for _, runs := range groups {
		if more := len(runs) - maxRuns; more > 0 {
			h.skipped = append(h.skipped, func(l locale.Language) string {
				return l.Sprintf("%s of %s are left out: the newest %s are looked at.", l.Plural(int64(more), "older run"), locale.Clean(runs[0].Run.Workload.Name), count(maxRuns))
			})
			runs = runs[more:]
		}
		if s := newSeries(runs, o); len(s.Metrics) > 0 {
			h.series = append(h.series, s)
		}
	}
	if len(h.series) == 0 {
		return nil, fmt.Errorf("%w: no run has a metric called %s", ErrNoHistory, cmp.Or(locale.Clean(o.Metric), "anything"))
	}
	slices.SortStableFunc(h.series, func(a, b *historySeries) int { return len(b.Runs) - len(a.Runs) })
	h.disambiguateNames()
	return h, nil
}

// groupRuns sorts runs by time, and into one group for each workload, target, driver and machine.
// It leaves out those that say nothing.
func (h *History) groupRuns(recs []*results.Record) (groups [][]*results.Record) {
	recs = slices.Clone(recs)
	slices.SortStableFunc(recs, func(a, b *results.Record) int {
		return cmp.Or(a.Run.Started.Compare(b.Run.Started), strings.Compare(a.Run.ID, b.Run.ID))
	})
	recs = slices.CompactFunc(recs, func(a, b *results.Record) bool { return a.Run.Same(&b.Run) }) // who names a folder may name a run in it too

	var of []*results.Baseline // each group
	for _, r := range recs {
		if why := explainExclusion(&r.Run); why != nil {
			h.skipped = append(h.skipped, why)
			continue
		}
		this := results.BaselineOf(&r.Run)
		i := slices.IndexFunc(of, func(b *results.Baseline) bool { return len(b.Differs(this)) == 0 })
		if i < 0 {
			i, of, groups = len(groups), append(of, this), append(groups, nil)
		}
		groups[i] = append(groups[i], r)
	}
	return groups
}

// explainExclusion says why a run has no place in a history; nil if it has one.
func explainExclusion(run *results.Run) locale.Deferred {
	if s := run.Verdict.Status; s != results.Valid {
		return func(l locale.Language) string {
			return l.Sprintf("%s is %s and is left out.", locale.Clean(run.ID), l.Translate(string(s)))
		}
	}
	if run.Shard != nil {
		return func(l locale.Language) string {
			return l.Sprintf("%s is a shard, a part of one load, and is left out: `rmqbench merge` makes one run of all shards.", locale.Clean(run.ID))
		}
	}
	return nil
}

// disambiguateNames completes the names of series that are alike by what they differ in.
func (h *History) disambiguateNames() {
	for _, of := range []func(*historySeries) []string{
		func(s *historySeries) []string { return s.set },
		func(s *historySeries) []string { return []string{s.Machine.String()} },
		func(s *historySeries) []string { return []string{fmt.Sprintf("seed=%d", s.Workload.Seed)} },
		func(s *historySeries) []string { return []string{"sha256=" + present.ShortHash(s.Workload.SHA256)} },
	} {
		alike := map[string][]*historySeries{}
		for _, s := range h.series {
			alike[s.name()] = append(alike[s.name()], s)
		}
		for _, s := range h.series {
			others := alike[s.name()]
			for _, v := range of(s) {
				if slices.ContainsFunc(others, func(o *historySeries) bool { return !slices.Contains(of(o), v) }) {
					s.distinctions = append(s.distinctions, locale.Clean(strings.TrimPrefix(v, "broker.")))
				}
			}
		}
	}
}

func newSeries(recs []*results.Record, o HistoryOptions) *historySeries {
	newest := &recs[len(recs)-1].Run
	busy, _ := present.BusiestPhase(newest)
	s := &historySeries{l: o.Lang, Baseline: results.NewBaseline(recs), tool: newest.Tool, set: newest.Workload.Set, phase: busy.Name}
	s.Metrics = slices.DeleteFunc(s.Metrics, func(m results.BaselineMetric) bool { return !strings.Contains(m.Name, o.Metric) })
	// The confidence for each metric is so high that a false alarm among all metrics is
	// rare.
	opt := stats.Options{MinEffect: o.MinEffect, Confidence: 1 - 0.05/float64(max(1, len(s.Metrics)))}
	s.minRuns = stats.MinSeriesLength(opt)
	silent := unboundedRuns(recs)
	for i := range s.Metrics {
		m := &s.Metrics[i]
		var values []float64
		var runs []int
		for run, v := range m.Numbers() {
			if slices.Contains(silent[m.Name], run) {
				v = math.Inf(1)
			}
			if !math.IsNaN(v) {
				values, runs = append(values, v), append(runs, run)
			}
		}
		opt.Better = m.Direction()
		breaks, half := stats.FindChangePoints(values, opt), len(values)/2
		if len(breaks) == 0 && stats.Compare(values[:half], values[half:], stats.Options{MinEffect: o.MinEffect}).Result != stats.NoDifference {
			s.inconclusive = append(s.inconclusive, m.Name)
		}
		for _, b := range breaks {
			b.At = runs[b.At]
			s.changes = append(s.changes, historyChange{m, b})
		}
	}
	slices.SortStableFunc(s.changes, func(a, b historyChange) int {
		return cmp.Or(b.At-a.At, cmp.Compare(stats.Change(b.Ratio), stats.Change(a.Ratio)))
	})
	return s
}

// isRegression reports whether the change is one for the worse.
func (c *historyChange) isRegression() bool {
	return (c.Ratio > 1) == (c.metric.Direction() == results.Lower)
}

// size formats the change of the median.
func (c *historyChange) size(l locale.Language) doc.Cell {
	if math.IsInf(c.Other, 1) {
		return doc.Plain(l.Sprintf("no answer"))
	}
	return present.Change(l, c.Ratio)
}

func (c *historyChange) definition() results.Metric {
	return results.Metric{Name: c.metric.Name, Unit: c.metric.Unit, Better: c.metric.Direction()}
}

// JSON writes every value and every change.
func (h *History) JSON(w io.Writer) error {
	type change struct {
		Metric string   `json:"metric"`
		Run    string   `json:"run"` // the first that is different
		Index  int      `json:"index"`
		Before *float64 `json:"before"` // median; null: no answer
		After  *float64 `json:"after"`
		Worse  bool     `json:"worse"`
	}
	type series struct {
		*results.Baseline
		Changes      []change `json:"changes"`
		Inconclusive []string `json:"inconclusive"`
	}
	out := struct {
		Schema string   `json:"schema"`
		Series []series `json:"series"`
		Left   []string `json:"leftOut"`
	}{HistorySchema, []series{}, []string{}}
	finite := func(v float64) *float64 {
		if math.IsInf(v, 0) {
			return nil
		}
		return &v
	}
	for _, s := range h.series {
		one := series{s.Baseline, []change{}, append([]string{}, s.inconclusive...)}
		for _, c := range s.changes {
			one.Changes = append(one.Changes, change{c.metric.Name, s.Runs[c.At].ID, c.At, finite(c.Base), finite(c.Other), c.isRegression()})
		}
		out.Series = append(out.Series, one)
	}
	out.Left = append(out.Left, locale.English.All(h.skipped)...)
	if err := json.NewEncoder(w).Encode(out); err != nil {
		return fmt.Errorf("write the history: %w", err)
	}
	return nil
}
