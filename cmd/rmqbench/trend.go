package main

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"rmqbench/report/gate"
	"rmqbench/results"
)

type trendFlags struct {
	json, markdown bool
	out, minEffect string
	gate.TrendOptions
}

func newTrend(s *state) *cobra.Command {
	f := &trendFlags{}
	cmd := &cobra.Command{
		Use:   "trend [DIR|RUN…]",
		Short: "Show how the metrics of a workload changed over time",
		Long: "Show how the metrics of a workload changed over time, and when.\n\n" +
			"DIR holds runs, or directories of runs (default results/runs). Runs with the same workload, cluster,\n" +
			"driver and machine form a series. Unreadable and invalid runs are listed and skipped.",
		Example: "  rmqbench trend\n" +
			"  rmqbench trend nightly/ --metric rush.send --out trend.html\n" +
			"  rmqbench trend nightly/ --json",
		ValidArgsFunction: completeRuns,
		RunE:              func(_ *cobra.Command, args []string) error { return s.showTrend(args, f) },
	}

	flags := cmd.Flags()
	flags.BoolVar(&f.json, "json", false, "print every value and change as JSON, on one line")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.StringVar(&f.out, "out", "", "write an HTML page with plots to `FILE`")
	flags.StringVar(&f.Metric, "metric", "", "only metrics with this `TEXT` in their name")
	flags.StringVar(&f.minEffect, "min-effect", "5%", "smallest `CHANGE` that counts")
	cmd.MarkFlagsMutuallyExclusive("json", "markdown")
	cobra.CheckErr(cmd.MarkFlagFilename("out", "html"))
	return cmd
}

func (s *state) showTrend(args []string, f *trendFlags) error {
	var err error
	if f.MinEffect, err = parseEffect(f.minEffect); err != nil {
		return usageError(err)
	}
	if len(args) == 0 {
		args = []string{results.DefaultRoot}
	}

	recs, skipped, err := openReadable(args)
	if err != nil {
		return usageError(err)
	}

	f.Unreadable, f.Lang = skipped, s.language()
	if f.out != "" {
		f.Dir = filepath.Dir(f.out)
	}

	trend, err := gate.NewTrend(recs, f.TrendOptions)
	if err != nil {
		return usageError(err)
	}

	if f.out != "" {
		if err := replaceGenerated(f.out, trend.HTML); err != nil {
			return usagef("writing --out: %w", err)
		}
	}

	switch {
	case f.json:
		return trend.JSON(s.stdout)
	case f.markdown:
		return s.printf("%s", trend.Markdown())
	case f.out != "":
		return s.printf("%s\nTrend: %s\n", trend.Text(s.screen()), f.out)
	}

	return s.printf("%s", trend.Text(s.screen()))
}
