package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/report/features"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

func newFeatures(s *state) *cobra.Command {
	f := &runFlags{}
	cmd := &cobra.Command{
		Use:   "features",
		Short: "Find out by experiment which features targets have",
		Long: "Find out by experiment which features targets have: order, delay, batches, broadcast, filters,\n" +
			"redelivery, rewinds, priority, trace, failover and persistence. Each works, fails or is not offered.\n\n" +
			"On a running cluster this is an acceptance test. It kills no node there, and deletes the topics\n" +
			"and groups that it creates. The exit code is 99 if an experiment fails.",
		Example: "  rmqbench features --profiles go-single,java-single,kafka-single\n  rmqbench features --namesrv 10.0.0.1:9876",
		Args:    noArguments,
		PreRunE: func(cmd *cobra.Command, _ []string) error { return s.chooseTarget(cmd.Flags(), f, nil) },
		RunE:    func(*cobra.Command, []string) error { return s.features(f) },
	}

	flags := cmd.Flags()
	commaVar(flags, &f.profile, "profile", profiles.DefaultName, "`NAME|FILE,…` of the targets (--profiles is the same)")
	registerAddressFlags(flags)
	flags.StringArrayVar(&f.set, "set", nil, "override one value, `path=value`; may be repeated")
	flags.StringVar(&f.out, "out", "", "directory of the result and the logs (default below results/runs)")
	flags.BoolVar(&f.json, "json", false, "print JSON")
	flags.BoolVar(&f.dryRun, "dry-run", false, "check everything and print what would be run; start nothing")
	cmd.MarkFlagsMutuallyExclusive("json", "dry-run")
	s.completeTarget(cmd)
	return cmd
}

func (s *state) features(f *runFlags) error {
	opt, err := s.baseOptions(f)
	if err != nil {
		return err
	}

	jobs, err := runner.PrepareFeatures(opt, commaList(f.profile))
	if err != nil {
		return err
	}

	if f.dryRun {
		var targets []i18n.Message
		for _, j := range jobs {
			targets = append(targets, i18n.Sprintf("Target: %s", describeTarget(j)))
			targets = append(targets, describeCommands(j.Profile)...)
		}
		return s.printf("%sNothing was started.\n", asLines(targets))
	}

	table := &results.Features{Schema: results.FeaturesSchema, Tool: runner.Tool(), Started: time.Now().UTC()}
	if f.out == "" {
		if f.out, err = results.NewDir(results.ID(table.Started, "features", jobs[0].Profile.Name)); err != nil {
			return usageError(err)
		}
	}

	ctx := s.stop.listen()
	for i := 0; i < len(jobs) && err == nil; i++ {
		var target *results.FeatureTarget
		logs := filepath.Join(f.out, fmt.Sprintf("%d-%s", i+1, jobs[i].Profile.Name))
		target, err = jobs[i].Features(ctx, logs)
		if target != nil {
			table.Targets = append(table.Targets, *target)
		}
	}

	if len(table.Targets) > 0 {
		err = errors.Join(err, s.printFeatures(table, f))
	}
	if failed := table.Count(results.Fails); err == nil && failed > 0 {
		return &exitError{exitThreshold, i18n.Errorf("experiments that failed: %d; the logs are in %s", failed, f.out)}
	}
	return err
}

// printFeatures saves the table as JSON and as a page, and prints it.
func (s *state) printFeatures(table *results.Features, f *runFlags) error {
	record, err := json.Marshal(table)
	page, unsaved := features.Save(table, f.out, s.language())
	if err = cmp.Or(err, unsaved, results.ReplaceFile(filepath.Join(f.out, results.FeaturesFile), record)); err == nil {
		defer s.logf("%s\n", i18n.Sprintf("Report: %s", page))
	}
	if f.json {
		return errors.Join(err, s.printJSON(table))
	}

	return errors.Join(err, s.printf("%s", features.Text(table, s.screen())))
}
