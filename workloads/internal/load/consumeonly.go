package load

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
)

// backlogReader finds the backlog of a run without producers, which cannot derive its backlog from acknowledgements. It
// reads the end offsets of the queues instead: once before the members start, and then at each lagInterval. The members
// handle no message before the load begins, so that the backlog is drained during the phases.
type backlogReader struct {
	layout    *layout.Layout
	clock     *clock.Run
	groups    consumerGroups
	collector *collector
}

// readBacklogs passes the positions of all groups to the ledger.
func (b *backlogReader) readBacklogs(ctx context.Context) error {
	return b.groups.each(func(g *consumerGroup) error {
		positions, err := g.fetchPositions(ctx)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.name(), err)
		}

		for q, p := range positions {
			if g.spec.Broadcast { // the members of a broadcast group keep their own offsets
				p.Committed = -1
			}
			if g.spec.FromLast && p.Committed < 0 && !b.clock.HasStart() {
				p.Committed = p.Max
			}
			positions[q] = p
		}

		b.collector.ledger.SetPositions(g.index, positions)
		return nil
	})
}

// watchBacklogs repeats readBacklogs until ctx ends.
func (b *backlogReader) watchBacklogs(ctx context.Context) {
	for clock.Sleep(b.layout.ScaleTimeout(lagInterval), ctx.Done()) {
		poll, cancel := context.WithTimeout(ctx, b.layout.ScaleTimeout(queryTimeout))
		err := b.readBacklogs(poll)
		cancel()
		if err != nil && ctx.Err() == nil {
			b.collector.recordFailedRequest(driver.OpQueryLag, err)
		}
	}
}
