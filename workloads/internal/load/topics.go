package load

import (
	"context"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/layout"
)

// adminConcurrency bounds the admin requests in flight for the topics of a count.
const adminConcurrency = 32

// forEachTopic calls f for the topics concurrently, until one call fails.
func forEachTopic(ctx context.Context, t *layout.TopicSet, f func(ctx context.Context, index int, topic string) error) error {
	return driver.ForEach(ctx, len(t.Names), adminConcurrency, func(ctx context.Context, i int) error {
		return f(ctx, i, t.Names[i])
	})
}

// collectQueues joins what query returns for each topic, under the ledger's queue IDs. After an error it returns
// the partial result.
func collectQueues[T any](ctx context.Context, t *layout.TopicSet,
	query func(ctx context.Context, topic string) (map[driver.Queue]T, error),
) (map[driver.Queue]T, error) {
	var mu sync.Mutex
	all := map[driver.Queue]T{}
	err := forEachTopic(ctx, t, func(ctx context.Context, index int, topic string) error {
		found, err := query(ctx, topic)

		mu.Lock()
		defer mu.Unlock()
		for q, value := range found {
			all[driver.Queue{Broker: q.Broker, ID: t.QueueID(index, q.ID)}] = value
		}
		return err
	})
	return all, err
}

// fetchPositions returns the position of a group in each of its queues.
func (g *consumerGroup) fetchPositions(ctx context.Context) (map[driver.Queue]driver.Position, error) {
	return collectQueues(ctx, g.topics, func(ctx context.Context, topic string) (map[driver.Queue]driver.Position, error) {
		return g.positions.Positions(ctx, g.name(), topic)
	})
}

// resetOffsets rewinds a group in all of its topics; see driver.Rewinder.
func (g *consumerGroup) resetOffsets(ctx context.Context, to driver.Place, online bool) (map[driver.Queue]int64, error) {
	if g.isGuarded() {
		return nil, g.resource.Refuse(i18n.Sprintf("the run has not created consumer group %s", g.name()))
	}
	return collectQueues(ctx, g.topics, func(ctx context.Context, topic string) (map[driver.Queue]int64, error) {
		return g.rewinder.Rewind(ctx, g.name(), topic, to, online)
	})
}
