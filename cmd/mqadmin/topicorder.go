package main

import (
	"fmt"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// orderTopics is the namespace of the name servers in which topics in order have their
// queues: broker-a:8;broker-b:8.
const orderTopics = "ORDER_TOPIC_CONFIG"

func updateOrderConf(c *call) error {
	topic := c.given["t"]
	switch c.given["m"] {
	case "get":
		queues, err := c.namesrv().KV(c.ctx, orderTopics, topic)
		return c.confirm(err, "get orderConf success. topic=[%s], orderConf=[%s] \n", topic, queues)
	case "put":
		queues, ok := c.given["v"]
		if !ok {
			return usagef("-v is missing: queues of each broker, such as broker-a:8;broker-b:8")
		}
		err := c.putKV(orderTopics, topic, queues)
		return c.confirm(err, "update orderConf success. topic=[%s], orderConf=[%s]\n", topic, queues)
	case "delete":
		err := c.removeKV(orderTopics, topic)
		return c.confirm(err, "delete orderConf success. topic=[%s]\n", topic)
	}
	return usagef("-m %s: want put, get or delete", c.given["m"])
}

// orderOnBroker notes the queues that a topic has on one broker, beside those on others.
func (c *call) orderOnBroker(addr string, t *protocol.CreateTopicRequestHeader) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}
	name := ""
	for _, b := range info.BrokerAddrTable {
		for _, at := range b.BrokerAddrs {
			if at == addr {
				name = b.BrokerName
			}
		}
	}
	if name == "" {
		return fmt.Errorf("the name servers know no broker %s; `mqadmin clusterList` shows them", addr)
	}
	before, err := c.namesrv().KV(c.ctx, orderTopics, t.Topic)
	if err != nil && !protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return err
	}
	queues := fmt.Sprintf("%s:%d", name, t.WriteQueueNums)
	all := slices.DeleteFunc(strings.Split(before, ";"), func(one string) bool { return one == "" || strings.HasPrefix(one, name+":") })
	all = append(all, queues)
	slices.Sort(all)
	return c.confirm(c.putKV(orderTopics, t.Topic, strings.Join(all, ";")), "set broker orderConf. isOrder=true, orderConf=[%s]\n", queues)
}

// orderOnCluster notes that a topic has the same queues on all brokers of a cluster.
func (c *call) orderOnCluster(t *protocol.CreateTopicRequestHeader) error {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return err
	}
	var all []string
	for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[c.given["c"]])) {
		all = append(all, fmt.Sprintf("%s:%d", name, t.WriteQueueNums))
	}
	queues := strings.Join(all, ";")
	return c.confirm(c.putKV(orderTopics, t.Topic, queues), "set cluster orderConf. isOrder=true, orderConf=[%s]\n", queues)
}
