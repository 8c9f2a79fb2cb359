// Package capacity finds the highest rate at which a target meets its thresholds, names the resource that
// is exhausted above it, and computes a capacity plan. It is the library behind `rmqbench capacity`.
//
// [Prepare] validates a search and [Search.Run] executes it. Each step is an ordinary run of the workload
// with all rates multiplied by one factor, and can be repeated by hand with the same --set flags.
//
// The choice of the next step, [Next], is a pure function of the steps so far. A search can therefore be
// resumed from its record, and tested without a target. Like runner, the package prints nothing.
package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// Listener follows a search. Its methods are called by the goroutine of Search.Run.
type Listener interface {
	runner.SeriesObserver
	// StepStarting is called before the run of a step, with the step's number from 1 and the reference phase.
	StepStarting(number int, phase string, step Step)
	// StepEnded is called with the evaluation of a step that was not interrupted.
	StepEnded(*results.CapacityStep)
	// DrainStarting is called before the run that measures how fast a backlog drains.
	DrainStarting(phase string, rate float64)
}

// Run searches, measures the drain rate and computes the plan. The record is saved after every step, so a
// search can be resumed. Result.End says why it ended; cancellation of ctx and MaxTime are not errors.
//
// The record is nil if the directory of the search cannot be used. Otherwise it is returned even with an error.
func (s *Search) Run(ctx context.Context, listener Listener) (*results.Capacity, error) {
	s.listener = listener
	if err := s.openDir(); err != nil {
		return nil, runner.UsageError(err)
	}

	err := s.runSteps(ctx)
	if err == nil {
		err = s.measureDrain(ctx)
	}
	return s.record, errors.Join(err, s.savePlan())
}

// savePlan computes the plan and saves the record.
func (s *Search) savePlan() error {
	c := s.record
	c.Plan = nil
	c.NoPlan = explainNoPlan(c)
	if c.NoPlan.IsZero() {
		c.Plan = planFor(c)
	}

	resumable := slices.Contains([]End{Interrupted, OutOfTime, Failed}, End(c.Result.End))
	if !resumable && c.Finished.IsZero() { // a new plan does not change when the search ended
		c.Finished = time.Now().UTC()
	}
	return c.Save(s.dir)
}

func (s *Search) notef(format string, args ...any) { s.listener.Note(i18n.Sprintf(format, args...)) }

// openDir creates the directory of the search, or loads the search in it to resume.
func (s *Search) openDir() (err error) {
	if s.dir == "" {
		if s.dir, err = results.NewDir(results.ID(time.Now(), s.job.Plan.Name, s.job.Profile.Name) + "-capacity"); err != nil {
			return err
		}
	}

	saved, err := results.OpenCapacity(s.dir)
	switch {
	case err == nil && !s.config.Resume:
		return i18n.Errorf("%s already holds a search: continue it with --resume, or choose another directory with --out", s.dir)
	case err == nil:
		return s.resumeFrom(saved)
	case !errors.Is(err, fs.ErrNotExist):
		return i18n.Errorf("%w; nothing was changed; choose another directory with --out", err)
	}

	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return i18n.Errorf("--out %s: %w", s.dir, err)
	}
	if len(entries) > 0 {
		return i18n.Errorf("%s holds other files and no search: choose another directory with --out", s.dir)
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return i18n.Errorf("creating the directory of the search: %w", err)
	}

	s.record.Started = time.Now().UTC()
	return s.record.Save(s.dir)
}

// resumeFrom continues a saved search, provided that its workload, target and thresholds are the same.
func (s *Search) resumeFrom(saved *results.Capacity) error {
	own := s.record
	asRun := func(c *results.Capacity) *results.Run {
		generators := make([]results.GeneratorShare, min(max(0, c.Generators), runner.MaxGenerators))
		return &results.Run{Workload: c.Workload, Profile: c.Profile, Driver: c.Driver, Protocol: c.Protocol, Generators: generators}
	}

	why := runner.SeriesDiff(asRun(own), asRun(saved))
	if why.IsZero() && !slices.Equal(own.Thresholds, saved.Thresholds) {
		why = i18n.Sprintf("its thresholds (%s, requested %s)", strings.Join(saved.Thresholds, ", "),
			strings.Join(own.Thresholds, ", "))
	}
	if !why.IsZero() {
		return i18n.Errorf("%s holds another search: it differs in %s; choose another directory with --out", s.dir, why)
	}

	for _, step := range saved.Steps {
		if step.Rate <= 0 || step.Length <= 0 || step.Outcome == "" {
			return i18n.Errorf("%s in %s is damaged: step %s has no rate or no outcome; choose another directory with --out",
				results.CapacityFile, s.dir, step.Dir)
		}
	}

	saved.Inputs = own.Inputs
	saved.MaxRate = own.MaxRate
	saved.Tolerance = own.Tolerance
	saved.Tool = own.Tool
	saved.Latencies = own.Latencies
	saved.Peak = own.Peak
	s.record = saved
	if _, at := Next(s.options, s.stepResults()); at.End != "" { // a finished search can get a new plan on any machine
		return nil
	}

	return s.config.Run.CheckSameMachine(s.dir, saved.Environment)
}

func (s *Search) stepResults() []Result {
	var all []Result
	for _, step := range s.record.Steps {
		all = append(all, Result{
			Step:      Step{Rate: step.Rate, Length: step.Length, Hold: step.Hold},
			Outcome:   StepResult(step.Outcome),
			Need:      step.Need,
			Violation: step.Violation,
		})
	}

	return all
}

// runSteps runs steps until the search ends, MaxTime is reached or ctx is canceled, and saves each one. A run
// that cannot start is tried once more, because on a busy machine a target may not respond in time.
func (s *Search) runSteps(ctx context.Context) error {
	failures := 0
	for {
		step, state := Next(s.options, s.stepResults())
		end := state.End
		switch {
		case end != Running:
		case ctx.Err() != nil:
			end = Interrupted
		case time.Since(s.began)+s.maxStepTime(step) > s.config.MaxTime:
			end = OutOfTime
		}

		s.record.Result.End = string(end)
		setResult(s.record, state)
		if end != Running {
			return nil
		}

		s.record.Finished = time.Time{}
		result, err := s.runStep(ctx, step)
		mayPassOnRetry := !errors.Is(err, runner.ErrUsage) && ctx.Err() == nil && s.job.Options.Generators.Err() == nil
		if err != nil && mayPassOnRetry && failures == 0 {
			failures++
			s.notef("  could not start, retrying · %v", err)
			continue
		}

		if err != nil {
			s.record.Result.End = string(Failed)
			return err
		}

		failures = 0
		if result != nil {
			s.record.Steps = append(s.record.Steps, *result)
			s.listener.StepEnded(result)
		}
		if err := s.record.Save(s.dir); err != nil {
			return err
		}
	}
}

// runStep runs and evaluates one step. It returns nil if the run was interrupted.
func (s *Search) runStep(ctx context.Context, step Step) (*results.CapacityStep, error) {
	s.listener.StepStarting(len(s.record.Steps)+1, s.record.Phase, step)
	rec, monitor, err := s.runWorkload(ctx, s.stepOverrides(step), s.thresholdOverrides(s.stepThresholds()),
		s.intervalOverride(step))
	if err != nil || rec == nil {
		return nil, err
	}

	result := s.evaluateStep(step, rec, monitor)
	s.recordTarget(rec, monitor)
	return result, nil
}

// runWorkload makes one run with further overrides, in a directory of its own. The record is nil without an
// error if the run was interrupted.
func (s *Search) runWorkload(ctx context.Context, sets ...setting.List) (*results.Record, *stepMonitor, error) {
	monitor := &stepMonitor{phase: s.record.Phase}
	o := s.config.Run
	o.History = s.job.Options.History
	o.Set = slices.Concat(o.Set, slices.Concat(sets...))
	o.Out = s.nextRunDir()
	job, err := runner.Prepare(context.WithoutCancel(ctx), o) // an interrupt must end the run, which records it
	if err != nil {
		return nil, nil, err
	}

	monitor.next = s.listener.RunStarting(job)
	rec, problem := job.Run(ctx, monitor)
	s.listener.RunEnded(runner.Result{Job: job, Record: rec, Err: problem})
	if rec, err = runner.Open(o.Out); err != nil { // a run that measured nothing has a verdict too
		return nil, nil, errors.Join(problem, err)
	}

	monitor.violation = findViolation(job.Plan, rec)
	if s.record.Violation.IsZero() {
		s.record.Violation = monitor.violation
	}
	s.record.SendsOnly = s.record.SendsOnly || rec.Run.Verdict.SendsOnly

	// A run that was cut short from outside says nothing about the rate.
	wasCutShort := ctx.Err() != nil || job.Options.Generators.Err() != nil
	if wasCutShort && rec.Run.Verdict.Status == results.Incomplete {
		cause := rec.Run.Verdict.Cause()
		s.record.Interrupted = append(s.record.Interrupted, results.InterruptedRun{
			Dir:    runDirName(rec),
			Reason: cause,
		})

		if ctx.Err() == nil {
			return nil, nil, cause.Err()
		}
		return nil, nil, nil
	}
	if len(rec.Run.Phases) == 0 {
		return nil, nil, cmp.Or(problem, rec.Run.Verdict.Cause().Err())
	}
	return rec, monitor, nil
}

// nextRunDir returns the first unused numbered directory. That of a killed run is left alone.
func (s *Search) nextRunDir() string {
	for n := 1; ; n++ {
		dir := filepath.Join(s.dir, fmt.Sprintf("%02d", n))
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir
		}
	}
}

// origin marks the settings that the search makes, in errors and in the records of its runs.
const origin setting.Origin = "capacity"

// newOverride returns a setting of the search, which always changes the workload.
func newOverride(path, value string) setting.Setting {
	return setting.Setting{Scope: setting.Workload, Path: path, Value: value, Origin: origin}
}

// stepOverrides returns the settings that turn the workload into that of a step.
func (s *Search) stepOverrides(step Step) setting.List {
	plan := s.job.Plan
	factor := step.Rate / s.baseRate
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	sets := setting.List{newOverride("intensity", number(plan.Intensity*factor))}
	if step.Length != 1 {
		sets = append(sets, newOverride("scale", strconv.FormatFloat(plan.Scale*step.Length, 'g', 12, 64))) // 0.669, not 0.66899…
	}

	for _, p := range plan.Phases { // a phase with a number of messages keeps its length at other rates
		if mean, _ := p.ScalableRates(); mean > 0 && p.Messages > 0 && !p.OpenEnded() {
			n := float64(p.Messages) * factor
			if !p.Warmup {
				n /= plan.Scale
			}
			sets = append(sets, newOverride("phases."+p.Name+".messages", number(math.Ceil(n))))
		}
	}

	return append(sets, s.inFlightOverrides(factor)...)
}

// intervalOverride gives a step with a short phase enough intervals for evaluateSendQueue.
func (s *Search) intervalOverride(step Step) setting.List {
	own := s.job.Plan.Limits.Interval
	phase := time.Duration(float64(findPhase(s.job.Plan, s.record.Phase).Duration) * step.Length)
	if interval := stepInterval(own, phase); interval != own {
		return setting.List{newOverride("limits.interval", fmt.Sprintf("%dus", interval.Microseconds()))}
	}
	return nil
}

// inFlightOverrides raises maxInFlight so that no message is dropped before a latency threshold is certainly
// missed.
func (s *Search) inFlightOverrides(factor float64) (sets setting.List) {
	const maxInFlight = 65536
	wait := 0.1 // seconds
	for _, o := range s.thresholds {
		if o.Op == results.OpSend && o.Unit == "us" {
			wait = max(wait, 2*o.Value/1e6)
		}
	}

	for _, p := range s.job.Plan.Producers {
		top := 0.
		for _, ph := range s.job.Plan.Phases {
			for _, a := range ph.Arrivals {
				if a.Producer == p.Name && len(a.Rate) > 0 {
					top = max(top, a.Peak()*factor)
				}
			}
		}

		need := int(top*wait/float64(max(1, p.Count*p.Batch))) + 1
		if need > p.MaxInFlight {
			// A workload without the section has one producer group, which --set may add to.
			sets = append(sets, newOverride("producers."+p.Name+".maxInFlight", strconv.Itoa(min(need, maxInFlight))))
		}
	}

	return sets
}

// stepThresholds returns the thresholds that the run of a step judges besides its default checks.
func (s *Search) stepThresholds() []workloads.Threshold {
	var all []workloads.Threshold
	for _, o := range s.thresholds {
		if !o.lag {
			all = append(all, o.Threshold)
		}
	}

	for _, t := range s.loosenedDefaults() {
		if !slices.ContainsFunc(all, func(o workloads.Threshold) bool { return o.Text == t.Text && o.ReplacesDefault }) {
			all = append(all, t)
		}
	}
	return append(all, s.errorLimits()...)
}

// loosenedDefaults returns the workload's thresholds that take the place of default checks. Like those, they apply to
// every run of the search.
func (s *Search) loosenedDefaults() []workloads.Threshold {
	return slices.DeleteFunc(slices.Clone(s.job.Plan.Thresholds), func(t workloads.Threshold) bool { return !t.ReplacesDefault })
}

// errorLimits returns thresholds on the failed sends of the reference phase, except where the workload has loosened
// that check. The default check averages over all phases, and a rejected message is never late, lost or in a backlog.
func (s *Search) errorLimits() (limits []workloads.Threshold) {
	limit := func(subject string) workloads.Threshold {
		return workloads.Threshold{Text: fmt.Sprintf("%s.send.errorRate <= %g%%", subject, 100*maxErrorShare)}
	}
	loosened := workloads.Plan{Producers: s.job.Plan.Producers, Thresholds: s.loosenedDefaults()}
	phase := findPhase(s.job.Plan, s.record.Phase)

	for _, a := range phase.Arrivals {
		if !loosened.LimitsErrors(phase.Name, a.Producer, "") {
			limits = append(limits, limit(phase.Name+"."+a.Producer))
		}
	}
	if len(limits) == len(phase.Arrivals) {
		return []workloads.Threshold{limit(phase.Name)}
	}
	return limits
}

// thresholdOverrides returns the settings that replace all thresholds of the workload, including those of its phases.
func (s *Search) thresholdOverrides(thresholds []workloads.Threshold) setting.List {
	var items []string
	for _, t := range thresholds {
		if item := formatThreshold(t); !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	sets := setting.List{newOverride("thresholds", "["+strings.Join(items, ",")+"]")}

	for _, p := range s.job.Plan.Phases {
		if slices.ContainsFunc(s.job.Plan.Thresholds, func(t workloads.Threshold) bool { return t.Phase == p.Name && !t.Default }) {
			sets = append(sets, newOverride("phases."+p.Name+".thresholds", "[]"))
		}
	}
	return sets
}

// formatThreshold returns a threshold with its options, as an item of a YAML list.
func formatThreshold(t workloads.Threshold) string {
	var options string
	if t.AbortOnFail {
		options += ", abortOnFail: true"
	}
	if t.AbortOnFail && t.DelayAbortEval > 0 {
		options += fmt.Sprintf(", delayAbortEval: %dms", t.DelayAbortEval.Milliseconds())
	}
	if t.ReplacesDefault {
		options += ", replacesDefault: true"
	}

	if options == "" {
		return strconv.Quote(t.Text)
	}
	return fmt.Sprintf("{threshold: %q%s}", t.Text, options)
}

// recordTarget copies the machine and the topology from the first step.
func (s *Search) recordTarget(rec *results.Record, monitor *stepMonitor) {
	c := s.record
	if c.Environment.Cores > 0 {
		return
	}

	c.Environment = rec.Run.Environment
	c.Calibration = rec.Run.Calibration
	c.Profile = rec.Run.Profile
	if rec.Run.Driver == c.Driver { // with a remote coordinator, only a step knows the protocol
		c.Protocol = rec.Run.Protocol
	}

	c.Brokers = max(1, monitor.masters)
	c.Replicas = max(1, monitor.replicas)
	c.NodeCores = min(c.Environment.Cores, limitsOf(s.job.Profile).maxNodeCores)
}
