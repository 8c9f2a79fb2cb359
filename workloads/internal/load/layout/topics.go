package layout

import (
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/resources"
)

// TopicSet has the topics on the target that one topic of the plan stands for. The rest of the engine treats these
// topics as one topic whose queues have the IDs of QueueID.
type TopicSet struct {
	Name  string // on the target, without an index
	Count int    // see workloads.Topic
	Names []string
	Own   bool // see resources.Resource
}

func (l *Layout) newTopicSets() map[string]*TopicSet {
	all := map[string]*TopicSet{}
	for _, t := range l.Resources.OfKind(resources.Topic) {
		if t.Purpose == "" {
			all[t.PlanName] = &TopicSet{Name: t.Name, Count: t.Count, Names: t.Names(), Own: t.Own}
		}
	}
	return all
}

// sharedTopics returns the plan's names of the topics that may have the messages of others.
func (l *Layout) sharedTopics() (names []string) {
	for name, t := range l.Topics {
		if !t.Own {
			names = append(names, name)
		}
	}
	return names
}

// QueueID returns the ledger's ID for a queue of the topic with this index.
func (t *TopicSet) QueueID(index int, queue int32) int32 {
	if t.Count == 0 {
		return queue
	}
	return ledger.QueueID(index, queue)
}

// QueueOf returns the ledger's ID for the queue of a delivery.
func (t *TopicSet) QueueOf(r *driver.Received) int32 {
	return t.QueueID(workloads.TopicIndex(t.Name, t.Count, r.Topic), r.Queue)
}

// Locate returns the topic and the real ID of a queue, given the ledger's ID.
func (t *TopicSet) Locate(q driver.Queue) (string, driver.Queue) {
	index, id := ledger.SplitQueueID(int(q.ID))
	if index == nil {
		return t.Name, q
	}
	return t.Names[*index], driver.Queue{Broker: q.Broker, ID: int32(id)}
}
