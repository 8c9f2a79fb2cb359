package main

import (
	"math"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/capacity"
)

func TestBrokersPageBeginsWithLosses(t *testing.T) {
	t.Parallel()
	priority := func(outcomes ...results.Support) (m measurement) {
		for _, o := range outcomes {
			m.Features = append(m.Features, results.FeatureTarget{Experiments: []results.Experiment{{Feature: i18n.Plain("priority"), Outcome: o}}})
		}
		return m
	}
	load := func(met, missed float64, p99 ...float64) measurement {
		return measurement{Met: met, Missed: missed, Samples: map[string][]float64{"steady.send.p99": p99}}
	}
	page := brokersPage{
		"RocketMQ/features": priority(results.Works, results.Fails), "refbroker/features": priority(results.NotOffered, results.Works),
		"RocketMQ/load": load(3000, 4500, 4000, 4100, 4200, math.MaxFloat64), "refbroker/load": load(4500, 0, 500, 510, 520, 530),
		"Kafka/load": load(7000, 10000, 1000, 1010, 1020, 1030),
	}.markdown()
	rest := page
	for _, want := range []string{
		"Where RocketMQ loses", "priority: fails, but works on refbroker", "misses the threshold at 4,500/s, and Kafka meets it at 7,000/s",
		"send p99: ", "of refbroker", "worse", "Where refbroker loses\n\n- In nothing", // a lower bound is no loss
		"| priority | ✗ fails (guide: no) | ✓ works | not measured |", "| 3,000/s to 4,500/s | at least 4,500/s |", "to unbounded; 4)",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of place in\n%s", want, page)
		}
	}
}

func TestInvalidRunGivesNoSample(t *testing.T) {
	t.Parallel()
	m := measurement{Samples: map[string][]float64{}}
	late := &results.Record{Run: results.Run{Verdict: results.Verdict{Status: results.Invalid, Reasons: []string{"late"}},
		Faults: []results.Fault{{Action: "kill", Gap: map[string]int64{results.GapClient: 5}}}}}
	if m.add(late) || outcomeOf(&late.Run) != capacity.Invalid || len(m.Samples) > 0 || len(m.Notes) != 1 {
		t.Errorf("got %+v", m)
	}
}

func TestKillOfAnUnrecoveredClusterGivesNoSample(t *testing.T) {
	t.Parallel()
	kill := func(ready int, gap int64) results.Fault {
		return results.Fault{Action: "kill", Ready: ready, Gap: map[string]int64{results.GapClient: gap}}
	}
	m := measurement{Samples: map[string][]float64{}}
	err := m.addKills(&results.Record{Run: results.Run{
		Verdict: results.Verdict{Status: results.Valid}, Nodes: make([]results.Node, 1),
		Profile: results.Profile{Durability: new(results.Durability)}, Faults: []results.Fault{kill(2, 5), kill(1, 50), kill(2, 7)},
	}})
	if err != nil || !slices.Equal(m.Samples["kill.client"], []float64{5000, 7000}) || !strings.HasPrefix(m.Notes[0], "1 of 3 kills") {
		t.Errorf("got %+v, %v", m, err)
	}
}
