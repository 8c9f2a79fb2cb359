package language

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// maxClientQueues bounds the sum, over all producers and members, of the queues of their topics. Each client keeps the
// routes of all of them in the generator's memory.
const maxClientQueues = 2_000_000

func (d *decoder) readTopics(o *object) {
	o.eachNamed("topics", i18n.Sprintf("topics"), func(name string, at span, n *node) {
		path := "topics." + name
		d.checkName(name, at, path, i18n.Sprintf("a topic's name"), plainName)
		d.plan.Topics = append(d.plan.Topics, d.readTopic(name, path, n))
		d.topicNames = append(d.topicNames, name)
	})

	if n := o.fields["topics"]; n != nil && n.Kind != mapNode && n.Kind != nullNode {
		d.topicsBroken = true
	} else if len(d.topicNames) == 0 {
		d.plan.Topics = []workloads.Topic{{Name: defaultTopic, Queues: defaultQueues}}
		d.topicNames = []string{defaultTopic}
	}
}

func (d *decoder) readTopic(name, path string, n *node) workloads.Topic {
	o := d.readObject(n, path, i18n.Sprintf("topic %s", quote(name)), "topic")
	t := workloads.Topic{Name: name}
	queues := defaultQueues
	if count := o.integer("count", 1, 1, 1e9); count > 1 {
		t.Count = count
		queues = 1
	}

	t.Queues = o.integer("queues", queues, 1, 1e9)
	t.Divided = !o.flag("perBroker", true)
	d.plan.SetsQueues = d.plan.SetsQueues || o.has("queues")
	return t
}

// readGroupTopic reads the topic of a group. If there is only one topic, it is the default.
func (d *decoder) readGroupTopic(o *object) string {
	if !o.has("topic") && len(d.topicNames) == 1 {
		return d.topicNames[0]
	}
	if (d.topicsBroken && !o.has("topic")) ||
		o.required("topic", i18n.Sprintf("there are several topics; %s", format.OneOf(d.topicNames))) == nil {
		return ""
	}

	return d.readTopicName(o, "topic")
}

// readTopicName reads the name of a declared topic under a key. It returns "" after an error.
func (d *decoder) readTopicName(o *object, key string) string {
	name, n := o.text(key)
	if n != nil && !slices.Contains(d.topicNames, name) {
		hint := didYouMean(name, d.topicNames)
		if nearest(name, d.topicNames) == "" {
			hint = i18n.Sprintf("declare it: `topics: {%s: {queues: %d}}`", printable(name), defaultQueues)
		}
		if !d.incomplete && !d.topicsBroken {
			d.Report(n.At, o.pathTo(key), i18n.Sprintf("there is no topic %s", quote(name)), hint)
		}
		return ""
	}

	return name
}

// checkTopicCounts reports more queues than a broker can hold, and a name that belongs to two entries.
func (d *decoder) checkTopicCounts(root *node) {
	queues := 0
	for _, t := range d.plan.Topics {
		at := spanOf(root, "topics", t.Name)
		path := "topics." + t.Name
		queues += t.TotalQueues()
		if queues > workloads.MaxQueues {
			lower := i18n.Sprintf("`count` or `queues`")
			if d.omb {
				lower = i18n.Sprintf("`topics` or `partitionsPerTopic`")
			}
			d.Report(at, path, i18n.Sprintf("the topics have %s {queue|queues} on each broker; at most %s are possible",
				format.Count(float64(queues)), format.Count(workloads.MaxQueues)),
				i18n.Sprintf("a broker maps a file for each queue, and Linux allows a process 65,530 mappings; lower %s", lower))
			return
		}

		for _, other := range d.plan.Topics {
			if t.Count == 0 && other.Count > 1 && workloads.TopicIndex(other.Name, other.Count, t.Name) >= 0 {
				d.Report(at, path, i18n.Sprintf("%s is also one of the topics of %s", quote(t.Name), quote(other.Name)),
					i18n.Sprintf("choose another name"))
			}
		}
	}

	d.checkClientQueues(root)
}

// checkClientQueues reports more routes than a generator can hold.
func (d *decoder) checkClientQueues(root *node) {
	total := 0
	exceeds := func(section, name, topic string, clients int) bool {
		total += clients * d.plan.TopicOf(topic).TotalQueues()
		if total > maxClientQueues {
			d.Report(spanOf(root, section, name), section+"."+name,
				i18n.Sprintf("producers and members together would keep track of %s {queue|queues}; at most %s are possible",
					format.Count(float64(total)), format.Count(maxClientQueues)),
				i18n.Sprintf("each of them uses all queues of all of its topics; use fewer clients, or fewer topics and queues"))
		}
		return total > maxClientQueues
	}

	for _, p := range d.plan.Producers {
		if exceeds("producers", p.Name, p.Topic, p.Count) {
			return
		}
	}

	for _, c := range d.plan.Consumers {
		if exceeds("consumers", c.Name, c.Topic, c.Members) {
			return
		}
	}
}
