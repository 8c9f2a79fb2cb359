package main

import (
	"sync"
	"time"
)

// hiccups measures the machine's stalls, as the worst wakeup delay of an otherwise idle goroutine.
type hiccups struct {
	stop  chan struct{}
	loop  sync.WaitGroup
	worst time.Duration // valid after the loop has ended
}

const (
	hiccupEvery = time.Millisecond
	timerGrain  = 2 * time.Millisecond // lateness of Go's timers on a quiet machine
)

func watchHiccups() *hiccups {
	h := &hiccups{stop: make(chan struct{})}
	h.loop.Go(h.run)
	return h
}

func (h *hiccups) run() {
	tick := time.NewTimer(hiccupEvery)
	defer tick.Stop()
	for due := time.Now().Add(hiccupEvery); ; {
		select {
		case <-tick.C:
		case <-h.stop:
			return
		}
		now := time.Now()
		h.worst = max(h.worst, now.Sub(due))
		due = now.Add(hiccupEvery)
		tick.Reset(hiccupEvery)
	}
}

// end returns the longest stall beyond timerGrain.
func (h *hiccups) end() time.Duration {
	close(h.stop)
	h.loop.Wait()
	return max(0, h.worst-timerGrain)
}
