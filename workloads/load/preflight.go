package load

import (
	"context"

	"golang.org/x/sync/errgroup"

	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// maxChecks bounds the checks before the load that run at a time.
const maxChecks = 16

// topicsToCheck returns the names of a plan's topic on the target. Of topics that the run has created alike, the
// first stands for all.
func (e *engine) topicsToCheck(name string) []string {
	all := e.topics[name].names
	if !e.cfg.ClientOnly {
		return all[:1]
	}
	return all
}

// preflight checks that the target accepts the producers and consumers of the plan, and returns the first error.
func (e *engine) preflight(ctx context.Context) error {
	if e.cfg.Preflight == nil {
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
	for i := range e.plan.Producers {
		p := &e.plan.Producers[i]
		group := e.producerGroup(p)
		for _, topic := range e.topicsToCheck(p.Topic) {
			check(i18n.Sprintf("producer group"), group, topic, func() error {
				return e.cfg.Preflight.CheckSend(ctx, group, topic, driver.MessageTypes(p))
			})
		}
	}
	for _, g := range e.groups {
		for _, topic := range e.topicsToCheck(g.spec.Topic) {
			c := g.sharedConfig()
			c.Instance = "check" + e.runMark() // a check may have to join the group
			c.Topic, c.TopicCount = topic, 0
			check(i18n.Sprintf("consumer group"), c.Group, topic, func() error { return e.cfg.Preflight.CheckReceive(ctx, c) })
		}
	}
	return checks.Wait()
}

// producerGroup returns the name of a producer group on the target.
func (e *engine) producerGroup(p *workloads.Producer) string {
	if e.cfg.ClientOnly {
		return e.names.of(p.Name)
	}
	return e.names.of("producer-" + p.Name)
}
