package load

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
	"rmqbench/workloads/payload"
)

const (
	simulatedGenerators = 200
	simulatedBrokers    = 4
)

// simulation is a real coordinator whose generators answer over loopback with prepared responses. Each has one producer
// and one member, which receives from all producers. Its clock moves only when it is told to.
type simulation struct {
	e          *engine
	clock      *steppingClock
	rate       int // messages a second of each generator
	generators []*engine
	journals   [][]byte // the next response of each generator
	sequence   int64
}

type steppingClock struct {
	plainClock
	now time.Time
}

func (c *steppingClock) Now() time.Time                  { return c.now }
func (c *steppingClock) Since(t time.Time) time.Duration { return c.now.Sub(t) }

func newSimulation(b *testing.B, rate int) *simulation {
	plan := simplePlan(float64(rate*simulatedGenerators), 24*time.Hour)
	plan.Topics[0].Queues, plan.Consumers[0].Members = simulatedGenerators/simulatedBrokers, simulatedGenerators
	s := &simulation{clock: &steppingClock{now: time.Now()}, rate: rate, journals: make([][]byte, simulatedGenerators)}
	start := func(cfg Config) *engine {
		e, err := newEngine(cfg)
		must(b, err)
		e.start = s.clock.now
		return e
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(b, err)
	defer listener.Close()
	cfg, report := configOf(newTarget(), plan), simulatedReport(b, rate)
	cfg.Clock = s.clock
	var all []Generator
	for i := range simulatedGenerators {
		dialed, err := net.Dial("tcp", listener.Addr().String())
		must(b, err)
		accepted, err := listener.Accept()
		must(b, err)
		near, far := rpc.New(accepted), rpc.New(dialed)
		b.Cleanup(near.Close)
		reportMethod.Handle(far, func(context.Context, reportRequest) ([]byte, error) { return report, nil })
		exportJournal.Handle(far, func(context.Context, bool) ([]byte, error) { return s.journals[i], nil })
		own := cfg
		own.Shard = Shard{i, simulatedGenerators}
		s.generators, all = append(s.generators, start(own)), append(all, Generator{Conn: near})
	}
	cfg.Generators = all
	writer, err := results.Create(b.TempDir()+"/run", &results.Run{})
	must(b, err)
	cfg.Out = writer
	s.e = start(cfg)
	s.e.usage = sysmon.New(s.e.nodes)
	s.e.collector = newCollector(s.e)
	return s
}

func must(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// simulatedReport returns a second of one generator. Latencies are lognormal, with a p99 of four times the median.
func simulatedReport(b *testing.B, rate int) []byte {
	rec, random := recorder.New(1, 2, 1, 2), rand.New(rand.NewPCG(1, 2))
	around := func(median time.Duration) time.Duration {
		return time.Duration(float64(median) * math.Exp(0.6*random.NormFloat64()))
	}
	for i := range rate {
		broker, late, now := fmt.Sprint("broker-", i%simulatedBrokers), around(50*time.Microsecond), time.Now()
		m := driver.Message{Intended: now.Add(-late), Called: now}
		rec.PacerLane(0).RecordLateness(0, late, 1)
		rec.Lane(0, 0).RecordResult(&m, &driver.Result{Broker: broker}, now.Add(around(time.Millisecond)), 0)
		rec.Lane(0, 1).RecordReceive(0, 0, &driver.Received{Broker: broker}, around(3*time.Millisecond))
	}
	rec.Collect(rec.Stage)
	header, err := json.Marshal(report{Scheduled: []int64{int64(rate)}, Due: []int64{1, 0}, Usage: &results.NodePoint{CPU: 0.5}})
	must(b, err)
	return rec.Export(append(header, '\n'))
}

// prepareJournals sends and delivers the messages of one ledgerSyncInterval in the generators' ledgers.
func (s *simulation) prepareJournals(final bool) {
	var brokers [simulatedBrokers]string
	for i := range brokers {
		brokers[i] = fmt.Sprint("broker-", i)
	}
	m := driver.Message{Topic: "orders", Body: make([]byte, payload.IdentitySize), Intended: s.clock.now}
	for range s.rate / int(time.Second/ledgerSyncInterval) {
		for i, sender := range s.generators { // together they send one message to each queue
			q := (i + int(s.sequence)) % simulatedGenerators
			at := driver.Result{Broker: brokers[q%simulatedBrokers], Queue: int32(q / simulatedBrokers), Offset: s.sequence}
			m.Producer, m.Sequence = i, s.sequence
			payload.StampMessage(&m, sender.runID, nil)
			sender.ledger.RecordSend(&m)
			sender.ledger.RecordResult(&m, &at)
			r := driver.Received{Topic: m.Topic, Broker: at.Broker, Queue: at.Queue, Offset: at.Offset, Body: m.Body}
			s.generators[q].ledger.RecordDelivery(0, &r)
		}
		s.sequence++
	}
	for i, g := range s.generators {
		s.journals[i] = append(make([]byte, binary.Size(journalState{})), g.ledger.Export(final)...)
	}
}

func (s *simulation) syncLedgers(b *testing.B, final bool) {
	must(b, s.e.eachRemote(func(r *remote) error { return s.e.syncLedger(context.Background(), r, final) }))
}

// collect makes one point of the timeline from a report of each generator.
func (s *simulation) collect(b *testing.B) {
	must(b, s.e.eachRemote(func(r *remote) error { return s.e.fetchReport(r, reportRequest{}) }))
	s.e.collector.collect(s.e.elapsed(), false)
	s.e.collector.flush(s.e.elapsed())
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
				for step := range time.Second / ledgerSyncInterval {
					s.clock.now = s.clock.now.Add(ledgerSyncInterval)
					s.prepareJournals(false)
					runtime.GC() // the generators' garbage
					before := processCPU()
					s.syncLedgers(b, false)
					for range ledgerSyncInterval / progressInterval {
						s.e.trackProgress()
					}
					if step == 0 {
						s.collect(b)
					}
					cpu += processCPU() - before
				}
			}
			if l, _ := s.e.ledger.Counts(); l.Received != int64(b.N*rate*simulatedGenerators) || l.Duplicated != 0 {
				b.Fatalf("%+v", l)
			}
			s.generators, s.journals = nil, nil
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
			s.prepareJournals(true)
			before := processCPU()
			for b.Loop() {
				s.clock.now = s.clock.now.Add(time.Second)
				s.collect(b)
			}
			merged := processCPU()
			s.syncLedgers(b, true)
			s.e.end.consumedAll = []bool{true}
			if run := s.e.summary(); run.Phases[0].Operations[0].Count != int64(b.N*rate*simulatedGenerators) || run.Ledger.Lost != 0 {
				b.Fatalf("%+v, %+v", run.Phases[0], run.Ledger)
			}
			b.ReportMetric((merged-before).Seconds()/float64(b.N)*3600, "cpu-s/hour")
			b.ReportMetric((processCPU() - merged).Seconds(), "summary-s")
		})
	}
}
