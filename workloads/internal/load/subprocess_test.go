package load

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// fakeSubprocess puts a process between the generator and the target. A send takes some time to reach the client, and results
// and deliveries take some time to come back.
type fakeSubprocess struct {
	*target
	wayIn, wayBack time.Duration

	// The following times count from Start. A zero time means never.
	stallFrom, stallUntil time.Duration
	diesAt                time.Duration
	pauseAt, pause        time.Duration

	started time.Time
}

func (p *fakeSubprocess) Start(context.Context) error {
	p.started = time.Now()
	return nil
}

func (p *fakeSubprocess) isDead() bool { return p.diesAt > 0 && time.Since(p.started) >= p.diesAt }

// remainingStall returns for how much longer the process does not run.
func (p *fakeSubprocess) remainingStall() time.Duration {
	if now := time.Since(p.started); now >= p.stallFrom && now < p.stallUntil {
		return p.stallUntil - now
	}
	return 0
}

func (p *fakeSubprocess) Status() (status driver.ProcessStatus) {
	if p.remainingStall() > 0 {
		status.Silence = time.Since(p.started) - p.stallFrom
	}
	if p.isDead() {
		status.Err = errors.New("the JVM was killed")
	}
	return status
}

func (p *fakeSubprocess) TakePauses() (pauses []time.Duration) {
	if p.pause > 0 && time.Since(p.started) >= p.pauseAt {
		pauses = append(pauses, p.pause)
		p.pause = 0
	}
	return pauses
}

type subprocessProducer struct {
	driver.Producer
	process  *fakeSubprocess
	queued   sync.Map // time.Duration by message
	underWay sync.WaitGroup
}

func (p *fakeSubprocess) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (_ driver.Producer, err error) {
	producer := &subprocessProducer{process: p}
	done := cfg.Done
	cfg.Done = func(m *driver.Message, r driver.Result) {
		queued, _ := producer.queued.LoadAndDelete(m)
		r.Queued = queued.(time.Duration)
		r.Age = p.wayBack

		// A client that wakes up after its timeout does not look for the response.
		r.Stalled = p.remainingStall()
		if r.Stalled >= cfg.Timeout {
			r.Outcome = driver.Timeout
		}

		time.AfterFunc(r.Stalled+r.Age, func() {
			done(m, r)
			producer.underWay.Done()
		})
	}

	producer.Producer, err = p.target.NewProducer(ctx, cfg)
	return producer, err
}

func (p *subprocessProducer) Send(m *driver.Message) {
	queued := p.process.remainingStall() + p.process.wayIn
	p.queued.Store(m, queued)
	p.underWay.Add(1)
	time.AfterFunc(queued, func() { p.Producer.Send(m) })
}

func (p *subprocessProducer) Close(ctx context.Context) error {
	p.underWay.Wait()
	return p.Producer.Close(ctx)
}

func (p *fakeSubprocess) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	handle := cfg.Handle
	cfg.Handle = func(r *driver.Received) error {
		if p.isDead() { // the client has consumed the message, but the generator never learns of that
			return nil
		}

		time.Sleep(p.remainingStall() + p.wayBack)
		r.Age = p.wayBack
		return handle(r)
	}
	return p.target.NewConsumer(ctx, cfg)
}

// runInSubprocess runs 50 messages a second for 10 s.
func runInSubprocess(t *testing.T, p *fakeSubprocess, latenessLimit time.Duration, check func(*results.Run)) {
	t.Helper()

	p.target = newTarget()
	plan := simplePlan(50, 10*time.Second)
	plan.Limits.LatenessP99 = latenessLimit
	cfg := configOf(p.target, plan)
	cfg.Driver = p
	run(t, cfg, p.target, check)
}

func TestSubprocessTimesAreThoseOfTheClient(t *testing.T) {
	t.Parallel()

	runInSubprocess(t, &fakeSubprocess{wayIn: 4 * ms, wayBack: 9 * ms}, 10*ms, func(r *results.Run) {
		send := operation(t, r, "rush", results.OpSend)
		receive := operation(t, r, "rush", results.OpReceive)
		for _, c := range []struct {
			name   string
			got    results.Latency
			micros int64
		}{
			{"lateness", r.Generator.Lateness, 4000},
			{"service time", send.ServiceTime, 1000},
			{"send latency", send.Latency, 5000},
			{"receive latency", receive.Latency, 5000},
		} {
			if p50 := *c.got.P50; c.got.Count != 500 || p50 < c.micros || p50 > c.micros*101/100 {
				t.Errorf("%s: p50 of %d µs in %d samples, want %d µs in 500", c.name, p50, c.got.Count, c.micros)
			}
		}
	})
}

func TestSubprocessStallIsTheGenerators(t *testing.T) {
	t.Parallel()

	// The limit is so high that the lateness alone does not make the run invalid.
	p := &fakeSubprocess{stallFrom: 2 * time.Second, stallUntil: 7 * time.Second, wayIn: 19500 * time.Microsecond}
	runInSubprocess(t, p, time.Minute, func(r *results.Run) {
		if len(r.Outages) > 0 {
			t.Errorf("outages %+v of a target that always served", r.Outages)
		}
		if r.Verdict.Status != results.Invalid || !hasReason(r, "the JVM of the clients was stalled") {
			t.Errorf("verdict %+v", r.Verdict)
		}
	})
}

func TestSubprocessPauseIsTheGenerators(t *testing.T) {
	t.Parallel()

	runInSubprocess(t, &fakeSubprocess{pauseAt: 5 * time.Second, pause: 3 * time.Second}, time.Second, func(r *results.Run) {
		if r.Generator.GCMaxPauseMillis != 3000 {
			t.Errorf("the longest pause is %v ms", r.Generator.GCMaxPauseMillis)
		}
	})
}

func TestSubprocessDeathKeepsResultsAndLosesNothing(t *testing.T) {
	t.Parallel()

	runInSubprocess(t, &fakeSubprocess{diesAt: 5 * time.Second}, time.Second, func(r *results.Run) {
		if r.Verdict.Status != results.Incomplete || !hasReason(r, "the JVM was killed") {
			t.Errorf("verdict %+v", r.Verdict)
		}

		lost, _ := r.Ledger.Value("", results.KindLost)
		if acked := r.Ledger.Acked; lost != 0 || acked < 200 || acked > 300 {
			t.Errorf("%d messages acknowledged and %v lost, want about 250 and 0", acked, lost)
		}
	})
}
