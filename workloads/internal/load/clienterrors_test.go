package load

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/verify"
)

// failingTarget reports an error every period until a time, as a client that retries does.
type failingTarget struct {
	*target
	err           driver.ClientError
	period, until time.Duration
	ctx           context.Context
}

func (t *failingTarget) ReportErrors(report func(driver.ClientError)) {
	go func() {
		for begin := time.Now(); time.Since(begin) < t.until; {
			report(t.err)
			select {
			case <-time.After(t.period):
			case <-t.ctx.Done():
				return
			}
		}
	}()
}

func TestClientErrors(t *testing.T) {
	t.Parallel()

	const moreTime = "give the drain phase more time"
	rejected := driver.ClientError{Op: driver.OpPull, Code: 16, Text: "pulling is\x1b[2J forbidden"}
	for _, tt := range []struct {
		name        string
		err         driver.ClientError
		until       time.Duration
		stuck       bool // consumers receive nothing
		result      results.Result
		want, lacks string // in the reasons and the advice
	}{
		{"rejected to the end", rejected, time.Hour, true, results.ResultFail,
			"(pull) keep failing: NO_PERMISSION: pulling is [2J forbidden", moreTime},
		{"rejected for a while", rejected, 4 * time.Second, true, results.ResultInconclusive,
			"failed client requests (pull): 2;", "keep failing"},
		{"rejected without harm", rejected, time.Second, false, results.ResultPass, "", "keep failing"},
		{"no connection", driver.ClientError{Op: driver.OpPull, Text: "no route to host"}, time.Hour, true,
			results.ResultInconclusive, "no route to host", moreTime},
		{"flow control", driver.ClientError{Op: driver.OpPull, Code: 2, Text: "busy"}, time.Hour, false, results.ResultPass,
			"", "busy"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fake := newTarget()
				if tt.stuck {
					fake.lagging = 150
					fake.plant = func(*driver.Message) anomaly { return lose }
				}
				cfg := configOf(fake, parsePlan(t, "consumers: {c: }\nphases: {a: {duration: 3s, arrivals: 50/s}, drain: {duration: 10s}}"))
				cfg.Driver = &failingTarget{fake, tt.err, 3 * time.Second, tt.until, t.Context()}
				run, err := Run(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}

				reasons := strings.Join(results.Texts(run.Verdict.Reasons), "\n")
				for _, th := range run.UnknownThresholds() {
					reasons += "\n" + th.Advice.Text
				}
				if run.Result() != tt.result || !strings.Contains(reasons, tt.want) || strings.Contains(reasons, tt.lacks) {
					t.Errorf("%s: %s\nwant %s with %q and without %q", run.Result(), reasons, tt.result, tt.want, tt.lacks)
				}
			})
		})
	}
}

// laggingAdmin always reports the same lag. Like a real client, it fails once ctx has ended.
type laggingAdmin struct {
	fakeAdmin
	lag int64
}

func (a laggingAdmin) Lag(ctx context.Context, _ string, _ ...string) (int64, error) {
	return a.lag, ctx.Err()
}

// Without a read-back, only a lag of 0 shows that what idle members have not received is lost.
func TestLostWithoutLag(t *testing.T) {
	t.Parallel()

	for lag, want := range map[int64]int64{collect.UnknownLag: 0, 1: 0, 0: 1} {
		synctest.Test(t, func(t *testing.T) {
			fake := newTarget()
			fake.plant = func(m *driver.Message) (a anomaly) {
				if m.Sequence == 49 {
					return lose
				}
				return a
			}

			plan := simplePlan(50, time.Second)
			plan.Phases[1].Duration = 2 * verify.IdleAfter
			cfg := configOf(fake, plan)
			cfg.Admin = laggingAdmin{cfg.Admin.(fakeAdmin), lag}
			run, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			if run.Ledger.Lost != want {
				t.Errorf("with a lag of %d: %d lost, want %d", lag, run.Ledger.Lost, want)
			}
		})
	}
}

// Consumers that are rejected during setup keep the load from starting.
func TestRejectedDuringSetup(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		fake := newTarget()
		fake.unready = true
		cfg := configOf(fake, simplePlan(50, time.Second))
		cfg.Driver = &failingTarget{
			fake, driver.ClientError{Op: driver.OpPull, Code: 1, Text: "no SQL92"}, 3 * time.Second, time.Hour, t.Context(),
		}
		begin := time.Now()

		// The run must fail before the timeout for getting queues.
		if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "no SQL92") ||
			time.Since(begin) >= 30*time.Second {
			t.Errorf("after %s: %v", time.Since(begin), err)
		}
	})
}

// A lag that remains after the drain, as it may with a tag filter, is not a failed request.
func TestRemainingLagIsNoClientError(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		cfg := configOf(newTarget(), simplePlan(50, time.Second))
		cfg.Admin = laggingAdmin{cfg.Admin.(fakeAdmin), 1}
		run, err := Run(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if reasons := strings.Join(results.Texts(run.Verdict.Reasons), "\n"); strings.Contains(reasons, string(driver.OpQueryLag)) {
			t.Errorf("the target responded to every request, but the verdict says: %s", reasons)
		}
	})
}
