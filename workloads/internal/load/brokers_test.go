package load

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
)

// twoBrokers is a target whose odd messages go to broker-b, which takes 20 ms longer and rejects every tenth of them.
type twoBrokers struct{ *target }

func (b twoBrokers) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	b.plant = func(m *driver.Message) anomaly { return map[int64]anomaly{1: reject}[m.Sequence%20] }
	done := cfg.Done
	cfg.Done = func(m *driver.Message, r driver.Result) {
		if m.Sequence%2 == 1 {
			time.Sleep(20 * time.Millisecond)
			r.Broker = "broker-b"
			r.Offset = -1
		}
		done(m, r)
	}
	return b.target.NewProducer(ctx, cfg)
}

func TestBrokers(t *testing.T) {
	t.Parallel()
	pass := []string{
		"rush.send@broker-a.p99.5 < 2ms", "send@broker-b.p33.3 > 20ms", "send@broker-b.errorRate == 10%",
		"send@broker-a.errorRate == 0",
		"send@broker-a.mean < 2ms per 1s", "send@broker-b.count == 180", "receive@broker-a.count == 380", "send.p45 < 2ms",
		"send.p55 > 20ms",
		"send@broker-a.byteRate >= 99KB/s", "send@broker-a.byteRate < 102KB/s per 1s", "rush.receive.byteRate > 0.18MB/s",
	}
	fail := []string{
		"send@broker-b.p95 < 1h", "send@broker-b.p50 < 2ms per 1s", "send@broker-c.count == 0", "send@broker-c.rate < 1/s per 1s",
	}
	plan := parsePlan(t,
		"producers: {p: {count: 1, size: 1000B}}\nconsumers: {c: }\nphases: {rush: {duration: 2s, arrivals: 200/s}}\n"+
			"thresholds: ["+strings.Join(append(pass, fail...), ", ")+"]")
	tg := newTarget()
	dir := t.TempDir()
	w, err := results.Create(dir, &results.Run{Phases: Planned(plan)})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	cfg := configOf(tg, plan)
	cfg.Driver = twoBrokers{tg}
	cfg.Out = w
	var whole *results.Run
	run(t, cfg, tg, func(r *results.Run) { whole = r })
	for i, th := range whole.Thresholds {
		if !th.Default && th.Passed != (i < len(pass)) {
			t.Errorf("%+v", th)
		}
	}
	if got := whole.Thresholds[len(pass)+2].Actual; !strings.Contains(got.Text, "broker-a, broker-b") {
		t.Errorf("an unknown broker: %s", got)
	}

	// The stored run gives the same results, and so does what is recovered without its summary.
	for _, killed := range []bool{true, false} {
		if !killed {
			if err := w.Save(whole); err != nil {
				t.Fatal(err)
			}
		}

		rec, err := results.Open(dir)
		if err != nil || rec.Recovered != killed {
			t.Fatal(rec, err)
		}

		for i, th := range plan.Thresholds {
			if got := judge.Of(plan, rec).Threshold(th); !th.Default && th.Window == 0 && th.Metric != "errorRate" &&
				got.Passed != (i < len(pass)) {
				t.Errorf("killed: %v: %+v", killed, got)
			}
		}

		rec.AddPercentiles("p75")
		got := map[string]float64{}
		for _, m := range rec.Metrics() {
			got[m.Name] = m.Value
		}

		if got["rush.send@broker-a.p75"] != 1000 || got["rush.send@broker-b.p75"] < 21_000 {
			t.Errorf("killed: %v: %v", killed, got)
		}
		if p := rec.Points[0].Brokers["broker-b"][results.OpSend]; p.Errors != 10 || p.Bytes != 1000*p.Count ||
			p.P95 < 21_000 || p.P99 != 0 {
			t.Errorf("the first interval: %+v", p)
		}
	}
}

type listsBrokers struct{ fakeAdmin }

func (listsBrokers) Brokers(context.Context, string) ([]string, error) {
	return []string{"broker-a"}, nil
}

func TestUnknownBrokerEndsSetup(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	cfg := configOf(tg, parsePlan(t, "phases: {rush: {duration: 2s, arrivals: 200/s}}\nthresholds: [send@broker-z.p50 < 1s]"))
	cfg.Admin = listsBrokers{fakeAdmin{t: tg}}

	synctest.Test(t, func(t *testing.T) {
		if _, err := Run(context.Background(), cfg); !errors.Is(err, workloads.ErrUnknownBroker) || tg.offset > 0 {
			t.Errorf("%v after %d sends", err, tg.offset)
		}
	})
}

// The engine judges metrics that come from its timeline, its summary and its service times.
func TestThresholdsAtEnd(t *testing.T) {
	t.Parallel()

	pass := []string{"lag.max <= 1000", "generator.lateness.p99 < 1s", "send.serviceTime.p99 < 1s", "send.offeredRate > 190/s"}
	fail := []string{"lag.max > 1000", "send.serviceTime.p99 < 1us", "nodes.peakAnonBytes < 1GiB"}
	plan := parsePlan(t, "producers: {p: }\nconsumers: {c: }\nphases: {rush: {duration: 5s, arrivals: 200/s}}\n"+
		"thresholds: ["+strings.Join(append(pass, fail...), ", ")+"]")
	tg := newTarget()
	run(t, configOf(tg, plan), tg, func(r *results.Run) {
		for i, th := range r.Thresholds {
			if !th.Default && th.Passed != (i < len(pass)) {
				t.Errorf("%+v", th)
			}
		}
	})
}
