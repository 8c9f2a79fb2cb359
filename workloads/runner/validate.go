package runner

import (
	"cmp"
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/compat"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/overrides"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// Validate checks a workload like Prepare, but needs no name server address and no credentials. It checks compatibility
// with a profile or a driver only if o names it. Without a profile, broker settings are checked against the default
// profile.
func Validate(ctx context.Context, o Options) (plan *workloads.Plan, warnings []Message, err error) {
	defer func() { err = o.Console.addOptions(err) }()

	loader, err := overrides.NewLoader(o.overridesConfig())
	if err != nil {
		return nil, nil, usage.Wrap(err)
	}
	if plan, err = loader.LoadPlan(ctx, o.Workload); err != nil {
		return nil, nil, usage.Wrap(err)
	}

	spec, err := drivers.Find(cmp.Or(o.Driver, AutoDriver), o.OwnDrivers...)
	if err != nil {
		return nil, nil, err
	}
	profile, err := loader.LoadProfile()
	if err != nil {
		return nil, nil, usage.Wrap(err)
	}

	_, profile.Protocol = drivers.Guess(spec, profile) // without a named driver, any driver may run the workload
	if o.Profile == "" {
		err = compat.CheckDriver(plan, profile, spec)
	} else {
		warnings, err = compat.Check(plan, profile, spec)
	}
	if err != nil {
		return nil, nil, err
	}

	if err := checkForAnyProtocol(plan, session.NewPolicy(plan, profile, driver.SideEffects{}, nil)); err != nil {
		return nil, nil, err
	}

	if !profile.StartsNodes() && len(inforce.RequiredOfExternal(plan)) > 0 {
		return plan, append(warnings, i18n.Sprintf("The broker settings were not checked: "+
			"a run compares them with those of the external cluster before it begins.")), nil
	}

	settingWarnings, err := loader.Check(ctx, plan)
	if err != nil && o.Profile == "" {
		err = usage.Errorf("%w\nThe settings were checked against %s; name another cluster with %s",
			err, profiles.DefaultName, option.Profile)
	}
	return plan, append(warnings, settingWarnings...), err
}

// CheckDefaults checks whether the default profile and driver support plan, and returns the warnings that a run would give.
// It removes the faults that this machine does not allow from plan. console says only how to word the error.
func CheckDefaults(plan *workloads.Plan, console Console) (warnings []Message, err error) {
	if plan.ConsumesOnly() {
		return []Message{i18n.Sprintf("it needs existing topics: run it with --namesrv HOST:PORT --set provision=false")}, nil
	}
	if plan.TestsApplication() {
		return []Message{i18n.Sprintf("it tests an application: run it with --namesrv HOST:PORT of the application's cluster")}, nil
	}

	profile, err := profiles.Load(profiles.DefaultName)
	if err != nil {
		return nil, err
	}

	var spec driver.Spec
	spec, profile.Protocol = drivers.Guess(spec, profile)
	warnings, err = compat.Check(plan, profile, spec)
	return warnings, console.addOptions(err)
}
