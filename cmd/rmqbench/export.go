package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/results"
	"rmqbench/results/export"
)

type exportFlags struct {
	format, out    string
	timeline, pool bool
}

// exporters maps a text format to its writers for summaries and for timelines.
var exporters = map[string][2]func(io.Writer, []*results.Record) error{
	"csv":         {export.CSV, export.TimelineCSV},
	"openmetrics": {export.OpenMetrics, export.TimelineOpenMetrics},
}

const archiveFormat = "archive"

func newExport(s *state) *cobra.Command {
	f := &exportFlags{}
	cmd := &cobra.Command{
		Use:   "export RUN…",
		Short: "Write the figures of runs for other programs: CSV, OpenMetrics, or all of a run in one file",
		Long: "Write the figures of runs for other programs.\n\n" +
			"csv          one row for each run, phase, group, operation and metric: for spreadsheets and pandas\n" +
			"openmetrics  figures and histograms as Prometheus and others read them\n" +
			"archive      the whole folder of one run as a .tar.zst, which every command accepts as a RUN\n\n" +
			"--timeline writes each interval of the runs instead of their sums. Prometheus imports such a file of\n" +
			"OpenMetrics with `promtool tsdb create-blocks-from openmetrics FILE DIR`; names are those of a live run.\n" +
			"--pool joins runs of the same workload: percentiles are those of all their messages together.\n\n" +
			"RUN is the folder of a run or of a series, its name below results/runs, or an archive.",
		Example: "  rmqbench export results/runs/20250102T030405Z-flashsale-go-single > run.csv\n" +
			"  rmqbench export results/runs/* --timeline --out timeline.csv\n" +
			"  rmqbench export series/1 series/2 series/3 --pool --format openmetrics --out series.txt\n" +
			"  rmqbench export results/runs/20250102T030405Z-flashsale-go-single --format archive",
		Args:              someArguments("at least one RUN, the folder of a run"),
		ValidArgsFunction: completeRuns,
		RunE:              func(_ *cobra.Command, args []string) error { return s.export(args, f) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.format, "format", "csv", "`FORMAT`: csv, openmetrics or archive")
	flags.StringVar(&f.out, "out", "", "`FILE` to write, which must not be there yet (default standard output; for an archive the name of the run and .tar.zst)")
	flags.BoolVar(&f.timeline, "timeline", false, "every interval of the runs, not their sums")
	flags.BoolVar(&f.pool, "pool", false, "one sample of all runs, which must be of one workload on one target")
	formats := append(slices.Sorted(maps.Keys(exporters)), archiveFormat)
	if err := cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag is registered twice, which is a bug
	}
	return cmd
}

// check rejects invalid values, and flags that exclude each other.
func (f *exportFlags) check(runs int) error {
	_, text := exporters[f.format]
	switch {
	case !text && f.format != archiveFormat:
		return fmt.Errorf("--format %s: want csv, openmetrics or archive", f.format)
	case f.format == archiveFormat && (f.timeline || f.pool):
		return errors.New("an archive has all of a run: leave --timeline and --pool out")
	case f.format == archiveFormat && runs > 1:
		return errors.New("an archive is of one run: give one RUN at a time")
	case f.timeline && f.pool:
		return errors.New("runs have no common timeline: give --timeline or --pool")
	}
	return nil
}

func (s *state) export(args []string, f *exportFlags) error {
	args = expandRuns(args)
	if err := f.check(len(args)); err != nil {
		return usageError(err)
	}
	var recs []*results.Record
	for _, arg := range args {
		rec, err := openRun(arg)
		if err != nil {
			return usageError(err)
		}
		if f.format != archiveFormat && len(rec.Metrics()) == 0 && len(rec.Points) == 0 {
			return usageError(fmt.Errorf("%s has no figures: nothing was measured before it ended; leave it out", rec.Source()))
		}
		recs = append(recs, rec)
	}
	if f.format == archiveFormat {
		return s.exportArchive(recs[0], f.out)
	}
	given := recs
	if f.pool {
		all, err := results.Pool(recs)
		if err != nil {
			return usageError(fmt.Errorf("%w; leave --pool out, or name others", err))
		}
		recs = []*results.Record{all}
	}
	write := exporters[f.format][0]
	if f.timeline {
		write = exporters[f.format][1]
	}
	err := s.writeNewFile(f.out, func(w io.Writer) error { return write(terminal.NewWriter(w), recs) })
	for _, r := range given {
		for _, problem := range r.Problems {
			s.logf("%s: %s\n", r.Source(), problem)
		}
	}
	return err
}

func (s *state) exportArchive(rec *results.Record, out string) error {
	if rec.Archive != "" {
		return usageError(fmt.Errorf("%s is an archive already: copy it", rec.Archive))
	}
	if out == "" {
		dir, err := filepath.Abs(rec.Dir)
		if err != nil {
			return err
		}
		out = filepath.Base(dir) + results.ArchiveSuffix
	}
	if _, isTerminal := s.terminalOptions(s.stdout); isTerminal && out == "/dev/stdout" {
		return usageError(errors.New("an archive is binary, and standard output is a terminal: redirect it, or name a file with --out"))
	}
	if err := s.writeNewFile(out, func(w io.Writer) error { return results.Archive(w, rec.Dir) }); err != nil {
		return err
	}
	s.logf("Archive: %s\n", out)
	return nil
}
