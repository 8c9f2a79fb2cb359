package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

var lmqClusterFlag = flag{"c", "cluster", "for a light queue (%LMQ%…) as the topic: its cluster, or its parent topic", 0}

// errBroadcast means that brokers have no offsets for a group because it is broadcasting.
var errBroadcast = errors.New("the group is broadcasting, so its members keep their own offsets")

// consumeStats returns the offsets of a group in one topic, or in all topics if topic is "". If some brokers
// fail, it returns the partial result with the error. If there are no offsets, the error says why.
func (c *invocation) consumeStats(group, topic string) (*protocol.ConsumeStats, error) {
	all := &protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
	addrs, err := c.offsetBrokers(group, topic)
	if err != nil {
		return all, err
	}

	err = forEach(addrs, func(addr string) error {
		part, err := c.consumeStatsAt(addr, group, topic)
		maps.Copy(all.OffsetTable, part.OffsetTable)
		all.ConsumeTPS += part.ConsumeTPS
		return err
	})
	if err = errors.Join(err, c.toLogical(all.OffsetTable)); err != nil || len(all.OffsetTable) > 0 {
		return all, err
	}

	members, err := c.consumerConnections(group)
	if err == nil && members.MessageModel == "BROADCASTING" {
		err = errBroadcast
	}
	if err != nil {
		err = fmt.Errorf("no offsets of group %s: %w", group, err)
	}

	return all, err
}

// offsetBrokers returns one address for each broker name that may have offsets of a group. topic may be "".
// Remoting clients create the group's retry topic on each broker that they use. Consumers behind a gRPC proxy
// do not, so without that topic it returns all brokers.
func (c *invocation) offsetBrokers(group, topic string) ([]string, error) {
	if topic != "" {
		return c.brokersOfTopic(c.routeTopic(topic))
	}
	addrs, err := c.brokersOfTopic(protocol.PrefixRetry + group)
	if !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return addrs, err
	}
	return c.addrPerBrokerName()
}

// consumeStatsAt uses a long timeout, because the broker reads a message from each queue.
func (c *invocation) consumeStatsAt(addr, group, topic string) (protocol.ConsumeStats, error) {
	return c.slowNode(addr, 3*requestTimeout).ConsumeStats(c.ctx, group, topic)
}

// sortedQueues returns the queues of a table as Java sorts them.
func sortedQueues[V any](table map[protocol.MessageQueue]V) []protocol.MessageQueue {
	return slices.SortedFunc(maps.Keys(table), protocol.MessageQueue.Compare)
}

// totalLag returns how many messages a group has not committed, and how many of these were pulled.
func totalLag(all *protocol.ConsumeStats) (diff, inflight int64) {
	for _, o := range all.OffsetTable {
		diff += o.BrokerOffset - o.ConsumerOffset
		inflight += o.PullOffset - o.ConsumerOffset
	}
	return diff, inflight
}

func consumerProgress(c *invocation) error {
	group, one := c.options["g"]
	if !one {
		return progressOfAll(c)
	}

	all, err := c.consumeStats(group, c.options["t"])
	if err != nil && len(all.OffsetTable) == 0 {
		return err
	}

	owner := func(string) string { return "" } // the column of -s
	var owners map[protocol.MessageQueue]string
	if c.bool("s", false) {
		owner = func(text string) string { return fmt.Sprintf("%-20s ", text) }
		var unknown error
		owners, unknown = c.queueOwners(group)
		err = errors.Join(err, unknown)
	}

	c.printf("%-64s  %-32s  %-4s  %-20s  %-20s  %s%-20s %-20s%s\n",
		"#Topic", "#Broker Name", "#QID", "#Broker Offset", "#Consumer Offset", owner("#Client IP"), "#Diff", "#Inflight", "#LastTime")

	for _, q := range sortedQueues(all.OffsetTable) {
		o, last := all.OffsetTable[q], "N/A"
		if o.LastTimestamp != 0 {
			last = time.UnixMilli(o.LastTimestamp).Format(time.DateTime)
		}
		c.printf("%-64.64s  %-32.32s  %-4d  %-20d  %-20d  %s%-20d %-20d %s\n", q.Topic, q.BrokerName, q.QueueID,
			o.BrokerOffset, o.ConsumerOffset, owner(cmp.Or(owners[q], "N/A")), o.BrokerOffset-o.ConsumerOffset,
			o.PullOffset-o.ConsumerOffset, last)
	}

	diff, inflight := totalLag(all)
	c.printf("\nConsume TPS: %.2f\nConsume Diff Total: %d\nConsume Inflight Total: %d\n", all.ConsumeTPS, diff, inflight)
	return err
}

// queueOwners returns the IP address of the member that each queue is assigned to. It is empty for an offline
// group.
func (c *invocation) queueOwners(group string) (map[protocol.MessageQueue]string, error) {
	owners := map[protocol.MessageQueue]string{}
	members, err := c.consumerConnections(group)
	if err != nil {
		return owners, ignoreAbsent(err)
	}

	return owners, forEach(members.ConnectionSet, func(m protocol.Connection) error {
		info, err := c.runningInfo(group, m.ClientID, false)
		for q := range info.MQTable {
			owners[q], _, _ = strings.Cut(m.ClientID, "@")
		}
		return err
	})
}

// ignoreAbsent returns nil if err only means that a topic, a group's members or its offsets do not exist.
func ignoreAbsent(err error) error {
	if errors.Is(err, errBroadcast) || protocol.IsResponseError(err, protocol.RespConsumerNotOnline, protocol.RespTopicNotExist) {
		return nil
	}
	return err
}

// groupsWithRetryTopic returns the group of each retry topic. As in Java, a POP group appears once for each of
// its retry topics.
func (c *invocation) groupsWithRetryTopic() ([]string, error) {
	topics, err := c.topics()
	var all []string
	for _, topic := range topics {
		if group, ok := strings.CutPrefix(topic, protocol.PrefixRetry); ok {
			group, _, _ = strings.Cut(group, "+")
			all = append(all, group)
		}
	}

	return all, err
}

// groupsWithOffsets returns the users' consumer groups that have committed offsets at any broker. Unlike
// the retry topics, this also finds groups that consume through gRPC.
func (c *invocation) groupsWithOffsets() ([]string, error) {
	addrs, err := c.addrPerBrokerName()
	found := map[string]bool{}
	err = errors.Join(err, forEach(addrs, func(addr string) error {
		offsets, err := c.slowNode(addr, 3*requestTimeout).ConsumerOffsets(c.ctx)
		if err != nil {
			return err
		}

		groups, err := c.userGroups(addr)
		for key := range offsets.OffsetTable {
			_, group, _ := protocol.CutOffsetKey(key)
			if _, exists := groups.SubscriptionGroupTable[group]; exists { // offsets outlive a deleted group
				found[group] = true
			}
		}

		return err
	}))
	return slices.Sorted(maps.Keys(found)), err
}

// progressOfAll prints a line for each group: first those with a retry topic, which are all that Java's tool shows.
func progressOfAll(c *invocation) error {
	groups, err := c.groupsWithRetryTopic()
	if err != nil {
		return err
	}

	c.printf("%-64s  %-6s  %-24s %-5s  %-14s  %-7s  %s\n", "#Group", "#Count", "#Version", "#Type", "#Model", "#TPS", "#Diff Total")
	err = forEach(groups, func(group string) error { return c.printGroupSummary(group, "OFFLINE") })
	others, unlisted := c.groupsWithOffsets()
	others = slices.DeleteFunc(others, func(group string) bool { return slices.Contains(groups, group) })

	// Without a retry topic the members cannot be located, so the group may well be online.
	return errors.Join(err, unlisted, forEach(others, func(group string) error { return c.printGroupSummary(group, "UNKNOWN") }))
}

// printGroupSummary prints the members and the total lag of a group. version is shown if no member is found.
func (c *invocation) printGroupSummary(group, version string) error {
	all, noProgress := c.consumeStats(group, "")
	diff, _ := totalLag(all)

	members, noMembers := c.consumerConnections(group)
	kind, model := "", ""
	if len(members.ConnectionSet) > 0 {
		oldest := slices.MinFunc(members.ConnectionSet, func(a, b protocol.Connection) int { return cmp.Compare(a.Version, b.Version) })
		version = protocol.VersionName(oldest.Version)

		kind = "PUSH"
		switch members.ConsumeType {
		case "CONSUME_ACTIVELY":
			kind = "PULL"
		case "CONSUME_PASSIVELY":
			model = members.MessageModel
		}
	}

	c.printf("%-64.64s  %-6d  %-24s %-5s  %-14s  %-7d  %d\n",
		group, len(members.ConnectionSet), version, kind, model, int64(all.ConsumeTPS), diff)
	return errors.Join(ignoreAbsent(noProgress), ignoreAbsent(noMembers))
}

func statsAll(c *invocation) error {
	topics, err := c.topics()
	if err != nil {
		return err
	}
	if c.has("t") && !slices.Contains(topics, c.options["t"]) {
		return fmt.Errorf("the name servers know no topic %s", c.options["t"])
	}

	c.printf("%-64s  %-64s %12s %11s %11s %14s %14s\n",
		"#Topic", "#Consumer Group", "#Accumulation", "#InTPS", "#OutTPS", "#InMsg24Hour", "#OutMsg24Hour")
	return forEach(topics, func(topic string) error {
		if isRetryOrDLQ(topic) || c.valueOr("t", topic) != topic {
			return nil
		}
		return c.printTopicTraffic(topic)
	})
}

// printTopicTraffic writes a line for each group that consumes a topic, or one if none does.
func (c *invocation) printTopicTraffic(topic string) error {
	addrs, err := c.brokersOfTopic(topic)
	if err != nil {
		return ignoreAbsent(err)
	}

	groups, err := c.consumersOf(topic)
	if err != nil {
		return err
	}

	in, err := c.sumTraffic(addrs, "TOPIC_PUT_NUMS", topic)
	if len(groups) == 0 && (!c.has("a") || in.today > 0) {
		c.printf("%-64.64s  %-64s %12d %11.2f %11s %14d %14s\n", topic, "", 0, in.perSecond, "", in.today, "NO_CONSUMER")
	}

	return errors.Join(err, forEach(groups, func(group string) error {
		out, err := c.sumTraffic(addrs, "GROUP_GET_NUMS", topic+"@"+group)
		all, noProgress := c.consumeStats(group, topic)
		diff, _ := totalLag(all)
		if !c.has("a") || in.today > 0 || out.today > 0 {
			c.printf("%-64.64s  %-64.64s %12d %11.2f %11.2f %14d %14d\n",
				topic, group, max(0, diff), in.perSecond, out.perSecond, in.today, out.today)
		}
		return errors.Join(err, ignoreAbsent(noProgress))
	}))
}

// traffic counts messages.
type traffic struct {
	perSecond float64 // in the last minute
	today     int64   // in the last 24 hours, or since brokers began to count
}

// sumTraffic sums a statistic over brokers. A broker without samples reports an error, which counts as 0.
func (c *invocation) sumTraffic(addrs []string, name, key string) (sum traffic, err error) {
	err = forEach(addrs, func(addr string) error {
		data, err := c.node(addr).Stats(c.ctx, name, key)
		if protocol.IsResponseError(err, protocol.RespSystemError) {
			return nil
		}
		if data.StatsMinute != nil && data.StatsHour != nil && data.StatsDay != nil {
			sum.perSecond += data.StatsMinute.TPS
			sum.today += cmp.Or(data.StatsDay.Sum, data.StatsHour.Sum, data.StatsMinute.Sum)
		}

		return err
	})
	return sum, err
}

// startMonitoring writes to standard output what Java's tool writes into its log.
func startMonitoring(c *invocation) error {
	readOffsets := map[protocol.MessageQueue]int64{}
	return c.runEvery(60, func() error {
		groups, err := c.groupsWithRetryTopic()
		if err != nil {
			return err
		}
		c.logMonitor("=========================================beginRound")
		err = errors.Join(forEach(groups, c.monitorGroup), c.reportOffsetMoved(readOffsets))
		c.logMonitor("=========================================endRound")
		return err
	})
}

func (c *invocation) logMonitor(format string, args ...any) {
	c.printf("%s [MONITOR] %s\n", time.Now().Format(time.DateTime), fmt.Sprintf(format, args...))
}

// monitorGroup reports the lag of an online group and the problems of its members.
func (c *invocation) monitorGroup(group string) error {
	members, err := c.consumerConnections(group)
	if err != nil {
		return ignoreAbsent(err)
	}

	infos := map[string]*protocol.ConsumerRunningInfo{}
	unreachable := forEach(members.ConnectionSet, func(m protocol.Connection) error {
		info, err := c.runningInfo(group, m.ClientID, false)
		if err == nil {
			infos[m.ClientID] = info
		}
		return err
	})

	all, err := c.consumeStats(group, "")
	err = errors.Join(unreachable, ignoreAbsent(err), c.reportProgress(group, all))
	if len(infos) > 0 && !sameSubscriptions(infos) {
		c.logMonitor(" [NOTIFY] reportConsumerRunningInfo: ConsumerGroup: %s, Subscription different", group)
	}

	for _, m := range members.ConnectionSet {
		if info := infos[m.ClientID]; info != nil {
			for line := range strings.Lines(formatStalledQueues(m.ClientID, info)) {
				c.logMonitor(" [NOTIFY] reportConsumerRunningInfo: ConsumerGroup: %s, ClientId: %s, %s", group, m.ClientID,
					strings.TrimSpace(line))
			}
		}
	}

	return err
}

// reportProgress writes a line for each topic: the total lag, the largest lag of a queue, and the largest delay
// in ms.
func (c *invocation) reportProgress(group string, all *protocol.ConsumeStats) error {
	queues := sortedQueues(all.OffsetTable)
	var failed error
	for len(queues) > 0 {
		topic := queues[0].Topic
		addrs, err := c.brokersOfTopic(topic)
		newest, _, unreachable := c.queueRanges(addrs, topic)
		failed = errors.Join(failed, ignoreAbsent(err), ignoreAbsent(unreachable))

		var total, limit, late int64
		for len(queues) > 0 && queues[0].Topic == topic {
			q := queues[0]
			o := all.OffsetTable[q]
			queues = queues[1:]
			total += max(0, o.BrokerOffset-o.ConsumerOffset)
			limit = max(limit, o.BrokerOffset-o.ConsumerOffset)
			if o.LastTimestamp > 0 {
				late = max(late, newest[q].LastUpdateTimestamp-o.LastTimestamp)
			}
		}

		c.logMonitor("reportUndoneMsgs: UndoneMsgs [consumerGroup=%s, topic=%s, undoneMsgsTotal=%d, "+
			"undoneMsgsSingleMQ=%d, undoneMsgsDelayTimeMills=%d]", group, topic, total, limit, late)
	}

	return failed
}

// reportOffsetMoved reports groups that tried to pull deleted messages, which Java's brokers record in a topic.
// readOffsets has the position in each queue of that topic.
func (c *invocation) reportOffsetMoved(readOffsets map[protocol.MessageQueue]int64) error {
	queues, err := c.queues(queueFilter{topic: protocol.TopicOffsetMoved, perm: protocol.PermRead})
	if err != nil {
		return ignoreAbsent(err)
	}

	return forEach(queues, func(q queue) error {
		_, to, err := c.offsetRange(q, "", "")
		from, known := readOffsets[q.MessageQueue]
		if err != nil {
			return err
		}

		readOffsets[q.MessageQueue] = to
		if !known {
			return nil
		}

		return c.pullRange(q, protocol.ToolsGroup, "*", from, to, func(p *pullResult) {
			for i := range p.messages {
				c.reportEvent(&p.messages[i])
			}
		})
	})
}

func (c *invocation) reportEvent(m *message) {
	var moved struct {
		ConsumerGroup string                `json:"consumerGroup"`
		MessageQueue  protocol.MessageQueue `json:"messageQueue"`
		OffsetRequest int64                 `json:"offsetRequest"`
		OffsetNew     int64                 `json:"offsetNew"`
	}
	if err := protocol.Unmarshal(m.Body, &moved); err != nil {
		c.logMonitor("reportDeleteMsgsEvent: %v", err)
		return
	}

	c.logMonitor("reportDeleteMsgsEvent: DeleteMsgsEvent [offsetMovedEvent=OffsetMovedEvent [consumerGroup=%s, "+
		"messageQueue=%s, offsetRequest=%d, offsetNew=%d], eventTimestamp=%d]",
		moved.ConsumerGroup, queue{MessageQueue: moved.MessageQueue}, moved.OffsetRequest, moved.OffsetNew, m.StoreTimestamp)
}
