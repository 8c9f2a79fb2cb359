// Package compat checks whether a plan, a profile and a driver fit together, before anything is started. It connects to
// nothing; package session checks what only the running target can tell.
//
// What a run cannot do is an error. What it can do only in part is a warning, because a workload has to run unchanged on
// every target. The package has no state.
package compat

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/usage"
)

// Check returns a usage error if the target and the driver cannot run plan. The zero Spec stands for any driver. Check
// removes from plan the faults that this machine does not support and what Plan.SkipUnsupported allows, and returns a
// warning for everything that the run will not show.
func Check(plan *workloads.Plan, p *profiles.Profile, spec driver.Spec) (warnings []i18n.Message, err error) {
	if err := cmp.Or(checkApplication(plan, p), checkClientOnly(plan, p)); err != nil {
		return nil, usage.Wrap(err)
	}

	capabilities, err := drivers.Capabilities(spec, p)
	if err != nil {
		return nil, usage.Wrap(err)
	}

	deployments, err := p.Deployments(plan.RollingRestarts())
	if err != nil {
		return nil, usage.Wrap(err)
	}

	// The load goes on through each rolling restart, so every version must support it.
	check := func(plan *workloads.Plan) error {
		err := checkFeatures(plan, p, capabilities)
		for _, d := range deployments {
			err = cmp.Or(err, checkFeatures(plan, d.Profile, capabilities))
		}
		return err
	}

	var omitted []i18n.Message
	if plan.SkipUnsupported {
		omitted = skipUnsupported(plan, p, check)
	} else {
		omitted = omitUnsupportedFaults(plan, p, p.Unsupported)
	}

	if err := cmp.Or(check(plan), flow.CheckRequests(plan), checkBrokerNames(plan, p.Topology()), checkFaults(plan, p)); err != nil {
		return nil, usage.Wrap(err)
	}

	return slices.Concat(
		omitted,
		warnInClient(plan, p, capabilities),
		warnPoppedBatches(plan, p),
		warnPrivateDisks(plan),
		warnNoEffect(plan, p, capabilities),
		warnNoFailover(plan, p),
		warnProxyLimits(plan, p),
		warnIgnoredKeys(p),
	), nil
}

// checkFeatures returns an error if the driver or the nodes of p lack something that plan needs.
func checkFeatures(plan *workloads.Plan, p *profiles.Profile, ofDriver driver.Capabilities) error {
	return cmp.Or(
		checkProxies(plan, p),
		driver.CheckPlan(plan, ofDriver, TargetCapabilities(p)),
		checkGRPCAttributes(plan, p),
		checkPullBatches(plan, p),
		checkPopLimits(plan, p),
	)
}

// CheckDriver is Check for a plan whose target is not known: it checks only what the driver supports with p, and the
// limits that every RocketMQ has.
func CheckDriver(plan *workloads.Plan, p *profiles.Profile, spec driver.Spec) error {
	capabilities, err := drivers.Capabilities(spec, p)
	if err != nil {
		return usage.Wrap(err)
	}
	if plan.SkipUnsupported {
		capabilities = driver.Capabilities{}
	}
	return usage.Wrap(cmp.Or(
		driver.CheckPlan(plan, capabilities), checkRocketMQLimits(plan), checkPullBatches(plan, p), flow.CheckRequests(plan)))
}

// checkBrokerNames checks the brokers that plan names, if all brokers are known before the run.
func checkBrokerNames(plan *workloads.Plan, topology profiles.Topology) error {
	if !topology.IsKnown {
		return nil
	}
	return plan.CheckBrokers(slices.Collect(maps.Keys(topology.Groups)))
}

// TargetCapabilities returns what the system and the nodes of a profile support.
func TargetCapabilities(p *profiles.Profile) driver.Capabilities {
	c := driver.Capabilities{Provider: i18n.Sprintf("the cluster %s", p.Name),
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
			return i18n.Errorf("producer group %s: RocketMQ's producers compress only bodies of at least %d {byte|bytes}; "+
				"raise `size`, or leave out `compression`", g.Name, g.MinCompressed())
		}
	}

	return plan.CheckPriorityQueues()
}

// checkPopLimits returns an error for settings that RocketMQ does not apply to POP consumers. All gRPC consumers use POP.
func checkPopLimits(plan *workloads.Plan, p *profiles.Profile) error {
	if !p.IsRocketMQ() {
		return nil
	}

	overGRPC := p.Protocol == profiles.GRPC
	for _, c := range plan.Consumers {
		switch {
		case c.PullBatch > workloads.MaxPopBatch && c.Pops(overGRPC):
			return i18n.Errorf("consumer group %s: POP and gRPC consumers get at most %d messages at once; lower `pullBatch`",
				c.Name, workloads.MaxPopBatch)
		case c.MaxReconsume != workloads.DefaultMaxReconsume && overGRPC && p.ClientOnly():
			return i18n.Errorf("consumer group %s: over gRPC, an existing group has its own limit of retries; leave out `maxReconsume`",
				c.Name)
		}
	}

	return nil
}

// checkPullBatches returns an error if the `pullBatch` of a group keeps its batches from filling.
func checkPullBatches(plan *workloads.Plan, p *profiles.Profile) error {
	for _, c := range plan.Consumers {
		if c.PullBatch > 0 && c.PullBatch < c.PullSizeForBatch(p.Protocol == profiles.GRPC) {
			return i18n.Errorf("consumer group %s: a batch has only messages of one pull, so `pullBatch: %d` makes it smaller than "+
				"`batch: %d`; leave out `pullBatch`, or lower `batch`", c.Name, c.PullBatch, c.Batch)
		}
	}
	return nil
}

// warnPoppedBatches warns of batches that are larger than a pop, whose limit no setting raises.
func warnPoppedBatches(plan *workloads.Plan, p *profiles.Profile) (warnings []i18n.Message) {
	for _, c := range plan.Consumers {
		if c.Batch > workloads.MaxPopBatch && c.Pops(p.Protocol == profiles.GRPC) {
			warnings = append(warnings, i18n.Coded("batch.popped", "consumer group %s gets batches of at most %d messages instead "+
				"of %d, because POP and gRPC consumers get no more at once; larger batches need `mode: push` or `mode: orderly` "+
				"over remoting", c.Name, workloads.MaxPopBatch, c.Batch))
		}
	}
	return warnings
}

// warnInClient warns of the features that the driver provides in place of the server.
func warnInClient(plan *workloads.Plan, p *profiles.Profile, c driver.Capabilities) (warnings []i18n.Message) {
	for _, need := range plan.Needs() {
		if c.InClient != nil && c.InClient(need.Feature) {
			warnings = append(warnings, i18n.Coded("driver.inClient", "%s does not offer %s in the server, so the client does that work",
				p.System.String(), need.Feature))
		}
	}
	return warnings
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
	} else if plan.SetsQueues && plan.LoadsApplication() {
		warnings = append(warnings,
			i18n.Coded("queues.ofApplication", "`queues` has no effect: the application's topics keep the queues that they have"))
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

// warnIgnoredKeys warns about the keys of an OpenMessaging Benchmark driver file that have no effect.
func warnIgnoredKeys(p *profiles.Profile) []i18n.Message {
	if len(p.Ignored) == 0 {
		return nil
	}
	return []i18n.Message{
		i18n.Coded("profile.ignoredKeys", "these keys of %s have no effect: %s", p.File, strings.Join(p.Ignored, ", ")),
	}
}
