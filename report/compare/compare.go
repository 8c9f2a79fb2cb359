package compare

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// ErrTooFewRuns reports a comparison of fewer than two runs.
var ErrTooFewRuns = errors.New("a comparison needs two runs at least")

// ErrNotComparable reports runs whose figures cannot be compared, such as those of
// different workloads.
var ErrNotComparable = errors.New("these runs cannot be compared")

// Options say how runs are compared. The zero value has usable defaults.
type Options struct {
	MinEffect      float64         // smallest change that counts as a difference, as a share; 0 stands for 0.05
	Metric         string          // the figure of the first screen; "": chosen by the workload
	MetricFallback bool            // if no run has Metric, choose another one, with a warning
	Force          bool            // compare runs that are not comparable, with a warning
	NoiseFloor     bool            // A against A: compare equal runs, to learn how small a difference shows
	Notes          []string        // sentences of the caller, to show with the result
	Lang           locale.Language // of all texts
	Dir            string          // where the page is saved, for its links to the reports of runs; "": no links
}

// Comparison compares all sides with the first one. A side is a set of runs with the same
// target, driver, version and settings.
type Comparison struct {
	l          locale.Language // opt.Lang
	opt        Options
	variants   []*variant
	dimensions []dimension // those in which the sides differ

	enoughRuns bool     // runs on every side to show a difference
	blockers   []string // why the figures must not be compared
	warnings   []string // what to bear in mind, on the first screen
	remarks    []string // and what is worth a look further down
	metrics    []results.Metric
}

// New prepares the comparison of runs. All sides are compared with that of the first
// run. Compare returns ErrTooFewRuns, or, unless opt.Force is set, ErrNotComparable with the
// reason.
func New(recs []*results.Record, opt Options) (*Comparison, error) {
	if len(recs) < 2 {
		return nil, fmt.Errorf("%w, got %d", ErrTooFewRuns, len(recs))
	}
	all := make([]*timeline.Timeline, len(recs))
	for i, r := range recs {
		all[i] = timeline.Read(opt.Lang, r)
	}
	opt.MinEffect = cmp.Or(opt.MinEffect, 0.05)
	c := &Comparison{l: opt.Lang, opt: opt}
	if opt.NoiseFloor {
		if err := c.splitRuns(all); err != nil {
			return nil, err
		}
	} else {
		c.groupRuns(all)
	}
	c.collectWarnings(all)
	if err := checkComparable(all); err != nil && !opt.Force {
		return nil, err
	}
	c.collectMetrics()
	if opt.Metric != "" {
		switch err := CheckMetric(opt.Metric, c.metrics); {
		case err != nil && !opt.MetricFallback:
			return nil, err
		case !c.allVariantsHave(opt.Metric):
			c.warnings = slices.Insert(c.warnings, 0, c.l.Sprintf("Not every side has %s: the answer is about another figure.", locale.Clean(opt.Metric)))
		}
	}
	return c, nil
}

// collectMetrics reads the figures of all runs.
func (c *Comparison) collectMetrics() {
	known := map[string]bool{}
	for _, s := range c.variants {
		s.values = map[string][]float64{}
		for _, g := range s.countedRuns() {
			for _, m := range g.Record.Metrics() {
				s.values[m.Name] = append(s.values[m.Name], m.Value)
				if !known[m.Name] {
					known[m.Name] = true
					m.Value = 0
					c.metrics = append(c.metrics, m)
				}
			}
		}
	}
	for _, m := range c.metrics {
		for _, s := range c.variants {
			for _, g := range s.countedRuns() {
				if g.Record.Run.KeptUp(m.Name) {
					s.values[m.Name] = append(s.values[m.Name], 0)
				}
			}
		}
	}
}

// InvalidVariants returns the names of the sides without a run that is valid as a measurement.
func (c *Comparison) InvalidVariants() (sides []string) {
	for _, s := range c.variants {
		if !slices.ContainsFunc(s.runs, func(g *timeline.Timeline) bool { return g.Record.Run.Verdict.Status == results.Valid }) {
			sides = append(sides, s.label)
		}
	}
	return sides
}

// Difference is the difference in one figure between a side and the first side.
type Difference struct {
	Metric           results.Metric // without its value
	Variant          string
	BaseRuns, Runs   []float64 // one value for each run that has the figure, +Inf for no answer
	BaseTotal, Total int       // runs of either side, with the figure or without it
	stats.Effect
}

// Differences returns, for each side but the first, every figure that both it and the first
// side have, phase by phase.
func (c *Comparison) Differences() []Difference {
	var all []Difference
	for _, s := range c.variants[1:] {
		for _, m := range c.metrics {
			if len(s.values[m.Name]) > 0 && len(c.variants[0].values[m.Name]) > 0 {
				all = append(all, c.difference(s, m))
			}
		}
	}
	return all
}

// difference gives no verdict on a figure that some runs lack. These may be the worst
// runs, such as those that never caught up with a backlog.
func (c *Comparison) difference(s *variant, m results.Metric) Difference {
	first := c.variants[0]
	base, other := first.values[m.Name], s.values[m.Name]
	d := Difference{Metric: m, Variant: s.label, BaseRuns: base, Runs: other, BaseTotal: len(first.countedRuns()), Total: len(s.countedRuns()), Effect: c.effect(base, other, m.Better)}
	if first.lacks(m) || s.lacks(m) {
		d.Result = stats.TooFew
	}
	return d
}

// median writes the median of a side's runs, and how many have the figure when some
// have not.
func (c *Comparison) median(s *variant, m results.Metric) doc.Cell {
	return medianCell(c.l, m, s.values[m.Name], len(s.countedRuns()))
}

func (c *Comparison) effect(base, other []float64, better results.Direction) stats.Effect {
	return stats.Compare(base, other, stats.Options{Better: better, MinEffect: c.opt.MinEffect})
}

// Conclusion returns the first sentence of the page, after what there is to say of lost messages.
func (c *Comparison) Conclusion() string {
	_, _, sentence := c.conclusion()
	return sentence
}

// Warnings returns the reasons why the runs are not comparable, losses, and other caveats.
func (c *Comparison) Warnings() []string {
	return slices.Concat(c.blockers, c.describeViolations(), c.warnings)
}

// Text returns the comparison for a terminal.
func (c *Comparison) Text(o tty.Options) string { return c.document().Text(o, nil) }

// Markdown returns the comparison as GitHub-flavoured Markdown.
func (c *Comparison) Markdown() string { return doc.Markdown(c.document()) }

// HTML writes the comparison as one self-contained page.
func (c *Comparison) HTML(w io.Writer) error {
	return doc.WritePage(w, c.document(), c.variants[0].runs[0].Record.Run.Tool, c.charts())
}

// commonPhases returns the measured phases that all runs have, in the order of
// the first.
func (c *Comparison) commonPhases() []string {
	var names []string
	for _, p := range c.variants[0].countedRuns()[0].Record.Run.Phases {
		if p.Warmup {
			continue
		}
		if c.everyRun(func(g *timeline.Timeline) bool { return hasPhase(g, p.Name) }) {
			names = append(names, p.Name)
		}
	}
	return names
}

func hasPhase(g *timeline.Timeline, phase string) bool {
	return slices.ContainsFunc(g.Record.Run.Phases, func(p results.Phase) bool { return p.Name == phase })
}

func (c *Comparison) everyRun(f func(*timeline.Timeline) bool) bool {
	return !slices.ContainsFunc(c.variants, func(s *variant) bool {
		return slices.ContainsFunc(s.countedRuns(), func(g *timeline.Timeline) bool { return !f(g) })
	})
}

// BusiestPhase returns the phase with the highest planned rate, of the phases that all runs
// have.
func (c *Comparison) BusiestPhase() string {
	phases := c.commonPhases()
	if len(phases) == 0 {
		return ""
	}
	return slices.MaxFunc(phases, func(a, b string) int { return cmp.Compare(c.offeredRateIn(a), c.offeredRateIn(b)) })
}

func (c *Comparison) offeredRateIn(phase string) float64 {
	for _, p := range c.variants[0].countedRuns()[0].Record.Run.Phases {
		if o := present.Operation(p, results.OpSend); p.Name == phase && o != nil {
			return present.OfferedRate(p, o)
		}
	}
	return 0
}
