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

var ofTopic = flag{"t", "topic", "name of the topic", required}

var topicCommands = []command{
	{name: "updateTopic", about: "create a topic, or change it: what is not given becomes the default", flags: slices.Concat(oneOrMasters, flags{
		ofTopic,
		{"a", "attributes", "changes such as +message.type=FIFO,-reserve.time", 0},
		{"r", "readQueueNums", "queues to read from, on each broker; default: 8", count},
		{"w", "writeQueueNums", "queues to write to, on each broker; default: 8", count},
		{"p", "perm", "what clients may do: 2 write, 4 read, 6 both; default: 6", number},
		{"o", "order", "true: record at the name servers that its messages are ordered", yesNo},
		{"u", "unit", "true: it belongs to a unit", yesNo},
		{"s", "hasUnitSub", "true: units subscribe to it", yesNo},
	}), run: updateTopic},
	{name: "updateTopicList", about: "create or change the topics of a file", flags: slices.Concat(oneOrMasters, flags{
		{"f", "filename", "the file: a JSON list of topics, with the names of exportMetadata", required},
	}), run: updateTopicList},
	{name: "deleteTopic", about: "delete a topic of a cluster with its messages", flags: flags{
		ofTopic, {"c", "clusterName", "the cluster", required},
	}, run: deleteTopic},
	{name: "updateTopicPerm", about: "change what clients may do with a topic", flags: slices.Concat(oneOrCluster, flags{
		ofTopic, {"p", "perm", "2 write, 4 read, 6 both", required | number},
	}), run: updateTopicPerm},
	{name: "topicRoute", about: "show which brokers have a topic", flags: flags{
		ofTopic, {"l", "list", "as a table", toggle},
	}, run: topicRoute},
	{name: "topicStatus", about: "show the minimum and maximum offsets of the queues of a topic", flags: flags{
		ofTopic, {"c", "cluster", "ask the brokers of this cluster, or of this topic, whatever the route says", 0},
	}, run: topicStatus},
	{name: "topicClusterList", about: "show which clusters have a topic", flags: flags{ofTopic}, run: topicClusterList},
	{name: "topicList", about: "list all topics", flags: flags{
		{"c", "clusterModel", "with cluster and consumer groups", toggle},
	}, run: topicList},
	{name: "updateOrderConf", about: "record at the name servers on which queues a topic is ordered", flags: flags{
		ofTopic,
		{"v", "orderConf", "queues of each broker: broker-a:8;broker-b:8", 0},
		{"m", "method", "put, get or delete", required},
	}, run: updateOrderConf},
	{name: "allocateMQ", about: "show which queues the members of a group would have", flags: flags{
		ofTopic, {"i", "ipList", "the members, with commas between them", required},
	}, run: allocateQueues},
	{name: "updateStaticTopic", about: "create a static topic, whose number of queues stays when brokers are added; or give it more queues",
		flags: slices.Concat(staticFlags, flags{{"qn", "totalQueueNum", "how many queues it is to have, on all brokers together", required | count}}), run: updateStaticTopic},
	{name: "remappingStaticTopic", about: "move queues of a static topic, so that these brokers have all, and about as many each",
		flags: staticFlags, run: remappingStaticTopic},
}

const routeRow = "%-45v %-32v %-50v %-10v %-11v %-5v\n"

func topicRoute(c *call) error {
	route, err := c.namesrv().Route(c.ctx, c.given["t"])
	if err != nil {
		return err
	}
	if !c.has("l") {
		c.printf("%s\n", pretty(protocol.MarshalUnquoted(&route)))
		return nil
	}
	queues := map[string]protocol.QueueData{}
	for _, q := range route.QueueDatas {
		queues[q.BrokerName] = q
	}
	slices.SortFunc(route.BrokerDatas, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	var reads, writes int32
	c.printf(routeRow, "#ClusterName", "#BrokerName", "#BrokerAddrs", "#ReadQueue", "#WriteQueue", "#Perm")
	for _, b := range route.BrokerDatas {
		q := queues[b.BrokerName]
		reads, writes = reads+q.ReadQueueNums, writes+q.WriteQueueNums
		c.printf(routeRow, b.Cluster, b.BrokerName, addrsText(b.BrokerAddrs), q.ReadQueueNums, q.WriteQueueNums, q.Perm)
	}
	c.printf("%s\n", strings.Repeat("-", 158))
	c.printf(routeRow, "Total:", len(queues), "", reads, writes, "")
	return nil
}

// addrsText is Java's text of a map of addresses.
func addrsText(addrs map[int64]string) string {
	var all []string
	for _, id := range slices.Sorted(maps.Keys(addrs)) {
		all = append(all, fmt.Sprintf("%d=%s", id, addrs[id]))
	}
	return "{" + strings.Join(all, ", ") + "}"
}

// addrOf returns where a broker can be asked: its master, or the first of its
// slaves; "" if it has none.
func addrOf(b protocol.BrokerData) string {
	if len(b.BrokerAddrs) == 0 {
		return ""
	}
	return b.BrokerAddrs[slices.Min(slices.Collect(maps.Keys(b.BrokerAddrs)))]
}

func topicStatus(c *call) error {
	topic := c.given["t"]
	addrs, err := c.homes(c.or("c", topic))
	if err != nil {
		return err
	}
	queues, perSecond, err := c.extents(addrs, topic)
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
	for _, q := range inOrder(queues) {
		offsets, updated := queues[q], ""
		if offsets.LastUpdateTimestamp > 0 {
			updated = time.UnixMilli(offsets.LastUpdateTimestamp).Format(withMillis)
		}
		c.printf("%-32.32s  %-4d  %-20d  %-20d    %s\n", q.BrokerName, q.QueueID, offsets.MinOffset, offsets.MaxOffset, updated)
	}
	c.printf("\nTopic Put TPS: %s\n", protocol.Marshal(perSecond))
	return err
}

// extents returns where the queues of a topic begin and end, and how many messages it gets a
// second, as far as these brokers answer.
func (c *call) extents(addrs []string, topic string) (queues map[protocol.MessageQueue]protocol.TopicOffset, perSecond float64, err error) {
	queues = map[protocol.MessageQueue]protocol.TopicOffset{}
	err = each(addrs, func(addr string) error {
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

func topicClusterList(c *call) error {
	route, err := c.namesrv().Route(c.ctx, c.given["t"])
	for _, cluster := range clustersWith(&route) {
		c.printf("%s\n", cluster)
	}
	return err
}

// topics returns the topics that the name servers know, sorted.
func (c *call) topics() ([]string, error) {
	topics, err := c.namesrv().Topics(c.ctx)
	slices.Sort(topics)
	return topics, err
}

// consumersOf returns the groups that consume a topic, as one of its brokers knows them, sorted.
func (c *call) consumersOf(topic string) ([]string, error) {
	groups, err := firstAnswer(c, topic, func(addr string) ([]string, error) { return c.node(addr).GroupsOfTopic(c.ctx, topic) })
	slices.Sort(groups)
	return groups, err
}

func topicList(c *call) error {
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
	return each(topics, func(topic string) error {
		if strings.HasPrefix(topic, protocol.PrefixRetry) || strings.HasPrefix(topic, protocol.PrefixDLQ) {
			return nil
		}
		cluster, groups, err := c.usersOf(topic)
		for _, group := range groups {
			c.printf("%-20.20s  %-64.64s  %-64.64s\n", cluster, topic, group)
		}
		return err
	})
}

// usersOf returns the cluster of a topic, the first of several, and the groups that consume
// it, one without a name if there are none.
func (c *call) usersOf(topic string) (cluster string, groups []string, err error) {
	route, err := c.namesrv().Route(c.ctx, topic)
	if clusters := clustersWith(&route); len(clusters) > 0 {
		cluster = clusters[0]
		groups, err = c.consumersOf(topic)
	}
	if len(groups) == 0 {
		groups = []string{""}
	}
	return cluster, groups, unlessNothing(err) // the topic may have gone with its brokers
}

func allocateQueues(c *call) error {
	queues, err := c.queues(wanted{topic: c.given["t"], perm: protocol.PermRead})
	if err != nil {
		return err
	}
	shares := map[string][]protocol.MessageQueue{}
	members := strings.Split(c.given["i"], ",")
	size, more := len(queues)/len(members), len(queues)%len(members)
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
