package runner

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/filter"
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// checkCompatible returns an error if the target and the driver ("" for any) cannot run plan. It removes the
// faults that this machine does not support from plan, and returns a warning for everything that the run will
// not show.
func checkCompatible(plan *workloads.Plan, p *profiles.Profile, driverName string) (warnings []i18n.Message, err error) {
	if err := checkClientOnly(plan, p); err != nil {
		return nil, UsageError(err)
	}

	capabilities, err := driverCapabilities(driverName, p)
	if err != nil {
		return nil, UsageError(err)
	}

	warnings = omitUnsupportedFaults(plan, p, p.Unsupported)
	err = cmp.Or(checkProxies(plan, p, driverName), driver.CheckPlan(plan, capabilities, targetCapabilities(p)))
	if err == nil && p.IsRocketMQ() {
		err = checkPopLimits(plan, p, findDriver(driverName).Protocol == string(profiles.GRPC))
	}
	if err == nil && p.Kind != profiles.External {
		err = plan.CheckBrokers(slices.Collect(maps.Keys(p.Groups())))
	}
	if err = cmp.Or(UsageError(err), checkFaults(plan, p)); err != nil {
		return nil, err
	}

	for _, n := range plan.Needs() {
		if capabilities.InClient != nil && capabilities.InClient(n.Feature) {
			warnings = append(warnings, i18n.Coded("driver.inClient", "%s does not offer %s in the server, so the client does that work",
				p.System.String(), n.Feature))
		}
	}

	if plan.HasFault(faults.PowerCut) {
		warnings = append(warnings, i18n.Coded("fault.privateDisks", "for power-cut, each node keeps its data in an 8 GiB ext4 image "+
			"on a loop device, which changes disk latencies; unlike in a real power cut, its connections are closed at once"))
	}
	return slices.Concat(warnings, warnNoEffect(plan, p, capabilities), warnNoFailover(plan, p), warnIgnored(p)), nil
}

// warnNoEffect warns of settings that this run cannot apply. They are not errors, because a workload has to run unchanged
// on every target and at every scale.
func warnNoEffect(plan *workloads.Plan, p *profiles.Profile, c driver.Capabilities) (warnings []i18n.Message) {
	if plan.SetsQueues && c.SingleQueue && slices.ContainsFunc(plan.Topics, func(t workloads.Topic) bool { return t.Queues > 1 }) {
		warnings = append(warnings,
			i18n.Coded("queues.single", "`queues` has no effect: a topic of %s has one queue", p.System.String()))
	} else if plan.SetsQueues && p.ClientOnly() {
		warnings = append(warnings,
			i18n.Coded("queues.existing", "`queues` has no effect: client-only mode uses the queues that exist"))
	}

	var measured time.Duration
	for _, phase := range plan.Phases {
		if !phase.Warmup && !phase.Drain {
			measured += phase.Duration
		}
	}

	for _, g := range plan.Consumers {
		if period := max(g.Pause.Period, g.Churn.Period); period >= measured && period > 0 {
			warnings = append(warnings, i18n.Coded("every.tooRare", "`pause` or `churn` of consumer group %s may never happen: "+
				"its period is %s, and the measured load lasts %s", g.Name, period, measured))
		}
	}

	return warnings
}

// checkPopLimits returns an error for settings that RocketMQ does not apply to POP consumers. All gRPC consumers use POP.
func checkPopLimits(plan *workloads.Plan, p *profiles.Profile, overGRPC bool) error {
	const maxPopBatch = 32
	for _, c := range plan.Consumers {
		switch {
		case c.PullBatch > maxPopBatch && (overGRPC || c.Mode == workloads.Pop):
			return i18n.Errorf("consumer group %s: POP and gRPC consumers get at most %d messages at once; lower `pullBatch`",
				c.Name, maxPopBatch)
		case c.MaxReconsume != workloads.DefaultMaxReconsume && overGRPC && p.ClientOnly():
			return i18n.Errorf("consumer group %s: over gRPC, an existing group has its own limit of retries; leave out `maxReconsume`",
				c.Name)
		}
	}

	return nil
}

// CheckThreshold returns an error if the job's target and driver cannot measure the additional threshold t.
func (j *Job) CheckThreshold(t workloads.Threshold) error {
	plan := *j.Plan
	plan.Thresholds = []workloads.Threshold{t}
	_, err := checkCompatible(&plan, j.Profile, j.Options.Driver)
	return err
}

// warnNoFailover warns if plan injects a fault into a master that no replica can replace. Restart and corrupt faults need
// no failover, and cause no warning.
func warnNoFailover(plan *workloads.Plan, p *profiles.Profile) []i18n.Message {
	ofMaster := func(f *faults.Fault) bool {
		role, _ := faults.ParseRole(f.Target)
		return role.Name == faults.Master && f.Action != faults.Restart && f.Action != faults.Corrupt
	}
	if p.Elects() || p.Kind == profiles.External || !slices.ContainsFunc(plan.Faults(), ofMaster) {
		return nil
	}

	return []i18n.Message{i18n.Coded("fault.noFailover",
		"no replica takes over from a master on %s, so its faults only show how long it was down: to see a "+
			"failover, choose a target that elects a new master (`rmqbench list`)", p.Name)}
}

// checkFaults reports each fault of plan that names an unknown node, or that this machine does not support.
func checkFaults(plan *workloads.Plan, p *profiles.Profile) error {
	var all []error
	for _, f := range plan.Faults() {
		if err := p.CheckFault(*f); err != nil && !slices.ContainsFunc(all, func(e error) bool { return e.Error() == err.Error() }) {
			all = append(all, err)
		}
	}
	return UsageError(errors.Join(all...))
}

// omitUnsupportedFaults removes the kinds of fault that this machine does not support from plan, and returns a warning for
// each. It removes nothing if no fault would remain, because the run would be pointless. Power cuts of nodes that the run
// starts are never removed, because the run would then suggest that the data survives them.
func omitUnsupportedFaults(
	plan *workloads.Plan, p *profiles.Profile, unsupported func(feature string) i18n.Message,
) []i18n.Message {
	of := map[faults.Action]int{}
	why := map[faults.Action]i18n.Message{}
	all := plan.Faults()
	omitted := 0
	for _, f := range all {
		required := f.Action == faults.PowerCut && p.Kind != profiles.External
		if reason := unsupported(string(f.Action)); !reason.IsZero() && !required {
			of[f.Action]++
			why[f.Action] = reason
			omitted++
		}
	}

	if omitted == len(all) {
		return nil
	}

	var warnings []i18n.Message
	for _, action := range slices.Sorted(maps.Keys(of)) {
		plan.RemoveFaults(action)
		warnings = append(warnings, i18n.Coded("fault.omitted",
			"%d of %d faults were omitted, because %s is not possible here: %s", of[action], len(all), i18n.Term(string(action)),
			why[action]))
	}

	return warnings
}

func targetCapabilities(p *profiles.Profile) driver.Capabilities {
	c := driver.Capabilities{Provider: i18n.Sprintf("the target %s", p.Name),
		Unsupported: func(f workloads.Feature) i18n.Message { return p.Unsupported(string(f)) }}
	if p.IsRocketMQ() {
		c.CheckLimits = checkRocketMQLimits
	}
	return c
}

// checkRocketMQLimits checks the limits that RocketMQ has with every driver.
func checkRocketMQLimits(plan *workloads.Plan) error {
	for _, g := range plan.Producers { // the limit also applies over gRPC, because proxies forward in remoting frames
		if err := wire.CheckSendSize(g.LargestSend()); err != nil {
			return i18n.Errorf("producer group %s: %w", g.Name, err)
		}
		if g.Compression != "" && g.Size.UpperBound() < float64(g.MinCompressed()) {
			return i18n.Errorf("producer group %s: RocketMQ's producers compress only bodies of at least %d bytes; "+
				"raise `size`, or leave out `compression`", g.Name, g.MinCompressed())
		}
	}

	return plan.CheckPriorityQueues()
}

// checkVersions returns an error if the version of an external broker lacks a feature that the plan needs. Prepare has
// already checked the versions of the nodes that the run starts.
func (j *Job) checkVersions(nodes []results.Node) error {
	for _, n := range nodes {
		if j.Profile.Kind != profiles.External || n.Role != profiles.RoleBroker || n.Version == "" {
			continue
		}
		lacks := func(f workloads.Feature) i18n.Message { return profiles.VersionLacks(n.Version, string(f)) }
		if err := driver.CheckNeeds(j.Plan.Needs(),
			driver.Capabilities{Provider: i18n.Sprintf("%s at %s", n.Name, n.Address), Unsupported: lacks}); err != nil {
			return UsageError(err)
		}
	}

	return nil
}

// CheckDefaults checks whether the default profile and driver support plan, and returns the warnings
// that a run would give. It removes the faults that this machine does not allow from plan.
func CheckDefaults(plan *workloads.Plan) (warnings []i18n.Message, err error) {
	if plan.ConsumesOnly() {
		return []i18n.Message{i18n.Sprintf("it needs existing topics: run it with --namesrv HOST:PORT --set provision=false")}, nil
	}
	p, err := profiles.Load(profiles.DefaultName)
	if err != nil {
		return nil, err
	}
	return checkCompatible(plan, p, DefaultDriver)
}

func compileSQL(expression string) (driver.Selector, error) {
	f, err := filter.Compile(expression)
	if err != nil {
		return nil, err
	}
	return rocketmq.NewSelector(f), nil
}
