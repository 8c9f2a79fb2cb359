package language

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// readPublish reads `payments` or `{topic: payments, share: 30%}`. It returns nil without the key, and after an error.
func (d *decoder) readPublish(o *object) *workloads.Publish {
	if !o.has("publish") {
		return nil
	}

	publish := &workloads.Publish{Share: 1}
	switch n := o.value("publish"); {
	case n == nil:
	case d.sendsNothing:
		o.reject("publish", i18n.Sprintf("`publish` applies to the run's own messages, and the workload only consumes"),
			i18n.Sprintf("give a phase `arrivals`, or leave it out"))
	case o.has("match"): // which readMatch reports
	case n.Kind == scalarNode:
		publish.Topic = d.readTopicName(o, "publish")
	default:
		form := o.nested("publish", "publishForm")
		publish.Share = form.quantity("share", shares, 1, 1e-4, 1)
		if form.required("topic", i18n.Sprintf("for example `publish: {topic: payments, share: 30%%}`")) != nil {
			publish.Topic = d.readTopicName(form, "topic")
		}
	}

	if publish.Topic == "" {
		d.stepsBroken = true
		return nil
	}
	return publish
}

// addSteps adds a producer group for each consumer group that publishes. A step is added after all steps that publish to its
// own topic, because it passes their messages on. Steps that can never be added are part of a cycle, or follow one.
func (d *decoder) addSteps(groups []consumerEntry) {
	remaining := slices.DeleteFunc(slices.Clone(groups), func(g consumerEntry) bool { return g.publish == nil })
	for len(remaining) > 0 {
		next := slices.IndexFunc(remaining, func(g consumerEntry) bool { return indexOfPublisher(remaining, g.topic) < 0 })
		if next < 0 {
			d.reportCycle(remaining)
			return
		}

		d.addStep(remaining[next])
		remaining = slices.Delete(remaining, next, next+1)
	}
}

// indexOfPublisher returns the index of the first step that publishes to a topic, or -1.
func indexOfPublisher(steps []consumerEntry, topic string) int {
	return slices.IndexFunc(steps, func(g consumerEntry) bool { return g.publish.Topic == topic })
}

// reportCycle reports one cycle among steps, each of which consumes what one of them publishes.
func (d *decoder) reportCycle(steps []consumerEntry) {
	d.stepsBroken = true

	// Going upstream from any step leads into a cycle.
	var visited []int
	i := 0
	for !slices.Contains(visited, i) {
		visited = append(visited, i)
		i = indexOfPublisher(steps, steps[i].topic)
	}

	cycle := visited[slices.Index(visited, i):]
	way := []string{steps[i].publish.Topic}
	for _, k := range slices.Backward(cycle) {
		way = append(way, steps[k].name, steps[k].publish.Topic)
	}

	steps[i].reject("publish", i18n.Sprintf("the chain has a cycle: %s", strings.Join(way, " → ")),
		i18n.Sprintf("its messages would go round for ever; publish to another topic"))
}

// addStep adds the producer group of a consumer group that publishes. It describes the messages of the group's topic.
func (d *decoder) addStep(group consumerEntry) {
	upstream := d.producersOf(group.topic)
	isOrdered := func(p workloads.Producer) bool { return p.Ordered }
	isUnordered := func(p workloads.Producer) bool { return !p.Ordered }

	switch {
	case len(upstream) == 0: // which checkConsumedTopic reports
	case slices.Contains(d.producerNames(), group.name):
		group.reject("publish",
			i18n.Sprintf("a producer group is called %s too, so the sends of the two could not be told apart", quote(group.name)),
			i18n.Sprintf("rename one of them"))
	case slices.ContainsFunc(upstream, isOrdered) && slices.ContainsFunc(upstream, isUnordered):
		group.reject("publish", i18n.Sprintf("topic %s has both ordered and other messages, and a step publishes only one kind",
			quote(group.topic)), i18n.Sprintf("give each kind a topic of its own"))
	case d.plan.HasPriorities(group.publish.Topic):
		group.reject("publish",
			i18n.Sprintf("topic %s has priorities, and a step publishes messages without one", quote(group.publish.Topic)),
			i18n.Sprintf("publish to another topic"))
	default:
		d.plan.Producers = append(d.plan.Producers, newStep(group.name, group.publish.Topic, upstream))
		return
	}

	d.stepsBroken = true
}

// newStep returns the producer group that passes on the messages of some others, of which there is at least one.
func newStep(name, topic string, upstream []workloads.Producer) workloads.Producer {
	step := workloads.Producer{
		Name:    name,
		Topic:   topic,
		IsStep:  true,
		Count:   1,
		Batch:   1,
		Content: workloads.Content{Kind: workloads.ContentRandom},
		Keys:    workloads.Keys{Kind: workloads.KeySequential},
		Ordered: upstream[0].Ordered,
	}

	var propertyNames []string
	for i := range upstream {
		p := &upstream[i]
		step.Timeout = max(step.Timeout, p.Timeout)
		step.Tags = append(step.Tags, p.EffectiveTags()...)
		propertyNames = append(propertyNames, p.PropertyNames()...)
		if p.Size.UpperBound() > step.Size.UpperBound() {
			step.Size = p.Size
		}

		// The ledger remembers the keys of a group, unless it knows that each has only one message.
		if p.Keys.Kind != workloads.KeySequential || len(upstream) > 1 {
			step.Keys.Kind = workloads.KeyPassedOn
		}
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(append(propertyNames, workloads.FlowProperty)))) {
		step.Properties = append(step.Properties, workloads.Property{Name: name})
	}
	return step
}

// completeSteps lets each step have a send in flight for each of its handlers. It must follow the phases, which may add members.
func (d *decoder) completeSteps() {
	for i := range d.plan.Producers {
		if step := &d.plan.Producers[i]; step.IsStep {
			group := &d.plan.Consumers[d.plan.ConsumerIndex(step.Name)]
			step.MaxInFlight = min(maxInFlight, max(1, d.plan.MaxMembers(group))*group.Threads)
		}
	}
}
