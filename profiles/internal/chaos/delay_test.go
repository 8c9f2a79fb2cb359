package chaos

import (
	"testing"
	"testing/synctest"
	"time"
)

// Delayed data is released when the faults that delay it end, and not before.
func TestDelay(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		name   string
		change time.Duration // after a second
		want   time.Duration // that it is delayed
	}{
		{"nothing ends", 0, time.Minute},
		{"all ends", -time.Minute, time.Second},
		{"one of two ends", -20 * time.Second, 40 * time.Second},
		{"another begins", time.Minute, time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				var d delay
				d.add(time.Minute)
				start := time.Now()
				time.AfterFunc(time.Second, func() { d.add(tt.change) })
				d.wait(start, d.current())
				if time.Since(start) != tt.want {
					t.Errorf("delayed for %s, want %s", time.Since(start), tt.want)
				}
			})
		})
	}
}
