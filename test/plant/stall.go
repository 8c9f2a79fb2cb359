package main

import (
	"sync"
	"time"
)

// stallMeter measures the machine's stalls, as the worst wakeup delay of an otherwise idle goroutine.
type stallMeter struct {
	stop  chan struct{}
	loop  sync.WaitGroup
	worst time.Duration // valid after the loop has ended
}

const (
	stallSampleInterval = time.Millisecond
	timerGrain          = 2 * time.Millisecond // lateness of Go's timers on a quiet machine
)

func startStallMeter() *stallMeter {
	h := &stallMeter{stop: make(chan struct{})}
	h.loop.Go(h.run)
	return h
}

func (h *stallMeter) run() {
	tick := time.NewTimer(stallSampleInterval)
	defer tick.Stop()
	for due := time.Now().Add(stallSampleInterval); ; {
		select {
		case <-tick.C:
		case <-h.stop:
			return
		}
		now := time.Now()
		h.worst = max(h.worst, now.Sub(due))
		due = now.Add(stallSampleInterval)
		tick.Reset(stallSampleInterval)
	}
}

// end returns the longest stall beyond timerGrain.
func (h *stallMeter) end() time.Duration {
	close(h.stop)
	h.loop.Wait()
	return max(0, h.worst-timerGrain)
}
