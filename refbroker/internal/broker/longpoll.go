package broker

import (
	"container/heap"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// holds are the pull requests that wait for messages.
//
// A request is in queues and in due until it is taken out and runs again. That happens when
// a message arrives that its filter wants, when its time is over, or when the check every
// holdRecheck finds messages in its queue. One that is paused is only in due, because no message
// ends its wait. Only the goroutine that takes a request out may run it, so it runs once.
//
// The store's dispatch, which serves all topics, needs mu. So taking a request out does not depend
// on how many wait for its queue, and an arrival evaluates at most crowdedQueue filters.
type holds struct {
	store interface{ MaxOffset(string, int32) int64 }
	cfg   func() *Config

	count  atomic.Int64 // how many requests wait; while it is 0, arrivals cost nothing
	mu     sync.Mutex
	queues map[holdKey][]*pullCall
	due    deadlines
	closed bool
	alarm  chan struct{}

	ready task.WakeList[*pullCall]
}

type holdKey struct {
	topic string
	queue int32
}

// deadlines is a heap of requests. The one with the earliest deadline is at the top.
type deadlines []*pullCall

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline < d[j].deadline }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].due, d[j].due = i, j
}

func (d *deadlines) Push(c any) {
	c.(*pullCall).due = len(*d)
	*d = append(*d, c.(*pullCall))
}

func (d *deadlines) Pop() any {
	last := len(*d) - 1
	c := (*d)[last]
	(*d)[last] = nil
	*d = (*d)[:last]
	return c
}

const (
	holdRecheck = 5 * time.Second
	holdTick    = 20 * time.Millisecond // a request is answered at most this late after its deadline
	// If more than crowdedQueue requests wait for a queue, a message wakes them whatever their
	// filters, and a connection that has more than as many unanswered requests may add none.
	crowdedQueue = 256
)

func newHolds(s *store.Store, cfg func() *Config) *holds {
	return &holds{store: s, cfg: cfg, queues: map[holdKey][]*pullCall{}, alarm: make(chan struct{}, 1)}
}

// hold keeps a request until there is something for it. The request may be
// answered before hold returns.
func (w *holds) hold(c *pullCall) {
	wait := protocol.Millis(c.h.SuspendTimeoutMillis)
	if cfg := w.cfg(); !cfg.LongPollingEnable {
		wait = time.Duration(cfg.ShortPollingTimeMills) * time.Millisecond
	}
	wait = min(max(wait, 0), time.Hour)
	key := holdKey{c.key.topic, c.h.QueueID}
	offset := c.h.QueueOffset
	w.keep(c, wait, &key)
	// A message that arrived between the last look into the queue and now has woken nobody.
	if end := w.store.MaxOffset(key.topic, key.queue); end > offset {
		w.wakeBefore(key, end)
	}
}

// crowded reports whether crowdedQueue or more requests wait for a queue.
func (w *holds) crowded(key holdKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queues[key]) >= crowdedQueue
}

// wakeBefore wakes the requests for a queue whose offset is before end.
func (w *holds) wakeBefore(key holdKey, end int64) {
	w.ready.Add(w.takeIf(key, func(c *pullCall) bool { return end > c.h.QueueOffset })...)
}

// pause keeps a request for a time, whatever arrives meanwhile.
func (w *holds) pause(c *pullCall, wait time.Duration) { w.keep(c, wait, nil) }

// keep puts a request into due and, unless key is nil, into a queue. If nothing may wait any
// more, it runs at once.
func (w *holds) keep(c *pullCall, wait time.Duration, key *holdKey) {
	c.deadline = time.Now().Add(wait).UnixNano()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		w.ready.Add(c)
		return
	}
	w.count.Add(1)
	if c.slot = -1; key != nil {
		c.slot = len(w.queues[*key])
		w.queues[*key] = append(w.queues[*key], c)
	}
	heap.Push(&w.due, c)
	if w.due[0] == c {
		task.Notify(w.alarm)
	}
}

// remove takes out a request that waits. The caller holds mu.
func (w *holds) remove(c *pullCall) {
	heap.Remove(&w.due, c.due)
	w.count.Add(-1)
	if c.slot < 0 {
		return
	}
	key := holdKey{c.key.topic, c.h.QueueID}
	waiting := w.queues[key]
	last := len(waiting) - 1
	waiting[c.slot], waiting[last].slot = waiting[last], c.slot
	waiting[last] = nil
	if w.queues[key] = waiting[:last]; last == 0 {
		delete(w.queues, key)
	}
}

// dropOrphans takes out the requests whose connection has ended. Waking them ends them.
func (w *holds) dropOrphans() {
	w.mu.Lock()
	defer w.mu.Unlock()
	var orphans []*pullCall
	for _, c := range w.due {
		if c.r.Conn.Closed() {
			orphans = append(orphans, c)
		}
	}
	for _, c := range orphans {
		w.remove(c)
	}
	w.ready.Add(orphans...)
}

// takeIf takes out the requests for a queue that match.
func (w *holds) takeIf(key holdKey, match func(*pullCall) bool) []*pullCall {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.takeLocked(key, match)
}

func (w *holds) takeLocked(key holdKey, match func(*pullCall) bool) []*pullCall {
	waiting := w.queues[key]
	var taken []*pullCall
	kept := waiting[:0]
	for _, c := range waiting {
		if match(c) {
			heap.Remove(&w.due, c.due)
			taken = append(taken, c)
		} else {
			c.slot = len(kept)
			kept = append(kept, c)
		}
	}
	clear(waiting[len(kept):])
	switch {
	case len(taken) == 0:
	case len(kept) == 0:
		delete(w.queues, key)
	default:
		w.queues[key] = kept
	}
	w.count.Add(-int64(len(taken)))
	return taken
}

// arrived wakes the requests that want a message. The store's dispatch calls it, so it only
// passes them to other goroutines.
func (w *holds) arrived(a store.Arrival) {
	if w.count.Load() == 0 {
		return
	}
	key := holdKey{a.Topic, a.Queue}
	w.mu.Lock()
	crowded := len(w.queues[key]) > crowdedQueue
	taken := w.takeLocked(key, func(c *pullCall) bool { return a.Offset > c.h.QueueOffset && (crowded || c.wants(&a)) })
	w.mu.Unlock()
	w.ready.Add(taken...)
}

// wakeGroup runs the requests of a group for a queue again, after its offset was reset.
func (w *holds) wakeGroup(key holdKey, group string) {
	w.ready.Add(w.takeIf(key, func(c *pullCall) bool { return c.key.group == group })...)
}

// wakeTopic runs all requests for a topic again.
func (w *holds) wakeTopic(topic string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key := range w.queues {
		if key.topic == topic {
			w.ready.Add(w.takeLocked(key, func(*pullCall) bool { return true })...)
		}
	}
}

// watch answers requests whose deadline has passed, until stop is closed.
func (w *holds) watch(stop <-chan struct{}) {
	timer := time.NewTimer(holdRecheck)
	defer timer.Stop()
	recheck := time.Now().Add(holdRecheck)
	for {
		select {
		case <-stop:
			return
		case <-w.alarm:
		case <-timer.C:
		}
		now := time.Now()
		if !now.Before(recheck) {
			recheck = now.Add(holdRecheck)
			w.lookAgain()
		}
		over, next := w.expired(now)
		w.ready.Add(over...)
		timer.Reset(max(min(max(next, holdTick), time.Until(recheck)), 0))
	}
}

// expired takes out the requests whose deadline has passed, and returns the time to the
// next deadline. It does not look at the others: there may be very many, and the store's
// dispatch waits for the lock.
func (w *holds) expired(now time.Time) (over []*pullCall, next time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.due) > 0 {
		c := w.due[0]
		if left := c.deadline - now.UnixNano(); left > 0 {
			return over, time.Duration(left)
		}
		w.remove(c)
		over = append(over, c)
	}
	return over, holdRecheck
}

// lookAgain wakes the requests whose queue has messages after their offset.
func (w *holds) lookAgain() {
	for key, limit := range w.limits() {
		w.wakeBefore(key, limit)
	}
}

// limits returns the end of each queue for which requests wait. It asks the store without
// holding the lock, because the store calls arrived.
func (w *holds) limits() map[holdKey]int64 {
	w.mu.Lock()
	limits := make(map[holdKey]int64, len(w.queues))
	for key := range w.queues {
		limits[key] = 0
	}
	w.mu.Unlock()
	for key := range limits {
		limits[key] = w.store.MaxOffset(key.topic, key.queue)
	}
	return limits
}

// close answers all waiting requests. After it no request waits.
func (w *holds) close() {
	w.mu.Lock()
	w.closed = true
	w.ready.Add(w.due...)
	w.count.Add(-int64(len(w.due)))
	w.due = nil
	clear(w.queues)
	w.mu.Unlock()
	w.ready.Wait()
}

// checkOrphaned has the polls of conn dropped if it has ended. Call it when conn ends, and after
// holding one of its requests, because it may have ended just before.
func (b *Broker) checkOrphaned(conn *remoting.Conn) {
	if conn.Closed() && conn.Owed() > 0 {
		task.Notify(b.orphaned)
	}
}

// dropOrphanedPolls ends the polls of closed connections until the broker stops, which returns
// their memory to the budget. It visits every poll, so it pauses to serve many connections at once.
func (b *Broker) dropOrphanedPolls() {
	for {
		select {
		case <-b.stop:
			return
		case <-b.orphaned:
		}
		b.holds.dropOrphans()
		b.popping.popWaits.dropOrphans()
		b.popping.popNotices.dropOrphans()
		select {
		case <-b.stop:
			return
		case <-time.After(5 * holdTick):
		}
	}
}
