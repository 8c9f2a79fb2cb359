package load

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// collected is what a recorder has, all streams of each phase together.
func collected(r *recorder, phases, streams int) *grid[tally] {
	f := newGrid[tally](phases, streams)
	r.collect(func(phase, stream int, t *tally) { f.at(phase, stream).add(t) })
	return &f
}

// TestHistogramIsTheSame: what goes through pages is what was recorded at once.
func TestHistogramIsTheSame(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	want, halves := results.NewHistogram(), [2]histogram{}
	values := []int64{0, 1, 1023, 1024, 2047, 2048, 2049, 4095, 4096, longest - 1, longest}
	for range 20_000 {
		values = append(values, random.Int64N(1<<(1+random.IntN(32)))%(longest+1))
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
	if diff := cmp.Diff(want.Export(), sum.export().Export()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if max := want.ValueAtQuantile(100); opPoint(sum).Max > max || opPoint(sum).Max < max-max/1000 || sum.count() != want.TotalCount() {
		t.Errorf("maximum %d of %d, want %d of %d", opPoint(sum).Max, sum.count(), max, want.TotalCount())
	}
	sum.record(2*longest, 1)
	if got := sum.export(); got == nil || got.TotalCount() != want.TotalCount()+1 {
		t.Error("a time beyond the longest was lost")
	}
	if sum.reset(); sum.count() != 0 || opPoint(sum).Max != 0 || sum.export() != nil {
		t.Error("a reset histogram is not empty")
	}
	for _, p := range sum.pages {
		if p != nil && *p != [pageCounts]int64{} {
			t.Error("a reset histogram has counts")
		}
	}
}

// TestBatchesCountMessages: one send of n messages weighs n in every figure, but in that of sends.
func TestBatchesCountMessages(t *testing.T) {
	t.Parallel()
	r := newRecorder(1, 1, 1, 1)
	s := r.lane(0, 0)
	m := &driver.Message{Intended: time.UnixMilli(0), Called: time.UnixMilli(1), Batch: make([]driver.Item, 5)}
	m.Batch[2].Body = make([]byte, 100)
	r.pacer(0).late(0, time.Millisecond, 5)
	r.pacer(0).drop(0, 5)
	s.done(m, &driver.Result{}, time.UnixMilli(3), m.Phase)
	s.done(m, &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[REJECTREQUEST]system busy"}, time.UnixMilli(7), m.Phase)
	got := collected(r, 1, 1).at(0, 0)
	counts := []int64{
		got.outcomes[driver.Acked], got.outcomes[driver.Busy], got.outcomes[driver.Dropped], got.errors(), got.ackedBytes,
		got.hist[sendLatency].count(), got.hist[sendService].count(), got.hist[sendError].count(), got.hist[lateness].count(), got.sends,
	}
	if diff := cmp.Diff([]int64{5, 5, 5, 10, 100, 5, 5, 5, 5, 1}, counts); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestRequestsAndDelays are measured by the time that their users mean.
func TestRequestsAndDelays(t *testing.T) {
	t.Parallel()
	r := newRecorder(1, 1, 0, 2)
	m := &driver.Message{Intended: time.UnixMilli(0), Called: time.UnixMilli(1), Request: true}
	r.lane(0, 0).done(m, &driver.Result{}, time.UnixMilli(5), 0)
	r.lane(0, 0).done(m, &driver.Result{Outcome: driver.NoReply}, time.UnixMilli(900), 0)
	in := r.lane(0, 1)
	in.deliver(0, 0, 10, 4*time.Millisecond)
	in.deliver(0, 0, 10, -3*time.Millisecond)
	in.receive(0, 0, 10, 7*time.Millisecond)
	f := collected(r, 1, 2)
	sent, got := f.at(0, 0), f.at(0, 1)
	if opPoint(sent.hist[replyLatency]).Max != 5003 || sent.hist[replyService].count() != 1 || sent.hist[sendLatency] != nil || sent.hist[sendError].count() != 1 {
		t.Errorf("requests: %d replies up to %d µs", sent.hist[replyLatency].count(), opPoint(sent.hist[replyLatency]).Max)
	}
	counts := []int64{got.received, got.receivedBytes, got.hist[deliveryError].count(), got.hist[deliveryEarly].count(), got.negative[deliveryError], got.hist[receiveLatency].count()}
	if diff := cmp.Diff([]int64{3, 30, 1, 1, 1, 1}, counts); diff != "" {
		t.Errorf("deliveries (-want +got):\n%s", diff)
	}
	if early := opPoint(got.hist[deliveryEarly]).Max; early < 2990 || early > 3001 {
		t.Errorf("early by %d µs", early)
	}
}

func TestRecordingAllocatesNothing(t *testing.T) {
	r := newRecorder(1, 2, 1, 2)
	now := time.Now()
	m := &driver.Message{Intended: now.Add(-3 * time.Millisecond), Called: now.Add(-2 * time.Millisecond)}
	acked, busy := &driver.Result{}, &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[TIMEOUT_CLEAN_QUEUE]broker busy"}
	one := func() {
		r.pacer(0).late(1, time.Millisecond, 1)
		r.lane(0, 0).done(m, acked, now, 1)
		r.lane(0, 0).done(m, busy, now, 1)
		r.lane(0, 1).receive(1, 1, 10, time.Millisecond)
		r.lane(0, 1).deliver(1, 1, 10, time.Millisecond)
	}
	one()
	if n := testing.AllocsPerRun(1000, one); n != 0 {
		t.Errorf("%g allocations a message", n)
	}
}

// TestRecorderGivesBack: the memory of a phase that is over is given back, and
// that of the current one does not grow.
func TestRecorderGivesBack(t *testing.T) {
	const phases = 200
	r, totals := newRecorder(8, phases, 0, 1), newGrid[tally](phases, 1)
	take := func(phase, stream int, t *tally) { totals.at(phase, stream).add(t) }
	alive := func() (n int) {
		for _, s := range r.stripes {
			for _, set := range [][]*tally{s.now.cells, s.spare.cells} {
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
				r.lane(i, 0).receive(phase, phase, 1, time.Duration(interval+i)*time.Millisecond)
			}
			r.collect(take)
			most = max(most, alive())
		}
	}
	if most > 8*2*3 {
		t.Errorf("%d tallies were alive at once", most)
	}
	for range 3 {
		r.collect(take)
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
	r := newRecorder(4, phases, 0, streams)
	totals := newGrid[tally](phases, streams)
	var intervals tally
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			s := r.lane(w, w%streams)
			for i := range each {
				m := &driver.Message{Phase: i * phases / each, Intended: time.UnixMicro(0), Called: time.UnixMicro(1), Body: make([]byte, 10)}
				switch i % 5 {
				case 0:
					s.done(m, &driver.Result{Outcome: driver.Rejected, Code: 14}, time.UnixMicro(9), m.Phase)
				case 1:
					s.drop(m.Phase, 1)
				default:
					s.done(m, &driver.Result{}, time.UnixMicro(int64(i%100)+1), m.Phase)
				}
			}
		})
	}
	take := func(phase, stream int, t *tally) {
		totals.at(phase, stream).add(t)
		intervals.add(t)
	}
	stop, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for stop.Err() == nil {
			r.collect(take)
		}
	}()
	wg.Wait()
	cancel()
	<-stopped
	for range 3 { // twice to take everything, once to see that nothing comes again
		r.collect(take)
	}
	var sum tally
	totals.each(func(phase, stream int, p *tally) {
		sum.add(p)
		if p.outcomes[driver.Dropped] < workers*each/phases/streams/5-workers {
			t.Errorf("phase %d has %d drops in stream %d", phase, p.outcomes[driver.Dropped], stream)
		}
	})
	for _, got := range []*tally{&sum, &intervals} {
		counts := []int64{
			got.outcomes[driver.Acked], got.outcomes[driver.Rejected], got.outcomes[driver.Dropped], got.codes[14],
			got.hist[sendLatency].count(), got.hist[sendError].count(), got.ackedBytes,
		}
		acked, fifth := int64(workers*each*3/5), int64(workers*each/5)
		if d := cmp.Diff([]int64{acked, fifth, fifth, fifth, acked, fifth, 10 * acked}, counts); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
	}
}

// BenchmarkRecord records what one message costs: lateness, latency and service
// time of a send, and the receiving of it.
func BenchmarkRecord(b *testing.B) {
	r := newRecorder(4, 2, 1, 2)
	pacer, sender, receiver := r.pacer(0), r.lane(0, 0), r.lane(1, 1)
	now := time.Now()
	m := &driver.Message{Intended: now.Add(-3 * time.Millisecond), Called: now.Add(-2 * time.Millisecond), Body: make([]byte, 1024)}
	acked, refused := &driver.Result{}, &driver.Result{Outcome: driver.Busy, Code: 2, Remark: "[TIMEOUT_CLEAN_QUEUE]broker busy"}
	for name, f := range map[string]func(i int64){
		"send":    func(i int64) { pacer.late(0, time.Duration(i%5000)*1000, 1); sender.done(m, acked, now, 0) },
		"refusal": func(int64) { sender.done(m, refused, now, 0) },
		"receive": func(i int64) { receiver.receive(0, 0, 1024, time.Duration(i%9000)*1000) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			i := int64(0)
			for b.Loop() {
				i++
				f(i)
			}
		})
	}
}
