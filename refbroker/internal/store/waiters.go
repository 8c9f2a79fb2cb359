package store

import (
	"sync"
	"sync/atomic"
	"time"
)

// Waiters is a list of requests that wait until the log is flushed or replicated up to an offset. To avoid lost
// wakeups, publish the progress or failure first, and then call Complete. It is safe for concurrent use.
type Waiters struct {
	TimeoutStatus Status // reported on timeout

	// count is at least len(waiting). Add increments it before checking whether to wait, and Complete reads
	// count without the lock.
	count atomic.Int64

	mu      sync.Mutex
	waiting []WaitEntry // sorted by deadline
	scratch []Waiter    // reusable memory for Complete
	timer   *time.Timer
}

// WaitEntry is one waiting request.
type WaitEntry struct {
	End      int64
	Acks     int // required replicas
	deadline time.Time
	waiter   Waiter
}

const maxScratch = 16 << 10

// Add registers w to be completed by Complete or by the timeout. If alreadyDone returns true, w gets its status
// at once.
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

func (l *Waiters) expire() {
	now := time.Now()
	l.Complete(l.TimeoutStatus, func(w *WaitEntry) bool { return !w.deadline.After(now) })
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) > 0 {
		l.arm(time.Until(l.waiting[0].deadline))
	}
}

// Complete reports status to the waiters that pick selects. It calls pick once for each.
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

// take removes and returns the waiters that pick selects.
func (l *Waiters) take(pick func(*WaitEntry) bool) []Waiter {
	l.mu.Lock()
	defer l.mu.Unlock()

	completed := l.scratch
	l.scratch = nil // a concurrent Complete must not share the scratch slice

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

// Stop completes all waiters with TimeoutStatus and stops the timer.
func (l *Waiters) Stop() {
	l.Complete(l.TimeoutStatus, AllWaiters)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
}

// AllWaiters selects every waiter in Complete.
func AllWaiters(*WaitEntry) bool { return true }
