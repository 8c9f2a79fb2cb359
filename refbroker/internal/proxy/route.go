package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/refbroker/statictopic"
)

// queueTarget is a queue of a topic, with the address of its broker. Queue -1 means any queue of the broker.
type queueTarget struct {
	broker, addr string
	queue        int32
}

// maxQueues limits the queues that a broker may have of a topic.
const maxQueues = 1 << 16

// route lists the queues of a topic. It is immutable, except for the round robin counter.
type route struct {
	topic    string
	data     protocol.TopicRouteData
	readable []queueTarget // one for each broker
	writable []queueTarget // one for each queue
	next     atomic.Uint32

	isProvisional bool // the topic does not exist yet; see routeForReading
}

// newRoute makes the lists of queues for reading and writing. Their order is that of Java's proxy, so both send a
// message group to the same queue. If only is set, it is the only broker to use.
func newRoute(topic string, data *protocol.TopicRouteData, only string) *route {
	r := &route{topic: topic, data: *data}
	r.next.Store(rand.Uint32())

	for _, q := range data.QueueDatas {
		if only != "" && q.BrokerName != only {
			continue
		}
		if addr := r.anyAddr(q.BrokerName); addr != "" && q.Perm&protocol.PermRead != 0 && q.ReadQueueNums > 0 {
			r.readable = append(r.readable, queueTarget{q.BrokerName, addr, -1})
		}
		if data.OrderTopicConf == "" && q.Perm&protocol.PermWrite != 0 {
			r.addWritable(q.BrokerName, q.WriteQueueNums)
		}
	}

	for one := range strings.SplitSeq(data.OrderTopicConf, ";") { // "broker:queues"
		name, count, _ := strings.Cut(one, ":")
		if n, err := strconv.ParseInt(count, 10, 32); err == nil && (only == "" || name == only) {
			r.addWritable(name, int32(n))
		}
	}

	slices.SortFunc(r.readable, compareTargets)
	slices.SortFunc(r.writable, compareTargets)
	if leaders := statictopic.Leaders(data); len(leaders) > 0 {
		r.writable = r.logicalQueues(leaders)
	}

	return r
}

// logicalQueues returns the logical queues of a static topic on brokers with writable queues. Brokers
// accept messages for no others. In this order, a message group keeps its queue when that moves.
func (r *route) logicalQueues(leaders map[int32]string) (queues []queueTarget) {
	for _, id := range sortedKeys(leaders) {
		i := slices.IndexFunc(r.writable, func(t queueTarget) bool { return t.broker == leaders[id] })
		if i >= 0 {
			to := r.writable[i]
			to.queue = id
			queues = append(queues, to)
		}
	}

	return queues
}

func compareTargets(a, b queueTarget) int {
	return protocol.MessageQueue{BrokerName: a.broker, QueueID: a.queue}.Compare(protocol.MessageQueue{
		BrokerName: b.broker,
		QueueID:    b.queue,
	})
}

func (r *route) addWritable(broker string, queues int32) {
	addr := r.masterAddr(broker)
	if addr == "" {
		return
	}
	for i := range min(queues, maxQueues) {
		r.writable = append(r.writable, queueTarget{broker, addr, i})
	}
}

func (r *route) broker(name string) *protocol.BrokerData {
	i := slices.IndexFunc(r.data.BrokerDatas, func(b protocol.BrokerData) bool { return b.BrokerName == name })
	if i < 0 {
		return &protocol.BrokerData{}
	}
	return &r.data.BrokerDatas[i]
}

// brokers returns the names of the brokers that have the topic.
func (r *route) brokers() []string {
	names := make([]string, len(r.data.BrokerDatas))
	for i := range names {
		names[i] = r.data.BrokerDatas[i].BrokerName
	}
	return names
}

func (r *route) masterAddr(broker string) string { return r.broker(broker).BrokerAddrs[0] }

// anyAddr returns the address of a broker's master or, if there is none, of a slave.
func (r *route) anyAddr(broker string) string {
	if addr := r.masterAddr(broker); addr != "" {
		return addr
	}
	addrs := r.broker(broker).BrokerAddrs
	for _, id := range sortedKeys(addrs) {
		return addrs[id]
	}
	return ""
}

// selectForPop returns the named broker if it is readable, else the next one in round robin order.
func (r *route) selectForPop(broker string) (queueTarget, error) {
	for _, t := range r.readable {
		if t.broker == broker {
			return t, nil
		}
	}

	if len(r.readable) == 0 {
		return queueTarget{}, statusErrorf(v2.Code_FORBIDDEN, "no readable queue of %s", r.topic)
	}
	return r.readable[int(r.next.Add(1))%len(r.readable)], nil
}

// selectForSend returns the queue for a message group. Without a group it returns the next queue in round robin
// order, skipping isolated brokers unless all are.
func (r *route) selectForSend(group string, isIsolated func(broker string) bool) (to queueTarget, err error) {
	if len(r.writable) == 0 {
		return queueTarget{}, statusErrorf(v2.Code_FORBIDDEN, "no writable queue of %s", r.topic)
	}
	if group != "" {
		return r.writable[jumpHash(int64(protocol.JavaHash(group)), len(r.writable))], nil
	}

	for range r.writable {
		to = r.writable[int(r.next.Add(1))%len(r.writable)]
		if !isIsolated(to.broker) {
			break
		}
	}

	return to, nil
}

// jumpHash maps a key to one of n buckets. When n changes, as few keys as possible change their bucket (Lamping and
// Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm", as Guava computes it).
func jumpHash(key int64, n int) int {
	bucket := 0
	for state := uint64(key); ; {
		state = 2862933555777941757*state + 1
		next := float64(bucket+1) / (float64(int32(state>>33)+1) / (1 << 31))
		if next < 0 || next >= float64(n) { // below 0 where Guava's 32-bit number overflows
			return bucket
		}
		bucket = int(next)
	}
}

func (p *Proxy) fetchRoute(ctx context.Context, topic string) (*route, error) {
	h := &protocol.GetRouteInfoRequestHeader{Topic: topic, AcceptStandardJSONOnly: true}
	if p.config.ZoneMode != "" { // the name server leaves out the brokers of other zones
		h.ZoneName = protocol.Some(p.config.Zone)
		h.ZoneMode = protocol.Some(p.config.ZoneMode)
	}

	data, err := decodeBody[protocol.TopicRouteData](p.invokeNameServers(ctx,
		protocol.NewRequest(protocol.CodeGetRouteInfoByTopic, h)))
	if err != nil {
		return nil, err
	}
	return newRoute(topic, data, p.localBroker), nil
}

// nameServerRefreshInterval is how often the address server is queried.
const nameServerRefreshInterval = 10 * time.Second

// findNameServers fetches the name servers from the address server. If that fails, the previous list stays.
func (p *Proxy) findNameServers() {
	ctx, cancel := context.WithTimeout(p.running, p.requestTimeout)
	defer cancel()
	names, err := conf.FetchNameServers(ctx, p.config.Hooks.Network, p.config.NamesrvDomain, p.config.NamesrvPage)
	if err != nil {
		p.log.Warn("name servers not found", "err", err)
		return
	}
	p.nameServers.Store(&names)
}

var errNoNameServer = errors.New("no name server is known")

// nameServer is a name server that has responded.
type nameServer struct {
	index int            // in the list
	conn  *remoting.Conn // on which it responded
}

// invokeNameServers tries the name servers in order, beginning with the one that responded last. If its
// connection has closed since, it may have restarted and not know all brokers yet, so it comes last.
func (p *Proxy) invokeNameServers(ctx context.Context, cmd *protocol.Command) (resp *protocol.Command, err error) {
	names := *p.nameServers.Load()
	first := 0
	if last := p.nameServer.Load(); last != nil {
		first = last.index
		if last.conn.Closed() {
			first++
		}
	}

	err = errNoNameServer
	for i := range names {
		one := &nameServer{index: (first + i) % len(names)}
		resp, err = p.invokeNameServer(ctx, one, names[one.index], cmd)
		if err == nil || protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			p.nameServer.Store(one)
			return resp, err
		}
	}

	return nil, err
}

func (p *Proxy) invokeNameServer(
	ctx context.Context, one *nameServer, addr string, cmd *protocol.Command,
) (resp *protocol.Command, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.requestTimeout)
	defer cancel()
	if one.conn, err = p.client.Conn(addr); err != nil {
		return nil, err
	}
	return checkResponse(one.conn.Invoke(ctx, cmd))
}

// brokerAddr returns the address of a broker's master. Every broker has a topic of its own name.
func (p *Proxy) brokerAddr(ctx context.Context, name string) (string, error) {
	r, err := p.routes.get(ctx, name)
	if err != nil {
		return "", err
	}
	if addr := r.masterAddr(name); addr != "" {
		return addr, nil
	}

	p.routes.refreshAsync(name) // another master may be elected at any moment
	return "", fmt.Errorf("the broker %s has no master", name)
}

// maxRouteRequest limits QueryRoute and QueryAssignment requests, in bytes. The response repeats their
// endpoints and namespace for each queue.
const maxRouteRequest = 4 << 10

func checkRouteRequestSize(r proto.Message) error {
	if size := proto.Size(r); size > maxRouteRequest {
		return statusErrorf(v2.Code_BAD_REQUEST, "the request has %d bytes, at most %d are allowed", size, maxRouteRequest)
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
	if err = cmp.Or(err, checkTopic(r.GetTopic()), checkRouteRequestSize(r), checkScheme(r.GetEndpoints())); err != nil {
		return nil, err
	}

	rt, err := p.routeForReading(ctx, r.GetTopic().GetName())
	if err != nil {
		return nil, err
	}

	accepted, err := p.acceptedTypes(ctx, rt)
	if err != nil {
		return nil, err
	}

	var all []*v2.MessageQueue
	for i := range rt.data.QueueDatas {
		q := &rt.data.QueueDatas[i]
		addrs := rt.broker(q.BrokerName).BrokerAddrs
		for _, id := range sortedKeys(addrs) {
			broker := &v2.Broker{Name: q.BrokerName, Id: int32(id), Endpoints: p.endpoints(r.GetEndpoints(), addrs[id])}
			all = appendQueues(all, q, &v2.MessageQueue{
				Topic:              r.GetTopic(),
				Broker:             broker,
				AcceptMessageTypes: accepted,
			})
		}
	}

	return all, nil
}

// acceptedTypes returns the types of messages that the topic of a route accepts. Clients refuse to send any other type.
func (p *Proxy) acceptedTypes(ctx context.Context, rt *route) ([]v2.MessageType, error) {
	if rt.isProvisional {
		return slices.Sorted(maps.Values(messageTypes)), nil
	}

	kind, err := p.types.get(ctx, rt.topic)
	if kind == typeMixed {
		return []v2.MessageType{v2.MessageType_NORMAL, v2.MessageType_FIFO, v2.MessageType_DELAY, v2.MessageType_TRANSACTION}, err
	}
	return []v2.MessageType{messageTypes[kind]}, err
}

// appendQueues appends a broker's queues of a topic: first the read-only ones, then the
// write-only ones, then the others. They are numbered in this order.
func appendQueues(all []*v2.MessageQueue, q *protocol.QueueData, template *v2.MessageQueue) []*v2.MessageQueue {
	reads := min(max(q.ReadQueueNums, 0), maxQueues)
	writes := min(max(q.WriteQueueNums, 0), maxQueues)
	counts := map[v2.Permission]int32{}
	switch permission := permissionOf(q.Perm); permission {
	case v2.Permission_READ_WRITE:
		both := min(reads, writes)
		counts[v2.Permission_READ] = reads - both
		counts[v2.Permission_WRITE] = writes - both
		counts[permission] = both
	case v2.Permission_READ:
		counts[permission] = reads
	case v2.Permission_WRITE:
		counts[permission] = writes
	default:
		counts[permission] = max(1, reads, writes)
	}

	var id int32
	for _, permission := range []v2.Permission{
		v2.Permission_READ, v2.Permission_WRITE, v2.Permission_READ_WRITE, v2.Permission_NONE,
	} {
		for range counts[permission] {
			all = append(all, &v2.MessageQueue{
				Topic:              template.Topic,
				Id:                 id,
				Permission:         permission,
				Broker:             template.Broker,
				AcceptMessageTypes: template.AcceptMessageTypes,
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

// endpoints returns the address at which clients reach a broker. That is the address to which the client is
// connected or, if each broker has a proxy in its process, the broker's. With useEndpointPortFromRequest, the
// client's address also stands for the broker in this process, because it may lead through a port mapping.
func (p *Proxy) endpoints(requested *v2.Endpoints, broker string) *v2.Endpoints {
	if p.config.UseEndpointPort && (p.localBroker == "" || p.config.ResolveLocal(broker) != "") {
		return requested
	}

	port := p.Port()
	if p.localBroker != "" {
		host, _, err := net.SplitHostPort(broker)
		if err != nil {
			return requested
		}
		return endpointsOf(net.JoinHostPort(host, strconv.Itoa(port)))
	}

	e := &v2.Endpoints{Scheme: requested.GetScheme()}
	for _, a := range requested.GetAddresses() {
		e.Addresses = append(e.Addresses, &v2.Address{Host: a.GetHost(), Port: int32(port)})
	}

	return e
}

// QueryAssignment lists what a consumer receives from: each broker or, in an ordered group, each queue.
func (p *Proxy) QueryAssignment(ctx context.Context, r *v2.QueryAssignmentRequest) (*v2.QueryAssignmentResponse, error) {
	assignments, err := p.assignments(ctx, r)
	return &v2.QueryAssignmentResponse{Status: statusOf(err), Assignments: assignments}, nil
}

func (p *Proxy) assignments(ctx context.Context, r *v2.QueryAssignmentRequest) ([]*v2.Assignment, error) {
	_, err := callerOf(ctx)
	if err = cmp.Or(err, checkTopicAndGroup(r.GetTopic(), r.GetGroup()), checkRouteRequestSize(r),
		checkScheme(r.GetEndpoints())); err != nil {
		return nil, err
	}

	rt, err := p.routeForReading(ctx, r.GetTopic().GetName())
	if err != nil {
		return nil, err
	}

	group, err := p.group(ctx, r.GetGroup().GetName())
	if err != nil {
		return nil, err
	}

	var all []*v2.Assignment
	for _, q := range rt.data.QueueDatas {
		addr := rt.anyAddr(q.BrokerName)
		if q.Perm&protocol.PermRead == 0 || q.ReadQueueNums <= 0 || addr == "" {
			continue
		}

		broker := &v2.Broker{Name: q.BrokerName, Endpoints: p.endpoints(r.GetEndpoints(), addr)}
		first, end := int32(-1), int32(0)
		if group.ConsumeMessageOrderly {
			first = 0
			end = min(q.ReadQueueNums, maxQueues)
		}

		for id := first; id < end; id++ {
			queue := &v2.MessageQueue{Topic: r.GetTopic(), Id: id, Permission: permissionOf(q.Perm), Broker: broker}
			all = append(all, &v2.Assignment{MessageQueue: queue})
		}
	}

	if len(all) == 0 {
		return nil, statusErrorf(v2.Code_FORBIDDEN, "no readable queue of %s", r.GetTopic().GetName())
	}
	return all, nil
}

// checkScheme rejects addresses without a scheme, with the code of Java's exception.
func checkScheme(e *v2.Endpoints) error {
	if len(e.GetAddresses()) > 0 && e.GetScheme() == v2.AddressScheme_ADDRESS_SCHEME_UNSPECIFIED {
		return statusErrorf(v2.Code_INTERNAL_SERVER_ERROR, "the endpoints have addresses, but no scheme")
	}
	return nil
}
