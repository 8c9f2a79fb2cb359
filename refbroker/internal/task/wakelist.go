package task

import "sync"

// maxWakeWorkers limits the goroutines of one WakeList.
const maxWakeWorkers = 8

// WakeList runs long-polling requests that have been woken, in FIFO order, on a few goroutines
// that exist only while there is work. The zero value is ready, and safe for concurrent use.
type WakeList[T interface{ Wake() }] struct {
	mu      sync.Mutex
	calls   []T
	running int
	idle    chan struct{} // closed when the last worker ends; nil unless Wait is blocked
}

// Add queues calls for their Wake method. It does not wait for them.
func (l *WakeList[T]) Add(calls ...T) {
	if len(calls) == 0 {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.calls = append(l.calls, calls...)

	for range min(len(calls), maxWakeWorkers-l.running) {
		l.running++
		go l.work()
	}
}

// Wait returns when no request is running. Requests may be added meanwhile and afterwards,
// because clients pull again as soon as they get a response.
func (l *WakeList[T]) Wait() {
	l.mu.Lock()
	if l.running == 0 {
		l.mu.Unlock()
		return
	}
	if l.idle == nil {
		l.idle = make(chan struct{})
	}

	idle := l.idle
	l.mu.Unlock()

	<-idle
}

func (l *WakeList[T]) work() {
	for {
		l.mu.Lock()
		if len(l.calls) == 0 {
			l.running--
			if l.running == 0 && l.idle != nil {
				close(l.idle)
				l.idle = nil
			}
			l.mu.Unlock()
			return
		}

		c := l.calls[0]
		clear(l.calls[:1])
		l.calls = l.calls[1:]
		l.mu.Unlock()

		c.Wake()
	}
}
