package setup

import (
	"context"
	"errors"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/resources"
)

// RegisterTimeout exceeds the 30 s in which a broker registers with a name server that has just started.
const RegisterTimeout = 40 * time.Second

// RunSteps calls the steps in order, until one fails.
func RunSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// AwaitTarget waits for brokers to register. Any other error is returned at once.
func (p *Preflight) AwaitTarget(ctx context.Context) error {
	if p.Pinger == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, RegisterTimeout)
	defer cancel()

	for {
		err := p.Pinger.Ping(ctx)
		if err == nil {
			return nil
		}
		if !errors.Is(err, driver.ErrNoBroker) || !clock.Sleep(drive.SetupPollInterval, ctx.Done()) {
			return i18n.Errorf("reaching the cluster: %w", err)
		}
	}
}

// CheckTopicsExist must precede every send, because a broker with autoCreateTopicEnable would create a missing topic.
// The session's lookup of clusters cannot replace it: that lookup precedes AwaitTarget, and tolerates errors.
func (p *Preflight) CheckTopicsExist(ctx context.Context) error {
	if p.Brokers == nil {
		return nil
	}

	// The preflight checks the other existing topics, in the way in which their clients reach them.
	var names []string
	for _, t := range p.Layout.Resources.OfKind(resources.Topic).Existing() {
		if p.Layout.Plan.IsApplicationTopic(t.PlanName) || t.Purpose == resources.Traces {
			names = append(names, t.Names()...)
		}
	}

	return driver.ForEach(ctx, len(names), drive.AdminConcurrency, func(ctx context.Context, i int) error {
		topic := names[i]
		_, err := p.Brokers.Brokers(ctx, topic)
		if errors.Is(err, driver.ErrNoTopic) {
			err = driver.ErrNoTopic // the name server's own words add nothing
		}
		if err != nil {
			return i18n.Errorf("looking up the existing topic %s: %w", topic, err)
		}
		return nil
	})
}
