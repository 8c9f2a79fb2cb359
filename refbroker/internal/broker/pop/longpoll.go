package pop

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// waitTable holds the requests that wait for messages (Java: PopLongPollingService).
//
// In each group, a new message wakes one request for its queue and one for any queue. A message in a retry topic wakes only its
// own group. A request is removed from its list before it runs, so it never runs twice at once. The request may then be held
// again until its deadline.
type waitTable struct {
	p           *Processor
	newestFirst bool // the newest request is woken first

	count  atomic.Int64 // how many requests wait; while it is 0, arrivals cost nothing
	mu     sync.Mutex
	lists  map[QueueKey]*waitList
	topics map[string]map[*waitList]bool // the lists that each topic can wake
	closed bool

	ready task.WakeList[*waiter]
}

// waitList holds the requests of one group for one queue, or for any, in the order of their arrival.
type waitList struct {
	key     QueueKey
	topics  [3]string // the topics that wake the list: key.Topic, and the group's two retry topics for key.Topic
	waiters []*waiter
}

// waiter is a held request.
type waiter struct {
	poller poller
	list   *waitList
	timer  *time.Timer // ends the wait
}

// poller is a request that can wait.
type poller interface {
	Wake()
	matches(a *store.Arrival) bool // like filter and request, called while the request is held
	filter() any                   // requests with the same filter want the same messages; nil: all messages
	request() *remoting.Request
}

func (x *waiter) Wake() { x.poller.Wake() }

func newWaitTable(p *Processor, newest bool) *waitTable {
	return &waitTable{p: p, newestFirst: newest, lists: map[QueueKey]*waitList{}, topics: map[string]map[*waitList]bool{}}
}

// messageProbe checks whether a group has messages to pop in one or any queue of a topic. Its strings outlive
// the request.
type messageProbe struct {
	p       *Processor
	k       protocol.TopicGroup
	queue   int32
	order   bool
	attempt string
}

func (l *messageProbe) hasMessages() bool {
	switch {
	case l.queue >= 0 && l.queueHasMessages(QueueKey{l.k, l.queue}):
		return true
	case l.queue < 0 && l.topicHasMessages(l.k.Topic):
		return true
	case l.order: // an ordered pop reads no retry topic
		return false
	}

	return slices.ContainsFunc(l.p.Config.Get().RetryTopicVersions(), func(version int32) bool {
		return l.topicHasMessages(protocol.PopTopic(version, l.k.Topic, l.k.Group))
	})
}

func (l *messageProbe) topicHasMessages(name string) bool {
	t := l.p.Topics.Get(name)
	if t == nil {
		return false
	}

	for id := range t.ReadQueueNums {
		if l.queueHasMessages(QueueKey{protocol.TopicGroup{Topic: t.TopicName, Group: l.k.Group}, id}) {
			return true
		}
	}

	return false
}

func (l *messageProbe) queueHasMessages(k QueueKey) bool {
	p := l.p
	at := p.Offsets.Query(k.TopicGroup, k.Queue)
	if (l.order && p.orders.isBlocked(k, l.attempt, at)) || p.queues.overThreshold(k, p.Config.Get()) {
		return false
	}
	if at < 0 {
		at = p.Store.MinOffset(k.Topic, k.Queue)
	}

	return at < p.Store.MaxOffset(k.Topic, k.Queue)
}

// A request that has run maxFruitlessRuns times without progress, although there seem to be messages, runs
// again only after fruitlessPause: the messages may be unreadable.
const (
	maxFruitlessRuns = 16
	fruitlessPause   = 100 * time.Millisecond
)

// hold holds a request until there may be messages for it, or until end. The request may be completed before
// hold returns. A code other than success is the reason why it was not held.
func (w *waitTable) hold(p poller, probe messageProbe, end time.Time, runs int) (code protocol.ResponseCode) {
	left := time.Until(end)
	if left <= 0 {
		return protocol.RespPollingTimeout
	}
	if !p.request().MayHold() {
		return protocol.RespPollingFull
	}
	defer w.p.OnHold(p.request().Conn)

	probe.attempt = strings.Clone(probe.attempt)
	x := &waiter{poller: p}

	w.mu.Lock()
	code = w.admit(QueueKey{probe.k, probe.queue})
	if code != protocol.RespSuccess {
		w.mu.Unlock()
		return code
	}

	x.list = w.listFor(QueueKey{probe.k, probe.queue})
	x.list.waiters = append(x.list.waiters, x)
	w.count.Add(1)
	x.timer = time.AfterFunc(left, func() { w.wakeWaiter(x) })
	w.mu.Unlock()

	// A message that arrived since the request last read the queue has woken nobody.
	switch {
	case !probe.hasMessages():
	case runs < maxFruitlessRuns:
		w.wakeWaiter(x)
	default:
		time.AfterFunc(min(fruitlessPause, left), func() { w.wakeWaiter(x) })
	}

	return protocol.RespSuccess
}

// admit returns success if one more request may be held, else the response code. The caller holds mu.
func (w *waitTable) admit(k QueueKey) protocol.ResponseCode {
	cfg := w.p.Config.Get()
	list := w.lists[k]
	switch {
	case w.closed:
		return protocol.RespPollingTimeout
	case w.count.Load() >= cfg.MaxPopPollingSize, list != nil && len(list.waiters) > cfg.PopPollingSize,
		list == nil && len(w.lists) >= cfg.PopPollingMapSize:
		return protocol.RespPollingFull
	}

	return protocol.RespSuccess
}

// listFor returns the list for a key, and creates it if necessary. The caller holds mu.
func (w *waitTable) listFor(k QueueKey) *waitList {
	list := w.lists[k]
	if list == nil {
		list = &waitList{key: k, topics: [3]string{
			k.Topic, protocol.PopTopic(protocol.PopRetryV1, k.Topic, k.Group), protocol.PopTopic(protocol.PopRetryV2, k.Topic, k.Group),
		}}
		w.lists[k] = list

		for _, name := range list.topics {
			if w.topics[name] == nil {
				w.topics[name] = map[*waitList]bool{}
			}
			w.topics[name][list] = true
		}
	}

	return list
}

// matches reports whether messages of a queue wake the list. topic is one of l.topics.
func (l *waitList) matches(topic string, queue int32) bool {
	return l.key.Queue < 0 || l.key.Queue == queue || l.key.Topic != topic
}

// wakeWaiter wakes a request, unless it has already been woken.
func (w *waitTable) wakeWaiter(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(x.list.waiters, x); i >= 0 {
		w.wakeAt(x.list, i)
	}
}

// wakeAt removes request i from its list and runs it again. It deletes an empty list. The caller holds mu.
func (w *waitTable) wakeAt(list *waitList, i int) {
	x := list.waiters[i]
	list.waiters = slices.Delete(list.waiters, i, i+1)
	w.count.Add(-1)
	x.timer.Stop()

	if len(list.waiters) == 0 {
		delete(w.lists, list.key)
		for _, name := range list.topics {
			delete(w.topics[name], list)
			if len(w.topics[name]) == 0 {
				delete(w.topics, name)
			}
		}
	}

	w.ready.Add(x)
}

// dropOrphans wakes the requests whose connection has closed, which ends them.
func (w *waitTable) dropOrphans() {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, list := range w.lists {
		for i, x := range slices.Backward(list.waiters) {
			if x.poller.request().Conn.Closed() {
				w.wakeAt(list, i)
			}
		}
	}
}

// cancelPop handles CANCEL_POP. It also succeeds if the pop is not held, because its response may be on the way.
func (p *Processor) cancelPop(r *remoting.Request, h *protocol.CancelPopRequestHeader) {
	w := p.heldPops
	w.mu.Lock()
	if list := w.lists[QueueKey{protocol.TopicGroup{Topic: h.Topic, Group: h.ConsumerGroup}, max(h.QueueID, -1)}]; list != nil {
		w.cancel(list, func(c *popCall) bool { return h.PollID != 0 && c.h.PollID == h.PollID })
	}
	w.mu.Unlock()
	r.Reply(r.Response())
}

// CancelPops ends the held pops of a consumer that has left its group. The connection stays open if other clients in the
// consumer's process share it, and that process would discard the messages in later responses.
func (p *Processor) CancelPops(conn *remoting.Conn, group string) {
	w := p.heldPops
	w.mu.Lock()
	defer w.mu.Unlock()
	for k, list := range w.lists {
		if k.Group == group {
			w.cancel(list, func(c *popCall) bool { return c.r.Conn == conn })
		}
	}
}

// cancel ends the matching pops of a list with an empty response. The caller holds mu.
func (w *waitTable) cancel(list *waitList, matches func(*popCall) bool) {
	for i, x := range slices.Backward(list.waiters) {
		if c := x.poller.(*popCall); matches(c) {
			c.canceled = true
			w.wakeAt(list, i)
		}
	}
}

// wakeFirst wakes the first matching request of a list whose client is still connected. It also wakes the matching requests of
// disconnected clients that it passes on the way. The caller holds mu.
func (w *waitTable) wakeFirst(list *waitList, matches func(*waiter) bool) {
	for passed := 0; passed < len(list.waiters); {
		i := passed
		if w.newestFirst {
			i = len(list.waiters) - 1 - passed
		}

		x := list.waiters[i]
		if !matches(x) {
			passed++
			continue
		}

		orphaned := x.poller.request().Conn.Closed()
		w.wakeAt(list, i)
		if !orphaned {
			return
		}
	}
}

func (w *waitTable) arrived(a *store.Arrival) {
	if w.count.Load() == 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	every := w.p.Config.Get().PopPollingForce // so that a group's offset also moves past messages that it filters out
	force := every > 0 && a.Offset%every == 0
	filters := 0 // evaluated so far; see maxFiltersPerArrival
	for list := range w.topics[a.Topic] {
		if list.matches(a.Topic, a.Queue) {
			var rejected any // the last filter that did not match; the members of a group usually share it
			w.wakeFirst(list, func(x *waiter) bool {
				f := x.poller.filter()
				if f != rejected {
					filters++
				}

				skipsFilter := force || f == nil || filters > maxFiltersPerArrival
				if skipsFilter || (f != rejected && x.poller.matches(a)) {
					return true
				}

				rejected = f
				return false
			})
		}
	}
}

// wakeOne runs one request of a group again, for one queue or for any.
func (w *waitTable) wakeOne(k QueueKey) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if list := w.lists[k]; list != nil {
		w.wakeFirst(list, func(*waiter) bool { return true })
	}
}

// wakeQueue runs two requests of a group again: one that waits for any queue, and one that waits for this queue.
func (w *waitTable) wakeQueue(k QueueKey) {
	if w.count.Load() == 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	name := k.Topic
	if !meta.IsRetryTopic(name) { // the group's retry topic leads to the same lists, but not to other groups' lists
		name = protocol.PopTopic(protocol.PopRetryV2, name, k.Group)
	}

	for list := range w.topics[name] {
		if list.key.Group == k.Group && list.matches(k.Topic, k.Queue) {
			w.wakeFirst(list, func(*waiter) bool { return true })
		}
	}
}

// hasTopic reports whether a topic can wake any list.
func (w *waitTable) hasTopic(topic string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.topics[topic]) > 0
}

// waiting returns how many requests wait.
func (w *waitTable) waiting(k QueueKey) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if list := w.lists[k]; list != nil {
		return len(list.waiters)
	}
	return 0
}

// close wakes all held requests and waits for them. Later requests are not held.
func (w *waitTable) close() {
	w.mu.Lock()
	w.closed = true
	for _, list := range w.lists {
		for len(list.waiters) > 0 {
			w.wakeAt(list, 0)
		}
	}
	w.mu.Unlock()

	w.ready.Wait()
}

// maxFiltersPerArrival limits how many filters dispatch evaluates for one message. Further
// requests are woken without a check.
const maxFiltersPerArrival = 256
