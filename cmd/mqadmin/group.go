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
	ofGroup    = flag{"g", "groupName", "consumer group", required}
	ofConsumer = flag{"g", "consumerGroup", "consumer group", required}
	askedFirst = flag{"b", "brokerAddr", "`HOST:PORT` of the broker to ask; default: one that the group is connected to", 0}
)

var groupCommands = []command{
	{name: "updateSubGroup", about: "create a consumer group, or change it: what is not given becomes the default", flags: slices.Concat(oneOrCluster, flags{
		ofGroup,
		{"s", "consumeEnable", "false: its consumers get nothing; default: true", yesNo},
		{"m", "consumeFromMinEnable", "true: it may begin with the oldest messages; default: false", yesNo},
		{"d", "consumeBroadcastEnable", "true: each member may get every message; default: false", yesNo},
		{"o", "consumeMessageOrderly", "true: it consumes in order; default: false", yesNo},
		{"q", "retryQueueNums", "queues of its retry topic; default: 1", count},
		{"r", "retryMaxTimes", "how often a failed message is retried; default: 16", count},
		{"p", "groupRetryPolicy", "delays of these retries, as JSON: {\"type\":\"CUSTOMIZED\",\"customizedRetryPolicy\":{\"next\":[1000,5000]}} or " +
			"{\"type\":\"EXPONENTIAL\",\"exponentialRetryPolicy\":{\"initial\":5000,\"max\":7200000,\"multiplier\":2}}, in ms", 0},
		{"i", "brokerId", "id of the replica to consume from; default: 0, the master", number},
		{"w", "whichBrokerWhenConsumeSlowly", "id of the replica for consumers that are far behind; default: 1", number},
		{"a", "notifyConsumerIdsChanged", "false: members are not told at once when others join or leave; default: true", yesNo},
		{"attributes", "attributes", "changes such as +a=b,-c", 0},
	}), run: updateSubGroup},
	{name: "updateSubGroupList", about: "create or change the consumer groups of a file", flags: slices.Concat(oneOrMasters, flags{
		{"f", "filename", "the file: a JSON list of groups, with the names of getConsumerConfig", required},
	}), run: updateSubGroupList},
	{name: "setConsumeMode", about: "have a group pull or pop a topic", flags: slices.Concat(oneOrCluster, flags{
		{"t", "topicName", "topic", required},
		ofGroup,
		{"m", "mode", "PULL or POP", required},
		{"q", "popShareQueueNum", "from how many other members' queues each member pops too; default: 0, from all", count},
	}), run: setConsumeMode},
	{name: "deleteSubGroup", about: "delete a consumer group; of a cluster with its retry topic and dead letters", flags: slices.Concat(oneOrCluster, flags{
		ofGroup,
		{"r", "removeOffset", "true: its offsets as well", yesNo},
	}), run: deleteSubGroup},
	{name: "getConsumerConfig", about: "show the settings of a consumer group on each broker", flags: flags{ofGroup}, run: getConsumerConfig},
	{name: "consumerProgress", about: "show how far a group is in each queue, or all groups with their backlogs", flags: flags{
		{"g", "groupName", "consumer group; default: all", 0},
		{"t", "topicName", "only this topic of the group", 0},
		{"s", "showClientIP", "true: show which member has each queue", yesNo},
		askedWay,
	}, run: consumerProgress},
	{name: "consumerStatus", about: "ask the members of a group for their state, and write it into files, or that of one to standard output", flags: flags{
		ofConsumer,
		{"i", "clientId", "only this member, on standard output", 0},
		askedFirst,
		{"s", "jstack", "with the stacks of their threads", toggle},
	}, run: consumerStatus},
	{name: "consumerConnection", about: "show the members of a group and what they subscribe to", flags: flags{ofConsumer, askedFirst}, run: consumerConnection},
	{name: "producerConnection", about: "show the members of a producer group", flags: flags{
		{"g", "producerGroup", "producer group", required},
		{"t", "topic", "a topic that it sends to", required},
	}, run: producerConnection},
	{name: "producer", about: "show the producers that a broker knows", flags: flags{
		{"b", "broker", "`HOST:PORT` of the broker", required},
	}, run: producers},
	{name: "startMonitoring", about: "watch the groups that are online, once a minute until interrupted", run: startMonitoring},
	{name: "statsAll", about: "show the traffic of each topic and group", flags: flags{
		{"a", "activeTopic", "only topics with messages in the last 24 hours", toggle},
		{"t", "topic", "only this topic", 0},
	}, run: statsAll},
}

func updateSubGroup(c *call) error {
	g := protocol.NewSubscriptionGroupConfig(c.given["g"])
	g.ConsumeEnable, g.ConsumeFromMinEnable = c.yes("s", true), c.yes("m", false)
	g.ConsumeBroadcastEnable, g.ConsumeMessageOrderly = c.yes("d", false), c.yes("o", false)
	g.RetryQueueNums = c.int32("q", g.RetryQueueNums)
	g.RetryMaxTimes = c.int32("r", g.RetryMaxTimes)
	g.BrokerID = c.number("i", g.BrokerID)
	g.WhichBrokerWhenConsumeSlowly = c.number("w", g.WhichBrokerWhenConsumeSlowly)
	g.NotifyConsumerIDsChangedEnable = c.yes("a", true)
	if policy, ok := c.given["p"]; ok {
		if err := protocol.Unmarshal([]byte(policy), &g.GroupRetryPolicy); err != nil {
			return usagef("-p %s: %v", policy, err)
		}
	}
	if changes, ok := c.given["attributes"]; ok {
		var err error
		if g.Attributes, err = attributes(changes); err != nil {
			return err
		}
	}
	err := c.forChosen(false, func(addr string) error {
		return c.confirm(c.node(addr).CreateGroup(c.ctx, &g), "create subscription group to %s success.\n", addr)
	})
	var members []string
	for _, m := range groupMembers(&g) {
		members = append(members, m.name+"="+cmp.Or(m.value, "null"))
	}
	return c.confirm(err, "SubscriptionGroupConfig{%s}\n", strings.Join(members, ", "))
}

// groupMember returns a setting of a group in Java's text form, "" for null.
type groupMember struct{ name, value string }

// groupMembers are the settings of a group in Java's order.
func groupMembers(g *protocol.SubscriptionGroupConfig) []groupMember {
	var subscriptions string
	if g.SubscriptionDataSet != nil {
		var all []string
		for _, s := range g.SubscriptionDataSet {
			all = append(all, fmt.Sprintf("SimpleSubscriptionData{topic=%s, expressionType=%s, expression=%s, version=%d}",
				s.Topic, s.ExpressionType, s.Expression, s.Version))
		}
		subscriptions = "[" + strings.Join(all, ", ") + "]"
	}
	return []groupMember{
		{"groupName", g.GroupName},
		{"consumeEnable", strconv.FormatBool(g.ConsumeEnable)},
		{"consumeFromMinEnable", strconv.FormatBool(g.ConsumeFromMinEnable)},
		{"consumeBroadcastEnable", strconv.FormatBool(g.ConsumeBroadcastEnable)},
		{"consumeMessageOrderly", strconv.FormatBool(g.ConsumeMessageOrderly)},
		{"retryQueueNums", fmt.Sprint(g.RetryQueueNums)},
		{"retryMaxTimes", fmt.Sprint(g.RetryMaxTimes)},
		{"groupRetryPolicy", policyText(&g.GroupRetryPolicy)},
		{"brokerId", fmt.Sprint(g.BrokerID)},
		{"whichBrokerWhenConsumeSlowly", fmt.Sprint(g.WhichBrokerWhenConsumeSlowly)},
		{"notifyConsumerIdsChangedEnable", strconv.FormatBool(g.NotifyConsumerIDsChangedEnable)},
		{"groupSysFlag", fmt.Sprint(g.GroupSysFlag)},
		{"consumeTimeoutMinute", fmt.Sprint(g.ConsumeTimeoutMinute)},
		{"subscriptionDataSet", subscriptions},
		{"attributes", tableText(g.Attributes)},
	}
}

func policyText(p *protocol.GroupRetryPolicy) string {
	exponential, customized := "null", "null"
	if e := p.ExponentialRetryPolicy; e != nil {
		exponential = fmt.Sprintf("ExponentialRetryPolicy{initial=%d, max=%d, multiplier=%d}", e.Initial, e.Max, e.Multiplier)
	}
	if l := p.CustomizedRetryPolicy; l != nil {
		customized = "CustomizedRetryPolicy{next=" + strings.ReplaceAll(fmt.Sprint(l.Next), " ", ", ") + "}"
	}
	return fmt.Sprintf("GroupRetryPolicy{type=%s, exponentialRetryPolicy=%s, customizedRetryPolicy=%s}", p.Type, exponential, customized)
}

func updateSubGroupList(c *call) error {
	list, err := fromFile[protocol.SubscriptionGroupConfig](c.given["f"])
	if err != nil {
		return err
	}
	what := "group"
	if c.has("c") {
		what = "subscription group"
	}
	return c.tell(false, "submit batch of "+what+" config to %s success, please check the result later.\n",
		protocol.NewRequest(protocol.CodeUpdateAndCreateSubscriptionGroupList, nil).WithJSON(&protocol.SubscriptionGroupList{GroupConfigList: list}))
}

func setConsumeMode(c *call) error {
	mode := protocol.MessageRequestMode{
		Topic: c.given["t"], ConsumerGroup: c.given["g"], Mode: c.given["m"], PopShareQueueNum: c.int32("q", 0),
	}
	if mode.Mode != "PULL" && mode.Mode != "POP" {
		return usagef("-m %s: want PULL or POP", mode.Mode)
	}
	err := c.tell(false, "set consume mode to %s success.\n", protocol.NewRequest(protocol.CodeSetMessageRequestMode, nil).WithJSON(&mode))
	return c.confirm(err, "topic[%s] group[%s] consume mode[%s] popShareQueueNum[%d]\n", mode.Topic, mode.ConsumerGroup, mode.Mode, mode.PopShareQueueNum)
}

func deleteSubGroup(c *call) error {
	addrs, err := c.chosen(false)
	if err != nil {
		return err
	}
	group, where := c.given["g"], ""
	if !c.has("b") {
		where = " in cluster [" + c.given["c"] + "]"
	}
	if c.lacksGroup(addrs, group) {
		return fmt.Errorf("no broker there has consumer group %s", group)
	}
	err = each(addrs, func(addr string) error {
		err := c.node(addr).DeleteGroup(c.ctx, group, c.yes("r", false))
		return c.confirm(err, "delete subscription group [%s] from broker [%s]%s success.\n", group, addr, where)
	})
	if err != nil || c.has("b") {
		return err
	}
	return each([]string{protocol.PrefixRetry + group, protocol.PrefixDLQ + group}, c.removeTopic)
}

// lacksGroup reports whether it is certain that deleteSubGroup would find nothing to delete at these brokers: no
// group, and none of the offsets and topics that a deleted one may have left. Brokers report success anyway.
func (c *call) lacksGroup(addrs []string, group string) bool {
	mayHave := func(addr string) bool { // asking for one group would create it
		all, err := c.node(addr).GroupConfigs(c.ctx)
		if _, has := all.SubscriptionGroupTable[group]; has || err != nil || !c.yes("r", false) {
			return has || err != nil
		}
		topics, err := c.node(addr).TopicsOfGroup(c.ctx, group)
		return err != nil || len(topics) > 0
	}
	return !slices.ContainsFunc(addrs, mayHave) && (c.has("b") || c.lacksTopic(protocol.PrefixRetry+group) && c.lacksTopic(protocol.PrefixDLQ+group))
}

func getConsumerConfig(c *call) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}
	clusters := map[string]string{} // by the names of brokers
	for cluster, names := range info.ClusterAddrTable {
		for _, name := range names {
			clusters[name] = cluster
		}
	}
	found := false
	err = each(slices.Sorted(maps.Keys(info.BrokerAddrTable)), func(name string) error {
		g, err := c.node(addrOf(info.BrokerAddrTable[name])).GroupConfig(c.ctx, c.given["g"])
		if protocol.IsResponseError(err, protocol.RespSubscriptionGroupNotExist) { // it need not be on all brokers
			return nil
		}
		if err != nil {
			return err
		}
		found = true
		c.printf("=============================%s:%s=============================\n", clusters[name], name)
		for _, m := range groupMembers(&g) {
			c.printf("%-40s=  %s\n", m.name, m.value)
		}
		return nil
	})
	if err == nil && !found {
		err = fmt.Errorf("no broker has consumer group %s", c.given["g"])
	}
	return err
}
