package load

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
)

func TestReplication(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	tg.slaves = func() map[string]driver.Slave {
		return map[string]driver.Slave{"a": {Confirmed: 5, Behind: 1000}, "b": {Confirmed: 9}}
	}

	run(t, configOf(tg, simplePlan(100, 10*time.Second)), tg, func(r *results.Run) {
		if len(r.Replication) != 2 {
			t.Fatalf("replication of %+v, want of a and b", r.Replication)
		}

		for i, want := range []int64{1000, 0} {
			b := r.Replication[i]
			if b.Samples < 100 || b.P99 == nil || *b.P99 != want || b.Max != want || b.CaughtUp != nil {
				t.Errorf("%s: %d samples, p99 %v, most %d; want 100 samples and %d bytes", b.Broker, b.Samples, b.P99, b.Max, want)
			}
		}
	})
}

// An external cluster is spared the frequent samples, unless a threshold needs them.
func TestReplicationSampleRate(t *testing.T) {
	t.Parallel()

	for metric, perSecond := range map[string]int64{"lag.max": 1, "replication.p99": 20} {
		tg := newTarget()
		tg.slaves = func() map[string]driver.Slave { return map[string]driver.Slave{"a": {}} }
		cfg := configOf(tg, simplePlan(10, time.Minute))
		cfg.HasOtherUsers = true
		cfg.Plan.Thresholds = []workloads.Threshold{{Metric: metric, Cmp: "<=", Value: 1e6}}

		run(t, cfg, tg, func(r *results.Run) {
			if got := r.Replication[0].Samples; got < 40*perSecond || got > 90*perSecond {
				t.Errorf("with a threshold on %s: %d samples in a minute, want about %d", metric, got, 60*perSecond)
			}
		})
	}
}

// A slave that was away for 1 GiB reads it back in two seconds, while half as much
// again is written.
func TestCaughtUp(t *testing.T) {
	t.Parallel()

	tg := newTarget()
	var start time.Time
	tg.slaves = func() map[string]driver.Slave {
		if start.IsZero() {
			start = time.Now()
		}
		share := min(1, time.Since(start).Seconds()/2)
		const away, written = 1 << 30, 1 << 29
		return map[string]driver.Slave{"a": {Confirmed: int64(share * (away + written)), Behind: int64((1 - share) * away)}}
	}

	run(t, configOf(tg, simplePlan(100, 10*time.Second)), tg, func(r *results.Run) {
		if len(r.Replication) != 1 || r.Replication[0].CaughtUp == nil {
			t.Fatalf("replication %+v, want a slave that caught up", r.Replication)
		}
		got := *r.Replication[0].CaughtUp
		if got.Millis < 1750 || got.Millis > 2150 || got.Bytes < 1350<<20 || got.Bytes > 1536<<20 {
			t.Errorf("%+v, want 1.5 GiB in 2 s", got)
		}
	})
}

// peakingAdmin reports a lag that exists only for a moment, between two periodic samples.
type peakingAdmin struct {
	fakeAdmin
	peak *atomic.Pointer[time.Time]
}

func (a peakingAdmin) Lag(context.Context, string, ...string) (int64, error) {
	if at := a.peak.Load(); at != nil && time.Since(*at).Abs() < 10*ms {
		return 5000, nil
	}
	return 0, nil
}

// The timeline has the lag at the moment when a group resumes, in one interval.
func TestLagAtItsPeak(t *testing.T) {
	t.Parallel()

	for name, resume := range map[string]workloads.Event{
		"members": {At: 2200 * ms, Members: map[string]int{"billing": 2}},
		"pause":   {At: 200 * ms, Pause: &workloads.Pause{Group: "billing", For: 2 * time.Second}},
	} {
		tg := newTarget()
		plan := simplePlan(10, 5*time.Second)
		plan.Phases[0].Events = []workloads.Event{resume}
		cfg := configOf(tg, plan)
		admin := peakingAdmin{fakeAdmin{t: tg}, new(atomic.Pointer[time.Time])}
		var lags []int64
		cfg.Admin, cfg.Progress = admin, func(s results.Snapshot) {
			admin.peak.Store(new(time.Now().Add(2200*ms - s.Elapsed)))
			lags = append(lags, s.Point.MaxLag())
		}

		run(t, cfg, tg, func(*results.Run) {
			if d := cmp.Diff([]int64{0, 0, 5000, 0}, lags[:4]); d != "" {
				t.Errorf("%s: lag (-want +got):\n%s", name, d)
			}
		})
	}
}

// TestLagOfManyGroups: a group whose lag is slow to get does not delay the others.
func TestLagOfManyGroups(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		tg := newTarget()
		plan := simplePlan(10, time.Second)
		plan.Consumers = append(plan.Consumers, workloads.Consumer{Name: "audit", Topic: "orders"})
		tg.hangingGroup = "billing"
		tg.lagging = 7
		l := observe.NewLagPoller(fakeAdmin{tg}, layout.New(layout.Config{Plan: plan}))
		l.PollGroups(context.Background())
		if d := cmp.Diff(map[string]int64{"billing": collect.UnknownLag, "audit": 7}, l.Take()); d != "" {
			t.Errorf("lag (-want +got):\n%s", d)
		}
	})
}
