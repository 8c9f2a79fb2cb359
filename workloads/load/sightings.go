package load

import (
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

// sightings records everything that was seen from outside after one fault, with the time
// since the fault. decompose computes the result from that alone.
type sightings struct {
	mu     sync.Mutex
	at     time.Time // of the fault
	struck string    // address of the replica that was struck; "" if the node is no replica
	master string    // address of the broker's master at that time; "" if not known

	controller, names poll // the questions that are asked again and again
	detected, elected moment
	led               moment
	published         moment
	absent            bool // the name servers had no master since
	switched          moment
	refusals          map[string]time.Duration // by address: when a new client last sent a message in vain
	fresh             *unserved                // new clients, which ask for the route and connect each time

	reads    *unserved // new consumers: until they can read something new
	newest   int64     // how much they could read last
	any      *unserved // sends of the load, to any queue
	sends    map[driver.Queue]*unserved
	consumed map[groupQueue]*reader
	// readers are the consumer groups that should receive all messages of a topic, by its
	// name on the target.
	readers map[string][]int
	away    func(group int) bool // reports that a group has no members now; nil: all have some
}

// reader is a consumer group on one queue.
type reader struct {
	*unserved
	reached int64 // highest offset received
}

type groupQueue struct {
	group int
	queue driver.Queue
}

// moment is when a change was first seen. It happened after the last question whose answer
// did not show it yet.
type moment struct {
	seen      bool
	at, since time.Duration
	detail    string // an address
	source    string // the log that gave a more precise time; "" if none did
}

// poll is a question that is asked again and again.
type poll struct{ asked time.Duration } // when the last question that got an answer was sent

// found makes a moment of an answer at now, and records when its question was sent.
func (p *poll) found(now time.Duration, detail string) moment {
	return moment{seen: true, at: now, since: min(p.asked, now), detail: detail}
}

func newSightings(at time.Time, before time.Duration) *sightings {
	return &sightings{
		at: at, refusals: map[string]time.Duration{}, fresh: newUnserved(-before), reads: newUnserved(-before), any: newUnserved(-before),
		sends: map[driver.Queue]*unserved{}, consumed: map[groupQueue]*reader{},
	}
}

// replicas records what the leading controller answered at now to a question sent at asked.
func (s *sightings) replicas(asked, now time.Duration, r *driver.Replicas) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.controller.asked = asked }()
	if now < 0 || s.master == "" {
		return
	}
	other := r.Master != "" && r.Master != s.master
	if !s.detected.seen && s.struck != "" && !r.Alive(s.struck) {
		s.detected = s.controller.found(now, s.struck)
	}
	if !s.elected.seen && other {
		s.elected = s.controller.found(now, r.Master)
	}
}

// leads records a new leader of the controllers.
func (s *sightings) leads(asked, now time.Duration, leader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now > 0 && !s.led.seen && leader != "" {
		s.led = moment{seen: true, at: now, since: min(asked, now), detail: leader}
	}
}

// route records which master the name servers named at now; "" for none.
func (s *sightings) route(asked, now time.Duration, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.names.asked = asked }()
	if now < 0 {
		return
	}
	if addr == "" {
		s.absent = true
		return
	}
	if !s.published.seen && (addr != s.master || s.absent) {
		s.published = s.names.found(now, addr)
	}
}

// delivered records the result of a small message that was sent at asked to addr, over
// a new connection. routed says that the route named this address then.
func (s *sightings) delivered(asked, now time.Duration, addr string, routed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
		s.refusals[addr] = max(asked, s.refusals[addr])
		if routed {
			s.fresh.refuse(asked, now)
			s.reads.refuse(asked, now)
		}
		return
	case routed:
		s.fresh.serve(asked, asked, now)
		s.reads.wait(now)
	}
	if now > 0 && !s.switched.seen && addr != s.master {
		s.switched = moment{seen: true, at: now, since: max(asked-lookEvery, s.refusals[addr]), detail: addr}
	}
}

// nowhere records that a new client found no master in the route.
func (s *sightings) nowhere(asked, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.refuse(asked, now)
	s.reads.refuse(asked, now)
}

// readable records, from an answer at now, how many messages a consumer can read.
func (s *sightings) readable(now time.Duration, newest int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest != s.newest { // also when there are fewer: a new master may have started with fewer
		s.reads.serve(now, now, now)
		s.newest = newest
	}
}

// sent records the result of a message of the load.
func (s *sightings) sent(m *driver.Message, r *driver.Result, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked, called, at := m.Intended.Sub(s.at), m.Called.Sub(s.at), now.Sub(s.at)
	if r.Outcome == driver.Unsent && r.Broker == "" { // no queue was known
		s.any.refuse(asked, at)
		s.refuseAll(m.Topic, asked, at)
		return
	}
	queue, acked := driver.Queue{Broker: r.Broker, ID: r.Queue}, r.Outcome == driver.Acked
	for _, q := range []*unserved{s.any, s.sending(queue, asked)} {
		if acked {
			q.serve(asked, called, at)
		} else {
			q.refuse(asked, at)
		}
	}
	for _, g := range s.readers[m.Topic] {
		if s.isAway(g) {
			continue
		}
		c := s.consumption(groupQueue{g, queue}, asked)
		if !acked {
			c.refuse(asked, at) // it would have consumed the message
		} else if r.Offset > c.reached { // it may have come before its acknowledgement
			c.wait(at)
		}
	}
}

// refuseAll records that no queue of a topic was known. It is called with s.mu held.
func (s *sightings) refuseAll(topic string, asked, at time.Duration) {
	for _, q := range s.sends {
		q.refuse(asked, at)
	}
	for k, q := range s.consumed {
		if slices.Contains(s.readers[topic], k.group) {
			q.refuse(asked, at)
		}
	}
}

// sending is called with s.mu held.
func (s *sightings) sending(queue driver.Queue, asked time.Duration) *unserved {
	q := s.sends[queue]
	if q == nil {
		queue.Broker = strings.Clone(queue.Broker) // the name may alias a frame
		q = newUnserved(min(0, asked))
		s.sends[queue] = q
	}
	return q
}

func (s *sightings) isAway(group int) bool { return s.away != nil && s.away(group) }

// consumption is called with s.mu held.
func (s *sightings) consumption(k groupQueue, asked time.Duration) *reader {
	c := s.consumed[k]
	if c == nil {
		k.queue.Broker = strings.Clone(k.queue.Broker)
		c = &reader{newUnserved(min(0, asked)), -1}
		s.consumed[k] = c
	}
	return c
}

// received records that a consumer group received a message of the load for the first time.
func (s *sightings) received(group int, intended int64, r *driver.Received, now time.Time) {
	if r.Retry {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := time.Unix(0, intended).Sub(s.at)
	c := s.consumption(groupQueue{group, driver.Queue{Broker: r.Broker, ID: r.Queue}}, asked)
	c.serve(asked, asked, now.Sub(s.at))
	c.reached = max(c.reached, r.Offset)
}

// waiting returns how long a client has been waiting at now, at most: a client of the load,
// a consumer, or a new client.
func (s *sightings) waiting(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	longest := s.fresh.waiting(now)
	for _, q := range s.sends {
		longest = max(longest, q.waiting(now))
	}
	for k, q := range s.consumed {
		if !s.isAway(k.group) {
			longest = max(longest, q.waiting(now))
		}
	}
	return longest
}
