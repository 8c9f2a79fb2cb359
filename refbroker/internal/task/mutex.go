package task

import "sync"

// Mutex is a lock that is held while its holder waits for the network or for time. Unlike a wait for
// a sync.Mutex, a wait for it lets the clock of testing/synctest advance. The zero value is unlocked.
type Mutex struct {
	mu       sync.Mutex
	released sync.Cond
	held     bool
}

// Lock waits until the lock is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.released.L == nil {
		m.released.L = &m.mu
	}

	for m.held {
		m.released.Wait()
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
	m.held = false
	m.released.Signal()
}
