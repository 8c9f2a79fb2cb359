package generator

import (
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
)

// TestKeyed: only groups that keep their keys in order send each key to one queue.
func TestKeyed(t *testing.T) {
	t.Parallel()
	g, _ := manualGenerator(t,
		"producers: {a: {ordered: true, keys: uniform}, b: {keys: uniform}}\nphases: {p: {duration: 1s, arrivals: {a: 1/s, b: 1/s}}}")
	if !g.pacers[0].keyed || g.pacers[1].keyed {
		t.Errorf("keys share a queue: %v in the ordered group, %v in the other", g.pacers[0].keyed, g.pacers[1].keyed)
	}
}

// TestUsersStayInTheirPhase: a message that a user sends just after the end of a phase
// belongs to that phase for consumers, too.
func TestUsersStayInTheirPhase(t *testing.T) {
	t.Parallel()

	g, advance := manualGenerator(t, "consumers: {c: }"+oneSecond)
	advance(time.Second)
	u := &user{pacer: g.pacers[0], outcome: make(chan driver.Outcome, 1)}
	u.sendNext()
	<-u.outcome
	if k := g.clock.PhaseAt(u.message.Intended.Sub(g.clock.Start)); k != u.phase {
		t.Errorf("consumers count it in phase %d", k)
	}
}

// The generator is the limit if it does not use up the window.
func TestMaxNamesTheGenerator(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		burst  int // sends that the generator makes before the first has a result
		blamed bool
	}{{4, true}, {100, false}} {
		w := &sendWindow{size: 1, SendWindow: results.SendWindow{Max: 64}}
		now := time.Now()
		for range 100 {
			n := 0
			for n < c.burst && w.acquire(true) {
				n++
			}

			sent := now
			now = now.Add(time.Duration(n) * time.Millisecond)
			for range n {
				w.release(driver.Acked, sent, now)
			}
		}

		if w.ByGenerator > w.ByTarget+w.ByMax != c.blamed {
			t.Errorf("%+v: %+v", c, w.SendWindow)
		}
	}
}

// BenchmarkPacer measures the whole cost of a message except for waiting and sending. Its inverse is the
// highest rate that one pacer can offer.
func BenchmarkPacer(b *testing.B) {
	for _, kind := range []workloads.ContentKind{workloads.ContentZero, workloads.ContentRandom, workloads.ContentJSON} {
		b.Run(string(kind), func(b *testing.B) {
			plan := parsePlan(b,
				"producers: {p: {count: 8, size: 1KiB}}\nphases: {a: {duration: 1h, arrivals: {rate: 1000000/s, process: poisson}}}")
			plan.Producers[0].Content = workloads.Content{Kind: kind, Template: `{"n":{{sequence}}}`}
			g := idleGenerator(b, plan, nil)
			p := g.pacers[0]
			l := ledger.New(g.cfg.Layout.LedgerConfig())
			b.ReportAllocs()

			for b.Loop() {
				a, _ := p.schedule.Next()
				p.sendArrival(a, false)
				if a.Number%20_000 == 0 { // a round, which is not the pacer's work
					b.StopTimer()
					must(b, l.Import([]*ledger.Entries{g.records.journal.Take(time.Now().UnixNano(), false)}))
					b.StartTimer()
				}
			}
		})
	}
}
