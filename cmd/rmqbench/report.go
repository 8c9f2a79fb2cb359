package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/report"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

type reportFlags struct {
	asJSON, asMarkdown, wallClock bool
	percentiles                   percentiles
	reanalyse                     bool
	thresholds                    []string
}

func newReport(s *state) *cobra.Command {
	var f reportFlags
	cmd := &cobra.Command{
		Use:   "report [RUN…]",
		Short: "Print the report of a run, and regenerate its HTML page and plots",
		Long: "Print the report of a run, and regenerate the HTML page and plots in its directory.\n\n" +
			"RUN is the directory of a run or a series, its name below results/runs, or an archive from\n" +
			"`rmqbench export`. The report of an archive is only printed. The report of a killed run covers\n" +
			"what was written until then.\n\n" +
			"Without RUN, it is the latest run in results/runs, or up to two levels below the current directory.",
		Example: "  rmqbench report\n  rmqbench report results/runs/20250102T030405Z-flashsale-go-single\n" +
			"  rmqbench report --reanalyse --threshold 'outage.max <= 10s'",
		ValidArgsFunction: completeRuns,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(f.thresholds) > 0 && !f.reanalyse {
				return usagef("--threshold needs --reanalyse")
			}
			if len(args) == 0 {
				args = []string{latestRun()}
				if args[0] == "" {
					return usagef(
						"there is no run in %s or the current directory: name the directory of one, or make one with `rmqbench run smoke.yaml`",
						results.DefaultRoot)
				}
			}

			var problems error
			for _, arg := range expandRuns(args) { // a damaged or unwritable run does not stop the others
				err := s.reportRun(arg, &f)
				if isBrokenPipe(err) {
					return err
				}
				problems = errors.Join(problems, err)
			}

			if problems != nil {
				return &exitError{exitCode(problems), problems}
			}
			return nil
		},
	}

	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print run.json, on one line")
	cmd.Flags().BoolVar(&f.asMarkdown, "markdown", false, "print Markdown")
	cmd.Flags().BoolVar(&f.wallClock, "wall-clock", false,
		"show the time of day on the plots, in the local time zone (set TZ for another)")
	cmd.Flags().BoolVar(&f.reanalyse, "reanalyse", false,
		"compute the outages, the verdict and the findings again from the run's history, and exit as the run would")
	cmd.Flags().StringArrayVar(&f.thresholds, "threshold", nil,
		"with --reanalyse, judge the run by this `threshold` too, and change no file; can be repeated")
	f.percentiles.register(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("json", "markdown")
	return cmd
}

func (s *state) reportRun(arg string, f *reportFlags) error {
	rec, err := openRun(arg)
	if err != nil {
		return usageError(err)
	}

	for _, problem := range rec.Problems { // a recovered run is diagnosed when it is read
		s.bugs.Record(problem.Err())
	}

	if f.reanalyse {
		if err := runner.Reanalyse(rec, f.thresholds...); err != nil {
			return usageError(err)
		}
	}

	// An archive is read-only and contains its report. A run that has not finished may still be writing its run.json.
	mayWrite := rec.Archive == "" && len(f.thresholds) == 0
	var unsaved, undrawn error
	if f.reanalyse && mayWrite && !rec.Recovered {
		unsaved = rec.Save()
	}

	rec.AddPercentiles(f.percentiles...)
	var footer []string
	var zone *time.Location
	if f.wallClock {
		zone = time.Local
	}
	if mayWrite {
		// The text is printed even if this fails.
		s.bugs.Catch(func() { _, undrawn = report.Save(rec, s.language(), zone) })
		footer = s.pageLine(rec)
	}

	switch {
	case f.asJSON:
		err = s.printJSON(&rec.Run)
	case f.asMarkdown:
		err = s.printf("%s", report.Markdown(rec, s.language()))
	default:
		err = s.printf("%s\n", strings.Join(append([]string{report.Text(rec, s.screen())}, footer...), "\n"))
	}

	if err = errors.Join(err, unsaved, undrawn); err != nil {
		return failureError(err)
	}
	if f.reanalyse {
		return verdictError(&rec.Run)
	}
	return nil
}

// saveReport writes the page and plots of a run that has just ended. They can be made again from the run, so a
// failure is only a warning, and the exit code stays that of the verdict.
func (s *state) saveReport(rec *results.Record) {
	if _, err := report.Save(rec, s.language(), nil); err != nil {
		s.logf("rmqbench: the HTML report was not written: %v; `rmqbench report %s` tries again\n", err, rec.Dir)
	}
}

// pageLine returns the line with the path of a run's HTML page, if that exists.
func (s *state) pageLine(rec *results.Record) []string {
	if page := filepath.Join(rec.Dir, results.ReportFile); isFile(page) && rec.Archive == "" {
		return []string{s.sprintf("Report: %s", page)}
	}
	return nil
}

func (s *state) summarizeRun(rec *results.Record) {
	footer := append([]string{s.sprintf("Details: rmqbench report %s", rec.Dir)}, s.pageLine(rec)...)
	s.summary = report.Summary(rec, s.summaryScreen(), footer...)
}

// latestRun returns the directory of the run that was saved last, or "". Runs that were made with --out are usually
// near the current directory.
func latestRun() (latest string) {
	dirs, _ := results.Find(results.DefaultRoot)
	for _, pattern := range []string{".", "*", "*/*"} {
		near, _ := filepath.Glob(pattern) // only fails on a bad pattern
		dirs = append(dirs, near...)
	}

	var newest time.Time
	for _, dir := range dirs {
		info, err := os.Stat(filepath.Join(dir, results.RunFile))
		if err == nil && info.ModTime().After(newest) && isFile(filepath.Join(dir, results.TimelineFile)) {
			latest = dir
			newest = info.ModTime()
		}
	}

	return latest
}
