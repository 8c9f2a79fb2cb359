package diagnosis

import (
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
		"it manages 1,700/s; its backlog":          func(g *progress) { g.Overload.Members = 1 },
		"it has no members":                        func(g *progress) { g.Overload.Members = 0 },
		"give it 2.9 times as many members":        func(g *progress) { g.Overload.Members = -1 },
		"its offsets hardly move":                  func(g *progress) { g.Overload.Rate = 0 },
		"only 1 of its 12 queues has a backlog":    func(g *progress) { g.Overload.QueuesBehind = 1 },
		"it slows down to 1,700/s, and recovers":   func(g *progress) { g.Overload.Open = false },
		"its commits were up to 5 s apart":         func(*progress) {},
		"it manages 1,700/s, and a busy member 85": func(*progress) {},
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
				Members: 2, Inflow: 5000, PeakInflow: 5000, Rate: 1700, QueuesBehind: 12,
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
