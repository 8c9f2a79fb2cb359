package drive

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
)

// RewindRunner carries out the rewinds of the plan.
type RewindRunner struct {
	Clock         *clock.Run
	Log           *slog.Logger
	Collector     *collect.Collector
	Events        *collect.EventLog
	SampleLag     LagSampler
	TargetAhead   time.Duration   // how far the target's clock is ahead of this machine's
	ClientsClosed <-chan struct{} // closed when the last delivery has been accounted for
}

// startRewind resets a group's offsets, tells the ledger which messages to expect again, and waits for them, all in the
// background.
func (r *RewindRunner) startRewind(ctx context.Context, at time.Duration, g *ConsumerGroup, spec *workloads.Rewind) {
	ev := results.Event{What: "rewind", Group: spec.Group, Rewind: &results.Rewind{FirstMillis: -1}}
	r.Events.StartEvent(at, ev, func() (i18n.Message, error) {
		// The end of the run must not leave a rewind half done, or make it fail, unless the target is slow.
		ctx, cancel := withGrace(ctx, generator.AbortGrace)
		defer cancel()

		r.Collector.AwaitJournals()
		to, place := r.resolvePlace(spec, at, g.Topics)
		progress := &replay{ev.Rewind, r.Clock.Timestamp()}
		before, offsets, err := r.resetGroup(ctx, g, progress, to)
		if err != nil {
			return i18n.Message{}, i18n.CodedErrorf("rewind.failed", "resetting the group to %s: %w", place, err)
		}

		r.SampleLag(at, g.Spec)
		ev.Rewind.Queues = len(offsets)
		r.Events.AnnounceEvent(ev, describeReset(place, len(offsets)))

		for q, offset := range offsets {
			if isExact, err := isExactRewind(ctx, g, q, to, offset, before[q]); err != nil {
				r.Log.Warn("checking whether a rewind is exact", "queue", q.ID, "error", err)
			} else if isExact {
				ev.Rewind.Exact++
			}
		}

		r.awaitReplay(g, progress)
		return describeReset(place, len(offsets)), nil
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

func describeReset(place i18n.Message, queues int) i18n.Message {
	if queues == 1 {
		return i18n.Coded("rewind.doneOne", "reset to %s in 1 queue", place)
	}
	return i18n.Coded("rewind.done", "reset to %s in %d {queue|queues}", place, queues)
}

// resetGroup resets the group's offsets at the brokers. It returns the positions just before, and the new offsets.
func (r *RewindRunner) resetGroup(
	ctx context.Context, g *ConsumerGroup, progress *replay, to driver.Place,
) (before map[driver.Queue]driver.Position, offsets map[driver.Queue]int64, err error) {
	// Membership must not change meanwhile, because a leaving member would commit its old offset.
	g.changing.Lock()
	defer g.changing.Unlock()

	before, err = g.FetchPositions(ctx)
	if err != nil {
		return nil, nil, i18n.CodedErrorf("rewind.queryFailed", "querying the group's offsets: %w", err)
	}

	// The ledger must know of the rewind before the reset, because replayed messages may arrive before its response.
	r.Collector.RecordAfterRound(func(a *accounting.Aggregator) {
		if g.replay != nil { // an earlier rewind keeps what it has reached
			a.UpdateRewind(g.Index, g.replay.began, g.replay.Rewind)
		}
		g.replay = progress
		a.BeginRewind(g.Index)
	})

	offsets, err = g.resetOffsets(ctx, to, g.Size() > 0)
	r.Collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Ledger.EndRewind(g.Index, offsets, before) })
	progress.Expected, _ = r.Collector.Ledger.ReplayProgress(g.Index)
	return before, offsets, err
}

// resolvePlace returns the place to which a rewind goes, in the broker's clock, and a description of it.
func (r *RewindRunner) resolvePlace(
	spec *workloads.Rewind, at time.Duration, topics *layout.TopicSet,
) (driver.Place, i18n.Message) {
	placeAt := func(d time.Duration) driver.Place { return driver.Place{At: r.Clock.Start.Add(d + r.TargetAhead)} }

	switch {
	case spec.First:
		return driver.Place{Offset: 0}, i18n.Coded("rewind.first", "the first message")
	case spec.Last:
		return driver.Place{Offset: -1}, i18n.Coded("rewind.last", "the end")
	case spec.Offset != nil:
		return driver.Place{Offset: *spec.Offset}, i18n.Coded("rewind.offset", "offset %d", *spec.Offset)
	case spec.Phase != "":
		phase := slices.IndexFunc(r.Clock.Phases, func(p workloads.Phase) bool { return p.Name == spec.Phase })
		return placeAt(r.Clock.From(phase)), i18n.Coded("rewind.phase", "the start of phase %s", spec.Phase)
	case spec.Back > at && !topics.Own: // what came before the run is the application's history
		return placeAt(0), i18n.Coded("rewind.start", "the start of the run")
	default:
		return placeAt(at - spec.Back), i18n.Coded("rewind.earlier", "%s earlier", spec.Back)
	}
}

// isExactRewind reports whether a queue of a group was set to exactly the right offset. For a rewind to a time, the right
// offset is that of the first message stored at that time or later.
func isExactRewind(
	ctx context.Context, g *ConsumerGroup, q driver.Queue, to driver.Place, offset int64, before driver.Position,
) (bool, error) {
	switch {
	case to.At.IsZero() && to.Offset < 0:
		return offset >= before.Max, nil // messages may have arrived since the query
	case to.At.IsZero():
		return offset == min(max(to.Offset, before.Min), max(before.Max, offset)), nil
	}

	topic, queue := g.Topics.Locate(q)
	wanted := to.At.Truncate(time.Millisecond) // brokers store times in milliseconds
	if offset > before.Min {
		previous, found, err := g.rewinder.Stored(ctx, topic, queue, offset-1)
		skipsMessage := found && !previous.Before(wanted)
		if err != nil || skipsMessage {
			return false, err
		}
	}

	first, found, err := g.rewinder.Stored(ctx, topic, queue, offset)
	replaysTooMuch := found && first.Before(wanted)
	return err == nil && !replaysTooMuch, err
}

const replayTimeout = 60 * time.Second // counts only while the group has members

// replay is the progress of a rewind.
type replay struct {
	*results.Rewind
	began time.Time
}

// awaitReplay follows a rewind until its messages have been replayed, or until the next rewind takes its place.
func (r *RewindRunner) awaitReplay(g *ConsumerGroup, progress *replay) {
	remaining := replayTimeout
	isLastUpdate := false
	for {
		if g.Size() > 0 {
			remaining -= collect.ShortRound
		}

		isOver := true
		r.Collector.View(func(a *accounting.Aggregator) {
			if g.replay != progress {
				return
			}

			a.UpdateRewind(g.Index, progress.began, progress.Rewind)
			isOver = progress.Replayed >= progress.Expected || remaining <= 0 || isLastUpdate
			if isOver {
				g.replay = nil
			}
		})
		if isOver {
			return
		}

		isLastUpdate = !clock.Sleep(collect.ShortRound, r.ClientsClosed)
	}
}
