package judge

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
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

func TestLateness(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Millisecond
	check(t, "on the limit", tooLate(results.LatencyOf(latenessHistogram(999, 9_990, 9_990)), limit))
	check(t, "one beyond", tooLate(results.LatencyOf(latenessHistogram(999, 9_990, 900_000)), limit))
	check(t, "beyond", tooLate(results.LatencyOf(latenessHistogram(999, 11_000, 90_000)), limit), "1% of the messages were sent more than 11", "0.1% more than", "the worst 90", "limit 10 ms")
	check(t, "few samples", tooLate(results.LatencyOf(latenessHistogram(200, 11_000, 90_000)), limit), "more than 11", "the worst 90")
	if got := tooLate(results.LatencyOf(latenessHistogram(200, 11_000, 90_000)), limit); strings.Contains(got.Text, "0.1%") {
		t.Errorf("p99.9 of 201 messages: %q", got)
	}
	check(t, "no limit", tooLate(results.LatencyOf(latenessHistogram(999, 11_000, 90_000)), 0))
	check(t, "nothing sent", tooLate(results.LatencyOf(nil), limit))
	check(t, "empty", tooLate(results.LatencyOf(results.NewHistogram()), limit))
}

func TestDrops(t *testing.T) {
	t.Parallel()
	check(t, "none", tooManyDrops(0, 1000, 0))
	check(t, "on the limit", tooManyDrops(10, 1000, 0.01))
	check(t, "beyond", tooManyDrops(11, 1000, 0.01), "11 of 1000 messages (1.10%)", "limit 1.00%", "maxInFlight")
	check(t, "nothing planned", tooManyDrops(1, 0, 0.01))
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

// judgedRun is a run of one generator with a warm-up of 10 s, a rush of 2 s and a drain.
type judgedRun struct {
	review
	lateness, latency map[string]*hdrhistogram.Histogram // by phase
}

func newJudgedRun() *judgedRun {
	r := &judgedRun{lateness: map[string]*hdrhistogram.Histogram{}, latency: map[string]*hdrhistogram.Histogram{}}
	r.Evidence = &Evidence{Generators: make([]Generator, 1)}
	r.Case = &Case{
		Plan: &workloads.Plan{
			Producers: []workloads.Producer{{Name: "shop"}},
			Phases: []workloads.Phase{
				{Name: "warm", Warmup: true}, {Name: "rush", Arrivals: []workloads.Arrivals{{Producer: "shop"}}}, {Name: "drain", Drain: true},
			},
			Limits: workloads.Limits{LatenessP99: 10 * time.Millisecond, DropShare: 0.01},
		},
		Run: &results.Run{Phases: []results.Phase{
			{Name: "warm", EndMillis: 10_000, Warmup: true}, {Name: "rush", StartMillis: 10_000, EndMillis: 12_000},
			{Name: "drain", StartMillis: 12_000, EndMillis: 22_000},
		}},
		Samples: r.samples,
	}
	return r
}

func (r *judgedRun) samples(log, _, _ string, keep func(phase string) bool) *hdrhistogram.Histogram {
	all, byPhase := results.NewHistogram(), r.latency
	if log == results.LogLateness {
		byPhase = r.lateness
	}
	for phase, h := range byPhase {
		if keep(phase) {
			all.Merge(h)
		}
	}
	return all
}

// send completes op as the only sends of the run, so that all counts add up. Its errors must be timeouts.
func (r *judgedRun) send(phase int, op results.Operation) {
	p, h := &r.Run.Phases[phase], latenessHistogram(op.Count-1, 1000, 1000)
	op.Name, op.Planned, op.Completed, op.Latency = results.OpSend, op.Count+op.Failures(), op.Count, results.LatencyOfDue(h, op.Failures())
	p.Operations, p.Brokers, r.latency[p.Name] = []results.Operation{op}, []results.Operation{op}, h
	p.Brokers[0].Broker = "broker-a"
	p.SetRates()
	r.Run.Ledger = results.Ledger{Sent: op.Planned, Acked: op.Count, Unknown: op.Failures()}
}

func (r *judgedRun) verdict() results.Verdict {
	r.Generators[0].Lateness = results.LatencyOf(r.samples(results.LogLateness, "", "", func(phase string) bool { return phase != "warm" }))
	New(r.Plan, 0).Conclude(r.Case, r.Evidence)
	return r.Run.Verdict
}

func TestVerdict(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		change func(*judgedRun)
		status results.Status
		reason string // words of one; empty: no reason at all
	}{
		{"nothing to say", nil, results.Valid, ""},
		{"interrupted", func(r *judgedRun) {
			r.Abort.Reason.Text = "interrupted"
			r.lateness["rush"] = latenessHistogram(100, 1e6, 1e6)
		}, results.Incomplete, "could not keep"},
		{"late in the warm-up", func(r *judgedRun) {
			r.lateness["warm"] = latenessHistogram(100, 1e6, 1e6)
		}, results.Valid, ""},
		{"late", func(r *judgedRun) { r.lateness["rush"] = latenessHistogram(100, 1e6, 1e6) }, results.Invalid, "could not keep"},
		{"late in one phase", func(r *judgedRun) {
			r.lateness["rush"], r.lateness["drain"] = latenessHistogram(200, 50_000, 50_000), latenessHistogram(100_000, 0, 0)
		}, results.Valid, "the latencies of phase rush include generator lateness: 1% of its messages were sent more than 50.0 ms late (limit 10 ms)"},
		{"long pause", func(r *judgedRun) {
			r.Generators[0].Interference.GC = sysmon.GCPauses{Cycles: 1, Paused: time.Second, Longest: time.Second}
		}, results.Invalid, "garbage collection"},
		{"busy", func(r *judgedRun) { r.Generators[0].Interference.CPU = sysmon.CPUUsage{Intervals: 4, Saturated: 4} }, results.Valid, "waiting for a CPU"},
		{"busy and late", func(r *judgedRun) {
			r.Generators[0].Interference.CPU = sysmon.CPUUsage{Intervals: 4, Saturated: 4}
			r.lateness["rush"] = latenessHistogram(100, 1e6, 1e6)
		}, results.Invalid, "waiting for a CPU"},
		{"some stolen", func(r *judgedRun) { r.Generators[0].Interference.CPU.Times = sysmon.CPUTimes{Steal: 10, Total: 100} }, results.Valid, "hypervisor"},
		{"much stolen", func(r *judgedRun) { r.Generators[0].Interference.CPU.Times = sysmon.CPUTimes{Steal: 25, Total: 100} }, results.Invalid, "hypervisor"},
		{"stepped", func(r *judgedRun) { r.Generators[0].ClockStep = time.Second }, results.Invalid, "was stepped by up to 1s"},
		{"threshold without samples for it", func(r *judgedRun) {
			r.Plan.Thresholds = []workloads.Threshold{{Text: "rush.send.p99.9 <= 5ms", Phase: "rush", Op: "send", Metric: "p99.9"}}
			r.send(1, results.Operation{Count: 200})
		}, results.Valid, "was not evaluated: p99.9 needs 1000 samples and there are 200"},
		{"failed messages are samples", func(r *judgedRun) {
			r.send(1, results.Operation{Count: 99, Errors: map[string]int64{"timeout": 1}})
		}, results.Valid, ""},
		{"producers without arrivals", func(r *judgedRun) {
			for _, name := range []string{"d", "b", "a", "c"} {
				r.Plan.Producers = append(r.Plan.Producers, workloads.Producer{Name: name, Topic: "orders"})
			}
		}, results.Valid, idleProducerNote("d").Text + "\n" + idleProducerNote("b").Text + "\n" + idleProducerNote("a").Text + "\n" + idleProducerNote("c").Text},
		{"closed loop", func(r *judgedRun) { r.Plan.Phases[1].Arrivals[0].Process = workloads.Closed }, results.Valid, "phase rush is a closed loop"},
		{"closed loop in the warm-up", func(r *judgedRun) {
			r.Plan.Phases[0].Arrivals = []workloads.Arrivals{{Producer: r.Plan.Producers[0].Name, Process: workloads.Closed, Concurrency: 1}}
		}, results.Valid, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := newJudgedRun()
			if tt.change != nil {
				tt.change(r)
			}
			v := r.verdict()
			got := strings.Join(v.Reasons, "\n")
			if v.Status != tt.status || !strings.Contains(got, tt.reason) || (tt.reason == "") != (got == "") {
				t.Errorf("%s: %q, want %s: %q", v.Status, got, tt.status, tt.reason)
			}
		})
	}
}

func TestImbalanceInvalidatesTheRun(t *testing.T) {
	t.Parallel()
	r := newJudgedRun()
	r.send(1, results.Operation{Count: 200})
	r.Run.Ledger.Sent++
	v := r.verdict()
	if v.Status != results.Invalid {
		t.Errorf("%+v", v)
	}
	check(t, "cause", v.Cause(), "201 sent messages, but 200 outcomes", "a defect of rmqbench: please report it")
}

// TestUnknownFilterIsNoted: the verdict names the groups of which only the broker knows what they should
// receive.
func TestUnknownFilterIsNoted(t *testing.T) {
	t.Parallel()
	r := newJudgedRun()
	r.Run.Ledger.Groups = []results.GroupLedger{{Name: "open", Expected: -1}, {Name: "known"}}
	notes := strings.Join(r.verdict().Reasons, "\n")
	if !strings.Contains(notes, "the losses of consumer group open are unknown") || strings.Contains(notes, "group known") {
		t.Errorf("notes: %s", notes)
	}
}

// Only a run on an official client is advised to change its driver, and only to the one with the same protocol.
func TestAdviceFitsTheDriver(t *testing.T) {
	t.Parallel()
	late := results.LatencyOf(latenessHistogram(999, 11_000, 90_000))
	for driver, want := range map[string]string{"client-go": "wire", "client-grpc": "grpc", "wire": "", "grpc": "", "kafka": ""} {
		c := &Case{Plan: &workloads.Plan{Limits: workloads.Limits{LatenessP99: time.Millisecond}}, Run: new(results.Run)}
		New(c.Plan, 0).Conclude(c, &Evidence{Driver: driver, Generators: []Generator{{Lateness: late}}})
		reason := c.Run.Verdict.Cause()
		check(t, driver, reason, "could not keep its schedule", "lower the rate")
		_, advised, _ := strings.Cut(reason.Text, "--driver ")
		if got, _, _ := strings.Cut(advised, " "); got != want || strings.Contains(reason.Problem().Text, "--driver") {
			t.Errorf("%s: %s", driver, reason)
		}
	}
}
