package load

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/internal/payload"
)

// nullDriver acknowledges everything at once.
type nullDriver struct{ *target }

type nullProducer struct {
	done func(*driver.Message, driver.Result)
}

func (nullDriver) NewProducer(_ context.Context, c driver.ProducerConfig) (driver.Producer, error) {
	return nullProducer{c.Done}, nil
}
func (p nullProducer) Send(m *driver.Message)    { p.done(m, driver.Result{}) }
func (nullProducer) Close(context.Context) error { return nil }

// BenchmarkPacing keeps 20,000 messages a second for two seconds with a
// driver that costs nothing and reports how late the generator was.
func BenchmarkPacing(b *testing.B) {
	for range b.N {
		tg := newTarget()
		plan := simplePlan(20_000, 2*time.Second)
		plan.Consumers = nil
		plan.Producers[0].Count = 4
		plan.Producers[0].Size.A = 1024
		plan.Phases[0].Arrivals[0].Process = workloads.Poisson
		cfg := configOf(tg, plan)
		cfg.Driver = nullDriver{tg}
		cfg.Clock = nil
		r, err := Run(context.Background(), cfg)
		if err != nil {
			b.Fatal(err)
		}

		b.ReportMetric(float64(*r.Generator.Lateness.P50), "p50-late-µs")
		b.ReportMetric(float64(*r.Generator.Lateness.P99), "p99-late-µs")
		b.ReportMetric(float64(r.Generator.Lateness.Max), "max-late-µs")
		b.ReportMetric(r.Generator.CPUSeconds/2, "cores")
		b.ReportMetric(float64(r.Phases[0].Operations[0].Count), "sent")
	}
}

// TestTargetsClock: a timed message is due by the clock of the broker that delivers it.
func TestTargetsClock(t *testing.T) {
	t.Parallel()

	for ahead, want := range map[time.Duration]time.Duration{
		0: 0, ms / 2: 0, 100 * ms: 100 * ms, -3 * time.Second: -3 * time.Second,
	} {
		tg := newTarget()
		plan := simplePlan(10, time.Second)
		plan.Producers[0].Delay = workloads.Delay{After: workloads.Dist{Kind: workloads.DistFixed, A: 1e6}, Share: 1}
		tg.ahead = ahead

		tg.plant = func(m *driver.Message) anomaly {
			if string(m.Body) == probe.Body {
				return noAnomaly
			}

			id, err := payload.ReadIdentity(m.Body)
			if got := time.Duration(m.DeliverAt.UnixMilli()-id.Due) * ms; err != nil || got != want {
				t.Errorf("%s ahead: %v, is sent with %s more", ahead, err, got)
			}
			return noAnomaly
		}

		run(t, configOf(tg, plan), tg, func(*results.Run) {})
	}
}

func TestSleepEndsWhenTheRunDoes(t *testing.T) {
	t.Parallel()
	done := make(chan struct{})
	close(done)
	begin := time.Now()
	clock.Precise{}.SleepUntil(begin.Add(time.Minute), done)
	if took := time.Since(begin); took > 10*time.Second {
		t.Errorf("took %s", took)
	}
}

func TestClockSteps(t *testing.T) {
	t.Parallel()

	steps := clock.NewSteps()
	steps.Check()
	if steps.Largest != 0 {
		t.Fatal("a step where none was")
	}

	// A test cannot set the system clock, so it changes the last reading, as if the wall clock had gained 3 s since.
	wall := (*time.Time)(reflect.ValueOf(&steps).Elem().FieldByName("wall").Addr().UnsafePointer())
	*wall = wall.Add(-3 * time.Second)
	steps.Check()
	if steps.Largest < 2*time.Second {
		t.Errorf("largest %s", steps.Largest)
	}

	plan := simplePlan(1, time.Second)
	c := &judge.Measurement{Case: judge.Case{Plan: plan, Run: new(results.Run)}, Judge: judge.New(&history.Setup{Plan: plan})}
	c.Generators = []history.GeneratorHealth{{ClockStep: steps.Largest}}
	c.Conclude()
	if v := c.Run.Verdict; v.Status != results.Invalid || !strings.Contains(v.Reasons[0].Text, "stepped by up to 3s") {
		t.Errorf("verdict %+v", v)
	}
}
