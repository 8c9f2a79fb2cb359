package collect

// Lock is a mutex that may be held while sleeping. A goroutine that waits for a sync.Mutex would keep the virtual time
// of testing/synctest from advancing.
type Lock chan struct{}

// NewLock returns an unlocked Lock.
func NewLock() Lock { return make(Lock, 1) }

// Lock is as in sync.Mutex.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock is as in sync.Mutex.
func (l Lock) Unlock() { <-l }

// TryLock is as in sync.Mutex.
func (l Lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
