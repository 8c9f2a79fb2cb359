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
func (s *Locator) SetActive(active bool) { s.active.Store(active) }

// RecordAck records the acknowledgement of a send.
func (s *Locator) RecordAck(m *driver.Message, r *driver.Result) {
	if !s.active.Load() {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.acks.add(m, r)
}

// Location is where a message is stored. Offset is -1 if it is not known.
type Location struct {
	TopicIndex int
	Queue      driver.Queue
	Offset     int64
}

// Locate returns where a message was stored, if the message is among the latest messages that were acknowledged while
// the locator was active, and the acknowledgement named a broker. Otherwise it returns nil.
func (s *Locator) Locate(producer int, sequence int64) *Location {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, one := range s.acks.ring {
		if n := sequence - one.sequence; one.producer == producer && 0 <= n && n < int64(one.messages) && one.at.Queue.Broker != "" {
			if one.at.Offset >= 0 {
				one.at.Offset += n
			}
			return new(one.at)
		}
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
		m.Producer, m.Sequence, m.Messages(), Location{int(m.TopicIndex), driver.Queue{Broker: a.broker, ID: r.Queue}, r.Offset},
	}
	if len(a.ring) < maxRecentAcks {
		a.ring = append(a.ring, one)
		return
	}

	a.ring[a.next%maxRecentAcks] = one
	a.next++
}
