package peers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// Routes caches the queues of topics on all brokers, and the addresses of other masters. A standalone broker
// has only its own queues.
type Routes struct {
	registrar *Registrar

	mu      sync.Mutex
	cache   map[string]*cachedRoute // by topic
	masters map[string]cachedMaster // by name of the broker
}

// NewRoutes returns an empty cache that queries the name servers of n.
func NewRoutes(n *Registrar) *Routes {
	return &Routes{registrar: n, cache: map[string]*cachedRoute{}, masters: map[string]cachedMaster{}}
}

type cachedRoute struct {
	queues  []protocol.MessageQueue // nil until a name server has responded
	logical []protocol.MessageQueue // logical queues of a static topic; pulls use these, and pops use queues
	fetched time.Time               // time of the last query
	loading chan struct{}           // closed when the running query ends; nil if there is none
}

// Queues returns the cached queues of a topic for pops or for pulls, sorted, or nil if none are cached. It never falls back to
// this broker's own queues, because consumers would then drop the queues of all other brokers.
func (t *Routes) Queues(topic string, pop bool) []protocol.MessageQueue {
	if t.registrar.Config.Get().IsStandalone() {
		return t.localQueues(topic)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	known := t.cache[topic]
	switch {
	case known == nil:
		return nil
	case known.logical != nil && !pop:
		return known.logical
	}

	return known.queues
}

// Refresh starts a query for a topic's queues if the cached queues are stale or missing, and no query is running.
//
// If the queues are missing or very stale, Refresh returns a channel that is closed when the query ends, and the caller should
// wait for it. With very stale queues, a consumer might drop queues that another broker has just assigned to that consumer.
// Otherwise Refresh returns nil.
func (t *Routes) Refresh(topic string) <-chan struct{} {
	cfg := t.registrar.Config.Get()
	if cfg.IsStandalone() || strings.HasPrefix(topic, protocol.PrefixLMQ) { // name servers do not know light message queues
		return nil
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	known := t.cache[topic]
	if known == nil {
		known = &cachedRoute{}
		t.cache[topic] = known
	}

	age := time.Since(known.fetched)
	interval := protocol.Millis(cfg.LoadBalancePollInterval)
	if known.loading == nil && (age >= interval || known.queues == nil) {
		known.loading = make(chan struct{})
		go t.load(topic, known)
	}
	if known.queues != nil && age < 2*interval {
		return nil
	}

	return known.loading
}

// load fetches the queues of a topic. If no name server responds, the cached queues are kept.
func (t *Routes) load(topic string, known *cachedRoute) {
	ctx, cancel := task.Until(t.registrar.Stop)
	defer cancel()

	route, err := t.Fetch(ctx, topic)

	t.mu.Lock()
	defer t.mu.Unlock()

	known.fetched = time.Now()
	if err == nil {
		known.queues = readableQueues(topic, route)
		known.logical = statictopic.Queues(topic, route)
	}
	if len(known.queues) == 0 {
		delete(t.cache, topic)
	}

	close(known.loading)
	known.loading = nil
}

// localQueues returns the queues on this broker.
func (t *Routes) localQueues(topic string) []protocol.MessageQueue {
	c := t.registrar.Topics.Get(topic)
	if c == nil || c.Perm&protocol.PermRead == 0 {
		return nil
	}
	return AppendQueues(nil, topic, t.registrar.Config.Get().BrokerName, c.ReadQueueNums)
}

// AppendQueues appends the first n queues of a topic on a broker.
func AppendQueues(queues []protocol.MessageQueue, topic, broker string, n int32) []protocol.MessageQueue {
	for id := range n {
		queues = append(queues, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
	}
	return queues
}

// Fetch returns a topic's route from the first name server that responds, bypassing the cache. The route is nil
// if the topic has none.
func (t *Routes) Fetch(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	err := errNoNameServer
	for _, addr := range t.registrar.Addresses() {
		var resp *protocol.Command
		cmd := protocol.NewRequest(protocol.CodeGetRouteInfoByTopic, &protocol.GetRouteInfoRequestHeader{Topic: topic})
		ctx, cancel := context.WithTimeout(ctx, Timeout)
		resp, err = t.registrar.Client.Invoke(ctx, addr, cmd)
		cancel()
		if err != nil {
			continue
		}
		if resp.Status == protocol.RespTopicNotExist {
			return nil, nil
		}

		var route protocol.TopicRouteData
		if err = protocol.Unmarshal(resp.Body, &route); err == nil {
			return &route, nil
		}
	}

	return nil, err
}

// readableQueues returns the queues in a route that consumers can read, sorted. route may be nil.
func readableQueues(topic string, route *protocol.TopicRouteData) []protocol.MessageQueue {
	if route == nil {
		return nil
	}

	var queues []protocol.MessageQueue
	for _, d := range route.QueueDatas {
		if d.Perm&protocol.PermRead != 0 {
			queues = AppendQueues(queues, topic, d.BrokerName, d.ReadQueueNums)
		}
	}

	slices.SortFunc(queues, protocol.MessageQueue.Compare)
	return queues
}

// OtherMasters returns the addresses of the other groups' masters in a route, by broker name. near holds only the masters in the
// same container.
func (t *Routes) OtherMasters(route *protocol.TopicRouteData) (all, near map[string]string) {
	all = map[string]string{}
	near = map[string]string{}
	beside := t.registrar.Config.Get().ContainerPeers()
	for _, d := range route.BrokerDatas {
		addr := d.BrokerAddrs[protocol.MasterID]
		if addr == "" || d.BrokerName == t.registrar.Config.Get().BrokerName {
			continue
		}
		all[d.BrokerName] = addr
		if slices.Contains(beside, addr) {
			near[d.BrokerName] = addr
		}
	}

	return all, near
}

// WritableQueue returns a writable queue of a topic on one of these masters; addr is "" if there is none.
func (t *Routes) WritableQueue(
	masters map[string]string, topic string, route *protocol.TopicRouteData,
) (addr string, queue int32) {
	for id, name := range statictopic.Leaders(route) { // a static topic accepts messages only for logical queues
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

	if topic == t.registrar.Topics.ReviveTopic() { // acknowledgements must go to the same queue as their checkpoints
		slices.SortFunc(open, func(a, b protocol.QueueData) int { return strings.Compare(a.BrokerName, b.BrokerName) })
		n := int32(len(t.registrar.Config.Get().BrokerName))
		q := open[n%int32(len(open))]
		return masters[q.BrokerName], n % q.WriteQueueNums
	}

	q := open[rand.IntN(len(open))]
	return masters[q.BrokerName], rand.Int32N(q.WriteQueueNums)
}

// masterAddr returns the address of a broker's master, "" if the route has none. route may be nil.
func masterAddr(route *protocol.TopicRouteData, name string) string {
	if route == nil {
		return ""
	}

	for _, d := range route.BrokerDatas {
		if d.BrokerName == name {
			return d.BrokerAddrs[protocol.MasterID]
		}
	}

	return ""
}

// CallPartOwner sends a request to the master that has a part of a static topic, as Client.Call does. The
// command must name the topic and the part's physical queue.
func (t *Routes) CallPartOwner(topic string, p *statictopic.Part, cmd *protocol.Command) (*protocol.Command, error) {
	addr, err := t.masterOf(topic, p.BrokerName)
	if err != nil {
		return nil, err
	}

	cmd.Fields.Set("lo", "false")
	cmd.Fields.Set("bname", p.BrokerName)
	resp, err := t.registrar.Client.Call(context.Background(), addr, cmd)
	if resp == nil {
		t.InvalidateMaster(p.BrokerName)
	}

	return resp, err
}

// cachedMaster is the address of another broker's master.
type cachedMaster struct {
	addr    string
	fetched time.Time // zero after InvalidateMaster
}

// masterCacheTTL is how long the address of a master is cached.
const masterCacheTTL = 5 * time.Second

// masterOf returns the address of the master of another broker that has the topic. If no name server responds, it returns the
// last known address.
func (t *Routes) masterOf(topic, broker string) (string, error) {
	t.mu.Lock()
	known := t.masters[broker]
	t.mu.Unlock()

	if time.Since(known.fetched) < masterCacheTTL {
		return known.addr, nil
	}

	addr := known.addr
	route, err := t.Fetch(context.Background(), topic)
	switch {
	case err == nil:
		addr = masterAddr(route, broker)
	case addr == "":
		return "", err
	}

	if addr == "" {
		return "", fmt.Errorf("no name server knows a master of %s, which has a part of static topic %s", broker, topic)
	}

	t.CacheMaster(broker, addr, time.Now())
	return addr, nil
}

// InvalidateMaster makes the next use of a broker's master query the name servers.
func (t *Routes) InvalidateMaster(broker string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = cachedMaster{addr: t.masters[broker].addr}
}

// StaticQueueLeader returns the address of the master that leads a queue of a static topic, or with -1 any queue.
func (t *Routes) StaticQueueLeader(ctx context.Context, topic string, queue int32) (string, error) {
	route, err := t.Fetch(ctx, topic)
	if err != nil {
		return "", err
	}

	if route != nil {
		for id, name := range statictopic.Leaders(route) {
			if addr := masterAddr(route, name); addr != "" && (id == queue || queue < 0) {
				return addr, nil
			}
		}
	}

	return "", fmt.Errorf("no name server knows a master that leads queue %d of static topic %s", queue, topic)
}

// CacheMaster records the address of a broker's master, as a name server reported it at a time.
func (t *Routes) CacheMaster(broker, addr string, fetched time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.masters[broker] = cachedMaster{addr, fetched}
}
