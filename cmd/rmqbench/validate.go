package main

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

func newValidate(s *state) *cobra.Command {
	f := &runFlags{}
	var schema bool
	cmd := &cobra.Command{
		Use:   "validate WORKLOAD...",
		Short: "Check workload files and show what a run would do",
		Long: "Check a workload file and show what a run of it would do. All errors are listed at once, each\n" +
			"with its line and column. With --profile or --driver, also check that the cluster and the driver\n" +
			"support what the workload needs. Node settings are checked against the cluster, by default\n" +
			profiles.DefaultName + "; that may download the jars of a Java version. Nothing is started.\n\n" +
			"Of several files, all are checked, and each gets one result instead of its plan.",
		Example: "  rmqbench validate my.yaml\n  rmqbench validate flashsale.yaml --set phases.rush.arrivals.rate=5000/s\n" +
			"  rmqbench validate my.yaml --profile java-single --driver wire\n  rmqbench validate workloads/*.yaml\n" +
			"  rmqbench validate --schema > workload.schema.json",
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return s.completeWorkload(cmd, nil, toComplete)
		},
		PreRunE: func(cmd *cobra.Command, _ []string) error { return s.chooseTarget(cmd.Flags(), f, nil) },
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case schema && len(args) > 0:
				return usagef("--schema takes no WORKLOAD")
			case schema:
				return s.printf("%s", language.Schema)
			case len(args) == 0:
				return usagef("want %s", i18n.Sprintf("WORKLOAD, for example flashsale.yaml"))
			case len(args) > 1:
				return s.validateAll(args, f)
			}

			return s.validateWorkload(args[0], f)
		},
	}

	cmd.Flags().BoolVar(&schema, "schema", false,
		"print the JSON Schema of workload files, with which editors complete and check them")
	settingsVar(cmd.Flags(), &f.set, "set", "override one value, `path=value`; may be repeated")
	cmd.Flags().StringVar(&f.profile, "profile", "", "`NAME|FILE` of a cluster that the workload is for")
	cmd.Flags().StringVar(&f.driver, "driver", "", "`NAME` of the driver that the workload is for")
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON")
	registerAddressFlags(cmd.Flags())
	s.completeTarget(cmd)
	return cmd
}

// checkWorkload returns the plan of a workload, and the warnings about it as lines.
func (s *state) checkWorkload(workload string, f *runFlags) (*workloads.Plan, i18n.Message, error) {
	o, err := s.baseOptions(f)
	if err != nil {
		return nil, i18n.None, err
	}

	o.Workload = workload
	plan, warnings, err := runner.Validate(s.stop.ctx, o)
	var b i18n.Builder
	b.Printf("%s", asLines(warnings))

	if err == nil && f.profile == "" && f.driver == "" {
		warnings, err := runner.CheckDefaults(plan, o.Console)
		if err != nil {
			b.Printf("\nIt needs another --profile or --driver than %s and %s:\n%s\n", profiles.DefaultName, runner.DefaultDriver, err)
		}
		b.Printf("%s", asLines(warnings))
	}

	return plan, b.Message(), err
}

// validation is the JSON of a workload. An invalid one has the errors in its text, or else one other error.
type validation struct {
	Valid  bool              `json:"valid"`
	Plan   *workloads.Plan   `json:"plan,omitempty"`
	File   string            `json:"file"`
	Error  string            `json:"error,omitempty"`
	Errors []*language.Error `json:"errors,omitempty"`
}

func (s *state) validateWorkload(workload string, f *runFlags) error {
	plan, warnings, err := s.checkWorkload(workload, f)
	switch {
	case err != nil:
		return s.workloadError(err, f.json)
	case f.json:
		return s.printJSON(validation{Valid: true, Plan: plan.WithoutSecrets(), File: workload})
	}
	return s.printf("%s%s", plan.Summary(), warnings)
}

// validateAll prints one result for each workload. The exit code is that of the first one that fails.
func (s *state) validateAll(all []string, f *runFlags) error {
	code, failed := exitOK, 0
	for _, workload := range all {
		plan, warnings, err := s.checkWorkload(workload, f)
		workload = s.concealArguments(workload) // a --set may have been forgotten before it
		result := validation{Valid: err == nil, File: workload}
		var text i18n.Message
		if err == nil {
			result.Plan, text = plan.WithoutSecrets(), i18n.Sprintf("%s: valid\n%s", workload,
				asLines(append(plan.DescribeFiles(), warnings)))
		} else {
			code = cmp.Or(code, exitCode(err))
			failed++
			reason := i18n.MessageOf(err).Map(s.concealArguments)
			text = i18n.Sprintf("%s: not valid\n%s\n", workload, reason)
			if problems, ok := errors.AsType[*language.Errors](err); ok {
				result.Errors = problems.List
			} else {
				result.Error = reason.Text
			}
		}

		if f.json {
			err = s.printJSON(result)
		} else { // the details are indented
			err = s.printf("%s\n",
				strings.Join(strings.FieldsFunc(s.sprintf("%s", text), func(r rune) bool { return r == '\n' }), "\n    "))
		}
		if err != nil {
			return err
		}
	}

	if failed > 0 {
		return &exitError{code, i18n.Errorf("%d of %d {workload|workloads} {1:is|are} not valid", failed, len(all))}
	}
	return nil
}

// workloadError prints the errors of a workload file as JSON if requested. Otherwise it returns err.
func (s *state) workloadError(err error, asJSON bool) error {
	var problems *language.Errors
	if !asJSON || !errors.As(err, &problems) {
		return err
	}
	if err := s.printJSON(problems); err != nil {
		return err
	}
	return &exitError{code: exitUsage}
}
