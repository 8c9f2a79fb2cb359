package capacity

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// Config describes a capacity search. Error messages name its fields by the flags of `rmqbench capacity`.
type Config struct {
	// Run describes the workload as written. Run.Out is the directory of the search, with a run for each
	// step below it; the default is a new one below results.DefaultRoot.
	Run runner.Options
	// Objectives are threshold expressions, or "[PHASE.]lag bounded". The default is the workload's thresholds.
	Objectives []string
	MaxRate    float64       // highest rate at any moment, in messages per second; 0: no limit, not for an external target
	Tolerance  float64       // relative precision of the result, for example 0.05
	MaxTime    time.Duration // no step starts that could end later than this after Prepare
	Ask        results.CapacityAsk
	Resume     bool // continue the search in Run.Out; a finished one only gets a new plan
}

// Search is a validated capacity search. It can be run once, and is not safe for concurrent use.
type Search struct {
	config   Config
	job      *runner.Job // the workload as written
	slos     []slo
	base     float64 // mean rate of the reference phase in that workload
	options  Options
	began    time.Time
	dir      string
	record   *results.Capacity
	observer Observer
}

// slo is one objective: a threshold, or that the backlog of a phase is bounded.
type slo struct {
	workloads.Threshold
	lag bool
}

// dependsOnConsumers reports whether slow consumers alone can make a run miss the objective.
func (o slo) dependsOnConsumers() bool {
	return o.lag || o.Op != "" && o.Op != results.OpSend || o.Metric == "catchUp" || o.Metric == "drainRate"
}

var lagBounded = regexp.MustCompile(`^\s*(?:(\S+)\.)?lag\s+(?:is\s+)?bounded\s*$`)

const (
	// samplesBeyond is how many samples have to lie beyond a percentile for a search.
	// That is ten times the minimum, so that the percentile is steady enough.
	samplesBeyond = 10
	mostSteps     = 60
	holdLength    = 3
	mostRate      = 10e6 // that a workload may have
	lowestShare   = 100  // the search goes no lower than a hundredth of the workload's rate
)

// Prepare checks the workload, the objectives and the target. It starts nothing and creates no file.
// Errors in the input wrap runner.ErrUsage.
func Prepare(c Config) (*Search, error) {
	job, err := runner.Prepare(c.Run)
	if err != nil {
		return nil, err
	}
	h := &Search{config: c, job: job, dir: c.Run.Out, began: time.Now()}
	if err := h.prepare(); err != nil {
		return nil, runner.UsageError(err)
	}
	return h, nil
}

// Job returns the run of the workload as written.
func (h *Search) Job() *runner.Job { return h.job }

// Dir returns the directory of the search. The default one is chosen by Run.
func (h *Search) Dir() string { return h.dir }

func (h *Search) prepare() error {
	c := &h.config
	switch {
	case c.Resume && h.dir == "":
		return errors.New("--resume continues a search: add its --out")
	case h.job.Profile.Kind == profiles.External && c.MaxRate == 0:
		return errors.New("an external target needs a rate limit: add --max-rate, for example --max-rate 20k/s")
	}
	if err := h.objectives(); err != nil {
		return err
	}
	peak, err := h.reference()
	if err != nil {
		return err
	}
	h.bound(c.MaxRate, c.Tolerance, peak)
	if h.options.Max < h.windowed() {
		return fmt.Errorf("at %.0f/s, the highest rate allowed, an objective `per` window has too few messages for its percentile: use a longer window", h.options.Max)
	}
	base := h.job.Describe()
	h.record.Schema, h.record.Tool, h.record.Workload = results.CapacitySchema, base.Tool, base.Workload
	h.record.Profile, h.record.Driver, h.record.Ask = base.Profile, base.Driver, c.Ask
	if need := h.estimate(Step{Rate: h.options.Start, Length: h.options.Length(h.options.Start)}); need > c.MaxTime {
		return fmt.Errorf("one step takes up to %s, longer than --max-time %s: raise it, or shorten the workload, for example with --set scale=0.2",
			need.Round(time.Second), c.MaxTime)
	}
	return nil
}

// amounts follow from the rate, so a workload's thresholds on them cannot be objectives at
// other rates.
var amounts = []string{"rate", "count", "sent", "acked", "received"}

// objectives reads the objectives of --slo or, without any, the thresholds of the workload.
func (h *Search) objectives() error {
	plan := h.job.Plan
	h.record = &results.Capacity{}
	for _, text := range h.config.Objectives {
		one, err := readSLO(plan, text)
		if err != nil {
			return fmt.Errorf("--slo %q: %w", text, err)
		}
		h.slos = append(h.slos, one)
	}
	if len(h.config.Objectives) == 0 {
		for _, t := range plan.Thresholds {
			if !slices.Contains(amounts, t.Metric) {
				h.slos = append(h.slos, slo{Threshold: t})
			}
		}
	}
	if len(h.slos) == 0 {
		return errors.New("the workload sets no thresholds: say what is to be met with --slo, for example --slo 'send.p99<=20ms'")
	}
	for _, one := range h.slos {
		h.record.Objectives = append(h.record.Objectives, one.Text)
	}
	return nil
}

func readSLO(plan *workloads.Plan, text string) (slo, error) {
	m := lagBounded.FindStringSubmatch(text)
	if m == nil {
		t, err := plan.Demand(text)
		if err != nil && strings.Contains(strings.ToLower(text), "lag") {
			err = fmt.Errorf("%w; the objective for a lag is `lag bounded`", err)
		}
		return slo{Threshold: t}, err
	}
	one := slo{lag: true, Threshold: workloads.Threshold{Text: "lag bounded", Phase: m[1]}}
	switch p := phaseOf(plan, m[1]); {
	case m[1] != "" && (p == nil || p.Warmup): // the same sentence as for thresholds
		_, err := plan.Demand(m[1] + ".send.p99 <= 1s")
		return one, err
	case p != nil && len(p.Arrivals) == 0:
		return one, fmt.Errorf("there would be no backlog: nothing is sent in phase %s", m[1])
	case len(plan.Consumers) == 0:
		return one, errors.New("there would be no backlog: the workload has no consumers")
	case p != nil:
		one.Text = m[1] + ".lag bounded"
	}
	return one, nil
}

func phaseOf(plan *workloads.Plan, name string) *workloads.Phase {
	i := slices.IndexFunc(plan.Phases, func(p workloads.Phase) bool { return p.Name == name })
	if i < 0 {
		return nil
	}
	return &plan.Phases[i]
}

// reference chooses the phase whose rate is meant: the busiest that an objective
// names, or the busiest of all. It returns the highest rate of the workload.
func (h *Search) reference() (peak float64, err error) {
	var named []string
	for _, o := range h.slos {
		named = append(named, o.Phase)
	}
	best := false // among those named
	for _, p := range h.job.Plan.Phases {
		mean, top := p.Scalable()
		if peak = max(peak, top); p.Warmup || mean <= 0 {
			continue
		}
		is := slices.Contains(named, p.Name)
		if h.base == 0 || is && !best || is == best && mean > h.base {
			h.base, h.record.Phase, best = mean, p.Name, is
		}
	}
	if h.base == 0 {
		return 0, errors.New("the workload has no arrivals whose rate could be raised: traces and closed loops have no rate to set; give a phase a rate, for example `arrivals: 500/s`")
	}
	return peak, nil
}

// bound sets how far the search goes.
func (h *Search) bound(maxRate, tolerance, peak float64) {
	c := h.record
	c.Peak, c.MaxRate, c.Tolerance = peak/h.base, maxRate, tolerance
	for _, o := range h.slos {
		if t, ok := h.latencyOf(o); ok {
			c.Latencies = append(c.Latencies, results.CapacityLatency{Objective: o.Text, Operation: t.Op, Metric: t.Metric, Bound: t.Value})
		}
	}
	highest := mostRate / c.Peak
	if maxRate > 0 {
		highest = min(highest, maxRate/c.Peak)
	}
	lowest := max(min(max(1, h.base/lowestShare), h.base), h.windowed())
	h.options = Options{
		Start: h.base, Max: highest, Min: min(lowest, highest), Grow: 4, Tolerance: tolerance, Hold: holdLength, MaxSteps: mostSteps, Length: h.length,
	}
	if h.job.Profile.Kind == profiles.External {
		h.options.Grow = 2 // others live there
	}
}

// latencyOf returns the latency that shows how close a step came to an objective; ok is false
// if there is none. A growing backlog shows in the receive latency, which then has no limit.
func (h *Search) latencyOf(o slo) (t workloads.Threshold, ok bool) {
	if o.lag {
		return workloads.Threshold{Phase: h.phaseOf(o), Op: results.OpReceive, Metric: "p99"}, true
	}
	return o.Threshold, o.Op != "" && o.Unit == "us"
}

// windowed returns the lowest rate at which each window of an objective has enough messages for
// its percentile, 0 without windows: longer steps only have more of them.
func (h *Search) windowed() (least float64) {
	for _, o := range h.slos {
		q, ok := results.Percentile(o.Metric)
		if !ok || o.Window == 0 {
			continue
		}
		span := 0.
		for _, p := range h.job.Plan.Phases {
			if o.Phase == p.Name || o.Phase == "" && !p.Warmup && len(p.Arrivals) > 0 {
				span += p.Duration.Seconds()
			}
		}
		const rounding = 1.01
		least = max(least, rounding*h.base*float64(results.MinSamples(q))*span/h.planned(o.Threshold)/o.Window.Seconds())
	}
	return least
}

// length returns how long a step has to be for all percentiles and trends in the
// objectives, and for the trend of unanswered sends, as a multiple of the workload's length.
func (h *Search) length(rate float64) float64 {
	shortest := (TrendSamples + 1) * stepInterval(h.job.Plan.Limits.Interval, 0)
	need := max(1, shortest.Seconds()/phaseOf(h.job.Plan, h.record.Phase).Duration.Seconds())
	for _, o := range h.slos {
		if o.lag {
			p := phaseOf(h.job.Plan, h.phaseOf(o))
			need = max(need, (TrendSamples+1)*h.job.Plan.Limits.Interval.Seconds()/p.Duration.Seconds())
			continue
		}
		if q, ok := results.Percentile(o.Metric); ok {
			samples := h.planned(o.Threshold) * rate / h.base
			need = max(need, samplesBeyond*float64(results.MinSamples(q))/max(samples, 1e-9))
		}
	}
	return math.Ceil(need*100) / 100
}

// phaseOf is the phase that an objective is about, that of the rates by default.
func (h *Search) phaseOf(o slo) string {
	if o.Phase == "" {
		return h.record.Phase
	}
	return o.Phase
}

// planned counts the messages that a threshold is about as the workload is written.
func (h *Search) planned(t workloads.Threshold) (n float64) {
	for _, p := range h.job.Plan.Phases {
		if t.Phase != "" && p.Name != t.Phase || t.Phase == "" && p.Warmup {
			continue
		}
		for _, a := range p.Arrivals {
			if a.Producer == t.Group || t.Group == "" || t.Op == results.OpReceive || t.Op == results.OpDelivery {
				n += a.Planned(p.Duration)
			}
		}
	}
	return n
}

// estimate is how long a step takes at most.
func (h *Search) estimate(step Step) time.Duration {
	total := 0.
	for _, p := range h.job.Plan.Phases {
		switch {
		case p.Warmup:
			total += p.Duration.Seconds()
		case p.Drain:
			total += p.Duration.Seconds() * max(1, step.Length)
		default:
			total += p.Duration.Seconds() * step.Length
		}
	}
	return time.Duration(total*float64(time.Second)) + h.job.Overhead()
}

// Estimate describes a search before it runs.
type Estimate struct {
	Objectives        []string
	Phase             string  // the reference phase, to which all rates refer
	FirstRate         float64 // messages per second
	Runs              int     // of the longest search
	Shortest, Longest time.Duration
}

// Estimate simulates the search against steady targets whose capacity lies between the workload's rate
// and a hundred times that rate.
func (h *Search) Estimate() Estimate {
	var all []rehearsal
	for limit := h.options.Start; len(all) == 0 || limit < min(h.options.Max, 100*h.options.Start); limit *= 3 {
		all = append(all, h.rehearse(limit))
	}
	slices.SortStableFunc(all, func(a, b rehearsal) int { return cmp.Compare(b.took, a.took) })
	first, _ := Next(h.options, nil)
	return Estimate{h.record.Objectives, h.record.Phase, first.Rate, all[0].runs, all[len(all)-1].took, all[0].took}
}

// rehearsal is a search that is only thought through.
type rehearsal struct {
	runs int
	took time.Duration // at most
}

// rehearse goes through the search for a target that meets the objectives up to a rate.
func (h *Search) rehearse(limit float64) rehearsal {
	var (
		done []Result
		took time.Duration
	)
	for {
		step, at := Next(h.options, done)
		if at.End != Open {
			break
		}
		outcome := Met
		if step.Rate > limit {
			outcome = Missed
		}
		done = append(done, Result{Step: step, Outcome: outcome})
		took += h.estimate(step)
	}
	if !h.drains() {
		return rehearsal{len(done), took}
	}
	return rehearsal{len(done) + 1, took + h.estimate(Step{Rate: limit, Length: 1})}
}
