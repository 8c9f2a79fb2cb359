package load

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/payload"
)

const (
	// adminConcurrency bounds the admin requests in flight for the topics of a count.
	adminConcurrency = 32
	// ordinaryQueues is the number of queues up to which the engine's timeouts and polling intervals apply as they are.
	ordinaryQueues = 2000
	// maxListedNames bounds the topics and groups that a message names.
	maxListedNames = 20
)

// topicSet has the topics on the target that one topic of the plan stands for. The rest of the engine treats them as
// one topic whose queues have the IDs of queueID.
type topicSet struct {
	name  string // on the target, without an index
	count int    // see workloads.Topic
	names []string
}

func newTopicSets(plan *workloads.Plan, mapper nameMapper) map[string]*topicSet {
	all := map[string]*topicSet{}
	add := func(topic string) {
		if name, count := mapper.of(topic), plan.TopicOf(topic).Count; all[topic] == nil {
			all[topic] = &topicSet{name: name, count: count, names: workloads.TopicNames(name, count)}
		}
	}
	for _, t := range plan.Topics {
		add(t.Name)
	}
	for i := range plan.Producers {
		add(plan.Producers[i].Topic)
	}
	for i := range plan.Consumers {
		add(plan.Consumers[i].Topic)
	}
	return all
}

// queueID returns the ledger's ID for a queue of the topic with this index.
func (t *topicSet) queueID(index int, queue int32) int32 {
	if t.count == 0 {
		return queue
	}
	return ledger.QueueID(index, queue)
}

// recordDelivery records a delivery under the ledger's ID of its queue. It restores r before it returns.
func (t *topicSet) recordDelivery(l *ledger.Ledger, subscriber int, r *driver.Received) (payload.Identity, ledger.Delivery) {
	if t.count > 0 {
		defer func(queue int32) { r.Queue = queue }(r.Queue)
		r.Queue = ledger.QueueID(workloads.TopicIndex(t.name, t.count, r.Topic), r.Queue)
	}
	return l.RecordDelivery(subscriber, r)
}

// forEach calls f for the topics concurrently, until one call fails.
func (t *topicSet) forEach(ctx context.Context, f func(ctx context.Context, index int, topic string) error) error {
	return driver.ForEach(ctx, len(t.names), adminConcurrency, func(ctx context.Context, i int) error { return f(ctx, i, t.names[i]) })
}

// collectQueues joins what query returns for each topic, under the ledger's queue IDs. After an error it returns
// what it has.
func collectQueues[T any](ctx context.Context, t *topicSet,
	query func(ctx context.Context, topic string) (map[driver.Queue]T, error),
) (map[driver.Queue]T, error) {
	var mu sync.Mutex
	all := map[driver.Queue]T{}
	err := t.forEach(ctx, func(ctx context.Context, index int, topic string) error {
		found, err := query(ctx, topic)
		mu.Lock()
		defer mu.Unlock()
		for q, value := range found {
			all[driver.Queue{Broker: q.Broker, ID: t.queueID(index, q.ID)}] = value
		}
		return err
	})
	return all, err
}

// positions returns the position of a group in each of its queues.
func (e *engine) positions(ctx context.Context, c *workloads.Consumer) (map[driver.Queue]driver.Position, error) {
	return collectQueues(ctx, e.topics[c.Topic], func(ctx context.Context, topic string) (map[driver.Queue]driver.Position, error) {
		return e.admin.positions.Positions(ctx, e.names.of(c.Name), topic)
	})
}

// resetOffsets rewinds a group in all of its topics; see driver.Rewinder.
func (e *engine) resetOffsets(ctx context.Context, c *workloads.Consumer, to driver.Place, online bool) (map[driver.Queue]int64, error) {
	if g := e.groupOf(c.Name); g.isGuarded() {
		return nil, g.refuse(i18n.Sprintf("the run has not created consumer group %s", g.name()))
	}
	return collectQueues(ctx, e.topics[c.Topic], func(ctx context.Context, topic string) (map[driver.Queue]int64, error) {
		return e.admin.rewinder.Rewind(ctx, e.names.of(c.Name), topic, to, online)
	})
}

// locate returns the topic and the real ID of a queue that has the ledger's ID.
func (t *topicSet) locate(q driver.Queue) (string, driver.Queue) {
	index, id := ledger.SplitQueueID(int(q.ID))
	if index == nil {
		return t.name, q
	}
	return t.names[*index], driver.Queue{Broker: q.Broker, ID: int32(id)}
}

// scaled stretches a timeout or a polling interval for work that grows with the number of queues.
func (e *engine) scaled(d time.Duration) time.Duration {
	return d * time.Duration(max(ordinaryQueues, totalQueues(e.plan))) / ordinaryQueues
}

// ListNames joins the first names, and counts the others.
func ListNames(names []string) string {
	if len(names) <= maxListedNames {
		return strings.Join(names, ", ")
	}
	first := strings.Join(names[:maxListedNames-1], ", ")
	return fmt.Sprintf("%s, … (+%d), %s", first, len(names)-maxListedNames, names[len(names)-1])
}
