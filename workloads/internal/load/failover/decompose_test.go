package failover

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/analysis/outage"
	"rmqbench/workloads/internal/history"
)

const ms = time.Millisecond

// scenario is a failover as it really was: what changes at which time after the fault.
type scenario struct {
	dead      time.Duration // the master serves nobody from here on
	back      time.Duration // and again from here; never: it does not come back
	detected  time.Duration
	elected   time.Duration
	switched  time.Duration // the other one serves from here on
	published time.Duration
	learned   time.Duration // by the clients in use
	hidden    time.Duration // what is sent after the master died can be read from here on
	away      time.Duration // for a second from here on, again nobody is served; 0: that does not happen
	hang      time.Duration // how long a send to a dead master takes to fail
	end       time.Duration
}

const (
	oldMaster = "127.0.0.1:1"
	newMaster = "127.0.0.1:2"
	trip      = ms // round trip of every request
	step      = 10 * ms
)

var errDead = errors.New("connection refused")

// serves reports whether a send to addr is acknowledged at a time.
func (p *scenario) serves(addr string, at time.Duration) bool {
	if p.away > 0 && at >= p.away && at < p.away+time.Second {
		return false
	}
	if addr == oldMaster {
		return at < p.dead || at >= p.back
	}
	return at >= p.switched
}

func (p *scenario) routed(at time.Duration) string {
	if at >= p.published {
		return newMaster
	}
	return oldMaster
}

// unread is how long a message that was stored at a time cannot be read yet.
func (p *scenario) unread(at time.Duration) time.Duration {
	if at < p.dead {
		return 2 * ms
	}
	return max(2*ms, p.hidden-at)
}

// observe returns the observations of the scenario.
func (p *scenario) observe() *observations {
	at := time.Unix(1000, 0)
	s := newObservations(at, 100*ms)
	s.targetAddr = oldMaster
	s.master = oldMaster
	type response struct {
		at   time.Duration
		told func()
	}
	var responses []response // in the order in which they come

	var stored int64
	tell := func(at time.Duration, told func()) { responses = append(responses, response{at, told}) }
	for requested := -100 * ms; requested < p.end; requested += step {
		now := requested + trip
		tell(now, func() { s.recordRoute(requested, now, p.routed(now)) })

		tell(now, func() {
			r := driver.Replicas{
				Master: oldMaster, All: []driver.Replica{{Address: oldMaster, Alive: now < p.detected}, {Address: newMaster, Alive: true}},
			}
			if now >= p.elected {
				r.Master = newMaster
			}
			s.recordReplicas(requested, now, &r)
		})

		for _, addr := range []string{oldMaster, newMaster} {
			routed := p.routed(requested) == addr
			if p.serves(addr, now) {
				tell(now, func() { s.recordProbe(requested, now, addr, routed, nil) })
				if routed {
					stored++
					count := stored
					tell(now+p.unread(now), func() { s.recordReadable(now+p.unread(now), count) })
				}
			} else {
				tell(now+p.hang, func() { s.recordProbe(requested, now+p.hang, addr, routed, errDead) })
			}
		}
	}

	slices.SortStableFunc(responses, func(a, b response) int { return int(a.at - b.at) })

	for _, a := range responses {
		if a.at < p.end {
			a.told()
		}
	}

	return s
}

// decompose returns the scenario's fault, with the outages that the workload's clients have in it.
func (p *scenario) decompose(action string) results.Fault {
	run := &results.Run{Faults: []results.Fault{{Action: action, Gap: map[string]int64{}}}}
	run.OutageTotals = map[string]results.OutageTotals{results.Producers: {}, results.Consumers: {}}
	if resumed := min(p.learned, p.back, p.end); resumed > p.dead {
		o := results.Outage{
			Clients: results.Producers, AtMillis: p.dead.Milliseconds(), Millis: (resumed + step - p.dead).Milliseconds(),
			ResumedMillis: resumed.Milliseconds(), Open: resumed == p.end, Events: []results.OutageEvent{{What: action}},
		}
		run.Outages = append(run.Outages, o)
		o.Clients = results.Consumers
		run.Outages = append(run.Outages, o)
	}

	return attribute(run, p.observe().finish(0, p.end))
}

// attribute returns the only fault of a run, as the analysis describes it.
func attribute(run *results.Run, probes *history.Probes) results.Fault {
	probes.Fault.Action = run.Faults[0].Action
	finder := outage.NewFinder(&history.Setup{})
	finder.Add(&history.Entry{Probes: probes})
	finder.Attribute(run)
	return run.Faults[0]
}

func runWithKill() *results.Run {
	return &results.Run{Faults: []results.Fault{{Action: "kill", ForMillis: 10_000, Gap: map[string]int64{}}}}
}

// The gaps of scenarios with known timing must come out exactly: at the first probe or send that could see
// them.
func TestDecompose(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		scenario
		gap   map[string]int64
		steps map[string]int64 // ms
	}{
		"killed": {
			scenario{
				dead: 0, back: never, detected: 200 * ms, elected: 250 * ms, switched: 300 * ms, published: 400 * ms,
				learned: 2000 * ms, hidden: 1500 * ms, end: 5 * time.Second,
			},
			map[string]int64{
				"detect": 201, "elect": 50, "switch": 50, "publish": 100, "connect": 0, "learn": 1599, "acknowledge": 10,
				"server": 401, "read": 1500, "client": 2010, "consume": 2010,
			},
			map[string]int64{
				"silent": 0, "detected": 201, "elected": 251, "switched": 301, "published": 401, "served": 401, "learned": 2000,
				"acknowledged": 2010, "consumed": 2010,
			},
		},
		"frozen, and sends hang": {
			scenario{
				dead: 0, back: never, detected: 9000 * ms, elected: 9000 * ms, switched: 9500 * ms, published: 9600 * ms,
				learned: 10000 * ms, hang: 3 * time.Second, end: 20 * time.Second,
			},
			map[string]int64{
				"detect": 9001, "elect": 0, "switch": 500, "publish": 100, "connect": 0, "learn": 399, "acknowledge": 10,
				"server": 9601, "read": 9603, "client": 10010, "consume": 10010,
			},
			map[string]int64{
				"silent": 0, "detected": 9001, "elected": 9001, "switched": 9501, "published": 9601, "served": 9601,
				"learned": 10000, "acknowledged": 10010, "consumed": 10010,
			},
		},
		"an orderly stop hands over first": {
			scenario{
				dead: 500 * ms, back: never, detected: 600 * ms, elected: 100 * ms, switched: 200 * ms, published: 300 * ms,
				learned: 500 * ms, end: 5 * time.Second,
			},
			map[string]int64{"server": 0, "read": 0, "client": 0, "consume": 0},
			map[string]int64{"elected": 101, "switched": 201, "published": 301, "detected": 601},
		},
		"killed, and once more": {
			scenario{
				dead: 0, back: never, detected: 20 * ms, elected: 20 * ms, switched: 20 * ms, published: 20 * ms, learned: 20 * ms,
				away: 3000 * ms, end: 8 * time.Second,
			},
			map[string]int64{
				"detect": 21, "elect": 0, "switch": 0, "publish": 0, "connect": 0, "learn": 0, "acknowledge": 9, "server": 21,
				"read": 23, "client": 30, "consume": 30,
			},
			map[string]int64{"silent": 0, "served": 21, "acknowledged": 30},
		},
		"nobody takes over": {
			scenario{
				dead: 0, back: 1000 * ms, detected: never, elected: never, switched: never, published: never, learned: never,
				end: 5 * time.Second,
			},
			map[string]int64{"server": 1001, "read": 1003, "client": 1010, "consume": 1010, "connect": 1001, "learn": 0, "acknowledge": 9},
			map[string]int64{"silent": 0, "served": 1001, "learned": 1000, "acknowledged": 1010, "consumed": 1010},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			f := c.decompose("kill")
			if diff := cmp.Diff(c.gap, f.Gap); diff != "" || f.Open != nil {
				t.Errorf("%v did not end; gap (-want +got):\n%s", f.Open, diff)
			}

			got := map[string]int64{}
			for _, s := range f.Steps {
				if _, requested := c.steps[s.Name]; requested {
					got[s.Name] = s.AfterMicros / 1000
				}
				if s.UncertainMicros > (step + trip).Microseconds() {
					t.Errorf("%s may be wrong by %d µs", s.Name, s.UncertainMicros)
				}
			}

			if diff := cmp.Diff(c.steps, got); diff != "" {
				t.Errorf("steps (-want +got):\n%s", diff)
			}

			var sum int64
			for _, part := range results.GapParts {
				sum += f.Gap[part]
			}

			if sum != f.Gap[results.GapClient] {
				t.Errorf("the parts add up to %d of %d ms", sum, f.Gap[results.GapClient])
			}
		})
	}
}

// TestThresholdsOfFaults: all faults of a kind have to meet a limit. A fault whose gap
// does not end meets none.
func TestThresholdsOfFaults(t *testing.T) {
	t.Parallel()

	run := &results.Run{}
	for _, one := range []struct {
		action string
		back   time.Duration
	}{{"kill", 300 * ms}, {"kill", 1000 * ms}, {"kill", 200 * ms}, {"stop", never}, {"stop", 200 * ms}} {
		o := scenario{
			back: one.back, detected: never, elected: never, switched: never, published: never, learned: never, end: 2 * time.Second,
		}
		f := o.decompose(one.action)
		if ended := f.Step(results.StepAcknowledged) != nil; ended != (one.back != never) {
			t.Errorf("%s, back after %s: acknowledged again: %v", one.action, one.back, ended)
		}
		run.Faults = append(run.Faults, f)
	}

	plan := &workloads.Plan{}
	want := []results.Threshold{}
	for _, c := range []struct {
		fault, gap string
		limit      float64
		actual     string
		passed     bool
	}{
		{"kill", "server", 1001e3, "1.00 s", true}, {"kill", "server", 1e6, "1001 ms", false}, {"kill", "consume", 2e6, "1.01 s", true},
		{"stop", "server", 9e6, "an outage that did not end", false}, {"stop", "read", 9e6, "an outage that did not end", false},
		{"stop", "client", 9e6, "an outage that did not end", false}, {"stop", "consume", 9e6, "an outage that did not end", false},
		{"freeze", "server", 9e6, "not measured", false},
	} {
		plan.Thresholds = append(plan.Thresholds,
			workloads.Threshold{Text: c.fault, Fault: c.fault, Metric: c.gap, Cmp: "<=", Value: c.limit, Unit: "us"})
		want = append(want,
			results.Threshold{Expression: c.fault, Actual: i18n.Plain(c.actual), Passed: c.passed, Open: c.fault == "freeze"})
	}

	c := judge.Case{Plan: plan, Run: run}
	for i, threshold := range plan.Thresholds {
		if diff := cmp.Diff(want[i], c.Threshold(threshold),
			cmpopts.IgnoreFields(results.Threshold{}, "Actual.Code", "Actual.Args", "Advice")); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

// A frozen broker rejects nothing. When it continues, the response to a read may come before those to the sends.
func TestFrozenBrokerKeepsReadersWaiting(t *testing.T) {
	t.Parallel()
	const thaw = 2 * time.Second

	for _, readComesFirst := range []bool{false, true} {
		s := newObservations(time.Unix(1000, 0), 100*ms)
		s.recordProbe(-10*ms, -9*ms, oldMaster, true, nil)
		s.recordReadable(-8*ms, 1)

		if readComesFirst {
			s.recordReadable(thaw, 2)
		}
		s.recordProbe(0, thaw+ms, oldMaster, true, nil)
		s.recordReadable(thaw+2*ms, 3)

		if gap := attribute(runWithKill(), s.finish(0, 3*time.Second)).Gap[results.GapRead]; gap < thaw.Milliseconds() {
			t.Errorf("the read comes first: %t: a new consumer waits %d ms, want %s", readComesFirst, gap, thaw)
		}
	}
}
