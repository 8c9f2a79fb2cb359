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
func (s *sequencer) acquire(m *driver.Message) bool {
	key := payload.KeyHash(m.Key)

	s.mu.Lock()
	defer s.mu.Unlock()

	queue := s.keys[key]
	if queue != nil {
		queue.waiting = append(queue.waiting, m)
		return false
	}

	if n := len(s.free); n > 0 {
		queue = s.free[n-1]
		s.free = s.free[:n-1]
	} else {
		queue = new(keyQueue)
	}

	s.keys[key] = queue
	return true
}

// release records that the result of m is known, and releases the next message with the same key.
func (s *sequencer) release(m *driver.Message) {
	key := payload.KeyHash(m.Key)

	s.mu.Lock()
	defer s.mu.Unlock()

	queue := s.keys[key]
	if queue == nil {
		return
	}

	if len(queue.waiting) == 0 {
		delete(s.keys, key)
		s.free = append(s.free, queue)
		return
	}

	s.ready <- queue.waiting[0] // never blocks: there is room for all messages
	queue.waiting = append(queue.waiting[:0], queue.waiting[1:]...)
}

// run sends the released messages, until over is closed. The driver's callback cannot send them, because the
// callback must not block.
func (s *sequencer) run(send func(*driver.Message), over <-chan struct{}) {
	for {
		select {
		case m := <-s.ready:
			send(m)
		case <-over:
			for len(s.ready) > 0 { // the producers are closed, and report these messages as not sent
				send(<-s.ready)
			}
			return
		}
	}
}
