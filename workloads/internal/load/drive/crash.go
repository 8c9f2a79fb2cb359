package drive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/generator"
)

// startCrash crashes members of a group in the background. The event ends when their replacements own their queues.
func (s *Scheduler) startCrash(ctx context.Context, at time.Duration, crash *workloads.Crash) {
	g := s.Groups.byName(crash.Group)
	s.SampleLag(at, g.Spec)

	ev := results.Event{AtMillis: at.Milliseconds(), What: "crash", Group: crash.Group}
	s.Events.StartEvent(at, ev, func() (i18n.Message, error) {
		crashed, err := g.crashOldest(ctx, crash)
		if err != nil || len(crashed) == 0 {
			return i18n.Coded("crash.empty", "there was no member to crash"), err
		}

		text := i18n.Coded("crash.crashed", "%s crashed", joinNames(crashed))
		s.Events.AnnounceEvent(ev, text)
		if crash.For == 0 || !s.Clock.WaitUntil(at+crash.For) {
			return text, nil
		}

		joined, err := g.replaceCrashed(ctx, len(crashed))
		if len(joined) > 0 {
			text = i18n.Coded("crash.replaced", "%s crashed, and %s joined %s later", joinNames(crashed), joinNames(joined), crash.For)
		}
		return g.awaitJoined(ctx, text, joined, err)
	})
}

// crashOldest crashes the oldest members at the same time, and returns them. The group may have fewer than the event names.
func (g *ConsumerGroup) crashOldest(ctx context.Context, crash *workloads.Crash) ([]*member, error) {
	g.changing.Lock()
	defer g.changing.Unlock()

	g.mu.Lock()
	crashed := slices.Clone(g.members[:min(crash.Members, len(g.members))])
	membersLeft := len(g.members) - len(crashed)
	g.mu.Unlock()

	if len(crashed) == 0 {
		return nil, nil
	}
	if crash.For == 0 {
		g.want -= len(crashed)
	}

	g.collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Crash(g.Index, membersLeft) })

	var crashes errgroup.Group
	for _, m := range crashed {
		g.forgetMember(m)
		crashes.Go(func() error {
			if err := m.host.Crash(ctx, m.MemberID); !errors.Is(err, generator.ErrStopped) {
				return m.host.AnnotateError(err)
			}
			return nil
		})
	}
	return crashed, crashes.Wait()
}

// replaceCrashed starts n members, or fewer if the group was resized since the crash.
func (g *ConsumerGroup) replaceCrashed(ctx context.Context, n int) (joined []*member, err error) {
	g.changing.Lock()
	defer g.changing.Unlock()

	for range min(n, g.want-g.Size()) {
		g.announceSize(g.Size() + 1)
		m, err := g.startMemberWithRetry(ctx)
		if err != nil {
			return joined, err
		}
		joined = append(joined, m)
	}
	return joined, nil
}

func joinNames(members []*member) string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.name
	}
	return strings.Join(names, ", ")
}
