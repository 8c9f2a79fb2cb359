package load

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/recorder"
)

// SleepLateness sleeps n times for d as pacers do, on a dedicated thread. It returns how late each sleep ended,
// in microseconds.
func SleepLateness(n int, d time.Duration) *hdrhistogram.Histogram {
	var precise clock.Precise
	defer precise.Pin()()

	late := results.NewHistogram()
	for range n {
		at := time.Now().Add(d)
		for time.Now().Before(at) { // a signal may end a sleep early
			precise.SleepUntil(at, nil)
		}
		_ = late.RecordValue(max(0, time.Since(at).Microseconds())) // cannot fail: no sleep takes an hour
	}

	return late
}

// RecordNanos returns the cost in nanoseconds of recording one message that is sent, acknowledged and received,
// averaged over n messages. It excludes reading the clock.
func RecordNanos(n int) float64 {
	const spread = 1 << 10 // so that values differ, as they do in a run
	rec := recorder.New(1, 1, 1, 2)
	pacer := rec.PacerLane(0)
	sender := rec.Lane(0, 0)
	receiver := rec.Lane(0, 1)
	begin := time.Now()
	m := driver.Message{Body: make([]byte, 1024), Intended: begin, Called: begin}
	r := driver.Result{Broker: "broker-a"}
	received := ledger.FirstDelivery{Broker: "broker-a", Bytes: len(m.Body)}
	record := func(n int) {
		for i := range n {
			d := time.Duration(i%spread) * 7 * time.Microsecond
			pacer.RecordLateness(0, d, 1)
			sender.RecordResult(&m, &r, begin.Add(d), m.Phase)
			received.Latency = d
			receiver.RecordDelivery(0, 0, &received)
		}
	}

	record(spread) // allocates the histograms
	began := time.Now()
	record(n)
	return float64(time.Since(began).Nanoseconds()) / float64(max(1, n))
}
