package load

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// sendPlan sends at a constant rate, as one producer group of so many producers.
func sendPlan(rate float64, producers int, d time.Duration) *workloads.Plan {
	plan := simplePlan(rate, d)
	plan.Consumers = nil
	p := &plan.Producers[0]
	p.Count, p.Size.A, p.MaxInFlight, p.Timeout = producers, 1024, 4096, 10*time.Second
	plan.Phases[0].Arrivals[0].Process = workloads.Poisson
	return plan
}

// TestKeyed: only groups that keep their keys in order send each key to one queue.
func TestKeyed(t *testing.T) {
	t.Parallel()
	plan := simplePlan(1, time.Second)
	plan.Producers = append(plan.Producers, plan.Producers[0])
	plan.Producers[0].Ordered = true
	for i := range plan.Producers {
		plan.Producers[i].Keys = workloads.Keys{Kind: workloads.KeyUniform, Count: 10}
	}
	e, err := newEngine(configOf(newTarget(), plan))
	if err != nil {
		t.Fatal(err)
	}
	if !e.routesByKey(0) || e.routesByKey(1) {
		t.Errorf("keys share a queue: %v in the ordered group, %v in the other", e.routesByKey(0), e.routesByKey(1))
	}
}

// BenchmarkPacer measures the whole cost of a message except for waiting and sending. Its inverse is the
// highest rate that one pacer can offer.
func BenchmarkPacer(b *testing.B) {
	for _, kind := range []workloads.ContentKind{workloads.ContentZero, workloads.ContentRandom, workloads.ContentJSON} {
		b.Run(string(kind), func(b *testing.B) {
			tg := newTarget()
			plan := sendPlan(1e6, 8, 1000*time.Hour)
			plan.Producers[0].Content = workloads.Content{Kind: kind, Template: `{"n":{{sequence}}}`}
			cfg := configOf(tg, plan)
			cfg.Driver, cfg.Clock = nullDriver{tg}, preciseClock{}
			e, err := newEngine(cfg)
			if err != nil {
				b.Fatal(err)
			}
			if err := e.startProducers(b.Context()); err != nil {
				b.Fatal(err)
			}
			e.start = e.clock.Now()
			p := e.pacers()[0]
			b.ReportAllocs()
			for b.Loop() {
				a, _ := p.schedule.Next()
				p.send(a, false)
			}
		})
	}
}

// TestNoAllocationPerMessage: the generator's own garbage stays out of the latency.
func TestNoAllocationPerMessage(t *testing.T) {
	tg, plan := newTarget(), simplePlan(1, 1)
	plan.Producers[0].Size.A = 1024
	cfg := configOf(tg, plan)
	cfg.Driver = nullDriver{tg}
	e, err := newEngine(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.startProducers(t.Context()); err != nil {
		t.Fatal(err)
	}
	e.start = e.clock.Now()
	p := e.pacers()[0]
	member := newMember(e.groups[0], 0)
	body := make([]byte, 1024)
	var r driver.Received
	seq := int64(0)
	one := func() {
		p.send(arrival.Arrival{Number: seq, Index: seq, Messages: 1}, false)
		payload.Stamp(body, payload.Identity{Run: e.runID, Sequence: seq, Intended: e.start.UnixNano()})
		r = driver.Received{Body: body, Broker: "b"}
		if err := member.handle(&r); err != nil {
			t.Fatal(err)
		}
		seq++
	}
	for range 5000 { // every slot's body and the first pages exist now
		one()
	}
	if n := testing.AllocsPerRun(20_000, one); n > 0 {
		t.Errorf("%.3f allocations a message, want none", n)
	}
	if got, _ := e.ledger.Counts(); got.Received != seq || got.Acked != seq {
		t.Errorf("ledger %+v", got)
	}
	runtime.KeepAlive(e)
}

// copier is a target that copies what it is given before Send returns.
type copier struct {
	*target
	mu     sync.Mutex
	arrays map[*byte]bool // that bodies were in
}

type copyingProducer struct {
	driver.Producer
	c *copier
}

func (c *copier) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	done := cfg.Done
	cfg.Done = func(m *driver.Message, r driver.Result) { done(m.Token.(*driver.Message), r) }
	p, err := c.target.NewProducer(ctx, cfg)
	return copyingProducer{p, c}, err
}

func (copyingProducer) Copies() {}

func (p copyingProducer) Send(m *driver.Message) {
	p.c.mu.Lock()
	if len(m.Body) > 0 {
		p.c.arrays[&m.Body[0]] = true
	}
	p.c.mu.Unlock()
	own := *m
	own.Body, own.Token = slices.Clone(m.Body), m
	p.Producer.Send(&own)
}

// If the driver copies, all messages in flight share one body array and still arrive intact. If the engine
// reads them later, each has its own.
func TestBodiesAreShared(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*workloads.Plan)
		lent   bool
	}{
		"usual":   {func(*workloads.Plan) {}, true},
		"ordered": {func(p *workloads.Plan) { p.Producers[0].Ordered = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plan := simplePlan(5000, time.Second)
			plan.Producers[0].Keys = workloads.Keys{Kind: workloads.KeySequential}
			c.change(plan)
			tg := &copier{target: newTarget(), arrays: map[*byte]bool{}}
			cfg := configOf(tg.target, plan)
			cfg.Driver = tg
			run(t, cfg, tg.target, func(r *results.Run) {
				if l := r.Ledger; l.Acked != 5000 || l.Received != l.Acked || l.Corrupt+l.Foreign+l.Duplicated+l.Lost > 0 {
					t.Errorf("ledger %+v", l)
				}
				if lent := len(tg.arrays) == 1; lent != c.lent {
					t.Errorf("bodies were in %d arrays", len(tg.arrays))
				}
			})
		})
	}
}
