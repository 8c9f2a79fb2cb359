package stats

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

// TestMeter checks the rates of the last minute, hour and day.
func TestMeter(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var m meter
		m.takeReading(time.Now(), true)
		if m.minute != nil {
			t.Error("nothing was counted, but it is read")
		}

		m.add(5) // before the first reading
		m.takeReading(time.Now(), true)
		first := &protocol.BrokerStatsItem{Sum: 5, TPS: 0.5, AvgPt: 5}
		if diff := cmp.Diff(first, m.report().StatsMinute); diff != "" || m.report().StatsDay.Sum != 5 {
			t.Error(diff, m.report().StatsDay)
		}

		for range 400 { // 4000 s with 10 events, worth 5 each, a second
			for range 100 {
				m.add(5)
			}
			time.Sleep(MeterInterval)
			m.takeReading(time.Now(), true)
		}

		d := m.report()
		want := protocol.BrokerStatsData{
			StatsMinute: &protocol.BrokerStatsItem{Sum: 2500, TPS: 50, AvgPt: 5},   // of the last 50 s
			StatsHour:   &protocol.BrokerStatsItem{Sum: 170000, TPS: 50, AvgPt: 5}, // of the last 3400 s
			StatsDay:    &protocol.BrokerStatsItem{Sum: 200005, TPS: 200005.0 / 7600, AvgPt: 5},
		}
		if diff := cmp.Diff(&want, d); diff != "" {
			t.Error(diff)
		}
	})
}

// TestDays: the daily totals roll over at midnight.
func TestDays(t *testing.T) {
	t.Parallel()

	var d dailyTotals
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.Local)
	for i, total := range []int64{10, 20, 30} {
		d.rollOver(noon.AddDate(0, 0, i), total, 2*total)
	}

	if today, yesterday := d.dayStarts(); today != (dayTotals{30, 60}) || yesterday != (dayTotals{20, 40}) {
		t.Errorf("today %v, yesterday %v", today, yesterday)
	}
}

// TestLightQueuesCountTogether: the statistics do not grow with each light message queue.
func TestLightQueuesCountTogether(t *testing.T) {
	t.Parallel()
	s := New(func(string) bool { return false })
	for _, k := range []protocol.TopicGroup{{Topic: "%LMQ%a", Group: "G"}, {Topic: "%LMQ%b", Group: "G"}, {Topic: "T", Group: "G"}} {
		s.CountGet(k, 1, 1, true)
	}
	if n := s.findGroupStats(protocol.TopicGroup{Topic: "%LMQ%c", Group: "G"}).nums.sum.Load(); n != 2 || len(s.groups) != 2 {
		t.Errorf("%d messages of light queues in %d entries, want 2 in 2", n, len(s.groups))
	}
}

// TestLatenciesInSeconds: they are whole seconds, and never negative.
func TestLatenciesInSeconds(t *testing.T) {
	t.Parallel()

	m := NewMetrics(nil)
	for _, ms := range []int64{-1500, -500, 61_900} {
		m.CountTimerEnqueue("T", ms)
		m.CountTransactionEnd("T", protocol.SysFlagCommit, ms)
		m.CountTransactionEnd("T", protocol.SysFlagRollback, ms)
	}

	for _, c := range []struct {
		name   string
		has    *prometheus.HistogramVec
		bounds []float64
	}{
		{"delays", m.delays, []float64{60, 600, 3600, 43200, 86400, 259200}},
		{"commits", m.commits, []float64{5, 60, 600, 3600, 43200, 86400}},
	} {
		all := make(chan prometheus.Metric, 1)
		c.has.Collect(all)
		var got dto.Metric
		if err := (<-all).Write(&got); err != nil {
			t.Fatal(err)
		}

		var bounds []float64
		for _, b := range got.Histogram.Bucket {
			bounds = append(bounds, b.GetUpperBound())
		}

		if n, sum := got.Histogram.GetSampleCount(), got.Histogram.GetSampleSum(); n != 2 || sum != 61 ||
			!slices.Equal(bounds, c.bounds) {
			t.Errorf("%s: %d with the sum %v, bounds %v", c.name, n, sum, bounds)
		}
	}
}

// TestPutTimes compares with what Java's findPutMessageEntireTimePX returns.
func TestPutTimes(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		times putTimes
		share float64
		want  float64
	}{
		{putTimes{}, 0.99, 0},
		{putTimes{100}, 0.99, 0},
		{putTimes{50, 50}, 0.99, 9.8},
		{putTimes{0, 90, 10}, 0.95, 30},
		{putTimes{12: 5}, 0.99, 10_000},
	} {
		if got := row.times.quantile(row.share); got != row.want {
			t.Errorf("%v of %v is %v, want %v", row.share, row.times, got, row.want)
		}
	}
}

// TestStatisticsLimit: without spare room, new pairs get no counters, and the readings of the others stop growing.
func TestStatisticsLimit(t *testing.T) {
	t.Parallel()

	s := New(nil)
	now := time.Now()
	budget.Settings{MaxRequestMemory: budget.MinLimit}.BoundTables(&s.Memory)

	const pairs = 1000
	for i := range pairs {
		s.CountAcks(protocol.TopicGroup{Topic: "T", Group: strconv.Itoa(i)}, 1)
	}

	if len(s.groups) == 0 || len(s.groups) == pairs {
		t.Errorf("%d pairs have statistics", len(s.groups))
	}

	for i := range dayReadings {
		s.SampleMeters(now.Add(time.Duration(i)*dayInterval), func(func(*Topic)) {})
	}

	if first := s.findGroupStats(protocol.TopicGroup{Topic: "T", Group: "0"}); len(first.acks.day) != 2 ||
		len(s.acks.day) != dayReadings {
		t.Errorf("a pair has %d readings, and the broker %d", len(first.acks.day), len(s.acks.day))
	}
}
