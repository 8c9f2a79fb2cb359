package task

import (
	"testing"
	"testing/synctest"
)

// A former master once never rejoined, because the periodic saving of its offsets overtook the truncation each time.
func TestMutexIsHandedToWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiters = 3
		var m Mutex
		served := 0

		m.Lock()
		for range waiters {
			go func() {
				m.Lock()
				defer m.Unlock()
				served++
			}()
		}
		synctest.Wait()

		m.Unlock()
		m.Lock()
		if served != waiters {
			t.Errorf("the holder got the lock again after %d of %d waiters", served, waiters)
		}
		m.Unlock()

		synctest.Wait()
		if !m.TryLock() {
			t.Error("the lock is still held")
		}
	})
}
