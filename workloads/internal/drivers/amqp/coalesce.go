package amqp

import (
	"net"
	"sync"
)

// maxPending is the number of unwritten bytes at which Write blocks.
const maxPending = 64 << 10

// coalescingConn sends the frames that arrive during one system call together in the next, as the driver wire does.
// No frame waits for more. By itself, the client makes one call for each frame and waits for it, which limits its rate.
type coalescingConn struct {
	net.Conn
	mu      sync.Mutex
	changed sync.Cond
	pending []byte // a goroutine runs flush while this is not empty
	err     error
}

func newCoalescingConn(socket net.Conn) *coalescingConn {
	c := &coalescingConn{Conn: socket}
	c.changed.L = &c.mu
	return c
}

// Write returns the error of an earlier write, if there was one.
func (c *coalescingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.pending) >= maxPending {
		c.changed.Wait()
	}

	if c.err != nil {
		return 0, c.err
	}
	if len(c.pending) == 0 && len(p) > 0 {
		go c.flush()
	}

	c.pending = append(c.pending, p...)
	return len(p), nil
}

// flush closes the socket after an error, so that the client's reader notices it.
func (c *coalescingConn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.pending) > 0 {
		frames := c.pending // Write only appends to it
		c.mu.Unlock()

		_, err := c.Conn.Write(frames)

		c.mu.Lock()
		c.pending = append(c.pending[:0], c.pending[len(frames):]...)
		if err != nil {
			c.pending = nil
			c.err = err
			_ = c.Conn.Close()
		}

		c.changed.Broadcast()
	}
}

// Close waits until all frames are written, or until that has failed.
func (c *coalescingConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) > 0 {
		c.changed.Wait()
	}
	return c.Conn.Close()
}
