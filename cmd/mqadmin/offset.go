package main

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

var (
	resetGroupFlag = flag{"g", "group", "consumer group", required}
	resetForceFlag = flag{
		"f", "force",
		"false: offsets may only decrease; default: true. Brokers of 5.x that set offsets themselves ignore it", boolValue,
	}
)

var offsetCommands = []command{
	{
		name:    "cloneGroupOffset",
		summary: "copy the offsets of a topic from one group to another",
		flags: flags{
			{"s", "srcGroup", "the group whose offsets are copied", required},
			{"d", "destGroup", "the group that gets them", required},
			topicFlag,
			{"o", "offline", "ignored; accepted for compatibility", 0},
		},
		run: cloneGroupOffset,
	},
	{
		name:    "resetOffsetByTime",
		summary: "reset the offsets of a group to a time, also while it is online",
		flags: flags{
			resetGroupFlag,
			topicFlag,
			{"s", "timestamp", "now, ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", required | timeValue},
			resetForceFlag,
			{"b", "broker", "`HOST:PORT` of a broker: only the queue of -q there", 0},
			{"q", "queue", "number of that queue", int32Value},
			{"o", "offset", "its offset, instead of a time", int64Value},
			lmqClusterFlag,
			{"cplus", "cplus", "the clients of the group are in C++; for brokers that let clients set offsets", noValue},
		},
		run: resetOffsetByTime,
	},
	{
		name:    "skipAccumulatedMessage",
		summary: "let a group skip its backlog of a topic, also while it is online",
		flags: flags{
			resetGroupFlag,
			topicFlag,
			resetForceFlag,
			lmqClusterFlag,
		},
		run: func(c *invocation) error { return c.resetOffsets(endOfQueue) },
	},
}

// endOfQueue is the timestamp that means "after the last message".
const endOfQueue = -1

func resetOffsetByTime(c *invocation) error {
	at := c.timestamp("s")
	switch {
	case c.has("b") && c.has("q"):
		return c.resetQueue(at)
	case c.has("b") || c.has("q") || c.has("o"):
		return usagef("-b and -q together name the one queue that is reset, and -o its offset")
	}
	return c.resetOffsets(at)
}

func (c *invocation) resetQueue(at int64) error {
	group := c.options["g"]
	topic := c.options["t"]
	addr := c.options["b"]
	queue := c.int32("q", 0)
	c.printf("start reset consumer offset by specified, group[%s], topic[%s], queueId[%s], broker[%s], "+
		"timestamp(string)[%s], timestamp(long)[%d]\n",
		group, topic, c.options["q"], addr, c.options["s"], at)
	offset := c.int64("o", -1)
	if c.has("o") && offset < 0 {
		return usagef("-o %d: offsets begin with 0", offset)
	}

	if offset < 0 {
		var err error
		if offset, err = c.offsetAt(addr, topic, queue, at); err != nil {
			return err
		}
	}

	return c.confirm(c.setOffset(addr, group, topic, queue, offset), "reset consumer offset to %d\n", offset)
}

// setOffset sets the offset of a group in one queue. Without useServerSideResetOffset a broker can only reset
// whole topics, so the group must then be offline.
func (c *invocation) setOffset(addr, group, topic string, queue int32, offset int64) error {
	config, err := c.node(addr).Config(c.ctx, admin.Broker)
	if err != nil {
		return err
	}

	if config["useServerSideResetOffset"] == "true" {
		_, err = c.node(addr).ResetOffset(c.ctx, &protocol.ResetOffsetRequestHeader{
			Topic:   topic,
			Group:   group,
			IsForce: true,
			QueueID: protocol.Some(queue),
			Offset:  protocol.Some(offset),
		})
		return err
	}

	if _, err := c.consumerConnectionsAt(addr, group); !protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		return errors.Join(err, fmt.Errorf("members of group %s may be online, and %s lets them reset offsets, which they can only do "+
			"for whole topics: stop them first, or leave -b and -q out", group, addr))
	}

	return c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{
		ConsumerGroup: group,
		Topic:         topic,
		QueueID:       queue,
		CommitOffset:  offset,
	})
}

// commit sets the offset of a group that is offline.
func (c *invocation) commit(addr string, h *protocol.UpdateConsumerOffsetRequestHeader) error {
	ignored, err := c.node(addr).CommitOffset(c.ctx, h)
	if ignored != "" { // a pending reset takes precedence until the group is online
		err = fmt.Errorf("%s keeps the offset in queue %d: %s", addr, h.QueueID, ignored)
	}
	return err
}

// offsetAt returns the first offset of a queue that is not older than a time.
func (c *invocation) offsetAt(addr, topic string, queue int32, at int64) (int64, error) {
	if at == endOfQueue {
		return clampOffset(c.node(addr).MaxOffset(c.ctx, &protocol.TopicQueueRequestHeader{Topic: topic, QueueID: queue}))
	}
	return clampOffset(c.node(addr).SearchOffset(c.ctx, &protocol.SearchOffsetRequestHeader{
		Topic:     topic,
		QueueID:   queue,
		Timestamp: at,
	}))
}

// clampOffset turns the -1 that brokers report for an empty queue into 0.
func clampOffset(offset int64, err error) (int64, error) { return max(0, offset), err }

// resetOffsets resets all queues of a topic. A broker does that itself or delegates to the members. If it
// delegates and the group is offline, it rejects the request, and mqadmin commits the offsets instead.
func (c *invocation) resetOffsets(at int64) error {
	group := c.options["g"]
	topic := c.options["t"]
	addrs, err := c.brokersOfTopic(c.routeTopic(topic))
	if err != nil {
		return err
	}

	done := map[protocol.MessageQueue]int64{}
	err = forEach(addrs, func(addr string) error {
		part, err := c.resetAt(addr, at)
		maps.Copy(done, part)
		return err
	})
	switch {
	case protocol.IsResponseError(err, protocol.RespConsumerNotOnline):
		return c.resetOffline(addrs, at)
	case err != nil && len(done) == 0:
		return err
	}

	if c.has("s") {
		c.printf("start reset consumer offset by specified, group[%s], topic[%s], force[%t], timestamp(string)[%s], "+
			"timestamp(long)[%d]\n",
			group, topic, c.bool("f", true), c.options["s"], at)
	}

	c.printf("%-40s  %-40s  %-40s\n", "#brokerName", "#queueId", "#offset")

	for _, q := range sortedQueues(done) {
		c.printf("%-40.32s  %-40d  %-40d\n", q.BrokerName, q.QueueID, done[q])
	}

	return err
}

// resetAt resets the queues of the topic on one broker.
func (c *invocation) resetAt(addr string, at int64) (map[protocol.MessageQueue]int64, error) {
	node := admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		if c.has("cplus") { // the broker assumes that the members use the language of this request
			request.Language = protocol.LanguageCPP
			request.Version = protocol.Version
		}
		return c.invoke(ctx, addr, request, successOnly)
	})

	return node.ResetOffset(c.ctx, &protocol.ResetOffsetRequestHeader{
		Topic:     c.options["t"],
		Group:     c.options["g"],
		Timestamp: at,
		IsForce:   c.bool("f", true),
		QueueID:   protocol.Some[int32](-1),
		Offset:    protocol.Some[int64](-1),
	})
}

// resetOffline commits the offsets of an offline group, queue by queue.
func (c *invocation) resetOffline(addrs []string, at int64) error {
	group := c.options["g"]
	topic := c.options["t"]
	force := c.bool("f", true)
	last := "#rollbackOffset"
	if c.has("s") {
		last = "#resetOffset"
		c.printf("reset consumer offset by specified consumerGroup[%s], topic[%s], force[%t], timestamp(string)[%s], "+
			"timestamp(long)[%d]\n",
			group, topic, force, c.options["s"], at)
	}

	c.printf("%-20s  %-20s  %-20s  %-20s  %-20s  %-20s\n", "#brokerName", "#queueId", "#brokerOffset", "#consumerOffset",
		"#timestampOffset", last)
	return forEach(addrs, func(addr string) error {
		queues, err := c.offsetsAt(addr, group, topic)
		if err != nil {
			return err
		}

		return forEach(sortedQueues(queues), func(q protocol.MessageQueue) error {
			o := queues[q]
			there, err := c.offsetAt(addr, topic, q.QueueID, at)
			if err != nil {
				return err
			}

			to := o.ConsumerOffset
			if force || there <= to {
				to = there
				err = c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{
					ConsumerGroup: group,
					Topic:         topic,
					QueueID:       q.QueueID,
					CommitOffset:  to,
				})
			}

			return c.confirm(err, "%-20.32s  %-20d  %-20d  %-20d  %-20d  %-20d\n", q.BrokerName, q.QueueID, o.BrokerOffset,
				o.ConsumerOffset, there, to)
		})
	})
}

// offsetsAt returns the offsets of a group in a topic on one broker, or the minimum offsets if the group has
// never consumed the topic.
func (c *invocation) offsetsAt(addr, group, topic string) (map[protocol.MessageQueue]protocol.OffsetWrapper, error) {
	all, err := c.committedOffsetsAt(addr, group, topic)
	if err != nil || len(all) > 0 {
		return all, err
	}

	all = map[protocol.MessageQueue]protocol.OffsetWrapper{}
	extents, _, err := c.queueRanges([]string{addr}, topic)
	for q, extent := range extents {
		all[q] = protocol.OffsetWrapper{BrokerOffset: extent.MaxOffset, ConsumerOffset: extent.MinOffset}
	}

	return all, err
}

// committedOffsetsAt returns the offsets of a group in a topic, and none if it has never consumed it. It
// requests all topics, because for a single one brokers would report 0.
func (c *invocation) committedOffsetsAt(addr, group, topic string) (map[protocol.MessageQueue]protocol.OffsetWrapper, error) {
	stats, err := c.consumeStatsAt(addr, group, "")
	maps.DeleteFunc(stats.OffsetTable, func(q protocol.MessageQueue, _ protocol.OffsetWrapper) bool { return q.Topic != topic })
	return stats.OffsetTable, err
}

func cloneGroupOffset(c *invocation) error {
	from := c.options["s"]
	to := c.options["d"]
	topic := c.options["t"]
	addrs, err := c.brokersOfTopic(topic)
	if err != nil {
		return err
	}

	copied := 0
	err = forEach(addrs, func(addr string) error {
		all, err := c.committedOffsetsAt(addr, from, topic)
		copied += len(all)

		return errors.Join(err, forEach(sortedQueues(all), func(q protocol.MessageQueue) error {
			if all[q].ConsumerOffset < 0 { // a part of a static topic's queue that the group has not reached
				return nil
			}

			return c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{
				ConsumerGroup: to,
				Topic:         topic,
				QueueID:       q.QueueID,
				CommitOffset:  all[q].ConsumerOffset,
				Logical:       protocol.Some(false),
			})
		}))
	})
	switch {
	case err != nil:
		return err
	case copied == 0:
		return fmt.Errorf("group %s has no offsets of topic %s", from, topic)
	}

	c.printf("clone group offset success. srcGroup[%s], destGroup=[%s], topic[%s]\n", from, to, topic)
	return nil
}
