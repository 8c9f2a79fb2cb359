package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmqbench/refbroker/internal/broker/acl"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// consumerConnections handles GET_CONSUMER_CONNECTION_LIST.
func (p *Processor) consumerConnections(r *remoting.Request) {
	var h protocol.GetConsumerConnectionListRequestHeader
	_ = h.Decode(r.Fields)
	body, ok := p.Clients.ConsumerConnection(h.ConsumerGroup)
	if !ok {
		r.Error(protocol.RespConsumerNotOnline, "the consumer group["+h.ConsumerGroup+"] not online")
		return
	}
	r.ReplyJSON(&body)
}

// producerConnections handles GET_PRODUCER_CONNECTION_LIST.
func (p *Processor) producerConnections(r *remoting.Request) {
	var h protocol.GetProducerConnectionListRequestHeader
	_ = h.Decode(r.Fields)
	members := p.Clients.ProducerConnections(h.ProducerGroup)
	if len(members) == 0 {
		r.Error(protocol.RespSystemError, "the producer group["+h.ProducerGroup+"] not exist")
		return
	}
	r.ReplyJSON(&protocol.ProducerConnection{ConnectionSet: members})
}

// allProducers handles GET_ALL_PRODUCER_INFO.
func (p *Processor) allProducers(r *remoting.Request) {
	r.ReplyJSON(p.Clients.ProducerTable())
}

const (
	relayTimeout        = 10 * time.Second
	statusTimeout       = 5 * time.Second
	versionRelay  int32 = 62 // V3_1_8_SNAPSHOT; older clients do not respond
)

// consumerRunningInfo handles GET_CONSUMER_RUNNING_INFO by relaying it to the consumer.
func (p *Processor) consumerRunningInfo(r *remoting.Request) {
	p.relay(r, r.Fields, nil)
}

// consumeDirectly handles CONSUME_MESSAGE_DIRECTLY: a consumer gets one message, and
// reports the result.
func (p *Processor) consumeDirectly(r *remoting.Request) {
	var h protocol.ConsumeMessageDirectlyResultRequestHeader
	_ = h.Decode(r.Fields)
	fields := slices.Clone(r.Fields) // the consumer also gets fields that this broker does not know
	fields.Set("brokerName", p.Config.Get().BrokerName)
	if t := p.Topics.Get(h.Topic); t != nil {
		fields.Set("topicSysFlag", number(t.TopicSysFlag))
	}
	if g := p.Groups.GetOrCreate(h.ConsumerGroup); g != nil {
		fields.Set("groupSysFlag", number(g.GroupSysFlag))
	}
	record, _, err := p.ACL.ResolveMsgID(p.Store, r, h.MsgID, acl.ReadBy(h.ConsumerGroup))
	switch {
	case acl.RejectIfDenied(r, err):
	case err != nil:
		r.Error(protocol.RespSystemError, err.Error())
	default:
		p.relay(r, fields, record)
	}
}

// relay forwards a request to a consumer, and returns the consumer's response to the sender.
func (p *Processor) relay(r *remoting.Request, fields protocol.Fields, body []byte) {
	var h protocol.GetConsumerRunningInfoRequestHeader
	_ = h.Decode(fields)
	group, id := h.ConsumerGroup, h.ClientID
	c, ok, _ := p.Clients.FindConsumer(group, id)
	switch {
	case !ok:
		r.Error(protocol.RespSystemError, fmt.Sprintf("The Consumer <%s> <%s> not online", group, id))
		return
	case c.Version < versionRelay:
		r.Error(protocol.RespSystemError, fmt.Sprintf("The Consumer <%s> Version <%d> too low to finish, please upgrade it to V3_1_8_SNAPSHOT", id, c.Version))
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
	defer cancel()
	answer, err := c.Conn.Invoke(ctx, &protocol.Command{
		Code: r.Code, Fields: fields.Unsigned(), Body: body,
	})
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		r.Error(protocol.RespConsumeMsgTimeout, fmt.Sprintf("consumer <%s> <%s> Timeout: %v", group, id, err))
	case err != nil:
		r.Error(protocol.RespSystemError, fmt.Sprintf("invoke consumer <%s> <%s> Exception: %v", group, id, err))
	default:
		resp := r.Response()
		resp.Status, resp.Remark, resp.Fields, resp.Body = answer.Status, answer.Remark, answer.Fields, answer.Body
		r.Reply(resp)
	}
}

// consumerStatus handles INVOKE_BROKER_TO_GET_CONSUMER_STATUS. It queries the offsets of one or all consumers
// of a group, and omits those that do not respond.
func (p *Processor) consumerStatus(r *remoting.Request) {
	var h protocol.GetConsumerStatusRequestHeader
	_ = h.Decode(r.Fields)
	topic, group, only := h.Topic, h.Group, h.ClientAddr
	members := p.Clients.Consumers(group)
	if len(members) == 0 {
		r.Error(protocol.RespSystemError, "No Any Consumer online in the consumer group: ["+group+"]")
		return
	}
	body := protocol.ConsumerStatusBody{ConsumerTable: map[string]map[protocol.MessageQueue]int64{}}
	for _, c := range members {
		if only != "" && only != c.ID {
			continue
		}
		table, err := fetchConsumerStatus(c.Conn, topic, group)
		if err != nil {
			p.Log.Warn("cannot fetch a consumer's offsets", "group", group, "client", c.ID, "err", err)
			continue
		}
		body.ConsumerTable[c.ID] = table
	}
	r.ReplyJSON(&body)
}

func fetchConsumerStatus(conn *remoting.Conn, topic, group string) (map[protocol.MessageQueue]int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	answer, err := conn.Invoke(ctx, protocol.NewRequest(protocol.CodeGetConsumerStatusFromClient,
		&protocol.GetConsumerStatusRequestHeader{Topic: topic, Group: group}))
	if err != nil {
		return nil, err
	}
	if answer.Status != protocol.RespSuccess || len(answer.Body) == 0 {
		return nil, fmt.Errorf("response has code %d and %d bytes: %s", answer.Status, len(answer.Body), answer.Remark)
	}
	var status protocol.ConsumerStatusBody
	err = protocol.UnmarshalRequest(answer.Body, &status)
	return status.MessageQueueTable, err
}
