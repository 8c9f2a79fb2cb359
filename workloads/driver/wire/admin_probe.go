package wire

import (
	"context"
	"fmt"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

var _ driver.Prober = (*Admin)(nil)

const probeGroup = "rmqbench_scout"

// Master asks for the route of topic, as a producer does.
func (a *Admin) Master(ctx context.Context, topic, broker string) (string, error) {
	r, err := a.nameServers.route(ctx, topic)
	if protocol.IsResponseError(err, protocol.RespTopicNotExist) { // no broker has it any more
		return "", nil
	}
	if err != nil {
		return "", err
	}
	for _, q := range r.writable {
		if q.BrokerName == broker {
			return q.Addr, nil
		}
	}
	return "", nil
}

// Leader asks one controller for the address of the leading one.
func (a *Admin) Leader(ctx context.Context, controller string) (string, error) {
	m, err := nodeAt(a.client, controller).ControllerMetadata(ctx)
	if err != nil {
		return "", fmt.Errorf("leader of the controllers: %w", err)
	}
	return m.LeaderAddress, nil
}

// Replicas asks the leading controller about one broker.
func (a *Admin) Replicas(ctx context.Context, controller, broker string) (driver.Replicas, error) {
	sets, err := nodeAt(a.client, controller).SyncStateSets(ctx, broker)
	if protocol.IsResponseError(err, protocol.RespControllerNotLeader) {
		return driver.Replicas{}, driver.ErrNotLeader
	}
	if err != nil {
		return driver.Replicas{}, fmt.Errorf("replicas of %s: %w", broker, err)
	}
	r := sets[broker]
	out := driver.Replicas{Master: r.MasterAddress, Epoch: r.MasterEpoch}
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
	header := protocol.SendMessageRequestHeader{
		ProducerGroup: probeGroup, Topic: topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
		BornTimestamp: time.Now().UnixMilli(), BrokerName: broker, Properties: string(appendProperties(nil, "", "")),
	}
	resp, err := conn.Invoke(ctx, &protocol.Command{Code: protocol.CodeSendMessageV2, Header: &header, Body: []byte("rmqbench: is anybody there?")})
	if err != nil {
		return fmt.Errorf("sending to %s: %w", addr, err)
	}
	if err := responseError(resp); err != nil {
		return fmt.Errorf("sending to %s: %w", addr, err)
	}
	return nil
}

// Newest asks for the end of a topic's first queue, up to which consumers can read.
func (a *Admin) Newest(ctx context.Context, addr, topic, broker string) (int64, error) {
	return nodeAt(a.client, addr).MaxOffset(ctx, &protocol.TopicQueueRequestHeader{Topic: topic, BrokerName: broker})
}

// HasTopic asks one broker for the configuration of a topic.
func (a *Admin) HasTopic(ctx context.Context, addr, topic string) (bool, error) {
	table, err := a.node(addr).TopicConfigs(ctx)
	if err != nil {
		return false, fmt.Errorf("topics of %s: %w", addr, err)
	}
	_, has := table.TopicConfigTable[topic]
	return has, nil
}
