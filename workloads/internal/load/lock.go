package load

// lock is a mutex that may be held while sleeping. A goroutine that waits for a sync.Mutex would keep the virtual time
// of testing/synctest from advancing.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) Lock()   { l <- struct{}{} }
func (l lock) Unlock() { <-l }

func (l lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
