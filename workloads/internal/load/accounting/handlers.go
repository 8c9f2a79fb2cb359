package accounting

import (
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
)

// This file accounts for what follows a delivery: the operations processed and flow. Neither belongs to a broker.

// newFlowTracker returns nil for a plan without flows.
func (a *Aggregator) newFlowTracker() *flow.Tracker {
	if !flow.IsUsedBy(a.plan) {
		return nil
	}
	return flow.NewTracker(flow.Config{Plan: a.plan, ClockUncertainty: a.cfg.ClockUncertainty, OnEnd: a.recordFlow})
}

// importFlows must follow the ledger's import of the same round, which advances the watermark.
func (a *Aggregator) importFlows(round []*observation.Report) error {
	if a.flows == nil {
		return nil
	}

	entries := make([]*flow.Entries, len(round))
	for i, r := range round {
		if r != nil {
			entries[i] = r.Flows
		}
	}
	return a.flows.Import(entries, a.Ledger.Watermark())
}

// recordProcessed implements ledger.Config.OnProcessed.
func (a *Aggregator) recordProcessed(p ledger.Processed) {
	phase := min(p.Phase, len(a.timeline.Phases)-1)
	completedIn := a.timeline.CompletionPhase(phase, time.Duration(p.At-a.start.UnixNano()))

	lane := a.uncollected.Lane(p.Worker, len(a.plan.Producers)+p.Group)
	lane.DueUnknown = a.cfg.Unknown.DelayLevels
	lane.RecordProcessed(phase, completedIn, &p)
}

// recordFlow implements flow.Config.OnEnd.
func (a *Aggregator) recordFlow(group, phase int, at int64, latency time.Duration) {
	completedIn := a.timeline.CompletionPhase(phase, time.Duration(at-a.start.UnixNano()))
	a.uncollected.Lane(0, len(a.plan.Producers)+group).RecordFlow(phase, completedIn, latency)
}

// Work is what a drain waits for besides the sends and deliveries of the ledger.
type Work struct {
	Unprocessed int64 // messages that are in handlers
	NoResult    int64 // requests that a service has not answered
	Results     int64 // messages so far that belong to a request
}

// Work returns the state after the latest round.
func (a *Aggregator) Work() (w Work) {
	for _, g := range a.generators {
		w.Unprocessed += g.unprocessed
	}

	for group, c := range a.plan.Consumers {
		if c.Match != nil {
			matches := a.Matches(group)
			w.NoResult += matches.NoResult
			w.Results += matches.Messages - matches.Ignored
		}
	}
	return w
}

// Matches returns the counts so far of a consumer group with a workloads.Match.
func (a *Aggregator) Matches(group int) results.Matches { return a.flows.Matches(group) }

// describeHandlers adds to the ledger's groups what they do with their messages.
func (a *Aggregator) describeHandlers(groups []results.GroupLedger) {
	for i, c := range a.plan.Consumers {
		if c.Publish != nil {
			groups[i].Publishes = c.Publish.Topic
		}
		if c.Match != nil {
			groups[i].Matches = new(a.Matches(i))
		}
	}
}

// groupTally is the part that a consumer group has of an operation in a phase.
type groupTally struct {
	name string
	*recorder.Tally
	missing int64 // messages that should have completed, and rank slowest
	skipped int64 // messages that were planned, and that a rewind has passed over
}

// handlerOperations returns the operations processed and flow of a phase.
func (a *Aggregator) handlerOperations(phase int) []results.Operation {
	var processed, flows []groupTally
	for g := range a.plan.Consumers {
		c := &a.plan.Consumers[g]
		t := a.totals().At(phase, len(a.plan.Producers)+g)

		if a.plan.TimesProcessing(c) {
			owed := max(t.Expected, t.Received) // nothing is expected of a group whose filter only the broker can evaluate
			skipped := a.skipped.At(phase, g).all
			missing := max(0, owed-t.CountTimes(recorder.ProcessedLatency)-t.UntimedProcessed-skipped)
			processed = append(processed, groupTally{name: c.Name, Tally: t, missing: missing, skipped: skipped})
		}
		if a.plan.EndsFlow(c) {
			flows = append(flows, groupTally{name: c.Name, Tally: t, missing: a.flows.Awaited(g, phase)})
		}
	}

	return append(a.listOperations(phase, processed, processedOperation), a.listOperations(phase, flows, flowOperation)...)
}

// listOperations returns an operation in total and, if the plan has several consumer groups, for each of groups. A drain lists
// only the operations that it has had.
func (a *Aggregator) listOperations(
	phase int, groups []groupTally, operationOf func(groupTally) results.Operation,
) []results.Operation {
	total := groupTally{Tally: new(recorder.Tally)}
	var ofGroups []results.Operation
	for _, g := range groups {
		total.Add(g.Tally)
		total.missing += g.missing
		total.skipped += g.skipped
		if op := operationOf(g); len(a.plan.Consumers) > 1 && op.Planned+op.Completed > 0 {
			ofGroups = append(ofGroups, op)
		}
	}

	sum := operationOf(total)
	if len(groups) == 0 || (a.timeline.Phases[phase].Drain && sum.Planned == 0) {
		return nil
	}
	return append([]results.Operation{sum}, ofGroups...)
}

func processedOperation(g groupTally) results.Operation {
	op := timedOperation(results.OpProcessed, recorder.ProcessedLatency, g)
	op.Completed = g.Completed.Processed
	op.Calls = g.Calls
	op.Planned += g.UntimedProcessed
	op.Count += g.UntimedProcessed
	return op
}

func flowOperation(g groupTally) results.Operation {
	op := timedOperation(results.OpFlow, recorder.FlowLatency, g)
	op.Completed = g.Completed.Flows
	return op
}

func timedOperation(name string, measure recorder.Measure, g groupTally) results.Operation {
	return results.Operation{
		Name:         name,
		Group:        g.name,
		Planned:      g.CountTimes(measure) + g.missing + g.skipped,
		Count:        g.CountTimes(measure),
		Errors:       map[string]int64{},
		Latency:      g.Hist[measure].Latency(g.missing),
		NegativeTime: g.Negative[measure],
	}
}
