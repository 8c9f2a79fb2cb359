package compat

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
)

// skipUnsupported implements workloads.Plan.SkipUnsupported, and returns a warning for each part that it removes. check
// returns why a run cannot have a plan's groups. It is asked about each group alone, so a group is left out for exactly the
// reasons for which another workload would be refused.
//
// The last producer group and the last fault are never removed. The run would be pointless without them, so it is refused.
func skipUnsupported(plan *workloads.Plan, p *profiles.Profile, check func(*workloads.Plan) error) (warnings []i18n.Message) {
	for _, g := range slices.Clone(plan.Producers) {
		err := check(partOf(plan, g.Topic, []workloads.Producer{g}, nil))
		if err != nil && len(plan.Producers) > 1 {
			plan.RemoveProducer(g.Name)
			warnings = append(warnings, describeSkippedGroup(err))
		}
	}

	for _, g := range slices.Clone(plan.Consumers) {
		senders := slices.DeleteFunc(slices.Clone(plan.Producers), func(s workloads.Producer) bool { return s.Topic != g.Topic })
		if err := check(partOf(plan, g.Topic, senders, []workloads.Consumer{g})); err != nil {
			plan.RemoveConsumer(g.Name)
			warnings = append(warnings, describeSkippedGroup(err))
		}
	}

	return slices.Concat(warnings, skipUnsupportedEvents(plan, check), skipUnsupportedFaults(plan, p))
}

func describeSkippedGroup(reason error) i18n.Message {
	return i18n.Coded("skip.group", "a group was left out: %v", reason)
}

// skipUnsupportedEvents removes the events on consumer groups, such as a crash, that a run cannot carry out.
func skipUnsupportedEvents(plan *workloads.Plan, check func(*workloads.Plan) error) (warnings []i18n.Message) {
	for i := range plan.Phases {
		phase := &plan.Phases[i]
		for _, e := range slices.Clone(phase.Events) {
			isPlanned := func(other workloads.Event) bool { return other.Rewind == e.Rewind && other.Crash == e.Crash }
			if e.Group() == "" || !slices.ContainsFunc(phase.Events, isPlanned) {
				continue
			}

			group := plan.Consumers[plan.ConsumerIndex(e.Group())]
			part := partOf(plan, group.Topic, nil, []workloads.Consumer{group})
			part.Phases = []workloads.Phase{{Name: phase.Name, Events: []workloads.Event{e}}}
			if err := check(part); err != nil {
				plan.RemoveGroupEvent(e)
				warnings = append(warnings, i18n.Coded("skip.event", "an event of consumer group %s was left out: %v", group.Name, err))
			}
		}
	}
	return warnings
}

// partOf returns a plan that has only some groups of one topic, and no phases.
func partOf(plan *workloads.Plan, topic string, producers []workloads.Producer, consumers []workloads.Consumer) *workloads.Plan {
	return &workloads.Plan{
		Broker:    plan.Broker,
		Topics:    slices.DeleteFunc(slices.Clone(plan.Topics), func(t workloads.Topic) bool { return t.Name != topic }),
		Producers: producers,
		Consumers: consumers,
	}
}

func skipUnsupportedFaults(plan *workloads.Plan, p *profiles.Profile) (warnings []i18n.Message) {
	planned := plan.Faults()
	if !slices.ContainsFunc(planned, func(f *faults.Fault) bool { return p.CheckFault(*f) == nil }) {
		return nil
	}

	for _, f := range planned {
		// A role may be missing from a cluster, but a name that no node has is an error in the workload.
		namesNode := !f.ByRole() && !faults.SelectsAll(f.Target)
		if namesNode && p.Unsupported(string(f.Action)).IsZero() {
			continue
		}

		if err := p.CheckFault(*f); err != nil && !slices.Contains(plan.LeftOut, f.String()) {
			plan.RemoveFault(f)
			warnings = append(warnings, i18n.Coded("skip.fault", "a fault was left out: %v", err))
		}
	}
	return warnings
}
