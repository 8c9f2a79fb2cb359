package main

import (
	"path/filepath"
	"testing"

	"rmqbench/workloads/language"
)

// The table has the median of the comparisons within the pairs, which is not the comparison of the medians.
func TestClientTable(t *testing.T) {
	t.Parallel()

	samples := map[string]map[string][]sample{}
	for _, r := range clientStage.rows {
		samples[r.name] = map[string][]sample{}
	}

	for _, pair := range [][2]clientRound{
		{{Send: 1000, Consume: 1000, P50: 300, ServiceTime: 200}, {Send: 900, Consume: 700, P50: 550, ServiceTime: 190}},
		{{Send: 2000, Consume: 1000, P50: 400, ServiceTime: 200}, {Send: 1200, Consume: 790, P50: 500, ServiceTime: 195}},
		{{Send: 3000, Consume: 1000, P50: 200, ServiceTime: 200}, {Send: 2400, Consume: 990, P50: 410, ServiceTime: 220}},
	} {
		first := clientSample(pair[0], pair[1])
		first.derived[clientStage.rows[0].name] = sample{Value: first.Value}
		for name, s := range first.derived {
			samples[name][goName] = append(samples[name][goName], s)
		}
	}

	data := dataset{clientStage.name: {Samples: samples}}
	wantInOrder(t, pages{data, data.lines([]stage{clientStage})}.client(),
		"| 2,000 msg/s | 1,200 msg/s | 80 % of the loop | 60 to 90 | 3 | at least 80: met |",
		"| 1,000 msg/s | 790 msg/s | 79 % of the loop | 70 to 99 | 3 | at least 80: MISSED |",
		"| 300 µs | 500 µs | 210 µs more | 100 to 250 | 3 | at most 200: MISSED |",
		"| 200 µs | 195 µs | -5 µs more | -10 to 20 | 3 |  |")
}

func TestBareLoopWorkloadIsValid(t *testing.T) {
	t.Parallel()

	if _, err := language.Load(filepath.Join("workloads", "bare-loop.yaml"), language.Options{}); err != nil {
		t.Error(err)
	}
}
