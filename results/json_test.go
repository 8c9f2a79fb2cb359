package results

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// TestDecodeOlderRun reads a run.json that has none
// of the fields that came later: they are zero, its own are kept, and today's
// schema takes it, as it was and written again.
func TestDecodeOlderRun(t *testing.T) {
	t.Parallel()

	old, err := os.ReadFile("testdata/minimal-run.json")
	if err != nil {
		t.Fatal(err)
	}

	var run Run
	if err := Decode(old, &run); err != nil {
		t.Fatal(err)
	}

	op := run.Phases[0].Operations[0]
	if run.Ledger.Lost != 7 || op.Count != 7 || op.Latency.P999 == nil || run.Generator.MaxProcs != 7 {
		t.Errorf("a metric of the old run is gone: %+v", run)
	}
	if run.Events == nil || run.Rejections == nil || run.Ledger.Groups == nil {
		t.Error("a list that the old run does not have is nil, not empty")
	}
	if run.Calibration != nil || run.Generators != nil || op.Group != "" || run.Phases[0].CatchUp != nil {
		t.Errorf("something was made up: %+v", run)
	}

	again, err := Encode(&run)
	if err != nil {
		t.Fatal(err)
	}

	for name, body := range map[string][]byte{"as it was": old, "written again": again} {
		if err := validate(compile(t), body); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestOpenOlderRuns reads the runs of older versions (see README.md there), and checks their percentiles
// against their logs.
func TestOpenOlderRuns(t *testing.T) {
	t.Parallel()

	for name, want := range map[string]struct {
		sent, received int64
		phases, nodes  int
	}{
		"first-release":   {sent: 2210, received: 3343, phases: 4, nodes: 2},
		"before-identity": {sent: 2210, received: 3343, phases: 4, nodes: 2},
	} {
		r, err := Open("testdata/runs/" + name)
		if err != nil {
			t.Fatal(err)
		}

		l := r.Run.Ledger
		if len(r.Problems) > 0 || l.Sent != want.sent || l.Received != want.received || len(r.Run.Phases) != want.phases ||
			len(r.Run.Nodes) != want.nodes {
			t.Errorf("%s: problems %v, sent %d, received %d, %d phases, %d nodes", name, r.Problems, l.Sent, l.Received,
				len(r.Run.Phases), len(r.Run.Nodes))
		}

		if r.Recovered {
			t.Errorf("%s: recovered %v", name, r.Recovered)
		}
		if p := r.Run.Phases; !p[0].Warmup || p[1].Warmup {
			t.Errorf("%s: its warm-up counts, or its first phase does not: %+v", name, p[:2])
		}

		body, err := Encode(&r.Run)
		if err == nil {
			err = validate(compile(t), body)
		}
		if err != nil {
			t.Errorf("%s, written again: %v", name, err)
		}
		if name != "before-identity" {
			continue
		}

		for _, p := range r.Run.Phases { // its log of whole phases has what the summary was made of
			for _, o := range p.Operations {
				got := LatencyOf(r.Samples(o.Name, o.Group, func(phase string) bool { return phase == p.Name }))
				// That version rounded ranks to the nearest integer, so its percentiles may be lower.
				if diff := cmp.Diff(o.Latency, got, cmpopts.IgnoreTypes(new(int64))); diff != "" {
					t.Errorf("%s %s %s: %s", p.Name, o.Name, o.Group, diff)
				}
			}
		}
	}
}

func TestDecodeNewerRun(t *testing.T) {
	t.Parallel()

	for body, want := range map[string]string{
		`{"schema":"rmqbench.run/v3","tool":{"version":"v1.9.0","commit":"abc"},"phases":"other"}`: "its schema is " +
			"rmqbench.run/v3, and this one knows up to rmqbench.run/v2; read it with rmqbench v1.9.0 abc or a later one",
		`{"schema":"rmqbench.run/v3"}`: "read it with rmqbench of the version that made it or a later one",
		`{"schema":"rmqbench.run/v1`:   "it is damaged or truncated",
		`{"schema":"rmqbench.run/vx"}`: `its schema is "rmqbench.run/vx"`,
	} {
		var run Run
		if err := Decode([]byte(body), &run); !errors.Is(err, ErrSchema) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", body, err)
		}
	}
}

// A baseline has the throughput of the busiest phase.
func TestThroughputInBaselines(t *testing.T) {
	t.Parallel()

	phase := func(name string, from, planned int64) Phase {
		p := Phase{
			Name: name, StartMillis: from, EndMillis: from + 1000, Operations: []Operation{
				{Name: OpSend, Planned: planned, Count: planned, Completed: 400},
			},
		}
		p.SetRates()
		return p
	}

	b := NewBaseline([]*Record{{Run: Run{Phases: []Phase{phase("rush", 0, 600), phase("calm", 1000, 200)}}}})
	if m := b.Metric("rush.send.rate"); m == nil || *m.Values[0] != 400 || b.Metric("calm.send.rate") != nil {
		t.Errorf("%+v", b.Metrics)
	}
}
