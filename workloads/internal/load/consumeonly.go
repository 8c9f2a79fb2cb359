package load

import (
	"context"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
)

// A run without producers cannot derive its backlog from acknowledgements. The run reads the end offsets of the queues
// instead: once before the members start, and then at each lagInterval. The members handle no message before the load
// begins, so that the backlog is drained during the phases.

// readsBacklog reports whether the backlog comes from the ends of the queues.
func (co *coordinator) readsBacklog() bool {
	return co.plan.ConsumesOnly() && co.admin.positions != nil
}

// knowsOutstanding reports whether the ledger knows all deliveries that are still to come.
func (co *coordinator) knowsOutstanding() bool {
	return co.readsBacklog() ||
		(!co.plan.ConsumesOnly() && !slices.ContainsFunc(co.plan.Producers, func(p workloads.Producer) bool { return p.OneWay }))
}

// readBacklogs passes the positions of all groups to the ledger.
func (co *coordinator) readBacklogs(ctx context.Context) error {
	return co.eachGroup(func(g *consumerGroup) error {
		positions, err := co.positions(ctx, g)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.name(), err)
		}

		for q, p := range positions {
			if g.spec.Broadcast { // the members of a broadcast group keep their own offsets
				p.Committed = -1
			}
			if g.spec.FromLast && p.Committed < 0 && !co.clock.HasStart() {
				p.Committed = p.Max
			}
			positions[q] = p
		}

		co.collector.ledger.SetPositions(g.index, positions)
		return nil
	})
}

// watchBacklogs repeats readBacklogs until ctx ends.
func (co *coordinator) watchBacklogs(ctx context.Context) {
	for co.readsBacklog() && clock.Sleep(co.layout.ScaleTimeout(lagInterval), ctx.Done()) {
		poll, cancel := context.WithTimeout(ctx, co.layout.ScaleTimeout(lagTimeout))
		err := co.readBacklogs(poll)
		cancel()
		if err != nil && ctx.Err() == nil {
			co.requestFailed(driver.OpQueryLag, err)
		}
	}
}
