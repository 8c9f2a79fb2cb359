package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"rmqbench/refbroker/protocol"
)

// queue is one of a topic, with the address of its broker.
type queue struct {
	protocol.MessageQueue
	addr string
}

func (q queue) String() string {
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", q.Topic, q.BrokerName, q.QueueID)
}

// wanted says which queues of a topic are looked for.
type wanted struct {
	topic      string
	way        string // topic whose route counts, if it is not this one
	broker, id string // "": all of them
	perm       int32  // protocol.PermRead, also from a slave while there is no master, or PermWrite
}

// queues returns the queues that are wanted, at least one, by broker and number.
func (c *call) queues(w wanted) ([]queue, error) {
	route, err := c.namesrv().Route(c.ctx, cmp.Or(w.way, w.topic))
	if err != nil {
		return nil, err
	}
	addrs := map[string]string{}
	for _, b := range route.BrokerDatas {
		addrs[b.BrokerName] = b.BrokerAddrs[0]
		if w.perm == protocol.PermRead {
			addrs[b.BrokerName] = addrOf(b)
		}
	}
	var all []queue
	for _, q := range route.QueueDatas {
		addr := addrs[q.BrokerName]
		if addr == "" || q.Perm&w.perm == 0 || w.broker != "" && w.broker != q.BrokerName {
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
		does := map[int32]string{protocol.PermRead: "gives", protocol.PermWrite: "takes"}
		return nil, fmt.Errorf("topic %s has no such queue that %s messages", w.topic, does[w.perm])
	}
	slices.SortFunc(all, func(a, b queue) int { return a.Compare(b.MessageQueue) })
	return all, nil
}

// newQueues is how many queues a broker makes of a topic that a message asks for.
const newQueues = 4

// outlets returns the queues that take messages, of those that are wanted. Of a topic
// that does not exist they are those that brokers make when it gets its first message.
func (c *call) outlets(w wanted) ([]queue, error) {
	w.perm = protocol.PermWrite
	all, err := c.queues(w)
	if !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return all, err
	}
	w.way = protocol.TopicAutoCreate
	all, _ = c.queues(w) // nothing if brokers make no topics
	all = slices.DeleteFunc(all, func(q queue) bool { return q.QueueID >= newQueues })
	if len(all) == 0 {
		return nil, err
	}
	return all, nil
}
