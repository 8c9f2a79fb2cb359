package amqp091

import (
	"errors"
	"sync"
)

// ackBatcher acknowledges the deliveries of one channel in batches, with the flag "multiple" of basic.ack.
//
// Such an acknowledgement covers all lower delivery tags, and handlers finish in any order. The batcher therefore acknowledges
// only below the first delivery that is unfinished. It never names a rejected delivery, because the server closes a
// channel on which a delivery is settled twice. It is safe for concurrent use.
type ackBatcher struct {
	ack  func(tag uint64, multiple bool) error
	size int // a batch is sent when it has this many deliveries

	mu       sync.Mutex
	prefix   uint64          // all deliveries up to this tag have finished; the tags of a channel begin at 1
	finished map[uint64]bool // the finished deliveries above prefix; false for a rejected delivery
	waiting  int             // the number of unacknowledged deliveries up to prefix
	last     uint64          // the highest tag among them
}

func newAckBatcher(size int, ack func(tag uint64, multiple bool) error) *ackBatcher {
	return &ackBatcher{ack: ack, size: size, finished: map[uint64]bool{}}
}

// finish records that a delivery was handled. needsAck is false if the caller has already rejected the delivery.
func (b *ackBatcher) finish(tag uint64, needsAck bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.finished[tag] = needsAck

	for {
		needsAck, ok := b.finished[b.prefix+1]
		if !ok {
			break
		}

		b.prefix++
		delete(b.finished, b.prefix)
		if needsAck {
			b.waiting++
			b.last = b.prefix
		}
	}

	if b.waiting < b.size {
		return nil
	}
	return b.ackPrefix()
}

func (b *ackBatcher) ackPrefix() error {
	if b.waiting == 0 {
		return nil
	}
	b.waiting = 0
	return b.ack(b.last, true)
}

// flush acknowledges all finished deliveries. Deliveries behind an unfinished one are acknowledged one by one.
func (b *ackBatcher) flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()

	err := b.ackPrefix()
	for tag, needsAck := range b.finished {
		if needsAck {
			b.finished[tag] = false
			err = errors.Join(err, b.ack(tag, false))
		}
	}

	return err
}
