package load

import (
	"context"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/generator"
)

// rewind resets a group's offsets, tells the ledger which messages to expect again, and waits for them.
func (co *coordinator) rewind(ctx context.Context, at time.Duration, r *workloads.Rewind) {
	g := co.groupOf(r.Group)
	ev := results.Event{What: "rewind", Group: r.Group, Rewind: &results.Rewind{FirstMillis: -1}}
	co.startEvent(at, ev, func() (i18n.Message, error) {
		// The end of the run must not leave a rewind half done, or make it fail, unless the target is slow.
		ctx, cancel := withGrace(ctx, generator.AbortGrace)
		defer cancel()

		co.collector.awaitJournals()
		to, place := co.rewindTarget(r, at)
		own := &replay{ev.Rewind, co.clock.Timestamp()}
		before, set, err := co.resetGroup(ctx, g, own, to)
		if err != nil {
			return i18n.Message{}, i18n.CodedErrorf("rewind.failed", "resetting the group to %s: %w", place, err)
		}

		co.sampleLagPeak(at, g.spec)
		ev.Rewind.Queues = len(set)
		co.announce(ev, setTo(place, len(set)))
		for q, offset := range set {
			topic, queue := g.topics.Locate(q)
			if exact, err := co.isExactRewind(ctx, topic, queue, to, offset, before[q]); err != nil {
				co.log.Warn("checking whether a rewind is exact", "queue", q.ID, "error", err)
			} else if exact {
				ev.Rewind.Exact++
			}
		}
		co.awaitReplay(g, own)
		return setTo(place, len(set)), nil
	})
}

// withGrace returns a context that ends some time after its parent.
func withGrace(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		clock.Sleep(grace, ctx.Done())
		cancel()
	})

	return ctx, func() {
		stop()
		cancel()
	}
}

func setTo(place i18n.Message, queues int) i18n.Message {
	if queues == 1 {
		return i18n.Coded("rewind.doneOne", "reset to %s in 1 queue", place)
	}
	return i18n.Coded("rewind.done", "reset to %s in %d queues", place, queues)
}

// resetGroup resets the group's offsets at the brokers. It returns the positions just before, and the new offsets.
// Membership must not change meanwhile, because a leaving member would commit its old offset.
func (co *coordinator) resetGroup(
	ctx context.Context, g *consumerGroup, own *replay, to driver.Place,
) (before map[driver.Queue]driver.Position, set map[driver.Queue]int64, err error) {
	g.changing.Lock()
	defer g.changing.Unlock()

	before, err = co.positions(ctx, g)
	if err != nil {
		return nil, nil, i18n.CodedErrorf("rewind.queryFailed", "querying the group's offsets: %w", err)
	}

	co.collector.record(func(a *accounting.Aggregator) {
		if g.replay != nil {
			a.UpdateRewind(g.index, g.replay.began, g.replay.Rewind)
		}
		g.replay = own
		a.BeginRewind(g.index)
	})
	set, err = co.resetOffsets(ctx, g, to, g.size() > 0)
	co.collector.record(func(a *accounting.Aggregator) { a.Ledger.EndRewind(g.index, set, before) })
	own.Expected, _ = co.collector.ledger.ReplayProgress(g.index)
	return before, set, err
}

// rewindTarget returns the target of a rewind, in the broker's clock, and a description of it.
func (co *coordinator) rewindTarget(r *workloads.Rewind, at time.Duration) (driver.Place, i18n.Message) {
	switch {
	case r.First:
		return driver.Place{Offset: 0}, i18n.Coded("rewind.first", "the first message")
	case r.Last:
		return driver.Place{Offset: -1}, i18n.Coded("rewind.last", "the end")
	case r.Offset != nil:
		return driver.Place{Offset: *r.Offset}, i18n.Coded("rewind.offset", "offset %d", *r.Offset)
	case r.Phase != "":
		i := slices.IndexFunc(co.clock.Phases, func(p workloads.Phase) bool { return p.Name == r.Phase })
		return driver.Place{At: co.clock.Start.Add(co.clock.From(i) + co.targetClock.ahead)},
			i18n.Coded("rewind.phase", "the start of phase %s", r.Phase)
	}

	return driver.Place{At: co.clock.Start.Add(at - r.Back + co.targetClock.ahead)}, i18n.Coded("rewind.earlier",
		"%s earlier", r.Back)
}

// isExactRewind reports whether a queue was set to exactly the right offset. For a rewind to a time, the right
// offset is that of the first message stored at that time or later.
func (co *coordinator) isExactRewind(
	ctx context.Context, topic string, q driver.Queue, to driver.Place, offset int64, p driver.Position,
) (bool, error) {
	switch {
	case to.At.IsZero() && to.Offset < 0:
		return offset >= p.Max, nil // messages may have arrived since the query
	case to.At.IsZero():
		return offset == min(max(to.Offset, p.Min), max(p.Max, offset)), nil
	}

	if offset > p.Min {
		earlier, found, err := co.admin.rewinder.Stored(ctx, topic, q, offset-1)
		if err != nil || (found && !earlier.Before(to.At.Truncate(time.Millisecond))) {
			return false, err
		}
	}

	first, found, err := co.admin.rewinder.Stored(ctx, topic, q, offset)
	return err == nil && (!found || !first.Before(to.At.Truncate(time.Millisecond))), err
}

const replayTimeout = 60 * time.Second // counts only while the group has members

// replay is the progress of a rewind.
type replay struct {
	*results.Rewind
	began time.Time
}

// awaitReplay follows a rewind until its messages have been replayed, or until the next rewind takes its place.
func (co *coordinator) awaitReplay(g *consumerGroup, r *replay) {
	for timeout, open, over := replayTimeout, true, false; ; open = clock.Sleep(shortRound, co.clientsClosed) {
		if g.size() > 0 {
			timeout -= shortRound
		}

		co.collector.view(func(a *accounting.Aggregator) {
			if g.replay == r {
				a.UpdateRewind(g.index, r.began, r.Rewind)
				if r.Replayed >= r.Expected || timeout <= 0 || !open {
					g.replay = nil
				}
			}
			over = g.replay != r
		})

		if over {
			return
		}
	}
}

func rewindResult(r *results.Rewind) i18n.Message {
	if r.FirstMillis < 0 {
		return i18n.Coded("rewind.replayed", "%d of %d messages were replayed", r.Replayed, r.Expected)
	}
	return i18n.Coded("rewind.replayedAfter", "%d of %d messages were replayed, the first after %s",
		r.Replayed, r.Expected, time.Duration(r.FirstMillis)*time.Millisecond)
}
