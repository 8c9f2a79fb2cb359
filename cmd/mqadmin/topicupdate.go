package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// topicHeader returns the header that creates a topic like t. changes are those of attributes: +key=value,-key.
func topicHeader(t *protocol.TopicConfig, changes string) *protocol.CreateTopicRequestHeader {
	return &protocol.CreateTopicRequestHeader{
		Topic: t.TopicName, DefaultTopic: protocol.TopicAutoCreate, ReadQueueNums: t.ReadQueueNums, WriteQueueNums: t.WriteQueueNums,
		Perm: t.Perm, TopicFilterType: protocol.SingleTag, TopicSysFlag: t.TopicSysFlag, Order: t.Order, Attributes: protocol.Some(changes),
	}
}

// Bits of a topic's SysFlag.
const (
	inUnit      = 1
	unitsListen = 2
)

// formatTopic is Java's TopicConfig.toString.
func formatTopic(t *protocol.CreateTopicRequestHeader) string {
	perm := []byte("---")
	for i, bit := range []int32{protocol.PermRead, protocol.PermWrite, protocol.PermInherit} {
		if t.Perm&bit != 0 {
			perm[i] = "RWX"[i]
		}
	}
	changes, _ := attributes(t.Attributes.Value) // looked at before
	return fmt.Sprintf("TopicConfig [topicName=%s, readQueueNums=%d, writeQueueNums=%d, perm=%s, topicFilterType=SINGLE_TAG, topicSysFlag=%d, order=%t, attributes=%s]",
		t.Topic, t.ReadQueueNums, t.WriteQueueNums, perm, t.TopicSysFlag, t.Order, tableText(changes))
}

// attributes reads changes of attributes: +key=value,-key.
func attributes(changes string) (map[string]string, error) {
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

// perm returns what clients may do according to -p.
func (c *call) perm() (int32, error) {
	perm := c.number("p", 6)
	if perm < 0 || perm >= int64(protocol.PermPriority) { // brokers would take it
		return 0, usagef("permission %d is none: want 2 (write), 4 (read) or 6 (both)", perm)
	}
	return int32(perm), nil
}

func updateTopic(c *call) error {
	perm, err := c.perm()
	if err != nil {
		return err
	}
	t := topicHeader(&protocol.TopicConfig{
		TopicName: c.given["t"], ReadQueueNums: c.int32("r", 8), WriteQueueNums: c.int32("w", 8), Perm: perm, Order: c.yes("o", false),
	}, c.given["a"])
	if c.yes("u", false) {
		t.TopicSysFlag |= inUnit
	}
	if c.yes("s", false) {
		t.TopicSysFlag |= unitsListen
	}
	if _, err := attributes(t.Attributes.Value); err != nil {
		return err
	}
	err = c.forChosen(false, func(addr string) error {
		err := c.node(addr).CreateTopic(c.ctx, t)
		if err == nil && t.Order && c.has("b") {
			err = c.orderOnBroker(addr, t)
		}
		return c.confirm(err, "create topic to %s success.\n", addr)
	})
	if err == nil && t.Order && c.has("c") {
		err = c.orderOnCluster(t)
	}
	return c.confirm(err, "%s\n", formatTopic(t))
}

// fromFile reads a JSON list that is not empty.
func fromFile[T any](path string) (list []T, err error) {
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

func updateTopicList(c *call) error {
	list, err := fromFile[protocol.TopicConfig](c.given["f"])
	if err != nil {
		return err
	}
	return c.tell(false, "submit batch of topic config to %s success, please check the result later.\n",
		protocol.NewRequest(protocol.CodeUpdateAndCreateTopicList, nil).WithJSON(&protocol.TopicConfigList{TopicConfigList: list}))
}

func deleteTopic(c *call) error {
	topic := c.given["t"]
	if c.lacksTopic(topic) {
		return fmt.Errorf("cluster %s has no topic %s; `mqadmin topicList` shows the topics", c.given["c"], topic)
	}
	err := c.removeTopic(topic)
	return c.confirm(err, "delete topic [%s] from cluster [%s] success.\ndelete topic [%s] from NameServer success.\n", topic, c.given["c"], topic)
}

// lacksTopic reports whether it is certain that neither the name servers nor the masters have a topic in the
// cluster -c. Nodes report success for deleting a topic that they do not have.
func (c *call) lacksTopic(topic string) bool {
	masters, err := c.chosen(false)
	mayHave := func(addr string) bool {
		_, err := c.node(addr).TopicConfig(c.ctx, topic)
		return !protocol.IsResponseError(err, protocol.RespTopicNotExist)
	}
	mayRoute := func(addr string) bool {
		route, err := c.node(addr).Route(c.ctx, topic)
		return err != nil && !protocol.IsResponseError(err, protocol.RespTopicNotExist) || slices.Contains(clustersWith(&route), c.given["c"])
	}
	return err == nil && !slices.ContainsFunc(masters, mayHave) && !slices.ContainsFunc(c.names, mayRoute)
}

// removeTopic deletes a topic on the masters of the cluster -c, then at the name servers.
func (c *call) removeTopic(topic string) error {
	if err := c.forChosen(false, func(addr string) error { return c.node(addr).DeleteTopic(c.ctx, topic) }); err != nil {
		return err
	}
	return c.eachName(func(addr string) error { return c.node(addr).DeleteRoute(c.ctx, topic, c.given["c"]) })
}

// updateTopicPerm changes the masters that have the topic, and nothing else about it.
// Java's tool gives all of them the queues of the first, and forgets that it is in order.
func updateTopicPerm(c *call) error {
	topic := c.given["t"]
	perm, err := c.perm()
	if err != nil {
		return err
	}
	masters, err := c.chosen(false)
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
	return each(masters, func(addr string) error {
		old, err := c.node(addr).TopicConfig(c.ctx, topic)
		if err != nil {
			return err
		}
		if c.has("b") && perm == old.Perm {
			c.printf("new perm equals to the old one!\n")
			return nil
		}
		t := topicHeader(&old, "")
		t.Topic, t.Perm = topic, perm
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
