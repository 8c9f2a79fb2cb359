package load

import (
	"slices"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads"
)

// PossibleMetrics lists the metrics that a run of the plan can have, without their values. It includes those
// that depend on events, such as a node that died or a group that never caught up. Of all possible brokers and
// percentiles, it includes those in the metric name wanted.
func PossibleMetrics(plan *workloads.Plan, wanted string) []results.Metric {
	one := int64(1)
	all := results.Latency{Count: 1, P50: &one, P90: &one, P95: &one, P99: &one, P999: &one, P9999: &one}
	last := wanted[strings.LastIndexByte(wanted, '.')+1:]
	if name := results.PercentileIn(wanted); name != "" {
		all.Others, last = map[string]*int64{name: &one}, name
	}
	_, broker, _ := strings.Cut(strings.TrimSuffix(wanted, "."+last), "@")
	rec := results.Record{
		Run: results.Run{
			Phases: Planned(plan), Ledger: results.Ledger{Sent: 1, Acked: 1, Received: 1},
			Nodes:       []results.Node{{CPUSeconds: 1, PeakAnonBytes: 1}},
			Replication: []results.Replication{{Samples: 1, P50: &one, P99: &one, CaughtUp: &results.CaughtUp{Millis: 1}}},
			Generator:   results.Generator{Lateness: all},
		},
	}
	rec.Run.Ledger.Groups = []results.GroupLedger{{Expected: 1, Received: 1, Unordered: !checksOrder(plan)}}
	producers, consumers := []string{""}, []string{""}
	for i := range plan.Producers {
		if len(plan.Producers) > 1 { // a single group has no metrics of its own
			producers = append(producers, plan.Producers[i].Name)
		}
	}
	for i := range plan.Consumers {
		if len(plan.Consumers) > 1 {
			consumers = append(consumers, plan.Consumers[i].Name)
		}
	}
	for i := range rec.Run.Phases {
		p := &rec.Run.Phases[i]
		p.CatchUp = &results.CatchUp{}
		rec.Points = append(rec.Points, results.Point{
			SpanMillis: 1, Phase: p.Name, Lag: map[string]int64{"": 0}, Nodes: map[string]results.NodePoint{"": {CPU: 1}},
			Ops: map[string]results.OpPoint{results.OpSend: {Count: 1}},
		})
		add := func(name string, groups []string) {
			for _, group := range groups {
				p.Operations = append(p.Operations, results.Operation{
					Name: name, Group: group, Planned: 1, Count: 1, Sends: 1, CompletedBytes: 1, Latency: all, ServiceTime: all,
				})
			}
		}
		if len(plan.Phases[i].Arrivals) > 0 {
			add(results.OpSend, producers)
		} else if !plan.Phases[i].Drain { // sends of earlier phases may complete in it
			for _, group := range producers {
				p.Operations = append(p.Operations, results.Operation{Name: results.OpSend, Group: group, Completed: 1, CompletedBytes: 1})
			}
		}
		add(results.OpReply, producers)
		add(results.OpReceive, consumers)
		add(results.OpDelivery, consumers)
		for _, o := range p.Operations {
			if o.Broker, o.ServiceTime = broker, (results.Latency{}); broker != "" && o.Group == "" {
				p.Brokers = append(p.Brokers, o)
			}
		}
	}
	gaps := map[string]int64{results.GapServer: 0, results.GapRead: 0, results.GapClient: 0, results.GapConsume: 0}
	rec.Run.Faults = []results.Fault{{Action: results.Died, Gap: gaps}}
	for _, f := range plan.Faults() {
		rec.Run.Faults = append(rec.Run.Faults, results.Fault{Action: string(f.Action), Gap: gaps})
	}
	return rec.Metrics()
}

// Workload returns what identifies a plan in the record of its run. set has the values of --set.
func Workload(p *workloads.Plan, set []string) results.Workload {
	return results.Workload{
		Name: p.Name, File: p.File, SHA256: p.SHA256, FilesSHA256: p.FilesSHA256, Seed: p.Seed,
		Set: append([]string{}, set...), LeftOut: p.LeftOut, Text: p.Text,
	}
}

// hasClosedLoop reports whether a phase has a closed loop for a producer group or, with "", for any.
func hasClosedLoop(p *workloads.Phase, producer string) bool {
	return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool {
		return a.Process == workloads.Closed && (producer == "" || a.Producer == producer)
	})
}

// Planned returns the phases of a load that has not begun. They are written before the run,
// so that the results have them even if the generator is killed.
func Planned(plan *workloads.Plan) (all []results.Phase) {
	for i := range plan.Phases {
		p := &plan.Phases[i]
		all = append(all, results.Phase{Name: p.Name, Warmup: p.Warmup, Closed: hasClosedLoop(p, "")})
	}
	return all
}
