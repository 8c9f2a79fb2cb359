package workloads

import (
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
)

// MaxQueues bounds the queues of all topics of a plan on one broker. A broker maps at least one file for each queue,
// and Linux allows a process 65,530 mappings by default (vm.max_map_count).
const MaxQueues = 50_000

// maxClientQueues bounds the sum, over all producers and members, of the queues of their topics. Each client keeps the
// routes of all of them in the generator's memory.
const maxClientQueues = 2_000_000

// TopicNames returns the names of the topics that a name with a count stands for: NAME-0, NAME-1 and so on or, if
// count is at most 1, the name itself.
func TopicNames(name string, count int) []string {
	if count <= 1 {
		return []string{name}
	}
	names := make([]string, count)
	for i := range names {
		names[i] = name + "-" + strconv.Itoa(i)
	}
	return names
}

// TopicIndex returns the index of topic in TopicNames(name, count), or -1. It does not allocate for one of these names.
func TopicIndex(name string, count int, topic string) int {
	suffix, ok := strings.CutPrefix(topic, name)
	switch {
	case ok && count <= 1 && suffix == "":
		return 0
	case !ok || count <= 1 || len(suffix) < 2 || suffix[0] != '-' || (suffix != "-0" && suffix[1] < '1'):
		return -1
	}

	i, err := strconv.Atoi(suffix[1:])
	if err != nil || i >= count {
		return -1
	}
	return i
}

// TopicOf returns the topic that a producer or consumer group names.
func (p *Plan) TopicOf(name string) Topic {
	if i := slices.IndexFunc(p.Topics, func(t Topic) bool { return t.Name == name }); i >= 0 {
		return p.Topics[i]
	}
	return Topic{Name: name}
}

// OnBrokers returns a copy of p for a cluster with n masters, in which no topic is Divided. Each master gets at least
// one queue.
func (p *Plan) OnBrokers(n int) *Plan {
	out := *p
	out.Topics = slices.Clone(p.Topics)
	for i, t := range p.Topics {
		if t.Divided {
			out.Topics[i].Queues = max(1, t.Queues/max(1, n))
			out.Topics[i].Divided = false
		}
	}

	return &out
}

// TotalQueues returns how many queues the topics that t stands for have on each broker.
func (t Topic) TotalQueues() int { return max(1, t.Count) * t.Queues }

// Readers returns how many members of the group read each queue.
func (c *Consumer) Readers() int {
	if c.Broadcast {
		return max(1, c.Members)
	}
	return 1
}

// describe returns the size of t: "8 queues" or "1,000 topics with 4 queues each".
func (t Topic) describe() i18n.Message {
	text := plural(t.Queues, "queue")
	if t.Count > 1 {
		text = i18n.Sprintf("%s with %s each", plural(t.Count, "topic"), text)
	}
	if t.Divided {
		text = i18n.Sprintf("%s, divided among the brokers", text)
	}
	return text
}

func (d *decoder) readTopic(name, path string, n *node) Topic {
	o := d.object(n, path, i18n.Sprintf("topic %s", quote(name)), "topic")
	t := Topic{Name: name}
	queues := defaultQueues
	if count := o.integer("count", 1, 1, 1e9); count > 1 {
		t.Count = count
		queues = 1
	}

	t.Queues, t.Divided = o.integer("queues", queues, 1, 1e9), !o.flag("perBroker", true)
	d.plan.SetsQueues = d.plan.SetsQueues || o.has("queues")
	return t
}

// checkTopicCounts reports more queues than a broker can hold, and a name that belongs to two entries.
func (d *decoder) checkTopicCounts(root *node) {
	queues := 0
	for _, t := range d.plan.Topics {
		at := spanOf(root, "topics", t.Name)
		path := "topics." + t.Name
		queues += t.TotalQueues()
		if queues > MaxQueues {
			lower := i18n.Sprintf("`count` or `queues`")
			if d.omb {
				lower = i18n.Sprintf("`topics` or `partitionsPerTopic`")
			}
			d.Report(at, path, i18n.Sprintf("the topics have %s queues on each broker; at most %s are possible",
				formatCount(float64(queues)), formatCount(MaxQueues)),
				i18n.Sprintf("a broker maps a file for each queue, and Linux allows a process 65,530 mappings; lower %s", lower))
			return
		}

		for _, other := range d.plan.Topics {
			if t.Count == 0 && other.Count > 1 && TopicIndex(other.Name, other.Count, t.Name) >= 0 {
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
				i18n.Sprintf("producers and members together would keep track of %s queues; at most %s are possible",
					formatCount(float64(total)), formatCount(maxClientQueues)),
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
