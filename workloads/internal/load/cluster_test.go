package load_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/language"
)

var quiet = slog.New(slog.DiscardHandler)

// shop is a plan of two producers, two tags and three groups, one of which
// wants one tag only.
func shop(rate float64) *workloads.Plan {
	fixed := func(n float64) workloads.Dist { return workloads.Dist{Kind: workloads.DistFixed, A: n} }
	return &workloads.Plan{
		Name: "shop", Seed: 7, Topics: []workloads.Topic{{Name: "orders", Queues: 4}},
		Producers: []workloads.Producer{{
			Name: "shop", Topic: "orders", Count: 2, MaxInFlight: 4096, Timeout: time.Minute, Size: fixed(512),
			Content: workloads.Content{Kind: workloads.ContentJSON, Template: `{"key":"{{key}}","n":{{sequence}}}`},
			Keys:    workloads.Keys{Kind: workloads.KeyZipf, Count: 100, S: 1.1, Prefix: "sku-"},
			Tags:    []workloads.Tag{{Name: "paid", Weight: 3}, {Name: "open", Weight: 1}},
		}},
		Consumers: []workloads.Consumer{
			{Name: "billing", Topic: "orders", Members: 2, Tags: "*", Threads: 4, Processing: fixed(500)},
			{Name: "audit", Topic: "orders", Members: 1, Tags: "paid || refunded", Threads: 2},
		},
		Phases: []workloads.Phase{
			{Name: "rush", Duration: 2 * time.Second, Arrivals: []workloads.Arrivals{{
				Producer: "shop", Process: workloads.Poisson, Rate: []workloads.RatePoint{{PerSecond: rate}},
			}}},
			{Name: "drain", Duration: 5 * time.Minute, Drain: true},
		},
		Limits: workloads.Limits{LatenessP99: time.Minute, DropShare: 0.01, Interval: 500 * time.Millisecond},
	}
}

var drivers = map[string]func(ns []string) (driver.Driver, error){
	wire.Name: func(ns []string) (driver.Driver, error) {
		return wire.New(wire.Options{NameServers: ns, Log: quiet})
	},
	clientgo.Name: func(ns []string) (driver.Driver, error) {
		return clientgo.New(driver.Options{Addresses: ns, Log: quiet})
	},
}

// skipUnderRace leaves the official client out where the race detector would
// report what it does itself when it shuts down.
func skipUnderRace(t *testing.T, name string) {
	t.Helper()
	if raceEnabled && name == clientgo.Name {
		t.Skip("the official client has data races of its own: this runs without the race detector")
	}
}

func start(t *testing.T, cfg refbroker.Config) *refbroker.Cluster {
	t.Helper()
	c, err := refbroker.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })
	return c
}

func configFor(t *testing.T, name string, ns []string, plan *workloads.Plan) load.Config {
	t.Helper()

	d, err := drivers[name](ns)
	if err != nil {
		t.Fatal(err)
	}

	admin, err := wire.NewAdmin(wire.Options{NameServers: ns, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = d.Close()
		_ = admin.Close()
	})
	policy := resources.Policy{RunID: "run-" + t.Name(), Isolate: true}
	return load.Config{Plan: plan, Driver: d, Admin: admin, Scope: load.Scope{Policy: policy}, Log: quiet}
}

// TestRealCluster runs each driver against a real cluster of two brokers:
// everything that is acknowledged arrives, once, at every group that wants it.
func TestRealCluster(t *testing.T) {
	t.Parallel()

	for name := range drivers {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			t.Parallel()

			c := start(t, refbroker.Config{Brokers: 2})
			cfg := configFor(t, name, []string{c.NameServer()}, shop(300))
			topic := "rmqbench-orders-run-" + strings.ReplaceAll(t.Name(), "/", "-")
			seen := false
			cfg.Progress = func(results.Snapshot) {
				_, err := cfg.Admin.(driver.LagReader).Lag(context.Background(), "x", topic)
				seen = seen || err == nil
			}

			r, err := load.Run(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}

			l := r.Ledger
			if l.Sent < 500 || l.Acked != l.Sent || l.Failed+l.Unknown+l.Lost+l.Duplicated+l.Corrupt+l.Foreign != 0 {
				t.Errorf("ledger %+v, errors %v", l, r.Phases[0].Operations[0].Errors)
			}
			if l.Received <= l.Acked*3/2 || l.Received >= 2*l.Acked { // all for one group, three quarters for the other
				t.Errorf("received %d of %d by two groups", l.Received, l.Acked)
			}

			stepped := strings.Contains(strings.Join(results.Texts(r.Verdict.Reasons), "\n"), "the system clock was stepped")
			if r.Verdict.Status != results.Valid && !stepped { // a real step of the clock is not the cluster's fault
				t.Errorf("verdict %+v", r.Verdict)
			}
			if _, err := cfg.Admin.(driver.LagReader).Lag(context.Background(), "x", topic); err == nil || !seen {
				t.Errorf("topic %s: seen during the run %v, asked afterwards: %v", topic, seen, err)
			}
		})
	}
}

// If the cluster stops in the middle of a run, every send has an outcome, nothing is retried, and the run ends
// in time.
func TestClusterStops(t *testing.T) {
	t.Parallel()

	for name := range drivers {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			t.Parallel()

			var r *results.Run
			for length, stopped := 3*time.Second, false; !stopped; length *= 2 {
				if length > time.Minute {
					t.Fatalf("the cluster never stopped during the load: %+v", r.Ledger)
				}
				r, stopped = runWhileClusterStops(t, name, length)
			}

			l := r.Ledger
			if l.Sent < 500 || l.Acked == 0 || l.Failed+l.Unknown == 0 || l.Lost > 0 || l.Acked+l.Failed+l.Unknown != l.Sent {
				l.Violations = nil
				t.Errorf("ledger %+v, errors %v", l, r.Phases[0].Operations[0].Errors)
			}
			if n := r.Phases[0].Operations[0].ErrorLatency.Count; n != l.Failed+l.Unknown {
				t.Errorf("%d failures have latencies, of %d", n, l.Failed+l.Unknown)
			}
		})
	}
}

// runWhileClusterStops stops the cluster after the first acknowledgement. It reports whether that was
// done while at least a second of load remained, which a stalled machine can prevent.
func runWhileClusterStops(t *testing.T, name string, length time.Duration) (*results.Run, bool) {
	t.Helper()

	c := start(t, refbroker.Config{})
	plan := shop(300)
	plan.Producers[0].Timeout = 500 * time.Millisecond
	plan.Phases[0].Duration = length
	plan.Phases[1].Duration = time.Second
	cfg := configFor(t, name, []string{c.NameServer()}, plan)
	cfg.Isolate = false // there is no cluster left to clean up
	var stop sync.Once
	var stopping sync.WaitGroup
	var stopped time.Time
	cfg.Progress = func(s results.Snapshot) {
		if s.Ledger.Acked > 0 {
			stop.Do(func() {
				stopping.Go(func() {
					_ = c.Stop()
					stopped = time.Now()
				})
			})
		}
	}

	begin := time.Now()
	r, err := load.Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > length+time.Minute {
		t.Errorf("took %s", took)
	}

	stopping.Wait()
	return r, !stopped.IsZero() && stopped.Sub(r.Started) < length-time.Second
}

// A broker without SQL filters rejects the consumers of either driver, and the run ends with its reason. The
// test is not parallel, because all clients of client-go share one log.
func TestBrokerRejectsSQL(t *testing.T) {
	for name := range drivers {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			plan := shop(50)
			plan.Consumers = plan.Consumers[1:]
			plan.Consumers[0].Tags = ""
			plan.Consumers[0].SQL = "TAGS = 'paid'"
			plan.Phases = plan.Phases[:1]
			plan.Phases[0].Duration = time.Minute // the rejection ends the run
			c := start(t, refbroker.Config{})
			run, err := load.Run(t.Context(), configFor(t, name, []string{c.NameServer()}, plan))
			if err == nil && run.Verdict.Status == results.Incomplete { // the client retried only after the load had begun
				err = errors.New(run.Verdict.Reasons[0].Text)
			}
			if err == nil || !strings.Contains(err.Error(), "does not support consumer to filter message by SQL92") {
				t.Errorf("got %v, want the broker's reason", err)
			}
		})
	}
}

// Messages on a broker that may only be written to are unreadable, not lost.
func TestWriteOnlyBroker(t *testing.T) {
	t.Parallel()
	c := start(t, refbroker.Config{Broker: map[string]string{"brokerPermission": "2"}})
	plan := shop(50)
	plan.Phases = plan.Phases[:1]
	if _, err := load.Run(t.Context(), configFor(t, wire.Name, []string{c.NameServer()}, plan)); err == nil ||
		!strings.Contains(err.Error(), "brokerPermission") {
		t.Errorf("got %v, want an error that names brokerPermission", err)
	}
}

// Each priority has the latencies of its own messages, and only topics with priorities have any.
func TestLatencyByPriority(t *testing.T) {
	t.Parallel()

	plan, err := language.Parse("jobs.yaml", []byte(`
topics: {jobs: , logs: }
producers:
  low: {topic: jobs, priority: [0, 2], timeout: 1m}
  high: {topic: jobs, priority: 7, timeout: 1m}
  logger: {topic: logs}
consumers: {workers: {topic: jobs}, reader: {topic: logs}}
phases:
  rush: {duration: 500ms, arrivals: {low: 200/s, high: 20/s, logger: 20/s}}
  drain: {duration: 5m}`), nil)
	if err != nil {
		t.Fatal(err)
	}

	r, err := load.Run(t.Context(), configFor(t, wire.Name, []string{start(t, refbroker.Config{}).NameServer()}, plan))
	if err != nil {
		t.Fatal(err)
	}

	n := map[int]int64{}
	for _, o := range r.Phases[0].Operations {
		for _, p := range o.Priorities {
			if o.Group != "workers" { // the total, and a group that should have none
				n[p.Priority] += p.Latency.Count
			}
		}
	}

	if len(n) != 3 || n[0]+n[2] != 100 || n[7] != 10 {
		t.Errorf("received by priority: %v", n)
	}
}

// Through a real cluster, each order that a step publishes reaches the last group once and in order, although a step fails
// some of its batches.
func TestRealChain(t *testing.T) {
	t.Parallel()

	plan, err := language.Parse("chain.yaml", []byte(`
topics: {orders: {queues: 2}, payments: {queues: 2}, shipments: {queues: 2}}
producers: {shop: {topic: orders, size: 20B, ordered: true, keys: {kind: uniform, count: 20}, tags: [new, gift]}}
consumers:
  payment: {topic: orders, mode: orderly, publish: payments}
  warehouse: {topic: payments, mode: orderly, batch: 5, processing: 1ms, fail: 0.5%, publish: {topic: shipments, share: 50%}}
  tracking: {topic: shipments, mode: orderly, tags: gift}
phases: {rush: {duration: 1s, arrivals: 400/s}, drain: {duration: 5m}}
thresholds: [outOfOrder == 0, duplicated == 0, flow.errorRate == 0%, processed.errorRate == 0%, tracking.flow.count > 50]
limits: {lateness: 1m}`), nil)
	if err != nil {
		t.Fatal(err)
	}

	c := start(t, refbroker.Config{})
	r, err := load.Run(t.Context(), configFor(t, wire.Name, []string{c.NameServer()}, plan))
	if err != nil {
		t.Fatal(err)
	}

	if missed := r.MissedThresholds(); len(missed) > 0 || len(r.Imbalances()) > 0 {
		t.Errorf("missed %+v, imbalances %v", missed, r.Imbalances())
	}
	for _, o := range r.Operations {
		if received := r.Ledger.Groups[2].Received; o.Name == results.OpFlow && (o.Count != received || o.Planned != received) {
			t.Errorf("%d of %d flows have ended, and the last group has received %d messages", o.Count, o.Planned, received)
		}
	}
}
