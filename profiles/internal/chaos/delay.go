package chaos

import (
	"sync"
	"sync/atomic"
	"time"
)

// delay is the total time by which faults delay the data of a link or the sync calls of a node. When
// the faults end, whatever is waiting proceeds at once.
type delay struct {
	by      atomic.Int64 // nanoseconds
	mu      sync.Mutex
	changed chan struct{} // closed with the next change; nil while nobody waits for one
}

func (d *delay) current() time.Duration { return time.Duration(d.by.Load()) }

// add makes the delay longer, or shorter if by is below 0.
func (d *delay) add(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.by.Add(int64(by))
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

// nextChange returns a channel that is closed when the delay changes.
func (d *delay) nextChange() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	return d.changed
}

// wait blocks until by has passed since start. by is the delay at that time. If the delay
// has become shorter meanwhile, wait returns earlier.
func (d *delay) wait(start time.Time, by time.Duration) {
	for {
		changed := d.nextChange() // before reading the delay, so that no change is missed
		by = min(by, d.current())
		left := time.Until(start.Add(by))
		if left <= 0 {
			return
		}
		select {
		case <-time.After(left):
			return
		case <-changed:
		}
	}
}
