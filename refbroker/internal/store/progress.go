package store

import (
	"log/slog"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
)

// progress tells, every second, how far the opening of a store is. One that takes
// less than a second says nothing. Whoever works calls it; it has no goroutine.
type progress struct {
	logger     *slog.Logger
	lastLogged atomic.Int64 // ns since began
	began      time.Time
	step       string
	unit       string
	at, total  atomic.Int64
	stop       <-chan struct{} // Options.Stop
}

func newProgress(logger *slog.Logger) *progress { return &progress{logger: logger, began: time.Now()} }

// checkStopped returns ErrStopped if Open has to give up. It is asked only where that leaves no more
// undone than a kill in the same place, from which the next Open recovers.
func (p *progress) checkStopped() error {
	if task.Stopped(p.stop) {
		return ErrStopped
	}
	return nil
}

// begin starts a part of the work, of so many units.
func (p *progress) begin(doing, unit string, of int64) {
	p.step, p.unit = doing, unit
	p.at.Store(0)
	p.total.Store(of)
}

// add is set for workers that run side by side.
func (p *progress) add(n int64) { p.set(p.at.Add(n)) }

// set says how far the part is.
func (p *progress) set(at int64) {
	p.at.Store(at)
	now, last := int64(time.Since(p.began)), p.lastLogged.Load()
	if now-last < int64(time.Second) || !p.lastLogged.CompareAndSwap(last, now) {
		return
	}
	of := p.total.Load()
	p.logger.Info("recovering the store", "doing", p.step, p.unit, at, "of", of, "percent", 100*at/max(of, 1))
}
