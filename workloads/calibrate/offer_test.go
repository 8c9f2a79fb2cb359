package calibrate

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/resources"
)

// This file compares the rate that the load engine reaches with the wire driver to the
// limit that calibration measures.

// offerPlan is a rate of messages as calibration sends them, from a group of
// four producers: one pacer has them all.
func offerPlan(rate float64, length time.Duration) *workloads.Plan {
	return &workloads.Plan{
		Name: "offer", Seed: 1, Topics: []workloads.Topic{{Name: "calibrate", Queues: echoQueues}},
		Producers: []workloads.Producer{{
			Name: "p", Topic: "calibrate", Count: 4, MaxInFlight: 4096, Timeout: 30 * time.Second,
			Size: workloads.Dist{Kind: workloads.DistFixed, A: bodySize}, Content: workloads.Content{Kind: workloads.ContentRandom},
		}},
		Phases: []workloads.Phase{{Name: "all", Duration: length, Arrivals: []workloads.Arrivals{{
			Producer: "p", Process: workloads.Poisson, Rate: []workloads.RatePoint{{PerSecond: rate}},
		}}}},
		Limits: workloads.Limits{LatenessP99: time.Second, DropShare: 1, Interval: time.Second},
	}
}

// offered is the result of a run at one rate.
type offered struct {
	planned, acked int64
	rate           float64       // of messages until the last had left
	behind         time.Duration // the greatest lateness
	late           time.Duration // p99.9
	allocs         float64       // of each message, those of setting up included
}

func offer(tb testing.TB, d driver.Driver, rate float64, length time.Duration) offered {
	tb.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, err := load.Run(tb.Context(), load.Config{
		Plan: offerPlan(rate, length), Driver: d, Log: slog.New(slog.DiscardHandler),
		Scope: load.Scope{Policy: resources.Policy{RunID: "offer"}},
	})
	if err != nil {
		tb.Fatal(err)
	}

	runtime.ReadMemStats(&after)
	send := r.Phases[0].Operations[0]
	late := r.Generator.Lateness
	o := offered{planned: send.Planned, acked: send.Count, behind: time.Duration(late.Max) * time.Microsecond}
	if late.P999 != nil {
		o.late = time.Duration(*late.P999) * time.Microsecond
	}

	o.rate = float64(o.acked) / (length + o.behind).Seconds()
	o.allocs = float64(after.Mallocs-before.Mallocs) / float64(max(1, o.acked))
	return o
}

// echoDriver returns a driver that is connected to an echo server.
func echoDriver(tb testing.TB) driver.Driver {
	tb.Helper()
	e, err := StartEcho(tb.Context(), echo())
	if err != nil {
		tb.Fatal(err)
	}

	tb.Cleanup(e.Close)
	d, err := wire.New(wire.Options{NameServers: []string{e.Address}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		tb.Fatal(err)
	}

	tb.Cleanup(func() { _ = d.Close() })
	return d
}

// BenchmarkOffer alternates between measuring the loopback limit and running the engine at shares of it. At a
// share of 1 it shows the highest rate that can be offered. It reports medians; -benchtime 5x makes five
// rounds.
func BenchmarkOffer(b *testing.B) {
	d := echoDriver(b)
	metrics := map[string][]float64{}
	note := func(name string, v float64) { metrics[name] = append(metrics[name], v) }
	for b.Loop() {
		limit := 0.
		for _, s := range throughputShapes {
			t, err := runRound(b.Context(), d, s, effort{round: time.Second, leadIn: 200 * time.Millisecond})
			if err != nil {
				b.Fatal(err)
			}
			limit = max(limit, t.Rate)
		}

		half := offer(b, d, .3*limit, 2*time.Second)
		maxBytes := offer(b, d, .6*limit, 2*time.Second)
		over := offer(b, d, limit, 2*time.Second)
		b.Logf("limit %.0f/s; offered 0.3: p99.9 %v late; offered 0.6: %.3f, %v behind, %d of %d acknowledged; offered 1: "+
			"%.3f; %.3f allocations a message",
			limit, half.late, maxBytes.rate/limit, maxBytes.behind, maxBytes.acked, maxBytes.planned, over.rate/limit, maxBytes.allocs)
		note("limit/s", limit)
		note("most/limit", over.rate/limit)
		note("at-0.6/limit", maxBytes.rate/limit)
		note("behind-at-0.6-ms", maxBytes.behind.Seconds()*1000)
		note("p99.9-late-at-0.3-µs", half.late.Seconds()*1e6)
		note("allocs/msg", maxBytes.allocs)
	}

	b.ReportMetric(0, "ns/op")

	for name, v := range metrics {
		slices.Sort(v)
		b.ReportMetric(v[len(v)/2], name)
	}
}
