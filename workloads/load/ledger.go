package load

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

const (
	// maxPlaces bounds the messages whose place (broker, queue, offset) the ledger
	// remembers from their acknowledgement until they are received. Other lost messages are
	// counted and named as well, but without a place.
	maxPlaces = 1 << 18
	// latePlaces is how many of the latest messages, of all producers, have their places in
	// a table, which is the cheapest way.
	latePlaces = 1 << 16
	// maxQueue bounds the queue numbers that a ledger accepts from brokers.
	maxQueue = 1 << 12
	// maxBrokers bounds the number of brokers.
	maxBrokers = 1 << 10
)

// ledgerConfig lists the producers and consumer groups of a ledger.
type ledgerConfig struct {
	Run       uint64
	Producers []ledgerProducer // of the whole run, by number, including those of other generators
	Groups    []ledgerGroup
	Ordered   bool // check the order of each key
	Queues    int  // of all topics on one broker; it sizes the offset rings
}

// ledgerProducer is one producer instance as the ledger sees it.
type ledgerProducer struct {
	Topic  string
	Remote bool // it belongs to another generator: this ledger does not know what it sends
	// Unordered exempts its messages from the check of order.
	Unordered bool
	// Life is how many messages a key has; 0 if not known. After that many the ledger can
	// forget the key. With 1 there is no order to check.
	Life int
	// Steps are the tags of a key's messages in their order, if each message has the tag of
	// its step. A group that subscribes to some of them receives fewer messages of a key.
	Steps []string
}

// ledgerGroup is one consumer group as the ledger sees it.
type ledgerGroup struct {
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
	// Held is set for a group that pops: how long the broker waits for the
	// acknowledgement of a message before it delivers it again.
	Held time.Duration
	// MaySkip says that the group can pass over offsets although it has no filter and does
	// not pop.
	MaySkip bool
}

// ledger accounts for every message by its identity. It needs memory only for messages that
// are in flight or missing, see results.SequenceSet. Its state is a results.LedgerState,
// which can be saved during the run.
//
// Lock order: events, view, queue, account, topicRings, state.
type ledger struct {
	run      uint64
	ordered  bool
	alone    bool // there is only one generator
	groups   []ledgerGroup
	byGroup  [][]int // views of each group
	views    []*view
	accounts []*account
	state    *results.LedgerState

	topics    map[string]*topicRings
	ringShift int

	brokers atomic.Pointer[[]string] // as in state
	now     atomic.Int64             // Unix nanoseconds of the last tick
	events  sync.Mutex               // one event of a group at a time
}

// view is a consumer group, or one member of a broadcast group: whoever should receive each
// message once.
type view struct {
	*results.LedgerView
	index  int
	name   string
	filter filter
	match  func(tag string, properties []driver.Property) bool
	queues atomic.Pointer[[][]*queueLedger] // by broker and twice the queue's number, plus 1 for retry topics

	// promise is called for each message that the view should receive, once the message
	// was acknowledged, or received without that. It gets the message's intended time
	// and whether it was delayed. It may be nil.
	promise func(intended int64, delayed bool)

	held  time.Duration // as ledgerGroup.Held
	until atomic.Int64  // Unix nanoseconds until which messages that were held at the last event may come again

	// written under ledger.events and LedgerView's lock
	event     int64 // number of the last event
	changing  int64 // Unix nanoseconds until which queues may still change hands
	rewinding int64 // number of a rewind whose target offset is not known yet; 0: none
}

// account is the ledger of one producer instance.
type account struct {
	results.LedgerAccount
	remote      bool
	views       []accountView // beside Views
	at          []int         // by view: index of Views, or -1
	filtered    bool          // some view does not receive everything
	outstanding int64         // acked and expected, not yet received, summed over views
	owed        int64         // messages that the handler failed, and that have not come again

	topic      *topicRings
	earlyUntil int64 // no view's early has this message or a later one
	// read has the messages below readBackMost that some view received. It is kept only if
	// filtered is set, because Seen then has other messages too.
	read results.SequenceSet
}

// accountView is a results.LedgerAccountView and what the ledger needs to keep it.
type accountView struct {
	*view
	open    bool      // as LedgerView.Open
	order   *keyOrder // nil: not checked
	highest int64     // sequence number in LedgerAccountView.Seen

	early results.Places // where messages were received whose send has no result yet

	excused results.SequenceSet // messages that came again by the retry topic because of the event that ends at excuse
	excuse  int64
}

// newLedger makes the ledger of a run.
func newLedger(c ledgerConfig) *ledger {
	l := &ledger{run: c.Run, alone: true, ordered: c.Ordered, groups: c.Groups, state: &results.LedgerState{Run: c.Run}}
	l.brokers.Store(new([]string))
	l.topics, l.ringShift = map[string]*topicRings{}, ringShift(c.Queues)
	for i := range c.Groups {
		l.addViews(&c.Groups[i])
	}
	for n := range c.Producers {
		l.addAccount(n, &c.Producers[n], c)
	}
	return l
}

func (l *ledger) addViews(g *ledgerGroup) {
	var views []int
	for m := range max(1, g.Members) {
		v := &view{
			LedgerView: &results.LedgerView{Group: g.Name, Topic: g.Topic, Member: -1, Open: g.SQL != "" && g.Match == nil},
			index:      len(l.views), match: g.Match, held: g.Held,
		}
		if g.Members > 0 {
			v.Member = int64(m)
		} else if g.Held > 0 {
			v.Member = results.Popping
		}
		if g.SQL == "" {
			v.filter = parseFilter(g.Tags)
		}
		v.Contiguous = g.SQL == "" && v.filter == nil && g.Held == 0 && !g.MaySkip
		v.name = v.Name()
		v.queues.Store(new([][]*queueLedger))
		views = append(views, v.index)
		l.views = append(l.views, v)
		l.state.Views = append(l.state.Views, v.LedgerView)
	}
	l.byGroup = append(l.byGroup, views)
}

func (l *ledger) addAccount(number int, p *ledgerProducer, c ledgerConfig) {
	l.alone = l.alone && !p.Remote
	n := len(c.Producers)
	a := &account{
		remote: p.Remote, topic: l.ringsOf(p.Topic),
		LedgerAccount: results.LedgerAccount{
			Number: int64(number), Own: !p.Remote,
			Places: results.NewPlaces(max(64, latePlaces/n), max(1024, maxPlaces/n)),
		},
	}
	for g, views := range l.byGroup {
		for _, i := range views {
			v := l.views[i]
			if c.Groups[g].Topic != p.Topic {
				a.at = append(a.at, -1)
				continue
			}
			a.at = append(a.at, len(a.views))
			a.Views = append(a.Views, results.LedgerAccountView{View: int64(i)})
			a.views = append(a.views, accountView{
				view: v, open: v.Open, highest: -1, early: results.NewPlaces(max(4, earlyPlaces/n), maxPlaces),
			})
			a.filtered = a.filtered || v.filter != nil || v.match != nil
			if life := v.life(p); c.Ordered && !p.Unordered && life != 1 {
				a.views[len(a.views)-1].order = newOrder(life)
			}
		}
	}
	l.accounts = append(l.accounts, a)
	l.state.Accounts = append(l.state.Accounts, &a.LedgerAccount)
}

// wants reports whether the view should receive a message, as far as that is known.
func (v *view) wants(tag string, properties []driver.Property) bool {
	if v.match != nil {
		return v.match(tag, properties)
	}
	return v.filter.matches(tag)
}

// life returns how many messages of a key the view receives; 0 if not known.
func (v *view) life(p *ledgerProducer) int {
	switch {
	case p.Life == 1:
		return 1
	case v.Open || v.match != nil:
		return 0
	case v.filter == nil:
		return p.Life
	}
	n := 0
	for _, tag := range p.Steps {
		if v.filter.matches(tag) {
			n++
		}
	}
	return n
}

// send records that a message, or a batch, is about to be given to the driver.
func (l *ledger) send(m *driver.Message) {
	a := l.accounts[m.Producer]
	n := int64(m.Messages())
	a.Send(m.Sequence, n)
	if a.filtered {
		a.leaveOut(m, n)
	}
}

// leaveOut records which views should not receive a message, or some messages of a batch.
func (a *account) leaveOut(m *driver.Message, n int64) {
	a.Lock()
	defer a.Unlock()
	for k := range a.views {
		for i := range n {
			if !a.wants(k, m, i) {
				a.filter(k, m.Sequence+i)
			}
		}
	}
}

// expects reports whether view k should receive message i of a send, by what filter
// recorded before. It must not read the properties: their memory may already belong to
// another message.
func (a *account) expects(k int, m *driver.Message, i int64) bool {
	if a.views[k].match != nil {
		return !a.Views[k].Filtered.Has(m.Sequence + i)
	}
	return a.wants(k, m, i)
}

func (a *account) wants(k int, m *driver.Message, i int64) bool {
	if len(m.Batch) > 0 {
		return a.views[k].wants(m.Batch[i].Tag, m.Batch[i].Properties)
	}
	return a.views[k].wants(m.Tag, m.Properties)
}

// filter records that a view should not receive a message. Messages that an SQL expression
// filters out are kept in a set of their own, because their tags do not show that.
func (a *account) filter(k int, seq int64) {
	v := &a.Views[k]
	v.Seen.Add(seq)
	a.views[k].highest = max(a.views[k].highest, seq)
	if a.views[k].match != nil {
		v.Filtered.Add(seq)
	}
}

// resolve records the result of sending a message or a batch. It returns how many
// deliveries are expected: one for each group, and for each member of a broadcast group.
func (l *ledger) resolve(m *driver.Message, r *driver.Result) (expected int) {
	a := l.accounts[m.Producer]
	n := int64(m.Messages())
	broker := l.broker(r.Broker)
	a.Lock()
	for i := range n {
		at := noPlace
		switch {
		case r.Outcome == driver.Acked && m.RollsBack():
			if k := a.notExpected(&a.RolledBack, m, i, &a.Visible); k >= 0 {
				id := payload.Identity{Producer: m.Producer, Sequence: m.Sequence + i}
				l.note(results.KindVisible, a.views[k].view, id, &driver.Received{Queue: -1, Offset: -1})
			}
		case r.Outcome == driver.Acked:
			at = results.Place{Offset: r.Offset, Broker: broker, Queue: r.Queue}
			if at.Offset >= 0 {
				at.Offset += i
				l.observe(a, m.Sequence+i, at, "", false)
			}
			expected += a.acked(m, i, at)
		case r.Outcome.Unknown():
			a.notExpected(&a.Unknown, m, i, &a.UnknownReceived)
		default:
			a.notExpected(&a.Failed, m, i, &a.FailedReceived)
		}
		if m.Sequence+i < a.earlyUntil {
			l.compareEarlyDeliveries(a, m.Sequence+i, at)
		}
	}
	a.Unlock()
	return expected
}

func (a *account) acked(m *driver.Message, i int64, at results.Place) (expected int) {
	seq := m.Sequence + i
	if !a.Acked.Add(seq) {
		return 0
	}
	missing := false
	for k := range a.Views {
		if a.views[k].open || a.filtered && !a.expects(k, m, i) {
			continue
		}
		expected++
		a.Views[k].Expected++
		a.views[k].promised(m.Intended.UnixNano(), m.IsDelayed())
		if a.misses(k, seq) {
			a.outstanding++
			missing = true
		}
	}
	if missing {
		a.Places.Put(seq, at)
	}
	return expected
}

// promised calls promise for a message that the view should receive, if that is known.
func (v *accountView) promised(intended int64, delayed bool) {
	if v.promise != nil && !v.open {
		v.promise(intended, delayed)
	}
}

// misses reports whether view k has not received a message.
func (a *account) misses(k int, seq int64) bool {
	return seq > a.views[k].highest || !a.Views[k].Seen.Has(seq)
}

// notExpected puts a message into set: the messages without acknowledgement, or those that
// were rolled back. Views that have received it already are counted, as those will be that
// receive it later. notExpected returns the first of them, or -1.
func (a *account) notExpected(set *results.SequenceSet, m *driver.Message, i int64, received *int64) int {
	seq := m.Sequence + i
	if !set.Add(seq) {
		return -1
	}
	first := -1
	for k := range a.Views {
		if !a.Views[k].Seen.Has(seq) || !a.expects(k, m, i) { // Seen has the filtered messages as well
			continue
		}
		a.views[k].promised(m.Intended.UnixNano(), m.IsDelayed())
		if a.Stored.Add(seq) {
			*received++
			first = k
		}
	}
	return first
}

// broker returns the number of a broker by its name.
func (l *ledger) broker(name string) int32 {
	if all := *l.brokers.Load(); len(all) > 0 && all[0] == name {
		return 0
	}
	return l.findBroker(name)
}

func (l *ledger) findBroker(name string) int32 {
	if i := slices.Index(*l.brokers.Load(), name); i >= 0 {
		return int32(i)
	}
	l.state.Lock()
	defer l.state.Unlock()
	all := l.state.Brokers
	if i := slices.Index(all, name); i >= 0 {
		return int32(i)
	}
	if len(all) >= maxBrokers {
		return int32(len(all) - 1)
	}
	all = append(all[:len(all):len(all)], strings.Clone(name))
	l.state.Brokers = all
	l.brokers.Store(&all)
	return int32(len(all) - 1)
}
