package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

// queue is a message queue with the address of its broker.
type queue struct {
	protocol.MessageQueue
	addr string
}

func (q queue) String() string {
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", q.Topic, q.BrokerName, q.QueueID)
}

// queueFilter selects queues of a topic.
type queueFilter struct {
	topic      string
	routeTopic string // use the route of this topic instead, if set
	broker, id string // "": any
	perm       int32  // PermWrite, or PermRead, which falls back to a slave if there is no master
}

// queues returns the queues that match w, sorted by broker and id. It fails if there are none.
func (c *invocation) queues(w queueFilter) ([]queue, error) {
	route, err := c.namesrv().Route(c.ctx, cmp.Or(w.routeTopic, w.topic))
	if err != nil {
		return nil, err
	}

	addrs := map[string]string{}
	for _, b := range route.BrokerDatas {
		addrs[b.BrokerName] = b.BrokerAddrs[0]
		if w.perm == protocol.PermRead {
			addrs[b.BrokerName] = preferredAddr(b)
		}
	}

	var all []queue
	for _, q := range route.QueueDatas {
		addr := addrs[q.BrokerName]
		isOtherBroker := w.broker != "" && w.broker != q.BrokerName
		if addr == "" || q.Perm&w.perm == 0 || isOtherBroker {
			continue
		}

		count := q.ReadQueueNums
		if w.perm == protocol.PermWrite {
			count = q.WriteQueueNums
		}

		for id := range count {
			if w.id == "" || w.id == strconv.Itoa(int(id)) {
				all = append(all, queue{protocol.MessageQueue{Topic: w.topic, BrokerName: q.BrokerName, QueueID: id}, addr})
			}
		}
	}

	if len(all) == 0 {
		access := map[int32]string{protocol.PermRead: "readable", protocol.PermWrite: "writable"}
		return nil, fmt.Errorf("topic %s has no matching %s queue", w.topic, access[w.perm])
	}

	slices.SortFunc(all, func(a, b queue) int { return a.Compare(b.MessageQueue) })
	return all, nil
}

// autoCreateQueueNums is the number of queues of a topic that a send creates.
const autoCreateQueueNums = 4

// writableQueues returns the writable queues that match w. For a topic that does not exist, these are the
// queues that brokers would create on the first send.
func (c *invocation) writableQueues(w queueFilter) ([]queue, error) {
	w.perm = protocol.PermWrite
	all, err := c.queues(w)
	if !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return all, err
	}

	w.routeTopic = protocol.TopicAutoCreate
	all, _ = c.queues(w) // empty if no broker has autoCreateTopicEnable
	all = slices.DeleteFunc(all, func(q queue) bool { return q.QueueID >= autoCreateQueueNums })
	if len(all) == 0 {
		return nil, err
	}

	return all, nil
}

// targetOrAllBrokers returns the brokers of -b or -c, or all brokers without these flags.
func (c *invocation) targetOrAllBrokers() ([]string, error) {
	if c.has("b") || c.has("c") {
		return c.targetBrokers(true)
	}

	info, err := c.namesrv().ClusterInfo(c.ctx)
	var addrs []string
	for _, r := range replicasOf(&info, slices.Collect(maps.Keys(info.BrokerAddrTable))...) {
		addrs = append(addrs, r.addr)
	}

	if err == nil && len(addrs) == 0 {
		err = errors.New("the name servers know no broker")
	}
	return addrs, err
}

// replicasNamed returns the replicas of a broker name.
func (c *invocation) replicasNamed(name string) ([]replica, error) {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	all := replicasOf(&info, name)
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("the name servers know no broker %s; `mqadmin clusterList` shows them", name)
	}
	return all, err
}

// brokerOf returns the broker of -b, or the first master that has a topic.
func (c *invocation) brokerOf(topic string) (string, error) {
	if c.has("b") {
		return c.options["b"], nil
	}

	route, err := c.namesrv().Route(c.ctx, topic)
	if err != nil {
		return "", err
	}

	for _, b := range route.BrokerDatas {
		if addr, ok := b.BrokerAddrs[0]; ok {
			return addr, nil
		}
	}

	return "", fmt.Errorf("topic %s has no master", topic)
}

// replica is one broker of a cluster.
type replica struct {
	name string
	id   int64 // 0: the master
	addr string
}

// replicasOf returns the replicas of the given broker names, sorted by name and id, so that a master precedes
// its slaves.
func replicasOf(info *protocol.ClusterInfo, names ...string) []replica {
	var all []replica
	for _, name := range names {
		for id, addr := range info.BrokerAddrTable[name].BrokerAddrs {
			all = append(all, replica{name, id, addr})
		}
	}
	slices.SortFunc(all, func(a, b replica) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id)) })
	return all
}

// replicas returns the brokers of a cluster as replicasOf does.
func (c *invocation) replicas(cluster string) ([]replica, error) {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return nil, err
	}

	names, ok := info.ClusterAddrTable[cluster]
	if !ok {
		return nil, fmt.Errorf("the name servers know no cluster %s; `mqadmin clusterList` shows them", cluster)
	}
	return replicasOf(&info, names...), nil
}

// forTargets calls f for each of targetBrokers, even if some calls fail.
func (c *invocation) forTargets(slaves bool, f func(addr string) error) error {
	addrs, err := c.targetBrokers(slaves)
	return errors.Join(err, forEach(addrs, f))
}

// masters returns the masters of the cluster of -c.
func (c *invocation) masters() ([]replica, error) {
	all, err := c.replicas(c.options["c"])
	return slices.DeleteFunc(all, func(r replica) bool { return r.id != 0 }), err
}

// targetBrokers returns the addresses for -b and -c: that broker, or all brokers of that
// cluster. If slaves is false, it returns only the masters.
func (c *invocation) targetBrokers(slaves bool) ([]string, error) {
	if c.has("b") {
		return []string{c.options["b"]}, nil
	}

	all, err := c.replicas(c.options["c"])
	var addrs []string
	for _, r := range all {
		if slaves || r.id == 0 {
			addrs = append(addrs, r.addr)
		}
	}

	if err == nil && len(addrs) == 0 {
		err = fmt.Errorf("cluster %s has no master", c.options["c"])
	}
	return addrs, err
}

// brokersOfTopic returns one address for each broker name in the route of a topic.
func (c *invocation) brokersOfTopic(topic string) ([]string, error) {
	route, err := c.namesrv().Route(c.ctx, topic)
	addrs := preferredAddrs(route.BrokerDatas)
	switch group, isRetry := strings.CutPrefix(topic, protocol.PrefixRetry); {
	case isRetry && protocol.IsResponseError(err, protocol.RespTopicNotExist):
		return nil, fmt.Errorf("the clients of group %s cannot be located, because it has no retry topic (groups that "+
			"consume through gRPC have none; `consumerConnection -b` queries a proxy or broker directly): %w", group, err)
	case err != nil:
		return nil, fmt.Errorf("route of topic %s: %w", topic, err)
	case len(addrs) == 0:
		return nil, fmt.Errorf("no broker has topic %s", topic)
	}

	return addrs, nil
}

// queryFirstBroker tries the brokers of a topic in turn until one succeeds. Clients need not be connected to
// all of them.
func queryFirstBroker[T any](c *invocation, topic string, query func(addr string) (T, error)) (result T, err error) {
	addrs, err := c.brokersOfTopic(topic)
	if err != nil {
		return result, err
	}

	for _, addr := range addrs {
		if result, err = query(addr); err == nil {
			break
		}
	}

	return result, err
}

// routeTopic returns the topic whose route locates topic. A light queue has no route, so -c names one.
func (c *invocation) routeTopic(topic string) string {
	if strings.HasPrefix(topic, protocol.PrefixLMQ) || topic == protocol.TopicTimer {
		return c.valueOr("c", topic)
	}
	return topic
}

// addrPerBrokerName returns one address for each broker name that the name servers know.
func (c *invocation) addrPerBrokerName() ([]string, error) {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	return preferredAddrs(slices.Collect(maps.Values(info.BrokerAddrTable))), err
}

// sortedBrokers returns brokers sorted by name.
func sortedBrokers(all []protocol.BrokerData) []protocol.BrokerData {
	return slices.SortedFunc(slices.Values(all), func(a, b protocol.BrokerData) int {
		return cmp.Compare(a.BrokerName, b.BrokerName)
	})
}

// preferredAddrs returns the preferredAddr of each broker name that has one, in the order of the names.
func preferredAddrs(all []protocol.BrokerData) (addrs []string) {
	for _, b := range sortedBrokers(all) {
		if addr := preferredAddr(b); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func masterOf(info *protocol.ClusterInfo, name string) (string, error) {
	if addr := info.BrokerAddrTable[name].BrokerAddrs[0]; addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("the name servers know no master of %s", name)
}

// preferredAddr returns the address of the master, or else of the first slave; "" if there is none.
func preferredAddr(b protocol.BrokerData) string {
	if len(b.BrokerAddrs) == 0 {
		return ""
	}
	return b.BrokerAddrs[slices.Min(slices.Collect(maps.Keys(b.BrokerAddrs)))]
}
