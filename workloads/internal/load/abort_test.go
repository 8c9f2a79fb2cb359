package load

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// between plants an anomaly in every n-th message of a producer that is due between two seconds of the run.
type between struct {
	what     anomaly
	n        int64
	from, to float64
}

// plant returns the value of target.plant. The run begins with its first message.
func (b between) plant() func(*driver.Message) anomaly {
	var start time.Time
	return func(m *driver.Message) anomaly {
		if start.IsZero() {
			start = m.Intended
		}
		if at := m.Intended.Sub(start).Seconds(); at >= b.from && at < b.to && m.Sequence%b.n == 0 {
			return b.what
		}
		return noAnomaly
	}
}

// runPlanted runs a workload in one process and with two generators, and checks which thresholds it misses or, if missed
// begins with "unknown: ", cannot prove.
func runPlanted(t *testing.T, name, text string, b between, missed string, check func(*testing.T, *results.Run, *target)) {
	for _, generators := range []int{0, 2} {
		t.Run(fmt.Sprint(name, "/", generators), func(t *testing.T) {
			t.Parallel()
			tg := newTarget()
			cfg := configOf(tg, parsePlan(t, text))
			tg.plant = b.plant()
			cfg.Isolate = true
			cfg.AbortAfter = 10 * time.Second
			cfg.Faults = &deletedPod{fakeAdmin: fakeAdmin{t: tg}, stored: make([]*driver.Received, 3)}
			cfg.Nodes = func() []profiles.Node { return []profiles.Node{{Name: "mq-0"}} }
			r := (&testFleet{size: generators}).run(t, cfg, nil)

			listed := r.MissedThresholds()
			want := results.ResultFail
			expressions, isUnknown := strings.CutPrefix(missed, "unknown: ")
			if isUnknown {
				listed = r.UnknownThresholds()
				want = results.ResultInconclusive
			} else if missed == "" {
				want = results.ResultPass
			}

			var got []string
			for _, th := range listed {
				got = append(got, th.Expression)
			}
			if strings.Join(got, ", ") != expressions || r.Result() != want {
				t.Errorf("%s with %q, want %s with %q\n%+v\n%q", r.Result(), got, want, missed, r.Thresholds, r.Verdict.Reasons)
			}
			check(t, r, tg)
		})
	}
}

// loosen returns the thresholds of a workload, each of which replaces a default check.
func loosen(thresholds ...string) string {
	return "thresholds: [{replacesDefault: true, threshold: " + strings.Join(thresholds,
		"}, {replacesDefault: true, threshold: ") + "}]"
}

func TestDefaultAndPartialChecks(t *testing.T) {
	t.Parallel()

	const (
		publish = "phases: {a: {duration: 1s, arrivals: 100/s}, b: {duration: 1s, arrivals: 100/s}}\n"
		consume = publish + "consumers: {c: }\n"
		unread  = "phases: {a: {duration: 1s, arrivals: {p: 10/s}}, b: {duration: 1s, arrivals: {q: 90/s}}}\n" +
			"topics: {t: , u: }\nproducers: {p: {topic: t}, q: {topic: u}}\nconsumers: {c: {topic: t}}\n"
		filtered = publish + "producers: {p: {tags: [x, y]}}\nconsumers: {c: {tags: x}, d: {tags: x}}\n"
		fault    = "phases: {a: {duration: 55s, arrivals: 10/s, events: [{at: 2s, fault: {kill: mq-0}}]}}\n"
		errors   = "send.errorRate <= 1%"
	)
	for _, c := range []struct {
		name, text string
		plant      between
		missed     string
	}{
		{"publish only", publish, between{}, ""},
		{"stored but rejected", consume + "thresholds: [lost == 0]", between{flushLate, 1, 0, 9},
			"send.count > 0, " + errors + ", outage.unrecovered == 0"},
		{"all errors allowed", publish + loosen("send.errorRate <= 100%"), between{reject, 1, 0, 2}, "send.count > 0"},
		{"half rejected", consume, between{reject, 2, 0, 9}, errors + ", outage.unrecovered == 0"},
		{"a looser threshold adds to the default", consume + "thresholds: [a.send.errorRate <= 60%]",
			between{reject, 2, 0, 0.9}, errors},
		{"allowed in the phase", consume + loosen("a.send.errorRate <= 60%"), between{reject, 2, 0, 0.9}, ""},
		{"allowed in another phase", consume + loosen("b.send.errorRate <= 60%"), between{reject, 2, 0, 0.9}, errors},
		{"lost", consume, between{lose, 10, 1, 1.5}, "lost == 0, skippedOffsets == 0"},
		{"loss allowed in one group", publish + "consumers: {c: , d: }\n" + loosen("c.lost < 50", "skippedOffsets < 50"),
			between{lose, 10, 1, 1.5}, "d.lost == 0"},
		{"corrupt", consume, between{corrupt, 10, 0, 9}, "corrupt == 0"},
		{"unread topic", unread + "thresholds: [c.lost == 0]", between{}, "unknown: lost == 0"},
		{"filters", filtered + "thresholds: [c.lost == 0, duplicated == 0]", between{}, "unknown: lost == 0"},
		{"until the broker has recovered", fault, between{unsent, 1, 2.1, 11}, ""},
		{"after the recovery", fault, between{unsent, 1, 20, 22}, errors},
		{"short outage", "phases: {a: {duration: 14s, arrivals: 10/s}}", between{reject, 1, 1, 9}, errors},
	} {
		runPlanted(t, c.name, c.text, c.plant, c.missed, func(t *testing.T, r *results.Run, _ *target) {
			if l := r.Ledger; len(l.Groups) > 0 && l.Unchecked != l.Acked-l.Groups[0].Expected {
				t.Errorf("unchecked messages: %+v", l)
			}
		})
	}
}

func TestStopEarly(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		threshold, options, rate string
		plant                    between
		seconds                  int64
		missed                   string // if it is not the threshold
	}{
		{"send.errorRate <= 1% per 1s", "", "20/s", between{reject, 2, 2.1, 99}, 3, ""},
		{"send.errorRate <= 22%", "", "20/s", between{reject, 2, 2, 99}, 4, ""},
		{"send.max <= 1s", ", delayAbortEval: 5s", "20/s", between{reject, 2, 0, 99}, 5, ""},
		{"send.rate >= 15/s", "", "20/s", between{reject, 1, 2, 99}, 3, ""},
		{"corrupt == 0", "", "20/s", between{corrupt, 1, 0, 99}, 1, ""},
		{"lost == 0", "", "1500/s", between{lose, 1, 0, 0.001}, 3, ""},
		{"duplicated == 0", "", "20/s", between{loseAck, 1, 2, 99}, 12, "send.errorRate <= 50% per 10s"},
	} {
		text := fmt.Sprintf("consumers: {c: {threads: 1, processing: %s}}\nphases: {a: {duration: 30s, arrivals: %s}}\n"+
			"thresholds: [{threshold: %s, abortOnFail: true%s}]", map[string]string{"20/s": "200ms", "1500/s": "1us"}[c.rate],
			c.rate, c.threshold, c.options)
		if c.missed == "" {
			c.missed = c.threshold
		}

		runPlanted(t, c.missed, text, c.plant, c.missed, func(t *testing.T, r *results.Run, tg *target) {
			if end := r.Phases[0].EndMillis / 1000; end != c.seconds {
				t.Errorf("stopped after %d s, want %d", end, c.seconds)
			}
			if !strings.Contains(r.Verdict.Cause().Text, "was stopped") || (r.Ledger.Lost > 0) != (c.plant.what == lose) {
				t.Errorf("lost %d; %q", r.Ledger.Lost, r.Verdict.Reasons)
			}
			if !slices.ContainsFunc(tg.calls, func(call string) bool { return strings.Contains(call, "delete topic") }) {
				t.Errorf("no topic was deleted: %q", tg.calls)
			}
		})
	}
}

func TestDrillNeedsEveryBrokerBack(t *testing.T) {
	t.Parallel()

	const text = `
drill: true
consumers: {c: }
phases: {a: {duration: 4s, arrivals: 20/s}, pause: {duration: 3s, arrivals: 0/s}, b: {duration: 1s, arrivals: 20/s}}
`

	says := func(want string) func(*testing.T, *results.Run, *target) {
		return func(t *testing.T, r *results.Run, _ *target) {
			if got := fmt.Sprint(r.Thresholds); !strings.Contains(got, want) || r.Outages[0].Open != (len(r.Unrecovered) > 0) {
				t.Errorf("want %q and an outage that is open if the broker is down: %s, %+v", want, got, r.Outages)
			}
		}
	}

	runPlanted(t, "never back", text, between{reject, 1, 2, 99}, "outage.unrecovered == 0",
		says("broker-a did not serve at the end"))
	runPlanted(t, "back in a pause", text, between{reject, 1, 2, 5}, "", says("errors during faults (40)"))
	runPlanted(t, "allowed", text+loosen("outage.unrecovered <= 1"), between{reject, 1, 2, 99}, "",
		says("errors during faults (60)"))
}
