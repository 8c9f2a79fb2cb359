package ha

import (
	"sync"
	"time"
)

// logRepeatInterval is the time in which the same complaint is logged once.
const logRepeatInterval = time.Minute

// maxLogLimiterKeys is how many are remembered.
const maxLogLimiterKeys = 256

// logLimiter remembers what was logged about the other side of a connection, which may
// come back with the same mistake every few milliseconds.
type logLimiter struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

// allow reports whether a complaint was not logged lately. Then it counts as logged now.
func (c *logLimiter) allow(text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.logged[text]) < logRepeatInterval {
		return false
	}
	if c.logged == nil || len(c.logged) >= maxLogLimiterKeys {
		c.logged = map[string]time.Time{}
	}
	c.logged[text] = now
	return true
}
