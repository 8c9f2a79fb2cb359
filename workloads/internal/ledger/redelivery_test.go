package ledger

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// fixture is a ledger with a clock, driven by the lines of a table.
type fixture struct {
	t   *testing.T
	l   *direct
	now time.Time
	// where messages are: sequence i of producer 0 is at offset i of queue 0
}

func newFixture(t *testing.T, g Group) *fixture {
	g.Name = "g"
	g.Topic = "t"
	return &fixture{t, newDirect(Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{g}}), time.Unix(1_000_000, 0)}
}

func (s *fixture) send(from, to int64) {
	for seq := from; seq < to; seq++ {
		m := &driver.Message{Topic: "t", Sequence: seq}
		s.l.RecordSend(m)
		s.l.RecordResult(m, &driver.Result{Broker: "b", Offset: seq})
	}
}

// pass lets time go by, with its ticks.
func (s *fixture) pass(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); {
		s.now = s.now.Add(time.Second)
		s.l.Tick(s.now)
	}
}

func (s *fixture) at(seq int64) (payload.Identity, *driver.Received) {
	id := payload.Identity{Run: 1, Sequence: seq}
	body := make([]byte, payload.IdentitySize)
	payload.Stamp(body, id)
	return id, &driver.Received{Topic: "t", Broker: "b", Offset: seq, Body: body}
}

// get receives from ≤ sequence < to, and expects what they are.
func (s *fixture) get(from, to int64, want delivery) {
	s.t.Helper()
	for seq := from; seq < to; seq++ {
		_, r := s.at(seq)
		if _, d := s.l.RecordDelivery(0, r); d != want {
			s.t.Errorf("message %d is %d, want %d", seq, d, want)
		}
	}
}

// retry receives one from a place in the retry topic.
func (s *fixture) retry(seq, offset int64, want delivery) {
	s.t.Helper()
	_, r := s.at(seq)
	r.Retry = true
	r.Attempt = 1
	r.Offset = offset
	if _, d := s.l.RecordDelivery(0, r); d != want {
		s.t.Errorf("retry of message %d is %d, want %d", seq, d, want)
	}
}

func (s *fixture) fail(seq int64) {
	id, _ := s.at(seq)
	s.l.RecordHandlerFailure(0, id)
}

func (s *fixture) interrupt(seq int64) {
	id, r := s.at(seq)
	s.l.Journal.RecordInterruption(0, r, &id, s.l.time())
	s.l.sync(nil)
}

func (s *fixture) rewind(to int64) {
	s.l.BeginRewind(0, s.now)
	s.l.EndRewind(0, map[driver.Queue]int64{{Broker: "b"}: to}, nil)
}

// There is one case for each rule that classifies a repeated delivery.
func TestRepeatedDeliveries(t *testing.T) {
	t.Parallel()

	type counts struct{ Received, Lost, Duplicated, Retried, Replayed, Redelivered, NotReplayed, Dead, Left, Skipped int64 }
	tests := []struct {
		name string
		run  func(s *fixture)
		want counts
	}{
		{"twice without a cause", func(s *fixture) {
			s.get(0, 100, First)
			s.get(7, 8, Duplicated)
		}, counts{Received: 100, Duplicated: 1}},
		{"a retry comes", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.retry(7, 0, Retried)
		}, counts{Received: 100, Retried: 1}},
		{"a retry in place comes", func(s *fixture) { // orderly
			s.get(0, 100, First)
			s.fail(7)
			s.get(7, 8, Retried)
		}, counts{Received: 100, Retried: 1}},
		{"failed again before the retry comes: two are to come", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.l.ExpectRedelivery(0, s.now)
			s.get(7, 8, Redelivered)
			s.fail(7)
			s.retry(7, 0, Retried)
			s.retry(7, 1, Retried)
			s.retry(7, 2, Duplicated)
		}, counts{Received: 100, Retried: 2, Redelivered: 1, Duplicated: 1}},
		{"a retry comes twice", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.retry(7, 0, Retried)
			s.retry(7, 0, Duplicated)
		}, counts{Received: 100, Retried: 1, Duplicated: 1}},
		{"two attempts fail", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.retry(7, 0, Retried)
			s.fail(7)
			s.retry(7, 1, Retried)
		}, counts{Received: 100, Retried: 2}},
		{"a retry has not come", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
		}, counts{Received: 100, Left: 1}},
		{"a crash interrupts two handlers, and one message comes again", func(s *fixture) {
			s.get(0, 100, First)
			s.l.ExpectRedelivery(0, s.now)
			s.interrupt(7)
			s.interrupt(8)
			s.get(7, 8, Redelivered)
			s.get(7, 8, Duplicated) // an interruption allows no retry
		}, counts{Received: 100, Redelivered: 1, Duplicated: 1, Left: 1}},
		{"another member has got the message before the interruption is recorded", func(s *fixture) {
			s.get(0, 100, First)
			s.l.ExpectRedelivery(0, s.now)
			s.get(7, 8, Redelivered)
			s.interrupt(7)
		}, counts{Received: 100, Redelivered: 1}},
		{"the last attempt failed and is dead", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.retry(7, 0, Retried)
			s.fail(7)
			_, r := s.at(7)
			for range 2 { // other generators read it as well
				s.l.RecordDeadLetter(0, r)
			}
		}, counts{Received: 100, Retried: 1, Dead: 1}},
		{"dead without ever having come", func(s *fixture) {
			s.get(0, 99, First)
			_, r := s.at(99)
			s.l.RecordDeadLetter(0, r)
		}, counts{Received: 99, Dead: 1, Skipped: 1}},
		{"a failed message comes from its place after a restart, and then as a retry", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.l.ExpectRedelivery(0, s.now)
			s.get(7, 8, Redelivered)
			s.retry(7, 0, Retried)
		}, counts{Received: 100, Retried: 1, Redelivered: 1}},
		{"a retry is redelivered", func(s *fixture) {
			s.get(0, 100, First)
			s.fail(7)
			s.retry(7, 0, Retried)
			s.l.ExpectRedelivery(0, s.now)
			s.retry(7, 0, Redelivered)
		}, counts{Received: 100, Retried: 1, Redelivered: 1}},
		{"what was not committed comes again once", func(s *fixture) {
			s.get(0, 40, First)
			s.pass(30 * time.Second)
			s.get(40, 100, First)
			s.l.ExpectRedelivery(0, s.now)
			s.get(40, 100, Redelivered)
			s.get(40, 41, Duplicated) // once only
			s.get(39, 40, Duplicated) // was committed
		}, counts{Received: 100, Redelivered: 60, Duplicated: 2}},
		{"two events, twice", func(s *fixture) {
			s.get(0, 100, First)
			s.l.ExpectRedelivery(0, s.now)
			s.l.ExpectRedelivery(0, s.now)
			s.get(90, 100, Redelivered)
			s.get(90, 100, Redelivered)
			s.get(90, 91, Duplicated)
		}, counts{Received: 100, Redelivered: 20, Duplicated: 1}},
		{"received soon after the event", func(s *fixture) {
			s.get(0, 50, First)
			s.pass(30 * time.Second)
			s.l.ExpectRedelivery(0, s.now)
			s.pass(3 * time.Second)
			s.get(50, 60, First)
			s.pass(10 * time.Second)
			s.get(60, 100, First)
			s.get(50, 60, Redelivered)
			s.get(60, 61, Duplicated)
		}, counts{Received: 100, Redelivered: 10, Duplicated: 1}},
		{"a queue first read soon after the event", func(s *fixture) {
			s.l.ExpectRedelivery(0, s.now)
			s.get(0, 100, First)
			s.get(0, 100, Redelivered)
			s.get(0, 1, Duplicated)
		}, counts{Received: 100, Redelivered: 100, Duplicated: 1}},
		{"stored twice is a duplicate whatever happened", func(s *fixture) {
			s.get(0, 100, First)
			s.l.ExpectRedelivery(0, s.now)
			_, r := s.at(7)
			r.Offset = 100
			if _, d := s.l.RecordDelivery(0, r); d != Duplicated {
				s.t.Errorf("is %d", d)
			}
		}, counts{Received: 100, Duplicated: 1}},
		{"a rewind", func(s *fixture) {
			s.get(0, 100, First)
			s.rewind(30)
			s.get(30, 100, Replayed)
			s.get(30, 31, Duplicated)
			s.get(29, 30, Duplicated)
		}, counts{Received: 100, Replayed: 70, Duplicated: 2}},
		{"a rewind that stops short", func(s *fixture) {
			s.get(0, 100, First)
			s.rewind(0)
			s.get(0, 80, Replayed)
		}, counts{Received: 100, Replayed: 80, NotReplayed: 20}},
		{"a rewind with messages that had not come before", func(s *fixture) {
			s.get(0, 90, First)
			s.rewind(50)
			s.get(50, 90, Replayed)
			s.get(90, 100, First)
		}, counts{Received: 100, Replayed: 40}},
		{"a rewind is overtaken by another", func(s *fixture) {
			s.get(0, 100, First)
			s.rewind(0)
			s.get(0, 20, Replayed)
			s.rewind(10)
			s.get(10, 100, Replayed)
		}, counts{Received: 100, Replayed: 110}},
		{"a rewind is overtaken, and had left one out", func(s *fixture) {
			s.get(0, 100, First)
			s.rewind(0)
			s.get(1, 20, Replayed)
			s.rewind(10)
			s.get(10, 100, Replayed)
		}, counts{Received: 100, Replayed: 109, NotReplayed: 1}},
		{"the replay begins before the place is known", func(s *fixture) {
			s.get(0, 100, First)
			s.l.BeginRewind(0, s.now)
			s.get(50, 60, Replayed)
			s.get(40, 41, Replayed) // which turns out to be before the place
			s.l.EndRewind(0, map[driver.Queue]int64{{Broker: "b"}: 50}, nil)
			s.get(60, 100, Replayed)
		}, counts{Received: 100, Replayed: 50, Duplicated: 1}},
		{"a rewind that fails", func(s *fixture) {
			s.get(0, 100, First)
			s.l.BeginRewind(0, s.now)
			s.get(40, 41, Replayed)
			s.l.EndRewind(0, nil, nil)
			s.get(50, 51, Duplicated)
		}, counts{Received: 100, Duplicated: 2}},
		{"members come in the midst of the replay", func(s *fixture) {
			s.get(0, 100, First)
			s.pass(30 * time.Second) // all of it is committed
			s.rewind(20)
			s.get(20, 60, Replayed)
			s.l.ExpectRedelivery(0, s.now)
			s.get(20, 60, Redelivered)
			s.get(19, 20, Duplicated)
			s.pass(10 * time.Second) // nothing is in progress any more
			s.get(60, 100, Replayed)
			s.pass(30 * time.Second)
			s.l.ExpectRedelivery(0, s.now)
			s.get(70, 71, Duplicated)
		}, counts{Received: 100, Replayed: 80, Redelivered: 40, Duplicated: 2}},
		{"what was in hand at the rewind comes, and again", func(s *fixture) {
			s.get(0, 90, First)
			s.rewind(50)
			s.get(90, 95, First) // in progress
			s.get(50, 90, Replayed)
			s.get(90, 95, Redelivered)
			s.get(95, 100, First)
		}, counts{Received: 100, Replayed: 40, Redelivered: 5}},
		{"what was in hand at the rewind, below others that were done, comes, and again", func(s *fixture) {
			s.get(0, 60, First)
			s.get(62, 90, First) // 60 and 61 take long
			s.rewind(50)
			s.get(60, 62, First)
			s.get(50, 60, Replayed)
			s.get(60, 62, Redelivered)
			s.get(62, 90, Replayed)
			s.get(90, 100, First)
			s.get(60, 64, Duplicated) // once only
			s.get(49, 50, Duplicated) // was through before, and is not replayed
		}, counts{Received: 100, Replayed: 38, Redelivered: 2, Duplicated: 5}},
		{"what was in hand at the rewind does not tell how far the replay is", func(s *fixture) {
			s.get(0, 90, First)
			s.rewind(0)
			s.get(90, 95, First) // in progress
			s.get(0, 20, Replayed)
			s.pass(25 * time.Second)
			s.get(20, 40, Replayed)
			s.l.ExpectRedelivery(0, s.now)
			s.get(20, 40, Redelivered)
			s.get(40, 90, Replayed)
			s.get(90, 95, Redelivered)
			s.get(95, 100, First)
		}, counts{Received: 100, Replayed: 90, Redelivered: 25}},
		{"members come when what was in hand at the rewind has come again", func(s *fixture) {
			s.get(0, 90, First)
			s.rewind(0)
			s.get(90, 100, First) // in progress
			s.get(0, 90, Replayed)
			s.get(90, 100, Redelivered)
			s.pass(10 * time.Second)
			s.l.ExpectRedelivery(0, s.now)
			s.get(90, 100, Redelivered)
		}, counts{Received: 100, Replayed: 90, Redelivered: 20}},
		{"a replay is in hand when the next rewind goes to a later place", func(s *fixture) {
			s.get(0, 100, First)
			s.rewind(0)
			s.get(0, 50, Replayed)
			s.l.BeginRewind(0, s.now)
			s.get(50, 55, Replayed) // in progress
			s.l.EndRewind(0, map[driver.Queue]int64{{Broker: "b"}: 70}, nil)
			s.get(70, 100, Replayed)
		}, counts{Received: 100, Replayed: 85}},
		{"ahead: what is skipped is not lost", func(s *fixture) {
			s.get(0, 50, First)
			s.rewind(80)
			s.get(80, 100, First)
		}, counts{Received: 70, Skipped: 30}},
		{"ahead, and back again", func(s *fixture) {
			s.get(0, 50, First)
			s.rewind(80)
			s.get(80, 100, First)
			s.rewind(40)
			s.get(40, 50, Replayed)
			s.get(50, 79, First) // 79 does not come
			s.get(80, 100, Replayed)
		}, counts{Received: 99, Replayed: 30, Lost: 1}},
		{"ahead from what had been committed", func(s *fixture) {
			s.get(0, 10, First)
			s.get(20, 50, First) // 10 to 19 were in progress
			s.l.BeginRewind(0, s.now)
			at := driver.Queue{Broker: "b"}
			s.l.EndRewind(0, map[driver.Queue]int64{at: 80}, map[driver.Queue]driver.Position{at: {Committed: 10}})
			s.get(80, 100, First)
		}, counts{Received: 60, Skipped: 40}},
	}

	for _, c := range tests {
		t.Run(strings.ReplaceAll(c.name, " ", "_"), func(t *testing.T) {
			t.Parallel()

			s := newFixture(t, Group{})
			s.send(0, 100)
			c.run(s)
			path := t.TempDir() + "/ledger.bin"
			got := s.l.finishBySubscriber(func(int) bool { return true })
			g := got.Groups[0]
			f := counts{g.Received, g.Lost, g.Duplicated, g.Retried, g.Replayed, g.Redelivered, g.NotReplayed, g.Dead, g.Left, g.Skipped}
			checkBalance(t, got)
			if f != c.want {
				t.Errorf("got  %+v\nwant %+v", f, c.want)
			}
			skipped, _ := g.SkippedOffsets.Get()
			if named := g.Lost + g.Duplicated + g.NotReplayed + min(g.Lost, skipped); int64(len(got.Violations)) > named {
				t.Errorf("%d violations are named, %d counted", len(got.Violations), named)
			}

			saved(t, s.l, path)
			state, err := readState(path)
			if err != nil {
				t.Fatal(err)
			}

			again := state.summarize()
			if d := cmp.Diff(got, again); d != "" {
				t.Errorf("read back (-before +after):\n%s", d)
			}
		})
	}
}

// TestLostAcknowledgements: a message that was popped comes by the retry topic when its
// acknowledgement got lost. An event explains that once, for as long as brokers wait.
func TestLostAcknowledgements(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{InvisibleTime: time.Minute})
	s.send(0, 10)
	s.get(0, 10, First)
	s.retry(1, 0, Duplicated)
	s.l.ExpectRedelivery(0, s.now)
	s.pass(time.Minute)
	s.retry(2, 1, Redelivered)
	s.retry(2, 2, Duplicated)
	s.l.ExpectRedelivery(0, s.now)
	s.retry(2, 3, Redelivered)
	s.pass(time.Minute + 2*reviveDelay)
	s.retry(3, 4, Duplicated)
}

// Without offsets, an event explains one repeat of each message, for a limited time.
func TestRedeliveryWithoutOffsets(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 3)

	get := func(seq int64, want delivery) {
		t.Helper()
		_, r := s.at(seq)
		r.Offset = -1
		if _, d := s.l.RecordDelivery(0, r); d != want {
			t.Errorf("message %d is %d, want %d", seq, d, want)
		}
	}

	for seq := range int64(3) {
		get(seq, First)
	}

	get(0, Duplicated)
	s.l.ExpectRedelivery(0, s.now)
	get(1, Redelivered)
	get(1, Duplicated)
	s.pass(requeueWindow)
	get(2, Duplicated)
}

// A replay is pending, not failed, until the group has passed it.
func TestMissingReplay(t *testing.T) {
	t.Parallel()

	for all, want := range map[bool][2]int64{false: {0, 90}, true: {90, 0}} {
		s := newFixture(t, Group{})
		s.send(0, 100)
		s.get(0, 100, First)
		s.rewind(0)
		s.get(0, 10, Replayed)
		got := s.l.finishBySubscriber(func(int) bool { return all })
		if got.NotReplayed != want[0] || got.NotReached != want[1] || got.Groups[0].NotReached != want[1] {
			t.Errorf("consumed all %v: not replayed %d, not reached %d, want %v", all, got.NotReplayed, got.NotReached, want)
		}
	}
}

// A run that is rewound every minute keeps only a few rewinds, but all counts.
func TestRewindsAndEventsAreBounded(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 100)
	s.get(0, 100, First)

	for i := range int64(50) {
		s.l.ExpectRedelivery(0, s.now)
		s.rewind(0)
		s.get(i%2, 100, Replayed) // what one leaves out the next brings
		s.pass(time.Minute)
	}

	got := s.l.finishBySubscriber(func(int) bool { return true })
	if got.Replayed != 50*100-25 || got.NotReplayed != 1 || got.Duplicated != 0 {
		t.Errorf("replayed %d, not %d, duplicated %d", got.Replayed, got.NotReplayed, got.Duplicated)
	}

	q := s.l.Ledger.subscribers[0].queues[0]
	if len(q.rewinds) != maxRewinds || len(q.windows) != MaxEvents {
		t.Errorf("%d rewinds and %d windows are kept", len(q.rewinds), len(q.windows))
	}
}

// TestReplayIsFollowed: how far a replay has come.
func TestReplayIsFollowed(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{})
	s.send(0, 100)
	s.get(0, 100, First)
	s.rewind(40)
	s.get(40, 70, Replayed)
	if expected, replayed := s.l.ReplayProgress(0); expected != 60 || replayed != 30 {
		t.Errorf("%d of %d", replayed, expected)
	}
}

// TestOrder: the order of each key, or of each queue, of first deliveries.
func TestOrder(t *testing.T) {
	t.Parallel()

	type got struct {
		seq        int64
		key        string
		queue      int32
		outOfOrder bool
	}

	for name, c := range map[string]struct {
		producer Producer
		tags     string
		keys     int // remembered at the end
		in       []got
	}{
		"keys": {Producer{Topic: "t"}, "*", 2,
			[]got{{0, "a", 0, false}, {3, "a", 0, false}, {6, "b", 0, false}, {1, "a", 0, true}, {2, "a", 0, true}, {4, "a", 0, false}}},
		"key moves": {Producer{Topic: "t"}, "*", 1, []got{{0, "a", 0, false}, {3, "a", 1, false}, {1, "a", 0, true}}},
		"gaps":      {Producer{Topic: "t"}, "*", 1, []got{{5, "a", 0, false}, {9, "a", 0, false}}},
		"queues": {Producer{Topic: "t"}, "*", 2,
			[]got{{0, "", 0, false}, {3, "", 0, false}, {1, "", 1, false}, {2, "", 0, true}}},
		"lives end": {Producer{Topic: "t", MessagesPerKey: 3}, "*", 1,
			[]got{{0, "a", 0, false}, {2, "a", 0, false}, {1, "a", 0, true}, {3, "b", 0, false}}},
		"part of a life": {Producer{Topic: "t", MessagesPerKey: 3, Steps: []string{"x", "y", "z"}}, "x || z", 0,
			[]got{{0, "a", 0, false}, {2, "a", 0, false}}},
	} {
		l := newDirect(Config{
			Run: 1, Producers: []Producer{c.producer}, Groups: []Group{{Name: "g", Topic: "t", Tags: c.tags}}, Ordered: true,
		})
		l.accounts[0].recordSend(0, 10)
		l.accounts[0].acked.AddRange(0, 10)

		for i, m := range c.in {
			before, _ := l.Counts()
			r := &driver.Received{Key: m.key, Tag: "x", Broker: "b", Queue: m.queue, Offset: int64(i)}
			l.recordOwn(0, r, payload.Identity{Run: 1, Sequence: m.seq})
			after, _ := l.Counts()
			if out := after.OutOfOrder > before.OutOfOrder; out != m.outOfOrder {
				t.Errorf("%s: message %d (%+v) is out of order: %v", name, i, m, out)
			}
		}

		if n := len(l.accounts[0].subscriptions[0].order.young); n != c.keys {
			t.Errorf("%s: %d keys are remembered, want %d", name, n, c.keys)
		}
	}
}

// TestKeysWithoutEndAreBounded: when nobody knows how long a key lives, those
// not seen for longest are forgotten, and the others are still checked.
func TestKeysWithoutEndAreBounded(t *testing.T) {
	t.Parallel()

	const limit = 1000
	o := newKeyOrder(0)
	o.limit = limit

	for seq := range int64(3 * limit) {
		o.check(&receipt{flags: flagHasKey, key: seq, sequence: seq}, true, 0)
	}

	if n := len(o.young) + len(o.old); n > 2*limit {
		t.Errorf("%d keys are remembered", n)
	}

	for _, c := range []struct {
		name          string
		key, sequence int64
		want          orderResult
	}{
		{"a late message of a remembered key", 3*limit - limit/2, 5, overtaken},
		{"a late message of a forgotten key", 10, 6, orderUnknown},
		{"the next late message of that key", 10, 7, orderUnknown},
		{"a new message of a forgotten key", 11, 3 * limit, inOrder},
	} {
		if got, _ := o.check(&receipt{flags: flagHasKey, key: c.key, sequence: c.sequence}, true, 0); got != c.want {
			t.Errorf("%s: result %d, want %d", c.name, got, c.want)
		}
	}
}

// A proxy keeps the messages of a crashed member invisible until it has noticed the crash.
func TestLateRevivalAfterCrash(t *testing.T) {
	t.Parallel()

	s := newFixture(t, Group{InvisibleTime: 10 * time.Second})
	s.send(0, 2)
	s.get(0, 2, First)

	s.l.ExpectRedelivery(0, s.now)
	s.l.ExpectCrash(0, s.now)
	s.pass(5 * time.Second)
	s.l.ExpectRedelivery(0, s.now) // the replacement joins

	s.pass(clientExpiry)
	s.retry(0, 0, Redelivered)
	s.pass(time.Minute)
	s.retry(1, 1, Duplicated)
}
