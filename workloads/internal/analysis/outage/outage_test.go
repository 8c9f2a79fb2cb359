package outage

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/paths"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

func newTestFinder(events ...history.Event) *Finder {
	f := NewFinder(&history.Setup{
		Plan:        &workloads.Plan{Producers: make([]workloads.Producer, 1)},
		Subscribers: []history.Subscriber{{Group: "g", SeesWork: true}},
	})
	for _, event := range events {
		f.Add(&history.Entry{Event: &event})
	}
	return f
}

func fault(broker string, from, to time.Duration) history.Event {
	return history.Event{Kind: history.Fault, Action: "kill", Subject: broker, Broker: broker, NotBefore: from, From: from, To: to}
}

// describe has times in tenths of a second.
func describe(outages []results.Outage) string {
	var all []string
	for _, o := range outages {
		text := fmt.Sprintf("%s %.1f+%.1f", o.Broker, float64(o.AtMillis)/1000, float64(o.Millis)/1000)
		if o.Open {
			text += " open"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// send is a send of a producer that takes the brokers a and b in turn. It is acknowledged after 1 ms,
// unless a test changes it.
type send struct {
	driver.Result
	called, ended time.Duration
}

func (s *send) isToA(from, to time.Duration) bool {
	return s.Broker == "a" && from <= s.called && s.called < to
}

// play passes 100 s of sends through the recorder to a finder.
func play(f *Finder, spacing time.Duration, change func(*send)) {
	var sends []send
	for at := time.Duration(0); at < 100*sec; at += spacing {
		s := send{Result: driver.Result{Broker: []string{"a", "b"}[at/spacing%2]}, called: at, ended: at + ms}
		change(&s)
		sends = append(sends, s)
	}
	slices.SortStableFunc(sends, func(a, b send) int { return cmp.Compare(a.ended, b.ended) })

	producer := paths.NewProducer(0, 3*sec)
	for now := history.Resolution; len(sends) > 0; now += history.Resolution {
		for ; len(sends) > 0 && sends[0].ended <= now; sends = sends[1:] {
			producer.AddResult(new(driver.Message), &sends[0].Result, sends[0].called, sends[0].ended)
		}
		f.Add(&history.Entry{At: now, Spans: producer.Take(nil, now, len(sends) == 0)})
	}
}

func reject(from, to time.Duration) func(*send) {
	return func(s *send) {
		if s.isToA(from, to) {
			s.Outcome = driver.Rejected
		}
	}
}

func TestGapsOfProducers(t *testing.T) {
	t.Parallel()

	timeOut := func(to time.Duration, broker string) func(*send) {
		return func(s *send) {
			if s.isToA(4*sec, to) {
				s.Result = driver.Result{Outcome: driver.Timeout, Broker: broker}
				s.ended += 3 * sec
			}
		}
	}
	avoid := func(failsUntil, to time.Duration) func(*send) {
		return func(s *send) {
			reject(4*sec, failsUntil)(s)
			if s.isToA(failsUntil, to) {
				s.Broker = "b"
			}
		}
	}
	freeze := func(s *send) {
		if s.isToA(4*sec, 6500*ms) {
			s.ended = 6500 * ms
		}
	}

	for name, tt := range map[string]struct {
		change  func(*send)
		faultOf string
		want    string
	}{
		"a freeze while the other broker serves": {freeze, "", "a 4.0+2.5"},
		"timeouts that end after the failover":   {timeOut(5500*ms, "a"), "", "a 4.0+1.5"},
		"timeouts that name no broker":           {timeOut(14*sec, ""), "", "a 4.0+10.0"},
		"one response is lost":                   {timeOut(4001*ms, "a"), "", ""},
		"a broker is drained and restarted":      {avoid(4*sec, 30*sec), "a", ""},
		"the producer leaves a dead broker":      {avoid(9*sec, 70*sec), "a", "a 4.0+5.0"},
		"it leaves that broker for good":         {avoid(9*sec, history.Never), "a", "a 4.0+5.0"},
		"it tries until the end":                 {reject(4*sec, history.Never), "", "a 4.0+96.0 open"},
		"the broker never served":                {reject(0, 5*sec), "", "a 0.0+5.0"},
		"a short gap":                            {reject(4*sec, 4300*ms), "", ""},
		"a short gap at a fault":                 {reject(4*sec, 4060*ms), "a", "a 4.0+0.1"},
		"a short gap at another broker's fault":  {reject(4*sec, 4300*ms), "b", ""},
		"a node that stops slowly":               {reject(8*sec, 8300*ms), "a", "a 8.0+0.3"},
		"a few errors during a fault":            {reject(8*sec, 8050*ms), "a", ""},
		"a short gap after a fault":              {reject(38*sec, 38300*ms), "a", ""},
	} {
		f := newTestFinder()
		if tt.faultOf != "" {
			f = newTestFinder(fault(tt.faultOf, 4*sec, 30*sec))
		}

		play(f, 10*ms, tt.change)
		if got := describe(f.All()); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestScatteredErrorsAreNoOutage(t *testing.T) {
	t.Parallel()

	for _, spacing := range []time.Duration{5 * ms, 200 * ms, sec} {
		dice := rand.New(rand.NewPCG(1, 1))
		f := newTestFinder()
		play(f, spacing, func(s *send) {
			if dice.IntN(3) == 0 {
				s.Outcome = driver.Busy
			}
		})
		if got := describe(f.All()); got != "" {
			t.Errorf("a send every %s: %s", spacing, got)
		}
	}
}

// A producer that seldom sends has few failures, but those of all producers show that the broker was out.
func TestFewFailuresOfManyProducers(t *testing.T) {
	t.Parallel()

	f := newTestFinder()
	sends := []history.Sends{{Broker: "a", SendCount: history.SendCount{All: 15, Failed: 15}}}
	f.Add(&history.Entry{Sends: &history.Interval{From: 5 * sec, To: 6 * sec, Sends: sends}})
	play(f, 250*ms, reject(4*sec, 7*sec))
	if got := describe(f.All()); got != "a 4.0+3.0" {
		t.Error(got)
	}
}

func queueSpan(state history.State, queue int32, member int, from, to time.Duration) history.Span {
	path := history.Path{Consumes: true, Broker: "a", Queue: queue}
	return history.Span{State: state, Path: path, Member: member, From: from, To: to,
		LastProgress: from, NextProgress: to, Delayed: 5}
}

func TestQueueWaitsOnlyForAFreeHandler(t *testing.T) {
	t.Parallel()

	for name, tt := range map[string]struct {
		also history.Span
		want string
	}{
		"its member is busy":         {queueSpan(history.Saturated, 0, 1, 9*sec, 40*sec), ""},
		"another member is busy":     {queueSpan(history.Saturated, 0, 2, 9*sec, 40*sec), "a 10.0+20.0"},
		"its member is briefly busy": {queueSpan(history.Saturated, 0, 1, 15*sec, 15500*ms), "a 10.0+20.0"},
		"it awaits a retry":          {queueSpan(history.Blocked, 3, 1, 9*sec, 28*sec), "a 28.0+2.0"},
		"another queue awaits one":   {queueSpan(history.Blocked, 4, 1, 9*sec, 28*sec), "a 10.0+20.0"},
		"the group pauses":           {queueSpan(history.Away, 0, 0, 12*sec, 25*sec), "a 10.0+2.0, a 25.0+5.0"},
		"the generator stalls":       {history.Span{State: history.Stalled, From: 10 * sec, To: 29900 * ms}, ""},
	} {
		f := newTestFinder()
		spans := []history.Span{queueSpan(history.Assigned, 3, 1, 0, 0), queueSpan(history.Waiting, 3, 0, 10*sec, 30*sec), tt.also}
		f.Add(&history.Entry{At: 99 * sec, Spans: spans})
		if got := describe(f.All()); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestOverlappingGapsAreOneOutage(t *testing.T) {
	t.Parallel()

	f := newTestFinder(fault("early", sec, 2*sec), fault("a", 10*sec, 12*sec), fault("b", 10*sec, 12*sec),
		fault("late", 50*sec, 51*sec))
	spans := []history.Span{
		queueSpan(history.Waiting, 0, 0, 10*sec, 13*sec), queueSpan(history.Waiting, 2, 0, 12*sec, 20*sec),
		queueSpan(history.Waiting, 3, 0, 19*sec, 21*sec), queueSpan(history.Served, 9, 0, 0, 5*sec),
	}
	for queue := range int32(5) {
		spans = append(spans, queueSpan(history.Served, queue, 0, 0, history.Never))
	}
	f.Add(&history.Entry{At: 60 * sec, Spans: spans})

	want := []results.Outage{{
		Clients: results.Consumers, Broker: "a", Group: "g", AtMillis: 12_000, Millis: 8000, Delayed: 15, PathsInUse: 5,
		Gaps: results.OutageRange{Paths: 3, MinMillis: 2000, MedianMillis: 3000, MaxMillis: 8000},
		Places: []results.OutagePlace{
			{Broker: "a", Group: "g", Queues: []int{0, 2, 3}, FromMillis: 10_000, ToMillis: 21_000, ServedMillis: 13_000},
		},
		Events: []results.OutageEvent{{AtMillis: 10_000, What: "kill", Node: "a"}, {AtMillis: 10_000, What: "kill", Node: "b"}},
	}}
	if got := f.All(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestCappedHistoryHasNoTotals(t *testing.T) {
	t.Parallel()

	f := newTestFinder()
	f.Add(&history.Entry{IsCapped: true})
	run := &results.Run{Faults: []results.Fault{{Action: "kill", Gap: map[string]int64{}}}}
	f.Describe(run)
	f.Attribute(run)
	if len(run.OutageTotals)+len(run.Faults[0].Gap) > 0 {
		t.Errorf("totals %v, gaps %v", run.OutageTotals, run.Faults[0].Gap)
	}
}

func TestUnusedPathHasNoGap(t *testing.T) {
	t.Parallel()

	for want, onReturn := range map[string]func(*send){
		"a 4.0+2.0, a 40.0+3.0": reject(40*sec, 43*sec),
		"a 4.0+2.0":             func(s *send) { s.ended += 200 * ms },
	} {
		f := newTestFinder()
		play(f, 10*ms, func(s *send) {
			reject(4*sec, 6*sec)(s)
			if s.isToA(6*sec, 40*sec) {
				s.Broker = "b"
			} else if s.isToA(40*sec, 43*sec) {
				onReturn(s)
			}
		})
		if got := describe(f.All()); got != want {
			t.Errorf("the outages are %q, want %q", got, want)
		}
	}
}

func TestGapGoesOnDuringStall(t *testing.T) {
	t.Parallel()

	for stallEnd, want := range map[time.Duration]string{10 * sec: "a 4.0+10.0", 14 * sec: "a 4.0+4.0"} {
		f := newTestFinder()
		f.Add(&history.Entry{Spans: []history.Span{{State: history.Stalled, From: 8 * sec, To: stallEnd}}})
		play(f, 10*ms, reject(4*sec, 14*sec))
		if got := describe(f.All()); got != want {
			t.Errorf("the outages are %q, want %q", got, want)
		}
	}
}

func TestFaultHasOnlyItsOwnGap(t *testing.T) {
	t.Parallel()

	f := newTestFinder(fault("a", 4*sec, 10*sec), fault("a", 10*sec, 20*sec), fault("a", 101*sec, 102*sec))
	play(f, 10*ms, func(s *send) {
		reject(4*sec, 6*sec)(s)
		reject(10*sec, 15*sec)(s)
	})

	run := new(results.Run)
	for _, at := range []int64{4000, 10_000, 101_000} {
		run.Faults = append(run.Faults, results.Fault{Action: "kill", Node: "a", AtMillis: at, Gap: map[string]int64{}})
	}
	f.Describe(run)
	f.Attribute(run)

	var got []string
	for _, fault := range run.Faults {
		micros, isKnown := fault.Length(results.GapClient)
		got = append(got, fmt.Sprintf("%.1f %t", micros/1e6, isKnown))
	}
	if want := []string{"2.0 true", "5.0 true", "0.0 false"}; !slices.Equal(got, want) {
		t.Errorf("the gaps are %q, want %q", got, want)
	}
}

func TestEndIsAnnouncedOnce(t *testing.T) {
	t.Parallel()

	recent := []results.Outage{{Clients: results.Consumers, AtMillis: 1000, Millis: 2000}}

	var announcer Announcer
	var events []results.LiveEvent
	for now := 4 * sec; now < 10*reorderWindow; now += sec {
		events = append(events, announcer.Update(recent, now)...)
	}

	if len(events) != 1 {
		t.Errorf("%d events, want 1", len(events))
	}
}
