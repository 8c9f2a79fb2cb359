package outage

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

var brokers = []string{"a", "b", results.Unattributed}

// send is a message of a scenario. It starts as a healthy one to broker a or b.
type send struct {
	n                        int
	broker                   string
	called, ended, delivered time.Duration // it is not sent if called is never
	outcome                  driver.Outcome
	stored                   bool // it is delivered although it has failed
}

func (s *send) in(from, to time.Duration) bool { return s.called >= from && s.called < to }

// fail makes the sends to broker a fail for a time.
func (s *send) fail(from, to time.Duration, o driver.Outcome) {
	if s.in(from, to) && s.broker == "a" {
		s.outcome = o
		if o == driver.Timeout {
			s.ended = s.called + 3*sec
		}
	}
}

// freeze makes broker a hold its sends for a time.
func (s *send) freeze(from, to time.Duration) {
	if s.in(from, to) && s.broker == "a" {
		s.ended = to
		s.delivered = to
		s.fail(from, to-3*sec, driver.Timeout)
	}
}

func (s *send) skip(from, to time.Duration) {
	if s.in(from, to) {
		s.called = never
	}
}

type scenario struct {
	every, length time.Duration
	change        func(*send)
	prepare       func(*Detector)
	servesOther   bool // a second group receives each message at once
	want          string
}

// run spreads the observations over three generators, which report every 100 ms.
func (c scenario) run() (d *Detector, events []results.LiveEvent) {
	var logs [3]Log
	d = new(Detector)
	rounds := map[time.Duration][]func(*Log){}
	length := cmp.Or(c.length, 30*sec)
	d.AddSubscriber(Subscriber{Group: "c"})
	d.AddSubscriber(Subscriber{Group: "other"})
	if c.prepare != nil {
		c.prepare(d)
	}

	add := func(at time.Duration, f func(*Log)) { rounds[at/(100*ms)] = append(rounds[at/(100*ms)], f) }
	for n, at := 0, time.Duration(0); at < length; n, at = n+1, at+cmp.Or(c.every, 5*ms) {
		s := &send{n: n, broker: brokers[n%2], called: at, ended: at + ms, delivered: at + 2*ms}
		c.change(s)
		if s.called == never {
			continue
		}
		add(s.ended, func(l *Log) { l.AddResult(slices.Index(brokers, s.broker), s.outcome, false, s.called, s.ended) })
		if s.outcome != driver.Acked && !s.stored {
			continue
		}

		mark := func(m Mark) { add(m.At, func(*Log) { d.Add(m) }) }
		mark(Mark{Kind: Delivered, Broker: s.broker, At: s.delivered})
		if s.outcome == driver.Acked {
			mark(Mark{Kind: Awaited, Broker: s.broker, First: s.ended, At: s.delivered})
		}
		if c.servesOther {
			mark(Mark{Kind: Delivered, Broker: s.broker, Subscriber: 1, At: s.ended})
		}
	}

	for at := time.Duration(0); at < length+10*sec; at += 100 * ms {
		for i, f := range slices.Backward(rounds[at/(100*ms)]) {
			f(&logs[i%3])
		}
		for i := range logs {
			d.Add(logs[i].Take(nil, func(b int) string { return brokers[b] })...)
		}
		events = append(events, d.Advance(at)...)
	}

	return d, events
}

// withhold makes broker b deliver nothing for three seconds.
func withhold(s *send) {
	if s.in(10*sec, 13*sec) && s.broker == "b" {
		s.delivered = 13 * sec
	}
}

func hold(from, to time.Duration) func(*Detector) {
	return func(d *Detector) { d.Add(Mark{Kind: Held, First: from, At: to}) }
}

var scenarios = map[string]scenario{
	"frozen": {change: func(s *send) { s.freeze(10*sec, 15*sec) }, want: "pa 10000+5000±10 ca 10000+5000±10"},
	"frozen without timeouts, and sends are dropped": {
		change: func(s *send) {
			s.freeze(10*sec, 12*sec)
			s.skip(10100*ms, 12*sec)
		}, want: "pa 10000+2000±10 ca 10000+2000±10",
	},
	"replaced before the first timeout": {
		change: func(s *send) { s.fail(10*sec, 12*sec, driver.Timeout) }, want: "pa 10000+2000±10 ca 10000+2000±10",
	},
	"at a low rate": {every: 500 * ms, change: func(s *send) { s.fail(9500*ms, 15500*ms, driver.Timeout) },
		want: "pa 10000+6000±1000 ca 10000+6000±1000"},
	"killed": {change: func(s *send) { s.fail(10*sec, 10300*ms, driver.Unsent) }, want: "pa 10000+300±10 ca 10000+300±10"},
	"killed for good": {
		change: func(s *send) { s.fail(10*sec, never, driver.Unsent) }, want: "pa 10000+19990±10 open ca 10000+19990±10 open",
	},
	"frozen from the start": {change: func(s *send) { s.freeze(0, 5*sec) }, want: "pa 0+5000±10 ca 0+5000±10"},
	"stored, but not acknowledged": {
		length: 27 * sec, change: func(s *send) {
			s.stored = true
			s.fail(10*sec, never, driver.Timeout)
		}, want: "pa 10000+19990±10 open",
	},
	"never reachable": {change: func(s *send) { s.fail(0, never, driver.Unsent) }, want: "pa 0+29990±10 open"},
	"no route at the start": {change: func(s *send) {
		s.broker = "a"
		if s.in(0, sec) {
			s.broker = results.Unattributed
			s.outcome = driver.Unsent
		}
	}, want: "pa 0+1000±10 ca 0+1000±10"},
	"frozen between two bursts": {
		change: func(s *send) {
			s.freeze(10*sec, 13*sec)
			s.skip(10*sec, 11*sec)
		}, want: "pa 11000+2000±1010 ca 11000+2000±1010",
	},
	"the load pauses in an outage": {
		change: func(s *send) {
			s.fail(10*sec, 12*sec, driver.Rejected)
			s.skip(12*sec, 20*sec)
		},
		want: "pa 10000+1990±10 open ca 10000+1990±10 open",
	},
	"failures name no broker": {change: func(s *send) {
		s.fail(10*sec, 12*sec, driver.Unsent)
		if s.outcome != driver.Acked {
			s.broker = results.Unattributed
		}
	}, want: "pa 10000+2000±10 ca 10000+2000±10"},
	"a quick change of master": {
		change: func(s *send) {
			s.fail(9950*ms, 9960*ms, driver.Busy)
			s.fail(10*sec, 10030*ms, driver.Busy)
		},
		prepare: func(d *Detector) { d.AddRouteChange("a", "a1", "a2", 9900*ms, 10150*ms) }, want: "pa 10000+30±10 ca 10000+30±10",
	},
	"out of the route without an error": {change: func(s *send) {
		if s.in(10*sec, 14*sec) {
			s.broker = "b"
		}
	}, prepare: func(d *Detector) {
		d.AddRouteChange("a", "a1", "", 9*sec, 9250*ms)
		d.AddRouteChange("a", "", "a1", 12*sec, 12250*ms)
	}, want: "pa 10000+4000±1760 ca 10000+4000±10"},
	"only deliveries stop":                    {change: withhold, want: "cb 10000+3000±10"},
	"one of two groups is served":             {change: withhold, servesOther: true, want: "cb 10000+3000±10"},
	"a member joins during the outage":        {change: withhold, prepare: hold(0, 11*sec), want: "cb 11000+2000±10"},
	"the group pauses during the outage":      {change: withhold, prepare: hold(11*sec, 11500*ms), want: "cb 10000+3000±10"},
	"the group pauses until after the outage": {change: withhold, prepare: hold(11500*ms, 13*sec), want: "cb 10000+1500±1500"},
	"a fault stalls the broker briefly": {
		change: func(s *send) { s.freeze(10*sec, 10070*ms) }, prepare: func(d *Detector) { d.AddFault("a", 10*sec) },
		want: "pa 10000+70±10 ca 10000+70±10",
	},

	"a fault has no effect":         {change: func(*send) {}, prepare: func(d *Detector) { d.AddFault("a", 10*sec) }},
	"the client stops for a rewind": {change: withhold, prepare: func(d *Detector) { d.Add(Mark{Kind: Rewound, At: 9 * sec}) }},
	"the group is paused":           {change: withhold, prepare: hold(10100*ms, 13*sec)},
	"slow to connect":               {change: func(s *send) { s.freeze(0, 2*sec) }},
	"the pacer stalls after messages that are filtered out": {change: func(s *send) {
		if s.in(9*sec, 10*sec) {
			s.delivered = never
		} else if s.in(10*sec, 15*sec) {
			s.called = 15 * sec
			s.ended = 15 * sec
			s.delivered = 15020 * ms
		}
	}},
	"brief flow control": {change: func(s *send) { s.fail(10*sec, 10500*ms, driver.Busy) }},
	"slow, with a pause": {change: func(s *send) {
		s.ended += 2 * sec
		s.delivered += 2500 * ms
		s.skip(10*sec, 20*sec)
	}},
	"scattered errors, with a pause": {change: func(s *send) {
		if r := rand.New(rand.NewPCG(1, uint64(s.n))); r.IntN(5) == 0 {
			s.fail(0, never, []driver.Outcome{driver.Timeout, driver.Broken, driver.Busy}[r.IntN(3)])
		}
		s.skip(10*sec, 20*sec)
	}},
	"the last response is missing": {change: func(s *send) { s.fail(29990*ms, never, driver.Timeout) }},
	"messages are lost": {change: func(s *send) {
		if s.in(10*sec, 15*sec) {
			s.delivered = never
		}
	}},
	"the pacer stalls": {change: func(s *send) {
		if s.in(10*sec, 15*sec) {
			s.called = 15 * sec
			s.ended = 15 * sec
			s.delivered = 15020 * ms
		}
	}},
	"the process stalls": {change: func(s *send) {
		s.freeze(10*sec, 12*sec)
		s.skip(10005*ms, 12*sec)
	}, prepare: func(d *Detector) {
		h := Heartbeat{last: 9980 * ms}
		h.Beat(12110 * ms)
		d.Add(h.Stalls...)
	}},
}

func TestScenarios(t *testing.T) {
	t.Parallel()

	for name, c := range scenarios {
		d, events := c.run()
		last, outages, _ := d.Finish()
		var got []string
		live := results.OutagesOf([]results.Point{{EndMillis: 29990, Events: append(events, last...)}})

		for _, o := range outages {
			got = append(got, fmt.Sprintf("%.1s%s %d+%d±%d", o.Clients, o.Broker, o.AtMillis, o.Millis, o.ResolutionMillis))
			if o.Open {
				got = append(got, "open")
			}
		}

		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
		if len(live) != len(outages) || slices.ContainsFunc(live, func(o results.Outage) bool { return !slices.Contains(outages, o) }) {
			t.Errorf("%s: announced %+v, recorded %+v", name, live, outages)
		}
	}
}

func TestLongRunIsBounded(t *testing.T) {
	t.Parallel()

	d, _ := scenario{every: 50 * ms, length: 1200 * sec, prepare: func(d *Detector) { d.MeasuredFrom = 20 * sec },
		change: func(s *send) {
			if at := s.called % (2 * sec); at >= sec && at < 1500*ms {
				s.fail(0, never, driver.Unsent)
			}
		}}.run()
	if n := len(findService(d.sends, "a").silences); n > 600 {
		t.Errorf("%d silences are kept", n)
	}

	_, outages, totals := d.Finish()
	want := results.OutageTotals{Count: 590, MaxMillis: 500, TotalMillis: 295_000, LimitMillis: 1000}
	if len(outages) != results.MaxOutages || totals[results.Producers] != want {
		t.Errorf("%d outages, totals %+v", len(outages), totals)
	}
}

func BenchmarkAddResult(b *testing.B) {
	var l Log
	b.ReportAllocs()
	for at := time.Duration(0); b.Loop(); at += time.Microsecond {
		l.AddResult(2, driver.Acked, false, at, at+ms)
	}
}
