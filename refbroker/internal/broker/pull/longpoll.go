package pull

import (
	"container/heap"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// heldPulls holds the pulls that wait for messages.
//
// A held pull is in both the fields queues and due until it is removed and run again: when a matching message arrives, on
// timeout, or when the periodic recheck finds messages in its queue. A paused pull is only in due, because no message wakes it.
// Only the goroutine that removes a pull may run it, so the pull runs once.
//
// Dispatch, which serves all topics, needs mu. Removing a pull therefore takes no time proportional to its
// queue's list, and an arrival evaluates at most CrowdedQueue filters.
type heldPulls struct {
	store interface{ MaxOffset(string, int32) int64 }
	cfg   func() *config.Config

	count  atomic.Int64 // how many requests wait; while it is 0, arrivals cost nothing
	mu     sync.Mutex
	queues map[queueKey][]*pullCall
	due    deadlines
	closed bool
	alarm  chan struct{}
	next   time.Time   // the latest time at which run checks due again
	inline []*pullCall // woken, and left to runInline

	ready task.WakeList[*pullCall]
}

type queueKey struct {
	topic string
	queue int32
}

// deadlines is a heap of held pulls, with the earliest deadline at the top.
type deadlines []*pullCall

func (d deadlines) Len() int { return len(d) }

func (d deadlines) Less(i, j int) bool { return d[i].deadline.Before(d[j].deadline) }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].due = i
	d[j].due = j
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
	recheckInterval = 5 * time.Second
	deadlineTick    = 20 * time.Millisecond // a pull times out at most this late
	maxInline       = 8                     // further pulls that one inline round wakes run on other goroutines
	// CrowdedQueue is the number of pulls held for a queue beyond which a message wakes them regardless of
	// their filters.
	CrowdedQueue = 256
	// FullQueue bounds how many pulls one message wakes. Once a queue has this many held pulls, a connection with more than
	// CrowdedQueue pending requests may add no more. The value leaves room for a proxy or a process with thousands of groups.
	FullQueue = 4096
)

func newHeldPulls(s *store.Store, cfg func() *config.Config) *heldPulls {
	return &heldPulls{store: s, cfg: cfg, queues: map[queueKey][]*pullCall{}, alarm: make(chan struct{}, 1)}
}

// hold holds a pull until there may be messages for it, or it times out. The pull may be completed before hold returns.
func (h *heldPulls) hold(c *pullCall) {
	wait := protocol.Millis(c.header.SuspendTimeoutMillis)
	if cfg := h.cfg(); !cfg.LongPollingEnable {
		wait = time.Duration(cfg.ShortPollingTimeMills) * time.Millisecond
	}

	wait = min(max(wait, 0), time.Hour)

	// Key and offset are copied first, because another goroutine may complete and recycle c as soon as it is added.
	key := queueKey{c.key.Topic, c.header.QueueID}
	offset := c.header.QueueOffset
	h.add(c, wait, &key)

	// A message that arrived since the pull last read the queue has woken nobody.
	if end := h.store.MaxOffset(key.topic, key.queue); end > offset {
		h.wakeBefore(key, end)
	}
}

// countFor returns the number of pulls that are held for a queue.
func (h *heldPulls) countFor(key queueKey) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.queues[key])
}

// wakeBefore wakes the requests for a queue whose offset is before end.
func (h *heldPulls) wakeBefore(key queueKey, end int64) {
	h.ready.Add(h.takeIf(key, func(c *pullCall) bool { return end > c.header.QueueOffset })...)
}

// pause holds a pull for a fixed time, whatever arrives meanwhile.
func (h *heldPulls) pause(c *pullCall, wait time.Duration) { h.add(c, wait, nil) }

// add adds a pull to due and, unless key is nil, to a queue's list. After close it runs the pull at once.
func (h *heldPulls) add(c *pullCall, wait time.Duration, key *queueKey) {
	c.deadline = time.Now().Add(wait)

	h.mu.Lock()
	defer h.mu.Unlock()

	if h.closed {
		h.ready.Add(c)
		return
	}

	h.count.Add(1)
	c.slot = -1
	if key != nil {
		c.slot = len(h.queues[*key])
		h.queues[*key] = append(h.queues[*key], c)
	}

	heap.Push(&h.due, c)
	if c.deadline.Before(h.next) {
		h.next = c.deadline
		task.Notify(h.alarm)
	}
}

// remove takes out a request that waits. The caller holds mu.
func (h *heldPulls) remove(c *pullCall) {
	heap.Remove(&h.due, c.due)
	h.count.Add(-1)
	if c.slot < 0 {
		return
	}

	// The last pull of the list takes the free slot, so that the removal takes constant time.
	key := queueKey{c.key.Topic, c.header.QueueID}
	waiting := h.queues[key]
	last := len(waiting) - 1
	waiting[c.slot] = waiting[last]
	waiting[last].slot = c.slot
	waiting[last] = nil
	h.queues[key] = waiting[:last]
	if last == 0 {
		delete(h.queues, key)
	}
}

// dropOrphans wakes the pulls whose connection has closed, which ends them.
func (h *heldPulls) dropOrphans() {
	h.mu.Lock()
	defer h.mu.Unlock()

	// The orphans are collected first, because each removal reorders the heap.
	var orphans []*pullCall
	for _, c := range h.due {
		if c.r.Conn.Closed() {
			orphans = append(orphans, c)
		}
	}

	for _, c := range orphans {
		h.remove(c)
	}

	h.ready.Add(orphans...)
}

// takeIf takes out the requests for a queue that match.
func (h *heldPulls) takeIf(key queueKey, match func(*pullCall) bool) []*pullCall {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.takeLocked(nil, key, match)
}

// takeLocked is takeIf for a caller that holds mu. It uses the memory of buffer.
func (h *heldPulls) takeLocked(buffer []*pullCall, key queueKey, match func(*pullCall) bool) []*pullCall {
	waiting := h.queues[key]
	taken := buffer[:0]
	kept := waiting[:0]
	for _, c := range waiting {
		if match(c) {
			heap.Remove(&h.due, c.due)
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
		delete(h.queues, key)
	default:
		h.queues[key] = kept
	}

	h.count.Add(-int64(len(taken)))
	return taken
}

// onArrival wakes the pulls that a new message may satisfy. It runs in a dispatch round.
func (h *heldPulls) onArrival(a store.Arrival) {
	if h.count.Load() == 0 {
		return
	}

	key := queueKey{a.Topic, a.Queue}
	var buffer [maxInline]*pullCall

	h.mu.Lock()
	crowded := len(h.queues[key]) > CrowdedQueue
	taken := h.takeLocked(buffer[:], key, func(c *pullCall) bool {
		return a.Offset > c.header.QueueOffset && (crowded || c.matches(&a))
	})

	// After an inline round, the producer's reader runs a few pulls itself, which saves waking other threads.
	if a.Inline && len(h.inline)+len(taken) <= maxInline {
		h.inline = append(h.inline, taken...)
		taken = nil
	}
	h.mu.Unlock()

	h.ready.Add(taken...)
}

// runInline runs the pulls in h.inline. The responses for one connection share a write.
func (h *heldPulls) runInline() {
	var calls [maxInline]*pullCall

	h.mu.Lock()
	n := copy(calls[:], h.inline)
	clear(h.inline)
	h.inline = h.inline[:0]
	h.mu.Unlock()

	var conns [maxInline]*remoting.Conn // a call is recycled after its response
	for i, c := range calls[:n] {
		conns[i] = c.r.Conn
		conns[i].Gather()
		c.Wake()
	}

	for _, conn := range conns[:n] {
		conn.Flush()
	}
}

func (h *heldPulls) wakeGroup(key queueKey, group string) {
	h.ready.Add(h.takeIf(key, func(c *pullCall) bool { return c.key.Group == group })...)
}

func (h *heldPulls) wakeTopic(topic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key := range h.queues {
		if key.topic == topic {
			h.ready.Add(h.takeLocked(nil, key, func(*pullCall) bool { return true })...)
		}
	}
}

// run times out pulls and rechecks their queues, until stop is closed.
func (h *heldPulls) run(stop <-chan struct{}) {
	timer := time.NewTimer(0) // the first pass sets next
	defer timer.Stop()

	recheck := time.Now().Add(recheckInterval)
	for {
		select {
		case <-stop:
			return
		case <-h.alarm:
		case <-timer.C:
		}

		now := time.Now()
		if !now.Before(recheck) {
			recheck = now.Add(recheckInterval)
			h.recheck()
		}

		expired, next := h.takeExpired(now)
		h.ready.Add(expired...)

		// Deadlines that lie close together share one pass.
		wait := min(max(next, deadlineTick), time.Until(recheck))
		timer.Reset(max(wait, 0))
	}
}

// takeExpired removes the pulls whose deadline has passed, and returns the time to the next deadline. It does not visit the other
// pulls, because dispatch waits for the lock.
func (h *heldPulls) takeExpired(now time.Time) (expired []*pullCall, next time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for next = recheckInterval; len(h.due) > 0; {
		c := h.due[0]
		if left := c.deadline.Sub(now); left > 0 {
			next = left
			break
		}
		h.remove(c)
		expired = append(expired, c)
	}

	h.next = now.Add(next)
	return expired, next
}

// recheck wakes the requests whose queue has messages after their offset.
func (h *heldPulls) recheck() {
	for key, limit := range h.maxOffsets() {
		h.wakeBefore(key, limit)
	}
}

// maxOffsets returns the end of each queue with held pulls. It calls the store without the lock, because the
// store calls onArrival.
func (h *heldPulls) maxOffsets() map[queueKey]int64 {
	h.mu.Lock()
	limits := make(map[queueKey]int64, len(h.queues))
	for key := range h.queues {
		limits[key] = 0
	}
	h.mu.Unlock()

	for key := range limits {
		limits[key] = h.store.MaxOffset(key.topic, key.queue)
	}

	return limits
}

// close wakes all held pulls and waits for them. Later pulls are not held.
func (h *heldPulls) close() {
	h.mu.Lock()
	h.closed = true
	h.ready.Add(h.due...)
	h.count.Add(-int64(len(h.due)))
	h.due = nil
	clear(h.queues)
	h.mu.Unlock()
	h.ready.Wait()
}
