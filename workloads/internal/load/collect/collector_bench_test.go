package collect

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/rpc"
)

const (
	simulatedGenerators = 200
	simulatedBrokers    = 4
)

type steppingClock struct {
	clock.Precise
	now time.Time
}

func (c *steppingClock) Now() time.Time                  { return c.now }
func (c *steppingClock) Since(t time.Time) time.Duration { return c.now.Sub(t) }

func must(b testing.TB, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// noTarget is a Sampler that has nothing to observe.
type noTarget struct{ Sampler }

func (noTarget) StartUsageMonitor()       {}
func (noTarget) TakePoint() results.Point { return results.Point{} }
func (noTarget) Summarize(*results.Run)   {}

// preparedGenerator responds with a report that was made beforehand.
type preparedGenerator struct {
	journal *ledger.Journal
	encoded bytes.Buffer
	reports *gob.Encoder
	next    atomic.Pointer[[]byte]
}

// simulation is a real collector whose generators respond over loopback with prepared reports. Each has one producer
// and one member, which receives from all producers. Its clock moves only when it is told to.
type simulation struct {
	collector  *Collector
	generators Fleet
	layout     *layout.Layout
	clock      *clock.Run
	time       *steppingClock
	rate       int // messages a second of each generator
	prepared   []*preparedGenerator
	sequence   int64
}

func newSimulation(b *testing.B, rate int) *simulation {
	plan := &workloads.Plan{
		Topics:    []workloads.Topic{{Name: "orders", Queues: simulatedGenerators / simulatedBrokers}},
		Producers: []workloads.Producer{{Name: "shop", Topic: "orders", Count: 1, Timeout: time.Second}},
		Consumers: []workloads.Consumer{{Name: "billing", Topic: "orders", Members: simulatedGenerators, Tags: "*", Threads: 1}},
		Phases: []workloads.Phase{
			{Name: "rush", Duration: 24 * time.Hour, Arrivals: []workloads.Arrivals{{
				Producer: "shop", Process: workloads.Constant, Rate: []workloads.RatePoint{{PerSecond: float64(rate * simulatedGenerators)}},
			}}},
			{Name: "drain", Duration: 10 * time.Second, Drain: true},
		},
	}

	s := &simulation{time: &steppingClock{now: time.Now()}, rate: rate}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(b, err)
	defer listener.Close()

	var conns []GeneratorConn
	for range simulatedGenerators {
		dialed, err := net.Dial("tcp", listener.Addr().String())
		must(b, err)
		accepted, err := listener.Accept()
		must(b, err)
		near := rpc.New(accepted)
		far := rpc.New(dialed)
		b.Cleanup(near.Close)
		g := new(preparedGenerator)
		g.reports = gob.NewEncoder(&g.encoded)

		rpc.Method[observation.Request, []byte]("load.report").Handle(far, func(context.Context, observation.Request) ([]byte, error) {
			return *g.next.Load(), nil
		})

		s.prepared = append(s.prepared, g)
		conns = append(conns, GeneratorConn{Conn: near})
	}

	writer, err := results.Create(b.TempDir()+"/run", &results.Run{})
	must(b, err)
	l := layout.New(layout.Config{Plan: plan, Generators: simulatedGenerators})

	for _, g := range s.prepared {
		g.journal = ledger.NewJournal(l.LedgerConfig())
	}

	s.layout = l
	s.clock = clock.NewRun(s.time, plan)
	s.generators = RemoteFleet(conns)
	end := NewEnding(s.clock)
	out := NewOutput(Reporting{Out: writer}, s.clock, end)
	s.collector = NewCollector(s.generators, s.clock, slog.Default(), end, noTarget{}, new(LiveLog), out)

	c := s.collector
	c.accounting = accounting.New(accounting.Config{
		Layout: l, Timeline: s.clock.Timeline, Protocol: plainProtocol{}, Errors: &c.Errors, Hosts: make([]string, simulatedGenerators),
	})
	c.Ledger = c.accounting.Ledger
	c.History = newHistoryLog(&history.Setup{Plan: plan, Subscribers: c.accounting.Subscribers()})
	c.SetStart(0)
	return s
}

// around returns a lognormal latency, with a p99 of four times the median.
func around(median time.Duration) time.Duration {
	return time.Duration(float64(median) * math.Exp(0.6*rand.NormFloat64()))
}

// simulatedReport returns the tallies of a number of messages of one generator.
func simulatedReport(messages int) observation.Report {
	rec := recorder.New(1, 2, 1, 2)
	for i := range messages {
		broker := fmt.Sprint("broker-", i%simulatedBrokers)
		late := around(50 * time.Microsecond)
		now := time.Now()
		m := driver.Message{Intended: now.Add(-late), Called: now}
		rec.PacerLane(0).RecordLateness(0, late, 1)
		rec.Lane(0, 0).RecordResult(&m, &driver.Result{Broker: broker}, now.Add(around(time.Millisecond)), 0)
		rec.RecordExpected(0, 0, false)
	}

	rec.Cut()
	return observation.Report{
		Tallies:   rec.Export(func(int, *recorder.Tally) {}),
		Scheduled: []int64{int64(messages)}, Due: []int64{int64(messages), 0}, Usage: &results.NodePoint{CPU: 0.5},
	}
}

// fillJournals sends and delivers the messages of one round in the generators' journals.
func (s *simulation) fillJournals() {
	var brokers [simulatedBrokers]string
	for i := range brokers {
		brokers[i] = fmt.Sprint("broker-", i)
	}

	m := driver.Message{Topic: "orders", Body: make([]byte, payload.IdentitySize)}
	for k := range s.rate / int(time.Second/longRound) {
		received := s.time.now.Add(time.Duration(k)*time.Second/time.Duration(s.rate) - longRound)
		for i, sender := range s.prepared { // together they send one message to each queue
			q := (i + int(s.sequence)) % simulatedGenerators
			at := driver.Result{Broker: brokers[q%simulatedBrokers], Queue: int32(q / simulatedBrokers), Offset: s.sequence}
			m.Producer = i
			m.Sequence = s.sequence
			m.Intended = received.Add(-around(3 * time.Millisecond))
			payload.StampMessage(&m, s.layout.Run, nil)
			sender.journal.RecordSend(&m)
			sender.journal.RecordResult(&m, &at, 0)
			r := driver.Received{Topic: m.Topic, Broker: at.Broker, Queue: at.Queue, Offset: at.Offset, Body: m.Body}
			s.prepared[q].journal.RecordDelivery(0, &r, received.UnixNano())
		}

		s.sequence++
	}
}

// prepareReports encodes r, with its own journal, as the next report of each generator.
func (s *simulation) prepareReports(b *testing.B, r observation.Report) {
	for _, g := range s.prepared {
		r.Journal = g.journal.Take(s.time.now.UnixNano(), r.Final != nil)
		g.encoded.Reset()
		must(b, g.reports.Encode(&r))
		g.next.Store(new(g.encoded.Bytes()))
	}
}

// round fetches the prepared reports, and returns the CPU time that it took. It may also make a point of the timeline.
func (s *simulation) round(b *testing.B, endsInterval bool) time.Duration {
	c := s.collector
	before := processCPU(b)

	if endsInterval {
		snapshot, ended := c.endInterval(false)
		c.out.writeInterval(snapshot, ended.From, ended.To, c.Ledger)
	} else {
		c.RecordAfterRound(func(*accounting.Aggregator) {})
	}

	for _, g := range s.generators { // a busy machine may exceed ReportTimeout, and no report must be fetched twice
		if g.owed != nil {
			late := make([]*observation.Report, simulatedGenerators)
			late[g.index] = (<-g.owed).report
			g.owed = nil
			must(b, c.accounting.Add(s.clock.Elapsed(), late))
		}
	}

	return processCPU(b) - before
}

func processCPU(b *testing.B) time.Duration {
	var u syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkCoordinator simulates one second of a run per iteration. The cores include the generators' ends of the
// connections, but not the preparation of their responses. live-MiB is the heap after a garbage collection, which is
// about half of its peak.
func BenchmarkCoordinator(b *testing.B) {
	for _, rate := range []int{1000, 10_000} { // ledger.BenchmarkImport has higher ones
		b.Run(fmt.Sprintf("200x%d", rate), func(b *testing.B) {
			s := newSimulation(b, rate)
			var cpu time.Duration
			for b.Loop() {
				for step := range time.Second / longRound {
					s.time.now = s.time.now.Add(longRound)
					s.fillJournals()
					r := simulatedReport(rate / int(time.Second/longRound))
					s.prepareReports(b, r)
					runtime.GC() // the generators' garbage
					cpu += s.round(b, step == 0)
				}
			}

			if l, _ := s.collector.Ledger.Counts(); l.Received != int64(b.N*rate*simulatedGenerators) || l.Duplicated != 0 {
				b.Fatalf("%+v", l)
			}

			for _, g := range s.prepared {
				g.journal = nil
				g.reports = nil
				g.encoded = bytes.Buffer{}
				g.next.Store(nil)
			}

			var memory runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&memory)
			b.ReportMetric(cpu.Seconds()/float64(b.N), "cores")
			b.ReportMetric(float64(memory.HeapAlloc+memory.StackInuse)/(1<<20), "live-MiB")
			runtime.KeepAlive(s)
		})
	}
}

// BenchmarkMerge merges one interval of all generators per iteration (3600x is an hour), and then their final journals
// into the summary. A run does the former as it goes, so only summary-s is left when its load has ended.
func BenchmarkMerge(b *testing.B) {
	for _, rate := range []int{1000, 50_000} {
		b.Run(fmt.Sprintf("200x%d", rate), func(b *testing.B) {
			s := newSimulation(b, rate)
			second := simulatedReport(rate)
			var merging time.Duration
			for b.Loop() {
				s.time.now = s.time.now.Add(time.Second)
				s.prepareReports(b, second)
				merging += s.round(b, true)
			}

			s.fillJournals()
			s.prepareReports(b, observation.Report{Final: new(observation.Final)})
			merged := processCPU(b)
			s.clock.Stop()
			s.round(b, true)
			s.collector.Close()
			measured := s.collector.Finish(s.layout.Plan, new(results.Run), []bool{true})
			measured.Conclude()
			if run := measured.Run; run.Phases[0].Operations[0].Count != int64(b.N*rate*simulatedGenerators) || run.Ledger.Lost != 0 {
				b.Fatalf("%+v, %+v", run.Phases[0], run.Ledger)
			}

			b.ReportMetric(merging.Seconds()/float64(b.N)*3600, "cpu-s/hour")
			b.ReportMetric((processCPU(b) - merged).Seconds(), "summary-s")
		})
	}
}
