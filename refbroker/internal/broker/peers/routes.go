package peers

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// Routes knows the queues of topics on all brokers, which it gets from the name servers. Without
// a name server it knows only the queues of this broker.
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
	queues  []protocol.MessageQueue // nil: no name server has told them yet
	logical []protocol.MessageQueue // those of a static topic: they are pulled from, and the others popped
	fetched time.Time               // when the name servers were asked last
	loading chan struct{}           // closed when the request to the name servers has ended; nil: there is none
}

// Queues returns the known queues of a topic from which consumers can pop, or pull. They are sorted, or nil
// if none are known. It never returns only those of this broker, because consumers would then leave the
// queues of all others.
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

// Refresh asks the name servers for the queues of a topic if they are old or unknown. Only one
// request at a time runs for a topic. If the caller should wait for the answer, refresh returns a
// channel that is closed then. That is so for queues that nobody has asked about for a long time:
// they may have changed, and a consumer that got the old ones would drop queues that another broker
// has just assigned to it.
func (t *Routes) Refresh(topic string) <-chan struct{} {
	cfg := t.registrar.Config.Get()
	if cfg.IsStandalone() || strings.HasPrefix(topic, protocol.PrefixLMQ) { // name servers do not know light queues
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.cache[topic]
	if known == nil {
		known = &cachedRoute{}
		t.cache[topic] = known
	}
	age, interval := time.Now().Sub(known.fetched), protocol.Millis(cfg.LoadBalancePollInterval)
	if known.loading == nil && (age >= interval || known.queues == nil) {
		known.loading = make(chan struct{})
		go t.load(topic, known)
	}
	if known.queues != nil && age < 2*interval {
		return nil
	}
	return known.loading
}

// load gets the queues of a topic from the name servers. If none answers, the known ones stay.
func (t *Routes) load(topic string, known *cachedRoute) {
	ctx, cancel := task.Until(t.registrar.Stop)
	defer cancel()
	route, err := t.Fetch(ctx, topic)
	t.mu.Lock()
	defer t.mu.Unlock()
	known.fetched = time.Now()
	if err == nil {
		known.queues, known.logical = readableQueues(topic, route), statictopic.Queues(topic, route)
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

func AppendQueues(queues []protocol.MessageQueue, topic, broker string, n int32) []protocol.MessageQueue {
	for id := range n {
		queues = append(queues, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
	}
	return queues
}

// Fetch gets the route of a topic from the first name server that answers. It is nil if the topic
// has none.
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

// OtherMasters returns the masters of other names in a route, the address of each by its name. near are
// those in the same container.
func (t *Routes) OtherMasters(route *protocol.TopicRouteData) (all, near map[string]string) {
	all, near = map[string]string{}, map[string]string{}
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
func (t *Routes) WritableQueue(masters map[string]string, topic string, route *protocol.TopicRouteData) (addr string, queue int32) {
	for id, name := range statictopic.Leaders(route) { // of a static topic: its brokers accept messages only for logical queues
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
