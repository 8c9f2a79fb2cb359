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

	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// HistorySchema names the format that History.JSON writes.
const HistorySchema = "rmqbench.history/v1"

// maxRuns is the number of most recent runs of a series that are analysed.
const maxRuns = 200

// HistoryOptions configure a history. The zero value has usable defaults.
type HistoryOptions struct {
	MinEffect  float64           // smallest relative change that counts; 0 means 0.05
	Metric     string            // only metrics whose name contains this text
	Unreadable []results.Message // runs that could not be read, to be listed
	Lang       locale.Language
}

// History has one series of runs for each workload, target, driver and machine, with the change points of its
// metrics.
type History struct {
	l       locale.Language
	skipped []locale.Deferred // sentences: which runs were left out, and why
	series  []*historySeries
}

type historySeries struct {
	*results.Baseline
	l            locale.Language
	tool         results.Tool
	set          []string        // the values of --set
	distinctions []string        // what distinguishes it from other series with the same name
	phase        string          // the busiest one
	minRuns      int             // needed to detect a change
	changes      []historyChange // the newest first
	// inconclusive names the metrics without a change whose runs cannot rule one out either.
	inconclusive []string
}

// historyChange is a change point of one metric. At is an index of runs, not of values.
type historyChange struct {
	metric *results.BaselineMetric
	stats.ChangePoint
}

// ErrNoHistory reports that there is no valid run.
var ErrNoHistory = errors.New("there is no valid run for a history")

// NewHistory sorts runs into series and looks for changes. It leaves out runs that are not
// valid, and names them.
func NewHistory(recs []*results.Record, o HistoryOptions) (*History, error) {
	h := &History{l: o.Lang}
	for _, s := range o.Unreadable {
		h.skipped = append(h.skipped, func(l locale.Language) string { return l.Message(s) })
	}
	groups := h.groupRuns(recs)
	if len(groups) == 0 {
		why := []error{ErrNoHistory}
		for _, reason := range locale.English.All(h.skipped) {
			why = append(why, errors.New(reason))
		}
		return nil, errors.Join(why...)
	}
	for _, runs := range groups {
		if more := len(runs) - maxRuns; more > 0 {
			h.skipped = append(h.skipped, func(l locale.Language) string {
				return l.Sprintf("%s of %s are excluded: only the newest %s are analysed.", l.Plural(int64(more), "older run"),
					locale.Clean(runs[0].Run.Workload.Name), count(maxRuns))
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

// groupRuns sorts the valid runs by time and groups them by workload, target, driver and machine.
func (h *History) groupRuns(recs []*results.Record) (groups [][]*results.Record) {
	recs = slices.Clone(recs)
	slices.SortStableFunc(recs, func(a, b *results.Record) int {
		return cmp.Or(a.Run.Started.Compare(b.Run.Started), strings.Compare(a.Run.ID, b.Run.ID))
	})
	recs = slices.CompactFunc(recs, func(a, b *results.Record) bool { return a.Run.Same(&b.Run) }) // a run may be named both directly and by its series

	var of []*results.Baseline // one for each group
	for _, r := range recs {
		if why := explainExclusion(&r.Run); why != nil {
			h.skipped = append(h.skipped, why)
			continue
		}
		this := results.BaselineOf(&r.Run)
		i := slices.IndexFunc(of, func(b *results.Baseline) bool { return len(b.Diff(this)) == 0 })
		if i < 0 {
			i, of, groups = len(groups), append(of, this), append(groups, nil)
		}
		groups[i] = append(groups[i], r)
	}
	return groups
}

// explainExclusion returns why a run is excluded from a history, or nil.
func explainExclusion(run *results.Run) locale.Deferred {
	if s := run.Verdict.Status; s != results.Valid {
		return func(l locale.Language) string {
			return l.Sprintf("%s is %s and is excluded.", locale.Clean(run.ID), l.Term(string(s)))
		}
	}
	if run.Shard != nil {
		return func(l locale.Language) string {
			return l.Sprintf("%s is one shard of a load and is excluded: `rmqbench merge` combines the shards into one run.", locale.Clean(run.ID))
		}
	}
	return nil
}

// disambiguateNames extends equal series names with what distinguishes the series.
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
	// The Bonferroni correction keeps the false alarm rate over all metrics at 5%.
	opt := stats.Options{MinEffect: o.MinEffect, Confidence: 1 - 0.05/float64(max(1, len(s.Metrics)))}
	s.minRuns = stats.MinSeriesLength(opt)
	unbounded := unboundedRuns(recs)
	for i := range s.Metrics {
		m := &s.Metrics[i]
		var values []float64
		var runs []int
		for run, v := range m.Numbers() {
			if slices.Contains(unbounded[m.Name], run) {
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

func (c *historyChange) isRegression() bool {
	return (c.Ratio > 1) == (c.metric.Direction() == results.Lower)
}

// JSON writes every value and every change.
func (h *History) JSON(w io.Writer) error {
	type change struct {
		Metric string   `json:"metric"`
		Run    string   `json:"run"` // the first that is different
		Index  int      `json:"index"`
		Before *float64 `json:"before"` // median; null if unbounded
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
