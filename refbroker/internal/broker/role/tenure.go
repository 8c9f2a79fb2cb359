package role

import (
	"sync"

	"rmqbench/refbroker/internal/task"
)

// Tenure is one continuous period in one role. Its goroutines run until End is called. A broker
// that is still waiting for the controllers is a slave without a master.
type Tenure struct {
	master bool
	id     int64 // broker id in routes

	stop chan struct{}
	wg   sync.WaitGroup
}

// End stops the tenure's goroutines and waits for them. It may be called again, but not concurrently.
func (t *Tenure) End() {
	if !task.Stopped(t.stop) {
		close(t.stop)
	}
	t.wg.Wait()
}

// NewTenure begins a tenure as master or slave. id is the broker id in routes.
func NewTenure(master bool, id int64) *Tenure {
	return &Tenure{master: master, id: id, stop: make(chan struct{})}
}

// Go runs f in a goroutine that End waits for. f must return when stop is closed.
func (t *Tenure) Go(f func(stop <-chan struct{})) { t.wg.Go(func() { f(t.stop) }) }

// Done returns a channel that End closes.
func (t *Tenure) Done() <-chan struct{} { return t.stop }
