package setup

import (
	"context"
	"log/slog"
	"slices"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/resources"
)

// Preflight refuses a plan that cannot work on this target or in these generators, before any load is sent.
type Preflight struct {
	Layout     *layout.Layout
	Log        *slog.Logger
	Groups     drive.ConsumerGroups
	Generators collect.Fleet

	// A check is left out if the interface that it needs is nil.
	Pinger      driver.Pinger
	Clients     driver.Preflight
	Brokers     driver.BrokerLister
	Connections driver.ConnectionCounter
}

// Run makes all checks, and returns the first error.
func (p *Preflight) Run(ctx context.Context) error {
	return RunSteps(ctx, p.checkProducerGroups, p.checkClients, p.checkBrokers, p.checkFileLimits)
}

// topicsToCheck returns the names of a plan's topic on the target. The run creates all topics of a count
// identically, so only the first is checked, unless they have existed before.
func (p *Preflight) topicsToCheck(name string) []string {
	all := p.Layout.Topics[name].Names
	if p.Layout.Topics[name].Own {
		return all[:1]
	}
	return all
}

// checkProducerGroups refuses the producer groups in which the run could get the transaction checks of
// others. It must precede checkClients, which joins these groups.
func (p *Preflight) checkProducerGroups(ctx context.Context) error {
	transactions, canAsk := p.Clients.(driver.TransactionPreflight)

	for _, group := range p.Layout.Resources.OfKind(resources.ProducerGroup) {
		if group.MayReceiveAll() {
			continue
		}
		if !canAsk {
			return group.RefuseTransactions()
		}

		err := drive.ForEachTopic(ctx, p.Layout.Topics[group.Topic], func(ctx context.Context, _ int, topic string) error {
			switch accepts, err := transactions.AcceptsTransactions(ctx, topic); {
			case err != nil:
				return i18n.Errorf("%s %s cannot use topic %s: %w", i18n.Sprintf("producer group"), group.PlanName, topic, err)
			case accepts:
				return group.RefuseTransactions()
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkClients checks that the target accepts the producers and consumers of the plan, and returns the first error.
func (p *Preflight) checkClients(ctx context.Context) error {
	if p.Clients == nil {
		return nil
	}

	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(drive.MaxChecks)

	check := func(who i18n.Message, name, topic string, f func() error) {
		checks.Go(func() error {
			if err := f(); err != nil {
				return i18n.Errorf("%s %s cannot use topic %s: %w", who, name, topic, err)
			}
			return nil
		})
	}

	for i := range p.Layout.Plan.Producers {
		spec := &p.Layout.Plan.Producers[i]
		group := p.Layout.ProducerGroup(spec)
		for _, topic := range p.topicsToCheck(spec.Topic) {
			check(i18n.Sprintf("producer group"), spec.Name, topic, func() error {
				return p.Clients.CheckSend(ctx, group, topic, driver.MessageTypes(spec))
			})
		}
	}

	for _, g := range p.Groups {
		for _, topic := range p.topicsToCheck(g.Spec.Topic) {
			c := g.Config()
			c.Instance = "check" + p.Layout.RunMark() // a check may have to join the group
			c.Topic = topic
			c.TopicCount = 0
			check(i18n.Sprintf("consumer group"), c.Group, topic, func() error { return p.Clients.CheckReceive(ctx, c) })
		}
	}

	return checks.Wait()
}

// checkBrokers rejects a threshold on a broker that has none of the run's topics, if the admin client can list a
// topic's brokers.
func (p *Preflight) checkBrokers(ctx context.Context) error {
	namesBroker := func(t workloads.Threshold) bool { return t.Broker != "" }
	if p.Brokers == nil || !slices.ContainsFunc(p.Layout.Plan.Thresholds, namesBroker) {
		return nil
	}

	var all []string
	for _, t := range p.Layout.Plan.Topics {
		for _, topic := range p.topicsToCheck(t.Name) {
			names, err := p.Brokers.Brokers(ctx, topic)
			if err != nil {
				return i18n.Errorf("looking up the brokers of topic %s: %w", topic, err)
			}
			all = append(all, names...)
		}
	}

	return p.Layout.Plan.CheckBrokers(all)
}
