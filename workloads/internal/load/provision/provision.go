// Package provision creates and deletes the topics and groups of a run, as its list of resources says.
//
// It deletes only what it has really created, so a name that was taken before the run is safe.
// A Provisioner is not safe for concurrent use.
package provision

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/resources"
)

const (
	deleteTimeout   = 5 * time.Second
	deleteStep      = 100 * time.Millisecond // added for each deletion in flight
	deleteQueueStep = 5 * time.Millisecond   // added for each queue, if there are many
	// deleteConcurrency bounds the deletions in flight. refbroker saves its topic table once for all deletions that
	// are waiting.
	deleteConcurrency = 128
)

// Provisioner remembers the topics and groups that it has created on the target.
type Provisioner struct {
	admin    driver.Provisioner
	protocol driver.Explainer
	layout   *layout.Layout
	log      *slog.Logger

	topics, groups []string // by their names on the target
}

// New returns the provisioner of a run. If admin is nil, nothing is ever created.
func New(admin driver.Provisioner, protocol driver.Explainer, l *layout.Layout, log *slog.Logger) *Provisioner {
	return &Provisioner{admin: admin, protocol: protocol, layout: l, log: log}
}

// CreateTopic creates a topic, or all topics of its count, if the list of resources says so.
func (p *Provisioner) CreateTopic(ctx context.Context, topic resources.Resource, queues int) error {
	if p.admin == nil || !topic.Does(resources.Create) {
		return nil
	}

	name := topic.Name
	names := topic.Names()
	created, err := p.admin.CreateTopics(ctx, names, queues, p.topicType(topic.PlanName))
	p.topics = append(p.topics, created...) // even after an error, so that they are deleted
	if err != nil && p.topicType(topic.PlanName) == driver.TypeMixed {
		return i18n.Errorf("creating topic %s: %w; behind a proxy a topic has one type of message, and this one gets several: "+
			"give each type its own topic, or set enableMixedMessageType=true on the brokers", name, err)
	}
	if err != nil {
		return i18n.Errorf("creating topic %s: %w", name, err)
	}
	if len(created) < len(names) {
		p.log.Info("using an existing topic unchanged", "topic", name, "count", len(names)-len(created))
	}

	return nil
}

// topicType returns the message type with which a topic of the plan is created.
func (p *Provisioner) topicType(topic string) driver.MessageType {
	if !p.layout.Proxied && !p.layout.Plan.HasPriorities(topic) {
		return ""
	}
	return driver.TopicType(p.layout.Plan, topic)
}

// CreateGroup creates a consumer group of the plan, if the list of resources says so.
func (p *Provisioner) CreateGroup(ctx context.Context, c *workloads.Consumer) error {
	group := p.layout.Resources.Find(resources.ConsumerGroup, c.Name)
	if p.admin == nil || !group.Does(resources.Create) {
		return nil
	}

	name := group.Name
	existed, err := p.admin.CreateGroup(ctx, driver.GroupConfig{
		Name:      name,
		RetryMax:  c.MaxReconsume,
		Broadcast: c.Broadcast,
		Orderly:   c.Mode == workloads.Orderly,
		Topics:    p.layout.Topics[c.Topic].Names,
		Tags:      c.Tags,
		SQL:       c.SQL,
	})
	if !existed {
		p.groups = append(p.groups, name) // even after an error, so that it is deleted
	}
	if err != nil {
		return i18n.Errorf("creating consumer group %s: %w", name, err)
	}

	return nil
}

// HasCreatedGroup reports whether the run has created a consumer group of its plan.
func (p *Provisioner) HasCreatedGroup(c *workloads.Consumer) bool {
	return slices.Contains(p.groups, p.layout.GroupName(c.Name))
}

// ProducersOfOwnTopics returns the indexes of the producer groups whose topics the run has created. It leaves out steps,
// which make no messages of their own.
func (p *Provisioner) ProducersOfOwnTopics() (groups []int) {
	for i, producer := range p.layout.Plan.Producers {
		if !producer.IsStep && slices.Contains(p.topics, p.layout.Topics[producer.Topic].Names[0]) {
			groups = append(groups, i)
		}
	}
	return groups
}

// OwnSentTopics returns the names of the topics that the run has created and sends to, also through a step.
func (p *Provisioner) OwnSentTopics() []string {
	isSentTo := map[string]bool{}
	for _, producer := range p.layout.Plan.Producers {
		for _, name := range p.layout.Topics[producer.Topic].Names {
			isSentTo[name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(p.topics), func(name string) bool { return !isSentTo[name] })
}

// Delete deletes what the run must not leave behind, and describes what remains. isBrokerAbsent says that a broker has left
// the route. The deletion has its own timeout, because the run's context may have ended.
func (p *Provisioner) Delete(isBrokerAbsent bool) (leftovers i18n.Message) {
	p.topics = p.deletable(resources.Topic, p.topics)
	p.groups = p.deletable(resources.ConsumerGroup, p.groups)
	if len(p.topics)+len(p.groups) == 0 {
		return i18n.Message{}
	}

	unreleased := p.releasePulls()

	// Topics go first, because brokers find POP retry topics through the groups that have offsets in a topic.
	left := p.deleteAll(slices.Concat(p.topics, p.popRetryTopics()), p.admin.DeleteTopic)
	left = append(left, p.deleteAll(p.groups, p.admin.DeleteGroup)...)
	if isBrokerAbsent { // the deletions did not reach that broker
		left = slices.Concat(p.topics, p.groups)
	}
	if len(left) == 0 {
		return describeUnreleased(unreleased)
	}

	return i18n.Coded("cleanup.failed",
		"topics and groups of this run may be left on the cluster; when all brokers are back, use `rmqbench cleanup` "+
			"(RocketMQ only) or remove them by hand: %s",
		results.ListNames(left))
}

// deletable returns those of the created names that the list of resources says to delete.
func (p *Provisioner) deletable(kind resources.Kind, created []string) []string {
	isListed := map[string]bool{}
	for _, resource := range p.layout.Resources.OfKind(kind).With(resources.Delete) {
		for _, name := range resource.Names() {
			isListed[name] = true
		}
	}
	return slices.DeleteFunc(created, func(name string) bool { return !isListed[name] })
}

// releasePulls ends the pulls that brokers hold for the run's groups, and returns the groups that may still have some.
func (p *Provisioner) releasePulls() (unreleased []string) {
	releaser, ok := p.admin.(driver.PullReleaser)
	if !ok {
		return nil
	}

	tagsByTopic := map[string][]string{}
	for _, c := range p.layout.Plan.Consumers {
		// A broker looks a group up again when one of its POP checkpoints expires, unless the topic is gone.
		topics := p.layout.Topics[c.Topic].Names
		ownsTopics := p.hasCreatedTopics(topics)
		if !p.HasCreatedGroup(&c) || (p.layout.Pops(&c) && ownsTopics) {
			continue
		}

		// The topic of an application must get no extra messages, and an SQL filter would reject them.
		if c.SQL != "" || !ownsTopics {
			unreleased = append(unreleased, p.layout.GroupName(c.Name))
			continue
		}

		selected := workloads.SelectedTags(c.Tags)
		for _, topic := range topics {
			tags := tagsByTopic[topic]
			if len(selected) > 0 && !slices.Contains(tags, selected[0]) {
				tags = append(tags, selected[0])
			}
			tagsByTopic[topic] = tags
		}
	}

	if err := releaser.ReleasePulls(context.Background(), tagsByTopic, p.groups); err != nil {
		p.log.Warn("releasing the held pulls of the run's groups", "error", err)
		return p.groups
	}
	return unreleased
}

// hasCreatedTopics reports whether the run has created all topics with these names on the target.
func (p *Provisioner) hasCreatedTopics(names []string) bool {
	created := map[string]bool{}
	for _, topic := range p.topics {
		created[topic] = true
	}
	return !slices.ContainsFunc(names, func(name string) bool { return !created[name] })
}

// describeUnreleased says what to do about groups that were deleted while brokers may still hold their pulls.
func describeUnreleased(groups []string) i18n.Message {
	if len(groups) == 0 {
		return i18n.Message{}
	}
	return i18n.Coded("cleanup.heldPulls",
		"a broker may create these deleted groups again when their last pulls or pops expire, so run `rmqbench cleanup` "+
			"with the same `--namesrv` in two minutes: %s", results.ListNames(groups))
}

// popRetryTopics returns the retry topics that brokers may have created for the groups that pop.
func (p *Provisioner) popRetryTopics() (names []string) {
	for _, c := range p.layout.Plan.Consumers {
		if !p.layout.Pops(&c) || !p.HasCreatedGroup(&c) {
			continue
		}
		for _, topic := range p.layout.Topics[c.Topic].Names {
			names = append(names, p.protocol.PopRetryTopics(p.layout.GroupName(c.Name), topic)...)
		}
	}

	return names
}

// deleteAll deletes topics or groups concurrently, and returns the names that remain. It gives up when no deletion has
// succeeded for a while.
func (p *Provisioner) deleteAll(names []string, remove func(context.Context, string) error) (left []string) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	timeout := deleteTimeout + time.Duration(min(len(names), deleteConcurrency))*deleteStep

	// With many queues, a single deletion may have to remove the files of all queues.
	if queues := p.layout.TotalQueues(); queues > layout.OrdinaryQueues {
		timeout += time.Duration(queues) * deleteQueueStep
	}

	stalled := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer stalled.Stop()

	errs := make([]error, len(names))
	_ = driver.ForEach(context.Background(), len(names), deleteConcurrency, func(_ context.Context, i int) error {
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
			p.log.Warn("removing what the run created", "name", names[i], "error", err)
		}
	}

	return left
}
