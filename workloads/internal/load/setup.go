package load

import (
	"cmp"
	"context"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/setup"
	"rmqbench/workloads/internal/resources"
)

const (
	// unknownDelay stands for a delay that the run could not read. It is longer than any run.
	unknownDelay = 365 * 24 * time.Hour
)

// setUp brings the target and the generators to where the load can begin. Nothing is sent yet.
func (co *coordinator) setUp(ctx context.Context) error {
	checks := co.newPreflight()
	clients := &setup.ClientStarter{Layout: co.layout, Groups: co.groups, Generators: co.generators, Collector: co.collector}

	return setup.RunSteps(ctx,
		checks.AwaitTarget,
		checks.CheckTopicsExist,
		co.offsets.FindGroups,
		co.createTopics,
		co.createGroups,
		co.sharing.CheckMembers,
		checks.Run,
		co.announceTopology,
		co.confirmSending,
		co.sharing.CheckBacklogs,
		co.setStartOffsets,
		co.prepareFaults,
		co.prepareGenerators,
		clients.Run,
		co.offsets.BeginReading,
	)
}

// setUpUnlessStopped calls setUp, and cancels it if watchSetup returns an error.
func (co *coordinator) setUpUnlessStopped(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	over := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		if err := co.watchSetup(over); err != nil {
			cancel(err)
		}
	})

	err := co.setUp(ctx)
	close(over)
	watching.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// watchSetup returns an error if a node dies, a guarded group gets a foreign message, or brokers keep rejecting the
// consumers, before over is closed.
func (co *coordinator) watchSetup(over <-chan struct{}) error {
	exits := co.cfg.Exits

	// A message that was declined in the last step must still keep the load from starting.
	for !clock.IsClosed(over) || len(co.collector.Declined()) > 0 {
		select {
		case exit, ok := <-exits:
			if ok {
				return i18n.Errorf("%s died before the load began (%s): its log is %s",
					exit.Node.Name, collect.ExitCause(exit), exit.Node.Log)
			}
			exits = nil
		case declined := <-co.collector.Declined():
			return i18n.Errorf("%w: %s", resources.ErrInUse, co.groups.DescribeDeclined(declined))
		case <-time.After(drive.SetupPollInterval):
			for _, clientErr := range accounting.ClientErrors(&co.collector.Errors, co.protocol) {
				if clientErr.Permanent && judge.Persists(&clientErr) {
					return judge.DescribeFailure(&clientErr).Err()
				}
			}
		case <-over:
		}
	}

	return nil
}

// createTopics creates the run's own topics.
func (co *coordinator) createTopics(ctx context.Context) error {
	for _, t := range co.plan.Topics {
		topic := co.layout.Resources.Find(resources.Topic, t.Name)
		if err := co.provisioner.CreateTopic(ctx, topic, t.Queues); err != nil {
			return err
		}
	}
	return nil
}

// createGroups creates the run's own consumer groups.
func (co *coordinator) createGroups(ctx context.Context) error {
	for _, g := range co.groups {
		if err := co.provisioner.CreateGroup(ctx, g.Spec); err != nil {
			return err
		}
	}

	return nil
}

// announceTopology shows the findings that follow from the routes alone. It never fails.
func (co *coordinator) announceTopology(ctx context.Context) error {
	for _, finding := range co.samplers.DiscoverTopology(ctx, co.layout) {
		co.collector.ShowNotice(finding)
	}
	return nil
}

// confirmSending calls Config.Confirm if the run sends to a topic that is not its own.
func (co *coordinator) confirmSending(ctx context.Context) error {
	existing := co.layout.Resources.Existing().With(resources.Send)
	if len(existing) == 0 || co.cfg.Confirm == nil {
		return nil
	}

	if err := co.cfg.Confirm(ctx); err != nil {
		return err
	}
	return co.sharing.CheckMembers(ctx) // check again, because the user may have taken a long time
}

// setStartOffsets decides where the groups and the read-back begin.
func (co *coordinator) setStartOffsets(ctx context.Context) error {
	for _, g := range co.groups {
		if err := g.SkipToEnd(ctx, co.provisioner.HasCreatedGroup(g.Spec)); err != nil {
			return err
		}
	}

	co.topics.FindTopicEnds(ctx)
	return nil
}

// prepareFaults creates the topic for the probes of faults, and waits until all slaves have the run's topics.
func (co *coordinator) prepareFaults(ctx context.Context) error {
	if co.cfg.Faults == nil || len(co.plan.Faults()) == 0 || co.admin.prober == nil {
		return nil
	}

	// This topic is created last, so that a replica with this topic has copied the groups as well.
	if err := co.provisioner.CreateTopic(ctx, co.layout.Resources.For(resources.FaultProbes), 1); err != nil {
		return err
	}
	return co.replicas.AwaitReplicas(ctx)
}

// prepareGenerators gives the generators the coordinator's clock and what the coordinator has learned about the target,
// and begins to collect their reports.
func (co *coordinator) prepareGenerators(ctx context.Context) error {
	co.targetClock = setup.MeasureTargetClock(ctx, co.admin.clocks, co.log)
	common := generator.Preparation{
		SetupBegan:  co.setupBegan,
		TimerSkew:   co.targetClock.Skew,
		Groups:      co.sharing.GroupStates(),
		EarlierRuns: hashRunIDs(co.cfg.EarlierRuns),
	}
	if _, hasProcess := co.cfg.Driver.(driver.Subprocess); hasProcess {
		co.collector.ShowNotice(i18n.Sprintf("Preparing the JVM of the clients …"))
	}
	if err := co.generators.Prepare(ctx, co.clock, common); err != nil {
		return err
	}

	aggregator := co.newAccounting()
	co.collector.StartRounds(aggregator, co.describeSetup(aggregator.Subscribers()))
	if co.backlogs != nil {
		return co.backlogs.ReadBacklogs(ctx)
	}
	return nil
}
