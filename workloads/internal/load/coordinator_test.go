package load

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/rpc"
)

// testFleet has generators in the test's bubble, which share the coordinator's target.
type testFleet struct {
	size   int
	adjust func(index int, cfg *Config)         // may be nil
	wrap   func(index int, c net.Conn) net.Conn // a generator's end; may be nil
	conns  []*rpc.Conn                          // the generators' ends
	stops  []func()                             // the results of Serve
}

// serve starts the generators, and returns the coordinator's configuration.
func (f *testFleet) serve(t *testing.T, cfg Config) Config {
	for i := range f.size {
		a, b := net.Pipe()
		if f.wrap != nil {
			b = f.wrap(i, b)
		}

		near := rpc.New(a)
		far := rpc.New(b)
		own := cfg
		own.Generators = nil
		own.Admin = nil
		own.ShowErrors = nil
		own.Shard = Shard{i, f.size}
		if f.adjust != nil {
			f.adjust(i, &own)
		}

		stop, err := Serve(far, own)
		if err != nil {
			t.Fatal(err)
		}

		f.stops = append(f.stops, stop)
		context.AfterFunc(far.Context(), stop)
		t.Cleanup(func() {
			near.Close()
			stop()
		})

		f.conns = append(f.conns, far)
		cfg.Generators = append(cfg.Generators, collect.GeneratorConn{Conn: near, Host: fmt.Sprint("pod-", i)})
	}

	return cfg
}

// run makes a run in a bubble, and calls meanwhile, if it is not nil, beside it.
func (f *testFleet) run(t *testing.T, cfg Config, meanwhile func()) (r *results.Run) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		cfg = f.serve(t, cfg)
		if meanwhile != nil {
			go meanwhile()
		}
		var err error
		if r, err = Run(context.Background(), cfg); err != nil {
			t.Fatal(err)
		}
	})

	if open := cfg.Driver.(*target).open; open != 0 {
		t.Errorf("%d producers and consumers were not closed", open)
	}
	return r
}

// idleCoordinator returns a coordinator with a local generator, before the set-up.
func idleCoordinator(t *testing.T, cfg Config) *coordinator {
	t.Helper()

	l, err := cfg.complete()
	must(t, err)
	local := cfg.newGenerator(l)
	co := newCoordinator(cfg, l, collect.Fleet{{Control: local}})
	t.Cleanup(func() {
		co.clock.Stop()
		co.collector.Close() // first, as in a run: a closed generator makes no reports
		local.Close()
	})
	return co
}

func TestGeneratorsEqualOne(t *testing.T) {
	t.Parallel()

	const text = `
producers:
  a: {count: 2}
  b: {ordered: true, keys: uniform}
consumers:
  c: {members: 2, churn: {every: 1s, for: 200ms}}
  d: {members: 1}
phases:
  first: {duration: 2s, arrivals: {a: {rate: 200/s, process: poisson}, b: 100/s}}
  next:
    duration: 2s
    arrivals: {a: 150/s}
    events: [{at: 500ms, members: {d: 4}}, {at: 1s, pause: {group: d, for: 500ms}}]
thresholds: [first.send.rate >= 200/s per 1s, next.receive.p99 <= 100ms per 1s, lost == 0]
`

	type outcome struct {
		Ledger     [7]int64
		Operations []string
		Events     []string
		Thresholds []results.Threshold
		Points     []string
		Rejections []results.Rejection
		Verdict    results.Verdict
	}

	measure := func(generators int) (o outcome) {
		tg := newTarget()
		sink := &memorySink{}
		cfg := configOf(tg, parsePlan(t, text))
		cfg.Out = sink

		tg.plant = func(m *driver.Message) anomaly { // by time, because sequence numbers depend on the number of producers
			if m.Phase == 0 {
				return noAnomaly
			}
			return []anomaly{lose, reject, noAnomaly, noAnomaly}[m.Intended.UnixMilli()/50%4]
		}

		r := (&testFleet{size: generators}).run(t, cfg, nil)
		l := &r.Ledger
		o = outcome{
			Ledger: [...]int64{l.Sent, l.Acked, l.Failed, l.Received, l.Lost, l.Duplicated, l.Foreign}, Rejections: r.Rejections,
		}
		for p, op := range r.Operations {
			o.Operations = append(o.Operations, fmt.Sprint(p.Name, op.Name, op.Group, op.Planned, op.Count, op.Errors, op.Latency.Count))
		}

		for _, ev := range r.Events {
			_, result, _ := strings.Cut(ev.Result.Text, " ") // without the name: either of the first members may be the oldest
			o.Events = append(o.Events, fmt.Sprint(ev.AtMillis, ev.What, result))
		}

		for _, p := range sink.points {
			o.Points = append(o.Points, fmt.Sprint(p.Phase, p.Ops[results.OpSend].Planned))
		}

		o.Thresholds = r.Thresholds
		o.Verdict = r.Verdict
		o.Points = o.Points[:5]
		if l.Lost == 0 || l.Failed == 0 || len(r.Generators) != generators {
			t.Errorf("%d generators: %+v, %+v", generators, l, r.Generators)
		}

		return o
	}
	if d := cmp.Diff(measure(0), measure(3)); d != "" {
		t.Errorf("-one generator +three:\n%s", d)
	}
}

// skewedClock is ahead of the bubble's time.
type skewedClock struct{ ahead atomic.Int64 }

func (c *skewedClock) Now() time.Time                  { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *skewedClock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

func (c *skewedClock) SleepUntil(t time.Time, done <-chan struct{}) {
	clock.Sleep(t.Sub(c.Now()), done)
}

func TestSkewedClocks(t *testing.T) {
	t.Parallel()

	ahead := []time.Duration{time.Hour, -3 * time.Second, 0}
	clocks := make([]skewedClock, 3)
	f := &testFleet{size: 3, adjust: func(i int, cfg *Config) {
		clocks[i].ahead.Store(int64(ahead[i]))
		cfg.Clock = &clocks[i]
	}}

	tg := newTarget()
	r := f.run(t, configOf(tg, simplePlan(300, time.Second)), func() {
		time.Sleep(1500 * time.Millisecond) // in the drain
		clocks[2].ahead.Add(int64(time.Millisecond))
	})

	receive := operation(t, r, "rush", results.OpReceive)
	if l := receive.Latency; l.Count != 300 || l.Mean != 1000 || receive.NegativeTime != 0 || r.Verdict.Status != results.Valid {
		t.Errorf("the target takes 1 ms: %+v, %+v", receive, r.Verdict)
	}

	for i, g := range r.Generators {
		if g.ClockOffsetMicros != ahead[i].Microseconds() || *g.ClockDriftMicros != []int64{0, 0, 1000}[i] {
			t.Errorf("generator %d is %d µs ahead, and drifted by %d", i, g.ClockOffsetMicros, *g.ClockDriftMicros)
		}
	}
}

func TestOneLateGenerator(t *testing.T) {
	t.Parallel()

	plan := simplePlan(300, time.Second)
	f := &testFleet{size: 3, adjust: func(i int, cfg *Config) { cfg.Clock = plainClock{late: time.Duration(i%2) * 5 * ms} }}
	r := f.run(t, configOf(newTarget(), plan), nil)
	cause := r.Verdict.Cause()
	if r.Verdict.Status != results.Invalid || !strings.HasSuffix(cause.Problem().Text, "on generator 1 (pod-1)") ||
		cause.Code != "advice" {
		t.Errorf("%s: %s", r.Verdict.Status, cause)
	}
	if late := []int64{r.Generators[0].Usage.Lateness.Max, r.Generators[1].Usage.Lateness.Max}; late[0] != 0 || late[1] < 5000 {
		t.Errorf("lateness by generator: %d", late)
	}
}

// A pod that is evicted closes its clients before its connection.
func TestGeneratorIsShutDown(t *testing.T) {
	t.Parallel()

	f := &testFleet{size: 2}
	r := f.run(t, configOf(newTarget(), simplePlan(100, 5*time.Second)), func() {
		time.Sleep(2 * time.Second)
		f.stops[1]()
	})
	if r.Verdict.Cause().Code != "generator.died" || r.Phases[0].Length() > 2*time.Second {
		t.Errorf("after %s: %+v", r.Phases[0].Length(), r.Verdict)
	}
}

func TestGeneratorDies(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	plan := simplePlan(300, 5*time.Second)
	f := &testFleet{size: 3}
	plan.Consumers[0].Members = 3

	r := f.run(t, configOf(tg, plan), func() {
		time.Sleep(2900 * time.Millisecond)
		f.conns[1].Close()
	})

	cause := r.Verdict.Cause()
	if r.Verdict.Status != results.Incomplete || cause.Code != "generator.died" ||
		!strings.HasPrefix(cause.Text, "generator 1 (pod-1)") {
		t.Errorf("%+v", r.Verdict)
	}

	// The others have sent for 2.5 s, and the dead one has reported 2 s.
	if n := operation(t, r, "rush", results.OpSend).Count; n < 700 || r.Ledger.Lost != 0 || r.Ledger.Acked < 750 {
		t.Errorf("%d sends are kept; %+v", n, r.Ledger)
	}
	if r.Generators[1].Usage != nil || r.Generators[2].Usage == nil {
		t.Errorf("%+v", r.Generators)
	}
}

// stallingConn holds back what is written between two times after began.
type stallingConn struct {
	net.Conn
	began    time.Time
	from, to time.Duration
}

func (c stallingConn) Write(p []byte) (int, error) {
	if at := time.Since(c.began); at > c.from {
		time.Sleep(c.to - at)
	}
	return c.Conn.Write(p)
}

func TestStalledGeneratorDoesNotStallTheTimeline(t *testing.T) {
	t.Parallel()

	sink := &memorySink{}
	cfg := configOf(newTarget(), simplePlan(200, 5*time.Second))
	cfg.Out = sink

	f := &testFleet{size: 2, wrap: func(i int, c net.Conn) net.Conn {
		return stallingConn{c, time.Now(), 2 * time.Second, time.Duration(i) * 4 * time.Second}
	}}

	r := f.run(t, cfg, nil)
	var acked []int64
	for i, p := range sink.points[:5] {
		acked = append(acked, p.Ops[results.OpSend].Count)
		if p.EndMillis != int64(i+1)*1000 {
			t.Errorf("interval %d ends at %d ms", i, p.EndMillis)
		}
	}

	// The stall begins in the second interval, whose rest is reported in the fourth.
	if !slices.Equal(acked, []int64{200, acked[1], 100, 500 - acked[1], 200}) || r.Ledger.Received != 1000 ||
		r.Verdict.Status != results.Valid {
		t.Errorf("acknowledged by interval: %d; %+v, %+v", acked, r.Ledger, r.Verdict)
	}
}

func TestErrorsOfGenerators(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.plant = func(*driver.Message) anomaly { return reject }
	cfg := configOf(tg, simplePlan(30, time.Second))
	var mu sync.Mutex
	var shown []string
	cfg.ShowErrors = func(m i18n.Message) {
		mu.Lock()
		defer mu.Unlock()
		shown = append(shown, m.Text)
	}

	(&testFleet{size: 3}).run(t, cfg, nil)
	if len(shown) != 2 || sumShown(shown) != 30 { // the load spans two seconds of the feed
		t.Errorf("shown: %q", shown)
	}
}

// failingDriver cannot start producers.
type failingDriver struct{ *target }

func (failingDriver) NewProducer(context.Context, driver.ProducerConfig) (driver.Producer, error) {
	return nil, driver.ErrForbidden
}

func TestSetupFailsInAGenerator(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		f := &testFleet{size: 3, adjust: func(i int, cfg *Config) {
			if i == 2 {
				cfg.Driver = failingDriver{tg}
			}
		}}

		_, err := Run(context.Background(), f.serve(t, configOf(tg, simplePlan(10, time.Second))))
		if !errors.Is(err, driver.ErrForbidden) || errors.Is(err, resources.ErrInUse) || tg.open != 0 ||
			!strings.HasPrefix(err.Error(), "generator 2 (pod-2): starting producer") {
			t.Errorf("%v; %d clients are open", err, tg.open)
		}
	})
}

// A client-only run that cannot see its groups learns of a backlog from a generator's first delivery.
func TestGeneratorFindsBacklog(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, simplePlan(10, 5*time.Second))
	cfg.ClientOnly = true
	cfg.Admin = nil

	r := (&testFleet{size: 2}).run(t, cfg, func() {
		time.Sleep(3 * time.Second)
		tg.mu.Lock()
		defer tg.mu.Unlock()
		tg.deliver(&driver.Received{Topic: "orders", Body: []byte("old")}, true)
	})
	if r.Verdict.Cause().Code != "group.foreign" {
		t.Errorf("%+v", r.Verdict)
	}
}

// slowConn takes a time for every size bytes that it writes.
type slowConn struct {
	net.Conn
	size   int
	time   time.Duration
	closed chan struct{}
}

func slowFleet(size int, d time.Duration) *testFleet {
	return &testFleet{size: 1, wrap: func(_ int, c net.Conn) net.Conn { return slowConn{c, size, d, make(chan struct{})} }}
}

func (c slowConn) Close() error {
	close(c.closed)
	return c.Conn.Close()
}

func (c slowConn) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, c.size) {
		clock.Sleep(c.time, c.closed)
		if _, err := c.Conn.Write(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// A generator whose every report takes longer than a round waits is late in the timeline, but not missing from it.
func TestDistantGeneratorIsInTheTimeline(t *testing.T) {
	t.Parallel()

	sink := &memorySink{}
	cfg := configOf(newTarget(), simplePlan(100, 10*time.Second))
	cfg.Out = sink
	slowFleet(1<<20, collect.ReportTimeout+20*ms).run(t, cfg, nil)

	var acked int64
	for _, p := range sink.points[:10] {
		acked += p.Ops[results.OpSend].Count
		if acked < (p.EndMillis-2500)/10 {
			t.Errorf("%d messages after %d ms", acked, p.EndMillis)
		}
	}
}
