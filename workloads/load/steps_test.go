package load

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const msec = time.Millisecond

// outage is a failover as it really was: what changes at which time after the fault.
type outage struct {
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
	trip      = msec // of every question and every send
	step      = 10 * msec
)

var errDead = errors.New("connection refused")

// serves reports whether a send to addr is acknowledged at a time.
func (p *outage) serves(addr string, at time.Duration) bool {
	if p.away > 0 && at >= p.away && at < p.away+time.Second {
		return false
	}
	if addr == oldMaster {
		return at < p.dead || at >= p.back
	}
	return at >= p.switched
}

func (p *outage) routed(at time.Duration) string {
	if at >= p.published {
		return newMaster
	}
	return oldMaster
}

// unread is how long a message that was stored at a time cannot be read yet.
func (p *outage) unread(at time.Duration) time.Duration {
	if at < p.dead {
		return 2 * msec
	}
	return max(2*msec, p.hidden-at)
}

// seen returns sightings of the outage, as all observers see it in each step.
func (p *outage) seen() *sightings {
	at := time.Unix(1000, 0)
	s := newSightings(at, 100*msec)
	s.struck, s.master, s.readers = oldMaster, oldMaster, map[string][]int{"orders": {0}}
	type answer struct {
		at   time.Duration
		told func()
	}
	var answers []answer // in the order in which they come
	stored := int64(0)
	tell := func(at time.Duration, told func()) { answers = append(answers, answer{at, told}) }
	for asked, n := -100*msec, 0; asked < p.end; asked, n = asked+step, n+1 {
		now := asked + trip
		tell(now, func() { s.route(asked, now, p.routed(now)) })
		tell(now, func() {
			r := driver.Replicas{Master: oldMaster, All: []driver.Replica{{Address: oldMaster, Alive: now < p.detected}, {Address: newMaster, Alive: true}}}
			if now >= p.elected {
				r.Master = newMaster
			}
			s.replicas(asked, now, &r)
		})
		for _, addr := range []string{oldMaster, newMaster} {
			routed := p.routed(asked) == addr
			if p.serves(addr, now) {
				tell(now, func() { s.delivered(asked, now, addr, routed, nil) })
				if routed {
					stored++
					count := stored
					tell(now+p.unread(now), func() { s.readable(now+p.unread(now), count) })
				}
			} else {
				tell(now+p.hang, func() { s.delivered(asked, now+p.hang, addr, routed, errDead) })
			}
		}
		p.client(s, at, asked, n, tell)
	}
	slices.SortStableFunc(answers, func(a, b answer) int { return int(a.at - b.at) })
	for _, a := range answers {
		if a.at < p.end {
			a.told()
		}
	}
	return s
}

// client has a client in use send one message, to the next of two queues; a consumer
// gets it 2 msec later.
func (p *outage) client(s *sightings, at time.Time, asked time.Duration, n int, tell func(time.Duration, func())) {
	addr, now := oldMaster, asked+trip
	if asked >= p.learned {
		addr = newMaster
	}
	m := &driver.Message{Topic: "orders", Intended: at.Add(asked), Called: at.Add(asked)}
	r := &driver.Result{Broker: "broker-a", Queue: int32(n % 2), Offset: int64(n)}
	if !p.serves(addr, now) {
		r.Outcome = driver.Broken
		tell(now+p.hang, func() { s.sent(m, r, at.Add(now+p.hang)) })
		return
	}
	tell(now, func() { s.sent(m, r, at.Add(now)) })
	tell(now+2*msec, func() {
		s.received(0, at.Add(asked).UnixNano(), &driver.Received{Broker: r.Broker, Queue: r.Queue, Offset: r.Offset}, at.Add(now+2*msec))
	})
}

// TestDecompose tells stories with known gaps; they have to come out exactly: as
// late as the first question or send that could see them.
func TestDecompose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		outage
		gap   map[string]int64
		steps map[string]int64 // msec
	}{
		"killed": {
			outage{dead: 0, back: never, detected: 200 * msec, elected: 250 * msec, switched: 300 * msec, published: 400 * msec, learned: 2000 * msec, hidden: 1500 * msec, end: 5 * time.Second},
			map[string]int64{
				"detect": 201, "elect": 50, "switch": 50, "publish": 100, "connect": 0, "learn": 1599, "acknowledge": 11,
				"server": 401, "read": 1500, "client": 2011, "total": 2001, "consume": 2013,
			},
			map[string]int64{
				"silent": 0, "detected": 201, "elected": 251, "switched": 301, "published": 401, "served": 401, "learned": 2000, "acknowledged": 2011, "consumed": 2013,
			},
		},
		"frozen, and sends hang": {
			outage{dead: 0, back: never, detected: 9000 * msec, elected: 9000 * msec, switched: 9500 * msec, published: 9600 * msec, learned: 10000 * msec, hang: 3 * time.Second, end: 20 * time.Second},
			map[string]int64{
				"detect": 9001, "elect": 0, "switch": 500, "publish": 100, "connect": 0, "learn": 399, "acknowledge": 11,
				"server": 9601, "read": 9603, "client": 10011, "total": 10001, "consume": 10013,
			},
			map[string]int64{
				"silent": 0, "detected": 9001, "elected": 9001, "switched": 9501, "published": 9601, "served": 9601, "learned": 10000, "acknowledged": 10011, "consumed": 10013,
			},
		},
		"an orderly stop hands over first": {
			outage{dead: 500 * msec, back: never, detected: 600 * msec, elected: 100 * msec, switched: 200 * msec, published: 300 * msec, learned: 500 * msec, end: 5 * time.Second},
			map[string]int64{"server": 1, "read": 2, "client": 1, "total": 1, "consume": 3, "connect": 0, "learn": 0, "acknowledge": 1},
			map[string]int64{"elected": 101, "switched": 201, "published": 301, "detected": 601},
		},
		"killed, and once more": {
			outage{dead: 0, back: never, detected: 20 * msec, elected: 20 * msec, switched: 20 * msec, published: 20 * msec, learned: 20 * msec, away: 3000 * msec, end: 8 * time.Second},
			map[string]int64{"detect": 21, "elect": 0, "switch": 0, "publish": 0, "connect": 0, "learn": 0, "acknowledge": 10, "server": 21, "read": 23, "client": 31, "total": 21, "consume": 33, "again": 1011},
			map[string]int64{"silent": 0, "served": 21, "acknowledged": 31, "again": 3000},
		},
		"nobody takes over": {
			outage{dead: 0, back: 1000 * msec, detected: never, elected: never, switched: never, published: never, learned: never, end: 5 * time.Second},
			map[string]int64{"server": 1001, "read": 1003, "client": 1011, "total": 1001, "consume": 1013, "connect": 1001, "learn": 0, "acknowledge": 10},
			map[string]int64{"silent": 0, "served": 1001, "learned": 1000, "acknowledged": 1011, "consumed": 1013},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := results.Fault{Gap: map[string]int64{}}
			c.seen().decompose(&f, 0, c.end, func(int) string { return "billing" })
			if diff := cmp.Diff(c.gap, f.Gap); diff != "" || f.Open != nil {
				t.Errorf("%v did not end; gap (-want +got):\n%s", f.Open, diff)
			}
			got := map[string]int64{}
			for _, s := range f.Steps {
				if _, asked := c.steps[s.Name]; asked {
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
				t.Errorf("the parts add up to %d of %d msec", sum, f.Gap[results.GapClient])
			}
		})
	}
}

// TestWhoWaitsAfterAFault: only the groups of a message's topic wait for it, and only
// if they have members.
func TestWhoWaitsAfterAFault(t *testing.T) {
	t.Parallel()
	away := 2
	at := time.Unix(1000, 0)
	s := newSightings(at, time.Second)
	s.readers, s.away = map[string][]int{"orders": {0, 2}, "payments": {1}}, func(g int) bool { return g == away }
	m := &driver.Message{Topic: "orders", Intended: at, Called: at}
	s.sent(m, &driver.Result{Broker: "b", Queue: 12, Offset: 7}, at.Add(msec))
	if got := s.waiting(time.Second); got < 900*msec {
		t.Errorf("group 0 waits for %s", got)
	}
	s.received(0, at.UnixNano(), &driver.Received{Broker: "b", Queue: 12, Offset: 7}, at.Add(2*msec))
	if got := s.waiting(time.Second); got > 0 {
		t.Errorf("somebody waits for %s", got)
	}
	away = 0
	s.sent(m, &driver.Result{Broker: "b", Queue: 12, Offset: 8}, at.Add(msec))
	if got := s.waiting(time.Second); got < 900*msec {
		t.Errorf("group 2 waits for %s", got)
	}
	away = 2
	if got := s.waiting(time.Second); got > 0 {
		t.Errorf("a group that left waits for %s", got)
	}
}
