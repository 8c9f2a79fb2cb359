package drive

import (
	"context"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/layout"
)

// AdminConcurrency bounds the admin requests in flight for the topics of a count.
const AdminConcurrency = 32

// ForEachTopic calls f for the topics concurrently, until one call fails.
func ForEachTopic(ctx context.Context, t *layout.TopicSet, f func(ctx context.Context, index int, topic string) error) error {
	return driver.ForEach(ctx, len(t.Names), AdminConcurrency, func(ctx context.Context, i int) error {
		return f(ctx, i, t.Names[i])
	})
}

// CollectQueues joins what query returns for each topic, under the ledger's queue IDs. After an error it returns
// the partial result.
func CollectQueues[T any](ctx context.Context, t *layout.TopicSet,
	query func(ctx context.Context, topic string) (map[driver.Queue]T, error),
) (map[driver.Queue]T, error) {
	var mu sync.Mutex
	all := map[driver.Queue]T{}
	err := ForEachTopic(ctx, t, func(ctx context.Context, index int, topic string) error {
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

// FetchPositions returns the position of a group in each of its queues.
func (g *ConsumerGroup) FetchPositions(ctx context.Context) (map[driver.Queue]driver.Position, error) {
	return CollectQueues(ctx, g.Topics, func(ctx context.Context, topic string) (map[driver.Queue]driver.Position, error) {
		return g.positions.Positions(ctx, g.Name(), topic)
	})
}

// resetOffsets rewinds a group in all of its topics; see driver.Rewinder.
func (g *ConsumerGroup) resetOffsets(ctx context.Context, to driver.Place, online bool) (map[driver.Queue]int64, error) {
	if g.IsGuarded() {
		return nil, g.Resource.Refuse(i18n.Sprintf("the run has not created consumer group %s", g.Name()))
	}
	return CollectQueues(ctx, g.Topics, func(ctx context.Context, topic string) (map[driver.Queue]int64, error) {
		return g.rewinder.Rewind(ctx, g.Name(), topic, to, online)
	})
}
