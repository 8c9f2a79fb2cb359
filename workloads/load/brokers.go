package load

import (
	"context"
	"maps"
	"slices"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/load/internal/recorder"
)

// measured has the tallies of one broker, or of all together. The collector owns it until it ends.
type measured struct {
	totals recorder.Grid[recorder.Tally] // by phase and stream

	interval       recorder.Tally  // of the current interval
	failedRequests int64           // request-reply calls that failed in it
	ops            map[string]bool // the operations that a broker has had
}

// at returns the tallies of a broker, or for "" those of all together.
func (e *engine) at(broker string) *measured {
	if e.brokers[broker] == nil {
		streams := len(e.plan.Producers) + len(e.plan.Consumers)
		e.brokers[broker] = &measured{totals: recorder.NewGrid[recorder.Tally](len(e.phases), streams), ops: map[string]bool{}}
	}
	return e.brokers[broker]
}

// brokerNames returns "", for all together, followed by the sorted names of the brokers.
func (e *engine) brokerNames() []string { return slices.Sorted(maps.Keys(e.brokers)) }

// brokerOperations returns each broker's part of the operations of a phase.
func (e *engine) brokerOperations(i int, of []results.Operation) (out []results.Operation) {
	for _, broker := range e.brokerNames()[1:] {
		tallies := e.at(broker).totals.Phase(i)
		total, requests := recorder.SumTallies(tallies), new(recorder.Tally)
		for g, p := range e.plan.Producers {
			if p.Request {
				requests.Add(&tallies[g])
			}
		}
		for _, o := range append(deliveryOperations("", 0, total),
			e.sendOperation("", countOutcomes(total), total, total.Errors()-requests.Errors()),
			e.replyOperation("", countOutcomes(requests), requests),
		) {
			if o.Planned+o.Count+o.Completed > 0 &&
				slices.ContainsFunc(of, func(all results.Operation) bool { return all.Name == o.Name }) {
				o.Broker, o.ServiceTime, o.ErrorLatency, o.Priorities = broker, results.Latency{}, results.Latency{}, nil
				out = append(out, o)
			}
		}
	}
	return out
}

// checkBrokers rejects a threshold on a broker that has none of the run's topics, if the target can tell.
func (e *engine) checkBrokers(ctx context.Context) error {
	if e.admin.brokers == nil || !slices.ContainsFunc(e.plan.Thresholds, func(t workloads.Threshold) bool { return t.Broker != "" }) {
		return nil
	}
	var all []string
	for _, t := range e.plan.Topics {
		for _, topic := range e.topicsToCheck(t.Name) {
			names, err := e.admin.brokers.Brokers(ctx, topic)
			if err != nil {
				return i18n.Errorf("looking up the brokers of topic %s: %w", topic, err)
			}
			all = append(all, names...)
		}
	}
	return e.plan.CheckBrokers(all)
}
