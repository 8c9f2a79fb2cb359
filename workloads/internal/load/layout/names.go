package layout

import (
	"fmt"
	"hash/fnv"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/resources"
)

// TopicName returns the name that a topic of the plan has on the target.
func (l *Layout) TopicName(name string) string { return l.Resources.Find(resources.Topic, name).Name }

// GroupName returns the name that a consumer group or a watched group of the plan has on the target.
func (l *Layout) GroupName(name string) string {
	return l.Resources.Find(resources.ConsumerGroup, name).Name
}

// ProducerGroup returns the name of a producer group on the target.
func (l *Layout) ProducerGroup(p *workloads.Producer) string {
	return l.Resources.Find(resources.ProducerGroup, p.Name).Name
}

// RunMark returns the suffix of the names of all members of the run, which is the same in every generator.
func (l *Layout) RunMark() string { return fmt.Sprintf("-%08x", uint32(l.Run)) }

// Hash returns the FNV-1a hash of s.
func Hash(s string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(s))
	return h.Sum64()
}
