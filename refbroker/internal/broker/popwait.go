package broker

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// popWaits are requests that wait for messages of a topic for a group (Java's
// PopLongPollingService).
//
// A new message wakes, in each group, one request that waits for its queue and one that
// waits for any queue. A message in a retry topic wakes only its group. A request runs
// again only after it was taken out of its line, so it runs once. Then it may wait again
// until its time is over.
type popWaits struct {
	p      *popping
	newest bool // the newest request is woken first

	count  atomic.Int64 // how many requests wait; while it is 0, arrivals cost nothing
	mu     sync.Mutex
	lines  map[popKey]*popLine
	topics map[string]map[*popLine]bool // the lines that messages of a topic can wake
	closed bool

	ready task.WakeList[*popWait]
}

// popLine holds the requests of one group for one queue, or for any, in the order of their arrival.
type popLine struct {
	key    popKey
	topics [3]string // whose messages can wake it: that of key, and the group's retry topics for it
	waits  []*popWait
}

// popWait is a request that waits.
type popWait struct {
	poller poller
	line   *popLine
	timer  *time.Timer // ends the wait
}

// poller is a request that can wait.
type poller interface {
	Wake()
	wants(a *store.Arrival) bool // like filter and request, called while the request waits
	filter() any                 // requests with the same filter want the same messages; nil: all messages
	request() *remoting.Request
}

func (x *popWait) Wake() { x.poller.Wake() }

func newPopWaits(p *popping, newest bool) *popWaits {
	return &popWaits{p: p, newest: newest, lines: map[popKey]*popLine{}, topics: map[string]map[*popLine]bool{}}
}

// popLook asks whether there are messages for a group in a topic, in one queue or in any.
// Its strings stay valid after the request.
type popLook struct {
	p       *popping
	k       offsetKey
	queue   int32
	order   bool
	attempt string
}

func (l *popLook) any() bool {
	if l.queue >= 0 && l.has(popKey{l.k, l.queue}) || l.queue < 0 && l.inTopic(l.k.topic) {
		return true
	}
	return !l.order && slices.ContainsFunc(l.p.config().retries(), func(version int32) bool {
		return l.inTopic(protocol.PopTopic(version, l.k.topic, l.k.group))
	})
}

func (l *popLook) inTopic(name string) bool {
	t := l.p.topics.get(name)
	if t == nil {
		return false
	}
	for id := range t.ReadQueueNums {
		if l.has(popKey{offsetKey{t.TopicName, l.k.group}, id}) {
			return true
		}
	}
	return false
}

func (l *popLook) has(k popKey) bool {
	p := l.p
	at := p.offsets.query(k.offsetKey, k.queue)
	if l.order && p.orders.blocked(k, l.attempt, at) || p.pops.crowded(k, p.config()) {
		return false
	}
	if at < 0 {
		at = p.store.MinOffset(k.topic, k.queue)
	}
	return at < p.store.MaxOffset(k.topic, k.queue)
}

// If a request has run popTries times without progress although there seem to be messages,
// it runs again only after popPause: they may be messages that cannot be read.
const (
	popTries = 16
	popPause = 100 * time.Millisecond
)

// hold keeps a request until there is something for it, or until end. The request may
// be answered before hold returns. If the code is not success, it says why the request
// may not wait.
func (w *popWaits) hold(p poller, look popLook, end time.Time, runs int) (code protocol.ResponseCode) {
	left := time.Until(end)
	if left <= 0 {
		return protocol.RespPollingTimeout
	}
	if !p.request().MayHold() {
		return protocol.RespPollingFull
	}
	defer w.p.b.checkOrphaned(p.request().Conn)
	look.attempt = strings.Clone(look.attempt)
	x := &popWait{poller: p}
	w.mu.Lock()
	if code = w.refuses(popKey{look.k, look.queue}); code != protocol.RespSuccess {
		w.mu.Unlock()
		return code
	}
	x.line = w.lineOf(popKey{look.k, look.queue})
	x.line.waits = append(x.line.waits, x)
	w.count.Add(1)
	x.timer = time.AfterFunc(left, func() { w.take(x) })
	w.mu.Unlock()
	// A message that arrived between the last look into the queue and now has woken nobody.
	switch {
	case !look.any():
	case runs < popTries:
		w.take(x)
	default:
		time.AfterFunc(min(popPause, left), func() { w.take(x) })
	}
	return protocol.RespSuccess
}

// refuses returns the code of why one more request may not wait, or success. The caller holds mu.
func (w *popWaits) refuses(k popKey) protocol.ResponseCode {
	cfg := w.p.config()
	line := w.lines[k]
	switch {
	case w.closed:
		return protocol.RespPollingTimeout
	case w.count.Load() >= cfg.MaxPopPollingSize, line != nil && len(line.waits) > cfg.PopPollingSize,
		line == nil && len(w.lines) >= cfg.PopPollingMapSize:
		return protocol.RespPollingFull
	}
	return protocol.RespSuccess
}

// lineOf returns the line of a key. The caller holds mu.
func (w *popWaits) lineOf(k popKey) *popLine {
	line := w.lines[k]
	if line == nil {
		line = &popLine{key: k, topics: [3]string{
			k.topic, protocol.PopTopic(protocol.PopRetryV1, k.topic, k.group), protocol.PopTopic(protocol.PopRetryV2, k.topic, k.group),
		}}
		w.lines[k] = line
		for _, name := range line.topics {
			if w.topics[name] == nil {
				w.topics[name] = map[*popLine]bool{}
			}
			w.topics[name][line] = true
		}
	}
	return line
}

// gets reports whether messages of a queue can wake the line. topic is one of its topics.
func (l *popLine) gets(topic string, queue int32) bool {
	return l.key.queue < 0 || l.key.queue == queue || l.key.topic != topic
}

// take takes a request out and runs it again, unless somebody else has done that.
func (w *popWaits) take(x *popWait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(x.line.waits, x); i >= 0 {
		w.run(x.line, i)
	}
}

// run takes request i out of its line and runs it again. It removes a line without
// requests. The caller holds mu.
func (w *popWaits) run(line *popLine, i int) {
	x := line.waits[i]
	line.waits = slices.Delete(line.waits, i, i+1)
	w.count.Add(-1)
	x.timer.Stop()
	if len(line.waits) == 0 {
		delete(w.lines, line.key)
		for _, name := range line.topics {
			if delete(w.topics[name], line); len(w.topics[name]) == 0 {
				delete(w.topics, name)
			}
		}
	}
	w.ready.Add(x)
}

// dropOrphans runs the requests whose connection has ended, which ends them.
func (w *popWaits) dropOrphans() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, line := range w.lines {
		for i, x := range slices.Backward(line.waits) {
			if x.poller.request().Conn.Closed() {
				w.run(line, i)
			}
		}
	}
}

// first runs the first request of a line that wants a message, and those before it whose
// client has disconnected. The caller holds mu.
func (w *popWaits) first(line *popLine, wants func(*popWait) bool) {
	for passed := 0; passed < len(line.waits); {
		i := passed
		if w.newest {
			i = len(line.waits) - 1 - passed
		}
		x := line.waits[i]
		if !wants(x) {
			passed++
			continue
		}
		gone := x.poller.request().Conn.Closed()
		if w.run(line, i); !gone {
			return
		}
	}
}

func (w *popWaits) arrived(a *store.Arrival) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	every := w.p.config().PopPollingForce // so that a group's offset also moves past messages that it does not want
	force := every > 0 && a.Offset%every == 0
	filters := 0 // evaluated so far; dispatch waits for them, so beyond crowdedQueue requests are woken unasked
	for line := range w.topics[a.Topic] {
		if line.gets(a.Topic, a.Queue) {
			var refused any // the last filter that did not want the message: members of a group usually have the same one
			w.first(line, func(x *popWait) bool {
				f := x.poller.filter()
				if f != refused {
					filters++
				}
				if force || f == nil || filters > crowdedQueue || f != refused && x.poller.wants(a) {
					return true
				}
				refused = f
				return false
			})
		}
	}
}

// wake runs one request of a group again, for one queue or for any.
func (w *popWaits) wake(k popKey) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if line := w.lines[k]; line != nil {
		w.first(line, func(*popWait) bool { return true })
	}
}

// wakeQueue runs two requests of a group again: one that waits for any queue, and one that
// waits for this queue.
func (w *popWaits) wakeQueue(k popKey) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	name := k.topic
	if !isRetryTopic(name) { // the group's retry topic has the same lines, without those of other groups
		name = protocol.PopTopic(protocol.PopRetryV2, name, k.group)
	}
	for line := range w.topics[name] {
		if line.key.group == k.group && line.gets(k.topic, k.queue) {
			w.first(line, func(*popWait) bool { return true })
		}
	}
}

// waiting returns how many requests wait.
func (w *popWaits) waiting(k popKey) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if line := w.lines[k]; line != nil {
		return len(line.waits)
	}
	return 0
}

// close answers all waiting requests. After it no request waits.
func (w *popWaits) close() {
	w.mu.Lock()
	w.closed = true
	for _, line := range w.lines {
		for len(line.waits) > 0 {
			w.run(line, 0)
		}
	}
	w.mu.Unlock()
	w.ready.Wait()
}
