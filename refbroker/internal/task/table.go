package task

import (
	"iter"
	"sync"
)

// RangeLocked iterates over a map and holds its lock for one entry at a time, so that requests
// need not wait until a large map has been copied. An entry that is added or removed meanwhile may
// or may not be visited.
func RangeLocked[K comparable, V any](lock sync.Locker, table map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		lock.Lock()
		defer lock.Unlock()

		for k, v := range table {
			if !yield(k, v) {
				return
			}
			lock.Unlock()
			lock.Lock()
		}
	}
}

// Batcher is the lock under which a table and its file are changed. Changes that arrive while the
// file is being written are applied together and share the next write, as in a group commit.
// The zero value is ready to use.
type Batcher[F any] struct {
	writing sync.Mutex

	mu      sync.Mutex
	waiting []F
	taken   int // number of changes that Join has returned
}

// Lock takes the lock without queueing a change.
func (b *Batcher[F]) Lock() { b.writing.Lock() }

// Unlock releases the lock that Lock or Join took.
func (b *Batcher[F]) Unlock() { b.writing.Unlock() }

// Join queues the change f, takes the lock, and returns the changes that the caller must apply:
// all queued ones, or none if another caller has applied f meanwhile.
func (b *Batcher[F]) Join(f F) []F {
	b.mu.Lock()
	b.waiting = append(b.waiting, f)
	own := b.taken + len(b.waiting)
	b.mu.Unlock()

	b.Lock()
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.taken >= own {
		return nil
	}

	all := b.waiting
	b.waiting = nil
	b.taken += len(all)
	return all
}

// Len returns the number of queued changes.
func (b *Batcher[F]) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting)
}
