package session

import (
	"context"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/resources"
)

// confirmSending implements load.Target.Confirm. It shows the resources that are not the run's own, and
// who else will get the messages. The text has no run's ID, so one consent covers a series of runs.
func confirmSending(ctx context.Context, cfg *Config) error {
	existing := cfg.resources.Existing()
	topics := existing.With(resources.Send)

	receivers := i18n.Sprintf("The brokers know no other consumer group there, but one that subscribes later may get the messages.")
	if groups, err := otherGroups(ctx, cfg, topics); err != nil {
		receivers = i18n.Sprintf("rmqbench cannot see which other consumer groups will get them (%v).", err)
	} else if len(groups) > 0 {
		receivers = i18n.Sprintf("These other consumer groups will get them: %s.", strings.Join(groups, ", "))
	}

	var names []string
	for _, topic := range topics {
		names = append(names, topic.DescribeNames())
	}
	sending := i18n.Sprintf("The run sends test messages to the existing topic %s.\n%s", strings.Join(names, ", "), receivers)
	return cfg.External.Confirm(ctx, i18n.Join(append(existing.Describe(), sending), "\n"))
}

// otherGroups returns the sorted names of the groups that will receive messages of the topics, except for the groups in
// which the run itself consumes these topics.
func otherGroups(ctx context.Context, cfg *Config, topics resources.Set) (all []string, err error) {
	client := wire.NewInspector(cfg.Access.Admin)
	defer client.Close()

	for _, topic := range topics {
		for _, name := range topic.Names() {
			ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
			groups, err := client.GroupsOfTopic(ctx, cfg.Profile.NameServers, name)
			cancel()
			if err != nil {
				return nil, err
			}
			all = append(all, slices.DeleteFunc(groups, func(group string) bool { return consumesIn(cfg, group, topic) })...)
		}
	}

	// Java lists a group only after its first commit.
	for _, group := range cfg.resources.OfKind(resources.ConsumerGroup).With(resources.Watch) {
		if slices.ContainsFunc(topics, func(topic resources.Resource) bool { return topic.PlanName == group.Topic }) {
			all = append(all, group.Name)
		}
	}

	slices.Sort(all)
	return slices.Compact(all), nil
}

// consumesIn reports whether the run takes the messages of a topic in the group with a name on the target.
func consumesIn(cfg *Config, group string, topic resources.Resource) bool {
	return slices.ContainsFunc(cfg.Plan.Consumers, func(c workloads.Consumer) bool {
		return !c.Broadcast && c.Topic == topic.PlanName && cfg.resources.Find(resources.ConsumerGroup, c.Name).Name == group
	})
}

// describeForeign returns a note if the run has consumed the messages of others with the user's permission.
func describeForeign(cfg *Config) []i18n.Message {
	var shared []string
	for _, group := range cfg.resources.OfKind(resources.ConsumerGroup) {
		if group.Allowed {
			shared = append(shared, group.PlanName)
		}
	}

	foreign := cfg.Record.Ledger.Foreign
	if len(shared) == 0 || foreign == 0 {
		return nil
	}
	return []i18n.Message{i18n.Coded("group.consumedForeign", "%d {message|messages} that the run did not send were received; "+
		"allowSharedGroups lets it consume them in %s", foreign, results.ListNames(shared))}
}

// announceOwnTopics tells the user the names of the topics that the run creates on an external target. If the target
// already has a topic with the name in the workload, the user may have meant the existing topic, so the verdict gets a
// warning.
func announceOwnTopics(ctx context.Context, cfg *Config, admin driver.Admin, warn func(i18n.Message)) {
	var names []string
	for _, t := range cfg.Plan.Topics {
		topic := cfg.resources.Find(resources.Topic, t.Name)
		if !topic.Own {
			continue
		}

		names = append(names, topic.Name)
		namesake := workloads.TopicNames(resources.InNamespace(cfg.Profile.Namespace, t.Name), t.Count)[0]
		if hasTopic(ctx, admin, namesake) {
			warn(i18n.Coded("topic.notUsed", "the existing topic %s gets no messages: the run uses its own topic %s; "+
				"to use existing topics and groups, add --set provision=false", namesake, topic.Name))
		}
	}

	if len(names) == 0 {
		cfg.Note(i18n.Sprintf("The run uses the application's topics. It creates its own groups, and deletes them at the end."))
		return
	}
	cfg.Note(i18n.Sprintf("The run creates its own topics and groups, and deletes them at the end: %s",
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
