package failover

import (
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/workloads/driver"
)

// Locator remembers where a generator's latest messages were stored while its coordinator watches a fault, so that
// missing messages can be located. It is safe for concurrent use, and takes no lock while it is inactive.
type Locator struct {
	active atomic.Bool

	mu   sync.Mutex
	acks recentAcks
}

// SetActive sets whether acknowledgements are recorded.
func (l *Locator) SetActive(active bool) { l.active.Store(active) }

// RecordAck records the acknowledgement of a send.
func (l *Locator) RecordAck(m *driver.Message, r *driver.Result) {
	if !l.active.Load() {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.acks.add(m, r)
}

// Location is where a message is stored. Offset is -1 if it is not known.
type Location struct {
	TopicIndex int
	Queue      driver.Queue
	Offset     int64
}

// Locate returns where a message was stored, if the message is among the latest messages that were acknowledged while
// the locator was active, and the acknowledgement named a broker. Otherwise it returns nil.
func (l *Locator) Locate(producer int, sequence int64) *Location {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, one := range l.acks.ring {
		inBatch := sequence - one.sequence
		hasMessage := one.producer == producer && 0 <= inBatch && inBatch < int64(one.messages)
		if !hasMessage || one.at.Queue.Broker == "" {
			continue
		}

		location := one.at
		if location.Offset >= 0 { // the messages of a batch have consecutive offsets
			location.Offset += inBatch
		}
		return &location
	}

	return nil
}

const maxRecentAcks = 1 << 16

// recentAcks remembers where the latest messages were stored.
type recentAcks struct {
	ring   []ack
	next   int
	broker string // a copy of the last name, which may alias a frame
}

type ack struct {
	producer int
	sequence int64
	messages int
	at       Location
}

func (a *recentAcks) add(m *driver.Message, r *driver.Result) {
	if a.broker != r.Broker {
		a.broker = strings.Clone(r.Broker)
	}

	one := ack{
		producer: m.Producer,
		sequence: m.Sequence,
		messages: m.Messages(),
		at:       Location{TopicIndex: int(m.TopicIndex), Queue: driver.Queue{Broker: a.broker, ID: r.Queue}, Offset: r.Offset},
	}
	if len(a.ring) < maxRecentAcks {
		a.ring = append(a.ring, one)
		return
	}

	a.ring[a.next%maxRecentAcks] = one
	a.next++
}
