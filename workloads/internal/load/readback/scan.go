package readback

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/payload"
)

// scan collects the messages of a read-back. It is safe for concurrent use.
type scan struct {
	layout  *layout.Layout
	limiter *rate.Limiter
	stalled *time.Timer // ends the read after stallTimeout without a message

	mu     sync.Mutex
	read   ledger.ReadBack
	latest []map[string]int64 // by producer number and broker: the highest sequence number that was found
	next   topicOffsets       // the offsets after those that were read
}

func newScan(l *layout.Layout, limit rate.Limit, cancel func()) *scan {
	producers := l.Producers() * l.Generators
	s := &scan{layout: l, limiter: rate.NewLimiter(limit, minRate), next: topicOffsets{}}
	s.stalled = time.AfterFunc(l.ScaleTimeout(stallTimeout), cancel)
	s.read.Found = make([]ledger.SequenceSet, producers)
	s.read.Altered = make([]ledger.SequenceSet, producers)

	for range producers {
		s.latest = append(s.latest, map[string]int64{})
	}

	return s
}

// addMessage takes a message that was read from a topic. It blocks for as long as the limit on the rate requires.
func (s *scan) addMessage(ctx context.Context, topic string, m *driver.Received) {
	// The wait fails only if ctx has ended, which also ends the read.
	_ = s.limiter.WaitN(ctx, min(len(m.Body)+messageOverhead, s.limiter.Burst()))
	s.stalled.Reset(s.layout.ScaleTimeout(stallTimeout))

	id, err := s.layout.Identify(m)
	isAltered := errors.Is(err, payload.ErrCorrupt)

	s.mu.Lock()
	defer s.mu.Unlock()

	if next := s.next[topic]; next != nil {
		next[driver.Queue{Broker: m.Broker, ID: m.Queue}] = m.Offset + 1
	}
	if isAltered {
		s.read.AddAltered(m, &id, s.layout.OriginOf(id.Producer))
	}
	if err == nil || isAltered {
		s.read.Found[id.Producer].Add(id.Sequence)
		s.latest[id.Producer][m.Broker] = max(s.latest[id.Producer][m.Broker], id.Sequence)
	}
}

// resumeFrom returns the offsets at which the next pass over a topic begins. The first pass begins at first.
func (s *scan) resumeFrom(topic string, first map[driver.Queue]int64) map[driver.Queue]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.next[topic] == nil {
		s.next[topic] = map[driver.Queue]int64{}
		maps.Copy(s.next[topic], first)
	}
	return maps.Clone(s.next[topic])
}

// markDispatched sets ledger.ReadBack.Dispatched to the messages that were found so far.
func (s *scan) markDispatched() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, byBroker := range s.latest {
		s.read.Dispatched = append(s.read.Dispatched, maps.Clone(byBroker))
	}
}

// hasFound reports whether the scan has all wanted messages, which are indexed by producer number.
func (s *scan) hasFound(wanted []ledger.SequenceSet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for producer := range wanted {
		for range wanted[producer].Minus(&s.read.Found[producer]) {
			return false
		}
	}
	return true
}
