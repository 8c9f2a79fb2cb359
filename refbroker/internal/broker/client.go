package broker

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Values of heartbeats.
const (
	consumePassively = "CONSUME_PASSIVELY"
	consumeActively  = "CONSUME_ACTIVELY"
	broadcasting     = "BROADCASTING"
)

// client is a connected client, as a member of one group.
type client struct {
	id       string
	user     string // access key of its heartbeat; empty if that is not signed
	conn     *remoting.Conn
	language protocol.Language
	version  int32
	seen     time.Time // of the last heartbeat
}

// consumerGroup holds the consumers of a group and their subscriptions. All members should have
// the same subscriptions; those of the last heartbeat count.
type consumerGroup struct {
	name             string
	consumeType      string
	messageModel     string
	consumeFromWhere string
	subscriptions    map[string]*subscription
	clients          map[*remoting.Conn]*client
	fingerprint      int32

	payer *remoting.Conn // the member whose account is charged cost bytes for subscriptions
	cost  int64
}

// clients are all producers and consumers that have sent a heartbeat.
//
// When the members or the subscribed topics of a group change, notify is called with the
// connections of the group. The lock is not held then.
type clients struct {
	now    func() time.Time
	notify func(group string, conns []*remoting.Conn)
	left   func(group string) // called when a group has lost its last member; may be nil

	mu          sync.RWMutex
	consumers   map[string]*consumerGroup
	producers   map[string]map[*remoting.Conn]*client
	replies     map[string]*client                  // by client id of a producer: who gets the replies to it
	watched     map[*remoting.Conn]time.Time        // the last heartbeat on each; gone is called when one of these ends
	joined      map[*remoting.Conn]map[joined]int64 // the groups of each connection, with what its account is charged for them
	producing   map[producerID]int                  // in how many producer groups
	inline      map[offsetKey]*subscription         // subscriptions from pull requests, not from heartbeats
	inlineBytes int                                 // estimated memory of inline
}

// joined is a group of a connection. When thousands of connections end at once, there is no time to look
// for each of them in thousands of groups, because pulls need the lock too.
type joined struct {
	group    string
	producer bool
}

// producerID is a client id on a connection.
type producerID struct {
	conn *remoting.Conn
	id   string
}

// Memory that members count against the budget, in bytes, without the texts.
const (
	memberCost       = 768 // with a group of its own
	subscriptionCost = 384
	tagCost          = 48
)

// maxGroups limits the groups of one connection, and so the work under mu when it ends.
const maxGroups = 10_000

func newClients(now func() time.Time, notify func(string, []*remoting.Conn)) *clients {
	return &clients{
		now: now, notify: notify, consumers: map[string]*consumerGroup{},
		producers: map[string]map[*remoting.Conn]*client{}, replies: map[string]*client{},
		watched: map[*remoting.Conn]time.Time{}, joined: map[*remoting.Conn]map[joined]int64{},
		producing: map[producerID]int{},
		inline:    map[offsetKey]*subscription{},
	}
}

// inlineLife is how long the subscription of a pull request is kept for the statistics.
const inlineLife = 10 * time.Minute

// maxKeptExpression is the length of the longest expression that is kept, in bytes. A longer one
// lives only as long as its request, which the memory budget covers.
const maxKeptExpression = 8 << 10

// watch records a heartbeat. If it is the first one on its connection, the caller has to make sure that gone
// is called when the connection ends. The caller holds mu.
func (t *clients) watch(c *client) (first bool) {
	_, known := t.watched[c.conn]
	t.watched[c.conn] = c.seen
	return !known
}

// join notes a group of a connection. The caller holds mu.
func (t *clients) join(c *client, g joined) {
	if t.joined[c.conn] == nil {
		t.joined[c.conn] = map[joined]int64{}
	}
	cost := int64(memberCost + len(g.group) + len(c.id) + len(c.user))
	c.conn.Account().Release(t.joined[c.conn][g])
	c.conn.Account().Charge(cost)
	t.joined[c.conn][g] = cost
}

// groupCount returns in how many groups a connection is.
func (t *clients) groupCount(conn *remoting.Conn) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.joined[conn])
}

// chargeTo moves the cost of the group's subscriptions to a member, or releases it if payer is nil.
func (g *consumerGroup) chargeTo(payer *remoting.Conn) {
	if g.payer != nil {
		g.payer.Account().Release(g.cost)
	}
	if g.payer, g.cost = payer, 0; payer == nil {
		return
	}
	for _, s := range g.subscriptions {
		g.cost += int64(subscriptionCost + len(s.Topic) + len(s.SubString) + len(s.ExpressionType) + tagCost*len(s.CodeSet))
		for _, tag := range s.TagsSet {
			g.cost += int64(tagCost + len(tag))
		}
	}
	payer.Account().Charge(g.cost)
}

// part is the opposite of join. The caller holds mu.
func (t *clients) part(conn *remoting.Conn, g joined) {
	conn.Account().Release(t.joined[conn][g])
	delete(t.joined[conn], g)
	if len(t.joined[conn]) == 0 {
		delete(t.joined, conn)
	}
}

// register adds a member to a consumer group, and reports whether it is new or the group's topics
// have changed. With keepSubscriptions, an empty data.SubscriptionDataSet changes nothing.
func (t *clients) register(c client, data *protocol.ConsumerData, fingerprint int32, keepSubscriptions, notify bool) bool {
	t.mu.Lock()
	g := t.consumers[data.GroupName]
	if g == nil {
		g = &consumerGroup{
			name: data.GroupName, subscriptions: map[string]*subscription{},
			clients: map[*remoting.Conn]*client{},
		}
		t.consumers[g.name] = g
	}
	g.consumeType, g.messageModel, g.consumeFromWhere = data.ConsumeType, data.MessageModel, data.ConsumeFromWhere
	g.fingerprint = fingerprint
	old := g.clients[c.conn]
	g.clients[c.conn] = &c
	t.join(&c, joined{g.name, false})
	changed := old == nil
	if !keepSubscriptions {
		changed = g.subscribe(data.SubscriptionDataSet) || changed
		g.chargeTo(c.conn)
	}
	watch := t.watch(&c)
	var told []*remoting.Conn
	if changed && notify && data.MessageModel != broadcasting {
		told = g.conns()
	}
	t.mu.Unlock()
	if watch {
		c.conn.OnClose(func() { t.gone(c.conn) })
	}
	if told != nil {
		t.notify(data.GroupName, told)
	}
	return changed
}

// subscribe makes subs the subscriptions of the group, and reports whether the set of topics has
// changed. It replaces a subscription only by one with a larger version.
func (g *consumerGroup) subscribe(subs []protocol.SubscriptionData) bool {
	changed := false
	wanted := make(map[string]bool, len(subs))
	for i := range subs {
		wanted[subs[i].Topic] = true
		old := g.subscriptions[subs[i].Topic]
		if old == nil || subs[i].SubVersion > old.SubVersion {
			g.subscriptions[subs[i].Topic] = newSubscription(subs[i])
		}
		changed = changed || old == nil
	}
	for topic := range g.subscriptions {
		if !wanted[topic] {
			delete(g.subscriptions, topic)
			changed = true
		}
	}
	return changed
}

func (g *consumerGroup) conns() []*remoting.Conn {
	return slices.AppendSeq(make([]*remoting.Conn, 0, len(g.clients)), maps.Keys(g.clients))
}

// registerProducer adds a member to a producer group.
func (t *clients) registerProducer(group string, c client) {
	t.mu.Lock()
	members := t.producers[group]
	if members == nil {
		members = map[*remoting.Conn]*client{}
	}
	if old := members[c.conn]; old != nil && old.id != c.id {
		t.leaveProducers(group, c.conn)
	}
	if members[c.conn] == nil {
		t.producing[producerID{c.conn, c.id}]++
	}
	t.producers[group], members[c.conn] = members, &c
	t.join(&c, joined{group, true})
	if owner := t.replies[c.id]; owner == nil || owner.user == c.user { // another user must not take over the id
		t.replies[c.id] = &c
	}
	watch := t.watch(&c)
	t.mu.Unlock()
	if watch {
		c.conn.OnClose(func() { t.gone(c.conn) })
	}
}

// replyTo returns the connection for replies to a client: the one of its last heartbeat as a
// producer, or nil if it has no producer.
func (t *clients) replyTo(id string) *remoting.Conn {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if c := t.replies[id]; c != nil {
		return c.conn
	}
	return nil
}

// leaveProducers removes a connection from a producer group. A client that is in no group any
// more gets no replies. The caller holds mu.
func (t *clients) leaveProducers(group string, conn *remoting.Conn) {
	members := t.producers[group]
	c := members[conn]
	if c == nil {
		return
	}
	delete(members, conn)
	t.part(conn, joined{group, true})
	if len(members) == 0 {
		delete(t.producers, group)
	}
	who := producerID{conn, c.id}
	if t.producing[who]--; t.producing[who] > 0 {
		return
	}
	delete(t.producing, who)
	if owner := t.replies[c.id]; owner != nil && owner.conn == conn {
		delete(t.replies, c.id)
	}
}

// unregister removes a connection from a consumer group.
func (t *clients) unregister(group string, conn *remoting.Conn, notify bool) {
	t.mu.Lock()
	g := t.consumers[group]
	conns, removed := t.leave(g, conn)
	model := ""
	if g != nil {
		model = g.messageModel
	}
	t.mu.Unlock()
	if removed && len(conns) == 0 {
		t.over(group)
	}
	if removed && notify && model != broadcasting {
		t.notify(group, conns)
	}
}

// leave removes a connection from a group, and returns the remaining ones. The caller holds mu.
func (t *clients) leave(g *consumerGroup, conn *remoting.Conn) (left []*remoting.Conn, removed bool) {
	if g == nil || g.clients[conn] == nil {
		return nil, false
	}
	delete(g.clients, conn)
	t.part(conn, joined{g.name, false})
	if len(g.clients) == 0 {
		delete(t.consumers, g.name)
	}
	left = g.conns()
	if len(left) == 0 {
		g.chargeTo(nil)
	} else if g.payer == conn {
		g.chargeTo(left[0])
	}
	return left, true
}

// unregisterProducer removes a connection from a producer group.
func (t *clients) unregisterProducer(group string, conn *remoting.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leaveProducers(group, conn)
}

// gone removes a connection that has ended from all groups.
func (t *clients) gone(conn *remoting.Conn) {
	t.mu.Lock()
	delete(t.watched, conn)
	t.mu.Unlock()
	t.remove(conn, func(*client) bool { return true })
}

// remove removes a connection from the groups in which ended is true for it.
func (t *clients) remove(conn *remoting.Conn, ended func(*client) bool) {
	type change struct {
		group string
		left  []*remoting.Conn
	}
	var changes []change
	var over []string
	t.mu.Lock()
	for in := range t.joined[conn] {
		if in.producer {
			if ended(t.producers[in.group][conn]) {
				t.leaveProducers(in.group, conn)
			}
			continue
		}
		g := t.consumers[in.group]
		if !ended(g.clients[conn]) {
			continue
		}
		left, _ := t.leave(g, conn)
		if len(left) == 0 {
			over = append(over, g.name)
		}
		if g.messageModel != broadcasting {
			changes = append(changes, change{g.name, left})
		}
	}
	t.mu.Unlock()
	t.over(over...)
	for _, c := range changes {
		t.notify(c.group, c.left)
	}
}

// over calls left for groups that have lost their last member.
func (t *clients) over(groups ...string) {
	if t.left == nil {
		return
	}
	for _, group := range groups {
		t.left(group)
	}
}

// expire removes members without a heartbeat for the time life. If no other group has had a heartbeat on their
// connection either, it is closed. Otherwise the client still uses it: client-go does not tell when one of several
// consumers or producers in a process has ended, and the others would wait for answers until their time is over.
func (t *clients) expire(life time.Duration) {
	var late, silent []*remoting.Conn
	t.mu.Lock()
	now := t.now()
	limit := now.Add(-life)
	for _, g := range t.consumers {
		late = appendLate(late, g.clients, limit)
	}
	for _, members := range t.producers {
		late = appendLate(late, members, limit)
	}
	for _, conn := range late {
		if t.watched[conn].Before(limit) {
			silent = append(silent, conn)
		}
	}
	for k, s := range t.inline {
		if now.Sub(s.made) > inlineLife {
			delete(t.inline, k)
			t.inlineBytes -= inlineSize(k, s)
		}
	}
	t.mu.Unlock()
	for _, conn := range silent {
		conn.Close()
	}
	for _, conn := range late {
		t.remove(conn, func(c *client) bool { return c.seen.Before(limit) })
	}
}

func appendLate(late []*remoting.Conn, members map[*remoting.Conn]*client, limit time.Time) []*remoting.Conn {
	for conn, c := range members {
		if c.seen.Before(limit) {
			late = append(late, conn)
		}
	}
	return late
}

// ids returns the client ids of a consumer group, sorted.
func (t *clients) ids(group string) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil {
		return nil
	}
	var ids []string
	for _, c := range g.clients {
		ids = append(ids, c.id)
	}
	slices.SortFunc(ids, protocol.CompareUTF16)
	return slices.Compact(ids)
}

// find returns the member of a consumer group with a client id. groupOnline says whether
// the group has members.
func (t *clients) find(group, id string) (c client, ok, groupOnline bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil {
		return client{}, false, false
	}
	for _, c := range g.clients {
		if c.id == id {
			return *c, true, true
		}
	}
	return client{}, false, true
}

// subscriptionOf returns a group's subscription of a topic, from its heartbeats, or nil if there is
// none. It also returns the group's message model. ok says whether the group is online.
func (t *clients) subscriptionOf(group, topic string) (s *subscription, model string, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[group]
	if g == nil {
		return nil, "", false
	}
	return g.subscriptions[topic], g.messageModel, true
}

// inlineSubscription returns the subscription for a pull request that has its own expression, or
// nil if the expression is wrong. It is kept for the next request with the same expression.
func (t *clients) inlineSubscription(k offsetKey, expression, kind string) *subscription {
	t.mu.RLock()
	s := t.inline[k]
	now := t.now()
	t.mu.RUnlock()
	if s != nil && s.expression == expression && s.kind == kind && now.Sub(s.made) < inlineLife/2 {
		return s
	}
	if isTagType(kind) && tagSeparators(expression) || !isTagType(kind) && expression == "" {
		return nil
	}
	s = parseSubscription(strings.Clone(k.topic), strings.Clone(expression), strings.Clone(kind), now)
	if len(expression)+len(kind) > maxKeptExpression {
		return s
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if growth := inlineSize(k, s) - inlineSize(k, t.inline[k]); !exceeds(t.inlineBytes, growth, maxInlineBytes) {
		t.inline[k.clone()] = s
		t.inlineBytes += growth
	}
	return s
}

// inlineSize estimates the memory of a cached subscription, which may be nil.
func inlineSize(k offsetKey, s *subscription) int {
	switch {
	case s == nil:
		return 0
	case s.inline != nil:
		return subscriptionCost + filterSize(k.topic, k.group, s.expression)
	}
	return subscriptionCost + 2*len(k.topic) + len(k.group) + len(s.expression) + len(s.kind) + tagCost*len(s.TagsSet)
}

// fingerprintOf returns the fingerprint of a group's last heartbeat.
func (t *clients) fingerprintOf(group string) (int32, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if g := t.consumers[group]; g != nil {
		return g.fingerprint, true
	}
	return 0, false
}

// subscribed returns what the groups that are online subscribe to.
func (t *clients) subscribed() []offsetKey {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var all []offsetKey
	for name, g := range t.consumers {
		for topic := range g.subscriptions {
			all = append(all, offsetKey{topic, name})
		}
	}
	return all
}

// consuming returns the online groups that subscribe to a topic.
func (t *clients) consuming(topic string) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var names []string
	for name, g := range t.consumers {
		if g.subscriptions[topic] != nil {
			names = append(names, name)
		}
	}
	return names
}

// mayConsume reports whether a group may be consuming a topic. It does if its heartbeats or its
// pulls subscribe to the topic. It also may if its heartbeats name no topic at all, as those of
// consumers that choose their queues themselves.
func (t *clients) mayConsume(k offsetKey) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.consumers[k.group]
	return g == nil || len(g.subscriptions) == 0 || g.subscriptions[k.topic] != nil || t.inline[k] != nil ||
		isRetryTopic(k.topic) && t.inline[offsetKey{normalTopic(k.topic, k.group), k.group}] != nil
}
