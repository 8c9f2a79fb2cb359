package load

import (
	"testing"
	"time"
)

const (
	simulatedGenerators = 200
	simulatedBrokers    = 4
)

type steppingClock struct {
	plainClock
	now time.Time
}

func (c *steppingClock) Now() time.Time                  { return c.now }
func (c *steppingClock) Since(t time.Time) time.Duration { return c.now.Sub(t) }

func must(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}
