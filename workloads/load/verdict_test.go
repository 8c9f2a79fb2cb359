package load

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
)

// check wants a reason with the words, or none at all.
func check(t *testing.T, name string, reason any, words ...string) {
	t.Helper()
	got := fmt.Sprint(reason)
	if len(words) == 0 && got != "" {
		t.Errorf("%s: %q, want nothing", name, got)
	}
	for _, w := range words {
		if !strings.Contains(got, w) {
			t.Errorf("%s: %q, want %q in it", name, got, w)
		}
	}
}

// latenessHistogram returns a histogram of n samples of micros and one of worst.
func latenessHistogram(n int64, micros, worst int64) *hdrhistogram.Histogram {
	h := results.NewHistogram()
	_ = h.RecordValues(micros, n)
	_ = h.RecordValue(worst)
	return h
}

// recorded is lates as a recorder.Histogram.
func recorded(n int64, micros, worst int64) *recorder.Histogram {
	var t recorder.Tally
	t.Record(recorder.Lateness, time.Duration(micros)*time.Microsecond, n)
	t.Record(recorder.Lateness, time.Duration(worst)*time.Microsecond, 1)
	return t.Hist[recorder.Lateness]
}

func TestLateness(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Millisecond
	check(t, "on the limit", tooLate(latenessHistogram(999, 9_990, 9_990), limit))
	check(t, "one beyond", tooLate(latenessHistogram(999, 9_990, 900_000), limit))
	check(t, "beyond", tooLate(latenessHistogram(999, 11_000, 90_000), limit), "1% of the messages were sent more than 11", "0.1% more than", "the worst 90", "limit 10 ms")
	check(t, "few samples", tooLate(latenessHistogram(200, 11_000, 90_000), limit), "more than 11", "the worst 90")
	if got := tooLate(latenessHistogram(200, 11_000, 90_000), limit); strings.Contains(got.Text, "0.1%") {
		t.Errorf("p99.9 of 201 messages: %q", got)
	}
	check(t, "no limit", tooLate(latenessHistogram(999, 11_000, 90_000), 0))
	check(t, "nothing sent", tooLate(nil, limit))
	check(t, "empty", tooLate(results.NewHistogram(), limit))
}

func TestDrops(t *testing.T) {
	t.Parallel()
	check(t, "none", tooManyDrops(0, 1000, 0))
	check(t, "on the limit", tooManyDrops(10, 1000, 0.01))
	check(t, "beyond", tooManyDrops(11, 1000, 0.01), "11 of 1000 messages (1.10%)", "limit 1.00%", "maxInFlight")
	check(t, "nothing planned", tooManyDrops(1, 0, 0.01))
}

func TestSteppedClock(t *testing.T) {
	t.Parallel()
	check(t, "none", steppedClock(0))
	check(t, "back", steppedClock(-3*time.Second), "stepped by up to -3s")
}

func TestLongPause(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Millisecond
	check(t, "on the limit", gcPauseReason(sysmon.GCPauses{Cycles: 3, Paused: 12 * time.Millisecond, Longest: limit}, time.Second, limit))
	check(t, "beyond", gcPauseReason(sysmon.GCPauses{Cycles: 3, Paused: 15 * time.Millisecond, Longest: 11 * time.Millisecond}, time.Second, limit),
		"up to 11 ms", "limit 10 ms", "3 collections, 1.50% of the time", "GOGC")
	check(t, "no limit", gcPauseReason(sysmon.GCPauses{Longest: time.Second}, time.Second, 0))
}

func TestBusyMachine(t *testing.T) {
	t.Parallel()
	check(t, "no interval", saturationReason(&sysmon.CPUUsage{}))
	check(t, "on the limit", saturationReason(&sysmon.CPUUsage{Intervals: 20, Saturated: 2}))
	check(t, "beyond", saturationReason(&sysmon.CPUUsage{Intervals: 20, Saturated: 3, Times: sysmon.CPUTimes{Idle: 25, Total: 100}}),
		"busy in 3 of 20 intervals (75% busy on average)", "results include waiting for a CPU")
}

func TestStealReason(t *testing.T) {
	t.Parallel()
	use := func(steal, worst float64) *sysmon.CPUUsage {
		return &sysmon.CPUUsage{Times: sysmon.CPUTimes{Steal: steal, Total: 100}, Intervals: 10, MaxSteal: worst}
	}
	check(t, "little", stealReason(use(4.9, 0.24)))
	check(t, "on average", stealReason(use(5, 0.06)), "took 5.0%", "up to 6% in an interval")
	check(t, "in a burst", stealReason(use(1, 0.25)), "took 1.0%", "up to 25%")
	check(t, "nothing known", stealReason(&sysmon.CPUUsage{}))

	e := &engine{clock: preciseClock{}}
	e.end.interference.CPU = *use(30, 0.4)
	for limit, faults := range map[time.Duration]int{10 * time.Millisecond: 1, 10 * time.Second: 0} {
		e.limits.LatenessP99 = limit
		if got, notes := e.judgeMachine(i18n.Message{}); len(got) != faults || len(notes) != 1-faults {
			t.Errorf("limit %s: faults %q, notes %q", limit, got, notes)
		}
	}
}

func TestAtLimits(t *testing.T) {
	t.Parallel()
	c := &results.Calibration{LoopbackPerSec: 1000, AppendBytesSec: 2e6}
	join := func(c *results.Calibration, sends, bytes float64) string {
		return strings.Join(results.Texts(atLimits(c, peakRate{"rush", sends}, peakRate{"calm", bytes})), "\n")
	}
	check(t, "below", join(c, 899, 1.79e6))
	check(t, "network", join(c, 900, 0), "phase rush made 900 sends per second, 90% of this machine's loopback limit (1000)")
	check(t, "disk", join(c, 0, 1.8e6), "phase calm stored 1.8 MB per second, 90% of this machine's disk limit (2.0)")
	check(t, "not measured", join(&results.Calibration{}, 1e9, 1e12))
}

func TestFewSamplesNote(t *testing.T) {
	t.Parallel()
	check(t, "enough", fewSamplesNote("x", "p99.9", 1000))
	check(t, "too few", fewSamplesNote("rush.send.p99.9 <= 5ms", "p99.9", 999), "threshold rush.send.p99.9 <= 5ms was not evaluated: p99.9 needs 1000 samples and there are 999")
	check(t, "p99", fewSamplesNote("x", "p99", 99), "needs 100 samples")
	check(t, "p50", fewSamplesNote("x", "p50", 1))
	check(t, "no sample", fewSamplesNote("x", "p99", 0))
	check(t, "not a percentile", fewSamplesNote("x", "max", 1))
}

// judgedEngine is an engine that has sent so many messages in each of a warm-up
// of 10 s, a rush of 2 s and a drain.
func judgedEngine(t *testing.T, change func(*workloads.Plan, *Config)) *engine {
	t.Helper()
	plan := simplePlan(100, 2*time.Second)
	plan.Phases[0].Name = "rush"
	plan.Phases = append([]workloads.Phase{{Name: "warm", Duration: 10 * time.Second, Warmup: true}}, plan.Phases...)
	cfg := configOf(newTarget(), plan)
	change(plan, &cfg)
	e, err := newEngine(cfg)
	if err != nil {
		t.Fatal(err)
	}
	e.collector = newCollector(e)
	e.usage = sysmon.New(e.nodes)
	return e
}

func acked(n int64, bytes int64) *recorder.Tally {
	t := &recorder.Tally{Used: true, Completed: recorder.Completions{Acked: n, Sends: n, Bytes: bytes}}
	t.Outcomes[driver.Acked] = n
	t.Hist[recorder.SendLatency] = recorded(n-1, 1000, 1000)
	return t
}

func TestVerdict(t *testing.T) {
	t.Parallel()
	limits := &results.Calibration{LoopbackPerSec: 1000, AppendBytesSec: 1e6}
	own := func() []profiles.Node { return []profiles.Node{{Name: "broker-a", PID: 1}} }
	for _, tt := range []struct {
		name   string
		plan   func(*workloads.Plan, *Config)
		engine func(*engine)
		status results.Status
		reason string // words of one; empty: no reason at all
	}{
		{"nothing to say", nil, nil, results.Valid, ""},
		{"interrupted", nil, func(e *engine) {
			e.end.abortReason.Text = "interrupted"
			e.totals.At(1, 0).Hist[recorder.Lateness] = recorded(100, 1e6, 1e6)
		}, results.Incomplete, "could not keep"},
		{"late in the warm-up", nil, func(e *engine) {
			e.totals.At(0, 0).Used = true
			e.totals.At(0, 0).Hist[recorder.Lateness] = recorded(100, 1e6, 1e6)
		}, results.Valid, ""},
		{"late", nil, func(e *engine) { e.totals.At(1, 0).Hist[recorder.Lateness] = recorded(100, 1e6, 1e6) }, results.Invalid, "could not keep"},
		{"late in one phase", nil, func(e *engine) {
			e.totals.At(2, 0).Used = true
			e.totals.At(1, 0).Hist[recorder.Lateness], e.totals.At(2, 0).Hist[recorder.Lateness] = recorded(200, 50_000, 50_000), recorded(100_000, 0, 0)
		}, results.Valid, "the latencies of phase rush include generator lateness: 1% of its messages were sent more than 50.0 ms late (limit 10 ms)"},
		{"long pause", nil, func(e *engine) {
			e.end.interference.GC = sysmon.GCPauses{Cycles: 1, Paused: time.Second, Longest: time.Second}
		}, results.Invalid, "garbage collection"},
		{"busy", nil, func(e *engine) { e.end.interference.CPU = sysmon.CPUUsage{Intervals: 4, Saturated: 4} }, results.Valid, "waiting for a CPU"},
		{"busy and late", nil, func(e *engine) {
			e.end.interference.CPU = sysmon.CPUUsage{Intervals: 4, Saturated: 4}
			e.totals.At(1, 0).Hist[recorder.Lateness] = recorded(100, 1e6, 1e6)
		}, results.Invalid, "waiting for a CPU"},
		{"some stolen", nil, func(e *engine) { e.end.interference.CPU.Times = sysmon.CPUTimes{Steal: 10, Total: 100} }, results.Valid, "hypervisor"},
		{"much stolen", nil, func(e *engine) { e.end.interference.CPU.Times = sysmon.CPUTimes{Steal: 25, Total: 100} }, results.Invalid, "hypervisor"},
		{"stepped", nil, func(e *engine) { e.collector.jumps.largest = time.Second }, results.Invalid, "was stepped by up to 1s"},
		{"network limit", func(_ *workloads.Plan, c *Config) { c.Calibration, c.Nodes = limits, own },
			func(e *engine) { *e.totals.At(1, 0) = *acked(1800, 0) }, results.Valid, "phase rush made 900 sends"},
		{"below the limit", func(_ *workloads.Plan, c *Config) { c.Calibration, c.Nodes = limits, own },
			func(e *engine) { *e.totals.At(1, 0) = *acked(1798, 0) }, results.Valid, ""},
		{"batches are one send", func(_ *workloads.Plan, c *Config) { c.Calibration, c.Nodes = limits, own },
			func(e *engine) { *e.totals.At(1, 0) = *acked(1800, 0); e.totals.At(1, 0).Completed.Sends = 180 }, results.Valid, ""},
		{"warm-up at the limit", func(_ *workloads.Plan, c *Config) { c.Calibration, c.Nodes = limits, own },
			func(e *engine) { *e.totals.At(0, 0) = *acked(18_000, 0) }, results.Valid, ""},
		{"disk limit", func(_ *workloads.Plan, c *Config) { c.Calibration, c.Nodes = limits, own },
			func(e *engine) { *e.totals.At(1, 0) = *acked(200, 1.8e6) }, results.Valid, "the disk was measured"},
		{"the limit of another machine", func(_ *workloads.Plan, c *Config) { c.Calibration = limits },
			func(e *engine) { *e.totals.At(1, 0) = *acked(2000, 0) }, results.Valid, ""},
		{"threshold without samples for it", func(p *workloads.Plan, _ *Config) {
			p.Thresholds = []workloads.Threshold{{Text: "rush.send.p99.9 <= 5ms", Phase: "rush", Op: "send", Metric: "p99.9"}}
		}, func(e *engine) { *e.totals.At(1, 0) = *acked(200, 0) }, results.Valid, "was not evaluated: p99.9 needs 1000 samples and there are 200"},
		{"failed messages are samples", nil, func(e *engine) {
			e.planned.At(1, 0).Store(100)
			*e.totals.At(1, 0) = *acked(99, 0)
			e.totals.At(1, 0).Outcomes[driver.Timeout] = 1
		}, results.Valid, ""},
		{"producers without arrivals", func(p *workloads.Plan, _ *Config) {
			for _, name := range []string{"d", "b", "a", "c"} {
				p.Producers = append(p.Producers, workloads.Producer{Name: name, Topic: "orders"})
			}
		}, nil, results.Valid, idleProducerNote("d").Text + "\n" + idleProducerNote("b").Text + "\n" + idleProducerNote("a").Text + "\n" + idleProducerNote("c").Text},
		{"closed loop", func(p *workloads.Plan, _ *Config) { p.Phases[1].Arrivals[0].Process = workloads.Closed }, nil, results.Valid, "phase rush is a closed loop"},
		{"closed loop in the warm-up", func(p *workloads.Plan, _ *Config) {
			p.Phases[0].Arrivals = []workloads.Arrivals{{Producer: p.Producers[0].Name, Process: workloads.Closed, Concurrency: 1}}
		}, nil, results.Valid, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := judgedEngine(t, func(p *workloads.Plan, c *Config) {
				p.Limits = workloads.Limits{LatenessP99: 10 * time.Millisecond, DropShare: 0.01, Interval: time.Second}
				c.Clock = nil // the real one: what the machine does counts
				if tt.plan != nil {
					tt.plan(p, c)
				}
			})
			e.end.interference.GC, e.end.interference.CPU = sysmon.GCPauses{}, sysmon.CPUUsage{}
			e.totals.At(1, 0).Used = true
			if tt.engine != nil {
				tt.engine(e)
			}
			_, judged := e.sumPhases()
			v := e.verdict(judged, &results.Run{})
			got := strings.Join(v.Reasons, "\n")
			if v.Status != tt.status || !strings.Contains(got, tt.reason) || (tt.reason == "") != (got == "") {
				t.Errorf("%s: %q, want %s: %q", v.Status, got, tt.status, tt.reason)
			}
		})
	}
}

// TestUnknownFilterIsNoted: the verdict names the groups of which only the broker knows what they should
// receive.
func TestUnknownFilterIsNoted(t *testing.T) {
	t.Parallel()
	e := judgedEngine(t, func(*workloads.Plan, *Config) {})
	groups := []results.GroupLedger{{Name: "open", Expected: -1}, {Name: "known"}}
	notes := strings.Join(results.Texts(e.notes(&results.Run{Ledger: results.Ledger{Groups: groups}}, false)), "\n")
	if !strings.Contains(notes, "the losses of consumer group open are unknown") || strings.Contains(notes, "group known") {
		t.Errorf("notes: %s", notes)
	}
}

// TestEarlyDeliveriesCount: messages that came early count as received, though they
// have no delay.
func TestEarlyDeliveriesCount(t *testing.T) {
	t.Parallel()
	var got recorder.Tally
	got.Record(recorder.DeliveryError, -time.Millisecond, 1)
	got.Record(recorder.DeliveryError, time.Millisecond, 2)
	if s := sumOf(results.OpDelivery, &got); s.Count != 3 {
		t.Errorf("%d deliveries, want 3", s.Count)
	}
}

// A GOGC that the user set is respected.
func TestGOGCIsRespected(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(77))
	for env, want := range map[string]int{"": 400, "77": 77} {
		t.Setenv("GOGC", env)
		var own runtimeTuning
		own.add(1, 0)
		got := debug.SetGCPercent(77)
		own.add(-1, 0)
		if got != want {
			t.Errorf("GOGC=%s: collects at %d%%, want %d%%", env, got, want)
		}
	}
}
