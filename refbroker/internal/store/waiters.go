package store

import (
	"sync"
	"sync/atomic"
	"time"
)

// Waiters wait until the log is safe up to an offset: on disk, or on replicas.
// Whoever makes it safe, or impossible, first makes that visible and then calls Tell.
type Waiters struct {
	TimeoutStatus Status // for those whose time is up

	// count is len(waiting) or more. Add raises it before it asks whether waiting is
	// needed, and Tell looks at it without the lock.
	count atomic.Int64

	mu      sync.Mutex
	waiting []WaitEntry // by deadline
	scratch []Waiter    // memory for Tell
	timer   *time.Timer
}

// WaitEntry is one waiter.
type WaitEntry struct {
	End      int64
	Acks     int // replicas that have to have it
	deadline time.Time
	waiter   Waiter
}

// maxScratch is how many waiters the memory for Tell is kept for.
const maxScratch = 16 << 10

// Add has w told by Tell, or when its time is up; or at once, if needless returns the
// status already.
func (l *Waiters) Add(end int64, acks int, timeout time.Duration, w Waiter, alreadyDone func() (Status, bool)) {
	l.count.Add(1)
	l.mu.Lock()
	if status, ok := alreadyDone(); ok {
		l.mu.Unlock()
		l.count.Add(-1)
		w.Stored(status)
		return
	}
	l.waiting = append(l.waiting, WaitEntry{end, acks, time.Now().Add(timeout), w})
	if len(l.waiting) == 1 {
		l.arm(timeout)
	}
	l.mu.Unlock()
}

func (l *Waiters) arm(d time.Duration) {
	if l.timer == nil {
		l.timer = time.AfterFunc(d, l.expire)
		return
	}
	l.timer.Reset(d)
}

// expire gives up those whose time is up.
func (l *Waiters) expire() {
	now := time.Now()
	l.Complete(l.TimeoutStatus, func(w *WaitEntry) bool { return !w.deadline.After(now) })
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) > 0 {
		l.arm(time.Until(l.waiting[0].deadline))
	}
}

// Complete ends the wait of those that which picks. It calls which once for each.
func (l *Waiters) Complete(status Status, pick func(*WaitEntry) bool) {
	if l.count.Load() == 0 {
		return
	}
	completed := l.take(pick)
	for _, w := range completed {
		w.Stored(status)
	}
	clear(completed)
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := cap(completed); n > cap(l.scratch) && n <= maxScratch {
		l.scratch = completed[:0]
	}
}

// take moves those that which picks out of waiting.
func (l *Waiters) take(pick func(*WaitEntry) bool) []Waiter {
	l.mu.Lock()
	defer l.mu.Unlock()
	completed := l.scratch
	l.scratch = nil // somebody else may be telling
	kept := l.waiting[:0]
	for i := range l.waiting {
		if w := &l.waiting[i]; pick(w) {
			completed = append(completed, w.waiter)
		} else {
			kept = append(kept, *w)
		}
	}
	clear(l.waiting[len(kept):])
	l.waiting = kept
	l.count.Add(-int64(len(completed)))
	return completed
}

// Stop tells all of them that nothing will come.
func (l *Waiters) Stop() {
	l.Complete(l.TimeoutStatus, AllWaiters)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
}

// AllWaiters picks all who wait.
func AllWaiters(*WaitEntry) bool { return true }
