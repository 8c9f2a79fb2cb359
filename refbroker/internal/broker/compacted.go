package broker

import (
	"context"
	"errors"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

var errNoMaster = errors.New("the master is not known yet")

// olderMessages gets messages of a compacted topic from the master. A new slave needs them: the
// master's log, which it copies, begins after them.
func (b *Broker) olderMessages(topic string, queue int32, offset int64) (records []byte, next int64, err error) {
	if !b.isSlave() {
		return nil, store.NoLimit, nil
	}
	addr := b.upstream.leader.address()
	if addr == "" {
		return nil, 0, errNoMaster
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	resp, err := b.client.Invoke(ctx, addr, &protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
		ConsumerGroup: "TOOLS_CONSUMER", Topic: topic, QueueID: queue, QueueOffset: offset, MaxMsgNums: 32,
		SysFlag: protocol.PullSubscription, Subscription: "*", ExpressionType: protocol.ExpressionTag,
	}})
	if err != nil {
		return nil, 0, err
	}
	switch resp.Status {
	case protocol.RespSuccess, protocol.RespPullRetryImmediately, protocol.RespPullNotFound, protocol.RespPullOffsetMoved:
		return olderIn(resp, offset)
	}
	return nil, 0, resp.Err()
}

// olderIn returns what a pull from an offset has brought. A master that finds nothing there may
// have messages after it, or be unable to read its disk: only the end of the queue is the end.
func olderIn(resp *protocol.Command, offset int64) (records []byte, next int64, err error) {
	var h protocol.PullMessageResponseHeader
	if err := h.Decode(resp.Fields); err != nil {
		return nil, 0, err
	}
	if h.MaxOffset <= offset {
		return nil, store.NoLimit, nil
	}
	return resp.Body, h.NextBeginOffset, nil
}
