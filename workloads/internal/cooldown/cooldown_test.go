package cooldown

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A run waits until the machine is as idle as before the first one, but no longer than the limit.
func TestWaiter(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		name  string
		share []float64 // CPU share in each second; the last one repeats
		took  time.Duration
		quiet bool
		err   error
	}{
		{"at once", []float64{0.1, 0.1}, 2 * time.Second, true, nil},
		{"after a while", []float64{0.1, 0.9, 0.5, 0.12, 0.3, 0.1}, 6 * time.Second, true, nil},
		{"never", []float64{0.1, 0.9}, 10 * time.Second, false, nil},
		{"a busy machine is as quiet as it was", []float64{0.8, 0.82}, 2 * time.Second, true, nil},
		{"nobody tells", nil, 0, true, errors.New("no /proc")},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var busy float64
			var at int
			q := &Waiter{limit: 10 * time.Second, cpuTimes: func() (float64, float64, error) {
				for ; at < int(time.Since(began)/time.Second); at++ {
					busy += tt.share[min(at, len(tt.share)-1)]
				}
				return busy, time.Since(began).Seconds(), tt.err
			}}
			if took, idle := q.Wait(context.Background()); took != 0 || !idle {
				t.Errorf("%s: the first run waited %s", tt.name, took)
			}
			if took, idle := q.Wait(context.Background()); took != tt.took || idle != tt.quiet {
				t.Errorf("%s: %s, %v", tt.name, took, idle)
			}
		})
	}
}
