package derive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// cluster sends requests at no more than RequestsPerSecond. It is safe for concurrent use.
type cluster struct {
	nameServers []string
	connect     func(address string) admin.Client
	pace        *time.Ticker
	requests    atomic.Int64
}

// node returns a client whose requests wait for their turn, and are counted.
func (c *cluster) node(address string) admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		select {
		case <-c.pace.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c.requests.Add(1)
		return c.connect(address).Do(ctx, request)
	})
}

// queue is a queue of a topic, and its part in the time range.
type queue struct {
	protocol.MessageQueue
	address string

	minOffset, maxOffset int64
	oldest, newest       time.Time // store times; zero if the queue is empty

	begin, end     int64     // the offsets in the time range are begin ≤ offset < end
	first, last    time.Time // the store times of those at its ends
	mayHaveExpired bool      // messages have been deleted, and the oldest one is in the time range
}

// findQueues finds the queues of a topic that can be read, in the order of their brokers.
func (c *cluster) findQueues(ctx context.Context, t *topic) (err error) {
	var route protocol.TopicRouteData
	for _, address := range c.nameServers {
		if route, err = c.node(address).Route(ctx, t.name); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}

	for _, broker := range route.BrokerDatas {
		if err := c.addQueues(ctx, t, broker, route.QueueDatas); err != nil {
			return i18n.Errorf("broker %s: %w", broker.BrokerName, err)
		}
	}

	slices.SortFunc(t.queues, func(a, b *queue) int {
		return cmp.Or(cmp.Compare(a.BrokerName, b.BrokerName), cmp.Compare(a.QueueID, b.QueueID))
	})
	return nil
}

// addQueues adds the queues that one broker has to a topic. routed has the queues that the topic's route lists.
func (c *cluster) addQueues(ctx context.Context, t *topic, broker protocol.BrokerData, routed []protocol.QueueData) error {
	if len(broker.BrokerAddrs) == 0 {
		return nil
	}

	address := broker.BrokerAddrs[slices.Min(slices.Collect(maps.Keys(broker.BrokerAddrs)))] // the master, or else a slave
	stats, err := c.node(address).TopicStats(ctx, t.name)
	if err != nil {
		return err
	}

	for id, offsets := range stats.OffsetTable {
		if !isReadable(id, routed) {
			t.unreadable++
			continue
		}

		q := &queue{MessageQueue: id, address: address, minOffset: offsets.MinOffset, maxOffset: offsets.MaxOffset}
		if offsets.MaxOffset > offsets.MinOffset {
			q.newest = time.UnixMilli(offsets.LastUpdateTimestamp)
		}
		t.queues = append(t.queues, q)
	}

	return nil
}

// isReadable reports whether a route lets consumers read a queue.
func isReadable(q protocol.MessageQueue, routed []protocol.QueueData) bool {
	return slices.ContainsFunc(routed, func(d protocol.QueueData) bool {
		return d.BrokerName == q.BrokerName && d.Perm&protocol.PermRead != 0 && q.QueueID < d.ReadQueueNums
	})
}

// findRanges finds the messages of each queue that were stored from one time until before another.
func (c *cluster) findRanges(ctx context.Context, queues []*queue, from, to time.Time) error {
	return driver.ForEach(ctx, len(queues), inFlight, func(ctx context.Context, i int) error {
		if queues[i].newest.IsZero() {
			return nil
		}
		return c.findRange(ctx, queues[i], from, to)
	})
}

func (c *cluster) findRange(ctx context.Context, q *queue, from, to time.Time) (err error) {
	if q.oldest, err = c.storeTime(ctx, q, q.minOffset); err != nil || q.oldest.IsZero() {
		return err
	}

	q.mayHaveExpired = q.minOffset > 0 && q.oldest.After(from)
	if q.begin, err = c.offsetAt(ctx, q, from); err != nil {
		return err
	}
	if q.end, err = c.offsetAt(ctx, q, to); err != nil || q.end <= q.begin {
		q.end = q.begin
		return err
	}
	if q.first, err = c.storeTime(ctx, q, q.begin); err != nil {
		return err
	}
	if q.last, err = c.storeTime(ctx, q, q.end-1); err != nil {
		return err
	}

	// Version 4 responds with the nearest message, which may be far outside the range.
	q.first = clampTime(q.first, from, to)
	q.last = clampTime(q.last, from, to)
	return nil
}

func clampTime(t, low, high time.Time) time.Time {
	if t.Before(low) {
		return low
	}
	if t.After(high) {
		return high
	}
	return t
}

// offsetAt returns the offset of the first message that was stored at or after a time. Versions differ in what they respond
// for a time outside the queue, so they are not asked about those.
func (c *cluster) offsetAt(ctx context.Context, q *queue, at time.Time) (int64, error) {
	switch {
	case !at.After(q.oldest):
		return q.minOffset, nil
	case at.After(q.newest):
		return q.maxOffset, nil
	}

	offset, err := c.node(q.address).SearchOffset(ctx, &protocol.SearchOffsetRequestHeader{
		Topic:      q.Topic,
		QueueID:    q.QueueID,
		BrokerName: q.BrokerName,
		Timestamp:  at.UnixMilli(),
	})
	return min(max(offset, q.minOffset), q.maxOffset), err
}

// storeTime returns when the message at an offset was stored, or zero if it has expired.
func (c *cluster) storeTime(ctx context.Context, q *queue, offset int64) (at time.Time, err error) {
	err = c.pullMessages(ctx, q, offset, 1, func(m *protocol.Message) { at = time.UnixMilli(m.StoreTimestamp) })
	return at, err
}

// pullMessages calls f for up to n messages from an offset on. The message is valid only during the call.
func (c *cluster) pullMessages(ctx context.Context, q *queue, offset int64, n int, f func(*protocol.Message)) error {
	response, err := c.node(q.address).Do(ctx, protocol.NewRequest(protocol.CodePullMessage, &protocol.PullMessageRequestHeader{
		ConsumerGroup:  protocol.ToolsGroup,
		Topic:          q.Topic,
		QueueID:        q.QueueID,
		BrokerName:     q.BrokerName,
		QueueOffset:    offset,
		MaxMsgNums:     int32(n),
		SysFlag:        protocol.PullSubscription,
		Subscription:   "*",
		ExpressionType: protocol.ExpressionTag,
	}))
	if hasExpired(err) {
		return nil
	}
	if err != nil {
		return err
	}

	return protocol.DecodeMessages(response.Body, func(m *protocol.Message) error {
		f(m)
		return nil
	})
}

// hasExpired reports whether a pull has failed because its messages were deleted after their offsets had been read.
func hasExpired(err error) bool {
	response, ok := errors.AsType[*protocol.ResponseError](err)
	codes := []protocol.ResponseCode{protocol.RespPullNotFound, protocol.RespPullRetryImmediately, protocol.RespPullOffsetMoved}
	return ok && slices.Contains(codes, response.Code)
}
