package setup

import (
	"context"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
)

// ClientStarter starts the clients of a run, in all generators.
type ClientStarter struct {
	Layout     *layout.Layout
	Groups     drive.ConsumerGroups
	Generators collect.Fleet
	Collector  *collect.Collector
}

// Run starts the members and the producers. It returns when the members own their queues and have consumed what was
// there before the run.
func (s *ClientStarter) Run(ctx context.Context) error {
	start := []func(context.Context) error{s.Groups.StartMembers, s.awaitBacklogs, s.startProducers}
	if s.Layout.SpreadsClients() {
		start = []func(context.Context) error{s.spreadClients, s.awaitBacklogs}
	}
	if err := RunSteps(ctx, start...); err != nil {
		return err
	}

	s.Collector.AwaitJournals() // nothing is sent if a member has just declined a message
	return nil
}

// spreadClients starts the members and the producers side by side, so that both take one interval together; see
// layout.Layout.StartOffset.
func (s *ClientStarter) spreadClients(ctx context.Context) error {
	s.Collector.ShowNotice(i18n.Sprintf("Starting the clients one by one over %s, the interval at which each polls its "+
		"routes, so that a fault meets them at different points of it …", s.Layout.RoutePollInterval.String()))

	starts, ctx := errgroup.WithContext(ctx)
	starts.Go(func() error { return s.Groups.StartMembers(ctx) })
	starts.Go(func() error { return s.startProducers(ctx) })
	return starts.Wait()
}

func (s *ClientStarter) awaitBacklogs(ctx context.Context) error {
	return s.Generators.Each(func(g *collect.Link) error { return g.AwaitBacklogs(ctx) })
}

func (s *ClientStarter) startProducers(ctx context.Context) error {
	return s.Generators.Each(func(g *collect.Link) error { return g.StartProducers(ctx) })
}

// DescribeSparseRanges says so if a fault has caused an outage, and too few clients cover the interval of their route polls.
func DescribeSparseRanges(l *layout.Layout, outages []results.Outage) []i18n.Message {
	if !l.MaySpreadClients() {
		return nil
	}

	enough := l.EnoughClients()
	fewest := enough
	var advice i18n.Message

	if n := countStartTimes(outages, results.Producers, l.MostProducers()); l.LeavesGaps(n) {
		fewest = n
		advice = i18n.Coded("advice.moreProducers", "give a producer group `count: %d`", enough)
	}
	if n := countStartTimes(outages, results.Consumers, l.MostMembers()); l.LeavesGaps(n) {
		fewest = min(fewest, n)
		more := i18n.Coded("advice.moreMembers", "give a consumer group `members: %d`, and its topic as many queues", enough)
		advice = advice.And(more)
	}
	if advice.IsZero() {
		return nil
	}

	return []i18n.Message{i18n.Coded("range.sparse",
		"too few clients (%d) cover the %s between route polls, so an application's outage lies outside the measured range in "+
			"about %d%% of the faults: %s",
		fewest, l.RoutePollInterval.String(), l.PercentOutsideRange(fewest), advice)}
}

// countStartTimes returns at how many different times the clients of an outage can have started, or 0 if
// they had no outage. All groups start side by side, so the number is at most the size of the largest group.
func countStartTimes(outages []results.Outage, clients string, largestGroup int) (n int) {
	for _, o := range outages {
		if o.Clients == clients && !o.IsDueToPlan() {
			n = max(n, min(o.PathsInUse, largestGroup))
		}
	}
	return n
}
