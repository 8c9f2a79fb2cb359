package failover

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/judge"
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
	s.targetAddr, s.master, s.readers = oldMaster, oldMaster, map[string][]int{"orders": {0}}
	type response struct {
		at   time.Duration
		told func()
	}
	var responses []response // in the order in which they come
	stored := int64(0)
	tell := func(at time.Duration, told func()) { responses = append(responses, response{at, told}) }
	for requested, n := -100*ms, 0; requested < p.end; requested, n = requested+step, n+1 {
		now := requested + trip
		tell(now, func() { s.recordRoute(requested, now, p.routed(now)) })
		tell(now, func() {
			r := driver.Replicas{Master: oldMaster, All: []driver.Replica{{Address: oldMaster, Alive: now < p.detected}, {Address: newMaster, Alive: true}}}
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
		p.client(s, at, requested, n, tell)
	}
	slices.SortStableFunc(responses, func(a, b response) int { return int(a.at - b.at) })
	for _, a := range responses {
		if a.at < p.end {
			a.told()
		}
	}
	return s
}

// client has a client in use send one message, to the next of two queues; a consumer
// gets it 2 ms later.
func (p *scenario) client(s *observations, at time.Time, requested time.Duration, n int, tell func(time.Duration, func())) {
	addr, now := oldMaster, requested+trip
	if requested >= p.learned {
		addr = newMaster
	}
	m := &driver.Message{Topic: "orders", Intended: at.Add(requested), Called: at.Add(requested)}
	r := &driver.Result{Broker: "broker-a", Queue: int32(n % 2), Offset: int64(n)}
	if !p.serves(addr, now) {
		r.Outcome = driver.Broken
		tell(now+p.hang, func() { s.recordResult(m, r, at.Add(now+p.hang)) })
		return
	}
	tell(now, func() { s.recordResult(m, r, at.Add(now)) })
	tell(now+2*ms, func() {
		s.recordDelivery(0, at.Add(requested).UnixNano(), &driver.Received{Broker: r.Broker, Queue: r.Queue, Offset: r.Offset}, at.Add(now+2*ms))
	})
}

// Without probes and offsets, the clients' gaps are measured and nothing else is claimed.
func TestUnprobed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sendsFrom, deliveriesFrom time.Duration
		gap                       map[string]int64
		steps, open               []string
	}{
		"both recover": {time.Second, 2 * time.Second, map[string]int64{"total": 1001, "client": 1001, "consume": 2000},
			[]string{"silent", "acknowledged", "consumed"}, nil},
		"only producers recover": {time.Second, never, map[string]int64{"total": 1001, "client": 1001, "consume": 4000},
			[]string{"silent", "acknowledged"}, []string{"consume"}},
		"nobody recovers": {never, never, map[string]int64{"total": 2991, "client": 2991, "consume": 2991},
			[]string{"silent"}, []string{"client", "consume"}},
	} {
		at := time.Unix(1000, 0)
		s := newObservations(at, 100*ms)
		s.unprobed, s.readers = true, map[string][]int{"orders": {0}}
		for due := -100 * ms; due < 3*time.Second; due += step {
			m, r := &driver.Message{Topic: "orders", Intended: at.Add(due), Called: at.Add(due)}, &driver.Result{Broker: "broker-a", Offset: -1}
			if due >= 0 && due < c.sendsFrom {
				r.Outcome = driver.Broken
			}
			if due < 0 || due >= c.deliveriesFrom { // before its acknowledgement
				s.recordDelivery(0, m.Intended.UnixNano(), &driver.Received{Broker: "broker-a", Offset: -1}, m.Intended)
			}
			s.recordResult(m, r, at.Add(due+trip))
		}
		f := results.Fault{Gap: map[string]int64{}}
		s.decompose(&f, 0, 4*time.Second, func(int) string { return "group" })
		var steps []string
		for _, step := range f.Steps {
			steps = append(steps, step.Name)
		}
		if diff := cmp.Diff(c.gap, f.Gap) + cmp.Diff(c.steps, steps) + cmp.Diff(c.open, f.Open); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// A node may take so long to come back that the next fault is injected meanwhile.
func TestOutageOfTheNextFault(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	monitor := NewMonitor(Config{Now: func() time.Time { return at }, Nodes: func() []profiles.Node { return nil },
		Fetch: func(bool) ([][]byte, error) { return nil, nil }})
	first := monitor.Watch(t.Context(), Target{}, at)
	defer first.Stop()
	defer monitor.Watch(t.Context(), Target{}, at.Add(2*time.Second)).Stop()
	for due := time.Duration(0); due < 6*time.Second; due += step {
		r := &driver.Result{Broker: "broker-a", Offset: -1}
		if due >= 100*ms && due < 600*ms || due > 2*time.Second && due < 5*time.Second {
			r.Outcome = driver.Broken
		}
		first.obs.recordResult(&driver.Message{Intended: at.Add(due), Called: at.Add(due)}, r, at.Add(due))
	}
	f := results.Fault{Gap: map[string]int64{}}
	first.obs.decompose(&f, 0, 6*time.Second, nil)
	if diff := cmp.Diff(map[string]int64{results.GapClient: 500, results.GapTotal: 500}, f.Gap); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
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
			scenario{dead: 0, back: never, detected: 200 * ms, elected: 250 * ms, switched: 300 * ms, published: 400 * ms, learned: 2000 * ms, hidden: 1500 * ms, end: 5 * time.Second},
			map[string]int64{
				"detect": 201, "elect": 50, "switch": 50, "publish": 100, "connect": 0, "learn": 1599, "acknowledge": 11,
				"server": 401, "read": 1500, "client": 2011, "total": 2001, "consume": 2013,
			},
			map[string]int64{
				"silent": 0, "detected": 201, "elected": 251, "switched": 301, "published": 401, "served": 401, "learned": 2000, "acknowledged": 2011, "consumed": 2013,
			},
		},
		"frozen, and sends hang": {
			scenario{dead: 0, back: never, detected: 9000 * ms, elected: 9000 * ms, switched: 9500 * ms, published: 9600 * ms, learned: 10000 * ms, hang: 3 * time.Second, end: 20 * time.Second},
			map[string]int64{
				"detect": 9001, "elect": 0, "switch": 500, "publish": 100, "connect": 0, "learn": 399, "acknowledge": 11,
				"server": 9601, "read": 9603, "client": 10011, "total": 10001, "consume": 10013,
			},
			map[string]int64{
				"silent": 0, "detected": 9001, "elected": 9001, "switched": 9501, "published": 9601, "served": 9601, "learned": 10000, "acknowledged": 10011, "consumed": 10013,
			},
		},
		"an orderly stop hands over first": {
			scenario{dead: 500 * ms, back: never, detected: 600 * ms, elected: 100 * ms, switched: 200 * ms, published: 300 * ms, learned: 500 * ms, end: 5 * time.Second},
			map[string]int64{"server": 1, "read": 2, "client": 1, "total": 1, "consume": 3, "connect": 0, "learn": 0, "acknowledge": 1},
			map[string]int64{"elected": 101, "switched": 201, "published": 301, "detected": 601},
		},
		"killed, and once more": {
			scenario{dead: 0, back: never, detected: 20 * ms, elected: 20 * ms, switched: 20 * ms, published: 20 * ms, learned: 20 * ms, away: 3000 * ms, end: 8 * time.Second},
			map[string]int64{"detect": 21, "elect": 0, "switch": 0, "publish": 0, "connect": 0, "learn": 0, "acknowledge": 10, "server": 21, "read": 23, "client": 31, "total": 21, "consume": 33, "again": 1011},
			map[string]int64{"silent": 0, "served": 21, "acknowledged": 31, "again": 3000},
		},
		"nobody takes over": {
			scenario{dead: 0, back: 1000 * ms, detected: never, elected: never, switched: never, published: never, learned: never, end: 5 * time.Second},
			map[string]int64{"server": 1001, "read": 1003, "client": 1011, "total": 1001, "consume": 1013, "connect": 1001, "learn": 0, "acknowledge": 10},
			map[string]int64{"silent": 0, "served": 1001, "learned": 1000, "acknowledged": 1011, "consumed": 1013},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := results.Fault{Gap: map[string]int64{}}
			c.observe().decompose(&f, 0, c.end, func(int) string { return "billing" })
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
			sum := int64(0)
			for _, part := range results.GapParts {
				sum += f.Gap[part]
			}
			if sum != f.Gap[results.GapClient] {
				t.Errorf("the parts add up to %d of %d ms", sum, f.Gap[results.GapClient])
			}
		})
	}
}

// TestOnlyActiveReadersWait: only the groups of a message's topic wait for it, and only
// if they have members.
func TestOnlyActiveReadersWait(t *testing.T) {
	t.Parallel()
	away := 2
	at := time.Unix(1000, 0)
	s := newObservations(at, time.Second)
	s.readers, s.isEmpty = map[string][]int{"orders": {0, 2}, "payments": {1}}, func(g int) bool { return g == away }
	m := &driver.Message{Topic: "orders", Intended: at, Called: at}
	s.recordResult(m, &driver.Result{Broker: "b", Queue: 12, Offset: 7}, at.Add(ms))
	if got := s.longestWait(time.Second); got < 900*ms {
		t.Errorf("group 0 waits for %s", got)
	}
	s.recordDelivery(0, at.UnixNano(), &driver.Received{Broker: "b", Queue: 12, Offset: 7}, at.Add(2*ms))
	if got := s.longestWait(time.Second); got > 0 {
		t.Errorf("somebody waits for %s", got)
	}
	away = 0
	s.recordResult(m, &driver.Result{Broker: "b", Queue: 12, Offset: 8}, at.Add(ms))
	if got := s.longestWait(time.Second); got < 900*ms {
		t.Errorf("group 2 waits for %s", got)
	}
	away = 2
	if got := s.longestWait(time.Second); got > 0 {
		t.Errorf("a group that left waits for %s", got)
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
		f := results.Fault{Action: one.action, Gap: map[string]int64{}}
		o := scenario{back: one.back, detected: never, elected: never, switched: never, published: never, learned: never, end: 2 * time.Second}
		o.observe().decompose(&f, 0, o.end, func(int) string { return "billing" })
		if ended := f.Step(results.StepAcknowledged) != nil; ended != (one.back != never) {
			t.Errorf("%s, back after %s: acknowledged again: %v", one.action, one.back, ended)
		}
		run.Faults = append(run.Faults, f)
	}
	plan, want := &workloads.Plan{}, []results.Threshold{}
	for _, c := range []struct {
		fault, gap string
		limit      float64
		actual     string
		passed     bool
	}{
		{"kill", "server", 1001e3, "1.00 s", true}, {"kill", "server", 1e6, "1001 ms", false}, {"kill", "consume", 2e6, "1.01 s", true},
		{"stop", "server", 9e6, "an outage that did not end", false}, {"stop", "read", 9e6, "an outage that did not end", false},
		{"stop", "client", 9e6, "an outage that did not end", false}, {"stop", "consume", 9e6, "an outage that did not end", false},
		{"freeze", "server", 9e6, "no samples", false},
	} {
		plan.Thresholds = append(plan.Thresholds, workloads.Threshold{Text: c.fault, Fault: c.fault, Metric: c.gap, Cmp: "<=", Value: c.limit, Unit: "us"})
		want = append(want, results.Threshold{Expression: c.fault, Actual: c.actual, Passed: c.passed})
	}
	c := judge.Case{Plan: plan, Run: run}
	for i, threshold := range plan.Thresholds {
		if diff := cmp.Diff(want[i], c.Threshold(threshold), cmpopts.IgnoreFields(results.Threshold{}, "ActualCode")); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}
