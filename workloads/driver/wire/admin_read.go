package wire

import (
	"context"
	"fmt"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// toolsGroup is the group with which RocketMQ's tools read. Every broker knows it.
const toolsGroup = "TOOLS_CONSUMER"

// DeadLetters calls f for every message in the group's dead letter queue, broker by
// broker. Topic is the topic that the message was sent to. Broker, Queue and Offset are
// its place in the dead letter queue.
func (a *Admin) DeadLetters(ctx context.Context, group string, f func(*driver.Received)) error {
	masters, err := a.nameServers.masters(ctx)
	if err != nil {
		return fmt.Errorf("dead letters of group %s: %w", group, err)
	}
	for name, addr := range masters {
		stats, err := a.node(addr).TopicStats(ctx, protocol.PrefixDLQ+group)
		if protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			continue
		}
		for q, extent := range stats.OffsetTable {
			if err == nil {
				err = a.readQueue(ctx, routedQueue{q, addr}, extent, func(r *driver.Received) {
					r.Topic = originalTopic(r.Topic, group)
					f(r)
				})
			}
		}
		if err != nil {
			return fmt.Errorf("dead letters of group %s on broker %s: %w", group, name, err)
		}
	}
	return nil
}

// originalTopic returns the original topic for the name of a group's pop retry topic. It
// returns any other name unchanged.
func originalTopic(topic, group string) string {
	rest, ok := strings.CutPrefix(topic, protocol.PrefixRetry+group)
	if ok && len(rest) > 1 && (rest[0] == '_' || rest[0] == '+') {
		return rest[1:]
	}
	return topic
}

// readQueue calls f for the messages of a queue within extent.
func (a *Admin) readQueue(ctx context.Context, q routedQueue, extent protocol.TopicOffset, f func(*driver.Received)) error {
	for at := extent.MinOffset; at < extent.MaxOffset; {
		resp, err := a.pull(ctx, q, at)
		if err != nil {
			return err
		}
		var header protocol.PullMessageResponseHeader
		if err := header.Decode(resp.Fields); err != nil {
			return fmt.Errorf("queue %d: %w", q.QueueID, err)
		}
		if header.NextBeginOffset <= at {
			return fmt.Errorf("queue %d: no message at offset %d of %d (%s)", q.QueueID, at, extent.MaxOffset, resp.Remark)
		}
		var r driver.Received
		err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			if m.QueueOffset < extent.MaxOffset {
				fillReceived(&r, m, q.BrokerName)
				f(&r)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("queue %d: %w", q.QueueID, err)
		}
		at = header.NextBeginOffset
	}
	return nil
}

// pull sends one pull request without long polling. An empty response with a next offset is not an error.
func (a *Admin) pull(ctx context.Context, q routedQueue, at int64) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	resp, err := a.client.Invoke(ctx, q.Addr, &protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
		ConsumerGroup: toolsGroup, Topic: q.Topic, QueueID: q.QueueID, QueueOffset: at, MaxMsgNums: defaultPullBatch,
		SysFlag: protocol.PullSubscription, Subscription: "*", ExpressionType: protocol.ExpressionTag, BrokerName: q.BrokerName,
	}})
	if err != nil {
		return nil, fmt.Errorf("pulling from %s: %w", q.Addr, err)
	}
	if !isPullResult(resp.Status) {
		return nil, fmt.Errorf("pulling from %s: %w", q.Addr, responseError(resp))
	}
	return resp, nil
}

// isPullResult reports whether a pull response with this code has a next offset.
func isPullResult(code protocol.ResponseCode) bool {
	switch code {
	case protocol.RespSuccess, protocol.RespPullNotFound, protocol.RespPullRetryImmediately, protocol.RespPullOffsetMoved:
		return true
	}
	return false
}

// Stored returns when the message at an offset of a queue was stored.
func (a *Admin) Stored(ctx context.Context, topic string, q driver.Queue, offset int64) (at time.Time, found bool, err error) {
	masters, err := a.nameServers.masters(ctx)
	if err != nil {
		return at, false, fmt.Errorf("message %d of topic %s: %w", offset, topic, err)
	}
	from := routedQueue{protocol.MessageQueue{Topic: topic, BrokerName: q.Broker, QueueID: q.ID}, masters[q.Broker]}
	resp, err := a.pull(ctx, from, offset)
	if err != nil {
		return at, false, fmt.Errorf("message %d of topic %s: %w", offset, topic, err)
	}
	err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		if m.QueueOffset == offset {
			at, found = time.UnixMilli(m.StoreTimestamp), true
		}
		return nil
	})
	return at, found, err
}

// Messages calls f for the messages of topic on its masters, up to the end of each queue at the time of the
// call.
func (a *Admin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	r, err := a.completeRoute(ctx, topic)
	if err == nil {
		err = a.eachQueue(ctx, r, func(q routedQueue, extent protocol.TopicOffset) error { return a.readQueue(ctx, q, extent, f) })
	}
	if err != nil {
		return fmt.Errorf("messages of topic %s: %w", topic, err)
	}
	return nil
}
