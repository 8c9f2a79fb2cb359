package wire

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// routedQueue is one queue with the address of the replica that serves it.
type routedQueue struct {
	protocol.MessageQueue
	Addr string
}

// route has what a client needs from the route of a topic: its queues, in RocketMQ's order, and the addresses of all
// brokers.
type route struct {
	writable []routedQueue // at their masters
	readable []routedQueue // at their masters
	pullable []routedQueue // the readable queues, and those of brokers that have only slaves, at a slave

	replicas map[string]replicaSet // by broker name
	brokers  []string              // masters and slaves
}

func newRoute(topic string, data *protocol.TopicRouteData) *route {
	r := &route{replicas: map[string]replicaSet{}}
	for _, b := range data.BrokerDatas {
		r.replicas[b.BrokerName] = b.BrokerAddrs
		r.brokers = slices.AppendSeq(r.brokers, maps.Values(b.BrokerAddrs))
	}

	for _, q := range data.QueueDatas {
		r.addQueues(topic, q)
	}

	slices.Sort(r.brokers)
	r.brokers = slices.Compact(r.brokers)
	slices.SortFunc(r.writable, compareQueues)
	slices.SortFunc(r.readable, compareQueues)
	slices.SortFunc(r.pullable, compareQueues)
	return r
}

// addQueues adds the queues that one broker has of the topic.
func (r *route) addQueues(topic string, q protocol.QueueData) {
	replicas := r.replicas[q.BrokerName]
	master := replicas.master()
	mayRead := q.Perm&protocol.PermRead != 0
	mayWrite := q.Perm&protocol.PermWrite != 0

	if mayWrite && master != "" {
		r.writable = append(r.writable, routedQueues(topic, q.BrokerName, master, q.WriteQueueNums)...)
	}
	if mayRead && master != "" {
		r.readable = append(r.readable, routedQueues(topic, q.BrokerName, master, q.ReadQueueNums)...)
	}
	if mayRead && len(replicas) > 0 {
		r.pullable = append(r.pullable, routedQueues(topic, q.BrokerName, replicas.masterOrSlave(), q.ReadQueueNums)...)
	}
}

// maxQueues bounds the number of queues that a route may have.
const maxQueues = 1 << 16

func routedQueues(topic, broker, addr string, n int32) []routedQueue {
	var out []routedQueue
	for q := range min(n, maxQueues) {
		out = append(out, routedQueue{protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: q}, addr})
	}
	return out
}

func compareQueues(a, b routedQueue) int { return a.Compare(b.MessageQueue) }

// masterAbsenceLimit is how long a client looks for the new master of a broker. After that it
// regards the broker as removed.
const masterAbsenceLimit = time.Minute

// errNoMaster means that some queues of a topic currently have no master.
var errNoMaster = i18n.Errorf("a broker of the topic has no master")

// routeWatchers notifies all clients of a driver as soon as one of them sees that the route of a topic has
// changed. Java's clients refresh routes every 30 s, which would dominate a failover. Reacting at once lets
// this driver measure only the time that the brokers need.
//
// Every change counts, also one of a read-only broker. Each member of a group computes its share from its own copy of
// the route, so some queues have no owner for as long as these copies differ.
type routeWatchers struct {
	mu       sync.Mutex
	routes   map[string]*route            // the latest, by topic
	channels map[string][]chan<- struct{} // by topic
}

func (w *routeWatchers) add(topic string, c chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.channels == nil {
		w.channels = map[string][]chan<- struct{}{}
		w.routes = map[string]*route{}
	}
	w.channels[topic] = append(w.channels[topic], c)
}

func (w *routeWatchers) remove(topic string, c chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.channels[topic] = slices.DeleteFunc(w.channels[topic], func(other chan<- struct{}) bool { return other == c })
}

// observe notifies the watchers of topic if r differs from its last route.
func (w *routeWatchers) observe(topic string, r *route) {
	w.mu.Lock()
	defer w.mu.Unlock()

	last := w.routes[topic]
	if len(w.channels[topic]) == 0 || (last != nil && last.equal(r)) {
		return
	}

	w.routes[topic] = r

	for _, c := range w.channels[topic] {
		driver.Notify(c)
	}
}

// brokerLastSeen records when each broker name of a topic last had a master.
type brokerLastSeen map[string]time.Time

// missing returns the brokers that recently had queues of the topic and now have no master. While there are
// any, the client keeps polling the route.
func (m brokerLastSeen) missing(queues []routedQueue, now time.Time) map[string]bool {
	for i := range queues {
		m[queues[i].BrokerName] = now
	}

	missing := map[string]bool{}
	for name, last := range m {
		if now.Sub(last) > masterAbsenceLimit {
			delete(m, name)
		} else if last != now {
			missing[name] = true
		}
	}

	return missing
}

// header returns the request header that names q.
func (q routedQueue) header() *protocol.TopicQueueRequestHeader {
	return &protocol.TopicQueueRequestHeader{Topic: q.Topic, QueueID: q.QueueID, BrokerName: q.BrokerName}
}

// nameServers looks up routes with failover between name servers. It also holds what the clients of a driver
// share: route watchers, log and error reporting.
type nameServers struct {
	list    *rocketmq.NameServerList
	client  *remoting.Client
	log     *slog.Logger
	cluster string // name of the cluster; "" for the only one

	next           atomic.Uint32 // index in list of the name server to try first
	areUnreachable atomic.Bool   // the last request got no response from any of them

	routeCaches sync.Map // *routeCache by the last of its topics

	watchers routeWatchers
	report   atomic.Pointer[func(driver.ClientError)] // nil: errors are only logged
}

func newNameServers(opts *Options) (*nameServers, error) {
	if len(opts.NameServers) == 0 {
		return nil, i18n.Errorf("wire: no name server given")
	}

	for _, a := range opts.NameServers {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return nil, i18n.Errorf("wire: name server %q: %w", a, err)
		}
	}

	if opts.Log == nil {
		opts.Log = slog.Default()
	}

	list := rocketmq.NewNameServerList(opts.NameServers, opts.FetchNameServers, opts.Log)
	return &nameServers{list: list, client: opts.newClient(0), log: opts.Log, cluster: opts.Cluster}, nil
}

// invoke tries the name servers in turn until one responds, even with an error code. One that does not respond
// is tried last from then on.
func (n *nameServers) invoke(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
	if n.areUnreachable.Load() {
		n.list.Refresh(ctx)
	}

	addrs := n.list.Addresses()
	count := uint32(len(addrs))
	first := n.next.Load()

	var failed error
	for tried := uint32(0); tried < count && (failed == nil || ctx.Err() == nil); tried++ {
		index := (first + tried) % count
		resp, err := n.invokeOne(ctx, addrs[index], int(count-tried), cmd)
		if err == nil || protocol.IsResponseError(err) {
			n.areUnreachable.Store(false)
			return resp, err
		}

		n.next.CompareAndSwap(index, (index+1)%count)
		failed = errors.Join(failed, err)
	}

	n.areUnreachable.Store(true)
	return nil, failed
}

// invokeOne limits a request to its share of the remaining time, so that the other name servers can still be
// tried.
func (n *nameServers) invokeOne(ctx context.Context, addr string, left int, cmd *protocol.Command) (*protocol.Command, error) {
	if left > 1 {
		limit := requestTimeout
		if end, ok := ctx.Deadline(); ok {
			limit = min(limit, time.Until(end)/time.Duration(left))
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}

	return invoke(ctx, n.client, addr, cmd)
}

// fetchRoute looks up the route of a topic, and notifies the watchers of a change.
func (n *nameServers) fetchRoute(ctx context.Context, topic string) (*route, error) {
	data, err := admin.New(n.invoke).Route(ctx, topic)
	if err != nil {
		return nil, i18n.Errorf("route of topic %s: %w", topic, err)
	}
	r := newRoute(topic, &data)
	n.watchers.observe(topic, r)
	return r, nil
}

// ErrCluster means that the user has not named one of the clusters that the name server knows.
var ErrCluster = i18n.Errorf("choose one with %s cluster=NAME", option.Set)

// brokersOfCluster returns the brokers of a cluster by name. With cluster "" it takes the only
// cluster, and returns an error if there are several. It also returns an error if there
// are clusters, but none with this name.
func brokersOfCluster(info *protocol.ClusterInfo, cluster string) (map[string]protocol.BrokerData, error) {
	found := map[string]map[string]protocol.BrokerData{}
	for name, b := range info.BrokerAddrTable {
		if found[b.Cluster] == nil {
			found[b.Cluster] = map[string]protocol.BrokerData{}
		}
		found[b.Cluster][name] = b
	}

	names := strings.Join(slices.Sorted(maps.Keys(found)), ", ")
	switch {
	case len(found) == 0:
		return nil, nil
	case cluster == "" && len(found) > 1:
		return nil, i18n.Errorf("the name server knows several clusters, %s: %w", names, ErrCluster)
	case cluster == "":
		cluster = names
	case found[cluster] == nil:
		return nil, i18n.Errorf("the name server knows no cluster %s, only %s: %w", cluster, names, ErrCluster)
	}

	return found[cluster], nil
}

// fetchMasters returns the addresses of all masters of the cluster by broker name.
func (n *nameServers) fetchMasters(ctx context.Context) (map[string]string, error) {
	info, err := admin.New(n.invoke).ClusterInfo(ctx)
	if err != nil {
		return nil, i18n.Errorf("brokers of the cluster: %w", err)
	}

	brokers, err := brokersOfCluster(&info, n.cluster)
	if err != nil {
		return nil, err
	}

	out := map[string]string{}
	for name, b := range brokers {
		if addr := b.BrokerAddrs[protocol.MasterID]; addr != "" {
			out[name] = addr
		}
	}

	if len(out) == 0 {
		return nil, i18n.Errorf("brokers of the cluster: %w", driver.ErrNoBroker)
	}
	return out, nil
}
