package recorder

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
)

// collected is what a recorder has, all streams of each phase together.
func collected(r *Recorder, phases, streams int) *Grid[Tally] {
	f := NewGrid[Tally](phases, streams)
	r.Collect(func(phase, stream int, _ string, t *Tally) { f.At(phase, stream).Add(t) })
	return &f
}

// TestHistogramMatchesHDR: what goes through pages is what was recorded at once.
func TestHistogramMatchesHDR(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	want := results.NewHistogram()
	halves := [2]Histogram{}

	values := []int64{0, 1, 1023, 1024, 2047, 2048, 2049, 4095, 4096, maxMicros - 1, maxMicros}
	for range 20_000 {
		values = append(values, random.Int64N(1<<(1+random.IntN(32)))%(maxMicros+1))
	}

	for i, v := range values {
		n := int64(1 + i%3)
		if err := want.RecordValues(v, n); err != nil {
			t.Fatal(err)
		}
		halves[i%2].record(v, n)
	}

	sum := &halves[0]
	sum.add(&halves[1])
	if diff := cmp.Diff(want.Export(), sum.Export().Export()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if max := want.ValueAtQuantile(100); sum.Max() > max || sum.Max() < max-max/1000 || sum.Count() != want.TotalCount() {
		t.Errorf("maximum %d of %d, want %d of %d", sum.Max(), sum.Count(), max, want.TotalCount())
	}

	sum.record(2*maxMicros, 1)
	if got := sum.Export(); got == nil || got.TotalCount() != want.TotalCount()+1 {
		t.Error("a time beyond the longest was lost")
	}

	sum.reset()
	if sum.Count() != 0 || sum.Max() != 0 || sum.Export() != nil {
		t.Error("a reset histogram is not empty")
	}

	for _, p := range sum.pages {
		if p != nil && *p != [pageCounts]int64{} {
			t.Error("a reset histogram has counts")
		}
	}
}

// A batch of n messages counts n times in every metric except the number of sends.
func TestBatchesCountMessages(t *testing.T) {
	t.Parallel()

	r := New(1, 1, 1, 1)
	s := r.Lane(0, 0)
	m := &driver.Message{Intended: time.UnixMilli(0), Called: time.UnixMilli(1), Batch: make([]driver.Item, 5)}
	m.Batch[2].Body = make([]byte, 100)
	r.PacerLane(0).RecordLateness(0, time.Millisecond, 5)
	r.PacerLane(0).RecordDrop(0, 5, 0, false)
	s.RecordResult(m, &driver.Result{}, time.UnixMilli(3), m.Phase)
	s.RecordResult(m, &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[REJECTREQUEST]system busy"},
		time.UnixMilli(7), m.Phase)
	got := collected(r, 1, 1).At(0, 0)
	counts := []int64{
		got.Outcomes[driver.Acked], got.Outcomes[driver.Busy], got.Outcomes[driver.Dropped], got.Errors(), got.AckedBytes,
		got.Hist[SendLatency].Count(), got.Hist[SendService].Count(), got.Hist[SendError].Count(),
		got.Hist[Lateness].Count(), got.Sends,
	}
	if diff := cmp.Diff([]int64{5, 5, 5, 10, 100, 5, 5, 5, 5, 1}, counts); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestRequestsAndDelays are measured by the time that their users mean.
func TestRequestsAndDelays(t *testing.T) {
	t.Parallel()

	r := New(1, 1, 0, 2)
	m := &driver.Message{Intended: time.UnixMilli(0), Called: time.UnixMilli(1), Request: true}
	r.Lane(0, 0).RecordResult(m, &driver.Result{}, time.UnixMilli(5), 0)
	r.Lane(0, 0).RecordResult(m, &driver.Result{Outcome: driver.NoReply}, time.UnixMilli(900), 0)
	in := r.Lane(0, 1)
	in.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 10, Latency: 4 * time.Millisecond, Delayed: true})
	in.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 10, Latency: -3 * time.Millisecond, Delayed: true})
	in.RecordDelivery(0, 0, &ledger.FirstDelivery{Bytes: 10, Latency: 7 * time.Millisecond})
	f := collected(r, 1, 2)
	sent := f.At(0, 0)
	got := f.At(0, 1)
	if sent.Hist[ReplyLatency].Max() != 5003 || sent.Hist[ReplyService].Count() != 1 || sent.Hist[SendLatency] != nil ||
		sent.Hist[SendError].Count() != 1 {
		t.Errorf("requests: %d replies up to %d µs", sent.Hist[ReplyLatency].Count(), sent.Hist[ReplyLatency].Max())
	}

	counts := []int64{
		got.Received, got.ReceivedBytes, got.Hist[DeliveryError].Count(), got.Hist[deliveryEarly].Count(),
		got.Negative[DeliveryError], got.Hist[ReceiveLatency].Count(),
	}
	if diff := cmp.Diff([]int64{3, 30, 1, 1, 1, 1}, counts); diff != "" {
		t.Errorf("deliveries (-want +got):\n%s", diff)
	}
	if early := got.Hist[deliveryEarly].Max(); early < 2990 || early > 3001 {
		t.Errorf("early by %d µs", early)
	}
}

func TestRecordingAllocatesNothing(t *testing.T) {
	r := New(1, 2, 1, 2)
	now := time.Now()
	m := &driver.Message{Intended: now.Add(-3 * time.Millisecond), Called: now.Add(-2 * time.Millisecond)}
	acked := &driver.Result{}
	busy := &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[TIMEOUT_CLEAN_QUEUE]broker busy"}
	one := func() {
		r.PacerLane(0).RecordLateness(1, time.Millisecond, 1)
		r.Lane(0, 0).RecordResult(m, acked, now, 1)
		r.Lane(0, 0).RecordResult(m, busy, now, 1)
		r.Lane(0, 1).RecordDelivery(1, 1, &ledger.FirstDelivery{Bytes: 10, Latency: time.Millisecond})
		r.Lane(0, 1).RecordDelivery(1, 1, &ledger.FirstDelivery{Bytes: 10, Latency: time.Millisecond, Delayed: true})
	}

	one()
	if n := testing.AllocsPerRun(1000, one); n != 0 {
		t.Errorf("%g allocations a message", n)
	}
}

// TestRecorderFreesEndedPhases: the memory of a phase that is over is given back, and
// that of the current one does not grow.
func TestRecorderFreesEndedPhases(t *testing.T) {
	const phases = 200
	r := New(8, phases, 0, 1)
	totals := NewGrid[Tally](phases, 1)
	take := func(phase, stream int, _ string, t *Tally) { totals.At(phase, stream).Add(t) }

	alive := func() (n int) {
		for _, s := range r.stripes {
			for _, set := range [][]*Tally{slices.Concat(s.current.cells...), slices.Concat(s.spare.cells...)} {
				for _, t := range set {
					if t != nil {
						n++
					}
				}
			}
		}

		return n
	}

	most := 0
	for phase := range phases {
		for interval := range 4 {
			for i := range 8 {
				r.Lane(i, 0).RecordDelivery(phase, phase,
					&ledger.FirstDelivery{Bytes: 1, Latency: time.Duration(interval+i) * time.Millisecond})
			}
			r.Collect(take)
			most = max(most, alive())
		}
	}

	if most > 8*2*3 {
		t.Errorf("%d tallies were alive at once", most)
	}

	for range 3 {
		r.Collect(take)
	}

	if n := alive(); n != 0 {
		t.Errorf("%d tallies are alive at the end", n)
	}

	runtime.KeepAlive(totals)
}

// TestCollectLosesNothing: many goroutines record while the collector takes
// and merges; every sample is in the totals, once, in its phase and its stream.
func TestCollectLosesNothing(t *testing.T) {
	t.Parallel()

	const workers, each, phases, streams = 8, 5000, 3, 2
	r := New(4, phases, 0, streams)
	totals := NewGrid[Tally](phases, streams)
	var intervals Tally

	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			s := r.Lane(w, w%streams)
			for i := range each {
				m := &driver.Message{Phase: i * phases / each, Intended: time.UnixMicro(0), Called: time.UnixMicro(1), Body: make([]byte, 10)}
				switch i % 5 {
				case 0:
					s.RecordResult(m, &driver.Result{Outcome: driver.Rejected, Code: 14}, time.UnixMicro(9), m.Phase)
				case 1:
					s.RecordDrop(m.Phase, 1, 0, false)
				default:
					s.RecordResult(m, &driver.Result{}, time.UnixMicro(int64(i%100)+1), m.Phase)
				}
			}
		})
	}

	take := func(phase, stream int, _ string, t *Tally) {
		totals.At(phase, stream).Add(t)
		intervals.Add(t)
	}

	stop, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for stop.Err() == nil {
			r.Collect(take)
		}
	}()

	wg.Wait()
	cancel()
	<-stopped

	for range 3 { // twice to take everything, once to see that nothing comes again
		r.Collect(take)
	}

	var sum Tally
	totals.Each(func(phase, stream int, p *Tally) {
		sum.Add(p)
		if p.Outcomes[driver.Dropped] < workers*each/phases/streams/5-workers {
			t.Errorf("phase %d has %d drops in stream %d", phase, p.Outcomes[driver.Dropped], stream)
		}
	})

	for _, got := range []*Tally{&sum, &intervals} {
		counts := []int64{
			got.Outcomes[driver.Acked], got.Outcomes[driver.Rejected], got.Outcomes[driver.Dropped], got.codes[14],
			got.Hist[SendLatency].Count(), got.Hist[SendError].Count(), got.AckedBytes,
		}
		acked := int64(workers * each * 3 / 5)
		fifth := int64(workers * each / 5)
		if d := cmp.Diff([]int64{acked, fifth, fifth, fifth, acked, fifth, 10 * acked}, counts); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
	}
}

// BenchmarkRecord records what one message costs: lateness, latency and service
// time of a send, and the receiving of it.
func BenchmarkRecord(b *testing.B) {
	r := New(4, 2, 1, 2)
	pacer := r.PacerLane(0)
	sender := r.Lane(0, 0)
	receiver := r.Lane(1, 1)
	now := time.Now()
	m := &driver.Message{Intended: now.Add(-3 * time.Millisecond), Called: now.Add(-2 * time.Millisecond), Body: make([]byte, 1024)}
	got := &ledger.FirstDelivery{Broker: "broker-a", Bytes: len(m.Body)}

	var spread [8]driver.Result
	for i := range spread {
		spread[i].Broker = fmt.Sprint("broker-", i)
	}

	acked := &driver.Result{Broker: "broker-a"}
	rejected := &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[TIMEOUT_CLEAN_QUEUE]broker busy"}
	for name, f := range map[string]func(i int64){
		"send": func(i int64) {
			pacer.RecordLateness(0, time.Duration(i%5000)*1000, 1)
			sender.RecordResult(m, acked, now, 0)
		},
		"send to another broker each time": func(i int64) {
			pacer.RecordLateness(0, time.Duration(i%5000)*1000, 1)
			sender.RecordResult(m, &spread[i%8], now, 0)
		},
		"rejection": func(int64) { sender.RecordResult(m, rejected, now, 0) },
		"receive": func(i int64) {
			got.Latency = time.Duration(i%9000) * 1000
			receiver.RecordDelivery(0, 0, got)
		},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var i int64
			for b.Loop() {
				i++
				f(i)
			}
		})
	}
}
