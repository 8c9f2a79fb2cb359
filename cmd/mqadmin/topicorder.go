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
		queues, err := c.orderOf(topic)
		if err == nil {
			c.printf("get orderConf success. topic=[%s], orderConf=[%s] \n", topic, queues)
		}
		return err
	case "put":
		queues, ok := c.given["v"]
		if !ok {
			return usagef("-v is missing: queues of each broker, such as broker-a:8;broker-b:8")
		}
		err := c.putKV(orderTopics, topic, queues)
		if err == nil {
			c.printf("update orderConf success. topic=[%s], orderConf=[%s]\n", topic, queues)
		}
		return err
	case "delete":
		err := c.removeKV(orderTopics, topic)
		if err == nil {
			c.printf("delete orderConf success. topic=[%s]\n", topic)
		}
		return err
	}
	return usagef("-m %s: want put, get or delete", c.given["m"])
}

func (c *call) orderOf(topic string) (string, error) {
	resp, err := c.askNames(protocol.CodeGetKVConfig, fields("namespace", orderTopics, "key", topic), nil)
	if err != nil {
		return "", err
	}
	queues, _ := resp.Fields.Get("value")
	return queues, nil
}

// orderOnBroker notes the queues that a topic has on one broker, beside those on others.
func (c *call) orderOnBroker(addr string, t *topicRequest) error {
	info, err := c.clusterInfo()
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
	before, err := c.orderOf(t.Topic)
	if err != nil && !protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		return err
	}
	queues := fmt.Sprintf("%s:%d", name, t.WriteQueueNums)
	all := slices.DeleteFunc(strings.Split(before, ";"), func(one string) bool { return one == "" || strings.HasPrefix(one, name+":") })
	all = append(all, queues)
	slices.Sort(all)
	if err := c.putKV(orderTopics, t.Topic, strings.Join(all, ";")); err != nil {
		return err
	}
	c.printf("set broker orderConf. isOrder=true, orderConf=[%s]\n", queues)
	return nil
}

// orderOnCluster notes that a topic has the same queues on all brokers of a cluster.
func (c *call) orderOnCluster(t *topicRequest) error {
	info, err := c.clusterInfo()
	if err != nil {
		return err
	}
	var all []string
	for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[c.given["c"]])) {
		all = append(all, fmt.Sprintf("%s:%d", name, t.WriteQueueNums))
	}
	queues := strings.Join(all, ";")
	if err := c.putKV(orderTopics, t.Topic, queues); err != nil {
		return err
	}
	c.printf("set cluster orderConf. isOrder=true, orderConf=[%s]\n", queues)
	return nil
}
