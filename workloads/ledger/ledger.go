package ledger

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

const (
	// maxLocations bounds the messages whose place (broker, queue, offset) the ledger
	// remembers from their acknowledgement until they are received. Other lost messages are
	// counted and named as well, but without a place.
	maxLocations = 1 << 18
	// recentLocations is how many of the latest messages, of all producers, have their places in
	// a table, which is the cheapest way.
	recentLocations = 1 << 16
	// maxQueue bounds the queue numbers that a ledger accepts from brokers.
	maxQueue = 1 << 12
	// maxBrokers bounds the number of brokers.
	maxBrokers = 1 << 10
)

// Config lists the producers and consumer groups of a ledger.
type Config struct {
	Run       uint64
	Producers []Producer // of the whole run, by number, including those of other generators
	Groups    []Group
	Ordered   bool // check the order of each key
	Queues    int  // of all topics on one broker; it sizes the offset rings

	// OnExpected, if not nil, is called for each delivery that a group should get, once the message is
	// acknowledged or was received without an acknowledgement. intended is in Unix nanoseconds. It is called
	// with locks held, and must not call the ledger.
	OnExpected func(group int, intended int64, delayed bool)
}

// Producer is one producer instance as the ledger sees it.
type Producer struct {
	Topic  string
	Remote bool // it belongs to another generator: this ledger does not know what it sends
	// Unordered exempts its messages from the check of order.
	Unordered bool
	// MessagesPerKey is how many messages a key has; 0 if not known. After that many the ledger can
	// forget the key. With 1 there is no order to check.
	MessagesPerKey int
	// Steps are the tags of a key's messages in their order, if each message has the tag of
	// its step. A group that subscribes to some of them receives fewer messages of a key.
	Steps []string
}

// Group is one consumer group as the ledger sees it.
type Group struct {
	Name  string
	Topic string
	Tags  string // subscription expression
	// SQL is an expression over properties instead of Tags. The ledger evaluates it with
	// Match. Without Match it cannot know which messages the group should receive, and so
	// reports none as lost. What the group does receive is checked as for any other.
	SQL   string
	Match func(tag string, properties []driver.Property) bool
	// Members is the number of members of a broadcast group. Each of them should receive
	// every message, and is accounted for separately.
	Members int
	// InvisibleTime is set for a group that pops: how long the broker waits for the
	// acknowledgement of a message before it delivers it again.
	InvisibleTime time.Duration
	// MaySkip says that the group can pass over offsets although it has no filter and does
	// not pop.
	MaySkip bool
}

// Ledger accounts for every message by its identity. It needs memory only for messages that
// are in flight or missing, see results.SequenceSet. Its state is a results.state,
// which can be saved during the run.
//
// Lock order: events, view, queue, account, topicRings, state.
type Ledger struct {
	state

	unsharded bool // there is only one generator
	groups    []Group
	byGroup   [][]int // views of each group

	topics    map[string]*topicRings
	ringShift int

	brokerNames atomic.Pointer[[]string] // as in state
	now         atomic.Int64             // Unix nanoseconds of the last tick
	eventMu     sync.Mutex               // one event of a group at a time
}

// New makes the ledger of a run.
func New(c Config) *Ledger {
	l := &Ledger{unsharded: true, groups: c.Groups, state: state{run: c.Run}}
	l.brokerNames.Store(new([]string))
	l.topics, l.ringShift = map[string]*topicRings{}, ringShift(c.Queues)
	for i := range c.Groups {
		l.addSubscribers(&c.Groups[i], c.OnExpected)
	}
	for n := range c.Producers {
		l.addAccount(n, &c.Producers[n], c)
	}
	return l
}

func (l *Ledger) addSubscribers(g *Group, onExpected func(int, int64, bool)) {
	var views []int
	for m := range max(1, g.Members) {
		v := &subscriber{
			groupName: g.Name, topic: g.Topic, member: -1, filterUnknown: g.SQL != "" && g.Match == nil,
			index: len(l.subscribers), group: len(l.byGroup), onExpected: onExpected, match: g.Match, invisibleTime: g.InvisibleTime,
		}
		if g.Members > 0 {
			v.member = int64(m)
		} else if g.InvisibleTime > 0 {
			v.member = popMember
		}
		if g.SQL == "" {
			v.filter = parseTagFilter(g.Tags)
		}
		v.contiguous = g.SQL == "" && v.filter == nil && g.InvisibleTime == 0 && !g.MaySkip
		v.name = v.displayName()
		v.queueTable.Store(new([][]*queueState))
		views = append(views, v.index)
		l.subscribers = append(l.subscribers, v)
	}
	l.byGroup = append(l.byGroup, views)
}

func (l *Ledger) addAccount(number int, p *Producer, c Config) {
	l.unsharded = l.unsharded && !p.Remote
	n := len(c.Producers)
	a := &account{
		producer: int64(number), local: !p.Remote, topic: l.ringsOf(p.Topic),
		locations: newLocationTable(max(64, recentLocations/n), max(1024, maxLocations/n)),
	}
	for g, views := range l.byGroup {
		for _, i := range views {
			v := l.subscribers[i]
			if c.Groups[g].Topic != p.Topic {
				a.subIndex = append(a.subIndex, -1)
				continue
			}
			a.subIndex = append(a.subIndex, len(a.subs))
			a.subs = append(a.subs, subscription{
				subscriberIndex: int64(i), subscriber: v, filterUnknown: v.filterUnknown, highest: -1, early: newLocationTable(max(4, earlyLocations/n), maxLocations),
			})
			a.filtered = a.filtered || v.filter != nil || v.match != nil
			if life := v.messagesPerKey(p); c.Ordered && !p.Unordered && life != 1 {
				a.subs[len(a.subs)-1].order = newKeyOrder(life)
			}
		}
	}
	l.accounts = append(l.accounts, a)
}

// wants reports whether the view should receive a message, as far as that is known.
func (v *subscriber) wants(tag string, properties []driver.Property) bool {
	if v.match != nil {
		return v.match(tag, properties)
	}
	return v.filter.matches(tag)
}

// messagesPerKey returns how many messages of a key the view receives; 0 if not known.
func (v *subscriber) messagesPerKey(p *Producer) int {
	switch {
	case p.MessagesPerKey == 1:
		return 1
	case v.filterUnknown || v.match != nil:
		return 0
	case v.filter == nil:
		return p.MessagesPerKey
	}
	n := 0
	for _, tag := range p.Steps {
		if v.filter.matches(tag) {
			n++
		}
	}
	return n
}

// RecordSend records that a message, or a batch, is about to be given to the driver.
func (l *Ledger) RecordSend(m *driver.Message) {
	a := l.accounts[m.Producer]
	n := int64(m.Messages())
	a.recordSend(m.Sequence, n)
	if a.filtered {
		a.applyFilters(m, n)
	}
}

// applyFilters records which views should not receive a message, or some messages of a batch.
func (a *account) applyFilters(m *driver.Message, n int64) {
	a.Lock()
	defer a.Unlock()
	for k := range a.subs {
		for i := range n {
			if !a.wants(k, m, i) {
				a.filterOut(k, m.Sequence+i)
			}
		}
	}
}

// expects reports whether view k should receive message i of a send, by what filter
// recorded before. It must not read the properties: their memory may already belong to
// another message.
func (a *account) expects(k int, m *driver.Message, i int64) bool {
	if a.subs[k].subscriber.match != nil {
		return !a.subs[k].filtered.Has(m.Sequence + i)
	}
	return a.wants(k, m, i)
}

func (a *account) wants(k int, m *driver.Message, i int64) bool {
	if len(m.Batch) > 0 {
		return a.subs[k].subscriber.wants(m.Batch[i].Tag, m.Batch[i].Properties)
	}
	return a.subs[k].subscriber.wants(m.Tag, m.Properties)
}

// filterOut records that a view should not receive a message. Messages that an SQL expression
// filters out are kept in a set of their own, because their tags do not show that.
func (a *account) filterOut(k int, seq int64) {
	v := &a.subs[k]
	v.seen.Add(seq)
	a.subs[k].highest = max(a.subs[k].highest, seq)
	if a.subs[k].subscriber.match != nil {
		v.filtered.Add(seq)
	}
}

// RecordResult records the result of sending a message or a batch. It returns how many
// deliveries are expected: one for each group, and for each member of a broadcast group.
func (l *Ledger) RecordResult(m *driver.Message, r *driver.Result) (expected int) {
	a := l.accounts[m.Producer]
	n := int64(m.Messages())
	broker := l.brokerIndex(r.Broker)
	a.Lock()
	for i := range n {
		at := noLocation
		switch {
		case r.Outcome == driver.Acked && m.RollsBack():
			if k := a.recordUnexpected(&a.rolledBack, m, i, &a.visible); k >= 0 {
				id := payload.Identity{Producer: m.Producer, Sequence: m.Sequence + i}
				l.reportViolation(results.KindVisible, a.subs[k].subscriber, id, &driver.Received{Queue: -1, Offset: -1})
			}
		case r.Outcome == driver.Acked:
			at = location{Offset: r.Offset, Broker: broker, Queue: r.Queue}
			if at.Offset >= 0 {
				at.Offset += i
				l.checkConflict(a, m.Sequence+i, at, "", false)
			}
			expected += a.recordAck(m, i, at)
		case r.Outcome.Unknown():
			a.recordUnexpected(&a.unknown, m, i, &a.unknownReceived)
		default:
			a.recordUnexpected(&a.failed, m, i, &a.failedReceived)
		}
		if m.Sequence+i < a.earlyUntil {
			l.compareEarlyDeliveries(a, m.Sequence+i, at)
		}
	}
	a.Unlock()
	return expected
}

func (a *account) recordAck(m *driver.Message, i int64, at location) (expected int) {
	seq := m.Sequence + i
	if !a.acked.Add(seq) {
		return 0
	}
	missing := false
	for k := range a.subs {
		if a.subs[k].filterUnknown || a.filtered && !a.expects(k, m, i) {
			continue
		}
		expected++
		a.subs[k].expected++
		a.subs[k].notifyExpected(m.Intended.UnixNano(), m.IsDelayed())
		if a.isMissing(k, seq) {
			a.outstanding++
			missing = true
		}
	}
	if missing {
		a.locations.Put(seq, at)
	}
	return expected
}

// notifyExpected calls promise for a message that the view should receive, if that is known.
func (v *subscription) notifyExpected(intended int64, delayed bool) {
	if v.subscriber.onExpected != nil && !v.filterUnknown {
		v.subscriber.onExpected(v.subscriber.group, intended, delayed)
	}
}

// isMissing reports whether view k has not received a message.
func (a *account) isMissing(k int, seq int64) bool {
	return seq > a.subs[k].highest || !a.subs[k].seen.Has(seq)
}

// recordUnexpected puts a message into set: the messages without acknowledgement, or those that
// were rolled back. Views that have received it already are counted, as those will be that
// receive it later. recordUnexpected returns the first of them, or -1.
func (a *account) recordUnexpected(set *SequenceSet, m *driver.Message, i int64, received *int64) int {
	seq := m.Sequence + i
	if !set.Add(seq) {
		return -1
	}
	first := -1
	for k := range a.subs {
		if !a.subs[k].seen.Has(seq) || !a.expects(k, m, i) { // Seen has the filtered messages as well
			continue
		}
		a.subs[k].notifyExpected(m.Intended.UnixNano(), m.IsDelayed())
		if a.stored.Add(seq) {
			*received++
			first = k
		}
	}
	return first
}

// brokerIndex returns the number of a broker by its name.
func (l *Ledger) brokerIndex(name string) int32 {
	if all := *l.brokerNames.Load(); len(all) > 0 && all[0] == name {
		return 0
	}
	return l.addBroker(name)
}

func (l *Ledger) addBroker(name string) int32 {
	if i := slices.Index(*l.brokerNames.Load(), name); i >= 0 {
		return int32(i)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.brokers
	if i := slices.Index(all, name); i >= 0 {
		return int32(i)
	}
	if len(all) >= maxBrokers {
		return int32(len(all) - 1)
	}
	all = append(all[:len(all):len(all)], strings.Clone(name))
	l.brokers = all
	l.brokerNames.Store(&all)
	return int32(len(all) - 1)
}

// tagFilter is a TAG subscription expression; nil matches everything.
type tagFilter []string

func parseTagFilter(expression string) tagFilter {
	if e := workloads.TrimTag(expression); e == "" || e == "*" {
		return nil
	}
	f := tagFilter{}
	for _, tag := range strings.Split(expression, "||") {
		if tag = workloads.TrimTag(tag); tag != "" {
			f = append(f, tag)
		}
	}
	return f
}

func (f tagFilter) matches(tag string) bool {
	return f == nil || slices.Contains(f, tag)
}

// SubscriberOf returns the view of a member of a group. All members of a group share one, unless
// the group broadcasts.
func (l *Ledger) SubscriberOf(group, member int) int {
	views := l.byGroup[group]
	return views[member%len(views)]
}
