package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/test/tools/bench/internal/features"
	"rmqbench/workloads/runner"
)

// The published comparisons are what their data generates.
func TestComparisonsAgreeWithData(t *testing.T) {
	t.Parallel()

	const root = "../../.."
	for _, p := range []comparisonPage{brokersPage, javaPage} {
		data, err := readJSON[comparison](filepath.Join(root, p.dataFile()), "restore it from the repository")
		if err != nil {
			t.Fatal(err)
		}

		files, err := p.generate(os.DirFS(root), data)
		if err != nil {
			t.Fatal(err)
		}

		for name, want := range files {
			if got, err := fs.ReadFile(os.DirFS(root), name); string(got) != want {
				t.Errorf("%s differs from what %s generates (%v): run `make compare-brokers BENCHFLAGS=-only=`", name, p.dataFile(), err)
			}
		}
	}
}

// Every system can run the workloads of its experiments.
func TestExperimentsAreValid(t *testing.T) {
	t.Parallel()

	for _, e := range experiments {
		for _, en := range e.entrants {
			_, err := runner.Prepare(t.Context(), runner.Options{
				Workload: filepath.Join("workloads", e.name+".yaml"), Profile: en.profile, Driver: en.driver,
				Set: slices.Concat(e.set, en.set),
			})
			if err != nil {
				t.Errorf("%s on %s: %v", e.name, en.name, err)
			}
		}
	}
}

func TestComparisonPage(t *testing.T) {
	t.Parallel()
	measured := func(cpu, p99 []float64) *series {
		return &series{Samples: map[string][]float64{cpuColumn.metric: cpu, "steady.send.p99": p99}}
	}
	priority := func(outcomes ...features.Support) []features.Result {
		return mapSlice(outcomes, func(o features.Support) features.Result {
			return features.Result{Experiments: []features.Experiment{{Feature: "priority", Outcome: o}}}
		})
	}
	c := comparison{
		Results: map[string]map[string]*series{"everyday": {
			rocketmq:  measured([]float64{400, 401, 402, 403, 404}, []float64{900, 901, 902, 903, unbounded}),
			refbroker: measured([]float64{200, 201, 202, 203, 204}, []float64{500, 700, 800, 900, 950}),
			"Kafka":   measured([]float64{100, 101, 102, 103, 104}, []float64{600, 650, 750, 850, 990}),
			"Artemis": measured([]float64{1, 2, 3, 4}, nil), // too few to win
		}},
		Features: map[string][]features.Result{
			rocketmq: priority(features.Works, features.Fails), refbroker: priority(features.NotOffered, features.Works),
		},
	}
	c.Results["everyday"]["Kafka"].Remarks = []string{"round 2: late"}
	page := pageWithParts("summary", "everyday", "batches", featuresPart, "circumstances")
	files, err := brokersPage.generate(fstest.MapFS{"docs/brokers.md": page}, c)
	if err != nil {
		t.Fatal(err)
	}
	wantInOrder(t, files["docs/brokers.md"],
		"Kafka has the lowest CPU time per message: 102 µs against 202 µs for refbroker. RocketMQ has 402 µs.\n",
		"Where refbroker loses", "CPU time per message is 202 µs against 102 µs for Kafka. The ratio is 1.98× (", ").\n",
		"send p99 is 800 µs against 750 µs for Kafka", "within the noise.\n",
		"| RocketMQ | **402 µs** (400 µs to 404 µs) | not measured | **902 µs** (900 µs to unbounded) |",
		"| Artemis | too few runs: 1 µs, 2 µs, 3 µs, 4 µs |", "- Kafka, round 2: late.\n", "has not been measured",
		"| priority | ✗ fails | ✓ works | not measured |")
	if svg := files["docs/images/brokers.svg"]; !strings.Contains(svg, ">102 µs<") || strings.Contains(svg, "2.50 µs") {
		t.Errorf("the chart must have the medians of five runs, and no others:\n%s", svg)
	}

	stored := comparison{Results: map[string]map[string]*series{"single": {rocketmq: {}}}}
	javaPage.update(&stored, c)
	if len(stored.Results["everyday"]) != 2 || len(stored.Results["single"]) != 1 || stored.Features != nil ||
		len(c.Results["everyday"]) != 4 {
		t.Errorf("the update of the page about Java gives %+v", stored)
	}
	brokersPage.update(&c, stored)
	if c.Results["single"] != nil {
		t.Error("the page about all brokers has taken an experiment that it does not show")
	}
}

// An invalid run counts and is named. Only a run that did not finish gives no sample.
func TestSeriesKeepsInvalidRuns(t *testing.T) {
	t.Parallel()

	s := series{Samples: map[string][]float64{}}
	for i, status := range []results.Status{results.Invalid, results.Incomplete} {
		s.add(i+1, &results.Record{Run: results.Run{
			Verdict: results.Verdict{Status: status, Reasons: []i18n.Message{{Text: "late"}}}, Nodes: []results.Node{{PeakAnonBytes: 7}},
			Profile: results.Profile{Durability: new(results.Durability)},
		}}, []column{{metric: "nodes.peakAnonBytes"}}, nil)
	}

	want := []string{"round 1: late", "round 2: the run did not finish, and gives no sample: late"}
	if !slices.Equal(s.Samples["nodes.peakAnonBytes"], []float64{7}) || !slices.Equal(s.Remarks, want) {
		t.Errorf("got %+v", s)
	}
}
