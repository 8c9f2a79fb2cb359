package wire

import (
	"context"
	"errors"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

const probeGroup = "rmqbench_scout"

// Master returns the address of a broker name's master according to the route of topic, or "" if it has none.
func (a *Admin) Master(ctx context.Context, topic, broker string) (string, error) {
	masters, err := a.Masters(ctx, topic)
	return masters[broker], err
}

// Masters implements driver.RouteReader.
func (a *Admin) Masters(ctx context.Context, topic string) (map[string]string, error) {
	masters := map[string]string{}
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if protocol.IsResponseError(err, protocol.RespTopicNotExist) { // no broker has it any more
		return masters, nil
	}
	if err != nil {
		return nil, err
	}

	for _, q := range r.writable {
		masters[q.BrokerName] = q.Addr
	}

	return masters, nil
}

// Leader returns the address of the leading controller, as one controller sees it.
func (a *Admin) Leader(ctx context.Context, controller string) (string, error) {
	m, err := nodeAt(a.client, controller).ControllerMetadata(ctx)
	if err != nil {
		return "", i18n.Errorf("leader of the controllers: %w", err)
	}
	return m.LeaderAddress, nil
}

// Replicas returns the replicas of a broker name. If controller is not the leader, the error is
// driver.ErrNotLeader.
func (a *Admin) Replicas(ctx context.Context, controller, broker string) (driver.Replicas, error) {
	sets, err := nodeAt(a.client, controller).SyncStateSets(ctx, broker)
	if protocol.IsResponseError(err, protocol.RespControllerNotLeader) {
		return driver.Replicas{}, driver.ErrNotLeader
	}
	if err != nil {
		return driver.Replicas{}, i18n.Errorf("replicas of %s: %w", broker, err)
	}

	r := sets[broker]
	out := driver.Replicas{Master: r.MasterAddress}
	for _, one := range r.InSyncReplicas {
		out.All = append(out.All, driver.Replica{Address: one.BrokerAddress, Alive: one.Alive, InSync: true})
	}

	for _, one := range r.NotInSyncReplicas {
		out.All = append(out.All, driver.Replica{Address: one.BrokerAddress, Alive: one.Alive})
	}

	return out, nil
}

// Deliver sends one message over a connection of its own.
func (a *Admin) Deliver(ctx context.Context, addr, topic, broker string) error {
	conn, err := a.client.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer conn.Close()

	queue := protocol.MessageQueue{Topic: topic, BrokerName: broker}
	resp, err := conn.Invoke(ctx, newProbeSend(queue, "", "rmqbench: is anybody there?"))
	if err == nil {
		err = responseError(resp)
	}
	if err != nil {
		return i18n.Errorf("sending to %s: %w", addr, err)
	}

	return nil
}

func newProbeSend(q protocol.MessageQueue, key, body string) *protocol.Command {
	header := &protocol.SendMessageRequestHeader{
		ProducerGroup:         probeGroup,
		Topic:                 q.Topic,
		QueueID:               q.QueueID,
		DefaultTopic:          protocol.TopicAutoCreate,
		DefaultTopicQueueNums: 1,
		BornTimestamp:         time.Now().UnixMilli(),
		BrokerName:            q.BrokerName,
		Properties:            string(appendProperties(nil, key, "")),
	}
	return &protocol.Command{Code: protocol.CodeSendMessageV2, Header: header, Body: []byte(body)}
}

var _ driver.QueueProber = (*Admin)(nil)

// WritableQueues implements driver.QueueProber.
func (a *Admin) WritableQueues(ctx context.Context, topic string) ([]driver.Queue, error) {
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if err != nil {
		return nil, err
	}

	var queues []driver.Queue
	for _, q := range r.writable {
		queues = append(queues, queueOf(q.MessageQueue))
	}
	return queues, nil
}

// SendToQueue implements driver.QueueProber. It looks up the master each time, because that may have changed.
func (a *Admin) SendToQueue(
	ctx context.Context, topic string, q driver.Queue, key, body string,
) (readBack func(context.Context) error, err error) {
	addr, err := a.Master(ctx, topic, q.Broker)
	if err != nil {
		return nil, err
	}
	if addr == "" {
		return nil, errNoMaster
	}

	queue := routedQueue{protocol.MessageQueue{Topic: topic, BrokerName: q.Broker, QueueID: q.ID}, addr}
	resp, err := a.Node(addr).Do(ctx, newProbeSend(queue.MessageQueue, key, body))
	if err != nil {
		return nil, err
	}

	var ack protocol.SendMessageResponseHeader
	if err := ack.Decode(resp.Fields); err != nil {
		return nil, err
	}
	queue.QueueID = ack.QueueID // in a topic with priorities, the broker chooses the queue

	return func(ctx context.Context) error {
		err := a.readProbe(ctx, queue, ack.QueueOffset, key)
		if errors.Is(err, errNotReturned) && a.awaitDispatch(ctx, addr) == nil {
			err = a.readProbe(ctx, queue, ack.QueueOffset, key)
		}
		return err
	}, nil
}

var errNotReturned = i18n.Errorf("the message is not at the offset at which it was acknowledged")

// readProbe returns nil if a queue has the message with a key at an offset.
func (a *Admin) readProbe(ctx context.Context, q routedQueue, offset int64, key string) error {
	_, resp, err := a.pullMessages(ctx, protocol.ToolsGroup, q, offset, 1)
	if err != nil {
		return err
	}

	var isFound bool
	err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
		var received driver.Received
		fillReceived(&received, m, q.BrokerName)
		isFound = isFound || received.Key == key
		return nil
	})
	if err == nil && !isFound {
		return errNotReturned
	}
	return err
}

// Newest returns the maximum offset that consumers can read in the first queue of topic.
func (a *Admin) Newest(ctx context.Context, addr, topic, broker string) (int64, error) {
	return nodeAt(a.client, addr).MaxOffset(ctx, &protocol.TopicQueueRequestHeader{Topic: topic, BrokerName: broker})
}

// StandIn returns the replica to which the route of topic leads consumers, if the broker has no writable master.
func (a *Admin) StandIn(ctx context.Context, topic, broker string) (addr string, isActingMaster bool, err error) {
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if err != nil {
		return "", false, err
	}

	isOfBroker := func(q routedQueue) bool { return q.BrokerName == broker }
	if slices.ContainsFunc(r.writable, isOfBroker) || !slices.ContainsFunc(r.pullable, isOfBroker) {
		return "", false, nil
	}

	replicas := r.replicas[broker]
	return replicas.masterOrSlave(), replicas.master() != "", nil
}

// Pull pulls from the first queue of topic at addr, as an administrative tool does.
func (a *Admin) Pull(ctx context.Context, addr, topic, broker string) error {
	queue := routedQueue{protocol.MessageQueue{Topic: topic, BrokerName: broker}, addr}
	_, _, err := a.pullMessages(ctx, "", queue, 0, 1)
	return err
}

// HasTopic reports whether the broker at addr has a topic.
func (a *Admin) HasTopic(ctx context.Context, addr, topic string) (bool, error) {
	table, err := a.Node(addr).TopicConfigs(ctx)
	if err != nil {
		return false, i18n.Errorf("topics of %s: %w", addr, err)
	}
	_, has := table.TopicConfigTable[topic]
	return has, nil
}
