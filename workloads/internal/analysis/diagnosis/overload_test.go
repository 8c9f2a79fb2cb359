package diagnosis

import (
	"cmp"
	"strings"
	"testing"

	"rmqbench/results"
)

func TestOverloadFindings(t *testing.T) {
	t.Parallel()

	type progress = results.GroupProgress
	for want, change := range map[string]func(*progress){
		"fallsBehind: at 5,000 messages a second, it falls behind after 40 s, and needs 6 members instead of 2": func(*progress) {},

		"needs 8 members instead of 2":             func(g *progress) { g.Offsets.Queues = 8 },
		"needs 6 queues instead of 4":              func(g *progress) { g.Offsets.Queues = 4 },
		"it falls behind at once":                  func(g *progress) { g.Overload.FromMillis = 200 },
		"at up to 10,000 messages a second":        func(g *progress) { g.Overload.PeakInflow = 10_000 },
		"it manages 1,760/s; its backlog":          func(g *progress) { g.Overload.Members = 1 },
		"it has no members":                        func(g *progress) { g.Overload.Members = 0 },
		"needs 3.0 times as many threads":          func(g *progress) { g.Overload.Members = -1 },
		"its offsets hardly move":                  func(g *progress) { g.Overload.Rate = 0 },
		"only 1 of its 12 queues has a backlog":    func(g *progress) { g.Overload.QueuesBehind = 1 },
		"it slows down to 1,760/s":                 func(g *progress) { g.Overload.BestRate = 4000 },
		"could not be read for 5 s":                func(g *progress) { g.Offsets.UnreadMillis = 5000 },
		"it manages 1,760/s, and a busy member 88": func(*progress) {},
		"run 6 members, or give each more threads (": func(g *progress) {
			g.Offsets.Queues = 4
			g.Offsets.Pops = true
		},
		"consumerThreads: at 5,000 messages a second, it falls behind after 40 s, and needs 6 queues instead": func(g *progress) {
			g.Name = "g"
			g.Watched = false
		},
	} {
		g := progress{
			Name:    "app",
			Watched: true,
			Trend:   &results.Trend{Rate: 4000},
			Offsets: &results.OffsetReads{Queues: 12, CommitMillis: 5000},
			Overload: &results.Overload{
				FromMillis: 40_000, Millis: 20_000, Open: true, Rise: 66_000,
				Members: 2, Inflow: 5000, PeakInflow: 5000, Rate: 1760, QueuesBehind: 12,
			},
		}
		change(&g)

		found := diagnose(t, func(m *model) {
			if !g.Watched {
				m.a.wait = 1e6
				m.a.processing = 25_000
				m.b = m.a
			}
			m.finish = func(run *results.Run, _ *results.Samples) { run.Phases[0].Groups = []progress{g} }
		}).Findings

		if len(found) != 1 {
			t.Fatalf("%s: found %+v", want, found)
		}
		f := found[0]
		if got := string(f.Cause) + ": " + f.What.Text + f.Evidence.Text + f.NextStep.Text; !strings.Contains(got, want) {
			t.Errorf("got %s; want %s", got, want)
		}
	}
}

// TestAdviceOnSize has one member with 10 threads and 8 queues, which manages 39 of 60 messages a second.
func TestAdviceOnSize(t *testing.T) {
	t.Parallel()

	type status = results.ConsumerStatus
	concurrent := func(minMillis, maxMillis float64) status {
		return status{Kind: results.ConsumerConcurrent, Threads: 10, MinHandlerMillis: minMillis, MaxHandlerMillis: maxMillis}
	}

	for name, c := range map[string]struct {
		status status
		events []results.Event
		want   results.Size
	}{
		"busy threads":         {status: concurrent(250, 255), want: results.Size{Threads: 17}},
		"idle threads":         {status: concurrent(20, 21)},
		"shared database":      {status: concurrent(50, 255)},
		"member left":          {status: concurrent(250, 255), events: []results.Event{{What: results.MembersLeft, Group: "app"}}},
		"POP's flow control":   {status: status{Kind: results.ConsumerPOP, Threads: 90}, want: results.Size{Members: 2}},
		"gRPC does not fetch":  {status: status{Kind: results.ConsumerGRPC}},
		"orderly":              {status: status{Kind: results.ConsumerOrderly, Threads: 20}, want: results.Size{Queues: 13}},
		"orderly, few threads": {status: status{Kind: results.ConsumerOrderly, Threads: 2}, want: results.Size{Threads: 4}},
		"orderly, failing":     {status: status{Kind: results.ConsumerOrderly, Threads: 20, FailedShare: 0.3}},
	} {
		run := &results.Run{Events: c.events, Watched: []results.WatchedGroup{{Name: "app", ConsumerStatus: c.status}}}
		found := watchFindings(run, &results.Phase{Groups: []results.GroupProgress{{
			Name:    "app",
			Watched: true,
			Offsets: &results.OffsetReads{Queues: 8, Pops: c.status.Kind == results.ConsumerPOP},
			Overload: &results.Overload{
				Millis: 40_000, Open: true, Rise: 840, Members: 1, Inflow: 60, PeakInflow: 60, Rate: 39, QueuesBehind: 8,
			},
		}}})

		if got := *cmp.Or(found[0].Size, new(results.Size)); got != c.want {
			t.Errorf("%s: got %+v, want %+v: %s", name, got, c.want, found[0].Message())
		}
	}
}
