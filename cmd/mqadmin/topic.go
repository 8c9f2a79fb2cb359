package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

var topicFlag = flag{"t", "topic", "name of the topic", required}

var topicCommands = []command{
	{
		name:    "updateTopic",
		summary: "create a topic, or change it; omitted settings get their defaults",
		flags: slices.Concat(brokerOrMastersFlags, flags{
			topicFlag,
			{"a", "attributes", "changes such as +message.type=FIFO,-reserve.time", 0},
			{"r", "readQueueNums", "queues to read from, on each broker; default: 8", int32Value},
			{"w", "writeQueueNums", "queues to write to, on each broker; default: 8", int32Value},
			{"p", "perm", "permission: 2 write, 4 read, 6 both; default: 6", int64Value},
			{"o", "order", "true: record at the name servers that its messages are ordered", boolValue},
			{"u", "unit", "true: it belongs to a unit", boolValue},
			{"s", "hasUnitSub", "true: units subscribe to it", boolValue},
		}),
		run: updateTopic,
	},
	{
		name:    "updateTopicList",
		summary: "create or change the topics of a file",
		flags: slices.Concat(brokerOrMastersFlags, flags{
			{"f", "filename", "the file: a JSON list of topics, with the names of exportMetadata", required},
		}),
		run: updateTopicList,
	},
	{
		name:    "deleteTopic",
		summary: "delete a topic of a cluster with its messages",
		flags: flags{
			topicFlag,
			{"c", "clusterName", "the cluster", required},
		},
		run: deleteTopic,
	},
	{
		name:    "updateTopicPerm",
		summary: "change the permission of a topic",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			topicFlag,
			{"p", "perm", "2 write, 4 read, 6 both", required | int64Value},
		}),
		run: updateTopicPerm,
	},
	{
		name:    "topicRoute",
		summary: "show which brokers have a topic",
		flags: flags{
			topicFlag,
			{"l", "list", "as a table", noValue},
		},
		run: topicRoute,
	},
	{
		name:    "topicStatus",
		summary: "show the minimum and maximum offsets of the queues of a topic",
		flags: flags{
			topicFlag,
			{"c", "cluster", "query the brokers in the route of this cluster or topic instead", 0},
		},
		run: topicStatus,
	},
	{
		name:    "topicClusterList",
		summary: "show which clusters have a topic",
		flags:   flags{topicFlag},
		run:     topicClusterList,
	},
	{
		name:    "topicList",
		summary: "list all topics",
		flags: flags{
			{"c", "clusterModel", "with cluster and consumer groups", noValue},
		},
		run: topicList,
	},
	{
		name:    "updateOrderConf",
		summary: "record at the name servers on which queues a topic is ordered",
		flags: flags{
			topicFlag,
			{"v", "orderConf", "queues of each broker: broker-a:8;broker-b:8", 0},
			{"m", "method", "put, get or delete", required},
		},
		run: updateOrderConf,
	},
	{
		name:    "allocateMQ",
		summary: "show how the queues would be allocated to the members of a group",
		flags: flags{
			topicFlag,
			{"i", "ipList", "the members, separated by commas", required},
		},
		run: allocateQueues,
	},
	{
		name:    "updateStaticTopic",
		summary: "create a static topic, whose queue count is independent of the brokers, or add queues to it",
		flags: slices.Concat(staticFlags, flags{
			{"qn", "totalQueueNum", "total number of queues on all brokers", required | int32Value},
		}),
		run: updateStaticTopic,
	},
	{
		name:    "remappingStaticTopic",
		summary: "move the queues of a static topic to these brokers, distributed evenly",
		flags:   staticFlags,
		run:     remappingStaticTopic,
	},
}

const routeRow = "%-45v %-32v %-50v %-10v %-11v %-5v\n"

func topicRoute(c *invocation) error {
	route, err := c.namesrv().Route(c.ctx, c.options["t"])
	if err != nil {
		return err
	}
	if !c.has("l") {
		c.printf("%s\n", indentJSON(protocol.MarshalUnquoted(&route)))
		return nil
	}

	queues := map[string]protocol.QueueData{}
	for _, q := range route.QueueDatas {
		queues[q.BrokerName] = q
	}

	var reads, writes int32
	c.printf(routeRow, "#ClusterName", "#BrokerName", "#BrokerAddrs", "#ReadQueue", "#WriteQueue", "#Perm")

	for _, b := range sortedBrokers(route.BrokerDatas) {
		q := queues[b.BrokerName]
		reads += q.ReadQueueNums
		writes += q.WriteQueueNums
		c.printf(routeRow, b.Cluster, b.BrokerName, formatMap(b.BrokerAddrs), q.ReadQueueNums, q.WriteQueueNums, q.Perm)
	}

	c.printf("%s\n", strings.Repeat("-", 158))
	c.printf(routeRow, "Total:", len(queues), "", reads, writes, "")
	return nil
}

func topicStatus(c *invocation) error {
	topic := c.options["t"]
	addrs, err := c.brokersOfTopic(c.valueOr("c", topic))
	if err != nil {
		return err
	}

	queues, perSecond, err := c.queueRanges(addrs, topic)
	if !c.has("c") {
		err = errors.Join(err, c.addLogical(topic, queues))
	}

	switch {
	case len(queues) > 0:
	case err != nil:
		return err
	case !c.has("c"):
		return fmt.Errorf("no broker has a queue of topic %s", topic)
	}

	c.printf("%-32s  %-4s  %-20s  %-20s    %s\n", "#Broker Name", "#QID", "#Min Offset", "#Max Offset", "#Last Updated")

	for _, q := range sortedQueues(queues) {
		offsets, updated := queues[q], ""
		if offsets.LastUpdateTimestamp > 0 {
			updated = time.UnixMilli(offsets.LastUpdateTimestamp).Format(dateTimeMillis)
		}
		c.printf("%-32.32s  %-4d  %-20d  %-20d    %s\n", q.BrokerName, q.QueueID, offsets.MinOffset, offsets.MaxOffset, updated)
	}

	c.printf("\nTopic Put TPS: %s\n", protocol.Marshal(perSecond))
	return err
}

// queueRanges returns the offset range of each queue of a topic, and its send rate. If some brokers fail, it
// returns the partial result with the error.
func (c *invocation) queueRanges(
	addrs []string, topic string,
) (queues map[protocol.MessageQueue]protocol.TopicOffset, perSecond float64, err error) {
	queues = map[protocol.MessageQueue]protocol.TopicOffset{}
	err = forEach(addrs, func(addr string) error {
		part, err := c.node(addr).TopicStats(c.ctx, topic)
		maps.Copy(queues, part.OffsetTable)
		if part.TopicPutTPS != nil {
			perSecond += *part.TopicPutTPS
		}
		return err
	})
	return queues, perSecond, err
}

// clustersWith returns the clusters that the brokers of a route are in, sorted.
func clustersWith(route *protocol.TopicRouteData) []string {
	var all []string
	for _, b := range route.BrokerDatas {
		all = append(all, b.Cluster)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func topicClusterList(c *invocation) error {
	route, err := c.namesrv().Route(c.ctx, c.options["t"])
	for _, cluster := range clustersWith(&route) {
		c.printf("%s\n", cluster)
	}
	return err
}

// topics returns the topics that the name servers know, sorted.
func (c *invocation) topics() ([]string, error) {
	topics, err := c.namesrv().Topics(c.ctx)
	slices.Sort(topics)
	return topics, err
}

// consumersOf returns the groups that consume a topic, as one of its brokers knows them, sorted.
func (c *invocation) consumersOf(topic string) ([]string, error) {
	groups, err := queryFirstBroker(c, topic, func(addr string) ([]string, error) {
		return c.node(addr).GroupsOfTopic(c.ctx, topic)
	})
	slices.Sort(groups)
	return groups, err
}

func isRetryOrDLQ(topic string) bool {
	return strings.HasPrefix(topic, protocol.PrefixRetry) || strings.HasPrefix(topic, protocol.PrefixDLQ)
}

func topicList(c *invocation) error {
	topics, err := c.topics()
	if err != nil {
		return err
	}

	if !c.has("c") {
		for _, topic := range topics {
			c.printf("%s\n", topic)
		}
		return nil
	}

	c.printf("%-20s  %-48s  %-48s\n", "#Cluster Name", "#Topic", "#Consumer Group")
	return forEach(topics, func(topic string) error {
		if isRetryOrDLQ(topic) {
			return nil
		}
		cluster, groups, err := c.clusterAndGroups(topic)
		for _, group := range groups {
			c.printf("%-20.20s  %-64.64s  %-64.64s\n", cluster, topic, group)
		}
		return err
	})
}

// clusterAndGroups returns the first cluster of a topic and the groups that consume it, or one empty name if
// there are none.
func (c *invocation) clusterAndGroups(topic string) (cluster string, groups []string, err error) {
	route, err := c.namesrv().Route(c.ctx, topic)
	if clusters := clustersWith(&route); len(clusters) > 0 {
		cluster = clusters[0]
		groups, err = c.consumersOf(topic)
	}
	if len(groups) == 0 {
		groups = []string{""}
	}

	return cluster, groups, ignoreAbsent(err) // the topic may have gone with its brokers
}

func allocateQueues(c *invocation) error {
	queues, err := c.queues(queueFilter{topic: c.options["t"], perm: protocol.PermRead})
	if err != nil {
		return err
	}

	shares := map[string][]protocol.MessageQueue{}
	members := strings.Split(c.options["i"], ",")
	size := len(queues) / len(members)
	more := len(queues) % len(members)
	for i, member := range members {
		share := size
		if i < more {
			share++
		}

		shares[member] = []protocol.MessageQueue{}
		for _, q := range queues[:share] {
			shares[member] = append(shares[member], q.MessageQueue)
		}

		queues = queues[share:]
	}

	c.printf("%s\n", protocol.Marshal(map[string]any{"result": shares}))
	return nil
}

// topicHeader returns the header that creates a topic like t. changes are those of attributes: +key=value,-key.
func topicHeader(t *protocol.TopicConfig, changes string) *protocol.CreateTopicRequestHeader {
	return &protocol.CreateTopicRequestHeader{
		Topic:           t.TopicName,
		DefaultTopic:    protocol.TopicAutoCreate,
		ReadQueueNums:   t.ReadQueueNums,
		WriteQueueNums:  t.WriteQueueNums,
		Perm:            t.Perm,
		TopicFilterType: protocol.SingleTag,
		TopicSysFlag:    t.TopicSysFlag,
		Order:           t.Order,
		Attributes:      protocol.Some(changes),
	}
}

// Bits of a topic's SysFlag.
const (
	topicFlagUnit    = 1
	topicFlagUnitSub = 2
)

// formatTopic is Java's TopicConfig.toString.
func formatTopic(t *protocol.CreateTopicRequestHeader) string {
	perm := []byte("---")
	for i, bit := range []int32{protocol.PermRead, protocol.PermWrite, protocol.PermInherit} {
		if t.Perm&bit != 0 {
			perm[i] = "RWX"[i]
		}
	}

	changes, _ := parseAttributes(t.Attributes.Value) // validated by the caller
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, "+
		"topicFilterType=SINGLE_TAG, topicSysFlag=%d, order=%t, attributes=%s]",
		t.Topic, t.ReadQueueNums, t.WriteQueueNums, perm, t.TopicSysFlag, t.Order, formatMap(changes))
}

// parseAttributes reads changes of attributes: +key=value,-key.
func parseAttributes(changes string) (map[string]string, error) {
	all := map[string]string{}
	for _, change := range split(changes, ",") {
		key, value, set := strings.Cut(change, "=")
		if set != strings.HasPrefix(key, "+") || set == strings.HasPrefix(key, "-") {
			return nil, usagef("%s changes no attribute: write +key=value or -key", change)
		}
		all[key] = value
	}

	return all, nil
}

// permFlag returns the validated value of -p.
func (c *invocation) permFlag() (int32, error) {
	perm := c.int64("p", 6)
	if perm < 0 || perm >= int64(protocol.PermPriority) { // brokers would accept it
		return 0, usagef("invalid permission %d: want 2 (write), 4 (read) or 6 (both)", perm)
	}
	return int32(perm), nil
}

func updateTopic(c *invocation) error {
	perm, err := c.permFlag()
	if err != nil {
		return err
	}

	t := topicHeader(&protocol.TopicConfig{
		TopicName:      c.options["t"],
		ReadQueueNums:  c.int32("r", 8),
		WriteQueueNums: c.int32("w", 8),
		Perm:           perm,
		Order:          c.bool("o", false),
	}, c.options["a"])
	if c.bool("u", false) {
		t.TopicSysFlag |= topicFlagUnit
	}
	if c.bool("s", false) {
		t.TopicSysFlag |= topicFlagUnitSub
	}
	if _, err := parseAttributes(t.Attributes.Value); err != nil {
		return err
	}

	err = c.forTargets(false, func(addr string) error {
		err := c.node(addr).CreateTopic(c.ctx, t)
		if err == nil && t.Order && c.has("b") {
			err = c.putBrokerOrderConf(addr, t)
		}
		return c.confirm(err, "create topic to %s success.\n", addr)
	})
	if err == nil && t.Order && c.has("c") {
		err = c.putClusterOrderConf(t)
	}
	return c.confirm(err, "%s\n", formatTopic(t))
}

// readJSONList reads a JSON list that is not empty.
func readJSONList[T any](path string) (list []T, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading the list: %w", err)
	}
	if err := protocol.Unmarshal(text, &list); err != nil {
		return nil, usagef("%s: %v", path, err)
	}
	if len(list) == 0 {
		return nil, usagef("%s: the list is empty", path)
	}

	return list, nil
}

func updateTopicList(c *invocation) error {
	list, err := readJSONList[protocol.TopicConfig](c.options["f"])
	if err != nil {
		return err
	}
	return c.sendToTargets(false, "submit batch of topic config to %s success, please check the result later.\n",
		protocol.NewRequest(protocol.CodeUpdateAndCreateTopicList, nil).WithJSON(&protocol.TopicConfigList{TopicConfigList: list}))
}

func deleteTopic(c *invocation) error {
	topic := c.options["t"]
	if c.lacksTopic(topic) {
		return fmt.Errorf("cluster %s has no topic %s; `mqadmin topicList` shows the topics", c.options["c"], topic)
	}
	err := c.removeTopic(topic)
	return c.confirm(err, "delete topic [%s] from cluster [%s] success.\ndelete topic [%s] from NameServer success.\n", topic,
		c.options["c"], topic)
}

// lacksTopic reports whether it is certain that neither the name servers nor the masters have a topic in the
// cluster -c. Nodes report success for deleting a topic that they do not have.
func (c *invocation) lacksTopic(topic string) bool {
	masters, err := c.targetBrokers(false)
	mayHave := func(addr string) bool {
		_, err := c.node(addr).TopicConfig(c.ctx, topic)
		return !protocol.IsResponseError(err, protocol.RespTopicNotExist)
	}

	mayRoute := func(addr string) bool {
		route, err := c.node(addr).Route(c.ctx, topic)
		isUnknown := err != nil && !protocol.IsResponseError(err, protocol.RespTopicNotExist)
		return isUnknown || slices.Contains(clustersWith(&route), c.options["c"])
	}

	return err == nil && !slices.ContainsFunc(masters, mayHave) && !slices.ContainsFunc(c.nameServers, mayRoute)
}

// removeTopic deletes a topic on the masters of the cluster -c, then at the name servers.
func (c *invocation) removeTopic(topic string) error {
	if err := c.forTargets(false, func(addr string) error { return c.node(addr).DeleteTopic(c.ctx, topic) }); err != nil {
		return err
	}
	return c.forNameServers(func(addr string) error { return c.node(addr).DeleteRoute(c.ctx, topic, c.options["c"]) })
}

// updateTopicPerm changes only the permission, on each master that has the topic. Java's tool also overwrites
// the queue counts with those of the first master, and clears the order flag.
func updateTopicPerm(c *invocation) error {
	topic := c.options["t"]
	perm, err := c.permFlag()
	if err != nil {
		return err
	}

	masters, err := c.targetBrokers(false)
	if err != nil {
		return err
	}

	route, err := c.namesrv().Route(c.ctx, topic)
	if err != nil {
		return err
	}

	masters = slices.DeleteFunc(masters, func(addr string) bool {
		return !slices.ContainsFunc(route.BrokerDatas, func(b protocol.BrokerData) bool { return b.BrokerAddrs[0] == addr })
	})
	if len(masters) == 0 {
		return fmt.Errorf("no master there has topic %s; `mqadmin topicRoute` shows which have", topic)
	}

	return forEach(masters, func(addr string) error {
		old, err := c.node(addr).TopicConfig(c.ctx, topic)
		if err != nil {
			return err
		}
		if c.has("b") && perm == old.Perm {
			c.printf("new perm equals to the old one!\n")
			return nil
		}

		t := topicHeader(&old, "")
		t.Topic = topic
		t.Perm = perm
		if err := c.node(addr).CreateTopic(c.ctx, t); err != nil {
			return err
		}

		c.printf("update topic perm from %d to %d in %s success.\n", old.Perm, perm, addr)
		if c.has("b") {
			c.printf("%s.\n", formatTopic(t))
		}
		return nil
	})
}

// orderTopicNamespace is the key-value namespace that lists the queues of ordered topics:
// broker-a:8;broker-b:8.
const orderTopicNamespace = "ORDER_TOPIC_CONFIG"

func updateOrderConf(c *invocation) error {
	topic := c.options["t"]
	switch c.options["m"] {
	case "get":
		queues, err := c.namesrv().KV(c.ctx, orderTopicNamespace, topic)
		return c.confirm(err, "get orderConf success. topic=[%s], orderConf=[%s] \n", topic, queues)
	case "put":
		queues, ok := c.options["v"]
		if !ok {
			return usagef("-v is missing: queues of each broker, such as broker-a:8;broker-b:8")
		}
		err := c.putKV(orderTopicNamespace, topic, queues)
		return c.confirm(err, "update orderConf success. topic=[%s], orderConf=[%s]\n", topic, queues)
	case "delete":
		err := c.removeKV(orderTopicNamespace, topic)
		return c.confirm(err, "delete orderConf success. topic=[%s]\n", topic)
	}

	return usagef("-m %s: want put, get or delete", c.options["m"])
}

// putBrokerOrderConf records the queue count of an ordered topic for one broker, and keeps the other brokers'
// entries.
func (c *invocation) putBrokerOrderConf(addr string, t *protocol.CreateTopicRequestHeader) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}

	brokers := replicasOf(&info, slices.Collect(maps.Keys(info.BrokerAddrTable))...)
	i := slices.IndexFunc(brokers, func(r replica) bool { return r.addr == addr })
	if i < 0 {
		return fmt.Errorf("the name servers know no broker %s; `mqadmin clusterList` shows them", addr)
	}

	before, err := c.namesrv().KV(c.ctx, orderTopicNamespace, t.Topic)
	if err != nil && !protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return err
	}

	name := brokers[i].name
	queues := fmt.Sprintf("%s:%d", name, t.WriteQueueNums)

	all := slices.DeleteFunc(strings.Split(before, ";"), func(one string) bool {
		return one == "" || strings.HasPrefix(one, name+":")
	})

	all = append(all, queues)
	slices.Sort(all)
	return c.confirm(c.putKV(orderTopicNamespace, t.Topic, strings.Join(all, ";")),
		"set broker orderConf. isOrder=true, orderConf=[%s]\n", queues)
}

// putClusterOrderConf records the same queue count for all brokers of a cluster.
func (c *invocation) putClusterOrderConf(t *protocol.CreateTopicRequestHeader) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}

	var all []string
	for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[c.options["c"]])) {
		all = append(all, fmt.Sprintf("%s:%d", name, t.WriteQueueNums))
	}

	queues := strings.Join(all, ";")
	return c.confirm(c.putKV(orderTopicNamespace, t.Topic, queues), "set cluster orderConf. isOrder=true, orderConf=[%s]\n", queues)
}
