package capacity

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// Config describes a capacity search. Error messages name its fields by the flags of `rmqbench capacity`.
type Config struct {
	// Run describes the workload as written. Run.Out is the directory of the search, with a run for each
	// step below it; the default is a new one below results.DefaultRoot.
	Run runner.Options
	// Thresholds are expressions as in a workload, or "[PHASE.]lag bounded". The default is the workload's thresholds.
	Thresholds []string
	MaxRate    float64       // highest rate at any moment, in messages per second; 0: no limit, not for an external target
	Tolerance  float64       // relative precision of the result, for example 0.05
	MaxTime    time.Duration // no step starts that could end later than this after Prepare
	Inputs     results.CapacityInputs
	Resume     bool // continue the search in Run.Out; a finished one only gets a new plan
}

// Search is a validated capacity search. It can be run once, and is not safe for concurrent use.
type Search struct {
	config     Config
	job        *runner.Job // the workload as written
	thresholds []threshold
	baseRate   float64 // mean rate of the reference phase in that workload
	options    Options
	began      time.Time
	dir        string
	record     *results.Capacity
	listener   Listener
}

// threshold is one as in a workload or, with lag, the requirement that the backlog of a phase does not grow.
type threshold struct {
	workloads.Threshold
	lag bool
}

// dependsOnConsumers reports whether slow consumers alone can make a run miss the threshold.
func (wanted threshold) dependsOnConsumers() bool {
	return wanted.lag || (wanted.Op != "" && wanted.Op != results.OpSend) || wanted.Metric == "catchUp" ||
		wanted.Metric == "drainRate"
}

var lagBounded = regexp.MustCompile(`^\s*(?:(\S+)\.)?lag\s+(?:is\s+)?bounded\s*$`)

const (
	// samplesBeyond is how many samples must lie beyond a percentile: ten times the minimum, so that it is
	// stable enough for a search.
	samplesBeyond    = 10
	maxSteps         = 60
	holdLength       = 3
	maxWorkloadRate  = 10e6 // the limit of the workload language
	maxRateReduction = 100  // the search goes no lower than a hundredth of the workload's rate
)

// Prepare checks the workload, the thresholds and the target. It starts nothing and creates no file.
// Errors in the input wrap runner.ErrUsage.
func Prepare(ctx context.Context, c Config) (*Search, error) {
	job, err := runner.Prepare(ctx, c.Run)
	if err == nil && len(job.Plan.SearchFrom) > 0 {
		c.Run.Set = slices.Concat(c.Run.Set, job.Plan.SearchFrom)
		job, err = runner.Prepare(ctx, c.Run)
	}
	if err != nil {
		return nil, err
	}

	s := &Search{config: c, job: job, dir: c.Run.Out, began: time.Now()}
	if err := s.planSearch(); err != nil {
		return nil, runner.UsageError(err)
	}
	return s, nil
}

// Job returns the run of the workload as written.
func (s *Search) Job() *runner.Job { return s.job }

// Dir returns the directory of the search. The default one is chosen by Run.
func (s *Search) Dir() string { return s.dir }

func (s *Search) planSearch() error {
	c := &s.config
	switch {
	case c.Resume && s.dir == "":
		return i18n.Errorf("--resume continues a search: add its --out")
	case limitsOf(s.job.Profile).needsMaxRate && c.MaxRate == 0:
		return i18n.Errorf("an external target needs a rate limit: add --max-rate, for example --max-rate 20k/s")
	}

	if err := s.parseThresholds(); err != nil {
		return err
	}

	peak, err := s.chooseReferencePhase()
	if err != nil {
		return err
	}

	s.setBounds(c.MaxRate, c.Tolerance, peak)
	if s.options.Max < s.minWindowRate() {
		return i18n.Errorf("at %.0f/s, the highest rate allowed, "+
			"a threshold `per` window has too few messages for its percentile: use a longer window", s.options.Max)
	}

	base := s.job.Describe()
	s.record.Schema = results.CapacitySchema
	s.record.Tool = base.Tool
	s.record.Workload = base.Workload
	s.record.Profile = base.Profile
	s.record.Driver = base.Driver
	s.record.Protocol = base.Protocol
	s.record.Inputs = c.Inputs
	s.record.Generators = len(base.Generators)
	s.record.Image = base.Image

	if need := s.maxStepTime(Step{Rate: s.options.Start, Length: s.options.Length(s.options.Start)}); need > c.MaxTime {
		return i18n.Errorf(
			"one step takes up to %s, longer than --max-time %s: raise it, or shorten the workload, for example with --set scale=0.2",
			need.Round(time.Second), c.MaxTime)
	}

	return nil
}

// parseThresholds reads the thresholds of --threshold or, without any, those of the workload.
func (s *Search) parseThresholds() error {
	plan := s.job.Plan
	if plan.ConsumesOnly() || plan.Uses(workloads.OneWaySends) {
		return runner.UsageError(
			i18n.Errorf("a capacity search needs acknowledged sends, and this workload only consumes or sends one-way"))
	}

	s.record = &results.Capacity{}

	for _, text := range s.config.Thresholds {
		one, err := parseThreshold(plan, text)
		if err != nil {
			return i18n.Errorf("--threshold %q: %w", text, err)
		}
		if err := s.job.CheckThreshold(one.Threshold); err != nil {
			return err
		}
		s.thresholds = append(s.thresholds, one)
	}

	if len(s.config.Thresholds) == 0 {
		for _, t := range plan.Thresholds {
			if !t.Default && !t.Def().Has(results.Volume) { // a limit on what follows from the rate cannot hold at other rates
				s.thresholds = append(s.thresholds, threshold{Threshold: t})
			}
		}
	}

	if len(s.thresholds) == 0 {
		return i18n.Errorf("the workload has no thresholds: give one with --threshold, for example --threshold 'send.p99<=20ms'")
	}

	for _, one := range s.thresholds {
		s.record.Thresholds = append(s.record.Thresholds, one.Text)
	}

	return nil
}

func parseThreshold(plan *workloads.Plan, text string) (threshold, error) {
	m := lagBounded.FindStringSubmatch(text)
	if m == nil {
		t, err := language.ParseThreshold(plan, text)
		if err != nil && strings.Contains(strings.ToLower(text), "lag") {
			err = i18n.Errorf("%w; the threshold for a lag is `lag bounded`", err)
		}
		return threshold{Threshold: t}, err
	}

	one := threshold{lag: true, Threshold: workloads.Threshold{Text: "lag bounded", Phase: m[1]}}
	switch p := findPhase(plan, m[1]); {
	case m[1] != "" && (p == nil || p.Warmup): // reuse the error for thresholds
		_, err := language.ParseThreshold(plan, m[1]+".send.p99 <= 1s")
		return one, err
	case p != nil && len(p.Arrivals) == 0:
		return one, i18n.Errorf("there would be no backlog: nothing is sent in phase %s", m[1])
	case len(plan.Consumers) == 0:
		return one, i18n.Errorf("there would be no backlog: the workload has no consumers")
	case p != nil:
		one.Text = m[1] + ".lag bounded"
	}

	return one, nil
}

func findPhase(plan *workloads.Plan, name string) *workloads.Phase {
	i := slices.IndexFunc(plan.Phases, func(p workloads.Phase) bool { return p.Name == name })
	if i < 0 {
		return nil
	}
	return &plan.Phases[i]
}

// chooseReferencePhase chooses the phase to which all rates refer: the busiest one that a threshold names, or
// else the busiest of all. It returns the workload's peak rate.
func (s *Search) chooseReferencePhase() (peak float64, err error) {
	var named []string
	for _, wanted := range s.thresholds {
		named = append(named, wanted.Phase)
	}

	choiceIsNamed := false
	for _, p := range s.job.Plan.Phases {
		mean, top := p.ScalableRates()
		peak = max(peak, top)
		if p.Warmup || mean <= 0 || p.OpenEnded() {
			continue
		}

		isNamed := slices.Contains(named, p.Name)
		isBetter := (isNamed && !choiceIsNamed) || (isNamed == choiceIsNamed && mean > s.baseRate)
		if s.baseRate == 0 || isBetter {
			s.baseRate = mean
			s.record.Phase = p.Name
			choiceIsNamed = isNamed
		}
	}

	if s.baseRate == 0 {
		return 0, i18n.Errorf("the workload has no arrivals whose rate could be raised: " +
			"traces, closed loops and `max` have no rate to set; give a phase a rate, for example `arrivals: 500/s`")
	}
	return peak, nil
}

func (s *Search) setBounds(maxRate, tolerance, peak float64) {
	c := s.record
	c.Peak = peak / s.baseRate
	c.MaxRate = maxRate
	c.Tolerance = tolerance

	for _, wanted := range s.thresholds {
		if t, ok := s.latencyOf(wanted); ok {
			c.Latencies = append(c.Latencies, results.CapacityLatency{
				Threshold: wanted.Text,
				Operation: t.Op,
				Metric:    t.Metric,
				Bound:     t.Value,
			})
		}
	}

	highest := maxWorkloadRate / c.Peak
	if maxRate > 0 {
		highest = min(highest, maxRate/c.Peak)
	}

	lowest := max(min(max(1, s.baseRate/maxRateReduction), s.baseRate), s.minWindowRate())
	s.options = Options{
		Start:     s.baseRate,
		Max:       highest,
		Min:       min(lowest, highest),
		Grow:      limitsOf(s.job.Profile).grow,
		Tolerance: tolerance,
		Hold:      holdLength,
		MaxSteps:  maxSteps,
		Length:    s.stepLength,
	}
}

// latencyOf returns the latency that shows how close a step came to a threshold; ok is false
// if there is none. A growing backlog shows in the receive latency, which then has no limit.
func (s *Search) latencyOf(wanted threshold) (t workloads.Threshold, ok bool) {
	if wanted.lag {
		return workloads.Threshold{Phase: s.thresholdPhase(wanted), Op: results.OpReceive, Metric: "p99"}, true
	}
	return wanted.Threshold, wanted.Op != "" && wanted.Unit == "us"
}

// minWindowRate returns the lowest rate at which each window of a threshold has enough messages for its
// percentile, or 0 without windows. A longer step would not help: it has more windows, not larger ones.
func (s *Search) minWindowRate() (lowest float64) {
	for _, wanted := range s.thresholds {
		q, ok := results.Percentile(wanted.Metric)
		if !ok || wanted.Window == 0 {
			continue
		}

		span := 0.
		for _, p := range s.job.Plan.Phases {
			if wanted.Phase == p.Name || (wanted.Phase == "" && !p.Warmup && len(p.Arrivals) > 0) {
				span += p.Duration.Seconds()
			}
		}

		const rounding = 1.01
		needed := rounding * s.baseRate * float64(results.MinSamples(q)) * span / s.plannedMessages(wanted.Threshold) /
			wanted.Window.Seconds()
		lowest = max(lowest, needed)
	}

	return lowest
}

// stepLength returns the length, as a multiple of the workload's, that gives enough samples for all percentiles
// and trends, including that of the send queue.
func (s *Search) stepLength(rate float64) float64 {
	shortest := (trendSamples + 1) * stepInterval(s.job.Plan.Limits.Interval, 0)
	need := max(1, shortest.Seconds()/findPhase(s.job.Plan, s.record.Phase).Duration.Seconds())
	for _, wanted := range s.thresholds {
		if wanted.lag {
			p := findPhase(s.job.Plan, s.thresholdPhase(wanted))
			need = max(need, (trendSamples+1)*s.job.Plan.Limits.Interval.Seconds()/p.Duration.Seconds())
			continue
		}

		if q, ok := results.Percentile(wanted.Metric); ok {
			samples := s.plannedMessages(wanted.Threshold) * rate / s.baseRate
			need = max(need, samplesBeyond*float64(results.MinSamples(q))/max(samples, 1e-9))
		}
	}

	return math.Ceil(need*100) / 100
}

// thresholdPhase returns the phase that a threshold names, or else the reference phase.
func (s *Search) thresholdPhase(wanted threshold) string { return cmp.Or(wanted.Phase, s.record.Phase) }

// plannedMessages returns how many messages a threshold covers in the workload as written.
func (s *Search) plannedMessages(t workloads.Threshold) (n float64) {
	for _, p := range s.job.Plan.Phases {
		isCovered := (t.Phase == "" && !p.Warmup) || (t.Phase != "" && p.Name == t.Phase)
		if !isCovered {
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

func (s *Search) maxStepTime(step Step) time.Duration {
	total := 0.
	for _, p := range s.job.Plan.Phases {
		p.Duration = p.KnownDuration()
		switch {
		case p.Warmup:
			total += p.Duration.Seconds()
		case p.Drain:
			total += p.Duration.Seconds() * max(1, step.Length)
		default:
			total += p.Duration.Seconds() * step.Length
		}
	}

	return time.Duration(total*float64(time.Second)) + s.job.Overhead()
}

// Estimate describes a search before it runs.
type Estimate struct {
	Thresholds        []string
	Phase             string  // the reference phase, to which all rates refer
	FirstRate         float64 // messages per second
	Runs              int     // of the longest search
	Shortest, Longest time.Duration
}

// Estimate simulates the search against steady targets whose capacity lies between the workload's rate
// and a hundred times that rate.
func (s *Search) Estimate() Estimate {
	var all []dryRun
	for limit := s.options.Start; len(all) == 0 || limit < min(s.options.Max, 100*s.options.Start); limit *= 3 {
		all = append(all, s.simulateSearch(limit))
	}

	slices.SortStableFunc(all, func(a, b dryRun) int { return cmp.Compare(b.took, a.took) })
	first, _ := Next(s.options, nil)
	longest, shortest := all[0], all[len(all)-1]
	return Estimate{
		Thresholds: s.record.Thresholds,
		Phase:      s.record.Phase,
		FirstRate:  first.Rate,
		Runs:       longest.runs,
		Shortest:   shortest.took,
		Longest:    longest.took,
	}
}

// dryRun is the cost of a simulated search.
type dryRun struct {
	runs int
	took time.Duration // at most
}

// simulateSearch returns the cost of a search against a target that meets the thresholds up to limit.
func (s *Search) simulateSearch(limit float64) dryRun {
	var done []Result
	var took time.Duration
	for {
		step, at := Next(s.options, done)
		if at.End != Running {
			break
		}

		outcome := Met
		if step.Rate > limit {
			outcome = Missed
		}

		done = append(done, Result{Step: step, Outcome: outcome})
		took += s.maxStepTime(step)
	}

	if !s.needsDrain() {
		return dryRun{len(done), took}
	}
	return dryRun{len(done) + 1, took + s.maxStepTime(Step{Rate: limit, Length: 1})}
}
