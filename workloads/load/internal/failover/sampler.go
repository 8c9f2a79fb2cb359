package failover

import (
	"bytes"
	"encoding/gob"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
)

// Sampler collects a generator's samples while its coordinator watches a fault. It is safe for concurrent use, and takes
// no lock at other times.
type Sampler struct {
	readers map[string][]int
	active  atomic.Bool

	mu         sync.Mutex
	streams    map[stream]*streamSamples
	rate       int           // samples per second
	resolution time.Duration // see export
	acks       recentAcks
}

// NewSampler returns an inactive sampler. For readers, see Config.Readers.
func NewSampler(readers map[string][]int) *Sampler { return &Sampler{readers: readers} }

// RecordResult records the result of a send.
func (s *Sampler) RecordResult(m *driver.Message, r *driver.Result, now time.Time) {
	if !s.active.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Outcome == driver.Acked {
		s.acks.add(m, r)
	}
	key := stream{Queue: driver.Queue{Broker: r.Broker, ID: r.Queue}, Group: -1, Outcome: r.Outcome}
	topic := m.Topic
	if r.Outcome == driver.Acked && (m.RollsBack() || m.IsDelayed()) { // no consumer is waiting for this message now
		topic = ""
	}
	if readers := s.readers[topic]; len(readers) > 0 {
		key.Group = readers[0]
	}
	s.add(key, topic, sample{At: now.UnixNano(), Intended: m.Intended.UnixNano(), Called: m.Called.UnixNano(), Offset: r.Offset})
}

// RecordDelivery records a delivery; intended is in Unix nanoseconds.
func (s *Sampler) RecordDelivery(group int, intended int64, r *driver.Received, now time.Time) {
	if !s.active.Load() || r.Retry {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := stream{Queue: driver.Queue{Broker: r.Broker, ID: r.Queue}, Delivered: true, Group: group}
	s.add(key, "", sample{At: now.UnixNano(), Intended: intended, Called: intended, Offset: r.Offset})
}

func (s *Sampler) add(key stream, topic string, one sample) {
	t := s.streams[key]
	if t == nil {
		key.Queue.Broker = strings.Clone(key.Queue.Broker) // the name may alias a frame
		t = &streamSamples{Stream: key, Topic: topic}
		s.streams[key] = t
	}
	resolution := time.Duration(2*len(s.streams)) * time.Second / time.Duration(s.rate)
	switch n := len(t.Samples); {
	case n == 0 || time.Duration(one.At-t.Samples[t.first].At) >= resolution:
		t.first = n
	case n == t.first+2:
		dropped := t.Samples[n-1]
		one.Called, one.Offset = min(one.Called, dropped.Called), max(one.Offset, dropped.Offset)
		if key.Outcome != driver.Acked { // keep the earliest start of the wait, regardless of when the wait ended
			one.Intended = min(one.Intended, dropped.Intended)
		} else if key.Delivered { // Called has the oldest message, and Intended the newest
			one.Intended = max(one.Intended, dropped.Intended)
		}
		t.Samples, s.resolution = t.Samples[:n-1], resolution
	}
	t.Samples = append(t.Samples, one)
}

// Export returns what one of several generators has observed since the last call, for Config.Fetch of the coordinator. A
// call with more set activates the sampler, and a call without more deactivates it.
func (s *Sampler) Export(now time.Time, generators int, more bool) ([]byte, error) {
	s.mu.Lock()
	if !s.active.Swap(more) {
		s.streams, s.rate, s.resolution = map[stream]*streamSamples{}, max(1, min(maxSampleRate, maxTotalSampleRate/generators)), 0
	}
	out := export{Until: now.UnixNano(), Resolution: s.resolution}
	for _, t := range s.streams {
		if len(t.Samples) > 0 {
			out.Streams = append(out.Streams, &streamSamples{Stream: t.Stream, Topic: t.Topic, Samples: slices.Clone(t.Samples)})
			t.Samples = t.Samples[:0]
		}
	}
	s.mu.Unlock()
	var encoded bytes.Buffer
	err := gob.NewEncoder(&encoded).Encode(out)
	return encoded.Bytes(), err
}

// Location is where a message is stored. Offset is -1 if it is not known.
type Location struct {
	TopicIndex int
	Queue      driver.Queue
	Offset     int64
}

// Locate returns where a message was stored, if the message is among the latest messages that were acknowledged while
// the sampler was active, and the acknowledgement named a broker. Otherwise it returns nil.
func (s *Sampler) Locate(producer int, sequence int64) *Location {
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
	one := ack{m.Producer, m.Sequence, m.Messages(), Location{int(m.TopicIndex), driver.Queue{Broker: a.broker, ID: r.Queue}, r.Offset}}
	if len(a.ring) < maxRecentAcks {
		a.ring = append(a.ring, one)
		return
	}
	a.ring[a.next%maxRecentAcks] = one
	a.next++
}
