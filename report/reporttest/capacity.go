package reporttest

import (
	"fmt"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Capacity returns a finished search on an external cluster, whose brokers are too few for its target rate.
func Capacity() *results.Capacity {
	finding := results.Finding{
		Symptom:  results.SymptomSlowSends,
		Where:    results.WholeCluster,
		Cause:    results.CauseDisk,
		What:     i18n.Plain("its disk is slow"),
		Evidence: i18n.Plain("sends waited 310 ms for the store"),
		NextStep: i18n.Plain("use faster disks"),
	}
	limit := sampleLimit()

	return &results.Capacity{
		Schema:     results.CapacitySchema,
		Started:    time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		Finished:   time.Date(2026, 1, 2, 3, 7, 35, 0, time.UTC),
		Tested:     sampleCluster(),
		Brokers:    2,
		Replicas:   2,
		Thresholds: []string{"spike.send.p99 <= 500ms", "lost == 0"},
		PeakPhase:  "spike",
		MeanShare:  0.45,
		MaxRate:    300_000,
		Inputs: results.CapacityInputs{
			Target: 100_000, Average: 5000, Headroom: 0.3, Retention: 72 * 3600, Backlog: 1e6, Outage: 1800,
		},

		Limit:         limit,
		Confirmations: []results.Confirmation{{Dir: "02", Rate: 38_400, Scale: 1}},
		BrokerDown: &results.BrokerDown{
			Dir:    "03",
			Broker: "broker-a",
			Search: results.Search{
				End:        results.SearchFound,
				Rate:       19_100,
				HeldMillis: 16_667,
				Miss:       &results.Miss{Kind: results.MissPendingSends, Rate: 20_800, Throughput: 19_700},
			},
		},
		Basis: results.PlanBasis{BodyBytes: 1100, StoredBytes: 1364, DrainRate: 90_000, StrongestBroker: "broker-a"},

		Result: results.CapacityResult{
			Rate:       38_400,
			Confirmed:  true,
			Miss:       limit.Miss,
			Bottleneck: results.BottleneckBrokers,
			Finding:    &finding,
		},
		Plan: &results.CapacityPlan{
			Target:        100_000,
			Average:       5000,
			NeededBrokers: 8,
			Masters:       9,
			DiskBytes:     2.946e11,
			CacheBytes:    1.023e9,
			BacklogIdle:   11.1,
			BacklogBusy:   11.8,
			OutageBusy:    105.9,
		},
	}
}

func sampleCluster() results.Run {
	run := results.Run{
		Workload:    results.Workload{Name: "flashsale", File: "flashsale.yaml"},
		Profile:     results.Profile{Name: "external", Kind: "external"},
		Driver:      "wire",
		Command:     []string{"rmqbench", "capacity", "flashsale.yaml", "--namesrv", "10.0.0.1:9876", "--target", "100k/s"},
		Environment: results.Environment{Cores: 8, CPU: "a processor"},
		Nodes:       []results.Node{{Name: "namesrv", Role: "namesrv", Address: "10.0.0.1:9876"}},
	}

	for _, name := range []string{"broker-a", "broker-b"} {
		run.Nodes = append(run.Nodes, results.Node{Name: name, Role: "broker", Version: "5.3.3"})
	}
	return run
}

// sampleLimit returns a rise, a second overload and a hold.
func sampleLimit() *results.CapacityLimit {
	limit := &results.CapacityLimit{
		Dir:       "01",
		Search:    results.Search{End: results.SearchFound, Rate: 38_400, HeldMillis: 50_000},
		Latency:   results.CapacityLatency{Operation: results.OpSend, Metric: "p99"},
		Latencies: map[string]results.Latency{},
	}

	at := int64(3000)
	for i, step := range []struct {
		rate float64
		p99  int64
	}{{4000, 900}, {8000, 950}, {16_000, 1100}, {32_000, 3100}, {64_000, 900_000}, {41_600, 600_000}, {38_400, 5800}} {
		s := results.SearchStep{Phase: fmt.Sprint("step-", i+1), Rate: step.rate, FromMillis: at, Millis: 2000}
		if step.rate > 39_600 {
			s.Miss = &results.Miss{Kind: results.MissPendingSends, Rate: step.rate, Throughput: 39_600, OverloadMillis: 2600}
			limit.Miss = s.Miss
			at += 1000
		}
		if step.rate == limit.Rate {
			s.Hold = true
			s.Millis = limit.HeldMillis
		}

		at += s.Millis
		limit.Steps = append(limit.Steps, s)
		limit.Latencies[s.Phase] = results.Latency{Count: 1e5, P50: new(step.p99 / 8), P99: &step.p99}
	}
	return limit
}
