package namesrv

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// routeTable holds topics and brokers (Java: RouteInfoManager). It is not saved, because brokers register again
// every 30 seconds.
type routeTable struct {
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
	former  *remoting.Conn // the one that conn has replaced, or nil
	haAddr  string
}

func newRouteTable(now func() time.Time) *routeTable {
	return &routeTable{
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
func (t *routeTable) route(topic string) *protocol.TopicRouteData {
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
func (t *routeTable) clusterInfo() *protocol.ClusterInfo {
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
func (t *routeTable) members(cluster, name string) *protocol.BrokerMemberGroup {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m := &protocol.BrokerMemberGroup{Cluster: cluster, BrokerName: name, BrokerAddrs: map[int64]string{}}
	if g, ok := t.groups[name]; ok {
		m.BrokerAddrs = maps.Clone(g.BrokerAddrs)
	}
	return m
}

// topicList returns the topics for which keep returns true.
func (t *routeTable) topicList(keep func(map[string]*protocol.QueueData) bool) *protocol.TopicList {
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

// systemTopics returns the topics that have the names of clusters and brokers, and the address of one broker.
func (t *routeTable) systemTopics() *protocol.TopicList {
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
			list.BrokerAddr = addrs[minID(addrs)]
			break
		}
	}

	return list
}

// clusterTopics returns the topics that brokers of a cluster have.
func (t *routeTable) clusterTopics(cluster string) *protocol.TopicList {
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
func (t *routeTable) addTopic(topic string, queues []protocol.QueueData) error {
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

func (t *routeTable) setQueues(topic string, q protocol.QueueData) {
	if t.topics[topic] == nil {
		t.topics[topic] = map[string]*protocol.QueueData{}
	}
	t.topics[topic][q.BrokerName] = &q
}

// deleteTopic removes a topic from all brokers, or from those of one cluster.
func (t *routeTable) deleteTopic(topic, cluster string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if cluster == "" {
		delete(t.topics, topic)
		delete(t.mappings, topic)
		return
	}

	for name := range t.brokerNames(cluster) {
		t.deleteQueues(topic, name)
		delete(t.mappings[topic], name)
	}
}

// hasQueues reports whether deleteTopic would remove any queues.
func (t *routeTable) hasQueues(topic, cluster string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()

	names := t.brokerNames(cluster)
	for name := range t.topics[topic] {
		if cluster == "" || names[name] {
			return true
		}
	}

	return false
}

// brokerNames returns the broker names of a cluster, or the one after protocol.PrefixOneBroker. The caller holds mu.
func (t *routeTable) brokerNames(cluster string) map[string]bool {
	if name, ok := strings.CutPrefix(cluster, protocol.PrefixOneBroker); ok {
		return map[string]bool{name: true}
	}
	return t.clusters[cluster]
}

// deleteQueues removes a topic from one broker name.
func (t *routeTable) deleteQueues(topic, name string) {
	delete(t.topics[topic], name)
	if len(t.topics[topic]) == 0 {
		delete(t.topics, topic)
	}
}

// setPerm changes the permission of all topics of a broker name, and returns their number.
// The change lasts until the broker registers the topics again.
func (t *routeTable) setPerm(name string, change func(perm int32) int32) int {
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
func (t *routeTable) version(key brokerKey) *protocol.DataVersion {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if l := t.live[key]; l != nil {
		return new(l.version)
	}
	return nil
}

// refresh records that a registered broker is alive.
func (t *routeTable) refresh(key brokerKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.live[key]; l != nil {
		l.updated = t.now()
	}
}

func minID(addrs map[int64]string) int64 {
	if len(addrs) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Keys(addrs)))
}

const (
	masterID       = 0
	defaultTimeout = 120 * time.Second // for a broker that does not send a timeout
)

// errNotRegistered rejects a single-topic registration from a broker that is not registered yet. The text is
// Java's.
var errNotRegistered = errors.New("register broker failed")

// registration is one REGISTER_BROKER request.
type registration struct {
	key                 brokerKey
	name                string
	id                  int64
	haAddr              string
	zone                string
	timeout             time.Duration // 0: defaultTimeout
	isV5                bool          // the broker sent enableActingMaster, as version 5 does
	acting              bool          // slaves may act as master
	topics              protocol.TopicConfigTable
	filters             []string // nil: the request has no list
	conn                *remoting.Conn
	deleteMissingTopics bool // delete the routes of topics that are not in topics
}

// unregistration is a request to remove a broker from the table.
type unregistration struct {
	key  brokerKey
	name string
	id   int64
	conn *remoting.Conn // if set, only while the broker is registered over it
	from *remoting.Conn // of the request, if there was one
}

// registerResult tells a slave the addresses of its master.
type registerResult struct {
	haAddr, masterAddr string
	isNew              bool // the broker was not in the table, or had another id
}

// register adds a broker and its topics to the table. It fails with errNotRegistered or errRouteLimit.
func (t *routeTable) register(r *registration) (_ registerResult, _ *minIDChange, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if err := t.reserve(t.growth(r)); err != nil {
		return registerResult{}, nil, err
	}

	g, first := t.group(r)
	before := maps.Clone(g.BrokerAddrs)

	// A slave that has become master is still listed under its old id.
	maps.DeleteFunc(g.BrokerAddrs, func(id int64, addr string) bool { return addr == r.key.addr && id != r.id })
	if t.conflicts(g, r) {
		delete(t.live, r.key)
		return registerResult{}, nil, nil
	}

	old, known := g.BrokerAddrs[r.id]
	if !known && len(r.topics.TopicConfigTable) == 1 {
		return registerResult{}, nil, errNotRegistered
	}

	g.BrokerAddrs[r.id] = r.key.addr
	first = first || old == ""
	prime := r.isV5 && r.id != masterID && r.id == minID(g.BrokerAddrs)
	if r.id == masterID || prime {
		t.applyTopics(r, g, first, prime)
	}

	t.setLive(r)
	resp := t.master(g, r)
	resp.isNew = before[r.id] != r.key.addr
	return resp, t.minIDChangeAfter(before, r), nil
}

// group returns the brokers with r's name, and whether r is the first one.
func (t *routeTable) group(r *registration) (*protocol.BrokerData, bool) {
	if t.clusters[r.key.cluster] == nil {
		t.clusters[r.key.cluster] = map[string]bool{}
	}

	t.clusters[r.key.cluster][r.name] = true
	g, known := t.groups[r.name]
	if !known {
		g = &protocol.BrokerData{Cluster: r.key.cluster, BrokerName: r.name, BrokerAddrs: map[int64]string{}}
		t.groups[r.name] = g
	}

	g.EnableActingMaster = r.acting
	g.ZoneName = r.zone
	return g, !known
}

// conflicts reports whether another live broker has r's id and was elected in a later epoch.
func (t *routeTable) conflicts(g *protocol.BrokerData, r *registration) bool {
	old, known := g.BrokerAddrs[r.id]
	if !known || old == r.key.addr {
		return false
	}
	l := t.live[brokerKey{r.key.cluster, old}]
	return l != nil && l.version.StateVersion > r.topics.DataVersion.StateVersion
}

func (t *routeTable) applyTopics(r *registration, g *protocol.BrokerData, first, prime bool) {
	if r.deleteMissingTopics && len(r.topics.TopicQueueMappingInfoMap) == 0 {
		t.deleteMissingTopics(r)
	}

	l := t.live[r.key]
	changed := first || l == nil || l.version != r.topics.DataVersion
	for _, c := range r.topics.TopicConfigTable {
		if !changed && t.topics[c.TopicName][r.name] != nil {
			continue
		}

		perm := c.Perm
		if prime && g.EnableActingMaster {
			perm &^= protocol.PermWrite
		}

		t.setQueues(c.TopicName, protocol.QueueData{
			BrokerName:     r.name,
			ReadQueueNums:  c.ReadQueueNums,
			WriteQueueNums: c.WriteQueueNums,
			Perm:           perm,
			TopicSysFlag:   c.TopicSysFlag,
		})
	}

	t.applyMappings(r)
}

// deleteMissingTopics removes the topics of r's name that r does not have.
func (t *routeTable) deleteMissingTopics(r *registration) {
	for topic, queues := range t.topics {
		if _, has := r.topics.TopicConfigTable[topic]; !has && queues[r.name] != nil {
			t.deleteQueues(topic, r.name)
		}
	}
}

func (t *routeTable) applyMappings(r *registration) {
	for topic, m := range r.topics.TopicQueueMappingInfoMap {
		if t.mappings[topic] == nil {
			t.mappings[topic] = map[string]protocol.TopicQueueMappingInfo{}
		}
		t.mappings[topic][m.BrokerName] = m
	}
}

func (t *routeTable) setLive(r *registration) {
	var former *remoting.Conn
	if l := t.live[r.key]; l != nil && l.conn == r.conn {
		former = l.former
	} else if l != nil {
		former = l.conn
	}

	t.live[r.key] = &liveBroker{t.now(), cmp.Or(r.timeout, defaultTimeout), r.topics.DataVersion, r.conn, former, r.haAddr}

	switch {
	case len(r.filters) > 0:
		t.filters[r.key] = r.filters
	case r.filters != nil:
		delete(t.filters, r.key)
	}
}

// master returns the addresses of r's master, if that is alive.
func (t *routeTable) master(g *protocol.BrokerData, r *registration) registerResult {
	addr, ok := g.BrokerAddrs[masterID]
	if r.id == masterID || !ok {
		return registerResult{}
	}

	l := t.live[brokerKey{r.key.cluster, addr}]
	if l == nil {
		return registerResult{}
	}
	return registerResult{haAddr: l.haAddr, masterAddr: addr}
}

// unregister removes brokers. It returns the groups that now have another lowest id, if
// that broker may act as master.
func (t *routeTable) unregister(batch []unregistration) (changes []*minIDChange) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, u := range batch {
		// The broker may have registered again on another connection. A partition can also delay the request of a
		// process until the next one has registered.
		if l := t.live[u.key]; l != nil {
			isOfOtherConn := u.conn != nil && u.conn != l.conn
			isFromFormerProcess := u.from != nil && u.from == l.former
			if isOfOtherConn || isFromFormerProcess {
				continue
			}
		}

		delete(t.live, u.key)
		delete(t.filters, u.key)
		g := t.groups[u.name]
		minimum := false
		if g != nil {
			minimum = g.BrokerAddrs[minID(g.BrokerAddrs)] == u.key.addr
			maps.DeleteFunc(g.BrokerAddrs, func(_ int64, addr string) bool { return addr == u.key.addr })
		}

		switch {
		case g == nil:
		case len(g.BrokerAddrs) == 0:
			t.deleteBrokerName(u)
		case g.EnableActingMaster && minID(g.BrokerAddrs) > masterID:
			t.wipeWrite(u.name)
		}

		if minimum && g.EnableActingMaster && len(g.BrokerAddrs) > 0 {
			changes = append(changes, &minIDChange{members: maps.Clone(g.BrokerAddrs), offline: u.key.addr})
		}
	}

	return changes
}

// deleteBrokerName removes a broker name without brokers, and its topics.
func (t *routeTable) deleteBrokerName(u unregistration) {
	delete(t.groups, u.name)
	delete(t.clusters[u.key.cluster], u.name)
	if len(t.clusters[u.key.cluster]) == 0 {
		delete(t.clusters, u.key.cluster)
	}
	for topic := range t.topics {
		t.deleteQueues(topic, u.name)
	}
}

// wipeWrite removes the write permission from all topics of a name that has lost its master.
func (t *routeTable) wipeWrite(name string) {
	for _, queues := range t.topics {
		if q := queues[name]; q != nil {
			q.Perm &^= protocol.PermWrite
		}
	}
}

// expired returns the brokers whose heartbeat has timed out.
func (t *routeTable) expired() []unregistration {
	now := t.now()
	return t.find(func(l *liveBroker) bool { return l.updated.Add(l.timeout).Before(now) })
}

// brokersOnConn returns the brokers that are registered over a connection.
func (t *routeTable) brokersOnConn(c *remoting.Conn) []unregistration {
	return t.find(func(l *liveBroker) bool { return l.conn == c })
}

func (t *routeTable) find(match func(*liveBroker) bool) []unregistration {
	t.mu.RLock()
	defer t.mu.RUnlock()

	var found []unregistration
	for key, l := range t.live {
		if !match(l) {
			continue
		}

		for name, g := range t.groups {
			for id, addr := range g.BrokerAddrs {
				if g.Cluster == key.cluster && addr == key.addr {
					found = append(found, unregistration{key: key, name: name, id: id, conn: l.conn})
				}
			}
		}
	}

	return found
}

// conn returns the connection over which a broker registered.
func (t *routeTable) conn(key brokerKey) *remoting.Conn {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if l := t.live[key]; l != nil {
		return l.conn
	}
	return nil
}

// exposeActingMaster gives the acting master the broker id 0 in a route, so that consumers find it. It applies
// only to broker names on which the topic is not writable, and not to the topics that brokers use to find their
// replicas.
func exposeActingMaster(topic string, d *protocol.TopicRouteData) {
	if strings.HasPrefix(topic, protocol.PrefixMembers) {
		return
	}

	writable := map[string]bool{}
	for _, q := range d.QueueDatas {
		writable[q.BrokerName] = q.Perm&protocol.PermWrite != 0
	}

	for _, b := range d.BrokerDatas {
		if _, has := b.BrokerAddrs[masterID]; has || !b.EnableActingMaster || writable[b.BrokerName] || len(b.BrokerAddrs) == 0 {
			continue
		}
		minimum := minID(b.BrokerAddrs)
		b.BrokerAddrs[masterID] = b.BrokerAddrs[minimum]
		delete(b.BrokerAddrs, minimum)
	}
}

// minIDChange is a change of the lowest broker id in a replica group (NOTIFY_MIN_BROKER_ID_CHANGE).
type minIDChange struct {
	members map[int64]string // the current members
	offline string           // the address of the broker that left, or
	haAddr  string           // the HA address of the broker that joined
}

// minIDChangeAfter returns the change that a registration has caused, or nil. before are the previous members;
// if there were none, there is nobody to notify.
func (t *routeTable) minIDChangeAfter(before map[int64]string, r *registration) *minIDChange {
	if len(before) == 0 || r.id >= minID(before) {
		return nil
	}
	return &minIDChange{members: maps.Clone(t.groups[r.name].BrokerAddrs), haAddr: r.haAddr}
}

// notifyMinID sends a change to the members that were there before and still are.
func (n *NameServer) notifyMinID(c *minIDChange) {
	if c == nil || !n.config.Get().NotifyMinBrokerIDChanged || len(c.members) == 0 {
		return
	}

	minimum := minID(c.members)
	for id, addr := range c.members {
		if id == minimum && c.offline == "" && len(c.members) > 1 {
			continue
		}

		cmd := protocol.NewRequest(protocol.CodeNotifyMinBrokerIDChange, &protocol.NotifyMinBrokerIDChangeRequestHeader{
			MinBrokerID:       minimum,
			MinBrokerAddr:     c.members[minimum],
			OfflineBrokerAddr: c.offline,
			HABrokerAddr:      c.haAddr,
		})
		if err := n.client.Oneway(addr, cmd); err != nil {
			n.log.Info("cannot notify a broker of the lowest broker id", "addr", addr, "err", err)
		}
	}
}
