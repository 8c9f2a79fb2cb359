package compat

import (
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
)

// checkApplication returns an error if the plan tests an application, and no application can be at the target, or the run
// cannot observe it there.
func checkApplication(plan *workloads.Plan, p *profiles.Profile) error {
	switch {
	case !plan.TestsApplication():
		return nil
	case !p.IsRocketMQ():
		return i18n.Errorf("`watch` and `match` work only with RocketMQ, and the cluster %s is %s", p.Name, p.System.String())
	case p.StartsNodes():
		return i18n.Errorf("a workload with `watch` or `match` tests an application, which cannot be connected to nodes that "+
			"the run starts: start a cluster first (`rmqbench cluster up` or `refbroker dev`), connect the application to it, "+
			"and add %s HOST:PORT", option.Namesrv)
	case len(plan.Watched) > 0 && p.NamesOnlyProxies() && p.Protocol == profiles.GRPC:
		return i18n.Errorf("`watch` reads offsets from the brokers, and gRPC does not show them: add %s HOST:PORT", option.Namesrv)
	}
	return nil
}
