package task

import "sync"

// Mutex is a lock that is held while its holder waits for the network or for time. Unlike a wait for
// a sync.Mutex, a wait for it lets the clock of testing/synctest advance. The zero value is unlocked.
//
// Unlock hands the lock directly to a waiter. Otherwise a periodic task that holds the lock for its whole period would
// take it again at once, and starve the others.
type Mutex struct {
	mu       sync.Mutex
	released sync.Cond
	held     bool
	waiters  int // not counting one to which the lock has been handed
}

// Lock waits until the lock is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.released.L == nil {
		m.released.L = &m.mu
	}

	if m.held {
		m.waiters++
		m.released.Wait() // returns only after a Signal, which wakes exactly one waiter
	}

	m.held = true
}

// TryLock takes the lock if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	wasFree := !m.held
	m.held = true
	return wasFree
}

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.waiters == 0 {
		m.held = false
		return
	}

	m.waiters--
	m.released.Signal()
}
