package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/report"
	"rmqbench/report/compare"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

type compareFlags struct {
	runFlags
	vary              setting.List
	aa, force         bool
	minEffect, metric string
	coolDown          time.Duration
	markdown, csv     bool
	percentiles       percentiles
}

// compareRepeat is the default number of runs per variant: one more than is needed to show any difference.
const compareRepeat = 5

func newCompare(s *state) *cobra.Command {
	f := &compareFlags{}
	cmd := &cobra.Command{
		Use:   "compare WORKLOAD… | RUN…",
		Short: "Compare clusters, settings or finished runs, and test whether differences are significant",
		Long: "Compare clusters, settings or finished runs, and test whether differences are significant.\n\n" +
			"With a WORKLOAD, rmqbench runs one variant for each combination of --profiles, --driver and --vary.\n" +
			"The variants are interleaved, A B B A …, each run on a fresh cluster and after the machine has become\n" +
			"idle. Several WORKLOADs are compared separately, but share a start of the cluster if they need the\n" +
			"same broker settings.\n\n" +
			"With RUNs, the directories of runs or series, nothing is run. Runs with the same cluster, driver and\n" +
			"settings form a variant. All other variants are compared with the first.\n\n" +
			"For each metric the report gives the medians, their ratio with a confidence interval, and a result:\n" +
			"better, worse, or no difference shown. Two or more varied settings give a matrix. --aa compares a\n" +
			"cluster with itself, to find the smallest difference that this machine can detect.\n\n" +
			"The exit code is that of the worst run.",
		Example: "  rmqbench compare flashsale.yaml --profiles go-single,java-single --repeat 5\n" +
			"  rmqbench compare flashsale.yaml --vary flushDiskType=ASYNC_FLUSH,SYNC_FLUSH --vary producers.shop.size=1KiB,4KiB\n" +
			"  rmqbench compare flashsale backlog rewind --profiles go-2m-2s-async,java-2m-2s-async\n" +
			"  rmqbench compare flashsale.yaml --aa\n" +
			"  rmqbench compare results/runs/…-flashsale-go-single results/runs/…-flashsale-java-single\n" +
			"  rmqbench compare monday/ tuesday/ --metric rush.send.p99 --markdown",
		Args: cobra.MatchAll(rejectUIAddress,
			someArguments(i18n.Sprintf("a WORKLOAD to run, or the directories of at least two RUNs"))),
		ValidArgsFunction: s.completeCompared,
		RunE:              func(cmd *cobra.Command, args []string) error { return s.compareArguments(cmd, args, f) },
	}

	f.register(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("markdown", "csv", "json")
	s.registerRunFlags(cmd, &f.runFlags)
	return cmd
}

func (f *compareFlags) register(flags *pflag.FlagSet) {
	flags.SetNormalizeFunc(acceptPluralProfiles)
	commaVar(flags, &f.profile, "profile", profiles.DefaultName, "`NAME|FILE,…` of the clusters (--profiles is the same)")
	commaVar(flags, &f.driver, "driver", runner.AutoDriver, driverHelp+"; several with commas")
	settingsVar(flags, &f.set, "set", "`path=value` for all variants; may be repeated")
	flags.IntVar(&f.repeat, "repeat", compareRepeat, "run each variant `N` times")
	flags.StringVar(&f.out, "out", "",
		"directory of the series (default below results/runs); for finished runs, the `PATH` of the page (default "+compareFile+")")
	flags.BoolVar(&f.resume, "resume", false, "keep the complete runs in --out, and make the missing ones")
	flags.BoolVarP(&f.quiet, "quiet", "q", false,
		"print only errors and a one-line conclusion, or the output of --markdown, --csv or --json")
	flags.BoolVar(&f.json, "json", false, "print JSON")
	f.registerObserverFlags(flags)

	settingsVar(flags, &f.vary, "vary",
		"`KEY=VALUE,VALUE`: a variant for each value of a broker setting or of a --set path; may be repeated")
	flags.DurationVar(&f.coolDown, "cool-down", defaultCoolDown,
		"longest wait before a run for the machine to become idle; 0s: do not wait")
	flags.BoolVar(&f.aa, "aa", false, "compare one cluster with itself, to measure the noise floor of this machine")
	flags.StringVar(&f.minEffect, "min-effect", "5%", "smallest `CHANGE` that counts as a difference")
	flags.StringVar(&f.metric, "metric", "",
		"`NAME` of the primary metric, for example rush.send.p99 (default: chosen by the workload)")
	f.percentiles.register(flags)
	flags.BoolVar(&f.force, "force", false, "compare runs of different workloads, seeds or machines anyway, with a warning")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.BoolVar(&f.csv, "csv", false, "print every metric as CSV")
}

// comparisonFlags are the flags that only a comparison uses.
var comparisonFlags = []string{"vary", "aa", "cool-down", "min-effect", "metric", "percentiles", "force", "markdown", "csv"}

// acceptPluralProfiles makes --profiles another name of --profile.
func acceptPluralProfiles(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if name == "profiles" {
		return "profile"
	}
	return pflag.NormalizedName(name)
}

// asksForComparison reports whether a flag that `run` does not know shows that the user wants `compare`.
func (s *state) asksForComparison(flag string) bool {
	isList := func(arg string) bool { return strings.Contains(arg, ",") }
	return slices.Contains(comparisonFlags, flag) || (flag == "profiles" && slices.ContainsFunc(s.args, isList))
}

// referToCompare returns the error for a `run` with several variants. It shows the same command line with `compare`, or an
// example if the line has a flag that `compare` lacks or a value that may be a secret.
func (s *state) referToCompare() error {
	compareCmd, _, _ := newRoot(&state{}).Find([]string{"compare"}) // it exists
	isUnfit := func(arg string) bool {
		flag, isFlag := strings.CutPrefix(arg, "--")
		if !isFlag {
			return mayHoldSecret(arg)
		}
		name, value, _ := strings.Cut(flag, "=")
		return compareCmd.Flag(name) == nil || mayHoldSecret(value)
	}

	words := []string{"rmqbench", "compare", "WORKLOAD", "--profiles", "A,B"}
	if !slices.ContainsFunc(s.args, isUnfit) {
		words = words[:1]
		for _, arg := range s.args {
			words = append(words, tty.ShellQuote(arg))
		}
		words[slices.Index(words, "run")] = "compare"
	}

	return usagef("run takes one cluster and one driver, and compares nothing; for a comparison, use:\n  %s",
		strings.Join(words, " "))
}

// mayHoldSecret reports whether an argument has the form KEY=VALUE,… and a value that must not be shown.
func mayHoldSecret(arg string) bool {
	given := setting.Parse("", arg)
	isConcealed := func(value string) bool { return value != "" && secret.ConcealValue(given.Path, value) != value }
	return slices.ContainsFunc(strings.Split(given.Value, ","), isConcealed)
}

// completeCompared completes finished runs, and for the first argument also workloads.
func (s *state) completeCompared(
	cmd *cobra.Command, args []string, toComplete string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	runs, _ := completeRuns(cmd, args, toComplete)
	if len(args) > 0 {
		return runs, cobra.ShellCompDirectiveDefault
	}
	return append(s.matchingCompletions(libraryWorkloads(), toComplete), runs...), cobra.ShellCompDirectiveDefault
}

// newRunFlags do not apply to a comparison of finished runs.
var newRunFlags = []string{
	"profile", "namesrv", "endpoint", "driver", "set", "vary", "repeat", "data", "resume", "dry-run", "cool-down", "on",
	"generators", "allow-pod-faults", "pprof", "ui",
}

func (s *state) compareOptions(f *compareFlags) (compare.Options, error) {
	effect, err := parseEffect(f.minEffect)
	if err != nil {
		return compare.Options{}, usageError(err)
	}

	return compare.Options{
		Metric:      f.metric,
		Percentiles: f.percentiles,
		Force:       f.force,
		NoiseFloor:  f.aa,
		MinEffect:   effect,
		Lang:        s.language(),
	}, nil
}

func (s *state) compareArguments(cmd *cobra.Command, args []string, f *compareFlags) error {
	opt, err := s.compareOptions(f)
	if err != nil {
		return err
	}

	isRun := resolveRunDir(args[0]) != "" || strings.HasSuffix(args[0], results.ArchiveSuffix)
	if !isRun && (len(args) == 1 || isWorkload(args[0])) {
		if err := s.chooseTarget(cmd.Flags(), &f.runFlags, f.vary); err != nil {
			return err
		}
		return s.compareWorkloads(args, f, opt)
	}

	for _, name := range newRunFlags {
		if cmd.Flags().Changed(name) {
			return usagef("--%s is for new runs, but %s is a finished one: omit the flag, or name a WORKLOAD instead", name, args[0])
		}
	}

	return s.compareRuns(args, f, opt)
}

// isWorkload reports whether a workload of that name exists, valid or not.
func isWorkload(name string) bool {
	_, err := language.Load(name, language.Options{})
	return !errors.As(err, new(*language.NotFoundError))
}

// compareWorkloads runs the variants and compares them, separately for each workload. Runs that are invalid or
// miss a threshold are part of the comparison and do not end it.
func (s *state) compareWorkloads(names []string, f *compareFlags, opt compare.Options) error {
	if f.aa { // one series of twice the length, split in the order A B B A
		f.repeat *= 2
	}

	all, err := s.prepareComparisons(names, f, opt)
	if err != nil {
		return err
	}

	groupBySettings(all)
	if err := s.printManifests(&f.runFlags); err != nil {
		return err
	}

	if f.dryRun {
		for _, t := range all {
			if err := t.dryRun(); err != nil {
				return err
			}
		}
		return nil
	}

	if err := f.page.start(s, f.out); err != nil {
		return err
	}
	defer f.page.close()

	for _, t := range all { // each workload has a copy of the flags
		t.flags.page = f.page
	}

	return s.runRounds(all)
}

// prepareComparisons checks the input for all workloads. Of several, each gets a directory of its own.
func (s *state) prepareComparisons(names []string, f *compareFlags, opt compare.Options) ([]*interleavedSeries, error) {
	root := f.out
	if root == "" && len(names) > 1 && !f.resume {
		root = filepath.Join(results.DefaultRoot, results.ID(time.Now(), fmt.Sprintf("%d-workloads", len(names)), "turns"))
	}

	var all []*interleavedSeries
	for _, name := range names {
		own := f
		if len(names) > 1 && root != "" {
			own = new(*f)
			own.out = filepath.Join(root, strings.TrimSuffix(filepath.Base(name), ".yaml"))
		}
		if slices.ContainsFunc(all, func(t *interleavedSeries) bool { return t.out == own.out }) {
			return nil, usagef(
				"two workloads would be saved in one directory, %s: name each of them once, and give the files different names", own.out)
		}

		t, err := s.prepareComparison(name, own, opt)
		if err != nil {
			return nil, err
		}

		all = append(all, t)
	}

	return all, nil
}

// groupBySettings moves workloads with equal broker settings next to each other, so that they can share
// a start of the target. It keeps the order otherwise.
func groupBySettings(all []*interleavedSeries) {
	given := slices.Clone(all)
	rank := func(t *interleavedSeries) int {
		return slices.IndexFunc(given, func(o *interleavedSeries) bool {
			return maps.Equal(o.jobs[0].Plan.Broker, t.jobs[0].Plan.Broker)
		})
	}
	slices.SortStableFunc(all, func(a, b *interleavedSeries) int { return rank(a) - rank(b) })
}

// prepareComparison checks the input for one workload.
func (s *state) prepareComparison(workload string, f *compareFlags, opt compare.Options) (*interleavedSeries, error) {
	t, err := s.newInterleavedSeries(workload, f)
	switch {
	case err != nil:
		return nil, explainNotFound(workload, err)
	case f.aa && len(t.jobs) > 1:
		return nil, usagef("--aa compares one cluster with itself: name one cluster, and vary nothing")
	case !f.aa && len(t.jobs) < 2:
		return nil, usagef(
			"there is nothing to compare: name two clusters with --profiles A,B, settings with --vary KEY=VALUE,VALUE, or --aa")
	}

	if err := t.checkMetric(f.metric); err != nil {
		return nil, usageError(err)
	}
	if err := t.checkComparable(); err != nil && !f.force {
		return nil, usageError(withForceHint(err))
	}

	t.opt = opt
	return t, nil
}

func withForceHint(err error) error { return i18n.Errorf("%w --force compares them anyway", err) }

// explainNotFound rewords the error for an unknown workload, which may have been meant as a run.
func explainNotFound(name string, err error) error {
	if !errors.As(err, new(*language.NotFoundError)) {
		return err
	}
	return usagef(
		"%s is neither a run nor a workload: name a WORKLOAD (see `rmqbench list`), or the directories of at least two runs", name)
}

func (s *state) compareRuns(args []string, f *compareFlags, opt compare.Options) error {
	recs, skipped, err := openRuns(args)
	if err != nil {
		return usageError(err)
	}

	opt.Notes = supersededNotes(skipped)
	out := cmp.Or(f.out, compareFile)
	opt.Dir = filepath.Dir(out)

	comparison, err := compare.New(recs, opt)
	switch {
	case errors.Is(err, compare.ErrNotComparable) && !f.aa:
		return usageError(withForceHint(err))
	case err != nil:
		return usageError(err)
	case len(comparison.Differences()) == 0:
		err := usagef(
			"these runs have no metric in common: one variant measured nothing, or has different phases; see `rmqbench report RUN`")
		return worseOutcome(err, worstRunError(recs))
	}

	if err := replaceGenerated(out, comparison.HTML); err != nil {
		return usagef("%w with --out", err)
	}
	return worseOutcome(s.printComparison(comparison, f, comparison.Result(), out), worstRunError(recs))
}

// worstRunError returns the exit code and the closing message of the worst run.
func worstRunError(recs []*results.Record) error {
	run := &report.WorstRun(recs).Run
	return resultError(run.Result(), i18n.Errorf("%s: %w", locale.Clean(run.ID), explainResult(run)))
}

// printComparison prints a comparison as the flags select. result is the verdict on its runs.
func (s *state) printComparison(c *compare.Comparison, f *compareFlags, result results.Result, page string) (err error) {
	switch {
	case f.json:
		err = s.printJSON(c.Data(result))
	case f.markdown:
		err = s.printf("%s", c.Markdown())
	case f.csv:
		err = s.printf("%s", c.CSV())
	case f.quiet:
		err = s.printf("%s\n", c.Line())
	default:
		if result == results.ResultPass { // the first word then says which variant is better
			result = ""
		}
		text := c.Summary(s.summaryScreen(), result, s.sprintf("Comparison: %s", page))
		s.summary = strings.TrimPrefix(s.summary+"\n"+text, "\n") // each workload has one
		return nil
	}

	if !f.quiet {
		s.logf("Comparison: %s\n", page)
	}
	return err
}

const compareFile = "compare.html"

// supersededNotes returns the note on incomplete runs that --resume has replaced, if there are any.
func supersededNotes(skipped int) []i18n.Message {
	if skipped == 0 {
		return nil
	}
	return []i18n.Message{i18n.Coded("compare.superseded", "Runs that were aborted and repeated, and so are excluded: %d.", skipped)}
}
