package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

var (
	groupNameFlag     = flag{"g", "groupName", "consumer group", required}
	consumerGroupFlag = flag{"g", "consumerGroup", "consumer group", required}
	groupBrokerFlag   = flag{"b", "brokerAddr", "`HOST:PORT` of the broker to query; default: one that the group is connected to", 0}
)

var groupCommands = []command{
	{
		name:    "updateSubGroup",
		summary: "create a consumer group, or change it; omitted settings get their defaults",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			groupNameFlag,
			{"s", "consumeEnable", "false: consuming is disabled; default: true", boolValue},
			{"m", "consumeFromMinEnable", "true: it may start at the minimum offset; default: false", boolValue},
			{"d", "consumeBroadcastEnable", "true: broadcasting is allowed; default: false", boolValue},
			{"o", "consumeMessageOrderly", "true: it consumes in order; default: false", boolValue},
			{"q", "retryQueueNums", "queues of its retry topic; default: 1", int32Value},
			{"r", "retryMaxTimes", "how often a failed message is retried; default: 16", int32Value},
			{"p", "groupRetryPolicy",
				"delays of these retries, as JSON: {\"type\":\"CUSTOMIZED\",\"customizedRetryPolicy\":{\"next\":[1000,5000]}} or " +
					"{\"type\":\"EXPONENTIAL\",\"exponentialRetryPolicy\":{\"initial\":5000,\"max\":7200000,\"multiplier\":2}}, in ms", 0},
			{"i", "brokerId", "id of the replica to consume from; default: 0, the master", int64Value},
			{"w", "whichBrokerWhenConsumeSlowly", "id of the replica for consumers that are far behind; default: 1", int64Value},
			{"a", "notifyConsumerIdsChanged", "false: members are not notified when others join or leave; default: true", boolValue},
			{"attributes", "attributes", "changes such as +a=b,-c", 0},
		}),
		run: updateSubGroup,
	},
	{
		name:    "updateSubGroupList",
		summary: "create or change the consumer groups of a file",
		flags: slices.Concat(brokerOrMastersFlags, flags{
			{"f", "filename", "the file: a JSON list of groups, with the names of getConsumerConfig", required},
		}),
		run: updateSubGroupList,
	},
	{
		name:    "setConsumeMode",
		summary: "set whether a group pulls or pops a topic",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			{"t", "topicName", "topic", required},
			groupNameFlag,
			{"m", "mode", "PULL or POP", required},
			{"q", "popShareQueueNum", "number of other members whose queues each member shares; default: 0, all", int32Value},
		}),
		run: setConsumeMode,
	},
	{
		name:    "deleteSubGroup",
		summary: "delete a consumer group; with -c also its retry and dead-letter topics",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			groupNameFlag,
			{"r", "removeOffset", "true: its offsets as well", boolValue},
		}),
		run: deleteSubGroup,
	},
	{
		name:    "getConsumerConfig",
		summary: "show the settings of a consumer group on each broker",
		flags:   flags{groupNameFlag},
		run:     getConsumerConfig,
	},
	{
		name:    "consumerProgress",
		summary: "show the offsets and lag of a group by queue, or the total lag of all groups",
		flags: flags{
			{"g", "groupName", "consumer group; default: all", 0},
			{"t", "topicName", "only this topic of the group", 0},
			{"s", "showClientIP", "true: show which member has each queue", boolValue},
			lmqClusterFlag,
		},
		run: consumerProgress,
	},
	{
		name:    "consumerStatus",
		summary: "write the state of a group's members to files, or that of one member to standard output",
		flags: flags{
			consumerGroupFlag,
			{"i", "clientId", "only this member, on standard output", 0},
			groupBrokerFlag,
			{"s", "jstack", "with the stacks of their threads", noValue},
		},
		run: consumerStatus,
	},
	{
		name:    "consumerConnection",
		summary: "show the members of a group and their subscriptions",
		flags:   flags{consumerGroupFlag, groupBrokerFlag},
		run:     consumerConnection,
	},
	{
		name:    "producerConnection",
		summary: "show the members of a producer group",
		flags: flags{
			{"g", "producerGroup", "producer group", required},
			{"t", "topic", "a topic that it sends to", required},
		},
		run: producerConnection,
	},
	{
		name:    "producer",
		summary: "show the producers that a broker knows",
		flags: flags{
			{"b", "broker", "`HOST:PORT` of the broker", required},
		},
		run: listProducers,
	},
	{
		name:    "startMonitoring",
		summary: "watch the groups that are online, once a minute until interrupted",
		run:     startMonitoring,
	},
	{
		name:    "statsAll",
		summary: "show the traffic of each topic and group",
		flags: flags{
			{"a", "activeTopic", "only topics with messages in the last 24 hours", noValue},
			{"t", "topic", "only this topic", 0},
		},
		run: statsAll,
	},
}

func updateSubGroup(c *invocation) error {
	g := protocol.NewSubscriptionGroupConfig(c.options["g"])
	g.ConsumeEnable, g.ConsumeFromMinEnable = c.bool("s", true), c.bool("m", false)
	g.ConsumeBroadcastEnable, g.ConsumeMessageOrderly = c.bool("d", false), c.bool("o", false)
	g.RetryQueueNums = c.int32("q", g.RetryQueueNums)
	g.RetryMaxTimes = c.int32("r", g.RetryMaxTimes)
	g.BrokerID = c.int64("i", g.BrokerID)
	g.WhichBrokerWhenConsumeSlowly = c.int64("w", g.WhichBrokerWhenConsumeSlowly)
	g.NotifyConsumerIDsChangedEnable = c.bool("a", true)

	if policy, ok := c.options["p"]; ok {
		if err := protocol.Unmarshal([]byte(policy), &g.GroupRetryPolicy); err != nil {
			return usagef("-p %s: %v", policy, err)
		}
	}

	if changes, ok := c.options["attributes"]; ok {
		var err error
		if g.Attributes, err = parseAttributes(changes); err != nil {
			return err
		}
	}

	err := c.forTargets(false, func(addr string) error {
		return c.confirm(c.node(addr).CreateGroup(c.ctx, &g), "create subscription group to %s success.\n", addr)
	})

	var members []string
	for _, m := range groupFields(&g) {
		members = append(members, m.name+"="+cmp.Or(m.value, "null"))
	}

	return c.confirm(err, "SubscriptionGroupConfig{%s}\n", strings.Join(members, ", "))
}

// groupField is a setting of a group in Java's text form; "" is null.
type groupField struct{ name, value string }

// groupFields returns the settings of a group in Java's order.
func groupFields(g *protocol.SubscriptionGroupConfig) []groupField {
	var subscriptions string
	if g.SubscriptionDataSet != nil {
		var all []string
		for _, s := range g.SubscriptionDataSet {
			all = append(all, fmt.Sprintf("SimpleSubscriptionData{topic=%s, expressionType=%s, expression=%s, version=%d}",
				s.Topic, s.ExpressionType, s.Expression, s.Version))
		}
		subscriptions = "[" + strings.Join(all, ", ") + "]"
	}

	return []groupField{
		{"groupName", g.GroupName},
		{"consumeEnable", strconv.FormatBool(g.ConsumeEnable)},
		{"consumeFromMinEnable", strconv.FormatBool(g.ConsumeFromMinEnable)},
		{"consumeBroadcastEnable", strconv.FormatBool(g.ConsumeBroadcastEnable)},
		{"consumeMessageOrderly", strconv.FormatBool(g.ConsumeMessageOrderly)},
		{"retryQueueNums", fmt.Sprint(g.RetryQueueNums)},
		{"retryMaxTimes", fmt.Sprint(g.RetryMaxTimes)},
		{"groupRetryPolicy", formatRetryPolicy(&g.GroupRetryPolicy)},
		{"brokerId", fmt.Sprint(g.BrokerID)},
		{"whichBrokerWhenConsumeSlowly", fmt.Sprint(g.WhichBrokerWhenConsumeSlowly)},
		{"notifyConsumerIdsChangedEnable", strconv.FormatBool(g.NotifyConsumerIDsChangedEnable)},
		{"groupSysFlag", fmt.Sprint(g.GroupSysFlag)},
		{"consumeTimeoutMinute", fmt.Sprint(g.ConsumeTimeoutMinute)},
		{"subscriptionDataSet", subscriptions},
		{"attributes", formatMap(g.Attributes)},
	}
}

func formatRetryPolicy(p *protocol.GroupRetryPolicy) string {
	exponential := "null"
	customized := "null"
	if e := p.ExponentialRetryPolicy; e != nil {
		exponential = fmt.Sprintf("ExponentialRetryPolicy{initial=%d, max=%d, multiplier=%d}", e.Initial, e.Max, e.Multiplier)
	}
	if l := p.CustomizedRetryPolicy; l != nil {
		customized = "CustomizedRetryPolicy{next=" + strings.ReplaceAll(fmt.Sprint(l.Next), " ", ", ") + "}"
	}

	return fmt.Sprintf("GroupRetryPolicy{type=%s, exponentialRetryPolicy=%s, customizedRetryPolicy=%s}", p.Type,
		exponential, customized)
}

func updateSubGroupList(c *invocation) error {
	list, err := readJSONList[protocol.SubscriptionGroupConfig](c.options["f"])
	if err != nil {
		return err
	}

	what := "group"
	if c.has("c") {
		what = "subscription group"
	}

	request := protocol.NewRequest(protocol.CodeUpdateAndCreateSubscriptionGroupList, nil)
	return c.sendToTargets(false, "submit batch of "+what+" config to %s success, please check the result later.\n",
		request.WithJSON(&protocol.SubscriptionGroupList{GroupConfigList: list}))
}

func setConsumeMode(c *invocation) error {
	mode := protocol.MessageRequestMode{
		Topic:            c.options["t"],
		ConsumerGroup:    c.options["g"],
		Mode:             c.options["m"],
		PopShareQueueNum: c.int32("q", 0),
	}
	if mode.Mode != "PULL" && mode.Mode != "POP" {
		return usagef("-m %s: want PULL or POP", mode.Mode)
	}

	err := c.sendToTargets(false, "set consume mode to %s success.\n",
		protocol.NewRequest(protocol.CodeSetMessageRequestMode, nil).WithJSON(&mode))
	return c.confirm(err, "topic[%s] group[%s] consume mode[%s] popShareQueueNum[%d]\n", mode.Topic, mode.ConsumerGroup,
		mode.Mode, mode.PopShareQueueNum)
}

func deleteSubGroup(c *invocation) error {
	addrs, err := c.targetBrokers(false)
	if err != nil {
		return err
	}

	group, where := c.options["g"], ""
	if !c.has("b") {
		where = " in cluster [" + c.options["c"] + "]"
	}
	if c.lacksGroup(addrs, group) {
		return fmt.Errorf("no broker there has consumer group %s", group)
	}

	err = forEach(addrs, func(addr string) error {
		err := c.node(addr).DeleteGroup(c.ctx, group, c.bool("r", false))
		return c.confirm(err, "delete subscription group [%s] from broker [%s]%s success.\n", group, addr, where)
	})
	if err != nil || c.has("b") {
		return err
	}
	return forEach([]string{protocol.PrefixRetry + group, protocol.PrefixDLQ + group}, c.removeTopic)
}

// lacksGroup reports whether deleteSubGroup would certainly find nothing to delete at these brokers: neither
// the group, nor offsets or topics left by a deleted one. Brokers would report success anyway.
func (c *invocation) lacksGroup(addrs []string, group string) bool {
	mayHave := func(addr string) bool { // a request for the single group would create it
		all, err := c.node(addr).GroupConfigs(c.ctx)
		if _, has := all.SubscriptionGroupTable[group]; has || err != nil || !c.bool("r", false) {
			return has || err != nil
		}
		topics, err := c.node(addr).TopicsOfGroup(c.ctx, group)
		return err != nil || len(topics) > 0
	}

	if slices.ContainsFunc(addrs, mayHave) {
		return false
	}
	return c.has("b") || (c.lacksTopic(protocol.PrefixRetry+group) && c.lacksTopic(protocol.PrefixDLQ+group))
}

func getConsumerConfig(c *invocation) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}

	found := false
	err = forEach(sortedBrokers(slices.Collect(maps.Values(info.BrokerAddrTable))), func(b protocol.BrokerData) error {
		g, err := c.node(preferredAddr(b)).GroupConfig(c.ctx, c.options["g"])
		if protocol.IsResponseError(err, protocol.RespSubscriptionGroupNotExist) { // it need not be on all brokers
			return nil
		}
		if err != nil {
			return err
		}

		found = true
		c.printf("=============================%s:%s=============================\n", b.Cluster, b.BrokerName)

		for _, m := range groupFields(&g) {
			c.printf("%-40s=  %s\n", m.name, m.value)
		}

		return nil
	})
	if err == nil && !found {
		err = fmt.Errorf("no broker has consumer group %s", c.options["g"])
	}

	return err
}
