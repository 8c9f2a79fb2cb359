package main

import (
	"cmp"
	"context"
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
	brokerDown         bool

	target, average   string // inputs of the plan
	headroom          string
	retention, outage string
	backlog           int64
}

func newCapacity(s *state) *cobra.Command {
	f := &capacityFlags{run: runFlags{repeat: 1}}
	cmd := &cobra.Command{
		Use:   "capacity WORKLOAD",
		Short: "Find out whether a cluster is enough for a rate, and what limits it",
		Long: "Find out whether a cluster is enough for a rate, and what limits it.\n\n" +
			"One run raises the rate until sends pile up or fail, a consumer group falls behind, or a\n" +
			"threshold is missed. It then holds the highest rate that works. A second run confirms that rate\n" +
			"as the peak of the workload. If rmqbench has started several brokers, a third run measures the\n" +
			"limit with one of them down. Together they take at most five minutes.\n\n" +
			"A threshold is written as in a workload. Without --threshold, the workload's own apply.\n\n" +
			"The report names the bottleneck. Its plan gives the brokers or consumers, the disks and the\n" +
			"memory for --target, and the time to drain a backlog. --resume continues a search, or computes\n" +
			"a new plan from a finished one.\n\n" +
			"Exit codes: 0 enough for --target, or without it, a rate was found; 1 the search did not\n" +
			"finish; 2 invalid usage or input; 97 not proven; 98 nothing could be measured; 99 not enough,\n" +
			"or messages were lost or damaged at any rate.",
		Example: "  rmqbench capacity flashsale.yaml --target 5k/s\n" +
			"  rmqbench capacity flashsale.yaml --threshold 'spike.send.p99<=50ms' --profile go-2m-2s-sync\n" +
			"  rmqbench capacity my.yaml --namesrv 10.0.0.1:9876 --max-rate 50k/s --target 20k/s --average-rate 800/s",
		Args:              oneArgument(i18n.Sprintf("WORKLOAD, for example: rmqbench capacity flashsale.yaml")),
		ValidArgsFunction: s.completeWorkload,
		PreRunE:           func(cmd *cobra.Command, _ []string) error { return s.chooseTarget(cmd.Flags(), &f.run, nil) },
		RunE:              func(cmd *cobra.Command, args []string) error { return s.searchCapacity(args[0], f) },
	}

	flags := cmd.Flags()
	flags.StringArrayVar(&f.thresholds, "threshold", nil,
		"`THRESHOLD`, such as 'spike.send.p99<=20ms'; may be repeated")
	flags.StringVar(&f.run.profile, "profile", profiles.DefaultName, "`NAME|FILE` of the target's profile; see rmqbench list")
	flags.StringVar(&f.run.driver, "driver", runner.AutoDriver,
		"`NAME` of the client, as for run; auto is wire for RocketMQ")
	settingsVar(flags, &f.run.set, "set", "`path=value`, as for run")
	flags.StringVar(&f.run.out, "out", "", "directory of the search (default results/runs/<UTC time>-<workload>-<profile>-capacity)")
	flags.BoolVar(&f.resume, "resume", false, "make the runs that the search in --out still lacks, and compute a new plan")
	flags.BoolVar(&f.run.json, "json", false, "print JSON, one object per line; the last one has the whole result")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.BoolVarP(&f.run.quiet, "quiet", "q", false, "print only errors and the report")
	flags.StringVar(&f.maxRate, "max-rate", "", "highest `RATE` at any moment; required for an external cluster")
	flags.DurationVar(&f.maxTime, "max-time", 5*time.Minute, "time for all loads together; more holds the rate for longer")
	flags.BoolVar(&f.brokerDown, "broker-down", false, "on an external cluster, also measure without the queues of one broker")
	flags.StringVar(&f.tolerance, "tolerance", "5%", "relative precision of the result, as a `SHARE`")
	flags.StringVar(&f.target, "target", "", "peak `RATE` that the cluster must sustain")
	flags.StringVar(&f.average, "average-rate", "",
		"`RATE` over the whole retention time (default: the workload's mean at --target)")
	flags.StringVar(&f.headroom, "headroom", "30%", "`SHARE` of each broker or consumer that the plan leaves free")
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
	if in.Target, err = parsePlanRate("target", f.target); err != nil {
		return in, err
	}
	if in.Average, err = parsePlanRate("average-rate", f.average); err != nil {
		return in, err
	}
	if in.Target > 0 && in.Average > in.Target {
		return in, i18n.Errorf("--average-rate %s is above --target %s, which is the peak: correct one of them", f.average, f.target)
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

// parsePlanRate returns 0 for a flag that was not given.
func parsePlanRate(flag, text string) (float64, error) {
	if text == "" {
		return 0, nil
	}

	rate, err := language.ParseRate(text)
	if err != nil || rate <= 0 || rate > maxPlanRate {
		return 0, flagError(flag, text, err, i18n.Sprintf("a rate above 0 and up to a billion per second, for example 200k/s"))
	}
	return rate, nil
}

func (f *capacityFlags) searchBounds() (maxRate, tolerance float64, err error) {
	if f.maxRate != "" {
		if maxRate, err = language.ParseRate(f.maxRate); err != nil || maxRate <= 0 {
			return 0, 0, flagError("max-rate", f.maxRate, err, i18n.Sprintf("a rate above 0, for example 50k/s"))
		}
	}

	if tolerance, err = language.ParseShare(f.tolerance); err != nil || tolerance < 0.005 || tolerance > 0.5 {
		return 0, 0, flagError("tolerance", f.tolerance, err, i18n.Sprintf("a share from 0.5%% to 50%%"))
	}
	return maxRate, tolerance, nil
}

func (s *state) capacityConfig(workload string, f *capacityFlags) (c capacity.Config, err error) {
	c = capacity.Config{Thresholds: f.thresholds, MaxTime: f.maxTime, BrokerDown: f.brokerDown, Resume: f.resume}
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
		runPrinter: runPrinter{s: s, flags: &runFlags{quiet: f.run.quiet || f.run.json}, silent: true},
		json:       f.run.json,
		isTerminal: isTerminal,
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
	return worseOutcome(cmp.Or(problem, printErr), resultError(c.Verdict(), explainSearch(ctx, c, search.Dir())))
}

// dryRunSearch prints what the search would do.
func (s *state) dryRunSearch(search *capacity.Search, config capacity.Config) error {
	outline := search.Outline()
	limit := i18n.Sprintf("any rate")
	if config.MaxRate > 0 {
		limit = i18n.Plain(locale.Rate(config.MaxRate))
	}

	thresholds := i18n.Sprintf("none")
	if len(outline.Thresholds) > 0 {
		thresholds = i18n.Plain(strings.Join(outline.Thresholds, " · "))
	}

	return s.printf("Cluster: %s\nThresholds: %s\nThe search begins at %s, and may go up to %s.\n"+
		"It overloads the cluster for a few seconds at a time, and holds the highest rate that works for %s.\n"+
		"Its loads take at most %s.\n%sNothing was started.\n",
		describeTarget(search.Job()), thresholds, locale.Rate(outline.FirstRate), limit,
		outline.Hold.Round(time.Second), config.MaxTime,
		i18n.Sprintf("%s%s", unboundedNote(search.Job().Plan), asLines(describeEffects(search.Job(), search.Resources()))))
}

// stepPrinter is the capacity.Listener that prints the progress of a search.
type stepPrinter struct {
	runPrinter
	json, isTerminal bool
}

// RunStarting shows the live view only for a run without steps. Those of the others say more.
func (p *stepPrinter) RunStarting(j *runner.Job) runner.Observer {
	p.brief = !p.isTerminal || j.Plan.Search != nil
	return p.runPrinter.RunStarting(j)
}

func (p *stepPrinter) StepEnded(step results.SearchStep) {
	if !p.json {
		p.view.Note(i18n.Sprintf("  %s", step.Message()))
		return
	}

	_ = p.s.printJSON(struct { // a closed output is reported with the result
		Event string             `json:"event"`
		Step  results.SearchStep `json:"step"`
	}{"step", step})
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
func explainSearch(ctx context.Context, c *results.Capacity, dir string) error {
	result := &c.Result
	switch {
	case !c.Violation.IsZero():
		return i18n.Errorf("threshold failed: %s", c.Violation)
	case !c.Abort.IsZero():
		return i18n.Errorf("threshold failed: %s", c.Abort)
	case c.Finished.IsZero() && ctx.Err() != nil:
		return i18n.Errorf("%w; to continue, repeat the command with --resume --out %s", context.Cause(ctx), dir)
	case c.Finished.IsZero():
		return nil // the error of the search says why
	case result.Rate == 0 && result.Miss != nil:
		return i18n.Errorf("no rate was sustained: at %s, %s", locale.Rate(result.Miss.Rate), result.Miss.Message())
	case c.IsBelowTarget():
		return i18n.Errorf("not enough: the limit is %s, and the target is %s", locale.Rate(result.Rate), locale.Rate(c.Inputs.Target))
	case result.Rate < c.Inputs.Target:
		return i18n.Errorf("not proven: the search reached only %s, and the target is %s",
			locale.Rate(result.Rate), locale.Rate(c.Inputs.Target))
	case !result.Doubt.IsZero():
		return i18n.Errorf("not proven: %s", result.Doubt)
	}
	return nil
}
