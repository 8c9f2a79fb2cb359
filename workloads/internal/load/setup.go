package load

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/load/internal/generator"
	"rmqbench/workloads/internal/load/internal/layout"
)

const (
	cleanupTimeout    = 5 * time.Second
	cleanupStep       = 100 * time.Millisecond // added for each deletion in flight
	cleanupQueueStep  = 5 * time.Millisecond
	registerTimeout   = 40 * time.Second
	setupPollInterval = 100 * time.Millisecond
	// cleanupConcurrency bounds the deletions in flight. refbroker saves its topic table once for all deletions that
	// are waiting.
	cleanupConcurrency = 128
	// topicSyncTimeout is how long a slave may take to copy new topics. Java slaves copy topics once a minute at worst.
	topicSyncTimeout = 2 * time.Minute
	// maxFailedQueries is how many requests in a row a slave may fail before the slave is considered down.
	maxFailedQueries = 3
)

// createdResources lists the topics and groups that this run has created on the target.
type createdResources struct{ topics, groups []string }

// setupUnlessStopped calls setup, and cancels it if watchSetup returns an error.
func (co *coordinator) setupUnlessStopped(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	over := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		if err := co.watchSetup(over); err != nil {
			cancel(err)
		}
	})

	err := co.setup(ctx)
	close(over)
	watching.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// watchSetup returns an error if a node dies, a guarded group gets a foreign message, or brokers keep rejecting the
// consumers, before over is closed.
func (co *coordinator) watchSetup(over <-chan struct{}) error {
	for exits := co.cfg.Exits; !clock.IsClosed(over) || len(co.collector.declined) > 0; {
		select {
		case exit, ok := <-exits:
			exits = nil
			if ok {
				return i18n.Errorf("%s died before the load began (%s): its log is %s", exit.Node.Name, exitCause(exit), exit.Node.Log)
			}
		case d := <-co.collector.declined:
			return i18n.Errorf("%w: %s", ErrGroupInUse, co.describeDeclined(d))
		case <-time.After(setupPollInterval):
			for _, k := range accounting.ClientErrors(&co.collector.errors, co.protocol) {
				if k.Permanent && k.Persists() {
					return k.Failure().Err()
				}
			}
		case <-over:
		}
	}

	return nil
}

// setup creates topics and groups and starts all consumers. When the consumers own their queues, setup starts the
// producers. Nothing is sent yet.
func (co *coordinator) setup(ctx context.Context) error {
	if err := co.awaitTarget(ctx); err != nil {
		return i18n.Errorf("reaching the target: %w", err)
	}

	for _, t := range co.plan.Topics {
		if err := co.createTopic(ctx, t); err != nil {
			return err
		}
	}

	for _, g := range co.groups {
		if err := co.createGroup(ctx, g); err != nil {
			return err
		}
		if err := g.checkGuardable(); err != nil {
			return err
		}
	}

	for _, step := range []func(context.Context) error{
		co.checkMembers, co.preflight, co.checkBrokers, co.checkFileLimits,
		co.announceTopology, co.confirmSending, co.checkBacklogs, co.skipToEnd, co.findTopicEnds,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}

	if co.cfg.Faults != nil && len(co.plan.Faults()) > 0 && co.admin.prober != nil {
		// This topic is created last, so that a replica with this topic has copied the groups as well.
		if err := co.createTopic(ctx, workloads.Topic{Name: probeTopic, Queues: 1}); err != nil {
			return err
		}
		if err := co.awaitReplicas(ctx); err != nil {
			return err
		}
	}

	co.targetClock = co.compareClocks(ctx)
	if err := co.prepareGenerators(ctx); err != nil {
		return err
	}
	if err := co.startConsumers(ctx); err != nil {
		return err
	}
	if err := co.generators.each(func(g *link) error { return g.StartProducers(ctx) }); err != nil {
		return err
	}

	co.collector.awaitJournals() // nothing is sent if a member has just declined a message
	return nil
}

// prepareGenerators gives the generators the coordinator's clock and what the coordinator has learned about the target,
// and begins to collect their reports.
func (co *coordinator) prepareGenerators(ctx context.Context) error {
	common := generator.Preparation{SetupBegan: co.setupBegan, TimerSkew: co.targetClock.skew, EarlierRuns: co.earlierRuns}
	for _, g := range co.groups {
		state := generator.Group{Guarded: g.isGuarded(), Backlog: g.sharing.backlog}
		if co.plan.ConsumesOnly() { // the group's backlog is what the run measures, so do not wait for it
			state.Backlog = 0
		} else if co.cfg.ClientOnly && !co.seesGroups() {
			state.Backlog = -1
		}
		common.Groups = append(common.Groups, state)
	}

	err := co.generators.each(func(g *link) (err error) {
		if g.offset, err = g.measureClock(ctx, co.clock); err != nil {
			return err
		}
		own := common
		own.ClockAhead = g.offset.correction()
		return g.Prepare(ctx, own)
	})
	if err != nil {
		return err
	}

	cfg := accounting.Config{
		Layout:           co.layout,
		Timeline:         co.clock.Timeline,
		Protocol:         co.protocol,
		Errors:           &co.collector.errors,
		ClockUncertainty: co.generators.clockUncertainty(),
		Unknown:          co.unknownTiming(),
		OmitLogs:         co.cfg.Out == nil && co.cfg.Progress == nil,
	}

	cfg.EarlyTolerance = co.targetClock.tolerance + cfg.ClockUncertainty
	if cfg.Unknown.DelayLevels || cfg.Unknown.Clock {
		cfg.EarlyTolerance = unknownDelay
	}

	for _, g := range co.cfg.Generators {
		cfg.Hosts = append(cfg.Hosts, g.Host)
	}

	cfg.IsShared = func(group int) bool { return co.groups[group].sharing.shared.Load() }
	cfg.Unknown.Backlog = co.plan.ConsumesOnly() && !co.readsBacklog()
	co.collector.open(accounting.New(cfg))
	if co.readsBacklog() {
		return co.readBacklogs(ctx)
	}

	return nil
}

// awaitTarget waits for brokers to register. Any other error is returned at once.
func (co *coordinator) awaitTarget(ctx context.Context) error {
	if co.admin.pinger == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	for {
		err := co.admin.pinger.Ping(ctx)
		if !errors.Is(err, driver.ErrNoBroker) || !clock.Sleep(setupPollInterval, ctx.Done()) {
			return err
		}
	}
}

func (co *coordinator) createTopic(ctx context.Context, t workloads.Topic) error {
	if co.admin.provisioner == nil {
		return nil
	}

	name := co.layout.Name(t.Name)
	names := workloads.TopicNames(name, t.Count)
	created, err := co.admin.provisioner.CreateTopics(ctx, names, t.Queues, co.topicType(t.Name))
	co.created.topics = append(co.created.topics, created...)
	if err != nil && co.topicType(t.Name) == driver.TypeMixed {
		return i18n.Errorf("creating topic %s: %w; behind a proxy a topic has one type of message, and this one gets several: "+
			"give each type its own topic, or set enableMixedMessageType=true on the brokers", name, err)
	}
	if err != nil {
		return i18n.Errorf("creating topic %s: %w", name, err)
	}
	if len(created) < len(names) {
		co.log.Info("using an existing topic unchanged", "topic", name, "count", len(names)-len(created))
	}

	return nil
}

// topicType returns the message type with which a topic of the plan is created.
func (co *coordinator) topicType(topic string) driver.MessageType {
	if !co.cfg.Proxied && !co.plan.HasPriorities(topic) {
		return ""
	}
	return driver.TopicType(co.plan, topic)
}

func (co *coordinator) createGroup(ctx context.Context, g *consumerGroup) error {
	if co.admin.provisioner == nil {
		return nil
	}

	c := g.spec
	name := g.name()
	exists, err := co.admin.provisioner.CreateGroup(ctx, driver.GroupConfig{
		Name:      name,
		RetryMax:  c.MaxReconsume,
		Broadcast: c.Broadcast,
		Orderly:   c.Mode == workloads.Orderly,
		Topics:    co.layout.Topics[c.Topic].Names,
		Tags:      c.Tags,
		SQL:       c.SQL,
	})
	if !exists {
		co.created.groups = append(co.created.groups, name)
		g.sharing.consumable = true
	}
	if err != nil {
		return i18n.Errorf("creating consumer group %s: %w", name, err)
	}

	return nil
}

// confirmSending calls Config.Confirm for the topics that the run sends to, and has not created.
func (co *coordinator) confirmSending(ctx context.Context) error {
	existing := map[string]bool{}
	for i := range co.plan.Producers {
		for _, topic := range co.layout.Topics[co.plan.Producers[i].Topic].Names {
			existing[topic] = true
		}
	}

	for _, topic := range co.created.topics {
		delete(existing, topic)
	}

	if len(existing) == 0 || co.cfg.Confirm == nil {
		return nil
	}
	if err := co.cfg.Confirm(ctx, slices.Sorted(maps.Keys(existing))); err != nil {
		return err
	}
	return co.checkMembers(ctx) // check again, because the user may have taken a long time
}

// awaitReplicas waits until all slaves have copied the run's topics. In production, topics are older than any fault. A
// slave that took over without the topics would reject messages, or create the topics with fewer queues and hide
// acknowledged messages, and the run would wrongly blame the target.
func (co *coordinator) awaitReplicas(ctx context.Context) error {
	roles, err := co.cfg.Faults.Roles(ctx)
	if err != nil { // controllers may be down while the name servers still list the replicas
		co.log.Warn("listing replicas", "error", err)
	}

	deadline := co.clock.Now().Add(topicSyncTimeout)
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Master == "" || r.Address == g.Master {
				continue
			}
			if err := co.awaitTopics(ctx, r.Address, deadline); err != nil {
				return i18n.Errorf("waiting for replica %s of %s to copy the topics of the run: %w", r.Address, g.Name, err)
			}
		}
	}

	return nil
}

// awaitTopics returns when the replica at addr has the run's topics, or turns out to be down.
func (co *coordinator) awaitTopics(ctx context.Context, addr string, deadline time.Time) error {
	co.log.Info("waiting for a replica to copy the topics", "address", addr)

	for failures := 0; ; {
		has, err := co.faultMonitor.HasTopics(ctx, addr)
		failures++
		if err == nil {
			failures = 0
		}

		switch {
		case has:
			return nil
		case failures == maxFailedQueries:
			co.log.Warn("not waiting for a replica that does not respond", "address", addr, "error", err)
			return nil
		case co.clock.Now().After(deadline):
			return i18n.Errorf("it does not have them after %s; check that it replicates from its master", topicSyncTimeout)
		}

		if !clock.Sleep(setupPollInterval, ctx.Done()) {
			return context.Cause(ctx)
		}
	}
}

// skipToEnd resets groups that begin at the end of their topic. The client's own setting is not enough, because the
// effect of that setting depends on the age of the topic.
func (co *coordinator) skipToEnd(ctx context.Context) error {
	if co.admin.rewinder == nil {
		return nil // rely on ConsumerConfig.FromLast
	}

	for _, g := range co.groups {
		// A proxy starts a new group at the end offset at the time of the group's first pop, which would skip what was
		// sent before members joined.
		late := co.layout.AlwaysPops && co.layout.MembersAtStart(g.spec) == 0 && slices.Contains(co.created.groups, g.name())
		if (!g.spec.FromLast && !late) || g.spec.Broadcast {
			continue
		}
		if _, err := co.resetOffsets(ctx, g, driver.Place{Offset: -1}, false); err != nil {
			return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.spec.Name, err)
		}
	}

	return nil
}

// removeCreated deletes what an isolated run created, and describes what remains. The deletion has its own timeout,
// because the run's context may have ended. Topics go first, because brokers find POP retry topics through the groups
// that have offsets in a topic.
func (co *coordinator) removeCreated() (leftovers i18n.Message) {
	if !co.cfg.Isolate || len(co.created.topics)+len(co.created.groups) == 0 {
		return i18n.Message{}
	}

	topics := slices.Concat(co.created.topics, co.popRetryTopics())
	left := append(co.removeAll(topics, co.admin.provisioner.DeleteTopic),
		co.removeAll(co.created.groups, co.admin.provisioner.DeleteGroup)...)
	if co.route.lacksBroker() { // the deletions did not reach a broker that has left the route
		left = slices.Concat(co.created.topics, co.created.groups)
	}
	if len(left) == 0 {
		return i18n.Message{}
	}

	return i18n.Coded("cleanup.failed",
		"topics and groups of this run may be left on the cluster; when all brokers are back, use `rmqbench cleanup` "+
			"(RocketMQ only) or remove them by hand: %s",
		results.ListNames(left))
}

// popRetryTopics returns the retry topics that brokers may have created for the groups that pop.
func (co *coordinator) popRetryTopics() (names []string) {
	for _, c := range co.plan.Consumers {
		if !co.layout.Pops(&c) {
			continue
		}
		for _, topic := range co.layout.Topics[c.Topic].Names {
			names = append(names, co.protocol.PopRetryTopics(co.layout.Name(c.Name), topic)...)
		}
	}

	return names
}

// removeAll deletes topics or groups concurrently, and returns the names that remain. It gives up when no deletion has
// succeeded for a while.
func (co *coordinator) removeAll(names []string, remove func(context.Context, string) error) (left []string) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	timeout := cleanupTimeout + time.Duration(min(len(names), cleanupConcurrency))*cleanupStep

	// With many queues, a single deletion may have to remove the files of all queues.
	if queues := co.layout.TotalQueues(); queues > layout.OrdinaryQueues {
		timeout += time.Duration(queues) * cleanupQueueStep
	}

	stalled := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer stalled.Stop()

	errs := make([]error, len(names))
	_ = driver.ForEach(context.Background(), len(names), cleanupConcurrency, func(_ context.Context, i int) error {
		errs[i] = remove(ctx, names[i])
		if errs[i] == nil {
			stalled.Reset(timeout)
		}
		return nil // a failure must not stop the other deletions
	})

	for i, err := range errs {
		if err == nil {
			continue
		}
		left = append(left, names[i])
		if len(left) <= results.MaxListedNames {
			co.log.Warn("removing what the run created", "name", names[i], "error", err)
		}
	}

	return left
}

func (co *coordinator) startConsumers(ctx context.Context) error {
	for _, g := range co.groups {
		if err := g.start(ctx); err != nil {
			return err
		}
	}

	for _, g := range co.groups {
		if err := g.awaitReady(ctx, g.members); err != nil {
			return err
		}
	}

	return nil
}
