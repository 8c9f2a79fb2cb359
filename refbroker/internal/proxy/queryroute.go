package proxy

import (
	"cmp"
	"context"
	"net"
	"strconv"

	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// longestQuestion limits a question about the queues of a topic, in bytes. The answer repeats
// its endpoints and the namespace of its topic for each queue.
const longestQuestion = 4 << 10

func checkQuestion(r proto.Message) error {
	if size := proto.Size(r); size > longestQuestion {
		return refuse(v2.Code_BAD_REQUEST, "the request has %d bytes, at most %d are allowed", size, longestQuestion)
	}
	return nil
}

// QueryRoute lists the queues of a topic. The addresses are those of the proxy, through
// which clients reach all brokers.
func (p *Proxy) QueryRoute(ctx context.Context, r *v2.QueryRouteRequest) (*v2.QueryRouteResponse, error) {
	queues, err := p.queues(ctx, r)
	return &v2.QueryRouteResponse{Status: statusOf(err), MessageQueues: queues}, nil
}

func (p *Proxy) queues(ctx context.Context, r *v2.QueryRouteRequest) ([]*v2.MessageQueue, error) {
	_, err := callerOf(ctx)
	if err = cmp.Or(err, checkTopic(r.GetTopic()), checkQuestion(r)); err != nil {
		return nil, err
	}
	where, err := p.routes.get(ctx, r.GetTopic().GetName())
	if err != nil {
		return nil, err
	}
	takes, err := p.types.get(ctx, r.GetTopic().GetName())
	if err != nil {
		return nil, err
	}
	var all []*v2.MessageQueue
	for i := range where.data.QueueDatas {
		q := &where.data.QueueDatas[i]
		addrs := where.broker(q.BrokerName).BrokerAddrs
		for _, id := range sortedKeys(addrs) {
			broker := &v2.Broker{Name: q.BrokerName, Id: int32(id), Endpoints: p.endpoints(r.GetEndpoints(), addrs[id])}
			all = appendQueues(all, q, &v2.MessageQueue{Topic: r.GetTopic(), Broker: broker, AcceptMessageTypes: acceptedTypes(takes)})
		}
	}
	return all, nil
}

// acceptedTypes returns the types of messages that a topic accepts.
func acceptedTypes(kind string) []v2.MessageType {
	if kind == typeMixed {
		return []v2.MessageType{v2.MessageType_NORMAL, v2.MessageType_FIFO, v2.MessageType_DELAY, v2.MessageType_TRANSACTION}
	}
	return []v2.MessageType{messageTypes[kind]}
}

// appendQueues appends a broker's queues of a topic: first the read-only ones, then the
// write-only ones, then the others. They are numbered in this order.
func appendQueues(all []*v2.MessageQueue, q *protocol.QueueData, like *v2.MessageQueue) []*v2.MessageQueue {
	reads, writes := min(max(q.ReadQueueNums, 0), mostQueues), min(max(q.WriteQueueNums, 0), mostQueues)
	counts := map[v2.Permission]int32{}
	switch permission := permissionOf(q.Perm); permission {
	case v2.Permission_READ_WRITE:
		both := min(reads, writes)
		counts[v2.Permission_READ], counts[v2.Permission_WRITE], counts[permission] = reads-both, writes-both, both
	case v2.Permission_READ:
		counts[permission] = reads
	case v2.Permission_WRITE:
		counts[permission] = writes
	default:
		counts[permission] = max(1, reads, writes)
	}
	id := int32(0)
	for _, permission := range []v2.Permission{v2.Permission_READ, v2.Permission_WRITE, v2.Permission_READ_WRITE, v2.Permission_NONE} {
		for range counts[permission] {
			all = append(all, &v2.MessageQueue{
				Topic: like.Topic, Id: id, Permission: permission, Broker: like.Broker, AcceptMessageTypes: like.AcceptMessageTypes,
			})
			id++
		}
	}
	return all
}

func permissionOf(perm int32) v2.Permission {
	switch perm & (protocol.PermRead | protocol.PermWrite) {
	case protocol.PermRead | protocol.PermWrite:
		return v2.Permission_READ_WRITE
	case protocol.PermRead:
		return v2.Permission_READ
	case protocol.PermWrite:
		return v2.Permission_WRITE
	}
	return v2.Permission_NONE
}

// endpoints returns the address at which clients reach a broker. That is the address
// to which the client is connected or, if each broker has a proxy in its process,
// the broker's.
func (p *Proxy) endpoints(came *v2.Endpoints, broker string) *v2.Endpoints {
	port := p.Port()
	if p.only != "" {
		host, _, err := net.SplitHostPort(broker)
		if err != nil {
			return came
		}
		return endpointsOf(net.JoinHostPort(host, strconv.Itoa(port)))
	}
	if p.config.UseEndpointPort {
		return came
	}
	e := &v2.Endpoints{Scheme: came.GetScheme()}
	for _, a := range came.GetAddresses() {
		e.Addresses = append(e.Addresses, &v2.Address{Host: a.GetHost(), Port: int32(port)})
	}
	return e
}

// QueryAssignment says from where a consumer receives: from each broker or, in an ordered
// group, from each queue.
func (p *Proxy) QueryAssignment(ctx context.Context, r *v2.QueryAssignmentRequest) (*v2.QueryAssignmentResponse, error) {
	assignments, err := p.assignments(ctx, r)
	return &v2.QueryAssignmentResponse{Status: statusOf(err), Assignments: assignments}, nil
}

func (p *Proxy) assignments(ctx context.Context, r *v2.QueryAssignmentRequest) ([]*v2.Assignment, error) {
	_, err := callerOf(ctx)
	if err = cmp.Or(err, checkTopicAndGroup(r.GetTopic(), r.GetGroup()), checkQuestion(r)); err != nil {
		return nil, err
	}
	where, err := p.routes.get(ctx, r.GetTopic().GetName())
	if err != nil {
		return nil, err
	}
	group, err := p.group(ctx, r.GetGroup().GetName())
	if err != nil {
		return nil, err
	}
	var all []*v2.Assignment
	for _, q := range where.data.QueueDatas {
		addr := where.anyAddr(q.BrokerName)
		if q.Perm&protocol.PermRead == 0 || q.ReadQueueNums <= 0 || addr == "" {
			continue
		}
		like := v2.MessageQueue{
			Topic: r.GetTopic(), Permission: permissionOf(q.Perm),
			Broker: &v2.Broker{Name: q.BrokerName, Endpoints: p.endpoints(r.GetEndpoints(), addr)},
		}
		first, end := int32(-1), int32(0)
		if group.ConsumeMessageOrderly {
			first, end = 0, min(q.ReadQueueNums, mostQueues)
		}
		for id := first; id < end; id++ {
			all = append(all, &v2.Assignment{MessageQueue: &v2.MessageQueue{Topic: like.Topic, Id: id, Permission: like.Permission, Broker: like.Broker}})
		}
	}
	if len(all) == 0 {
		return nil, refuse(v2.Code_FORBIDDEN, "no readable queue of %s", r.GetTopic().GetName())
	}
	return all, nil
}
