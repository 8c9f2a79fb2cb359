package results

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// TestDecodeOlderRun reads a run.json of the first release of v1, which has none
// of the fields that came later: they are zero, its own are kept, and today's
// schema takes it, as it was and written again.
func TestDecodeOlderRun(t *testing.T) {
	t.Parallel()
	old, err := os.ReadFile("testdata/first-v1-run.json")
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
		if err := validate(compile(t, false), body); err != nil {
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
		"killed":          {phases: 3},
		"before-identity": {sent: 2210, received: 3343, phases: 4, nodes: 2},
	} {
		r, err := Open("testdata/runs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		l := r.Run.Ledger
		if len(r.Problems) > 0 || l.Sent != want.sent || l.Received != want.received || len(r.Run.Phases) != want.phases || len(r.Run.Nodes) != want.nodes {
			t.Errorf("%s: problems %v, sent %d, received %d, %d phases, %d nodes", name, r.Problems, l.Sent, l.Received, len(r.Run.Phases), len(r.Run.Nodes))
		}
		if killed := strings.HasPrefix(name, "killed"); killed != r.Recovered {
			t.Errorf("%s: recovered %v", name, r.Recovered)
		}
		if p := r.Run.Phases; !p[0].Warmup || p[1].Warmup {
			t.Errorf("%s: its warm-up counts, or its first phase does not: %+v", name, p[:2])
		}
		body, err := Encode(&r.Run)
		if err == nil {
			err = validate(compile(t, false), body)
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
		`{"schema":"rmqbench.run/v3","tool":{"version":"v1.9.0","commit":"abc"},"phases":"other"}`: "its schema is rmqbench.run/v3, and this one knows up to rmqbench.run/v2; read it with rmqbench v1.9.0 abc or a later one",
		`{"schema":"rmqbench.run/v3"}`: "read it with rmqbench of the version that made it or a later one",
		`{"schema":"rmqbench.run/v1`:   "it is damaged or truncated",
		`{"schema":"rmqbench.run/vx"}`: `its schema is "rmqbench.run/vx"`,
	} {
		var run Run
		if err := Decode([]byte(body), &run); !errors.Is(err, ErrSchema) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v", body, err)
		}
	}
}

// A timeline longer than maxPoints loses no counts.
func TestLongTimeline(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w, err := Create(dir, &Run{Started: t0})
	if err != nil {
		t.Fatal(err)
	}
	const n = 2*maxPoints + 77
	for i := range n {
		phase := "calm"
		if i >= n/3 {
			phase = "rush"
		}
		p := Point{EndMillis: int64(i+1) * 1000, SpanMillis: 1000, Phase: phase, Ops: map[string]OpPoint{OpSend: {Count: 2, Max: int64(i)}},
			Lag: map[string]int64{"g": int64(i % 1000)}, Nodes: map[string]NodePoint{"a": {CPU: 0.5, RSSBytes: 7, ReadBytes: 1}}}
		if err := w.Point(p); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	var sent, span, read int64
	last := time.Duration(0)
	for _, p := range r.Points {
		sent, span, read = sent+p.Ops[OpSend].Count, span+p.SpanMillis, read+p.Nodes["a"].ReadBytes
		if at := millis(p.EndMillis - p.SpanMillis); at != last || p.Nodes["a"].CPU < 0.499 || p.Nodes["a"].CPU > 0.501 {
			t.Fatalf("after %v comes %+v", last, p)
		}
		last = millis(p.EndMillis)
	}
	if len(r.Points) > maxPoints || sent != 2*n || span != n*1000 || read != n || r.highestLag() != 999 || len(r.Problems) > 0 {
		t.Errorf("%d points, %d sent, %d ms, %d read, lag %d, %v", len(r.Points), sent, span, read, r.highestLag(), r.Problems)
	}
	if p := r.Run.Phases; len(p) != 2 || p[0].EndMillis != n/3*1000 || p[1].EndMillis != n*1000 {
		t.Errorf("%+v", p)
	}
}

// The rates of schema v1 are by due time. They must not be taken for throughput, even after the
// run was written again.
func TestRatesOfV1AreNotThroughput(t *testing.T) {
	t.Parallel()
	old, err := Open("testdata/runs/before-identity")
	if err != nil {
		t.Fatal(err)
	}
	body, err := Encode(&old.Run)
	if err != nil {
		t.Fatal(err)
	}
	again := &Record{}
	if err := Decode(body, &again.Run); err != nil {
		t.Fatal(err)
	}
	current := *old
	current.Run.RatesByDueTime, current.Run.ID = false, "current"
	for rec, want := range map[*Record]bool{old: false, again: false, &current: true} {
		if got := slices.ContainsFunc(rec.Metrics(), func(m Metric) bool { return m.Suffix == "rate" }); got != want {
			t.Errorf("%s has rates: %v, want %v", rec.Run.ID, got, want)
		}
	}
	if _, err := Pool([]*Record{old, &current}); !errors.Is(err, ErrNoPool) {
		t.Errorf("pooled with a current run: %v", err)
	}
}

// A baseline has the throughput of the busiest phase. One of v2 is rejected, and its successor gains the rates.
func TestThroughputInBaselines(t *testing.T) {
	t.Parallel()
	phase := func(name string, from, planned int64) Phase {
		p := Phase{Name: name, StartMillis: from, EndMillis: from + 1000, Operations: []Operation{{Name: OpSend, Planned: planned, Count: planned, Completed: 400}}}
		p.SetRates()
		return p
	}
	b := NewBaseline([]*Record{{Run: Run{Phases: []Phase{phase("rush", 0, 600), phase("calm", 1000, 200)}}}})
	for _, name := range []string{"rush.send.rate", "rush.send.errorRate"} {
		path := filepath.Join(t.TempDir(), "old.json")
		text := `{"schema":"rmqbench.baseline/v2","runs":[{}],"metrics":[{"name":"` + name + `","better":"higher","values":[600]}]}`
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		old, err := ReadBaseline(path)
		if !errors.Is(err, ErrOlderBaseline) {
			t.Fatalf("v2 with %s: %v", name, err)
		}
		next := *b
		next.Metrics = slices.Clone(b.Metrics)
		next.InheritFrom(old)
		rates := slices.DeleteFunc(next.Metrics, func(m BaselineMetric) bool { return !m.isRate() })
		if len(rates) != 1 || rates[0].Name != "rush.send.rate" || *rates[0].Values[0] != 400 {
			t.Errorf("the successor of v2 with %s has the rates %+v", name, rates)
		}
	}
}

// Schema v1 appended a remark to the value of a setting that a broker did not take.
func TestIgnoredSettingsOfV1(t *testing.T) {
	t.Parallel()
	var run Run
	const text = `{"schema":"rmqbench.run/v1","workload":{"longWarmUp":true},
		"profile":{"settings":{"a":"64 (asked for: much)","b":"x (not known to the broker)","c":"1"}}}`
	if err := Decode([]byte(text), &run); err != nil {
		t.Fatal(err)
	}
	want := []IgnoredSetting{{Key: "a", Requested: "much", Effective: "64"}, {Key: "b", Requested: "x", Unknown: true}}
	if p := run.Profile; !slices.Equal(p.Ignored, want) || !maps.Equal(p.Settings, map[string]string{"a": "64", "c": "1"}) {
		t.Errorf("%+v", p)
	}
}

// Earlier versions saved a run for each shard, and one that merged them.
func TestDecodeOlderShards(t *testing.T) {
	t.Parallel()
	const valid = `{"schema": "` + Schema + `", "finished": "2026-01-02T03:04:05Z", "verdict": {"status": "valid"}, `
	for rest, want := range map[string]Result{`"shard": {"index": 1, "of": 2}}`: ResultIncomplete, `"merged": [{"of": 1}]}`: ResultPass} {
		var run Run
		if err := Decode([]byte(valid+rest), &run); err != nil || run.Result() != want {
			t.Errorf("%s: %s, want %s; %v", rest, run.Result(), want, err)
		}
	}
}
