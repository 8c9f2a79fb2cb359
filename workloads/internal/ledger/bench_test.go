//go:build unix

package ledger

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// BenchmarkLedger measures one message of one group, which is sent, acknowledged and
// received. "nothing" is the cost of the benchmark itself, to be subtracted from the
// others. "accounts" is the ledger alone. "identity" also reads and checks the identity
// in a body of 40 bytes, "1KiB" in a body of the usual size.
func BenchmarkLedger(b *testing.B) {
	for _, c := range []struct {
		name    string
		body    int
		ordered bool
	}{
		{"nothing", -1, false}, {"accounts", 0, false}, {"identity", payload.IdentitySize, false}, {"1KiB", 1024, false},
		{"accounts,ordered", 0, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			l := newDirect(Config{
				Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}, Ordered: c.ordered,
			})
			s := newStreams(l, 0, 8)
			s.body, s.idle = make([]byte, max(0, c.body)), c.body < 0
			b.ReportAllocs()
			before := cpuTime(b)

			for range b.N {
				s.one()
			}

			l.sync(nil)
			b.StopTimer()
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
			if got, st := l.Counts(); !s.idle &&
				(got.Acked != int64(b.N) || st.Sends != 0 || st.Deliveries != int64(b.N)-got.Received || got.Duplicated+got.Foreign != 0) {
				b.Errorf("ledger %+v, %+v", got, st)
			}
		})
	}
}

// cpuTime returns the CPU time of this process, which is more reliable than wall time on a busy machine.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// streams sends the messages of one producer to queues in turn, and receives
// them some thousand later, queue by queue in batches of 32, so that each queue is
// ahead of the others at times.
type streams struct {
	l        *direct
	producer int
	queues   int64
	body     []byte // empty: the identity is taken for read
	idle     bool   // the ledger is told nothing
	missing  func(seq int64) bool

	next  int64 // to send
	turn  int64
	reads []int64 // by queue: next index
	back  int64
	m     driver.Message
	r     driver.Received

	result driver.Result
}

func newStreams(l *direct, producer int, queues int64) *streams {
	return &streams{
		l: l, producer: producer, queues: queues, reads: make([]int64, queues), back: 4000, m: driver.Message{
			Topic: "t", Producer: producer,
		},
	}
}

func (s *streams) one() {
	s.m.Sequence = s.next
	s.result = driver.Result{Broker: "broker-a", Queue: int32(s.next % s.queues), Offset: s.offset(s.next / s.queues)}
	if !s.idle {
		s.l.Journal.RecordSend(&s.m)
		s.l.Journal.RecordResult(&s.m, &s.result, 0)
	}

	s.next++
	if s.next%2000 == 0 { // a round at 100,000 messages a second
		s.l.sync(nil)
	}

	q := s.turn / 32 * 7 % s.queues
	s.turn++
	if index := s.reads[q]; index*s.queues+q < s.next-s.back {
		s.reads[q]++
		s.receive(q, index)
	}
}

// offset interleaves the producers in each queue.
func (s *streams) offset(index int64) int64 {
	return index*int64(len(s.l.accounts)) + int64(s.producer)
}

func (s *streams) receive(q, index int64) {
	seq := index*s.queues + q
	if s.missing != nil && s.missing(seq) {
		return
	}

	id := payload.Identity{Run: 1, Producer: s.producer, Sequence: seq}
	s.r = driver.Received{Topic: "t", Broker: "broker-a", Queue: int32(q), Offset: s.offset(index), Body: s.body}
	s.r.Fetch = driver.Fetch{Known: true, Previous: s.r.Offset - 1}

	switch {
	case s.idle:
		return
	case len(s.body) == 0:
		s.l.addDelivery(s.l.Journal.subscribers[0], &s.r, &id, 0, s.next)
		return
	}

	payload.Stamp(s.body, id)
	s.l.Journal.RecordDelivery(0, &s.r, s.next)
}

// drain receives what is left.
func (s *streams) drain() {
	for q := range s.queues {
		for ; s.reads[q]*s.queues+q < s.next; s.reads[q]++ {
			s.receive(q, s.reads[q])
		}
	}
}

// BenchmarkLedgerParallel has producers and consumer threads at work at once
// (-cpu 2): each goroutine sends for a producer of its own, and receives.
func BenchmarkLedgerParallel(b *testing.B) {
	for _, producers := range []int{1, 8} {
		b.Run(fmt.Sprintf("producers=%d", producers), func(b *testing.B) {
			c := Config{Run: 1, Groups: []Group{{Name: "g", Topic: "t"}}}
			for range producers * runtime.GOMAXPROCS(0) {
				c.Producers = append(c.Producers, Producer{Topic: "t"})
			}

			l := newDirect(c)
			b.SetParallelism(producers)
			b.ReportAllocs()
			var n atomic.Int64
			b.RunParallel(func(pb *testing.PB) {
				s := newStreams(l, int(n.Add(1)-1), 8)
				for pb.Next() {
					s.one()
				}
			})
		})
	}
}

// BenchmarkImport measures what one message costs the coordinator: its result and its delivery to one group. Each
// iteration is a tenth of a second of load. The generators' part is not timed.
func BenchmarkImport(b *testing.B) {
	for _, c := range []struct{ generators, rate int }{{4, 200_000}, {200, 200_000}, {200, 10_000_000}} {
		b.Run(fmt.Sprintf("generators=%d,rate=%d", c.generators, c.rate), func(b *testing.B) {
			f := newBusyFleet(b, c.generators)
			n := c.rate / c.generators / 10
			f.importAll(f.interval(n)) // so that the sample is chosen
			f.importAll(f.interval(n))

			var cpu time.Duration
			size := 0
			for range b.N {
				b.StopTimer()
				journals := f.interval(n)
				runtime.GC()
				before := cpuTime(b)
				b.StartTimer()
				f.importAll(journals)
				cpu += cpuTime(b) - before

				for _, journal := range journals {
					size += len(journal)
				}
			}

			b.StopTimer()
			messages := float64(b.N * n * c.generators)
			b.ReportMetric(float64(cpu)/messages, "cpu-ns/message")
			b.ReportMetric(float64(size)/messages, "bytes/message")
			if got := f.finish(); got.Received != got.Sent || got.Duplicated != 0 {
				b.Errorf("ledger %+v", got)
			}

			f.generators = nil
			b.ReportMetric(float64(heapInUse())/(1<<20), "MiB")
			runtime.KeepAlive(f)
		})
	}
}

// BenchmarkLedgerMemory reports what the ledger holds after messages that came
// over eight queues, with one in 10,000 missing: run it with -benchtime 100000000x.
func BenchmarkLedgerMemory(b *testing.B) {
	b.ReportAllocs()
	l := oneLedger("*")
	before := heapInUse()
	s := newStreams(l, 0, 8)
	rnd := rand.New(rand.NewPCG(3, 4))
	s.missing = func(int64) bool { return rnd.Uint64N(10_000) == 0 }

	for range b.N {
		s.one()
	}

	b.StopTimer()
	s.drain()
	l.sync(nil)
	b.ReportMetric(float64(heapInUse()-before)/(1<<20), "MiB")
	path := b.TempDir() + "/ledger.bin"
	b.ReportMetric(float64(saved(b, l, path))/(1<<20), "MiB-saved")
	got := l.finishBySubscriber(func(int) bool { return true })
	b.ReportMetric(float64(got.Lost), "lost")
}
