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
	resetGroup = flag{"g", "group", "consumer group", required}
	resetForce = flag{"f", "force", "false: offsets may only go back; default: true. Brokers of 5.x that set offsets themselves ignore it", yesNo}
)

var offsetCommands = []command{
	{name: "cloneGroupOffset", about: "copy the offsets of a topic from one group to another", flags: flags{
		{"s", "srcGroup", "the group whose offsets are copied", required},
		{"d", "destGroup", "the group that gets them", required},
		ofTopic,
		{"o", "offline", "for scripts: it changes nothing", 0},
	}, run: cloneGroupOffset},
	{name: "resetOffsetByTime", about: "reset the offsets of a group to a time, also while it is online", flags: flags{
		resetGroup, ofTopic,
		{"s", "timestamp", "now, ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", required | moment},
		resetForce,
		{"b", "broker", "`HOST:PORT` of a broker: only the queue of -q there", 0},
		{"q", "queue", "number of that queue", count},
		{"o", "offset", "its offset, instead of a time", number},
		askedWay,
		{"cplus", "cplus", "the clients of the group are in C++; for brokers that let clients set offsets", toggle},
	}, run: resetOffsetByTime},
	{name: "skipAccumulatedMessage", about: "let a group skip its backlog of a topic, also while it is online", flags: flags{
		resetGroup, ofTopic, resetForce, askedWay,
	}, run: func(c *call) error { return c.resetOffsets(toTheEnd) }},
}

// toTheEnd stands for a time in requests.
const toTheEnd = -1

func resetOffsetByTime(c *call) error {
	at := c.moment("s")
	switch {
	case c.has("b") && c.has("q"):
		return c.resetQueue(at)
	case c.has("b") || c.has("q") || c.has("o"):
		return usagef("-b and -q together name the one queue that is reset, and -o its offset")
	}
	return c.resetOffsets(at)
}

// resetQueue resets a single queue.
func (c *call) resetQueue(at int64) error {
	group, topic, addr, queue := c.given["g"], c.given["t"], c.given["b"], c.int32("q", 0)
	c.printf("start reset consumer offset by specified, group[%s], topic[%s], queueId[%s], broker[%s], timestamp(string)[%s], timestamp(long)[%d]\n",
		group, topic, c.given["q"], addr, c.given["s"], at)
	offset := c.number("o", -1)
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

// setOffset sets the offset of a group in one queue. Brokers that leave resets to the
// clients can only reset a whole topic: there the group has to be offline.
func (c *call) setOffset(addr, group, topic string, queue int32, offset int64) error {
	config, err := c.node(addr).Config(c.ctx, admin.Broker)
	if err != nil {
		return err
	}
	if config["useServerSideResetOffset"] == "true" {
		_, err = c.node(addr).ResetOffset(c.ctx, &protocol.ResetOffsetRequestHeader{
			Topic: topic, Group: group, IsForce: true, QueueID: protocol.Some(queue), Offset: protocol.Some(offset),
		})
		return err
	}
	if _, err := c.membersAt(addr, group); !protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		return errors.Join(err, fmt.Errorf("members of group %s may be online, and %s lets them reset offsets, which they can only do "+
			"for whole topics: stop them first, or leave -b and -q out", group, addr))
	}
	return c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{ConsumerGroup: group, Topic: topic, QueueID: queue, CommitOffset: offset})
}

// commit sets the offset of a group that is offline.
func (c *call) commit(addr string, h *protocol.UpdateConsumerOffsetRequestHeader) error {
	ignored, err := c.node(addr).CommitOffset(c.ctx, h)
	if ignored != "" { // a pending reset takes precedence until the group is online
		err = fmt.Errorf("%s keeps the offset in queue %d: %s", addr, h.QueueID, ignored)
	}
	return err
}

// offsetAt returns the first offset of a queue that is not older than a time.
func (c *call) offsetAt(addr, topic string, queue int32, at int64) (int64, error) {
	if at == toTheEnd {
		return clampOffset(c.node(addr).MaxOffset(c.ctx, &protocol.TopicQueueRequestHeader{Topic: topic, QueueID: queue}))
	}
	return clampOffset(c.node(addr).SearchOffset(c.ctx, &protocol.SearchOffsetRequestHeader{Topic: topic, QueueID: queue, Timestamp: at}))
}

// clampOffset turns the -1 that brokers report for an empty queue into 0.
func clampOffset(offset int64, err error) (int64, error) { return max(0, offset), err }

// resetOffsets resets all queues of a topic. Brokers do it themselves, or let the
// members do it. If there are no members, these brokers refuse, and mqadmin sets the
// offsets itself.
func (c *call) resetOffsets(at int64) error {
	group, topic := c.given["g"], c.given["t"]
	addrs, err := c.homes(c.wayTo(topic))
	if err != nil {
		return err
	}
	done := map[protocol.MessageQueue]int64{}
	err = each(addrs, func(addr string) error {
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
		c.printf("start reset consumer offset by specified, group[%s], topic[%s], force[%t], timestamp(string)[%s], timestamp(long)[%d]\n",
			group, topic, c.yes("f", true), c.given["s"], at)
	}
	c.printf("%-40s  %-40s  %-40s\n", "#brokerName", "#queueId", "#offset")
	for _, q := range inOrder(done) {
		c.printf("%-40.32s  %-40d  %-40d\n", q.BrokerName, q.QueueID, done[q])
	}
	return err
}

// resetAt has one broker reset the queues that it has of a topic.
func (c *call) resetAt(addr string, at int64) (map[protocol.MessageQueue]int64, error) {
	node := admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		if c.has("cplus") { // the broker assumes that the members use the language of this request
			request.Language, request.Version = protocol.LanguageCPP, protocol.Version
		}
		return c.invoke(ctx, addr, request, succeeded)
	})
	return node.ResetOffset(c.ctx, &protocol.ResetOffsetRequestHeader{
		Topic: c.given["t"], Group: c.given["g"], Timestamp: at, IsForce: c.yes("f", true),
		QueueID: protocol.Some[int32](-1), Offset: protocol.Some[int64](-1),
	})
}

// resetOffline sets the offsets of a group without members, one by one.
func (c *call) resetOffline(addrs []string, at int64) error {
	group, topic, force, last := c.given["g"], c.given["t"], c.yes("f", true), "#rollbackOffset"
	if c.has("s") {
		last = "#resetOffset"
		c.printf("reset consumer offset by specified consumerGroup[%s], topic[%s], force[%t], timestamp(string)[%s], timestamp(long)[%d]\n",
			group, topic, force, c.given["s"], at)
	}
	c.printf("%-20s  %-20s  %-20s  %-20s  %-20s  %-20s\n", "#brokerName", "#queueId", "#brokerOffset", "#consumerOffset", "#timestampOffset", last)
	return each(addrs, func(addr string) error {
		queues, err := c.offsetsAt(addr, group, topic)
		if err != nil {
			return err
		}
		return each(inOrder(queues), func(q protocol.MessageQueue) error {
			o := queues[q]
			there, err := c.offsetAt(addr, topic, q.QueueID, at)
			if err != nil {
				return err
			}
			to := o.ConsumerOffset
			if force || there <= to {
				to = there
				err = c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{ConsumerGroup: group, Topic: topic, QueueID: q.QueueID, CommitOffset: to})
			}
			return c.confirm(err, "%-20.32s  %-20d  %-20d  %-20d  %-20d  %-20d\n", q.BrokerName, q.QueueID, o.BrokerOffset, o.ConsumerOffset, there, to)
		})
	})
}

// offsetsAt returns the offsets of a group in a broker's queues of a topic. If the
// group has never consumed the topic, these are the first offsets.
func (c *call) offsetsAt(addr, group, topic string) (map[protocol.MessageQueue]protocol.OffsetWrapper, error) {
	all, err := c.consumedAt(addr, group, topic)
	if err != nil || len(all) > 0 {
		return all, err
	}
	all = map[protocol.MessageQueue]protocol.OffsetWrapper{}
	extents, _, err := c.extents([]string{addr}, topic)
	for q, extent := range extents {
		all[q] = protocol.OffsetWrapper{BrokerOffset: extent.MaxOffset, ConsumerOffset: extent.MinOffset}
	}
	return all, err
}

// consumedAt returns where a group is in a topic, nothing if it has never consumed
// it. Asked for the one topic, brokers would say 0 then.
func (c *call) consumedAt(addr, group, topic string) (map[protocol.MessageQueue]protocol.OffsetWrapper, error) {
	stats, err := c.progressAt(addr, group, "")
	maps.DeleteFunc(stats.OffsetTable, func(q protocol.MessageQueue, _ protocol.OffsetWrapper) bool { return q.Topic != topic })
	return stats.OffsetTable, err
}

func cloneGroupOffset(c *call) error {
	from, to, topic := c.given["s"], c.given["d"], c.given["t"]
	addrs, err := c.homes(topic)
	if err != nil {
		return err
	}
	copied := 0
	err = each(addrs, func(addr string) error {
		all, err := c.consumedAt(addr, from, topic)
		copied += len(all)
		return errors.Join(err, each(inOrder(all), func(q protocol.MessageQueue) error {
			if all[q].ConsumerOffset < 0 { // a part of a static topic's queue that the group has not come to
				return nil
			}
			return c.commit(addr, &protocol.UpdateConsumerOffsetRequestHeader{
				ConsumerGroup: to, Topic: topic, QueueID: q.QueueID, CommitOffset: all[q].ConsumerOffset, Logical: protocol.Some(false),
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
