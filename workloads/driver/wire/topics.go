package wire

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

const (
	// maxConcurrent bounds the requests in flight when there is one for each topic or queue. Servers reject what does
	// not fit in the queues of their thread pools.
	maxConcurrent = 32
	// creationBatch is the number of topics in one request. For each request, a broker saves its whole table of topics
	// and registers with the name servers.
	creationBatch = 1000
	// bulkTimeout limits a request about many topics.
	bulkTimeout = time.Minute
)

// routeCache has the routes of the topics of a count, for all clients of a driver.
type routeCache struct {
	busy    chan struct{} // a lock that can be waited for with a context
	expires time.Time
	routes  []*route // nil: to be looked up
}

// fetchRoutes returns the route of each topic. Only the first one is looked up each time. The others are looked up once
// in routeInterval, or when the brokers of the first have changed. A call that times out keeps its progress.
func (n *nameServers) fetchRoutes(ctx context.Context, topics []string) ([]*route, error) {
	first, err := n.fetchRoute(ctx, topics[0])
	if err != nil || len(topics) == 1 {
		return []*route{first}, err
	}

	entry, _ := n.routeCaches.LoadOrStore(topics[len(topics)-1], &routeCache{busy: make(chan struct{}, 1)})
	cache := entry.(*routeCache)
	select {
	case cache.busy <- struct{}{}:
		defer func() { <-cache.busy }()
	case <-ctx.Done():
		return nil, i18n.Errorf("routes of %d {topic|topics}: %w", len(topics), context.Cause(ctx))
	}

	if time.Now().After(cache.expires) || !first.equal(cache.routes[0]) {
		cache.routes = make([]*route, len(topics))
		cache.routes[0] = first
		cache.expires = time.Now().Add(routeInterval)
	}
	if !slices.Contains(cache.routes, nil) {
		return cache.routes, nil
	}

	return cache.routes, driver.ForEach(ctx, len(topics), maxConcurrent, func(ctx context.Context, i int) (err error) {
		if cache.routes[i] == nil {
			cache.routes[i], err = n.fetchRoute(ctx, topics[i])
		}
		return err
	})
}

func (r *route) equal(other *route) bool {
	return slices.Equal(r.writable, other.writable) && slices.Equal(r.pullable, other.pullable) &&
		maps.EqualFunc(r.replicas, other.replicas, maps.Equal)
}

// CreateTopic is CreateTopics for one topic.
func (a *Admin) CreateTopic(ctx context.Context, topic string, queues int, accepts driver.MessageType) (exists bool, err error) {
	created, err := a.CreateTopics(ctx, []string{topic}, queues, accepts)
	return err == nil && len(created) == 0, err
}

// CreateTopics creates the topics that do not exist on every master, and waits until all of them are in the routes.
func (a *Admin) CreateTopics(
	ctx context.Context, topics []string, queues int, accepts driver.MessageType,
) (created []string, err error) {
	created, err = a.missingTopics(ctx, topics)
	if err != nil || len(created) == 0 {
		return nil, err
	}

	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return nil, err
	}

	config := protocol.NewTopicConfig("")
	config.ReadQueueNums = int32(queues)
	config.WriteQueueNums = int32(queues)
	if accepts != "" {
		config.Attributes = map[string]string{"+message.type": string(accepts)}
	}

	names := slices.Collect(maps.Keys(masters))
	var accepted atomic.Bool
	err = driver.ForEach(ctx, len(names), maxConcurrent, func(ctx context.Context, i int) error {
		for batch := range slices.Chunk(created, creationBatch) {
			if err := a.createBatch(ctx, masters[names[i]], batch, config); err != nil {
				return i18n.Errorf("broker %s: %w", names[i], err)
			}
			accepted.Store(true)
		}
		return nil
	})
	if errors.Is(err, driver.ErrForbidden) && !accepted.Load() { // nothing has to be removed
		return nil, err
	}
	if err != nil {
		return created, err
	}

	return created, driver.ForEach(ctx, len(created), maxConcurrent, func(ctx context.Context, i int) error {
		return a.awaitRoute(ctx, created[i], masters)
	})
}

// missingTopics returns the topics that have no route, in their order.
func (a *Admin) missingTopics(ctx context.Context, topics []string) ([]string, error) {
	missing := slices.Clone(topics)
	err := driver.ForEach(ctx, len(topics), maxConcurrent, func(ctx context.Context, i int) error {
		_, err := a.nameServers.fetchRoute(ctx, topics[i])
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			return nil
		}
		missing[i] = ""
		return err
	})

	return slices.DeleteFunc(missing, func(topic string) bool { return topic == "" }), err
}

// createBatch creates topics on one broker, with a request for each if the broker is older than 5.3.
func (a *Admin) createBatch(ctx context.Context, addr string, topics []string, config protocol.TopicConfig) error {
	if len(topics) > 1 {
		var list protocol.TopicConfigList
		for _, topic := range topics {
			config.TopicName = topic
			list.TopicConfigList = append(list.TopicConfigList, config)
		}

		_, err := a.nodeWithin(addr, bulkTimeout).Do(ctx,
			&protocol.Command{Code: protocol.CodeUpdateAndCreateTopicList, Body: protocol.Marshal(&list)})
		if !protocol.IsResponseError(err, protocol.RespRequestCodeNotSupported) {
			return err
		}
	}

	header := protocol.CreateTopicRequestHeader{
		DefaultTopic:    protocol.TopicAutoCreate,
		ReadQueueNums:   config.ReadQueueNums,
		WriteQueueNums:  config.WriteQueueNums,
		Perm:            config.Perm,
		TopicFilterType: config.TopicFilterType,
	}

	for change, value := range config.Attributes { // there is at most one
		header.Attributes = protocol.Some(change + "=" + value)
	}

	for _, topic := range topics {
		header.Topic = topic
		if err := a.Node(addr).CreateTopic(ctx, &header); err != nil {
			return err
		}
	}

	return nil
}

// Lag returns how many messages of the topics the group has not yet committed, over all masters. It sends one request
// to each master of the first topic. Old brokers then leave out the topics in which the group has no offset; these are
// queried one by one.
func (a *Admin) Lag(ctx context.Context, group string, topics ...string) (int64, error) {
	lags := map[string]int64{}
	err := a.eachLag(ctx, group, topics, func(q protocol.MessageQueue, lag int64) { lags[q.Topic] += lag })
	if err != nil {
		return 0, err
	}

	var total atomic.Int64
	err = driver.ForEach(ctx, len(topics), maxConcurrent, func(ctx context.Context, i int) (err error) {
		lag, listed := lags[topics[i]]
		if !listed && len(topics) > 1 {
			lag, err = a.Lag(ctx, group, topics[i])
		}
		total.Add(lag)
		return err
	})
	return total.Load(), err
}

// QueueLags implements driver.QueueLagReader.
func (a *Admin) QueueLags(ctx context.Context, group, topic string) (map[driver.Queue]int64, error) {
	lags := map[driver.Queue]int64{}
	return lags, a.eachLag(ctx, group, []string{topic}, func(q protocol.MessageQueue, lag int64) {
		if q.Topic == topic {
			lags[queueOf(q)] = lag
		}
	})
}

// eachLag queries the masters of the first topic concurrently, and calls f for one queue at a time.
func (a *Admin) eachLag(ctx context.Context, group string, topics []string, f func(protocol.MessageQueue, int64)) error {
	r, err := a.completeRoute(ctx, topics[0])
	if err != nil {
		return err
	}

	header := &protocol.GetConsumeStatsRequestHeader{ConsumerGroup: group, Topic: topics[0]}
	timeout := adminTimeout
	if len(topics) > 1 {
		header.Topic = ""
		header.TopicList = strings.Join(topics, ";")
		timeout = bulkTimeout
	}

	var mu sync.Mutex
	masters := firstOfEachBroker(r.readable)
	return driver.ForEach(ctx, len(masters), maxConcurrent, func(ctx context.Context, i int) error {
		stats, err := a.nodeWithin(masters[i].Addr, timeout).ConsumeStatsOf(ctx, header)
		if err != nil {
			return i18n.Errorf("lag of group %s in topic %s: %w", group, topics[0], err)
		}

		mu.Lock()
		defer mu.Unlock()

		for q, o := range stats.OffsetTable {
			f(q, max(0, o.BrokerOffset-max(0, o.ConsumerOffset)))
		}

		return nil
	})
}
