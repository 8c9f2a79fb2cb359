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

// waitTable are requests that wait for messages of a topic for a group (Java's
// PopLongPollingService).
//
// A new message wakes, in each group, one request that waits for its queue and one that
// waits for any queue. A message in a retry topic wakes only its group. A request runs
// again only after it was taken out of its line, so it runs once. Then it may wait again
// until its time is over.
type waitTable struct {
	p           *Processor
	newestFirst bool // the newest request is woken first

	count  atomic.Int64 // how many requests wait; while it is 0, arrivals cost nothing
	mu     sync.Mutex
	lists  map[QueueKey]*waitList
	topics map[string]map[*waitList]bool // the lines that messages of a topic can wake
	closed bool

	ready task.WakeList[*waiter]
}

// waitList holds the requests of one group for one queue, or for any, in the order of their arrival.
type waitList struct {
	key     QueueKey
	topics  [3]string // whose messages can wake it: that of key, and the group's retry topics for it
	waiters []*waiter
}

// waiter is a request that waits.
type waiter struct {
	poller poller
	list   *waitList
	timer  *time.Timer // ends the wait
}

// poller is a request that can wait.
type poller interface {
	Wake()
	matches(a *store.Arrival) bool // like filter and request, called while the request waits
	filter() any                   // requests with the same filter want the same messages; nil: all messages
	request() *remoting.Request
}

func (x *waiter) Wake() { x.poller.Wake() }

func newWaitTable(p *Processor, newest bool) *waitTable {
	return &waitTable{p: p, newestFirst: newest, lists: map[QueueKey]*waitList{}, topics: map[string]map[*waitList]bool{}}
}

// messageProbe asks whether there are messages for a group in a topic, in one queue or in any.
// Its strings stay valid after the request.
type messageProbe struct {
	p       *Processor
	k       protocol.TopicGroup
	queue   int32
	order   bool
	attempt string
}

func (l *messageProbe) hasMessages() bool {
	if l.queue >= 0 && l.queueHasMessages(QueueKey{l.k, l.queue}) || l.queue < 0 && l.topicHasMessages(l.k.Topic) {
		return true
	}
	return !l.order && slices.ContainsFunc(l.p.Config.Get().RetryTopicVersions(), func(version int32) bool {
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
	if l.order && p.orders.isBlocked(k, l.attempt, at) || p.queues.overThreshold(k, p.Config.Get()) {
		return false
	}
	if at < 0 {
		at = p.Store.MinOffset(k.Topic, k.Queue)
	}
	return at < p.Store.MaxOffset(k.Topic, k.Queue)
}

// If a request has run popTries times without progress although there seem to be messages,
// it runs again only after popPause: they may be messages that cannot be read.
const (
	maxFruitlessRuns = 16
	fruitlessPause   = 100 * time.Millisecond
)

// hold keeps a request until there is something for it, or until end. The request may
// be answered before hold returns. If the code is not success, it says why the request
// may not wait.
func (w *waitTable) hold(p poller, look messageProbe, end time.Time, runs int) (code protocol.ResponseCode) {
	left := time.Until(end)
	if left <= 0 {
		return protocol.RespPollingTimeout
	}
	if !p.request().MayHold() {
		return protocol.RespPollingFull
	}
	defer w.p.OnHold(p.request().Conn)
	look.attempt = strings.Clone(look.attempt)
	x := &waiter{poller: p}
	w.mu.Lock()
	if code = w.admit(QueueKey{look.k, look.queue}); code != protocol.RespSuccess {
		w.mu.Unlock()
		return code
	}
	x.list = w.listFor(QueueKey{look.k, look.queue})
	x.list.waiters = append(x.list.waiters, x)
	w.count.Add(1)
	x.timer = time.AfterFunc(left, func() { w.wakeWaiter(x) })
	w.mu.Unlock()
	// A message that arrived between the last look into the queue and now has woken nobody.
	switch {
	case !look.hasMessages():
	case runs < maxFruitlessRuns:
		w.wakeWaiter(x)
	default:
		time.AfterFunc(min(fruitlessPause, left), func() { w.wakeWaiter(x) })
	}
	return protocol.RespSuccess
}

// admit returns the code of why one more request may not wait, or success. The caller holds mu.
func (w *waitTable) admit(k QueueKey) protocol.ResponseCode {
	cfg := w.p.Config.Get()
	line := w.lists[k]
	switch {
	case w.closed:
		return protocol.RespPollingTimeout
	case w.count.Load() >= cfg.MaxPopPollingSize, line != nil && len(line.waiters) > cfg.PopPollingSize,
		line == nil && len(w.lists) >= cfg.PopPollingMapSize:
		return protocol.RespPollingFull
	}
	return protocol.RespSuccess
}

// listFor returns the line of a key. The caller holds mu.
func (w *waitTable) listFor(k QueueKey) *waitList {
	line := w.lists[k]
	if line == nil {
		line = &waitList{key: k, topics: [3]string{
			k.Topic, protocol.PopTopic(protocol.PopRetryV1, k.Topic, k.Group), protocol.PopTopic(protocol.PopRetryV2, k.Topic, k.Group),
		}}
		w.lists[k] = line
		for _, name := range line.topics {
			if w.topics[name] == nil {
				w.topics[name] = map[*waitList]bool{}
			}
			w.topics[name][line] = true
		}
	}
	return line
}

// matches reports whether messages of a queue can wake the line. topic is one of its topics.
func (l *waitList) matches(topic string, queue int32) bool {
	return l.key.Queue < 0 || l.key.Queue == queue || l.key.Topic != topic
}

// wakeWaiter takes a request out and runs it again, unless somebody else has done that.
func (w *waitTable) wakeWaiter(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(x.list.waiters, x); i >= 0 {
		w.wakeAt(x.list, i)
	}
}

// wakeAt takes request i out of its line and runs it again. It removes a line without
// requests. The caller holds mu.
func (w *waitTable) wakeAt(line *waitList, i int) {
	x := line.waiters[i]
	line.waiters = slices.Delete(line.waiters, i, i+1)
	w.count.Add(-1)
	x.timer.Stop()
	if len(line.waiters) == 0 {
		delete(w.lists, line.key)
		for _, name := range line.topics {
			if delete(w.topics[name], line); len(w.topics[name]) == 0 {
				delete(w.topics, name)
			}
		}
	}
	w.ready.Add(x)
}

// dropOrphans runs the requests whose connection has ended, which ends them.
func (w *waitTable) dropOrphans() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, line := range w.lists {
		for i, x := range slices.Backward(line.waiters) {
			if x.poller.request().Conn.Closed() {
				w.wakeAt(line, i)
			}
		}
	}
}

// wakeFirst runs the first request of a line that wants a message, and those before it whose
// client has disconnected. The caller holds mu.
func (w *waitTable) wakeFirst(line *waitList, wants func(*waiter) bool) {
	for passed := 0; passed < len(line.waiters); {
		i := passed
		if w.newestFirst {
			i = len(line.waiters) - 1 - passed
		}
		x := line.waiters[i]
		if !wants(x) {
			passed++
			continue
		}
		gone := x.poller.request().Conn.Closed()
		if w.wakeAt(line, i); !gone {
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
	every := w.p.Config.Get().PopPollingForce // so that a group's offset also moves past messages that it does not want
	force := every > 0 && a.Offset%every == 0
	filters := 0 // evaluated so far; dispatch waits for them, so beyond maxFiltersPerArrival requests are woken unasked
	for line := range w.topics[a.Topic] {
		if line.matches(a.Topic, a.Queue) {
			var refused any // the last filter that did not want the message: members of a group usually have the same one
			w.wakeFirst(line, func(x *waiter) bool {
				f := x.poller.filter()
				if f != refused {
					filters++
				}
				if force || f == nil || filters > maxFiltersPerArrival || f != refused && x.poller.matches(a) {
					return true
				}
				refused = f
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
	if line := w.lists[k]; line != nil {
		w.wakeFirst(line, func(*waiter) bool { return true })
	}
}

// wakeQueue runs two requests of a group again: one that waits for any queue, and one that
// waits for this queue.
func (w *waitTable) wakeQueue(k QueueKey) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	name := k.Topic
	if !meta.IsRetryTopic(name) { // the group's retry topic has the same lines, without those of other groups
		name = protocol.PopTopic(protocol.PopRetryV2, name, k.Group)
	}
	for line := range w.topics[name] {
		if line.key.Group == k.Group && line.matches(k.Topic, k.Queue) {
			w.wakeFirst(line, func(*waiter) bool { return true })
		}
	}
}

// waiting returns how many requests wait.
func (w *waitTable) waiting(k QueueKey) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if line := w.lists[k]; line != nil {
		return len(line.waiters)
	}
	return 0
}

// close answers all waiting requests. After it no request waits.
func (w *waitTable) close() {
	w.mu.Lock()
	w.closed = true
	for _, line := range w.lists {
		for len(line.waiters) > 0 {
			w.wakeAt(line, 0)
		}
	}
	w.mu.Unlock()
	w.ready.Wait()
}

// maxFiltersPerArrival limits how many filters dispatch evaluates for one message. Further
// requests are woken without a check.
const maxFiltersPerArrival = 256
