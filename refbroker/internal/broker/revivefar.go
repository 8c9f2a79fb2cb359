package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// When messages are popped from a slave that acts as master, a broker of another name
// stores the checkpoints. If messages have to be delivered again, that broker fetches them
// from the slave, and puts them into its own retry topics. If it does not have their first topic,
// consumers would not look for them there, so it sends them to a master that has it.

// errAway means that another broker is needed, but cannot be reached.
var errAway = errors.New("the other broker cannot be reached")

// fetchMessage gets a message from the broker that has it.
func (p *popping) fetchMessage(ck *protocol.PopCheckpoint, offset int64) (*protocol.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	route, err := p.b.routes.fetch(ctx, ck.Topic)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errAway, err)
	}
	addr := ""
	if route != nil {
		for _, d := range route.BrokerDatas {
			if ids := slices.Sorted(maps.Keys(d.BrokerAddrs)); d.BrokerName == ck.BrokerName && len(ids) > 0 {
				addr = d.BrokerAddrs[ids[0]] // the master, or the slave that acts as master
			}
		}
	}
	if addr == "" {
		return nil, fmt.Errorf("%w: no name server knows %s with topic %s", errAway, ck.BrokerName, ck.Topic)
	}
	resp, err := p.client.Invoke(ctx, addr, &protocol.Command{
		Code: protocol.CodePullMessage,
		Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup: fmt.Sprintf("InnerConsumerGroup_%s_%d", p.Name(), p.term.Load().id), Topic: ck.Topic, QueueID: ck.QueueID,
			QueueOffset: offset, MaxMsgNums: 1, SysFlag: protocol.PullSubscription, Subscription: "*", ExpressionType: protocol.ExpressionTag,
		},
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errAway, err)
	case resp.Status == protocol.RespPullNotFound, resp.Status == protocol.RespPullOffsetMoved:
		return nil, store.ErrNotFound
	case resp.Status != protocol.RespSuccess:
		return nil, resp.Err()
	}
	m := &protocol.Message{}
	if _, err := protocol.DecodeMessage(resp.Body, m); err != nil {
		return nil, err
	}
	if m.QueueOffset != offset {
		return nil, store.ErrNotFound
	}
	return m, nil
}

// lacks reports whether a checkpoint is about a topic that only other brokers have.
func (p *popping) lacks(ck *protocol.PopCheckpoint) bool {
	return ck.BrokerName != p.Name() && p.topics.get(normalTopic(ck.Topic, ck.Group)) == nil
}

// sendRetry stores a message for a retry topic on a master that has the first topic of the message.
func (p *popping) sendRetry(topic string, m *protocol.Message) store.PutResult {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	route, err := p.b.routes.fetch(ctx, topic)
	addr := ""
	if route != nil {
		all, _ := p.b.mastersIn(route)
		addr, _ = p.b.queueAt(all, topic, route)
	}
	switch {
	case err != nil:
	case addr == "":
		err = fmt.Errorf("no master has topic %s", topic)
	default:
		err = p.b.sendTo(ctx, addr, 0, m)
	}
	if err != nil {
		p.log.Warn("message that comes again cannot be stored by another broker yet", "topic", m.Topic, "err", err)
		return store.PutResult{Status: store.ServiceNotAvailable}
	}
	return store.PutResult{Status: store.PutOK, Count: 1, Size: int32(len(m.Body))}
}
