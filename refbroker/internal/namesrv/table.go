package namesrv

import (
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// table is what the name server knows about topics and brokers. It is not stored on disk,
// because brokers register again every 30 seconds.
type table struct {
	now func() time.Time

	mu       sync.RWMutex
	topics   map[string]map[string]*protocol.QueueData // topic, broker name
	groups   map[string]*protocol.BrokerData           // broker name
	clusters map[string]map[string]bool                // cluster, broker name
	live     map[brokerKey]*liveBroker
	filters  map[brokerKey][]string
	mappings map[string]map[string]protocol.TopicQueueMappingInfo // topic, broker name

	size     int // estimated bytes; removed entries count until reserve measures again
	measured time.Time
}

// brokerKey identifies a broker process.
type brokerKey struct{ cluster, addr string }

// liveBroker is the state of a registered broker.
type liveBroker struct {
	updated time.Time
	timeout time.Duration
	version protocol.DataVersion
	conn    *remoting.Conn // the broker is removed when it ends; only a registration sets it
	haAddr  string
}

func newTable(now func() time.Time) *table {
	return &table{
		now:      now,
		topics:   map[string]map[string]*protocol.QueueData{},
		groups:   map[string]*protocol.BrokerData{},
		clusters: map[string]map[string]bool{},
		live:     map[brokerKey]*liveBroker{},
		filters:  map[brokerKey][]string{},
		mappings: map[string]map[string]protocol.TopicQueueMappingInfo{},
	}
}

// route returns the route of a topic, or nil if no broker has it.
func (t *table) route(topic string) *protocol.TopicRouteData {
	t.mu.RLock()
	defer t.mu.RUnlock()
	d := &protocol.TopicRouteData{FilterServerTable: map[string][]string{}}
	for _, name := range slices.Sorted(maps.Keys(t.topics[topic])) {
		d.QueueDatas = append(d.QueueDatas, *t.topics[topic][name])
		group, ok := t.groups[name]
		if !ok {
			continue
		}
		d.BrokerDatas = append(d.BrokerDatas, cloneGroup(group))
		for _, addr := range group.BrokerAddrs {
			if servers, ok := t.filters[brokerKey{group.Cluster, addr}]; ok {
				d.FilterServerTable[addr] = servers
			}
		}
	}
	if len(d.BrokerDatas) == 0 {
		return nil
	}
	d.TopicQueueMappingByBroker = maps.Clone(t.mappings[topic])
	return d
}

func cloneGroup(g *protocol.BrokerData) protocol.BrokerData {
	c := *g
	c.BrokerAddrs = maps.Clone(g.BrokerAddrs)
	return c
}

// clusterInfo returns all brokers, by name and by cluster.
func (t *table) clusterInfo() *protocol.ClusterInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()
	info := &protocol.ClusterInfo{
		BrokerAddrTable:  map[string]protocol.BrokerData{},
		ClusterAddrTable: map[string][]string{},
	}
	for name, g := range t.groups {
		info.BrokerAddrTable[name] = cloneGroup(g)
	}
	for cluster, names := range t.clusters {
		info.ClusterAddrTable[cluster] = slices.Sorted(maps.Keys(names))
	}
	return info
}

// members returns the live brokers of a name.
func (t *table) members(cluster, name string) *protocol.BrokerMemberGroup {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m := &protocol.BrokerMemberGroup{Cluster: cluster, BrokerName: name, BrokerAddrs: map[int64]string{}}
	if g, ok := t.groups[name]; ok {
		m.BrokerAddrs = maps.Clone(g.BrokerAddrs)
	}
	return m
}

// topicList returns the topics for which keep returns true.
func (t *table) topicList(keep func(map[string]*protocol.QueueData) bool) *protocol.TopicList {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := &protocol.TopicList{}
	for topic, queues := range t.topics {
		if keep(queues) {
			list.TopicList = append(list.TopicList, topic)
		}
	}
	slices.Sort(list.TopicList)
	return list
}

// systemTopics returns the topics that have the names of clusters and brokers, and the
// address of one broker.
func (t *table) systemTopics() *protocol.TopicList {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := map[string]bool{}
	for cluster, names := range t.clusters {
		all[cluster] = true
		maps.Copy(all, names)
	}
	list := &protocol.TopicList{TopicList: slices.Sorted(maps.Keys(all))}
	for _, name := range slices.Sorted(maps.Keys(t.groups)) {
		if addrs := t.groups[name].BrokerAddrs; len(addrs) > 0 {
			list.BrokerAddr = addrs[lowest(addrs)]
			break
		}
	}
	return list
}

// ofCluster returns the topics that brokers of a cluster have.
func (t *table) ofCluster(cluster string) *protocol.TopicList {
	t.mu.RLock()
	names := maps.Clone(t.clusters[cluster])
	t.mu.RUnlock()
	return t.topicList(func(queues map[string]*protocol.QueueData) bool {
		for name := range queues {
			if names[name] {
				return true
			}
		}
		return false
	})
}

// addTopic adds a topic to registered brokers. If one of them is not registered, it does nothing.
func (t *table) addTopic(topic string, queues []protocol.QueueData) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	growth := 0
	for _, q := range queues {
		if t.groups[q.BrokerName] == nil {
			return nil
		}
		growth += t.routeGrowth(topic, q.BrokerName)
	}
	if err := t.reserve(growth); err != nil {
		return err
	}
	for _, q := range queues {
		t.setQueues(topic, q)
	}
	return nil
}

func (t *table) setQueues(topic string, q protocol.QueueData) {
	if t.topics[topic] == nil {
		t.topics[topic] = map[string]*protocol.QueueData{}
	}
	t.topics[topic][q.BrokerName] = &q
}

// deleteTopic removes a topic from all brokers, or from those of one cluster.
func (t *table) deleteTopic(topic, cluster string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if cluster == "" {
		delete(t.topics, topic)
		delete(t.mappings, topic)
		return
	}
	for name := range t.clusters[cluster] {
		t.dropQueues(topic, name)
		delete(t.mappings[topic], name)
	}
}

// dropQueues removes a topic from one broker name.
func (t *table) dropQueues(topic, name string) {
	queues, ok := t.topics[topic]
	if !ok {
		return
	}
	delete(queues, name)
	if len(queues) == 0 {
		delete(t.topics, topic)
	}
}

// setPerm changes the permission of all topics of a broker name, and returns their number.
// The change lasts until the broker registers the topics again.
func (t *table) setPerm(name string, change func(perm int32) int32) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := 0
	for _, queues := range t.topics {
		if q := queues[name]; q != nil {
			q.Perm = change(q.Perm)
			n++
		}
	}
	return n
}

// version returns the data version of a broker's last registration, or nil if there was none.
func (t *table) version(key brokerKey) *protocol.DataVersion {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if l := t.live[key]; l != nil {
		v := l.version
		return &v
	}
	return nil
}

// refresh records that a registered broker is alive.
func (t *table) refresh(key brokerKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.live[key]; l != nil {
		l.updated = t.now()
	}
}

func lowest(addrs map[int64]string) int64 {
	if len(addrs) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Keys(addrs)))
}
