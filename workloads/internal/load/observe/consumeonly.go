package observe

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
)

// BacklogReader finds the backlog of a run without producers, which cannot derive its backlog from acknowledgements. It
// reads the end offsets of the queues instead: once before the members start, and then at each lagInterval. The members
// handle no message before the load begins, so that the backlog is drained during the phases.
type BacklogReader struct {
	Layout    *layout.Layout
	Clock     *clock.Run
	Groups    drive.ConsumerGroups
	Collector *collect.Collector
}

// ReadBacklogs passes the positions of all groups to the ledger.
func (b *BacklogReader) ReadBacklogs(ctx context.Context) error {
	return b.Groups.Each(func(g *drive.ConsumerGroup) error {
		positions, err := g.FetchPositions(ctx)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.Name(), err)
		}

		for q, p := range positions {
			if g.Spec.Broadcast { // the members of a broadcast group keep their own offsets
				p.Committed = -1
			}
			if g.Spec.FromLast && p.Committed < 0 && !b.Clock.HasStart() {
				p.Committed = p.Max
			}
			positions[q] = p
		}

		b.Collector.Ledger.SetPositions(g.Index, positions)
		return nil
	})
}

// WatchBacklogs repeats ReadBacklogs until ctx ends.
func (b *BacklogReader) WatchBacklogs(ctx context.Context) {
	for clock.Sleep(b.Layout.ScaleTimeout(lagInterval), ctx.Done()) {
		poll, cancel := context.WithTimeout(ctx, b.Layout.ScaleTimeout(collect.QueryTimeout))
		err := b.ReadBacklogs(poll)
		cancel()
		if err != nil && ctx.Err() == nil {
			b.Collector.RecordFailedRequest(driver.OpQueryLag, err)
		}
	}
}
