package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/clientgo"
)

// validateFlags are what a workload is checked against.
type validateFlags struct {
	set             []string
	profile, driver string
	json            bool
}

func newValidate(s *state) *cobra.Command {
	f := &validateFlags{}
	cmd := &cobra.Command{
		Use:   "validate WORKLOAD",
		Short: "Check a workload file and show what a run of it would do",
		Long: "Check a workload file and show what a run of it would do. All mistakes are listed at once, each\n" +
			"with its line and column. With --profile or --driver, also check that the target and the driver\n" +
			"support what the workload needs. Settings of nodes are checked against the target, by default\n" +
			profiles.DefaultName + "; that may download the jars of a Java version. Nothing is started.",
		Example: "  rmqbench validate my.yaml\n  rmqbench validate flashsale.yaml --set phases.rush.arrivals.rate=5000/s\n" +
			"  rmqbench validate my.yaml --profile java-single --driver wire",
		Args:              oneArgument("WORKLOAD, for example flashsale.yaml"),
		ValidArgsFunction: completeWorkload,
		RunE:              func(_ *cobra.Command, args []string) error { return s.validate(args[0], f) },
	}
	cmd.Flags().StringArrayVar(&f.set, "set", nil, "replace one value of the file, `path=value`; may be repeated")
	cmd.Flags().StringVar(&f.profile, "profile", "", "`NAME|FILE` of a target that the workload is for")
	cmd.Flags().StringVar(&f.driver, "driver", "", "`NAME` of the driver that the workload is for: client-go or wire")
	cmd.Flags().BoolVar(&f.json, "json", false, "answer in JSON")
	completeTarget(cmd)
	return cmd
}

func (s *state) validate(workload string, f *validateFlags) error {
	sets, err := splitSets(f.set, isExternal(f.profile))
	if err != nil {
		return wrong(err)
	}
	plan, err := workloads.Load(workload, workloads.Options{Set: sets.workload, CheckSQL: checkSQL})
	if err != nil {
		return s.badWorkload(err, f.json)
	}
	left, err := f.fits(plan, sets)
	if err != nil {
		return err
	}
	unchecked, err := s.validateSettings(f.profile, plan, sets)
	if err != nil {
		return err
	}
	left = append(left, unchecked...)
	if f.json {
		return json.NewEncoder(s.stdout).Encode(struct {
			Valid bool            `json:"valid"`
			Plan  *workloads.Plan `json:"plan"`
		}{true, plan})
	}
	_, err = fmt.Fprint(s.stdout, plan.Summary()+asLines(left)+f.byDefault(plan))
	return err
}

// validateSettings checks the settings against a profile, or against the default one if name is
// empty. It returns a sentence if some can only be checked by a run.
func (s *state) validateSettings(name string, plan *workloads.Plan, sets sets) (unchecked []string, err error) {
	profile, err := sets.named(cmp.Or(name, profiles.DefaultName))
	if err != nil {
		return nil, wrong(err)
	}
	if profile.Kind == profiles.External && len(requiredOfExternal(plan)) > 0 {
		return []string{"The broker settings were not checked: a run compares them with those of the external cluster before it begins."}, nil
	}
	err = s.checkSettings(profile, plan, sets)
	if err != nil && name == "" {
		return nil, wrong(fmt.Errorf("%w\nThe settings were checked against %s; name another target with --profile", err, profiles.DefaultName))
	}
	return nil, err
}

// byDefault says which parts of the workload the default target and driver do not
// support. It returns "" if they support all, or if the user named others.
func (f *validateFlags) byDefault(plan *workloads.Plan) string {
	if f.profile != "" || f.driver != "" {
		return ""
	}
	profile, err := sets{}.named(profiles.DefaultName)
	var left []string
	if err == nil {
		left, err = serves(plan, profile, clientgo.Name)
	}
	if err != nil {
		return fmt.Sprintf("\nIt needs another --profile or --driver than %s and %s:\n%s\n", profiles.DefaultName, clientgo.Name, err)
	}
	return asLines(left)
}

// fits checks whether the named driver and target support a plan, and returns sentences
// on what a run would leave out.
func (f *validateFlags) fits(plan *workloads.Plan, sets sets) (left []string, err error) {
	if f.driver != "" && drivers[f.driver] == nil {
		return nil, wrong(fmt.Errorf("there is no driver %q: want %s", f.driver, strings.Join(slices.Sorted(maps.Keys(drivers)), " or ")))
	}
	if f.profile == "" {
		if err := driver.CheckNeeds(plan.Needs(), driverCapabilities[f.driver]); err != nil {
			return nil, wrong(err)
		}
		return nil, nil
	}
	profile, err := sets.named(f.profile)
	if err != nil {
		return nil, wrong(err)
	}
	return serves(plan, profile, f.driver)
}

// badWorkload says what is wrong with a workload, as text or JSON.
func (s *state) badWorkload(err error, asJSON bool) error {
	var mistakes *workloads.Errors
	if !asJSON || !errors.As(err, &mistakes) {
		return wrong(err)
	}
	if err := json.NewEncoder(s.stdout).Encode(mistakes); err != nil {
		return failed(err)
	}
	return &exitError{code: exitUsage}
}
