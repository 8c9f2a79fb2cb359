package capacity

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

func prepare(t *testing.T, workload string, maxTime time.Duration) (*Search, error) {
	t.Helper()
	return Prepare(t.Context(), Config{Run: runner.Options{Workload: workload}, Tolerance: 0.05, MaxTime: maxTime})
}

// The run that confirms a result has its peak at that rate, however low that is, and fits into its time.
func TestConfirmation(t *testing.T) {
	t.Parallel()

	s, err := prepare(t, "flashsale", time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	for rate, calm := range map[float64]string{20_000: "calm.send.p99 <= 100ms", 30: "calm.send.max <= 100ms"} {
		job, err := s.prepareConfirmation(t.Context(), rate, 0)
		if err != nil {
			t.Fatal(err)
		}

		phase, peak := job.Plan.PeakPhase()
		if math.Abs(peak/rate-1) > 1e-6 || phase.Name != "spike" || phase.Duration.Round(10*time.Millisecond) != 1090*time.Millisecond {
			t.Errorf("at %v/s, the peak is %v/s, for %s in %s", rate, peak, phase.Duration, phase.Name)
		}
		if !slices.ContainsFunc(job.Plan.Thresholds, func(t workloads.Threshold) bool { return t.Text == calm }) {
			t.Errorf("at %v/s, the run lacks %s: %+v", rate, calm, job.Plan.Thresholds)
		}
	}
}

// The sends that a fault makes fail say nothing about the rate.
func TestConfirmationAllowsForFaults(t *testing.T) {
	t.Parallel()

	for event, isLimited := range map[string]bool{"members: {c: 2}": true, "fault: {kill: any master}": false, "rollingRestart: {}": false} {
		file := filepath.Join(t.TempDir(), "w.yaml")
		text := "consumers: {c: }\nphases: {load: {duration: 10s, arrivals: 100/s, events: [{at: 1s, " + event + "}]}}"
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}

		s, err := prepare(t, file, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		job, err := s.prepareConfirmation(t.Context(), 100, 0)
		if err != nil {
			t.Fatal(err)
		}

		isLimit := func(t workloads.Threshold) bool { return t.Text == "load.send.errorRate <= 0.1%" }
		if slices.ContainsFunc(job.Plan.Thresholds, isLimit) != isLimited {
			t.Errorf("%s: %+v", event, job.Plan.Thresholds)
		}
	}
}

func TestConditionsOfSteps(t *testing.T) {
	t.Parallel()

	s, err := prepare(t, "flashsale", 5*time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	got := map[string]float64{}
	for _, c := range s.limitSearch().Conditions {
		got[c.Text] = c.Share
	}

	want := map[string]float64{
		"send.errorRate <= 0.1%": 1, "spike.send.errorRate <= 0.1%": 1, "spike.send.p99 <= 500ms": 1,
		"rush.send.p99 <= 200ms": 0.6, "rush.receive.p99 <= 1s": 0.6, "calm.send.p99 <= 100ms": 0.15,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSearchChecksForLoss(t *testing.T) {
	t.Parallel()

	s, err := prepare(t, "flashsale", 5*time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	var texts []string
	for _, threshold := range s.job.Plan.Searching(s.limitSearch()).Thresholds {
		texts = append(texts, threshold.Text)
	}
	if !slices.Contains(texts, "lost == 0") || slices.Contains(texts, "duplicated == 0") {
		t.Errorf("the thresholds of the first run are %q", texts)
	}
}

func TestWorkloadsOfSearch(t *testing.T) {
	t.Parallel()

	const steady = "steady: {duration: 10s, arrivals: 100/s}"
	const service = `
topics: {in: {}, out: {}}
producers: {p: {topic: in, keys: sequential}}
consumers: {c: {topic: out, match: key}}
`

	for name, tt := range map[string]struct{ workload, refusal string }{
		"a closed loop":  {"phases: {" + steady + ", full: {duration: 5s, arrivals: max}}", "phase full could exceed --max-rate"},
		"a fast warm-up": {"phases: {warm-up: {duration: 5s, arrivals: 900/s}, " + steady + "}", "phase warm-up could exceed"},
		"a long trace":   {"phases: {day: {arrivals: {trace: {file: rates.csv}}}}", "or add --max-time 1h15m"},
		"a service":      {service + "phases: {" + steady + "}", ""},
		"no spaces":      {"phases: {a: {duration: 10s, arrivals: 15/s}}\nthresholds: [a.send.p99<=1s]", ""},
	} {
		dir := t.TempDir()
		files := map[string]string{"w.yaml": tt.workload, "rates.csv": "seconds,rate\n0,100\n300,200\n600,100\n"}
		for file, text := range files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		run := runner.Options{
			Workload: filepath.Join(dir, "w.yaml"),
			Profile:  "external",
			Set:      settingtest.Flags("namesrv=127.0.0.1:1"),
		}
		_, err := Prepare(t.Context(), Config{Run: run, Tolerance: 0.05, MaxTime: 5 * time.Minute, MaxRate: 8})
		if (err == nil) != (tt.refusal == "") || !strings.Contains(fmt.Sprint(err), tt.refusal) {
			t.Errorf("%s: the error is %v, want %q", name, err, tt.refusal)
		}
	}
}

func TestGroupOfAnotherPhaseFallsBehind(t *testing.T) {
	t.Parallel()

	behind := results.GroupProgress{Name: "b", Overload: &results.Overload{Millis: 10_000, Open: true, Inflow: 800, Rate: 100}}
	sends := []results.Operation{{Name: results.OpSend, Planned: 8000}}
	run := &results.Run{Phases: []results.Phase{{Name: "later", Operations: sends, Groups: []results.GroupProgress{behind}}}}
	plan := &workloads.Plan{Phases: []workloads.Phase{{Name: "later"}}}

	if miss := findSlowestGroup(plan, run, 1000); miss == nil || miss.Group != "b" || miss.Throughput != 125 {
		t.Errorf("the miss is %+v", miss)
	}

	plan.Phases[0].Events = []workloads.Event{{Members: map[string]int{"b": 1}}}
	if miss := findSlowestGroup(plan, run, 1000); miss != nil {
		t.Errorf("a backlog that the workload causes is a miss: %+v", miss)
	}
}
