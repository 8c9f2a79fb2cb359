package wire

import "time"

// ticker is like time.Ticker, with a phase offset.
type ticker struct {
	C    chan struct{}
	stop chan struct{}
}

// newTicker returns a ticker whose first tick comes early by the share stagger of the period.
// Like time.Ticker, it drops ticks for a slow receiver.
func newTicker(period time.Duration, stagger float64) *ticker {
	t := &ticker{C: make(chan struct{}, 1), stop: make(chan struct{})}
	timer := time.NewTimer(period - time.Duration(stagger*float64(period)))
	go func() {
		defer timer.Stop()
		for {
			select {
			case <-timer.C:
				timer.Reset(period)
				signal(t.C)
			case <-t.stop:
				return
			}
		}
	}()
	return t
}

// Stop ends the ticks. It must be called exactly once.
func (t *ticker) Stop() { close(t.stop) }
