package stats

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// statsKey returns the key under which k is counted. As in Java, all light message queues share one key, because they are
// many and short-lived.
func statsKey(k protocol.TopicGroup) protocol.TopicGroup {
	if strings.HasPrefix(k.Topic, protocol.PrefixLMQ) {
		k.Topic = protocol.PrefixLMQ
	}
	if strings.HasPrefix(k.Group, protocol.PrefixLMQ) {
		k.Group = protocol.PrefixLMQ
	}
	return k
}

// findMeter returns the meter for one of Java's statistics, or nil if there is none.
func (s *Stats) findMeter(name, key string, t *Topic) *meter {
	meters := map[string]*meter{
		"BROKER_PUT_NUMS": &s.put, "BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC": &s.userPut,
		"BROKER_GET_NUMS": &s.get, "BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC": &s.userGet,
		"BROKER_CK_NUMS": &s.checkpoints, "BROKER_ACK_NUMS": &s.acks,
	}
	if t != nil {
		meters["TOPIC_PUT_NUMS"] = &t.puts
		meters["TOPIC_PUT_SIZE"] = &t.bytes
	}

	k, ok := protocol.ParseTopicGroup(key)
	if g := s.findGroupStats(k); ok && g != nil {
		maps.Copy(meters, map[string]*meter{
			"GROUP_GET_NUMS": &g.nums, "GROUP_GET_SIZE": &g.bytes, "SNDBCK_PUT_NUMS": &g.sendBacks,
			"GROUP_CK_NUMS": &g.checkpoints, "GROUP_ACK_NUMS": &g.acks,
		})
	}

	return meters[name]
}

// Stats counts what producers put and consumers get.
type Stats struct {
	Memory budget.Table // of the pairs and of all readings; SampleMeters measures it

	put, get          meter        // messages of the whole broker
	userPut, userGet  meter        // the same, without system topics
	checkpoints, acks meter        // checkpoints of pops, and messages acknowledged
	getFound, getMiss atomic.Int64 // pulls with and without messages
	getMax            atomic.Int64 // longest store read of a pull, ns

	isSystem func(topic string) bool

	mu       sync.RWMutex
	groups   map[protocol.TopicGroup]*groupStats
	overflow groupStats // shared by the pairs for which there is no room, and never reported

	history history
	days    dailyTotals
}

// groupStats counts the messages of a topic that a group gets, sends back and acknowledges.
type groupStats struct{ nums, bytes, sendBacks, checkpoints, acks meter }

// Topic counts the messages stored in a topic.
type Topic struct{ puts, bytes meter }

// New returns empty statistics. system reports whether a topic is excluded from the totals of user traffic.
func New(system func(topic string) bool) *Stats {
	return &Stats{isSystem: system, groups: map[protocol.TopicGroup]*groupStats{}}
}

// CountPut counts messages stored in a topic.
func (s *Stats) CountPut(topic string, t *Topic, nums, bytes int64) {
	s.put.add(nums)
	if !s.isSystem(topic) {
		s.userPut.add(nums)
	}
	t.puts.add(nums)
	t.bytes.add(bytes)
}

// CountGet counts the result of a pull or pop.
func (s *Stats) CountGet(k protocol.TopicGroup, nums, bytes int64, found bool) {
	if !found {
		s.getMiss.Add(1)
		return
	}

	s.getFound.Add(1)
	s.get.add(nums)
	if !s.isSystem(k.Topic) {
		s.userGet.add(nums)
	}

	g := s.groupStats(k)
	g.nums.add(nums)
	g.bytes.add(bytes)
}

// ObserveGetTime records how long it took to read from the store.
func (s *Stats) ObserveGetTime(took time.Duration) {
	for old := s.getMax.Load(); int64(took) > old && !s.getMax.CompareAndSwap(old, int64(took)); {
		old = s.getMax.Load()
	}
}

// CountSendBack counts a message of a topic that a group sent back.
func (s *Stats) CountSendBack(k protocol.TopicGroup) { s.groupStats(k).sendBacks.add(1) }

// CountCheckpoint counts a checkpoint, which was written for a pop or for a change of a message's invisible time.
func (s *Stats) CountCheckpoint(k protocol.TopicGroup) {
	s.checkpoints.add(1)
	s.groupStats(k).checkpoints.add(1)
}

// CountAcks counts popped messages that a group has acknowledged.
func (s *Stats) CountAcks(k protocol.TopicGroup, n int64) {
	s.acks.add(n)
	s.groupStats(k).acks.add(n)
}

// groupStats returns the counters of a group on a topic.
func (s *Stats) groupStats(k protocol.TopicGroup) *groupStats {
	if g := s.findGroupStats(k); g != nil {
		return g
	}

	k = statsKey(k)

	s.mu.Lock()
	defer s.mu.Unlock()

	g := s.groups[k]
	if g == nil && !s.Memory.HasSpareRoom() {
		return &s.overflow
	}

	if g == nil {
		g = &groupStats{}
		s.groups[k.Clone()] = g
		s.Memory.Add(pairSize(k))
	}

	return g
}

// findGroupStats returns the counters of a group on a topic, nil if there are none.
func (s *Stats) findGroupStats(k protocol.TopicGroup) *groupStats {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.groups[statsKey(k)]
}

// ConsumeTPS returns how many messages of a topic a group gets per second.
func (s *Stats) ConsumeTPS(k protocol.TopicGroup) float64 {
	if g := s.findGroupStats(k); g != nil {
		return g.nums.tps()
	}
	return 0
}

// Drop removes the counters that match.
func (s *Stats) Drop(match func(protocol.TopicGroup) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.groups, func(k protocol.TopicGroup, _ *groupStats) bool { return match(k) })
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
	taken int // total number of samples
}

// Sample records the counters for the rates of RuntimeInfo. Call it every second, with the store's PutDistribution.
func (s *Stats) Sample(now time.Time, times putTimes) {
	put := s.put.sum.Load()
	get := s.get.sum.Load()
	s.days.rollOver(now, s.userPut.sum.Load(), s.userGet.sum.Load())
	h := &s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring[h.taken%len(h.ring)] = sample{put, s.getFound.Load(), s.getMiss.Load(), get, times}
	h.taken++
}

// rate returns the events per second of a counter over the last seconds, or over fewer if there are fewer samples.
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

// dailyTotals remembers what the totals were when the day began.
type dailyTotals struct {
	mu         sync.Mutex
	date       int // day of the year
	today      dayTotals
	yesterday  dayTotals
	knowsToday bool
}

type dayTotals struct{ put, get int64 }

// rollOver stores the totals when a new day has begun.
func (d *dailyTotals) rollOver(now time.Time, put, get int64) {
	d.mu.Lock()
	defer d.mu.Unlock()

	date := now.YearDay()
	if d.knowsToday && d.date != date {
		d.yesterday = d.today
		d.today = dayTotals{put, get}
	}

	d.date = date
	d.knowsToday = true
}

func (d *dailyTotals) dayStarts() (today, yesterday dayTotals) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.today, d.yesterday
}

// Lookup returns the body for VIEW_BROKER_STATS_DATA, or nil if nothing was counted under that name
// and key. topic holds the counters of the topic called key, or is nil if there is no such topic.
func (s *Stats) Lookup(name, key string, topic *Topic) *protocol.BrokerStatsData {
	m := s.findMeter(name, key, topic)
	if m == nil || m.times.Load() == 0 {
		return nil
	}
	return m.report()
}

// SampleMeters records a reading of the meters of the broker, the groups and the topics, which eachTopic must
// enumerate. Call it every MeterInterval.
func (s *Stats) SampleMeters(now time.Time, eachTopic func(func(*Topic))) {
	size := 0
	grow := s.Memory.HasSpareRoom()
	read := func(grow bool, meters ...*meter) {
		for _, m := range meters {
			size += m.takeReading(now, grow)
		}
	}

	read(true, &s.put, &s.get, &s.userPut, &s.userGet, &s.checkpoints, &s.acks)
	eachTopic(func(t *Topic) { read(grow, &t.puts, &t.bytes) })

	s.mu.RLock()
	defer s.mu.RUnlock()

	for k, g := range s.groups {
		read(grow, &g.nums, &g.bytes, &g.sendBacks, &g.checkpoints, &g.acks)
		size += pairSize(k)
	}

	s.Memory.Set(size)
}

// pairSize estimates the memory of a pair's counters, without their readings.
func pairSize(k protocol.TopicGroup) int {
	return int(unsafe.Sizeof(groupStats{})) + config.PairSize(k.Topic, k.Group)
}

// PutTPS returns the messages stored per second over the last minute.
func (t *Topic) PutTPS() float64 { return t.puts.tps() }

// EachConsumed calls f with the total messages and bytes that each group has read from each topic.
// f must not call s.
func (s *Stats) EachConsumed(f func(k protocol.TopicGroup, messages, bytes int64)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for k, g := range s.groups {
		f(k, g.nums.sum.Load(), g.bytes.sum.Load())
	}
}

// RuntimeInfo returns the traffic entries of GET_BROKER_RUNTIME_INFO.
func (s *Stats) RuntimeInfo(st *store.Stats) map[string]string {
	h := &s.history
	today, yesterday := s.days.dayStarts()
	times := h.putTimes()
	average := 0.0
	if st.PutMessages > 0 {
		average = float64(st.PutBytes) / float64(st.PutMessages)
	}

	return map[string]string{
		"putTps":                      h.formatRates(func(x *sample) int64 { return x.put }),
		"getFoundTps":                 h.formatRates(func(x *sample) int64 { return x.found }),
		"getMissTps":                  h.formatRates(func(x *sample) int64 { return x.miss }),
		"getTotalTps":                 h.formatRates(func(x *sample) int64 { return x.found + x.miss }),
		"getTransferredTps":           h.formatRates(func(x *sample) int64 { return x.transferred }),
		"msgPutTotalYesterdayMorning": fmt.Sprint(yesterday.put),
		"msgPutTotalTodayMorning":     fmt.Sprint(today.put),
		"msgPutTotalTodayNow":         fmt.Sprint(s.userPut.sum.Load()),
		"msgGetTotalYesterdayMorning": fmt.Sprint(yesterday.get),
		"msgGetTotalTodayMorning":     fmt.Sprint(today.get),
		"msgGetTotalTodayNow":         fmt.Sprint(s.userGet.sum.Load()),
		"putMessageTimesTotal":        fmt.Sprint(st.PutMessages),
		"putMessageFailedTimes":       fmt.Sprint(st.PutFailed),
		"putMessageSizeTotal":         fmt.Sprint(st.PutBytes),
		"putMessageAverageSize":       strconv.FormatFloat(average, 'f', -1, 64),
		"putMessageEntireTimeMax":     fmt.Sprint(st.PutMaxMillis),
		"putMessageDistributeTime":    times.String(),
		"putLatency99":                fmt.Sprintf("%.2f", times.quantile(0.99)),
		"putLatency999":               fmt.Sprintf("%.2f", times.quantile(0.999)),
		"getMessageEntireTimeMax":     fmt.Sprint(s.getMax.Load() / int64(time.Millisecond)),
		"dispatchMaxBuffer":           "0", // always 0 in Java too, but monitoring tools expect the key
	}
}

// formatRates writes the events per second of the last 10, 60 and 600 seconds.
func (h *history) formatRates(counter func(*sample) int64) string {
	return formatRate(h.rate(10, counter)) + " " + formatRate(h.rate(60, counter)) + " " + formatRate(h.rate(600, counter))
}

// putTimes counts appends by their duration, see store.Stats.PutDistribution.
type putTimes [len(putBuckets)]int64

// putBuckets are the buckets by Java's names, with their upper bounds in ms.
var putBuckets = [...]struct {
	name  string
	upper float64
}{
	{"[<=0ms]", 0}, {"[0~10ms]", 10}, {"[10~50ms]", 50}, {"[50~100ms]", 100}, {"[100~200ms]", 200}, {"[200~500ms]", 500},
	{"[500ms~1s]", 1000}, {"[1~2s]", 2000}, {"[2~3s]", 3000}, {"[3~4s]", 4000}, {"[4~5s]", 5000}, {"[5~10s]", 10_000},
	{"[10s~]", 10_000},
}

// String formats the counts as Java does. Monitoring tools split the text at each space.
func (p putTimes) String() string {
	var text strings.Builder
	for i, n := range p {
		fmt.Fprintf(&text, "%s:%d ", putBuckets[i].name, n)
	}
	return text.String()
}

// quantile returns a quantile of the append times, in ms. As in Java, it interpolates linearly within a bucket.
func (p putTimes) quantile(share float64) float64 {
	var total int64
	for _, n := range p {
		total += n
	}

	rank := int64(float64(total) * share)
	low := 0.0
	for i, n := range p {
		upper := putBuckets[i].upper
		if rank <= n {
			return low + (upper-low)*float64(rank)/float64(max(n, 1))
		}
		rank, low = rank-n, upper
	}

	return low
}

func formatRate(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
