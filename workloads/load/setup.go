package load

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

const (
	cleanupTimeout  = 5 * time.Second
	cleanupStep     = 100 * time.Millisecond // added for each topic or group
	registerTimeout = 40 * time.Second
	registerPoll    = 100 * time.Millisecond
	// copyTimeout is how long a slave may take to copy new topics. Java's do so once a minute at worst.
	copyTimeout = 2 * time.Minute
	// maxUnanswered is how many requests in a row a slave may fail before it is taken to be down.
	maxUnanswered = 3
)

// names maps topics and groups of the plan to their names on the target.
type names struct {
	isolate bool
	run     string
}

// maxName keeps %RETRY% and %DLQ% topics of a group within RocketMQ's limit of 127 bytes.
const maxName = 110

func (n names) of(name string) string {
	if !n.isolate {
		return name
	}
	out := []byte("rmqbench-" + name + "-" + n.run)
	for i, c := range out {
		if !(c == '-' || c == '_' || c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z') {
			out[i] = '-'
		}
	}
	if len(out) > maxName {
		h := fnv.New64a()
		h.Write(out)
		out = strconv.AppendUint(append(out[:maxName-17], '-'), h.Sum64(), 16)
	}
	return string(out)
}

// created lists the topics and groups that this run has created on the target.
type created struct{ topics, groups []string }

// prepare calls setup, and gives up when a node dies meanwhile.
func (e *engine) prepare(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case exit, ok := <-e.cfg.Exits:
			if ok {
				cancel(fmt.Errorf("%s died before the load began (%s): its log is %s", exit.Node.Name, howItEnded(exit), exit.Node.Log))
			}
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
	if err := e.reach(ctx); err != nil {
		return fmt.Errorf("reaching the target: %w", err)
	}
	for _, t := range e.plan.Topics {
		if err := e.createTopic(ctx, t); err != nil {
			return err
		}
	}
	for i := range e.plan.Consumers {
		if err := e.createGroup(ctx, &e.plan.Consumers[i]); err != nil {
			return err
		}
	}
	if err := e.skipToEnd(ctx); err != nil {
		return err
	}
	if e.cfg.Faults != nil && len(e.plan.Faults()) > 0 {
		// This topic is created last, so that a replica that has it has copied the groups as well.
		if err := e.createTopic(ctx, workloads.Topic{Name: probeTopic, Queues: 1}); err != nil {
			return err
		}
		if err := e.awaitReplicas(ctx); err != nil {
			return err
		}
	}
	e.targetClock = e.compareClocks(ctx)
	if err := e.startConsumers(ctx); err != nil {
		return err
	}
	return e.startProducers(ctx)
}

// reach returns when the target answers. It waits for brokers that have not registered yet;
// any other error ends it at once.
func (e *engine) reach(ctx context.Context) error {
	if e.admin.pinger == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	for {
		err := e.admin.pinger.Ping(ctx)
		if !errors.Is(err, driver.ErrNoBroker) {
			return err
		}
		if !sleep(registerPoll, ctx.Done()) {
			return err
		}
	}
}

func (e *engine) createTopic(ctx context.Context, t workloads.Topic) error {
	if e.admin.provisioner == nil {
		return nil
	}
	name := e.names.of(t.Name)
	exists, err := e.admin.provisioner.CreateTopic(ctx, name, t.Queues)
	if !exists { // also after an error: some brokers may have created it
		e.created.topics = append(e.created.topics, name)
	}
	if err != nil {
		return fmt.Errorf("creating topic %s: %w", name, err)
	}
	if exists {
		e.log.Info("the topic was there before and is used as it is", "topic", name)
	}
	return nil
}

func (e *engine) createGroup(ctx context.Context, c *workloads.Consumer) error {
	if e.admin.provisioner == nil {
		return nil
	}
	name := e.names.of(c.Name)
	exists, err := e.admin.provisioner.CreateGroup(ctx, driver.GroupConfig{
		Name: name, RetryMax: c.MaxReconsume, Broadcast: c.Broadcast, Orderly: c.Mode == workloads.Orderly,
	})
	if !exists {
		e.created.groups = append(e.created.groups, name)
	}
	if err != nil {
		return fmt.Errorf("creating consumer group %s: %w", name, err)
	}
	return nil
}

// awaitReplicas returns when all slaves have copied the run's topics from their masters. In
// production, topics are older than any fault. A slave that took over without them would refuse
// messages, or create the topics with fewer queues and so hide acknowledged messages, and the run
// would blame the target for the age of its own topics.
func (e *engine) awaitReplicas(ctx context.Context) error {
	roles, err := e.cfg.Faults.Roles(ctx)
	if err != nil { // controllers may be silent while the name servers have named the replicas
		e.log.Warn("looking for replicas", "error", err)
	}
	deadline := e.clock.Now().Add(copyTimeout)
	for _, g := range roles.Groups {
		for _, r := range g.Replicas {
			if g.Master == "" || r.Address == g.Master {
				continue
			}
			if err := e.awaitTopics(ctx, r.Address, deadline); err != nil {
				return fmt.Errorf("waiting for replica %s of %s to copy the topics of the run: %w", r.Address, g.Name, err)
			}
		}
	}
	return nil
}

// awaitTopics returns when the replica at addr has the run's topics, or turns out to be down.
func (e *engine) awaitTopics(ctx context.Context, addr string, deadline time.Time) error {
	e.log.Info("waiting for a replica to copy the topics", "address", addr)
	for unanswered := 0; ; {
		has, err := e.faultMonitor.HasTopics(ctx, addr)
		if unanswered++; err == nil {
			unanswered = 0
		}
		switch {
		case has:
			return nil
		case unanswered == maxUnanswered:
			e.log.Warn("a replica does not tell its topics, and is not waited for", "address", addr, "error", err)
			return nil
		case e.clock.Now().After(deadline):
			return fmt.Errorf("it does not have them after %s; check that it replicates from its master", copyTimeout)
		}
		if !sleep(registerPoll, ctx.Done()) {
			return context.Cause(ctx)
		}
	}
}

// skipToEnd sets groups to the end of their topics if the plan says that they begin there.
// The clients' own setting is not enough: what a broker makes of it depends on how old the
// topic is.
func (e *engine) skipToEnd(ctx context.Context) error {
	if e.admin.rewinder == nil {
		return nil // ConsumerConfig.FromLast has to do
	}
	for _, c := range e.plan.Consumers {
		if !c.FromLast || c.Broadcast {
			continue
		}
		_, err := e.admin.rewinder.Rewind(ctx, e.names.of(c.Name), e.names.of(c.Topic), driver.Place{Offset: -1}, false)
		if err != nil {
			return fmt.Errorf("setting consumer group %s to the end of its topic: %w", c.Name, err)
		}
	}
	return nil
}

// targetClock is how the target's time differs from this machine's.
type targetClock struct {
	ahead, unsure time.Duration // of the first master, ± unsure
	// Timed messages are sent with a time by the target's clock, which is skew ahead of
	// ours (timedBy). A message that comes less than blur too early may be on time.
	skew, blur time.Duration
	// shared is added to the due times in identities if other generators may read them: those
	// are by the target's clock then.
	shared time.Duration
}

// compareClocks measures how far the target's clocks differ from this machine's.
// Several generators compare theirs through the target's first broker. Not every target
// offers this.
func (e *engine) compareClocks(ctx context.Context) (c targetClock) {
	if e.admin.clocks == nil {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	clocks, err := e.admin.clocks.Clocks(ctx)
	if err != nil {
		e.log.Info("the target does not tell its time", "error", err)
	}
	if len(clocks) > 0 {
		c.ahead, c.unsure = clocks[0].Ahead, clocks[0].Uncertain
		c.skew, c.blur = timedBy(clocks)
	}
	if e.sharded() { // the other's clock is known as well as this one
		c.shared, c.blur = c.ahead, c.blur+2*c.unsure
	}
	return c
}

// timedBy returns skew, which is added to the delivery times of timed messages because the
// target's clock is ahead by that much, and blur: a message that comes up to blur too early
// counts as on time. Any master may deliver any message. So if the masters' clocks differ,
// the times are those of this machine's clock.
func timedBy(clocks []driver.Clock) (skew, blur time.Duration) {
	first, ours := clocks[0], true
	skew = first.Ahead.Round(time.Millisecond)
	for _, c := range clocks {
		ours = ours && c.Ahead.Abs() <= c.Uncertain
		if (c.Ahead - first.Ahead).Abs() > c.Uncertain+first.Uncertain {
			skew = 0
		}
	}
	if ours { // no clock differs measurably from this machine's
		return 0, 0
	}
	for _, c := range clocks {
		blur = max(blur, (c.Ahead-skew).Abs()+c.Uncertain+time.Millisecond)
	}
	return skew, blur
}

// removeCreated deletes what this run created on a target that others use as well, and says
// what it could not delete. It has its own timeout, because the context of the run may have
// ended. Topics are deleted first: brokers find the retry topics of popping by the groups
// that have offsets in a topic.
func (e *engine) removeCreated() (stays string) {
	left := slices.Concat(e.created.topics, e.created.groups)
	switch {
	case !e.names.isolate || len(left) == 0:
		return ""
	case e.sharded(): // other generators may still need them
		return "what this run created stays on the cluster, for other shards may still need it; remove it when all have ended: " + strings.Join(left, ", ")
	}
	topics := slices.Concat(e.created.topics, e.popRetries())
	left = append(e.removeAll(topics, e.admin.provisioner.DeleteTopic), e.removeAll(e.created.groups, e.admin.provisioner.DeleteGroup)...)
	if len(left) == 0 {
		return ""
	}
	return "what this run created could not all be removed from the cluster; remove it with mqadmin: " + strings.Join(left, ", ")
}

// popRetries returns the retry topics that brokers may have created for the groups that pop.
func (e *engine) popRetries() (names []string) {
	for _, c := range e.plan.Consumers {
		if c.Mode == workloads.Pop {
			names = append(names, e.protocol.PopRetryTopics(e.names.of(c.Name), e.names.of(c.Topic))...)
		}
	}
	return names
}

// removeAll deletes topics or groups, all at the same time, and returns those that remain.
func (e *engine) removeAll(names []string, remove func(context.Context, string) error) (left []string) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout+time.Duration(len(names))*cleanupStep)
	defer cancel()
	errs := make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { errs[i] = remove(ctx, name) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			e.log.Warn("removing what the run created", "name", names[i], "error", err)
			left = append(left, names[i])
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
		var group []*instance
		for n := range max(1, e.plan.Producers[g].Count) {
			i, err := e.startProducer(ctx, g, number, n)
			if err != nil {
				return err
			}
			e.instances = append(e.instances, i)
			group = append(group, i)
			number++
		}
		e.byGroup = append(e.byGroup, group)
	}
	return nil
}

func (e *engine) startProducer(ctx context.Context, g, number, n int) (*instance, error) {
	p := &e.plan.Producers[g]
	i := newInstance(e, g, number, e.own(n))
	producer, err := e.cfg.Driver.NewProducer(ctx, driver.ProducerConfig{
		Group: e.names.of("producer-" + p.Name), Instance: i.name, Topic: i.topic, MaxInFlight: max(1, p.MaxInFlight) + mostUsers(e.plan, p.Name),
		Timeout: p.Timeout, Transaction: p.Transaction.Enabled(), Request: p.Request, Done: i.done, Stagger: random.Stagger(number),
	})
	if err != nil {
		return nil, fmt.Errorf("starting producer %s: %w", i.name, err)
	}
	i.producer = producer
	i.gatherer, _ = producer.(driver.BufferedProducer)
	return i, nil
}
