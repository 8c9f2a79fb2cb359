package generator

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/language"
)

// loopback is a driver that acknowledges everything at once, and passes it to handle if that is set.
type loopback struct {
	driver.Driver
	handle   func(*driver.Received) error
	received driver.Received
}

type loopbackProducer struct {
	*loopback
	done func(*driver.Message, driver.Result)
}

func (l *loopback) NewProducer(_ context.Context, c driver.ProducerConfig) (driver.Producer, error) {
	return loopbackProducer{l, c.Done}, nil
}

func (p loopbackProducer) Send(m *driver.Message) {
	offset := m.Sequence
	if p.handle != nil {
		p.received = driver.Received{Topic: m.Topic, Broker: "b", Offset: offset, Body: m.Body}
		_ = p.handle(&p.received)
	}
	p.done(m, driver.Result{Broker: "b", Offset: offset})
}

func (loopbackProducer) Close(context.Context) error { return nil }

// manualClock moves only when it is told to.
type manualClock struct {
	clock.Clock
	now time.Time
}

func (c *manualClock) Now() time.Time                  { return c.now }
func (c *manualClock) Since(t time.Time) time.Duration { return c.now.Sub(t) }

func must(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

const oneSecond = "\nphases: {a: {duration: 1s, arrivals: 5/s}}"

func parsePlan(t testing.TB, workload string) *workloads.Plan {
	t.Helper()
	plan, err := language.Parse("test.yaml", []byte(workload), nil)
	must(t, err)
	return plan
}

// idleGenerator returns a generator at the start of its load, whose pacers do not run.
func idleGenerator(t testing.TB, plan *workloads.Plan, c clock.Clock) *Generator {
	t.Helper()

	g := New(Config{
		Layout:   layout.New(layout.Config{Plan: plan, Policy: resources.Policy{RunID: "run"}, Generators: 1}),
		Driver:   new(loopback),
		Protocol: rocketmq.Explainer{},
		Clock:    c, Log: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(g.Close)
	must(t, g.Prepare(t.Context(), Preparation{Groups: make([]Group, len(plan.Consumers))}))
	must(t, g.StartProducers(t.Context()))
	g.reporter.start(g.pacers)
	g.clock.SetStart(g.clock.Now())
	return g
}

// manualGenerator is idleGenerator with a clock that advance moves.
func manualGenerator(t *testing.T, workload string) (g *Generator, advance func(time.Duration)) {
	t.Helper()
	c := &manualClock{now: time.Now()}
	return idleGenerator(t, parsePlan(t, workload), c), func(d time.Duration) { c.now = c.now.Add(d) }
}

// account gives g a member that receives all messages, and returns an aggregator to which round adds g's next report.
func account(t *testing.T, g *Generator) (a *accounting.Aggregator, round func(tallies bool)) {
	g.cfg.Driver.(*loopback).handle = newMember(g.groups[0], Member{}).handleDelivery
	a = accounting.New(accounting.Config{
		Layout: g.cfg.Layout, Timeline: g.clock.Timeline, Protocol: g.cfg.Protocol, Errors: new(recorder.Errors),
	})
	a.Start(g.clock.Start)

	return a, func(tallies bool) {
		r, err := g.Report(t.Context(), observation.Request{At: g.clock.Elapsed(), Tallies: tallies})
		must(t, err)
		must(t, a.Add(g.clock.Elapsed(), []*observation.Report{r}))
		if tallies {
			a.Collect(false, nil)
		}
	}
}

// The garbage of the generator and of the accounting stays out of the latency. A round allocates a few objects, however
// many messages it has.
func TestNoAllocationPerMessage(t *testing.T) {
	for _, topic := range []string{"{}", "{count: 3}"} {
		g, advance := manualGenerator(t, "topics: {t: "+topic+"}\nconsumers: {c: }\nphases: {a: {duration: 1h, arrivals: 1/s}}")
		a, round := account(t, g)
		const perRound = 2000
		var seq int64
		send := func() {
			for range perRound {
				g.pacers[0].sendArrival(arrival.Arrival{At: g.clock.Elapsed(), Number: seq, Index: seq, Messages: 1}, false)
				seq++
			}
			advance(20 * time.Millisecond)
		}

		for range 2 { // both buffers of the journal then have room for what AllocsPerRun sends
			for range 4 {
				send()
			}
			round(true)
		}

		if n := testing.AllocsPerRun(3, send); n > 0 {
			t.Errorf("topic %s: %g allocations to send and receive %d messages, want none", topic, n, perRound)
		}

		for tallies, limit := range map[bool]float64{false: 10, true: 50} {
			if n := testing.AllocsPerRun(5, func() {
				send()
				round(tallies)
			}); n > limit {
				t.Errorf("topic %s, tallies %v: %g allocations in a round of %d messages", topic, tallies, n, perRound)
			}
		}

		if got, _ := a.Ledger.Counts(); got.Received != seq || got.Acked != seq {
			t.Errorf("ledger %+v", got)
		}
	}
}

// A delivery counts for the phase in which it was sent, also if that had ended by then in the receiving generator.
func TestDeliveryKeepsTheSendersPhase(t *testing.T) {
	t.Parallel()

	g, advance := manualGenerator(t, "consumers: {c: }\nphases: {a: {duration: 1s, arrivals: max}}")
	a, round := account(t, g)
	advance(time.Minute)

	for phase := range 2 {
		g.pacers[0].sendArrival(arrival.Arrival{At: time.Minute, Phase: phase, Messages: 1}, false)
	}

	round(true)
	run := new(results.Run)
	a.Finish(run, []bool{true}, false)
	var received []int64
	for _, op := range run.Operations {
		if op.Name == results.OpReceive {
			received = append(received, op.Count)
		}
	}

	if !slices.Equal(received, []int64{1, 1}) {
		t.Errorf("received by phase: %v", received)
	}
}

func TestLatenessInTheWarmupIsNotJudged(t *testing.T) {
	t.Parallel()
	g, _ := manualGenerator(t, "phases: {warmup: {duration: 1s, arrivals: 1/s}, a: {duration: 1s, arrivals: 1/s}}")
	g.pacers[0].lane.RecordLateness(0, time.Second, 1)
	g.pacers[0].lane.RecordLateness(1, time.Millisecond, 1)
	if f := g.reporter.takeReport(observation.Request{}, true).Final; f.Lateness.Max != 1000 || f.Usage.Lateness.Count != 2 {
		t.Errorf("%+v", f)
	}
}

// Any report may be the last one of a generator, so each must agree with itself.
func TestReportIsAConsistentCut(t *testing.T) {
	t.Parallel()

	g, _ := manualGenerator(t, "producers: {p: {size: 64B}}\nconsumers: {c: }"+oneSecond)
	l := ledger.New(g.cfg.Layout.LedgerConfig())
	tallies := recorder.New(1, 2, 1, 2)
	sum := new(recorder.Tally)
	done := make(chan struct{})
	defer func() { <-done }()

	go func() {
		defer close(done)
		for n := range int64(50_000) {
			g.pacers[0].sendArrival(arrival.Arrival{Number: n, Index: n, Messages: 1}, false)
		}
	}()

	for due := int64(0); !clock.IsClosed(done); {
		r := g.reporter.takeReport(observation.Request{Tallies: true}, false)
		must(t, l.Import([]*ledger.Entries{r.Journal}))
		must(t, tallies.Import(r.Tallies))
		tallies.Collect(func(_, _ int, _ string, t *recorder.Tally) { sum.Add(t) })
		due += r.Due[0]
		n, _ := l.Counts()
		got := []int64{due, sum.Hist[recorder.Lateness].Count(), sum.Outcomes[driver.Acked], sum.Expected}
		if want := []int64{n.Sent, n.Sent, n.Acked, n.Acked}; !slices.Equal(got, want) {
			t.Fatalf("due, timed, acknowledged and expected are %v in the tallies, but %v in the journal", got, want)
		}
	}
}
