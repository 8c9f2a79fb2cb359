package stats

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"rmqbench/refbroker/protocol"
)

// meter counts events and adds up their values. It keeps enough earlier readings for the
// rates of the last minute, hour and day (Java's StatsItem).
type meter struct {
	sum, times atomic.Int64

	mu                sync.Mutex
	minute, hour, day []reading
}

// reading is the state of a meter at one time.
type reading struct {
	at         time.Time
	sum, times int64
}

// How often a meter is read for each of its spans, and how many readings it keeps.
const (
	MeterInterval, minuteReadings = 10 * time.Second, 6
	hourInterval, hourReadings    = 10 * time.Minute, 6
	dayInterval, dayReadings      = time.Hour, 24
)

// add counts one event with the value n.
func (m *meter) add(n int64) {
	m.sum.Add(n)
	m.times.Add(1)
}

// takeReading stores a reading, if anything was ever counted, and returns the memory of all readings. Unless grow is
// set, a span that would need more memory drops its oldest reading instead, and becomes shorter.
func (m *meter) takeReading(now time.Time, grow bool) (size int) {
	r := reading{at: now, sum: m.sum.Load(), times: m.times.Load()}
	if r.times == 0 {
		return 0
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	m.minute = appendReading(m.minute, r, MeterInterval, minuteReadings, grow)
	m.hour = appendReading(m.hour, r, hourInterval, hourReadings, grow)
	m.day = appendReading(m.day, r, dayInterval, dayReadings, grow)
	return (cap(m.minute) + cap(m.hour) + cap(m.day)) * int(unsafe.Sizeof(r))
}

// appendReading appends a reading, unless the last reading is less than step old. It puts a zero reading before the first
// reading, so that the events before the first reading count too.
func appendReading(all []reading, r reading, step time.Duration, kept int, grow bool) []reading {
	n := len(all)
	if n == 0 {
		return append(all, reading{at: r.at.Add(-step)}, r)
	}
	if r.at.Sub(all[n-1].at) < step-time.Second { // a second less, because the ticker is not exact
		return all
	}
	if n == kept || (n == cap(all) && !grow) {
		all = slices.Delete(all, 0, 1)
	}

	return append(all, r)
}

// tps returns the sum per second over the last minute.
func (m *meter) tps() float64 { return m.report().StatsMinute.TPS }

// report returns the body for VIEW_BROKER_STATS_DATA. The spans end now rather than at their last reading,
// which for the day may be an hour old.
func (m *meter) report() *protocol.BrokerStatsData {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := reading{at: time.Now(), sum: m.sum.Load(), times: m.times.Load()}
	return &protocol.BrokerStatsData{StatsMinute: now.since(m.minute), StatsHour: now.since(m.hour), StatsDay: now.since(m.day)}
}

// since returns what was counted since the first of earlier readings.
func (r *reading) since(earlier []reading) *protocol.BrokerStatsItem {
	item := &protocol.BrokerStatsItem{}
	if len(earlier) == 0 {
		return item
	}

	first := earlier[0]
	item.Sum = r.sum - first.sum
	item.TPS = float64(item.Sum) / r.at.Sub(first.at).Seconds()
	if times := r.times - first.times; times > 0 {
		item.AvgPt = float64(item.Sum) / float64(times)
	}

	return item
}
