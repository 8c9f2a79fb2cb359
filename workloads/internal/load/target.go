package load

import (
	"context"
	"errors"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/resources"
)

// registerTimeout exceeds the 30 s in which a broker registers with a name server that has just started.
const registerTimeout = 40 * time.Second

// runSteps calls the steps in order, until one fails.
func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitTarget waits for brokers to register. Any other error is returned at once.
func (p *preflight) awaitTarget(ctx context.Context) error {
	if p.pinger == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	for {
		err := p.pinger.Ping(ctx)
		if err == nil {
			return nil
		}
		if !errors.Is(err, driver.ErrNoBroker) || !clock.Sleep(setupPollInterval, ctx.Done()) {
			return i18n.Errorf("reaching the cluster: %w", err)
		}
	}
}

// checkTopicsExist must precede every send, because a broker with autoCreateTopicEnable would create a missing topic.
// The session's lookup of clusters cannot replace it: that lookup precedes awaitTarget, and tolerates errors.
func (p *preflight) checkTopicsExist(ctx context.Context) error {
	if p.brokers == nil {
		return nil
	}

	// The preflight checks the other existing topics, in the way in which their clients reach them.
	var names []string
	for _, t := range p.layout.Resources.OfKind(resources.Topic).Existing() {
		if p.layout.Plan.IsApplicationTopic(t.PlanName) || t.Purpose == resources.Traces {
			names = append(names, t.Names()...)
		}
	}

	return driver.ForEach(ctx, len(names), adminConcurrency, func(ctx context.Context, i int) error {
		topic := names[i]
		_, err := p.brokers.Brokers(ctx, topic)
		if errors.Is(err, driver.ErrNoTopic) {
			err = driver.ErrNoTopic // the name server's own words add nothing
		}
		if err != nil {
			return i18n.Errorf("looking up the existing topic %s: %w", topic, err)
		}
		return nil
	})
}
