package generator

import (
	"sync"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// sequencer sends the messages of a key one at a time: a message waits until the result of the previous message is
// known, because two sends in flight may be stored in either order. A message that waits keeps its intended time, so
// that the wait is part of its latency.
//
// Keys are compared by their hashes. Two keys with the same hash wait for each other, which costs a little time and
// does no harm.
type sequencer struct {
	ready chan *driver.Message // messages that may be sent now

	mu   sync.Mutex
	keys map[uint64]*keyQueue // keys with a message in flight
	free []*keyQueue
}

// keyQueue has the messages that wait while another message with the same key is in flight.
type keyQueue struct{ waiting []*driver.Message }

// newSequencer returns a sequencer for at most limit messages, in flight or waiting.
func newSequencer(limit int) *sequencer {
	return &sequencer{ready: make(chan *driver.Message, limit), keys: map[uint64]*keyQueue{}}
}

// acquire reports whether m may be sent at once. Otherwise the sequencer sends it later.
func (o *sequencer) acquire(m *driver.Message) bool {
	key := payload.KeyHash(m.Key)

	o.mu.Lock()
	defer o.mu.Unlock()

	c := o.keys[key]
	if c != nil {
		c.waiting = append(c.waiting, m)
		return false
	}

	if n := len(o.free); n > 0 {
		c = o.free[n-1]
		o.free = o.free[:n-1]
	} else {
		c = new(keyQueue)
	}

	o.keys[key] = c
	return true
}

// release records that the result of m is known, and releases the next message with the same key.
func (o *sequencer) release(m *driver.Message) {
	key := payload.KeyHash(m.Key)

	o.mu.Lock()
	defer o.mu.Unlock()

	c := o.keys[key]
	if c == nil {
		return
	}

	if len(c.waiting) == 0 {
		delete(o.keys, key)
		o.free = append(o.free, c)
		return
	}

	o.ready <- c.waiting[0] // never blocks: there is room for all messages
	c.waiting = append(c.waiting[:0], c.waiting[1:]...)
}

// run sends the released messages, until over is closed. The driver's callback cannot send them, because the
// callback must not block.
func (o *sequencer) run(send func(*driver.Message), over <-chan struct{}) {
	for {
		select {
		case m := <-o.ready:
			send(m)
		case <-over:
			for len(o.ready) > 0 { // the producers are closed, and report these messages as not sent
				send(<-o.ready)
			}
			return
		}
	}
}
