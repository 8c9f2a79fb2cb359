package othersystem

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Handlers runs the handlers of a member on ConsumerConfig.Threads goroutines. In the mode Orderly, the messages of a
// queue are handled one at a time, in the order of Add.
type Handlers[M any] struct {
	lanes   []chan M // one for each goroutine if Orderly, or else one for all
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
}

// StartHandlers starts goroutines that call handle until ctx ends or Stop is called. prefetch is the most messages that
// the broker delivers without an acknowledgement.
func StartHandlers[M any](ctx context.Context, cfg *driver.ConsumerConfig, prefetch int, handle func(M)) *Handlers[M] {
	h := new(Handlers[M])
	h.ctx, h.stop = context.WithCancel(ctx)
	for i := range max(1, cfg.Threads) {
		if i == 0 || cfg.Mode == driver.Orderly {
			h.lanes = append(h.lanes, make(chan M, prefetch))
		}

		lane := h.lanes[len(h.lanes)-1]
		h.running.Go(func() {
			for m := range lane {
				if h.ctx.Err() == nil {
					handle(m)
				}
			}
		})
	}

	return h
}

// Add hands over a message of a queue, which is not negative. It must not be called during or after Stop.
func (h *Handlers[M]) Add(queue int32, m M) { h.lanes[int(queue)%len(h.lanes)] <- m }

// Stop waits for the handlers in progress. It drops the other messages, which the broker delivers again.
func (h *Handlers[M]) Stop() {
	h.stop()
	for _, lane := range h.lanes {
		close(lane)
	}
	h.running.Wait()
}

// HandleInPlace calls the handler until it succeeds or MaxReconsume is used up, for a message that the server cannot
// deliver again. It returns false if ctx ends first. After driver.ErrDeclined it waits for that, so that the
// member commits no later position.
func HandleInPlace(ctx context.Context, cfg *driver.ConsumerConfig, r *driver.Received) bool {
	for ; ctx.Err() == nil; r.Attempt++ {
		if err := cfg.Handle(r); errors.Is(err, driver.ErrDeclined) {
			<-ctx.Done()
		} else if err == nil || r.Attempt >= cmp.Or(cfg.MaxReconsume, workloads.DefaultMaxReconsume) {
			return true
		}
	}
	return false
}
