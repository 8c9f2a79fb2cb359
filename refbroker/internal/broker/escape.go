package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// outlet stores the messages that the broker delivers itself: those of the schedule, of the timer
// and of the check of transactions. A master stores them in its own store. A slave that acts as
// master must not. It sends them to a master of another name that has the topic (Java's escape
// bridge): to one in the same container, or with enableRemoteEscape to any.
type outlet struct {
	*store.Store
	b *Broker
}

// Lookup also finds a message that is in its queue already, but is not confirmed any more, because a
// replica has joined that lacks it. Schedule and timer would give it up.
func (o outlet) Lookup(phys int64, f func(record []byte) error) error {
	return o.LookupUnconfirmed(phys, f)
}

// Append stores a message here or elsewhere.
func (o outlet) Append(m *protocol.Message) store.PutResult {
	res := o.BeginAppend(m)
	o.FinishAppend(&res)
	return res
}

// FinishAppend ends an append that Stage began.
func (o outlet) FinishAppend(res *store.PutResult) {
	o.Store.FinishAppend(res)
	_, ok := storedCode(res.Status)
	res.Pending = res.Pending || ok && res.End > 0 && o.b.replicas != nil
}

// BeginAppend is the first half of Append. A message for another broker is already stored there
// when Stage returns.
func (o outlet) BeginAppend(m *protocol.Message) store.PutResult {
	if o.b.promoting.Load() || !o.b.isSlave() { // in this order: promoting is cleared after the role is set
		if _, enough := o.b.need(); !enough {
			return store.PutResult{Status: store.InSyncReplicasNotEnough}
		}
		m.QueueID = o.b.topics.readable(m.Topic, m.QueueID)
		if o.b.sentOn(m) {
			return store.PutResult{Status: store.PutOK, Count: 1, Size: int32(len(m.Body))}
		}
		return o.Store.BeginAppend(m)
	}
	if !o.b.escapes() {
		return store.PutResult{Status: store.ServiceNotAvailable}
	}
	if err := o.b.escape(m); err != nil {
		o.b.log.Warn("message cannot be stored by another broker yet", "topic", m.Topic, "err", err)
		return store.PutResult{Status: store.ServiceNotAvailable}
	}
	return store.PutResult{Status: store.PutOK, Count: 1, Size: int32(len(m.Body))}
}

// AwaitFlush calls w when a message is on disk and, if masters are elected, also on the required
// replicas. Otherwise the next master might deliver the message again, or lack it and take
// it for delivered. Without elections neither can happen: a slave copies no offsets that
// are ahead of its log, and a master's log is never cut off.
func (o outlet) AwaitFlush(end int64, w store.Waiter) {
	if o.b.replicas != nil {
		w = &onDisk{o.b, end, w}
	}
	o.Store.AwaitFlush(end, w)
}

// onDisk waits for the replicas after the message is on disk.
type onDisk struct {
	b   *Broker
	end int64
	w   store.Waiter
}

func (d *onDisk) Stored(store.Status) {
	acks, _ := d.b.need()
	d.b.ha.AwaitAcks(d.end, d.b.enough(acks), d.w)
}

// escapes reports whether this broker may store messages on others while it acts as master.
func (b *Broker) escapes() bool {
	cfg := b.config()
	return cfg.EnableSlaveActingMaster && (cfg.EnableRemoteEscape || len(cfg.beside()) > 0)
}

// escape sends a message to another broker that accepts it.
func (b *Broker) escape(m *protocol.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	addr, queue, err := b.elsewhere(ctx, m)
	if err != nil {
		return err
	}
	return b.sendTo(ctx, addr, queue, m)
}

// sendTo sends a stored message to a queue of another broker.
func (b *Broker) sendTo(ctx context.Context, addr string, queue int32, m *protocol.Message) error {
	h := b.escapeHeader(m)
	h.QueueID = queue
	resp, err := b.client.Invoke(ctx, addr, &protocol.Command{
		Code: protocol.CodeSendMessageV2, Header: h, Body: m.Body,
	})
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return fmt.Errorf("send to %s: %w", addr, err)
	}
	return nil
}

// escapeHeader makes the header that sends a stored message. Its delay is over.
func (b *Broker) escapeHeader(m *protocol.Message) *protocol.SendMessageRequestHeader {
	group, ok := protocol.Property(m.Properties, protocol.PropProducerGroup)
	if !ok || group == "" {
		group = fmt.Sprintf("InnerProducerGroup_%s_%d", b.Name(), b.term.Load().id)
	}
	props := m.Properties
	for _, name := range []string{protocol.PropDelay, protocol.PropWait} {
		props = protocol.RemoveProperty(props, name)
	}
	props = string(protocol.AppendProperty([]byte(props), protocol.PropWait, "false"))
	return &protocol.SendMessageRequestHeader{
		ProducerGroup: group, Topic: m.Topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 4,
		SysFlag: m.SysFlag, BornTimestamp: m.BornTimestamp, Flag: m.Flag, Properties: props, ReconsumeTimes: m.ReconsumeTimes,
	}
}

// elsewhere returns a queue on another master for a message. If none has the topic, it is created on one
// that does so for producers: the queue is -1 then, which stands for any. Messages that were popped are
// an exception, because consumers look for them only on brokers that have their first topic.
func (b *Broker) elsewhere(ctx context.Context, m *protocol.Message) (addr string, queue int32, err error) {
	if addr, queue, err = b.queueOf(ctx, m.Topic); addr != "" || err != nil {
		return addr, queue, err
	}
	if _, popped := protocol.Property(m.Properties, protocol.PropFirstPopTime); !popped {
		if addr, _, err = b.queueOf(ctx, protocol.TopicAutoCreate); addr != "" || err != nil {
			return addr, -1, err
		}
	}
	return "", 0, fmt.Errorf("no other broker has topic %s and accepts messages", m.Topic)
}

// queueOf returns a writable queue of a topic on another master; addr is "" if there is none.
func (b *Broker) queueOf(ctx context.Context, topic string) (addr string, queue int32, err error) {
	route, err := b.routes.fetch(ctx, topic)
	if err != nil || route == nil {
		return "", 0, err
	}
	all, near := b.mastersIn(route)
	if addr, queue = b.queueAt(near, topic, route); addr == "" && b.config().EnableRemoteEscape {
		addr, queue = b.queueAt(all, topic, route)
	}
	return addr, queue, nil
}

// mastersIn returns the masters of other names in a route, the address of each by its name. near are
// those in the same container.
func (b *Broker) mastersIn(route *protocol.TopicRouteData) (all, near map[string]string) {
	all, near = map[string]string{}, map[string]string{}
	beside := b.config().beside()
	for _, d := range route.BrokerDatas {
		addr := d.BrokerAddrs[masterID]
		if addr == "" || d.BrokerName == b.Name() {
			continue
		}
		all[d.BrokerName] = addr
		if slices.Contains(beside, addr) {
			near[d.BrokerName] = addr
		}
	}
	return all, near
}

// queueAt returns a writable queue of a topic on one of these masters; addr is "" if there is none.
func (b *Broker) queueAt(masters map[string]string, topic string, route *protocol.TopicRouteData) (addr string, queue int32) {
	for id, name := range statictopic.Leaders(route) { // of a static topic: its brokers accept messages only for logical queues
		if masters[name] != "" {
			return masters[name], id
		}
	}
	var open []protocol.QueueData
	for _, q := range route.QueueDatas {
		if q.Perm&protocol.PermWrite != 0 && q.WriteQueueNums > 0 && masters[q.BrokerName] != "" {
			open = append(open, q)
		}
	}
	if len(open) == 0 {
		return "", 0
	}
	if topic == b.popping.pops.revive { // acknowledgements must go to the same queue as their checkpoints
		slices.SortFunc(open, func(a, b protocol.QueueData) int { return strings.Compare(a.BrokerName, b.BrokerName) })
		n := int32(len(b.Name()))
		q := open[n%int32(len(open))]
		return masters[q.BrokerName], n % q.WriteQueueNums
	}
	q := open[rand.IntN(len(open))]
	return masters[q.BrokerName], rand.Int32N(q.WriteQueueNums)
}

// escapeHalf moves a half message to another broker, which then asks its producer.
func (b *Broker) escapeHalf(half *protocol.Message) error {
	m := *half
	if !restoreTopic(&m) {
		return fmt.Errorf("half message at %d has no topic", half.PhysicalOffset)
	}
	m.SysFlag |= protocol.SysFlagPrepared
	for _, name := range []string{protocol.PropRealTopic, protocol.PropRealQueueID, protocol.PropTransactionID} {
		m.Properties = protocol.RemoveProperty(m.Properties, name)
	}
	m.Properties = protocol.SetProperty(m.Properties, protocol.PropTransactionPrepared, "true")
	return b.escape(&m)
}
