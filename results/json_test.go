package results

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The percentiles in the summary of a real run are those of its logs.
func TestOpenStoredRun(t *testing.T) {
	t.Parallel()

	r, err := Open("testdata/smoke")
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Problems) > 0 || r.Recovered || r.Run.Ledger.Sent == 0 {
		t.Errorf("problems %v, recovered %t, ledger %+v", r.Problems, r.Recovered, r.Run.Ledger)
	}

	body, err := Encode(&r.Run)
	if err == nil {
		err = validate(compile(t), body)
	}
	if err != nil {
		t.Errorf("written again: %v", err)
	}

	for p, o := range r.Run.Operations {
		got := LatencyOf(r.Samples(o.Name, o.Group, func(phase string) bool { return phase == p.Name }))
		if diff := cmp.Diff(o.Latency, got); diff != "" {
			t.Errorf("%s %s %s: %s", p.Name, o.Name, o.Group, diff)
		}
	}
}

func TestDecodeOtherVersions(t *testing.T) {
	t.Parallel()

	for body, want := range map[string]string{
		`{"schema":"rmqbench.run/v9","phases":"other"}`:               `its schema is "rmqbench.run/v9", wanted "` + Schema,
		`{"schema":"rmqbench.run/v2","verdict":{"reasons":["late"]}}`: "read it with the rmqbench that made it",
		`{"schema":"rmqbench.run/v1`:                                  "it is damaged or truncated",
		`{"schema":"rmqbench.run/vx"}`:                                `its schema is "rmqbench.run/vx"`,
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
