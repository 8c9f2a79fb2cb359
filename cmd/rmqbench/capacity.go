package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	capacityreport "rmqbench/report/capacity"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/workloads/capacity"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

type capacityFlags struct {
	run                runFlags
	thresholds         []string
	maxRate, tolerance string
	maxTime            time.Duration
	markdown, resume   bool

	target, headroom  string // inputs of the plan
	retention, outage string
	backlog           int64
}

func newCapacity(s *state) *cobra.Command {
	f := &capacityFlags{run: runFlags{repeat: 1}}
	cmd := &cobra.Command{
		Use:   "capacity WORKLOAD",
		Short: "Find the highest rate that meets thresholds, and size a cluster for it",
		Long: "Find the highest rate that meets thresholds, and size a cluster for it.\n\n" +
			"The search multiplies all arrival rates of the workload by one factor, which keeps its shape. It\n" +
			"raises the rate until a threshold is missed, bisects, and confirms the result with a longer run.\n" +
			"Reported rates are those of the phase that the thresholds name.\n\n" +
			"A threshold is written as in a workload, or is `lag bounded`: the backlog must not grow\n" +
			"during the phase. Without --threshold, the workload's own thresholds apply. A rate is also\n" +
			"missed if the target rejects sends, or if the queue of outstanding sends grows.\n\n" +
			"The report names the resource that was exhausted first. Its plan gives the brokers, disk and\n" +
			"memory that a rate needs, and the time to drain a backlog. --resume continues a search, or\n" +
			"computes a new plan from a finished one.\n\n" +
			"Exit codes: 0 a rate was found, 1 the search did not finish, 2 invalid usage or input,\n" +
			"97 no rate could be proven, 98 nothing could be measured, 99 no rate meets the thresholds, or\n" +
			"messages were lost or damaged at any rate.",
		Example: "  rmqbench capacity flashsale.yaml --threshold 'rush.send.p99<=20ms' --threshold 'lost==0' --threshold " +
			"'lag bounded'\n" +
			"  rmqbench capacity steady.yaml --driver wire --threshold 'steady.send.p99<=5ms' --set scale=0.5 --target 200k/s " +
			"--retention 72h\n" +
			"  rmqbench capacity my.yaml --namesrv 10.0.0.1:9876 --max-rate 50k/s --threshold 'send.p99<=50ms'",
		Args:              oneArgument(i18n.Sprintf("WORKLOAD, for example: rmqbench capacity flashsale.yaml")),
		ValidArgsFunction: s.completeWorkload,
		PreRunE:           func(cmd *cobra.Command, _ []string) error { return s.chooseTarget(cmd.Flags(), &f.run, nil) },
		RunE:              func(cmd *cobra.Command, args []string) error { return s.searchCapacity(args[0], f) },
	}

	flags := cmd.Flags()
	flags.StringArrayVar(&f.thresholds, "threshold", nil,
		"`THRESHOLD`, such as 'rush.send.p99<=20ms' or 'lag bounded'; may be repeated")
	flags.StringVar(&f.run.profile, "profile", profiles.DefaultName, "`NAME|FILE` of the target's profile; see rmqbench list")
	flags.StringVar(&f.run.driver, "driver", runner.AutoDriver, driverHelp)
	settingsVar(flags, &f.run.set, "set", "`path=value`, as for run; scale=0.2 makes each step a fifth as long")
	flags.StringVar(&f.run.out, "out", "", "directory of the search (default results/runs/<UTC time>-<workload>-<profile>-capacity)")
	flags.BoolVar(&f.resume, "resume", false, "continue the search in --out; a finished one only gets a new plan")
	flags.BoolVar(&f.run.json, "json", false, "print JSON, one object per line; the last one has the whole result")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.BoolVarP(&f.run.quiet, "quiet", "q", false, "print only errors and the report")
	flags.StringVar(&f.maxRate, "max-rate", "", "highest `RATE` at any moment of a step; required for an external target")
	flags.DurationVar(&f.maxTime, "max-time", time.Hour, "start no step that could end after this time")
	flags.StringVar(&f.tolerance, "tolerance", "5%", "relative precision of the result, as a `SHARE`")
	flags.StringVar(&f.target, "target", "", "`RATE` to plan for (default: the one that was found)")
	flags.StringVar(&f.headroom, "headroom", "30%", "`SHARE` of each broker that the plan leaves free")
	flags.StringVar(&f.retention, "retention", "72h", "`TIME` for which messages are kept, such as 7d; sizes the plan's disks")
	flags.Int64Var(&f.backlog, "backlog", 0, "size of a backlog in `MESSAGES`; the plan gives the time to drain it")
	flags.StringVar(&f.outage, "outage", "30m",
		"`TIME` for which all consumers are down; the plan gives the time to catch up (0 without --backlog skips that measurement)")
	s.registerRunFlags(cmd, &f.run)
	cmd.MarkFlagsMutuallyExclusive("json", "markdown", "dry-run")
	cmd.MarkFlagsMutuallyExclusive("resume", "dry-run")
	return cmd
}

// These bounds are above any real rate or time, and low enough not to overflow in a plan.
const (
	maxPlanRate    = 1e9
	maxPlanSeconds = 3653 * 86400 // ten years
)

func (f *capacityFlags) planInputs() (results.CapacityInputs, error) {
	in := results.CapacityInputs{Backlog: float64(f.backlog)}
	var err error
	if f.target != "" {
		if in.Target, err = language.ParseRate(f.target); err != nil || in.Target <= 0 || in.Target > maxPlanRate {
			return in, flagError("target", f.target, err,
				i18n.Sprintf("a rate above 0 and up to a billion per second, for example 200k/s"))
		}
	}

	if in.Headroom, err = language.ParseShare(f.headroom); err != nil || in.Headroom < 0 || in.Headroom > 0.95 {
		return in, flagError("headroom", f.headroom, err, i18n.Sprintf("a share from 0%% to 95%%"))
	}
	if in.Retention, err = language.ParseTime(f.retention); err != nil || in.Retention == 0 || in.Retention > maxPlanSeconds {
		return in, flagError("retention", f.retention, err, i18n.Sprintf("a time above 0 and up to ten years"))
	}
	if in.Outage, err = language.ParseTime(f.outage); err != nil || in.Outage > maxPlanSeconds {
		return in, flagError("outage", f.outage, err, i18n.Sprintf("a time of up to ten years"))
	}
	if f.backlog < 0 {
		return in, i18n.Errorf("--backlog cannot be negative")
	}

	return in, nil
}

func (f *capacityFlags) searchBounds() (maxRate, tolerance float64, err error) {
	if f.maxRate != "" {
		if maxRate, err = language.ParseRate(f.maxRate); err != nil || maxRate <= 0 {
			return 0, 0, flagError("max-rate", f.maxRate, err, i18n.Sprintf("a rate above 0, for example 50k/s"))
		}
	}

	if tolerance, err = language.ParseShare(f.tolerance); err != nil || tolerance < 0.005 || tolerance > 1 {
		return 0, 0, flagError("tolerance", f.tolerance, err, i18n.Sprintf("a share from 0.5%% to 100%%"))
	}
	if f.maxTime <= 0 {
		return 0, 0, i18n.Errorf("--max-time wants a time above 0, for example 1h")
	}
	return maxRate, tolerance, nil
}

func (s *state) capacityConfig(workload string, f *capacityFlags) (c capacity.Config, err error) {
	c = capacity.Config{Thresholds: f.thresholds, MaxTime: f.maxTime, Resume: f.resume}
	if c.MaxRate, c.Tolerance, err = f.searchBounds(); err != nil {
		return c, usageError(err)
	}
	if c.Inputs, err = f.planInputs(); err != nil {
		return c, usageError(err)
	}

	c.Run, err = s.runOptions(workload, &f.run)
	return c, err
}

func (s *state) searchCapacity(workload string, f *capacityFlags) error {
	config, err := s.capacityConfig(workload, f)
	if err != nil {
		return err
	}

	search, err := capacity.Prepare(s.stop.ctx, config)
	if err != nil {
		return s.workloadError(err, f.run.json)
	}
	if err := s.printManifests(&f.run); err != nil {
		return err
	}
	if f.run.dryRun {
		return s.dryRunSearch(search, config)
	}

	_, isTerminal := s.terminalOptions(s.stdout)
	p := &stepPrinter{
		runPrinter{s: s, flags: &runFlags{quiet: f.run.quiet || f.run.json}, brief: !isTerminal, silent: true}, f.run.json,
	}
	ctx := s.stop.listen()
	stop, err := s.startFleet(ctx, f.run.fleet)
	if err != nil {
		return err
	}
	defer stop()

	c, problem := search.Run(ctx, p)
	if c == nil {
		return problem
	}

	printErr := s.printCapacity(c, search.Dir(), f)
	return worseOutcome(cmp.Or(problem, printErr), resultError(c.Verdict(), explainSearch(ctx, c, search.Dir(), f.maxTime)))
}

// dryRunSearch prints what the search would run, and about how long that takes.
func (s *state) dryRunSearch(search *capacity.Search, config capacity.Config) error {
	e := search.Estimate()
	limit := i18n.Sprintf("any rate")
	if config.MaxRate > 0 {
		limit = i18n.Sprintf("%s at any moment", locale.Rate(config.MaxRate))
	}

	took := i18n.Plain(e.Longest.Round(time.Minute).String())
	if shortest := e.Shortest.Round(time.Minute).String(); shortest != took.Text {
		took = i18n.Sprintf("%s to %s", shortest, took)
	}

	return s.printf("Target: %s\nThresholds: %s\nThe search begins with %s at %s, and may go up to %s.\n"+
		"It makes about %d runs, which take %s, and more on an unsteady target. No run begins that would end after --max-time %s.\n"+
		"%sNothing was started.\n",
		describeTarget(search.Job()), strings.Join(e.Thresholds, " · "), e.Phase, locale.Rate(e.FirstRate), limit,
		e.Runs, took, config.MaxTime, i18n.Sprintf("%s%s", unboundedNote(search.Job().Plan),
			asLines(describeFilesAndCommands(search.Job()))))
}

// stepPrinter is the capacity.Observer that prints the progress of a search.
type stepPrinter struct {
	runPrinter
	json bool
}

func (p *stepPrinter) StepStarting(number int, phase string, step capacity.Step) {
	kind := i18n.Sprintf("step")
	if step.Hold {
		kind = i18n.Sprintf("hold")
	}
	p.Note(i18n.Sprintf("Step %d, %s: %s at %s", number, kind, phase, locale.Rate(step.Rate)))
}

func (p *stepPrinter) StepEnded(step *results.CapacityStep) {
	if p.json {
		_ = p.s.printJSON(struct { // a closed output is reported with the result
			Event string                `json:"event"`
			Step  *results.CapacityStep `json:"step"`
		}{"step", step})
		return
	}

	var parts []i18n.Message
	for _, o := range step.Thresholds {
		parts = append(parts, i18n.Sprintf("%s: %s", o.Expression, o.Actual))
	}

	if (!step.Reason.IsZero() && step.Outcome != string(capacity.Missed)) || len(parts) == 0 {
		parts = []i18n.Message{step.Reason}
	}

	p.Note(i18n.Sprintf("  %s · %s", capacity.StepResult(step.Outcome), i18n.Join(parts, " · ")))
}

func (p *stepPrinter) DrainStarting(phase string, rate float64) {
	p.Note(i18n.Sprintf("Backlog: %s at %s with the consumers stopped, then they drain it", phase, locale.Rate(rate)))
}

// printCapacity writes the report files of a search, and prints its result even if that fails.
func (s *state) printCapacity(c *results.Capacity, dir string, f *capacityFlags) error {
	page, unsaved := capacityreport.Save(c, dir, s.language())
	switch {
	case f.run.json:
		return cmp.Or(unsaved, s.printJSON(struct {
			Event    string            `json:"event"`
			Dir      string            `json:"dir"`
			Capacity *results.Capacity `json:"capacity"`
		}{"result", dir, c}))
	case f.markdown:
		return cmp.Or(unsaved, s.printf("%s", capacityreport.Markdown(c, s.language())))
	}

	footer := []string{s.sprintf("Report: %s", page)}
	if unsaved != nil {
		footer = nil
	}

	s.summary = capacityreport.Summary(c, s.summaryScreen(), footer...)
	return unsaved
}

// explainSearch returns the closing message of a search that did not pass.
func explainSearch(ctx context.Context, c *results.Capacity, dir string, maxTime time.Duration) error {
	if !c.Violation.IsZero() {
		return i18n.Errorf("threshold failed: %s", c.Violation)
	}

	soFar := i18n.Sprintf("no rate has met the thresholds so far")
	if c.Result.Rate > 0 {
		soFar = i18n.Sprintf("%s at %s has met the thresholds so far", c.Phase, locale.Rate(c.Result.Rate))
	}
	resume := i18n.Sprintf("continue with --resume --out %s", dir)
	switch capacity.End(c.Result.End) {
	case capacity.None:
		return i18n.Errorf("no rate meets the thresholds: at %s, %s", locale.Rate(c.Result.Missed), lastReason(c, capacity.Missed))
	case capacity.NoneMeasurable:
		return i18n.Errorf("no rate could be measured: at %s, %s", locale.Rate(c.Result.Unmeasurable),
			lastReason(c, capacity.Invalid, capacity.Inconclusive))
	case capacity.TooShort:
		return i18n.Errorf("no step can be long enough: %s; use a lower percentile, or a higher rate in the workload",
			lastReason(c, capacity.Short))
	case capacity.OutOfSteps:
		return i18n.Errorf("the search did not end within %d steps, because the target is too unsteady: %s; "+
			"try a larger --tolerance", len(c.Steps), soFar)
	case capacity.OutOfTime:
		return i18n.Errorf("the next step would have ended after --max-time %s: %s; %s and a new --max-time", maxTime, soFar, resume)
	case capacity.Interrupted:
		return i18n.Errorf("%w: %s; %s", context.Cause(ctx), soFar, resume)
	}
	return nil
}

func lastReason(c *results.Capacity, outcomes ...capacity.StepResult) i18n.Message {
	for _, s := range slices.Backward(c.Steps) {
		if slices.Contains(outcomes, capacity.StepResult(s.Outcome)) {
			return s.Reason.Map(func(text string) string { return strings.TrimSuffix(text, ".") })
		}
	}
	return i18n.Sprintf("no reason is recorded")
}
