package results

import (
	"strings"
	"testing"
)

// balancedRun has two consumer groups, of which g received one delayed message early and one with a negative latency.
func balancedRun() *Run {
	send := Operation{Name: OpSend, Planned: 10, Count: 7, Errors: map[string]int64{"timeout": 1, "SYSTEM_BUSY": 1, "dropped": 1}}
	receive := Operation{Name: OpReceive, Count: 5, NegativeTime: 1, Latency: Latency{Count: 2}}
	delivery := Operation{Name: OpDelivery, Count: 2, Latency: Latency{Count: 1}}

	part := func(o Operation, group, broker string) Operation {
		o.Group = group
		o.Broker = broker
		return o
	}

	return &Run{
		Phases: []Phase{{
			Name:       "p",
			Operations: []Operation{send, receive, delivery, part(receive, "g", ""), part(delivery, "g", "")},
			Brokers:    []Operation{part(send, "", "b"), part(receive, "", "b"), part(delivery, "", "b")},
		}},
		Ledger: Ledger{Sent: 9, Acked: 6, RolledBack: 1, Failed: 1, Unknown: 1, Received: 5, Lost: 1, Left: 1, Groups: []GroupLedger{
			{Name: "g", Expected: 6, Unacknowledged: 1, Unretried: 1, Received: 5, Lost: 1, Left: 1, Skipped: 1}, {Name: "h",
				Expected: -1},
		}},
	}
}

func TestImbalances(t *testing.T) {
	t.Parallel()

	for law, damage := range map[string]func(l *Ledger, p *Phase){
		"":      func(*Ledger, *Phase) {},
		"sent":  func(l *Ledger, _ *Phase) { l.Sent++ },
		"group": func(l *Ledger, _ *Phase) { l.Groups[0].Skipped++ },
		"ledgerGroups": func(l *Ledger, _ *Phase) {
			l.Lost = 2
			l.Left = 0
		},
		"received": func(_ *Ledger, p *Phase) {
			p.Operations[3].Group = "h"
			p.Operations[4].Group = "h"
		},
		"outcomes": func(l *Ledger, _ *Phase) {
			l.Failed = 2
			l.Unknown = 0
		},
		"planned": func(_ *Ledger, p *Phase) { p.Operations[0].Planned++ },
		"histograms": func(_ *Ledger, p *Phase) {
			p.Operations[2].Count = 3
			p.Operations[4].Count = 3
			p.Brokers[2].Count = 3
		},
		"groups":  func(_ *Ledger, p *Phase) { p.Operations[3].Completed++ },
		"brokers": func(_ *Ledger, p *Phase) { p.Brokers = p.Brokers[1:] },
	} {
		for _, usage := range []*GeneratorStats{{}, nil} {
			r := balancedRun()
			got := ""
			want := law
			r.Generators = []GeneratorShare{{Usage: usage}}
			damage(&r.Ledger, &r.Phases[0])

			for _, m := range r.Imbalances() {
				got += strings.TrimPrefix(m.Code, "imbalance.")
				t.Log(m.Text)
			}

			if usage == nil && (law == "outcomes" || law == "planned") {
				want = ""
			}
			if got != want {
				t.Errorf("died %v: %v, want %q", usage == nil, r.Imbalances(), want)
			}
		}
	}
}
