package store

import (
	"errors"
	"math"
	"sync"
)

// unitTail holds a queue's newest units, which readers see but which are not in its last file yet. The tail saves one
// system call for each queue in each dispatch round. Java avoids these calls by writing through a mapping.
//
// Kill -9 loses the tail. That is safe under the same rule as a power loss: recovery rebuilds the units of all
// records after the checkpoint. All tails are therefore written before the checkpoint advances, and before a segment
// after the checkpoint expires.
//
// The tail never extends past the last page that has been written to. Dispatch thus creates files and allocates
// blocks itself, and stalls on a full disk before it publishes a unit that cannot be stored.
type unitTail struct {
	mu    sync.Mutex // also held while the tail is written to the file
	start int64      // number of the first unit; meaningless while units is empty
	units []byte     // never grows beyond its capacity
}

const (
	pageSize = 4 << 10

	// tailBudget is the memory that the queues share equally for their tails. A queue's share is renewed after each
	// full flush, so the total can exceed the budget by a small factor while the number of queues grows.
	tailBudget = 8 << 20
)

// tailShare returns one queue's share of tailBudget, in bytes.
func (t *queueTable) tailShare() int { return tailBudget / int(max(t.count.Load(), 1)) }

// append adds whole units at n, the end of the sequence, and keeps up to share bytes of them in the tail. It may be
// retried after an error.
func (u *unitFiles) append(units []byte, n int64, share int) error {
	t := &u.tail

	t.mu.Lock()
	defer t.mu.Unlock()

	from := n * u.unitSize % u.fileSize
	to := from + int64(len(units))
	inLastPage := from > 0 && to <= u.fileSize && (from-1)/pageSize == (to-1)/pageSize
	if inLastPage && t.units == nil {
		t.units = make([]byte, 0, min(share, pageSize))
	}

	if !inLastPage || len(t.units)+len(units) > cap(t.units) {
		if err := u.writeTailLocked(); err != nil {
			return err
		}
	}

	if !inLastPage || len(units) > cap(t.units) {
		return u.write(units, n)
	}
	if len(t.units) == 0 {
		t.start = n
	}

	t.units = append(t.units, units...)
	return nil
}

func (u *unitFiles) writeTailLocked() error {
	err := u.write(u.tail.units, u.tail.start)
	if err == nil {
		u.tail.units = u.tail.units[:0]
	}
	return err
}

// writeTail writes the tail and frees its memory, so that an idle queue has none.
func (u *unitFiles) writeTail() error {
	u.tail.mu.Lock()
	defer u.tail.mu.Unlock()
	if err := u.writeTailLocked(); err != nil && !errors.Is(err, errQueueGone) {
		return err
	}
	u.tail.units = nil
	return nil
}

// writeTails writes the units of all records that have been dispatched. It does not stop at an error, and returns the
// first one.
func (t *queueTable) writeTails() (first error) {
	for _, q := range t.all() {
		if err := q.writeTail(); first == nil {
			first = err
		}
	}
	return first
}

// firstUnwritten returns the first unit of the tail, or math.MaxInt64 if it is empty.
func (u *unitFiles) firstUnwritten() int64 {
	u.tail.mu.Lock()
	defer u.tail.mu.Unlock()
	if len(u.tail.units) == 0 {
		return math.MaxInt64
	}
	return u.tail.start
}

// read fills buf with whole units from unit n on, and returns their number: 0 if no file has unit n. It stops at the
// end of a file, and at either end of the tail.
func (u *unitFiles) read(buf []byte, n int64) (int, error) {
	t := &u.tail
	buf = buf[:int64(len(buf))/u.unitSize*u.unitSize]

	t.mu.Lock()
	switch at := (n - t.start) * u.unitSize; {
	case len(t.units) == 0 || at >= int64(len(t.units)):
	case at < 0:
		buf = buf[:min(int64(len(buf)), -at)]
	default:
		k := copy(buf, t.units[at:])
		t.mu.Unlock()
		return k / int(u.unitSize), nil
	}
	t.mu.Unlock()
	return u.readFile(buf, n)
}

// truncateTail drops the tail's units from end on.
func (u *unitFiles) truncateTail(end int64) {
	t := &u.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	t.units = t.units[:min(max(end-t.start, 0)*u.unitSize, int64(len(t.units)))]
}
