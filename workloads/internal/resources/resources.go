// Package resources lists what a run touches on its target: every topic, consumer group, producer
// group and broker setting, who owns it, and what the run does to it.
//
// [List] is the only place that decides names and ownership. The dry run prints its result, the
// consent and the disk guard are derived from it, and the engine takes from it every name that it
// uses, creates or deletes. No safeguard therefore depends on the command or on the kind of run.
//
// Invariants:
//   - The run creates, changes and deletes only its own resources. On a target that outlives the
//     run, their names end with the run's ID, so no application can be using them.
//   - In a group that is not its own, the run receives nothing that is meant for others, unless the
//     user has named the group. [Set.Check] refuses the runs in which the protocol cannot ensure that.
//
// A consumer group stands for its retry topics and its dead letter queue too. The package does no
// I/O, so each process of a run computes the same list.
package resources

import (
	"maps"
	"slices"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Policy has what decides the resources of a run, besides its plan. It is plain data. The zero
// value describes a target that serves only this run.
type Policy struct {
	// RunID names the run. It is part of the identity of every message, and of unique names.
	RunID string
	// Cluster is the cluster that the user has named, or "".
	Cluster string
	// Namespace, if not empty, is put before the names of topics and groups; see InNamespace.
	Namespace string

	// External says that the run has not started the target, so others may use it too.
	External bool
	// Isolate gives the run's topics and groups unique names, and has them deleted at the end.
	Isolate bool
	// ClientOnly says that the run has no admin rights, so its topics and consumer groups must exist.
	ClientOnly bool
	// Leases says that a run which creates anything holds a lease; see driver.Inventory.
	Leases bool
	// SharedGroups is the setting allowSharedGroups. The name "true" stands for all consumer groups.
	SharedGroups []string

	// GRPC says that the clients speak gRPC, in which consumers pop and producers choose no group.
	GRPC bool
	// SideEffects are those of the run's driver.
	SideEffects driver.SideEffects
	// BrokerKeys names the settings that the run gives to the brokers that it starts.
	BrokerKeys []string
}

// Kind is the type of a resource.
type Kind string

// The kinds of resource.
const (
	Topic         Kind = "topic"
	ConsumerGroup Kind = "consumerGroup"
	ProducerGroup Kind = "producerGroup"
	BrokerSetting Kind = "brokerSetting"
)

// Action is something that a run does to a resource.
type Action string

// The actions, in the order in which a run takes them.
const (
	Create       Action = "create"
	Change       Action = "change"       // a broker setting
	SwitchToPop  Action = "switchToPop"  // the request mode that the brokers keep for a group
	Join         Action = "join"         // a group; a consumer also commits offsets
	Send         Action = "send"         // to a topic, which may be read back afterwards
	Consume      Action = "consume"      // a topic
	ResetOffsets Action = "resetOffsets" // of a consumer group
	Watch        Action = "watch"        // read the offsets of a topic or group, and the members
	// ReadRetries asks the members of a group for their status, and reads its retries and dead letters. Pending retries and
	// POP's acknowledgements are in system topics.
	ReadRetries Action = "readRetries"
	Delete      Action = "delete"
)

// Purpose says why a run has a resource that its workload does not name.
type Purpose string

// The purposes. The resources of the workload have none.
const (
	Lease       Purpose = "lease"       // the consumer group that shows that the run is alive
	FaultProbes Purpose = "faultProbes" // the topic that is probed around a fault
	Traces      Purpose = "traces"      // a topic to which the client library sends message traces
)

// Resource is one thing on the target that a run touches.
type Resource struct {
	Kind Kind `json:"kind"`
	// Name is the name on the target. With a Count, it stands for several; see Names.
	Name  string `json:"name"`
	Count int    `json:"count,omitempty"`
	// PlanName is the name in the workload, which a resource with a Purpose lacks.
	PlanName string  `json:"nameInWorkload,omitempty"`
	Purpose  Purpose `json:"purpose,omitempty"`
	// Topic is the workload's name of the topic that a group uses.
	Topic string `json:"topic,omitempty"`
	// Clusters says where the resource is. It is empty if that is not known; see Set.Locate.
	Clusters []string `json:"clusters,omitempty"`

	// Own says that nobody but the run uses the resource.
	Own bool `json:"own"`
	// Allowed says that the user lets the run receive what is meant for others in this group.
	Allowed bool     `json:"allowed,omitempty"`
	Actions []Action `json:"actions"`
}

// Does reports whether the run takes an action on the resource.
func (r Resource) Does(action Action) bool { return slices.Contains(r.Actions, action) }

// Names returns all names on the target that the resource stands for.
func (r Resource) Names() []string { return workloads.TopicNames(r.Name, r.Count) }

// MayReceiveAll reports whether the run may take whatever the brokers give to a group.
func (r Resource) MayReceiveAll() bool { return r.Own || r.Allowed }

// IsLoaded reports whether the run's clients send to a topic or consume it.
func (r Resource) IsLoaded() bool { return r.Does(Send) || r.Does(Consume) }

// Set is the result of List, or a part of it.
type Set []Resource

// Find returns the resource that has a name in the workload, or the zero Resource.
func (s Set) Find(kind Kind, planName string) Resource {
	return s.first(func(r Resource) bool { return r.Kind == kind && r.PlanName == planName })
}

// For returns the first resource with a purpose, or the zero Resource.
func (s Set) For(purpose Purpose) Resource {
	return s.first(func(r Resource) bool { return r.Purpose == purpose })
}

func (s Set) first(matches func(Resource) bool) Resource {
	if i := slices.IndexFunc(s, matches); i >= 0 {
		return s[i]
	}
	return Resource{}
}

// Where returns the resources for which keep is true.
func (s Set) Where(keep func(Resource) bool) Set {
	return slices.DeleteFunc(slices.Clone(s), func(r Resource) bool { return !keep(r) })
}

// OfKind returns the resources of a kind.
func (s Set) OfKind(kind Kind) Set { return s.Where(func(r Resource) bool { return r.Kind == kind }) }

// With returns the resources on which the run takes an action.
func (s Set) With(action Action) Set { return s.Where(func(r Resource) bool { return r.Does(action) }) }

// Existing returns the resources that are not the run's own.
func (s Set) Existing() Set { return s.Where(func(r Resource) bool { return !r.Own }) }

// List returns everything that a run of the plan touches.
func List(plan *workloads.Plan, p Policy) Set {
	all := p.listTopics(plan)
	for i := range plan.Producers {
		producer := &plan.Producers[i]
		all = append(all, p.producerGroup(producer, all.Find(Topic, producer.Topic)))
	}

	for i := range plan.Consumers {
		all = append(all, p.consumerGroup(plan, &plan.Consumers[i]))
	}
	for _, watched := range plan.Watched {
		group := p.existing(ConsumerGroup, watched.Name, Watch, ReadRetries)
		group.Topic = watched.Topic
		all = append(all, group)
	}
	if p.Leases && len(all.With(Create)) > 0 {
		all = append(all, p.created(ConsumerGroup, leaseGroup, Join).withPurpose(Lease))
	}

	for _, key := range p.BrokerKeys {
		all = append(all, Resource{Kind: BrokerSetting, Name: key, Own: true, Actions: []Action{Change}})
	}

	if p.Cluster != "" {
		for i := range all {
			all[i].Clusters = []string{p.Cluster}
		}
	}
	return all
}

func (p Policy) listTopics(plan *workloads.Plan) (all Set) {
	actions := topicActions(plan)
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		topic := p.created(Topic, name, actions[name]...)
		if p.ClientOnly || plan.IsApplicationTopic(name) {
			topic = p.existing(Topic, name, actions[name]...)
		}
		topic.Count = plan.TopicOf(name).Count
		all = append(all, topic)
	}

	if len(plan.Faults()) > 0 && !p.ClientOnly {
		all = append(all, p.created(Topic, probeTopic, Send).withPurpose(FaultProbes))
	}

	if plan.ObservesOnly() { // it has no client that could send traces
		return all
	}

	// The client library uses these names as they are, so only a private target makes them the run's.
	for _, name := range p.SideEffects.TraceTopics {
		all = append(all, Resource{Kind: Topic, Name: name, Purpose: Traces, Own: !p.External, Actions: []Action{Send}})
	}
	return all
}

// topicActions returns how a plan uses each of its topics.
func topicActions(plan *workloads.Plan) map[string][]Action {
	actions := map[string][]Action{}
	add := func(topic string, action Action) {
		actions[topic] = slices.Compact(append(actions[topic], action))
	}

	for _, topic := range plan.Topics {
		actions[topic.Name] = nil
	}
	for i := range plan.Producers {
		add(plan.Producers[i].Topic, Send)
	}
	for i := range plan.Consumers {
		add(plan.Consumers[i].Topic, Consume)
	}
	for _, watched := range plan.Watched {
		add(watched.Topic, Watch)
	}
	return actions
}

// producerGroup returns the group in which a producer sends. A broker asks any member of a group
// about the group's open transactions, and discards a message after too many unanswered checks.
func (p Policy) producerGroup(producer *workloads.Producer, topic Resource) Resource {
	group := Resource{Kind: ProducerGroup, PlanName: producer.Name, Topic: producer.Topic, Actions: []Action{Join}}

	if p.GRPC {
		// A proxy registers each producer in a group named after its topic (Java: ClientActivity).
		group.Name = topic.Name
		group.Count = topic.Count
		group.Own = topic.Own
		group.Allowed = !group.Own && slices.Contains(p.SharedGroups, producer.Topic)
		return group
	}

	// A producer group needs no creation, so a run without admin rights has its own too.
	group.Name = p.ownName("producer-" + producer.Name)
	group.Own = true
	return group
}

func (p Policy) consumerGroup(plan *workloads.Plan, consumer *workloads.Consumer) Resource {
	var actions []Action
	if consumer.Mode == workloads.Pop && p.SideEffects.SetsRequestMode {
		actions = append(actions, SwitchToPop)
	}
	actions = append(actions, Join)
	if isRewound(plan, consumer.Name) {
		actions = append(actions, ResetOffsets)
	}

	group := p.created(ConsumerGroup, consumer.Name, actions...)
	if p.ClientOnly {
		group = p.existing(ConsumerGroup, consumer.Name, actions...)
		group.Allowed = slices.Contains(p.SharedGroups, consumer.Name) || slices.Contains(p.SharedGroups, "true")
	}
	group.Topic = consumer.Topic
	return group
}

func isRewound(plan *workloads.Plan, group string) bool {
	rewinds := func(e workloads.Event) bool { return e.Rewind != nil && e.Rewind.Group == group }
	return slices.ContainsFunc(plan.Phases, func(p workloads.Phase) bool {
		return slices.ContainsFunc(p.Events, rewinds)
	})
}

// created returns a resource that the run creates for itself.
func (p Policy) created(kind Kind, name string, uses ...Action) Resource {
	actions := append([]Action{Create}, uses...)
	if p.Isolate {
		actions = append(actions, Delete)
	}
	return Resource{Kind: kind, Name: p.ownName(name), PlanName: name, Own: true, Actions: actions}
}

// existing returns a resource that others may use too.
func (p Policy) existing(kind Kind, name string, uses ...Action) Resource {
	return Resource{Kind: kind, Name: InNamespace(p.Namespace, name), PlanName: name, Actions: uses}
}

func (r Resource) withPurpose(purpose Purpose) Resource {
	r.Purpose = purpose
	r.PlanName = ""
	return r
}
