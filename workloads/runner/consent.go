package runner

import (
	"context"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
)

// confirm asks the user through Options.Confirm. A refusal wraps ErrUsage.
func (o *Options) confirm(ctx context.Context, consequences i18n.Message) error {
	if o.Confirm == nil {
		return usagef("%s\nThat needs consent: set Options.Confirm", consequences)
	}
	err := o.Confirm(ctx, consequences)
	if err != nil && ctx.Err() == nil {
		return UsageError(err)
	}
	return err
}

// confirmSending implements load.Config.Confirm. It tells the user who else will get the messages of the run.
func (r *run) confirmSending(ctx context.Context, topics []string) error {
	if r.Profile.Kind != profiles.External {
		return nil
	}
	receivers := i18n.Sprintf("The brokers know no other consumer group there, but one that subscribes later may get the messages.")
	if groups, err := r.otherGroups(ctx, topics); err != nil {
		receivers = i18n.Sprintf("rmqbench cannot see which other consumer groups will get them (%v).", err)
	} else if len(groups) > 0 {
		receivers = i18n.Sprintf("These other consumer groups will get them: %s.", strings.Join(groups, ", "))
	}

	r.observer.calls.Flush() // the question must come after the notes so far
	return r.Options.confirm(ctx,
		i18n.Sprintf("The run sends test messages to the existing topic %s.\n%s", results.ListNames(topics), receivers))
}

// otherGroups returns the sorted names of the groups that will receive messages of the topics, except for the groups in
// which the run itself consumes these topics.
func (r *run) otherGroups(ctx context.Context, topics []string) (all []string, err error) {
	client := wire.NewInspector(r.adminAccess)
	defer client.Close()

	for _, topic := range topics {
		ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
		groups, err := client.GroupsOfTopic(ctx, r.Profile.NameServers, topic)
		cancel()
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(groups, func(group string) bool { return r.consumes(group, topic) })...)
	}

	slices.Sort(all)
	return slices.Compact(all), nil
}

// consumes reports whether the run consumes a topic in an existing group. group and topic are the names on the target,
// including the namespace.
func (r *run) consumes(group, topic string) bool {
	return slices.ContainsFunc(r.Plan.Consumers, func(c workloads.Consumer) bool {
		return !c.Broadcast && load.InNamespace(r.Profile.Namespace, c.Name) == group &&
			workloads.TopicIndex(load.InNamespace(r.Profile.Namespace, c.Topic), r.Plan.TopicOf(c.Topic).Count, topic) >= 0
	})
}

// announceOwnTopics tells the user the names of the topics that the run creates on an external target. If the target
// already has a topic with the name in the workload, the user may have meant the existing topic, so the verdict gets a
// warning.
func (r *run) announceOwnTopics(ctx context.Context, admin driver.Admin) {
	var names []string
	for _, t := range r.Plan.Topics {
		name := load.OwnName(r.Profile.Namespace, t.Name, r.targetRunID())
		names = append(names, name)
		if hasTopic(ctx, admin, r.existingName(t)) {
			r.warn(i18n.Coded("topic.notUsed", "the existing topic %s gets no messages: the run uses its own topic %s; "+
				"to use existing topics and groups, add --set provision=false", r.existingName(t), name))
		}
	}

	r.observer.Note(i18n.Sprintf("The run creates its own topics and groups, and deletes them at the end: %s",
		results.ListNames(names)))
}

// hasTopic reports whether the target is known to have a topic.
func hasTopic(ctx context.Context, admin driver.Admin, topic string) bool {
	lister, ok := admin.(driver.BrokerLister)
	if !ok {
		return false
	}
	brokers, err := lister.Brokers(ctx, topic)
	return err == nil && len(brokers) > 0
}
