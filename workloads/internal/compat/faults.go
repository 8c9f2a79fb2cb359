package compat

import (
	"errors"
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/usage"
)

// checkFaults reports each fault of plan that names an unknown node, or that this machine does not support.
func checkFaults(plan *workloads.Plan, p *profiles.Profile) error {
	var all []error
	for _, f := range plan.Faults() {
		if err := p.CheckFault(*f); err != nil && !slices.ContainsFunc(all, func(e error) bool { return e.Error() == err.Error() }) {
			all = append(all, err)
		}
	}
	return usage.Wrap(errors.Join(all...))
}

// omitUnsupportedFaults removes the kinds of fault that this machine does not support from plan, and returns a warning for
// each. It removes nothing if no fault would remain, because the run would be pointless. Power cuts of nodes that the run
// starts are never removed, because the run would then suggest that the data survives them.
func omitUnsupportedFaults(
	plan *workloads.Plan, p *profiles.Profile, unsupported func(feature string) i18n.Message,
) []i18n.Message {
	planned := plan.Faults()
	counts := map[faults.Action]int{}
	reasons := map[faults.Action]i18n.Message{}
	omitted := 0
	for _, fault := range planned {
		isRequired := fault.Action == faults.PowerCut && p.StartsNodes()
		if reason := unsupported(string(fault.Action)); !reason.IsZero() && !isRequired {
			counts[fault.Action]++
			reasons[fault.Action] = reason
			omitted++
		}
	}
	if omitted == len(planned) {
		return nil
	}

	var warnings []i18n.Message
	for _, action := range slices.Sorted(maps.Keys(counts)) {
		plan.RemoveFaults(action)
		warnings = append(warnings, i18n.Coded("fault.omitted", "%d of %d {fault|faults} {1:was|were} omitted, "+
			"because %s is not possible here: %s",
			counts[action], len(planned), i18n.Term(string(action)), reasons[action]))
	}
	return warnings
}

// warnNoFailover warns if plan injects a fault into a master that no replica can replace. Restart and corrupt faults need
// no failover, and cause no warning. Neither does a workload that adapts to its target.
func warnNoFailover(plan *workloads.Plan, p *profiles.Profile) []i18n.Message {
	ofMaster := func(f *faults.Fault) bool {
		role, _ := faults.ParseRole(f.Target)
		return role.Name == faults.Master && f.Action != faults.Restart && f.Action != faults.Corrupt
	}
	topology := p.Topology()
	mayFailOver := topology.Elects || !topology.IsKnown
	if mayFailOver || plan.SkipUnsupported || !slices.ContainsFunc(plan.Faults(), ofMaster) {
		return nil
	}

	return []i18n.Message{i18n.Coded("fault.noFailover",
		"no replica takes over from a master on %s, so its faults only show how long it was down: to see a "+
			"failover, choose a cluster that elects a new master (`rmqbench list`)", p.Name)}
}

// warnPrivateDisks says how the preparation for power cuts changes the nodes.
func warnPrivateDisks(plan *workloads.Plan) []i18n.Message {
	if !plan.HasFault(faults.PowerCut) {
		return nil
	}
	return []i18n.Message{i18n.Coded("fault.privateDisks", "for power-cut, each node keeps its data in an 8 GiB ext4 image "+
		"on a loop device, which changes disk latencies; unlike in a real power cut, its connections are closed at once")}
}
