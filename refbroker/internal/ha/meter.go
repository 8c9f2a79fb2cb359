package ha

import (
	"sync/atomic"
	"time"
)

// meter counts bytes, and knows the number of the last full second. Only one goroutine may
// add.
type meter struct{ second, now, last atomic.Int64 }

func (m *meter) add(n int, now time.Time) {
	m.rotate(now)
	m.now.Add(int64(n))
}

func (m *meter) rotate(now time.Time) {
	second := now.Unix()
	was := m.second.Load()
	if was == second {
		return
	}
	last := int64(0)
	if second == was+1 {
		last = m.now.Load()
	}
	m.last.Store(last)
	m.now.Store(0)
	m.second.Store(second)
}

func (m *meter) perSecond(now time.Time) int64 {
	switch now.Unix() - m.second.Load() {
	case 0:
		return m.last.Load()
	case 1:
		return m.now.Load()
	}
	return 0
}
