package resources

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
)

var (
	// ErrInUse is wrapped by the error of a run that is refused because it would receive the messages
	// or the transaction checks of others.
	ErrInUse = i18n.Errorf("rmqbench would take messages that are meant for others")
	// ErrOtherCluster is wrapped by the error of a run whose topic is not in the cluster under test.
	ErrOtherCluster = i18n.Errorf("check %s cluster, or use a topic that only that cluster has", option.Set)
)

// Check refuses a run that would change an existing group, or could not leave alone what the
// brokers give to such a group. s must be the list of plan and p.
func (s Set) Check(plan *workloads.Plan, p Policy) error {
	for i := range plan.Consumers {
		consumer := &plan.Consumers[i]
		if err := checkConsumer(s.Find(ConsumerGroup, consumer.Name), consumer, p.GRPC); err != nil {
			return err
		}
	}

	// Only the target knows whether the topics of the other producers accept transactions too.
	for i := range plan.Producers {
		group := s.Find(ProducerGroup, plan.Producers[i].Name)
		if plan.Producers[i].Transaction.Enabled() && !group.MayReceiveAll() {
			return group.RefuseTransactions()
		}
	}

	if plan.ConsumesOnly() {
		return s.checkConsumesOnly(plan)
	}
	return nil
}

func checkConsumer(group Resource, consumer *workloads.Consumer, overGRPC bool) error {
	switch {
	case !group.Own && group.Does(SwitchToPop):
		// Setting the mode back at the end would not do, because the run may be killed.
		return i18n.Errorf("this driver pops only if it changes the request mode of consumer group %s on the brokers, "+
			"and the group is not the run's own: use %s wire, or a run with admin rights", group.Name, option.Driver)
	case group.MayReceiveAll():
		return nil
	case consumer.Pops(overGRPC):
		return group.Refuse(i18n.Sprintf("the run did not create consumer group %s, and a POP or gRPC consumer takes a message "+
			"before it can see who sent it", group.Name))
	case consumer.Broadcast: // each member has its own offsets
		return nil
	case group.Does(ResetOffsets):
		return group.Refuse(i18n.Sprintf("the run has not created consumer group %s", group.Name))
	case consumer.Match != nil:
		return group.Refuse(i18n.Sprintf("the run did not create consumer group %s, and `match` consumes every message of its topic",
			group.Name))
	case consumer.SQL != "":
		return group.Refuse(i18n.Sprintf("consumer group %s has an SQL filter, and would skip the messages that do not match it",
			group.Name))
	}
	return nil
}

// checkConsumesOnly checks a plan without producers, all of whose messages are those of others.
func (s Set) checkConsumesOnly(plan *workloads.Plan) error {
	var names []string
	isRefused := false
	for _, consumer := range plan.Consumers {
		if !consumer.Broadcast {
			names = append(names, consumer.Name)
			isRefused = isRefused || !s.Find(ConsumerGroup, consumer.Name).MayReceiveAll()
		}
	}

	if isRefused {
		return i18n.Errorf("the workload only consumes, and what it receives is gone for the other users of its groups: "+
			"if no application needs those messages, allow that with %s allowSharedGroups=%s", option.Set, strings.Join(names, ","))
	}
	return nil
}

// Refuse returns the error for a consumer group that the run must not join. It wraps ErrInUse.
func (r Resource) Refuse(why i18n.Message) error {
	return i18n.Errorf("%w: %s; %s", ErrInUse, why, r.Advice())
}

// Advice says how to run without taking the messages of others from a consumer group.
func (r Resource) Advice() i18n.Message {
	return i18n.Coded("group.advice", "use a topic and a group that only rmqbench uses or, if no application needs the "+
		"messages of this group, allow consuming them with %s allowSharedGroups=%s", option.Set, r.PlanName)
}

// RefuseTransactions returns the error for a producer group in which others may have open
// transactions. It wraps ErrInUse.
func (r Resource) RefuseTransactions() error {
	return i18n.Errorf("%w: all gRPC producers of topic %s are in one producer group, so the run would get an application's "+
		"transaction checks, and the broker would discard those messages; use the remoting protocol or, if no application "+
		"sends transactional messages to this topic, add %s to %s allowSharedGroups", ErrInUse, r.Name, r.Topic, option.Set)
}

// Locate returns a copy of s in which the existing topics and their groups have the clusters that
// clustersOf reports. clustersOf returns none for a topic that does not exist.
//
// Clients use all brokers of a topic's route, whichever cluster the user has named, and the run
// guards only the disks of that cluster. Locate therefore returns an error that wraps
// ErrOtherCluster if any load would leave that cluster, or if a watched topic is not in it.
func (s Set) Locate(cluster string, clustersOf func(topic Resource) ([]string, error)) (Set, error) {
	located := slices.Clone(s)
	for i, topic := range s {
		if topic.Kind != Topic || topic.Own {
			continue
		}

		clusters, err := clustersOf(topic)
		if err != nil {
			return nil, err
		}
		if err := checkClusters(topic, cluster, clusters); err != nil {
			return nil, err
		}
		located[i].Clusters = clusters
	}

	for i, group := range located {
		if group.Topic != "" {
			located[i].Clusters = located.Find(Topic, group.Topic).Clusters
		}
	}
	return located, nil
}

func checkClusters(topic Resource, named string, actual []string) error {
	others := slices.DeleteFunc(slices.Clone(actual), func(name string) bool { return name == named })

	switch {
	case named == "" || len(others) == 0:
		return nil
	case len(others) == len(actual):
		return i18n.Errorf("topic %s is in cluster %s, and not in %s: %w",
			topic.DescribeNames(), strings.Join(others, ", "), named, ErrOtherCluster)
	case topic.IsLoaded():
		return i18n.Errorf("topic %s also has queues in cluster %s, so not all of the load would go to %s: %w",
			topic.DescribeNames(), strings.Join(others, ", "), named, ErrOtherCluster)
	}
	return nil
}
