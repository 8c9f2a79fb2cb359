package main

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report"
	"rmqbench/report/compare"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

const (
	defaultCoolDown = 30 * time.Second
	// busyBaseCPU is the CPU share in use before the first run above which a comparison carries a warning.
	busyBaseCPU = 0.25
)

// interleavedSeries is the comparison of one workload's variants. Each variant has a series of runs in a
// directory below out.
type interleavedSeries struct {
	s     *state
	flags *compareFlags
	out   string
	jobs  []*runner.Job // one per variant
	opt   compare.Options

	ended       []*results.Record // the readable runs so far
	made, noisy int               // runs made, and how many of them began on a busy machine
}

// newInterleavedSeries checks the input for all variants. It starts nothing.
func (s *state) newInterleavedSeries(workload string, f *compareFlags) (*interleavedSeries, error) {
	if f.json && f.dryRun {
		return nil, usagef("interleaved runs do not work with both --json and --dry-run")
	}

	base, err := s.runOptions(workload, &f.runFlags)
	if err != nil {
		return nil, err
	}

	matrix := runner.Matrix{Profiles: commaList(f.profile), Drivers: commaList(f.driver), Vary: f.vary}
	jobs, err := matrix.Prepare(s.stop.ctx, base)
	return &interleavedSeries{s: s, flags: f, out: f.out, jobs: jobs}, err
}

// checkComparable rejects variants whose results could not be compared.
func (t *interleavedSeries) checkComparable() error {
	var runs []*results.Run
	for _, j := range t.jobs {
		run := j.Describe()
		run.ID = j.Options.Out
		runs = append(runs, run)
	}
	return compare.CheckComparable(t.s.language(), runs)
}

// checkMetric rejects a metric that no variant can have. It accepts the empty name.
func (t *interleavedSeries) checkMetric(name string) (err error) {
	for _, j := range slices.Backward(t.jobs) { // so that the first variant's error is returned
		if err = compare.CheckMetric(name, j.PossibleMetrics(name)); err == nil || name == "" {
			return nil
		}
	}
	return i18n.Errorf("--metric: %w", err)
}

// unboundedNote returns a line for estimates of time that cannot include all phases of plan, or else "".
func unboundedNote(plan *workloads.Plan) i18n.Message {
	if !slices.ContainsFunc(plan.Phases, workloads.Phase.Unbounded) {
		return i18n.None
	}
	return i18n.Sprintf("These times leave out the phases that last until the cluster has taken their messages.\n")
}

// dryRun prints what would be run, and in which order.
func (t *interleavedSeries) dryRun() error {
	var list i18n.Builder
	var longest, total time.Duration
	repeat := t.flags.repeat
	for i, j := range t.jobs {
		length := j.Plan.Duration()
		longest = max(longest, length)
		total += time.Duration(repeat) * (length + j.Overhead())
		variant := describeTarget(j)
		if sets := j.Options.Set.Redacted(); len(sets) > 0 {
			variant = i18n.Sprintf("%s, with %s", variant, sets.String())
		}

		list.Printf("  %d  %s, into %s\n", i+1, variant, filepath.Join(t.out, j.Options.Out))

		for _, line := range describeEffects(j, j.Resources()) {
			list.Printf("     %s\n", line)
		}
	}

	each := repeat
	if t.opt.NoiseFloor { // one target provides both variants
		each /= 2
	}

	list.Printf("%s", unboundedNote(t.jobs[0].Plan))
	if enough := stats.MinRuns(0); each < enough {
		list.Printf("These are too few to show a difference: that takes --repeat %d.\n", enough)
	}

	return t.s.printf("%d runs, %d of each variant, of up to %s each; about %s including the start and warm-up of the "+
		"clusters:\n%s"+
		"The variants are interleaved, in reverse order in every second round. Nothing was started.\n",
		len(t.jobs)*repeat, each, longest.Round(time.Second), total.Round(10*time.Second), list.Message())
}

// createDir creates the directory of the comparison if it has none, and places the variants below it.
func (t *interleavedSeries) createDir() (err error) {
	if t.out == "" {
		if t.out, err = results.NewDir(results.ID(time.Now(), t.jobs[0].Plan.Name, "turns")); err != nil {
			return err
		}
	}

	for i, j := range t.jobs {
		t.jobs[i] = j.WithOut(filepath.Join(t.out, j.Options.Out))
	}

	if err := checkReplaceable(filepath.Join(t.out, compareFile), report.IsGeneratedPage); err != nil {
		return i18n.Errorf("%w with --out", err)
	}
	return nil
}

// runRounds runs the series of one or more workloads with the same variants, and compares the runs
// after each round. It returns the outcome of the worst run.
func (s *state) runRounds(all []*interleavedSeries) error {
	var jobs []*runner.Job
	for _, t := range all {
		if err := t.createDir(); err != nil {
			return usageError(err)
		}
		jobs = append(jobs, t.jobs...)
	}

	f := all[0].flags
	progress := *s // standard output is reserved for the comparison
	progress.stdout = s.stderr
	asText := f.runFlags
	asText.json = false
	printer := &runPrinter{s: &progress, flags: &asText, brief: true, silent: f.quiet}
	ctx := s.stop.listen()
	stop, err := s.startFleet(ctx, f.fleet)
	if err != nil {
		return err
	}
	defer stop()

	for round, err := range runner.Series(ctx, jobs, runner.SeriesOptions{
		Repeat:   f.repeat,
		Resume:   f.resume,
		CoolDown: f.coolDown,
		Observer: printer,
	}) {
		if errors.Is(err, runner.ErrUsage) || (err != nil && ctx.Err() == nil) {
			return worseOutcome(err, printer.worst)
		}
		if ctx.Err() != nil { // even if the load was over and its run is valid, the comparison is incomplete
			return worseOutcome(errors.Join(failureError(context.Cause(ctx)), compareInterrupted(all, round)), printer.worst)
		}

		for _, t := range all {
			if err := t.compareRound(round, true); err != nil {
				return worseOutcome(err, printer.worst)
			}
		}
	}

	return printer.worst
}

// compareInterrupted compares the runs so far, and prints how to resume.
func compareInterrupted(all []*interleavedSeries, round runner.Round) (err error) {
	if first := all[0]; first.flags.repeat > 1 {
		out := first.out
		if len(all) > 1 {
			out = filepath.Dir(out)
		}
		first.logf("The same command with --resume --out %s makes the runs that are missing.\n", out)
	}

	for _, t := range all {
		err = errors.Join(err, t.compareRound(round, false))
	}

	return err
}

// logf prints progress, unless --quiet is set.
func (t *interleavedSeries) logf(format string, args ...any) {
	if !t.flags.quiet {
		t.s.logf(format, args...)
	}
}

// openRuns returns the readable runs of a variant's first rounds.
func (t *interleavedSeries) openRuns(j *runner.Job, rounds int) (all []*results.Record) {
	layout := runner.SeriesOptions{Repeat: t.flags.repeat}
	for round := range rounds {
		if rec, err := runner.Open(layout.Dir(j.Options.Out, round)); err == nil {
			all = append(all, rec)
		}
	}
	return all
}

// noiseNotes counts the runs of a round, and returns the warnings about other work on the machine.
func (t *interleavedSeries) noiseNotes(round runner.Round) (notes []i18n.Message) {
	for _, r := range round.Results {
		if !r.Kept && slices.Contains(t.jobs, r.Job) {
			t.made++
			if r.Noisy {
				t.noisy++
			}
		}
	}

	if round.BaseCPU > busyBaseCPU {
		notes = append(notes, i18n.Coded("compare.busyAtStart",
			"The machine was not idle at the start: its CPUs were %s busy.", locale.Percent(round.BaseCPU)))
	}
	if t.noisy > 0 {
		notes = append(notes, i18n.Coded("compare.busyBetween",
			"Before %d of %d {run|runs}, the machine stayed busy with other work for more than %s.", t.noisy, t.made, t.flags.coolDown))
	}
	return notes
}

// compareRound compares the runs up to a round and rewrites the page. After the last round it prints
// the comparison; before that, a summary goes to standard error.
func (t *interleavedSeries) compareRound(round runner.Round, complete bool) error {
	opt := t.opt
	last := complete && round.Index+1 == t.flags.repeat
	_, superseded := results.Find(t.out)
	opt.Dir, opt.Notes = t.out, append(supersededNotes(superseded), t.noiseNotes(round)...)
	opt.MetricFallback = last // finished runs deserve a page even without the chosen metric

	t.ended = nil
	for _, j := range t.jobs {
		t.ended = append(t.ended, t.openRuns(j, round.Index+1)...)
	}

	comparison, err := compare.New(t.ended, opt)
	switch {
	case errors.Is(err, compare.ErrTooFewRuns) && !last:
		return nil
	case errors.Is(err, compare.ErrNoMetric) && !last && t.allVariantsHaveValidRun() && !isIntermittentMetric(opt.Metric):
		// Every variant has a valid run without the metric, so later runs will lack it too.
		return usagef("%w; name one of them, and continue with --resume --out %s", err, t.out)
	case err != nil && !last:
		t.logf("Not compared yet: %v\n", err)
		return nil
	case err != nil:
		return usageError(err)
	}

	page := filepath.Join(t.out, compareFile)
	if err := replaceGenerated(page, comparison.HTML); err != nil {
		return err
	}

	if !last {
		screen, _ := t.s.terminalOptions(t.s.stderr)
		if complete {
			t.logf("After round %d of %d: %s\n%s", round.Index+1, t.flags.repeat, comparison.Conclusion(), comparison.Faults(screen))
		} else {
			t.logf("Interrupted in round %d of %d: %s\n%s", round.Index+1, t.flags.repeat, comparison.Conclusion(),
				comparison.Faults(screen))
		}
		return nil
	}

	return t.s.printComparison(comparison, t.flags, t.worstResult(comparison), page)
}

// worstResult returns the verdict on the runs of c, and on those that left no record.
func (t *interleavedSeries) worstResult(c *compare.Comparison) results.Result {
	if len(t.ended) < len(t.jobs)*t.flags.repeat {
		return results.Worst(c.Result(), results.ResultIncomplete)
	}
	return c.Result()
}

func (t *interleavedSeries) allVariantsHaveValidRun() bool {
	isValid := func(r *results.Record) bool { return r.Run.Verdict.Status == results.Valid }
	for _, j := range t.jobs {
		if !slices.ContainsFunc(t.openRuns(j, t.flags.repeat), isValid) {
			return false
		}
	}
	return true
}

// isIntermittentMetric reports whether later runs may have a metric that the first ones lack, such as a
// catch-up time or the gap of a fault.
func isIntermittentMetric(metric string) bool {
	scope := results.LookupMetric(metric[strings.LastIndexByte(metric, '.')+1:]).Scope
	return scope == results.OfPhase || scope == results.OfFault
}
