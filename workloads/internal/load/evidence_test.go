package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
)

// readingAdmin is an admin client that can read the target's topics back.
type readingAdmin struct {
	fakeAdmin
	err error // of Messages, after half of them
}

func (a readingAdmin) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	all := a.t.storedMessages()
	if a.err != nil {
		all = all[:len(all)/2]
	}
	for _, r := range all {
		f(r)
	}
	return a.err
}

// slowAdmin fails its first read.
type slowAdmin struct {
	readingAdmin
	hasFailed *atomic.Bool
}

func (a slowAdmin) Messages(ctx context.Context, topic string, f func(*driver.Received)) error {
	if !a.hasFailed.Swap(true) {
		return context.DeadlineExceeded
	}
	return a.readingAdmin.Messages(ctx, topic, f)
}

// readingClient is the admin client of a client-only run. The broker has dispatched its first messages only.
type readingClient struct {
	driver.GroupClient
	t          *target
	dispatched int64
}

func (readingClient) Close() error { return nil }

func (readingClient) Positions(context.Context, string, string) (map[driver.Queue]driver.Position, error) {
	return map[driver.Queue]driver.Position{{Broker: "broker-a", ID: 3}: {Committed: -1}}, nil
}

func (c readingClient) Uncommitted(_ context.Context, _, _ string, from map[driver.Queue]int64, f func(*driver.Received)) error {
	for _, r := range c.t.storedMessages() {
		if r.Offset >= from[driver.Queue{Broker: r.Broker, ID: r.Queue}] && r.Offset < c.dispatched {
			f(r)
		}
	}
	return nil
}

func (t *target) storedMessages() []*driver.Received {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.stored)
}

// describeLoss returns the verdict of a run with what it says about loss.
func describeLoss(r *results.Run) string {
	text := fmt.Sprintf("%s, lost %d, unaccounted %d", r.Result(), r.Ledger.Lost, r.Ledger.Unaccounted(""))
	if r.Verdict.SendsOnly {
		text += ", for sends only"
	}
	if unknown := r.UnknownThresholds(); r.Result() == results.ResultInconclusive {
		text += ": " + unknown[0].Advice.Text
	}
	return text
}

func TestEvidenceOfLoss(t *testing.T) {
	t.Parallel()
	const (
		load  = "phases: {a: {duration: 1s, arrivals: 100/s}, drain: {duration: 5s}}\n"
		push  = load + "consumers: {c: }"
		pop   = load + "consumers: {c: {mode: pop}}"
		away  = "phases: {a: {duration: 1s, arrivals: 100/s, members: {c: 0}}, drain: {duration: 1s}}\nconsumers: {c: }"
		timer = push + "\nproducers: {p: {delay: 1ms}}"
	)
	reads := func(tg *target) driver.Admin { return readingAdmin{fakeAdmin: fakeAdmin{t: tg}} }
	fails := func(err error) func(*target) driver.Admin {
		return func(tg *target) driver.Admin { return readingAdmin{fakeAdmin{t: tg}, err} }
	}
	failsOnce := func(tg *target) driver.Admin { return slowAdmin{reads(tg).(readingAdmin), new(atomic.Bool)} }
	hasOnlyLag := func(tg *target) driver.Admin { return fakeAdmin{t: tg} }
	hasNothing := func(*target) driver.Admin { return nil }
	readsAsClient := func(dispatched int64) func(*target) driver.Admin {
		return func(tg *target) driver.Admin { return readingClient{t: tg, dispatched: dispatched} }
	}

	for _, c := range []struct {
		name, workload string
		harm           anomaly // of message 40
		admin          func(*target) driver.Admin
		want           string
	}{
		{"discarded", push, lose, reads, "FAIL, lost 1, unaccounted 0"},
		{"discarded before a pop", pop, lose, reads, "FAIL, lost 1, unaccounted 0"},
		{"stored, and the group has moved past it", push, withhold, reads, "FAIL, lost 1, unaccounted 0"},
		{"stored, and still invisible", pop, withhold, reads, "INCONCLUSIVE, lost 0, unaccounted 1: give the drain phase more time"},
		{"a timer that may be late", timer, lose, reads, "FAIL, lost 0, unaccounted 1"}, // the fake skips its offset
		{"no lag is left", push, lose, hasOnlyLag, "FAIL, lost 1, unaccounted 0"},
		{"no lag is left, and the read is denied", push, lose, fails(driver.ErrForbidden), "FAIL, lost 1, unaccounted 0"},
		{"only idle time", pop, lose, hasNothing, "INCONCLUSIVE, lost 0, unaccounted 1: let the run read its messages back"},
		{"a failed read", pop, lose, fails(errors.New("busy")),
			"INCONCLUSIVE, lost 0, unaccounted 1: make sure that all brokers can be read"},

		{"left as planned", away, noAnomaly, reads, "PASS, lost 0, unaccounted 0"},
		{"left as planned, and discarded", away, lose, reads, "FAIL, lost 1, unaccounted 0"},
		{"left as planned, and not read", away, noAnomaly, hasNothing, "INCONCLUSIVE, lost 0, unaccounted 100: let the run read"},

		{"only sent", load, noAnomaly, reads, "PASS, lost 0, unaccounted 0"},
		{"only sent, and discarded", load, lose, reads, "FAIL, lost 1, unaccounted 0"},
		{"only sent, and one read times out", load, noAnomaly, failsOnce, "PASS, lost 0, unaccounted 0"},
		{"only sent, and half read", load, noAnomaly, fails(errors.New("busy")), "INCONCLUSIVE, lost 0, unaccounted 50: make sure"},
		{"only sent, and the topic is gone", load, noAnomaly, fails(driver.ErrNoTopic),
			"INCONCLUSIVE, lost 0, unaccounted 50: make sure"},
		{"only sent, without a reader", load, lose, hasNothing, "PASS, lost 0, unaccounted 100, for sends only"},
		{"only sent, without the right", load, lose, fails(driver.ErrForbidden), "PASS, lost 0, unaccounted 51, for sends only"},

		{"a client reads everything", load, noAnomaly, readsAsClient(100), "PASS, lost 0, unaccounted 0"},
		{"a client finds later messages", load, lose, readsAsClient(100), "FAIL, lost 1, unaccounted 0"},
		{"a client reads before the dispatch", load, noAnomaly, readsAsClient(30), "INCONCLUSIVE, lost 0, unaccounted 70"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tg := newTarget()
			tg.plant = every(map[int64]anomaly{40: c.harm})
			if c.workload == away {
				tg.lagging = 100
			}
			cfg := configOf(tg, parsePlan(t, c.workload))
			cfg.Admin = c.admin(tg)
			cfg.SharedGroups = []string{"c"}
			_, cfg.ClientOnly = cfg.Admin.(readingClient)

			run(t, cfg, tg, func(r *results.Run) {
				if got := describeLoss(r); !strings.HasPrefix(got, c.want) {
					t.Errorf("%s, want %s\n%+v\n%q", got, c.want, r.Thresholds, r.Verdict.Reasons)
				}
			})
		})
	}
}

// Others use an external cluster, so the read-back must not load it more than the run has done.
func TestReadBackIsBoundedInRate(t *testing.T) {
	t.Parallel()

	for external, want := range map[bool]time.Duration{false: 0, true: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			tg := newTarget()
			cfg := configOf(tg, parsePlan(t, "phases: {a: {duration: 8s, arrivals: 8/s}}\nproducers: {p: {size: 1023KiB}}"))
			cfg.Admin = readingAdmin{fakeAdmin: fakeAdmin{t: tg}}
			cfg.HasOtherUsers = external

			r, err := Run(t.Context(), cfg)
			must(t, err)

			// The first 16 of the 64 MiB are read at once.
			if took := time.Since(r.Finished).Round(time.Second); took != want || r.Result() != results.ResultPass {
				t.Errorf("external: %t: %s after a read-back of %s, want %s", external, r.Result(), took, want)
			}
		})
	}
}

// lastingFault is a fault of broker-a, which ends on time.
type lastingFault struct{}

func (lastingFault) Roles(context.Context) (*profiles.Roles, error) { return new(profiles.Roles), nil }

func (lastingFault) Fault(_ context.Context, f faults.Fault) (drive.Effect, error) {
	return drive.Effect{At: time.Now(), Over: func(ctx context.Context) error {
		if driver.Sleep(ctx, f.For) {
			return nil
		}
		return ctx.Err()
	}}, nil
}

func TestEveryBrokerServesAtTheEnd(t *testing.T) {
	t.Parallel()

	const workload = "phases: {a: {duration: 20s, arrivals: 50/s, events: [%s]}, drain: {duration: 1s}}"
	for _, c := range []struct {
		name, event   string
		from, until   float64 // the seconds of the load in which sends are rejected
		existingTopic bool
		want          string
	}{
		{"never recovers from a fault", "{at: 2s, fault: {kill: a, for: 1s}}", 2, 99, false, "FAIL [broker-a]"},
		{"recovers after the load", "{at: 2s, fault: {kill: a, for: 1s}}", 2, 20, false, "FAIL []"},
		{"is left down by the plan", "{at: 2s, fault: {kill: a, for: 1h}}", 2, 99, false, "PASS []"},
		{"fails in the last moment", "", 19.9, 99, false, "FAIL [unattributed]"},
		{"fails in the drain", "", 20.1, 99, false, "FAIL [unattributed]"},
		{"fails only the last send", "", 19.97, 20, false, "PASS []"},
		{"fails the last send to a topic of others", "", 19.97, 20, true, "INCONCLUSIVE []"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			tg := newTarget()
			tg.plant = between{reject, 1, c.from, c.until}.plant()
			cfg := configOf(tg, parsePlan(t, fmt.Sprintf(workload, c.event)))
			tg.topics[cfg.Plan.Topics[0].Name] = c.existingTopic
			cfg.Faults = lastingFault{}
			cfg.Nodes = func() []profiles.Node {
				return []profiles.Node{{Name: "a", Role: profiles.RoleBroker, Group: "broker-a"}}
			}

			run(t, cfg, tg, func(r *results.Run) {
				if got := fmt.Sprint(r.Result(), " ", r.Unrecovered); got != c.want || r.Ledger.Sent != 1000 {
					t.Errorf("%s after %d sends, want %s\n%+v\n%q", got, r.Ledger.Sent, c.want, r.Thresholds, r.Verdict.Reasons)
				}
			})
		})
	}
}

// The first probe is a burst, which a broker that limits the rate rejects for the most part.
func TestRateLimitIsNoFailureToServe(t *testing.T) {
	t.Parallel()
	limiter := rate.NewLimiter(10, 5)
	tg := newTarget()
	tg.plant = func(*driver.Message) anomaly {
		if limiter.Allow() {
			return noAnomaly
		}
		return reject
	}

	cfg := configOf(tg, parsePlan(t, "phases: {a: {duration: 5s, arrivals: 5/s}}"))
	run(t, cfg, tg, func(r *results.Run) {
		if r.Result() != results.ResultPass {
			t.Errorf("%s: %+v", r.Result(), r.Thresholds)
		}
	})
}

// A broker that serves one send at a time is healthy at the rate of the load, but a burst would time out in its queue.
func TestProbeBuildsNoQueue(t *testing.T) {
	t.Parallel()
	const service = 400 * time.Millisecond
	var busyUntil time.Time
	var longestWait time.Duration

	tg := newTarget()
	tg.stall = func(arrived time.Time) time.Duration {
		wait := max(0, busyUntil.Sub(arrived)) + service
		busyUntil = arrived.Add(wait)
		longestWait = max(longestWait, wait)
		return wait
	}

	cfg := configOf(tg, parsePlan(t, "phases: {a: {duration: 5s, arrivals: 2/s}}"))
	run(t, cfg, tg, func(r *results.Run) {
		if r.Result() != results.ResultPass || longestWait > service {
			t.Errorf("%s, and a send has waited %s", r.Result(), longestWait)
		}
	})
}
