package main

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/profiles"
	"rmqbench/report/compare"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

type compareFlags struct {
	runFlags
	vary              []string
	aa, force         bool
	minEffect, metric string
	coolDown          time.Duration
	markdown, csv     bool
}

// compareRepeat is the default number of runs per variant: one more than is needed to show any difference.
const compareRepeat = 5

func newCompare(s *state) *cobra.Command {
	f := &compareFlags{}
	cmd := &cobra.Command{
		Use:   "compare WORKLOAD… | RUN…",
		Short: "Compare targets, settings or finished runs: what differs, and is it real?",
		Long: "Compare targets, settings or finished runs: what differs, and is it real?\n\n" +
			"With a WORKLOAD, rmqbench runs it against every target of --profiles, with every driver and every\n" +
			"combination of --vary. The sides take turns, A B B A …, each time on a fresh target, and after the\n" +
			"machine has become quiet. Several WORKLOADs are compared one by one, but a target that has started\n" +
			"serves all of them in a row, if they ask for the same settings of brokers.\n\n" +
			"With RUNs, the folders of runs or of series, nothing is run. Runs of the same target, driver and\n" +
			"settings are one side. All other sides are compared with the first.\n\n" +
			"Each figure gets its medians, their ratio with an interval, and a result: better, worse, or no\n" +
			"difference shown. Two or more settings make a matrix. --aa compares a target with itself, which\n" +
			"tells how small a difference this machine can show.",
		Example: "  rmqbench compare flashsale.yaml --profiles go-single,java-single --repeat 5\n" +
			"  rmqbench compare flashsale.yaml --vary flushDiskType=ASYNC_FLUSH,SYNC_FLUSH --vary producers.shop.size=1KiB,4KiB\n" +
			"  rmqbench compare flashsale backlog rewind --profiles go-2m-2s-async,java-2m-2s-async\n" +
			"  rmqbench compare flashsale.yaml --aa\n" +
			"  rmqbench compare results/runs/…-flashsale-go-single results/runs/…-flashsale-java-single\n" +
			"  rmqbench compare monday/ tuesday/ --metric rush.send.p99 --markdown",
		Args:              someArguments("a WORKLOAD to run, or two RUNs at least, the folders of runs"),
		ValidArgsFunction: completeCompared,
		RunE:              func(cmd *cobra.Command, args []string) error { return s.compare(cmd, args, f) },
	}
	f.register(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("markdown", "csv")
	completeTarget(cmd)
	return cmd
}

func (f *compareFlags) register(flags *pflag.FlagSet) {
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "profiles" {
			name = "profile"
		}
		return pflag.NormalizedName(name)
	})
	commaVar(flags, &f.profile, "profile", profiles.DefaultName, "`NAME|FILE,…` of the targets (--profiles is the same)")
	commaVar(flags, &f.driver, "driver", runner.DefaultDriver, "`NAME` of the driver: client-go, wire, or both with a comma")
	flags.StringArrayVar(&f.set, "set", nil, "`path=value` for all sides; may be repeated")
	flags.StringArrayVar(&f.vary, "vary", nil, "`KEY=VALUE,VALUE…`: a side for each value of a broker's setting, or of what --set takes; may be repeated")
	flags.IntVar(&f.repeat, "repeat", compareRepeat, "run each side `N` times")
	flags.StringVar(&f.out, "out", "", "folder of the series (default below results/runs); of finished runs: `PATH` of the page (default "+compareFile+")")
	flags.StringVar(&f.data, "data", "", "`DIR` for the brokers' data: each run makes a new folder in it, and removes it afterwards (default TMPDIR)")
	flags.BoolVar(&f.resume, "resume", false, "keep the complete runs in --out, and make the missing ones")
	flags.BoolVar(&f.dryRun, "dry-run", false, "check everything and print what would be run; start nothing")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only errors and, at the end, one line with the answer, or what --markdown and --csv ask for")
	flags.DurationVar(&f.coolDown, "cool-down", defaultCoolDown, "longest time to wait before a run until the machine is quiet again; 0s: do not wait")
	flags.BoolVar(&f.aa, "aa", false, "compare one target with itself: the noise floor of this machine")
	flags.StringVar(&f.minEffect, "min-effect", "5%", "smallest `CHANGE` that counts as a difference")
	flags.StringVar(&f.metric, "metric", "", "`NAME` of the figure that decides, for example rush.send.p99 (default: chosen by the workload)")
	flags.BoolVar(&f.force, "force", false, "compare runs of different workloads, seeds or machines all the same, with a warning")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.BoolVar(&f.csv, "csv", false, "print every figure as CSV")
}

// completeCompared completes finished runs, and for the first argument also workloads.
func completeCompared(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
	runs, _ := completeRuns(cmd, args, toComplete)
	if len(args) > 0 {
		return runs, cobra.ShellCompDirectiveDefault
	}
	var offered []cobra.Completion
	for _, c := range completions(libraryWorkloads()) {
		if strings.HasPrefix(c, toComplete) {
			offered = append(offered, c)
		}
	}
	return append(offered, runs...), cobra.ShellCompDirectiveDefault
}

// newRunFlags do not apply to a comparison of finished runs.
var newRunFlags = []string{"profile", "driver", "set", "vary", "repeat", "data", "resume", "dry-run", "cool-down"}

func (s *state) compare(cmd *cobra.Command, args []string, f *compareFlags) error {
	opt, err := f.options()
	if err != nil {
		return usageError(err)
	}
	opt.Lang = s.language()
	isRun := resolveRunDir(args[0]) != "" || strings.HasSuffix(args[0], results.ArchiveSuffix)
	if !isRun && (len(args) == 1 || isWorkload(args[0])) {
		return s.compareWorkloads(args, f, opt)
	}
	for _, name := range newRunFlags {
		if cmd.Flags().Changed(name) {
			return usageError(fmt.Errorf("--%s is for new runs, and %s is a finished one: leave the flag out, or name one WORKLOAD instead", name, args[0]))
		}
	}
	return s.compareRuns(args, f, opt)
}

func (f *compareFlags) options() (compare.Options, error) {
	effect, err := parseEffect(f.minEffect)
	return compare.Options{Metric: f.metric, Force: f.force, NoiseFloor: f.aa, MinEffect: effect}, err
}

// isWorkload reports whether a workload of that name exists, valid or not.
func isWorkload(name string) bool {
	_, err := workloads.Load(name, workloads.Options{})
	return !errors.As(err, new(*workloads.NotFoundError))
}

// compareWorkloads runs the variants and compares them, separately for each workload. Runs that are invalid or
// miss a threshold are part of the comparison and do not end it.
func (s *state) compareWorkloads(names []string, f *compareFlags, opt compare.Options) error {
	if f.aa { // one series of twice the length, split in the order A B B A
		f.repeat *= 2
	}
	root := f.out
	if root == "" && len(names) > 1 && !f.resume {
		root = filepath.Join(results.DefaultRoot, results.ID(time.Now(), fmt.Sprintf("%d-workloads", len(names)), "turns"))
	}
	var all []*interleavedSeries
	for _, name := range names {
		own := *f
		if len(names) > 1 && root != "" {
			own.out = filepath.Join(root, strings.TrimSuffix(filepath.Base(name), ".yaml"))
		}
		if slices.ContainsFunc(all, func(t *interleavedSeries) bool { return t.out == own.out }) {
			return usageError(fmt.Errorf("two workloads would be kept in one folder, %s: name each of them once, and give the files different names", own.out))
		}
		t, err := s.prepareComparison(name, &own, opt)
		if err != nil {
			return err
		}
		all = append(all, t)
	}
	groupBySettings(all)
	if f.dryRun {
		for _, t := range all {
			if err := t.dryRun(); err != nil {
				return err
			}
		}
		return nil
	}
	if err := s.runRounds(all); endsSeries(err) {
		return err
	}
	var worst error
	for _, t := range all {
		worst = worseOutcome(worst, t.checkValidRuns())
	}
	return worst
}

// groupBySettings moves workloads with equal broker settings next to each other, so that they can share
// a start of the target. It keeps the order otherwise.
func groupBySettings(all []*interleavedSeries) {
	given := slices.Clone(all)
	rank := func(t *interleavedSeries) int {
		return slices.IndexFunc(given, func(o *interleavedSeries) bool { return maps.Equal(o.jobs[0].Plan.Broker, t.jobs[0].Plan.Broker) })
	}
	slices.SortStableFunc(all, func(a, b *interleavedSeries) int { return rank(a) - rank(b) })
}

// prepareComparison checks the input for one workload.
func (s *state) prepareComparison(workload string, f *compareFlags, opt compare.Options) (*interleavedSeries, error) {
	t, err := s.newInterleavedSeries(workload, &f.runFlags, f.vary)
	if err != nil {
		return nil, explainNotFound(workload, err)
	}
	switch {
	case f.aa && len(t.jobs) > 1:
		return nil, usageError(errors.New("--aa compares one target with itself: name one target, and vary nothing"))
	case !f.aa && len(t.jobs) < 2:
		return nil, usageError(errors.New("there is nothing to compare: name two targets with --profiles A,B, settings with --vary KEY=VALUE,VALUE, or --aa"))
	}
	if err := t.checkMetric(f.metric); err != nil {
		return nil, usageError(err)
	}
	if err := t.checkComparable(); err != nil && !f.force {
		return nil, usageError(withForceHint(err))
	}
	t.opt, t.coolDown = opt, f.coolDown
	t.render = func(c *compare.Comparison) string { return s.renderComparison(c, f) }
	return t, nil
}

func withForceHint(err error) error { return fmt.Errorf("%w --force compares them all the same", err) }

// explainNotFound rewords the error for an unknown workload, which may have been meant as a run.
func explainNotFound(name string, err error) error {
	if !errors.As(err, new(*workloads.NotFoundError)) {
		return err
	}
	return usageError(fmt.Errorf("%s is neither a run nor a workload: name one WORKLOAD of those that `rmqbench list` has, or the folders of two runs at least", name))
}

// compareRuns compares finished runs.
func (s *state) compareRuns(args []string, f *compareFlags, opt compare.Options) error {
	recs, skipped, err := openRuns(args)
	if err != nil {
		return usageError(err)
	}
	opt.Notes = supersededNotes(skipped)
	out := f.out
	if out == "" {
		out = compareFile
	}
	if err := checkPage(out); err != nil {
		return usageError(err)
	}
	opt.Dir = filepath.Dir(out)
	c, err := compare.New(recs, opt)
	switch {
	case errors.Is(err, compare.ErrNotComparable) && !f.aa:
		return usageError(withForceHint(err))
	case err != nil:
		return usageError(err)
	case len(c.Differences()) == 0:
		return usageError(errors.New("these runs have no figure in common: one side measured nothing, or has other phases; `rmqbench report RUN` shows what a run has"))
	}
	if err := savePage(out, c); err != nil {
		return usageError(fmt.Errorf("%w with --out", err))
	}
	if err := s.printf("%s", s.renderComparison(c, f)); err != nil {
		return err
	}
	if !f.quiet {
		s.logf("Comparison: %s\n", out)
	}
	return noValidRunError(c.InvalidVariants())
}

// noValidRunError returns the error for variants without a valid run, or nil if there are none.
func noValidRunError(variants []string) error {
	if len(variants) == 0 {
		return nil
	}
	return &exitError{exitInvalid, fmt.Errorf("no run of %s is valid as a measurement; the page says why", strings.Join(variants, " and of "))}
}

// renderComparison formats a comparison as the flags select.
func (s *state) renderComparison(c *compare.Comparison, f *compareFlags) string {
	switch {
	case f.markdown:
		return c.Markdown()
	case f.csv:
		return c.CSV()
	case f.quiet:
		return c.Conclusion() + "\n"
	}
	screen, _ := s.terminalOptions(s.stdout)
	return c.Text(screen) + "\n"
}

const compareFile = "compare.html"

// supersededNotes returns the note on incomplete runs that --resume has replaced, if there are any.
func supersededNotes(skipped int) []string {
	if skipped == 0 {
		return nil
	}
	return []string{fmt.Sprintf("Runs left out because they were broken off and made again: %d.", skipped)}
}
