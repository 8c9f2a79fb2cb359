package collect

// Lock is a mutex that may be held while sleeping. A goroutine that waits for a sync.Mutex would keep the virtual time
// of testing/synctest from advancing.
type Lock chan struct{}

func NewLock() Lock { return make(Lock, 1) }

func (l Lock) Lock()   { l <- struct{}{} }
func (l Lock) Unlock() { <-l }

func (l Lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
