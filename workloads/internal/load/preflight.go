package load

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// maxChecks bounds how many checks before the load run concurrently.
const maxChecks = 16

// topicsToCheck returns the names of a plan's topic on the target. The run creates all topics of a count
// identically, so only the first is checked, except in client-only mode.
func (co *coordinator) topicsToCheck(name string) []string {
	all := co.layout.Topics[name].Names
	if !co.cfg.ClientOnly {
		return all[:1]
	}
	return all
}

// preflight checks that the target accepts the producers and consumers of the plan, and returns the first error.
func (co *coordinator) preflight(ctx context.Context) error {
	if co.cfg.Preflight == nil {
		return nil
	}

	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(maxChecks)

	check := func(who i18n.Message, name, topic string, f func() error) {
		checks.Go(func() error {
			if err := f(); err != nil {
				return i18n.Errorf("%s %s cannot use topic %s: %w", who, name, topic, err)
			}
			return nil
		})
	}
	for i := range co.plan.Producers {
		p := &co.plan.Producers[i]
		group := co.layout.ProducerGroup(p)
		for _, topic := range co.topicsToCheck(p.Topic) {
			check(i18n.Sprintf("producer group"), group, topic, func() error {
				return co.cfg.Preflight.CheckSend(ctx, group, topic, driver.MessageTypes(p))
			})
		}
	}

	for _, g := range co.groups {
		for _, topic := range co.topicsToCheck(g.spec.Topic) {
			c := g.config()
			c.Instance = "check" + co.layout.RunMark() // a check may have to join the group
			c.Topic = topic
			c.TopicCount = 0
			check(i18n.Sprintf("consumer group"), c.Group, topic, func() error { return co.cfg.Preflight.CheckReceive(ctx, c) })
		}
	}

	return checks.Wait()
}

// checkBrokers rejects a threshold on a broker that has none of the run's topics, if the admin client can list a
// topic's brokers.
func (co *coordinator) checkBrokers(ctx context.Context) error {
	if co.admin.brokers == nil || !slices.ContainsFunc(co.plan.Thresholds, func(t workloads.Threshold) bool {
		return t.Broker != ""
	}) {
		return nil
	}

	var all []string
	for _, t := range co.plan.Topics {
		for _, topic := range co.topicsToCheck(t.Name) {
			names, err := co.admin.brokers.Brokers(ctx, topic)
			if err != nil {
				return i18n.Errorf("looking up the brokers of topic %s: %w", topic, err)
			}
			all = append(all, names...)
		}
	}

	return co.plan.CheckBrokers(all)
}
