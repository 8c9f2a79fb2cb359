package proxy

import (
	"context"
	"maps"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// connections handles GET_CONSUMER_CONNECTION_LIST, with which RocketMQ's dashboard asks a proxy
// who is in a group. Brokers know only remoting clients; the proxy adds its gRPC clients.
func (s *session) connections(ctx context.Context, r *remoting.Request) {
	var h protocol.GetConsumerConnectionListRequestHeader
	_ = h.Decode(r.Fields) // the brokers reject a request without a group
	body := s.p.clients.consuming(h.ConsumerGroup)
	if len(body.ConnectionSet) == 0 {
		s.toAny(ctx, r)
		return
	}
	var theirs protocol.ConsumerConnection
	answer, _ := s.askAny(ctx, r)
	if answer != nil && answer.Status == protocol.RespSuccess && protocol.Unmarshal(answer.Body, &theirs) == nil {
		body.ConnectionSet = append(body.ConnectionSet, theirs.ConnectionSet...)
		maps.Copy(body.SubscriptionTable, theirs.SubscriptionTable)
	}
	r.Reply(&protocol.Command{Body: protocol.Marshal(&body)})
}

// consuming describes a consumer group and those of its members that are clients of the proxy.
func (c *clients) consuming(group string) protocol.ConsumerConnection {
	body := protocol.ConsumerConnection{
		SubscriptionTable: map[string]protocol.SubscriptionData{}, MessageModel: "CLUSTERING", ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.byID {
		sub := m.settings.GetSubscription()
		if sub == nil || sub.GetGroup().GetName() != group {
			continue
		}
		body.ConnectionSet = append(body.ConnectionSet, m.from.connection())
		body.ConsumeType = "CONSUME_PASSIVELY"
		if m.settings.GetClientType() == v2.ClientType_SIMPLE_CONSUMER {
			body.ConsumeType = "CONSUME_ACTIVELY"
		}
		for _, e := range sub.GetSubscriptions() {
			body.SubscriptionTable[e.GetTopic().GetName()] = subscriptionOf(e)
		}
	}
	return body
}

// connection describes the caller to tools. RocketMQ has no numbers for the versions of gRPC
// clients, and Java's proxy gives its own instead.
func (c *caller) connection() protocol.Connection {
	one := protocol.Connection{ClientID: c.clientID, ClientAddr: c.remote, Version: protocol.Version}
	_ = one.Language.UnmarshalText([]byte(c.language)) // never fails
	return one
}

func subscriptionOf(e *v2.SubscriptionEntry) protocol.SubscriptionData {
	var q popping
	_ = q.filter(e.GetExpression()) // was checked when the client sent it
	d := protocol.SubscriptionData{Topic: e.GetTopic().GetName(), SubString: q.Expression, ExpressionType: q.ExpressionType, TagsSet: q.tags}
	d.RecomputeCodes()
	return d
}
