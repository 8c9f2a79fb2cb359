// Package provision creates the topics and groups of a run, and deletes them when an isolated run ends.
//
// It remembers what it has created, because that decides what the run may do: it never changes or deletes a topic or group
// that existed before. Resources is not safe for concurrent use.
package provision

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/layout"
)

const (
	deleteTimeout   = 5 * time.Second
	deleteStep      = 100 * time.Millisecond // added for each deletion in flight
	deleteQueueStep = 5 * time.Millisecond   // added for each queue, if there are many
	// deleteConcurrency bounds the deletions in flight. refbroker saves its topic table once for all deletions that
	// are waiting.
	deleteConcurrency = 128
)

// Resources are the topics and groups that a run has created on the target.
type Resources struct {
	admin    driver.Provisioner
	protocol driver.Explainer
	layout   *layout.Layout
	log      *slog.Logger

	topics, groups []string // by their names on the target
}

// New returns the resources of a run that has created nothing yet. If admin is nil, nothing is ever created.
func New(admin driver.Provisioner, protocol driver.Explainer, l *layout.Layout, log *slog.Logger) *Resources {
	return &Resources{admin: admin, protocol: protocol, layout: l, log: log}
}

// CreateTopic creates a topic of the plan, or all topics of its count. An existing topic is used as it is.
func (r *Resources) CreateTopic(ctx context.Context, t workloads.Topic) error {
	if r.admin == nil {
		return nil
	}

	name := r.layout.Name(t.Name)
	names := workloads.TopicNames(name, t.Count)
	created, err := r.admin.CreateTopics(ctx, names, t.Queues, r.topicType(t.Name))
	r.topics = append(r.topics, created...) // even after an error, so that they are deleted
	if err != nil && r.topicType(t.Name) == driver.TypeMixed {
		return i18n.Errorf("creating topic %s: %w; behind a proxy a topic has one type of message, and this one gets several: "+
			"give each type its own topic, or set enableMixedMessageType=true on the brokers", name, err)
	}
	if err != nil {
		return i18n.Errorf("creating topic %s: %w", name, err)
	}
	if len(created) < len(names) {
		r.log.Info("using an existing topic unchanged", "topic", name, "count", len(names)-len(created))
	}

	return nil
}

// topicType returns the message type with which a topic of the plan is created.
func (r *Resources) topicType(topic string) driver.MessageType {
	if !r.layout.Proxied && !r.layout.Plan.HasPriorities(topic) {
		return ""
	}
	return driver.TopicType(r.layout.Plan, topic)
}

// CreateGroup creates a consumer group of the plan, unless the group exists.
func (r *Resources) CreateGroup(ctx context.Context, c *workloads.Consumer) error {
	if r.admin == nil {
		return nil
	}

	name := r.layout.Name(c.Name)
	existed, err := r.admin.CreateGroup(ctx, driver.GroupConfig{
		Name:      name,
		RetryMax:  c.MaxReconsume,
		Broadcast: c.Broadcast,
		Orderly:   c.Mode == workloads.Orderly,
		Topics:    r.layout.Topics[c.Topic].Names,
		Tags:      c.Tags,
		SQL:       c.SQL,
	})
	if !existed {
		r.groups = append(r.groups, name) // even after an error, so that it is deleted
	}
	if err != nil {
		return i18n.Errorf("creating consumer group %s: %w", name, err)
	}

	return nil
}

// HasCreatedGroup reports whether the run has created a consumer group of its plan.
func (r *Resources) HasCreatedGroup(c *workloads.Consumer) bool {
	return slices.Contains(r.groups, r.layout.Name(c.Name))
}

// ProducersOfOwnTopics returns the indexes of the producer groups whose topics the run has created. It leaves out steps,
// which make no messages of their own.
func (r *Resources) ProducersOfOwnTopics() (groups []int) {
	for i, p := range r.layout.Plan.Producers {
		if !p.IsStep && slices.Contains(r.topics, r.layout.Topics[p.Topic].Names[0]) {
			groups = append(groups, i)
		}
	}
	return groups
}

// ExistingSentTopics returns the sorted names on the target of the topics that the run sends to, and has not created.
func (r *Resources) ExistingSentTopics() []string {
	existing := map[string]bool{}
	for _, p := range r.layout.Plan.Producers {
		for _, topic := range r.layout.Topics[p.Topic].Names {
			existing[topic] = true
		}
	}

	for _, topic := range r.topics {
		delete(existing, topic)
	}

	return slices.Sorted(maps.Keys(existing))
}

// Delete deletes what an isolated run has created, and describes what remains. isBrokerAbsent says that a broker has left
// the route. The deletion has its own timeout, because the run's context may have ended.
func (r *Resources) Delete(isBrokerAbsent bool) (leftovers i18n.Message) {
	if !r.layout.Isolate || len(r.topics)+len(r.groups) == 0 {
		return i18n.Message{}
	}

	unreleased := r.releasePulls()

	// Topics go first, because brokers find POP retry topics through the groups that have offsets in a topic.
	left := r.deleteAll(slices.Concat(r.topics, r.popRetryTopics()), r.admin.DeleteTopic)
	left = append(left, r.deleteAll(r.groups, r.admin.DeleteGroup)...)
	if isBrokerAbsent { // the deletions did not reach that broker
		left = slices.Concat(r.topics, r.groups)
	}
	if len(left) == 0 {
		return describeUnreleased(unreleased)
	}

	return i18n.Coded("cleanup.failed",
		"topics and groups of this run may be left on the cluster; when all brokers are back, use `rmqbench cleanup` "+
			"(RocketMQ only) or remove them by hand: %s",
		results.ListNames(left))
}

// releasePulls ends the pulls that brokers hold for the run's groups, and returns the groups that may still have some.
func (r *Resources) releasePulls() (unreleased []string) {
	releaser, ok := r.admin.(driver.PullReleaser)
	if !ok {
		return nil
	}

	tagsByTopic := map[string][]string{}
	for _, c := range r.layout.Plan.Consumers {
		if !r.HasCreatedGroup(&c) || r.layout.Pops(&c) {
			continue
		}

		// The topic of an application must get no extra messages, and an SQL filter would reject them.
		topics := r.layout.Topics[c.Topic].Names
		if c.SQL != "" || !r.hasCreatedTopics(topics) {
			unreleased = append(unreleased, r.layout.Name(c.Name))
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

	if err := releaser.ReleasePulls(context.Background(), tagsByTopic, r.groups); err != nil {
		r.log.Warn("releasing the held pulls of the run's groups", "error", err)
		return r.groups
	}
	return unreleased
}

// hasCreatedTopics reports whether the run has created all topics with these names on the target.
func (r *Resources) hasCreatedTopics(names []string) bool {
	created := map[string]bool{}
	for _, topic := range r.topics {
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
		"a Java broker may create these deleted groups again when their last pulls expire, so run `rmqbench cleanup` "+
			"with the same `--namesrv` in a minute: %s", results.ListNames(groups))
}

// popRetryTopics returns the retry topics that brokers may have created for the groups that pop.
func (r *Resources) popRetryTopics() (names []string) {
	for _, c := range r.layout.Plan.Consumers {
		if !r.layout.Pops(&c) {
			continue
		}
		for _, topic := range r.layout.Topics[c.Topic].Names {
			names = append(names, r.protocol.PopRetryTopics(r.layout.Name(c.Name), topic)...)
		}
	}

	return names
}

// deleteAll deletes topics or groups concurrently, and returns the names that remain. It gives up when no deletion has
// succeeded for a while.
func (r *Resources) deleteAll(names []string, remove func(context.Context, string) error) (left []string) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	timeout := deleteTimeout + time.Duration(min(len(names), deleteConcurrency))*deleteStep

	// With many queues, a single deletion may have to remove the files of all queues.
	if queues := r.layout.TotalQueues(); queues > layout.OrdinaryQueues {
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
			r.log.Warn("removing what the run created", "name", names[i], "error", err)
		}
	}

	return left
}
