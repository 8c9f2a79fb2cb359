package workloads

import (
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/format"
)

// Topic is created before the run. In a shared cluster its name is made unique to the run.
//
// With a Count it stands for that many topics; see TopicNames. Each producer of a group that names it sends to all of
// them in turn, and each member of a consumer group subscribes to all of them. Rates and results are totals.
type Topic struct {
	Name   string
	Queues int // of each topic, on each broker
	Count  int `json:",omitempty"` // 0 for a single topic, else at least 2
	// Divided means that Queues is the number on all brokers together; see Plan.OnBrokers.
	Divided bool `json:",omitempty"`
}

// MaxQueues bounds the queues of all topics of a plan on one broker. A broker maps at least one file for each queue,
// and Linux allows a process 65,530 mappings by default (vm.max_map_count).
const MaxQueues = 50_000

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
	case !ok:
		return -1
	case count <= 1 && suffix == "":
		return 0
	case count <= 1:
		return -1
	}

	// Atoi alone would also accept a sign and leading zeros.
	isCanonical := suffix == "-0" || (len(suffix) >= 2 && suffix[0] == '-' && suffix[1] >= '1')
	if !isCanonical {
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

// describe returns the size of t: "8 queues" or "1,000 topics with 4 queues each".
func (t Topic) describe() i18n.Message {
	text := format.Plural(t.Queues, "queue")
	if t.Count > 1 {
		text = i18n.Sprintf("%s with %s each", format.Plural(t.Count, "topic"), text)
	}
	if t.Divided {
		text = i18n.Sprintf("%s, divided among the brokers", text)
	}
	return text
}
