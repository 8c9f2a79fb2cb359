package load

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// runLocalAndRemote runs a workload in virtual time, without generators and with two. adjust may be nil.
func runLocalAndRemote(t *testing.T, workload string, adjust func(*target, *Config), check func(*testing.T, *results.Run)) {
	runLocalAndRemoteAs(t, results.Valid, workload, adjust, check)
}

// runLocalAndRemoteAs is runLocalAndRemote for a run that must have another status.
func runLocalAndRemoteAs(t *testing.T, want results.Status, workload string, adjust func(*target, *Config),
	check func(*testing.T, *results.Run),
) {
	for _, generators := range []int{0, 2} {
		t.Run(fmt.Sprint(generators, " generators"), func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				tg := newTarget()
				cfg := configOf(tg, parsePlan(t, workload))
				for _, c := range cfg.Plan.Consumers { // a group gets a backlog before its first member joins
					tg.groups[c.Name] = &fakeGroup{topic: c.Topic, queue: make(chan *driver.Received, 1<<13)}
				}

				if adjust != nil {
					adjust(tg, &cfg)
				}

				r, err := Run(t.Context(), (&testFleet{size: generators}).serve(t, cfg))
				must(t, err)
				if r.Verdict.Status != want {
					t.Errorf("%+v", r.Verdict)
				}

				check(t, r)
			})
		})
	}
}

// lostPops is a target on which every tenth message reaches a handler only as a redelivery, after its invisible time.
type lostPops struct{ *target }

func (l lostPops) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	handle := cfg.Handle
	cfg.Handle = func(r *driver.Received) error {
		if r.Offset%10 != 0 {
			return handle(r)
		}

		again := *r
		again.Attempt = 1
		again.Retry = true
		again.Offset = r.Offset / 10
		time.AfterFunc(cfg.Invisible, func() { _ = handle(&again) })
		return nil
	}
	return l.target.NewConsumer(ctx, cfg)
}

// The first delivery to a handler has a latency, whatever attempt the broker takes it for.
func TestFirstDeliveryMayBeARedelivery(t *testing.T) {
	t.Parallel()

	runLocalAndRemote(t, `
consumers: {c: {mode: pop, invisible: 5s, members: 2}}
phases: {load: {duration: 1s, arrivals: 200/s}}
thresholds: [receive.p99 <= 3s]`, func(tg *target, cfg *Config) { cfg.Driver = lostPops{tg} },
		func(t *testing.T, r *results.Run) {
			op := operation(t, r, "load", results.OpReceive)
			if r.Ledger.Received != 200 || op.Count != 200 || op.Latency.Count != 200 || *op.Latency.P99/10_000 != 500 ||
				r.Thresholds[0].Passed {
				t.Errorf("%+v, %+v, %+v", op, r.Ledger, r.Thresholds)
			}
		})
}

// A message is received once, also if members in different generators get it.
func TestRepeatedDeliveryCountsOnce(t *testing.T) {
	t.Parallel()

	twice := func(tg *target, _ *Config) { tg.plant = func(*driver.Message) anomaly { return duplicate } }
	runLocalAndRemote(t, `
consumers: {c: {members: 2, threads: 1, processing: 1ms, churn: {every: 1s, for: 200ms}}}
phases: {load: {duration: 3s, arrivals: 100/s}}`, twice, func(t *testing.T, r *results.Run) {
		if op := operation(t, r, "load", results.OpReceive); op.Planned != 300 || op.Count != 300 ||
			op.Latency.Count != 300 || r.Ledger.Received != 300 {
			t.Errorf("%+v, %+v", op, r.Ledger)
		}
	})
}
