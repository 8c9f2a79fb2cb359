package load

import (
	"slices"
	"strings"

	"rmqbench/internal/setting"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/load/layout"
)

// PossibleMetrics lists the metrics that a run of the plan can have, without their values. It includes metrics
// that depend on events, such as a node that died or a group that never caught up. Any broker and any
// percentile is possible, so the list adds only the broker and the percentile that the metric name wanted
// contains.
func PossibleMetrics(plan *workloads.Plan, wanted string) (all []results.Metric) {
	percentiles := strings.Fields(results.PercentileIn(wanted))
	_, atBroker, _ := strings.Cut(wanted, "@")
	for _, d := range results.MetricTable {
		prefixes := metricPrefixes(plan, d)
		for _, name := range d.Names(percentiles...) {
			for _, prefix := range prefixes {
				all = append(all, results.Metric{Name: prefix + name})

				isOfAllGroups := strings.Count(prefix, ".") == 2 // a phase and an operation
				if strings.HasSuffix(atBroker, "."+name) && d.Scope == results.OfOperation && isOfAllGroups {
					all = append(all, results.Metric{Name: strings.TrimSuffix(prefix, ".") + "@" + atBroker})
				}
			}
		}
	}

	return slices.DeleteFunc(all, func(m results.Metric) bool {
		isOfOrder := m.Name == results.KindOutOfOrder || m.Name == results.MetricOutOfOrderInQueue
		return isOfOrder && !layout.ChecksOrder(plan)
	})
}

// metricPrefixes returns what can precede the name of a metric in a run of the plan, such as "rush.send.".
func metricPrefixes(plan *workloads.Plan, d results.MetricDef) (all []string) {
	producers := []string{""}
	for _, p := range plan.Producers {
		producers = append(producers, p.Name+".")
	}

	consumers := []string{""}
	for _, c := range plan.Consumers {
		consumers = append(consumers, c.Name+".")
	}

	switch {
	case d.Scope == results.OfPhase, d.Scope == results.OfGroups:
		return progressPrefixes(plan, d)
	case d.Has(results.ByGroup):
		return consumers
	case d.Scope == results.OfLedger, d.Scope == results.OfRun:
		return []string{""}
	case d.Scope == results.OfFault:
		for _, f := range plan.Faults() {
			all = append(all, string(f.Action)+".")
		}
		return append(all, results.Died+".")
	}

	add := func(phase, op string, groups []string) {
		for _, group := range groups {
			if judge.GroupName(plan, op, group) == group { // a single group has no metrics of its own
				all = append(all, phase+"."+group+op+".")
			}
		}
	}

	for _, p := range plan.Phases {
		switch {
		case p.Warmup:
		default:
			if len(p.Arrivals) > 0 || (!p.Drain && d.Has(results.Volume)) { // sends of earlier phases may complete in this phase
				add(p.Name, results.OpSend, producers)
			}
			add(p.Name, results.OpReply, producers)
			add(p.Name, results.OpReceive, consumers)
			add(p.Name, results.OpDelivery, consumers)
			add(p.Name, results.OpProcessed, consumers)
			add(p.Name, results.OpFlow, consumers)
		}
	}

	return all
}

// progressPrefixes is metricPrefixes for a metric of a group's progress in a phase.
func progressPrefixes(plan *workloads.Plan, d results.MetricDef) (all []string) {
	var groups []string
	for _, c := range plan.Consumers {
		if !d.Has(results.OfWatched) {
			groups = append(groups, c.Name+".")
		}
	}
	for _, w := range plan.Watched {
		groups = append(groups, w.Name+".")
	}
	if len(groups) > 0 || !d.Has(results.OfWatched) {
		groups = slices.Insert(groups, 0, "")
	}

	if d.Scope == results.OfGroups {
		all = slices.Clone(groups)
	}
	for _, p := range plan.Phases {
		for _, group := range groups {
			if !p.Warmup {
				all = append(all, p.Name+"."+group)
			}
		}
	}
	return all
}

// Workload returns what identifies a plan in the record of its run. set has the settings of all scopes.
func Workload(p *workloads.Plan, set setting.List) results.Workload {
	return results.Workload{
		Name:        p.Name,
		File:        p.File,
		SHA256:      p.SHA256,
		FilesSHA256: p.FilesSHA256,
		Seed:        p.Seed,
		Set:         append(setting.List{}, set...),
		LeftOut:     p.LeftOut,
		Text:        p.Text,
		Drill:       p.Drill,

		TestsApplication: p.LoadsApplication() || p.ObservesOnly(),
		ObservesOnly:     p.ObservesOnly(),
	}
}

// Planned returns the phases of a load that has not begun. These phases are written before the run, so that
// the results list them even if the generator is killed.
func Planned(plan *workloads.Plan) (all []results.Phase) {
	for i := range plan.Phases {
		p := &plan.Phases[i]
		all = append(all, results.Phase{
			Name:     p.Name,
			Warmup:   p.Warmup,
			Closed:   layout.HasClosedLoop(p, ""),
			Observed: plan.ObservesOnly() && !p.Drain,
		})
	}
	return all
}
