package load

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/language"
)

// throttle makes the target process at most rate sends a second, and queue the others.
func (t *target) throttle(rate int) {
	var free time.Time
	t.stall = func(at time.Time) time.Duration {
		if free.Before(at) {
			free = at
		}
		wait := free.Sub(at)
		free = free.Add(time.Second / time.Duration(rate))
		return wait
	}
}

func parsePlan(t *testing.T, text string) *workloads.Plan {
	t.Helper()
	plan, err := language.Parse("test.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

// Throughput is what completed in a phase or window, whenever it was due.
func TestThroughputByCompletionTime(t *testing.T) {
	t.Parallel()

	type rates map[string]float64 // by phase.operation

	for name, c := range map[string]struct {
		limit      int // sends a second; 0: none
		workload   string
		want       rates
		pass, fail []string
	}{
		"healthy": {
			0, "consumers: {c: }\nphases: {rush: {duration: 5s, arrivals: 600/s}}",
			rates{"rush.send": 600, "rush.receive": 600},
			[]string{"rush.send.rate >= 599/s", "receive.rate >= 599/s", "rush.send.rate >= 599/s per 1s"}, nil,
		},
		"sends queue up": {
			400, "consumers: {c: }\nphases: {rush: {duration: 5s, arrivals: 600/s}}",
			rates{"rush.send": 400, "rush.receive": 400},
			[]string{"rush.send.count == 3000", "send.rate >= 399/s"},
			[]string{"rush.send.rate >= 590/s", "send.rate >= 402/s", "rush.receive.rate >= 590/s"},
		},
		"responses after the last phase": {
			400, "phases: {rush: {duration: 5s, arrivals: 600/s}}", rates{"rush.send": 400}, nil, []string{"send.rate >= 402/s"},
		},
		"a later phase works off the queue": {
			400, "phases: {rush: {duration: 4s, arrivals: 600/s}, calm: {duration: 2s, arrivals: 100/s}}",
			rates{"rush.send": 400, "calm.send": 400},
			[]string{"calm.send.rate >= 399/s per 1s"}, []string{"calm.send.rate <= 110/s", "calm.send.count <= 110 per 1s"},
		},
		"requests": {
			400, "producers: {p: {request: true, maxInFlight: 4096}}\nconsumers: {c: {reply: 64B}}\n" +
				"phases: {rush: {duration: 5s, arrivals: 600/s}}",
			rates{"rush.send": 400, "rush.reply": 400}, nil, []string{"reply.rate >= 590/s"},
		},
		"slow consumers": {
			0, "consumers: {c: {threads: 1, processing: 10ms}}\nphases: {rush: {duration: 2s, arrivals: 300/s}, idle: {duration: 2s}}",
			rates{"rush.send": 300, "rush.receive": 100, "idle.receive": 100},
			[]string{"idle.receive.rate >= 99/s", "idle.receive.rate >= 99/s per 1s"}, []string{"rush.receive.rate >= 290/s"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			text := fmt.Sprintf("%s\nthresholds: [%s]", c.workload, strings.Join(append(c.pass, c.fail...), ", "))
			tg := newTarget()
			plan := parsePlan(t, text)
			plan.Producers[0].MaxInFlight = 4096
			if c.limit > 0 {
				tg.throttle(c.limit)
			}

			run(t, configOf(tg, plan), tg, func(r *results.Run) {
				for of, want := range c.want {
					phase, op, _ := strings.Cut(of, ".")
					if got := operation(t, r, phase, op).Rate; math.Abs(got-want) > 1 {
						t.Errorf("%s.rate is %v, want %v", of, got, want)
					}
				}

				for i, th := range r.Thresholds {
					if !th.Default && th.Passed != (i < len(c.pass)) {
						t.Errorf("%+v", th)
					}
				}
			})
		})
	}
}

// Many producer groups at the same low rate make an even load, not one burst a period.
func TestProducerGroupsAreStaggered(t *testing.T) {
	t.Parallel()

	const groups, interval = 100, 100 * time.Millisecond
	for name, c := range map[string]struct {
		before     workloads.Process // of the phase before the one that is checked
		batch      int
		shards     int
		firstGroup int // that sends
	}{
		"after a constant phase": {workloads.Constant, 1, 1, 0},
		"after a Poisson phase":  {workloads.Poisson, 1, 1, 0},
		"after a trace":          {workloads.Trace, 1, 1, 0},
		"batches":                {workloads.Constant, 8, 1, 0},
		"one of two shards":      {workloads.Constant, 1, 2, 0},
		"half of the groups":     {workloads.Constant, 1, 1, 50},
	} {
		plan := &workloads.Plan{Phases: []workloads.Phase{{Duration: time.Second}, {Duration: 2 * time.Second}}}
		for g := range groups {
			producer := fmt.Sprint("p", g)
			rate := []workloads.RatePoint{{PerSecond: 2 * float64(c.batch)}}
			plan.Producers = append(plan.Producers, workloads.Producer{Name: producer, Batch: c.batch})

			for i, process := range []workloads.Process{c.before, workloads.Constant} {
				if g >= c.firstGroup {
					plan.Phases[i].Arrivals = append(plan.Phases[i].Arrivals,
						workloads.Arrivals{Producer: producer, Process: process, Rate: rate, Times: []time.Duration{0}})
				}
			}
		}

		var sends [20]int
		total := 0
		for g := range groups {
			s := arrival.NewShardSchedule(plan, g, 0, c.shards)
			for a, ok := s.Next(); ok; a, ok = s.Next() {
				if a.Phase == 1 {
					sends[(a.At-time.Second)/interval]++
					total++
				}
			}
		}

		want := (groups - c.firstGroup) / 5 / c.shards
		for _, n := range sends {
			if n < want-3 || n > want+3 || total != want*len(sends) {
				t.Errorf("%s: sends by interval %v, want about %d in each and %d in all", name, sends, want, want*len(sends))
				break
			}
		}
	}
}

// The users of closed loops do not send together, whether they are of one group or of many.
func TestClosedLoopUsersAreStaggered(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		groups, users int
		think         string
	}{{1, 50, "500ms"}, {50, 1, "500ms"}, {50, 1, "{distribution: exponential, mean: 500ms}"}} {
		var producers, arrivals []string
		for g := range c.groups {
			producers = append(producers, fmt.Sprintf("p%d: {}", g))
			arrivals = append(arrivals, fmt.Sprintf("p%d: {closedLoop: {concurrency: %d, think: %s}}", g, c.users, c.think))
		}

		plan := parsePlan(t, fmt.Sprintf("producers: {%s}\nphases: {load: {duration: 2s, arrivals: {%s}}}\nlimits: {interval: 100ms}",
			strings.Join(producers, ", "), strings.Join(arrivals, ", ")))
		tg := newTarget()
		sink := new(memorySink)
		cfg := configOf(tg, plan)
		cfg.Out = sink

		run(t, cfg, tg, func(*results.Run) {
			for _, p := range sink.points {
				if n := p.Ops[results.OpSend].Count; n > 35 {
					t.Errorf("%+v: %d sends until %d ms, want about 10 an interval", c, n, p.EndMillis)
				}
			}
		})
	}
}
