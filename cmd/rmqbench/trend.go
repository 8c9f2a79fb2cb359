package main

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"rmqbench/report/gate"
	"rmqbench/results"
)

type historyFlags struct {
	json, markdown bool
	out, minEffect string
	gate.HistoryOptions
}

func newHistory(s *state) *cobra.Command {
	f := &historyFlags{}
	cmd := &cobra.Command{
		Use:   "history [DIR|RUN…]",
		Short: "Show how the metrics of a workload changed over time",
		Long: "Show how the metrics of a workload changed over time, and when.\n\n" +
			"DIR holds runs, or directories of runs (default results/runs). Runs with the same workload, cluster,\n" +
			"driver and machine form a series. Unreadable and invalid runs are listed and skipped.",
		Example: "  rmqbench history\n" +
			"  rmqbench history nightly/ --metric rush.send --out history.html\n" +
			"  rmqbench history nightly/ --json",
		ValidArgsFunction: completeRuns,
		RunE:              func(_ *cobra.Command, args []string) error { return s.showHistory(args, f) },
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

func (s *state) showHistory(args []string, f *historyFlags) error {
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

	h, err := gate.NewHistory(recs, f.HistoryOptions)
	if err != nil {
		return usageError(err)
	}

	if f.out != "" {
		if err := replaceGenerated(f.out, h.HTML); err != nil {
			return usagef("writing --out: %w", err)
		}
	}

	switch {
	case f.json:
		return h.JSON(s.stdout)
	case f.markdown:
		return s.printf("%s", h.Markdown())
	case f.out != "":
		return s.printf("%s\nHistory: %s\n", h.Text(s.screen()), f.out)
	}

	return s.printf("%s", h.Text(s.screen()))
}
