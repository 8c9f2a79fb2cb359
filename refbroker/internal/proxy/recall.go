package proxy

import (
	"cmp"
	"context"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// RecallMessage recalls a delayed message.
func (p *Proxy) RecallMessage(ctx context.Context, r *v2.RecallMessageRequest) (*v2.RecallMessageResponse, error) {
	id, err := p.recall(ctx, r)
	return &v2.RecallMessageResponse{Status: statusOf(err), MessageId: id}, nil
}

func (p *Proxy) recall(ctx context.Context, r *v2.RecallMessageRequest) (string, error) {
	_, err := callerOf(ctx)
	if err = cmp.Or(err, checkTopic(r.GetTopic())); err != nil {
		return "", err
	}
	topic := r.GetTopic().GetName()
	if err := p.checkType(ctx, topic, typeDelay); err != nil {
		return "", err
	}
	handle, err := protocol.ParseRecallHandle(r.GetRecallHandle())
	if err != nil {
		return "", refuse(v2.Code_INTERNAL_SERVER_ERROR, "the %v", err)
	}
	addr, err := p.brokerAddr(ctx, handle.BrokerName)
	if err != nil {
		return "", refuse(v2.Code_BAD_REQUEST, "recall of a message on %s: %v", handle.BrokerName, err)
	}
	h := &protocol.RecallMessageRequestHeader{Topic: topic, RecallHandle: r.GetRecallHandle(), BrokerName: handle.BrokerName}
	resp, err := p.ask(ctx, addr, protocol.NewRequest(protocol.CodeRecallMessage, h))
	if err != nil {
		p.suspect(err, handle.BrokerName)
		return "", err
	}
	var recalled protocol.RecallMessageResponseHeader
	err = recalled.Decode(resp.Fields)
	return recalled.MsgID, err
}
