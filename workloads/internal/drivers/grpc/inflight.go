package grpc

import (
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// errClosed is the error of a send to a producer that is closed.
var errClosed = i18n.Errorf("%w: the producer is closed", grpcapi.ErrUnsent)

// sendCounter counts the sends of a producer, so that closing can wait for them.
type sendCounter struct {
	mu     sync.RWMutex // held for writing to set closed
	closed bool
	sends  sync.WaitGroup
}

// begin counts a send until end is called. It returns false, and does nothing, once close has been called.
func (c *sendCounter) begin() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if !c.closed {
		c.sends.Add(1)
	}
	return !c.closed
}

// end ends a send.
func (c *sendCounter) end() { c.sends.Done() }

// close refuses further sends, and waits for those that have begun.
func (c *sendCounter) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.sends.Wait()
}
