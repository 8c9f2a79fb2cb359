package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/store"
)

// stats counts what producers put and consumers get.
type stats struct {
	put, get          meter // messages of the whole broker
	userPut, userGet  meter // without those of system topics
	checks, acks      meter // checkpoints of pops, and messages acknowledged
	putBytes          atomic.Int64
	getFound, getMiss atomic.Int64 // pulls with and without messages
	getMax            atomic.Int64 // longest look into the store for a pull, ns

	system func(topic string) bool

	mu       sync.RWMutex
	gets     map[offsetKey]*getStat
	overflow getStat // shared by the pairs beyond maxOffsetPairs, and never reported

	history history
	days    days
}

// getStat counts the messages of a topic that a group gets, sends back and acknowledges.
type getStat struct{ nums, bytes, back, checks, acks meter }

// topicStat counts the messages stored in a topic.
type topicStat struct{ puts, bytes meter }

func newStats(system func(topic string) bool) *stats {
	return &stats{system: system, gets: map[offsetKey]*getStat{}}
}

// putMessages counts messages stored in a topic.
func (s *stats) putMessages(t *topic, nums, bytes int64) {
	s.put.add(nums)
	if !s.system(t.TopicName) {
		s.userPut.add(nums)
	}
	s.putBytes.Add(bytes)
	t.stat.puts.add(nums)
	t.stat.bytes.add(bytes)
}

// gotMessages counts the outcome of a pull that is answered.
func (s *stats) gotMessages(k offsetKey, nums, bytes int64, found bool) {
	if !found {
		s.getMiss.Add(1)
		return
	}
	s.getFound.Add(1)
	s.get.add(nums)
	if !s.system(k.topic) {
		s.userGet.add(nums)
	}
	g := s.of(k)
	g.nums.add(nums)
	g.bytes.add(bytes)
}

// gotIn records how long it took to read from the store.
func (s *stats) gotIn(took time.Duration) {
	for old := s.getMax.Load(); int64(took) > old && !s.getMax.CompareAndSwap(old, int64(took)); {
		old = s.getMax.Load()
	}
}

// sentBack counts a message of a topic that a group sent back.
func (s *stats) sentBack(k offsetKey) { s.of(k).back.add(1) }

// checkpoint counts a checkpoint: that of a pop, or of a message with a new invisible time.
func (s *stats) checkpoint(k offsetKey) {
	s.checks.add(1)
	s.of(k).checks.add(1)
}

// acknowledged counts popped messages that a group has acknowledged.
func (s *stats) acknowledged(k offsetKey, n int64) {
	s.acks.add(n)
	s.of(k).acks.add(n)
}

// of returns the counters of a group on a topic.
func (s *stats) of(k offsetKey) *getStat {
	if g := s.find(k); g != nil {
		return g
	}
	k = statKey(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.gets[k]
	if g == nil && len(s.gets) >= maxOffsetPairs {
		return &s.overflow
	}
	if g == nil {
		g = &getStat{}
		s.gets[k.clone()] = g
	}
	return g
}

// find returns the counters of a group on a topic, nil if there are none.
func (s *stats) find(k offsetKey) *getStat {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.gets[statKey(k)]
}

// tps returns how many messages of a topic a group gets per second.
func (s *stats) tps(k offsetKey) float64 {
	if g := s.find(k); g != nil {
		return g.nums.tps()
	}
	return 0
}

// drop removes the counters that match.
func (s *stats) drop(match func(offsetKey) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.gets {
		if match(k) {
			delete(s.gets, k)
		}
	}
}

// countPut counts messages that the broker itself has stored. kind is a value of message_type.
func (c *core) countPut(topic, kind string, res *store.PutResult) {
	c.metrics.put(topic, kind, res)
	c.countStored(topic, res)
}

// countStored adds stored messages to the statistics. As in Java it is all that counts those that are
// stored once more for a group, which are no new ones for the metrics.
func (c *core) countStored(topic string, res *store.PutResult) {
	if t := c.topics.get(topic); t != nil {
		c.stats.putMessages(t, int64(res.Count), int64(res.Size))
	}
}

// countDue counts delayed messages that the broker has delivered.
func (c *core) countDue(topic string, res *store.PutResult) { c.countPut(topic, delayMessage, res) }

// meters calls f with every meter.
func (b *Broker) meters(f func(*meter)) {
	f(&b.stats.put)
	f(&b.stats.get)
	f(&b.stats.userPut)
	f(&b.stats.userGet)
	f(&b.stats.checks)
	f(&b.stats.acks)
	b.topics.each(func(t *topic) {
		f(&t.stat.puts)
		f(&t.stat.bytes)
	})
	b.stats.mu.RLock()
	defer b.stats.mu.RUnlock()
	for _, g := range b.stats.gets {
		f(&g.nums)
		f(&g.bytes)
		f(&g.back)
		f(&g.checks)
		f(&g.acks)
	}
}

// sample is the state of the counters at one moment.
type sample struct {
	put, found, miss, transferred int64
	times                         putTimes
}

// history holds a sample of each of the last seconds.
type history struct {
	mu    sync.Mutex
	ring  [601]sample
	taken int // samples ever
}

// second takes a sample; it is called every second.
func (s *stats) second(now time.Time, times putTimes) {
	put, get := s.put.sum.Load(), s.get.sum.Load()
	s.days.turn(now, s.userPut.sum.Load(), s.userGet.sum.Load())
	h := &s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring[h.taken%len(h.ring)] = sample{put, s.getFound.Load(), s.getMiss.Load(), get, times}
	h.taken++
}

// rate returns the events per second of a counter over the last seconds, or over fewer if
// there are fewer samples.
func (h *history) rate(seconds int, counter func(*sample) int64) float64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	first, last, seconds := h.span(seconds)
	if seconds <= 0 {
		return 0
	}
	return float64(counter(last)-counter(first)) / float64(seconds)
}

// span returns the first and the last sample of the last seconds, or of fewer if there are
// fewer samples. The caller holds mu.
func (h *history) span(seconds int) (first, last *sample, length int) {
	seconds = max(min(seconds, h.taken-1, len(h.ring)-1), 0)
	end := max(h.taken-1, 0)
	return &h.ring[(end-seconds)%len(h.ring)], &h.ring[end%len(h.ring)], seconds
}

// putTimes returns how long the appends of the last minute took.
func (h *history) putTimes() putTimes {
	h.mu.Lock()
	defer h.mu.Unlock()
	first, last, _ := h.span(60)
	times := last.times
	for i := range times {
		times[i] -= first.times[i]
	}
	return times
}

// days remembers what the totals were when the day began.
type days struct {
	mu         sync.Mutex
	date       int // day of the year
	today      dayTotals
	yesterday  dayTotals
	knowsToday bool
}

type dayTotals struct{ put, get int64 }

// turn stores the totals when a new day has begun.
func (d *days) turn(now time.Time, put, get int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	date := now.YearDay()
	if d.knowsToday && d.date != date {
		d.yesterday, d.today = d.today, dayTotals{put, get}
	}
	d.date, d.knowsToday = date, true
}

func (d *days) mornings() (today, yesterday dayTotals) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.today, d.yesterday
}
