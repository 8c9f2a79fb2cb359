package load

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
	"rmqbench/workloads/internal/rpc"
)

const (
	cleanupTimeout    = 5 * time.Second
	cleanupStep       = 100 * time.Millisecond // added for each deletion in flight
	cleanupQueueStep  = 5 * time.Millisecond
	registerTimeout   = 40 * time.Second
	setupPollInterval = 100 * time.Millisecond
	// cleanupConcurrency bounds the deletions in flight. refbroker saves its table of topics once for those that wait.
	cleanupConcurrency = 128
	// topicSyncTimeout is how long a slave may take to copy new topics. Java's do so once a minute at worst.
	topicSyncTimeout = 2 * time.Minute
	// maxFailedQueries is how many requests in a row a slave may fail before it is taken to be down.
	maxFailedQueries = 3
)

// createdResources lists the topics and groups that this run has created on the target.
type createdResources struct{ topics, groups []string }

// setupUnlessStopped is setup, which ends early if a node dies or a guarded group gets a foreign message.
func (e *engine) setupUnlessStopped(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case exit, ok := <-e.cfg.Exits:
			if ok {
				cancel(i18n.Errorf("%s died before the load began (%s): its log is %s", exit.Node.Name, exitCause(exit), exit.Node.Log))
			}
		case why := <-e.guard.tripped:
			cancel(i18n.Errorf("%w: %s", ErrGroupInUse, why))
		case <-ctx.Done():
		}
	})
	err := e.setup(ctx)
	cause := context.Cause(ctx)
	cancel(nil)
	wg.Wait()
	if cause != nil {
		return cause
	}
	return err
}

// setup creates topics and groups and starts all consumers. When these own their queues, it
// starts the producers. Nothing is sent yet.
func (e *engine) setup(ctx context.Context) error {
	if err := e.awaitTarget(ctx); err != nil {
		return i18n.Errorf("reaching the target: %w", err)
	}
	for _, t := range e.plan.Topics {
		if err := e.createTopic(ctx, t); err != nil {
			return err
		}
	}
	for _, g := range e.groups {
		if err := e.createGroup(ctx, g); err != nil {
			return err
		}
		if err := g.checkGuardable(); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{
		e.checkMembers, e.preflight, e.checkBrokers, e.confirmSending, e.checkBacklogs, e.skipToEnd,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if e.cfg.Faults != nil && len(e.plan.Faults()) > 0 && e.admin.prober != nil {
		// This topic is created last, so that a replica that has it has copied the groups as well.
		if err := e.createTopic(ctx, workloads.Topic{Name: probeTopic, Queues: 1}); err != nil {
			return err
		}
		if err := e.awaitReplicas(ctx); err != nil {
			return err
		}
	}
	e.targetClock = e.compareClocks(ctx)
	if err := e.prepareGenerators(ctx); err != nil {
		return err
	}
	if err := e.startConsumers(ctx); err != nil {
		return err
	}
	return e.startProducersAfterBacklogs(ctx)
}

func (e *engine) startProducersAfterBacklogs(ctx context.Context) error {
	if e.coordinates() {
		_, err := broadcast(ctx, e, startProducersMethod, rpc.None{})
		return err
	}
	if err := e.awaitBacklogs(ctx); err != nil {
		return err
	}
	return e.startProducers(ctx)
}

// awaitTarget waits for brokers to register. Any other error is returned at once.
func (e *engine) awaitTarget(ctx context.Context) error {
	if e.admin.pinger == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	for {
		err := e.admin.pinger.Ping(ctx)
		if !errors.Is(err, driver.ErrNoBroker) || !sleep(setupPollInterval, ctx.Done()) {
			return err
		}
	}
}

func (e *engine) createTopic(ctx context.Context, t workloads.Topic) error {
	if e.admin.provisioner == nil {
		return nil
	}
	name := e.names.of(t.Name)
	names := workloads.TopicNames(name, t.Count)
	created, err := e.admin.provisioner.CreateTopics(ctx, names, t.Queues, e.topicType(t.Name))
	e.created.topics = append(e.created.topics, created...)
	if err != nil && e.topicType(t.Name) == driver.TypeMixed {
		return i18n.Errorf("creating topic %s: %w; behind a proxy a topic has one type of message, and this one gets several: "+
			"give each type its own topic, or set enableMixedMessageType=true on the brokers", name, err)
	}
	if err != nil {
		return i18n.Errorf("creating topic %s: %w", name, err)
	}
	if len(created) < len(names) {
		e.log.Info("using an existing topic unchanged", "topic", name, "count", len(names)-len(created))
	}
	return nil
}

// topicType returns the message type with which a topic of the plan is created.
func (e *engine) topicType(topic string) driver.MessageType {
	if !e.cfg.Proxied && !e.plan.HasPriorities(topic) {
		return ""
	}
	return driver.TopicType(e.plan, topic)
}

func (e *engine) createGroup(ctx context.Context, g *consumerGroup) error {
	if e.admin.provisioner == nil {
		return nil
	}
	c, name := g.spec, g.name()
	exists, err := e.admin.provisioner.CreateGroup(ctx, driver.GroupConfig{
		Name: name, RetryMax: c.MaxReconsume, Broadcast: c.Broadcast, Orderly: c.Mode == workloads.Orderly,
		Topics: e.topics[c.Topic].names, Tags: c.Tags, SQL: c.SQL,
	})
	if !exists {
		e.created.groups, g.sharing.consumable = append(e.created.groups, name), true
	}
	if err != nil {
		return i18n.Errorf("creating consumer group %s: %w", name, err)
	}
	return nil
}

// confirmSending calls Config.Confirm for the topics that the run sends to, and has not created.
func (e *engine) confirmSending(ctx context.Context) error {
	existing := map[string]bool{}
	for i := range e.plan.Producers {
		for _, topic := range e.topics[e.plan.Producers[i].Topic].names {
			existing[topic] = true
		}
	}
	for _, topic := range e.created.topics {
		delete(existing, topic)
	}
	if len(existing) == 0 || e.cfg.Confirm == nil {
		return nil
	}
	if err := e.cfg.Confirm(ctx, slices.Sorted(maps.Keys(existing)), !e.seesGroups()); err != nil {
		return err
	}
	return e.checkMembers(ctx) // again, because the user may have taken long
}

// awaitReplicas waits until all slaves have copied the run's topics. In production, topics are older than any
// fault. A slave that took over without them would reject messages, or create the topics with fewer queues and
// hide acknowledged messages, and the run would wrongly blame the target.
func (e *engine) awaitReplicas(ctx context.Context) error {
	roles, err := e.cfg.Faults.Roles(ctx)
	if err != nil { // controllers may be down while the name servers still list the replicas
		e.log.Warn("listing replicas", "error", err)
	}
	deadline := e.clock.Now().Add(topicSyncTimeout)
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Master == "" || r.Address == g.Master {
				continue
			}
			if err := e.awaitTopics(ctx, r.Address, deadline); err != nil {
				return i18n.Errorf("waiting for replica %s of %s to copy the topics of the run: %w", r.Address, g.Name, err)
			}
		}
	}
	return nil
}

// awaitTopics returns when the replica at addr has the run's topics, or turns out to be down.
func (e *engine) awaitTopics(ctx context.Context, addr string, deadline time.Time) error {
	e.log.Info("waiting for a replica to copy the topics", "address", addr)
	for failures := 0; ; {
		has, err := e.faultMonitor.HasTopics(ctx, addr)
		if failures++; err == nil {
			failures = 0
		}
		switch {
		case has:
			return nil
		case failures == maxFailedQueries:
			e.log.Warn("not waiting for a replica that does not respond", "address", addr, "error", err)
			return nil
		case e.clock.Now().After(deadline):
			return i18n.Errorf("it does not have them after %s; check that it replicates from its master", topicSyncTimeout)
		}
		if !sleep(setupPollInterval, ctx.Done()) {
			return context.Cause(ctx)
		}
	}
}

// skipToEnd resets groups that begin at the end of their topic. The client's own setting is not enough, because
// its effect depends on the age of the topic.
func (e *engine) skipToEnd(ctx context.Context) error {
	if e.admin.rewinder == nil {
		return nil // rely on ConsumerConfig.FromLast
	}
	_, pops := e.cfg.Driver.(driver.Popper)
	for i, c := range e.plan.Consumers {
		// A proxy starts a new group at the end of its first pop, which would skip what was sent before members joined.
		late := pops && e.groups[i].membersAtStart() == 0 && slices.Contains(e.created.groups, e.names.of(c.Name))
		if !c.FromLast && !late || c.Broadcast {
			continue
		}
		if _, err := e.resetOffsets(ctx, &c, driver.Place{Offset: -1}, false); err != nil {
			return i18n.Errorf("setting consumer group %s to the end of its topic: %w", c.Name, err)
		}
	}
	return nil
}

// removeCreated deletes what an isolated run created, and describes what remains. It has its own timeout,
// because the run's context may have ended. Topics go first, because brokers find POP retry topics through the
// groups that have offsets in a topic.
func (e *engine) removeCreated() (leftovers i18n.Message) {
	if !e.names.isolate || len(e.created.topics)+len(e.created.groups) == 0 {
		return i18n.Message{}
	}
	topics := slices.Concat(e.created.topics, e.popRetryTopics())
	left := append(e.removeAll(topics, e.admin.provisioner.DeleteTopic),
		e.removeAll(e.created.groups, e.admin.provisioner.DeleteGroup)...)
	if len(left) == 0 {
		return i18n.Message{}
	}
	return i18n.Coded("cleanup.failed",
		"some topics and groups of this run could not be removed from the cluster; remove them by hand: %s",
		ListNames(left))
}

// popRetryTopics returns the retry topics that brokers may have created for the groups that pop.
func (e *engine) popRetryTopics() (names []string) {
	for _, c := range e.plan.Consumers {
		if !e.cfg.pops(&c) {
			continue
		}
		for _, topic := range e.topics[c.Topic].names {
			names = append(names, e.protocol.PopRetryTopics(e.names.of(c.Name), topic)...)
		}
	}
	return names
}

// removeAll deletes topics or groups concurrently, and returns those that remain. It gives up when no deletion has
// succeeded for a while.
func (e *engine) removeAll(names []string, remove func(context.Context, string) error) (left []string) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	timeout := cleanupTimeout + time.Duration(min(len(names), cleanupConcurrency))*cleanupStep
	if queues := totalQueues(e.plan); queues > ordinaryQueues { // one deletion may have to remove the files of all
		timeout += time.Duration(queues) * cleanupQueueStep
	}
	stalled := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer stalled.Stop()
	errs := make([]error, len(names))
	_ = driver.ForEach(context.Background(), len(names), cleanupConcurrency, func(_ context.Context, i int) error {
		if errs[i] = remove(ctx, names[i]); errs[i] == nil {
			stalled.Reset(timeout)
		}
		return nil // a failure must not stop the other deletions
	})
	for i, err := range errs {
		if err == nil {
			continue
		}
		if left = append(left, names[i]); len(left) <= maxListedNames {
			e.log.Warn("removing what the run created", "name", names[i], "error", err)
		}
	}
	return left
}

func (e *engine) startConsumers(ctx context.Context) error {
	for _, g := range e.groups {
		if err := g.start(ctx); err != nil {
			return err
		}
	}
	for _, g := range e.groups {
		if err := awaitReady(ctx, g.members); err != nil {
			return err
		}
	}
	return nil
}

func (e *engine) startProducers(ctx context.Context) error {
	number := 0
	for _, p := range e.plan.Producers {
		number += e.cfg.Shard.Index * max(1, p.Count)
	}
	for g := range e.plan.Producers {
		var group []*producerInstance
		for n := range max(1, e.plan.Producers[g].Count) {
			i, err := e.startProducer(ctx, g, number, n)
			if err != nil {
				return err
			}
			e.instances = append(e.instances, i)
			group = append(group, i)
			number++
		}
		e.instancesByGroup = append(e.instancesByGroup, group)
	}
	return nil
}

func (e *engine) startProducer(ctx context.Context, g, number, n int) (*producerInstance, error) {
	p := &e.plan.Producers[g]
	i := newProducerInstance(e, g, number, e.globalIndex(n))
	producer, err := e.cfg.Driver.NewProducer(ctx, driver.ProducerConfig{
		Group: e.producerGroup(p), Instance: i.name, Topic: i.topics.name, TopicCount: i.topics.count,
		MaxInFlight: max(1, p.MaxInFlight) + maxUsers(e.plan, p.Name),
		Timeout:     p.Timeout, Transaction: p.Transaction.Enabled(), Request: p.Request, Done: i.handleResult,
		Stagger: random.Stagger(number), DelayLevels: e.delayLevels, Resend: i.handleResend,
		MaxSend: p.LargestSend(), Compression: p.Compression,
	})
	if err != nil {
		return nil, i18n.Errorf("starting producer %s: %w", i.name, err)
	}
	i.producer = producer
	i.buffered, _ = producer.(driver.BufferedProducer)
	return i, nil
}
